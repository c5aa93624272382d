/**
 * A message carries an error as its nearest class of the language and its fields. Both forms of a value, `tree.ts` and `graph.ts`,
 * take an error apart with `fieldsOf`, and make it again with `emptyError` and `defineField`.
 */

/** A message names a class by its index here. */
const CLASSES = [Error, EvalError, RangeError, ReferenceError, SyntaxError, TypeError, URIError, AggregateError]

/** Programs tell errors apart by these properties, so they also travel if they are inherited or not enumerable. */
export const KNOWN_KEYS: readonly string[] = ['message', 'stack', 'cause', 'errors', 'code']
/** If a block and the disposal of its `using` both throw, these properties have the two errors. */
const SUPPRESSED_KEYS = [...KNOWN_KEYS, 'error', 'suppressed']

export interface ErrorFields {
  /** The index of its class. */
  readonly type: number
  readonly fields: readonly (readonly [key: string, value: unknown])[]
  /** So many fields at the beginning are not enumerable. */
  readonly hidden: number
}

/** Runs the getters of the error, and passes their errors on. */
export function fieldsOf(error: Error): ErrorFields {
  // An error of another realm is an instance of none of the classes.
  const type = Math.max(
    CLASSES.findLastIndex((parent) => error instanceof parent),
    0,
  )
  const fields: [string, unknown][] = []
  const name: unknown = error.name
  for (const key of name === 'SuppressedError' ? SUPPRESSED_KEYS : KNOWN_KEYS) {
    if (isEnumerable(error, key)) continue
    const value: unknown = key === 'stack' ? stackOf(error) : Reflect.get(error, key)
    if ((value ?? '') !== '' || Object.hasOwn(error, key)) fields.push([key, value])
  }
  if (name !== CLASSES[type]?.name && !isEnumerable(error, 'name')) fields.push(['name', name])
  const hidden = fields.length
  for (const key of Object.keys(error)) fields.push([key, Reflect.get(error, key)])
  return { type, fields, hidden }
}

/** The program's `Error.prepareStackTrace` may return V8's call sites, which cannot travel. They become the usual text. */
function stackOf(error: Error): unknown {
  const stack: unknown = error.stack
  const isOfSites = Array.isArray(stack) && stack.length > 0 && 'getFileName' in Object(stack[0])
  return isOfSites ? [Error.prototype.toString.call(error), ...(stack as unknown[])].join('\n    at ') : stack
}

/** True if the error's own class is one of the language's. */
export function keepsClass(error: Error): boolean {
  const prototype: unknown = Object.getPrototypeOf(error)
  return CLASSES.some((type) => type.prototype === prototype)
}

function isEnumerable(error: Error, key: string): boolean {
  return Object.prototype.propertyIsEnumerable.call(error, key)
}

/** `new Error()` records the calls that have led to it, which takes five times as long as to deserialize an error. */
let newError: (() => Error) | undefined

function prepareNewError(): () => Error {
  // Most programs send no error, and this module takes milliseconds to load.
  const { deserialize, serialize } = process.getBuiltinModule('node:v8')
  const model = new Error()
  delete model.stack
  const bytes = serialize(model)
  return () => deserialize(bytes) as Error
}

/** An error without properties. Throws an `Error` if `type` is not the index of a class. */
export function emptyError(type: unknown): Error {
  const parent = typeof type === 'number' ? CLASSES[type] : undefined
  if (parent === undefined) throw new Error('an error of no class')
  const error = (newError ??= prepareNewError())()
  // The sender's stack, if there is one, comes as a field.
  Reflect.deleteProperty(error, 'stack')
  return Object.setPrototypeOf(error, parent.prototype) as Error
}

/** Unlike an assignment, this runs no setter, such as that of `__proto__`. */
export function defineField(object: object, key: string, value: unknown, enumerable: boolean): void {
  Object.defineProperty(object, key, { value, enumerable, writable: true, configurable: true })
}
