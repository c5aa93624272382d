/** How many items of a map travel together, and what becomes of those that a worker leaves. */
import { Readable } from 'node:stream'
import { mock } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { expect } from 'chai'
import { Dealer } from '../../../src/tasks/dealer.ts'
import { perform } from '../../../src/tasks/server.ts'
import type { Reply } from '../../../src/tasks/work.ts'
import { codeOf, FakeWorker, tasksOf } from './fake-workers.ts'

const numbers = (length: number): number[] => Array.from({ length }, (_, i) => i)

describe('the pieces of a map', () => {
  let dealer = new Dealer([])
  /** The clock moves only if a test says so. */
  let now = 0
  beforeEach(() => {
    dealer = new Dealer([])
    mock.method(performance, 'now', () => now)
  })
  afterEach(() => mock.restoreAll())

  /** Answers the worker's piece. Returns the number of its items. */
  function answer(worker: FakeWorker, pace: number, roundTrip = 0): number {
    const count = worker.oldest?.items.length ?? 0
    worker.time = count * pace
    now += worker.time + roundTrip
    worker.answer()
    return count
  }

  /** Answers quick items until a piece has 64. Then its first item is slow, and the worker leaves the others. */
  function leaveRest(worker: FakeWorker): void {
    while (worker.oldest?.items.length !== 64) answer(worker, 0.001)
    worker.time = 50
    worker.reply({ results: worker.oldest.items.slice(0, 1) })
  }

  for (const [isFar, roundTrip, most] of [
    [false, 20, 4],
    [true, 0.1, 4],
    [true, 20, 200],
    [true, 100, 250],
  ] as const)
    it(`take ${most} ms if a round trip to ${isFar ? 'another host' : 'this host'} takes ${roundTrip} ms`, () => {
      const worker = Object.assign(new FakeWorker(dealer, 'rank 0'), { isFar })
      void tasksOf(dealer).task.map(numbers(10_000))
      // The program is busy during some of them.
      const counts = [500, 0, 0, 500, 0, 0].map((busy) => answer(worker, 1, roundTrip + busy))
      expect(counts.slice(-2)).to.deep.equal([most, most])
    })

  it('go to all workers if one leaves slow items, before later ones, and in turns with calls', async () => {
    const { task, other } = tasksOf(dealer)
    const workers = [new FakeWorker(dealer, 'rank 0')] as [FakeWorker]
    const results = task.map(numbers(1000))
    leaveRest(workers[0])
    void other('call')
    workers.push(new FakeWorker(dealer, 'rank 1'), new FakeWorker(dealer, 'rank 2'), new FakeWorker(dealer, 'rank 3'))
    expect(workers.map(({ oldest }) => oldest?.items.flat())).to.deep.equal([[10], [11], ['call'], [12]])
    expect(dealer.state).to.deep.equal({ ready: 4, running: 4, waiting: 60, done: 10, failed: 0 })
    while (workers.some(({ pieces }) => pieces.size > 0)) for (const worker of workers.toReversed()) answer(worker, 0.1)
    expect(await results).to.deep.equal(numbers(1000))
    expect(dealer.state).to.deep.equal({ ready: 4, running: 0, waiting: 0, done: 1001, failed: 0 })
  })

  it('still run if they were left, and the map has no further ones', async () => {
    const worker = new FakeWorker(dealer, 'rank 0')
    const results = tasksOf(dealer).task.map(numbers(1000))
    while (worker.oldest?.items.includes(999) !== true) answer(worker, 0.001)
    worker.reply({ results: worker.oldest.items.slice(0, -1) })
    expect(worker.oldest.items).to.deep.equal([999])
    worker.answer()
    expect(await results).to.deep.equal(numbers(1000))
  })

  it('travel together as their chunkSize says, also if they are large', () => {
    const worker = new FakeWorker(dealer, 'rank 0')
    void tasksOf(dealer).task.map(
      numbers(3).map(() => new Uint8Array(2 ** 20)),
      { chunkSize: 3 },
    )
    expect(worker.oldest?.items).to.have.length(3)
  })

  it('never start if they were left, and then the map is given up', async () => {
    const worker = new FakeWorker(dealer, 'rank 0')
    const controller = new AbortController()
    const results = tasksOf(dealer).task.map(numbers(1000), { signal: controller.signal })
    leaveRest(worker)
    controller.abort()
    worker.answer()
    expect(await results.catch(codeOf)).to.equal('ERR_ABORTED')
    expect(worker.oldest).to.equal(undefined)
    expect(dealer.state).to.deep.equal({ ready: 1, running: 0, waiting: 0, done: 10, failed: 63 })
  })

  it('stay whole with a chunkSize, after a death, and if their iterator may change an item', async () => {
    const { task } = tasksOf(dealer, { retries: 1 })
    const limitOf = async (start: () => unknown, dies = false): Promise<number | undefined> => {
      let worker = new FakeWorker(dealer, 'rank 0')
      start()
      while (worker.oldest === undefined) await setImmediate()
      if (dies) {
        dealer.died(worker, 'was killed')
        worker = new FakeWorker(dealer, 'rank 0')
      }
      const limit = worker.oldest?.longestRest
      worker.answer()
      dealer.died(worker, 'has ended')
      return limit
    }
    expect(await limitOf(() => task.map([1]))).to.be.below(100)
    expect(await limitOf(() => task.map([1], { chunkSize: 5 }))).to.equal(Infinity)
    expect(await limitOf(() => task.map([1]), true)).to.equal(Infinity)
    expect(await limitOf(() => task.map(Readable.from([new Uint8Array(2 ** 20)])))).to.equal(Infinity)
  })

  for (const [items, limit, ran] of [
    [[0, 0, 50, 50, 50], 8, 3],
    [[0, 0, 50, 50, 50], Infinity, 5],
    [[50, 50], 8, 2],
    [[...Array<number>(100).fill(0), 20, 0, 0], 8, 103],
  ] as const)
    it(`lose ${items.length - ran} of ${items.length} items at a rank if their limit is ${limit} ms`, async () => {
      const replies: Reply[] = []
      const tasks = { take: (time: number): number => (now += time) }
      const send = (reply: Reply): boolean => replies.push(reply) > 0
      await perform(tasks, { task: 'take', isCall: false, items, longestRest: limit }, { rank: 1, send })
      expect(replies.flatMap(({ results }) => results)).to.have.length(ran)
      expect(replies.at(-1)).to.include({ isLast: true, thrown: undefined })
    })
})
