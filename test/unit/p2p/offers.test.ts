import { expect } from 'chai'
import type { Communicator } from '../../../src/comm/communicator.ts'
import type { Endpoint } from '../../../src/p2p/endpoint.ts'
import { makeJob } from '../../support/job.ts'
import { overMemory } from '../../support/networks.ts'
import { FLAG_IN_PACKETS, FLAG_LAST, Header, Kind } from '../../../src/wire/header.ts'
import type { Transport } from '../../../src/transport/transport.ts'
import { rawCodeOf } from '../../../src/wire/payload.ts'
import { PEER, RankWithPeer, scope } from '../../support/scripted-peer.ts'
import { SilentTransport } from '../../support/silent-transport.ts'

const ADDRESS = 2 ** 40
const VALUES = Float64Array.from({ length: 1000 }, (_, i) => i / 3)
const BYTES = VALUES.byteLength
/** Peers can read each other's memory, as often as is allowed. */
class Reading extends SilentTransport {
  allowed = Infinity
  flush: Transport['flush']

  override expose(_peer?: number, _body?: ArrayBufferView, byItself = false): number | undefined {
    return byItself ? ADDRESS : undefined
  }

  override pull(_peer: number, address: number, target: Uint8Array): boolean {
    if (this.allowed-- <= 0) return false
    target.set(new Uint8Array(VALUES.buffer, address - ADDRESS, target.length))
    return true
  }
}

class Rank extends RankWithPeer<Reading> {
  constructor() {
    super(new Reading())
  }

  announce(id: number): void {
    this.arrive({ kind: Kind.announce, tag: 5, type: rawCodeOf(VALUES) as number, bytes: BYTES, id })
  }

  offer(id: number): void {
    this.arrive({ kind: Kind.expose, id, offset: ADDRESS })
  }
}

describe('a large payload that its sender has buffered', () => {
  it('is read from there when it is received: the sender need not answer', async () => {
    const rank = new Rank()
    rank.announce(3)
    rank.offer(3)
    expect(await rank.receive()).to.deep.equal(VALUES)
    expect(rank.sent(Kind.grant)).to.deep.equal([])
    expect(rank.sent(Kind.done).map(({ peerId }) => peerId)).to.deep.equal([3])
    expect(rank.endpoint.isBusy).to.equal(false)
  })

  it('is read when it has just been asked for', async () => {
    const rank = new Rank()
    const received = rank.receive()
    rank.announce(3)
    expect(rank.sent(Kind.grant)).to.have.length(1)
    rank.offer(3)
    expect(await received).to.deep.equal(VALUES)
    expect(rank.sent(Kind.done).map(({ peerId }) => peerId)).to.deep.equal([3])
    expect(rank.lost).to.deep.equal([])
  })

  it('is asked for in packets when the system does not let it be read', async () => {
    const rank = new Rank()
    rank.transport.allowed = 0
    rank.announce(3)
    rank.offer(3)
    const received = rank.receive()
    const [grant, ...more] = rank.sent(Kind.grant)
    expect([grant?.peerId, grant?.flags, more.length]).to.deep.equal([3, FLAG_IN_PACKETS, 0])
    rank.arrive({ kind: Kind.data, peerId: grant?.id ?? 0, bytes: BYTES }, new Uint8Array(VALUES.buffer))
    expect(await received).to.deep.equal(VALUES)
  })

  it('need not be read when it is empty', async () => {
    const rank = new Rank()
    rank.arrive({ kind: Kind.announce, tag: 5, type: rawCodeOf(VALUES) as number, bytes: 0, id: 3 })
    rank.offer(3)
    expect(await rank.receive()).to.deep.equal(new Float64Array(0))
    expect(rank.endpoint.isBusy).to.equal(false)
  })

  it('is of no interest any more when its communicator was freed', () => {
    const rank = new Rank()
    rank.announce(3)
    rank.endpoint.inbox.forget(0, scope)
    rank.offer(3)
    expect(rank.lost).to.deep.equal([])
  })

  it('is read before it is received if its sender exits', async () => {
    const rank = new Rank()
    rank.announce(3)
    rank.offer(3)
    rank.arrive({ kind: Kind.expose, id: 3, offset: ADDRESS, flags: FLAG_LAST })
    expect(rank.sent(Kind.done).map(({ peerId }) => peerId)).to.deep.equal([3])
    rank.transport.allowed = 0
    expect(await rank.receive()).to.deep.equal(VALUES)
  })

  it('does not leave a second time in packets when its sender exits, which waits until it was read', async () => {
    const rank = new Rank()
    rank.arrive({ kind: Kind.credit })
    await rank.send(VALUES)
    const [announced] = rank.sent(Kind.announce)
    const waits: boolean[] = []
    rank.transport.flush = (isRead) => {
      waits.push(isRead(PEER))
      rank.arrive({ kind: Kind.done, peerId: announced?.id ?? 0 })
      waits.push(isRead(PEER))
      return false
    }
    rank.endpoint.handOver()
    expect(waits).to.deep.equal([true, false])
    expect(rank.sent(Kind.expose).map(({ flags }) => flags)).to.deep.equal([0, FLAG_LAST])
    expect(rank.sent(Kind.data)).to.deep.equal([])
    expect(rank.endpoint.unsent).to.equal(0)
  })

  it('is offered once nobody has asked for it for a moment; a question that crosses the offer needs no answer', async () => {
    const rank = new Rank()
    rank.arrive({ kind: Kind.credit })
    const sent = rank.send(VALUES)
    const [announced] = rank.sent(Kind.announce)
    await sent
    const id = announced?.id ?? 0
    expect(rank.sent(Kind.expose)).to.deep.include.members([
      Object.assign(new Header(), { kind: Kind.expose, id, offset: ADDRESS, job: 7, sequence: 1 }),
    ])
    const before = rank.transport.sent.length
    rank.arrive({ kind: Kind.grant, id: 9, peerId: id })
    expect(rank.transport.sent).to.have.length(before)
    rank.arrive({ kind: Kind.grant, id: 9, peerId: id, flags: FLAG_IN_PACKETS })
    expect(rank.sent(Kind.data).reduce((sum, { bytes }) => sum + bytes, 0)).to.equal(BYTES)
    rank.arrive({ kind: Kind.done, peerId: id })
    expect(rank.endpoint.isBusy).to.equal(false)
    expect(rank.lost).to.deep.equal([])
  })
})

