/** The `Dealer` takes works from sources and gives them to workers. This file describes all three. */
import { setMaxListeners } from 'node:events'
import type { Thrown } from './thrown.ts'

/** Work for a worker. */
export interface Piece {
  readonly task: string
  /** Each item is a list of arguments; else each is the one argument. */
  readonly isCall: boolean
  readonly items: readonly unknown[]
}

/** The results of the next items of a piece, which took `time` ms. */
export interface Reply {
  readonly results: readonly unknown[]
  readonly time: number
  /** The error of the item after them, if it has thrown one. */
  readonly thrown: Thrown | undefined
  /** The worker does no more for this piece. It may have left items. */
  readonly isLast: boolean
  /** The worker has done enough or has grown too large, and wants to be replaced. */
  readonly isFull?: boolean
}

export interface Worker {
  /** For messages: `rank 3`. */
  readonly name: string
  /** It runs in the process that calls the tasks. So it works only if no other worker is left, on what has ended none. */
  readonly isCaller: boolean
  readonly places: number
  /** It tells what a call holds that it has not begun. The program may have changed its own arguments. */
  readonly keepsItems?: boolean
  /** It may get further calls early, and begins them by itself, in order. */
  readonly takesEarly?: boolean
  /**
   * Gives it a piece. Throws when a message cannot carry the items.
   * @param id the number of the piece among those of this worker, from 1 on
   * @param isLimited the piece may be given up
   * @param isEarly then it returns false if there is no room for the items
   */
  send(id: number, piece: Piece, isLimited: boolean, isEarly: boolean): boolean
  /** Takes a piece back, if it `keepsItems`. Returns the items of a call, or undefined if the worker has begun the piece. */
  recall?(id: number): Piece['items'] | undefined
  /** Nobody needs the items of the piece that have not started. */
  leave?(id: number): void
  /** Asks for a sign of life, which `heard` gets. */
  ask?(): void
  /** Ends it, and replaces it. Without that, a task that was given up keeps its worker. */
  end?(): void
}

/** The calls of a task, or a map. */
export interface Source {
  readonly task: string
  readonly isCall: boolean
  readonly options: {
    /** Items that travel together; undefined: as many as take some milliseconds. */
    readonly chunkSize?: number | undefined
    /** Milliseconds for each item, from its start. */
    readonly timeout?: number | undefined
    /** Gives up the items that run, also when the map is over. */
    readonly signal?: AbortSignal | undefined
  }
  /** Items of the latest work. */
  size: number
  /** Items that are still to come; Infinity: unknown. */
  readonly remaining: number
  /** It is a map that has ended early. Items that have not started never do. */
  readonly isOver: boolean
  /** The next work, if there is one now. */
  next(most: number): Work | undefined
}

/** A call, or items of a map that travel together. */
export class Work {
  readonly source: Source
  /** Of a call, the one item is the list of its arguments. */
  items: readonly unknown[]
  /** How often it may run again because its worker has died. */
  readonly retries: number
  /** Gets the results of the items from the number `from` on. */
  readonly resolve: (results: readonly unknown[], from: number) => void
  readonly reject: (error: unknown) => void
  /** It may be given up. */
  isLimited = true
  /** Its number at the worker that got it last. */
  id = 0
  done = 0
  deaths = 0
  /** When a worker got it early; 0 if it is with none. */
  givenAt = 0
  /** Nobody waits for it any more. It is counted as failed. */
  isOver = false
  worker: Worker | undefined
  /** It still runs though it was given up some time ago. */
  isOverdue = false
  /** Ends an item of a map that takes too long. */
  timer: NodeJS.Timeout | undefined
  forgetSignal: (() => void) | undefined

  constructor(source: Source, items: Work['items'], retries: number, resolve: Work['resolve'], reject: Work['reject']) {
    this.source = source
    this.items = items
    this.retries = retries
    this.resolve = resolve
    this.reject = reject
  }

  /** Items for which somebody waits. */
  get left(): number {
    return this.isOver ? 0 : this.items.length - this.done
  }
}

/** Calls back when the signal is aborted. Returns the function that ends this. */
export function onAbort(signal: AbortSignal, callback: () => void): () => void {
  // Node warns of more than ten listeners, because they may be forgotten. Each call removes its own.
  setMaxListeners(0, signal)
  signal.addEventListener('abort', callback)
  return () => signal.removeEventListener('abort', callback)
}
