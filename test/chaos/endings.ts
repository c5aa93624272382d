/**
 * Ends ranks at random moments of a careless program. They give calls up, disagree on collectives, free communicators, and do not await
 * everything. Any call may fail. But no rank may break the protocol or hang, and no call may return a wrong result or lose a message.
 *
 * All ranks run in this process, so a minute tries thousands of orders of events.
 */
import { setImmediate as turn, setTimeout as sleep } from 'node:timers/promises'
import { inspect, isDeepStrictEqual } from 'node:util'
import { OPENING_CALL } from '../../src/comm/board-switch.ts'
import { isMpiError } from '../../src/errors.ts'
import { ANY_SOURCE, Op, type Communicator } from '../../src/index.ts'
import type { Endpoint } from '../../src/p2p/endpoint.ts'
import { describeWaiting, FINALIZED } from '../../src/p2p/operation.ts'
import { TICK } from '../../src/p2p/outgoing.ts'
import { Countdown } from '../../src/wait-limits.ts'
import { makeJob, type JobOptions, type TestJob } from '../support/job.ts'
import { NETWORKS, overMemory, type OpenNetwork } from '../support/networks.ts'
import { Random } from '../support/random.ts'
import { COLLECTIVES, inputOf } from './collectives.ts'
import { MEMORY_LENGTHS } from './over-memory.ts'

/** Turns of the event loop for which a rank waits for a call. */
const PATIENCE = 30
/** Milliseconds in which all ranks must end, once they have begun to. */
const TIME_TO_END = 20_000
/** `scatterArray` is the same collective as `scatter`, with another result. */
const NAMES = Object.keys(COLLECTIVES).filter((name) => name !== 'scatterArray')

/** One rank's part of a step. Any other error than an `MpiError` is a problem. */
type Step = (comm: Communicator, signal: AbortSignal | undefined) => Promise<unknown>

/** By `finalize()`, by `process.exit(0)`, or by its death. */
type Ending = 'finalizes' | 'exits' | 'dies'

interface Plan {
  readonly random: Random
  readonly size: number
  readonly mayDisagree: boolean
  /** Messages that nobody receives keep their sender from ending if they are synchronous, or use up its credit. */
  readonly mayBeStuck: boolean
  /** Messages whose sends have resolved, and messages that their receivers have missed because the sender had ended. */
  readonly sent: Set<string>
  readonly missed: Set<string>
}

async function turns(count: number): Promise<void> {
  for (let left = count; left > 0; left--) await turn()
}

function expectEqual(actual: unknown, expected: unknown, what: string): void {
  if (!isDeepStrictEqual(actual, expected)) throw new Error(`a wrong result of ${what}`)
}

function collectiveStep({ random, size, mayDisagree }: Plan, number: number): Step {
  const length = random.pick(MEMORY_LENGTHS)
  const choose = (): { name: string; root: number } => ({ name: random.pick(NAMES), root: random.below(size) })
  const [usual, odd] = [choose(), choose()]
  const choices = Array.from({ length: size }, () => (mayDisagree && random.chance(0.25) ? odd : usual))
  const inputs = (): Int32Array[] => choices.map((_, member) => inputOf(0, number, member, length))
  return async (comm) => {
    const details = { ...(choices[comm.rank] as typeof usual), length, makes: [], colors: [], keys: [] }
    const { call, result } = COLLECTIVES[details.name] as (typeof COLLECTIVES)[string]
    const outcome = await call(comm, inputs()[comm.rank] as Int32Array, details)
    expectEqual(outcome, result(inputs(), comm.rank, details), details.name)
  }
}

function limitedStep({ random, size }: Plan): Step {
  const [length, isInPlace] = [random.pick([...MEMORY_LENGTHS, 70_000]), random.chance(0.5)]
  return async (comm, signal) => {
    const ones = new Int32Array(length).fill(1)
    const sum = await (isInPlace
      ? comm.allreduceInto(ones, Op.sum, { signal })
      : comm.allreduce(ones, Op.sum, { signal }))
    expectEqual(sum ?? ones, new Int32Array(length).fill(size), 'allreduce with a signal')
  }
}

