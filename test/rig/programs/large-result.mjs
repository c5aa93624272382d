// A pool whose only result has 10 MB. The argument has the settings.
import { startPool } from 'zmpi/pool'

const pool = await startPool(new URL('started-tasks.mjs', import.meta.url), JSON.parse(process.argv[2]))
console.log((await pool.tasks.zeros(10_000_000)).length)
await pool.close()
