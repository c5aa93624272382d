/**
 * The next calls of a started pool, in memory that the pool shares with the ranks of its host. A rank that has finished a call takes the
 * next one from there, and need not wait for the pool. No call belongs to a rank before it begins, so none waits behind a slow one.
 *
 * The pool puts each call into a slot. The state of the slot says that the call waits, or which rank has taken it. A rank takes a call, and
 * the pool takes it back, by one atomic exchange of that state, so only one of them gets it.
 *
 * Tasks take turns in rounds: a round has one call of each task. Ranks take calls by their rounds, and within a round by their ids.
 */
import { LARGE } from '../protocol/enclosure.ts'
import { readRecord, ROOMS, writeRecord, type Rooms } from './rooms.ts'
import { encodeRecord, type Encoded } from './values.ts'
import type { Source, Work } from './work.ts'

const SLOTS = 128
/** The queue gets no further call while its large values have so many bytes. */
const MOST_BYTES = 64 * 2 ** 20

/** Words of the table: how often a call was added, the slots that were in use since it was last empty, and see `hasSurplus`. */
const [VERSION, USED, SURPLUS] = [0, 1, 2]
/** For each slot a word with its state. Above 0: the call waits. Below 0: see `takenBy`. */
const STATES = 16
/** For each slot four doubles: round, id, the number of the task, and the room of its arguments, or 0. */
const FACTS = (STATES + SLOTS) / 2
const [ROUND, ID, TASK, ROOM, FACT_COUNT] = [0, 1, 2, 3, 4]
/** For each slot the bytes for arguments that need no room. */
const VALUES = 8 * (FACTS + FACT_COUNT * SLOTS)
/** For each rank a word with three bits and a count: it may take calls; it is taking one; it has left a place; its returned permits. */
const GATES = (VALUES + SLOTS * LARGE) / 4
const [ADMITTED, TAKING, VACANT, RETURNED] = [1, 2, 4, 8]

/** The state of a slot whose arguments this rank reads. When it has done so, the state is one less. */
const takenBy = (rank: number): number => -2 * rank - 1
const takerOf = (state: number): number => (-state - 1) >> 1
const isRead = (state: number): boolean => state % 2 === 0
/** It differs from call to call, so that a rank cannot mistake a later call in the same slot for the one that it has chosen. */
const waitingAs = (id: number): number => (id % 2 ** 30) + 1

/** A call that the pool has put into a slot. */
interface QueuedCall {
  readonly work: Work
  readonly slot: number
  readonly round: number
  readonly room: number
  readonly bytes: number
  /** The rank that has taken it, as soon as the pool has noticed that. */
  taker: number | undefined
}

/** The pool's side of the queue. A call that a rank has taken counts as waiting until the next `sweep`. */
export class CallQueue {
  /** The names of the tasks, by their numbers. */
  readonly tasks: readonly string[]
  /** Calls that wait. */
  size = 0
  /** The round of the latest call that was taken. */
  round = 0
  readonly #rooms: Rooms
  readonly #words: Int32Array
  /** By their slots. */
  readonly #calls: (QueuedCall | undefined)[] = []
  /** Of each task: how many calls wait, and the round of the last one. Its entry stays: see linked-list.ts. */
  readonly #waiting = new Map<Source, { count: number; round: number }>()
  #lastRound = 0
  /** Slots, rooms and bytes in rooms that are in use. */
  readonly #inUse = { slots: 0, rooms: 0, bytes: 0 }

  constructor(rooms: Rooms, tasks: readonly string[]) {
    this.tasks = tasks
    this.#rooms = rooms
    this.#words = rooms.table.words
  }

  get isFull(): boolean {
    const { slots, rooms, bytes } = this.#inUse
    return slots === SLOTS || rooms === ROOMS || bytes >= MOST_BYTES
  }

  /** The round of the call that is next. */
  get nextRound(): number {
    return this.#first()?.round ?? this.round + 1
  }

