/**
 * Runs one careless program after the other in the same job, as a session does. Each has a communicator of its own, which all ranks then
 * free. That must end all its calls, and return all credit. Otherwise a job of weeks would come to a halt.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Communicator } from '../../src/index.ts'
import type { Endpoint } from '../../src/p2p/endpoint.ts'
import { describeWaiting } from '../../src/p2p/operation.ts'
import { Countdown } from '../../src/wait-limits.ts'
import { makeJob, type JobOptions, type TestJob } from '../support/job.ts'
import { NETWORKS, overMemory } from '../support/networks.ts'
import { Random } from '../support/random.ts'
import { scope } from '../support/scripted-peer.ts'
import { chooseSteps, PATIENCE, problemOf, startSteps, turns, type Plan } from './careless-calls.ts'
import { chooseOptions } from './endings.ts'
import { chooseMemory, MEMORY_LENGTHS } from './over-memory.ts'
import { Reuse } from './reuse.ts'

const PROGRAMS = 4
/** Milliseconds in which a program must be over, once all ranks have freed its communicator. */
const TIME_TO_REST = 20_000

/** What a rank still holds, or lacks. */
function leakOf(endpoint: Endpoint, all: readonly Endpoint[], options: JobOptions): string | undefined {
  const { rank, peers } = endpoint
  const operations = [...endpoint.waiting(), ...endpoint.buffered()].map((operation) => describeWaiting(operation))
  if (operations.length > 0 || endpoint.isBusy) return `rank ${rank} waits for [${operations.join(', ')}]`
  if (endpoint.isLimited) return `rank ${rank} watches a signal`
  for (const { rank: other, transfers, window, messagesSent, piecesSent } of peers) {
    if (transfers.size > 0 || transfers.unasked > 0) return `rank ${rank} expects a payload from rank ${other}`
    const otherEnd = (all[other] as Endpoint).peers.get(rank)
    // At the end of a job, the launcher would take a difference for lost messages.
    if (messagesSent !== otherEnd.messagesReceived || piecesSent !== otherEnd.piecesReceived)
      return `ranks ${rank} and ${other} have counted different numbers of messages`
    const { owedBytes, owedSlots } = otherEnd.window
    const [bytes, slots] = [window.availableBytes + owedBytes - window.growth, window.availableSlots + owedSlots]
    if (bytes !== options.windowBytes || slots !== options.windowSlots)
      return `rank ${rank} has credit for ${bytes} bytes and ${slots} messages to rank ${other}`
  }
  return undefined
}

/** Returns what is left of a program, or undefined. */
async function runProgram({ ranks, endpoints }: TestJob, plan: Plan, options: JobOptions): Promise<string | undefined> {
  const comms = await Promise.all(ranks.map((world) => world.duplicate()))
  const [steps, reuse] = [chooseSteps(plan), new Reuse()]
  const start = async (comm: Communicator): Promise<Promise<unknown>[]> => {
    const calls = await startSteps(plan, steps, reuse.wrap(comm))
    await turns(plan.random.below(PATIENCE))
    await comm.free()
    return calls
  }
  let isOver = false
  void Promise.all((await Promise.all(comms.map(start))).flat()).then(() => (isOver = true))
  let leak: string | undefined
  const limit = new Countdown(TIME_TO_REST)
  do {
    await sleep(1)
    for (const comm of reuse.communicators) await comm.free()
    for (const endpoint of endpoints) {
      endpoint.look()
      // The call that makes a communicator may fail on some ranks. They get messages for one that they cannot free.
      for (const { context } of [...endpoint.inbox.unexpected]) endpoint.inbox.forget(context, scope)
    }
    leak = endpoints.map((endpoint) => leakOf(endpoint, endpoints, options)).find((text) => text !== undefined)
    if (!isOver) leak ??= 'a call has not settled'
  } while (leak !== undefined && !limit.isOver())
  return leak ?? reuse.problems()[0]
}

/** Returns what went wrong, or undefined. */
export async function runLeaks(seed: number): Promise<string | undefined> {
  const random = new Random(seed)
  const open = random.chance(0.2) ? random.pick(NETWORKS).open : overMemory(chooseMemory(random))
  const [size, mayDisagree, mayBeStuck] = [2 + random.below(4), random.chance(0.4), random.chance(0.5)]
  const events: string[] = []
  const tell = (event: string): void => void events.push(event)
  const plan: Plan = { random, size, lengths: MEMORY_LENGTHS, mayDisagree, mayBeStuck, pause: turns, tell }
  const options = chooseOptions(plan)
  const job = await makeJob(size, open, options)
  let problem: string | undefined
  for (let program = 0; program < PROGRAMS && problem === undefined; program++)
    problem = (await runProgram(job, plan, options)) ?? problemOf(events.splice(0)) ?? job.lost[0]?.join(' ')
  await job.abandon()
  return problem
}
