// A worker of node:cluster starts a pool. Process managers take a worker that listens for one that is ready.
import cluster from 'node:cluster'
import { startPool } from 'zmpi/pool'

if (cluster.isPrimary) cluster.fork().on('listening', ({ address }) => console.log(`the worker listens on ${address}`))
else {
  const module = new URL('../../../../test/tasks/programs/work.ts', import.meta.url)
  const pool = await startPool<typeof import('./work.ts')>(module, { ranks: 1, tasksPerRank: 1 })
  console.log(await pool.tasks.fibonacci.map([10, 20]))
  await pool.close()
  process.disconnect?.()
}
