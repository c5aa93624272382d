import { expect } from 'chai'
import { isMpiError } from '../../../src/errors.ts'
import { PostedReceive } from '../../../src/p2p/receive.ts'
import type { FastPath, Packet } from '../../../src/transport/transport.ts'
import { bodyOf } from '../../../src/wire/body.ts'
import { ANY_SOURCE, ANY_TAG } from '../../../src/wire/types.ts'
import { FLAG_NOTICE, Header, Kind } from '../../../src/wire/header.ts'
import { rawCodeOf } from '../../../src/wire/payload.ts'
import { PEER, RankWithPeer, TAG, scope } from '../../support/scripted-peer.ts'
import { SilentTransport } from '../../support/silent-transport.ts'

const FLOAT64 = rawCodeOf(new Float64Array(0)) as number
const VALUES = Float64Array.of(1.5, 2.5, 3.5)
const STATUS = { source: PEER, tag: 5, bytes: 24, count: 3, type: 'Float64Array' }
const WINDOW = 4096
const COLLECTIVE = { context: 1, signature: 77 }

/** A fast path on which a test lays the packets that come. */
class Path implements FastPath {
  readonly coming: Packet[] = []
  polls = 0
  /** Headers of the packets that left this way, and whether any may. */
  readonly sent: Header[] = []
  isOpen = true

  send(header: Header): boolean {
    if (this.isOpen) this.sent.push(Object.assign(new Header(), header))
    return this.isOpen
  }

  next(): Packet | undefined {
    this.polls++
    return this.coming.shift()
  }

  release(): void {}
}

class Transport extends SilentTransport {
  readonly path = new Path()

  fastPath(): FastPath {
    return this.path
  }
}

class Rank extends RankWithPeer<Transport> {
  constructor() {
    super(new Transport(), WINDOW)
  }

  get path(): Path {
    return this.transport.path
  }

