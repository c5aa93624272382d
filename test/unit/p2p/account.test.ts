import { expect } from 'chai'
import { Kind } from '../../../src/wire/header.ts'
import { PEER, RankWithPeer } from '../../support/scripted-peer.ts'
import { SilentTransport } from '../../support/silent-transport.ts'

describe('account of messages', () => {
  it('says that a peer has confirmed them, unless more were sent after it was asked', async () => {
    const rank = new RankWithPeer(new SilentTransport())
    await rank.send('word')
    const finished = rank.endpoint.finish()
    // It asks when the sends are over.
    await new Promise((resolve) => setImmediate(resolve))
    expect(rank.transport.sent.map(({ kind }) => kind)).to.deep.equal([Kind.eager, Kind.flush])
    rank.arrive({ kind: Kind.flushed })
    await finished
    expect(rank.endpoint.account()).to.deep.equal({
      sent: [[PEER, 1]],
      pieces: [],
      received: [],
      piecesReceived: [],
      confirmed: [PEER],
    })
    // As a collective does that the program has not awaited.
    await rank.send('word')
    expect(rank.endpoint.account()).to.deep.equal({
      sent: [[PEER, 2]],
      pieces: [],
      received: [],
      piecesReceived: [],
      confirmed: [],
    })
  })

  it('goes on after 2 ** 32 packets, and waits for the last ones', async () => {
    const rank = new RankWithPeer(new SilentTransport())
    Object.assign(rank.endpoint.peers.get(PEER), { sequenceOut: 2 ** 32 - 1, sequenceIn: 2 ** 32 - 1 })
    await rank.send(1)
    const finished = rank.endpoint.finish()
    await new Promise((resolve) => setImmediate(resolve))
    expect(rank.sent(Kind.flush).map(({ sequence }) => sequence)).to.deep.equal([0])
    rank.arrive({ kind: Kind.credit, sequence: 2 ** 32 - 1 })
    rank.arrive({ kind: Kind.flushed, sequence: 0 })
    await finished
    expect(rank.lost).to.deep.equal([])
  })
})
