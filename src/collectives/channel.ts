/**
 * A collective algorithm sees its call as a `Channel`: the ranks of one communicator, and messages between them that belong to this call
 * alone. If the ranks share memory, the channel also has a `Board`, on which each rank publishes pieces of data that the others read.
 *
 * Messages from one rank to another arrive in the order of the calls of `send`. A send does not wait for its receiver, so
 * `await channel.send(...)` before `receive` cannot deadlock.
 */
import { isMismatchError } from '../errors.ts'
import { Prepared, type Codec } from '../wire/codec.ts'
import type { TypedArray } from '../wire/types.ts'
import type { Board } from './board.ts'
import type { Scratch } from './scratch.ts'
import { prefersShared, type Algorithms } from './select.ts'

/** A send that has left. Nobody needs to wait for it. */
export const SENT: Promise<void> = Promise.resolve()

export interface Channel {
  readonly rank: number
  readonly size: number
  /** True if the ranks are on several hosts. */
  readonly spansHosts?: boolean
  readonly scratch: Scratch
  /** Turns values into bytes and back, as `send` and `receive` do. Refuses what `send` refuses. */
  readonly codec: Codec
  /** Undefined if this call goes by messages. An algorithm asks `boardFor`. */
  readonly board?: Board | undefined
  readonly algorithms?: Algorithms | undefined
  /** Set by a call over the board. Once that is over, the next call like it may use this channel. */
  isOnBoard?: boolean
  /** Set by short calls over the board: does the same with the array of the next call like it, without checks. */
  again?: ((array: TypedArray) => Promise<void>) | undefined
  /** Set by a call that begins all its messages at once. The next one like it may use this channel before that one is over. */
  mayOverlap?: boolean
  /**
   * Sends any value. A typed array, also a `subarray`, travels as its bytes, and may be changed when the promise resolves. The
   * promise is `SENT` if that is so at once.
   *
   * @param mayChange asked of an array that has to wait. If it returns true, a copy waits instead.
   */
  send(value: unknown, destination: number, mayChange?: (body: ArrayBufferView) => boolean): Promise<void>
  /** The next value from `source`, in memory of its own. */
  receive(source: number): Promise<unknown>
  /** Fills `target` with the next typed array from `source`. Rejects with `ERR_MISMATCH` if type or length differ. */
  receiveInto(target: TypedArray, source: number): Promise<void>
}

/**
 * The board, if there is one and this call is to use it.
 *
 * @param bytes the length of the whole array, or `UNKNOWN`. It matters only for broadcast, allgather and alltoall.
 */
export function boardFor(
  { board, algorithms, size }: Channel,
  collective: Parameters<typeof prefersShared>[0],
  bytes = 0,
): Board | undefined {
  return board !== undefined && prefersShared(collective, algorithms, size, bytes) ? board : undefined
}

/** Copies the caller's value as it is now into memory of its own: text and numbers as they are, all else as a copy. */
export function copyValue<T>(channel: Channel, value: T): T {
  switch (typeof value) {
    case 'number':
    case 'string':
    case 'boolean':
    case 'bigint':
    case 'undefined':
      return value
    default:
      return value === null ? value : channel.codec.copy(value)
  }
}

/** The caller's value as it is now, to be sent. One that takes long to encode is encoded only here. Any other is copied. */
export function prepareOrCopy(channel: Channel, value: unknown): unknown {
  const isSent = typeof value === 'object' && value !== null && channel.size > 1
  return isSent ? channel.codec.prepareOrCopy(value) : copyValue(channel, value)
}

/** Makes a value for this rank of what `prepareOrCopy` has returned. */
export function unprepared({ codec }: Channel, sendable: unknown): unknown {
  return sendable instanceof Prepared ? codec.copy(sendable) : sendable
}

/** Returns what to send to each other rank in place of its value. Throws if one is refused, so that none is sent. */
export function prepareForOthers({ rank, codec }: Channel, values: readonly unknown[]): unknown[] {
  return values.map((value, index) => (index === rank ? value : codec.prepare(value)))
}

/** Sends to one rank and receives from another at the same time. */
export function exchange(channel: Channel, value: unknown, destination: number, source: number): Promise<unknown> {
  const sent = channel.send(value, destination)
  return both(sent, channel.receive(source))
}

/** Resolves with what was received once what was sent may be changed, too. */
export function both<T>(sent: Promise<void>, received: Promise<T>): Promise<T> {
  return sent === SENT ? received : Promise.all([received, sent]).then(([result]) => result)
}

/**
 * Waits for the sends and receives of a call whose blocks arrive in their places. If a block does not fit, this rejects when all are over,
 * so that the caller's memory is neither read nor written afterwards.
 */
export function allFit(transfers: readonly Promise<unknown>[]): Promise<void> {
  return Promise.all(transfers).then(
    () => {},
    async () => {
      await Promise.all(transfers.map((transfer) => transfer.catch(unlessMismatch)))
      await Promise.all(transfers)
    },
  )
}

function unlessMismatch(error: unknown): void {
  if (!isMismatchError(error)) throw error
}
