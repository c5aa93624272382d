// Uses `zmpi/pool` in the ways that its documentation names. Rank 0 checks the results.
import { deepEqual, equal, ok, rejects, throws } from 'node:assert/strict'
import { setTimeout as pause } from 'node:timers/promises'
import { isMpiError, Op, world } from 'zmpi'
import { pool } from 'zmpi/pool'
import { counter } from 'zmpi/shared'
import { checkChangedArguments } from './changed-arguments.ts'

class Bankrupt extends RangeError {
  readonly debt: number
  constructor(debt: number) {
    super(`owes ${debt}`)
    this.debt = debt
  }
}

const fibonacci = (n: number): number => (n <= 2 ? 1 : fibonacci(n - 1) + fibonacci(n - 2))
const numbers = (length: number): number[] => Array.from({ length }, (_, index) => index)

const arrived = await counter()
const tasks = {
  fibonacci,
  add: (a: number, b = 1) => a + b,
  same: (value: unknown, _other?: unknown) => value,
  where: () => world.rank,
  slow: async (milliseconds: number) => {
    await pause(milliseconds)
    return milliseconds
  },
  /** Ends when so many calls of it have begun. */
  async meet(calls: number) {
    await arrived.add()
    while ((await arrived.get()) < calls) await pause(5)
  },
  next(n: number): number {
    return this.add(n)
  },
  grow(list: number[]) {
    list.push(-1)
    return list
  },
  pay(debt: number) {
    if (debt > 2) throw new Bankrupt(debt)
    return debt
  },
  throwStrange() {
    const error = Object.assign(new Error('strange', { cause: new TypeError('inner') }), { retry: () => 1, self: {} })
    error.self = error
    throw Object.defineProperty(error, 'state', {
      enumerable: true,
      get() {
        throw new Error('not now')
      },
    })
  },
  throwText() {
    throw 'just a text'
  },
  makeFunction: () => () => 1,
  startAnother: async () => void (await pool({ fibonacci })),
}

// With a body all ranks go on, with its result.
const total = await pool({ add: tasks.add }, async ({ add }) => (await add.map([1, 2, 3])).reduce((a, b) => a + b))
equal(total, 9)
equal(await world.allreduce(1, Op.sum), world.size)
await rejects(
  pool({ add: tasks.add }, () => {
    throw new Bankrupt(7)
  }),
  (error) => error instanceof Bankrupt && error.debt === 7,
)
await rejects(
  pool({ add: tasks.add }, () => () => 1),
  TypeError,
)

const remotes = await pool(tasks)
equal(world.rank, 0)
const { add, same, where, slow, meet, grow, pay } = remotes

// Calls and maps
equal(await add(1, 2), 3)
equal(await add(1), 2)
deepEqual([await remotes.next(1), await remotes.next.map([2])], [2, [3]])
deepEqual(await remotes.fibonacci.map([20, 5, 21]), [6765, 5, 10946])
deepEqual(await add.map(new Set([1, 2])), [2, 3])
deepEqual(await add.map([]), [])
deepEqual(await same.map([undefined, null, undefined]), [undefined, null, undefined])
deepEqual(
  await add.map(numbers(10_000)),
  numbers(10_000).map((n) => n + 1),
)
deepEqual(await add.map(numbers(10), { chunkSize: 3 }), numbers(11).slice(1))
const values = { map: new Map([[1, new Float64Array([1, 2])]]), big: 2n ** 70n, date: new Date(0) }
deepEqual(await same(values), values)

// Items from generators, ordinary ones and asynchronous ones
async function* later(): AsyncGenerator<number> {
  for (const n of numbers(200)) {
    if (n % 50 === 0) await pause(1)
    yield n
  }
}
deepEqual(await add.map(numbers(200).values()), numbers(201).slice(1))
deepEqual(await add.map(later()), numbers(201).slice(1))

// The other ranks do the work, and all of them
const servers = world.size === 1 ? [0] : numbers(world.size).slice(1)
const places = await Promise.all(servers.map(() => [slow(30), where()]).flat())
ok(places.length === 2 * servers.length)
await Promise.all(servers.map(() => meet(servers.length)))

// Several maps at once do not mix
const several = await Promise.all([1, 2, 3].map((n) => same.map(numbers(500).map((i) => [n, i]))))
for (const [index, results] of several.entries())
  deepEqual(
    results,
    numbers(500).map((i) => [index + 1, i]),
  )

// An argument is what it was at the call, and stays what it is
const list = [3, 1, 2]
const calls = numbers(20).map((n) => {
  list[0] = n
  return grow(list)
})
for (const [n, grown] of (await Promise.all(calls)).entries()) deepEqual(grown, [n, 1, 2, -1])
deepEqual(list, [19, 1, 2])
const large = new Float64Array(20_000)
const sent = numbers(6).map((n) => same(large.fill(n >> 1)) as Promise<Float64Array>)
for (const [n, array] of (await Promise.all(sent)).entries()) ok(array.every((element) => element === n >> 1))
await checkChangedArguments(same)
deepEqual(await grow.run([list], { copyArguments: false }), [19, 1, 2, -1])

