/**
 * Memory through which the ranks of one host run collectives without messages. Each rank publishes records, and the
 * others read them in order. The board itself makes no system calls; its owner passes them in as `BoardOptions`.
 *
 * Each rank has an area. Other ranks write only `waits` there, and the `verdict`.
 *
 *   line 0    entered: how many collectives this rank has entered
 *             verdict (rank 0 only): whether the ranks use the board, see `adopts`
 *   line 1    waits: 1 if this rank wants to be woken when others have read its records
 *   taken     for each rank: how many of its records this rank no longer needs
 *   seen      for each rank: how many of its records this rank has noticed
 *   records   64 cache lines: number, call, signature, length, up to 48 bytes of data. The number is written last,
 *             so readers poll one word
 *   slots     one per record, for data of up to 1 KiB
 *   data      a ring buffer for longer data, see DataRing
 *
 * A record can be meant for one rank; the others skip it. A record is overwritten only when all its readers have taken it.
 */
import type { VectorMemory } from '../../vector-memory.ts'
import { byteLengthOf, type TypedArray } from '../../wire/types.ts'
import { LINES, type BoardLayout } from './board-layout.ts'
import { BoardMemory, BoardRecords, OwnRecords } from './board-records.ts'

/**
 * How many records of each other the ranks have taken and seen. A rank that waits until its own records are taken or seen is woken by
 * these reports.
 */
class BoardReceipts {
  readonly own: number
  protected readonly words: Int32Array
  protected readonly layout: BoardLayout
  protected readonly wake: (rank: number) => void
  /** By rank: it has left, and reads nothing any more. */
  readonly #hasLeft: boolean[] = []

  constructor(words: Int32Array, layout: BoardLayout, own: number, wake: (rank: number) => void) {
    this.words = words
    this.layout = layout
    this.own = own
    this.wake = wake
  }

  protected took(rank: number, records: number): void {
    Atomics.store(this.words, this.layout.taken(this.own, rank) >> 2, records)
    this.#tell(rank)
  }

  protected saw(rank: number, records: number): void {
    Atomics.store(this.words, this.layout.seen(this.own, rank) >> 2, records)
    this.#tell(rank)
  }

  /** Asks to be woken when others have taken or seen something. Poll once more after this call, before sleeping. */
  wait(): void {
    Atomics.store(this.words, this.layout.waits(this.own) >> 2, 1)
  }

  left(rank: number): void {
    this.#hasLeft[rank] = true
  }

  /** How many of `published` own records a rank has taken. */
  protected takenBy(rank: number, published: number): number {
    return this.#reported(this.layout.taken(rank, this.own), published)
  }

  protected seenBy(rank: number, published: number): number {
    return this.#reported(this.layout.seen(rank, this.own), published)
  }

  /** How many of `published` own records all others have taken. */
  protected takenByAll(published: number): number {
    let least = published
    for (let rank = 0; rank < this.layout.ranks; rank++)
      if (rank !== this.own && this.#hasLeft[rank] !== true) least = Math.min(least, this.takenBy(rank, published))
    return least
  }

  /** True if a rank has taken own record number `record`, or has left. */
  protected needsNoMore(rank: number, record: number, published: number): boolean {
    return this.#hasLeft[rank] === true || this.takenBy(rank, published) > record
  }

  /** The rank that has taken the fewest of `published` own records. */
  protected slowestOf(published: number): number {
    let slowest = this.own === 0 ? 1 : 0
    let most = -1
    for (let rank = 0; rank < this.layout.ranks; rank++) {
      if (rank === this.own || this.#hasLeft[rank] === true) continue
      const owed = published - this.takenBy(rank, published)
      if (owed <= most) continue
      slowest = rank
      most = owed
    }
    return slowest
  }

  #tell(rank: number): void {
    const word = this.layout.waits(rank) >> 2
    if (Atomics.load(this.words, word) === 0) return
    Atomics.store(this.words, word, 0)
    this.wake(rank)
  }

  /** The number of records that another rank has reported in a word. Any other process may have written there, so this checks it. */
  #reported(byte: number, published: number): number {
    const behind = (published - Atomics.load(this.words, byte >> 2)) | 0
    return behind >= 0 && behind <= LINES ? published - behind : published - LINES
  }
}

