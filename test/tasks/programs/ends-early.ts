// The pool ends a rank that is still in the preloads of its command line. That is no failure, so nothing is printed.
import { rejects } from 'node:assert/strict'
import { existsSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { startPool } from 'zmpi/pool'

const mark = join(tmpdir(), 'preloading')
const preload = join(tmpdir(), 'preload.cjs')
writeFileSync(
  preload,
  `if (process.env.ZMPI_REPLACES || process.env.ZMPI_RANK === '1') {
    require('node:fs').writeFileSync(${JSON.stringify(mark)}, '')
    for (;;);
  }`,
)
const module = new URL('server-tasks.js', import.meta.url)
const NODE_OPTIONS = `--require ${preload}`

// The pool closes while it replaces a rank.
const pool = await startPool<typeof import('./server-tasks.ts')>(module, {
  ranks: 1,
  tasksPerRank: 1,
  environment: { NODE_OPTIONS },
})
await pool.tasks.pid()
while (!existsSync(mark)) await pause(10)
await pool.close()

// The module does not load on the first rank.
const refused = startPool(module, { ranks: 2, oversubscribe: true, environment: { NODE_OPTIONS, REFUSING: preload } })
await rejects(refused, { cause: new RangeError('no database') })

for (const file of [mark, preload]) rmSync(file)
console.log('done')
