/**
 * Reductions: folds of the values of all ranks, in the order of fold-order.ts.
 *
 * If an operator throws, its rank continues the algorithm and sends a `Failure` instead of its partial result. Otherwise the
 * other ranks would wait for it. At the end, the ranks tell each other whether they have a `Failure`. If one has, all reject.
 */
import { MpiError } from '../errors.ts'
import { unboxed } from '../unboxed.ts'
import { defineField } from '../wire/error-fields.ts'
import { checkArray, isTypedArray, type TypedArray } from '../wire/types.ts'
import { checkCut, checkOp, checkPartition, place } from './arguments.ts'
import { assign, copyOf, describeValue, sameType } from './array.ts'
import { blockOf, blocksOf, type Cut, type Partition } from './blocks.ts'
import { SENT, boardFor, both, exchange, copyValue, unprepared, prepareOrCopy, type Channel } from './channel.ts'
import { foldInOrder, handOverOf, scanRoundsOf, swapOf } from './fold-order.ts'
import type { Kernel } from './kernels.ts'
import { agreementOf, applyOp, describeOp, isBuiltIn, kernelFor, operandOf, type AnyOp, type Op } from './op.ts'
import { dissemination, swapWithAll } from './patterns.ts'
import {
  allreduceBlocks,
  allreduceLinearInto,
  allreducePair,
  isLong,
  reduceBinomialInto,
  reduceInPieces,
  reduceScatterLinear,
  scanInPieces,
} from './reduce-in-place.ts'
import { foldShared } from './reduce-on-board.ts'
import { sendToAll } from './scatter.ts'
import { UNKNOWN, select } from './select.ts'
import { vectorKernel } from './vectors.ts'

/** Folds the arrays of all ranks, each in place, in the order of fold-order.ts. `kernel` does the work of `op`. */
export type FoldInPlace = (channel: Channel, work: TypedArray, kernel: Kernel, op: Op<TypedArray>) => Promise<void>

/**
 * Every rank gets the fold of all values, with the same bits.
 *
 * @param byMessages folds arrays where there is no board. @default what `select` chooses
 */
export function allreduce<T>(channel: Channel, value: T, op: Op<T>, byMessages?: FoldInPlace): Promise<T> {
  return foldValue(channel, value, op, undefined, byMessages) as Promise<T>
}

/** The root gets it, and the others undefined. */
export function reduce<T>(channel: Channel, value: T, op: Op<T>, root: number): Promise<T | undefined> {
  return foldValue(channel, value, op, root)
}

/** `target` is operand and result. */
export function allreduceInto<A extends TypedArray>(
  channel: Channel,
  target: A,
  op: Op<A>,
  byMessages?: FoldInPlace,
): Promise<void> {
  return foldInto(channel, target, op, undefined, byMessages)
}

/** Only the root's `target` is written. */
export function reduceInto<A extends TypedArray>(channel: Channel, target: A, op: Op<A>, root: number): Promise<void> {
  return foldInto(channel, target, op, root)
}

function verbOf(root?: number): 'allreduce' | 'reduce' {
  return root === undefined ? 'allreduce' : 'reduce'
}

/** Without a root, all ranks get the result. */
function foldValue<T>(
  channel: Channel,
  value: T,
  op: Op<T>,
  root?: number,
  byMessages?: FoldInPlace,
): Promise<T | undefined> {
  checkOp(op)
  const operand = operandOf(op, value)
  // Where an operator has a kernel, all ranks have a number if one has.
  const array = typeof operand === 'number' ? Float64Array.of(operand) : operand
  const foldHere = isTypedArray(array) ? inPlace(channel, array, op, root, byMessages) : undefined
  if (foldHere === undefined) return foldByMessages(channel, operand, op, root)
  const getsResult = root === undefined || root === channel.rank
  // The caller may change its value after a call by messages, and `reduceInPieces` reads it later.
  const isCopied =
    array === operand && (getsResult || (isLong(array as TypedArray) && boardFor(channel, 'reduce') === undefined))
  const work = (isCopied ? copyOf(operand as TypedArray) : array) as TypedArray
  return foldHere(work).then(() =>
    getsResult ? ((array === operand ? work : unboxed(work[0] as number)) as T) : undefined,
  )
}