/** Each rank sends some messages to one neighbour, and asks for those of the other in one of several ways. */
function messageStep({ random, size, mayBeStuck, sent, missed }: Plan, tag: number): Step {
  const lengths = Array.from({ length: 1 + random.below(4) }, () => random.pick([...MEMORY_LENGTHS, 70_000]))
  const [shift, isObject, synchronous] = [random.below(size), random.chance(0.3), mayBeStuck && random.chance(0.5)]
  const arrayOf = (index: number): Int32Array => new Int32Array(lengths[index] ?? 0).fill(index)
  const valueOf = (index: number): unknown => (isObject ? { array: arrayOf(index) } : arrayOf(index))
  return async (comm, signal) => {
    const sender = (comm.rank + size - shift) % size
    const source = random.chance(0.2) ? ANY_SOURCE : sender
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
            if (isMpiError(error) && error.code === 'ERR_RANK_EXITED')
              missed.add(`${next} of tag ${tag} from ${sender}`)
            throw error
          }))
        next = lengths.findIndex((_, index) => index >= next && isDeepStrictEqual(value, valueOf(index)))
        if (next === -1) throw new Error('a wrong message')
      }
    }
    const sends = lengths.map(async (_, index) => {
      await comm.send(valueOf(index), (comm.rank + shift) % size, { tag, synchronous, signal })
      sent.add(`${index} of tag ${tag} from ${comm.rank}`)
    })
    const asked = random.pick([receiveAll, receiveAll, async () => comm.probe(source, { tag, signal }), () => {}])
    for (const outcome of await Promise.allSettled([...sends, turns(random.below(8)).then<unknown>(asked)]))
      if (outcome.status === 'rejected' && !isMpiError(outcome.reason)) throw outcome.reason
  }
}

function chooseStep(plan: Plan, number: number): Step {
  const { random } = plan
  if (random.chance(0.1)) {
    const step = chooseStep(plan, number)
    return async (comm, signal) => step(await comm.duplicate(), signal)
  }
  if (random.chance(0.4)) return collectiveStep(plan, number)
  if (random.chance(0.15)) return limitedStep(plan)
  return random.chance(0.1) ? async (comm) => comm.free() : messageStep(plan, number)
}

/** Ends a rank. Tells the other ranks as the launcher does: when they have all its messages. */
async function end({ endpoints }: TestJob, endpoint: Endpoint, ending: Ending, random: Random): Promise<void> {
  const tell = async (other: Endpoint): Promise<void> => {
    await turns(random.below(12))
    const sent = ending === 'dies' ? 0 : (endpoint.peers.known[other.rank]?.messagesSent ?? 0)
    for (let left = PATIENCE; left > 0 && other.peers.get(endpoint.rank).messagesReceived < sent; left--) {
      other.look()
      await turn()
    }
    other.departed(endpoint.rank, { how: ending === 'dies' ? 'failed' : 'ended', detail: '' })
  }
  try {
    if (ending === 'finalizes') await endpoint.finish()
    if (ending === 'exits') endpoint.handOver()
  } finally {
    endpoint.giveUp(FINALIZED)
    await Promise.all([endpoint.close(), ...endpoints.filter((other) => other !== endpoint).map(tell)])
  }
}

/** A rank that exits may have to wait until its receivers read, which blocks this thread. So only some networks allow that. */
function chooseNetwork(random: Random): { open: OpenNetwork; endings: readonly Ending[] } {
  if (random.chance(0.2)) return { open: random.pick(NETWORKS).open, endings: ['dies'] }
  const direct = random.pick(['yes', 'no', 'refused'] as const)
  const open = overMemory({
    seed: random.word(),
    delay: random.below(5),
    eagerLimit: random.pick([256, 1024, 8192]),
    fragmentBytes: random.pick([1024, 4096, 65_536]),
    direct,
    followedBytes: random.pick([0, 3000, 65_536]),
  })
  return { open, endings: direct === 'refused' ? ['dies'] : ['dies', 'exits'] }
}

