/**
 * Scatter: each rank gets its part of the root's values. Only the root knows the values. So the other ranks follow the same algorithm
 * for a list, a typed array, and blocks of unequal length.
 */
import { checkArray, isTypedArray, type TypedArray } from '../wire/types.ts'
import { checkCut, checkLength, checkList, checkSameType, cutArray } from './arguments.ts'
import { assign } from './array.ts'
import type { Cut } from './blocks.ts'
import { copyValue, prepareForOthers, type Channel } from './channel.ts'
import { othersOf } from './patterns.ts'

/**
 * Resolves with this rank's value: `values[rank]` of a list, or block `rank` of a typed array, which is cut by `counts`
 * or, without them, into balanced blocks.
 */
export function scatter<T>(
  channel: Channel,
  values: readonly T[] | TypedArray | undefined,
  root: number,
  cut?: Cut,
): Promise<T> {
  checkCut(cut, channel)
  if (channel.rank !== root) return channel.receive(root) as Promise<T>
  const list = listOf(channel, values, cut)
  const own = copyValue(channel, list[root])
  return sendToAll(channel, prepareForOthers(channel, list)).then(() => own) as Promise<T>
}

function listOf(channel: Channel, values: unknown, cut: Cut | undefined): readonly unknown[] {
  if (isTypedArray(values)) return cutArray(channel, values, cut, 'all')
  const option = cut?.counts === undefined ? 'width goes' : 'counts go'
  if (cut?.counts !== undefined || cut?.width !== undefined)
    throw new TypeError(`scatter: ${option} with a typed array, not with a list of values`)
  checkList(values, channel.size, 'scatter')
  return values
}

/**
 * Fills `target` with this rank's block of the root's `values`. At the root `target` may be that block itself.
 * Rejects with `ERR_MISMATCH` if the block has another type or length.
 */
export function scatterInto(
  channel: Channel,
  target: TypedArray,
  values: TypedArray | undefined,
  root: number,
  cut?: Cut,
): Promise<void> {
  checkArray('target', target)
  checkCut(cut, channel, target, 'target')
  if (channel.rank !== root) return channel.receiveInto(target, root)
  checkArray('values', values)
  checkSameType('target', target, 'values', values)
  const blocks = cutArray(channel, values, cut, 'part')
  const own = blocks[root] as TypedArray
  checkLength('target', target, own.length, `the length of block ${root}`)
  // Only then, because `target` may overlap blocks that are still being sent.
  return sendToAll(channel, blocks).then(() => assign(target, own))
}

/** Linear scatter, the root's part: gives each other rank its value. 1 step. Resolves when typed arrays may be changed. */
export async function sendToAll(channel: Channel, values: readonly unknown[]): Promise<void> {
  await Promise.all(othersOf(channel).map((rank) => channel.send(values[rank], rank)))
}
