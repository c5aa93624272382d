/**
 * The order in which values are folded depends on the number of ranks alone: by messages and in shared memory, before the
 * ranks change from one to the other and after, for every length and root, the results have the same bits.
 */
import { expect } from 'chai'
import { Op } from '../../src/collectives/op.ts'
import type { Communicator } from '../../src/comm/communicator.ts'
import type { TypedArray } from '../../src/wire/types.ts'
import { makeJob } from '../support/job.ts'
import { NETWORKS } from '../support/networks.ts'
import { blocksOf, foldNeighbours, moreOf, ranks } from '../support/oracle.ts'

const SIZES = [1, 2, 3, 4, 5, 6, 7, 8, 9]
/** More calls than ranks make before they use shared memory. */
const CALLS = 24
/** On both sides of each limit from which on another algorithm serves. */
const LENGTHS = [1, 31, 33, 255, 257, 2049, 4097, 16_385, 70_000]
const LONG = { length: 300_001, sizes: [2, 3, 5, 8] }

const CHOSEN = ['memory', 'ZeroMQ', 'shared memory', 'two hosts @more']

type Floats = Float64Array | Float32Array

/** Numbers whose sum shows in which order they were added. */
function number(rank: number, index: number): number {
  return Math.sin(rank * 37 + index) * 10 ** (((rank * 7 + index) % 5) - 2) + 0.1
}

function operandOf(Type: new (length: number) => Floats, length: number, rank: number): Floats {
  const array = new Type(length)
  for (let i = 0; i < Math.min(length, 97); i++) array[i] = number(rank, i)
  for (let known = 97; known < length; known *= 2) array.copyWithin(known, 0, Math.min(known, length - known))
  return array
}

function byElement(op: (a: number, b: number) => number): (a: Floats, b: Floats) => Floats {
  return (a, b) => (a as Float64Array).map((x, i) => op(x, b[i] as number))
}

function bytesOf({ buffer, byteOffset, byteLength }: TypedArray): Buffer {
  return Buffer.from(buffer, byteOffset, byteLength)
}

function isSame(a: TypedArray | undefined, b: TypedArray | undefined): boolean {
  return a === undefined || b === undefined ? a === b : bytesOf(a).equals(bytesOf(b))
}

const add = (a: number, b: number): number => a + b

/** For each rank r, the fold of the values of ranks 0 … r. */
function prefixesOf(inputs: readonly Floats[]): Floats[] {
  return inputs.map((_, rank) => foldNeighbours(inputs.slice(0, rank + 1), byElement(add)))
}

/** Every reduction of arrays of one length. */
async function checkArrays(comm: Communicator, inputs: readonly Floats[], prefixes: readonly Floats[]): Promise<void> {
  const { rank, size } = comm
  const own = inputs[rank] as Floats
  const expected = prefixes[size - 1] as Floats
  const root = own.length % size
  const same = (result: TypedArray | undefined, wanted: TypedArray | undefined, call: string): Chai.Assertion =>
    expect(isSame(result, wanted), `${call} of ${own.length} elements`).to.equal(true)
  same(await comm.allreduce(own, Op.sum), expected, 'allreduce')
  const target = own.slice() as Floats
  await comm.allreduceInto(target, Op.sum)
  same(target, expected, 'allreduceInto')
  same(await comm.reduce(own, Op.sum, root), rank === root ? expected : undefined, 'reduce')
  target.set(own)
  await comm.reduceInto(target, Op.sum, root)
  same(target, rank === root ? expected : own, 'reduceInto')
  same(await comm.reduceScatter(own, Op.sum), blocksOf(expected, size)[rank], 'reduceScatter')
  same(await comm.scan(own, Op.sum), prefixes[rank], 'scan')
  same(await comm.exclusiveScan(own, Op.sum), prefixes[rank - 1], 'exclusiveScan')
}

/** Every reduction of values, by built-in operators and a user's. */
async function checkValues(comm: Communicator): Promise<void> {
  const { rank, size } = comm
  const numbers = ranks(size).map((peer) => number(peer, 0))
  const own = numbers[rank] as number
  const root = size - 1
  const text = (a: string, b: string): string => `(${a}${b})`
  for (const op of [Op.sum, add]) {
    const expected = foldNeighbours(numbers, add)
    expect(await comm.allreduce(own, op)).to.equal(expected)
    expect(await comm.reduce(own, op, root)).to.equal(rank === root ? expected : undefined)
    expect(await comm.scan(own, op)).to.equal(foldNeighbours(numbers.slice(0, rank + 1), add))
  }
  const names = ranks(size).map(String)
  expect(await comm.allreduce(String(rank), text)).to.equal(foldNeighbours(names, text))
  expect(await comm.reduce(String(rank), text, size >> 1)).to.equal(
    rank === size >> 1 ? foldNeighbours(names, text) : undefined,
  )
  expect(await comm.scan(String(rank), text)).to.equal(foldNeighbours(names.slice(0, rank + 1), text))
}

for (const { name, open } of NETWORKS.filter((network) => CHOSEN.includes(network.name)))
  describe(`the order of a fold over ${name}`, () => {
    for (const size of SIZES) {
      it(`is the same in every call on ${size} ranks, awaited or not${moreOf(size)}`, async () => {
        const job = await makeJob(size, open)
        const inputs = ranks(size).map((peer) => operandOf(Float64Array, 1000, peer))
        const product = foldNeighbours(
          inputs,
          byElement((a, b) => a * b),
        )
        const sum = foldNeighbours(inputs, byElement(add))
        await Promise.all(
          job.ranks.map(async (comm) => {
            const own = inputs[comm.rank] as Floats
            for (let call = 0; call < CALLS; call++) {
              expect(isSame(await comm.allreduce(own, Op.sum), sum), `sum in call ${call}`).to.equal(true)
              const root = call % size
              const [reduced, all] = await Promise.all([comm.reduce(own, Op.prod, root), comm.allreduce(own, Op.prod)])
              expect(isSame(reduced, comm.rank === root ? product : undefined), `root's in call ${call}`).to.equal(true)
              expect(isSame(all, product), `product in call ${call}`).to.equal(true)
            }
          }),
        )
        await job.close()
      }).timeout(60_000)

      it(`is the same for every length and operation on ${size} ranks${size === 2 ? '' : ' @more'}`, async () => {
        const job = await makeJob(size, open)
        const onAll = (check: (comm: Communicator) => Promise<void>): Promise<unknown> =>
          Promise.all(job.ranks.map(check))
        // By messages, and once more when the ranks use shared memory, if there is any.
        for (const lengths of [[3], LONG.sizes.includes(size) ? [...LENGTHS, LONG.length] : LENGTHS]) {
          await onAll(checkValues)
          for (const length of lengths)
            for (const Type of length < 5000 ? [Float64Array, Float32Array] : [Float64Array]) {
              const inputs = ranks(size).map((peer) => operandOf(Type, length, peer))
              const prefixes = prefixesOf(inputs)
              await onAll((comm) => checkArrays(comm, inputs, prefixes))
            }
        }
        await job.close()
      }).timeout(60_000)
    }
  })
