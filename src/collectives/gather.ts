/** Gather: the root gets the values of all ranks, which may differ in type and size. */
import { checkArray, type TypedArray } from '../wire/types.ts'
import { checkCut, checkLength, checkRows, checkSameType, cutArray } from './arguments.ts'
import { assign } from './array.ts'
import type { Cut } from './blocks.ts'
import { allFit, copyValue, type Channel } from './channel.ts'
import { othersOf } from './patterns.ts'

export function gather<T>(channel: Channel, value: T, root: number, cut?: Cut): Promise<T[] | undefined> {
  checkRows(cut, value)
  if (channel.rank !== root) return channel.send(value, root) as Promise<undefined>
  // The result must not share memory with the value.
  const own = copyValue(channel, value)
  const values = Array.from({ length: channel.size }, (_, rank) => (rank === root ? own : channel.receive(rank)))
  return Promise.all(values) as Promise<T[]>
}

/**
 * Fills block r of the root's `target` with rank r's `value`. Memory outside the blocks stays as it is. At the root, `value` may be
 * its block itself. Resolves when this rank's part is done. If a value does not fit its block, the call rejects at the root with
 * `ERR_MISMATCH`, when all other values are in theirs.
 */
export function gatherInto(
  channel: Channel,
  target: TypedArray | undefined,
  value: TypedArray,
  root: number,
  cut?: Cut,
): Promise<void> {
  checkArray('value', value)
  checkCut(cut, channel, value)
  if (channel.rank !== root) return channel.send(value, root)
  checkArray('target', target)
  checkSameType('target', target, 'value', value)
  const blocks = cutArray(channel, target, cut, 'target')
  const own = blocks[root] as TypedArray
  checkLength('value', value, own.length, `the length of block ${root}`)
  assign(own, value)
  return allFit(othersOf(channel).map((rank) => channel.receiveInto(blocks[rank] as TypedArray, rank)))
}
