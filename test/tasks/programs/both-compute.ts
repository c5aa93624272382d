// A task or the program computes, and the other side must not wait for that.   both-compute.js [hosts]
import { rejects } from 'node:assert/strict'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { startPool } from 'zmpi/pool'
import { block, blockUntil, touch } from './both-compute-tasks.ts'

const { tasks, close } = await startPool<typeof import('./both-compute-tasks.ts')>(
  new URL('both-compute-tasks.js', import.meta.url),
  process.argv[2] === 'hosts' ? { launcher: 'local', hosts: 'far' } : { ranks: 1 },
)
const [first, second] = [join(tmpdir(), 'first'), join(tmpdir(), 'second')]

// A large result arrives while the next item of its piece computes.
for await (const { index } of tasks.largeAfter.completed([undefined, first], { chunkSize: 2 }))
  if (index === 0) touch(first)

// The rank does the next item while the program computes with a result.
for await (const { index } of tasks.touch.completed([first, second], { chunkSize: 1 }))
  if (index === 0) for (const file of [first, second]) blockUntil(file)

// A call has ended in time, but the program learns that only after the timeout.
const quick = tasks.touch.run([first], { timeout: 500 })
blockUntil(first)
block(1000)
await quick

// One that has not ended still times out.
const endless = tasks.block.run([Infinity], { timeout: 10 })
block(100)
await rejects(endless, { code: 'ERR_TIMEOUT' })

await close()
console.log('done')
