/**
 * Carries what a task throws from the rank that runs it to the rank that called it. A message keeps message, stack and enumerable
 * properties of an error, but only the classes of the language. So the names and the source texts of its classes travel along, and the
 * caller's process looks its own copies of them up. The same holds for the errors within it, such as its cause.
 */
import { createRequire, isBuiltin } from 'node:module'
import { inspect, types } from 'node:util'
import { readOr } from '../errors.ts'
import { classesSeenBy, modulesWith } from '../node-internals.ts'
import { TIME_TO_FAIL } from '../protocol/control.ts'
import { within } from '../wait-limits.ts'
import { keepsClass, KNOWN_KEYS } from '../wire/error-fields.ts'
import { codec, encodeRecord, packItem, unpackItem, type Item } from './values.ts'

export interface Thrown {
  readonly value: unknown
  /** Of the value and of the errors within it, unless a message loses nothing of them. */
  readonly details: readonly ErrorDetails[]
  readonly place: string
  readonly rank: number
}

/** A message loses these parts of an error, so they travel beside it. */
interface ErrorDetails {
  /** A part of the thrown value. A message keeps shared references. */
  readonly error: Error
  /** Its class and the parents of that, without `Error`. */
  readonly classes: readonly ClassText[]
  /** Properties that are not enumerable or are inherited. Those of its classes' getters may come from private fields. */
  readonly hidden: ReadonlyMap<string, unknown>
}

/** A module of CommonJS or of Node that exports a class. Without a key, the class is all that it exports. */
type Export = readonly [module: string, key?: string]
type ClassText = readonly [name: string, source: string, exports: readonly Export[]]
type ErrorClass = new (...values: never[]) => Error

/** By their `ClassText` and those of their parents. */
const known = new Map<string, Promise<ErrorClass>>()

