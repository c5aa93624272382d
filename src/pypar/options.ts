/** PyPar's optional arguments: by position, in its order, or by name in an object at the end. */
import { nearest } from '../nearest.ts'
import { describe, isAnyArray, type AnyArray } from './ndarray.ts'

/** PyPar's choice of protocol. */
export interface ProtocolOptions {
  /** Accepted, without effect. */
  vanilla?: boolean
  /** For a send the same as `useBuffer`, else without effect. */
  bypass?: boolean
}

export interface SendOptions extends ProtocolOptions {
  /** 0 … 2^31−1. @default 1 */
  tag?: number
  /** Sends an `NDArray` without its shape, for a receiver whose buffer may have any. @default false */
  useBuffer?: boolean
}

export interface ReceiveOptions extends ProtocolOptions {
  /** `anyTag` takes any. @default 1 */
  tag?: number
}

export interface RootOptions extends ProtocolOptions {
  /** @default 0 */
  root?: number
}

export interface Named extends SendOptions, ReceiveOptions, RootOptions {
  buffer?: AnyArray
  returnStatus?: boolean
}

/** The optional arguments of a collective with a root. */
export type AtRoot = [options?: RootOptions] | [root: number, options?: ProtocolOptions]
/** The same with a buffer to be filled. */
export type AtRootInto<B> =
  [options: RootOptions & { buffer: B }] | [root: number, ...Into<B, ProtocolOptions>] | [root: number, buffer: B]
export type Into<B, Options> = [options: Options & { buffer: B }] | [buffer: B, options: Options]

const NUMBER = { legal: 'a number', accepts: (value: unknown): boolean => typeof value === 'number' }
const FLAG = { legal: 'true or false', accepts: (value: unknown): boolean => typeof value === 'boolean' }
const ARRAY = { legal: 'a typed array or an NDArray', accepts: isAnyArray }
const KINDS: Readonly<Record<string, typeof NUMBER>> = {
  root: NUMBER,
  buffer: ARRAY,
  tag: NUMBER,
  returnStatus: FLAG,
  useBuffer: FLAG,
  vanilla: FLAG,
  bypass: FLAG,
} satisfies Record<keyof Named, typeof NUMBER>

/**
 * Gives the optional arguments of a call their names.
 *
 * @param order in which PyPar has them
 * @throws TypeError for what PyPar has not, or has otherwise: nothing that was meant is passed over
 */
export function named(operation: string, order: readonly (keyof Named)[], given: readonly unknown[]): Named {
  const result: Record<string, unknown> = {}
  const set = (name: string, value: unknown): void => {
    if (value === undefined) return
    const kind = order.some((known) => known === name) ? KINDS[name] : undefined
    const near = kind === undefined ? nearest(name, order) : undefined
    if (near !== undefined) throw new TypeError(`${operation}: unknown option ${name}: did you mean ${near}?`)
    let problem = 'is given twice'
    if (kind === undefined) problem = 'is unknown'
    else if (!kind.accepts(value)) problem = `is ${describe(value)}, not ${kind.legal}`
    else if (!(name in result)) {
      result[name] = value
      return
    }
    const legal = `${order.join(', ')}, in this order or by name in an object`
    const next =
      name === 'buffer' && typeof value === 'string' ? '; no text can be filled: use the one that is returned' : ''
    throw new TypeError(`${operation}: ${name} ${problem}; legal: ${legal}${next}`)
  }
  for (const [index, value] of given.entries())
    if (index === given.length - 1 && isOptions(value)) {
      // Options may be inherited. But what a library has given to all objects is none.
      for (const name in value) if (Object.hasOwn(value, name) || !(name in {})) set(name, value[name as keyof Named])
    } else set(order[index] ?? `optional argument ${index + 1}`, value)
  return result
}

/** An `NDArray` is a plain object, too. */
function isOptions(value: unknown): value is Named {
  return typeof value === 'object' && Object.prototype.toString.call(value) === '[object Object]' && !isAnyArray(value)
}

export function requireSequence(operation: string, x: unknown): void {
  if (typeof x !== 'string' && !isAnyArray(x))
    throw new TypeError(
      `${operation}: x is ${describe(x)}, not a typed array, an NDArray or a string; world.${operation} takes any values`,
    )
}
