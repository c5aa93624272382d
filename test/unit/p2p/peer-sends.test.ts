import { expect } from 'chai'
import { Outgoing } from '../../../src/p2p/outgoing.ts'
import type { Peer } from '../../../src/p2p/peer.ts'
import type { Scope } from '../../../src/p2p/operation.ts'
import type { PacketLimits } from '../../../src/transport/transport.ts'
import { Kind } from '../../../src/wire/header.ts'
import { makePeers, type TestPeers } from '../../support/peers.ts'
import { PEER, RankWithPeer } from '../../support/scripted-peer.ts'
import { SilentTransport } from '../../support/silent-transport.ts'

const BYTES = 4096
const scope: Scope = { name: 'world', rank: 0, processes: [0, 1], rankOf: (process) => process }

/** A transport that tells what a test says of the way to a peer. */
class Known extends SilentTransport {
  there = true
  readsByItself = false
  isProvisional = false

  override limits(): PacketLimits {
    return { ...super.limits(), fragmentBytes: 1 << 20, isProvisional: this.isProvisional }
  }

  isThere(): boolean {
    return this.there
  }

  override expose(): number | undefined {
    return this.readsByItself ? 4096 : undefined
  }
}

/** Sends to a peer that has sent something before, of which `budgetBytes` bytes may be buffered. They are not the first ones. */
function open(budgetBytes: number): TestPeers & { readonly peer: Peer; readonly transport: Known } {
  const transport = new Known()
  const made = makePeers(transport, budgetBytes)
  const peer = made.peers.get(1)
  peer.sequenceIn = 1
  for (let first = 0; first < 4; first++) peer.sends.done(begin(peer).id)
  return { ...made, peer, transport }
}

function begin(peer: Peer, synchronous = false, isLasting = true, bytes = BYTES): Outgoing {
  const body = new Uint8Array(bytes)
  const message = { context: 0, tag: 0, type: 1, bytes, signature: 0, synchronous, body, rest: [] }
  const send = new Outgoing({ peer, ...message, scope, operation: 'send', site: undefined })
  peer.sends.begin(send, isLasting)
  return send
}

describe('the sends to a peer', () => {
  it('are buffered when nobody has asked for them for a tick, within the budget, in the order of the calls', async () => {
    const { peer } = open(3 * BYTES)
    const sends = [begin(peer), begin(peer, true), begin(peer), begin(peer)]
    const bodies = sends.map(({ body }) => body)
    expect(peer.sends.tick(0)).to.equal(true)
    expect(sends.map(({ settled }) => settled)).to.deep.equal([false, false, false, false])
    expect(peer.sends.tick(1)).to.equal(true)
    expect(sends.map(({ settled }) => settled)).to.deep.equal([true, false, true, false])
    expect(sends.map(({ body }, i) => body === bodies[i])).to.deep.equal([false, true, false, true])
    await sends[0]?.promise
  })

  it('are not buffered when the receiver has asked for them', () => {
    const { peer } = open(1 << 20)
    const [first, second] = [begin(peer), begin(peer)]
    expect(peer.sends.grant(second.id, 7, false, 0)).to.equal(undefined)
    peer.sends.tick(1)
    expect([first.settled, second.settled]).to.deep.equal([true, false])
  })

  it('wait a hundred ticks for a rank to start, and ten for its first answer', () => {
    for (const [there, ticks] of [
      [false, 100],
      [true, 11],
    ] as const) {
      const { peer, transport } = open(1 << 20)
      peer.sequenceIn = 0
      transport.there = there
      const send = begin(peer)
      for (let tick = 1; tick < ticks; tick++) peer.sends.tick(tick)
      expect(send.settled, String(there)).to.equal(false)
      peer.sends.tick(ticks)
      expect(send.settled, String(there)).to.equal(true)
    }
  })

  it('wait for credit while their receiver starts, and for ten ticks if it has never returned any', () => {
    for (const [there, ticks] of [
      [false, 100],
      [true, 11],
    ] as const) {
      const { peers, transport } = open(1 << 20)
      const peer = peers.get(2)
      peer.sequenceIn = 1
      transport.there = there
      peer.window.availableBytes = 0
      const send = begin(peer, false, true, 100)
      let tick = 0
      while (!send.settled && tick < 200) peer.sends.tick(++tick)
      expect(tick).to.be.within(ticks, ticks + 1)
    }
  })

  it('wait for credit no longer when all ranks wait', () => {
    const { peer } = open(1 << 20)
    peer.window.availableBytes = 0
    const send = begin(peer, false, true, 100)
    expect([send.settled, peer.sends.bufferAll(), send.settled]).to.deep.equal([false, true, true])
  })

  it('do not wait for a rank that can read them by itself', () => {
    const { peer, transport } = open(1 << 20)
    peer.sequenceIn = 0
    transport.readsByItself = true
    const send = begin(peer)
    peer.sends.tick(1)
    expect(send.settled).to.equal(true)
  })

  for (const [opensAt, title] of [
    [3, 'until it is open'],
    [Infinity, 'but only for ten ticks in all'],
  ] as const)
    it(`wait for a quicker way if they are long, ${title}`, () => {
      const { peer, transport } = open(1 << 30)
      transport.isProvisional = true
      const ticksOf = (bytes: number): number => {
        const send = begin(peer, false, true, bytes)
        peer.sends.grant(send.id, 1, false, 0)
        let ticks = 0
        while (!send.isSent && ticks < 100) {
          transport.isProvisional = ++ticks < opensAt
          peer.sends.tick(ticks)
        }
        expect(send.copy).to.equal(undefined)
        return ticks
      }
      expect([BYTES, 8 << 20, 8 << 20].map(ticksOf)).to.deep.equal([0, Math.min(opensAt, 10), 0])
    })

  it('are buffered when another one has made room', () => {
    const { peer } = open(2 * BYTES)
    const [first, second] = [begin(peer), begin(peer)]
    peer.sends.tick(1)
    expect([first.settled, second.settled]).to.deep.equal([true, false])
    peer.sends.done(first.id)
    peer.sends.tick(1)
    expect(second.settled).to.equal(true)
    peer.sends.done(second.id)
    expect(peer.sends.tick(1)).to.equal(false)
  })

  it('are over when they are received, not when they are buffered', async () => {
    const { peer, open: all, outstanding } = open(1 << 20)
    await all.drained()
    const send = begin(peer)
    peer.sends.tick(1)
    await send.promise
    let isDrained = false
    const drained = all.drained().then(() => (isDrained = true))
    await new Promise((resolve) => setImmediate(resolve))
    expect([isDrained, outstanding.isAny]).to.deep.equal([false, true])
    peer.sends.done(send.id)
    await drained
    expect(outstanding.isAny).to.equal(false)
  })

  it('are copied at once if their payload does not last', () => {
    const { peer } = open(1 << 20)
    const send = begin(peer, false, false)
    expect(send.copy?.length).to.equal(BYTES)
  })

  it('fail if their arrays were transferred while they waited for credit, and leave their turn to the others', async () => {
    const { peer } = open(1 << 20)
    const sends = Array.from({ length: 40 }, () => begin(peer))
    const waiting = sends.filter(({ id }) => id === 0)
    expect(waiting.length).to.be.within(1, 39)
    for (const { body } of waiting) structuredClone(body, { transfer: [body.buffer as ArrayBuffer] })
    peer.sends.refilled()
    for (const { promise } of waiting) {
      const error: unknown = await promise.catch((reason: unknown) => reason)
      expect(String(error)).to.include('the array was transferred or resized before it')
    }
  })
})

