/** Operations that wait: what may end them early, how many there are, their calls and memory, and whether a receive polls first. */
import { onAbort } from '../abort.ts'
import { LONGEST_DELAY, onTimeout } from '../globals.ts'
import { isTimed } from '../node-internals.ts'
import type { Transport } from '../transport/transport.ts'
import type { Cause } from './operation.ts'

/** The timeout and the signal that may end a waiting operation. */
export interface Limits {
  readonly signal?: AbortSignal | undefined
  /** Milliseconds, as the caller gave them. */
  readonly timeout?: number | undefined
  /** When the time is over, by `performance.now()`: set where several operations share one timeout. */
  readonly deadline?: number | undefined
}

/** Calls `fire` at most once. Returns what stops the watch. */
export type Supervise = (limits: Limits, fire: (cause: Cause) => void) => () => void

export class Supervision {
  #watches = 0

  /** True while a timeout or a signal may end something that waits. */
  get isAny(): boolean {
    return this.#watches > 0
  }

  readonly supervise: Supervise = (limits, fire) => {
    const { signal, timeout, deadline } = limits
    this.#watches++
    const timeOut = (): void => {
      stop()
      fire({ code: 'ERR_TIMEOUT', text: `timed out after ${timeout} ms` })
    }
    const forgetTimeout =
      timeout === undefined
        ? undefined
        : onTimeout(deadline === undefined ? timeout : deadline - performance.now(), timeOut)
    // Node.js does not wait for the timer of `AbortSignal.timeout()`. An operation waits for it.
    const life = signal !== undefined && isTimed(signal) ? setInterval(() => {}, LONGEST_DELAY) : undefined
    let isOver = false
    const abort = (): void => {
      if (isOver) return
      stop()
      fire({ code: 'ERR_ABORTED', text: 'was aborted', reason: signal?.reason })
    }
    const stop = (): void => {
      if (isOver) return
      isOver = true
      this.#watches--
      forgetTimeout?.()
      clearInterval(life)
      forgetSignal?.()
    }
    const forgetSignal = signal?.aborted === false ? onAbort(signal, abort) : undefined
    if (signal?.aborted === true) queueMicrotask(abort)
    return stop
  }
}

/** Counts the operations that wait for a packet. While there are any, the transport listens and keeps the process alive. */
export class Outstanding {
  readonly #transport: Transport
  readonly #polling: PollBeforePost
  readonly #onOver: () => void
  #begun = 0
  #ended = 0
  #isListening = false

  /** @param onOver called when none is left */
  constructor(transport: Transport, polling: PollBeforePost, onOver: () => void = () => {}) {
    this.#transport = transport
    this.#polling = polling
    this.#onOver = onOver
  }

  get isAny(): boolean {
    return this.#begun !== this.#ended
  }

  /** A number that grows with every operation that begins to wait or ends. */
  get progress(): number {
    return this.#begun + this.#ended
  }

  begin(): void {
    this.#begun++
    this.listen()
  }

  /** An operation begins that may end before the caller returns. If it does not, `listen` must follow. */
  try(): void {
    this.#begun++
  }

