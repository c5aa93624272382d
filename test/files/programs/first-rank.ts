// Only rank 0 calls lines(). The others end, or serve a pool.
import { world } from 'zmpi'
import { lines } from 'zmpi/files'
import { pool } from 'zmpi/pool'

if (process.argv[2] === 'pool') await pool({ length: (line: string) => line.length })
if (world.rank === 0) for await (const line of lines(new URL(import.meta.url))) console.log(line)
