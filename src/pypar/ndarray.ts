/**
 * Arrays of PyPar's programs. NumPy's have any number of dimensions, JavaScript's have one. An `NDArray` is a typed array and its
 * shape, in row-major order. It is a plain object, so it is sent, printed and compared like any other.
 */
import { show } from '../errors.ts'
import { classNamed, isTypedArray, type TypedArray } from '../wire/types.ts'

export interface NDArray<A extends TypedArray = TypedArray> {
  /** All elements, the last axis running fastest. */
  readonly data: A
  /** Length of each axis. */
  readonly shape: readonly number[]
}

/** An array of one dimension as it is, or of any number of dimensions. */
export type AnyArray = TypedArray | NDArray

/** A value that `scatter` can cut and `gather` can join, along axis 0. */
export type Sequence = AnyArray | string

/**
 * Gives a typed array a shape; the memory stays `data`'s own.
 * @example ndarray(Int32Array.of(1, 2, 3, 4, 5, 6), [2, 3])
 * @throws TypeError when `data` is not a typed array or `shape` no array; RangeError when the shape's product is not its length
 */
export function ndarray<A extends TypedArray>(data: A, shape: readonly number[]): NDArray<A> {
  if (!isTypedArray(data)) throw new TypeError(`ndarray: data is ${describe(data)}, not a typed array`)
  if (!Array.isArray(shape)) throw new TypeError(`ndarray: shape is ${describe(shape)}, not an array such as [2, 3]`)
  if (!fits(shape, data.length))
    throw new RangeError(`ndarray: shape [${String(shape)}] does not hold ${data.length} elements`)
  return { data, shape: [...shape] }
}

export function isNDArray(value: unknown): value is NDArray {
  if (typeof value !== 'object' || value === null || !('data' in value) || !('shape' in value)) return false
  return isTypedArray(value.data) && Array.isArray(value.shape) && fits(value.shape, value.data.length)
}

export function isAnyArray(value: unknown): value is AnyArray {
  return isTypedArray(value) || isNDArray(value)
}

export function elements(array: AnyArray): TypedArray {
  return isTypedArray(array) ? array : array.data
}

export function withElements(array: AnyArray, data: TypedArray): AnyArray {
  return isTypedArray(array) ? data : { data, shape: array.shape }
}

/**
 * The half-open interval `[low, high)` of `0 … N−1` that bin `p` of `P` takes. Sizes differ by at most one and the first
 * `N mod P` bins have the extra one; a bin beyond the last is empty.
 * @example balance(29, 4, 1) // [8, 15]
 * @throws RangeError when N or p is not an integer ≥ 0, or P not an integer ≥ 1
 */
export function balance(N: number, P: number, p: number): [low: number, high: number] {
  least('N', N, 0)
  least('P', P, 1)
  least('p', p, 0)
  const length = Math.floor(N / P)
  const longer = N % P
  const start = (bin: number): number => (bin >= P ? N : bin * length + Math.min(bin, longer))
  return [start(p), start(p + 1)]
}

function least(name: string, value: number, minimum: number): void {
  if (!Number.isSafeInteger(value) || value < minimum)
    throw new RangeError(`balance: ${name} is ${show(value)}, not an integer of at least ${minimum}`)
}

/** Cuts along axis 0 into balanced pieces, views where they can be; strings by code point. */
export function cut(whole: Sequence, pieces: number): Sequence[] {
  const characters = typeof whole === 'string' ? Array.from(whole) : []
  const rows =
    typeof whole === 'string' ? characters.length : isTypedArray(whole) ? whole.length : (whole.shape[0] ?? 0)
  return Array.from({ length: pieces }, (_, piece) => {
    const [low, high] = balance(rows, pieces, piece)
    if (typeof whole === 'string') return characters.slice(low, high).join('')
    if (isTypedArray(whole)) return whole.subarray(low, high)
    const row = whole.shape.slice(1).reduce((product, length) => product * length, 1)
    return { data: whole.data.subarray(low * row, high * row), shape: [high - low, ...whole.shape.slice(1)] }
  })
}

/** Joins along axis 0, in order; the lengths of axis 0 may differ, all else must agree. */
export function join(pieces: readonly Sequence[]): Sequence {
  const [first] = pieces
  if (first === undefined || typeof first === 'string') {
    const text = pieces.map((piece, rank) => {
      if (typeof piece !== 'string') throw mismatch(first, rank, piece)
      return piece
    })
    return text.join('')
  }
  const arrays = pieces.map((piece, rank) => {
    if (typeof piece === 'string' || kind(piece) !== kind(first)) throw mismatch(first, rank, piece)
    return piece
  })
  const length = arrays.reduce((sum, array) => sum + elements(array).length, 0)
  const data = new (classNamed(elementType(elements(first))))(length)
  let offset = 0
  for (const array of arrays) {
    asDoubles(data).set(asDoubles(elements(array)), offset)
    offset += elements(array).length
  }
  if (isTypedArray(first)) return data
  const rows = arrays.reduce((sum, array) => sum + (isTypedArray(array) ? 0 : (array.shape[0] ?? 0)), 0)
  return { data, shape: [rows, ...first.shape.slice(1)] }
}

/**
 * Copies an array that has arrived into memory of the caller's and returns that; what `buffer` has beyond it is untouched.
 * @throws TypeError when the element types differ; RangeError when `buffer` is too short
 */
export function fill<B extends AnyArray>(buffer: B, value: unknown, operation: string): B {
  const problem = `${operation}: the buffer is ${describe(buffer)} but ${describe(value)} arrived`
  if (!isAnyArray(value) || elementType(elements(value)) !== elementType(elements(buffer))) throw new TypeError(problem)
  if (elements(value).length > elements(buffer).length) throw new RangeError(problem)
  asDoubles(elements(buffer)).set(asDoubles(elements(value)))
  return buffer
}

/** `Float64Array(12)`, `Float64Array(3×4)`, `a string`, `13`: what a message about a wrong value calls it. */
export function describe(value: unknown): string {
  if (isTypedArray(value)) return `${value.constructor.name}(${value.length})`
  if (isNDArray(value)) return `${value.data.constructor.name}(${value.shape.join('×')})`
  if (Array.isArray(value)) return 'an array'
  if (['string', 'function', 'symbol'].includes(typeof value)) return `a ${typeof value}`
  return typeof value === 'object' && value !== null ? 'an object' : String(value)
}

function fits(shape: readonly unknown[], length: number): boolean {
  const axes = shape.filter((axis): axis is number => Number.isSafeInteger(axis) && (axis as number) >= 0)
  return axes.length === shape.length && axes.reduce((product, axis) => product * axis, 1) === length
}

/** A Buffer's elements are a Uint8Array's. */
function elementType(array: TypedArray): string {
  return array[Symbol.toStringTag]
}

/** Everything that pieces of one array have in common. */
function kind(array: AnyArray): string {
  const type = elementType(elements(array))
  return isTypedArray(array) ? type : `${type} × ${array.shape.slice(1).join('×')}`
}

/** All typed arrays copy elements alike; the compiler needs one of them. */
const asDoubles = (array: TypedArray): Float64Array => array as Float64Array

function mismatch(first: unknown, rank: number, piece: unknown): TypeError {
  return new TypeError(
    `gather: rank 0 gave ${describe(first)} but rank ${rank} ${describe(piece)}; only axis 0 may differ in length`,
  )
}
