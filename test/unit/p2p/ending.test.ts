import { expect } from 'chai'
import { setImmediate as turn } from 'node:timers/promises'
import { FINALIZED } from '../../../src/p2p/operation.ts'
import { PostedReceive } from '../../../src/p2p/receive.ts'
import { within } from '../../../src/wait-limits.ts'
import { FLAG_NOTICE, Kind } from '../../../src/wire/header.ts'
import { rawCodeOf } from '../../../src/wire/payload.ts'
import { codeOf, textOf } from '../../support/on-board.ts'
import { PEER, RankWithPeer, scope, TAG } from '../../support/scripted-peer.ts'
import { SilentTransport } from '../../support/silent-transport.ts'

const CALL = { context: 1, tag: 4, signature: 77 }
const LONG_MESSAGE = { ...CALL, kind: Kind.announce, id: 3, type: 1, bytes: 1 << 18 }

function receiveOf({ endpoint }: RankWithPeer, signature = CALL.signature): Promise<unknown> {
  return endpoint.receive(
    new PostedReceive(CALL.context, PEER, CALL.tag, 'value', undefined, signature, scope, 'allreduce'),
  )
}

/** The kinds of the packets that answer the long message. */
function answersOf({ transport }: RankWithPeer): number[] {
  return transport.sent.filter(({ peerId }) => peerId === LONG_MESSAGE.id).map(({ kind }) => kind)
}

for (const when of ['before', 'after'])
  describe(`a long message that comes ${when} its receiver begins to end gets one answer`, () => {
    function ending(): RankWithPeer {
      const rank = new RankWithPeer(new SilentTransport())
      if (when === 'before') rank.arrive(LONG_MESSAGE)
      void rank.endpoint.finish()
      if (when === 'after') rank.arrive(LONG_MESSAGE)
      return rank
    }

    it('if the ranks turn out to disagree on its collective', () => {
      const rank = ending()
      rank.arrive({ ...CALL, kind: Kind.mismatch, flags: FLAG_NOTICE })
      expect(answersOf(rank)).to.deep.equal([Kind.refuse])
    })

    it('if a collective that nobody has awaited asks for it', async () => {
      const rank = ending()
      const outcome = textOf(receiveOf(rank))
      expect(answersOf(rank)).to.deep.equal([Kind.refuse])
      expect(await outcome).to.include('was given up by finalize()')
    })

    it('if it is fetched', () => {
      const rank = ending()
      rank.endpoint.tryReceive(new PostedReceive(CALL.context, PEER, CALL.tag, 'value', undefined, 0, scope, 'receive'))
      expect(answersOf(rank)).to.deep.equal([Kind.refuse])
    })
  })

describe('a collective that its sender has given up', () => {
  it('gives no later message to a receive that had asked for the withdrawn one', async () => {
    const rank = new RankWithPeer(new SilentTransport())
    const outcome = codeOf(receiveOf(rank))
    rank.arrive(LONG_MESSAGE)
    rank.arrive({ ...CALL, kind: Kind.eager, type: 1 })
    rank.arrive({ kind: Kind.refuse, id: LONG_MESSAGE.id })
    rank.endpoint.departed(PEER, { how: 'ended', detail: '' })
    expect(await outcome).to.equal('ERR_RANK_EXITED')
  })
})

describe('a collective that nobody has awaited', () => {
  it('keeps its rank from ending while a peer reads the array of a later step', async () => {
    const rank = new RankWithPeer(new SilentTransport())
    await rank.send('something to confirm')
    let hasEnded = false
    const ended = rank.endpoint.finish().then(() => (hasEnded = true))
    await turn()
    const { context, tag, signature } = CALL
    const sent = rank.endpoint.send(PEER, context, tag, new Uint8Array(1 << 18), signature, false, scope, 'allreduce')
    const peerId = rank.sent(Kind.announce)[0]?.id ?? 0
    rank.arrive({ kind: Kind.grant, id: 9, peerId })
    rank.arrive({ kind: Kind.flushed })
    await turn()
    expect(hasEnded).to.equal(false)
    rank.arrive({ kind: Kind.done, peerId })
    await Promise.all([sent, ended])
  })
})

describe('a receive into an array that nobody has awaited', () => {
  class Inviting extends SilentTransport {
    invitations = 0

    override invite(): undefined {
      this.invitations++
    }
  }

  it('invites no peer to write there once its rank has begun to end', async () => {
    const rank = new RankWithPeer(new Inviting())
    const outcomes = [1, 2].map(() => codeOf(rank.receive(new Uint8Array(LONG_MESSAGE.bytes))))
    const message = { ...LONG_MESSAGE, context: 0, tag: TAG, signature: 0, type: rawCodeOf(new Uint8Array(0)) ?? 0 }
    rank.arrive(message)
    expect(rank.transport.invitations).to.equal(1)
    void rank.endpoint.finish()
    rank.arrive({ ...message, id: message.id + 1 })
    expect(rank.sent(Kind.grant)).to.have.length(2)
    expect(rank.transport.invitations).to.equal(1)
    rank.endpoint.giveUp(FINALIZED)
    expect(await Promise.all(outcomes)).to.deep.equal(['ERR_FREED', 'ERR_FREED'])
  })
})

describe('a rank that has given up its operations', () => {
  it('ignores its own answers to them', async () => {
    const { endpoint } = new RankWithPeer(new SilentTransport())
    const sent = endpoint.send(0, 0, 0, 'word', 0, true, scope, 'send') as Promise<void>
    const received = endpoint.receive(new PostedReceive(0, 0, 0, 'value', undefined, 0, scope, 'receive'))
    endpoint.giveUp(FINALIZED)
    endpoint.look()
    expect(await Promise.all([codeOf(sent), codeOf(received)])).to.deep.equal(['ERR_FREED', 'ok'])
  })
})

describe('a rank that has called another collective and has left is not waited for', () => {
  for (const when of ['before', 'after'])
    it(`if it leaves ${when} it is asked what it has called`, async () => {
      const rank = new RankWithPeer(new SilentTransport())
      const leave = (): void => rank.endpoint.departed(PEER, { how: 'ended', detail: '' })
      rank.arrive({ ...CALL, kind: Kind.eager, type: 1 })
      if (when === 'before') leave()
      const outcome = codeOf(receiveOf(rank, CALL.signature + 1))
      await turn()
      leave()
      // A rank that is there has 5 s to answer.
      expect(await within(2000, outcome)).to.equal('ERR_MISMATCH')
    })
})