describe('a process that exits', () => {
  it('has sent a payload that follows its envelope', async () => {
    const rank = new Rank()
    rank.arrive({ kind: Kind.credit })
    await rank.send(new Uint8Array(1500))
    expect(rank.sent(Kind.data)).to.have.length(3)
    rank.endpoint.handOver()
    expect(rank.endpoint.unsent).to.equal(0)
  })

  it('has sent a payload that its receiver has asked for in packets', async () => {
    const rank = new Rank()
    const sent = rank.send(new Uint8Array(5000))
    rank.arrive({ kind: Kind.grant, id: 9, peerId: rank.sent(Kind.announce)[0]?.id ?? 0 })
    expect(rank.endpoint.unsent).to.equal(1)
    rank.endpoint.handOver()
    expect(rank.endpoint.unsent).to.equal(0)
    rank.arrive({ kind: Kind.done, peerId: rank.sent(Kind.announce)[0]?.id ?? 0 })
    await sent
  })

  it('need not send the rest of a collective that has failed', async () => {
    const job = await makeJob(3, overMemory({}))
    const [comm, endpoint] = [job.ranks[0] as Communicator, job.endpoints[0] as Endpoint]
    const failure = comm.alltoall(job.ranks.map(() => new Uint8Array(1 << 20))).catch((error: unknown) => error)
    try {
      expect(endpoint.unsent).to.equal(2)
      endpoint.departed(2, { how: 'failed', detail: '' })
      expect(await failure).to.include({ code: 'ERR_RANK_FAILED' })
      expect(endpoint.unsent).to.equal(0)
    } finally {
      await job.abandon()
    }
  })

  it('has nothing left to send of what it has sent to itself', async () => {
    const job = await makeJob(2, overMemory({}))
    const [comm, endpoint] = [job.ranks[0] as Communicator, job.endpoints[0] as Endpoint]
    const sent = [100, 100_000, 8 << 20].map((bytes) => comm.send(new Uint8Array(bytes), 0))
    endpoint.handOver()
    expect(endpoint.unsent).to.equal(0)
    const { sent: left, received } = endpoint.account()
    expect(left).to.deep.equal(received)
    await Promise.all(sent)
    await job.abandon()
  })
})
