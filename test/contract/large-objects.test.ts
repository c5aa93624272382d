/** A collective encodes a costly object once, whatever the number of ranks. It must arrive as any other value does. */
import { isDeepStrictEqual } from 'node:util'
import { expect } from 'chai'
import type { Communicator } from '../../src/comm/communicator.ts'
import { Prepared } from '../../src/wire/codec.ts'
import { makeJob, type JobOptions } from '../support/job.ts'
import { NETWORKS, overMemory } from '../support/networks.ts'

interface Table {
  readonly rows: { readonly id: number }[]
  readonly more?: unknown
}

const table = (rank: number, length: number, more?: unknown): Table => ({
  rows: Array.from({ length }, (_, index) => ({ id: rank * length + index })),
  more,
})
const bytes = (rank: number, length: number): Buffer => Buffer.alloc(length, `${rank}abc`)

const KINDS: Readonly<Record<string, (rank: number) => Table>> = {
  'a short table': (rank) => table(rank, 200),
  'a long table': (rank) => table(rank, 8000),
  'a table with a long array': (rank) => table(rank, 2000, bytes(rank, 70_001)),
  'a graph': (rank) => table(rank, 3, /rare/),
}

/** Changes its first operand, as operators may. */
function append(lower: Table, higher: Table): Table {
  lower.rows.push(...higher.rows)
  return lower
}

type Call = readonly [(comm: Communicator, value: Table) => Promise<unknown>, (all: Table[], rank: number) => unknown]

/** Each call, and its result on a rank. */
const CALLS: Readonly<Record<string, Call>> = {
  broadcast: [(comm, value) => comm.broadcast(value, comm.size - 1), (all) => all.at(-1)],
  allgather: [(comm, value) => comm.allgather(value), (all) => all],
  allreduce: [(comm, value) => comm.allreduce(value, append), (all) => all.reduce(append)],
  reduce: [
    (comm, value) => comm.reduce(value, append, comm.size - 1),
    (all, rank) => (rank === all.length - 1 ? all.reduce(append) : undefined),
  ],
}

/** The caller spoils its value right after the call. */
async function check(ranks: readonly Communicator[], name: string, make: (rank: number) => Table): Promise<void> {
  const [call, expected] = CALLS[name] as Call
  const results = await Promise.all(
    ranks.map((comm) => {
      const value = make(comm.rank)
      const result = call(comm, value)
      value.rows.length = 0
      if (value.more instanceof Buffer) value.more.fill(0)
      return result
    }),
  )
  for (const [rank, result] of results.entries()) {
    const all = ranks.map((comm) => make(comm.rank))
    expect(isDeepStrictEqual(result, expected(all, rank)), `${name} on rank ${rank} of ${ranks.length}`).to.equal(true)
  }
}

describe('costly objects in collectives', () => {
  const PLACES: readonly (readonly [size: number, JobOptions])[] = [
    [1, {}],
    [2, {}],
    [5, {}],
    [7, { hosts: [0, 1, 2, 0, 1, 2, 0] }],
  ]

  for (const { name: network, open } of NETWORKS) {
    for (const [kind, make] of Object.entries(KINDS))
      it(`carry ${kind} over ${network}${kind === 'a long table' ? ' @more' : ''}`, async () => {
        for (const [size, options] of PLACES) {
          const job = await makeJob(size, open, options)
          for (const name of Object.keys(CALLS)) await check(job.ranks, name, make)
          await job.close()
        }
      })

    it(`carry an object with an array of 17 MiB over ${network} @more`, async () => {
      const job = await makeJob(3, open)
      for (const name of Object.keys(CALLS))
        await check(job.ranks, name, (rank) => table(rank, 1, bytes(rank, 17 << 20)))
      await job.close()
    })
  }

  for (const [name, options] of [
    ['broadcast', {}],
    ['broadcast', { hosts: [0, 1, 2, 3, 0, 1, 2, 3] }],
    ['allgather', {}],
  ] as const)
    it(`are not encoded for each receiver by ${name}${'hosts' in options ? ' between hosts' : ''}`, async () => {
      const job = await makeJob(8, overMemory({ seed: 1 }), options)
      const counts = job.endpoints.map(() => 0)
      for (const [rank, { codec }] of job.endpoints.entries()) {
        const encode = codec.encode.bind(codec)
        codec.encode = (value, limit) => {
          if (!(value instanceof Prepared)) counts[rank] = (counts[rank] ?? 0) + 1
          return encode(value, limit)
        }
      }
      await check(job.ranks, name, (rank) => table(rank, 200))
      expect(counts.at(-1)).to.equal(1)
      // The first rank of a host passes the value on to other hosts, and then to its own.
      expect(Math.max(...counts)).to.be.at.most('hosts' in options ? 2 : 1)
      await job.close()
    })
})