export interface BoardOptions {
  readonly own: number
  /** How often a reader polls in a row for a record, and how many pauses with more polls follow before it does something else. */
  readonly looks: number
  readonly pauses: number
  /** Returns false if the reader shall not poll again. */
  readonly pause: () => boolean
  /** True when every rank has opened the board. */
  readonly isComplete: () => boolean
  readonly wake: (rank: number) => void
}

/**
 * A reader reports small records as taken only after so many of them, unless it polls before. So the cache line of the report stays with
 * the reader.
 */
const GIVEN_BACK = 16

export class SharedBoard extends BoardReceipts {
  readonly size: number
  /** The most data that one record carries, in bytes. */
  readonly pieceBytes: number
  /** The memory of which the board is the beginning, if vector instructions can run on it. */
  readonly vectors: VectorMemory | undefined
  /** Called when this rank polls for packets. Completes operations that wait for the board. Returns true if there were any. */
  serve: () => boolean = () => false
  /** True while an operation waits for the board. Then every poll calls `serve`, else only some. */
  isAwaited = false
  readonly #options: BoardOptions
  readonly #memory: BoardMemory
  readonly #mine: OwnRecords
  readonly #records: readonly BoardRecords[]
  /** For each rank: how many of its records this rank has reported as taken. */
  readonly #givenBack: number[]
  /** The number of the oldest own record that was still needed when this was last computed. */
  #free = 0
  /** The number of own records up to the latest one for all ranks, and up to the latest one for each rank alone. */
  #latestForAll = 0
  readonly #latestFor: number[] = []

