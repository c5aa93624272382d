// The body gives up a task, which runs until rank 0 has got a warning.
import { setTimeout as pause } from 'node:timers/promises'
import type { MpiError } from 'zmpi'
import { pool } from 'zmpi/pool'
import { counter } from 'zmpi/shared'

const warnings = await counter()
process.on('warning', () => void warnings.add())

const tasks = {
  quick: () => {},
  async slow() {
    while ((await warnings.get()) === 0) await pause(50)
  },
}
const code = await pool(tasks, async ({ quick, slow }) => {
  await Promise.all([quick(), quick()])
  return await slow.run([], { timeout: 0 }).catch((error: MpiError) => error.code)
})
console.log(code)
