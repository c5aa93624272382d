/** Allgather: every rank gets the values of all ranks. */
import { checkArray, type TypedArray } from '../wire/types.ts'
import { checkCut, checkLength, checkRows, checkSameType, cutArray, place } from './arguments.ts'
import { assign } from './array.ts'
import type { Cut } from './blocks.ts'
import { atOnce, comes, isPassedWhole, passedPieces, runOnBoard, type Board } from './board.ts'
import { boardFor, exchange, copyValue, unprepared, prepareOrCopy, type Channel } from './channel.ts'
import { dissemination, exchangeWithAll, swapWithAll, othersOf } from './patterns.ts'
import { select } from './select.ts'

export function allgather<T>(channel: Channel, value: T, cut?: Cut): Promise<T[]> {
  checkRows(cut, value)
  if (select('allgather', channel, channel.algorithms) !== 'linear')
    return allgatherBruck(channel, copyValue(channel, value)) as Promise<T[]>
  const sendable = prepareOrCopy(channel, value)
  return swapWithAll(channel, unprepared(channel, sendable), () => sendable) as Promise<T[]>
}

/**
 * Fills block r of every rank's `target` with rank r's `value`; the blocks are cut by `counts`, or balanced. Memory
 * outside the blocks stays as it is. `value` may be this rank's block itself.
 */
export function allgatherInto(channel: Channel, target: TypedArray, value: TypedArray, cut?: Cut): Promise<void> {
  const blocks = checkBlocks(channel, target, value, cut)
  assign(blocks[channel.rank] as TypedArray, value)
  const board = boardFor(channel, 'allgather')
  if (board === undefined) return allgatherBlocks(channel, blocks)
  return allgatherShared(channel, board, blocks)
}

/** The blocks of `target`. Throws if `value` does not fit this rank's. */
export function checkBlocks(
  channel: Channel,
  target: TypedArray,
  value: TypedArray,
  cut: Cut | undefined,
): readonly TypedArray[] {
  checkArray('target', target)
  checkCut(cut, channel, value)
  const blocks = cutArray(channel, target, cut, 'target')
  checkArray('value', value)
  checkSameType('target', target, 'value', value)
  const { rank } = channel
  checkLength('value', value, (blocks[rank] as TypedArray).length, `the length of block ${rank}`)
  return blocks
}

/** Fills the blocks of the other ranks by messages. */
export async function allgatherBlocks(channel: Channel, blocks: readonly TypedArray[]): Promise<void> {
  const { rank, size, algorithms } = channel
  const own = blocks[rank] as TypedArray
  const bytes = blocks.reduce((sum, block) => sum + block.byteLength, 0)
  if (select('allgather', { size, bytes }, algorithms) === 'linear')
    return exchangeWithAll(
      channel,
      (destination) => channel.send(own, destination),
      (source) => channel.receiveInto(blocks[source] as TypedArray, source),
    )
  const values = await allgatherBruck(channel, own)
  for (const [peer, block] of blocks.entries()) if (peer !== rank) place(block, values[peer], 'allgatherInto')
}

/**
 * Bruck's allgather (Bruck et al.: Efficient algorithms for all-to-all communications, 1997).
 *
 * In each step, a rank sends the values that it has to a rank behind, and so has twice as many from ahead.
 * For small values on many ranks. ⌈log₂ p⌉ steps; each rank sends n·(p − 1)/p bytes.
 */
async function allgatherBruck(channel: Channel, value: unknown): Promise<unknown[]> {
  const { rank, size } = channel
  /** Of this rank, the next one, and so on. */
  const values = [value]
  for (const { destination: ahead, source: behind } of dissemination(rank, size)) {
    const received = await exchange(channel, values.slice(0, size - values.length), behind, ahead)
    values.push(...(received as unknown[]))
  }
  return Array.from({ length: size }, (_, peer) => values[(peer - rank + size) % size])
}

/**
 * Allgather in shared memory: every rank publishes its block on the board piece by piece, and copies the blocks of all others.
 *
 * For the ranks of one host. As many steps as the longest block has pieces. Each rank writes n/p bytes, whatever the number
 * of ranks, and copies n·(1 − 1/p).
 *
 * @param blocks one for each rank: this rank's is published, the others are filled. All ranks know the length of each.
 */
export function allgatherShared(channel: Channel, board: Board, blocks: readonly TypedArray[]): Promise<void> {
  return blocks.every((block) => isPassedWhole(board, block))
    ? runOnBoard(channel, board, show, readAll, blocks)
    : runOnBoard(channel, board, atOnce, exchangePieces, blocks)
}

function show({ rank }: Channel, board: Board, blocks: readonly TypedArray[]): Promise<void> | undefined {
  return board.exchange(blocks[rank])
}

function readAll({ rank: own }: Channel, board: Board, blocks: readonly TypedArray[]): void {
  for (let rank = 0; rank < blocks.length; rank++) if (rank !== own) board.read(rank, blocks[rank] as TypedArray)
  board.takeAll()
}

/**
 * Publishes this rank's block and copies those of the others, a piece of each at a time. If a rank has left, this still reads the blocks
 * of the others, because they may wait for room on the board, and then rejects.
 */
async function exchangePieces(channel: Channel, board: Board, blocks: readonly TypedArray[]): Promise<void> {
  const losses: unknown[] = []
  const pieces = blocks.map((block) => passedPieces(board, block))
  const steps = Math.max(...pieces.map(({ length }) => length))
  for (let step = 0; step < steps; step++) {
    const shown = pieces[channel.rank]?.[step]
    if (shown !== undefined) await board.publish(shown)
    for (const rank of othersOf(channel)) {
      const target = pieces[rank]?.[step]
      if (target === undefined) continue
      if (await comes(board.record(rank), losses)) {
        board.read(rank, target)
        board.take(rank)
      } else pieces[rank] = []
    }
  }
  if (losses.length > 0) throw losses[0]
}
