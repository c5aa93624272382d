/**
 * The reduction operators. The built-in ones check their operands before anything is sent (`operandOf`) and work in place on
 * typed arrays (`kernelFor`). An operator must be associative; fold-order.ts says in which order it meets the values.
 */
import { isPromise } from '../globals.ts'
import { shareInProcess } from '../package.ts'
import { isTypedArray, type TypedArray } from '../wire/types.ts'
import { allocateLike, concatenate, copyOf, describeValue, sameType, describeKind } from './array.ts'
import * as kernels from './kernels.ts'
import type { Kernel, Kernels } from './kernels.ts'

/**
 * A reduction operator: an associative function of two values of one type. Any `(a, b) => c` is one, taken as
 * non-commutative; `Op.create` gives it a name and says whether the order of its operands matters.
 *
 * The type has no other members. Otherwise TypeScript would take the `T` of `allreduce(3, Op.sum)` from the operator.
 */
export type Op<T = unknown> = (a: T, b: T) => T

/** An operator that serves every type within `E`. */
export interface OpOver<E> {
  <T extends E>(a: T, b: T): T
  readonly name: string
  readonly commutative?: boolean
}

export interface AnyOp {
  readonly name: string
  readonly commutative?: boolean
}

export type Arithmetic = number | bigint | TypedArray
export type Logical = boolean | TypedArray
/** Also takes numbers and bigints. The result is a boolean, which no `(a: T, b: T) => T` can express. */
export interface LogicalOp extends OpOver<Logical> {
  readonly name: 'land' | 'lor' | 'lxor'
}
export type Integers = number | bigint | Exclude<TypedArray, Float32Array | Float64Array>

/** `[value, location]`. */
export type Located = readonly (number | bigint)[]

export type Agreement = 'nothing' | 'type' | 'type and count'

interface Definition {
  /** The operands that it takes, for messages. */
  readonly domain: string
  accepts(value: unknown): boolean
  /** Applied when both operands are accepted and no kernel serves them. The result shares no memory with them. */
  apply(a: unknown, b: unknown): unknown
  readonly kernels?: Kernels
  readonly agrees: Agreement
  /** Whether partial results are of another type than operands, so that the two must combine. */
  readonly mixes?: boolean
  /** Brings an operand into the form of a partial result. */
  prepare?(value: unknown): unknown
}

/** Written only while this module is evaluated. Shared, so that two installations of zmpi know each other's operators. */
const definitions = shareInProcess('operators', () => new Map<unknown, Definition>())

const isArithmetic = (value: unknown): boolean => typeof value === 'number' || typeof value === 'bigint'
const isInteger = (value: unknown): boolean => Number.isSafeInteger(value) || typeof value === 'bigint'

/** A built-in operator on numbers or bigints. Both operands have the same type. */
type Scalar = (a: number, b: number) => number

/** JavaScript's bitwise operators cut numbers to 32 bits: larger ones go through bigint, which knows two's complement. */
const bitwise =
  (apply: Scalar): Scalar =>
  (a, b) => {
    if (typeof a === 'bigint' || ((a | 0) === a && (b | 0) === b)) return apply(a, b)
    const wide: unknown = apply(BigInt(a) as unknown as number, BigInt(b) as unknown as number)
    return Number(wide)
  }

/**
 * The operators. Elementwise on typed arrays of one type and length (integers wrap as their type does), plain on numbers
 * and bigints. `min` and `max` give NaN when any rank does. `land`, `lor`, `lxor` judge truth as JavaScript does.
 */
export const Op = Object.freeze({
  /** a + b. Refuses strings and plain arrays, on which JavaScript's `+` would join text. */
  sum: arithmetic<Arithmetic>('sum', (a, b) => a + b, kernels.sum),
  prod: arithmetic<Arithmetic>('prod', (a, b) => a * b, kernels.prod),
  // `Math.min` and `Math.max` refuse bigints; they propagate NaN and tell −0 from 0.
  min: arithmetic<Arithmetic>('min', (a, b) => (typeof a === 'bigint' ? (b < a ? b : a) : Math.min(a, b)), kernels.min),
  max: arithmetic<Arithmetic>('max', (a, b) => (typeof a === 'bigint' ? (b > a ? b : a) : Math.max(a, b)), kernels.max),
  /** All true. */
  land: logical('land', (a, b) => Boolean(a) && Boolean(b), kernels.land),
  /** Any true. */
  lor: logical('lor', (a, b) => Boolean(a) || Boolean(b), kernels.lor),
  /** An odd number of true ones. */
  lxor: logical('lxor', (a, b) => Boolean(a) !== Boolean(b), kernels.lxor),
  /** Bitwise and, or, exclusive or of integers. */
  band: arithmetic<Integers>(
    'band',
    bitwise((a, b) => a & b),
    kernels.band,
  ),
  bor: arithmetic<Integers>(
    'bor',
    bitwise((a, b) => a | b),
    kernels.bor,
  ),
  bxor: arithmetic<Integers>(
    'bxor',
    bitwise((a, b) => a ^ b),
    kernels.bxor,
  ),
  /** The smallest value and where: on `[value, location]`; of equal values the smaller location. */
  minloc: located('minloc', (a, b) => a < b),
  maxloc: located('maxloc', (a, b) => a > b),
  /** The value of rank 0. */
  first: chosen('first', (a) => a),
  /** The value of the last rank. */
  last: chosen('last', (_a, b) => b),
  /** Joins strings, arrays or typed arrays, in rank order. */
  concat: joining(),
  create,
  elementwise,
})

