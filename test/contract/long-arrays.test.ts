/** Collectives cut long arrays into pieces. The results have the same bits as those of short ones. */
import { expect } from 'chai'
import { isDeepStrictEqual } from 'node:util'
import { Op } from '../../src/collectives/op.ts'
import type { Communicator } from '../../src/comm/communicator.ts'
import { makeJob, type JobOptions } from '../support/job.ts'
import { NETWORKS, type OpenNetwork } from '../support/networks.ts'
import { ranks } from '../support/oracle.ts'

/** 18 MiB and an element, which is so short a piece that it overtakes the others. */
const LENGTH = 18 * 2 ** 17 + 1
/** The elements of a long array repeat those of a short one. No piece has a multiple of this length. */
const PERIOD = 1009

const shortOf = (rank: number): Float64Array => Float64Array.from({ length: PERIOD }, (_, i) => 0.1 ** rank / (i + 1))

function repeat(short: Float64Array, length = LENGTH): Float64Array {
  const long = new Float64Array(length)
  for (let at = 0; at < length; at += PERIOD) long.set(short.subarray(0, length - at), at)
  return long
}

function expectRepeated(what: string, long: Float64Array | undefined, short: Float64Array, start = 0): void {
  let wrong = long === undefined ? 1 : 0
  for (let i = 0; i < (long?.length ?? 0); i++) if (long?.[i] !== short[(start + i) % PERIOD]) wrong++
  expect(wrong, `wrong elements of ${what}`).to.equal(0)
}

async function reduceAll(comm: Communicator): Promise<void> {
  const { rank, size } = comm
  const own = shortOf(rank)
  const sum = await comm.allreduce(own, Op.sum)
  const value = repeat(own)
  expectRepeated('allreduce', await comm.allreduce(value, Op.sum), sum)
  expectRepeated('scan', await comm.scan(value, Op.sum), await comm.scan(own, Op.sum))

  // Rank 0 has no element, unless it is the last one, which has nearly all.
  const counts = ranks(size).map((other) => (other < size - 1 ? other : LENGTH - (other * (other - 1)) / 2))
  const given = [...counts]
  const scattered = comm.reduceScatter(value, Op.sum, { counts: given })
  given.fill(1)
  const block = await scattered
  expect(block.length).to.equal(counts[rank])
  expectRepeated('reduceScatter', block, sum, (rank * (rank - 1)) / 2)

  const changed = value.slice()
  const reduced = comm.reduce(changed, Op.sum)
  changed.fill(NaN)
  if (rank === 0) expectRepeated('reduce', await reduced, sum)
  else expect(await reduced).to.equal(undefined)

  await comm.reduceInto(value, Op.sum, size - 1)
  expectRepeated('reduceInto', value, rank === size - 1 ? sum : own)
}

async function scanSections(comm: Communicator): Promise<void> {
  const own = shortOf(comm.rank)
  expectRepeated('scan', await comm.scan(repeat(own, 4 * LENGTH), Op.sum), await comm.scan(own, Op.sum))
}

/** The blocks have other lengths, gaps, and the reverse order. The value of each rank lies in the block of another one. */
async function gatherAll(comm: Communicator): Promise<void> {
  const { rank, size } = comm
  const most = 10_000 * size
  const counts = ranks(size).map((other) => 10_000 * other)
  const displacements = ranks(size).map((other) => most * (size - 1 - other))
  const target = new Float64Array(most * size)
  target.set(repeat(shortOf(rank), counts[rank]))
  await comm.allgatherInto(target, target.subarray(0, counts[rank]), { counts, displacements })
  for (const [other, start] of displacements.entries()) {
    const end = start + (counts[other] as number)
    expectRepeated(`block ${other}`, target.subarray(start, end), shortOf(other))
    expectRepeated(`the gap behind block ${other}`, target.subarray(end, start + most), new Float64Array(PERIOD))
  }
}

