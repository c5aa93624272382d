// The file system of `outputDirectory` stalls when the pool renews its lock there. A full pipe in place of the lock plays that.
import { execFileSync } from 'node:child_process'
import { constants, openSync, readSync, rmSync, writeSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { startPool } from 'zmpi/pool'
import { readOr } from '../../../src/errors.ts'

/** Milliseconds in which a renewal is due. */
const RENEWAL = 6000

const outputDirectory = join(tmpdir(), 'logs')
const lock = join(outputDirectory, '.zmpirun')
const module = new URL('../../../../test/tasks/programs/placed-tasks.ts', import.meta.url)
const pool = await startPool<typeof import('./placed-tasks.ts')>(module, {
  ranks: 1,
  outputDirectory,
  output: 'capture',
})
rmSync(lock)
execFileSync('mkfifo', [lock])
const pipe = openSync(lock, constants.O_RDWR | constants.O_NONBLOCK)
while (readOr(0, () => writeSync(pipe, '.')) > 0);
await pause(RENEWAL)
await pool.tasks.print('a call')
console.log('served')
// The renewal goes on when there is room.
const bytes = Buffer.alloc(4096)
for (let text = ''; !text.includes('zmpirun'); await pause(1))
  text += bytes.toString(
    'latin1',
    0,
    readOr(0, () => readSync(pipe, bytes)),
  )
console.log('renewed')
await pool.close()
rmSync(outputDirectory, { recursive: true })
