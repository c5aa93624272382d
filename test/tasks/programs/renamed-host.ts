// The host gets another name while a pool runs, as a laptop does in another network. See host-name.cjs.
import { equal, rejects } from 'node:assert/strict'
import { startPool } from 'zmpi/pool'

const url = new URL('server-tasks.js', import.meta.url)
const { tasks } = await startPool<typeof import('./server-tasks.ts')>(url, { ranks: 1 })
const before = await tasks.next()
await tasks.put('kept')
process.env['TEST_HOST_NAME'] = 'second'
await rejects(tasks.exit(), { code: 'ERR_RANK_FAILED' })
equal(await tasks.next.run([], { timeout: 30_000 }), before + 1)
equal(await tasks.take(), 'kept')
process.stdout.write('done\n')
