/** How an array is cut into one block for each rank: balanced, in whole rows, by counts, or with gaps between the blocks. */
import { refusal, refuse } from '../errors.ts'
import type { TypedArray } from '../wire/types.ts'
import { slice } from './array.ts'

/** The caller's options about blocks, in elements. */
export interface Cut {
  readonly counts?: readonly number[] | undefined
  readonly width?: number | undefined
  readonly displacements?: readonly number[] | undefined
}

export interface Partition {
  readonly counts: readonly number[]
  readonly starts: readonly number[]
  readonly length: number
}

/**
 * The number of elements of each rank's block when `length` elements are dealt out evenly. The first blocks are longer when
 * they cannot all be equal.
 *
 * @param width elements of a row, which stay together. @default 1
 * @example balancedCounts(10, 4) // [3, 3, 2, 2]
 * @example balancedCounts(12, 3, 3) // [6, 3, 3]
 * @throws RangeError when `length` does not consist of whole rows, or an argument is not a whole number
 */
export function balancedCounts(length: number, size: number, width = 1): number[] {
  checkWhole('length', length, 0)
  checkWhole('size', size, 1)
  checkWidth(width, 'length', length)
  const rows = length / width
  const base = Math.floor(rows / size)
  const longer = rows - base * size
  return Array.from({ length: size }, (_, rank) => (base + (rank < longer ? 1 : 0)) * width)
}

/**
 * The block of one rank when `length` elements are dealt out evenly, as `balancedCounts` does.
 *
 * @param place a communicator, for the block of this rank; or a coordinate and a side of a grid
 * @example const { start, length } = balancedBlock(1000, world)
 * @throws as `balancedCounts`
 */
export function balancedBlock(
  length: number,
  place: { readonly rank: number; readonly size: number },
  width = 1,
): { start: number; length: number } {
  if (!('size' in Object(place))) throw new TypeError(refusal('place', place, 'a communicator, such as world'))
  const { rank, size } = place
  const counts = balancedCounts(length, size, width)
  if (!(rank in counts)) throw refuse('rank', rank, `a rank 0 … ${size - 1}`)
  return { start: counts.slice(0, rank).reduce((sum, count) => sum + count, 0), length: counts[rank] ?? 0 }
}

export function partitionOf(counts: readonly number[]): Partition {
  const starts: number[] = []
  let length = 0
  for (const count of counts) {
    starts.push(length)
    length += count
  }
  return { counts, starts, length }
}

export function balanced(length: number, size: number): Partition {
  return partitionOf(balancedCounts(length, size))
}

export function blockOf<A extends TypedArray>(array: A, { counts, starts }: Partition, rank: number): A {
  return slice(array, starts[rank] as number, counts[rank] as number)
}

export function blocksOf<A extends TypedArray>(array: A, partition: Partition): A[] {
  return partition.counts.map((_, rank) => blockOf(array, partition, rank))
}

/** Cuts an array into views of at most `bytes` bytes. There is always one, which may be empty. */
export function piecesOf<A extends TypedArray>(array: A, bytes: number): A[] {
  if (array.byteLength <= bytes) return [array]
  const length = Math.floor(bytes / array.BYTES_PER_ELEMENT)
  const count = Math.ceil(array.length / length)
  return Array.from({ length: count }, (_, i) => slice(array, i * length, Math.min(length, array.length - i * length)))
}

export function overlapOf({ counts, starts }: Partition): readonly [number, number] | undefined {
  const filled = [...counts.keys()].filter((rank) => counts[rank] !== 0)
  const start = (rank: number): number => starts[rank] ?? 0
  filled.sort((a, b) => start(a) - start(b))
  for (const [index, rank] of filled.entries()) {
    const next = filled[index + 1]
    if (next !== undefined && start(rank) + (counts[rank] ?? 0) > start(next)) return [rank, next]
  }
  return undefined
}

/** @param name of the argument whose length is `length` */
export function checkWidth(width: unknown, name: string, length: number): void {
  checkWhole('width', width, 1)
  if (length % (width as number) !== 0)
    throw new RangeError(
      `width is ${String(width)}, ${name} has ${length} elements; legal: a width that divides them into whole rows`,
    )
}

function checkWhole(name: string, value: unknown, least: number): void {
  if (!Number.isSafeInteger(value) || (value as number) < least)
    throw refuse(name, value, `a whole number from ${least} on`)
}
