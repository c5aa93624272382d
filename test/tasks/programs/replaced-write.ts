// The program takes its own output, as loggers and tests do, by a function that ignores the callback.
import { equal } from 'node:assert/strict'
import { launch } from 'zmpi/launch'
import { startPool } from 'zmpi/pool'

let log = ''
for (const stream of [process.stdout, process.stderr])
  stream.write = (bytes: Buffer): boolean => {
    log += String(bytes)
    return true
  }
const module = new URL('../../../../test/tasks/programs/server-tasks.ts', import.meta.url)
const pool = await startPool<typeof import('./server-tasks.ts')>(module, { ranks: 1 })
// More than the pool and its pipes hold.
for (let i = 0; i < 100; i++) await pool.tasks.print('x'.repeat(9999))
await pool.close()
equal(log.length, 2 * 100 * 10_000)

log = ''
await launch({ program: 'echo', arguments: ['a line'], ranks: 1, output: 'inherit' })
equal(log, 'a line\n')
