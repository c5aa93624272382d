/** Makes, copies, compares and describes typed arrays. A Buffer stays a Buffer. */
import { copyInHugePages, inHugePages } from '../wire/new-memory.ts'
import { classNamed, isTypedArray, type TypedArray, type TypedArrayName } from '../wire/types.ts'

type ArrayName = TypedArrayName | 'Buffer'

/** The name under which an array's type is told to users. */
export function arrayName(array: TypedArray): ArrayName {
  return Buffer.isBuffer(array) ? 'Buffer' : array[Symbol.toStringTag]
}

export function allocateLike<A extends TypedArray>(array: A, length: number): A {
  // Buffer.alloc's result is a Buffer; the constructor by name, not `array.constructor`, as that may be a subclass.
  const Type = classNamed(array[Symbol.toStringTag])
  return inHugePages(Buffer.isBuffer(array) ? Buffer.alloc(length) : new Type(length)) as A
}

export function viewLike<A extends TypedArray>(array: A, memory: ArrayBuffer, at: number, length: number): A {
  return new (classNamed(array[Symbol.toStringTag]))(memory, at, length) as A
}

export function copyOf<A extends TypedArray>(array: A): A {
  // The constructor does not clear the new memory first.
  const Type = classNamed(array[Symbol.toStringTag]) as unknown as new (source: A | ArrayBuffer) => A
  const copy = new Type(copyInHugePages(array) ?? array)
  return Buffer.isBuffer(array) ? (Buffer.from(copy.buffer) as TypedArray as A) : copy
}

export function assign(target: TypedArray, source: TypedArray): void {
  ;(target as Float64Array).set(source as Float64Array)
}

export function concatenate<A extends TypedArray>(first: A, second: A): A {
  const joined = allocateLike(first, first.length + second.length)
  assign(joined, first)
  assign(joined.subarray(first.length), second)
  return joined
}

export function slice<A extends TypedArray>(array: A, start: number, length: number): A {
  return array.subarray(start, start + length) as A
}

export function overlaps(a: ArrayBufferView, b: ArrayBufferView): boolean {
  return (
    a.buffer === b.buffer && a.byteOffset < b.byteOffset + b.byteLength && b.byteOffset < a.byteOffset + a.byteLength
  )
}

/** True for arrays of the same type (a Buffer counts as Uint8Array). */
export function sameType(a: TypedArray, b: TypedArray): boolean {
  return a[Symbol.toStringTag] === b[Symbol.toStringTag]
}

/** Describes a value for messages: `Float64Array of length 3`, `array of length 2`, `number`. */
export function describeValue(value: unknown): string {
  if (isTypedArray(value)) return `${arrayName(value)} of length ${value.length}`
  if (Array.isArray(value)) return `array of length ${value.length}`
  if (value === null) return 'null'
  if (typeof value !== 'object') return typeof value
  const name = (value.constructor as { name?: string } | undefined)?.name
  return name === undefined || name === 'Object' ? 'object' : name
}

/** The same in a sentence: `a Float64Array of length 3`, `an object`, `null`. */
export function describeKind(value: unknown): string {
  const text = describeValue(value)
  if (value === null || value === undefined) return text
  return `${/^[aeio]/i.test(text) ? 'an' : 'a'} ${text}`
}
