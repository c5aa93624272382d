// When memory runs out, Linux kills the process with the highest `oom_score`.
import { ok, rejects } from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { totalmem } from 'node:os'
import { setTimeout as pause } from 'node:timers/promises'
import { startPool } from 'zmpi/pool'

const read = (pid: number, name: string): number => Number(readFileSync(`/proc/${pid}/${name}`, 'latin1'))
const diesFirst = (pid: number): boolean => read(pid, 'oom_score') >= read(process.pid, 'oom_score')

const url = new URL('leaking-tasks.js', import.meta.url)
const { tasks } = await startPool<typeof import('./leaking-tasks.ts')>(url, { ranks: 1 })
const first = await tasks.pid()
// The score counts in thousandths of all memory.
const cache = Buffer.alloc(Math.min(Math.floor(totalmem() / 100), 2 ** 31), 1)
while (!diesFirst(first)) await pause(50)
ok(read(first, 'oom_score_adj') < 1000, 'the rank would also die before any other program')

process.kill(first, 'SIGKILL')
await rejects(tasks.exit(), { code: 'ERR_RANK_FAILED' })
ok(diesFirst(await tasks.pid()))
// This use keeps the cache from the garbage collector until here.
ok(cache.length > 0)
process.stdout.write('done\n')
