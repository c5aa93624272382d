/** A collective ends on all living ranks when one has left, and they can go on without it. So it does when its communicator is freed. */
import { expect } from 'chai'
import { setImmediate as turn } from 'node:timers/promises'
import { Op } from '../../src/collectives/op.ts'
import { OPENING_CALL } from '../../src/comm/board-switch.ts'
import type { Communicator } from '../../src/comm/communicator.ts'
import type { MpiError } from '../../src/errors.ts'
import { adopt } from '../support/adopt.ts'
import { makeJob, type JobOptions, type TestJob } from '../support/job.ts'
import { NETWORKS, type OpenNetwork } from '../support/networks.ts'
import { codeOf } from '../support/on-board.ts'
import { ranks } from '../support/oracle.ts'

const sumOf = (count: number): number => (count * (count + 1)) / 2
const filled = (length: number, value: number): Float64Array => new Float64Array(length).fill(value)
const holds = (array: Float64Array | undefined, value: number): boolean => array?.every((one) => one === value) ?? true
const isEach = (list: readonly number[] | undefined): boolean => list?.every((one, index) => one === index) ?? true

/** Each call resolves with true if its result is right. `length` is that of its arrays. */
const CALLS: Readonly<Record<string, (comm: Communicator, length: number) => Promise<boolean>>> = {
  barrier: (comm) => comm.barrier().then(() => true),
  'broadcast with a signal': async (comm, length) =>
    holds(await comm.broadcast(filled(length, comm.rank), 1, { signal: new AbortController().signal }), 1),
  broadcast: async (comm, length) => holds(await comm.broadcast(filled(length, comm.rank), 1), 1),
  broadcastInto: async (comm, length) => {
    const target = filled(length, comm.rank)
    await comm.broadcastInto(target, 1)
    return holds(target, 1)
  },
  scatter: async (comm, length) => holds(await comm.scatter(filled(length, comm.rank), 1), 1),
  gather: async (comm) => isEach(await comm.gather(comm.rank, 1)),
  allgather: async (comm) => isEach(await comm.allgather(comm.rank)),
  allgatherInto: async (comm, length) => {
    const target = filled(length * comm.size, 0)
    await comm.allgatherInto(target, filled(length, 7))
    return holds(target, 7)
  },
  alltoall: async (comm) => isEach(await comm.alltoall(ranks(comm.size).fill(comm.rank))),
  alltoallInto: async (comm, length) => {
    const target = filled(length * comm.size, 0)
    await comm.alltoallInto(target, filled(length * comm.size, 7))
    return holds(target, 7)
  },
  reduce: async (comm, length) => holds(await comm.reduce(filled(length, comm.rank + 1), Op.sum, 1), sumOf(comm.size)),
  allreduce: async (comm, length) =>
    holds(await comm.allreduce(filled(length, comm.rank + 1), Op.sum), sumOf(comm.size)),
  'allreduce by a function': async (comm) =>
    (await comm.allreduce(String(comm.rank), (a, b) => `${a}${b}`)) === ranks(comm.size).join(''),
  reduceScatter: async (comm, length) =>
    holds(await comm.reduceScatter(filled(length, comm.rank + 1), Op.sum), sumOf(comm.size)),
  scan: async (comm, length) => holds(await comm.scan(filled(length, comm.rank + 1), Op.sum), sumOf(comm.rank + 1)),
  duplicate: async (comm) => (await comm.duplicate()).size === comm.size,
  split: async (comm) => (await comm.split(0))?.size === comm.size,
}

/** More than the credit. The jobs have no buffer, so a send of such an array waits for its receiver. */
const LONG = 40_000
/** These calls take other ways for arrays of such a length. */
const LONGEST: Readonly<Record<string, number>> = { reduce: 1_500_000, allreduce: 2_500_000, allgatherInto: LONG }
const TIGHT = { windowBytes: 1 << 17, budgetBytes: 0 }

function kill(job: TestJob, victim: number): void {
  job.endpoints[victim]?.giveUp({ code: 'ERR_ABORTED', text: 'is dead' })
  for (const endpoint of job.endpoints)
    if (endpoint.rank !== victim) endpoint.departed(victim, { how: 'failed', detail: 'SIGKILL' })
}

interface Trial {
  readonly size: number
  readonly victim: number
  /** The victim takes part for so many turns of the event loop. Without a number, it is dead before the call. */
  readonly turns?: number | undefined
  readonly prepare?: ((comm: Communicator) => Promise<void>) | undefined
  readonly options?: JobOptions
}

