// A program that is no rank starts a pool, and ends as its argument says.
import { deepEqual, doesNotMatch, equal, rejects } from 'node:assert/strict'
import { setImmediate } from 'node:timers/promises'
import { startPool } from 'zmpi/pool'

const how = process.argv[2]
const module = new URL('../../../../test/tasks/programs/work.ts', import.meta.url)
const pool = await startPool<typeof import('./work.ts')>(module, { ranks: 3 })
const { tasks } = pool

deepEqual(await tasks.fibonacci.map([10, 20, 15]), [55, 6765, 610])
equal(await tasks.length(new Float64Array(200_000)), 200_000)
// Values of every size, alone and many at once
const values = [0, 1000, 3000, 100_000, 1_000_000].map((length) => ({
  length,
  data: new Float64Array(length).fill(1.5),
}))
for (const value of values) deepEqual(await tasks.same(value), value)
deepEqual(await Promise.all(values.map((value) => tasks.same(value))), values)
deepEqual(await tasks.same.map(values), values)
// Each call gets its arguments as they were, though the program changes them at once.
const [record, array] = [{ n: 0 }, new Float64Array(20_000)]
const calls = Array.from({ length: 200 }, (_, n) => {
  record.n = n
  return tasks.same([record, n % 2 === 0 ? array.fill(n) : n])
})
for (const [n, result] of (await Promise.all(calls)).entries())
  deepEqual(result, [{ n }, n % 2 === 0 ? new Float64Array(20_000).fill(n) : n])
equal('name' in tasks, false)
await rejects(tasks.fail(), (error: RangeError & { detail: number }) => {
  // The calls that have brought the task to its rank would fill the stack.
  doesNotMatch(error.stack ?? '', /tasks[/\\]worker\./)
  return error instanceof RangeError && error.detail === 7 && /work\.ts:\d+/.test(error.stack ?? '')
})

if (how === 'closes') {
  const itself = startPool(import.meta.url, { ranks: 1, output: 'capture' })
  await rejects(itself, { code: 'ERR_LAUNCH', message: /have ended/ })
}
if (how === 'mistakes') {
  await rejects(tasks.wait(), { code: 'ERR_RANK_FAILED', message: /while it ran the task wait$/ })
  const wrong = startPool('./wrok.ts')
  await rejects(startPool(module, 2 as never), { message: 'options is 2; legal: an object with ranks, retries' })
  await rejects(startPool({ ranks: 2 } as never), /module is an Object; legal: the URL or the path/)
  await rejects(wrong, {
    message: /^module \.\/wrok\.ts not found: there is no file \/.*\/wrok\.ts; .*import\.meta\.url/,
  })
  await rejects(startPool(new URL('wrok.js', module)), /wrok\.js; if a bundler has moved it/)
  await rejects(startPool(new URL('no-tasks.cjs', module), { ranks: 1 }), /no-tasks\.cjs exports no function/)
  const common = await startPool<Record<'double' | 'scale', (n: number) => number>>(new URL('common.cjs', module), {
    ranks: 1,
  })
  equal(await common.tasks.double(2), 4)
  deepEqual([await common.tasks.scale(2), await common.tasks.scale.map([1])], [6, [3]])
  await common.close()
  const compiled = await startPool<{ default(n: number): number }>(new URL('compiled.cjs', module), { ranks: 1 })
  equal(await compiled.tasks.default(2), 8)
  await compiled.close()
  // Only work.ts is beside `module`, and only work.js is beside this file.
  for (const url of [new URL('work.js', module), new URL('work.ts', import.meta.url)]) {
    const other = await startPool<typeof import('./work.ts')>(url, { ranks: 1 })
    equal(await other.tasks.fibonacci(10), 55)
    await other.close()
  }
}
if (how === 'kills') {
  // A rank dies, and gets a call before anybody notices. The program changes the arguments meanwhile.
  for (const concurrency of [1, 2]) {
    const small = await startPool<typeof import('./work.ts')>(module, { ranks: 1, concurrency })
    for (const length of [0, 50_000]) {
      const given = { data: new Float64Array(length), n: 1 }
      process.kill(await small.tasks.pid(), 'SIGKILL')
      const call = small.tasks.same(given)
      given.data.fill(2)
      given.n = 2
      deepEqual(await call, { data: new Float64Array(length), n: 1 })
    }
    await small.close()
  }
  // Ranks are killed again and again while they work, and no result is lost.
  const numbers = Array.from({ length: 2000 }, (_, i) => i)
  for (let kills = Number(process.argv[3] ?? 6); kills > 0; kills--) {
    const results = tasks.slow.map(numbers, { retries: 1 })
    process.kill(await tasks.pid(), 'SIGKILL')
    deepEqual(await results, numbers)
  }
}
if (how === 'waits') {
  console.log('waits')
  await tasks.spin()
}
if (how === 'closes') {
  const spinning = rejects(tasks.spin(), { code: 'ERR_ABORTED' })
  await pool.close()
  await spinning
  await rejects(async () => tasks.where(), { code: 'ERR_ABORTED' })
}
if (how === 'goes on in beforeExit') {
  const goOn = async (): Promise<void> => {
    await setImmediate()
    console.log(await tasks.fibonacci(10))
    process.on('beforeExit', () => console.log('once'))
  }
  process.once('beforeExit', () => void goOn())
}
if (how === 'closes in a listener') {
  process.once('SIGTERM', pool.close as () => void).emit('SIGTERM', 'SIGTERM')
  await rejects(tasks.where(), { code: 'ERR_ABORTED' })
}
if (how === 'is refused while it closes') {
  const closed = pool.close()
  await rejects(tasks.where(), { code: 'ERR_ABORTED' })
  await closed
}
if (how === 'leaves a map unread' || how === 'drops a map') {
  let isEnded = false
  function* numbers(): Generator<number> {
    try {
      for (;;) yield 1
    } finally {
      isEnded = true
    }
  }
  const readOne = async (): Promise<void> => void (await tasks.same.completed(numbers()).next())
  await readOne()
  while (how === 'drops a map' && !isEnded) {
    await setImmediate()
    globalThis.gc?.()
  }
}
if (how === 'throws') throw new Error('thrown with a pool')
console.log('done')