  constructor(memory: ArrayBuffer | VectorMemory, layout: BoardLayout, options: BoardOptions) {
    const { own, wake } = options
    const views = new BoardMemory(memory instanceof ArrayBuffer ? memory : memory.buffer, layout)
    super(views.words, layout, own, wake)
    this.size = layout.ranks
    this.pieceBytes = layout.pieceBytes
    this.vectors = memory instanceof ArrayBuffer ? undefined : memory
    this.#options = options
    this.#memory = views
    this.#mine = new OwnRecords(views, layout, own)
    this.#records = Array.from({ length: layout.ranks }, (_, rank) =>
      rank === own ? this.#mine : new BoardRecords(views, layout, rank),
    )
    this.#givenBack = this.#records.map(() => 0)
  }

  hasRoom(bytes: number): boolean {
    if (this.#mine.fits(bytes, this.#free)) return true
    this.#count()
    return this.#mine.fits(bytes, this.#free)
  }

  /** The same, but polls for a moment. */
  hasRoomSoon(bytes: number): boolean {
    const { looks, pauses, pause } = this.#options
    for (let i = 0; ; i++) {
      for (let k = 0; k < looks; k++) if (this.hasRoom(bytes)) return true
      if (i === pauses || !pause()) return false
    }
  }

  /** While there is no room: the rank that has to take a record first. */
  get slowest(): number {
    const mine = this.#mine
    return (this.#free < mine.count ? mine.readerOf(this.#free) : undefined) ?? this.slowestOf(mine.count)
  }

  /** An array of the type and length of `like`, of at most `pieceBytes`, in memory of this process. Valid until the next draft. */
  draft<A extends TypedArray>(like: A): A {
    return this.#memory.draft(like)
  }

  /** Publishes a record, for which there is room, for all ranks or for one reader. Wakes its readers. */
  publish(call: number, signature: number, data: TypedArray | undefined, reader?: number): void {
    const mine = this.#mine
    mine.write(call, signature, data, reader)
    // The next record probably has as much data.
    if (mine.count - this.#free < LINES) mine.fetchNext(data === undefined ? 0 : byteLengthOf(data))
    if (reader === undefined) this.#latestForAll = mine.count
    else this.#latestFor[reader] = mine.count
    for (let rank = 0; rank < this.size; rank++) if (rank !== this.own && rank === (reader ?? rank)) this.wake(rank)
  }

  /** True if a rank has seen all records that were published here for it. */
  isSeenBy(rank: number): boolean {
    const latest = Math.max(this.#latestForAll, this.#latestFor[rank] ?? 0)
    return latest <= this.seenBy(rank, this.#mine.count)
  }

  /** A number that grows with every record published or taken. */
  get progress(): number {
    let records = 0
    for (const { count } of this.#records) records += count
    return records
  }

  /**
   * Decides whether the ranks use the board from now on. All ranks ask at the same collective and get the same answer, without waiting:
   * the first one decides, by whether every rank has opened the board.
   *
   * @param attempt how often the ranks have asked, from 1 on
   */
  adopts(attempt: number): boolean {
    const word = this.layout.verdict >> 2
    const yes = 2 * attempt + 1
    const before = Atomics.load(this.words, word)
    if (before < 2 * attempt)
      Atomics.compareExchange(this.words, word, before, this.#options.isComplete() ? yes : 2 * attempt)
    return Atomics.load(this.words, word) === yes
  }

  /** Tells the other ranks how many collectives this one has entered, on the board or not. All its records for earlier ones are there. */
  enter(collectives: number): void {
    Atomics.store(this.words, this.layout.entered(this.own) >> 2, collectives)
  }

  entered(rank: number): number {
    return Atomics.load(this.words, this.layout.entered(rank) >> 2)
  }

  /** The records of a rank. Their properties are those of its next record, or of the latest one if it is this rank. */
  of(rank: number): BoardRecords {
    return this.#records[rank] as BoardRecords
  }

  hasNext(rank: number): boolean {
    return this.of(rank).hasNextFor(this.own)
  }

  /** The same, but polls for a moment. */
  hasSoon(rank: number): boolean {
    const { looks, pauses, pause } = this.#options
    const records = this.of(rank)
    for (let i = 0; ; i++) {
      for (let k = 0; k < looks; k++) if (records.hasNextFor(this.own)) return true
      if (i === pauses || !pause()) return false
    }
  }

  /** Marks a rank's next record as taken. The rank learns it at once, or when this rank polls next. */
  take(rank: number): void {
    const records = this.of(rank)
    const { isLittle } = records
    records.pass()
    if (!isLittle || records.count - (this.#givenBack[rank] as number) >= GIVEN_BACK) this.#giveBack(rank)
  }

  /** Reports at once all records that this rank has taken. It may not poll for long, while the others need the room. */
  giveBack(): void {
    for (let rank = 0; rank < this.size; rank++)
      if (rank !== this.own && this.of(rank).count !== this.#givenBack[rank]) this.#giveBack(rank)
  }

  /** Reports which records of the other ranks this one has seen and taken. */
  look(): void {
    for (let rank = 0; rank < this.size; rank++) {
      if (rank === this.own) continue
      const records = this.of(rank)
      this.hasNext(rank)
      if (records.look()) this.saw(rank, records.seen)
    }
    this.giveBack()
  }

  #giveBack(rank: number): void {
    const { count } = this.of(rank)
    this.#givenBack[rank] = count
    this.took(rank, count)
  }

  #count(): void {
    const mine = this.#mine
    const { count } = mine
    let free = Math.max(this.#free, this.takenByAll(count))
    while (free < count) {
      const reader = mine.readerOf(free)
      if (reader === undefined || !this.needsNoMore(reader, free, count)) break
      free++
    }
    this.#free = free
  }
}
