/** Calls that all ranks make together, with several collectives one after the other. */
import { session } from '../bootstrap/world.ts'
import { refusal } from '../errors.ts'
import { hostName, MpiError, world, type Communicator } from '../index.ts'
import { checkSpelling } from '../nearest.ts'

/**
 * Calls a function with a communicator that only this call uses: the program may call other collectives meanwhile. All ranks
 * call it in the same order as other collectives.
 * @param name of the function that the program has called, for errors and reports
 */
export async function together<T>(
  name: string,
  communicator: Communicator,
  work: (own: Communicator) => Promise<T>,
): Promise<T> {
  if (communicator.size === 1) return work(communicator)
  if (session.isServing && communicator === world) warnOfTask(name)
  const named: { duplicate(call: { readonly reportedCall: string }): Promise<Communicator> } = communicator
  const own = await named.duplicate({ reportedCall: `${name}()` }).catch((error: Error) => {
    error.message = error.message.replace(/^duplicate\(.*?\)/, `${name}()`)
    throw error
  })
  try {
    return await work(own)
  } finally {
    await own.free()
  }
}

let hasWarned = false

/** No deadlock is reported in a started pool, and other calls of the task would each get a share of the file. */
function warnOfTask(name: string): void {
  const text = `${name}() in a task waits for all ranks of the pool, and has only this rank's share of the file; next: pass the communicator self as its last argument`
  if (!hasWarned) process.stderr.write(`zmpi: warning: ${text}\n`)
  hasWarned = true
}

type StepOutcome<T> = { readonly value: T } | { readonly error: unknown; readonly host: string }

function outcomeOf<T>(step: Promise<T>): Promise<StepOutcome<T>> {
  return step.then(
    (value) => ({ value }),
    (error: unknown) => ({ error, host: hostName() }),
  )
}

/**
 * Waits for a step of every rank. Resolves with all results, or rejects on all ranks if one step has, or a rank has died. In a
 * collective, only some ranks would notice that: those that wait for the dead one.
 */
export async function agree<T>(communicator: Communicator, step: Promise<T>): Promise<T[]> {
  const { rank, size } = communicator
  const own = await outcomeOf(step)
  if (rank > 0) await communicator.send(own, 0)
  const others = Array.from({ length: rank > 0 ? 0 : size - 1 }, (_, index) =>
    communicator.receive<StepOutcome<T>>(index + 1).catch((error: unknown) => ({ error, host: hostName() })),
  )
  const all = await fromRoot(communicator, async () => [own, ...(await Promise.all(others))])
  // Each rank may have its own reason.
  if ('error' in own) throw own.error
  return all.map((outcome, index) => {
    if ('value' in outcome) return outcome.value
    const { error, host } = outcome
    if (!(error instanceof Error)) throw error
    // Messages carry the facts of an MpiError, but not its class.
    if (error.name === 'MpiError') throw new MpiError((error as MpiError).code, error.message, error)
    error.message = `rank ${index} on ${host}: ${error.message}`
    throw error
  })
}

/** Calls a function on rank 0. Resolves with its result on all ranks, or rejects on all. */
export async function fromRoot<T>(communicator: Communicator, work: () => Promise<T>): Promise<T> {
  const { rank, size } = communicator
  const outcome = await (rank === 0 ? outcomeOf(work()) : communicator.receive<StepOutcome<T>>(0))
  // A dead rank needs no result.
  const sends = Array.from({ length: rank > 0 ? 0 : size - 1 }, (_, index) =>
    communicator.send(outcome, index + 1).catch(() => {}),
  )
  await Promise.all(sends)
  if ('error' in outcome) throw outcome.error
  return outcome.value
}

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
