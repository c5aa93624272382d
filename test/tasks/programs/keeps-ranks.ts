// Gives up tasks that run until rank 0 has got a warning. Argument: what waits for them, `a call` or `the end` of the pool.
import { setTimeout as pause } from 'node:timers/promises'
import { world } from 'zmpi'
import { pool } from 'zmpi/pool'
import { counter } from 'zmpi/shared'

const warnings = await counter()
process.on('warning', () => void warnings.add())

const tasks = {
  quick: () => 'done',
  async slow() {
    while ((await warnings.get()) === 0) await pause(50)
  },
}
const result = await pool(tasks, async ({ quick, slow }) => {
  await Promise.all([quick(), quick()])
  const waitsForRank = process.argv[2] === 'a call'
  await Promise.allSettled(Array.from({ length: waitsForRank ? 2 : 1 }, () => slow.run([], { timeout: 0 })))
  return waitsForRank ? await quick() : 'done'
})
if (world.rank === 0) console.log(result)
