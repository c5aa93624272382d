/** The functions by which a program calls its tasks: a call is a promise, a map is many calls in few messages. */
import { AsyncResource } from 'node:async_hooks'
import { inspect } from 'node:util'
import { onAbort } from '../abort.ts'
import { MpiError, refusal, show } from '../errors.ts'
import { LONGEST_DELAY, onTimeout } from '../globals.ts'
import { Link, LinkedList } from '../linked-list.ts'
import { isOptions, misspeltOption, warnOfIgnored } from '../nearest.ts'
import { isTransferred, TRANSFERRED } from '../wire/types.ts'
import type { Dealer } from './dealer.ts'
import { Wait } from './demand.ts'
import { refuseNested } from './server.ts'
import { nameValue } from './thrown.ts'
import { copyLast, copyOfFew, copyOfList, packItem, sizeOf } from './values.ts'
import { afterReplies, Work, type Source } from './work.ts'

export interface PoolOptions {
  /** How often a call or an item may run again when its rank has died. @default 0, and for calls and maps what their pool has */
  retries?: number | undefined
  /**
   * False: the program leaves the arguments of a call unchanged until the call has ended. Then a call that waits needs no copy of them.
   * @default true, and for calls what their pool has
   */
  copyArguments?: boolean | undefined
}

export interface CallOptions extends PoolOptions {
  /** Aborting it rejects with `ERR_ABORTED`. A task that has not started never does. */
  signal?: AbortSignal | undefined
  /** Milliseconds until it rejects with `ERR_TIMEOUT`: for a call since the call, for an item of a map since its start. */
  timeout?: number | undefined
}

export interface MapOptions extends Omit<CallOptions, 'copyArguments'> {
  /** Items that a rank gets at a time. @default as many as it does in a few milliseconds */
  chunkSize?: number | undefined
  /** Called as results come. `total` is Infinity as long as the length of `items` is unknown. */
  onProgress?: ((done: number, total: number) => void) | undefined
}

type Items<F extends (...values: never[]) => unknown> = Iterable<Parameters<F>[0]> | AsyncIterable<Parameters<F>[0]>

type Result<T = unknown> = { index: number; value: T }

/** A task as the program calls it. */
export interface Remote<F extends (...values: never[]) => unknown> {
  /** Runs the task on a free rank. Rejects with what it throws. */
  (...values: Parameters<F>): Promise<Awaited<ReturnType<F>>>
  /** The same call with limits: `fib.run([40], { timeout: 1000 })`. */
  run(values: Parameters<F>, options?: CallOptions): Promise<Awaited<ReturnType<F>>>
  /** The results for all items, in their order. Rejects with the first error; items that have not started never do. */
  map(items: Items<F>, options?: MapOptions): Promise<Awaited<ReturnType<F>>[]>
  /** Each result as soon as it is there. Begins and waits with the loop that reads them, so memory stays bounded. */
  completed(items: Items<F>, options?: MapOptions): AsyncIterableIterator<Result<Awaited<ReturnType<F>>>>
}

export type Remotes<T> = {
  readonly [K in keyof T as T[K] extends (...values: never[]) => unknown ? K : never]: T[K] extends (
    ...values: never[]
  ) => unknown
    ? Remote<T[K]>
    : never
}

type Task = (...values: unknown[]) => unknown

type Defaults = PoolOptions & { readonly queueLimit?: number | undefined }

export const POOL_OPTIONS = ['retries', 'copyArguments']
const CALL_OPTIONS = ['signal', 'timeout', ...POOL_OPTIONS]
const MAP_OPTIONS = ['chunkSize', 'signal', 'timeout', 'retries', 'onProgress']
const IGNORED_BY_MAPS = { concurrency: 'it uses the whole pool, so give ranks or concurrency to startPool' }

