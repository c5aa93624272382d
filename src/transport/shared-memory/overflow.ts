/**
 * Packets for which a ring has no room. Their sends have resolved, so the producer may compute next, and the consumer must get them
 * without its help.
 *
 * The producer keeps them in chunks of its own memory, and moves them into the ring when there is room. A consumer that finds the ring
 * empty reads the oldest chunk from the producer's process and does the same. A lock lets one of them move at a time. Nobody waits for it.
 *
 * A record is a header and a body that is padded to 8 bytes. A zero word in place of a header ends a chunk. A position counts bytes
 * through all chunks, which form a circle.
 */
import { Destination } from '../../wire/body.ts'
import { HEADER_BYTES, Header, bodyBytes, readHeader, writeHeader } from '../../wire/header.ts'
import type { Native } from '../native.ts'
import { queued, type QueuedPacket } from '../transport.ts'
import { OVERFLOW_WORD, RingWriter, type RingMemory } from './ring.ts'

/** Two words with the address of the table that has the address of each chunk. */
const TABLE = OVERFLOW_WORD
const LOCK = OVERFLOW_WORD + 2
const PACKETS = OVERFLOW_WORD + 3
/** The position of the oldest packet, and its place in the ring. They are valid while there are packets. */
const OLDEST = OVERFLOW_WORD + 4
const RING_POSITION = OVERFLOW_WORD + 5

/** `closed`: the producer has freed its chunks. */
const Lock = { free: 0, held: 1, closed: 2 } as const

/** A chunk is as long as its ring. So many of them hold more than credit allows. */
const CHUNKS = 256
const KEPT_BYTES = 8 << 20

const recordBytes = (body: number): number => HEADER_BYTES + ((body + 7) & ~7)

interface Chunk {
  readonly bytes: Uint8Array
  readonly words: Int32Array
  readonly destination: Destination
  readonly address: number
}

/** The chunks of a rank. They are used again, because new memory costs more than a copy. */
export class ChunkPool {
  readonly #native: Pick<Native, 'pin'>
  readonly #chunkBytes: number
  readonly #free: Chunk[] = []

  constructor(native: Pick<Native, 'pin'>, ringBytes: number) {
    this.#native = native
    this.#chunkBytes = ringBytes
  }

  take(): Chunk {
    return this.#free.pop() ?? this.make(this.#chunkBytes)
  }

  release(chunk: Chunk): void {
    if (this.#free.length * this.#chunkBytes < KEPT_BYTES) this.#free.push(chunk)
  }

  make(length: number): Chunk {
    const { bytes, address } = this.#native.pin(length)
    const { buffer } = bytes
    return {
      bytes: new Uint8Array(buffer),
      words: new Int32Array(buffer),
      destination: new Destination(buffer),
      address,
    }
  }
}

/** The producer's side. While it is not empty, all packets must go through it. */
export class Overflow {
  /** This stays false until `flush` has seen that all packets have left. */
  isEmpty = true
  readonly #ring: RingMemory
  readonly #writer: RingWriter
  readonly #pool: ChunkPool
  readonly #table: Float64Array
  readonly #chunks: (Chunk | undefined)[] = []
  /** The numbers of the oldest chunk and of the newest one, and where the records end in that. */
  #first = 0
  #last = 0
  #end = 0

  constructor(ring: RingMemory, writer: RingWriter, pool: ChunkPool) {
    const { bytes, address } = pool.make(8 * CHUNKS)
    this.#ring = ring
    this.#writer = writer
    this.#pool = pool
    this.#table = new Float64Array(bytes.buffer)
    ring.views.doubles[TABLE / 2] = address
  }

