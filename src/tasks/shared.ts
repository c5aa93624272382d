/**
 * `zmpi/shared`: counters, locks, queues and arrays that all ranks of a communicator use. Every rank calls the function that makes
 * one. None of them needs another rank to answer.
 */
import { inspect } from 'node:util'
import { session } from '../bootstrap/world.ts'
import { refusal } from '../errors.ts'
import { pause } from '../globals.ts'
import { MpiError, world, type Communicator } from '../index.ts'
import { isOptions, warnOfIgnored } from '../nearest.ts'
import { unboxed } from '../unboxed.ts'
import { create, keeper, TURN } from './common-state.ts'
import type { Changes } from './keeper.ts'
import { encodeRecord, unpackItem, type Copy, type Item } from './values.ts'

export { freeArray, remoteArray, sharedArray } from './shared-arrays.ts'
export type { RemoteArray, TypedArrayConstructor } from './shared-arrays.ts'

export interface Counter {
  /** Adds to the counter. Resolves with what it was before, so each rank gets a number of its own. @default step 1 */
  add(step?: number): Promise<number>
  /** The present value. */
  get(): Promise<number>
}

/** Ends the wait for a lock. Then another rank gets the lock. */
export interface LockLimits {
  /** Aborting it rejects with `ERR_ABORTED`. */
  signal?: AbortSignal | undefined
  /** Milliseconds after which the call rejects with `ERR_TIMEOUT`. @default none */
  timeout?: number | undefined
}

export interface Lock {
  /**
   * Runs `work` while no other rank has the lock, and gives the lock back however `work` ends. `work` gets the rank that had the
   * lock before if it ended without giving it back: what the lock protects may then be half changed.
   */
  run<R>(work: (lostBy?: number) => R | Promise<R>, limits?: LockLimits): Promise<R>
  /** Resolves with the function that gives the lock back. Its `lostBy` is what `run` gives to `work`. */
  acquire(limits?: LockLimits): Promise<Release>
  /** Like `acquire`, but does not wait: resolves with undefined if the lock is taken. */
  tryAcquire(): Promise<Release | undefined>
}

export type Release = (() => Promise<void>) & { readonly lostBy: number | undefined }

export interface Queue<T> extends AsyncIterable<T> {
  /** Adds a value. Waits while the queue holds more than 100 MB. */
  put(item: T): Promise<void>
  /** The oldest value, as soon as there is one; undefined when the queue is over: empty, and every rank has called `end`. */
  take(): Promise<T | undefined>
  /** This rank puts nothing more. */
  end(): Promise<void>
}

/**
 * A number that ranks count up together.
 * @example for (let i = await next.add(); i < rows; i = await next.add()) compute(i)
 */
export async function counter(start = 0, communicator: Communicator = world): Promise<Counter> {
  if (!Number.isFinite(start)) throw new RangeError(`start is ${inspect(start)}; legal: a finite number`)
  const { change } = await create('counter', communicator, start === 0 ? '' : String(start))
  return {
    async add(step = 1) {
      if (!Number.isFinite(step)) throw new RangeError(`step is ${inspect(step)}; legal: a finite number`)
      return unboxed(start + (await change<number>('add', step)))
    },
    get: async () => unboxed(start + (await change<number>('get'))),
  }
}

/**
 * A rank that asks for a lock again at once would get it before a waiting rank has woken up. So while others wait, it leaves the lock
 * to them for `YIELD` milliseconds, at most once in `YIELD_PERIOD`. A strict order would make each short turn as slow as a wake.
 */
const [YIELD, YIELD_PERIOD] = [1, 20]

/** The calls of this rank that want one lock, in their order. Only the first one competes with other ranks. */
class LockCalls {
  #hasFirst = false
  /** Each function makes its call the first one. */
  readonly #waiting = new Set<() => void>()
  #yielded = -Infinity

