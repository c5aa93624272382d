import { expect } from 'chai'
import { setImmediate as turn } from 'node:timers/promises'
import { OVERHEAD_BYTES } from '../../../src/p2p/connection.ts'
import { FLAG_FOLLOWED, FLAG_SYNCHRONOUS, Kind } from '../../../src/wire/header.ts'
import { rawCodeOf } from '../../../src/wire/payload.ts'
import { PEER, RankWithPeer, scope } from '../../support/scripted-peer.ts'
import { SilentTransport } from '../../support/silent-transport.ts'

const FLOAT64 = rawCodeOf(new Float64Array(0)) as number
const VALUES = Float64Array.of(1.5, 2.5, 3.5)
const BYTES = new Uint8Array(VALUES.buffer)
class Rank extends RankWithPeer {
  constructor(windowBytes = 4096) {
    super(new SilentTransport(), windowBytes)
  }

  announce(id: number, flags = 0): void {
    this.arrive({ kind: Kind.announce, tag: 5, type: FLOAT64, bytes: 24, id, flags })
  }

  /** Elements of an announced message, from one to before another. */
  follow(id: number, from: number, to: number, peerId = 0): void {
    this.arrive(
      { kind: Kind.data, peerId, id, offset: 8 * from, bytes: 8 * (to - from) },
      BYTES.slice(8 * from, 8 * to),
    )
  }

  supply(id: number): void {
    this.arrive({ kind: Kind.data, peerId: 0, id, bytes: 24 }, BYTES)
  }
}

describe('a backlog of small messages', () => {
  it('arrives before it is asked for: a receive finds the payload here', async () => {
    const rank = new Rank()
    rank.announce(3)
    rank.supply(3)
    expect(rank.sent(Kind.done).map(({ peerId }) => peerId)).to.deep.equal([3])
    expect(await rank.receive()).to.deep.equal(VALUES)
    expect(rank.sent(Kind.grant)).to.deep.equal([])
    expect(rank.endpoint.isBusy).to.equal(false)
  })

  it('arrives when it has just been asked for', async () => {
    const rank = new Rank()
    const received = rank.receive()
    rank.announce(3)
    expect(rank.sent(Kind.grant)).to.have.length(1)
    rank.supply(3)
    expect(await received).to.deep.equal(VALUES)
    expect(rank.sent(Kind.done).map(({ peerId }) => peerId)).to.deep.equal([3])
    expect(rank.endpoint.isBusy).to.equal(false)
    expect(rank.lost).to.deep.equal([])
  })

  it('arrives after its communicator was freed: it is dropped, and its credit goes back', () => {
    const rank = new Rank()
    for (let id = 3; id < 8; id++) rank.announce(id)
    rank.endpoint.inbox.forget(0, scope)
    expect(rank.sent(Kind.refuse)).to.have.length(5)
    for (let id = 3; id < 8; id++) rank.supply(id)
    expect(rank.lost).to.deep.equal([])
    expect(rank.sent(Kind.credit).reduce((sum, { credit }) => sum + credit, 0)).to.be.at.least(2048)
  })

  it('is told apart from nonsense by its length', () => {
    const rank = new Rank()
    rank.announce(3)
    rank.arrive({ kind: Kind.data, peerId: 0, id: 3, bytes: 16 }, BYTES.subarray(0, 16))
    expect(rank.lost).to.deep.equal(['protocol error: 16 bytes at 0 where 24 bytes were announced'])
  })

  it('leaves when credit is back, each message once, whatever the receiver asks for meanwhile', async () => {
    const rank = new Rank()
    const sends = Array.from({ length: 6 }, (_, i) => rank.send(new Uint8Array(1000).fill(i)))
    await Promise.all(sends)
    expect(rank.sent(Kind.eager)).to.have.length(2)
    const [first, ...others] = rank.sent(Kind.announce)
    expect(others).to.have.length(3)
    rank.arrive({ kind: Kind.credit, credit: 2 * 1512, slots: 2 })
    expect(rank.sent(Kind.data).map(({ id, peerId }) => [id, peerId])).to.deep.equal([
      [first?.id, 0],
      [others[0]?.id, 0],
    ])
    rank.arrive({ kind: Kind.grant, peerId: first?.id ?? 0, id: 9 })
    expect(rank.sent(Kind.data)).to.have.length(2)
    expect(rank.lost).to.deep.equal([])
    expect([...rank.endpoint.buffered()]).to.have.length(4)
    for (const id of [first?.id, others[0]?.id]) rank.arrive({ kind: Kind.done, peerId: id ?? 0 })
    expect([...rank.endpoint.buffered()]).to.have.length(2)
    await rank.endpoint.close()
  })
})