  get packets(): number {
    return packetsOf(this.#ring)
  }

  /** Keeps a copy of a packet. Returns false if all chunks are in use. */
  add(header: Header, body: ArrayBufferView | undefined): boolean {
    const { words, end } = this.#ring
    const length = recordBytes(bodyBytes(header))
    if (this.isEmpty) {
      words[OLDEST] = this.#first = this.#last = this.#end = 0
      words[RING_POSITION] = this.#writer.position
      this.isEmpty = false
    } else if (this.#end + length >= end) {
      if ((this.#last + 1) % CHUNKS === this.#first) return false
      this.#last = (this.#last + 1) % CHUNKS
      this.#end = 0
    }
    const chunk = (this.#chunks[this.#last] ??= this.#pool.take())
    this.#table[this.#last] = chunk.address
    writeHeader(header, chunk.words, this.#end >> 2)
    if (body !== undefined) chunk.destination.put(body, this.#end + HEADER_BYTES)
    this.#end += length
    chunk.words[this.#end >> 2] = 0
    Atomics.add(words, PACKETS, 1)
    return true
  }

  /** Moves what fits into the ring, unless the consumer does that just now. Returns false if nothing has moved. */
  flush(): boolean {
    const ring = this.#ring
    if (this.isEmpty || !lock(ring)) return false
    const moved = move(ring, this.#writer, this.packets, this.#chunkOf)
    this.isEmpty = this.packets === 0
    const oldest = Math.floor(Atomics.load(ring.words, OLDEST) / ring.end)
    unlock(ring)
    for (let chunk; (this.isEmpty || this.#first !== oldest) && (chunk = this.#chunks[this.#first]) !== undefined;) {
      this.#pool.release(chunk)
      this.#chunks[this.#first] = undefined
      this.#first = (this.#first + 1) % CHUNKS
    }
    return moved > 0
  }

  /** Takes all packets back from a consumer that has never opened the ring. */
  takeBack(): QueuedPacket[] {
    const packets: QueuedPacket[] = []
    const write = (header: Header, body: ArrayBufferView): boolean => packets.push(queued(header, body)) > 0
    move(this.#ring, { write, resumeAt: () => true, position: 0 }, this.packets, this.#chunkOf)
    return packets
  }

  /** Call this before the chunks become garbage. */
  close(): void {
    Atomics.store(this.#ring.words, LOCK, Lock.closed)
  }

  readonly #chunkOf = (number: number): Chunk | undefined => this.#chunks[number]
}

export function packetsOf({ words }: RingMemory): number {
  return Atomics.load(words, PACKETS)
}

/**
 * The consumer's side: moves what fits into the ring, unless the producer does that just now. Returns false if nothing has moved.
 *
 * @param read fills the target from the producer's memory. Returns false if the system refuses
 */
export function refill(
  ring: RingMemory,
  pool: ChunkPool,
  read: (address: number, target: Uint8Array) => boolean,
): boolean {
  if (!lock(ring)) return false
  const copy = pool.take()
  const chunkOf = (number: number, from: number): Chunk | undefined => {
    const isRead =
      read((ring.views.doubles[TABLE / 2] ?? 0) + 8 * number, copy.bytes.subarray(0, 8)) &&
      read((new Float64Array(copy.bytes.buffer)[0] ?? 0) + from, copy.bytes.subarray(from))
    return isRead && Atomics.load(ring.words, LOCK) === Lock.held ? copy : undefined
  }
  const packets = packetsOf(ring)
  // Without packets, the producer may be writing into the ring.
  const moved = packets === 0 ? 0 : move(ring, new RingWriter(ring), packets, chunkOf)
  unlock(ring)
  pool.release(copy)
  return moved > 0
}

const lock = ({ words }: RingMemory): boolean =>
  Atomics.compareExchange(words, LOCK, Lock.free, Lock.held) === Lock.free
const unlock = ({ words }: RingMemory): void => void Atomics.compareExchange(words, LOCK, Lock.held, Lock.free)

const moving = new Header()

/** Moves at most so many of the oldest packets, and returns their number. Throws if the shared words or the records are invalid. */
function move(
  { words, end }: RingMemory,
  writer: Pick<RingWriter, 'write' | 'resumeAt' | 'position'>,
  packets: number,
  chunkOf: (number: number, from: number) => Chunk | undefined,
): number {
  if (!writer.resumeAt(Atomics.load(words, RING_POSITION))) throw new Error('its ring is broken: invalid position')
  const oldest = Atomics.load(words, OLDEST)
  let [number, at, moved] = [Math.floor(oldest / end), oldest % end, 0]
  for (let chunk = chunkOf(number, at); chunk !== undefined && moved < packets;) {
    if (at > 0 && chunk.words[at >> 2] === 0) {
      number = (number + 1) % CHUNKS
      at = 0
      chunk = chunkOf(number, at)
      continue
    }
    const wrong = readHeader(chunk.words, at >> 2, moving)
    if (wrong !== undefined) throw new Error(`its ring is broken: ${wrong}`)
    const bytes = bodyBytes(moving)
    if (!writer.write(moving, chunk.bytes.subarray(at + HEADER_BYTES, at + HEADER_BYTES + bytes))) break
    at += recordBytes(bytes)
    moved++
  }
  words[OLDEST] = number * end + at
  words[RING_POSITION] = writer.position
  Atomics.sub(words, PACKETS, moved)
  return moved
}
