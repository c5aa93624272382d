// A rank computes where its pool does not expect that. No call waits for it, and none runs twice.
import { equal, notEqual, rejects } from 'node:assert/strict'
import { existsSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { startPool, type PoolSettings } from 'zmpi/pool'

const module = new URL('../../../../test/tasks/programs/late-tasks.ts', import.meta.url)
const start = (settings: PoolSettings) => startPool<typeof import('./late-tasks.ts')>(module, settings)
const [computes, waits, notes] = ['computes', 'waits', 'notes'].map((name) => join(tmpdir(), name)) as [
  string,
  string,
  string,
]
const LIMIT = { timeout: 20_000 }

async function appears(file: string): Promise<void> {
  do await pause(5)
  while (!existsSync(file))
}

/** The rank goes on. Resolves when both ranks have read all that the pool had sent them. */
async function release(pidAfter: (milliseconds: number) => Promise<number>): Promise<void> {
  rmSync(computes)
  const pids = new Set<number>()
  while (pids.size < 2) for (const pid of await Promise.all([pidAfter(20), pidAfter(20)])) pids.add(pid)
  equal(readFileSync(notes, 'utf8'), 'ran\n')
  rmSync(notes)
}

const how = process.argv[2]
if (how === 'timer') {
  await using pool = await start({ ranks: 2 })
  const { computeInTimer, note, pidAfter } = pool.tasks
  const uses = [
    () => note.run([[notes]], LIMIT),
    () => note.map([[notes]], LIMIT),
    () => note.map([[notes, new Uint8Array(100_000)]], LIMIT),
  ]
  for (const use of uses) {
    await computeInTimer(computes)
    await appears(computes)
    await use()
    await release(pidAfter)
  }
} else if (how === 'endless') {
  await using pool = await start({ ranks: 1 })
  const { computeInTimer, pidAfter } = pool.tasks
  const first = await pidAfter(0)
  await computeInTimer(computes)
  await appears(computes)
  await rejects(pidAfter.run([0], { timeout: 500 }), { code: 'ERR_TIMEOUT' })
  notEqual(await pidAfter.run([0], LIMIT), first)
  rmSync(computes)
} else {
  const hosts = how === 'hosts' ? ({ launcher: 'local', hosts: 'one:2' } as const) : {}
  await using pool = await start({ ranks: 2, concurrency: 4, ...hosts })
  const { computeAfterAwait, wait, note, pidAfter } = pool.tasks
  const waiting = wait(waits)
  await appears(waits)
  const computing = computeAfterAwait(computes)
  await appears(computes)
  // Ranks that cannot give a call back are asked first, unless they have just spoken.
  await pause(20)
  await note.run([[notes]], LIMIT)
  rmSync(waits)
  await Promise.all([waiting, computing, release(pidAfter)])
}
console.log('done')
