/**
 * A queue of packets in memory that two processes share, with one producer and one consumer. It makes no system calls and
 * never waits; its owner polls.
 *
 * The first cache line (64 bytes) holds the consumer's position (0 until it moves). The second holds whether the producer waits for room,
 * and the words of `overflow.ts`. Then come the records, each of whole cache lines: the 16 words of `wire/header`, then the body. The first
 * word of a record stays zero until the record is complete, so the consumer polls one word. If that is `WRAP`, the next record is at the start.
 */
import { Destination, memoryOf, type Body, type Memory } from '../../wire/body.ts'
import { HEADER_BYTES, bodyBytes, leadingWord, readHeader, writeTrailingWords, type Header } from '../../wire/header.ts'
import { byteLengthOf } from '../../wire/types.ts'

const LINE = 64
/** The byte at which the first record can begin. */
const START = 2 * LINE
const HEAD_WORD = 0
const WAITING_WORD = LINE / 4
export const OVERFLOW_WORD = WAITING_WORD + 2
/** The first word of a record that sends the consumer to the start. */
const WRAP = 0x7fff_ffff
/** The first record begins so many bytes before the end. V8 should see what happens there before it optimises both sides. */
const EARLY = 64 * LINE

/** The largest body for a ring of so many bytes. An empty ring has room for it, wherever the next record begins. */
export function largestBody(ringBytes: number): number {
  return Math.floor((ringBytes - START) / 4 / LINE) * LINE - 2 * LINE
}

/** For longer records it does not pay to fetch their lines early, because copying them takes longer. */
const FETCHED = 4096

/** The producer. Before it publishes a record, it clears the first word of the next one. */
export class RingWriter {
  readonly #memory: RingMemory
  readonly #words: Int32Array
  /** The byte at which the next record begins. Its first word is zero. */
  #at: number
  /** The consumer's position when it was last read. The records from there to `#at` may be unread. */
  #head = START
  /** If the next record ends here, the first word after it is zero already. 0 if no such word was cleared. */
  #cleared = 0

  constructor(memory: RingMemory) {
    this.#memory = memory
    this.#words = memory.words
    this.#at = memory.first
  }