/** Makes a call twice. Checks that it ends well on all who live, and that nothing of it is left. */
async function check(open: OpenNetwork, call: (comm: Communicator) => Promise<boolean>, trial: Trial): Promise<void> {
  const { size, victim, turns, prepare, options } = trial
  const job = await makeJob(size, open, { ...TIGHT, ...options })
  const living = ranks(size).filter((rank) => rank !== victim)
  const about = JSON.stringify(trial)
  if (prepare !== undefined) await Promise.all(job.ranks.map(prepare))
  if (turns === undefined) kill(job, victim)
  const sums = job.ranks.map(async (comm) => {
    if (comm.rank === victim) {
      if (turns === undefined) return []
      call(comm).catch(() => {})
      for (let count = 0; count < turns; count++) await turn()
      kill(job, victim)
      return []
    }
    for (let count = 0; count < 2; count++) {
      const outcome = await call(comm).catch((error: MpiError) => error)
      if (typeof outcome === 'boolean') expect(outcome, about).to.equal(true)
      else {
        expect(outcome, about).to.include({ code: 'ERR_RANK_FAILED', peer: victim })
        expect(outcome.message, about).to.include(`rank ${victim} has failed (SIGKILL)`)
        expect(outcome.message, 'a collective has no tags').not.to.include('tag')
      }
    }
    const rest = await comm.subset(living)
    const all = await rest?.alltoall(living.map(() => 1))
    return [all?.length]
  })
  try {
    expect((await Promise.all(sums)).flat(), about).to.deep.equal(living.map(() => size - 1))
  } finally {
    await job.abandon()
  }
}

async function untilOpening(comm: Communicator): Promise<void> {
  for (let count = 1; count < OPENING_CALL; count++) await comm.barrier()
}

