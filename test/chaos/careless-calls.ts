/**
 * The calls of a careless program. Its ranks give calls up, disagree on collectives, free communicators, and do not await everything. Any
 * call may fail. But no call may return a wrong result, lose a message, or use an array after it has settled.
 */
import { setImmediate as turn, setTimeout as sleep } from 'node:timers/promises'
import { inspect, isDeepStrictEqual } from 'node:util'
import { ANY_SOURCE, isMpiError, Op, type Communicator } from '../../src/index.ts'
import { TICK } from '../../src/p2p/outgoing.ts'
import type { Random } from '../support/random.ts'
import { COLLECTIVES, inputOf } from './collectives.ts'
import type { Holder } from './reuse.ts'

/** The pause for which a rank waits for a call. */
export const PATIENCE = 30
/** Elements of a message that no network sends whole. */
const LONG = 70_000
/** Elements of a message whose last piece has only one of them. */
const WITH_SHORT_END = 2 ** 16 + 1
/** More than the records by which a rank may be ahead on the board. */
const REPEATS = 70
/** `scatterArray` is the same collective as `scatter`, with another result. */
const NAMES = Object.keys(COLLECTIVES).filter((name) => name !== 'scatterArray')

/** One rank's part of a step. */
type Step = (comm: Communicator, signal: AbortSignal | undefined) => Promise<unknown>

export interface Plan {
  readonly random: Random
  readonly size: number
  /** Of arrays. */
  readonly lengths: readonly number[]
  readonly mayDisagree: boolean
  /** Messages that nobody receives keep their sender from ending if they are synchronous, or use up its credit. */
  readonly mayBeStuck: boolean
  /** Waits for about the time of so many packets. */
  readonly pause: (length: number) => Promise<void>
  /** Takes the events that `problemOf` judges. */
  readonly tell: (event: string) => void
}

export function compute(milliseconds: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, milliseconds)
}

export async function turns(count: number): Promise<void> {
  for (let left = count; left > 0; left--) await turn()
}

async function allOver(plan: Plan, calls: readonly Promise<unknown>[]): Promise<void> {
  await Promise.all(calls.map((call) => call.catch((error: unknown) => noteError(plan, error))))
}

function expectEqual(actual: unknown, expected: unknown, what: string): void {
  if (!isDeepStrictEqual(actual, expected)) throw new Error(`a wrong result of ${what}`)
}

function collectiveStep({ random, size, lengths, mayDisagree }: Plan, number: number, longShare = 0.1): Step {
  const length = random.chance(longShare) ? LONG : random.pick(lengths)
  const choose = (): { name: string; root: number } => ({ name: random.pick(NAMES), root: random.below(size) })
  const [usual, odd] = [choose(), choose()]
  const choices = Array.from({ length: size }, () => (mayDisagree && random.chance(0.25) ? odd : usual))
  const input = (member: number): Int32Array => inputOf(0, number, member, length)
  return async (comm, signal) => {
    const options = signal && { signal }
    const details = { ...(choices[comm.rank] as typeof usual), length, makes: [], colors: [], keys: [], options }
    const { call, result } = COLLECTIVES[details.name] as (typeof COLLECTIVES)[string]
    const outcome = await call(comm, input(comm.rank), details)
    expectEqual(
      outcome,
      result(
        choices.map((_, member) => input(member)),
        comm.rank,
        details,
      ),
      details.name,
    )
  }
}

/** Begins one collective many times at once. A rank that only sends in it gets so far ahead that the board has no room. */
function repeatedStep(plan: Plan, number: number): Step {
  const step = collectiveStep({ ...plan, lengths: plan.lengths.slice(0, 3), mayDisagree: false }, number, 0)
  return (comm, signal) => {
    const calls = Array.from({ length: REPEATS }, () => step(comm, signal))
    return allOver(plan, calls)
  }
}

/** On several hosts, the array travels in segments, of which only the last one is short. */
function segmentedStep({ random, size }: Plan): Step {
  const root = random.below(size)
  return async (comm, signal) => {
    const all = Int32Array.from({ length: size * 32_768 + 3 }, (_, index) => index)
    const target = comm.rank === root ? all.slice() : new Int32Array(all.length)
    await comm.broadcastInto(target, root, { signal })
    expectEqual(target, all, 'broadcastInto with a signal')
  }
}

/** A collective whose values are objects, or lists of typed arrays. */
function valueStep({ random, size, lengths }: Plan): Step {
  const [length, root, isObject] = [random.pick([...lengths, LONG]), random.below(size), random.chance(0.7)]
  const name = random.pick(['broadcast', 'scatter', 'gather', 'allgather', 'alltoall', 'allreduce', 'scan'] as const)
  const valueOf = (from: number, to = 0): Holder | Int32Array => {
    const array = new Int32Array(length).fill(from * size + to)
    return isObject ? { array } : array
  }
  const each = <T>(make: (member: number) => T): T[] => Array.from({ length: size }, (_, member) => make(member))
  return async (comm, signal) => {
    const [{ rank }, options] = [comm, signal && { signal }]
    const [own, toEach, fromEach] = [valueOf(rank), each((to) => valueOf(rank, to)), each((from) => valueOf(from))]
    const calls = {
      broadcast: () => [comm.broadcast(own, root, options), valueOf(root)],
      scatter: () => [comm.scatter(rank === root ? toEach : undefined, root, options), valueOf(root, rank)],
      gather: () => [comm.gather(own, root, options), rank === root ? fromEach : undefined],
      allgather: () => [comm.allgather(own, options), fromEach],
      alltoall: () => [comm.alltoall(toEach, options), each((from) => valueOf(from, rank))],
      allreduce: () => [comm.allreduce(own, Op.last, options), valueOf(size - 1)],
      scan: () => [comm.scan(own, Op.first, options), valueOf(0)],
    }
    const [outcome, expected] = calls[name]()
    expectEqual(await outcome, expected, `${name} of values`)
  }
}

