// The system refuses the memory for one value: to this program for a result or a remote array, or to a rank for an argument.
import { deepEqual, equal, match, notEqual, rejects } from 'node:assert/strict'
import { startPool } from 'zmpi/pool'
import { startSession } from 'zmpi/session'
import { LARGE_BYTES, limitMemory, make } from './no-memory-tasks.ts'

const [what, where] = (process.argv[2] ?? '').split(',')
const settings = { ranks: 1, ...(where === 'elsewhere' && { hosts: 'other', launcher: 'local' as const }) }
const NO_MEMORY = /no memory for a message of \d+ bytes/

if (what === 'a result of a session') {
  const session = await startSession(settings)
  // The bytes arrive in pieces, and the value needs as many again.
  limitMemory(1.6 * LARGE_BYTES)
  await rejects(
    session.run((_tools, bytes) => new Uint8Array(bytes), LARGE_BYTES),
    NO_MEMORY,
  )
  deepEqual(await session.run(() => 1), [1])
} else {
  const url = new URL('no-memory-tasks.js', import.meta.url)
  const limits = what === 'the last result of a rank' ? { tasksPerRank: 2 } : { concurrency: 2 }
  const pool = await startPool<typeof import('./no-memory-tasks.ts')>(url, { ...settings, ...limits })
  const { tasks } = pool
  if (what === 'a result') {
    const pid = await tasks.pid()
    limitMemory(0.8 * LARGE_BYTES)
    const [other, refusal] = [tasks.pidAfterMake(), { code: 'ERR_RANK_FAILED', message: NO_MEMORY }]
    await Promise.all([rejects(tasks.make(), refusal), other.then((same) => equal(same, pid))])
    await rejects(tasks.make.map([1], { retries: 1 }), refusal)
    deepEqual([await tasks.pid(), await tasks.countMade()], [pid, 2])
  } else if (what === 'the last result of a rank') {
    const pid = await tasks.pid()
    limitMemory(0.8 * LARGE_BYTES)
    await rejects(tasks.make(), { code: 'ERR_RANK_FAILED', message: NO_MEMORY })
    // The next rank inherits the limit.
    limitMemory(Infinity)
    equal(pool.state.ready, 0)
    notEqual(await tasks.pid(), pid)
  } else if (what === 'a remote array') {
    limitMemory(0.8 * LARGE_BYTES)
    await rejects(tasks.makeRemote(), { code: 'ERR_RANK_FAILED', message: /allocation failed/ })
    // The next rank inherits the limit.
    limitMemory(Infinity)
  } else {
    await Promise.all([tasks.catchAll(), tasks.limitMemory(0.8 * LARGE_BYTES)])
    await rejects(tasks.lengthOf(make()), (error: NodeJS.ErrnoException) => {
      match(String(error.cause), NO_MEMORY)
      return error.code === 'ERR_RANK_FAILED'
    })
  }
  equal(await tasks.lengthOf(new Uint8Array(3)), 3)
}
process.stdout.write('done\n')
