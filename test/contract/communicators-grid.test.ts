/** Grids and parts of arrays, over every network: neighbours exchange, dimensions become communicators, columns travel. */
import { expect } from 'chai'
import { Op } from '../../src/collectives/op.ts'
import type { CartesianCommunicator, Communicator } from '../../src/comm/communicator.ts'
import { part } from '../../src/comm/packing.ts'
import type { MpiError } from '../../src/errors.ts'
import { makeJob, type TestJob } from '../support/job.ts'
import { NETWORKS } from '../support/networks.ts'

for (const { name, open } of NETWORKS.filter((network) => !network.name.includes('direct')))
  describe(`grids over ${name}`, () => {
    let job: TestJob | undefined

    async function onRanks<T>(size: number, program: (comm: Communicator) => Promise<T>): Promise<T[]> {
      job = await makeJob(size, open)
      return await Promise.all(job.ranks.map((rank) => program(rank)))
    }

    const onGrid = <T>(
      size: number,
      dimensions: readonly number[],
      periodic: boolean,
      program: (grid: CartesianCommunicator) => Promise<T>,
    ): Promise<T[]> =>
      onRanks(size, async (comm) => program((await comm.cartesian(dimensions, { periodic })) as CartesianCommunicator))

    afterEach(async () => {
      await job?.close()
      job = undefined
    })

    for (const [size, periodic, expected] of [
      [1, true, [['0 up', '0 down']]],
      [
        2,
        true,
        [
          ['1 up', '1 down'],
          ['0 up', '0 down'],
        ],
      ],
      [
        3,
        true,
        [
          ['2 up', '1 down'],
          ['0 up', '2 down'],
          ['1 up', '0 down'],
        ],
      ],
      [
        3,
        false,
        [
          [undefined, '1 down'],
          ['0 up', '2 down'],
          ['1 up', undefined],
        ],
      ],
    ] as const)
      // prettier-ignore
      it(`exchange gives each neighbour its own value, on ${size}${periodic ? ' in a circle' : ' in a row'}`, async () => {
        const results = await onGrid(size, [0], periodic, (grid) =>
          grid.exchange([`${grid.rank} down`, `${grid.rank} up`]),
        )
        expect(results).to.deep.equal(expected)
      })

    it('exchange goes through the dimensions in their order, also where every neighbour is the same rank', async () => {
      const results = await onGrid(2, [1, 2, 1], true, (grid) =>
        grid.exchange(Array.from({ length: 6 }, (_, side) => 10 * grid.rank + side)),
      )
      expect(results).to.deep.equal([
        [1, 0, 13, 12, 5, 4],
        [11, 10, 3, 2, 15, 14],
      ])
    })

    it('exchanges that are not awaited keep their order', async () => {
      const results = await onGrid(2, [0], true, (grid) =>
        Promise.all(Array.from({ length: 20 }, (_, step) => grid.exchange([step, -step]))),
      )
      for (const result of results) expect(result).to.deep.equal(Array.from({ length: 20 }, (_, step) => [-step, step]))
    })

    it('exchangeInto fills the halo of a field, columns too', async () => {
      // Two rows of three in a frame; the rank's number is in the middle.
      const results = await onGrid(4, [2, 2], false, async (grid) => {
        const field = Float64Array.from({ length: 20 }, (_, i) => (i > 5 && i < 14 && i % 5 > 0 && i % 5 < 4 ? i : -1))
        const row = (index: number) => part(field, { offset: 5 * index + 1, shape: [3] })
        const column = (index: number) => part(field, { offset: 5 + index, shape: [2], strides: [5] })
        await grid.exchangeInto([row(0), row(3), column(0), column(4)], [row(1), row(2), column(1), column(3)])
        return [...field]
      })
      expect(results[0]).to.deep.equal([
        -1, -1, -1, -1, -1,
        -1, 6, 7, 8, 6,
        -1, 11, 12, 13, 11,
        -1, 6, 7, 8, -1,
      ]) // prettier-ignore
      expect(results[3]).to.deep.equal([
        -1, 11, 12, 13, -1,
        8, 6, 7, 8, -1,
        13, 11, 12, 13, -1,
        -1, -1, -1, -1, -1,
      ]) // prettier-ignore
    })

    for (const kind of ['arrays', 'parts'])
      it(`exchangeInto sends long arrays as they were at the call, if its targets are the same ${kind}`, async () => {
        const length = 300_000
        const results = await onGrid(3, [3], true, async (grid) => {
          const sides = [0, 1].map((side) => new Int32Array(length).fill(10 * grid.rank + side))
          const targets = kind === 'parts' ? sides.map((side) => part(side, { shape: [length] })) : sides
          await grid.exchangeInto(targets, sides)
          return sides.map((side) => [...new Set(side)])
        })
        expect(results).to.deep.equal([
          [[21], [10]],
          [[1], [20]],
          [[11], [0]],
        ])
      })

    it('exchangeInto sends and receives nothing where value and target are undefined', async () => {
      const results = await onGrid(3, [3], true, async (grid) => {
        const below = new Int8Array(1)
        await grid.exchangeInto([below, undefined], [undefined, Int8Array.of(grid.rank)])
        return below[0]
      })
      expect(results).to.deep.equal([2, 0, 1])
    })

    it('exchange refuses at once what it cannot do, and the next one is as if that never was', async () => {
      const results = await onGrid(2, [2], true, async (grid) => {
        expect(() => grid.exchange([1])).to.throw(RangeError, 'values has 1 elements; legal: an array of 2')
        expect(() => grid.exchange([1, () => {}])).to.throw(TypeError, 'a function')
        expect(() => grid.exchange([1, 2], { timeot: 0 } as never)).to.throw(TypeError, 'unknown option timeot')
        expect(() => grid.exchangeInto([[1] as never, new Int8Array(1)], [undefined, new Int8Array(1)])).to.throw(
          TypeError,
          'targets[0] is an Array; legal: a typed array',
        )
        return await grid.exchange([grid.rank, 7])
      })
      expect(results).to.deep.equal([
        [7, 1],
        [7, 0],
      ])
    })

    it('subgrid keeps some dimensions', async () => {
      const results = await onGrid(6, [2, 3], false, async (grid) => {
        const row = await grid.subgrid([1])
        const turned = await grid.subgrid([1, 0])
        const alone = await grid.subgrid([])
        return [
          row.dimensions,
          row.coordinates,
          await row.allgather(grid.rank),
          turned.coordinates,
          turned.name,
          await alone.allgather(grid.rank),
        ]
      })
      expect(results[4]).to.deep.equal([[3], [1], [3, 4, 5], [1, 1], 'world.cartesian(2×3).subgrid(1,0)', [4]])
    })

    it('a grid without dimensions has one rank', async () => {
      const results = await onRanks(2, async (comm) => {
        const grid = await comm.cartesian([])
        return grid && [grid.size, grid.dimensions, grid.coordinates, await grid.exchange([])]
      })
      expect(results).to.deep.equal([[1, [], [], []], undefined])
    })

    it('parts travel wherever typed arrays do', async () => {
      const [, second] = await onRanks(2, async (comm) => {
        const own = Int32Array.from({ length: 12 }, (_, i) => (comm.rank === 0 ? i : -1)) // three rows of four
        const column = (index: number, rows = 3) => part(own, { offset: index, shape: [rows], strides: [4] })
        const seen: unknown[] = []
        if (comm.rank === 0) {
          await comm.send(column(1), 1)
          await comm.send(column(2, 2), 1)
        } else {
          seen.push(await comm.receive(0))
          const { count } = await comm.receiveInto(column(2), 0)
          seen.push(count)
        }
        await comm.broadcastInto(column(3))
        seen.push(await comm.scatter(comm.rank === 0 ? [column(0), column(1)] : undefined))
        await comm.scatterInto(column(0, 2), comm.rank === 0 ? part(own, { shape: [4] }) : undefined)
        const all = new Int32Array(6)
        await comm.gatherInto(comm.rank === 1 ? part(all, { shape: [2, 3], strides: [1, 2] }) : undefined, column(3), 1)
        seen.push([...all], [...own])
        return seen
      })
      expect(second).to.deep.equal([
        Int32Array.of(1, 5, 9),
        2,
        Int32Array.of(1, 5, 9),
        [3, 3, 7, 7, 11, 11],
        [2, -1, 2, 3, 3, -1, 6, 7, -1, -1, -1, 11],
      ])
    })

    it('parts are exchanged by sendReceive and sendReceiveInto', async () => {
      const [first] = await onRanks(2, async (comm) => {
        const own = Int32Array.from({ length: 6 }, (_, i) => 6 * comm.rank + i) // two rows of three
        const column = (index: number) => part(own, { offset: index, shape: [2], strides: [3] })
        const other = 1 - comm.rank
        const received = await comm.sendReceive(column(0), other, other)
        await comm.sendReceiveInto(column(2), column(1), other, other)
        return [received, [...own]]
      })
      expect(first).to.deep.equal([Int32Array.of(6, 9), [0, 1, 7, 3, 4, 10]])
    })

    it('parts are folded where they lie, and turned by alltoallInto', async () => {
      const [first] = await onRanks(2, async (comm) => {
        const own = Int32Array.of(1, 2, 3, 4)
        await comm.allreduceInto(part(own, { shape: [2], strides: [2] }), Op.sum)
        await comm.reduceInto(part(own, { offset: 1, shape: [2], strides: [2] }), Op.prod, 1)
        // Each rank has a row of a matrix of 2×2 blocks; afterwards each has a column.
        const row = Int32Array.from({ length: 8 }, (_, i) => 8 * comm.rank + i)
        const column = new Int32Array(8)
        await comm.alltoallInto(column, part(row, { shape: [2, 2, 2], strides: [2, 4, 1] }))
        await comm.allgatherInto(part(row, { shape: [2, 2], strides: [1, 2] }), part(row, { offset: 6, shape: [2] }))
        return [[...own], [...column], [...row]]
      })
      expect(first).to.deep.equal([
        [2, 2, 6, 4],
        [0, 1, 4, 5, 8, 9, 12, 13],
        [6, 14, 7, 15, 4, 5, 6, 7],
      ])
    })

    it('a part is refused by name where it is not taken', async () => {
      await onRanks(1, async (comm) => {
        const column = part(new Float64Array(4), { shape: [2], strides: [2] })
        for (const call of [
          () => comm.gather(column),
          () => comm.allgather(column),
          () => comm.broadcast(column),
          () => comm.allreduce(column as never, Op.sum),
          () => comm.reduceScatter(column as never, Op.sum),
          () => comm.send([column], 0),
        ])
          expect(call).to.throw(TypeError, /\ba Part\b|of Part/)
        await comm.barrier()
      })
    })

    it('a message that is too long for a part fills it', async () => {
      const [code] = await onRanks(1, async (comm) => {
        const array = new Uint8Array(4)
        await comm.send(Uint8Array.of(1, 2, 3), 0)
        const target = part(array, { shape: [2], strides: [2] })
        const told = await comm.receiveInto(target).catch((error: MpiError) => error.code)
        return [told, ...array]
      })
      expect(code).to.deep.equal(['ERR_TRUNCATE', 1, 0, 2, 0])
    })
  })
