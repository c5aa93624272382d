// The tasks of a pool print while nothing can be written. The argument `full` lets stdout recover, as a disk does.
import { equal, rejects } from 'node:assert/strict'
import { closeSync, openSync } from 'node:fs'
import { startPool } from 'zmpi/pool'

const module = new URL('../../../../test/tasks/programs/server-tasks.ts', import.meta.url)
const pool = await startPool<typeof import('./server-tasks.ts')>(module, { ranks: 1 })
const { print, pid, exit } = pool.tasks
/** This is more than all pipes and queues hold. So some writes have ended when the call returns. */
const flood = (): Promise<void> => print('.'.repeat(2 ** 22))

const first = await pid()
await flood()
equal(await pid(), first)
if (process.argv[2] === 'full') {
  closeSync(1)
  equal(openSync(process.env['LOG'] ?? '', 'w'), 1)
  await print('there is room again')
}
// The pool reports this on stderr.
await rejects(exit(), { code: 'ERR_RANK_FAILED' })
await flood()
await pool.close()
