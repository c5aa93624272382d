// A fork copies the page tables of all buffers, while the event loop stands still. This program aborts if it forks.
import { notEqual } from 'node:assert/strict'
import koffi from 'koffi'
import { startPool } from 'zmpi/pool'
import type * as tasks from './leaking-tasks.ts'

const libc = koffi.load(null)
const abort: unknown = libc.func('void *dlsym(void *, const char *)')(null, 'abort')
libc.func('int __register_atfork(void *, void *, void *, void *)')(abort, null, null, null)

for (const where of [{}, { bindTo: 'core' }, { launcher: 'local', hosts: 'other' }] as const) {
  const settings = { ranks: 1, tasksPerRank: 1, ...where }
  await using pool = await startPool<typeof tasks>(new URL('leaking-tasks.js', import.meta.url), settings)
  notEqual(await pool.tasks.pid(), await pool.tasks.pid())
}
console.log('done')