/** If a message cannot carry one of the values, the error about that value, by a name that its caller knows. Else the error itself. */
export function nameValue(error: unknown, name: string, values: readonly unknown[]): unknown {
  try {
    for (const value of values) codec.encode(value)
  } catch (refusal) {
    if (!(refusal instanceof Error)) return refusal
    refusal.message = refusal.message.replace(/^value\b/, name)
    // Other pools take the signal behind the argument.
    const [, task] = /^(.+): arguments\[.* is an instance of AbortSignal: /.exec(refusal.message) ?? []
    if (task !== undefined) refusal.message += `; next: to give up the call, write ${task}.run([…], { signal })`
    // The codec's own calls would hide the line of the program.
    Error.captureStackTrace(refusal, nameValue)
    return refusal
  }
  return error
}

/** Only so many errors within a thrown value get their `ErrorDetails`. */
const MOST_ERRORS = 100

/** Any message can carry what this returns. @param place the rank and what it ran, for people */
export function describeThrown(thrown: unknown, rank: number, place: string): Thrown {
  const copies = new Map<unknown, object>()
  const value = sendable(thrown, copies)
  const details: ErrorDetails[] = []
  const errors = new Set([thrown].filter(isError))
  // The loop also reaches the errors that it adds.
  for (const error of errors) {
    const { classes, inherited } = ancestryOf(Object.getPrototypeOf(error) as object | null)
    const hidden = new Map<string, unknown>()
    for (const key of inherited) {
      const got = readOr(undefined, () => Reflect.get(error, key) as unknown)
      if (got !== undefined && isCarried(got)) hidden.set(key, got)
    }
    for (const key of Object.getOwnPropertyNames(error)) {
      const { value: own, enumerable }: PropertyDescriptor = Object.getOwnPropertyDescriptor(error, key) ?? {}
      const isHidden = enumerable === false && !KNOWN_KEYS.includes(key)
      if (isHidden && hasData(own)) hidden.set(key, sendable(own, copies))
      for (const inner of isPlain(own) ? readOr([], () => Object.values(own)) : [own])
        if (isError(inner) && errors.size < MOST_ERRORS) errors.add(inner)
    }
    const sent = (error === thrown ? value : sendable(error, copies)) as Error
    if (sent !== error || hidden.size > 0 || !keepsClass(error)) details.push({ error: sent, classes, hidden })
  }
  return { value, details, rank, place }
}

/**
 * If an error that nobody has caught ends this process, `tell` gets it in the last moment. `reviveUncaught` reads the item. Call the
 * returned function when new work begins: a listener of the program has handled the errors before that.
 */
export function onUncaught(rank: number, tell: (item: Item) => void): () => void {
  let latest: { readonly error: unknown } | undefined
  let timer: NodeJS.Timeout | undefined
  const forget = (): void => (latest = undefined)
  process.on('uncaughtExceptionMonitor', (error) => {
    latest = { error }
    // A listener of the program may report the error first, and exit later.
    clearTimeout(timer)
    timer = setTimeout(forget, TIME_TO_FAIL).unref()
  })
  process.prependListener('exit', () => {
    if (latest !== undefined) tell(packItem(describeThrown(latest.error, rank, `rank ${rank}`)))
  })
  return forget
}

/**
 * Resolves with the facts for the error that tells of the rank's end. There are none if this process has no memory for them.
 * @param near functions of the program that may see the class of the error
 */
export async function reviveUncaught(item: Item, near?: readonly unknown[]): Promise<{ readonly cause?: unknown }> {
  const thrown = readOr(undefined, () => unpackItem(item) as Thrown)
  return thrown === undefined ? {} : { cause: await reviveThrown(thrown, near) }
}

/** All errors of one class share these facts. */
interface Ancestry extends Pick<ErrorDetails, 'classes'> {
  /** The keys of those classes' getters and values, such as the `status` that all errors of a class have. */
  readonly inherited: readonly string[]
}

const ancestries = new WeakMap<object, Ancestry>()

function ancestryOf(own: object | null): Ancestry {
  const before = own && ancestries.get(own)
  if (before) return before
  const prototypes: object[] = []
  for (let next = own; next !== null; next = Object.getPrototypeOf(next) as object | null) prototypes.push(next)
  const classes: ClassText[] = []
  const inherited: string[] = []
  // The last two are those of Error and Object.
  for (const prototype of prototypes.slice(0, -2))
    for (const [key, { value }] of Object.entries<{ value?: unknown }>(Object.getOwnPropertyDescriptors(prototype))) {
      if (typeof value !== 'function') inherited.push(key)
      else if (key === 'constructor' && value.name !== 'NodeError') classes.push(textOfClass(value as ErrorClass))
    }
  if (own !== null) ancestries.set(own, { classes, inherited })
  return { classes, inherited }
}

/** The sources of classes that no module exports. A task may define such a class anew in each call. */
const unexported = new Set<string>()

function textOfClass(type: ErrorClass): ClassText {
  const source = String(type)
  const isSkipped = unexported.has(source) || globalClass(type.name) === type
  const exports = isSkipped ? [] : exportsWith(type.name, (value) => value === type)
  if (exports.length === 0) unexported.add(source)
  return [type.name, source, exports]
}

function globalClass(name: string): unknown {
  return Reflect.get(globalThis, name) ?? Reflect.get(Object(Reflect.get(globalThis, 'WebAssembly')), name)
}

const { cache: commonJs } = createRequire(import.meta.url)

/** The value of an export, if this process has loaded its module. */
function valueOfExport([module, key]: Export): unknown {
  const all: unknown = isBuiltin(module) ? process.getBuiltinModule(module) : commonJs[module]?.exports
  return key === undefined ? all : readOr(undefined, () => Reflect.get(Object(all), key) as unknown)
}

/** The exports of loaded modules that are a certain class. Getters may load further modules, so only those of its name run. */
function exportsWith(name: string, isIt: (value: unknown) => boolean): Export[] {
  const exportsOf = (module: string): Export[] => {
    const all = Object(valueOfExport([module])) as object
    if (isIt(all)) return [[module]]
    // Data may be long. The caller may have an ES module by `import`, which `require.cache` does not show.
    if (module.endsWith('.json') || Symbol.iterator in all || types.isModuleNamespaceObject(all)) return []
    const valueOf = (key: string): unknown =>
      key === name ? valueOfExport([module, key]) : Object.getOwnPropertyDescriptor(all, key)?.value
    return Object.keys(all).flatMap((key): Export[] => (isIt(valueOf(key)) ? [[module, key]] : []))
  }
  return ['node:assert', ...Object.keys(commonJs)].flatMap((module) => readOr([], () => exportsOf(module)))
}

/** Deeper within an error, there is text in place of what a message cannot carry. */
const DEEPEST = 10

/**
 * The value without what a message cannot carry. Functions are left out. An instance of a class becomes its data, or else text.
 * @param copies by their originals, which may lead to each other
 */
function sendable(value: unknown, copies = new Map<unknown, object>(), depth = 0): unknown {
  const before = copies.get(value)
  if (before !== undefined) return before
  if (isCarried(value)) return value
  if (depth > DEEPEST) return textOf(value)
  if (!(isError(value) || isPlain(value))) return dataOf(value) ?? textOf(value)
  const copy = isError(value) ? new Error() : Array.isArray(value) ? [] : {}
  copies.set(value, copy)
  const keep = (key: string, own: unknown, enumerable: boolean): void => {
    if (typeof own === 'function' || typeof own === 'symbol') return
    const kept = { value: sendable(own, copies, depth + 1), enumerable, writable: true, configurable: true }
    Object.defineProperty(copy, key, kept)
  }
  // Without calls of getters, which may throw.
  for (const [key, { value: own, enumerable }] of Object.entries(Object.getOwnPropertyDescriptors(value)))
    if (enumerable === true) keep(key, own, true)
  for (const key of isError(value) ? ['name', ...KNOWN_KEYS] : []) {
    const own = readOr(undefined, () => Reflect.get(value, key) as unknown)
    if (own !== undefined && !Object.keys(copy).includes(key)) keep(key, own, false)
  }
  return copy
}

/** These kinds of objects have other data than named properties. */
const WITH_INNER_DATA = [Array.isArray, types.isMap, types.isSet, types.isDate, types.isRegExp, types.isArrayBufferView]

/** The properties of an instance that has only data, such as a position or headers. Undefined if its text says more. */
function dataOf(value: unknown): object | undefined {
  return readOr(undefined, () => {
    if (typeof value !== 'object' || value === null || inspect.custom in value) return undefined
    if (WITH_INNER_DATA.some((isOne) => isOne(value))) return undefined
    const entries = Object.entries(value).filter(([, own]) => typeof own !== 'function')
    return entries.length > 0 && isCarried(entries) ? Object.fromEntries(entries) : undefined
  })
}

/** True if `sendable` keeps more of the value than a text. */
function hasData(value: unknown): boolean {
  return isError(value) || isPlain(value) || isCarried(value) || dataOf(value) !== undefined
}

/** A class may have its own way to show an instance, which may throw. */
function textOf(value: unknown): string {
  const shown =
    readOr(undefined, () => inspect(value)) ?? readOr('[object]', () => inspect(value, { customInspect: false }))
  // Node shows no private data, such as the day of a `Temporal.PlainDate`.
  const own = shown.endsWith(' {}') ? readOr(shown, () => String(value)) : shown
  return own.startsWith('[object ') ? shown : own
}

function isCarried(value: unknown): boolean {
  return readOr(false, () => {
    encodeRecord(value)
    return true
  })
}

/** Also of another realm, as of `node:vm`. */
function isError(value: unknown): value is Error {
  return Error.isError(value) || readOr(false, () => value instanceof Error)
}

function isPlain(value: unknown): value is object {
  if (typeof value !== 'object' || value === null) return false
  // A revoked proxy throws.
  const prototype = readOr<unknown>(undefined, () => Object.getPrototypeOf(value))
  return prototype === Object.prototype || prototype === Array.prototype || prototype === null
}

/**
 * The value to reject with. An error gets the property `rank`, unless it has one, and a last line in its stack.
 * @param near functions of the program that may see the class of the error
 */
export async function reviveThrown(
  { value, details, rank, place }: Thrown,
  near: readonly unknown[] = [],
): Promise<unknown> {
  if (!(value instanceof Error)) return value
  for (const { error, classes, hidden } of details) {
    Object.setPrototypeOf(error, (await classOf(classes, near)).prototype as Error)
    // A value that the error inherits here, too, stays enumerable for loggers.
    for (const [key, own] of hidden)
      if (!Object.hasOwn(error, key) && readOr(undefined, () => Reflect.get(error, key) as unknown) !== own)
        hide(error, key, own)
  }
  if (readOr(undefined, () => Reflect.get(value, 'rank') as unknown) === undefined) hide(value, 'rank', rank)
  // A program may have put anything into these properties.
  const stack = readOr(undefined, () => `${value.stack ?? `${value.name}: ${value.message}`}\n    at ${place}`)
  if (stack !== undefined) hide(value, 'stack', stack)
  return value
}

/** Sets a property that does not show when the error is printed. */
function hide(error: Error, name: string, value: unknown): void {
  Object.defineProperty(error, name, { value, configurable: true, writable: true })
}

/** Milliseconds in which a module must answer that is loaded already. If it waits for the task itself, it never does. */
const IMPORT_TIME = 100

/** The program's own class, for which this looks once. Otherwise a class of the same name, whose parent may be the program's own. */
function classOf(classes: readonly ClassText[], near: readonly unknown[]): Promise<ErrorClass> {
  const [first, ...parents] = classes
  if (first === undefined) return Promise.resolve(Error)
  const [name] = first
  const make = async (): Promise<ErrorClass> =>
    (await findClass(first, near)) ?? ({ [name]: class extends (await classOf(parents, near)) {} }[name] as ErrorClass)
  const key = classes.join()
  const found = known.get(key) ?? make()
  known.set(key, found)
  return found
}

/**
 * The class is global, or an export of a module that this process has loaded, or functions of the program see it. Classes that one
 * function has made may have the same name and source. Then only the key of their export tells them apart.
 */
async function findClass(
  [name, source, exports]: ClassText,
  near: readonly unknown[],
): Promise<ErrorClass | undefined> {
  const isIt = (type: unknown): type is ErrorClass =>
    typeof type === 'function' && type.name === name && String(type) === source
  const only = (values: readonly unknown[]): ErrorClass | undefined => {
    const [first, second] = new Set(values.filter(isIt))
    return second === undefined ? first : undefined
  }
  try {
    const found =
      [globalClass(name), ...exports.map(valueOfExport)].find(isIt) ??
      only(classesSeenBy(near, source)) ??
      // On another host, its module may have another path.
      only(exportsWith(name, isIt).map(valueOfExport))
    // The search of ES modules is slow, and would not find a class of CommonJS.
    if (found !== undefined || exports.length > 0) return found
    for (const url of modulesWith(source)) {
      const values = Object.values((await within(IMPORT_TIME, import(url) as Promise<object>)) ?? {})
      if (values.some(isIt)) return only(values)
    }
    return undefined
  } catch {
    // This Node has no inspector, or a module is broken.
    return undefined
  }
}