/** Only some of the values are long arrays. */
async function gatherValues(comm: Communicator): Promise<void> {
  const valueOf = (rank: number): unknown =>
    [repeat(shortOf(rank), 150_000), [new Int8Array(0), 7], Buffer.alloc(2 ** 20, rank), undefined][rank % 4]
  const own = valueOf(comm.rank)
  const all = comm.allgather(own)
  if (own instanceof Float64Array) own.fill(NaN)
  expect(isDeepStrictEqual(await all, ranks(comm.size).map(valueOf))).to.equal(true)
}

/** Values of each encoding, and one that looks like a description. The last segment of the arrays is short. */
const BROADCAST: readonly (() => unknown)[] = [
  () => repeat(shortOf(1)),
  () => repeat(shortOf(2), 2 ** 18 + 2).subarray(1),
  () => Buffer.from(repeat(shortOf(3), 2 ** 18).buffer, 3),
  () => new DataView(repeat(shortOf(4), 2 ** 18).buffer),
  () => repeat(shortOf(5), 2 ** 18).buffer,
  () => 'Zürich €'.repeat(200_000),
  () => ({ name: 'matrix', values: repeat(shortOf(6), 2 ** 18) }),
  () => ranks(60_000).map((id) => ({ id, name: `number ${id}` })),
  () => [/a graph/, ranks(5000).map((id) => `${id}`.repeat(100))],
  () => ({ 'zmpi:encoding': [1, 8] }),
]

/** All calls run at once, from different roots, which change their arrays meanwhile. */
async function broadcastAll(comm: Communicator): Promise<void> {
  const calls = BROADCAST.map(async (make, index) => {
    const root = index % comm.size
    const value = comm.rank === root ? make() : undefined
    const result = comm.broadcast(value, root)
    if (value instanceof Float64Array) value.fill(NaN)
    expect(isDeepStrictEqual(await result, make()), `value ${index}`).to.equal(true)
  })
  await Promise.all(calls)
  const lists = await comm.allgather(ranks(5000).map((id) => ({ id, rank: comm.rank })))
  expect(lists.map((list) => list.at(-1))).to.deep.equal(ranks(comm.size).map((rank) => ({ id: 4999, rank })))
}

async function run(
  size: number,
  open: OpenNetwork,
  program: (comm: Communicator) => Promise<void>,
  options?: JobOptions,
): Promise<void> {
  const job = await makeJob(size, open, options)
  try {
    await Promise.all(job.ranks.map(program))
  } finally {
    await job.abandon()
  }
}

const PLACEMENTS = [
  [0, 0, 1, 1],
  [0, 0, 1],
  [0, 1, 0, 2, 1, 0],
]

for (const { name, open } of NETWORKS)
  describe(`long arrays: ${name} @more`, function () {
    this.timeout(120_000)
    const isQuick = name === 'shared memory'
    for (const size of isQuick ? [1, 2, 3, 4, 5, 6, 7, 8, 9] : [4])
      it(`are reduced on ${size} ranks`, () => run(size, open, reduceAll))
    for (const size of isQuick ? [1, 2, 3, 4, 5, 6, 7, 8, 9] : [4])
      it(`are broadcast to ${size} hosts`, () => run(size, open, broadcastAll, { hosts: ranks(size) }))
    for (const hosts of [
      [0, 0, 0, 0, 0],
      [0, 1, 0, 2, 1, 0, 0],
    ])
      it(`are broadcast on the hosts ${hosts.join()}`, () => run(hosts.length, open, broadcastAll, { hosts }))
    if (isQuick) it('are scanned in several sections', () => run(4, open, scanSections))
    for (const hosts of PLACEMENTS) {
      if (isQuick) it(`are reduced on the hosts ${hosts.join()}`, () => run(hosts.length, open, reduceAll, { hosts }))
      it(`are gathered on the hosts ${hosts.join()}`, () => run(hosts.length, open, gatherAll, { hosts }))
      it(`are gathered among other values on the hosts ${hosts.join()}`, () =>
        run(hosts.length, open, gatherValues, { hosts }))
    }
  })
