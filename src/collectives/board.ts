/**
 * The board, as the collectives see it: memory that all ranks of one host share. Each rank publishes pieces of data there, and the
 * others read the pieces of each rank in order.
 *
 * `run` runs a collective there. Methods that may have to wait return a promise, or undefined if there is nothing to wait for.
 */
import { isDepartureError } from '../errors.ts'
import { isPromise } from '../globals.ts'
import type { VectorMemory } from '../vector-memory.ts'
import { byteLengthOf, type TypedArray } from '../wire/types.ts'
import { piecesOf } from './blocks.ts'

export interface Board {
  /** The most that is published at once, in bytes. */
  readonly pieceBytes: number
  /** Begins the channel's call. Resolves when the calls before it are over. Everything until `end` belongs to this call. */
  begin(channel: object): Promise<void> | undefined
  /** Ends a call that has read everything meant for this rank. */
  end(): void
  readonly isIdle: boolean
  /** Ends the channel's call with an error. The promise rejects with it. */
  fail(channel: object, error: unknown): Promise<never>
  /**
   * Publishes a piece as it is now, for all ranks or for one reader; undefined says only that this rank is here. Resolves when
   * there was room for the piece.
   */
  publish(piece: TypedArray | undefined, reader?: number): Promise<void> | undefined
  /** Memory for a piece that is being prepared: an array like this one, of at most `pieceBytes`, until the next draft. */
  draft<A extends TypedArray>(like: A): A
  /** The memory in which all pieces lie; undefined if vector instructions cannot run on them. */
  readonly vectors: VectorMemory | undefined
  /** Resolves when the next piece of a rank is there. */
  record(rank: number): Promise<unknown> | undefined
  /** Resolves when the next piece of each other rank is there. */
  records(): Promise<void> | undefined
  /** Publishes a piece, or that this rank is here, and resolves when the next piece of each other rank is there. */
  exchange(piece: TypedArray | undefined): Promise<void> | undefined
  /**
   * The next piece of a rank, or the latest piece of this one, where it lies, until it is taken. `view` and `read` throw `ERR_PROTOCOL`
   * if the piece has another length than `like` or `target`.
   */
  view<A extends TypedArray>(rank: number, like: A): A
  /** Copies the next piece of a rank. */
  read(rank: number, target: TypedArray): void
  /** Marks the next piece of a rank as read. */
  take(rank: number): void
  /** Marks the next piece of each other rank as read. */
  takeAll(): void
  /** Tells the other ranks at once which pieces this one has read. Otherwise they learn it when this rank next polls. */
  giveBack(): void
  /** The error of a rank that has left and will never read what was published here: of `reader`, or of any rank. */
  absence(reader?: number): Error | undefined
}

const OVER: Promise<unknown> = Promise.resolve()

type Step<C, A extends readonly unknown[], T> = (channel: C, board: Board, ...rest: A) => T

/**
 * Runs a collective on the board: begins the call, runs `start`, waits for what it returns, runs `finish`, and ends the call. If
 * anything throws, the call fails. The result is that of `finish`.
 *
 * A small collective is over within a microsecond. If it waits for nothing, this makes no promise, which would take a tenth of that.
 *
 * @param start publishes data and returns the first thing to wait for, if there is one
 * @param finish reads what has come. It may be asynchronous.
 * @param rest further arguments of both
 */
export function runOnBoard<C extends { isOnBoard?: boolean }, A extends readonly unknown[], T>(
  channel: C,
  board: Board,
  start: Step<C, A, Promise<unknown> | undefined>,
  finish: Step<C, A, Promise<T> | T>,
  ...rest: A
): Promise<T> {
  channel.isOnBoard = true
  const turn = board.begin(channel)
  if (turn !== undefined) return runLater(turn, channel, board, start, finish, rest)
  let result: Promise<T> | T
  try {
    const there = start(channel, board, ...rest)
    if (there !== undefined) return runLater(there, channel, board, atOnce, finish, rest)
    result = finish(channel, board, ...rest)
  } catch (error) {
    return board.fail(channel, error)
  }
  const later = result
  if (isPromise(later)) return runLater<C, A, T>(later, channel, board, atOnce, () => later, rest)
  board.end()
  return result === undefined ? (OVER as Promise<T>) : Promise.resolve(result)
}

async function runLater<C extends object, A extends readonly unknown[], T>(
  there: Promise<unknown>,
  channel: C,
  board: Board,
  start: Step<C, A, Promise<unknown> | undefined>,
  finish: Step<C, A, Promise<T> | T>,
  rest: A,
): Promise<T> {
  let result: T
  try {
    await there
    await start(channel, board, ...rest)
    result = await finish(channel, board, ...rest)
  } catch (error) {
    // The channel may belong to the next call when the caller learns of this.
    return board.fail(channel, error)
  }
  board.end()
  return result
}

/** The `start` of a call that begins with more than one wait, all of which are in its `finish`. */
export const atOnce = (): undefined => undefined

/** Waits for another rank. Returns false if that has left, and adds the error to the losses. */
export async function comes(there: Promise<unknown> | undefined, losses: unknown[]): Promise<boolean> {
  try {
    await there
    return true
  } catch (error) {
    if (!isDepartureError(error)) throw error
    losses.push(error)
    return false
  }
}

/** A short array is passed on in pieces of this length, so that the readers copy one piece while its owner writes the next. */
const PASSED = 64 * 1024
/** From this length on, the pieces are as long as possible, because ranks that share a core change places at each piece. */
const LONG = 2 * 1024 * 1024

/** Cuts an array into the pieces in which it is passed on unchanged. */
export function passedPieces<A extends TypedArray>({ pieceBytes }: Board, array: A): A[] {
  return piecesOf(array, array.byteLength < LONG ? Math.min(PASSED, pieceBytes) : pieceBytes)
}

/** True if an array is no longer than one such piece. */
export function isPassedWhole({ pieceBytes }: Board, array: TypedArray): boolean {
  return byteLengthOf(array) <= Math.min(PASSED, pieceBytes)
}