  /** Puts a packet into the ring. Returns false if there is no room now. */
  write(header: Header, body: ArrayBufferView | undefined): boolean {
    const memory = this.#memory
    const words = this.#words
    const bytes = body === undefined ? 0 : byteLengthOf(body)
    if (bytes !== bodyBytes(header) || bytes > memory.largestBody)
      throw new RangeError(`header says ${header.bytes} bytes, body has ${bytes}; legal: at most ${memory.largestBody}`)
    const length = (HEADER_BYTES + bytes + LINE - 1) & -LINE
    const due = this.#at
    const isHere = due + length + LINE <= (due < this.#head ? this.#head : memory.end)
    const at = isHere ? due : this.#place(length)
    if (at === 0) return false
    const word = at >> 2
    if (at + length !== this.#cleared) words[(at + length) >> 2] = 0
    // The first line is written last and without a pause. The consumer polls it, and so takes it out of this core's cache.
    if (body !== undefined) memory.destination.put(body, at + HEADER_BYTES)
    writeTrailingWords(header, words, word)
    const first = leadingWord(header)
    if (at === due) Atomics.store(words, word, first)
    else {
      words[word] = first
      Atomics.store(words, due >> 2, WRAP)
    }
    this.#at = at + length
    this.#clearAhead(length)
    return true
  }

  get position(): number {
    return this.#at
  }

  /** Goes on at the position of another writer. Returns false if no record can begin there. */
  resumeAt(position: number): boolean {
    const head = Atomics.load(this.#words, HEAD_WORD) || this.#memory.first
    if (!this.#isPosition(position) || !this.#isPosition(head)) return false
    this.#at = position
    this.#head = head
    this.#cleared = 0
    return true
  }

  #isPosition(at: number): boolean {
    return at % LINE === 0 && at >= START && at < this.#memory.end
  }

  /** Asks to be woken when the consumer has made room. Try once more after this call, because it may just have done so. */
  wait(): void {
    Atomics.store(this.#words, WAITING_WORD, 1)
  }

  /**
   * Expects that the next record is as long as this one. Clears the word after it now, and writes to each of its lines. So the processor
   * fetches these lines from the consumer's cache now, and the next packet does not wait for them. This leaves out the record's first
   * line, which the consumer polls. Where the cores are far apart, small messages take a third longer without this.
   */
  #clearAhead(length: number): void {
    const after = this.#at + length
    const limit = this.#at < this.#head ? this.#head : this.#memory.end
    if (after + LINE > limit) {
      this.#cleared = 0
      return
    }
    this.#words[after >> 2] = 0
    this.#cleared = after
    if (length > FETCHED) return
    for (let line = this.#at + LINE; line < after; line += LINE) this.#words[line >> 2] = 0
  }

  /** The byte at which a record of `length` bytes can begin, with the first word of the next one behind it. 0 if there is no room. */
  #place(length: number): number {
    const place = this.#placeBefore(length, this.#head)
    if (place !== 0) return place
    const head = Atomics.load(this.#words, HEAD_WORD) || this.#memory.first
    if (!this.#isPosition(head)) return 0
    this.#head = head
    return this.#placeBefore(length, head)
  }

  #placeBefore(length: number, head: number): number {
    const at = this.#at
    const needed = length + LINE
    if (at < head) return at + needed <= head ? at : 0
    if (at + needed <= this.#memory.end) return at
    return START + needed <= head ? START : 0
  }
}

/**
 * While the consumer polls the first line of the next record, it also reads the following lines. So the processor fetches them together
 * with the first one, and not afterwards. This covers as many bytes as the last record had, within these limits.
 */
const MOST_AWAITED = 5 * LINE
const LEAST_AWAITED = 2 * LINE

/** The consumer. If the ring holds invalid data, `fault` says what, and no access leaves the ring. */
export class RingReader {
  readonly #memory: RingMemory
  readonly #words: Int32Array
  readonly #source: number
  readonly #job: number
  /** The byte at which the next record begins. */
  #at: number
  /** The position that the producer knows. It may overwrite all records before it. */
  #published = START
  #awaited = LINE
  /** Why the ring is invalid. `read` returns nothing from then on. */
  fault: string | undefined
  /** True if the producer waits and there is more room now. Then the owner wakes it and resets this. */
  isRoomWanted = false

  /** @param source every packet must come from this rank, and belong to `job` */
  constructor(memory: RingMemory, source: number, job: number) {
    this.#memory = memory
    this.#words = memory.words
    this.#source = source
    this.#job = job
    this.#at = memory.first
  }

  /** True if there is a packet, or invalid data. */
  get hasNext(): boolean {
    return Atomics.load(this.#words, this.#at >> 2) !== 0
  }

  /** Polls so many times for the next packet, or fewer times if each poll reads several lines. Returns true if it is there. */
  poll(times: number): boolean {
    const words = this.#words
    const word = this.#at >> 2
    const end = Math.min(this.#at + this.#awaited, this.#memory.end) >> 2
    const lines = (end - word) >> 4
    for (let left = times; left > 0; left -= lines) {
      const first = Atomics.load(words, word)
      for (let line = word + LINE / 4; line < end; line += LINE / 4) Atomics.load(words, line)
      if (first !== 0) return true
    }
    return false
  }

  /**
   * Reads the next packet. Its body stays valid until `release`. Returns false if there is none, or if the ring holds invalid data. Then
   * `fault` is set.
   */
  read(header: Header, body: Body): boolean {
    const words = this.#words
    let at = this.#at
    const first = Atomics.load(words, at >> 2)
    if (first === 0 || this.fault !== undefined) return false
    if (first === WRAP) {
      if (at === START) return this.#fail('wrap at the start')
      at = START
    }
    const wrong = readHeader(words, at >> 2, header)
    if (wrong !== undefined) return this.#fail(wrong)
    if (header.job !== this.#job || header.source !== this.#source)
      return this.#fail(`packet of rank ${header.source} of job ${header.job}`)
    const bytes = bodyBytes(header)
    if (bytes > this.#memory.largestBody) return this.#fail(`body of ${bytes} bytes`)
    const length = (HEADER_BYTES + bytes + LINE - 1) & -LINE
    if (at + length + LINE > this.#memory.end) return this.#fail('record beyond the end')
    body.bytes = this.#memory.bytes
    body.memory = this.#memory.views
    body.offset = at + HEADER_BYTES
    body.owned = false
    this.#at = at + length
    this.#awaited = length <= MOST_AWAITED ? length : LEAST_AWAITED
    return true
  }

  /**
   * The packets that were read are not needed any more. This tells the producer only after an eighth of the ring. So the line with the
   * position mostly stays in the producer's cache.
   */
  release(): void {
    const { end } = this.#memory
    const passed = this.#at - this.#published
    if ((passed < 0 ? passed + end - START : passed) < (end - START) >> 3) return
    this.#published = this.#at
    Atomics.store(this.#words, HEAD_WORD, this.#at)
    if (Atomics.load(this.#words, WAITING_WORD) !== 0) {
      Atomics.store(this.#words, WAITING_WORD, 0)
      this.isRoomWanted = true
    }
  }

  #fail(reason: string): false {
    this.fault = reason
    return false
  }
}

/** The memory of one ring. It must be zero before the first use. */
export class RingMemory {
  readonly words: Int32Array
  readonly bytes: Uint8Array
  /** For the writer of bodies. */
  readonly destination: Destination
  /** For readers of bodies. */
  readonly views: Memory
  /** The byte before which the last record must end. */
  readonly end: number
  /** The byte at which the first record begins. */
  readonly first: number
  readonly largestBody: number

  constructor(buffer: ArrayBuffer) {
    this.words = new Int32Array(buffer)
    this.bytes = new Uint8Array(buffer)
    this.destination = new Destination(buffer)
    this.views = memoryOf(Buffer.from(buffer))
    this.end = buffer.byteLength & -LINE
    this.first = Math.max(START, this.end - EARLY)
    this.largestBody = largestBody(buffer.byteLength)
    if (this.largestBody < LINE) throw new RangeError(`a ring of ${buffer.byteLength} bytes is too small`)
  }
}
