/**
 * Reductions of arrays by messages, in place, in the order of fold-order.ts.
 *
 * Long arrays go piece by piece, so the operands of other ranks need only some MiB. Several pieces are under way at once, so that some are
 * folded while others travel, also to far hosts.
 */
import type { TypedArray } from '../wire/types.ts'
import { allgatherBlocks } from './allgather.ts'
import { allocateLike, assign, slice } from './array.ts'
import { balanced, blockOf, blocksOf, piecesOf, type Partition } from './blocks.ts'
import { SENT, both, type Channel } from './channel.ts'
import { foldInOrder, handOverOf, scanRoundsOf } from './fold-order.ts'
import type { Kernel } from './kernels.ts'
import { othersOf, runInLanes } from './patterns.ts'

const KIB = 1024
/** The bytes that a rank sends for one piece. */
const PIECE_BYTES = 2048 * KIB
/** The same for two ranks that exchange their arrays, and their pieces under way. All transports send so many bytes at once. */
const [PAIR_BYTES, PAIR_UNDER_WAY] = [96 * KIB, 16]
/** With many ranks a piece is longer, so that each of its messages has so many bytes. */
const LEAST_MESSAGE = 256 * KIB

/** The pieces that are under way at once. With fewer, far hosts would wait for round trips. */
function underWayOf({ spansHosts }: Channel): number {
  return spansHosts === true ? 8 : 4
}

/** `runInLanes` with memory: each step has `length` elements of the type of `like` for itself. */
async function runPipeline(
  { scratch }: Channel,
  like: TypedArray,
  { count, underWay, length }: Readonly<Record<'count' | 'underWay' | 'length', number>>,
  step: (index: number, memory: TypedArray) => Promise<void>,
): Promise<void> {
  const lanes = Math.min(count, underWay)
  const memory = scratch.take(like, lanes * length)
  await runInLanes(count, lanes, (index, lane) => step(index, slice(memory, lane * length, length)))
  scratch.give(memory)
}

/** `allreduceLinear` of reduce.ts in place. */
export function allreduceLinearInto(channel: Channel, target: TypedArray, kernel: Kernel): Promise<void> {
  const sends = othersOf(channel).map((peer) => channel.send(target, peer))
  return foldArrivals(channel, target, kernel, sends)
}

/** Recursive doubling of two ranks: each sends its array to the other one, and folds both. 1 step of n bytes. */
export function allreducePair(channel: Channel, target: TypedArray, kernel: Kernel): Promise<void> {
  const { rank } = channel
  const pieces = piecesOf(target, PAIR_BYTES)
  const shape = { count: pieces.length, underWay: PAIR_UNDER_WAY, length: (pieces[0] as TypedArray).length }
  return runPipeline(channel, target, shape, async (index, memory) => {
    const own = pieces[index] as TypedArray
    const other = slice(memory, 0, own.length)
    await both(channel.send(own, 1 - rank), channel.receiveInto(other, 1 - rank))
    if (rank === 0) kernel(own, other, own)
    else kernel(other, own, own)
  })
}

/**
 * Allreduce by blocks: each rank folds one block of the array for all, and the ranks collect the blocks.
 *
 * For large arrays. 2 steps on few ranks; each rank sends 2·n·(p − 1)/p bytes, the least possible.
 */
export async function allreduceBlocks(channel: Channel, target: TypedArray, kernel: Kernel): Promise<void> {
  const partition = balanced(target.length, channel.size)
  await reduceScatterLinear(channel, target, kernel, partition)
  await allgatherBlocks(channel, blocksOf(target, partition))
}

/** `reduceBinomial` of reduce.ts without a new array for each step. Only the root writes `work`, once it has all operands. */
export async function reduceBinomialInto(
  channel: Channel,
  work: TypedArray,
  kernel: Kernel,
  root: number,
): Promise<void> {
  const { rank, size, scratch } = channel
  const { sources, destination } = handOverOf(rank, size, root)
  const { length } = work
  // A leaf receives nothing, and a root with one source has no partial result. So one array is enough for them.
  const arrays = Math.min(2, sources.length + (rank === root ? 0 : 1))
  const memory = scratch.take(work, arrays * length)
  const own = slice(memory, 0, length)
  const received = slice(memory, (arrays - 1) * length, length)
  // The caller may change its value after the call. On the root, `work` is a copy or the target.
  let partial = rank === root ? work : own
  if (rank !== root) assign(own, work)
  for (const source of sources) {
    await channel.receiveInto(received, source)
    const result = rank === root && source === sources.at(-1) ? work : own
    if (source < rank) kernel(received, partial, result)
    else kernel(partial, received, result)
    partial = result
  }
  if (destination !== undefined) await channel.send(partial, destination)
  scratch.give(memory)
}

/** Whether a reduction to a root takes `reduceInPieces` for this array. */
export function isLong({ byteLength }: TypedArray): boolean {
  return byteLength > PIECE_BYTES
}