function foldInto<A extends TypedArray>(
  channel: Channel,
  target: A,
  op: Op<A>,
  root?: number,
  byMessages?: FoldInPlace,
): Promise<void> {
  checkArray('target', target)
  checkOp(op)
  const operand = operandOf(op, target)
  const getsResult = root === undefined || root === channel.rank
  const foldHere = inPlace(channel, target, op, root, byMessages)
  if (foldHere === undefined)
    return foldByMessages(channel, operand, op, root).then((result) => {
      if (getsResult) place(target, result, `${verbOf(root)}Into`)
    })
  if (getsResult && operand !== target) assign(target, operand)
  channel.again = foldHere
  return foldHere(target)
}

/** Folds arrays like this one in place; undefined if their results travel as new arrays. Operators with a kernel are all commutative. */
function inPlace(
  channel: Channel,
  array: TypedArray,
  op: AnyOp,
  root?: number,
  byMessages?: FoldInPlace,
): ((work: TypedArray) => Promise<void>) | undefined {
  const kernel = kernelFor(op, array)
  if (kernel === undefined) return undefined
  const board = boardFor(channel, verbOf(root))
  if (board !== undefined) return (work) => foldShared(channel, board, work, kernel, root)
  // A single number travels more quickly as a value.
  if (root !== undefined && array.length === 1) return undefined
  if (root !== undefined) {
    const toRoot = isLong(array) ? reduceInPieces : reduceBinomialInto
    return (work) => toRoot(channel, work, vectorKernel(kernel, work), root)
  }
  const foldHere = byMessages ?? foldFor(channel, array.byteLength)
  if (foldHere === undefined) return undefined
  const combine = vectorKernel(kernel, array)
  return (work) => foldHere(channel, work, combine, op as Op<TypedArray>)
}

function foldFor({ size, algorithms }: Channel, bytes: number): FoldInPlace | undefined {
  const algorithm = select('allreduce', { size, bytes }, algorithms)
  if (algorithm === 'blocks') return allreduceBlocks
  if (algorithm === 'linear') return allreduceLinearInto
  return size === 2 ? allreducePair : undefined
}

/** Throws at once if no message carries the value. */
function foldByMessages<T>(channel: Channel, value: T, op: Op<T>, root?: number): Promise<T | undefined> {
  // The caller may change the value after the call, and the operator may change its operands.
  const sendable = prepareOrCopy(channel, value)
  const isLeaf =
    root !== undefined && root !== channel.rank && handOverOf(channel.rank, channel.size, root).sources.length === 0
  const own = isLeaf ? sendable : unprepared(channel, sendable)
  const combine = combineBy(channel, op)
  const facts = { size: channel.size, bytes: knownBytes(value, op) }
  const folded =
    root !== undefined
      ? reduceBinomial(channel, own, combine, root)
      : select('allreduce', facts, channel.algorithms) === 'linear'
        ? allreduceLinear(channel, own, combine)
        : allreduceRecursiveDoubling(channel, own, combine, sendable)
  return folded
    .then((result) => settle(channel, result, !isBuiltIn(op), verbOf(root)))
    .then((result) => (root === undefined || root === channel.rank ? (result as T) : undefined))
}

/** Only where the operator wants the same of all ranks do they know how long each other's values are. */
function knownBytes(value: unknown, op: AnyOp): number {
  const agreed = agreementOf(op)
  if (isTypedArray(value)) return agreed === 'type and count' ? value.byteLength : UNKNOWN
  return agreed !== 'nothing' && ['number', 'bigint', 'boolean'].includes(typeof value) ? 8 : UNKNOWN
}

/**
 * Linear allreduce: every rank sends its value to every other, and folds all of them itself.
 *
 * For few ranks and small values: ranks that share cores take turns once, not ⌈log₂ p⌉ times. 1 step; each rank sends
 * p − 1 messages of n bytes and folds p − 1 times.
 */
export async function allreduceLinear(channel: Channel, value: unknown, combine: Combine): Promise<unknown> {
  return foldInOrder(await swapWithAll(channel, value), combine)
}

/**
 * Recursive doubling allreduce: in round k the ranks of neighbouring runs of 2^k ranks exchange their partial results, so
 * that after it each holds the fold of both runs.
 *
 * For small values and any operator. ⌈log₂ p⌉ steps of n bytes. Where the last run is shorter, its ranks send to several:
 *
 *   size 5:   0 ↔ 1   2 ↔ 3   4
 *             0   ↔   2
 *                 1   ↔   3
 *             0         ↔     4 -> 1, 2, 3
 *
 * @param sendable is sent in place of `value`
 */