/** Each rank exchanges an array with its neighbours, perhaps in place. */
function exchangeStep({ random, size, lengths }: Plan, tag: number): Step {
  const [length, shift] = [random.pick([...lengths, LONG]), random.below(size)]
  return async (comm, signal) => {
    const [destination, source] = [(comm.rank + shift) % size, (comm.rank + size - shift) % size]
    const options = { sendTag: tag, receiveTag: tag, signal }
    const value = new Int32Array(length).fill(comm.rank)
    const target = random.pick([undefined, value, new Int32Array(length)])
    const outcome = await (target === undefined
      ? comm.sendReceive(value, destination, source, options)
      : comm.sendReceiveInto(target, value, destination, source, options))
    expectEqual(target ?? outcome, new Int32Array(length).fill(source), 'an exchange')
  }
}

/** Each rank sends some messages to one neighbour, and asks for those of the other in one of several ways. */
function messageStep(plan: Plan, tag: number): Step {
  const { random, size, mayBeStuck, pause, tell } = plan
  const lengths = Array.from({ length: 1 + random.below(4) }, () => random.pick([...plan.lengths, LONG]))
  const [shift, isObject, synchronous] = [random.below(size), random.chance(0.3), mayBeStuck && random.chance(0.5)]
  const arrayOf = (index: number): Int32Array => new Int32Array(lengths[index] ?? 0).fill(index)
  const valueOf = (index: number): unknown => (isObject ? { array: arrayOf(index) } : arrayOf(index))
  return async (comm, signal) => {
    const sender = (comm.rank + size - shift) % size
    const source = random.chance(0.2) ? ANY_SOURCE : sender
    // If all other ranks have left, a wildcard does not wait until this rank has credit for a message to itself.
    const mayLackCredit = mayBeStuck && sender === comm.rank
    const receive = async (): Promise<unknown> => {
      if (isObject || random.chance(0.5)) return comm.receive(source, { tag, signal })
      const target = new Int32Array(Math.max(...lengths))
      return target.slice(0, (await comm.receiveInto(target, source, { tag, signal })).count)
    }
    const receiveAll = async (): Promise<void> => {
      // The sender may have withdrawn some messages.
      for (let next = 0; next < lengths.length; next++) {
        if (random.chance(0.2)) comm.iprobe(source, { tag })
        const value =
          (random.chance(0.3) ? comm.tryReceive(source, { tag })?.value : undefined) ??
          (await receive().catch((error: unknown) => {
            if (isMpiError(error) && error.code === 'ERR_RANK_EXITED' && !mayLackCredit)
              tell(`missed message ${next} of tag ${tag} from ${sender}${source === sender ? '' : ' by a wildcard'}`)
            throw error
          }))
        const found = lengths.findIndex((_, index) => index >= next && isDeepStrictEqual(value, valueOf(index)))
        if (found === -1) throw new Error('a wrong message')
        for (; next < found; next++) tell(`missed message ${next} of tag ${tag} from ${sender}`)
      }
    }
    const sends = lengths.map(async (_, index) => {
      await comm.send(valueOf(index), (comm.rank + shift) % size, { tag, synchronous, signal })
      tell(`sent message ${index} of tag ${tag} from ${comm.rank}`)
    })
    const probe = async (): Promise<unknown> => comm.probe(source, { tag, signal })
    // If the message is long, this only asks for its payload. Then nobody receives it.
    const fetch = async (): Promise<unknown> => probe().then(() => comm.tryReceive(source, { tag }))
    const asked = random.pick([receiveAll, receiveAll, receiveAll, probe, fetch, () => {}])
    await allOver(plan, [...sends, pause(random.below(8)).then<unknown>(asked)])
  }
}

/** The new owners of transferred memory. They leave it as it is until the job ends, because another rank may still use it. */
const OWNERS = new WeakMap<Plan, ArrayBufferLike[]>()

function transfer(plan: Plan, { buffer }: Uint32Array | Float32Array): void {
  OWNERS.set(plan, [...(OWNERS.get(plan) ?? []), structuredClone(buffer, { transfer: [buffer as ArrayBuffer] })])
}

/**
 * Each rank sends an array and then a word. It may transfer that array or its target meanwhile, and the target may not fit. Only the call
 * that has such an array may fail for that. `Reuse` passes arrays of these types as they are.
 */