  listen(): void {
    if (this.#isListening) return
    this.#isListening = true
    this.#transport.listen(true)
  }

  end(): void {
    if (++this.#ended !== this.#begun || !this.#isListening) return
    this.#isListening = false
    this.#polling.over()
    this.#transport.listen(false)
    this.#onOver()
  }
}

/**
 * Finds the waiting operations of a call that has failed. Thousands of calls may fail together, as when a rank dies. So the first one
 * builds an index, which lasts for this turn of the event loop.
 */
export class OperationsByCall<O> {
  readonly #waiting: () => Iterable<O>
  readonly #keyOf: (operation: O) => unknown
  #index: Map<unknown, Set<O>> | undefined = undefined

  constructor(waiting: () => Iterable<O>, keyOf: (operation: O) => unknown) {
    this.#waiting = waiting
    this.#keyOf = keyOf
  }

  /** An operation begins to wait. */
  add(operation: O): void {
    if (this.#index !== undefined) this.#file(this.#index, operation)
  }

  /** Some of them may have ended in this turn. */
  find(key: unknown): readonly O[] {
    if (this.#index === undefined) {
      this.#index = new Map()
      for (const operation of this.#waiting()) this.#file(this.#index, operation)
      setImmediate(() => (this.#index = undefined))
    }
    return [...(this.#index.get(key) ?? [])]
  }

  #file(index: Map<unknown, Set<O>>, operation: O): void {
    index.getOrInsertComputed(this.#keyOf(operation), () => new Set()).add(operation)
  }
}

/** Bytes of a buffer that an operation uses. */
interface Use<O> {
  readonly operation: O
  readonly buffer: ArrayBufferLike
  readonly start: number
  readonly end: number
}

/** The uses of one buffer in the order of their starts, and the bytes of the longest one. */
interface BufferUses<O> {
  readonly uses: Use<O>[]
  longest: number
}

/** Memory of the program that operations use while they wait. */
export class MemoryInUse<O> {
  readonly #isWaiting: (operation: O) => boolean
  #uses: Use<O>[] = []
  /** With more uses than this, those that are over are removed. */
  #most = 16
  /** The first `#indexed` uses. Only `find` adds to it, because many programs never search. */
  #index = new Map<ArrayBufferLike, BufferUses<O>>()
  #indexed = 0

  constructor(isWaiting: (operation: O) => boolean) {
    this.#isWaiting = isWaiting
  }

  add({ buffer, byteOffset: start, byteLength }: ArrayBufferView, operation: O): void {
    if (this.#uses.length === this.#most) {
      this.#keep(this.#uses.filter((use) => this.#isWaiting(use.operation)))
      this.#most = 2 * Math.max(8, this.#uses.length)
    }
    this.#uses.push({ operation, buffer, start, end: start + byteLength })
  }

  /** An operation that uses bytes of this array. */
  find(array: ArrayBufferView): O | undefined {
    if (this.#uses.length === 0) return undefined
    while (this.#indexed < this.#uses.length) this.#file(this.#uses[this.#indexed++] as Use<O>)
    const { buffer, byteOffset: start, byteLength } = array
    const { uses = [], longest = 0 } = this.#index.get(buffer) ?? {}
    for (let at = firstAfter(uses, start - longest); at < uses.length; at++) {
      const use = uses[at] as Use<O>
      if (use.start >= start + byteLength) break
      if (start < use.end && this.#isWaiting(use.operation)) return use.operation
    }
    return undefined
  }

  clear(): void {
    if (this.#uses.length > 0) this.#keep([])
  }

  #keep(uses: Use<O>[]): void {
    this.#uses = uses
    // Not by `clear`: see linked-list.ts.
    if (this.#indexed > 0) this.#index = new Map()
    this.#indexed = 0
  }

  #file(use: Use<O>): void {
    const known = this.#index.getOrInsert(use.buffer, { uses: [], longest: 0 })
    known.uses.splice(firstAfter(known.uses, use.start), 0, use)
    known.longest = Math.max(known.longest, use.end - use.start)
  }
}

/** The index of the first use that starts after this byte. */
function firstAfter(uses: readonly Use<unknown>[], byte: number): number {
  let [low, high] = [0, uses.length]
  while (low < high) {
    const middle = (low + high) >> 1
    if ((uses[middle] as Use<unknown>).start > byte) high = middle
    else low = middle + 1
  }
  return low
}

/** Receives poll after the program has waited for so many in a row. To poll in vain takes much longer than to post a receive. */
const IN_A_ROW = 4

/**
 * Decides whether `receive` polls for its message before it posts a receive.
 *
 * A message found by polling needs no matching. But polling blocks the program, so it is worthwhile only if the program has
 * nothing else to do until the message arrives. To find out, this class watches receives that are posted. If no other
 * operation starts before the message arrives, later receives poll first. It also notices if a program changes its ways, because a
 * receive is posted whenever the event loop needs a turn.
 */
export class PollBeforePost {
  /** True while a posted receive is watched. */
  isWatching = false
  isWorthIt = false
  #waitedFor = 0

  /** A receive must wait for its message while nothing else waits. */
  posted(): void {
    this.isWatching = true
  }

  interrupted(): void {
    if (!this.isWatching) return
    this.isWatching = false
    this.isWorthIt = false
    this.#waitedFor = 0
  }

  over(): void {
    if (!this.isWatching) return
    this.isWatching = false
    this.isWorthIt ||= ++this.#waitedFor === IN_A_ROW
  }
}
