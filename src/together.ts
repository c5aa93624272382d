/**
 * Calls that all ranks make together, and that need several steps, such as `counter()`, `lines()` and `resume()`. For the program,
 * such a call is one collective. If the steps ran on the program's communicator, each rank would mix them with the program's next
 * collectives in another order.
 */
import { withErrorName } from './errors.ts'
import { hostName, MpiError, type Communicator } from './index.ts'
import { shareInProcess } from './package.ts'

/** The communicators of the calls that have not ended. A session frees those that a failed function has left behind. */
export const unfinished = shareInProcess('unfinished calls', () => new Set<Promise<Communicator>>())

/**
 * Calls a function with a communicator that only this call uses: the program may call other collectives meanwhile. All ranks
 * call it in the same order as other collectives.
 * @param call as the program has made it, such as `counter(10)`, for errors and reports
 */
export async function together<T>(
  call: string,
  communicator: Communicator,
  work: (own: Communicator) => Promise<T>,
): Promise<T> {
  const named: { duplicate(call: { readonly reportedCall: string }): Promise<Communicator> } = communicator
  const made = named.duplicate({ reportedCall: call }).catch((error: Error) => {
    error.message = error.message.replace(/^duplicate\(.*?\)/, call)
    throw error
  })
  let own: Communicator | undefined
  unfinished.add(made)
  try {
    own = await made
    return await work(own)
  } finally {
    unfinished.delete(made)
    await own?.free()
  }
}

type StepOutcome<T> = { readonly value: T } | { readonly error: unknown; readonly host: string }

function outcomeOf<T>(step: Promise<T>): Promise<StepOutcome<T>> {
  return step.then(
    (value) => ({ value }),
    (error: unknown) => ({ error: withErrorName(error), host: hostName() }),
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
