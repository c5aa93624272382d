// All ranks change remote arrays at random, and compare each answer with what a model says.
import { deepEqual, equal, rejects } from 'node:assert/strict'
import { Op, world } from 'zmpi'
import { remoteArray } from 'zmpi/shared'

const { rank, size } = world
/** Elements that only one rank changes. Behind them are as many to which all ranks add. */
const OWN = 5000
const integer = (below: number): number => Math.floor(Math.random() * below)

const array = await remoteArray(Float64Array, (size + 1) * OWN)
const first = rank * OWN
const own = new Float64Array(OWN)
const added = new Float64Array(OWN)
for (let call = 0; call < 200; call++) {
  const start = integer(OWN)
  const count = integer(call % 10 === 0 ? OWN - start + 1 : 4) % (OWN - start + 1)
  const values = Float64Array.from({ length: count }, () => integer(1000))
  const before = own.slice(start, start + count)
  if (call % 4 === 0) deepEqual(await array.get(first + start, count), before)
  if (call % 4 === 1) {
    // The next call sees it, though nothing was awaited.
    void array.put(values, first + start)
    own.set(values, start)
  }
  if (call % 4 === 2) {
    deepEqual(await array.add(values, first + start), before)
    for (let i = 0; i < count; i++) own[start + i] = (own[start + i] as number) + (values[i] as number)
  }
  if (call % 4 === 3) {
    const expected = integer(2) === 0 ? (own[start] as number) : -1
    equal(await array.swap(first + start, expected, call), own[start])
    if (expected === own[start]) own[start] = call
  }
  await array.add(values, size * OWN + start)
  for (let i = 0; i < count; i++) added[start + i] = (added[start + i] as number) + (values[i] as number)
}
await world.barrier()
const sums = await world.allreduce(added, Op.sum)
deepEqual(await array.get(), Float64Array.from([...(await world.allgather(own)), sums].flatMap((part) => [...part])))

// A call is longer than what changes at once, also in the launcher.
const LONG = 1_100_000
const long = await remoteArray(Int32Array, LONG)
if (rank === 0) await long.put(new Int32Array(LONG).fill(7))
await world.barrier()
await long.add(Int32Array.of(1), LONG - 1)
await world.barrier()
if (rank === 0) {
  const all = await long.get()
  equal(all.length, LONG)
  equal(
    all.findIndex((value) => value !== 7),
    LONG - 1,
  )
  equal(all.at(-1), 7 + size)
}

// `swap` converts what it compares.
const others = await remoteArray(Float32Array, 3)
if (rank === 0) {
  await others.put(Float32Array.of(0.1, NaN))
  equal(await others.swap(0, 0.1, 2), Math.fround(0.1))
  equal(await others.swap(1, NaN, 3), NaN)
  deepEqual(await others.get(), Float32Array.of(2, 3, 0))
}
const large = await remoteArray(BigInt64Array, 1)
await large.add(BigInt64Array.of(2n ** 60n))
await world.barrier()
deepEqual(await large.get(), BigInt64Array.of(BigInt.asIntN(64, BigInt(size) * 2n ** 60n)))

await rejects(array.get(-1), /start is -1; legal/)
await rejects(array.get(1, 1e9), /1000000000 elements from 1 on; legal: up to/)
const transferred = new Float64Array(1)
transferred.buffer.transfer()
for (const call of ['put', 'add'] as const)
  await rejects(array[call](transferred), /values is a Float64Array whose memory was transferred/)
await rejects(array.put([1] as never), /values is \[ 1 \]; legal: a Float64Array/)
await rejects(array.swap(array.length, 0, 1), RangeError)
await rejects(array.swap(0, 0n as never, 1), /^TypeError: expected is 0n; legal: a number/)
if (rank === 0) console.log('all as expected')