for (const { name: network, open } of NETWORKS)
  describe(`a collective whose rank has failed: ${network}`, function () {
    // All ranks are in this process, and each one that waits yields the core. On a busy machine, a test then takes 30 s.
    this.timeout(120_000)
    const isQuick = network === 'memory'
    for (const [name, call] of Object.entries(CALLS)) {
      it(`${name} ends on all other ranks, with its result or an error that names the rank${isQuick ? '' : ' @more'}`, async () => {
        for (const size of isQuick ? [2, 3, 4, 5, 6, 7, 8, 9] : [6])
          for (const victim of new Set([0, 1, size - 2]))
            for (const length of size === 6 ? [3, LONG] : [3])
              for (const turns of [undefined, 1 + victim])
                await check(open, (comm) => call(comm, length), { size, victim, turns })
      })
      if (isQuick)
        it(`${name} does so on several hosts`, async () => {
          const options = { hosts: [0, 0, 0, 1, 1, 2, 2] }
          for (const victim of ranks(7)) await check(open, (comm) => call(comm, 3), { size: 7, victim, options })
        })
      const longest = LONGEST[name]
      if (network === 'shared memory' && longest !== undefined)
        it(`${name} does so between the pieces of a long array @more`, async () => {
          for (const options of [{}, { hosts: [0, 0, 1, 1] }])
            for (const [victim, turns] of [undefined, 3, 6].entries())
              await check(open, (comm) => call(comm, longest), { size: 4, victim, turns, options })
        })
      if (network === 'shared memory')
        for (const [when, prepare] of Object.entries({ 'while the board opens': untilOpening, 'on the board': adopt }))
          it(`${name} does so ${when} @more`, async () => {
            for (const victim of [1, 2])
              for (const length of [3, 10 * LONG])
                for (const turns of [undefined, 1])
                  await check(open, (comm) => call(comm, length), { size: 5, victim, turns, prepare })
          })
    }

    it('the communicator for the steps of a function is made on all living ranks or on none', async () => {
      const outcomes = new Set<string>()
      for (const heard of [[], [0], [0, 1], [0, 1, 2], [1, 2]]) {
        const job = await makeJob(4, open)
        // Only some ranks get the messages of rank 3 before they hear of its death.
        const die = (on: readonly number[]): void => {
          for (const rank of on) job.endpoints[rank]?.departed(3, { how: 'failed', detail: 'SIGKILL' })
        }
        die([0, 1, 2].filter((rank) => !heard.includes(rank)))
        const codes = job.ranks.map((comm) => codeOf(comm.duplicate({ reportedCall: 'steps()' })))
        const living = new Set(await Promise.all(codes.slice(0, 3)))
        expect([...living], `${heard.join()} hear from it`).to.have.length(1)
        for (const code of living) outcomes.add(code)
        await job.abandon()
      }
      expect([...outcomes]).to.have.members(['ok', 'ERR_RANK_FAILED'])
    })

    it('lets a late rank finish, although its receiver has failed and has freed the communicator', async () => {
      const job = await makeJob(3, open, TIGHT)
      const [root, , late] = await Promise.all(job.ranks.map((comm) => comm.duplicate()))
      if (root === undefined || late === undefined) throw new Error('bug: no communicator')
      kill(job, 1)
      expect(await codeOf(root.gather(filled(LONG, 0)))).to.equal('ERR_RANK_FAILED')
      await root.free()
      // A rank takes packets only while it waits.
      void job.ranks[0]?.receive(2).catch(() => {})
      expect(await codeOf(late.gather(filled(LONG, 2)))).to.equal('ok')
      await job.abandon()
    })

    it('leaves no receive that would write later', async () => {
      const job = await makeJob(4, open)
      const [root] = job.ranks
      if (root === undefined) throw new Error('bug: no communicator')
      kill(job, 3)
      // Ranks 1 and 2 never make the call.
      expect(await codeOf(root.alltoall([0, 0, 0, 0]))).to.equal('ERR_RANK_FAILED')
      expect(job.endpoints[0]?.isBusy).to.equal(false)
      await job.abandon()
    })

    it('drops the message of a later step that had come before', async () => {
      const job = await makeJob(4, open)
      const [root, early, other] = job.ranks
      if (root === undefined || early === undefined || other === undefined) throw new Error('bug: no communicator')
      // Rank 2 hears from rank 1, and sends its second message to rank 0. That fails in its first step.
      const calls = [codeOf(early.barrier()), codeOf(other.barrier())]
      const waiting = codeOf(root.receive(0))
      while (job.endpoints[0]?.inbox.unexpected.size === 0) await turn()
      kill(job, 3)
      expect(await codeOf(root.barrier())).to.equal('ERR_RANK_FAILED')
      expect(job.endpoints[0]?.inbox.unexpected.size).to.equal(0)
      await job.abandon()
      await Promise.all([...calls, waiting])
    })

    it('a rank whose neighbour is dead still gives its other neighbour each exchange', async () => {
      const job = await makeJob(3, open)
      const [first, middle] = await Promise.all(job.ranks.map((comm) => comm.cartesian([3])))
      if (first === undefined || middle === undefined) throw new Error('bug: no grid')
      kill(job, 2)
      for (let step = 0; step < 3; step++) {
        const both = [first.exchange([0, 0]), codeOf(middle.exchange([step, step]))]
        expect(await Promise.all(both)).to.deep.equal([[undefined, step], 'ERR_RANK_FAILED'])
      }
      await job.abandon()
    })

    it('holds no credit, however often it is called', async () => {
      const job = await makeJob(4, open, { windowSlots: 16 })
      kill(job, 3)
      await Promise.all(
        job.ranks.slice(0, 3).map(async (comm) => {
          for (let count = 0; count < 100; count++) expect(await codeOf(comm.barrier())).to.equal('ERR_RANK_FAILED')
          await (await comm.subset([0, 1, 2]))?.alltoall([0, 0, 0])
          const { inbox, isBusy } = job.endpoints[comm.rank] ?? {}
          expect([inbox?.unexpected.size, isBusy]).to.deep.equal([0, false])
        }),
      )
      await job.abandon()
    })
  })

/** Each rank frees its communicator so many turns of the event loop after the call. */
async function checkFreed(
  open: OpenNetwork,
  size: number,
  turns: number,
  call: (comm: Communicator) => Promise<boolean>,
): Promise<void> {
  const job = await makeJob(size, open, TIGHT)
  const ends = job.ranks.map(async (comm) => {
    const own = await comm.duplicate()
    const outcome = call(own).catch((error: MpiError) => error.code)
    for (let count = 0; count < turns; count++) await turn()
    await own.free()
    expect(await outcome, `size ${size}, ${turns} turns`).to.be.oneOf([true, 'ERR_FREED'])
    expect(await comm.allreduce(1, Op.sum)).to.equal(size)
  })
  try {
    await Promise.all(ends)
  } finally {
    await job.abandon()
  }
}

for (const { name: network, open } of NETWORKS)
  describe(`a collective whose communicator is freed between two of its steps: ${network} @more`, function () {
    this.timeout(120_000)
    for (const [name, call] of Object.entries(CALLS))
      it(`${name} ends with its result or ERR_FREED`, async () => {
        for (const size of network === 'memory' ? [2, 3, 4, 5, 6, 7, 8, 9] : [5])
          for (const length of size === 5 ? [3, LONG] : [3])
            for (const turns of [0, 2]) await checkFreed(open, size, turns, (comm) => call(comm, length))
      })
  })
