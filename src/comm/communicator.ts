/** The interface of communicators: every operation, its arguments and its errors. */
import type { AlltoallCut } from '../collectives/alltoall.ts'
import type { LogicalOp, Op } from '../collectives/op.ts'
import type { Message, Options, Status } from '../p2p/receive.ts'
import type { TypedArray } from '../wire/types.ts'
import type { Part } from './packing.ts'

export interface CollectiveOptions {
  /** Aborting it rejects this rank's call with `ERR_ABORTED`. Later collectives of the communicator reject, too. */
  signal?: AbortSignal | undefined
  /** Milliseconds until this rank's call rejects with `ERR_TIMEOUT`. Later collectives reject with `ERR_ABORTED`. @default none */
  timeout?: number | undefined
}

export interface SendOptions extends Options {
  /** Resolve only when the message has been matched by a receive. @default false */
  synchronous?: boolean | undefined
}

export interface SendReceiveOptions extends Omit<Options, 'tag'> {
  sendTag?: number | undefined
  receiveTag?: number | undefined
}

export interface RowOptions extends CollectiveOptions {
  /** Elements of a row of a matrix: blocks consist of whole rows. @default 1 */
  width?: number | undefined
}

export interface CountsOptions extends RowOptions {
  /** Elements of each rank's block. @default balanced: the first blocks have one row more, see `balancedCounts` */
  counts?: readonly number[] | undefined
}

export interface PlacedOptions extends CountsOptions {
  /** The first element of each rank's block, if there are `counts`. @default one block after the other */
  displacements?: readonly number[] | undefined
}

export interface AlltoallOptions extends CollectiveOptions, AlltoallCut {}

export interface CartesianOptions {
  /** Whether the last rank of a dimension has the first one as its neighbour; one for all dimensions, or one for each. @default false */
  periodic?: boolean | readonly boolean[] | undefined
}

/**
 * A group of ranks that exchange messages, apart from all other communicators.
 *
 * Every operation starts when it is called, whether its promise is awaited or not. Wrong arguments throw a `RangeError` or
 * `TypeError` at once. So does a communicator that was freed, with `ERR_FREED`. An operation that waits can reject with
 *
 * - `ERR_TIMEOUT` or `ERR_ABORTED`, because of its own options,
 * - `ERR_RANK_EXITED` or `ERR_RANK_FAILED`, because the rank that it waits for has ended,
 * - `ERR_FREED`, because the communicator was freed meanwhile.
 */
export interface Communicator extends AsyncDisposable {
  /** This process's rank, 0 … size−1. */
  readonly rank: number
  readonly size: number
  /** For messages: `world`, `world.split(1)`. */
  readonly name: string

  /**
   * Sends any value. Resolves once the value is out of the caller's hands: taken by the receiver, queued there within
   * its credit, or buffered here within the budget; with `synchronous`, when a receive has matched it. An object is
   * taken as it is at the call; a typed array may be changed again once the promise has resolved.
   *
   * @example await world.send(new Float64Array([1, 2, 3]), 1, { tag: 7 })
   */
  send(value: unknown, destination: number, options?: SendOptions): Promise<void>

  /**
   * Receives the value of the earliest message that matches; from `PROC_NULL`, undefined at once.
   *
   * @example const sum = await world.receive<number>(0)
   */
  receive<T = unknown>(source?: number, options?: Options): Promise<T>

  /** The same with source, tag, type and size of the message. */
  receiveMessage<T = unknown>(source?: number, options?: Options): Promise<Message<T>>

  /**
   * Receives a typed array into the front of `target`. Rejects with `ERR_TRUNCATE` when the message is longer (it is
   * consumed, the target is full) and with `ERR_MISMATCH` when its type is another.
   */
  receiveInto(target: TypedArray | Part, source?: number, options?: Options): Promise<Status>

  /** Sends to one rank and receives from another at the same time; resolves with the value when both are done. */
  sendReceive<T = unknown>(
    value: unknown,
    destination: number,
    source?: number,
    options?: SendReceiveOptions,
  ): Promise<T>

  /**
   * Sends to one rank and receives from another into `target`, at the same time. `value` may be `target`, or share memory with
   * it: then a copy is sent.
   *
   * @example await world.sendReceiveInto(column, column, right, left)
   */
  sendReceiveInto(
    target: TypedArray | Part,
    value: unknown,
    destination: number,
    source?: number,
    options?: SendReceiveOptions,
  ): Promise<Status>

