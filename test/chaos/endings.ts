/**
 * Ends ranks at random moments of a careless program. They give calls up, disagree on collectives, free communicators, and do not await
 * everything. Any call may fail. But no rank may break the protocol, and no call may return a wrong result.
 *
 * All ranks run in this process, so a minute tries thousands of orders of events.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { OPENING_CALL } from '../../src/comm/board-switch.ts'
import { isMpiError } from '../../src/errors.ts'
import { ANY_SOURCE, Op, type Communicator } from '../../src/index.ts'
import type { Endpoint } from '../../src/p2p/endpoint.ts'
import { describeWaiting, FINALIZED } from '../../src/p2p/operation.ts'
import { TICK } from '../../src/p2p/outgoing.ts'
import { Countdown } from '../../src/wait-limits.ts'
import { makeJob, type TestJob } from '../support/job.ts'
import { NETWORKS, overMemory } from '../support/networks.ts'
import { Random } from '../support/random.ts'
import { COLLECTIVES, inputOf } from './collectives.ts'
import { MEMORY_LENGTHS } from './over-memory.ts'

/** Turns of the event loop for which a rank waits for a call. */
const PATIENCE = 30
/** Milliseconds for a job. */
const TIME_TO_END = 20_000
/** `scatterArray` is the same collective as `scatter`, with another result. */
const NAMES = Object.keys(COLLECTIVES).filter((name) => name !== 'scatterArray')

/** One rank's part of a step. It rejects with a text if a result is wrong. */
type Step = (comm: Communicator, signal: AbortSignal | undefined) => Promise<unknown>

async function turns(count: number): Promise<void> {
  for (let turn = 0; turn < count; turn++) await new Promise((resolve) => setImmediate(resolve))
}

function expectEqual(actual: unknown, expected: unknown, what: string): void {
  if (!isDeepStrictEqual(actual, expected)) throw new Error(`a wrong result of ${what}`)
}

function collectiveStep(random: Random, size: number, number: number): Step {
  const length = random.pick(MEMORY_LENGTHS.slice(0, -1))
  const choose = (): { name: string; root: number } => ({ name: random.pick(NAMES), root: random.below(size) })
  const [usual, odd] = [choose(), choose()]
  const disagreement = random.pick([0, 0, 0.4])
  const choices = Array.from({ length: size }, () => (random.chance(disagreement) ? odd : usual))
  const inputs = (): Int32Array[] => choices.map((_, member) => inputOf(0, number, member, length))
  return async (comm) => {
    const details = { ...(choices[comm.rank] as typeof usual), length, makes: [], colors: [], keys: [] }
    const { call, result } = COLLECTIVES[details.name] as (typeof COLLECTIVES)[string]
    const outcome = await call(comm, inputs()[comm.rank] as Int32Array, details)
    expectEqual(outcome, result(inputs(), comm.rank, details), details.name)
  }
}

function limitedStep(random: Random, size: number): Step {
  const length = random.pick(MEMORY_LENGTHS)
  return async (comm, signal) => {
    const sum = await comm.allreduce(new Int32Array(length).fill(1), Op.sum, { signal })
    expectEqual(sum, new Int32Array(length).fill(size), 'allreduce with a signal')
  }
}

/** Each rank sends to one neighbour and asks for the message of the other, or leaves one of the two out. */
function messageStep(random: Random, size: number, tag: number, synchronous: boolean): Step {
  const [length, shift] = [random.pick(MEMORY_LENGTHS), random.below(size)]
  const value = (): Int32Array => inputOf(0, tag, 0, length)
  return async (comm, signal) => {
    const source = random.chance(0.2) ? ANY_SOURCE : (comm.rank + size - shift) % size
    const target = new Int32Array(length)
    const ways = [
      async () => expectEqual(await comm.receive(source, { tag, signal }), value(), 'receive'),
      async () => {
        await comm.receiveInto(target, source, { tag, signal })
        expectEqual(target, value(), 'receiveInto')
      },
      async () => {
        await turns(random.below(8))
        expectEqual(comm.tryReceive(source, { tag })?.value ?? value(), value(), 'tryReceive')
      },
      () => comm.probe(source, { tag, signal }),
      () => undefined,
    ]
    const sent = random.chance(0.9) && comm.send(value(), (comm.rank + shift) % size, { tag, synchronous, signal })
    for (const outcome of await Promise.allSettled([sent, random.pick(ways)()]))
      if (outcome.status === 'rejected' && !isMpiError(outcome.reason)) throw outcome.reason
  }
}

