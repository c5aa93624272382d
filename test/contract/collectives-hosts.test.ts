/** Collectives of ranks on several hosts send each value once to each host, however the ranks are placed. */
import { expect } from 'chai'
import { Op } from '../../src/collectives/op.ts'
import type { Communicator } from '../../src/comm/communicator.ts'
import { makeJob, type TestJob } from '../support/job.ts'
import { NETWORKS } from '../support/networks.ts'
import { ranks } from '../support/oracle.ts'

const HOSTS = 3
const SIZE = 12
const LAST = SIZE - 1

/** Messages from one host to another. */
function crossings(job: TestJob, hosts: readonly number[]): number {
  let sum = 0
  for (const [rank, endpoint] of job.endpoints.entries())
    for (const [peer, sent] of endpoint.packets()) if (hosts[rank] !== hosts[peer]) sum += sent
  return sum
}

const all = ranks(SIZE)

/** Each call, its result on a rank, and the messages that must go between hosts. */
const CALLS: Readonly<
  Record<string, readonly [(comm: Communicator) => Promise<unknown>, (rank: number) => unknown, number]>
> = {
  barrier: [(comm) => comm.barrier(), () => undefined, HOSTS * (HOSTS - 1)],
  broadcast: [(comm) => comm.broadcast(comm.rank === LAST ? 'x' : undefined, LAST), () => 'x', HOSTS - 1],
  broadcastInto: [
    async (comm) => {
      const target = new Int32Array(100).fill(comm.rank)
      await comm.broadcastInto(target, 4)
      return target[99]
    },
    () => 4,
    HOSTS - 1,
  ],
  allgather: [(comm) => comm.allgather(`of ${comm.rank}`), () => all.map((rank) => `of ${rank}`), HOSTS * (HOSTS - 1)],
  allgatherInto: [
    async (comm) => {
      const target = new Int32Array(SIZE + 1).fill(-1)
      const counts = all.map(() => 1)
      await comm.allgatherInto(target, Int32Array.of(comm.rank), {
        counts,
        displacements: all.map((rank) => LAST - rank),
      })
      return [...target]
    },
    () => [...all.toReversed(), -1],
    HOSTS * (HOSTS - 1),
  ],
}

const PLACEMENTS = {
  'host by host': all.map((rank) => Math.floor(rank / 4)),
  'in turn': all.map((rank) => rank % HOSTS),
  unevenly: all.map((rank) => (rank < 7 ? 2 : rank === 9 ? 0 : 1)),
}

describe('collectives of ranks on several hosts', () => {
  const open = NETWORKS.find(({ name }) => name === 'memory')?.open
  for (const [placement, hosts] of Object.entries(PLACEMENTS))
    for (const [name, [call, expected, most]] of Object.entries(CALLS))
      it(`${name} sends ${most} messages between ${HOSTS} hosts, with ranks placed ${placement}`, async () => {
        if (open === undefined) throw new Error('bug: no network')
        const job = await makeJob(SIZE, open, { hosts })
        const results = await Promise.all(job.ranks.map(call))
        expect(results).to.deep.equal(all.map(expected))
        expect(crossings(job, hosts)).to.equal(most)
        await job.close()
      })

  it('carry counts of words, also of those with which zmpi marks values of its own', async () => {
    if (open === undefined) throw new Error('bug: no network')
    const counts = { 'zmpi:length': 1, 'zmpi:failure': 1, like: 1 }
    const job = await makeJob(3, open, { hosts: [0, 0, 1] })
    const calls = job.ranks.flatMap((comm) => [comm.allgather(counts), comm.allreduce(counts, (first) => first)])
    for (const result of (await Promise.all(calls)).flat()) expect(result).to.deep.equal(counts)
    await job.close()
  })

  it('fold floating-point numbers in the same order as on one host @more', async () => {
    if (open === undefined) throw new Error('bug: no network')
    const results = new Set<string>()
    const unequal = all.map((rank) => Math.floor(rank / 8))
    for (const hosts of [undefined, ...Object.values(PLACEMENTS), unequal]) {
      const job = await makeJob(SIZE, open, hosts && { hosts })
      const folds = job.ranks.map(async (comm) => {
        const sums = [await comm.allreduce(0.1 * comm.rank ** 3, Op.sum)]
        for (const length of [5, 20_001]) {
          const array = Float64Array.from({ length }, (_, i) => 0.1 * comm.rank ** 3 + i / 3)
          await comm.allreduceInto(array, Op.sum)
          sums.push(...array)
        }
        return sums.join(' ')
      })
      for (const result of await Promise.all(folds)) results.add(result)
      await job.close()
    }
    expect([...results]).to.have.length(1)
  })
  it('allreduce crosses the network once for each pair of hosts with 2, 4, 8, … ranks each', async () => {
    if (open === undefined) throw new Error('bug: no network')
    const hosts = PLACEMENTS['host by host']
    const job = await makeJob(SIZE, open, { hosts })
    await Promise.all(job.ranks.map((comm) => comm.allreduce(comm.rank, Op.sum)))
    expect(crossings(job, hosts)).to.equal(HOSTS * (HOSTS - 1))
    await job.close()
  })
})
