// A started pool on three hosts. The test cuts h3 off and connects it again, and says so on stdin.
import { deepEqual, equal, match } from 'node:assert/strict'
import { hostname } from 'node:os'
import { createInterface } from 'node:readline'
import { setTimeout as pause } from 'node:timers/promises'
import { startPool } from 'zmpi/pool'

const settings = JSON.parse(process.argv[2] ?? '{}')
const pool = await startPool(new URL('started-tasks.mjs', import.meta.url), settings)
const { where, die } = pool.tasks
const until = async (test) => {
  while (!test()) await pause(5)
}

/** The host of each rank. */
async function hosts() {
  const found = []
  while (Object.keys(found).length < 3)
    for (const [rank, host] of await Promise.all([where(50), where(50), where(50)])) found[rank] = host
  return found
}

const first = await hosts()
equal(new Set([...first, hostname()]).size, 4)
if (settings.lease === undefined) {
  await Promise.allSettled([die(), die(), die()])
  deepEqual(await hosts(), first)
} else {
  const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]()
  // They run for longer than the pool needs to notice the cut.
  const calls = Promise.allSettled([where(3000), where(3000), where(3000)])
  console.log('cut')
  const failed = (await calls).filter(({ status }) => status === 'rejected')
  equal(failed.length, 1)
  match(failed[0].reason.message, /^rank 2 was lost with host h3 \(it has been silent for 1 s\) while it ran/)
  console.log('connect')
  await lines.next()
  deepEqual(await hosts(), first)
  console.log('cut')
  await until(() => pool.state.ready === 2)
  process.stdin.destroy()
}
// The pool does not wait for the host that it tries to reach.
const begun = performance.now()
await pool.close()
console.log(performance.now() - begun < 15_000 ? 'done' : 'late')
