/**
 * The form in which a rank tells the launcher what it did, for `--stats`, `--trace` and `--watch`.
 *
 * A rank sends its calls in batches over its control channel. A call is ten numbers, so a batch is cheap to write and
 * to read. Quick calls of one kind that follow each other at once are one entry with a count.
 *
 * The numbers are, in this order (times are milliseconds of the host's monotonic clock):
 *
 *   operation      index in `OPERATIONS`
 *   place          index in the rank's list of places
 *   communicator   index in the rank's list of communicators
 *   peer           the other rank in that communicator; −1: none or any
 *   tag            −1: of an exchange on a grid
 *   bytes          of all calls together; 0: not known
 *   start          when the program had nothing more to do but wait for it
 *   end
 *   count          of the calls; 0: a message that has not come or was not received
 *   called         when it was called
 */

/** The operations that are recorded, by their number in a call. */
export const RECORDED = [
  'send',
  'receive',
  'probe',
  'acquire',
  'take',
  'barrier',
  'broadcast',
  'scatter',
  'gather',
  'allgather',
  'alltoall',
  'reduce',
  'allreduce',
  'reduceScatter',
  'scan',
  'exclusiveScan',
  'broadcastInto',
  'scatterInto',
  'gatherInto',
  'allgatherInto',
  'alltoallInto',
  'reduceInto',
  'allreduceInto',
  'exchange',
  'exchangeInto',
  'duplicate',
  'split',
  'splitByHost',
  'subset',
  'cartesian',
  'subgrid',
  // Functions that make a communicator for their steps.
  'counter',
  'lock',
  'queue',
  'sharedArray',
  'remoteArray',
  'lines',
  'rows',
  'writeArray',
  'resume',
] as const

export type RecordedOperation = (typeof RECORDED)[number]

/** Waits for a lock and for an item of a queue, by their causes. */
export const WAITS: Readonly<Partial<Record<RecordedOperation, string>>> = {
  acquire: 'another rank has the lock',
  take: 'the queue is empty',
}

/** Operations from this one on are collectives. */
export const FIRST_COLLECTIVE: number = RECORDED.indexOf('barrier')

export const FIELDS = 10

/** A span of the program's own: `performance.measure`, or `performance.mark` with a duration of 0. */
export interface Span {
  readonly name: string
  readonly start: number
  readonly duration: number
}

/** A communicator as one of its ranks knows it. */
export interface CommunicatorFacts {
  /** The same text on all its ranks, and another for every other communicator. */
  readonly id: string
  readonly rank: number
}

/** Everything that a rank has recorded since the last batch. */
export interface Batch {
  /** The calls, as the base64 text of their float64 numbers. */
  readonly calls: string
  /** New places in the program, as `ring.ts:12`. */
  readonly places: readonly string[]
  readonly communicators: readonly CommunicatorFacts[]
  readonly spans: readonly Span[]
  /** The latest call, if it has not ended yet, in the same form. Its end is now. */
  readonly pending: string
  readonly dropped: number
  readonly started: number
  readonly now: number
}

export function encodeCalls(numbers: Float64Array): string {
  return Buffer.from(numbers.buffer, numbers.byteOffset, numbers.byteLength).toString('base64')
}

export function decodeCalls(text: string): Float64Array {
  return new Float64Array(new Uint8Array(Buffer.from(text, 'base64')).buffer)
}
