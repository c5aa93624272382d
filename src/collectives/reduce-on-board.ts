/** Reductions of arrays through the board, in the order of fold-order.ts. */
import { byteLengthOf, type TypedArray } from '../wire/types.ts'
import { assign } from './array.ts'
import { balanced, blockOf, piecesOf } from './blocks.ts'
import { atOnce, runOnBoard, type Board } from './board.ts'
import type { Channel } from './channel.ts'
import { fold, type Kernel } from './kernels.ts'
import { BY_VECTORS } from './vectors.ts'

/** From this length on, folding blocks costs less than the second step: of an operand, or of all that the root would fold. */
const ALLREDUCE_BLOCKS = 16 * 1024
const REDUCE_BLOCKS = 1024 * 1024

/**
 * Reduce and allreduce in shared memory, for the ranks of one host. `work` is the operand of a rank, and its result. With a `root`, only
 * that gets the result.
 *
 * Small arrays: every rank publishes its operand on the board, and each rank that needs the result folds them all. 1 step; each rank
 * writes n bytes, and folds p − 1 times.
 *
 * Large arrays go piece by piece. Each rank folds one block of the piece for all, and publishes the result, which the others copy:
 * 2 steps a piece; each rank writes (1 + 1/p)·n bytes, and folds (1 − 1/p)·n. The next piece is published before the results of
 * this one are read, so no rank waits for long. Of two ranks, each publishes only the block that the other one folds.
 */
export function foldShared(
  channel: Channel,
  board: Board,
  work: TypedArray,
  kernel: Kernel,
  root?: number,
): Promise<void> {
  const bytes = byteLengthOf(work)
  const isLarge = root === undefined ? bytes >= ALLREDUCE_BLOCKS : (channel.size - 1) * bytes >= REDUCE_BLOCKS
  if (isLarge || bytes > board.pieceBytes) return runOnBoard(channel, board, atOnce, foldBlocks, work, kernel, root)
  if (root === undefined) return runOnBoard(channel, board, exchangeAll, foldExchanged, work, kernel)
  return channel.rank === root
    ? runOnBoard(channel, board, awaitAll, foldForRoot, work, kernel)
    : runOnBoard(channel, board, show, endShowing, work, root)
}

function exchangeAll(_: Channel, board: Board, work: TypedArray): Promise<void> | undefined {
  return board.exchange(work)
}

function foldExchanged(channel: Channel, board: Board, work: TypedArray, kernel: Kernel): void {
  foldAll(channel, board, work, board.view(channel.rank, work), kernel)
}

function show(_: object, board: Board, work: TypedArray, root: number): Promise<void> | undefined {
  return board.publish(work, root)
}

function endShowing(_: object, board: Board, _work: unknown, root: number): void {
  // Other ranks may go on publishing for the root.
  board.giveBack()
  const absence = board.absence(root)
  if (absence !== undefined) throw absence
}

function awaitAll(_: object, board: Board): Promise<void> | undefined {
  return board.records()
}

/** The root has not published its operand, which the result replaces while others are still read. */
function foldForRoot(channel: Channel, board: Board, work: TypedArray, kernel: Kernel): void {
  const mine = board.draft(work)
  assign(mine, work)
  foldAll(channel, board, work, mine, kernel)
}

/** Folds the pieces of all ranks into `work`. The own one is `mine`, which is other memory. */
function foldAll(channel: Channel, board: Board, work: TypedArray, mine: TypedArray, kernel: Kernel): void {
  const { rank: own, size, scratch } = channel
  const { pieces } = scratch
  for (let rank = 0; rank < size; rank++) pieces[rank] = rank === own ? mine : board.view(rank, work)
  const byVectors = byteLengthOf(work) < BY_VECTORS ? undefined : scratch.vectors(board.vectors)?.fold(kernel, work)
  if (byVectors === undefined) fold(kernel, pieces, work, scratch)
  else {
    const result = board.draft(work)
    byVectors(pieces, result)
    assign(work, result)
  }
  board.takeAll()
}

/** Each rank publishes in this order: piece 0, piece 1, result of piece 0, piece 2, result of piece 1, …. */
async function foldBlocks(
  channel: Channel,
  board: Board,
  work: TypedArray,
  kernel: Kernel,
  root?: number,
): Promise<void> {
  const { rank: own, size, scratch } = channel
  const getsResult = root === undefined || root === own
  const byVectors = scratch.vectors(board.vectors)?.fold(kernel, work)
  const pieces = piecesOf(work, board.pieceBytes)
  const partOf = (piece: TypedArray, rank: number): TypedArray => blockOf(piece, balanced(piece.length, size), rank)
  const showPiece = async (piece: TypedArray | undefined): Promise<void> => {
    if (piece !== undefined) await board.publish(size === 2 ? partOf(piece, 1 - own) : piece)
  }
  const collect = async (piece: TypedArray): Promise<void> => {
    await board.records()
    for (let rank = 0; rank < size; rank++) if (rank !== own) board.read(rank, partOf(piece, rank))
    board.takeAll()
  }
  await showPiece(pieces[0])
  await showPiece(pieces[1])
  for (const [index, piece] of pieces.entries()) {
    const block = partOf(piece, own)
    await board.records()
    const result = board.draft(block)
    // Vector instructions run only on such memory.
    if (byVectors !== undefined) assign(result, block)
    const operands = Array.from({ length: size }, (_, rank) => {
      if (rank === own) return byVectors === undefined ? block : result
      return size === 2 ? board.view(rank, block) : partOf(board.view(rank, piece), own)
    })
    if (byVectors === undefined) fold(kernel, operands, result, scratch)
    else byVectors(operands, result)
    board.takeAll()
    if (root !== own) await board.publish(result, root)
    if (getsResult) assign(block, result)
    await showPiece(pieces[index + 2])
    if (getsResult && index > 0) await collect(pieces[index - 1] as TypedArray)
  }
  if (getsResult) await collect(pieces.at(-1) as TypedArray)
  else endShowing(channel, board, work, root)
}
