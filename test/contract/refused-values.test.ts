/** A value that cannot travel is refused before its call counts: the ranks stay in step, and the next call is as good as ever. */
import { expect } from 'chai'
import { Op } from '../../src/collectives/op.ts'
import type { Communicator } from '../../src/comm/communicator.ts'
import { makeJob } from '../support/job.ts'
import { overMemory } from '../support/networks.ts'

const SIZE = 3

/** Each collective that takes a value, with that value on every rank. */
const CALLS: Readonly<Record<string, (comm: Communicator, value: unknown) => Promise<unknown>>> = {
  broadcast: (comm, value) => comm.broadcast(value),
  scatter: (comm, value) => comm.scatter(Array.from({ length: SIZE }, () => value)),
  gather: (comm, value) => comm.gather(value),
  allgather: (comm, value) => comm.allgather(value),
  alltoall: (comm, value) => comm.alltoall(Array.from({ length: SIZE }, () => value)),
  reduce: (comm, value) => comm.reduce(value, Op.first),
  allreduce: (comm, value) => comm.allreduce(value, Op.first),
  scan: (comm, value) => comm.scan(value, Op.first),
}

class Point {
  readonly x = 1
}
const REFUSED: readonly (readonly [what: string, value: unknown])[] = [
  ['a function', () => 1],
  ['a symbol', Symbol('mark')],
  ['an instance of a class', { at: [new Point()] }],
]

describe('a value that cannot travel', () => {
  for (const [name, call] of Object.entries(CALLS))
    it(`is refused by ${name} on one rank, and the next call meets those of the others`, async () => {
      const job = await makeJob(SIZE, overMemory({ seed: 1 }))
      const results = await Promise.all(
        job.ranks.map((comm) => {
          for (const [what, value] of comm.rank === 0 ? REFUSED : [])
            expect(() => call(comm, value), what).to.throw(TypeError)
          return call(comm, 5)
        }),
      )
      expect([results[0]].flat()).to.include(5)
      const sums = await Promise.all(job.ranks.map((comm) => comm.allreduce(1, Op.sum)))
      expect(sums).to.deep.equal([SIZE, SIZE, SIZE])
      await job.close()
    })

  it('has the line of the call in the stack of its error', async () => {
    const job = await makeJob(SIZE, overMemory({ seed: 1 }))
    // Mocha lifts Node's limit.
    const limit = Error.stackTraceLimit
    Error.stackTraceLimit = 10
    try {
      for (const [name, call] of Object.entries(CALLS))
        expect(() => call(job.ranks[0] as Communicator, new Point()), name)
          .to.throw(TypeError)
          .with.property('stack')
          .that.includes('refused-values.test')
    } finally {
      Error.stackTraceLimit = limit
    }
    await job.close()
  })

  it('is named as the cause if it is an array whose memory was transferred', async () => {
    const job = await makeJob(SIZE, overMemory({ seed: 1 }))
    const array = new Float64Array(SIZE)
    array.buffer.transfer()
    const comm = job.ranks[0] as Communicator
    const calls = {
      broadcast: () => comm.broadcast(array),
      scatter: () => comm.scatter(array),
      allgather: () => comm.allgather(array),
      gatherInto: () => comm.gatherInto(new Float64Array(0), array),
      allreduce: () => comm.allreduce(array, Op.sum),
      scan: () => comm.scan(array, Op.sum),
      reduceInto: () => comm.reduceInto(array, Op.sum),
      allreduceInto: () => comm.allreduceInto(array, Op.sum),
      broadcastInto: () => comm.broadcastInto(array),
    }
    for (const [name, call] of Object.entries(calls))
      expect(call).to.throw(TypeError, `${name} got a Float64Array whose memory was transferred`)
    await job.close()
  })

  it('leaves the stack of a getter that throws as it is', async () => {
    const job = await makeJob(SIZE, overMemory({ seed: 1 }))
    const value = {
      get spoiled(): never {
        throw new TypeError('not now')
      },
    }
    expect(() => job.ranks[0]?.broadcast(value))
      .to.throw(TypeError)
      .with.property('stack')
      .that.includes('spoiled')
    await job.close()
  })

  for (const name of ['scatter', 'alltoall'] as const)
    it(`is refused by ${name} at any place of the list, before any other value has left`, async () => {
      const job = await makeJob(SIZE, overMemory({ seed: 1 }))
      const results = await Promise.all(
        job.ranks.map((comm) => {
          const call = (values: readonly unknown[]): Promise<unknown> => comm[name](values)
          const refused: unknown[] = Array.from({ length: SIZE }, () => 'refused')
          for (let place = 0; comm.rank === 0 && place < SIZE; place++)
            expect(() => call(refused.with(place, new Point())), `at ${place}`).to.throw(TypeError)
          return call(job.ranks.map(({ rank }) => ({ to: rank })))
        }),
      )
      for (const [rank, result] of results.entries())
        expect([result].flat()).to.deep.equal(
          Array.from({ length: name === 'scatter' ? 1 : SIZE }, () => ({ to: rank })),
        )
      await job.close()
    })
})
