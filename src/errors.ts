/**
 * The errors of the library. A wrong argument throws a `RangeError` or `TypeError` before anything is sent. Everything else is an
 * `MpiError`; docs/mpi.md says what each code means.
 */
import { constants } from 'node:os'
import type { Writable } from 'node:stream'

export type MpiErrorCode =
  | 'ERR_TRUNCATE'
  | 'ERR_TIMEOUT'
  | 'ERR_ABORTED'
  | 'ERR_RANK_EXITED'
  | 'ERR_RANK_FAILED'
  | 'ERR_MISMATCH'
  | 'ERR_DEADLOCK'
  | 'ERR_FREED'
  | 'ERR_PROTOCOL'
  | 'ERR_LAUNCH'
  | 'ERR_BUSY'

/** Counts the errors of operations so far, which a program may have caught. */
export const failures = { count: 0 }

/** The error for a wrong argument: a `RangeError` for a number, a `TypeError` for any other value. */
export function refuse(name: string, value: unknown, legal: string): Error {
  failures.count++
  const message = refusal(name, value, legal)
  return typeof value === 'number' ? new RangeError(message) : new TypeError(message)
}

export function refusal(name: string, value: unknown, legal: string): string {
  return `${name} is ${show(value)}; legal: ${legal}`
}

/** A value as messages show it: `7`, `7n`, `"text"`, `an Array`. */
export function show(value: unknown): string {
  if (typeof value === 'string') return JSON.stringify(value)
  if (typeof value === 'bigint') return `${value}n`
  if (value === null || (typeof value !== 'object' && typeof value !== 'function')) return String(value)
  return withArticle(value.constructor?.name ?? 'object')
}

/** `a Float64Array`, `an object`: a name as texts have it. */
export function withArticle(name: string): string {
  return `${/^[AEIO]/i.test(name) ? 'an' : 'a'} ${name}`
}

/** An array of integers from `least` to `most`. */
export function checkIntegers(
  name: string,
  values: unknown,
  least: number,
  most = Infinity,
): asserts values is readonly number[] {
  const range = least === -Infinity ? '' : most === Infinity ? ` from ${least} on` : ` ${least} … ${most}`
  if (!Array.isArray(values)) throw new TypeError(refusal(name, values, `an array of integers${range}`))
  for (const [index, value] of values.entries())
    if (!Number.isSafeInteger(value) || value < least || value > most)
      throw refuse(`${name}[${index}]`, value, `an integer${range}`)
}

/** Facts about a failure, for programs that handle it. */
export interface MpiErrorFacts {
  /** Rank on which the operation was called. */
  readonly rank?: number
  /** Rank at the other end. */
  readonly peer?: number
  readonly tag?: number
  /** Name of the operation, as the user spells it: `receive`, `allreduce`. */
  readonly operation?: string
  /** Name of the communicator. */
  readonly communicator?: string
  readonly cause?: unknown
}

const BRAND = Symbol.for('zmpi.MpiError')

export class MpiError extends Error {
  readonly code: MpiErrorCode
  declare readonly rank: number | undefined
  declare readonly peer: number | undefined
  declare readonly tag: number | undefined
  declare readonly operation: string | undefined
  declare readonly communicator: string | undefined

  constructor(code: MpiErrorCode, message: string, facts: MpiErrorFacts = {}) {
    super(message, 'cause' in facts ? { cause: facts.cause } : undefined)
    this.code = code
    failures.count++
    for (const name of ['rank', 'peer', 'tag', 'operation', 'communicator'] as const) {
      const value = facts[name]
      // Node prints all that is enumerable.
      const enumerable = value !== undefined
      Object.defineProperty(this, name, { value, enumerable, configurable: true, writable: true })
    }
  }

  static {
    Object.defineProperty(this.prototype, 'name', { value: 'MpiError', configurable: true, writable: true })
    Object.defineProperty(this.prototype, BRAND, { value: true })
    // dist/lib has this class twice: for programs and for the launcher, which a program may load as well.
    Object.defineProperty(this, Symbol.hasInstance, {
      value(this: unknown, value: unknown): boolean {
        return this === MpiError ? isMpiError(value) : Function.prototype[Symbol.hasInstance].call(this, value)
      },
    })
  }
}

/** True for an `MpiError` of any copy of this library. */
export function isMpiError(value: unknown): value is MpiError {
  return typeof value === 'object' && value !== null && BRAND in value
}

/** Errors that are common on the file systems of clusters, and that Node calls "Unknown system error". */
const UNNAMED = { EDQUOT: 'disk quota exceeded', ESTALE: 'stale file handle' } as const

/** Returns the same error. One of those that Node does not know gets its name, as its code and in its message. */
export function withErrorName(error: unknown): NodeJS.ErrnoException {
  const known = error as NodeJS.ErrnoException
  for (const code of ['EDQUOT', 'ESTALE'] as const)
    if (error instanceof Error && known.errno === -constants.errno[code])
      Object.assign(error, { code, message: error.message.replace(/^unknown[^,]*/i, `${code}: ${UNNAMED[code]}`) })
  return known
}

/** The result of `read`, or `otherwise` if it throws. */
export function readOr<T>(otherwise: T, read: () => T): T {
  try {
    return read()
  } catch {
    return otherwise
  }
}

const ignore = (): void => {}

/** Milliseconds between two looks at a stream that is full. */
const FULL_STREAM = 5

/**
 * Writes to a stream of the program. If that fails, only `done` gets the error. Even `console.error` would end the process.
 *
 * Loggers and tests replace `write` by functions that never call back. Then `done` is called as soon as the stream has room.
 */
export function tryWrite(stream: Writable, text: string | Uint8Array, done: (error?: Error) => void = ignore): void {
  let isDone = false
  const end = (error?: Error | null): void => {
    // The stream emits the error next.
    if (error && !stream.listeners('error').includes(ignore)) stream.once('error', ignore)
    if (isDone) return
    isDone = true
    done(error ?? undefined)
  }
  const look = (): void => {
    if (isDone || stream.writableLength <= stream.writableHighWaterMark) end()
    else setTimeout(look, FULL_STREAM)
  }
  stream.write(text, end)
  if (Object.hasOwn(stream, 'write')) setImmediate(look)
}

/** True for the error of an operation that its timeout or its signal has ended. */
export function isLimitError(error: unknown): boolean {
  return error instanceof MpiError && (error.code === 'ERR_TIMEOUT' || error.code === 'ERR_ABORTED')
}

/** True for the error of a message that does not fit its target, or of a collective on which the ranks disagree. */
export function isMismatchError(error: unknown): boolean {
  return error instanceof MpiError && error.code === 'ERR_MISMATCH'
}

/** True for the error of an operation that needs a rank which has left. */
export function isDepartureError(error: unknown): error is MpiError {
  return error instanceof MpiError && (error.code === 'ERR_RANK_EXITED' || error.code === 'ERR_RANK_FAILED')
}

/** The error of a send ends with these words only if it is certain that the other rank has not got the message. */
export const UNRECEIVED = 'without receiving it'
