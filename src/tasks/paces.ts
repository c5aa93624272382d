/**
 * How many items of a map travel to a worker together, as a piece.
 *
 * A worker waits between two pieces, so a piece should be long. But other workers cannot help with it, so it should be short. It takes some
 * milliseconds, judged by the latest items of its task, and less towards the end, so that all workers finish together. If its
 * items turn out to be much slower, the worker leaves the rest, and the dealer deals that out again.
 */
import type { Reply, Source, Work, Worker } from './work.ts'

/** Milliseconds for a piece, and for the pieces towards the end. */
const [PIECE_TIME, LEAST_TIME] = [4, 0.25]
/** On another host, a piece takes so many round trips if that is longer, but at most so many milliseconds. */
const [ROUND_TRIPS, LONGEST_TIME] = [10, 250]
/** A piece has at most so many times the items of an earlier one, which may have been quick ones. */
const GROWTH = 8
const MOST_ITEMS = 65_536
/** A piece is too long if its rest seems to take so many times the time of a whole one. */
const TOO_LONG = 2

export class Paces {
  /** Milliseconds for one item of each task. */
  readonly #paces = new Map<string, number>()
  /** Milliseconds, of workers on other hosts. It is the shortest one so far, because others include large values or a busy program. */
  readonly #roundTrips = new WeakMap<Worker, number>()
  /** When works have gone to such a worker, until their first reply. */
  readonly #sentAt = new WeakMap<Work, number>()

  /** Milliseconds for one item. Infinity if none has ended yet. */
  of(task: string): number {
    return this.#paces.get(task) ?? Infinity
  }

  sent(worker: Worker, work: Work): void {
    if (worker.isFar === true) this.#sentAt.set(work, performance.now())
  }

  /** The estimate of a task's time rises at once, and falls slowly. */
  replied(worker: Worker, work: Work, { results, time }: Reply): void {
    const { task } = work.source
    const pace = time / results.length
    if (results.length > 0) this.#paces.set(task, Math.max(pace, (pace + (this.#paces.get(task) ?? pace)) / 2))
    const sentAt = worker.isFar === true ? this.#sentAt.get(work) : undefined
    if (sentAt === undefined) return
    this.#sentAt.delete(work)
    const roundTrip = performance.now() - sentAt - time
    this.#roundTrips.set(worker, Math.min(roundTrip, this.#roundTrips.get(worker) ?? Infinity))
  }

  /** The items of the next piece. @param share the worker's part of the remaining items */
  countFor(worker: Worker, { task, size }: Source, share: number): number {
    const pace = this.of(task)
    const near = Math.min(Math.max(share, LEAST_TIME / pace), PIECE_TIME / pace)
    // With its whole share in a long piece, a worker could finish long after the others.
    const far = Math.min(share / 2, this.#timeFor(worker) / pace)
    return Math.max(1, Math.floor(Math.min(Math.max(near, far), GROWTH * size, MOST_ITEMS)))
  }

  /** See `Piece`. A work stays whole if the user has chosen its size, if it cannot be sent again, or after a death. */
  longestRestFor(worker: Worker, { source, isUncopied, deaths }: Work): number {
    const staysWhole = source.options.chunkSize !== undefined || isUncopied || deaths > 0
    return staysWhole ? Infinity : TOO_LONG * this.#timeFor(worker)
  }

  #timeFor(worker: Worker): number {
    return Math.max(PIECE_TIME, Math.min(ROUND_TRIPS * (this.#roundTrips.get(worker) ?? 0), LONGEST_TIME))
  }
}
