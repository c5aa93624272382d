/**
 * Ends ranks at random moments of a careless program. No rank may break the protocol or hang.
 *
 * All ranks run in this process, so a minute tries thousands of orders of events. `ending-program.ts` does the same with real ranks.
 */
import { setImmediate as turn, setTimeout as sleep } from 'node:timers/promises'
import type { Algorithms } from '../../src/collectives/select.ts'
import { OPENING_CALL } from '../../src/comm/board-switch.ts'
import type { Communicator } from '../../src/index.ts'
import type { Endpoint } from '../../src/p2p/endpoint.ts'
import { describeWaiting, FINALIZED } from '../../src/p2p/operation.ts'
import { TICK } from '../../src/p2p/outgoing.ts'
import { Countdown } from '../../src/wait-limits.ts'
import { makeJob, type JobOptions, type TestJob } from '../support/job.ts'
import { NETWORKS, overMemory, type OpenNetwork } from '../support/networks.ts'
import { Random } from '../support/random.ts'
import { chooseSteps, noteError, PATIENCE, problemOf, startSteps, turns, type Plan } from './careless-calls.ts'
import { chooseMemory, MEMORY_LENGTHS } from './over-memory.ts'
import { Reuse } from './reuse.ts'

/** Milliseconds in which all ranks must end, once they have begun to. */
const TIME_TO_END = 20_000

const WITH_BOARD = NETWORKS.filter(({ name }) => name.startsWith('shared memory'))
const FOR_MANY_BYTES_OR_RANKS: Algorithms = {
  broadcast: 'chain',
  allgather: 'bruck',
  allreduce: 'blocks',
  reduceScatter: 'binomial',
}

/** By `finalize()`, by `process.exit(0)`, or by its death. */
type Ending = 'finalizes' | 'exits' | 'dies'

/** A real transport blocks until the receivers have read the memory that was offered to them. The network of this test cannot block. */
function handOver(endpoint: Endpoint, all: readonly Endpoint[]): void {
  endpoint.handOver()
  for (let left = PATIENCE; left > 0 && [...endpoint.peers].some(({ sends }) => sends.areRead); left--)
    for (const each of all) each.look()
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
    if (ending === 'exits') handOver(endpoint, endpoints)
  } finally {
    endpoint.giveUp(FINALIZED)
    await Promise.all([endpoint.close(), ...endpoints.filter((other) => other !== endpoint).map(tell)])
  }
}

/** A rank that exits may have to wait until its receivers read, which blocks this thread. So only some networks allow that. */
function chooseNetwork(random: Random): { open: OpenNetwork; endings: readonly Ending[] } {
  if (random.chance(0.35)) return { open: random.pick(random.pick([NETWORKS, WITH_BOARD])).open, endings: ['dies'] }
  const memory = chooseMemory(random)
  return {
    open: overMemory(memory),
    endings: memory.direct === 'yes' || memory.direct === 'no' ? ['dies', 'exits'] : ['dies'],
  }
}

export function chooseOptions({ random, size, mayBeStuck }: Plan): JobOptions {
  const hostOf = random.pick([(rank: number) => rank >> 1, (rank: number) => rank % 2, (rank: number) => rank])
  return {
    windowBytes: random.pick([2048, 16_384, 1 << 20]),
    windowSlots: mayBeStuck && random.chance(0.5) ? 4 : 65_536,
    budgetBytes: random.pick([0, 20_000, 1 << 27]),
    ...(random.chance(0.3) ? { algorithms: FOR_MANY_BYTES_OR_RANKS } : {}),
    ...(random.chance(0.4) ? { hosts: Array.from({ length: size }, (_, rank) => hostOf(rank)) } : {}),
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
  const [size, { open, endings }] = [2 + random.below(5), chooseNetwork(random)]
  const [mayDisagree, mayBeStuck] = [random.chance(0.5), random.chance(0.25)]
  /** The share of ranks that finalize. */
  const orderly = random.pick([0.8, 0.4])
  const events: string[] = []
  const tell = (event: string): void => void events.push(event)
  const plan: Plan = { random, size, lengths: MEMORY_LENGTHS, mayDisagree, mayBeStuck, pause: turns, tell }
  const ending = new Set<number>()
  const job = await makeJob(size, open, { ...chooseOptions(plan), ending })
  // Only `world` has a board, and only another communicator can be freed.
  const usesBoard = job.endpoints[0]?.assembly() !== undefined && random.chance(0.8)
  const comms = usesBoard ? job.ranks : await Promise.all(job.ranks.map((world) => world.duplicate()))
  if (usesBoard)
    for (let calls = OPENING_CALL + random.pick([-2, -1, 2, 2]); calls > 0; calls--)
      await Promise.all(comms.map((comm) => comm.barrier()))
  const steps = chooseSteps(plan)
  const reuses = comms.map(() => new Reuse())
  const run = async (comm: Communicator): Promise<void> => {
    const reuse = reuses[comm.rank] as Reuse
    const calls = await startSteps(plan, steps, reuse.wrap(comm))
    const how = random.chance(orderly) ? 'finalizes' : random.pick(endings)
    ending.add(comm.rank)
    reuse.isOver = how !== 'finalizes'
    tell(`rank ${comm.rank} ${how}`)
    await end(job, job.endpoints[comm.rank] as Endpoint, how, random).catch((error: unknown) => noteError(plan, error))
    await Promise.all(calls)
  }
  let isOver = false
  void Promise.all(comms.map(run)).then(() => (isOver = true))
  while (ending.size < size) await sleep(1)
  const limit = new Countdown(mayBeStuck ? 10 * TICK : TIME_TO_END)
  while (!isOver && !limit.isOver()) await sleep(1)
  for (const [rank, peer, reason] of job.lost)
    if (reason.startsWith('protocol error')) tell(`problem: rank ${rank} lost rank ${peer}: ${reason}`)
  if (!isOver && !mayBeStuck) tell(`problem: not all has ended:\n${job.endpoints.map(describeRank).join('\n')}`)
  events.push(...reuses.flatMap((reuse) => reuse.problems()))
  const problem = problemOf(events)
  await job.abandon()
  return problem
}