describe('a sender whose small messages wait for credit', () => {
  const COST = 100 + OVERHEAD_BYTES
  let rank: Rank
  /** Whether the send resolves at once. */
  const leaves = (): Promise<unknown> => Promise.race([rank.send(new Uint8Array(100)).then(() => true), turn(false)])
  const counts = (): number[] => [Kind.eager, Kind.announce, Kind.data].map((kind) => rank.sent(kind).length)

  beforeEach(async () => {
    rank = new Rank()
    await Promise.all(Array.from({ length: 12 }, () => rank.send(new Uint8Array(100))))
    expect(counts()).to.deep.equal([6, 6, 0])
  })
  afterEach(() => rank.endpoint.close())

  it('announces the next one at once, also after an answer of a receiver that leaves the earlier ones', async () => {
    const peerId = rank.sent(Kind.announce).at(-1)?.id ?? 0
    rank.arrive({ kind: Kind.grant, peerId, id: 9, slots: 1 })
    rank.arrive({ kind: Kind.done, peerId })
    expect(await leaves()).to.equal(true)
    expect(counts()).to.deep.equal([6, 7, 1])
  })

  it('keeps a little credit for the earlier ones', async () => {
    rank.arrive({ kind: Kind.credit, credit: 420, slots: 1 })
    await leaves()
    expect(counts()).to.deep.equal([6, 7, 0])
  })

  it('lets the next one wait while credit comes back, and sends whole messages again afterwards', async () => {
    rank.arrive({ kind: Kind.credit, credit: 2 * COST, slots: 2 })
    rank.arrive({ kind: Kind.credit, credit: 420, slots: 1 })
    const next = leaves()
    expect(counts()).to.deep.equal([6, 6, 2])
    rank.arrive({ kind: Kind.credit, credit: 4 * COST, slots: 3 })
    expect(counts()).to.deep.equal([7, 6, 6])
    expect(await next).to.equal(true)
  })
})

