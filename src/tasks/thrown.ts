/**
 * Carries what a task throws from the rank that runs it to the rank that called it. A message keeps message, stack and own
 * properties of an error, but only the classes of the language. So the name and the source text of any other class travel
 * along, and the caller's process looks its own copy of that class up.
 */
import { inspect } from 'node:util'
import { findClasses } from '../node-internals.ts'
import { codec } from './values.ts'

export interface Thrown {
  readonly value: unknown
  /** Of an error whose class is not one of the language's. */
  readonly type?: { readonly name: string; readonly source: string }
  readonly place: string
  readonly rank: number
}

type ErrorClass = new (...values: never[]) => Error

/** By their source texts. */
const known = new Map<string, Promise<ErrorClass>>()

/** If a message cannot carry one of the values, the error about that value, by a name that its caller knows. Else the error itself. */
export function nameValue(error: unknown, name: string, values: readonly unknown[]): unknown {
  try {
    for (const value of values) codec.encode(value)
  } catch (refusal) {
    if (!(refusal instanceof Error)) return refusal
    refusal.message = refusal.message.replace(/^value\b/, name)
    // The codec's own calls would hide the line of the program.
    Error.captureStackTrace(refusal, nameValue)
    return refusal
  }
  return error
}

/** Any message can carry what this returns. @param place the rank and what it ran, for people */
export function describeThrown(value: unknown, rank: number, place: string): Thrown {
  const type = value instanceof Error ? (value.constructor as ErrorClass | undefined) : undefined
  const isOwn = typeof type === 'function' && Reflect.get(globalThis, type.name) !== type && type.name !== 'NodeError'
  const thrown = { value: sendable(value), rank, place }
  return isOwn ? { ...thrown, type: { name: type.name, source: String(type) } } : thrown
}

/** Deeper within an error, there is text in place of what a message cannot carry. */
const DEEPEST = 10

/**
 * The value without what a message cannot carry: functions are left out, and instances of classes become text.
 * @param copies by their originals, which may lead to each other
 */
function sendable(value: unknown, copies = new Map<unknown, object>(), depth = 0): unknown {
  try {
    codec.pack(value)
    return value
  } catch {}
  const before = copies.get(value)
  if (before !== undefined) return before
  const isError = value instanceof Error
  if (!(isError || isPlain(value)) || depth > DEEPEST) return inspect(value)
  const copy = isError ? new Error(value.message) : Array.isArray(value) ? [] : {}
  copies.set(value, copy)
  const keep = (key: string, own: unknown, enumerable: boolean): void => {
    if (typeof own === 'function' || typeof own === 'symbol') return
    const kept = { value: sendable(own, copies, depth + 1), enumerable, writable: true, configurable: true }
    Object.defineProperty(copy, key, kept)
  }
  // Without calls of getters, which may throw.
  for (const [key, { value: own, enumerable }] of Object.entries(Object.getOwnPropertyDescriptors(value)))
    if (enumerable === true) keep(key, own, true)
  if (isError) for (const key of ['name', 'stack', 'cause']) if (key in value) keep(key, Reflect.get(value, key), false)
  return copy
}

function isPlain(value: unknown): value is object {
  if (typeof value !== 'object' || value === null) return false
  return [Object.prototype, Array.prototype, null].includes(Object.getPrototypeOf(value) as object | null)
}

/**
 * The value to reject with. An error gets the property `rank`, unless it has one, and a last line in its stack.
 * @param near functions of the program that may see the class of the error
 */
export async function reviveThrown(
  { value, type, rank, place }: Thrown,
  near: readonly unknown[] = [],
): Promise<unknown> {
  if (!(value instanceof Error)) return value
  if (type !== undefined) {
    const own = known.get(type.source) ?? findClass(type, near, value.constructor as ErrorClass)
    known.set(type.source, own)
    Object.setPrototypeOf(value, (await own).prototype as Error)
  }
  if (Reflect.get(value, 'rank') === undefined) hide(value, 'rank', rank)
  hide(value, 'stack', `${value.stack ?? `${value.name}: ${value.message}`}\n    at ${place}`)
  return value
}

/** Sets a property that does not show when the error is printed. */
function hide(error: Error, name: string, value: unknown): void {
  Object.defineProperty(error, name, { value, configurable: true, writable: true })
}

/** Milliseconds in which a module must answer that is loaded already. If it waits for the task itself, it never does. */
const IMPORT_TIME = 100

/**
 * The program's own class, for which this looks once. Functions of the program see it, or it is an export of a module that this process
 * has loaded. Otherwise the error gets a class of the same name.
 */
async function findClass(
  { name, source }: NonNullable<Thrown['type']>,
  near: readonly unknown[],
  parent: ErrorClass,
): Promise<ErrorClass> {
  const isIt = (value: unknown): value is ErrorClass => typeof value === 'function' && String(value) === source
  try {
    const { classes, urls } = findClasses(name, near)
    for (const url of classes.some(isIt) ? [] : urls) {
      const late = new Promise<object>((resolve) => setTimeout(resolve, IMPORT_TIME, {}))
      classes.push(...Object.values(await Promise.race([import(url) as Promise<object>, late])))
    }
    const found = classes.find(isIt)
    if (found !== undefined) return found
  } catch {
    // This Node has no inspector, or a module is broken.
  }
  return { [name]: class extends parent {} }[name] as ErrorClass
}
