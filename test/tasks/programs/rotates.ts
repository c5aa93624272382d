// The file of a rank's output grows as large as it may. Then it is emptied, as logrotate does.
import { readFileSync, rmSync, truncateSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { startPool } from 'zmpi/pool'

const outputDirectory = join(tmpdir(), 'logs')
const file = join(outputDirectory, 'rank-0.out')
const module = new URL('../../../../test/tasks/programs/placed-tasks.ts', import.meta.url)
const pool = await startPool<typeof import('./placed-tasks.ts')>(module, {
  ranks: 1,
  outputDirectory,
  output: 'capture',
})
// This is more than all pipes and queues hold. So some writes have failed when the call returns.
await pool.tasks.print('.'.repeat(2 ** 22))
// The last dots may be on their way, but they are fewer than the file can hold.
truncateSync(file)
await pool.tasks.print('there is room again')
await pool.close()
console.log(readFileSync(file, 'latin1').replaceAll(/^[.\n]*|\n$/g, ''))
rmSync(outputDirectory, { recursive: true })
