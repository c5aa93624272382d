/**
 * The records on a board, see `board.ts`: those of other ranks, which this rank reads, and its own, which it publishes.
 *
 * Other processes can change this memory at any time. No access leaves the board, whatever they write there.
 */
import { Destination } from '../../wire/body.ts'
import { byteLengthOf, classNamed, type TypedArray } from '../../wire/types.ts'
import { LINE, LINES, type BoardLayout } from './board-layout.ts'

/** The memory of a board as this process sees it, and one array outside it in which this process prepares data. */
export class BoardMemory {
  readonly words: Int32Array
  readonly doubles: Float64Array
  readonly bytes: Uint8Array
  readonly destination: Destination
  readonly #layout: BoardLayout
  /** Memory of this process for drafts. It lies behind the board if there is room, else it is allocated when it is needed. */
  #apart: ArrayBuffer | undefined
  #draft: TypedArray = new Uint8Array(0)

  constructor(memory: ArrayBuffer, layout: BoardLayout) {
    this.words = new Int32Array(memory)
    this.doubles = new Float64Array(memory)
    this.bytes = new Uint8Array(memory)
    this.destination = new Destination(memory)
    this.#layout = layout
    this.#apart = memory.byteLength >= layout.bytes + layout.pieceBytes ? memory : undefined
  }

  /**
   * An array of the type and length of `like`, of at most `pieceBytes`, in memory of this process. If vector instructions run on the
   * board, they run there too.
   */
  draft<A extends TypedArray>(like: A): A {
    this.#apart ??= new ArrayBuffer(this.#layout.pieceBytes)
    if (this.#draft.length !== like.length || this.#draft.constructor !== like.constructor)
      this.#draft = viewOn(this.#apart, this.#apart === this.words.buffer ? this.#layout.bytes : 0, like)
    return this.#draft as A
  }
}

/** An array of the type and length of `like` that begins at byte `at` of some memory. */
function viewOn<A extends TypedArray>(memory: ArrayBufferLike, at: number, like: A): A {
  return new (classNamed(like[Symbol.toStringTag]))(memory, at, like.length) as A
}

const GRAIN_BITS = 12
/** Every piece in a data ring begins at a multiple of this. */
export const GRAIN = 1 << GRAIN_BITS

/**
 * Computes where pieces of data lie in a ring of bytes, one after the other. A piece that would cross the end begins at the start
 * instead. Whatever the lengths are, no piece leaves the ring.
 */
export class DataRing {
  readonly #grains: number
  #next = 0
  /** The grains that all pieces have taken so far, with the gaps between them. It only grows, so it tells how old a piece is. */
  passed = 0

  /** @param bytes a multiple of GRAIN */
  constructor(bytes: number) {
    this.#grains = bytes / GRAIN
  }

  /** The byte at which the next piece begins if it has `bytes` bytes. */
  start(bytes: number): number {
    return this.#next + this.#length(bytes) > this.#grains ? 0 : this.#next * GRAIN
  }

  /** The value of `passed` after a next piece of `bytes` bytes. */
  passedAfter(bytes: number): number {
    const length = this.#length(bytes)
    return this.passed + length + (this.#next + length > this.#grains ? this.#grains - this.#next : 0)
  }

  /** True if a next piece of `bytes` bytes overwrites nothing that has begun at the given value of `passed` or later. */
  spares(passed: number, bytes: number): boolean {
    return this.passedAfter(bytes) - this.#grains <= passed
  }

  pass(bytes: number): void {
    const end = this.start(bytes) / GRAIN + this.#length(bytes)
    this.passed = this.passedAfter(bytes)
    this.#next = end === this.#grains ? 0 : end
  }

  #length(bytes: number): number {
    return bytes > this.#grains * GRAIN ? this.#grains : (bytes + GRAIN - 1) >> GRAIN_BITS
  }
}

const INLINE_OFFSET = 16
/** The most data that a line holds. */
const INLINE_BYTES = LINE - INLINE_OFFSET
/** The bits of a line's fourth word that hold the length of the data. */
const LENGTH = 2 ** 19 - 1
/** From this bit on, the fourth word holds the rank of the only reader plus one. It is 0 if the record is for all ranks. */
const READER = 20
/** This bit of a line's first word is set if the record is for one reader. The other bits hold the record's number plus one. */
const FOR_ONE = 1
/** If the data lies in the data ring, this word of the line holds the grain at which it begins. */
export const PLACE = INLINE_OFFSET / 4
/** The most records that are skipped in one call. A reader that is behind needs fewer, unless the records are invalid. */
const MOST_PASSED = 4 * LINES
/** Up to this number, a loop copies doubles. It needs neither a view nor a call. */
const LOOP_DOUBLES = 8

/** The records of one rank: where they are, which one is next, and what it holds. */
export class BoardRecords {
  /** Records that this rank has taken or passed over, or, of its own, published. */
  count = 0
  seen = 0
  /** Data of up to this length lies in the record's line or slot. Longer data lies in the data ring. */
  protected readonly ownBytes: number
  protected readonly words: Int32Array
  readonly #doubles: Float64Array
  protected readonly memory: BoardMemory
  /** The word at which the first line begins, and the byte at which the first slot begins. */
  readonly #lines: number
  readonly #slots: number
  readonly #slotBytes: number
  /** The bytes between which the data ring lies. */
  protected readonly start: number
  protected readonly end: number
  /** The latest view of the data in each line or slot, and of the data that begins at each grain of the ring. */
  readonly #views: (TypedArray | undefined)[]
  /** The byte at which each view begins, because `byteOffset` would be a call. */
  readonly #viewed: number[]

