// A rank that replaces another one of a started pool takes its whole place.
import { deepEqual, equal, rejects } from 'node:assert/strict'
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { startPool, type PoolSettings, type StartedPool } from 'zmpi/pool'

type Pool = StartedPool<typeof import('./placed-tasks.ts')>
const module = new URL('../../../../test/tasks/programs/placed-tasks.ts', import.meta.url)
const start = (settings: PoolSettings): Promise<Pool> => startPool(module, settings)
const times = <T>(count: number, call: () => Promise<T>): Promise<T[]> =>
  Promise.all(Array.from({ length: count }, () => call()))

/** The process and the surroundings of each rank, in the order of the ranks. */
async function survey({ state: { ranks }, tasks }: Pool) {
  const found: Awaited<ReturnType<typeof tasks.surroundings>>[] = []
  while (Object.keys(found).length < ranks)
    for (const one of await times(ranks, tasks.surroundings)) found[one.rank] = one
  return { pids: found.map(({ pid }) => pid), facts: found.map(({ facts }) => facts) }
}

/** Kills one rank after the other, and checks that the next ones have the same surroundings. Returns the processes before and after. */
async function checkReplacements(pool: Pool): Promise<readonly (readonly number[])[]> {
  const before = await survey(pool)
  process.chdir('/')
  for (const pid of before.pids) {
    process.kill(pid, 'SIGKILL')
    while (pool.state.ready === pool.state.ranks) await pause(1)
    await survey(pool)
  }
  const after = await survey(pool)
  deepEqual(after.facts, before.facts)
  return [before.pids, after.pids]
}

/** The time in which the pool makes its first attempts to replace its only rank. */
async function failsToReplace({ tasks }: Pool): Promise<void> {
  await rejects(tasks.exit(), { code: 'ERR_RANK_FAILED' })
  await rejects(tasks.next.run([], { timeout: 100 }), { code: 'ERR_TIMEOUT' })
}

const rules: Record<string, () => Promise<void>> = {
  async here() {
    process.chdir(tmpdir())
    const logs = join(tmpdir(), 'logs')
    const gpus = { gpusPerRank: 1, environment: { CUDA_VISIBLE_DEVICES: '4,5' } }
    const pool = await start({ ranks: 2, bindTo: 'core', label: true, outputDirectory: 'logs', ...gpus })
    const [before = [], after = []] = await checkReplacements(pool)
    await rejects(start({ ranks: 1, outputDirectory: logs }), { code: 'ERR_LAUNCH', message: /is writing there/ })
    await pool.close()
    deepEqual(readdirSync(logs), ['rank-0.err', 'rank-0.out', 'rank-1.err', 'rank-1.out'])
    for (const rank of [0, 1]) {
      const lines = new Set(readFileSync(join(logs, `rank-${rank}.out`), 'utf8').match(/.+/g))
      deepEqual([...lines], [`rank ${rank} is ${before[rank]}`, `rank ${rank} is ${after[rank]}`])
    }
    rmSync(logs, { recursive: true })
  },

  async hosts() {
    const hostfile = join(tmpdir(), 'hosts')
    writeFileSync(hostfile, 'localhost:1\nada@one:1\ntwo:2\n')
    process.env['ZMPI_HOSTFILE'] = hostfile
    await using pool = await start({ launcher: 'local', output: 'capture' })
    rmSync(hostfile)
    const before = await times(20, pool.tasks.next)
    await times(20, pool.tasks.total)
    await checkReplacements(pool)
    equal(new Set([...before, ...(await times(20, pool.tasks.next))]).size, 40)
    equal(await pool.tasks.total(), 20)
  },

  async array() {
    await using pool = await start({ launcher: 'local', hosts: 'one:2', environment: { HAS_ARRAY: '1' } })
    equal(new Set(await times(10, pool.tasks.add)).size, 10)
    // The test ends this program when the pool has said why no new rank comes.
    await rejects(pool.tasks.exit(), { code: 'ERR_RANK_FAILED', message: /^rank \d exited with code \d+ on one while/ })
    await pause(1e6)
  },

  async directory() {
    const workingDirectory = join(tmpdir(), 'release')
    mkdirSync(workingDirectory)
    await using pool = await start({ ranks: 1, workingDirectory })
    rmSync(workingDirectory, { recursive: true })
    await failsToReplace(pool)
    mkdirSync(workingDirectory)
    await pool.tasks.next()
    rmSync(workingDirectory, { recursive: true })
  },

  async 'far directory'() {
    const workingDirectory = join(tmpdir(), 'far release')
    mkdirSync(workingDirectory)
    await using pool = await start({ launcher: 'local', hosts: 'one', workingDirectory })
    rmSync(workingDirectory, { recursive: true })
    await failsToReplace(pool)
    // The test ends this program.
    await pause(1e6)
  },
}

await rules[process.argv[2] ?? '']?.()
console.log('done')
