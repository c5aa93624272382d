// The tasks of a pool take three seconds, on any number of ranks. With `one-by-one`, none waits for a rank.
import { setTimeout as pause } from 'node:timers/promises'
import { world } from 'zmpi'
import { pool } from 'zmpi/pool'

const { wait } = await pool({ wait: (milliseconds: number) => pause(milliseconds) })
if (process.argv[2] === 'one-by-one') for (let call = 0; call < 10; call++) await wait(300)
else await wait.map(Array.from({ length: 10 * Math.max(1, world.size - 1) }, () => 300))
console.log('done')