/**
 * Names an operator of your own.
 *
 * @param fn associative; it may return one of its operands, and may throw: then the collective rejects on every rank
 * @param options.commutative true when the order of the operands does not matter. @default false
 * @param options.name told in error messages; ranks must agree on it. @default the function's own name
 * @example
 * const gcd = Op.create((a: number, b: number): number => (b === 0 ? a : gcd(b, a % b)), { commutative: true, name: 'gcd' })
 */
function create<T>(fn: (a: T, b: T) => T, options: { commutative?: boolean; name?: string } = {}): Op<T> & AnyOp {
  if (typeof fn !== 'function')
    throw new TypeError(`Op.create takes a function of two values, not ${describeValue(fn)}`)
  const { commutative = false, name = fn.name } = options
  return label((a: T, b: T): T => fn(a, b), name, commutative)
}

/**
 * Lifts an operator to plain arrays: `[op(a[0], b[0]), op(a[1], b[1]), …]`. Arrays of different length are a `RangeError`.
 *
 * @example
 * await world.allreduce([1, 2n], Op.elementwise(Op.sum))
 */
function elementwise<E>(op: OpOver<E>): OpOver<readonly E[]>
function elementwise<T>(op: Op<T>): Op<T[]> & AnyOp
function elementwise<T>(op: Op<T> & AnyOp): Op<T[]> & AnyOp {
  if (typeof op !== 'function') throw new TypeError(`Op.elementwise takes an operator, not ${describeValue(op)}`)
  const name = `elementwise(${op.name})`
  const lifted = (a: T[], b: T[]): T[] => {
    if (!Array.isArray(a) || !Array.isArray(b))
      throw new TypeError(`Op.${name} takes arrays, not ${describeKind(Array.isArray(a) ? b : a)}`)
    if (a.length !== b.length)
      throw new RangeError(`Op.${name}: arrays of length ${a.length} and ${b.length} cannot be combined`)
    return a.map((x, i) => applyOp(op, x, b[i] as T))
  }
  return label(lifted, name, op.commutative === true)
}

/** Combines two values. Throws a TypeError when the operator gives none. */
export function applyOp<T>(op: Op<T>, a: T, b: T): T {
  const result = op(a, b)
  // Of operands that may be undefined, an operator may return one.
  if (result === undefined && a !== undefined && b !== undefined)
    throw new TypeError('it returned undefined; it has to return the combined value, as (a, b) => a + b does')
  if (isPromise(result) || typeof result === 'function' || typeof result === 'symbol')
    throw new TypeError(`it returned a ${isPromise(result) ? 'promise' : typeof result}, not a value`)
  return result
}

/**
 * The operand that a rank contributes: the value itself, or its truth under a logical operator, so that one rank alone gets the same
 * kind of answer as many. Throws a TypeError when a built-in operator has no meaning on this value.
 */
export function operandOf<T>(op: AnyOp, value: T): T {
  const definition = definitions.get(op)
  if (definition === undefined) return value
  check(op.name, definition, value)
  return definition.prepare === undefined ? value : (definition.prepare(value) as T)
}

/** The operator's loop over arrays of this type; undefined when it must be called as a function. */
export function kernelFor(op: AnyOp, array: TypedArray): Kernel | undefined {
  const definition = definitions.get(op)
  return definition && kernelOf(definition, array)
}

/** True for the built-in operators: they do not throw on operands that `operandOf` let pass on every rank. */
export function isBuiltIn(op: AnyOp): boolean {
  return definitions.has(op)
}

export function agreementOf(op: AnyOp): Agreement {
  return definitions.get(op)?.agrees ?? 'nothing'
}

/** `Op.sum`, or the name of a user's operator. */
export function describeOp(op: AnyOp): string {
  return isBuiltIn(op) ? `Op.${op.name}` : op.name === '' ? 'an unnamed operator' : op.name
}

function builtIn(name: string, commutative: boolean, definition: Definition): OpOver<unknown> {
  const op = (a: unknown, b: unknown): unknown => {
    check(name, definition, a)
    check(name, definition, b)
    if (definition.agrees === 'type and count' && !isAlike(a, b, definition.mixes === true)) throw unlike(name, a, b)
    const kernel = isTypedArray(a) ? kernelOf(definition, a) : undefined
    if (kernel !== undefined) {
      const result = allocateLike(a as TypedArray, (a as TypedArray).length)
      kernel(a as TypedArray, b as TypedArray, result)
      return result
    }
    return definition.apply(a, b)
  }
  definitions.set(op, definition)
  return label(op, name, commutative) as OpOver<unknown>
}

