// A rank dies while rank 0 computes. Its long reply is lost, but later short ones have arrived.
import { equal, rejects } from 'node:assert/strict'
import { pool } from 'zmpi/pool'

const ITEMS = [0, 1, 2, 3, 4, 5]
/** Milliseconds after which a result travels by itself. */
const ITEM_TIME = 15
/** Milliseconds in which zmpirun mostly tells of a death. Rank 0 then hears of it before it asks for the long reply. */
const NEWS_TIME = 300

function compute(milliseconds: number): void {
  for (const end = performance.now() + milliseconds; performance.now() < end;);
}

function isAlive(pid: number): boolean {
  try {
    return process.kill(pid, 0)
  } catch {
    return false
  }
}

const { echo } = await pool({
  echo(item: number) {
    compute(ITEM_TIME)
    if (item === ITEMS.at(-1)) process.kill(process.pid, 'SIGKILL')
    return { item, pid: process.pid, load: new Uint8Array(item === 2 ? 4_000_000 : 0) }
  },
})

async function check(): Promise<void> {
  for await (const { index, value } of echo.completed(ITEMS, { chunkSize: ITEMS.length })) {
    equal(value.item, index)
    while (isAlive(value.pid));
    if (index === 0) compute(NEWS_TIME)
  }
}

await rejects(check(), { code: 'ERR_RANK_FAILED' })
process.stdout.write('done\n')
