import { expect } from 'chai'
import { setImmediate as turn } from 'node:timers/promises'
import { Codec } from '../../../src/wire/codec.ts'
import { FLAG_IN_PACKETS, FLAG_NOTICE, FLAG_PIECE, Header, Kind } from '../../../src/wire/header.ts'
import { PART_BYTES } from '../../../src/wire/parts.ts'
import { Code } from '../../../src/wire/payload.ts'
import { PEER, RankWithPeer, scope, TAG } from '../../support/scripted-peer.ts'
import { SilentTransport } from '../../support/silent-transport.ts'

const ADDRESS = 4096
const ID = 3
const VALUE = { step: 3, u: new Float64Array(PART_BYTES).fill(1.5), v: Buffer.alloc(PART_BYTES + 3, 'v') }

function bytesOf(value: unknown): Buffer {
  const { body, rest } = new Codec().encode(value, 0)
  const pieces = [body, ...rest]
  return Buffer.concat(
    pieces.map(({ buffer, byteOffset, byteLength }) => new Uint8Array(buffer, byteOffset, byteLength)),
  )
}

/** A rank that can read `exposed`, a message in parts, so many times. */
class Reading extends SilentTransport {
  readonly exposed: Uint8Array
  readonly reads: number[] = []
  #allowed: number
  invitations = 0

  constructor(exposed: Uint8Array, allowed: number) {
    super()
    this.exposed = exposed
    this.#allowed = allowed
  }

  override invite(): undefined {
    this.invitations++
  }

  override pull(_peer: number, address: number, target: Uint8Array): boolean {
    if (this.#allowed-- === 0) return false
    this.reads.push(target.length)
    target.set(this.exposed.subarray(address - ADDRESS, address - ADDRESS + target.length))
    return true
  }
}

class Rank extends RankWithPeer<Reading> {
  readonly bytes: Buffer

  constructor(bytes: Buffer, allowed = Infinity) {
    super(new Reading(bytes, allowed))
    this.bytes = bytes
  }

  announce(bytes = this.bytes.length): void {
    this.arrive({ kind: Kind.announce, tag: 5, type: Code.parts, bytes, id: ID })
  }

  expose(): void {
    this.arrive({ kind: Kind.expose, peerId: this.granted, offset: ADDRESS })
  }

  /** The payload in packets of so many bytes. */
  data(fragmentBytes: number, owned = false): void {
    for (let offset = 0; offset < this.bytes.length; offset += fragmentBytes) {
      const piece = Uint8Array.from(this.bytes.subarray(offset, offset + fragmentBytes))
      this.arrive({ kind: Kind.data, peerId: this.granted, bytes: piece.length, offset }, piece, owned)
    }
  }

