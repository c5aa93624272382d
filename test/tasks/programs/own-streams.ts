// The program sends stdout and stderr to logs of its own, as pm2 does for the workers of a cluster.
import { deepEqual } from 'node:assert/strict'
import { mock } from 'node:test'
import { startPool } from 'zmpi/pool'

const logs = { stdout: '', stderr: '' }
for (const name of ['stdout', 'stderr'] as const)
  mock.method(process[name], 'write', (bytes: Buffer, done: () => void) => {
    logs[name] += String(bytes)
    queueMicrotask(done)
    return true
  })
const module = new URL('../../../../test/tasks/programs/server-tasks.ts', import.meta.url)
const pool = await startPool<typeof import('./server-tasks.ts')>(module, { ranks: 1 })
await pool.tasks.print('a line')
await pool.close()
mock.restoreAll()
deepEqual(logs, { stdout: 'a line\n', stderr: 'a line\n' })
