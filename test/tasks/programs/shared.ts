// Uses `zmpi/shared` in the ways that its documentation names, while rank 0 computes now and then.
import { deepEqual, equal, ok, rejects, throws } from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { Op, world } from 'zmpi'
import { type Counter, counter, freeArray, lock, queue, remoteArray, sharedArray } from 'zmpi/shared'

const { rank, size } = world
const TIMES = 50
/** The ranks share no memory. */
const areApart = process.argv[2] === 'apart'

function compute(milliseconds: number): void {
  for (const end = performance.now() + milliseconds; performance.now() < end;);
}

// A counter gives each number once, and answers while rank 0 computes
const next = await counter(10)
const numbers: number[] = []
await world.barrier()
if (rank === 0) compute(300)
else for (let i = 0; i < TIMES; i++) numbers.push(await next.add())
const all = (await world.allgather(numbers)).flat()
deepEqual(
  all.toSorted((a, b) => a - b),
  Array.from({ length: TIMES * (size - 1) }, (_, i) => 10 + i),
)
equal(await world.allreduce(await next.add(0.5), Op.max), 10 + TIMES * (size - 1) + (size - 1) / 2)

await world.barrier()
equal(await next.get(), 10 + TIMES * (size - 1) + size / 2)

// A lock keeps others out
const memory = await remoteArray(Float64Array, 1)
const mutex = await lock()
for (let i = 0; i < 10; i++)
  await mutex.run(async () => {
    const [value = 0] = await memory.get()
    await new Promise((resolve) => setImmediate(resolve))
    await memory.put(Float64Array.of(value + 1))
  })
await world.barrier()
equal((await memory.get())[0], 10 * size)
const release = await mutex.acquire()
await release()
await release()
await rejects(
  mutex.run(() => {
    throw new RangeError('thrown in a lock')
  }),
  RangeError,
)

await rejects(mutex.run(Promise.resolve() as never), /work is a Promise; legal: a function/)
// In JavaScript, `run` may be the function of a map.
deepEqual(
  await Promise.all([() => 1, () => 2].map(mutex.run.bind(mutex) as (work: () => number) => Promise<number>)),
  [1, 2],
)

// A wait for a lock ends at its limits, and the lock stays with the others
await world.barrier()
const taken = rank === 0 ? await mutex.acquire() : undefined
await world.barrier()
if (rank > 0) {
  equal(await mutex.tryAcquire(), undefined)
  const waits = [mutex.acquire({ timeout: 20 }), mutex.run(() => {}, { signal: AbortSignal.timeout(20) })]
  const codes = (await Promise.allSettled(waits)).map((wait) => (wait as { reason: { code: string } }).reason.code)
  deepEqual(codes, ['ERR_TIMEOUT', 'ERR_ABORTED'])
}
await world.barrier()
const waiting = rank > 0 ? mutex.run(() => rank, { timeout: 60_000 }) : Promise.resolve(0)
await taken?.()
equal(await waiting, rank)
await rejects(mutex.acquire({ signal: AbortSignal.abort('late') }), { code: 'ERR_ABORTED', cause: 'late' })
await rejects(mutex.acquire({ timeout: -1 }), /timeout is -1; legal/)
await world.barrier()
if (rank === size - 1) await (await mutex.tryAcquire())?.()
await world.barrier()
if (rank === 0) ok(await mutex.tryAcquire())
await world.barrier()

// Atomics work on shared arrays
if (areApart) await rejects(sharedArray(Int32Array, 1), /are on several hosts|shared memory needs Linux/)
else {
  const bits = await sharedArray(Int32Array, 1)
  equal(bits.length, 1)
  for (let i = 0; i < 1000; i++) Atomics.add(bits, 0, 1)
  await world.barrier()
  equal(Atomics.load(bits, 0), 1000 * size)
  freeArray(bits)
  equal(bits[0], 0)
}
throws(() => freeArray(Buffer.from('mine')), /legal: an array of sharedArray/)

// A queue gives each item once, of any type, and is over when all have ended
const work = await queue<{ n: number; data: Float64Array } | undefined>()
if (rank === 0) {
  for (let n = 0; n < 40; n++) await work.put({ n, data: new Float64Array(n).fill(n) })
  await work.put(undefined)
}
await work.end()
const numbersTaken: number[] = []
let hasNothing = 0
for await (const item of work) {
  if (item === undefined) hasNothing++
  else {
    deepEqual(item.data, new Float64Array(item.n).fill(item.n))
    numbersTaken.push(item.n)
  }
}
equal(await work.take(), undefined)
await rejects(work.put(undefined), /has called end/)
const items = (await world.allgather(numbersTaken)).flat()
deepEqual(
  items.toSorted((a, b) => a - b),
  Array.from({ length: 40 }, (_, i) => i),
)
equal(await world.allreduce(hasNothing, Op.sum), 1)

// On part of the ranks
const half = await world.split(rank % 2)
ok(half !== undefined)
const own = await counter(0, half)
await own.add()
await half.barrier()
equal(await own.add(0), half.size)

// Many of them take little memory
const mapped = (): number => readFileSync('/proc/self/maps', 'utf8').split('\n').length
const before = process.platform === 'linux' ? mapped() : 0
const many: Counter[] = []
for (let i = 0; i < 100; i++) many.push(await counter(i))
if (process.platform === 'linux') ok(mapped() < before + 50)
deepEqual(await Promise.all(many.map((each) => each.get())), [...many.keys()])

await rejects(counter(NaN), /start is NaN; legal: a finite number/)
await rejects(own.add('1' as never), /step is '1'; legal: a finite number/)
await rejects(sharedArray(Float64Array, -1), /length is -1; legal/)
// Elsewhere queues have names.
await rejects(queue('jobs' as never), /communicator is "jobs"; legal/)
await rejects(lock(Promise.resolve(world) as never), /communicator is a Promise; legal/)
for (const make of [sharedArray, remoteArray])
  await rejects(make(Int32Array, 1, world.splitByHost() as never), /communicator is a Promise; legal/)
if (rank === 0) console.log('shared')
