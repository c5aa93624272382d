/**
 * The changes that counters, locks, queues and remote arrays make, and the Keeper beside the ranks, in the launcher. It wakes ranks that
 * wait for others, and it has the state if the ranks share no memory. So all of them answer while any rank computes. One rank alone has
 * a Keeper in its own process. The Keeper also has the error that has ended a rank of `pool()`, until rank 0 takes it.
 */
import type { Elements, StateRequest } from '../protocol/control.ts'
import type { Enclosure } from '../protocol/enclosure.ts'
import { LONG_WAIT } from '../wait-limits.ts'
import type { TypedArray } from '../wire/types.ts'
import type { Item } from './values.ts'

/** Of a counter its number. Of a lock the rank that has it, plus one. */
const VALUE = 0
/** Of a queue: where its oldest item begins, and where the next one will begin. */
const [HEAD, TAIL] = [0, 1] as const
/** At most so many calls wait until another rank changes something. A call that gives up stays counted, and costs one needless wake. */
const WAITING = 2
/** The number of the latest wake. */
const WAKES = 3
export type Words = Record<0 | 1 | 2 | 3, number>

/** A rank must wait for a wake with a higher number than this. */
export interface MustWait {
  readonly afterWake: number
}

export const mustWait = (result: unknown): result is MustWait =>
  (result as Partial<MustWait> | null)?.afterWake !== undefined

const holderOf = (words: Words): number => words[VALUE] - 1

type Sized = { readonly length: number }

/** The items of a queue, by their positions. */
interface QueueItems {
  set(at: number, item: Sized): unknown
  get(at: number): Sized | undefined
  delete(at: number, length: number): unknown
}

/**
 * The changes of a state, which ranks make one at a time. They get the rank, the ranks that have ended, and a value. They return
 * `MustWait` if the rank must wait. A rank may be killed meanwhile, so each change is one assignment.
 * @param wake ends the wait of one rank. It gets the number of this wake
 */
export function createChanges(words: Words, items: QueueItems, wake: (number: number) => void) {
  const wakeOne = (): boolean => {
    if (words[WAITING] === 0) return false
    words[WAITING]--
    wake(++words[WAKES])
    return true
  }
  const wait = (): MustWait => {
    words[WAITING]++
    return { afterWake: words[WAKES] }
  }
  /** Bytes in a queue, and those that ranks have taken from it. */
  const look = () => ({ bytes: words[TAIL] - words[HEAD], taken: words[HEAD] })
  /** Gives the lock to a rank, unless another one that lives has it. */
  const give = (rank: number, gone: readonly number[]): { readonly lostBy?: number } | undefined => {
    const holder = holderOf(words)
    const isLost = gone.includes(holder)
    if (holder >= 0 && !isLost) return undefined
    words[VALUE] = rank + 1
    return isLost ? { lostBy: holder } : {}
  }
  return {
    look,
    get: (): number => words[VALUE],
    add(_rank: number, _gone: readonly number[], step: number): number {
      const before = words[VALUE]
      words[VALUE] = before + step
      return before
    },
    acquire: (rank: number, gone: readonly number[]) => give(rank, gone) ?? wait(),
    tryAcquire: (rank: number, gone: readonly number[]) => give(rank, gone) ?? null,
    /** Returns true if another rank may be waiting. */
    release(): boolean {
      words[VALUE] = 0
      return wakeOne()
    },
    put(_rank: number, _gone: readonly number[], item: Sized) {
      items.set(words[TAIL], item)
      words[TAIL] += item.length
      wakeOne()
      return look()
    },
    /** @param request becomes part of the item */
    take(_rank: number, _gone: readonly number[], request?: object): Sized | MustWait {
      const at = words[HEAD]
      if (at === words[TAIL]) return wait()
      const item = items.get(at) as Sized
      // If this rank dies before, another one takes the item.
      words[HEAD] = at + item.length
      items.delete(at, item.length)
      return Object.assign(item, request)
    },
  }
}

