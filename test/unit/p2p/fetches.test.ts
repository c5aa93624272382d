import { expect } from 'chai'
import { OVERHEAD_BYTES } from '../../../src/p2p/connection.ts'
import { PostedReceive } from '../../../src/p2p/receive.ts'
import { FLAG_FREED, FLAG_SYNCHRONOUS, Kind } from '../../../src/wire/header.ts'
import { PEER, RankWithPeer, scope, TAG } from '../../support/scripted-peer.ts'
import { SilentTransport } from '../../support/silent-transport.ts'

const [CONTEXT, ID, BYTES] = [4, 3, 2048]

describe('a message whose payload tryReceive has asked for, and whose communicator is then freed', () => {
  function freed(flags = 0): RankWithPeer {
    const rank = new RankWithPeer(new SilentTransport())
    rank.arrive({ kind: Kind.announce, context: CONTEXT, tag: TAG, id: ID, type: 1, bytes: BYTES, flags })
    rank.endpoint.tryReceive(new PostedReceive(CONTEXT, PEER, TAG, 'value', undefined, 0, scope, 'tryReceive'))
    rank.endpoint.inbox.forget(CONTEXT, scope)
    return rank
  }

  /** The credit that the rank has returned or owes. */
  function creditOf({ endpoint, transport }: RankWithPeer): { bytes: number; slots: number } {
    const { owedBytes, owedSlots } = endpoint.peers.get(PEER).window
    return {
      bytes: transport.sent.reduce((sum, { credit }) => sum + credit, owedBytes),
      slots: transport.sent.reduce((sum, { slots }) => sum + slots, owedSlots),
    }
  }

  it('is refused when the payload is here, if its sender waits for a receive', () => {
    const rank = freed(FLAG_SYNCHRONOUS)
    expect(rank.sent(Kind.refuse)).to.have.length(0)
    rank.arrive({ kind: Kind.data, peerId: rank.granted, bytes: BYTES }, new Uint8Array(BYTES))
    expect(rank.sent(Kind.refuse).map(({ peerId, flags }) => [peerId, flags])).to.deep.equal([[ID, FLAG_FREED]])
    expect(creditOf(rank)).to.deep.equal({ bytes: 0, slots: 1 })
  })

  it('returns its credit only once if its sender withdraws it', () => {
    const rank = freed()
    rank.arrive({ kind: Kind.refuse, id: ID })
    expect(creditOf(rank)).to.deep.equal({ bytes: 0, slots: 1 })
  })

  it('returns the credit of a payload that had left before the question came', () => {
    const rank = freed()
    rank.arrive({ kind: Kind.data, id: ID, bytes: BYTES / 2 }, new Uint8Array(BYTES / 2))
    rank.arrive({ kind: Kind.data, id: ID, bytes: BYTES / 2, offset: BYTES / 2 }, new Uint8Array(BYTES / 2))
    expect(creditOf(rank)).to.deep.equal({ bytes: BYTES + OVERHEAD_BYTES, slots: 1 })
    expect(rank.sent(Kind.done)).to.have.length(1)
  })
})