  /**
   * Calls `acquire` with a promise of its turn, or with undefined if that has come. If it resolves, its turn lasts until `next`.
   */
  async add<T>(acquire: (turn: Promise<void> | undefined) => Promise<T>): Promise<T> {
    let begin = (): void => {}
    const turn = this.#hasFirst ? new Promise<void>((resolve) => this.#waiting.add((begin = resolve))) : undefined
    this.#hasFirst = true
    try {
      return await acquire(turn)
    } catch (error) {
      if (!this.#waiting.delete(begin)) this.next(false)
      throw error
    }
  }

  /** If it is time to leave the lock to another rank, returns a promise for the end of that. @param isWanted such a rank waits */
  yield(isWanted: boolean): Promise<unknown> | undefined {
    if (!isWanted || performance.now() - this.#yielded <= YIELD_PERIOD) return undefined
    this.#yielded = performance.now()
    return pause(YIELD)
  }

  /** The first call is over. @param isWanted another rank waits for the lock */
  next(isWanted: boolean): void {
    const yielding = this.yield(isWanted)
    if (yielding !== undefined) return void yielding.then(() => this.next(false))
    const [begin] = this.#waiting
    this.#hasFirst = begin !== undefined
    if (begin !== undefined && this.#waiting.delete(begin)) begin()
  }
}

/** Lets one rank at a time do something. The calls of a rank get the lock in their order. */
export async function lock(communicator: Communicator = world): Promise<Lock> {
  const { name: number, change, learn } = await create('lock', communicator)
  /** A function that runs with the lock gets this name. So the name is in the stack of all that it calls. */
  const name = `lock ${number}`
  /** Gives the lock back that this rank has. */
  let held: Release | undefined
  const calls = new LockCalls()
  /** @param later the calls that wait for this release. None do after `tryAcquire` */
  const releaseOf = ({ lostBy }: { readonly lostBy?: number }, later?: LockCalls): Release => {
    const release = async (): Promise<void> => {
      if (held !== release) return
      held = undefined
      let isWanted = false
      try {
        isWanted = await change<boolean>('release')
      } finally {
        later?.next(isWanted)
      }
      // The next `tryAcquire` does not wait, so its release does.
      if (later === undefined) await calls.yield(isWanted)
    }
    return (held = Object.assign(release, { lostBy: lostBy === undefined ? undefined : lostBy % world.size }))
  }
  const acquire = async (options?: LockLimits): Promise<Release> => {
    const limits = session.limits('acquire', options)
    if (limits?.signal?.aborted === true) throw abortedBefore('acquire() of a lock', limits.signal)
    const detail = held && ' that this rank has itself'
    const acquired = calls.add((turn) =>
      change<{ readonly lostBy?: number }>('acquire', undefined, detail, limits, turn),
    )
    if (held && limits === undefined) warnOfOwnLock(name, acquired)
    return releaseOf(await acquired, calls)
  }
  return {
    acquire,
    async tryAcquire() {
      let acquired = await change<{ readonly lostBy?: number } | null>('tryAcquire')
      // The rank that has it may have ended.
      if (acquired === null && (await learn())) acquired = await change('tryAcquire')
      return acquired === null ? undefined : releaseOf(acquired)
    },
    async run(work, limits, list?: unknown) {
      if (typeof work !== 'function') throw new TypeError(refusal('work', work, 'a function, as in run(() => save())'))
      // `works.map(mutex.run)` passes an index and the list, too.
      const release = await acquire(Array.isArray(list) ? undefined : limits)
      const named = { [name]: async () => await work(release.lostBy) }
      try {
        return (await named[name]?.()) as Awaited<ReturnType<typeof work>>
      } finally {
        await release()
      }
    },
  }
}

function abortedBefore(operation: string, { reason }: AbortSignal): MpiError {
  const error = new MpiError('ERR_ABORTED', `${operation}: its signal was aborted before the call`, { cause: reason })
  error.name = 'AbortError'
  return error
}

/** Functions of one rank may take turns with a lock. But one that runs with it and asks for it again waits for ever. */
function warnOfOwnLock(name: string, acquired: Promise<unknown>): void {
  // With the program's own `Error.prepareStackTrace`, it may be an array.
  const stack = String(new Error().stack)
  if (!stack.includes(name)) return
  const [site = ''] = /[^/]+\.\w+:\d+(?=:\d+\)?(,|$))/m.exec(stack.replaceAll(import.meta.url, '')) ?? []
  const text = `${site} waits for a lock that this rank has itself; next: give it back before, or do not take it again`
  const timer = keeper.warnLater(text)
  acquired.finally(() => clearTimeout(timer)).catch(() => {})
}

/** Bytes of all items in a queue beyond which `put` waits. */
const MOST_BYTES = 100 * 1024 * 1024

/** All other waits take limits, so a program may count on them here. */
function warnOfLimits(call: string, limits: unknown, advice: string): void {
  if (isOptions(limits)) warnOfIgnored(`${call} of a queue`, limits, { timeout: advice, signal: advice })
}

/** Values that some ranks put and others take, each once, in the order in which they came. */
export async function queue<T>(communicator: Communicator = world): Promise<Queue<T>> {
  const { ask, change } = await create('queue', communicator)
  let isEnded = false
  const take = () => change<Item | Copy | undefined>('take')
  return {
    async put(item, limits?: unknown) {
      warnOfLimits('put()', limits, 'it waits only while the queue holds more than 100 MB')
      if (isEnded) throw new Error('this rank has called end() of the queue: it cannot put anything more')
      let now = await change<ReturnType<Changes['look']>>('put', encodeRecord(item))
      // One rank alone may put everything before it takes anything.
      if (now.bytes <= MOST_BYTES || (communicator.size === 1 && now.taken === 0)) return
      const warning = keeper.warnLater('put() waits for room in a queue of over 100 MB, and no rank takes anything')
      for (const { taken } = now; now.bytes > MOST_BYTES; now = await change('look')) {
        if (now.taken > taken) clearTimeout(warning)
        await pause(TURN)
      }
      clearTimeout(warning)
    },
    async take(limits?: unknown) {
      warnOfLimits('take()', limits, 'to end the wait, let every rank call end(), or put an item that stops the taker')
      const item = await take()
      return item && (unpackItem(item) as T)
    },
    async end() {
      isEnded = true
      await ask('end')
    },
    async *[Symbol.asyncIterator]() {
      for (let item = await take(); item !== undefined; item = await take()) yield unpackItem(item) as T
    },
  }
}