describe('thousands of sends that cannot be buffered', () => {
  const COUNT = 5000

  /** Begins the sends. Returns a function that tells how often zmpi has looked at each since then, on average. */
  function flood(peer: Peer): () => number {
    let looks = 0
    for (let index = 0; index < COUNT; index++) {
      const send = begin(peer, true)
      let { settled } = send
      const get = (): boolean => {
        looks++
        return settled
      }
      const set = (value: boolean): void => {
        settled = value
      }
      Object.defineProperty(send, 'settled', { get, set })
    }
    return () => looks / COUNT
  }

  it('are not looked at while they wait for credit', () => {
    const { peer } = open(0)
    const looks = flood(peer)
    for (let tick = 0; tick < 100; tick++) peer.sends.tick(tick)
    expect(looks()).to.be.below(1)
  })

  it('are not looked at in every tick once they are announced, but others are still buffered', () => {
    const { peer } = open(1 << 20)
    peer.window.availableSlots += COUNT
    const looks = flood(peer)
    for (let tick = 0; tick < 100; tick++) peer.sends.tick(tick)
    expect(looks()).to.be.below(20)
    const other = begin(peer)
    for (let tick = 100; tick < 111; tick++) peer.sends.tick(tick)
    expect(other.settled).to.equal(true)
  })

  it('are not looked at by each further message of a rank to itself', () => {
    const { peers } = open(0)
    expect(flood(peers.get(0))()).to.be.below(10)
  })
})

describe('a large send to a peer that leaves', () => {
  for (const [how, isGranted, ending] of [
    ['lost', false, 'has failed (was killed) without receiving it'],
    ['lost', true, 'has failed (was killed), and may or may not have received it'],
    ['ended', true, 'has ended without receiving it'],
  ] as const)
    it(`says "${ending}" if the peer had ${isGranted ? 'asked' : 'not asked'} for it`, async () => {
      const rank = new RankWithPeer(new SilentTransport())
      const sent = rank.send(new Uint8Array(BYTES)).catch(String)
      if (isGranted) rank.arrive({ kind: Kind.grant, id: 1, peerId: rank.sent(Kind.announce)[0]?.id ?? 0 })
      rank.endpoint.departed(PEER, { how, detail: 'was killed' })
      expect(await sent).to.include(`: rank 1 ${ending}`)
    })
})
