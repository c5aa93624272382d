// Gives up a map whose items end after the program, and runs bodies in which a rank dies, items are left, and the result cannot travel.
import { deepEqual, equal, rejects } from 'node:assert/strict'
import { setTimeout as pause } from 'node:timers/promises'
import { world } from 'zmpi'
import { pool } from 'zmpi/pool'

const tasks = {
  die: () => process.kill(process.pid, 'SIGKILL'),
  slow: async (n: number) => {
    await pause(700)
    return n
  },
  double: (n: number) => 2 * n,
}

const first = await pool(tasks, async ({ slow }) => {
  for await (const { index } of slow.completed([1, 2, 3, 4, 5, 6])) return index
  return undefined
})
equal(typeof first, 'number')
await rejects(
  pool(tasks, () => () => 1),
  /^TypeError: pool: result is a function/,
)
if (world.size > 1)
  await rejects(
    pool(tasks, async () => void (await pool(tasks))),
    /the other ranks already serve the pool of die, slow, double;/,
  )
const results = await pool(tasks, async ({ die, double }) => {
  await rejects(die(), { code: 'ERR_RANK_FAILED' })
  return await double.map([1, 2, 3])
})
deepEqual(results, [2, 4, 6])
// A further pool needs the rank that has died.
await rejects(
  pool(tasks, () => 1),
  { code: 'ERR_RANK_FAILED' },
)
if (world.rank === 0) console.log('gave up')