/** The tasks of a pool as functions that give work to the dealer. */
export function createRemotes(
  names: readonly string[],
  dealer: Dealer,
  defaults: Defaults = {},
): Record<string, Remote<Task>> {
  const remoteOf = (task: string): Remote<Task> => {
    const calls = new CallSource(task, dealer, defaults)
    const run = (values: unknown, options: CallOptions = {}): Promise<unknown> => {
      if (!Array.isArray(values))
        throw new TypeError(`values of ${task}.run is ${inspect(values)}; legal: the list of its arguments, as in [40]`)
      checkSettings(options, CALL_OPTIONS)
      return calls.add(values, options)
    }
    const prepare = (items: unknown, options: MapOptions = {}): ((isBounded: boolean) => MapItems) => {
      refuseNested(task)
      checkSettings(options, MAP_OPTIONS)
      warnOfIgnored('a map', options, IGNORED_BY_MAPS)
      const source = sourceOf(task, items)
      // They may be getters of a class, as the signal of a Request is.
      const { chunkSize, signal, timeout, retries = defaults.retries, onProgress } = options
      const all = { chunkSize, signal, timeout, retries, onProgress }
      return (isBounded) => {
        checkStack(task)
        return new MapItems(task, source, all, dealer, isBounded)
      }
    }
    const map = (items: unknown, options?: MapOptions): Promise<unknown[]> => inOrder(prepare(items, options)(false))
    const completed = (items: unknown, options?: MapOptions) => asTheyCome(prepare(items, options))
    const call = Object.defineProperty((...values: unknown[]) => calls.add(values), 'name', { value: task })
    return Object.assign(call, { run, map, completed })
  }
  return Object.fromEntries(names.map((name) => [name, remoteOf(name)]))
}

/**
 * As arguments, they take 72 KB of the stack. V8 needs 40 KB to compile a function at its first call. They are integers, because V8 would
 * copy a list of `undefined` for each check.
 */
const STACK_FILLER = Array.from({ length: 9000 }, () => 0)
/** A check of the stack takes as long as a call. So it comes only after so many calls and maps, or after so many milliseconds. */
const [UNCHECKED, UNCHECKED_TIME] = [32, 1]
const stackCheck = { unchecked: 0, due: 0 }

/** Throws if the program's recursion has nearly filled the stack. An overflow within the dealer would leave its state half changed. */
function checkStack(task: string): void {
  const now = performance.now()
  if (++stackCheck.unchecked < UNCHECKED && now < stackCheck.due) return
  try {
    Reflect.apply(Function.prototype, undefined, STACK_FILLER)
  } catch {
    throw new RangeError(
      `the task ${task} was refused: the stack is nearly full; next: limit the depth of the recursion that calls it`,
    )
  }
  stackCheck.unchecked = 0
  stackCheck.due = now + UNCHECKED_TIME
}

/** Milliseconds. The program gets a warning if copies of arguments take so long in one turn of the event loop. */
const BLOCKING_TIME = 2000
/** At most so many milliseconds of one copy count, because the process may have been suspended. */
const LONGEST_COPY = 1000
/** Milliseconds. Quicker copies do not count, so small calls need no timer. */
const QUICK_COPY = 0.1

/** The calls of one task. */
class CallSource implements Source {
  readonly task: string
  readonly link: Link<Source> = new Link(this)
  readonly isCall = true
  /** A call limits itself, because its time begins before it has a worker. */
  readonly options = {}
  readonly isOver = false
  size = 1
  readonly #dealer: Dealer
  readonly #defaults: Defaults
  /** Those that wait for a rank. */
  readonly #waiting = new LinkedList<Work>()
  /** Milliseconds that copies of arguments have taken in this turn of the event loop. It stays after a warning, so no second one comes. */
  #copyTime = 0

  constructor(task: string, dealer: Dealer, defaults: Defaults) {
    this.task = task
    this.#dealer = dealer
    this.#defaults = defaults
  }

  get remaining(): number {
    return this.#waiting.size
  }

  next(): Work | undefined {
    const { first } = this.#waiting
    if (first !== undefined) this.#waiting.delete(first)
    return first?.value
  }

