// A request is nested so deeply that the program's recursion over it overflows the stack. The pool still serves the next request.
import assert from 'node:assert/strict'
import { setTimeout as pause } from 'node:timers/promises'
import { startPool } from 'zmpi/pool'

type Begin = () => Promise<unknown>

const pool = await startPool<typeof import('./work.ts')>(new URL('./work.js', import.meta.url), { ranks: 1 })
const { same } = pool.tasks
const begun: Promise<unknown>[] = []

const nest = (levels: number, inner: () => number): number => (levels > 0 ? nest(levels - 1, inner) + 1 : inner())

/** Begins work at each level. */
function walk(begin: Begin): number {
  begun.push(begin())
  return walk(begin) + 1
}

/** Begins work once, so many levels before the end of the stack. Returns the levels that were left. */
function beginNearEnd(levels: number, begin: Begin): number {
  let left = 0
  try {
    left = beginNearEnd(levels, begin)
    if (left === levels) begun.push(begin())
  } catch (error) {
    if (!(error instanceof RangeError)) throw error
  }
  return left + 1
}

async function checkResults(): Promise<void> {
  for (const result of await Promise.all([...begun.splice(0), same(7)])) assert.equal(String(result), '7')
}

for (const begin of [() => same(7), () => same.run([7], { timeout: 60_000 }), () => same.map([7])]) {
  // The stack ends at another place within a call each time.
  for (let levels = 0; levels < 4; levels++) {
    assert.throws(() => nest(levels, () => walk(begin)), RangeError)
    await checkResults()
  }
  for (let levels = 1; levels < 1500; levels = Math.ceil(1.2 * levels)) {
    // A server that has little to do.
    await pause(3)
    beginNearEnd(levels, begin)
    await checkResults()
  }
}
assert.throws(() => walk(() => same(7)), /the task same was refused: the stack is nearly full; next: /)
await checkResults()
await pool.close({ finish: true })
assert.deepEqual([pool.state.waiting, pool.state.running, pool.state.failed], [0, 0, 0])
console.log('done')