/** `reduceBinomialInto` for long arrays. It reads `work` until it resolves, and only the root writes it. */
export function reduceInPieces(channel: Channel, work: TypedArray, kernel: Kernel, root: number): Promise<void> {
  const { rank, size } = channel
  const { sources, destination } = handOverOf(rank, size, root)
  const pieces = piecesOf(work, PIECE_BYTES)
  const { length } = pieces[0] as TypedArray
  const shape = { count: pieces.length, underWay: underWayOf(channel), length: sources.length * length }
  let arrived: Promise<unknown> = SENT
  return runPipeline(channel, work, shape, async (index, memory) => {
    let partial = pieces[index] as TypedArray
    const operands = sources.map((source, at) => ({ source, array: slice(memory, at * length, partial.length) }))
    // A piece may arrive before an earlier one, but must leave after it.
    arrived = Promise.all([arrived, ...operands.map(({ source, array }) => channel.receiveInto(array, source))])
    await arrived
    for (const { source, array } of operands) {
      const result = rank === root ? partial : array
      if (source < rank) kernel(array, partial, result)
      else kernel(partial, array, result)
      partial = result
    }
    if (destination !== undefined) await channel.send(partial, destination)
  })
}

/** A scan takes its rounds for so many bytes at a time, of which it may need a copy. */
const SCAN_BYTES = 64 * 1024 * KIB

/** `scanRecursiveDoubling` of reduce.ts in place. */
export async function scanInPieces(channel: Channel, work: TypedArray, kernel: Kernel): Promise<void> {
  const { rank, size } = channel
  let spare: TypedArray | undefined
  for (const prefix of piecesOf(work, SCAN_BYTES)) {
    const prefixes = piecesOf(prefix, PIECE_BYTES)
    /** The fold of this rank's run. It is the prefix for as long as this rank is the last one of that run. */
    let wholes = prefixes
    for (const { partner, sends, needsWhole } of scanRoundsOf(rank, size)) {
      const isUpper = partner < rank
      const receives = isUpper || needsWhole
      const before = wholes
      if (needsWhole && !isUpper)
        wholes = piecesOf(slice((spare ??= allocateLike(work, prefix.length)), 0, prefix.length), PIECE_BYTES)
      const length = receives ? (prefixes[0] as TypedArray).length : 0
      const shape = { count: prefixes.length, underWay: underWayOf(channel), length }
      await runPipeline(channel, work, shape, async (index, memory) => {
        const [own, sent, whole] = [prefixes[index], before[index], wholes[index]] as [
          TypedArray,
          TypedArray,
          TypedArray,
        ]
        const other = slice(memory, 0, own.length)
        await both(sends ? channel.send(sent, partner) : SENT, receives ? channel.receiveInto(other, partner) : SENT)
        if (isUpper) kernel(other, own, own)
        if (!needsWhole || whole === own) return
        if (isUpper) kernel(other, sent, whole)
        else kernel(sent, other, whole)
      })
    }
  }
}

/**
 * Linear reduce-scatter: every rank sends each other one its block of the array, and folds the blocks that it gets.
 *
 * For large blocks, or few ranks. 1 step; each rank sends n·(p − 1)/p bytes, in p − 1 messages for each piece.
 *
 * At first, `own` holds the block of this rank as it is in the rank's array; at the end, the reduced one. Nothing else is changed.
 */
export function reduceScatterLinear(
  channel: Channel,
  array: TypedArray,
  kernel: Kernel,
  partition: Partition,
  own: TypedArray = blockOf(array, partition, channel.rank),
): Promise<void> {
  const others = othersOf(channel)
  // The program may change its counts after the call.
  const blocks = blocksOf(array, partition)
  const longest = partition.counts.reduce((most, count) => Math.max(most, count))
  const length = Math.floor(Math.max(LEAST_MESSAGE, PIECE_BYTES / others.length) / array.BYTES_PER_ELEMENT)
  /** A block that is shorter than others has empty pieces at its end. */
  const foldPiece = (start: number, count: number, memory?: TypedArray): Promise<void> => {
    const sends = others.map((peer) => channel.send(slice(blocks[peer] as TypedArray, start, count), peer))
    return foldArrivals(channel, slice(own, start, count), kernel, sends, memory)
  }
  const underWay = underWayOf(channel)
  if (longest <= underWay * length) return foldPiece(0, longest)
  const shape = { count: Math.ceil(longest / length), underWay, length: others.length * length }
  return runPipeline(channel, own, shape, (index, memory) => foldPiece(index * length, length, memory))
}

/**
 * Receives an array from each other rank, and folds them and `own`, which becomes the result once `sends` have left.
 * @param given memory for those arrays. @default that of `Scratch`
 */
export async function foldArrivals(
  channel: Channel,
  own: TypedArray,
  kernel: Kernel,
  sends: readonly Promise<void>[] = [],
  given?: TypedArray,
): Promise<void> {
  const { rank, size, scratch } = channel
  const { length } = own
  const memory = given ?? scratch.take(own, length * (size - 1))
  const parts = Array.from({ length: size }, (_, peer) =>
    peer === rank ? own : slice(memory, length * (peer < rank ? peer : peer - 1), length),
  )
  const receives = othersOf(channel).map((peer) => channel.receiveInto(parts[peer] as TypedArray, peer))
  await Promise.all([...sends, ...receives])
  const result = foldInOrder(parts, (lower, higher) => {
    kernel(lower, higher, lower)
    return lower
  })
  if (result !== own) assign(own, result)
  if (given === undefined) scratch.give(memory)
}
