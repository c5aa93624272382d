/** After a call of several messages has rejected, it neither reads nor writes the arrays of its caller. */
import { expect } from 'chai'
import { setImmediate as turn } from 'node:timers/promises'
import { Op } from '../../src/collectives/op.ts'
import type { CartesianCommunicator } from '../../src/comm/communicator.ts'
import { makeJob, type TestJob } from '../support/job.ts'
import { NETWORKS, type OpenNetwork } from '../support/networks.ts'
import { codeOf } from '../support/on-board.ts'

/** Rank 2 takes no part. */
const [SIZE, ABSENT] = [3, 2]
/** A block of this length waits for its receiver, and travels in several steps. */
const LONG = 300_000
/** The caller writes it into its arrays when its call has rejected. No result has it. */
const REUSED = -1_000_000

type Limits = { readonly signal: AbortSignal } | undefined
type Call = (ring: CartesianCommunicator, target: Float64Array, value: Float64Array, limits: Limits) => Promise<unknown>

const blockOf = (array: Float64Array, index = 0): Float64Array =>
  array.subarray((index * array.length) / SIZE, ((index + 1) * array.length) / SIZE)

const CALLS: Readonly<Record<string, Call>> = {
  // A longer array would go from rank to rank, and the root would have only one send.
  broadcastInto: (ring, target, _, limits) => ring.broadcastInto(target.subarray(0, LONG / 2), 0, limits),
  scatterInto: (ring, target, value, limits) => ring.scatterInto(blockOf(target), value, 0, limits),
  gatherInto: (ring, target, value, limits) => ring.gatherInto(target, blockOf(value), 0, limits),
  allgatherInto: (ring, target, value, limits) => ring.allgatherInto(target, blockOf(value), limits),
  alltoallInto: (ring, target, value, limits) => ring.alltoallInto(target, value, limits),
  exchangeInto: (ring, target, value, limits) =>
    ring.exchangeInto([blockOf(target), blockOf(target, 1)], [blockOf(value), blockOf(value, 1)], limits),
  'sendReceiveInto from the absent rank': (ring, target, value, limits) =>
    ring.rank === 0 ? ring.sendReceiveInto(target, value, 1, ABSENT, limits) : ring.receiveInto(target, 0),
  'sendReceiveInto to the absent rank': (ring, target, value, limits) =>
    ring.rank === 0 ? ring.sendReceiveInto(target, value, ABSENT, 1, limits) : ring.send(value, 0),
}

/** The other ranks send rank 0 one element, where it expects more. All other blocks are long. */
const MISFITS: Readonly<Record<string, Call>> = {
  alltoallInto: (ring, target, value) =>
    ring.alltoallInto(target, value, {
      sendCounts: [ring.rank === 0 ? LONG : 1, LONG, LONG],
      receiveCounts: [LONG, LONG, LONG],
    }),
  exchangeInto: (ring, target, value) => {
    const blockFor = (neighbour: number): Float64Array => value.subarray(0, neighbour === 0 ? 1 : LONG)
    const { source, destination } = ring.shift(0)
    return ring.exchangeInto([blockOf(target), blockOf(target, 1)], [blockFor(source), blockFor(destination)])
  },
}

async function turns(count: number): Promise<void> {
  for (let done = 0; done < count; done++) await turn()
}

/** Resolves when all that ranks 0 and 1 have sent each other so far has arrived, with the answers. */
async function settle({ ranks }: TestJob): Promise<void> {
  for (let round = 0; round < 4; round++)
    await Promise.all(ranks.slice(0, 2).map((comm) => comm.sendReceive(round, 1 - comm.rank, 1 - comm.rank)))
}

interface Trial {
  /** With `mismatch`, the absent rank calls another collective. */
  readonly cause: 'death' | 'signal' | 'mismatch'
  readonly length: number
  /** Rank 1 makes its call so many turns before the failure. Without a number, it makes it when that of rank 0 has rejected. */
  readonly lead: number | undefined
}

async function check(open: OpenNetwork, call: Call, trial: Trial): Promise<void> {
  const { cause, length, lead } = trial
  const job = await makeJob(SIZE, open, { budgetBytes: 0 })
  const [first, second, absent] = await Promise.all(job.ranks.map((comm) => comm.cartesian([0], { periodic: true })))
  if (first === undefined || second === undefined || absent === undefined) throw new Error('bug: no grid')
  // A rank takes packets only while it waits.
  for (const comm of job.ranks) void codeOf(comm.receive(comm.rank, { tag: 1 }))
  const filled = (value: number): Float64Array => new Float64Array(SIZE * length).fill(value)
  const [target, value, otherTarget] = [filled(1), filled(2), filled(3)]
  const callOnSecond = (): void => void codeOf(call(second, otherTarget, filled(4), undefined))
  const controller = new AbortController()
  const limits = cause === 'signal' ? { signal: controller.signal } : undefined
  const over = codeOf(call(first, target, value, limits)).then(() => [target.fill(REUSED), value.fill(REUSED)])
  if (lead !== undefined) callOnSecond()
  await turns(lead ?? 0)
  if (cause === 'signal') controller.abort()
  else if (cause === 'mismatch') void codeOf(absent.gather(1, 0))
  else for (const endpoint of job.endpoints.slice(0, 2)) endpoint.departed(ABSENT, { how: 'failed', detail: 'SIGKILL' })
  // Some calls of rank 0 have nothing to do with the absent rank before rank 1 has done its part.
  if (lead === undefined) await Promise.race([over, settle(job)]).then(callOnSecond)
  await over
  await settle(job)
  await job.abandon()
  const about = JSON.stringify(trial)
  expect(
    target.every((element) => element === REUSED),
    `nothing is written later: ${about}`,
  ).to.equal(true)
  expect(otherTarget.includes(REUSED), `something is read later: ${about}`).to.equal(false)
}