function unfitStep(plan: Plan, tag: number): Step {
  const { random, size, lengths, pause } = plan
  const [length, shift] = [random.chance(0.7) ? WITH_SHORT_END : random.pick(lengths), random.below(size)]
  const make = (): Uint32Array => Uint32Array.from({ length }, (_, index) => index + 1)
  const maybeTransfer = (array: Uint32Array | Float32Array): void => {
    if (random.chance(0.5)) void pause(random.below(10)).then(() => transfer(plan, array))
  }
  return async (comm, signal) => {
    const [destination, source] = [(comm.rank + shift) % size, (comm.rank + size - shift) % size]
    const options = { tag, signal }
    const array = make()
    const sent = comm.send(array, destination, options).catch((error: unknown) => {
      if (!(error instanceof TypeError && array.length === 0)) throw error
    })
    maybeTransfer(array)
    const receive = async (): Promise<void> => {
      const target = random.pick([undefined, make().fill(0), new Uint32Array(length >> 1), new Float32Array(length)])
      if (target === undefined) {
        const value = await comm.receive(source, options)
        if (value === 'end') return
        expectEqual(value, make(), 'a send whose array may be transferred')
        return expectEqual(await comm.receive(source, options), 'end', 'the receive after it')
      }
      maybeTransfer(target)
      const isFilled = await comm.receiveInto(target, source, options).then(Boolean, (error: unknown) => {
        if (isMpiError(error) && (error.code === 'ERR_TRUNCATE' || error.code === 'ERR_MISMATCH')) return false
        throw error
      })
      if (isFilled && target.length > 0) expectEqual(target, make(), 'a receive whose target may not fit')
    }
    await allOver(plan, [sent, comm.send('end', destination, options), pause(random.below(3)).then(receive)])
  }
}

/** Each makes a communicator with the same ranks. */
const MAKERS: readonly ((comm: Communicator) => Promise<Communicator | undefined>)[] = [
  (comm) => comm.duplicate(),
  (comm) => comm.split(0),
  (comm) => comm.subset(Array.from({ length: comm.size }, (_, rank) => rank)),
  (comm) => comm.cartesian([comm.size]),
]

function chooseStep(plan: Plan, number: number): Step {
  const { random } = plan
  if (random.chance(0.1)) {
    const [make, step] = [random.pick(MAKERS), chooseStep(plan, number)]
    return async (comm, signal) => step((await make(comm)) as Communicator, signal)
  }
  if (random.chance(0.4)) return collectiveStep(plan, number)
  if (random.chance(0.4)) return random.pick([segmentedStep, repeatedStep, valueStep, exchangeStep])(plan, number)
  if (random.chance(0.2)) return unfitStep(plan, number)
  if (random.chance(0.9)) return messageStep(plan, number)
  return async (comm) => (comm.name === 'world' ? undefined : comm.free())
}

/** Ranks that have the same plan and the same state of `random` get the same steps. */
export function chooseSteps(plan: Plan): Step[] {
  return Array.from({ length: 1 + plan.random.below(6) }, (_, number) => chooseStep(plan, number))
}

/** Any other error than an `MpiError` is a problem. */
export function noteError({ mayDisagree, tell }: Plan, error: unknown): void {
  if (!isMpiError(error) || error.code === 'ERR_PROTOCOL' || (error.code === 'ERR_MISMATCH' && !mayDisagree))
    tell(`problem: ${inspect(error).replaceAll('\n', ' ')}`)
}

/** Starts all steps of a rank, or only the first ones. Returns their calls, of which some may be unfinished. */
export async function startSteps(plan: Plan, steps: readonly Step[], comm: Communicator): Promise<Promise<unknown>[]> {
  const { random, pause } = plan
  const calls: Promise<unknown>[] = []
  for (const step of steps.slice(0, random.chance(0.8) ? undefined : random.below(steps.length))) {
    const limit = random.chance(0.25) ? new AbortController() : undefined
    void pause(random.below(10)).then(() => limit?.abort())
    const call = step(comm, limit?.signal).catch((error: unknown) => noteError(plan, error))
    calls.push(call)
    // A rank whose computation has delayed a receiver asks for a larger window.
    if (random.chance(0.02)) void sleep(2 * TICK).then(() => compute(4 * TICK))
    // Sends are buffered after a tick of their clock.
    await Promise.race([call, random.chance(0.05) ? sleep(3 * TICK) : pause(random.pick([0, 3, PATIENCE, PATIENCE]))])
  }
  return calls
}

/**
 * A message is lost if its send has resolved, but its receiver has got a later one, or has heard that the sender had ended. A rank that
 * dies may lose messages. Only a wildcard may then say that its senders have ended, because other ranks may have ended well.
 */
export function problemOf(events: readonly string[]): string | undefined {
  const isLost = (event: string): boolean => {
    const [, message, sender, wildcard] = /^missed (.* from (\d+))( by a wildcard)?$/.exec(event) ?? []
    if (message === undefined || !events.includes(`sent ${message}`)) return false
    return wildcard === undefined || !events.includes(`rank ${sender} dies`)
  }
  return events.find((event) => event.startsWith('problem') || isLost(event))
}