// Results as they come, with an end that is early
const seen = new Map<number, unknown>()
for await (const { index, value } of add.completed(numbers(1000))) seen.set(index, value)
deepEqual(seen, new Map(numbers(1000).map((n) => [n, n + 1])))
let taken = 0
const endless = (function* () {
  for (;;) yield taken++
})()
for await (const { index } of add.completed(endless)) if (index === 100) break
const before = taken
await add(1)
equal(taken, before)
ok(taken < 1_000_000)

// Progress
const steps: [number, number][] = []
await add.map(numbers(100), { onProgress: (done, all) => steps.push([done, all]) })
deepEqual(steps.at(-1), [100, 100])
ok(steps.every(([done], i) => done > (steps[i - 1]?.[0] ?? 0)))

// Errors are what was thrown, with the rank, and other work goes on
const errors = await Promise.allSettled([pay(1), pay(3), pay(2), pay.map([1, 2, 3, 4])])
deepEqual(
  errors.map(({ status }) => status),
  ['fulfilled', 'rejected', 'fulfilled', 'rejected'],
)
for (const result of errors) {
  if (result.status === 'fulfilled') continue
  const error = result.reason as Bankrupt & { rank: number }
  ok(error instanceof Bankrupt && error instanceof RangeError)
  equal(error.name, 'RangeError')
  match(error.message, /^owes [34]$/)
  ok(error.debt >= 3)
  ok(servers.includes(error.rank))
  match(error.stack, /at Object\.pay .*pool\.ts:\d+[^]*\n {4}at the task pay on rank \d$/)
}
await rejects(remotes.throwStrange(), ({ message, cause }: Error) => {
  return message === 'strange' && cause instanceof TypeError
})
await rejects(remotes.throwText(), (error) => error === 'just a text')
await rejects(remotes.makeFunction(), { name: 'TypeError', message: /^makeFunction: result is a function: / })
const unsendable = { x: () => 1 }
const refused = await Promise.allSettled([1, 2, 3].map(() => same(1, unsendable)))
for (const { reason } of refused as PromiseRejectedResult[])
  match((reason as Error).message, /^same: arguments\[1\]\.x is a function: /)
await rejects(same.map([1, unsendable]), { name: 'TypeError', message: /^same\.map: item\.x is a function: / })
if (world.size > 1) await rejects(remotes.startAnother(), /a task cannot start a pool: its rank serves the pool of /)
await rejects(async () => {
  for await (const { value } of pay.completed([1, 2, 3])) ok(value < 3)
}, Bankrupt)

// A map that is given up
const controller = new AbortController()
const given = slow.map(
  numbers(1000).map(() => 5),
  { signal: controller.signal },
)
setTimeout(() => controller.abort('enough'), 20)
await rejects(given, (error) => isMpiError(error) && error.code === 'ERR_ABORTED' && error.cause === 'enough')
await rejects(add.map([1], { signal: AbortSignal.abort() }), { code: 'ERR_ABORTED' })

// One signal may end many maps, of which Node does not warn
const { signal } = new AbortController()
equal((await Promise.all(numbers(20).map((n) => add.map([n], { signal })))).length, 20)

// Mistakes are named
throws(() => add.map([1], { chunkSize: 0 }), /chunkSize is 0; legal: a whole number from 1 on/)
throws(() => add.map([1], { chunkSize: '5' as never }), /chunkSize is '5'; legal: a whole number from 1 on/)
throws(() => add.map([1], { chunksize: 3 } as never), /unknown option chunksize; legal: chunkSize, /)
await rejects(pool(tasks, { retry: 3 } as never), /unknown option retry; legal: retries/)
await rejects(
  pool(tasks, () => {}, { retry: 3 } as never),
  /unknown option retry; legal: retries/,
)
await rejects(pool(Promise.resolve(tasks) as never), /tasks is a Promise; legal: an object of functions/)
await rejects(pool(tasks, { copyArguments: 0 as never }), /copyArguments is 0; legal: true or false/)
throws(() => add.map(5 as never), /items of add is 5; legal: an array/)
const forbidden: string = ['th', 'en'].join('')
await rejects(Reflect.apply(pool, undefined, [tasks, {}, () => {}]) as Promise<never>, /the body is the third argument/)
await rejects(pool({ a: 1 } as never), /tasks\.a is 1; legal/)
await rejects(pool({ [forbidden]: () => 1 }), /cannot be called then/)
if (world.size > 1) await rejects(pool({ add: tasks.add }), /already serve the pool of fibonacci, add, /)

function match(text: string | undefined, pattern: RegExp): void {
  ok(pattern.test(text ?? ''), `${text} does not match ${String(pattern)}`)
}
console.log(`rank ${world.rank} of ${world.size} is done`)
