// Uses zmpi after a library has changed a prototype. With a directory for its state it is a rank, else it starts ranks itself.
import { keysOf, refuse } from './changing-library.mjs'
import { deepEqual, equal, match } from 'node:assert/strict'
import { Op, world } from 'zmpi'
import { pool, startPool } from 'zmpi/pool'
import * as pypar from 'zmpi/pypar'
import { resume } from 'zmpi/resume'
import { startSession } from 'zmpi/session'

async function useTasks(tasks) {
  // Most of these calls wait, so the pool copies their arguments.
  const calls = Array.from({ length: 5 }, () => tasks.keysOf.run([{ own: {} }], { retries: 1 }))
  for (const keys of await Promise.all(calls)) deepEqual(keys, ['own'])
  const error = await tasks.refuse(2).catch((thrown) => thrown)
  equal(error instanceof RangeError, true)
  match(error.stack, /^RangeError: 2 is too large\n +at .*changing-library\.mjs:\d+/)
}

const [directory] = process.argv.slice(2)
if (directory === undefined) {
  await using started = await startPool(new URL('changing-library.mjs', import.meta.url), { ranks: 1 })
  await useTasks(started.tasks)
  await using session = await startSession({ launcher: 'local', hosts: 'one,other' })
  deepEqual(await session.run(({ world: all }, [first]) => all.rank + first, [5]), [5, 6])
} else {
  equal(await world.allreduce(1, Op.sum, { timeout: 60_000 }), 2)
  const { error } = await world.broadcast({ error: new TypeError('wrong') }, 0)
  match(error.stack, /^TypeError: wrong\n +at .*changed-prototype\.mjs:\d+/)
  if (world.rank === 0) await pypar.send([1], 1, { tag: 3 })
  else deepEqual(await pypar.receive(0, { tag: 3 }), [1])
  await pool({ keysOf, refuse }, useTasks)
  // The first run is interrupted after its first step. The second one finds its state.
  const { state, steps } = await resume(() => ({ done: [] }), { directory })
  const isFirstRun = state.done.length === 0
  for await (const step of steps(Infinity)) {
    equal(state.done.length, step)
    if (!isFirstRun) break
    if (step === 1 && world.rank === 0) process.kill(process.ppid, 'SIGINT')
    state.done.push(await world.allreduce(step, Op.max))
  }
}