  add(values: readonly unknown[], { signal, timeout, retries, copyArguments }: CallOptions = {}): Promise<unknown> {
    const { task } = this
    const dealer = this.#dealer
    const { queueLimit, retries: usual = 0 } = this.#defaults
    refuseNested(task)
    checkStack(task)
    return new Promise((resolve, reject) => {
      if (!dealer.admits(queueLimit)) {
        const text = `the task ${task} was refused: ${queueLimit} calls wait for a rank already (queueLimit)`
        return reject(new MpiError('ERR_BUSY', text, { operation: task }))
      }
      let forgetTimeout: (() => void) | undefined
      let forgetSignal: (() => void) | undefined
      const settled = (): void => {
        forgetTimeout?.()
        forgetSignal?.()
        dealer.demand.forget(wait)
      }
      const take = ([result]: readonly unknown[]): void => {
        settled()
        resolve(result)
      }
      const refuse = (error: unknown): void => {
        settled()
        reject(error)
      }
      const call = new Work(this, [values], retries ?? usual, take, refuse)
      const fail = (error: unknown): void => {
        this.#waiting.delete(call.link)
        dealer.giveUp(call)
        call.reject(error)
      }
      const end = (code: 'ERR_TIMEOUT' | 'ERR_ABORTED', how: string, facts?: { readonly cause: unknown }): void => {
        const hasFailed = call.isOver
        // Only now is it known whether a worker has taken the call from the queue.
        dealer.giveUp(call)
        const where = progressOf(call, hasFailed)
        const error = new MpiError(code, `the task ${task} ${how}; ${where}`, { operation: task, ...facts })
        if (code === 'ERR_ABORTED') error.name = 'AbortError'
        fail(error)
      }
      const abort = (): void => end('ERR_ABORTED', 'was aborted', { cause: signal?.reason })
      const wait = new Wait('call', task, fail)
      dealer.demand.expect(wait)
      if (signal?.aborted === true && !call.isOver) abort()
      if (call.isOver) return
      call.isLimited = signal !== undefined || timeout !== undefined
      if (timeout !== undefined)
        forgetTimeout = limitCall(call, timeout, () => end('ERR_TIMEOUT', `timed out after ${timeout} ms`))
      if (signal !== undefined) forgetSignal = onAbort(signal, abort)
      const copies = copyArguments ?? this.#defaults.copyArguments
      call.isUncopied = copies === false
      const begun = performance.now()
      // The queue makes a copy itself, which lasts until a worker takes the call.
      const triesQueue = dealer.queue !== undefined && call.retries === 0
      if (!triesQueue) keepArguments(call, values, fail)
      if (call.isOver) return
      this.#waiting.add(call.link)
      dealer.offer(this)
      if (triesQueue && !call.wasQueued && !call.isOver) keepArguments(call, values, fail)
      if (copies === undefined) this.#countCopy(performance.now() - begun)
    })
  }

  #countCopy(time: number): void {
    if (time < QUICK_COPY) return
    if (this.#copyTime === 0) setImmediate(() => this.#warnIfBlocked())
    this.#copyTime += Math.min(time, LONGEST_COPY)
  }

  #warnIfBlocked(): void {
    const seconds = (this.#copyTime / 1000).toFixed(1)
    if (this.#copyTime < BLOCKING_TIME) this.#copyTime = 0
    else
      process.emitWarning(
        `calls of the task ${this.task} have blocked the event loop for ${seconds} s, because the pool copied their arguments; next: if you leave arguments unchanged until their call has ended, give the pool copyArguments: false; copyArguments: true keeps the copies without this warning`,
      )
  }
}

/**
 * How far a call had come that was given up. A program may repeat one that had not started.
 * @param hasFailed its task has ended with an error, which the pool is still reading
 */
function progressOf({ worker, deaths }: Work, hasFailed: boolean): string {
  if (worker !== undefined) return `it was running on ${worker.name}`
  if (deaths > 0) return 'it had started on a rank that has died'
  return hasFailed ? 'it had run and failed' : 'it had not started'
}

/** Gives the call a copy of its arguments. The program may change its own while the call waits, or before it is sent again. */
function keepArguments(call: Work, values: readonly unknown[], fail: (error: unknown) => void): void {
  if (call.isUncopied) return
  try {
    const copy = copyOfFew(values)
    if (copy === undefined) call.encoded = packItem(values)
    // An encoded call keeps none of the program's objects alive.
    call.items = [copy ?? []]
  } catch (error) {
    fail(nameValue(error, `${call.source.task}: arguments`, [values]))
  }
}

/** Results of the items from the number `first` on. */
interface ItemPart {
  readonly first: number
  readonly results: readonly unknown[]
}

interface ItemSource {
  readonly items: Iterator<unknown> | AsyncIterator<unknown>
  readonly isAsync: boolean
  /** As the source states it, or Infinity. It may be wrong, or count something else, so only the iterator ends a map. */
  readonly length: number
  /** All items, if they are numbers in a list. */
  readonly numbers: readonly unknown[] | undefined
  /** The iterator reads a list of the map's own, so `length` is right. */
  readonly isList: boolean
}

/** Bytes that travel together. */
const MOST_BYTES = 1024 * 1024
/** Milliseconds. A reader that needs longer for the results of one message gains nothing from larger messages. */
const READ_TIME = 25

/**
 * A map. It begins at once.
 *
 * No property gets a function literal. V8 would put that function into its old generation, and the items of the map would stay with it.
 */
class MapItems implements Source {
  readonly task: string
  readonly link: Link<Source> = new Link(this)
  readonly isCall = false
  readonly options: MapOptions
  size = 1
  isOver = false
  readonly rests = new Set<Work>()
  readonly #source: ItemSource
  readonly #dealer: Dealer
  /** Functions of the program run in the asynchronous context in which the map was called. */
  readonly #context = new AsyncResource('zmpi.map')
  readonly #wait: Wait
  readonly #forgetSignal: (() => void) | undefined
  /** Items that the iterator has given and no work has yet, and their bytes. */
  #taken: unknown[] = []
  #takenBytes = 0
  /** The iterator may change the last of them. */
  #isUncopied = false
  /** An asynchronous iterator is asked for items. */
  #isAsking = false
  /** Infinity until the number of the items is certain. */
  #total: number
  #given = 0
  #done = 0
  /** Results that were not read. */
  #parts: ItemPart[] = []
  #failure: { readonly error: unknown } | undefined
  #wake: (() => void) | undefined
  /** Items that may be ahead of the reader. It grows while the workers wait for the reader and the reader for them. */
  #window: number
  /** The window has held items back. */
  #isHeld = false
  /** Items whose results the reader has got, and has done with. */
  #returned = 0
  #read = 0
  /** The reader is slow if it comes back for further results after this time. */
  #dueTime = Infinity

