// A server under overload has no free descriptor, and neither has a rank whose tasks leak. Each check needs a process of its own.
import { deepEqual, equal, notEqual, ok, rejects, throws } from 'node:assert/strict'
import { closeSync, openSync, readdirSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'
import { PROC_NULL, world } from 'zmpi'
import { pool as poolOfJob, startPool, type PoolSettings, type StartedPool } from 'zmpi/pool'
import { startSession } from 'zmpi/session'
import * as tasks from './leaking-tasks.ts'

const isLeak = (error: { code: string; pattern: unknown }): boolean =>
  error.code === 'EMFILE' && error.pattern instanceof RegExp

const start = (settings: PoolSettings = {}): Promise<StartedPool<typeof tasks>> =>
  startPool(new URL('leaking-tasks.js', import.meta.url), { ranks: 1, ...settings })

/** Runs a function while this process has only so many free descriptors. */
async function withFree(free: number, work: () => Promise<unknown>): Promise<void> {
  const taken: number[] = []
  throws(
    () => {
      for (;;) taken.push(openSync('/dev/null', 'r'))
    },
    { code: 'EMFILE' },
  )
  for (const descriptor of taken.splice(0, free)) closeSync(descriptor)
  await work()
  for (const descriptor of taken) closeSync(descriptor)
}

async function until(test: () => boolean): Promise<void> {
  while (!test()) await pause(5)
}

/** Each number of free descriptors lets another step of the start fail. */
async function checkReplacing(settings: PoolSettings, mostFree: number): Promise<void> {
  const count = (): number => readdirSync('/proc/self/fd').length
  await (await start(settings)).close()
  const before = count()
  let failures = 0
  process.stderr.write = (text: string): boolean => {
    if (/could not be replaced.*(no free descriptor|EMFILE)/.test(text)) failures++
    return true
  }
  const pool = await start(settings)
  for (let free = 0; free <= mostFree; free++) {
    const earlier = failures
    await withFree(free, async () => {
      await rejects(pool.tasks.exit(), { code: 'ERR_RANK_FAILED' })
      await until(() => failures > earlier || pool.state.ready === 1)
    })
    await pool.tasks.pid()
  }
  ok(failures > 0)
  await pool.close()
  await until(() => count() <= before)
}

const checks: Record<string, () => Promise<void>> = {
  async 'refuses to start'() {
    await (await start()).close()
    await withFree(0, () => rejects(start(), { code: 'ERR_LAUNCH', message: /no free descriptor .* \(ulimit -n\)$/ }))
  },

  'replaces a rank later': () => checkReplacing({}, 8),

  'replaces a rank of another host later': () => checkReplacing({ launcher: 'local', hosts: 'other' }, 14),

  async 'passes the first error of a task on'() {
    await using pool = await start()
    await withFree(0, () => rejects(pool.tasks.fail(), { name: 'RangeError', message: 'as planned' }))
  },

  async 'passes the error of a task on that has leaked'() {
    await using pool = await start()
    await rejects(pool.tasks.leak(), isLeak)
  },

  async 'replaces a rank that cannot measure its memory'() {
    await using pool = await start({ memoryPerRank: 10_000 })
    const first = await pool.tasks.pid()
    await rejects(pool.tasks.leak(), isLeak)
    notEqual(await pool.tasks.pid(), first)
  },

  async 'passes errors of a session on'() {
    await using session = await startSession({ ranks: 1 })
    const leaking = async (): Promise<never> => {
      const fs = await import('node:fs')
      try {
        for (;;) fs.openSync('/dev/null', 'r')
      } catch (error) {
        throw Object.assign(error as Error, { pattern: /rare/ })
      }
    }
    await withFree(0, () => rejects(session.run(leaking), isLeak))
  },

  async 'passes large values of a session on'() {
    await using session = await startSession({ ranks: 1 })
    const bytes = new Uint8Array(1_000_000).map((_, i) => i % 251)
    await withFree(0, async () => deepEqual(await session.run((_, own) => own, bytes), [bytes]))
  },

  async 'names the cause if a message cannot be encoded, and encodes it later'() {
    await world.barrier()
    await withFree(0, () => rejects(async () => world.send(/rare/, PROC_NULL), { code: 'EMFILE' }))
    deepEqual(await world.broadcast(/rare/), /rare/)
  },

  async 'passes the error on in the pool of a job'() {
    equal(world.size, 2)
    const { leak } = await poolOfJob({ leak: tasks.leak })
    await rejects(leak(), isLeak)
  },
}

await (checks[process.argv[2] ?? ''] as () => Promise<void>)()
console.log('done')
