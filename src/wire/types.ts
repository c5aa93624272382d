/** The typed arrays of the language with their codes, and the envelope by which messages are matched. */
import { types } from 'node:util'
import { refusal } from '../errors.ts'

/** Only newer versions of TypeScript's library know Float16Array, so programs must compile without it. */
type HalfPrecision = typeof globalThis extends { Float16Array: { prototype: infer A } } ? A : never

export type TypedArray =
  | Int8Array
  | Uint8Array
  | Uint8ClampedArray
  | Int16Array
  | Uint16Array
  | Int32Array
  | Uint32Array
  | Float32Array
  | Float64Array
  | BigInt64Array
  | BigUint64Array
  | HalfPrecision

export type TypedArrayName = TypedArray[typeof Symbol.toStringTag] | 'Float16Array'

type ArrayConstructor = {
  new (length: number): TypedArray
  new (buffer: ArrayBufferLike, byteOffset: number, length: number): TypedArray
  readonly BYTES_PER_ELEMENT: number
  readonly name: string
}

/** In the order of their codes, which are part of the protocol: the first has code 1. */
export const TYPED_ARRAYS: readonly ArrayConstructor[] = Object.freeze([
  Int8Array,
  Uint8Array,
  Uint8ClampedArray,
  Int16Array,
  Uint16Array,
  Int32Array,
  Uint32Array,
  Float32Array,
  Float64Array,
  BigInt64Array,
  BigUint64Array,
  Float16Array,
])

const CLASSES: ReadonlyMap<string, ArrayConstructor> = new Map(TYPED_ARRAYS.map((type) => [type.name, type]))

/** The class of typed arrays with this name, which an array has as its `Symbol.toStringTag`. A Buffer is a Uint8Array. */
export function classNamed(name: string): ArrayConstructor {
  return CLASSES.get(name) as ArrayConstructor
}

/** True for typed arrays of any realm (a Buffer is a Uint8Array too), not for DataView. */
export function isTypedArray(value: unknown): value is TypedArray {
  return types.isTypedArray(value)
}

export function checkArray(name: string, value: unknown): asserts value is TypedArray {
  if (!isTypedArray(value)) throw new TypeError(refusal(name, value, 'a typed array'))
}

/** True for an ArrayBuffer, or a view of one, that has lost its memory: by a transfer, or because a WebAssembly memory has grown. */
export function isTransferred(value: unknown): boolean {
  const buffer = ArrayBuffer.isView(value) ? value.buffer : value
  return types.isArrayBuffer(buffer) && buffer.detached
}

/** The end of an error's text about such a value. */
export const TRANSFERRED =
  'whose memory was transferred; next: copy it before the transfer, or take it anew from a WebAssembly memory that has grown'

/** `view.byteLength`, which takes V8 longer. */
export function byteLengthOf(view: ArrayBufferView): number {
  if (view instanceof Float64Array) return view.length * Float64Array.BYTES_PER_ELEMENT
  if (view instanceof Uint8Array) return view.length
  return view.byteLength
}

export function bytesOf({ buffer, byteOffset, byteLength }: ArrayBufferView): Uint8Array {
  return new Uint8Array(buffer, byteOffset, byteLength)
}

/** Matches a message from any rank. */
export const ANY_SOURCE = -2
/** Matches a message with any tag. */
export const ANY_TAG = -1
/** The null peer: sends to it vanish, receives from it yield nothing at once. */
export const PROC_NULL = -3
/** The largest tag. */
export const TAG_MAX = 2 ** 31 - 1

/** Context, source and tag of a message. The source is a rank of the job, not of a communicator. */
export interface Envelope {
  readonly context: number
  readonly source: number
  readonly tag: number
}

/** An envelope in which source may be `ANY_SOURCE` and tag `ANY_TAG`. */
export type Pattern = Envelope

export function matches(pattern: Pattern, envelope: Envelope): boolean {
  return (
    pattern.context === envelope.context &&
    (pattern.source === envelope.source || pattern.source === ANY_SOURCE) &&
    (pattern.tag === envelope.tag || pattern.tag === ANY_TAG)
  )
}
