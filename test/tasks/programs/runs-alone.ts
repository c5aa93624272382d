// The tasks of a pool take three seconds in all.
import { setTimeout as pause } from 'node:timers/promises'
import { pool } from 'zmpi/pool'

const { wait } = await pool({ wait: (milliseconds: number) => pause(milliseconds) })
await wait.map(Array.from({ length: 10 }, () => 300))
console.log('done')