export type Changes = ReturnType<typeof createChanges>

/** Writes elements of the same type. */
export function writeElements(target: TypedArray, values: TypedArray, start: number): void {
  ;(target as Float64Array).set(values as Float64Array, start)
}

/** The changes of a remote array. Each returns a copy of the elements before. */
export function createArrayChanges<A extends TypedArray>(array: A) {
  const copy = (start: number, count: number): A => array.slice(start, start + count) as A
  return {
    get: copy,
    put(start: number, values: A): A {
      writeElements(array, values, start)
      return copy(0, 0)
    },
    add(start: number, values: A): A {
      const before = copy(start, values.length)
      // A BigInt array has bigints on both sides.
      const [sums, terms] = [array, values] as unknown as [Record<number, number>, readonly number[]]
      for (let i = 0; i < terms.length; i++) sums[start + i] = (sums[start + i] as number) + (terms[i] as number)
      return before
    },
    /** Writes the second value if the element is the first one. `includes` also finds NaN. */
    swap(start: number, values: A): A {
      const before = copy(start, 1)
      if ((before as Float64Array).includes(values[0] as number)) array[start] = values[1] as number
      return before
    },
  }
}

export type ArrayChange = keyof ReturnType<typeof createArrayChanges>

/** Its methods get the rank that calls, and the values. They return the answer, or a promise of it. */
type Kept = Readonly<Record<string, (rank: number, ...values: never[]) => unknown>>

/** The ranks that have ended. */
export interface Endings {
  readonly count: number
  /** All of them, or at least those that still have a lock. */
  readonly gone: readonly number[]
}

export const NO_ENDINGS: Endings = { count: 0, gone: [] }

/** The name in requests about the error that has ended a rank of `pool()`. That rank puts the error, and rank 0 takes it. */
export const UNCAUGHT = 'uncaught errors'

export class Keeper {
  /** Each state, and the ranks that may still use it. */
  readonly #kept = new Map<string, { readonly state: Kept; readonly users: Set<number> }>()
  readonly #uncaught = keepUncaught()
  #endings = NO_ENDINGS
  /** Warns after `LONG_WAIT`, unless the timer is cleared before. */
  readonly warnLater: (text: string) => NodeJS.Timeout

  constructor(warn: (text: string) => unknown = () => {}) {
    this.warnLater = (text) => setTimeout(warn, LONG_WAIT, text).unref()
  }

  get endings(): Endings {
    return this.#endings
  }

  handle(rank: number, { name, method, values }: StateRequest, reply: (answer: unknown) => void): void {
    if (name === '') return this.left(rank)
    if (method === 'free') this.#free(name, rank)
    else if (method === 'create' && !this.#kept.has(name)) {
      const [members, type, length] = values as [readonly number[], string | undefined, number]
      const users = members.filter((member) => !this.#endings.gone.includes(member))
      const state = type === undefined ? keep(users, this) : keepArray(type, length)
      this.#kept.set(name, { state, users: new Set(users) })
    }
    const state = name === UNCAUGHT ? this.#uncaught : this.#kept.get(name)?.state
    void Promise.resolve(state?.[method]?.(rank, ...(values as never[]))).then(reply)
  }

  /** The rank does not use the state any more. */
  #free(name: string, rank: number): void {
    const { users } = this.#kept.get(name) ?? {}
    if (users?.delete(rank) === true && users.size === 0) this.#kept.delete(name)
  }

  left(rank: number): void {
    const { count, gone } = this.#endings
    if (gone.includes(rank)) return
    this.#endings = { count: count + 1, gone: [...gone, rank] }
    for (const [name, { state }] of this.#kept) {
      state['left']?.(rank)
      this.#free(name, rank)
    }
  }

