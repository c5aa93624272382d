import { expect } from 'chai'
import { Kind, type Header } from '../../../src/wire/header.ts'
import { Code } from '../../../src/wire/payload.ts'
import { RankWithPeer, TAG } from '../../support/scripted-peer.ts'
import { SilentTransport } from '../../support/silent-transport.ts'

const LARGE = 2048

describe('a rank that may be in a cycle of sends', () => {
  let rank: RankWithPeer

  beforeEach(() => {
    rank = new RankWithPeer(new SilentTransport())
    rank.endpoint.clock.start = () => {}
  })

  /** Returns the number of the send. */
  function send(): number {
    void rank.send(new Uint8Array(LARGE))
    return rank.sent(Kind.announce).at(-1)?.id ?? 0
  }

  const announcement = (id: number, tag = TAG): Partial<Header> => ({
    kind: Kind.announce,
    id,
    tag,
    type: Code.Buffer,
    bytes: LARGE,
  })
  const sending = { kind: Kind.sending }

  /** These packets arrive together. Returns how often the peer was told to buffer so far, and how many sends are buffered here. */
  async function after(...packets: Partial<Header>[]): Promise<{ told: number; buffered: number }> {
    for (const packet of packets) rank.arrive(packet)
    await Promise.resolve()
    expect(rank.lost).to.deep.equal([])
    return { told: rank.sent(Kind.sending).length, buffered: [...rank.endpoint.buffered()].length }
  }

  it('tells its peer once, and buffers its send when it is told the same', async () => {
    send()
    expect(await after(announcement(1))).to.deep.equal({ told: 1, buffered: 0 })
    expect(await after(sending)).to.deep.equal({ told: 1, buffered: 1 })
  })

  it('does neither if its send is matched by a packet that has come with these', async () => {
    const grant = { kind: Kind.grant, peerId: send(), id: 1 }
    expect(await after(announcement(1), sending, grant)).to.deep.equal({ told: 0, buffered: 0 })
  })

  it('does neither while it receives another message', async () => {
    send()
    void rank.receive()
    expect(await after(announcement(1), announcement(2, TAG + 1), sending)).to.deep.equal({ told: 0, buffered: 0 })
  })

  it('tells nothing once its own send has resolved', async () => {
    send()
    await after(announcement(1), sending)
    expect(await after(announcement(2))).to.deep.equal({ told: 1, buffered: 1 })
  })

  it('buffers a second send only when the first one has been received', async () => {
    const first = send()
    await after(announcement(1), sending)
    const second = send()
    await after(sending)
    const ids = (): number[] => [...rank.endpoint.buffered()].map(({ id }) => id)
    expect(ids()).to.deep.equal([first])
    await after({ kind: Kind.done, peerId: first })
    expect(ids()).to.deep.equal([second])
  })
})