  /** A message arrives. */
  message(fields: Partial<Header> = {}): void {
    this.endpoint.packet(this.#next(fields), bodyOf(VALUES))
  }

  /** The next message is there when the rank polls. */
  lay(fields: Partial<Header> = {}): void {
    this.path.coming.push({ header: this.#next(fields), body: bodyOf(VALUES) })
  }

  #next(fields: Partial<Header>): Header {
    return this.header({ kind: Kind.eager, tag: TAG, type: FLOAT64, bytes: 24, ...fields })
  }

  /** The program has waited for four receives that were posted: from now on it polls. */
  async warmed(): Promise<this> {
    for (let round = 0; round < 4; round++) {
      const received = this.receive()
      this.message()
      await received
    }
    expect(this.path.polls).to.equal(0)
    this.path.sent.length = this.transport.listening.length = 0
    return this
  }

  /** Receives a message of a collective. */
  collective(): Promise<unknown> {
    const receive = new PostedReceive(COLLECTIVE.context, PEER, TAG, 'value', undefined, 77, scope, 'allreduce')
    return this.endpoint.receiveForCollective(receive)
  }
}

async function warm(): Promise<Rank> {
  return await new Rank().warmed()
}

describe('a receive that polls', () => {
  it('takes the message that is due, and nobody waits or is to listen', async () => {
    const rank = await warm()
    rank.lay()
    const { progress } = rank.endpoint
    const received = rank.receive()
    expect(rank.endpoint.isBusy).to.equal(false)
    expect(rank.endpoint.progress).to.be.greaterThan(progress)
    expect(rank.transport.listening).to.deep.equal([])
    expect(await received).to.deep.equal(VALUES)
    expect(rank.path.polls).to.equal(1)
    expect(rank.endpoint.peers.get(PEER).messagesReceived).to.equal(5)
  })

  it('fills memory, and tells by which tag it came', async () => {
    const rank = await warm()
    for (let round = 0; round < 3; round++) {
      const target = new Float64Array(4)
      rank.lay()
      expect(await rank.receive(target, { tag: ANY_TAG })).to.deep.equal(STATUS)
      expect(target).to.deep.equal(Float64Array.of(1.5, 2.5, 3.5, 0))
    }
  })

  it('numbers packets by the fast path and others together', async () => {
    const rank = await warm()
    await rank.send(1)
    rank.path.isOpen = false
    await rank.send(2)
    rank.path.isOpen = true
    await rank.send(3)
    expect(rank.path.sent.map(({ sequence }) => sequence)).to.deep.equal([1, 3])
    expect(rank.transport.sent.map(({ kind, sequence }) => [kind, sequence])).to.deep.equal([[Kind.eager, 2]])
  })

  it('waits if another message comes, which stays for its receive', async () => {
    const rank = await warm()
    rank.lay({ tag: 6 })
    const received = rank.receive()
    expect(rank.endpoint.isBusy).to.equal(true)
    rank.message()
    expect(await received).to.deep.equal(VALUES)
    expect(await rank.receive(undefined, { tag: 6 })).to.deep.equal(VALUES)
  })

  it('rejects with what does not fit, and goes on', async () => {
    const rank = await warm()
    rank.lay()
    const error: unknown = await rank.receive(new Float64Array(2)).catch((reason: unknown) => reason)
    expect(isMpiError(error) && error.code).to.equal('ERR_TRUNCATE')
    rank.lay({ type: 1 })
    const other: unknown = await rank.receive(new Float64Array(2)).catch((reason: unknown) => reason)
    expect(isMpiError(other) && other.code).to.equal('ERR_MISMATCH')
    rank.lay()
    expect(await rank.receive()).to.deep.equal(VALUES)
  })

  it('fails if the peer pretends to return more credit than is due', async () => {
    const rank = await warm()
    rank.lay({ credit: WINDOW })
    void rank.receive()
    expect(rank.lost).to.deep.equal([`protocol error: credit of ${WINDOW} bytes and 0 messages, more than was due`])
  })

  it('returns credit when half the window is owed', async () => {
    const rank = await warm()
    for (let messages = 1; rank.path.sent.length === 0; messages++) {
      expect(messages).to.be.at.most(4)
      rank.lay()
      await rank.receive()
    }
    const [{ kind, credit, slots } = new Header()] = rank.path.sent
    expect([kind, credit, slots]).to.deep.equal([Kind.credit, 4 * (24 + 512), 4])
  })

  it('goes on polling after a receive whose message was here already', async () => {
    const rank = await warm()
    rank.message()
    await rank.receive()
    await rank.send(1)
    rank.lay()
    void rank.receive()
    expect(rank.endpoint.isBusy).to.equal(false)
  })

  it('is that of a collective from the first call on', async () => {
    const rank = new Rank()
    rank.lay(COLLECTIVE)
    const received = rank.collective()
    expect(rank.endpoint.isBusy).to.equal(false)
    expect(await received).to.deep.equal(VALUES)
  })

  it('does not take the message of another collective, and fails when it has heard of a disagreement', async () => {
    const rank = new Rank()
    rank.lay({ ...COLLECTIVE, signature: 78 })
    const first = rank.collective().catch((error: unknown) => error)
    rank.message({ ...COLLECTIVE, kind: Kind.mismatch, flags: FLAG_NOTICE })
    const other = new Rank()
    other.lay({ ...COLLECTIVE, kind: Kind.mismatch, flags: FLAG_NOTICE })
    for (const error of [await first, await other.collective().catch((reason: unknown) => reason)])
      expect(isMpiError(error) && error.code).to.equal('ERR_MISMATCH')
  })

  it('does not poll while something else waits, nor if its message is here, nor for any source, nor within a limit', async () => {
    const rank = await warm()
    const [first, second] = [rank.receive(undefined, { tag: 6 }), rank.receive()]
    rank.message({ tag: 6 })
    rank.message()
    await Promise.all([first, second])
    // The first did: it could not know.
    expect(rank.path.polls).to.equal(1)
    rank.path.polls = 0
    await rank.warmed()
    for (const other of [{ source: ANY_SOURCE }, { timeout: 10_000 }]) {
      const received = rank.receive(undefined, other)
      rank.message()
      await received
    }
    rank.message()
    await rank.receive()
    expect(rank.path.polls).to.equal(0)
  })
})