  /** @param isBounded the reader may be slower than the workers */
  constructor(task: string, source: ItemSource, options: MapOptions, dealer: Dealer, isBounded: boolean) {
    this.task = task
    this.options = options
    this.#source = source
    this.#total = source.isList ? source.length : Infinity
    this.#dealer = dealer
    this.#window = isBounded ? this.#leastWindow : Infinity
    this.#wait = new Wait('map', task, (error) => this.#fail(error))
    dealer.demand.expect(this.#wait)
    const { signal } = options
    const abort = (): void => {
      const text = `the map of ${task} was aborted after ${this.#done} items`
      const error = new MpiError('ERR_ABORTED', text, { operation: task, cause: signal?.reason })
      error.name = 'AbortError'
      this.#fail(error)
    }
    if (signal?.aborted === true) abort()
    else if (signal !== undefined) this.#forgetSignal = onAbort(signal, abort)
    if (this.#total === 0) this.end()
    if (!this.isOver) dealer.offer(this)
  }

  /** Two works for each place of a worker: one runs, one waits for the reader. */
  get #leastWindow(): number {
    return 2 * Math.max(1, this.#dealer.places) * (this.options.chunkSize ?? 1)
  }

  get remaining(): number {
    return this.isOver || this.#given === this.#total ? 0 : Math.max(1, this.#expected - this.#given)
  }

  /** The number of the items, as far as it is known. */
  get #expected(): number {
    const { length } = this.#source
    return this.#total < Infinity || this.#given > length ? this.#total : length
  }

  next(most: number): Work | undefined {
    const share = Math.max(1, Math.floor(this.#window / this.#leastWindow)) * (this.options.chunkSize ?? 1)
    const isFull = this.#given - this.#read + share > this.#window
    if (isFull || share < most) this.#isHeld = true
    if (isFull || this.remaining === 0) return undefined
    const count = Math.min(most, share)
    const first = this.#given
    if (this.#source.numbers !== undefined) this.#taken = this.#source.numbers.slice(first, first + count)
    else if (this.#taken.length === 0 && !this.#isAsking)
      this.#context.runInAsyncScope(() => (this.#source.isAsync ? void this.#askFor(count) : this.#takeItems(count)))
    if (this.isOver || this.#taken.length === 0) return undefined
    const items = this.#taken
    this.#taken = []
    this.#takenBytes = 0
    this.#given += items.length
    const take = (results: readonly unknown[], from: number): void => this.#take({ first: first + from, results })
    const work = new Work(this, items, this.options.retries ?? 0, take, (error) => this.#fail(error))
    work.isUncopied = this.#isUncopied
    return work
  }

  #takeItems(most: number): void {
    const items = this.#source.items as Iterator<unknown>
    try {
      while (this.#keep(items.next(), most));
    } catch (error) {
      this.#fail(error)
    }
  }

  /** Items that come in one turn of the event loop travel together. None waits for a later one. */
  async #askFor(most: number): Promise<void> {
    let turn: NodeJS.Immediate | undefined
    const offer = (): void => {
      turn = undefined
      if (!this.isOver) this.#dealer.offer(this)
    }
    this.#isAsking = true
    try {
      while (this.#keep(await this.#source.items.next(), most)) turn ??= setImmediate(offer)
    } catch (error) {
      this.#fail(error)
    }
    this.#isAsking = false
    offer()
  }

  /** Returns whether the next work has room for a further item. */
  #keep({ done, value }: IteratorResult<unknown, unknown>, most: number): boolean {
    if (this.isOver) return false
    if (done) {
      this.#total = this.#given + this.#taken.length
      if (this.#done === this.#total) this.end()
      return false
    }
    const bytes = sizeOf(value)
    this.#takenBytes += bytes
    this.#taken.push(value)
    // An asynchronous iterator may read its next item into the same object.
    this.#isUncopied = this.#source.isAsync && (bytes >= MOST_BYTES || !copyLast(this.#taken))
    if (this.#isUncopied) return false
    return this.#taken.length < most && (this.#takenBytes < MOST_BYTES || this.options.chunkSize !== undefined)
  }

  #take(part: ItemPart): void {
    if (this.isOver) return
    this.#done += part.results.length
    const { onProgress } = this.options
    try {
      if (onProgress !== undefined) this.#context.runInAsyncScope(onProgress, undefined, this.#done, this.#expected)
    } catch (error) {
      return this.#fail(error)
    }
    this.#parts.push(part)
    this.#wake?.()
    if (this.#done === this.#total) this.end()
  }

  /**
   * The results that have come since the last call, as soon as there are any; undefined if there are no more. The reader has done with
   * those before.
   */
  async read(): Promise<readonly ItemPart[] | undefined> {
    this.#dealer.demand.setAway(this.#wait, false)
    this.#read = this.#returned
    const unread = this.#done - this.#read
    // No results come in while a reader computes, so only the clock shows that such a reader is slow.
    const isSlow = unread > this.#window / 2 || performance.now() > this.#dueTime
    if (isSlow) this.#window = Math.max(this.#leastWindow, this.#window / 2)
    else if (unread === 0 && this.#isHeld) this.#window *= 2
    this.#isHeld = false
    if (!this.isOver) this.#dealer.offer(this)
    if (this.#parts.length === 0 && !this.isOver) await new Promise<void>((resolve) => (this.#wake = resolve))
    if (this.#parts.length === 0 && this.#failure !== undefined) throw this.#failure.error
    this.#returned = this.#done
    this.#dueTime = performance.now() + READ_TIME * this.#parts.length
    this.#dealer.demand.setAway(this.#wait, true)
    return this.#parts.length === 0 ? undefined : this.#parts.splice(0)
  }

  #fail(error: unknown): void {
    if (this.isOver) return
    this.#failure = { error }
    this.end()
  }

  /** No further items are taken. Those that run already do so to their end, unless the signal is aborted. */
  end(): void {
    if (this.isOver) return
    this.isOver = true
    this.#forgetSignal?.()
    this.#dealer.drop(this)
    this.#dealer.demand.forget(this.#wait)
    // A generator that runs cannot be ended, and it may have ended the map itself. Nobody waits for an error of its `finally`.
    if (this.#given + this.#taken.length < this.#total)
      Promise.resolve()
        .then(() => this.#context.runInAsyncScope(() => this.#source.items.return?.()))
        .catch(() => {})
    this.#wake?.()
  }
}

/** A timer that is so many milliseconds late shows that this process was busy. */
const LATE = 10

/** Like `onTimeout`. But if this process was busy, it first reads the replies that have come meanwhile. */
function limitCall(call: Work, timeout: number, timeOut: () => void): () => void {
  const deadline = performance.now() + timeout
  return onTimeout(timeout, () => {
    const mayBeDone = (call.wasQueued || call.worker !== undefined) && performance.now() > deadline + LATE
    if (mayBeDone) afterReplies(() => call.left > 0 && timeOut())
    else timeOut()
  })
}

async function inOrder(items: MapItems): Promise<unknown[]> {
  const parts: ItemPart[] = []
  for (let next = await items.read(); next !== undefined; next = await items.read())
    for (const part of next) parts.push(part)
  parts.sort((a, b) => a.first - b.first)
  let all: unknown[] = []
  // No call takes more than some 100,000 arguments.
  for (let i = 0; i < parts.length; i += 10_000)
    all = all.concat(...parts.slice(i, i + 10_000).map(({ results }) => results))
  return all
}

/** Ends the maps whose iterators the program has dropped in the middle, as after a single `next()`. */
const dropped = new FinalizationRegistry<MapItems>((items) => items.end())

async function* asTheyCome(begin: (isBounded: boolean) => MapItems): AsyncGenerator<Result, void> {
  const items = begin(true)
  // Only this generator has it.
  const token = {}
  dropped.register(token, items, token)
  try {
    for (let parts = await items.read(); parts !== undefined; parts = await items.read())
      for (const { first, results } of parts)
        for (const [i, value] of results.entries()) yield { index: first + i, value }
  } finally {
    dropped.unregister(token)
    items.end()
  }
}

function sourceOf(task: string, items: unknown): ItemSource {
  if (isTransferred(items)) throw new TypeError(`items of ${task} is ${show(items)} ${TRANSFERRED}`)
  // The program may empty or fill its own list while the map runs.
  const list = copyOfList(items)
  const source = Object(list ?? items) as Partial<Iterable<unknown> & AsyncIterable<unknown>>
  const { size, length = size } = source as { readonly size?: unknown; readonly length?: unknown }
  const own = source[Symbol.iterator]?.()
  const iterator = own ?? source[Symbol.asyncIterator]?.()
  if (iterator === undefined)
    throw new TypeError(`items of ${task} is ${inspect(items)}; legal: an array or anything else that can be iterated`)
  const hasNumbers = Array.isArray(list) && list.every((item) => typeof item === 'number')
  return {
    items: iterator,
    isAsync: own === undefined,
    length: Number.isSafeInteger(length) ? (length as number) : Infinity,
    numbers: hasNumbers ? list : undefined,
    isList: list !== undefined,
  }
}

const COUNT = [
  'a whole number, 0 or more',
  (n: unknown) => n === Infinity || (Number.isSafeInteger(n) && Number(n) >= 0),
] as const
const FLAG = ['true or false', (value: unknown) => typeof value === 'boolean'] as const

const LEGAL: Readonly<Record<string, readonly [text: string, isLegal: (value: unknown) => boolean]>> = {
  chunkSize: ['a whole number from 1 on', (n) => Number.isSafeInteger(n) && Number(n) >= 1],
  signal: ['an AbortSignal', (signal) => signal instanceof AbortSignal],
  timeout: [`milliseconds 0 … ${LONGEST_DELAY}`, (n) => typeof n === 'number' && n >= 0 && n <= LONGEST_DELAY],
  retries: COUNT,
  onProgress: ['a function', (listener) => typeof listener === 'function'],
  finish: FLAG,
  copyArguments: FLAG,
  queueLimit: COUNT,
  concurrency: ['a whole number from 1 to 1000', (n) => Number.isInteger(n) && Number(n) >= 1 && Number(n) <= 1000],
  tasksPerRank: ['a whole number from 1 on', (n) => n === Infinity || (Number.isSafeInteger(n) && Number(n) >= 1)],
  memoryPerRank: ['MiB, more than 0', (n) => typeof n === 'number' && n > 0],
}

/** Throws for an option that is not legal, or is probably a misspelt one. Other names may be facts that the program keeps there. */
export function checkSettings(options: unknown, known: readonly string[]): void {
  if (!isOptions(options)) throw new TypeError(refusal('options', options, `an object with ${known.join(', ')}`))
  for (const [name, value] of Object.entries(options))
    if (value !== undefined && !known.includes(name) && misspeltOption(name, options, known) !== undefined)
      throw new TypeError(`unknown option ${name}; legal: ${known.join(', ')}`)
  for (const name of known) {
    const value: unknown = Reflect.get(options, name)
    if (value === undefined) continue
    const [text, isLegal] = LEGAL[name] ?? []
    const Refusal = typeof value === 'number' ? RangeError : TypeError
    if (isLegal?.(value) === false) throw new Refusal(`${name} is ${inspect(value)}; legal: ${text}`)
  }
}
