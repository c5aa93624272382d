/**
 * The identity of a communicator. It has a group, which numbers its processes, and a context: a number in its messages, by which
 * they are told from those of other communicators. The messages of its collectives have the next number.
 */
import type { Algorithms } from '../collectives/select.ts'
import { MpiError } from '../errors.ts'
import type { Endpoint } from '../p2p/endpoint.ts'
import { callFacts, type Scope } from '../p2p/operation.ts'
import { PROC_NULL } from '../wire/types.ts'
import type { Communicator } from './communicator.ts'

/** An ordered set of processes: the numbering of a communicator. */
export class Group {
  /** World ranks in the order of this group's ranks. */
  readonly processes: readonly number[]
  readonly #ranks: ReadonlyMap<number, number> | undefined

  constructor(processes: readonly number[]) {
    this.processes = processes
    const isIdentity = processes.every((process, rank) => process === rank)
    this.#ranks = isIdentity ? undefined : new Map(processes.map((process, rank) => [process, rank]))
  }

  get size(): number {
    return this.processes.length
  }

  processOf(rank: number): number {
    return this.#ranks === undefined ? rank : (this.processes[rank] ?? PROC_NULL)
  }

  /** This group's rank of a process, `PROC_NULL` if it does not belong. */
  rankOf(process: number): number {
    if (this.#ranks === undefined) return process < this.processes.length ? process : PROC_NULL
    return this.#ranks.get(process) ?? PROC_NULL
  }
}

/** The contexts of `world` and `self`. */
export const WORLD = 0
export const SELF = 2
/** The contexts below this one are those of `world` and `self`. */
export const PERMANENT = 4

export class Context extends Group implements Scope {
  readonly process: Process
  /** The number of point-to-point messages; the next one is the collectives'. */
  readonly id: number
  readonly name: string
  #isFreed = false
  #endpoint: Endpoint | undefined = undefined

  constructor(process: Process, group: Group, id: number, name: string) {
    super(group.processes)
    this.process = process
    this.id = id
    this.name = name
    process.name(id, name)
  }

  /** A number for the host of each member, where that is known. */
  get hosts(): readonly number[] | undefined {
    const { hosts } = this.process
    return hosts && this.processes.map((process) => hosts[process] ?? -1)
  }

  get rank(): number {
    return this.rankOf(this.process.rank)
  }

  get isFreed(): boolean {
    return this.#isFreed
  }

  /** The endpoint, unless the communicator was freed. */
  endpoint(): Endpoint {
    const endpoint = this.#endpoint
    return endpoint?.isInUse === true ? endpoint : this.#begin()
  }

  #begin(): Endpoint {
    if (this.#isFreed)
      throw new MpiError('ERR_FREED', `${this.name} was freed: no operation can be started on it`, {
        rank: this.rank,
        communicator: this.name,
      })
    this.#endpoint = this.process.endpoint()
    this.process.registry?.used.add(this)
    return this.#endpoint
  }

  /** Takes this context out of `used` of the Registry, until its next operation. */
  forgetUse(): void {
    this.#endpoint = undefined
    this.process.registry?.used.delete(this)
  }

  /** Ends the operations that wait. No other can be started. */
  free(): void {
    if (this.#isFreed) return
    const endpoint = this.endpoint()
    this.#isFreed = true
    this.#endpoint = undefined
    endpoint.inbox.forget(this.id, this)
    endpoint.inbox.forget(this.id + 1, this)
    endpoint.disagreement.forget(this.id + 1)
    this.process.forget(this.id)
  }

  /** How an operation ends whose signal was aborted before the call. */
  aborted(operation: string, signal: AbortSignal): MpiError {
    const error = new MpiError('ERR_ABORTED', `${operation}: its signal was aborted before the call`, {
      ...callFacts(operation, this),
      cause: signal.reason,
    })
    error.name = 'AbortError'
    return error
  }
}

/** The communicators of a rank of a session. After a failed call, the session renews those that the call has used. */
export interface Registry {
  /** Those that the program has not freed, by their contexts. */
  readonly communicators: Map<number, WeakRef<Communicator>>
  readonly used: Set<Context>
}

/** The process, as its communicators see it. */
export interface Process {
  readonly rank: number
  endpoint(): Endpoint
  readonly contexts: ContextIds
  readonly registry?: Registry | undefined
  /** A number for the host of each process, where that is known. Asked after `endpoint`. */
  readonly hosts?: readonly number[] | undefined
  /** The algorithms that the user forces. Asked after `endpoint`, too. */
  readonly algorithms: Algorithms | undefined
  /** Tells what the context of a communicator is called, for reports. */
  name(context: number, name: string): void
  forget(context: number): void
  abort(code: number): never
}

const LIMIT = 2 ** 32

/**
 * Chooses contexts for new communicators. Rank 0 of the communicator from which a new one is made chooses.
 *
 * Process p of P owns every P-th pair of numbers, beginning with the p-th. So no two processes ever choose the same number,
 * however many communicators are made at the same time. All groups that one `split` makes share a number, because no process is in
 * two of them. Numbers are not used again.
 */
export class ContextIds {
  #next: number
  readonly #step: number

  /** Of the process with this world rank, among `size`. */
  constructor(rank: number, size: number) {
    this.#next = PERMANENT + 2 * rank
    this.#step = 2 * size
  }

  /** A number that no process has ever chosen, nor will. */
  choose(): number {
    if (this.#next + 1 >= LIMIT)
      throw new RangeError(
        `all ${Math.floor(LIMIT / this.#step)} context numbers that this rank may choose for communicators are used; next: keep communicators instead of making new ones, or start a new job or session`,
      )
    const own = this.#next
    this.#next += this.#step
    return own
  }
}
