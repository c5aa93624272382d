// Each rank of a started pool waits for something else. The program ends with its input.
import { once } from 'node:events'
import { setTimeout as pause } from 'node:timers/promises'
import { startPool } from 'zmpi/pool'

const hosts = process.argv[2] === 'hosts' ? ({ launcher: 'local', hosts: 'one:2,two:2' } as const) : {}
const module = new URL('stuck-tasks.js', import.meta.url)
const { tasks } = await startPool<typeof import('./stuck-tasks.ts')>(module, {
  ranks: 4,
  oversubscribe: true,
  ...hosts,
})
void tasks.consume()
while (!(await tasks.isLocked()));
void Promise.all([tasks.enterSoon(), tasks.enter(), tasks.meet()])
await once(process.stdin.resume(), 'end')
// A warning of the other waits would come in this time.
await pause(2000)
process.exit()
