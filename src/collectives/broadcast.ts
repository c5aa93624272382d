/**
 * Broadcast: every rank gets the root's value. Only the root knows the type and length of a value, so the other ranks follow the same
 * algorithm for all values. Of an array that they own, all ranks know the length.
 */
import { Prepared } from '../wire/codec.ts'
import { byteLengthOf, checkArray, type TypedArray } from '../wire/types.ts'
import { piecesOf } from './blocks.ts'
import { atOnce, isPassedWhole, passedPieces, runOnBoard, type Board } from './board.ts'
import { SENT, boardFor, unprepared, prepareOrCopy, type Channel } from './channel.ts'
import { binomialTree } from './patterns.ts'
import { select } from './select.ts'

/** Only the root's `value` counts. Resolves with a copy of it, at the root too. */
export function broadcast<T>(channel: Channel, value: T | undefined, root: number): Promise<T> {
  const sendable = channel.rank === root ? prepareOrCopy(channel, value) : undefined
  const passed = broadcastOwn(channel, sendable, root)
  // The root decodes its own copy last, while the others decode theirs.
  return (sendable instanceof Prepared ? passed.then(() => unprepared(channel, sendable)) : passed) as Promise<T>
}

/** Broadcasts a value that nobody changes meanwhile. The root gets that value itself. */
export function broadcastOwn(channel: Channel, value: unknown, root: number): Promise<unknown> {
  return broadcastBinomial(channel, value, root, (source) => channel.receive(source))
}

/** `target` is sent by the root and filled on the others; same type and length everywhere. */
export function broadcastInto(channel: Channel, target: TypedArray, root: number): Promise<void> {
  checkArray('target', target)
  const bytes = byteLengthOf(target)
  const board = boardFor(channel, 'broadcast', bytes)
  if (board !== undefined) {
    channel.again = (array) => broadcastShared(channel, board, array, root)
    return channel.again(target)
  }
  return select('broadcast', { size: channel.size, bytes }, channel.algorithms) === 'chain'
    ? broadcastChain(channel, target, root)
    : broadcastArray(channel, target, root)
}

export async function broadcastArray(channel: Channel, target: TypedArray, root: number): Promise<void> {
  await broadcastBinomial(channel, target, root, async (source) => {
    await channel.receiveInto(target, source)
    return target
  })
}

/**
 * Binomial tree broadcast: each rank that has the value passes it on, so in each step twice as many have it.
 *
 * For small values, and wherever only the root knows what comes. ⌈log₂ p⌉ steps; the root sends n·⌈log₂ p⌉ bytes, (p − 1)·n travel in all.
 *
 * @param value the root's
 * @param receive gets the value from another rank. It stays unchanged while it is passed on.
 */
async function broadcastBinomial(
  channel: Channel,
  value: unknown,
  root: number,
  receive: (source: number) => Promise<unknown>,
): Promise<unknown> {
  const { rank, size } = channel
  // The tree numbers the ranks from the root on.
  const { parent, children } = binomialTree((rank - root + size) % size, size)
  const passed = parent === undefined ? value : await receive((parent + root) % size)
  const message = children.length > 1 ? channel.codec.prepareForMany(passed) : passed
  const sends = children.map((child) => channel.send(message, (child + root) % size)).filter((sent) => sent !== SENT)
  if (sends.length > 0) await Promise.all(sends)
  return passed
}

/** A multiple of the size of every element. */
export const SEGMENT_BYTES = 256 * 1024

/**
 * Pipelined chain broadcast: the array goes from rank to rank in segments, and each rank passes a segment on while the next one arrives.
 *
 * For very large arrays: p − 2 + s steps of n/s bytes for s segments; every rank but the last sends n bytes.
 */
export async function broadcastChain(
  channel: Channel,
  target: TypedArray,
  root: number,
  segmentBytes = SEGMENT_BYTES,
): Promise<void> {
  const { rank, size } = channel
  const previous = (rank - 1 + size) % size
  const next = (rank + 1) % size
  let sent = SENT
  for (const segment of piecesOf(target, segmentBytes)) {
    const received = rank === root ? undefined : channel.receiveInto(segment, previous)
    await Promise.all([received, sent])
    if (next !== root) sent = channel.send(segment, next)
  }
  await sent
}

/**
 * Broadcast in shared memory: the root publishes the array on the board piece by piece, and every other rank copies the pieces.
 *
 * For the ranks of one host. The root writes n bytes, whatever the number of ranks, and each other rank copies n bytes at the
 * same time, a few pieces behind, within the caches. If the ranks copied from the root's own memory, the root would save its
 * copy. But then they would wait for each other at every page (Chakraborty et al., Contention-Aware Kernel-Assisted MPI
 * Collectives for Multi-/Many-Core Systems, CLUSTER 2017).
 */
export function broadcastShared(channel: Channel, board: Board, target: TypedArray, root: number): Promise<void> {
  return isPassedWhole(board, target)
    ? runOnBoard(channel, board, pass, end, target, root)
    : runOnBoard(channel, board, atOnce, passPieces, target, root)
}

/** The root publishes a piece, and the others wait for it. */
function pass({ rank }: Channel, board: Board, piece: TypedArray, root: number): Promise<unknown> | undefined {
  return rank === root ? board.publish(piece) : board.record(root)
}

/** Copies the last piece. By then the root knows whether a rank has left. */
function end({ rank }: Channel, board: Board, piece: TypedArray, root: number): void {
  const absence = rank === root ? board.absence() : undefined
  if (absence !== undefined) throw absence
  if (rank !== root) copy(board, piece, root)
}

function copy(board: Board, piece: TypedArray, root: number): void {
  board.read(root, piece)
  board.take(root)
}

async function passPieces(channel: Channel, board: Board, target: TypedArray, root: number): Promise<void> {
  const pieces = passedPieces(board, target)
  const last = pieces.pop() as TypedArray
  for (const piece of pieces) {
    await pass(channel, board, piece, root)
    if (channel.rank !== root) copy(board, piece, root)
  }
  await pass(channel, board, last, root)
  end(channel, board, last, root)
}