for (const { name: network, open } of NETWORKS)
  describe(`a call that has rejected leaves the arrays of its caller alone: ${network}`, function () {
    this.timeout(30_000)
    const more = network === 'memory' ? '' : ' @more'

    for (const [name, call] of Object.entries(CALLS))
      it(`${name}${more}`, async () => {
        for (const cause of ['death', 'signal'] as const)
          for (const lead of [undefined, 0, 1, 2])
            for (const length of lead === undefined ? [3, LONG] : [LONG])
              await check(open, call, { cause, length, lead })
      })

    for (const name of ['broadcastInto', 'scatterInto', 'allgatherInto', 'alltoallInto', 'exchangeInto'])
      it(`${name}, if another rank calls another collective${more}`, async () => {
        for (const lead of [0, 1, 2]) await check(open, CALLS[name] as Call, { cause: 'mismatch', length: LONG, lead })
      })

    it(`allreduceInto of two ranks, whose pieces are folded as they come${more}`, async () => {
      for (let lead = 0; lead < 6; lead++) {
        const job = await makeJob(2, open, { budgetBytes: 0 })
        for (const comm of job.ranks) void codeOf(comm.receive(comm.rank, { tag: 1 }))
        const [first, second] = job.ranks
        const [target, otherTarget] = [new Float64Array(LONG).fill(1), new Float64Array(LONG).fill(2)]
        const controller = new AbortController()
        const over = first?.allreduceInto(target, Op.max, { signal: controller.signal }).catch(() => {})
        second?.allreduceInto(otherTarget, Op.max).catch(() => {})
        await turns(lead)
        controller.abort()
        await over
        target.fill(REUSED)
        await settle(job)
        await job.abandon()
        expect(new Set(target), `after ${lead} turns`).to.deep.equal(new Set([REUSED]))
      }
    })

    for (const [name, call] of Object.entries(MISFITS))
      it(`${name}, if a block does not fit${more}`, async () => {
        const job = await makeJob(SIZE, open, { budgetBytes: 0 })
        const rings = await Promise.all(job.ranks.map((comm) => comm.cartesian([0], { periodic: true })))
        const outcomes = await Promise.all(
          rings.map(async (ring, rank) => {
            const [target, value] = [new Float64Array(SIZE * LONG), new Float64Array(SIZE * LONG).fill(2)]
            const code = await codeOf(call(ring, target, value, undefined))
            if (rank === 0) for (const array of [target, value]) array.fill(REUSED)
            await ring.barrier()
            return [code, target.filter((element) => element === REUSED).length]
          }),
        )
        await job.close()
        expect(outcomes).to.deep.equal([
          ['ERR_MISMATCH', SIZE * LONG],
          ['ok', 0],
          ['ok', 0],
        ])
      })

    it(`ranks that disagree on the root, and so only send, reject however long their messages are${more}`, async () => {
      const job = await makeJob(2, open, { budgetBytes: 0 })
      const codes = job.ranks.map((comm) => codeOf(comm.broadcastInto(new Float64Array(LONG), comm.rank)))
      expect(await Promise.all(codes)).to.deep.equal(['ERR_MISMATCH', 'ERR_MISMATCH'])
      await job.close()
    })

    it(`a signal ends an exchange with a rank that has begun it, and then takes no packets${more}`, async () => {
      const job = await makeJob(2, open)
      await settle(job)
      const [first, second] = job.ranks
      const arrays = (): [Float64Array, Float64Array] => [new Float64Array(4 * LONG), new Float64Array(4 * LONG)]
      void second?.sendReceiveInto(...arrays(), 0, 0).catch(() => {})
      job.endpoints[1]?.pause(true)
      job.endpoints[1]?.clock.stop()
      await first?.probe(1)
      const controller = new AbortController()
      const exchange = first?.sendReceiveInto(...arrays(), 1, 1, { signal: controller.signal })
      controller.abort()
      expect(await codeOf(exchange as Promise<unknown>)).to.equal('ERR_ABORTED')
      await job.abandon()
    })
  })