  /** Flags of the grants that went out, and how often the sender was told that all is here. */
  get said(): { grants: number[]; done: number } {
    return {
      grants: this.sent(Kind.grant).map(({ flags }) => flags),
      done: this.sent(Kind.done).filter(({ peerId }) => peerId === ID).length,
    }
  }
}

async function failure(promise: Promise<unknown>): Promise<unknown> {
  return await promise.then(
    () => 'resolved',
    (error: Error & { code?: string }) => [error.code, error.message],
  )
}

describe('a payload in parts', () => {
  it('is read straight into the memory of each part, to which nobody else is invited to write', async () => {
    const rank = new Rank(bytesOf(VALUE))
    const received = rank.receive(undefined, { wanted: 'message' })
    rank.announce()
    rank.expose()
    expect(await received).to.deep.equal({ source: PEER, tag: 5, bytes: rank.bytes.length, count: 1, type: 'object', value: VALUE }) // prettier-ignore
    const { reads, invitations } = rank.transport
    expect(reads.slice(2)).to.deep.equal([VALUE.u.byteLength, VALUE.v.length])
    expect(reads.reduce((sum, bytes) => sum + bytes, 0)).to.equal(rank.bytes.length)
    expect(invitations).to.equal(0)
    expect(rank.said).to.deep.equal({ grants: [0], done: 1 })
  })

  it('is asked for in packets when a part cannot be read, from the beginning', async () => {
    for (const allowed of [0, 1, 2, 3])
      for (const fragmentBytes of [1000, PART_BYTES, 2 ** 24]) {
        const rank = new Rank(bytesOf(VALUE), allowed)
        const received = rank.receive(undefined, { wanted: 'message' })
        rank.announce()
        rank.expose()
        expect(rank.said).to.deep.equal({ grants: [0, FLAG_IN_PACKETS], done: 0 })
        rank.data(fragmentBytes, fragmentBytes > 1000)
        expect(await received).to.have.deep.property('value', VALUE)
        expect(rank.said.done).to.equal(1)
      }
  })

  it('fills no target, whatever its type, and is consumed', async () => {
    const rank = new Rank(bytesOf(VALUE))
    const target = new Uint8Array(rank.bytes.length)
    const received = rank.receive(target)
    rank.announce()
    rank.expose()
    const [code, text] = (await failure(received)) as [string, string]
    expect(code).to.equal('ERR_MISMATCH')
    expect(text.replace(/\.ts:\d+/, '.ts')).to.equal(
      'receive at scripted-peer.ts from rank 1 (tag 5): the message is an object, the target a Uint8Array',
    )
    expect(rank.said.done).to.equal(1)
    expect(target.every((byte) => byte === 0)).to.equal(true)
  })

  for (const [what, spoil, reason] of [
    ['numbers', (bytes: Buffer) => bytes.writeDoubleLE(1e9, 0), 'its parts are not in order'],
    ['lengths', (bytes: Buffer) => bytes.writeDoubleLE(2 ** 40, 16), 'its parts are not as long as it is'],
  ] as const)
    it(`fails with all that waits for its sender when its ${what} make no sense`, async () => {
      for (const isRead of [true, false]) {
        const bytes = bytesOf(VALUE)
        spoil(bytes)
        const rank = new Rank(bytes)
        const received = rank.receive(undefined, { wanted: 'message' })
        rank.announce()
        if (isRead) rank.expose()
        else rank.arrive({ kind: Kind.data, peerId: rank.granted, bytes: 1000 }, bytes.subarray(0, 1000))
        const [code, text] = (await failure(received)) as [string, string]
        expect(code).to.equal('ERR_PROTOCOL')
        expect(text).to.include(reason)
        expect(rank.lost).to.have.length(1)
        expect(rank.transport.dropped).to.include(PEER)
      }
    })

  it('fails the receive alone when its tree makes no sense, or there is none', async () => {
    const bytes = bytesOf(VALUE)
    bytes.fill(0xff, 16 + 16, 16 + 16 + 24)
    const rank = new Rank(bytes)
    const received = rank.receive(undefined, { wanted: 'message' })
    rank.announce()
    rank.expose()
    expect(await failure(received)).to.deep.equal([
      'ERR_PROTOCOL',
      `a message of ${bytes.length} bytes cannot be decoded: its parts are not in order`,
    ])
    for (const length of [0, 8, 16]) {
      const empty = rank.receive(undefined, { wanted: 'message' })
      rank.arrive({ kind: Kind.announce, tag: 5, type: Code.parts, bytes: length, id: ID + 1 + length })
      const { id } = rank.sent(Kind.grant).at(-1) as Header
      if (length > 0) rank.arrive({ kind: Kind.data, peerId: id, bytes: length }, new Uint8Array(length))
      expect(await failure(empty)).to.deep.equal([
        'ERR_PROTOCOL',
        `a message of ${length} bytes cannot be decoded: its beginning is missing`,
      ])
    }
    expect(rank.lost).to.deep.equal([])
  })

  it('keeps its receive among the operations that wait, until all is here', async () => {
    const rank = new Rank(bytesOf(VALUE), 0)
    const received = rank.receive(undefined, { wanted: 'message' })
    rank.announce()
    const waiting = (): number => [...rank.endpoint.waiting()].length
    expect(waiting()).to.equal(1)
    rank.expose()
    rank.data(PART_BYTES)
    await received
    expect(waiting()).to.equal(0)
  })
})

describe('a payload whose array the sender transfers after the first piece', () => {
  const PIECE = 4096

  function withdraw(): { rank: RankWithPeer; received: Promise<unknown> } {
    const rank = new RankWithPeer(new SilentTransport())
    const received = rank.receive()
    rank.arrive({ kind: Kind.announce, tag: TAG, type: Code.Buffer, bytes: 2 * PIECE + 1, id: ID })
    rank.arrive({ kind: Kind.data, id: ID, peerId: rank.granted, bytes: PIECE }, new Uint8Array(PIECE))
    rank.arrive({ kind: Kind.refuse, id: ID, flags: FLAG_PIECE })
    return { rank, received }
  }

  it('leaves its receive to the next message, also if the transport had copied the short last piece', async () => {
    const { rank, received } = withdraw()
    rank.arrive({ kind: Kind.data, id: ID, peerId: rank.granted, offset: 2 * PIECE, bytes: 1 }, new Uint8Array(1))
    rank.arrive({ kind: Kind.eager, tag: TAG, type: Code.Buffer, bytes: 1 }, Uint8Array.of(7))
    expect(await received).to.deep.equal(Buffer.of(7))
  })

  it('does not excuse a piece of another payload', async () => {
    const { rank, received } = withdraw()
    rank.arrive({ kind: Kind.data, id: ID + 1, peerId: rank.granted, bytes: 1 }, new Uint8Array(1))
    expect(await failure(received)).to.include('ERR_PROTOCOL')
  })
})

describe('a receive whose call has failed', () => {
  for (const invitation of [undefined, ADDRESS])
    it(`takes no later message if the sender takes its own back, ${invitation === undefined ? 'without' : 'after'} an invitation to write`, async () => {
      const rank = new RankWithPeer(Object.assign(new SilentTransport(), { invite: () => invitation }))
      const received = failure(rank.receive(Buffer.alloc(PART_BYTES)))
      rank.arrive({ kind: Kind.announce, tag: TAG, type: Code.Buffer, bytes: PART_BYTES, id: ID })
      const failed = failure(
        rank.endpoint.failCall(new Error('the other half'), [...rank.endpoint.peers.get(PEER).transfers]),
      )
      await turn()
      rank.arrive({ kind: Kind.refuse, id: ID })
      rank.arrive({ kind: Kind.eager, tag: TAG, type: Code.Buffer, bytes: 1 }, Uint8Array.of(7))
      expect(rank.endpoint.iprobe({ context: 0, source: PEER, tag: TAG })?.bytes).to.equal(1)
      for (const outcome of [received, failed]) expect(await outcome).to.deep.equal([undefined, 'the other half'])
      expect(rank.endpoint.isBusy).to.equal(false)
    })
})

describe('a receive whose target is transferred after its sender was invited to write there', () => {
  it('fails alone', async () => {
    const invite = (_peer: number, _bytes: number, memory: () => Uint8Array): number => memory().length
    const rank = new RankWithPeer(Object.assign(new SilentTransport(), { invite }))
    const target = Buffer.alloc(PART_BYTES)
    const received = failure(rank.receive(target))
    rank.arrive({ kind: Kind.announce, tag: TAG, type: Code.Buffer, bytes: PART_BYTES, id: ID })
    structuredClone(target.buffer, { transfer: [target.buffer] })
    rank.arrive({ kind: Kind.expose, peerId: rank.granted, offset: ADDRESS })
    rank.arrive({ kind: Kind.data, peerId: rank.granted, bytes: PART_BYTES }, new Uint8Array(PART_BYTES))
    expect(rank.lost).to.deep.equal([])
    expect(await received).to.have.property('0', 'ERR_TRUNCATE')
  })
})

describe('a receive whose communicator is freed while its message is under way', () => {
  it('fails if the sender takes that message back', async () => {
    const rank = new RankWithPeer(new SilentTransport())
    const received = failure(rank.receive(undefined, { timeout: 60_000 }))
    rank.arrive({ kind: Kind.announce, tag: TAG, type: Code.Buffer, bytes: PART_BYTES, id: ID })
    rank.endpoint.inbox.forget(0, scope)
    rank.arrive({ kind: Kind.refuse, id: ID })
    expect(rank.endpoint).to.include({ isBusy: false, isLimited: false })
    expect(await received).to.deep.equal(['ERR_FREED', 'receive: world was freed while it waited'])
  })
})

describe('a long message of a collective on which the ranks disagree', () => {
  it('is dropped, so that its sender goes on, also after the news of a later disagreement', () => {
    const rank = new RankWithPeer(new SilentTransport())
    for (const call of [3, 5]) rank.arrive({ kind: Kind.mismatch, flags: FLAG_NOTICE, context: 1, tag: call })
    const message = { kind: Kind.announce, context: 1, signature: 9, type: Code.Buffer, bytes: PART_BYTES }
    for (const call of [2, 3]) rank.arrive({ ...message, tag: call, id: call })
    expect(rank.sent(Kind.done).map(({ peerId }) => peerId)).to.deep.equal([3])
  })
})