function chooseStep(random: Random, size: number, number: number, mayBeSynchronous: boolean): Step {
  if (random.chance(0.45)) return collectiveStep(random, size, number)
  if (random.chance(0.15)) return limitedStep(random, size)
  if (random.chance(0.1)) return (comm) => comm.free()
  return messageStep(random, size, number, mayBeSynchronous && random.chance(0.7))
}

/** Ends a rank as `finalize` or its death does. Tells the other ranks as the launcher does: when they have all its messages. */
async function end({ endpoints }: TestJob, endpoint: Endpoint, how: 'ended' | 'failed', random: Random): Promise<void> {
  try {
    if (how === 'ended') await endpoint.finish()
  } finally {
    endpoint.giveUp(FINALIZED)
    const tell = async (other: Endpoint): Promise<void> => {
      await turns(random.below(12))
      const sent = how === 'ended' ? (endpoint.peers.known[other.rank]?.messagesSent ?? 0) : 0
      for (let turn = 0; turn < PATIENCE && other.peers.get(endpoint.rank).messagesReceived < sent; turn++)
        await turns(1)
      other.departed(endpoint.rank, { how, detail: '' })
    }
    await Promise.all([endpoint.close(), ...endpoints.filter((other) => other !== endpoint).map(tell)])
  }
}

function openJob(random: Random): Promise<TestJob> {
  const inMemory = overMemory({
    seed: random.word(),
    delay: random.below(5),
    eagerLimit: random.pick([256, 1024, 8192]),
    fragmentBytes: random.pick([1024, 4096, 65_536]),
    direct: random.pick(['yes', 'no', 'refused']),
    followedBytes: random.pick([0, 3000, 65_536]),
  })
  const size = 2 + random.below(4)
  return makeJob(size, random.chance(0.8) ? inMemory : random.pick(NETWORKS).open, {
    windowBytes: random.pick([2048, 16_384, 1 << 20]),
    windowSlots: random.pick([4, 65_536]),
    budgetBytes: random.pick([0, 20_000, 1 << 27]),
    ...(random.chance(0.2) ? { hosts: Array.from({ length: size }, (_, rank) => rank >> 1) } : {}),
  })
}

function describeRank(endpoint: Endpoint): string {
  const sends = [...endpoint.buffered(), ...endpoint.waiting()].map((operation) => describeWaiting(operation))
  const gone = [...endpoint.peers].filter(({ departure }) => departure !== undefined).map(({ rank }) => rank)
  return `rank ${endpoint.rank} waits for [${sends.join(', ')}] and knows that [${gone.join(', ')}] have left`
}

/** Returns what went wrong, or undefined. */
export async function runEnding(seed: number): Promise<string | undefined> {
  const random = new Random(seed)
  const job = await openJob(random)
  const problems: string[] = []
  const note = (error: unknown): void => {
    if (!isMpiError(error)) problems.push(error instanceof Error ? (error.stack ?? error.message) : String(error))
  }
  const comms = await Promise.all(job.ranks.map((world) => world.duplicate()))
  // Ranks that share memory use their board from about here on.
  if (job.endpoints[0]?.assembly() !== undefined)
    for (let calls = random.pick([0, OPENING_CALL - 2, OPENING_CALL + 2]); calls > 0; calls--)
      await Promise.all(comms.map((comm) => comm.barrier()))
  // A synchronous message that nobody receives keeps its sender from ending.
  const mayBeStuck = random.chance(0.25)
  const steps = Array.from({ length: 1 + random.below(6) }, (_, number) =>
    chooseStep(random, comms.length, number, mayBeStuck),
  )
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
    await end(job, job.endpoints[comm.rank] as Endpoint, random.chance(0.1) ? 'failed' : 'ended', random).catch(note)
    await Promise.all(calls)
  }
  const limit = new Countdown(mayBeStuck ? 10 * TICK : TIME_TO_END)
  let isOver = false
  void Promise.all(comms.map(run)).then(() => (isOver = true))
  while (!isOver && !limit.isOver()) await sleep(1)
  for (const [rank, peer, reason] of job.lost)
    if (reason.startsWith('protocol error')) problems.push(`rank ${rank} lost rank ${peer}: ${reason}`)
  if (!isOver && !mayBeStuck) problems.push(`not all has ended:\n${job.endpoints.map(describeRank).join('\n')}`)
  await job.abandon()
  return problems[0]
}
