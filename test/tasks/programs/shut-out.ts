// Only some ranks of a started pool can open its memory. A counter still gives each number once.
import { equal, rejects } from 'node:assert/strict'
import { rmSync, writeFileSync } from 'node:fs'
import { startPool } from 'zmpi/pool'

const marker = process.env['SHUT_OUT'] ?? ''
const isFirstShutOut = process.argv[2] === 'first'

if (isFirstShutOut) writeFileSync(marker, '')
const module = new URL('shut-out-tasks.js', import.meta.url)
await using pool = await startPool<typeof import('./shut-out-tasks.ts')>(module, { ranks: 1 })
const { next, die } = pool.tasks
equal(await next(), 0)

if (isFirstShutOut) rmSync(marker)
else writeFileSync(marker, '')
await rejects(die(), { code: 'ERR_RANK_FAILED' })
// The test removes the marker when the pool has refused a new rank.
equal(await next(), 1)
console.log('done')
