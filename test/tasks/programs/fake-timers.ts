// The test of a server uses its pool while timers, clock and `Math.random` are fake. Only the `timeout` of a call follows them.
import { deepEqual, equal, rejects } from 'node:assert/strict'
import { mock } from 'node:test'
import { startPool } from 'zmpi/pool'

mock.timers.enable({ apis: ['setTimeout', 'setInterval', 'setImmediate', 'Date'] })
mock.method(performance, 'now', () => 1)
const random = mock.method(Math, 'random', () => 0.5)
// The environment jsdom of Jest lacks it.
Reflect.deleteProperty(globalThis, 'structuredClone')

const pool = await startPool<typeof import('./work.ts')>(new URL('work.js', import.meta.url), { ranks: 1 })
const { tasks } = pool
deepEqual(await tasks.fibonacci.map([10, 20]), [55, 6765])

const first = await tasks.pid()
process.kill(first, 'SIGKILL')
equal((await tasks.pid.run([], { retries: 1 })) === first, false)

const endless = tasks.spin.run([], { timeout: 3_600_000 })
mock.timers.tick(3_600_000)
await rejects(endless, { code: 'ERR_TIMEOUT' })
equal(await tasks.fibonacci(10), 55)

// It starts while the first one runs, so it needs another directory.
const second = await startPool(new URL('work.js', import.meta.url), { ranks: 1 })
await Promise.all([pool.close(), second.close()])
equal(random.mock.callCount(), 0)
console.log('done')