function label<F extends (a: never, b: never) => unknown>(op: F, name: string, commutative: boolean): F {
  Object.defineProperty(op, 'name', { value: name })
  Object.defineProperty(op, 'commutative', { value: commutative, enumerable: true })
  return Object.freeze(op)
}

function kernelOf(definition: Definition, array: TypedArray): Kernel | undefined {
  return definition.kernels && kernels.kernelOf(definition.kernels, array)
}

function check(name: string, definition: Definition, value: unknown): void {
  if (definition.accepts(value)) return
  const hint =
    (name === 'sum' || name === 'prod') && (typeof value === 'string' || Array.isArray(value))
      ? `: Op.concat joins them, Op.elementwise(Op.${name}) works on arrays element by element`
      : ''
  const given = typeof value === 'number' ? value : describeKind(value)
  throw new TypeError(`Op.${name} takes ${definition.domain}, not ${given}${hint}`)
}

function isAlike(a: unknown, b: unknown, mixes: boolean): boolean {
  if (isTypedArray(a) && isTypedArray(b)) return sameType(a, b) && a.length === b.length
  return isTypedArray(a) === isTypedArray(b) && (mixes || typeof a === typeof b)
}

function unlike(name: string, a: unknown, b: unknown): TypeError {
  return new TypeError(
    `Op.${name}: ${describeValue(a)} and ${describeValue(b)} cannot be combined; every rank must give the same type` +
      (isTypedArray(a) && isTypedArray(b) ? ' and length' : ''),
  )
}

function arithmetic<E>(name: string, scalar: Scalar, loops: Kernels): OpOver<E> {
  const isForIntegers = loops.floats === undefined
  const accepts = isForIntegers ? isInteger : isArithmetic
  return builtIn(name, true, {
    domain: isForIntegers ? 'integers, bigints and integer typed arrays' : 'numbers, bigints and typed arrays',
    accepts: (value) => (isTypedArray(value) ? kernels.kernelOf(loops, value) !== undefined : accepts(value)),
    apply: (a, b) => scalar(a as number, b as number),
    kernels: loops,
    agrees: 'type and count',
  })
}

function logical(name: LogicalOp['name'], apply: (a: unknown, b: unknown) => boolean, loops: Kernels): LogicalOp {
  return builtIn(name, true, {
    domain: 'booleans, numbers, bigints and typed arrays',
    accepts: (value) => isTypedArray(value) || ['boolean', 'number', 'bigint'].includes(typeof value),
    apply,
    kernels: loops,
    agrees: 'type and count',
    mixes: true,
    prepare: (value) => (isTypedArray(value) ? truthOf(value) : Boolean(value)),
  }) as LogicalOp
}

/** 1 where an element is true, else 0. */
function truthOf(array: TypedArray): TypedArray {
  const truth = allocateLike(array, array.length)
  kernels.kernelOf(kernels.land, array)?.(array, array, truth)
  return truth
}

function located(name: string, isStrictlyBetter: (a: number, b: number) => boolean): OpOver<Located> {
  const isBetter = orNaN(isStrictlyBetter)
  return builtIn(name, true, {
    domain: '[value, location] pairs of numbers',
    accepts: (value) =>
      Array.isArray(value) && value.length === 2 && value.every((x) => typeof x === 'number' || typeof x === 'bigint'),
    apply(a, b) {
      const [x, at] = a as [number, number]
      const [y, bt] = b as [number, number]
      const takeSecond = isBetter(y, x) || (!isBetter(x, y) && bt < at)
      return takeSecond ? [y, bt] : [x, at]
    },
    agrees: 'type',
  })
}

/** NaN beats everything, as in `Op.min` and `Op.max`. */
function orNaN(isBetter: (a: number, b: number) => boolean): (a: number, b: number) => boolean {
  return (a, b) => (Number.isNaN(a) ? !Number.isNaN(b) : isBetter(a, b))
}

type Joinable = string | readonly unknown[] | TypedArray

function joining(): OpOver<Joinable> {
  return builtIn('concat', false, {
    domain: 'strings, arrays and typed arrays',
    accepts: (value) => typeof value === 'string' || Array.isArray(value) || isTypedArray(value),
    apply(a, b) {
      if (typeof a === 'string' && typeof b === 'string') return a + b
      if (Array.isArray(a) && Array.isArray(b)) return [...a, ...b] as unknown[]
      if (isTypedArray(a) && isTypedArray(b)) return concatenate(a, b)
      throw unlike('concat', a, b)
    },
    agrees: 'type',
  })
}

function chosen(name: string, pick: (a: unknown, b: unknown) => unknown): OpOver<unknown> {
  return builtIn(name, false, {
    domain: 'any value',
    accepts: () => true,
    apply(a, b) {
      const value = pick(a, b)
      return isTypedArray(value) ? copyOf(value) : value
    },
    agrees: 'nothing',
  })
}
