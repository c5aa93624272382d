/**
 * The workers that take calls from a `CallQueue` themselves. The dealer gives such a worker no call but a permit to take one. A permit
 * reserves a place, so a worker never gets a map for a place that it has just filled. When a call is done and further ones wait, the worker
 * keeps the place as its next permit. If it finds no call, it gives the permit back.
 */
import type { CallQueue } from './call-queue.ts'
import type { Work, Worker, WorkerState } from './work.ts'

export class Takers {
  readonly queue: CallQueue
  /** By their ranks. */
  readonly #states = new Map<number, WorkerState>()
  readonly #onTaken: (work: Work, rank: number) => void

  /** @param onLost gets a call that a rank has taken in the moment in which it was removed */
  constructor(queue: CallQueue, onLost: (work: Work, rank: number) => void) {
    this.queue = queue
    this.#onTaken = (work, rank) => {
      const state = this.#states.get(rank)
      if (state === undefined) return onLost(work, rank)
      state.hear()
      state.permits--
      state.begin(work)
    }
  }

  /** Does nothing for a worker that is no taker. Nor do the other methods. */
  add(state: WorkerState): void {
    const { taker } = state.worker
    if (taker === undefined) return
    this.#states.set(taker, state)
    this.queue.admit(taker)
  }

  /** The worker takes no further call. Returns false if it may still get one, of which it will tell. */
  exclude({ taker }: Worker): boolean {
    const isExcluded = taker === undefined || this.queue.exclude(taker)
    this.sweep()
    return isExcluded
  }

  /** The worker has died. Afterwards its works are all that it had begun. */
  remove(worker: Worker): void {
    if (worker.taker === undefined) return
    this.exclude(worker)
    this.queue.forget(worker.taker)
    this.#states.delete(worker.taker)
  }

  /** Moves the calls that were taken from the queue to the works of their workers. */
  sweep(): void {
    this.queue.sweep(this.#onTaken)
  }

  /** Counts the permits that workers have returned. The dealer does so after it has added calls, and before it gives permits. */
  collect(): void {
    for (const [rank, state] of this.#states) state.permits -= this.queue.takeReturned(rank)
  }

  /** Afterwards the call has a worker, or will never have one. */
  withdraw(call: Work): void {
    this.queue.remove(call)
    this.sweep()
  }

  /** The next call, for a worker that is no taker. See `CallQueue.shift`. */
  shift(onUnreadable: (work: Work, error: unknown) => void): Work | undefined {
    const call = this.queue.shift(onUnreadable)
    this.sweep()
    return call
  }

  /** More calls wait than workers are about to take. Each is sure to take only one, because that one may compute. */
  get needWorker(): boolean {
    let uncovered = this.queue.size
    if (uncovered === 0) return false
    for (const { permits, starting, isLate } of this.#states.values())
      if (permits > 0 && starting.size === 0 && !isLate) uncovered--
    return uncovered > 0
  }

  /** Gives a worker that is ready its share of the waiting calls. Half of its free places are left, which maps may need. */
  permitShare(state: WorkerState): void {
    const share = Math.min(this.queue.size / this.#states.size, state.room / 2)
    this.#permit(state, Math.max(1, Math.floor(share)))
  }

  #permit(state: WorkerState, count: number): void {
    this.forgetVacancy(state)
    state.permits += count
    state.worker.permit?.(count)
  }

  /** The worker gets a work or a permit, perhaps for the place that it has left last. */
  forgetVacancy({ worker: { taker } }: WorkerState): void {
    if (taker !== undefined) this.queue.forgetVacancy(taker)
  }

  /**
   * Gives permits for the waiting calls that have none, so that workers need not ask for each.
   * @param isAllowed false: workers shall become ready, and keep no places
   * @param isGrowing the program may be making further calls. One message for all of them is cheaper than one for each
   * @returns true if permits were held back for that reason
   */
  spread(isAllowed: boolean, isGrowing: boolean): boolean {
    const { queue } = this
    let surplus = isAllowed ? queue.size : 0
    let free = 0
    for (const state of this.#states.values()) {
      if (!state.isLate) surplus -= Math.max(0, state.permits)
      // A worker with one place needs a message for each permit anyway.
      if (state.worker.places > 1) free += state.unreserved
    }
    const isHeldBack = isGrowing && surplus > 0 && surplus < free
    while (surplus > 0 && !isHeldBack) {
      const state = this.#leastLoaded() ?? this.#withVacancy()
      if (state === undefined) break
      const count = Math.min(Math.max(1, state.unreserved), Math.ceil(surplus / this.#states.size))
      this.#permit(state, count)
      surplus -= count
    }
    queue.hasSurplus = surplus > 0
    return isHeldBack
  }

  #leastLoaded(): WorkerState | undefined {
    let best: WorkerState | undefined
    for (const state of this.#states.values()) {
      if (state.unreserved === 0) continue
      if (best === undefined || state.load < best.load) best = state
    }
    return best
  }

  /** A worker that has a free place, of which a message will tell. */
  #withVacancy(): WorkerState | undefined {
    // This comes first, so that a worker that leaves its place after the search goes on by itself.
    this.queue.hasSurplus = true
    for (const [rank, state] of this.#states) if (state.takesPermits && this.queue.takeVacancy(rank)) return state
    return undefined
  }
}
