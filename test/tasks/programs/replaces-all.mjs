// A started pool replaces each of its ranks. This module has its tasks, too.
import { deepEqual } from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'
import { world } from 'zmpi'
import { startPool } from 'zmpi/pool'

export function rank() {
  console.log('a task')
  return pause(50, world.rank)
}

if (process.argv[2] === 'start') {
  const pool = await startPool(import.meta.url, {
    ranks: 2,
    tasksPerRank: 1,
    outputDirectory: 'logs',
    output: 'capture',
  })
  const counts = [0, 0]
  while (Math.min(...counts) < 2) counts[await pool.tasks.rank()]++
  await pool.close()
  const logs = counts.map((_, number) => readFileSync(`logs/rank-${number}.out`, 'utf8'))
  deepEqual(
    logs,
    counts.map((count) => 'a task\n'.repeat(count)),
  )
  console.log('replaced')
}
