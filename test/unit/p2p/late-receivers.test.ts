import { expect } from 'chai'
import { Outgoing } from '../../../src/p2p/outgoing.ts'
import type { PacketLimits } from '../../../src/transport/transport.ts'
import { bodyOf } from '../../../src/wire/body.ts'
import { Header, Kind } from '../../../src/wire/header.ts'
import { makePeers } from '../../support/peers.ts'
import { scope } from '../../support/scripted-peer.ts'
import { SilentTransport } from '../../support/silent-transport.ts'

const MIB = 1 << 20

class ToOtherHosts extends SilentTransport {
  override limits(): PacketLimits {
    return { eagerBytes: MIB / 4, fragmentBytes: MIB, followedBytes: 0, unaskedBytes: MIB / 4 }
  }
}

/** A rank whose peers cannot read its memory. Its time passes only when it computes. */
class Rank {
  static now = 0
  readonly transport = new ToOtherHosts()
  readonly made = makePeers(this.transport, 64 * MIB)
  readonly peer = this.made.peers.get(1)
  /** The ticks for which the latest send has waited. */
  ticks = 0

  constructor() {
    this.peer.sequenceIn = 1
  }

  /** Sends to a receiver that does not come. */
  send(bytes: number, signature = 0): Outgoing {
    const message = { context: 0, tag: 0, type: 1, bytes, signature, body: new Uint8Array(bytes), rest: [] }
    const send = new Outgoing({
      peer: this.peer,
      ...message,
      synchronous: false,
      scope,
      operation: 'send',
      site: undefined,
    })
    this.peer.sends.begin(send, true)
    for (this.ticks = 0; !send.settled && this.ticks < 5000;) this.peer.sends.tick(++this.ticks)
    return send
  }

  /** Computes, and then finds that the receiver has asked for a payload. */
  delay({ id }: Outgoing, milliseconds: number): void {
    Rank.now += milliseconds
    this.peer.sends.grant(id, 1, false, 0)
  }

  arrive(fields: Partial<Header>, source = 1): void {
    const peer = this.made.peers.get(source)
    const header = Object.assign(new Header(), fields, { sequence: peer.sequenceIn })
    expect(peer.packet(header, bodyOf(new Uint8Array(0)))).to.equal(undefined)
  }

  /** The MiB that its packets of a kind have named. */
  said(kind: Kind): number[] {
    return this.transport.sent.filter((header) => header.kind === kind).map(({ offset }) => offset / MIB)
  }
}

describe('a sender whose receiver is late', () => {
  let rank: Rank

  beforeEach(() => {
    performance.now = () => Rank.now
    rank = new Rank()
  })

  afterEach(() => void Reflect.deleteProperty(performance, 'now'))

  it('waits longer in its first four sends', () => {
    const ticks = Array.from({ length: 5 }, () => rank.send(MIB) && rank.ticks)
    expect(ticks).to.deep.equal([10, 10, 10, 10, 1])
  })

  it('waits once in a collective, and again for as long as a copy has delayed the receiver', () => {
    const first = rank.send(MIB, 7)
    expect(rank.ticks).to.equal(1000)
    rank.send(MIB, 7)
    expect(rank.ticks).to.equal(1)
    rank.delay(first, 30_000)
    rank.send(MIB, 7)
    expect(rank.ticks).to.equal(3000)
  })

  it('asks for a window for the payloads that it has kept, but not for a whole flood', () => {
    for (const [count, growth] of [
      [3, 6],
      [9, 8],
    ] as const) {
      rank = new Rank()
      const first = rank.send(2 * MIB)
      for (let i = 1; i < count; i++) rank.send(2 * MIB)
      rank.delay(first, 1000)
      expect(rank.said(Kind.grow)).to.deep.equal([growth])
    }
  })

  it('does not ask after a computation that was short, or for which the receiver has not waited', () => {
    rank.delay(rank.send(16 * MIB), 100)
    expect(rank.said(Kind.grow)).to.deep.equal([])
    rank = new Rank()
    rank.send(MIB)
    Rank.now += 1000
    rank.peer.sends.tick(20)
    expect(rank.said(Kind.grow)).to.deep.equal([])
  })

  it('sends payloads unasked within a window that has grown', () => {
    expect(rank.send(MIB / 2).hasLeft).to.equal(false)
    rank.arrive({ kind: Kind.grown, offset: 4 * MIB })
    const hasLeft = (): boolean => {
      Rank.now += 1000
      return rank.send(2 * MIB).hasLeft
    }
    expect([hasLeft(), hasLeft(), hasLeft()]).to.deep.equal([true, true, false])
    rank.arrive({ kind: Kind.credit, credit: 4 * MIB })
    expect(hasLeft()).to.equal(true)
  })

  it('does so only while the program computes between its sends', () => {
    rank.arrive({ kind: Kind.grown, offset: 4 * MIB })
    const hasLeftAfter = (milliseconds: number): boolean => {
      Rank.now += milliseconds
      const { hasLeft } = rank.send(4 * MIB)
      if (hasLeft) rank.arrive({ kind: Kind.credit, credit: 4 * MIB })
      return hasLeft
    }
    expect([100, 100, 10, 10, 10, 100].map(hasLeftAfter)).to.deep.equal([true, true, false, false, false, true])
  })

  it('counts these payloads in its budget', () => {
    rank.arrive({ kind: Kind.grown, offset: 100 * MIB })
    expect([rank.send(40 * MIB).settled, rank.send(40 * MIB).settled]).to.deep.equal([true, false])
  })

  it('shares the growth that a receiver gives with all other senders that are still there', () => {
    for (const source of [1, 1, 2, 3]) rank.arrive({ kind: Kind.grow, offset: 40 * MIB }, source)
    rank.peer.departed({ how: 'ended', detail: '' }, () => new Error('ended'))
    rank.arrive({ kind: Kind.grow, offset: 50 * MIB }, 4)
    expect(rank.said(Kind.grown)).to.deep.equal([40, 24, 40])
  })
})