  /**
   * Takes the earliest message that matches if one is here, else returns undefined. Never waits.
   *
   * @example best = world.tryReceive<number>(ANY_SOURCE, { tag: BOUND })?.value ?? best
   */
  tryReceive<T = unknown>(source?: number, options?: { tag?: number }): Message<T> | undefined

  /** Waits for a message that matches and leaves it where it is. */
  probe(source?: number, options?: Options): Promise<Status>

  /** Tells, without waiting, of a message that is here. */
  iprobe(source?: number, options?: { tag?: number }): Status | undefined

  /**
   * The messages that match, one after the other; ends when every rank that could send one has ended, when this
   * rank frees the communicator or finalizes, and from `PROC_NULL` at once. Leaving the loop loses nothing: a message is taken when the loop asks for it.
   * Throws `ERR_RANK_FAILED` if all ranks that could send have died, or if the last one dies while the loop waits.
   *
   * @example for await (const { value, source } of world.messages<Task>()) …
   */
  messages<T = unknown>(source?: number, options?: Options): AsyncIterableIterator<Message<T>>

  /** Resolves when every rank has called it. */
  barrier(options?: CollectiveOptions): Promise<void>

  /** Resolves with the root's value on every rank. */
  broadcast<T>(value: T | undefined, root?: number, options?: CollectiveOptions): Promise<T>

  /** Resolves with this rank's element of the root's `values`; of a typed array with this rank's block. */
  scatter<A extends TypedArray>(
    values: A | Part<A> | readonly Part<A>[] | undefined,
    root?: number,
    options?: CountsOptions,
  ): Promise<A>
  scatter<T>(values: readonly T[] | undefined, root?: number, options?: CollectiveOptions): Promise<T>

  /** Collects the values of all ranks, in rank order, at the root; undefined elsewhere. */
  gather<T>(value: T, root?: number, options?: RowOptions): Promise<T[] | undefined>

  /** Collects the values of all ranks, in rank order, at every rank. */
  allgather<T>(value: T, options?: RowOptions): Promise<T[]>

  /** Sends `values[i]` to rank i. Resolves with the values that the ranks sent to this one, in rank order. */
  alltoall<T>(values: readonly T[], options?: CollectiveOptions): Promise<T[]>

  /**
   * Combines the values of all ranks with `op`, in rank order, at the root; undefined elsewhere. Typed arrays are combined
   * element by element. Rejects with `ERR_MISMATCH` if ranks disagree on operator, type or length. Of numbers, `Op.land`, `lor`
   * and `lxor` make true or false.
   *
   * @example const total = await world.reduce(count, Op.sum)
   */
  reduce(
    value: number | bigint,
    op: LogicalOp,
    root?: number,
    options?: CollectiveOptions,
  ): Promise<boolean | undefined>
  reduce<T>(value: T, op: Op<T>, root?: number, options?: CollectiveOptions): Promise<T | undefined>

  /** The same with the result on every rank: the same bits everywhere, and in every run. */
  allreduce(value: number | bigint, op: LogicalOp, options?: CollectiveOptions): Promise<boolean>
  allreduce<T>(value: T, op: Op<T>, options?: CollectiveOptions): Promise<T>

  /** Combines typed arrays. Resolves with this rank's block of the result. */
  reduceScatter<A extends TypedArray>(value: A, op: Op<A>, options?: CountsOptions): Promise<A>

  /** Combines the values of ranks 0 to this one. */
  scan(value: number | bigint, op: LogicalOp, options?: CollectiveOptions): Promise<boolean>
  scan<T>(value: T, op: Op<T>, options?: CollectiveOptions): Promise<T>

  /** Combines the values of the ranks before this one; undefined on rank 0. */
  exclusiveScan(value: number | bigint, op: LogicalOp, options?: CollectiveOptions): Promise<boolean | undefined>
  exclusiveScan<T>(value: T, op: Op<T>, options?: CollectiveOptions): Promise<T | undefined>

