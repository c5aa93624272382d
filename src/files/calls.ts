/** The beginning that the functions of `zmpi/files` have in common: they check their arguments, and meet the other ranks. */
import { session } from '../bootstrap/world.ts'
import { refusal } from '../errors.ts'
import { world, type Communicator } from '../index.ts'
import { checkSpelling } from '../nearest.ts'
import { together } from '../together.ts'

/**
 * Refuses a communicator in place of the options, a misspelt option, and anything else in place of the communicator.
 * @param call its beginning, such as `rows(path`
 */
export function checkCall(call: string, options: object, known: readonly string[], communicator: unknown): void {
  if (!('allgather' in Object(communicator)))
    throw new TypeError(refusal('communicator', communicator, 'a communicator, such as world'))
  if (typeof options !== 'object' || options === null)
    throw new TypeError(refusal('options', options, `an object with ${known.join(', ')}`))
  if ('allgather' in options)
    throw new TypeError(`the options come before the communicator; legal: ${call}, {}, communicator)`)
  checkSpelling(call, options, known)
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
