// Ranks of a started pool die with its lock. The other ranks still get it.
import { equal, rejects } from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { startPool } from 'zmpi/pool'

const how = process.argv[2]
const hosts = how === 'hosts' ? ({ launcher: 'local', hosts: 'one,two' } as const) : {}
const module = new URL('lock-tasks.js', import.meta.url)
await using pool = await startPool<typeof import('./lock-tasks.ts')>(module, { ranks: 2, output: 'capture', ...hosts })
const { dieInside, enter, tryToEnter, dieWhileLeaving, enterLate } = pool.tasks

// Only in shared memory does a rank give a lock back without a message.
if (how === 'memory') {
  const directory = mkdtempSync(join(tmpdir(), 'lock-'))
  const [dying, entering] = [dieWhileLeaving(directory), enterLate(directory)]
  await rejects(dying, { code: 'ERR_RANK_FAILED' })
  writeFileSync(join(directory, 'dead'), '')
  equal(await entering, undefined)
  rmSync(directory, { recursive: true })
}

for (const next of [enter, enter, enter, tryToEnter]) {
  const dead = await dieInside().catch((error: Error) => Number(/^rank (\d)/.exec(error.message)?.[1]))
  equal(await next(), dead)
  equal(await next(), undefined)
}
console.log('done')