function chooseOptions({ random, size, mayBeStuck }: Plan): JobOptions {
  return {
    windowBytes: random.pick([2048, 16_384, 1 << 20]),
    windowSlots: mayBeStuck && random.chance(0.5) ? 4 : 65_536,
    budgetBytes: random.pick([0, 20_000, 1 << 27]),
    ...(random.chance(0.2) ? { hosts: Array.from({ length: size }, (_, rank) => rank >> 1) } : {}),
  }
}

function describeRank(endpoint: Endpoint): string {
  const waits = [...endpoint.buffered(), ...endpoint.waiting()].map((operation) => describeWaiting(operation))
  const gone = [...endpoint.peers].filter(({ departure }) => departure !== undefined).map(({ rank }) => rank)
  return `rank ${endpoint.rank} waits for [${waits.join(', ')}] and knows that [${gone.join(', ')}] have left`
}

/** Returns what went wrong, or undefined. */
export async function runEnding(seed: number): Promise<string | undefined> {
  const random = new Random(seed)
  const [size, { open, endings }] = [2 + random.below(4), chooseNetwork(random)]
  const [mayDisagree, mayBeStuck] = [random.chance(0.5), random.chance(0.25)]
  const plan: Plan = { random, size, mayDisagree, mayBeStuck, sent: new Set(), missed: new Set() }
  const ending = new Set<number>()
  const job = await makeJob(size, open, { ...chooseOptions(plan), ending })
  const problems: string[] = []
  const note = (error: unknown): void => {
    if (!isMpiError(error) || (error.code === 'ERR_MISMATCH' && !mayDisagree)) problems.push(inspect(error))
  }
  const comms = await Promise.all(job.ranks.map((world) => world.duplicate()))
  // Ranks that share memory use their board from about here on.
  if (job.endpoints[0]?.assembly() !== undefined)
    for (let calls = random.pick([0, OPENING_CALL - 2, OPENING_CALL + 2]); calls > 0; calls--)
      await Promise.all(comms.map((comm) => comm.barrier()))
  const steps = Array.from({ length: 1 + random.below(6) }, (_, number) => chooseStep(plan, number))
  const run = async (comm: Communicator): Promise<void> => {
    const calls: Promise<unknown>[] = []
    for (const step of steps.slice(0, random.chance(0.8) ? undefined : random.below(steps.length))) {
      const limit = random.chance(0.25) ? new AbortController() : undefined
      void turns(random.below(10)).then(() => limit?.abort())
      const call = step(comm, limit?.signal).catch(note)
      calls.push(call)
      // Sends are buffered after a tick of their clock.
      await Promise.race([call, random.chance(0.05) ? sleep(3 * TICK) : turns(random.pick([0, 3, PATIENCE, PATIENCE]))])
    }
    const how = random.chance(0.8) ? 'finalizes' : random.pick(endings)
    ending.add(comm.rank)
    await end(job, job.endpoints[comm.rank] as Endpoint, how, random).catch(note)
    await Promise.all(calls)
  }
  let isOver = false
  void Promise.all(comms.map(run)).then(() => (isOver = true))
  while (ending.size < size) await sleep(1)
  const limit = new Countdown(mayBeStuck ? 10 * TICK : TIME_TO_END)
  while (!isOver && !limit.isOver()) await sleep(1)
  for (const [rank, peer, reason] of job.lost)
    if (reason.startsWith('protocol error')) problems.push(`rank ${rank} lost rank ${peer}: ${reason}`)
  if (!isOver && !mayBeStuck) problems.push(`not all has ended:\n${job.endpoints.map(describeRank).join('\n')}`)
  for (const message of plan.missed) if (plan.sent.has(message)) problems.push(`message ${message} was lost`)
  await job.abandon()
  return problems[0]
}
