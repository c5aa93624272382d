/**
 * Begins random calls, mostly of shared state and of files, and cuts them off at a random moment. Each call must settle, with its result or
 * with an MpiError. zmpi itself must leave no rejection unhandled. Rank 0 prints `well`, and each rank prints what went wrong.
 *
 * Argument: the seed.
 */
import { existsSync } from 'node:fs'
import { setImmediate as nextTurn, setTimeout as pause } from 'node:timers/promises'
import { inspect } from 'node:util'
import { allowFailure, ANY_SOURCE, finalize, isMpiError, Op, world } from 'zmpi'
import { lines, readArray, rows, writeArray } from 'zmpi/files'
import { counter, lock, queue, remoteArray } from 'zmpi/shared'
import { Random } from '../support/random.ts'

/** Milliseconds after which a call counts as one that never settles. */
const NEVER = 20_000
/** Of each rank in the file of `writeArray`. */
const BYTES = 1000

const seed = Number(process.argv[2])
const [common, own] = [new Random(seed), new Random(100 * seed + world.rank + 1)]
const ending = common.pick(['finalize', 'finalize', 'free', 'death'] as const)
const ranks = common.chance(0.5) || ending === 'free' ? await world.duplicate() : world
const next = await counter(0, ranks)
const mutex = await lock(ranks)
const items = await queue<Uint8Array>(ranks)
const array = await remoteArray(Float64Array, 50_000, ranks)

async function readAll(elements: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of elements);
}

type Calls = Readonly<Record<string, () => Promise<unknown>>>

/** All ranks make the same ones. */
const COLLECTIVES: Calls = {
  allreduce: () => ranks.allreduce(1, Op.sum),
  split: () => ranks.split(0),
  counter: () => counter(0, ranks),
  lock: () => lock(ranks),
  queue: () => queue(ranks),
  remoteArray: () => remoteArray(Int32Array, 8, ranks),
  lines: () => readAll(lines('lines.txt', ranks)),
  rows: () => readAll(rows('lines.txt', {}, ranks)),
  writeArray: () => writeArray('array.npy', new Uint8Array(BYTES).fill(1), {}, ranks),
}

const OTHER_CALLS: Calls = {
  probe: () => ranks.probe(ANY_SOURCE),
  messages: () => readAll(ranks.messages()),
  add: () => next.add(),
  run: () => mutex.run(() => pause(own.pick([0, 5, 100]))),
  acquire: () => mutex.acquire(own.pick([{}, { timeout: 30 }])),
  tryAcquire: () => mutex.tryAcquire(),
  put: () => items.put(new Uint8Array(own.pick([1, 200_000]))),
  take: () => items.take(),
  loop: () => readAll(items),
  end: () => items.end(),
  get: () => array.get(0, own.pick([1, array.length])),
}

const report = (text: string): void => console.log(`${text} (${ending})`)
process.on('unhandledRejection', (error) => report(`unhandled: ${inspect(error)}`))

const unsettled = new Map<Promise<void>, string>()

function begin(calls: Calls, random: Random): void {
  const [name, call] = random.pick(Object.entries(calls))
  const onError = (error: unknown): void => {
    const isExpected = isMpiError(error) || String(error).includes('has called end() of the queue')
    if (!isExpected) report(`${name}: ${inspect(error)}`)
  }
  const outcome: Promise<void> = (async () => void (await call()))()
    .catch(onError)
    .finally(() => unsettled.delete(outcome))
  unsettled.set(outcome, name)
}

async function waitAtRandom(): Promise<void> {
  const way = own.below(4)
  if (way === 1) for (let count = own.below(12); count > 0; count--) await Promise.resolve()
  if (way === 2) for (let count = own.below(6); count > 0; count--) await nextTurn()
  if (way === 3) await pause(own.pick([1, 5, 20, 100]))
}

const dies = ending === 'death' && world.rank === world.size - 1
allowFailure(dies)
// The rank that dies may take its message of the barrier with it.
await world.barrier().catch(() => {})
for (let count = common.below(3); count > 0; count--) begin(COLLECTIVES, common)
for (let count = 1 + own.below(4); count > 0; count--) {
  begin(OTHER_CALLS, own)
  await waitAtRandom()
}
if (dies) process.kill(process.pid, 'SIGKILL')
if (ending === 'free') await ranks.free()
if (ending !== 'finalize') await waitAtRandom()
await finalize().catch((error: unknown) => isMpiError(error) || report(`finalize: ${inspect(error)}`))

const limit = setTimeout(() => {
  report(`never settled: ${[...unsettled.values()].join(', ')}`)
  process.exit(1)
}, NEVER)
await Promise.all(unsettled.keys())
clearTimeout(limit)
if (existsSync('array.npy')) {
  const { array: written } = await readArray('array.npy', { type: Uint8Array, start: [0], shape: [BYTES * world.size] })
  if (written.includes(0)) report('array.npy is not whole')
}
if (world.rank === 0) console.log('well')
