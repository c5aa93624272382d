// A map whose last items are the only slow ones. Prints how many ranks have run those. With an argument, it starts a pool of its own.
import { pool, startPool } from 'zmpi/pool'
import * as tasks from './uneven-tasks.ts'

const { pidAfter } =
  process.argv[2] === undefined
    ? await pool({ ...tasks })
    : (await startPool<typeof tasks>(new URL('uneven-tasks.ts', import.meta.url), { ranks: 3, oversubscribe: true }))
        .tasks
const times = Array.from({ length: 200 }, (_, i) => (i < 188 ? 0 : 100))
// After this, the pool takes the task for a quick one.
await pidAfter.map(Array<number>(20_000).fill(0))
const pids = await pidAfter.map(times)
console.log(new Set(pids.slice(188)).size)