export async function allreduceRecursiveDoubling(
  channel: Channel,
  value: unknown,
  combine: Combine,
  sendable: unknown = value,
): Promise<unknown> {
  const { rank, size } = channel
  let partial = value
  let message = sendable
  for (let span = 1; span < size; span *= 2) {
    const swap = swapOf(rank, size, span)
    if (swap === undefined) continue
    const sends = swap.destinations.map((destination) => channel.send(message, destination))
    const [received] = await Promise.all([channel.receive(swap.source), ...sends])
    message = partial = combineWith(combine, partial, rank, received, swap.source)
  }
  return partial
}

/**
 * Binomial tree reduce: in round k one rank of each run of 2^k ranks holds the run's result, and hands it to one of the
 * neighbouring run. That is the root in its own run, and the first rank in all others.
 *
 * ⌈log₂ p⌉ steps; each rank but the root sends n bytes. Resolves with what this rank has combined, at the root with the result.
 */
export async function reduceBinomial(channel: Channel, own: unknown, combine: Combine, root: number): Promise<unknown> {
  const { rank, size } = channel
  const { sources, destination } = handOverOf(rank, size, root)
  let partial = own
  for (const source of sources) partial = combineWith(combine, partial, rank, await channel.receive(source), source)
  if (destination !== undefined) await channel.send(partial, destination)
  return partial
}

/** Resolves with block `rank` of the fold of all arrays, cut as `cut` says, or balanced. */
export function reduceScatter<A extends TypedArray>(channel: Channel, value: A, op: Op<A>, cut?: Cut): Promise<A> {
  checkArray('value', value)
  checkOp(op)
  const operand = operandOf(op, value)
  checkCut(cut, channel)
  const partition = checkPartition(cut, channel.size, value.length, 'all', 'value')
  const kernel = kernelFor(op, value)
  const facts = { size: channel.size, bytes: value.byteLength }
  // The program may change its counts before the blocks are cut.
  if (kernel === undefined || select('reduceScatter', facts, channel.algorithms) === 'binomial')
    return reduceThenScatter(channel, operand, op, { ...partition, counts: [...partition.counts] })
  const own = copyOf(blockOf(value, partition, channel.rank))
  return reduceScatterLinear(channel, operand, vectorKernel(kernel, own), partition, own).then(() => own)
}

/** For operators that see whole arrays, in rank order: all is folded on rank 0, which hands out the blocks, or the failure. */
async function reduceThenScatter<A extends TypedArray>(
  channel: Channel,
  value: A,
  op: Op<A>,
  partition: Partition,
): Promise<A> {
  const result = await reduceBinomial(channel, copyValue(channel, value), combineBy(channel, op), 0)
  const list = channel.rank === 0 ? blocksOrFailure(result, value, op, partition) : []
  if (channel.rank === 0) await sendToAll(channel, list)
  const own = channel.rank === 0 ? list[0] : await channel.receive(0)
  return settle(channel, own, false, 'reduceScatter') as Promise<A>
}

function blocksOrFailure(result: unknown, value: TypedArray, op: AnyOp, partition: Partition): unknown[] {
  if (isTypedArray(result) && sameType(result, value) && result.length === value.length)
    return blocksOf(result, partition).map(copyOf)
  const wrong = new TypeError(`its result is ${describeValue(result)}, not ${describeValue(value)}`)
  const failure = isFailure(result) ? result : failureOf(0, describeOp(op), wrong)
  return partition.counts.map(() => failure)
}

/** Resolves on rank r with the fold of the values of ranks 0 … r. */
export function scan<T>(channel: Channel, value: T, op: Op<T>): Promise<T> {
  return runScan(channel, value, op, 'scan')
}

/** The same of ranks 0 … r − 1, with the very bits of their scan; undefined on rank 0. */
export function exclusiveScan<T>(channel: Channel, value: T, op: Op<T>): Promise<T | undefined> {
  return passOn(channel, runScan(channel, value, op, 'exclusiveScan'))
}

/** Throws at once if no message carries the value. */
function runScan<T>(channel: Channel, value: T, op: Op<T>, operation: string): Promise<T> {
  checkOp(op)
  const own = copyValue(channel, operandOf(op, value))
  if (isTypedArray(own)) {
    const kernel = kernelFor(op, own)
    if (kernel !== undefined) return scanInPieces(channel, own, vectorKernel(kernel, own)).then(() => own)
  }
  return scanRecursiveDoubling(channel, own, combineBy(channel, op)).then((result) =>
    settle(channel, result, !isBuiltIn(op), operation),
  ) as Promise<T>
}

