// Rank 0 ends the communication of a pool. Argument: `before` a call, `during` calls, or `in a body` that then throws.
import { equal, rejects } from 'node:assert/strict'
import { setTimeout as pause } from 'node:timers/promises'
import { finalize } from 'zmpi'
import { pool, type Remotes } from 'zmpi/pool'

const tasks = { double: (n: number) => pause(50, 2 * n) }
const FREED = { code: 'ERR_FREED', message: /finalize\(\)/ }

async function finalizeDuringCalls({ double }: Remotes<typeof tasks>): Promise<void> {
  equal(await double(1), 2)
  // Each rank runs a piece of the map. Its third piece and the calls wait.
  const works = [double.map([1, 2, 3, 4, 5, 6], { chunkSize: 2 }), double(1), double.run([2], { timeout: 30_000 })]
  await Promise.all([...works.map((work) => rejects(work, FREED)), finalize()])
  await rejects(double(8), FREED)
}

const when = process.argv[2]
if (when === 'before') {
  const { double } = await pool(tasks)
  await finalize()
  await rejects(async () => await double(1), FREED)
} else if (when === 'during') await finalizeDuringCalls(await pool(tasks))
else {
  const body = async (remotes: Remotes<typeof tasks>): Promise<never> => {
    await finalizeDuringCalls(remotes)
    throw new RangeError('of the body')
  }
  await rejects(pool(tasks, body), RangeError)
}
console.log('done')