describe('a message whose payload follows its envelope', () => {
  it('arrives without being asked for', async () => {
    const rank = new Rank()
    const received = rank.receive()
    rank.announce(3, FLAG_FOLLOWED)
    rank.follow(3, 0, 1)
    rank.follow(3, 1, 3)
    expect(await received).to.deep.equal(VALUES)
    expect(rank.transport.sent.map(({ kind, peerId }) => [kind, peerId])).to.deep.equal([[Kind.done, 3]])
    expect(rank.endpoint.isBusy).to.equal(false)
  })

  it('arrives before there is a receive, or while that begins', async () => {
    for (const pieces of [0, 1, 2, 3]) {
      const rank = new Rank()
      rank.announce(3, FLAG_FOLLOWED)
      for (let i = 0; i < pieces; i++) rank.follow(3, i, i + 1)
      const received = rank.receive()
      for (let i = pieces; i < 3; i++) rank.follow(3, i, i + 1)
      expect(await received).to.deep.equal(VALUES)
      expect(rank.transport.sent.map(({ kind }) => kind)).to.deep.equal([Kind.done])
      expect(rank.endpoint.isBusy).to.equal(false)
    }
  })

  it('gives all its credit back, whenever it is received or dropped', async () => {
    for (const isDropped of [false, true])
      for (const pieces of [0, 1, 2, 3]) {
        const rank = new Rank()
        for (let id = 1; id < 9; id++) {
          rank.announce(id, FLAG_FOLLOWED)
          for (let i = 0; i < pieces; i++) rank.follow(id, i, i + 1)
          const received = isDropped ? undefined : rank.receive()
          if (isDropped) rank.endpoint.inbox.forget(0, scope)
          for (let i = pieces; i < 3; i++) rank.follow(id, i, i + 1)
          await received
        }
        rank.endpoint.peers.nudge(PEER)
        const returned = rank.transport.sent.reduce((sum, { credit }) => sum + credit, 0)
        expect(returned, `${pieces} pieces, ${isDropped}`).to.equal(8 * (24 + OVERHEAD_BYTES))
        expect(rank.transport.sent.reduce((sum, { slots }) => sum + slots, 0)).to.equal(8)
      }
  })

  it('is refused when its pieces leave a gap', () => {
    const rank = new Rank()
    rank.announce(3, FLAG_FOLLOWED)
    rank.follow(3, 0, 1)
    rank.follow(3, 2, 3)
    expect(rank.lost).to.deep.equal(['protocol error: a piece of 8 bytes at 16 where 8 of 24 bytes are there'])
  })

  it('is refused when it could not come', () => {
    for (const fields of [{ bytes: 0 }, { flags: FLAG_FOLLOWED | FLAG_SYNCHRONOUS }]) {
      const rank = new Rank()
      rank.arrive({ kind: Kind.announce, tag: 5, type: FLOAT64, bytes: 24, id: 3, flags: FLAG_FOLLOWED, ...fields })
      expect(rank.lost).to.have.length(1)
    }
  })

  it('fails its receive alone when that has lost its memory meanwhile', async () => {
    for (const flags of [0, FLAG_FOLLOWED]) {
      const rank = new Rank()
      const target = new Float64Array(3)
      const received = rank.receive(target).catch((error: unknown) => error)
      rank.announce(3, flags)
      const peerId = flags === 0 ? rank.granted : 0
      rank.follow(3, 0, 1, peerId)
      structuredClone(target, { transfer: [target.buffer] })
      rank.follow(3, 1, 3, peerId)
      expect(await received).to.have.property('code', 'ERR_TRUNCATE')
      expect(rank.lost).to.deep.equal([])
    }
  })

  it('never comes when its sender has left: a later receive fails at once', async () => {
    for (const flags of [0, FLAG_FOLLOWED]) {
      const rank = new Rank()
      rank.announce(3, flags)
      if (flags !== 0) rank.follow(3, 0, 1)
      rank.endpoint.departed(PEER, { how: 'failed', detail: 'killed' })
      expect(await rank.receive().catch((error: unknown) => error)).to.have.property('code', 'ERR_RANK_FAILED')
    }
  })

  it('leaves in small pieces once the receiver was heard of, while most of the credit is there', async () => {
    const rank = new Rank(16_384)
    const send = (bytes: number, synchronous?: boolean): Promise<void> => rank.send(new Uint8Array(bytes), synchronous)
    const waiting = [send(1200)]
    expect(rank.sent(Kind.data)).to.deep.equal([])
    rank.arrive({ kind: Kind.credit })
    await Promise.all([send(1200), send(1200)])
    // The next would leave too little for those that cannot wait.
    waiting.push(send(1200))
    const pieces = [512, 512, 176]
    expect(rank.sent(Kind.data).map(({ bytes }) => bytes)).to.deep.equal([...pieces, ...pieces])
    rank.arrive({ kind: Kind.credit, credit: 2 * (1200 + OVERHEAD_BYTES), slots: 2 })
    waiting.push(send(1200, true), send(1537))
    expect(rank.sent(Kind.data)).to.have.length(6)
    expect(rank.sent(Kind.announce).map(({ flags }) => flags & FLAG_FOLLOWED)).to.deep.equal([0, 2, 2, 0, 0, 0])
    for (const { id } of rank.sent(Kind.announce)) rank.arrive({ kind: Kind.done, peerId: id })
    await Promise.all(waiting)
    expect(rank.endpoint.isBusy).to.equal(false)
    await rank.endpoint.close()
  })
})
