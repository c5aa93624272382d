/** Alltoall: every rank sends each other rank a value, or a block of an array. */
import { checkArray, type TypedArray } from '../wire/types.ts'
import { checkCounts, checkLength, checkList, checkPlaces, checkSameType, checkTargets } from './arguments.ts'
import { assign, copyOf, overlaps, slice } from './array.ts'
import { balanced, blocksOf, partitionOf } from './blocks.ts'
import { atOnce, runOnBoard, type Board } from './board.ts'
import { allFit, boardFor, copyValue, prepareForOthers, type Channel } from './channel.ts'
import { othersOf, swapWithAll } from './patterns.ts'

export function alltoall<T>(channel: Channel, values: readonly T[]): Promise<T[]> {
  checkList(values, channel.size, 'alltoall')
  const own = copyValue(channel, values[channel.rank])
  const prepared = prepareForOthers(channel, values)
  return swapWithAll(channel, own, (destination) => prepared[destination]) as Promise<T[]>
}

/** How `alltoallInto` cuts its arrays where the blocks are not all equal, in elements. */
export interface AlltoallCut {
  /** Elements of `values` for each rank. @default as many for each */
  sendCounts?: readonly number[] | undefined
  /** Elements of `target` from each rank. Needed where there are `sendCounts`. */
  receiveCounts?: readonly number[] | undefined
  /** The first element of each block of `values`. @default one block after the other */
  sendDisplacements?: readonly number[] | undefined
  /** The first element of each block of `target`. @default one block after the other */
  receiveDisplacements?: readonly number[] | undefined
}

/** Block i of `values` goes to block r of rank i's `target`. Without counts all blocks have the same length. `target` may be `values`. */
export function alltoallInto(
  channel: Channel,
  target: TypedArray,
  values: TypedArray,
  cut?: AlltoallCut,
): Promise<void> {
  const { rank, size } = channel
  checkArray('target', target)
  checkArray('values', values)
  checkSameType('target', target, 'values', values)
  if (hasCounts(cut)) return unevenInto(channel, target, values, cut)
  checkLength('target', target, values.length, 'the length of values')
  if (values.length % size !== 0)
    throw new RangeError(`values has ${values.length} elements for ${size} ranks; it must have as many for each rank`)
  const count = values.length / size
  const source = overlaps(target, values) ? copyOf(values) : values
  assign(slice(target, rank * count, count), slice(source, rank * count, count))
  const board = boardFor(channel, 'alltoall', source.byteLength)
  if (board !== undefined) return alltoallShared(channel, board, source, target)
  const equal = balanced(values.length, size)
  return exchangeBlocks(channel, blocksOf(source, equal), blocksOf(target, equal))
}

function hasCounts(cut: AlltoallCut | undefined): cut is AlltoallCut {
  if (cut === undefined) return false
  const { sendCounts, receiveCounts, sendDisplacements, receiveDisplacements } = cut
  return [sendCounts, receiveCounts, sendDisplacements, receiveDisplacements].some((option) => option !== undefined)
}

async function exchangeBlocks(
  channel: Channel,
  source: readonly TypedArray[],
  target: readonly TypedArray[],
): Promise<void> {
  const others = othersOf(channel)
  const sends = others.map((rank) => channel.send(source[rank], rank))
  await allFit([...others.map((rank) => channel.receiveInto(target[rank] as TypedArray, rank)), ...sends])
}

function unevenInto(channel: Channel, target: TypedArray, values: TypedArray, cut: AlltoallCut): Promise<void> {
  const { rank, size } = channel
  const { sendCounts, receiveCounts, sendDisplacements, receiveDisplacements } = cut
  const sent = cutOneWay('send', values, 'values', size, sendCounts, sendDisplacements)
  const received = cutOneWay('receive', target, 'target', size, receiveCounts, receiveDisplacements)
  const own = (sendCounts as readonly number[])[rank] as number
  if (received[rank]?.length !== own)
    throw new RangeError(
      `receiveCounts[${rank}] is ${received[rank]?.length}; legal: ${own}, as sendCounts[${rank}], since this is rank ${rank}`,
    )
  // Blocks that are still to be sent must stay while others arrive.
  const source = overlaps(target, values) ? sent.map(copyOf) : sent
  assign(received[rank], source[rank] as TypedArray)
  return exchangeBlocks(channel, source, received)
}

/** The blocks that this rank sends, or those that it receives. Throws if the caller's options do not fit the array. */
function cutOneWay(
  way: 'send' | 'receive',
  array: TypedArray,
  name: string,
  size: number,
  counts: readonly number[] | undefined,
  displacements: readonly number[] | undefined,
): TypedArray[] {
  if (counts === undefined)
    throw new TypeError(
      `${way}Counts is undefined; legal: a number of elements for each rank, with the counts of the other way`,
    )
  checkCounts(counts, size, `${way}Counts`)
  if (displacements !== undefined) checkCounts(displacements, size, `${way}Displacements`)
  const starts = displacements ?? partitionOf(counts).starts
  const option = displacements === undefined ? `${way}Counts` : `${way}Displacements`
  const partition = checkPlaces(counts, starts, array.length, name, option)
  if (way === 'receive') checkTargets(partition, displacements, option)
  return blocksOf(array, partition)
}

/**
 * Alltoall in shared memory: every rank publishes all its blocks on the board, piece by piece, and copies the blocks that are meant for it.
 *
 * For the ranks of one host. As many steps as pieces. Each rank writes n bytes, of several pieces (1 − 1/p)·n, and copies (1 − 1/p)·n.
 *
 * All blocks have the same length. `target` is other memory than `source`, and has this rank's own block already.
 */
export function alltoallShared(channel: Channel, board: Board, source: TypedArray, target: TypedArray): Promise<void> {
  return source.byteLength <= board.pieceBytes
    ? runOnBoard(channel, board, show, collect, source, target)
    : runOnBoard(channel, board, atOnce, exchangePieces, source, target)
}

function show(_: Channel, board: Board, source: TypedArray): Promise<void> | undefined {
  return board.exchange(source)
}

/** Each piece has a part of every block. */
async function exchangePieces(channel: Channel, board: Board, source: TypedArray, target: TypedArray): Promise<void> {
  const { rank: own, size } = channel
  const count = source.length / size
  const most = Math.floor(board.pieceBytes / source.BYTES_PER_ELEMENT / size)
  for (let start = 0; start < count; start += most) {
    const length = Math.min(most, count - start)
    const like = slice(source, 0, size * length)
    const draft = board.draft(like)
    for (let rank = 0; rank < size; rank++)
      if (rank !== own) assign(slice(draft, rank * length, length), slice(source, rank * count + start, length))
    await board.exchange(draft)
    collect(channel, board, draft, target, start)
  }
}

/** Copies this rank's parts out of the pieces of all others, which are like this one, to `start` in their blocks. */
function collect({ rank: own, size }: Channel, board: Board, piece: TypedArray, target: TypedArray, start = 0): void {
  const count = target.length / size
  const length = piece.length / size
  for (let distance = 1; distance < size; distance++) {
    const rank = (own + distance) % size
    const part = slice(board.view(rank, piece), own * length, length)
    assign(slice(target, rank * count + start, length), part)
  }
  board.takeAll()
}