/** Each rank gets the result of the rank before. */
async function passOn<T>(channel: Channel, result: Promise<T>): Promise<T | undefined> {
  const { rank, size } = channel
  const inclusive = await result
  const [before] = await Promise.all([
    rank > 0 ? channel.receive(rank - 1) : undefined,
    rank < size - 1 ? channel.send(inclusive, rank + 1) : undefined,
  ])
  return before as T | undefined
}

/**
 * Recursive doubling scan: in round k neighbouring runs of 2^k ranks exchange their results. The ranks of the upper run
 * fold that of the lower one into their own.
 *
 * So rank r gets the very bits that a reduction over the ranks 0 … r has. ⌈log₂ p⌉ steps; each rank sends at most n·⌈log₂ p⌉ bytes.
 */
export async function scanRecursiveDoubling(channel: Channel, value: unknown, combine: Combine): Promise<unknown> {
  const { rank, size } = channel
  /** The fold of the ranks up to this one, and that of its run. An operator may change its operands. Of two ranks, each needs only one. */
  let prefix = value
  let whole = size > 2 ? copyValue(channel, value) : value
  for (const { partner, sends, needsWhole } of scanRoundsOf(rank, size)) {
    const isUpper = partner < rank
    const sent = sends ? channel.send(whole, partner) : SENT
    if (!isUpper && !needsWhole) {
      await sent
      continue
    }
    const received = await both(sent, channel.receive(partner))
    if (isUpper) prefix = combine(needsWhole ? copyValue(channel, received) : received, prefix)
    if (needsWhole) whole = combineWith(combine, whole, rank, received, partner)
  }
  return prefix
}

/** Combines two partial results, of which the first is that of lower ranks. */
export type Combine = (lower: unknown, higher: unknown) => unknown

function combineBy<T>({ rank }: Channel, op: Op<T>): Combine {
  return (lower, higher) => {
    if (isFailure(lower)) return lower
    if (isFailure(higher)) return higher
    try {
      return applyOp(op, lower as T, higher as T)
    } catch (error) {
      return failureOf(rank, describeOp(op), error)
    }
  }
}

/** Combines the partial result of this rank with that of `source`. */
function combineWith(combine: Combine, own: unknown, rank: number, received: unknown, source: number): unknown {
  return source < rank ? combine(received, own) : combine(own, received)
}

const MARK = 'zmpi:failure'

/** The error of an operator, as it travels. */
interface OperatorFailure {
  /** An empty array. An object from text or JSON may have this key, but not such a value. */
  readonly [MARK]: Uint8Array
  readonly rank: number
  readonly operator: string
  readonly name: string
  readonly message: string
  readonly stack: string
}

function failureOf(rank: number, operator: string, error: unknown): OperatorFailure {
  const known = error instanceof Error ? error : new Error(String(error))
  // An array of objects that no message carries, if the program has such an `Error.prepareStackTrace`.
  const { stack = '' }: { readonly stack?: unknown } = known
  return { [MARK]: new Uint8Array(0), rank, operator, name: known.name, message: known.message, stack: String(stack) }
}

function isFailure(value: unknown): value is OperatorFailure {
  return typeof value === 'object' && value !== null && MARK in value && isTypedArray(value[MARK])
}

/** The error with which the collective rejects; its cause is what the operator threw. */
function errorOf(failure: OperatorFailure, operation: string): MpiError {
  const peer = failure.rank
  const cause = Object.assign(new Error(failure.message), { stack: failure.stack })
  defineField(cause, 'name', failure.name, true)
  const text = `${operation}: ${failure.operator} threw on rank ${peer}: ${failure.message}`
  return new MpiError('ERR_RANK_FAILED', text, { operation, peer, cause })
}

/**
 * Resolves with `result` unless it is a failure. When `mayDiffer`, the ranks first agree by dissemination, in ⌈log₂ p⌉
 * steps, whether it is one on any rank; then all reject with the failure of the lowest rank.
 */
async function settle(channel: Channel, result: unknown, mayDiffer: boolean, operation: string): Promise<unknown> {
  let known = isFailure(result) ? result : undefined
  const hops = mayDiffer ? dissemination(channel.rank, channel.size) : []
  for (const { destination, source } of hops) {
    const received = await exchange(channel, known, destination, source)
    if (isFailure(received) && (known === undefined || received.rank < known.rank)) known = received
  }
  if (known !== undefined) throw errorOf(known, operation)
  return result
}
