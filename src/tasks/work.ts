/** The `Dealer` takes works from sources and gives them to workers. This file describes all three, and the state of a worker. */
import { MpiError } from '../errors.ts'
import { Link, LinkedList } from '../linked-list.ts'
import { reviveThrown, type Thrown } from './thrown.ts'
import type { Encoded } from './values.ts'

/** Work for a worker. */
export interface Piece {
  readonly task: string
  /** Each item is a list of arguments; else each is the one argument. */
  readonly isCall: boolean
  readonly items: readonly unknown[]
  /** The arguments of a call, if they are encoded already. They replace its item. */
  readonly encoded?: Encoded
  /** Milliseconds. If its other items seem to take longer, the worker leaves them. @default it leaves none for that */
  readonly longestRest?: number
}

/** The results of the next items of a piece, which took `time` ms. */
export interface Reply {
  readonly results: readonly unknown[]
  readonly time: number
  /** The error of the item after them, if it has thrown one. */
  readonly thrown: Thrown | undefined
  /** This error has kept the pool from reading the results. Then there are none. */
  readonly unread?: Error
  /** The worker does no more for this piece. It may have left items. */
  readonly isLast: boolean
  /** The worker has done enough or has grown too large, and wants to be replaced. */
  readonly isFull?: boolean
  /** The worker keeps the place, as a permit for the next call of the queue. */
  readonly takesNext?: boolean
}

/** A worker has begun all that it could. */
export interface Readiness {
  /** The pieces whose tasks have returned a promise since it last said so. */
  readonly awaiting: readonly number[]
  /** As in `Reply`. */
  readonly isFull: boolean
}

/** The facts that are known of the end of a worker. */
export interface Death {
  /** False if it had not begun the work that was sent last. @default true */
  readonly hasBegun?: boolean
  /** An error that nobody had caught has ended it. */
  readonly uncaught?: Promise<{ readonly cause?: unknown }> | undefined
}

export interface Worker {
  readonly rank: number
  /** For messages: `rank 3`. */
  readonly name: string
  /** It runs in the process that calls the tasks. So it works only if no other worker is left, on what has ended none. */
  readonly isCaller: boolean
  readonly places: number
  /** It is on another host. */
  readonly isFar?: boolean
  /** Its rank, if it takes calls from the queue itself. */
  readonly taker?: number | undefined
  /** Lets it take so many calls from the queue. */
  permit?(count: number): void
  /**
   * Gives it a piece. Throws when a message cannot carry the items.
   * @param id the number of the piece in its pool, from 1 on
   * @param isLimited the piece may be given up
   * @param mayCompute it has other tasks, which may have gone on to compute. Then another worker shall get the piece
   */
  send(id: number, piece: Piece, isLimited: boolean, mayCompute: boolean): void
  /** Takes its latest piece back, and a sign of life will follow. Returns false if the worker has begun the piece, or may have. */
  withdraw?(): boolean
  /** Nobody needs the items of the piece that have not started. */
  leave?(id: number): void
  /** Asks for a sign of life, which `heard` gets. */
  ask?(): void
  /** Tells the user about it. The text follows its name. */
  warn?(text: string): void
  /**
   * Ends it, and replaces it. Without that, a task that was given up keeps its worker.
   * @param isStuck such a task still runs there, or the worker is blocked
   */
  end?(isStuck: boolean): void
}

/** A worker is late after so many checks. The first one may come at once. */
const CHECKS = 2

/** The dealer keeps one for each worker: its works, its permits and its signs of life. */
export class WorkerState {
  readonly worker: Worker
  /**
   * While the program makes many calls at once, it reads no replies, and thousands of finished works may be here. But their replies come
   * about in this order, so the search for one passes no more works than the worker has places.
   */
  readonly works = new LinkedList<Work>()
  /** Calls and items of these works for which somebody waits. */
  left = 0
  /** Works that still run though they were given up some time ago. */
  readonly overdue = new Set<Work>()
  /** Works whose task has neither ended nor returned a promise. */
  readonly starting = new LinkedList<Work>()
  /** The work that was sent to it, while that is starting. */
  sent: Work | undefined
  /** Calls that it may take from the queue. Below 0: it has used or returned so many whose permits are in replies that were not read. */
  permits = 0
  isClosing = false
  /** The worker with the highest number has got the latest work or permit. */
  turn = 0
  /** Questions since the latest sign of life. */
  unanswered = 0
  /** Checks since the latest sign of life at which it had an offer. */
  missed = 0
  /** A waiting work was given up while this worker was blocked. */
  hasCostWork = false
  watch: NodeJS.Timeout | undefined

  constructor(worker: Worker) {
    this.worker = worker
  }

  /** It has given a sign of life. */
  hear(): void {
    this.unanswered = 0
    this.missed = 0
    this.hasCostWork = false
  }

  /** It has a permit, or a work that it may not have begun. */
  get hasOffer(): boolean {
    return this.permits > 0 || (this.sent !== undefined && this.worker.withdraw !== undefined)
  }

  /** It has not reacted to an offer, so it computes. Each withdrawal of a work doubles the time, so that slow workers get it, too. */
  get isLate(): boolean {
    return this.missed >= CHECKS << (this.sent?.withdrawals ?? 0)
  }

  /** It computes, but in no task: in a timer, for example. */
  get isBlocked(): boolean {
    return this.works.size === 0 && this.isLate
  }

