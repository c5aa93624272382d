// Makes two calls with a pool that replaces its rank between them, and computes while the second rank loads.
//   replaced.mjs SECONDS [HOST]
import { startPool } from 'zmpi/pool'

const [seconds, host] = process.argv.slice(2)
let loads = 0
process.on('SIGUSR2', () => {
  if (++loads === 2) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, seconds * 1000)
})
const pool = await startPool(new URL('./replaced-tasks.mjs', import.meta.url), {
  ...(host === undefined ? { ranks: 1 } : { launcher: 'local', hosts: host }),
  ...(seconds > 0 && { tasksPerRank: 1 }),
  environment: { PROGRAM: String(process.pid) },
})
console.log(await pool.tasks.twice(1), await pool.tasks.twice(2))
await pool.close()