  /**
   * Forgets the ranks that have ended and have no lock. A pool may replace thousands of ranks.
   * @param shared the numbers of the states that are in shared memory, and not here
   */
  forgetEnded(shared: readonly Words[]): void {
    const { count, gone } = this.#endings
    const hasLock = (rank: number): boolean =>
      shared.some((words) => holderOf(words) === rank) ||
      [...this.#kept.values()].some(({ state: { has } }) => has?.(rank))
    this.#endings = { count, gone: gone.filter(hasLock) }
  }
}

interface KeptWait {
  readonly rank: number
  readonly reply: (endings?: Endings) => void
}

function keep(members: readonly number[], keeper: Keeper): Kept {
  const words = { 0: 0, 1: 0, 2: 0, 3: 0 }
  /** Ranks that may still put items. */
  const open = new Set(members)
  /** By their ranks and numbers, the oldest first. */
  const waiting = new Map<string, KeptWait>()
  /** The highest number of a wake so far. Wakes of different ranks arrive in any order. */
  let highest = 0
  /** `highest` when a wake last found no wait. Its wait may still be on its way, so each wait that is older than that ends at once. */
  let unused = 0

  const wake = (number = 0): void => {
    highest = Math.max(highest, number)
    const [oldest] = waiting
    if (oldest === undefined) unused = highest
    else {
      const [key, { reply }] = oldest
      waiting.delete(key)
      reply(keeper.endings)
    }
  }
  const end = (rank: number): void => {
    open.delete(rank)
    if (open.size > 0) return
    for (const { reply } of waiting.values()) reply()
    waiting.clear()
  }
  return {
    ...createChanges(words, new Map<number, Item>(), wake),
    has: (rank) => holderOf(words) === rank,
    wake: (_rank, number: number) => wake(number),
    end,
    /**
     * Waits for a change. Resolves with the ranks that have ended; with undefined when nothing will change any more.
     * @param known so many ranks had ended, as far as this one had heard
     * @param number of the wait, among those of this rank
     */
    wait: (rank, known: number, number: number, afterWake: number) =>
      new Promise<Endings | undefined>((reply) => {
        // A rank that has ended may have changed something and woken nobody.
        if (known !== keeper.endings.count || afterWake < unused) reply(keeper.endings)
        else if (open.size === 0) reply(undefined)
        else waiting.set(`${rank} ${number}`, { rank, reply })
      }),
    /** The rank does not wait any more. If it was woken meanwhile, another one is. */
    giveUp(rank, number: number) {
      const key = `${rank} ${number}`
      waiting.get(key)?.reply(keeper.endings)
      if (!waiting.delete(key)) wake()
    },
    ended: () => keeper.endings,
    left(rank) {
      for (const each of waiting.values()) if (each.rank !== rank) each.reply(keeper.endings)
      waiting.clear()
      end(rank)
    },
  }
}

function keepUncaught(): Kept {
  const errors = new Map<number, Item>()
  return {
    put: (rank, error: Item) => void errors.set(rank, error),
    take(_rank, ended: number) {
      const error = errors.get(ended)
      errors.delete(ended)
      return error
    },
  }
}

function keepArray(type: string, length: number): Kept {
  const Type = Reflect.get(globalThis, type) as new (length: number | ArrayBuffer) => TypedArray
  const changes = createArrayChanges(new Type(length))
  /** @param file for the answer, see Enclosure */
  const make =
    (how: ArrayChange) =>
    (_rank: number, start: number, file: Enclosure['file'], { count, pieces }: Elements): Enclosure => {
      const bytes = typeof pieces === 'object' ? new Uint8Array(Buffer.concat(pieces)) : undefined
      const { buffer } = changes[how](start, (count ?? new Type((bytes as Uint8Array<ArrayBuffer>).buffer)) as never)
      return { pieces: [new Uint8Array(buffer)], file }
    }
  return { get: make('get'), put: make('put'), add: make('add'), swap: make('swap') }
}
