/** Collectives on the board that fail: by a timeout, because a rank has left, or because the ranks disagree. */
import { expect } from 'chai'
import { Op } from '../../src/collectives/op.ts'
import { OPENING_CALL } from '../../src/comm/board-switch.ts'
import type { Communicator } from '../../src/comm/communicator.ts'
import type { RankCommunicator } from '../../src/comm/rank-communicator.ts'
import { adopt, ADOPTING_CALLS } from '../support/adopt.ts'
import { makeJob, type JobOptions } from '../support/job.ts'
import { NETWORKS } from '../support/networks.ts'
import { codeOf, leaving, onBoard, textOf, type Program } from '../support/on-board.ts'

const FOUR = Float64Array.of(1, 2, 3, 4)

for (const { name, open } of NETWORKS.filter((network) => network.name.startsWith('shared memory')))
  describe(`collectives that fail on the board: ${name}`, () => {
    /** Runs a program on every rank whose collectives are all on the board. */
    const met = <T>(size: number, program: Program<T>, end?: 'close' | 'abandon', options?: JobOptions): Promise<T[]> =>
      onBoard(open, size, program, end, options)

    it('ranks learn of a disagreement on the call that opens the board, also if they only send in it', async () => {
      const job = await makeJob(2, open)
      const calls = job.ranks.map(async (comm) => {
        for (let count = 1; count < OPENING_CALL; count++) await comm.barrier()
        return codeOf(comm.broadcastInto(FOUR, comm.rank))
      })
      const codes = await Promise.all(calls)
      await job.abandon()
      expect(codes).to.deep.equal(['ERR_MISMATCH', 'ERR_MISMATCH'])
    })

    it('a rank that has opened the board earlier, after another call, takes no message for a record', async () => {
      const job = await makeJob(2, open)
      const [early, late] = job.ranks as readonly [RankCommunicator, RankCommunicator]
      for (let count = 2; count < OPENING_CALL; count++) await Promise.all([early.barrier(), late.barrier()])
      // Only the call with an array counts so often that its rank opens the board.
      const first = [early.allreduceInto(FOUR.slice(), Op.sum), late.allreduce(1, Op.sum)].map(codeOf)
      const second = [late, early].map((comm) => codeOf(comm.broadcastInto(FOUR.slice(), 1)))
      const codes = await Promise.all([...first, ...second])
      await job.abandon()
      expect(codes.slice(0, 2)).to.deep.equal(['ERR_MISMATCH', 'ERR_MISMATCH'])
      expect(codes.at(-1)).to.equal('ERR_MISMATCH')
    })

    for (const limit of ['timeout', 'signal'])
      it(`a root whose ${limit} ends in the call that opens the board lets no rank wait for ever`, async () => {
        const job = await makeJob(8, open)
        for (let count = 1; count < OPENING_CALL; count++) await Promise.all(job.ranks.map((comm) => comm.barrier()))
        const [root, ...others] = job.ranks
        await root?.broadcastInto(FOUR, 0, limit === 'timeout' ? { timeout: 20 } : { signal: AbortSignal.timeout(20) })
        await Promise.all(others.map((comm) => comm.broadcastInto(new Float64Array(4), 0)))
        const sums = await Promise.all(job.ranks.map((comm) => comm.allreduce(1, Op.sum)))
        expect(sums).to.deep.equal(job.ranks.map(() => 8))
        await job.close()
      })

    it('a function of zmpi does not pass for a repeated duplicate()', async () => {
      const job = await makeJob(2, open)
      const codes = await Promise.all(
        job.ranks.map(async (comm) => {
          await adopt(comm)
          await comm.duplicate()
          return codeOf(comm.duplicate(comm.rank === 0 ? undefined : { reportedCall: 'steps()' }))
        }),
      )
      await job.abandon()
      expect(codes).to.deep.equal(['ERR_MISMATCH', 'ERR_MISMATCH'])
    })

    it('who waits for a call that was given up before its turn does not disagree', async () => {
      const job = await makeJob(2, open)
      let over = (): void => {}
      const isOver = new Promise<void>((resolve) => (over = resolve))
      const codes = await Promise.all(
        job.ranks.map(async (comm) => {
          await adopt(comm)
          if (comm.rank === 0) {
            const calls = [codeOf(comm.barrier()), codeOf(comm.barrier({ timeout: 30 }))] as const
            void calls[1].then(over)
            await comm.receive(1)
            return Promise.all(calls)
          }
          await isOver
          const own = [await codeOf(comm.barrier()), await codeOf(comm.barrier({ timeout: 60 }))]
          await comm.send('over', 0)
          return own
        }),
      )
      for (const code of codes) expect(code).to.deep.equal(['ok', 'ERR_TIMEOUT'])
      await job.abandon()
    })

    // The others have time to hear of it.
    const limit = ({ rank }: Communicator) => ({ timeout: rank === 0 ? 30 : 20_000 })
    const givenUp: readonly (readonly [string, (comm: Communicator) => readonly Promise<unknown>[]])[] = [
      ['before its turn', (comm) => [comm.barrier(), comm.barrier(limit(comm))]],
      ['half-way', (comm) => [comm.allreduceInto(new Float64Array(50_000), Op.sum, limit(comm))]],
    ]
    for (const [when, call] of givenUp)
      it(`who sees a later call than the one that another rank gave up ${when} is told that it did`, async () => {
        const job = await makeJob(2, open)
        const texts = await Promise.all(
          job.ranks.map(async (comm) => {
            await adopt(comm)
            if (comm.rank === 1) await comm.receive(0)
            const calls = [...call(comm), comm.barrier()].map(textOf)
            if (comm.rank === 0) {
              await calls.at(-2)
              await comm.send('given up', 1)
            }
            return Promise.all(calls)
          }),
        )
        const [zero, one] = texts
        const told =
          /rank 0: (\w+\(.*\) at board-failures\.test\.\w+:\d+), which it gave up: .* timed out after 30 ms(?=; rank 1: \1|$)/
        expect(zero?.at(-2)).to.match(/timed out after 30 ms$/)
        expect(zero?.at(-1)).to.match(told)
        expect(one?.at(-2)).to.match(told)
        await job.abandon()
      })

    it('a call that waits for its turn and may be aborted is no deadlock', async () => {
      const abort = new AbortController()
      await met(
        2,
        async (comm, job) => {
          if (comm.rank === 1) return
          void codeOf(comm.barrier())
          expect(job.endpoints[0]?.isLimited).to.equal(false)
          const second = codeOf(comm.barrier({ signal: abort.signal }))
          expect(job.endpoints[0]?.isLimited).to.equal(true)
          abort.abort()
          expect(await second).to.equal('ERR_ABORTED')
          expect(job.endpoints[0]?.isLimited).to.equal(false)
        },
        'abandon',
      )
    })

    it('a timeout ends a call that waits for others, one that waits for its turn, and one that waits for room', async () => {
      const codes = await met(
        2,
        async (comm) => {
          if (comm.rank === 1) return []
          const started = [comm.barrier({ timeout: 30 }), comm.barrier({ timeout: 60 })]
          return Promise.all(started.map(codeOf))
        },
        'abandon',
      )
      expect(codes[0]).to.deep.equal(['ERR_TIMEOUT', 'ERR_TIMEOUT'])
      const [code] = await met(
        2,
        async (comm) => {
          if (comm.rank === 1) return ''
          for (let i = 0; i < 64; i++) await comm.broadcastInto(new Float64Array(1), 0)
          return codeOf(comm.broadcastInto(new Float64Array(1), 0, { timeout: 30 }))
        },
        'abandon',
      )
      expect(code).to.equal('ERR_TIMEOUT')
    })

    it('a call that times out while it waits for its turn leaves the one before it alone', async () => {
      const results = await met(
        2,
        async (comm) => {
          if (comm.rank === 1) {
            await comm.receive(0)
            return codeOf(comm.barrier())
          }
          const first = comm.barrier()
          const second = await codeOf(comm.barrier({ timeout: 20 }))
          await comm.send('now', 1)
          return [second, await codeOf(first)]
        },
        'abandon',
      )
      expect(results).to.deep.equal([['ERR_TIMEOUT', 'ok'], 'ok'])
    })

    it('a call that fails leaves nothing behind that waits', async () => {
      const busy = await met(
        3,
        async (comm, job) => {
          if (comm.rank === 0) expect(await codeOf(comm.barrier({ timeout: 20 }))).to.equal('ERR_TIMEOUT')
          return job.endpoints[comm.rank]?.isBusy
        },
        'abandon',
      )
      expect(busy).to.deep.equal([false, false, false])
    })

    it('who waits for a rank that has ended hears of it, and so does a root whom it will never hear', async () => {
      const { hasLeft, leave } = leaving(2, 'ended')
      const results = await met(
        3,
        async (comm, job) => {
          if (comm.rank === 2) return [leave(job)]
          await hasLeft
          const barrier = await codeOf(comm.barrier())
          if (comm.rank !== 0) return [barrier, '']
          const text = await textOf(comm.broadcastInto(new Float64Array(1), 0))
          expect(text).to.match(
            /^broadcastInto\(.*\) at board-failures\.test\.\w+:\d+ cannot complete: rank 2 has ended$/,
          )
          return [barrier, await codeOf(comm.broadcastInto(new Float64Array(1), 0))]
        },
        'abandon',
      )
      expect(results).to.deep.equal([['ERR_RANK_EXITED', 'ERR_RANK_EXITED'], ['ERR_RANK_EXITED', ''], ['left']])
    })

    it('who has to wait for room is woken, although it sleeps for something else already', async () => {
      await met(2, async (comm) => {
        const count = 100
        if (comm.rank === 0) {
          const last = comm.receive(1)
          await new Promise((resolve) => setTimeout(resolve, 20))
          for (let i = 0; i < count; i++) await comm.broadcastInto(Float64Array.of(i), 0)
          await last
        } else {
          await new Promise((resolve) => setTimeout(resolve, 40))
          for (let i = 0; i < count; i++) await comm.broadcastInto(new Float64Array(1), 0)
          await comm.send('read', 0)
        }
      })
    })

    it('a rank that has left does not keep a root from giving the others what is theirs', async () => {
      let leave = (): void => {}
      const hasLeft = new Promise<void>((resolve) => (leave = resolve))
      const results = await met(
        3,
        async (comm, job) => {
          const small = Array.from({ length: 20 }, (_, i) => new Float64Array(1).fill(comm.rank === 0 ? i : -1))
          const large = Array.from({ length: 20 }, (_, i) => new Float64Array(1000).fill(comm.rank === 0 ? i : -1))
          if (comm.rank === 1) {
            for (const target of small.slice(0, 16)) await comm.broadcastInto(target, 0)
            for (const endpoint of job.endpoints) endpoint.departed(1, { how: 'ended', detail: '' })
            leave()
            return []
          }
          const codes = new Set<string>()
          for (const [i, target] of [...small, ...large].entries()) {
            // The other one reads late: the root waits for it first.
            if (comm.rank === 2 && i === 0) await new Promise((resolve) => setTimeout(resolve, 40))
            if (comm.rank === 0 && i === small.length) await hasLeft
            codes.add(await codeOf(comm.broadcastInto(target, 0)))
          }
          for (const targets of [small, large])
            for (const [i, target] of targets.entries()) expect(target.at(-1)).to.equal(i)
          return [...codes]
        },
        'abandon',
      )
      expect(results).to.deep.equal([['ok', 'ERR_RANK_EXITED'], [], ['ok']])
    })

    it('who was not given what was due when a call timed out waits for it, and does not call that a disagreement', async () => {
      let over = (): void => {}
      const isOver = new Promise<void>((resolve) => (over = resolve))
      const codes = await met(
        3,
        async (comm) => {
          const target = new Float64Array(1_000_000)
          if (comm.rank === 0) {
            const code = await codeOf(comm.broadcastInto(target, 0, { timeout: 30 }))
            over()
            await comm.receive(1)
            await comm.receive(2)
            return code
          }
          await isOver
          const code = await codeOf(comm.broadcastInto(target, 0, { timeout: 60 }))
          await comm.send('over', 0)
          return code
        },
        'abandon',
      )
      expect(codes).to.deep.equal(['ERR_TIMEOUT', 'ERR_TIMEOUT', 'ERR_TIMEOUT'])
    })

    it('calls that wait for others fail when communication is given up', async () => {
      const job = await makeJob(2, open)
      const comm = job.ranks[0] as Communicator
      const calls = [
        comm.barrier(),
        comm.barrier(),
        comm.broadcastInto(new Float64Array(100_000), 0),
        comm.allgather('x'.repeat(100_000)),
      ].map(codeOf)
      await job.abandon()
      expect(await Promise.all(calls)).to.deep.equal(['ERR_ABORTED', 'ERR_ABORTED', 'ERR_ABORTED', 'ERR_ABORTED'])
    })

    it('calls made before it is known whether the board is used count when they disagree', async () => {
      const job = await makeJob(2, open)
      const texts = await Promise.all(
        job.ranks.map((comm) =>
          Promise.all([
            textOf(comm.barrier()),
            textOf(comm.barrier()),
            textOf(comm.rank === 0 ? comm.gather(1, 0) : comm.barrier()),
          ]),
        ),
      )
      for (const [first, second, third] of texts) {
        expect([first, second]).to.deep.equal(['ok', 'ok'])
        expect(third).to.match(/disagree on its collective number 3: rank \d: \w+\(.*\) at .*; rank \d: \w+\(.*\)/)
      }
      await job.abandon()
    })

    for (const isMet of [true, false])
      it(`a call with an illegal argument does not count, ${isMet ? 'on the board' : 'before the board is used'}`, async () => {
        const job = await makeJob(2, open)
        const results = await Promise.all(
          job.ranks.map(async (comm) => {
            if (isMet) await adopt(comm)
            // Because of it this rank looks at the board.
            const later = comm.rank === 0 ? comm.receive(1) : undefined
            if (comm.rank === 0) {
              expect(() => comm.allreduce('text' as unknown as number, Op.sum)).to.throw(TypeError, 'Op.sum takes')
              // Meanwhile, records and packets of the other rank's call arrive here.
              for (let turn = 0; turn < 50; turn++) await new Promise((resolve) => setTimeout(resolve, 1))
            }
            const sum = await comm.allreduce(1, Op.sum)
            await (comm.rank === 0 ? later : comm.send('later', 0))
            return sum
          }),
        )
        expect(results).to.deep.equal([2, 2])
        await job.close()
      })

    const disagreements: readonly (readonly [string, Program<unknown>, Program<unknown>])[] = [
      ['barrier, allreduce', (comm) => comm.barrier(), (comm) => comm.allreduce(1, Op.sum)],
      [
        'allreduce of 3, of 4',
        (comm) => comm.allreduceInto(new Float64Array(3), Op.sum),
        (comm) => comm.allreduceInto(new Float64Array(4), Op.sum),
      ],
      [
        'allreduce of 3, of 30,000',
        (comm) => comm.allreduceInto(new Float64Array(3), Op.sum),
        (comm) => comm.allreduceInto(new Float64Array(30_000), Op.sum),
      ],
      ['sum, max', (comm) => comm.allreduce(1, Op.sum), (comm) => comm.allreduce(1, Op.max)],
      ['number, bigint', (comm) => comm.allreduce(1, Op.sum), (comm) => comm.allreduce(1n, Op.sum)],
      ['broadcast as root, barrier', (comm) => comm.broadcastInto(new Float64Array(1), 0), (comm) => comm.barrier()],
      ['broadcast, barrier', (comm) => comm.broadcastInto(new Float64Array(1), 1), (comm) => comm.barrier()],
      [
        'broadcast of two roots',
        (comm) => comm.broadcastInto(new Float64Array(1), 0),
        (comm) => comm.broadcastInto(new Float64Array(1), 1),
      ],
      [
        'large broadcast as root, barrier',
        (comm) => comm.broadcastInto(new Float64Array(10_000), 0),
        (comm) => comm.barrier(),
      ],
      [
        'large broadcast, small one',
        (comm) => comm.broadcastInto(new Float64Array(10_000), 0),
        (comm) => comm.broadcastInto(new Float64Array(1), 0),
      ],
      [
        'large broadcast, a little larger one',
        (comm) => comm.broadcastInto(new Float64Array(10_000), 0),
        (comm) => comm.broadcastInto(new Float64Array(10_001), 0),
      ],
      ['barrier, gather to it', (comm) => comm.barrier(), (comm) => comm.gather(1, 0)],
      ['barrier, gather from it', (comm) => comm.barrier(), (comm) => comm.gather(1, 1)],
      [
        'broadcast as root, gather from it',
        (comm) => comm.broadcastInto(new Float64Array(1), 0),
        (comm) => comm.gather(1, 1),
      ],
      ['broadcast of a value as root, barrier', (comm) => comm.broadcast('text', 0), (comm) => comm.barrier()],
      [
        'broadcast of a long value as root, allgather',
        (comm) => comm.broadcast(new Float64Array(100_000), 0),
        (comm) => comm.allgather(1),
      ],
      ['broadcast of a value, of an array', (comm) => comm.broadcast(1, 1), (comm) => comm.broadcastInto(FOUR, 1)],
      ['broadcast of a value, gather from it', (comm) => comm.broadcast(1, 0), (comm) => comm.gather(1, 1)],
      ['allgather, barrier', (comm) => comm.allgather([1]), (comm) => comm.barrier()],
      ['allgather, gather', (comm) => comm.allgather(FOUR), (comm) => comm.gather(FOUR)],
      [
        'long allgather, allgatherInto',
        (comm) => comm.allgather(new Float64Array(60_000)),
        (comm) => comm.allgatherInto(new Float64Array(120_000), new Float64Array(60_000)),
      ],
      [
        'allgatherInto of 4, of 6',
        (comm) => comm.allgatherInto(new Float64Array(4), new Float64Array(2)),
        (comm) => comm.allgatherInto(new Float64Array(6), new Float64Array(3)),
      ],
      [
        'allgatherInto of much, of more',
        (comm) => comm.allgatherInto(new Float64Array(100_000), new Float64Array(50_000)),
        (comm) => comm.allgatherInto(new Float64Array(120_000), new Float64Array(60_000)),
      ],
      ['broadcast, scatter', (comm) => comm.broadcastInto(new Float64Array(1), 1), (comm) => comm.scatter([1, 2], 1)],
    ]
    for (const [what, one, other] of disagreements)
      for (const later of [0, 1])
        it(`ranks that disagree hear of it: ${what}, ${later === 0 ? 'at once' : 'one of them later'}`, async () => {
          const results = await met(
            2,
            async (comm, job) => {
              if (comm.rank === later)
                for (let i = 0; i < 20; i++) await new Promise((resolve) => setImmediate(resolve))
              const first = await textOf((comm.rank === 0 ? one : other)(comm, job))
              return first === 'ok' ? textOf(comm.barrier()) : first
            },
            'abandon',
            { algorithms: { broadcast: 'shared', allgather: 'shared' } },
          )
          for (const text of results) {
            expect(text).to.match(/rank \d: \w+\(.*\) at .*; rank \d: \w+\(.*\)/)
            expect(text).to.include(`disagree on its collective number ${ADOPTING_CALLS + 1}: `)
            expect(text).to.match(/board-failures\.test/)
          }
        })
  })
