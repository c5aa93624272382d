/**
 * Works on several hosts while their network fails: as a rank of a job, or with a pool or a session of its own. Prints `begun` when its
 * ranks run, and `well` at the end. Its input ends when the network works again.
 *
 * Arguments: the seed, the kind of program, and the settings as JSON.
 */
import { deepEqual, equal } from 'node:assert/strict'
import { text } from 'node:stream/consumers'
import { setTimeout as pause } from 'node:timers/promises'
import { finalize, isMpiError, Op, world } from 'zmpi'
import { startPool } from 'zmpi/pool'
import { resume } from 'zmpi/resume'
import { startSession, type Tools } from 'zmpi/session'
import { Random } from '../support/random.ts'
import * as work from './outage-work.ts'

const WORK = new URL('outage-work.js', import.meta.url).href
const CALLERS = 6
const STEPS = 80

const seed = Number(process.argv[2])
const settings = JSON.parse(process.argv[4] ?? '') as { readonly lease?: number; readonly directory: string }
const random = new Random(seed)

/** Only an outage that is longer than the lease may cost calls. */
function allowLoss(error: unknown): void {
  if (settings.lease === undefined || !isMpiError(error) || error.code !== 'ERR_RANK_FAILED') throw error
}

async function beRank(): Promise<void> {
  console.log('begun')
  await work.runSteps(world, seed)
  console.log('well')
  const ending = random.pick(['returns', 'exits', 'finalizes'])
  if (ending === 'finalizes') await finalize()
  if (ending !== 'returns') process.exit(0)
}

async function saveState(): Promise<void> {
  const { state, steps } = await resume(() => ({ sums: [] as number[] }), { directory: settings.directory, every: 0.2 })
  console.log('begun')
  for await (const step of steps(STEPS)) {
    // The job must not end before the outage has begun.
    await (step < STEPS - 1 ? pause(30) : text(process.stdin))
    state.sums.push(await world.allreduce(step, Op.sum))
  }
  deepEqual(
    state.sums,
    Array.from({ length: STEPS }, (_, step) => step * world.size),
  )
  console.log('well')
}

async function usePool(): Promise<void> {
  // Ranks that are replaced start during the outage.
  const pool = await startPool<typeof work>(WORK, { ...settings, tasksPerRank: random.pick([15, undefined]) })
  console.log('begun')
  // The pool either closes during the outage, or must have all its ranks after it.
  const outlasts = random.chance(0.7)
  let isOver = false
  void (outlasts ? text(process.stdin) : pause(1500)).then(() => (isOver = true))
  let calls = 0
  const call = async (): Promise<void> => {
    while (!isOver) {
      const number = calls++
      const load = new Uint8Array(number % 7 === 0 ? 300_000 : 10).fill(number)
      await pool.tasks.echo(number, load).then((result) => deepEqual(result, [number, load]), allowLoss)
    }
  }
  await Promise.all(Array.from({ length: CALLERS }, call))
  if (outlasts) while (pool.state.ready < pool.state.ranks) await pause(20)
  await pool.close({ finish: true })
  equal(pool.state.done + pool.state.failed, calls)
  console.log('well')
}

async function useSession(): Promise<void> {
  const session = await startSession(settings)
  console.log('begun')
  const runSteps = async (tools: Tools, url: string, own: number): Promise<void> =>
    ((await import(url)) as typeof work).runSteps(tools.world, own)
  for (const own of [random.word(), random.word()]) await session.run(runSteps, WORK, own).catch(allowLoss)
  await session.close()
  console.log('well')
}

const KINDS = { job: beRank, 'job with saved state': saveState, pool: usePool, session: useSession }
export type Kind = keyof typeof KINDS
await KINDS[process.argv[3] as Kind]()