  /** Calls wait for which no rank has a permit. Then a rank that finishes a call goes on with the next one. */
  set hasSurplus(isSet: boolean) {
    if (this.#words[SURPLUS] !== Number(isSet)) Atomics.store(this.#words, SURPLUS, Number(isSet))
  }

  countOf(source: Source): number {
    return this.#waiting.get(source)?.count ?? 0
  }

  /**
   * Adds a call, if the queue is not full. Throws when a message cannot carry its arguments.
   * @param hasPlace a place is free for it. Then it needs no round of its own, and later calls of other tasks do not pass it
   */
  add(work: Work, hasPlace: boolean): void {
    const { id, source, items } = work
    const { table } = this.#rooms
    const record = work.encoded ?? encodeArguments(items[0] as readonly unknown[])
    let slot = 0
    while (this.#calls[slot] !== undefined) slot++
    const room = record.length > LARGE ? (this.#rooms.store(record) as number) : 0
    if (room === 0) writeRecord(table, VALUES + slot * LARGE, record)
    if (this.size === 0) this.#lastRound = this.round
    const waiting = this.#waiting.getOrInsert(source, { count: 0, round: 0 })
    const round = hasPlace ? this.#lastRound : Math.max(waiting.round, this.round) + 1
    this.#lastRound = Math.max(this.#lastRound, round)
    waiting.count++
    waiting.round = round
    this.size++
    const call = { work, slot, round, room, bytes: room === 0 ? 0 : record.length, taker: undefined }
    this.#calls[slot] = call
    this.#count(call, 1)
    const facts = FACTS + FACT_COUNT * slot
    table.doubles[facts + ROUND] = round
    table.doubles[facts + ID] = id
    table.doubles[facts + TASK] = this.tasks.indexOf(source.task)
    table.doubles[facts + ROOM] = room
    this.#words[USED] = this.#calls.length
    Atomics.store(this.#words, STATES + slot, waitingAs(id))
    Atomics.add(this.#words, VERSION, 1)
  }

  /** Tells once of each call that a rank has taken, and frees the slots that ranks have read. */
  sweep(onTaken: (work: Work, rank: number) => void): void {
    const words = this.#words
    const calls = this.#calls
    for (let slot = 0; slot < calls.length; slot++) {
      const call = calls[slot]
      if (call === undefined || (words[STATES + slot] as number) > 0) continue
      const state = Atomics.load(words, STATES + slot)
      if (isRead(state)) this.#free(call)
      if (call.taker !== undefined) continue
      call.taker = takerOf(state)
      this.round = Math.max(this.round, call.round)
      this.#endWaiting(call)
      onTaken(call.work, call.taker)
    }
  }

  /** Takes a call back, unless a rank has taken it. */
  remove(work: Work): void {
    const call = this.#calls.find((one) => one?.work === work)
    if (call !== undefined && this.#takeBack(call)) this.#discard(call)
  }

  /**
   * Takes the next call back with its arguments, for a rank that cannot take it itself. Undefined: another rank was quicker.
   * @param onUnreadable gets the call instead if there is no memory for its arguments
   */
  shift(onUnreadable: (work: Work, error: unknown) => void): Work | undefined {
    const call = this.#first()
    if (call === undefined || !this.#takeBack(call)) return undefined
    this.round = Math.max(this.round, call.round)
    try {
      call.work.items = [argumentsOf(this.#rooms, call.slot, call.room)]
    } catch (error) {
      // A `sweep` must not find the slot any more.
      this.#discard(call)
      onUnreadable(call.work, error)
      return undefined
    }
    this.#discard(call)
    return call.work
  }

  /** From now on this rank may take calls. */
  admit(rank: number): void {
    Atomics.store(this.#words, GATES + rank, ADMITTED)
  }

  /** This rank may take no further call. Returns false if it is just taking one, which it may still get. */
  exclude(rank: number): boolean {
    return (Atomics.and(this.#words, GATES + rank, ~ADMITTED) & TAKING) === 0
  }

  /** Whether the rank has left a place since its latest permit. False while it has returned permits that it may still take back. */
  takeVacancy(rank: number): boolean {
    return Atomics.compareExchange(this.#words, GATES + rank, ADMITTED | VACANT, ADMITTED) === (ADMITTED | VACANT)
  }

  forgetVacancy(rank: number): void {
    Atomics.and(this.#words, GATES + rank, ~VACANT)
  }

  /** The permits that the rank has returned since the last call of this method. */
  takeReturned(rank: number): number {
    if (Atomics.load(this.#words, GATES + rank) < RETURNED) return 0
    return Math.floor(Atomics.and(this.#words, GATES + rank, RETURNED - 1) / RETURNED)
  }

  /** The rank has died. Frees the slot that it was reading. */
  forget(rank: number): void {
    for (const call of this.#calls) if (call?.taker === rank) this.#discard(call)
  }

  #first(): QueuedCall | undefined {
    return this.#calls[firstSlot(this.#rooms)]
  }

  #takeBack(call: QueuedCall): boolean {
    const state = waitingAs(call.work.id)
    if (Atomics.compareExchange(this.#words, STATES + call.slot, state, 0) !== state) return false
    this.#endWaiting(call)
    return true
  }

  #endWaiting({ work: { source } }: QueuedCall): void {
    const waiting = this.#waiting.get(source)
    if (waiting !== undefined && --waiting.count === 0) waiting.round = 0
    this.size--
  }

  #discard(call: QueuedCall): void {
    if (call.room > 0) this.#rooms.discard(call.room)
    this.#free(call)
  }

  #free(call: QueuedCall): void {
    if (call.room > 0) this.#rooms.free(call.room)
    this.#calls[call.slot] = undefined
    this.#count(call, -1)
    if (this.#inUse.slots === 0) this.#calls.length = 0
  }

  #count({ room, bytes }: QueuedCall, sign: number): void {
    this.#inUse.slots += sign
    this.#inUse.rooms += room > 0 ? sign : 0
    this.#inUse.bytes += sign * bytes
  }
}

/** A call as a rank gets it. */
export interface TakenCall {
  readonly id: number
  readonly task: number
  readonly values: unknown
}

/**
 * A rank has a free place. If a call needs it, the rank keeps the place and its permits, and the result is true. Else it leaves the place
 * and returns the permits. It notes both in the table, because a pool reads no message while its program computes.
 *
 * The rank writes that note and then looks for a call. The pool adds a call and then looks for a note. So one of them sees the other.
 */
export function keepPlace({ table: { words } }: Rooms, rank: number, permits = 0): boolean {
  for (;;) {
    const before = Atomics.load(words, GATES + rank)
    const isAdmitted = (before & ADMITTED) !== 0
    if (isAdmitted && hasCallFor(words, permits)) return true
    const noted = (before | VACANT) + permits * RETURNED
    if (Atomics.compareExchange(words, GATES + rank, before, noted) !== before) continue
    const isNeeded = isAdmitted && hasCallFor(words, permits)
    // If the pool has read the note meanwhile, it finds a rank for the call.
    return isNeeded && Atomics.compareExchange(words, GATES + rank, noted, before) === noted
  }
}

/** Without a permit, a rank leaves a call to the rank that has a permit for it. */
function hasCallFor(words: Int32Array, permits: number): boolean {
  if (permits === 0) return Atomics.load(words, SURPLUS) === 1
  for (let slot = Atomics.load(words, USED); slot-- > 0;) if (Atomics.load(words, STATES + slot) > 0) return true
  return false
}

/** A rank has permits, but no free place for them. */
export function returnPermits({ table }: Rooms, rank: number, permits: number): void {
  Atomics.add(table.words, GATES + rank, permits * RETURNED)
}

/** A rank takes the next call. Returns undefined if none waits, or if the pool has excluded this rank. */
export function takeCall(rooms: Rooms, rank: number): TakenCall | undefined {
  const { words, doubles } = rooms.table
  const isAdmitted = (Atomics.or(words, GATES + rank, TAKING) & ADMITTED) !== 0
  const slot = isAdmitted ? takeSlot(rooms, rank) : -1
  Atomics.and(words, GATES + rank, ~TAKING)
  if (slot < 0) return undefined
  const facts = FACTS + FACT_COUNT * slot
  const room = doubles[facts + ROOM] as number
  const values = argumentsOf(rooms, slot, room)
  const call = { id: doubles[facts + ID] as number, task: doubles[facts + TASK] as number, values }
  if (room > 0) rooms.discard(room)
  // If the pool has given this rank up meanwhile, the slot may hold another call.
  const state = takenBy(rank)
  return Atomics.compareExchange(words, STATES + slot, state, state - 1) === state ? call : undefined
}

function takeSlot(rooms: Rooms, rank: number): number {
  const { words } = rooms.table
  for (;;) {
    const version = Atomics.load(words, VERSION)
    const slot = firstSlot(rooms)
    if (slot < 0) return slot
    const state = Atomics.load(words, STATES + slot)
    // If the pool has added calls during the search, that may have missed one and seen a later one.
    if (state <= 0 || Atomics.load(words, VERSION) !== version) continue
    if (Atomics.compareExchange(words, STATES + slot, state, takenBy(rank)) === state) return slot
  }
}

/** The slot of the call that is next, or -1. */
function firstSlot({ table: { words, doubles } }: Rooms): number {
  let first = -1
  let leastRound = Infinity
  let leastId = Infinity
  for (let slot = 0, used = words[USED] as number; slot < used; slot++) {
    if ((words[STATES + slot] as number) <= 0) continue
    const round = doubles[FACTS + FACT_COUNT * slot + ROUND] as number
    const id = doubles[FACTS + FACT_COUNT * slot + ID] as number
    if (round > leastRound || (round === leastRound && id > leastId)) continue
    first = slot
    leastRound = round
    leastId = id
  }
  return first
}

/** A number, a Buffer or a typed array that is the only argument travels without a list, as its own bytes. */
function encodeArguments(values: readonly unknown[]): Encoded {
  const [first] = values
  return encodeRecord(values.length === 1 && (typeof first === 'number' || ArrayBuffer.isView(first)) ? first : values)
}

function argumentsOf(rooms: Rooms, slot: number, room: number): unknown {
  const value = room === 0 ? readRecord(rooms.table, VALUES + slot * LARGE) : rooms.load(room)
  return Array.isArray(value) ? value : [value]
}
