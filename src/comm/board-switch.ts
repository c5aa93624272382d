/**
 * Decides from which collective on the ranks use their board instead of messages. That is the same call on all ranks and in every run.
 *
 * At a fixed call, each rank opens the board, or fails to, and then all meet: this call is over only when all ranks have called it. So
 * at the next call they know whether each rank can use the board. If a program begins that call earlier, the first rank that does
 * decides for all (see `adopts` in `board.ts`). If the ranks stay with messages, they try again after twice as many calls.
 */
import { barrierDissemination, NOTHING } from '../collectives/barrier.ts'
import type { Channel } from '../collectives/channel.ts'
import { dissemination } from '../collectives/patterns.ts'
import type { Operation } from '../collectives/signature.ts'
import { isMpiError } from '../errors.ts'
import type { BoardCollectives } from '../p2p/board-collectives.ts'
import type { Endpoint } from '../p2p/endpoint.ts'

/** The collectives that a board makes quicker. */
const WORTH_OPENING: ReadonlySet<Operation> = new Set([
  'barrier',
  'broadcastInto',
  'reduce',
  'reduceInto',
  'allreduce',
  'allreduceInto',
  'allgatherInto',
  'alltoallInto',
])
/**
 * The board is opened at this call. Opening takes 3 ms, in which a hundred calls go by messages. Besides, V8 must then compile the
 * code for the board, too, so programs with fewer calls are quicker without.
 */
export const OPENING_CALL = 100
/** A call for the program's own arrays counts so often, because the board saves more time there. */
const ARRAY_CALL = 5

export class BoardSwitch {
  /** Undefined while calls go by messages. */
  board: BoardCollectives | undefined = undefined
  readonly #endpoint: Endpoint
  /** Opened here, while the ranks have not decided. */
  #opened: BoardCollectives | undefined = undefined
  /** Calls for which a board is worth opening, each as often as it counts. This and the next two fields are alike on all ranks. */
  #worth = 0
  #openingCall = OPENING_CALL
  #attempts = 0

  constructor(endpoint: Endpoint) {
    this.#endpoint = endpoint
  }

  /** A collective begins, the first one after a meeting if `#opened` is set. */
  begun(context: number, call: number): void {
    if (this.#opened?.adopts(this.#attempts, context, call) === true) this.board = this.#opened
    this.#opened = undefined
  }

  /** A collective was called. Returns true if all ranks meet at this call. */
  called(operation: Operation): boolean {
    if (this.board !== undefined || !WORTH_OPENING.has(operation)) return false
    this.#worth += operation.endsWith('Into') ? ARRAY_CALL : 1
    if (this.#worth < this.#openingCall) return false
    this.#openingCall *= 2
    this.#attempts++
    this.#opened = this.#endpoint.assembly()
    return true
  }
}

interface MeetingChannel extends Channel {
  /** Another channel for the same call. Its `timeout` and `signal` do not apply there. */
  withoutLimits(): Channel
}

/** The result of a call, once all ranks have made it. If the call fails, it does so at once, but this rank still meets the others. */
export async function meet<T>(channel: MeetingChannel, result: Promise<T>): Promise<T> {
  const rounds = dissemination(channel.rank, channel.size).values()
  const meeting = (): Promise<unknown> => barrierDissemination(channel, rounds).catch((error: unknown) => error)
  const met = result.then(meeting, meeting)
  const value = await result
  const failure = await met
  const code = isMpiError(failure) ? failure.code : undefined
  // Without the ranks that have left, this call is over.
  if (code === 'ERR_DEADLOCK' || code === 'ERR_MISMATCH') throw failure
  // The call has its result, so its limit ends only the meeting. The others still wait for the rounds that this rank has not begun.
  if (code === 'ERR_TIMEOUT' || code === 'ERR_ABORTED')
    for (const { destination } of rounds) void channel.withoutLimits().send(NOTHING, destination)
  return value
}