  constructor(memory: BoardMemory, layout: BoardLayout, rank: number) {
    this.words = memory.words
    this.#doubles = memory.doubles
    this.memory = memory
    this.#lines = layout.lines(rank) / 4
    this.#slots = layout.slots(rank)
    this.#slotBytes = layout.slotBytes
    this.ownBytes = Math.max(INLINE_BYTES, layout.slotBytes)
    this.start = layout.data(rank)
    this.end = this.start + layout.dataBytes
    this.#views = Array.from({ length: LINES + layout.dataBytes / GRAIN }, () => undefined)
    this.#viewed = this.#views.map(() => 0)
  }

  /**
   * True when the next record for a rank is there. A record for all ranks stays until this rank has taken it, so reading one word is enough.
   */
  hasNextFor(rank: number): boolean {
    const ahead = (Atomics.load(this.words, this.line(0)) - numbered(this.count)) | 0
    return ahead === 0 || (ahead > 0 && this.#findNextFor(rank))
  }

  /** The number of the next record's call. This and the properties that follow require that the record is there. */
  get call(): number {
    return this.words[this.line(0) + 1] as number
  }

  get signature(): number {
    return (this.words[this.line(0) + 2] as number) >>> 0
  }

  get bytes(): number {
    return (this.words[this.line(0) + 3] as number) & LENGTH
  }

  /** True if the data lies in the line or slot, which no other record uses before the publisher comes round again. */
  get isLittle(): boolean {
    return this.bytes <= this.ownBytes
  }

  /** Counts in `seen` which records are there. Returns true if there are more than before. */
  look(): boolean {
    const before = this.seen
    this.seen = Math.max(before, this.count)
    while (this.seen - this.count < LINES && this.#isThere(this.seen)) this.seen++
    return this.seen !== before
  }

  /** Copies the data, `target.byteLength` bytes, which is what `bytes` says. */
  read(target: TypedArray): void {
    const at = this.data(byteLengthOf(target))
    if (target instanceof Float64Array && target.length <= LOOP_DOUBLES)
      for (let i = 0; i < target.length; i++) target[i] = this.#doubles[(at >> 3) + i] as number
    else (target as Uint8Array).set(this.viewOn(at, target) as Uint8Array)
  }

  /** The data where it lies, as an array of the type and length of `like`. */
  view<A extends TypedArray>(like: A): A {
    return this.viewOn(this.data(byteLengthOf(like)), like)
  }

  pass(): void {
    this.count++
  }

  /**
   * Skips records for other ranks. Their publisher may overwrite them without waiting for this rank, so a record that is already
   * overwritten was for another rank.
   *
   * The reader of a record is in another word than its number. If the publisher has overwritten the reader meanwhile, it has changed
   * the first word before. So this checks the first word again.
   */
  #findNextFor(rank: number): boolean {
    const words = this.words
    for (let i = 0; i < MOST_PASSED; i++) {
      const line = this.line(0)
      const first = Atomics.load(words, line)
      const ahead = (first - numbered(this.count)) | 0
      if (ahead === 0) return true
      if (ahead < 0) return false
      if (ahead > FOR_ONE) this.count += Math.max(1, (ahead >> 1) + 1 - LINES)
      else {
        const reader = Atomics.load(words, line + 3) >>> READER
        if (reader !== rank + 1) this.count++
        else if (Atomics.load(words, line) === first) return true
      }
    }
    return false
  }

  #isThere(index: number): boolean {
    return (Atomics.load(this.words, this.#lines + ((index & (LINES - 1)) << 4)) & ~FOR_ONE) === numbered(index)
  }

  /** The word at which the line of the next record begins, or that of an earlier record, `back` records before. */
  protected line(back: number): number {
    return this.#lines + (((this.count - back) & (LINES - 1)) << 4)
  }

  /** The byte at which the next record's data begins, which has `bytes` bytes. */
  protected data(bytes: number): number {
    if (bytes <= this.ownBytes) return this.little(bytes, 0)
    const at = this.start + (this.words[this.line(0) + PLACE] as number) * GRAIN
    return at < this.start || at + bytes > this.end ? this.start : at
  }

  protected little(bytes: number, back: number): number {
    if (bytes <= INLINE_BYTES) return (this.line(back) << 2) + INLINE_OFFSET
    return this.#slots + ((this.count - back) & (LINES - 1)) * this.#slotBytes
  }

  protected viewOn<A extends TypedArray>(at: number, like: A): A {
    const { length } = like
    const index = this.#indexOf(at)
    const kept = this.#views[index]
    if (kept?.length === length && this.#viewed[index] === at && kept.constructor === like.constructor) return kept as A
    const view = viewOn(this.memory.bytes.buffer, at, like)
    this.#views[index] = view
    this.#viewed[index] = at
    return view
  }

  /** The index in `#views` for data that begins at byte `at`. */
  #indexOf(at: number): number {
    if (at >= this.start) return LINES + ((at - this.start) >> GRAIN_BITS)
    const line = ((at >> 2) - this.#lines) >> 4
    return line < LINES ? line : Math.floor((at - this.#slots) / this.#slotBytes)
  }
}

/** The first word of a record, made from its number. Numbers start at 0. */
export function numbered(index: number): number {
  return (index + 1) << 1
}

/** The records that this rank publishes. Knows where the next one goes and whether it would overwrite one that is still needed. */
export class OwnRecords extends BoardRecords {
  readonly #destination: Destination
  readonly #ring: DataRing
  /** The byte at which the latest data in the ring begins. */
  #latest: number
  /** For the record in each line: the value of `passed` of the ring before it, and its only reader, if it has one. */
  readonly #passed: number[] = Array.from({ length: LINES }, () => 0)
  readonly #readers: (number | undefined)[] = Array.from({ length: LINES }, () => undefined)

  constructor(memory: BoardMemory, layout: BoardLayout, rank: number) {
    super(memory, layout, rank)
    this.#destination = memory.destination
    this.#ring = new DataRing(layout.dataBytes)
    this.#latest = this.start
  }

  /**
   * True if the next record, with `bytes` bytes of data, overwrites no record that a rank still needs.
   *
   * @param free the number of the oldest record that is still needed
   */
  fits(bytes: number, free: number): boolean {
    if (this.count - free >= LINES) return false
    if (bytes <= this.ownBytes || this.count === free) return true
    return this.#ring.spares(this.#passed[free & (LINES - 1)] as number, bytes)
  }

  /** The only reader of one of the latest records; undefined if that is for all ranks. */
  readerOf(index: number): number | undefined {
    return this.#readers[index & (LINES - 1)]
  }

  /**
   * Writes the next record, with its data.
   *
   * @param reader the only rank that reads it. @default all ranks
   */
  write(call: number, signature: number, data: TypedArray | undefined, reader?: number): void {
    const words = this.words
    const index = this.count & (LINES - 1)
    const line = this.line(0)
    // Other ranks may still look at the old record, to skip it. They must not see a part of the new one.
    const isWatched = this.#readers[index] !== undefined
    if (isWatched) this.#hide()
    this.#readers[index] = reader
    this.#passed[index] = this.#ring.passed
    const bytes = data === undefined ? 0 : this.#put(data)
    words[line + 1] = call
    words[line + 2] = signature
    const word = bytes | (reader === undefined ? 0 : (reader + 1) << READER)
    if (isWatched) Atomics.store(words, line + 3, word)
    else words[line + 3] = word
    Atomics.store(words, line, numbered(this.count) | (reader === undefined ? 0 : FOR_ONE))
    this.count++
  }

  /**
   * Writes to the line of the next record, and to the part of its slot that data of `bytes` bytes would fill. So the processor fetches
   * these cache lines from the readers now, while this rank waits for other ranks, and not when it publishes.
   */
  fetchNext(bytes: number): void {
    const { words } = this
    if (this.#readers[this.count & (LINES - 1)] === undefined) words[this.line(0) + 3] = 0
    else this.#hide()
    if (bytes <= INLINE_BYTES || bytes > this.ownBytes) return
    const slot = this.little(bytes, 0)
    for (let at = slot; at < slot + bytes; at += LINE) words[at >> 2] = 0
  }

  /** Copies the data of the next record to its place. Returns the length in bytes. */
  #put(data: TypedArray): number {
    const bytes = byteLengthOf(data)
    const isLittle = bytes <= this.ownBytes
    const at = isLittle ? this.little(bytes, 0) : this.start + this.#ring.start(bytes)
    if (!isLittle) {
      this.#latest = at
      this.#ring.pass(bytes)
      this.words[this.line(0) + PLACE] = (at - this.start) >> GRAIN_BITS
    }
    if (bytes > 0) this.#destination.put(data, at)
    return bytes
  }

  /** Marks the line of the next record as empty. Then it holds neither that record nor the old one. */
  #hide(): void {
    Atomics.store(this.words, this.line(0), numbered(this.count - 1))
  }

  /** The byte at which the data of the latest record begins, not of the next one. */
  protected override data(bytes: number): number {
    return bytes <= this.ownBytes ? this.little(bytes, 1) : Math.min(this.#latest, this.end - bytes)
  }
}
