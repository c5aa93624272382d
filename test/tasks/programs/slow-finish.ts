// Two pools finish their calls. One of them gets results all the time, the other one never does.
import { rejects } from 'node:assert/strict'
import { setTimeout as pause } from 'node:timers/promises'
import { startPool } from 'zmpi/pool'

const module = new URL('../../../../test/tasks/programs/work.ts', import.meta.url)
const start = () => startPool<typeof import('./work.ts')>(module, { ranks: 1 })
const [stuck, busy] = await Promise.all([start(), start()])

/** Its map lasts longer than a pool needs to notice a stall. Meanwhile the stuck pool refuses calls, as that of a server does. */
async function* items(): AsyncGenerator<number> {
  for (let item = 0; item < 80; item++) {
    yield await pause(100, item)
    await rejects(stuck.tasks.same(item), { code: 'ERR_ABORTED' })
  }
}

const call = rejects(stuck.tasks.endless(), { code: 'ERR_ABORTED' })
const finishing = [stuck.close({ finish: true }), stuck.close({ finish: true })]
await Promise.all([busy.tasks.same.map(items()), busy.close({ finish: true })])
await Promise.all([call, ...finishing, stuck.close()])
console.log('done')
