/** All functions of `zmpi/files` check their arguments, meet the other ranks, and name their file in errors. */
import { existsSync, realpathSync } from 'node:fs'
import { isAbsolute, resolve } from 'node:path'
import { session } from '../bootstrap/world.ts'
import { readOr, refusal, withErrorName } from '../errors.ts'
import { world, type Communicator } from '../index.ts'
import { checkSpelling, isOptions, warnOfIgnored, type MissingOptions } from '../nearest.ts'
import { isWindows } from '../protocol/windows.ts'
import { together } from '../together.ts'

/**
 * Refuses a communicator in place of the options, a misspelt option, and anything else in place of the communicator.
 * @param call its beginning, such as `rows(path`
 * @param missing rank 0 warns of these options, and of limits
 */
export function checkCall(
  call: string,
  options: object,
  known: readonly string[],
  communicator: unknown,
  missing?: MissingOptions,
): void {
  if (!('allgather' in Object(communicator)))
    throw new TypeError(refusal('communicator', communicator, 'a communicator, such as world'))
  if (!isOptions(options)) throw new TypeError(refusal('options', options, `an object with ${known.join(', ')}`))
  if ('allgather' in options)
    throw new TypeError(`the options come before the communicator; legal: ${call}, {}, communicator)`)
  checkSpelling(call, options, known)
  if ((communicator as Communicator).rank > 0) return
  const advice = 'no call of zmpi/files can be given up, but a loop over a file may end by break'
  warnOfIgnored(call.replace(/\(.*/, '()'), options, { timeout: advice, signal: advice, ...missing })
}

/** The path of a call. The program may change its URL or its working directory before the call opens the file. */
export interface CallPath {
  /** Messages name this one. */
  readonly given: string | URL
  /** This one leads to the file from any working directory. */
  readonly fixed: string | URL
}

export function pathOfCall(path: string | URL): CallPath {
  const given = path instanceof URL ? new URL(path) : path
  return { given, fixed: typeof given === 'string' ? fromHere(given) : given }
}

function fromHere(path: string): string {
  if (isWindows) return resolve(path)
  if (isAbsolute(path)) return path
  // After a directory was renamed, `process.cwd()` still has its old name.
  const here = readOr('', () => realpathSync.native('.'))
  // A process may lack the right to pass the directories above its own. And `join` would drop a link that `..` follows.
  return existsSync(here) ? `${here}/${path}` : path
}

/** Calls `work` on all ranks, as `together` does. One rank alone needs no communication. @param name such as `lines` */
export function onAllRanks<T>(
  name: string,
  communicator: Communicator,
  work: (own: Communicator) => Promise<T>,
): Promise<T> {
  if (communicator.size === 1) return work(communicator)
  if (session.isServing && communicator === world) warnOfTask(name)
  return together(`${name}()`, communicator, work)
}

let hasWarned = false

/** No deadlock is reported in a started pool, and other calls of the task would each get a share of the file. */
function warnOfTask(name: string): void {
  const text = `${name}() in a task waits for all ranks of the pool, and has only this rank's share of the file; next: pass the communicator self as its last argument`
  if (!hasWarned) process.stderr.write(`zmpi: warning: ${text}\n`)
  hasWarned = true
}

const NEEDS_ROOM =
  'make room for the whole file; an earlier one of that name keeps its own room until the new one is written'
const NEXT_STEPS: Readonly<Record<string, string>> = {
  ESTALE: 'let no other host remove or replace it while ranks use it',
  ENOSPC: NEEDS_ROOM,
  EDQUOT: NEEDS_ROOM,
}

/** Returns the same error. If a call on an open file has failed, the message gets the path, which Node does not know there. */
export function withPath(error: unknown, path: string | URL): Error {
  const named = withErrorName(error)
  if (named.errno === undefined) return named
  if (named.path === undefined) {
    const next = NEXT_STEPS[named.code ?? '']
    named.path = String(path)
    named.message = `${named.message} '${named.path}'${next === undefined ? '' : `; next: ${next}`}`
  }
  // The stack begins with the message. The old one may also end before the line of the program.
  Error.captureStackTrace(named)
  return named
}
