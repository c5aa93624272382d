/**
 * Parts of typed arrays: a column, a block, every second element. Calls that take a part pack its elements into contiguous
 * memory on the way out, and spread them over the array on the way in.
 */
import { checkIntegers, isMpiError, refuse, show } from '../errors.ts'
import { NotedResult } from '../p2p/operation.ts'
import { inHugePages } from '../wire/new-memory.ts'
import { classNamed, checkArray, isTransferred, TRANSFERRED, type TypedArray } from '../wire/types.ts'
import { checkOptions } from './arguments.ts'

export interface PartLayout {
  /** Index of the first element. @default 0 */
  offset?: number | undefined
  /** Number of elements along each dimension. */
  shape: readonly number[]
  /** Distance between neighbours along each dimension, in elements. @default those of an array of this shape */
  strides?: readonly number[] | undefined
}

/** Made by `part`. */
export class Part<A extends TypedArray = TypedArray> {
  readonly array: A
  readonly offset: number
  readonly shape: readonly number[]
  readonly strides: readonly number[]
  readonly length: number

  constructor(array: A, offset: number, shape: readonly number[], strides: readonly number[]) {
    this.array = array
    this.offset = offset
    this.shape = shape
    this.strides = strides
    this.length = shape.reduce((product, extent) => product * extent, 1)
  }
}

/** False until the first part is made. Small messages ask this, which is quicker than a call. */
export let hasParts = false

/** Costs nothing while no part has been made. */
export function isPart(value: unknown): value is Part {
  return hasParts && value instanceof Part
}

/** Of a part its elements, in memory of their own; any other value as it is. */
export function packed(value: unknown): unknown {
  return isPart(value) ? pack(value) : value
}

/**
 * Elements of an array at regular distances, for calls that take typed arrays: a column, a block, every second element. The
 * last dimension runs fastest.
 *
 * @example await world.send(part(matrix, { offset: 1, shape: [rows], strides: [columns] }), 1) // the second column
 */
export function part<A extends TypedArray>(array: A, layout: PartLayout): Part<A> {
  hasParts = true
  checkArray('array', array)
  checkOptions(layout, 'part')
  const { offset = 0, shape, strides = stridesOf(shape) } = layout
  checkIntegers('shape', shape, 0)
  checkIntegers('strides', strides, -Infinity)
  if (strides.length !== shape.length)
    throw new RangeError(`strides has ${strides.length} elements; legal: ${shape.length}, one for each dimension`)
  if (!Number.isInteger(offset)) throw refuse('offset', offset, 'an integer')
  const made = new Part(array, offset, [...shape], [...strides])
  checkReach(made)
  return made
}

/** Each use checks again, because the array may have lost elements. They would read as NaN or 0, and take no writes. */
function checkReach({ array, offset, shape, strides, length }: Part): void {
  if (length === 0) return
  let first = offset
  let last = offset
  for (let dimension = 0; dimension < shape.length; dimension++) {
    const reach = ((shape[dimension] ?? 1) - 1) * (strides[dimension] ?? 0)
    if (reach < 0) first += reach
    else last += reach
  }
  if (first >= 0 && last < array.length) return
  if (isTransferred(array)) throw new TypeError(`the part lies in ${show(array)} ${TRANSFERRED}`)
  throw new RangeError(`the part reaches from element ${first} to ${last}; the array has 0 … ${array.length - 1}`)
}

/** Calls an operation with contiguous memory instead of a part, and spreads it over the part when that is filled. */
export function fillPart<A extends TypedArray, T>(target: Part<A>, operation: (memory: A) => Promise<T>): Promise<T> {
  const memory = pack(target)
  return NotedResult.extended(operation(memory), async (result) => {
    try {
      const value = await result
      spread(memory, target)
      return value
    } catch (error) {
      // The message was longer: the target is full.
      if (isMpiError(error) && error.code === 'ERR_TRUNCATE') spread(memory, target)
      throw error
    }
  })
}

function stridesOf(shape: readonly number[]): number[] {
  if (!Array.isArray(shape)) return []
  const strides: number[] = []
  let stride = 1
  for (const extent of shape.toReversed()) {
    strides.unshift(stride)
    stride *= extent
  }
  return strides
}

export function pack<A extends TypedArray>(from: Part<A>): A {
  checkReach(from)
  // All typed arrays copy elements alike; the compiler needs one of them.
  const array = from.array as Float64Array
  const Type = classNamed(array[Symbol.toStringTag]) as Float64ArrayConstructor
  const memory = inHugePages(new Type(from.length))
  eachTable(from, (start, at, rows, row, columns, column) => {
    for (let i = 0; i < rows; i++, start += row, at += columns)
      if (column === 1 && columns > FEW) memory.set(array.subarray(start, start + columns), at)
      else for (let j = 0; j < columns; j++) memory[at + j] = array[start + j * column] as number
  })
  return memory as TypedArray as A
}

function spread(from: TypedArray, to: Part): void {
  checkReach(to)
  const [memory, array] = [from as Float64Array, to.array as Float64Array]
  eachTable(to, (start, at, rows, row, columns, column) => {
    for (let i = 0; i < rows; i++, start += row, at += columns)
      if (column === 1 && columns > FEW) array.set(memory.subarray(at, at + columns), start)
      else for (let j = 0; j < columns; j++) array[start + j * column] = memory[at + j] as number
  })
}

/** Up to so many elements, a loop copies them more quickly than a call. */
const FEW = 32

/**
 * Visits the tables along the last two dimensions: where each starts in the array and in contiguous memory, its number of rows and their
 * distance, and its number of columns and their distance.
 */
function eachTable(
  { offset, shape, strides, length }: Part,
  visit: (start: number, at: number, rows: number, row: number, columns: number, column: number) => void,
): void {
  const last = shape.length - 1
  const [columns, column] = [shape[last] ?? 1, strides[last] ?? 1]
  const [rows, row] = [shape[last - 1] ?? 1, strides[last - 1] ?? 1]
  const index = shape.map(() => 0)
  let start = offset
  for (let at = 0; at < length; at += rows * columns) {
    visit(start, at, rows, row, columns, column)
    for (let dimension = last - 2; dimension >= 0; dimension--) {
      const [extent, step] = [shape[dimension] ?? 1, strides[dimension] ?? 1]
      index[dimension] = (index[dimension] ?? 0) + 1
      start += step
      if (index[dimension] !== extent) break
      index[dimension] = 0
      start -= extent * step
    }
  }
}