  /**
   * Fills `target` with the root's. All calls whose names end with `Into` work in memory that the caller owns, and change nothing
   * outside the blocks. A rank that only sends in such a call may return before the others have received, or wait for them.
   */
  broadcastInto(target: TypedArray | Part, root?: number, options?: CollectiveOptions): Promise<void>
  /** Combines the targets of all ranks into the root's. The others are unchanged. */
  reduceInto<A extends TypedArray>(
    target: A | Part<A>,
    op: Op<A>,
    root?: number,
    options?: CollectiveOptions,
  ): Promise<void>
  /** Combines the targets of all ranks into each of them. */
  allreduceInto<A extends TypedArray>(target: A | Part<A>, op: Op<A>, options?: CollectiveOptions): Promise<void>
  /** Collects the arrays of all ranks, in rank order, in the root's target. An array that does not fit its block rejects with `ERR_MISMATCH`. */
  gatherInto(
    target: TypedArray | Part | undefined,
    value: TypedArray | Part,
    root?: number,
    options?: PlacedOptions,
  ): Promise<void>
  /** Fills `target` with this rank's block of the root's `values`. Rejects with `ERR_MISMATCH` if the block has another length. */
  scatterInto(
    target: TypedArray | Part,
    values: TypedArray | Part | undefined,
    root?: number,
    options?: PlacedOptions,
  ): Promise<void>
  /** Collects the arrays of all ranks, in rank order, in every target. */
  allgatherInto(target: TypedArray | Part, value: TypedArray | Part, options?: PlacedOptions): Promise<void>
  /** Sends block i of `values` to rank i, and collects the blocks that the ranks sent to this one, in rank order. */
  alltoallInto(target: TypedArray | Part, values: TypedArray | Part, options?: AlltoallOptions): Promise<void>

  /** A communicator of the same ranks. All ranks call it, as they do all calls that make communicators. */
  duplicate(): Promise<Communicator>

  /** The ranks with this rank's colour, ordered by key, then by rank; undefined without a colour. */
  split(color: number | undefined, key?: number): Promise<Communicator | undefined>

  /** The ranks of this rank's host. */
  splitByHost(): Promise<Communicator>

  /** These ranks in this order; undefined on all others, which do not wait. */
  subset(ranks: readonly number[]): Promise<Communicator | undefined>

  /**
   * A grid of ranks, row by row; undefined on ranks that do not belong to it. In place of 0, it chooses a length, so that all
   * ranks belong to the grid and the chosen lengths are as equal as possible. The type tells that if the 0 is written in the call.
   *
   * @example const grid = await world.cartesian([0, 0], { periodic: true })
   */
  cartesian<const D extends readonly number[]>(dimensions: D, options?: CartesianOptions): Promise<GridOf<D>>

  /** Ends this communicator on this rank. Operations that wait reject with `ERR_FREED`. `world` and `self` cannot be freed. */
  free(): Promise<void>

  /** Ends the whole job with exit code `code`. @default 1 */
  abort(code?: number): never
}

/** The result of `cartesian` for these dimensions. */
export type GridOf<D extends readonly number[]> = D extends readonly [
  infer First,
  ...infer Rest extends readonly number[],
]
  ? [First] extends [0]
    ? CartesianCommunicator
    : GridOf<Rest>
  : CartesianCommunicator | undefined

export interface CartesianCommunicator extends Communicator {
  readonly dimensions: readonly number[]
  readonly periodic: readonly boolean[]
  /** This rank's. */
  readonly coordinates: readonly number[]
  /** Rank at these coordinates; `PROC_NULL` outside a non-periodic edge. */
  rankAt(coordinates: readonly number[]): number
  coordinatesOf(rank: number): readonly number[]
  /** Peers of a shift along a dimension, for `sendReceive`. @default displacement 1 */
  shift(dimension: number, displacement?: number): { source: number; destination: number }

  /**
   * Sends a value to each neighbour and receives one from each, all at the same time. Both lists have two elements for each
   * dimension: that of the lower neighbour, then that of the upper one. Beyond an edge nothing is sent, and the result is
   * undefined. All ranks of the grid call it.
   *
   * @example const [above, below] = await grid.exchange([firstRow, lastRow])
   */
  exchange<A extends TypedArray>(
    values: readonly (A | Part<A>)[],
    options?: CollectiveOptions,
  ): Promise<(A | undefined)[]>
  exchange<T>(values: readonly T[], options?: CollectiveOptions): Promise<(T | undefined)[]>

  /**
   * The same into memory that the caller owns, which must have the length of what comes. Beyond an edge it is unchanged. Where
   * nothing is to be sent, both the value and the neighbour's target are undefined. A value may share memory with a target.
   */
  exchangeInto(
    targets: readonly (TypedArray | Part | undefined)[],
    values: readonly (TypedArray | Part | undefined)[],
    options?: CollectiveOptions,
  ): Promise<void>

  /**
   * The grid of some dimensions, in the given order: the ranks whose other coordinates are this rank's. All ranks of the grid
   * call it, with the same dimensions.
   *
   * @example const row = await grid.subgrid([1]) // of a grid with two dimensions
   */
  subgrid(dimensions: readonly number[]): Promise<CartesianCommunicator>
}
