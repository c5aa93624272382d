// The stack overflows within a call for which the pool has not checked it. That call and all later ones reject with the reason.
import assert from 'node:assert/strict'

// zmpi keeps the clock that it finds when it loads. While this clock says 0, no check is due.
const now = performance.now.bind(performance)
let isNearEnd = false
performance.now = () => (isNearEnd ? 0 : now())

const { startPool } = await import('zmpi/pool')
const pool = await startPool<typeof import('./work.ts')>(new URL('./work.js', import.meta.url), { ranks: 1 })
const { same } = pool.tasks
const call = (): Promise<unknown> => same(7)
const nothing = (): void => {}
const ZEROS = Array.from({ length: 2 ** 18 }, () => 0)
/** Each argument takes a word of the stack. */
const withArguments = <T>(count: number, inner: () => T): T =>
  Reflect.apply(inner, undefined, ZEROS.slice(0, count)) as T

/** Makes a call with so many words left on the stack. */
function callNearEnd(words: number): Promise<unknown> {
  let fitting = 0
  for (let step = 2 ** 17; step >= 1; step /= 2)
    try {
      withArguments(fitting + step, nothing)
      fitting += step
    } catch {
      // So many arguments overflow the stack.
    }
  isNearEnd = true
  try {
    return withArguments(fitting - words, call)
  } catch {
    // The check after 32 calls has refused it.
    return Promise.resolve(7)
  } finally {
    isNearEnd = false
  }
}

// V8 needs much more of the stack to compile a function.
nothing()
for (let i = 0; i < 100; i++) await call()

const STOPPED = /^RangeError: the pool has stopped within a call: Maximum call stack size exceeded; next: /
await assert.rejects(async () => {
  for (let words = 600; words > 0; words -= 20) {
    await callNearEnd(words).catch(nothing)
    await same.run([7], { timeout: 30_000 })
  }
}, STOPPED)
await assert.rejects(same.map([7]), STOPPED)
await pool.close({ finish: true })
console.log('done')