  /** Tasks that it may begin, with or without the permits that it has. */
  get room(): number {
    return this.isClosing ? 0 : Math.max(0, this.worker.places - this.works.size)
  }

  /** It can begin a task at once. */
  get isReady(): boolean {
    return this.room > 0 && this.permits === 0 && this.starting.size === 0 && !this.isLate
  }

  /** Not while a work is on its way to it, which a later call would pass. */
  get takesPermits(): boolean {
    return !this.isClosing && this.sent === undefined && !this.isLate
  }

  /** Its places that are taken or reserved. */
  get load(): number {
    return this.works.size + this.permits
  }

  /** Places for which it may get permits. */
  get unreserved(): number {
    return this.takesPermits ? Math.max(0, this.worker.places - this.load) : 0
  }

  /** Calls and items for which somebody waits. */
  get running(): number {
    return this.left - this.ahead
  }

  /** Calls that count as waiting, until the replies of the calls before them were read. */
  get ahead(): number {
    const beyond = this.works.size - this.worker.places
    return beyond > 0 ? Math.min(beyond, this.left) : 0
  }

  begin(work: Work): void {
    work.worker = this.worker
    this.works.add(work.link)
    this.starting.add(work.startLink)
    this.left += work.left
  }

  /** It does no more for the work. */
  end(work: Work): void {
    this.works.delete(work.link)
    this.overdue.delete(work)
    this.left -= work.left
    this.endStart(work)
  }

  /** The work does not keep the worker from beginning another one any more. */
  endStart(work: Work): void {
    this.starting.delete(work.startLink)
    if (this.sent === work) this.sent = undefined
  }
}

/** The calls of a task, or a map. */
export interface Source {
  readonly task: string
  /** Its place in the dealer's line. */
  readonly link: Link<Source>
  readonly isCall: boolean
  readonly options: {
    /** Items that travel together; undefined: as many as take some milliseconds. */
    readonly chunkSize?: number | undefined
    /** Milliseconds for each item, from its start. */
    readonly timeout?: number | undefined
    /** Gives up the items that run, also when the map is over. */
    readonly signal?: AbortSignal | undefined
  }
  /** Items of its largest work so far. */
  size: number
  /** Of a map: works that a worker has left unfinished. Their other items come before new ones. */
  readonly rests?: Set<Work>
  /** Items that are still to come; Infinity: unknown. */
  readonly remaining: number
  /** It is a map that has ended early. Items that have not started never do. */
  readonly isOver: boolean
  /** The next work, if there is one now. */
  next(most: number): Work | undefined
}

/** The items of a map that workers have left, and that wait. */
export function restOf({ rests }: Source): number {
  let items = 0
  if (rests !== undefined) for (const { left } of rests) items += left
  return items
}

/** A call, or items of a map that travel together. */
export class Work {
  readonly source: Source
  /** Of a call, the one item is the list of its arguments. */
  items: readonly unknown[]
  /** As in `Piece`. */
  encoded: Encoded | undefined
  /**
   * A call has no copy of its arguments, because the program has promised to leave them unchanged. A piece of a map has none of its last
   * item, which the iterator may change once the piece was sent.
   */
  isUncopied = false
  /** How often it may run again because its worker has died. */
  readonly retries: number
  /** Gets the results of the items from the number `from` on. */
  readonly resolve: (results: readonly unknown[], from: number) => void
  readonly reject: (error: unknown) => void
  /** It may be given up. */
  isLimited = true
  /** It gets a new number whenever it goes to a worker or into the queue. */
  id = 0
  done = 0
  deaths = 0
  /** How often it was taken back from a worker. */
  withdrawals = 0
  /** It was put into the queue, which has a copy of its arguments. */
  wasQueued = false
  /** Nobody waits for it any more. It is counted as failed. */
  isOver = false
  worker: Worker | undefined
  /** Ends an item of a map that takes too long. */
  timer: NodeJS.Timeout | undefined
  forgetSignal: (() => void) | undefined
  /** Its place among the waiting calls of its task, and later among the works of its worker. */
  readonly link: Link<Work> = new Link(this)
  /** Its place among the works that are starting. */
  readonly startLink: Link<Work> = new Link(this)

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

  /** Moves its next items into a work of their own. */
  split(most: number): Work {
    const { source, items, done, retries, resolve, reject } = this
    const part = new Work(
      source,
      items.slice(done, done + most),
      retries,
      (results, from) => resolve(results, done + from),
      reject,
    )
    this.done += part.items.length
    return part
  }
}

/** The error of a work whose reply has `thrown` or `unread`. @param tasks functions that may see the class of a thrown error */
export function errorOf({ source, worker }: Work, reply: Reply, tasks: readonly unknown[]): Promise<unknown> {
  const { thrown, unread: cause } = reply
  if (thrown !== undefined) return reviveThrown(thrown, tasks)
  const next = 'next: return less at once, or give this program more memory (ulimit -v)'
  const text = `the task ${source.task} has run on ${worker?.name}, but the pool cannot read its result (${cause?.message}); ${next}`
  return Promise.resolve(new MpiError('ERR_RANK_FAILED', text, { operation: source.task, cause }))
}

/** Milliseconds after which the results of a map are sent, though its piece is not done. */
export const REPLY_TIME = 10

/**
 * Calls `check` when the replies for all tasks that have ended by now were probably read. They may have arrived while this process was
 * busy, and those of other hosts take several turns of the event loop.
 */
export function afterReplies(check: () => void): void {
  setTimeout(() => setImmediate(check), REPLY_TIME)
}
