/** Whole rows, counts and displacements: the same over messages and in shared memory. */
import { expect } from 'chai'
import { Op } from '../../src/collectives/op.ts'
import type { Communicator } from '../../src/comm/communicator.ts'
import { codeOf } from '../support/on-board.ts'
import { makeJob } from '../support/job.ts'
import { NETWORKS, type OpenNetwork } from '../support/networks.ts'
import { ranks } from '../support/oracle.ts'

const CHOSEN = ['memory', 'ZeroMQ', 'shared memory', 'two hosts @more']

/** More rounds than ranks make before they use shared memory. */
async function inRounds(open: OpenNetwork, size: number, check: (comm: Communicator) => Promise<void>): Promise<void> {
  const job = await makeJob(size, open)
  await Promise.all(
    job.ranks.map(async (comm) => {
      for (let round = 0; round < 12; round++) await check(comm)
    }),
  )
  await job.close()
}

/** 0, 1, 2, … */
const upTo = (length: number): Int32Array => Int32Array.from({ length }, (_, i) => i)

for (const { name, open } of NETWORKS.filter((network) => CHOSEN.includes(network.name)))
  describe(`blocks of arrays over ${name}`, () => {
    for (const size of [1, 2, 3, 5]) {
      it(`of ${size} ranks consist of whole rows`, () =>
        inRounds(open, size, async (comm) => {
          const { rank } = comm
          const width = 3
          const matrix = upTo(width * (2 * size + 1))
          // The first rank has three rows, the others two.
          const own = rank === 0 ? matrix.slice(0, 9) : matrix.slice(9 + 6 * (rank - 1), 9 + 6 * rank)
          const root = size - 1
          const atRoot = rank === root ? matrix : undefined
          expect(await comm.scatter(atRoot, root, { width })).to.deep.equal(own)
          const target = new Int32Array(own.length)
          await comm.scatterInto(target, atRoot, root, { width })
          expect(target).to.deep.equal(own)
          const all = new Int32Array(matrix.length)
          await comm.allgatherInto(all, own, { width })
          expect(all).to.deep.equal(matrix)
          all.fill(0)
          await comm.gatherInto(rank === root ? all : undefined, own, root, { width })
          expect(all).to.deep.equal(rank === root ? matrix : new Int32Array(matrix.length))
          expect((await comm.allgather(own, { width }))[rank]).to.deep.equal(own)
          expect((await comm.gather(own, 0, { width }))?.length).to.equal(rank === 0 ? size : undefined)
          expect(await comm.reduceScatter(matrix, Op.max, { width })).to.deep.equal(own)
        })).timeout(20_000)

      it(`of ${size} ranks lie where displacements say`, () =>
        inRounds(open, size, async (comm) => {
          const { rank } = comm
          // Blocks of 1, 2, … elements in reverse order, each behind a gap of one element.
          const counts = ranks(size).map((peer) => peer + 1)
          const displacements = counts.map((_, peer) =>
            counts.slice(peer + 1).reduce((sum, count) => sum + count + 1, 1),
          )
          const length = counts.reduce((sum, count) => sum + count + 1, 0)
          const expected = new Int32Array(length).fill(-1)
          for (const peer of ranks(size))
            expected.fill(peer, displacements[peer], (displacements[peer] ?? 0) + peer + 1)
          const own = new Int32Array(rank + 1).fill(rank)
          const all = new Int32Array(length).fill(-1)
          await comm.allgatherInto(all, own, { counts, displacements })
          expect(all).to.deep.equal(expected)
          all.fill(-1)
          await comm.gatherInto(rank === 0 ? all : undefined, own, 0, { counts, displacements })
          if (rank === 0) expect(all).to.deep.equal(expected)
          const target = new Int32Array(rank + 1)
          await comm.scatterInto(target, rank === 0 ? expected : undefined, 0, { counts, displacements })
          expect(target).to.deep.equal(own)
        })).timeout(20_000)

      it(`of ${size} ranks are exchanged in any lengths`, () =>
        inRounds(open, size, async (comm) => {
          const { rank } = comm
          // Rank r sends r + i elements to rank i.
          const counts = ranks(size).map((peer) => rank + peer)
          const total = counts.reduce((sum, count) => sum + count, 0)
          const values = Int32Array.from(
            counts.flatMap((count, to) => Array.from({ length: count }, () => 10 * rank + to)),
          )
          const expected = counts.flatMap((count, from) => Array.from({ length: count }, () => 10 * from + rank))
          const target = new Int32Array(total + 1)
          await comm.alltoallInto(target, values, { sendCounts: counts, receiveCounts: counts })
          expect([...target]).to.deep.equal([...expected, 0])
          // In place, and from the end of the array on.
          const displacements = counts.map((_, peer) => counts.slice(peer + 1).reduce((sum, count) => sum + count, 0))
          await comm.alltoallInto(values, values, {
            sendCounts: counts,
            receiveCounts: counts,
            receiveDisplacements: displacements,
          })
          const reversed = counts
            .map((count, from) => Array.from({ length: count }, () => 10 * from + rank))
            .toReversed()
          expect([...values]).to.deep.equal(reversed.flat())
        })).timeout(20_000)
    }

    it('have the counts that reduceScatter had at the call', () =>
      inRounds(open, 2, async (comm) => {
        const counts = [1, 2]
        const block = comm.reduceScatter(upTo(3), (lower) => lower, { counts })
        counts.reverse()
        expect(await block).to.deep.equal(comm.rank === 0 ? Int32Array.of(0) : Int32Array.of(1, 2))
      }))

    it('that do not fit reject where they were to go, when all others are there', async () => {
      const job = await makeJob(3, open)
      const results = await Promise.all(
        job.ranks.map(async (comm) => {
          const target = new Int32Array(6)
          const receiveCounts = comm.rank === 0 ? [1, 2, 1] : [1, 1, 1]
          const values = Int32Array.of(comm.rank, comm.rank, comm.rank)
          const code = await codeOf(comm.alltoallInto(target, values, { sendCounts: [1, 1, 1], receiveCounts }))
          return [code, target[comm.rank === 0 ? 3 : 2], await comm.allreduce(1, Op.sum)]
        }),
      )
      expect(results).to.deep.equal([
        ['ERR_MISMATCH', 2, 3],
        ['ok', 2, 3],
        ['ok', 2, 3],
      ])
      await job.close()
    })
  })
