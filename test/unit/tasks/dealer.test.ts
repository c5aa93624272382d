import { getEventListeners } from 'node:events'
import { Readable } from 'node:stream'
import { mock } from 'node:test'
import { setImmediate, setTimeout } from 'node:timers/promises'
import { expect } from 'chai'
import { CallQueue } from '../../../src/tasks/call-queue.ts'
import { Dealer } from '../../../src/tasks/dealer.ts'
import { FakeRooms } from './fake-rooms.ts'
import { codeOf, FakeWorker, Taker, TASKS, tasksOf } from './fake-workers.ts'

describe('the dealer of a pool', () => {
  let dealer = new Dealer([])
  beforeEach(() => (dealer = new Dealer([])))

  it('keeps calls until a worker is free, and starts them in their order', async () => {
    const { task } = tasksOf(dealer)
    const [slow, quick] = [new FakeWorker(dealer, 'slow'), new FakeWorker(dealer, 'quick')]
    const calls = [1, 2, 3, 4, 5].map((n) => task(n))
    expect([...slow.pieces.values(), ...quick.pieces.values()].flatMap(({ items }) => items)).to.have.deep.members([
      [1],
      [2],
    ])
    for (const n of [3, 4, 5]) {
      quick.answer()
      expect(quick.oldest?.items).to.deep.equal([[n]])
    }
    quick.answer()
    slow.answer()
    expect(await Promise.all(calls)).to.deep.equal([1, 2, 3, 4, 5])
  })

  it('lets tasks and maps take turns', () => {
    const { task, other } = tasksOf(dealer)
    const worker = new FakeWorker(dealer, 'rank 0')
    void task('first')
    // This one waits longer than the next calls of the other task.
    void other('a')
    void Promise.all(['second', 'third'].map((name) => task(name)))
    void task.map(['x', 'y', 'z'], { chunkSize: 1 })
    void other('b')
    const order: unknown[] = []
    for (let piece = worker.oldest; piece !== undefined; piece = worker.oldest) {
      order.push(piece.items.flat()[0])
      worker.answer()
    }
    expect(order).to.deep.equal(['first', 'a', 'second', 'x', 'b', 'third', 'y', 'z'])
  })

  it('refuses calls only when all places are taken and enough calls wait', async () => {
    const { task } = tasksOf(dealer, { queueLimit: 1 })
    const worker = new FakeWorker(dealer, 'rank 0', 2)
    const calls = [1, 2, 3].map((n) => task(n))
    expect(await task(4).catch(codeOf)).to.equal('ERR_BUSY')
    expect(dealer.state).to.deep.equal({ ready: 1, running: 2, waiting: 1, done: 0, failed: 1 })
    // The second one starts when the first one has returned a promise.
    expect(worker.pieces).to.have.property('size', 1)
    worker.awaits()
    expect(worker.pieces).to.have.property('size', 2)
    while (worker.pieces.size > 0) worker.answer()
    expect(await Promise.all(calls)).to.deep.equal([1, 2, 3])
  })

  it('has one listener at a signal for all calls and maps, and none afterwards', async () => {
    const { task } = tasksOf(dealer)
    const worker = new FakeWorker(dealer, 'rank 0')
    const { signal } = new AbortController()
    const all = Promise.all([task.map([1], { signal }), task.run([2], { signal }), task.run([3], { signal })])
    expect(getEventListeners(signal, 'abort')).to.have.length(1)
    while (worker.pieces.size > 0) worker.answer()
    expect(await all).to.deep.equal([[1], 2, 3])
    expect(getEventListeners(signal, 'abort')).to.have.length(0)
  })

  it('replaces a worker that has done enough when its other tasks are done', () => {
    const { task } = tasksOf(dealer)
    const worker = new FakeWorker(dealer, 'rank 0', 2)
    void Promise.all([task(1), task(2), task(3)])
    worker.awaits()
    worker.answer(true)
    expect([worker.pieces.size, worker.isEnded]).to.deep.equal([1, false])
    worker.answer()
    expect([worker.pieces.size, worker.isEnded]).to.deep.equal([0, true])
    expect(new FakeWorker(dealer, 'rank 0').oldest?.items).to.deep.equal([[3]])
  })

  it('repeats what its worker had not begun, and fails what it had', async () => {
    const { task } = tasksOf(dealer)
    const first = new FakeWorker(dealer, 'rank 0')
    const call = task(1)
    dealer.died(first, 'was killed', { hasBegun: false })
    const second = new FakeWorker(dealer, 'rank 1')
    expect(second.oldest?.items).to.deep.equal([[1]])
    dealer.died(second, 'was killed')
    expect(await call.catch(String)).to.equal('MpiError: rank 1 was killed while it ran the task task')
    expect(dealer.state).to.deep.equal({ ready: 0, running: 0, waiting: 0, done: 0, failed: 1 })
  })

  describe('with the items of a map', () => {
    let worker: FakeWorker
    beforeEach(() => {
      worker = new FakeWorker(dealer, 'quick')
      worker.time = 0.001
    })

    /** Lets the worker answer until nothing more comes. Returns the items of each piece. */
    async function answerAll(): Promise<unknown[][]> {
      const pieces: unknown[][] = []
      for (let idle = 0; idle < 3; idle++) {
        for (; worker.oldest !== undefined; idle = 0) {
          pieces.push([...worker.oldest.items])
          worker.answer()
        }
        await setImmediate()
      }
      return pieces
    }
    const upTo = (length: number): number[] => Array.from({ length }, (_, i) => i)

    it('takes the items that a list had at the call', async () => {
      const { task } = tasksOf(dealer)
      const [emptied, filled, words, set] = [upTo(9), upTo(1000), ['a', 'b'], new Set(['c', 'd'])]
      const results = Promise.all([emptied, filled, words, set].map((items) => task.map(items)))
      emptied.length = words.length = 0
      filled.push(-1, -2, -3)
      set.clear()
      await answerAll()
      expect(await results).to.deep.equal([upTo(9), upTo(1000), ['a', 'b'], ['c', 'd']])
    })

    it('takes all items of an iterator, whatever size its source states', async () => {
      const { task } = tasksOf(dealer)
      const sources = [1, 5, 9, NaN].map((size) => ({ size, [Symbol.iterator]: () => upTo(5).values() }))
      const totals = sources.map((): number[] => [])
      const results = sources.map((items, i) =>
        task.map(items, { chunkSize: 1, onProgress: (_, total) => totals[i]?.push(total) }),
      )
      await answerAll()
      expect(await Promise.all(results)).to.deep.equal(sources.map(() => upTo(5)))
      expect(totals[1]).to.deep.equal([5, 5, 5, 5, 5])
      expect(totals[0]?.[2]).to.equal(Infinity)
    })

    it('sends items of an asynchronous iterator together, as they were, but lets none wait for a later one', async () => {
      const { task } = tasksOf(dealer)
      let goOn = (): void => {}
      async function* rows(): AsyncGenerator<object> {
        const row = { n: 0 }
        for (; row.n < 8; row.n++) {
          if (row.n === 6) await new Promise<void>((resolve) => (goOn = resolve))
          yield row
        }
      }
      const results = task.map(rows(), { chunkSize: 4 })
      const expected = upTo(8).map((n) => ({ n }))
      const pieces = await answerAll()
      expect(pieces[0]).to.have.length(4)
      expect(pieces.flat()).to.deep.equal(expected.slice(0, 6))
      goOn()
      await answerAll()
      expect(await results).to.deep.equal(expected)
    })

    it('gives each item of an asynchronous iterator an array of its own, which its task may change', async () => {
      const array = new Float64Array(10_000)
      const results = tasksOf(dealer).task.map(Readable.from([array, array, array]), { chunkSize: 3 })
      await answerAll()
      expect(new Set(await results)).to.have.length(3)
    })

    it('sends about 1 MB together, also if the large part is within an item', async () => {
      const { task } = tasksOf(dealer)
      const results = task.map(upTo(50).map((n) => ({ n, image: { pixels: new Uint8Array(300_000) } })))
      expect(Math.max(...(await answerAll()).map(({ length }) => length))).to.equal(4)
      expect(await results).to.have.length(50)
    })

    it('ends a generator that has aborted its own map', async () => {
      const { task } = tasksOf(dealer)
      const controller = new AbortController()
      let isEnded = false
      function* items(): Generator<number> {
        try {
          for (let n = 0; ; n++) {
            if (n === 3) controller.abort()
            yield n
          }
        } finally {
          isEnded = true
        }
      }
      const result = task.map(items(), { signal: controller.signal }).catch(codeOf)
      await answerAll()
      expect([await result, isEnded]).to.deep.equal(['ERR_ABORTED', true])
    })

    it('reads and checks options that are getters of a class', async () => {
      const { task } = tasksOf(dealer)
      const controller = new AbortController()
      controller.abort()
      expect(await task.map([], controller).catch(codeOf)).to.equal('ERR_ABORTED')
      expect(() => task.map([], Object.create({ timeout: -1 }) as object)).to.throw(RangeError, 'timeout is -1')
    })

    it('waits for an item if the timeout is the longest legal one', async () => {
      const result = tasksOf(dealer).task.map([1], { timeout: 2 ** 31 - 1 })
      // A timer whose delay is too long for Node runs after 1 ms, before this one.
      await setTimeout(2)
      await setImmediate()
      worker.answer()
      expect(await result).to.deep.equal([1])
    })
  })

  describe('after some time', () => {
    beforeEach(() => mock.timers.enable({ apis: ['setTimeout', 'setInterval'] }))
    afterEach(() => mock.timers.reset())
    const pass = async (milliseconds: number): Promise<void> => {
      mock.timers.tick(milliseconds)
      await setImmediate()
    }

    /** A timer that a timer has set does not run in the same tick. */
    const passInSteps = async (milliseconds: number): Promise<void> => {
      for (let passed = 0; passed < milliseconds; passed += 10) await pass(10)
    }
    const takersOf = (...places: readonly number[]): Taker[] => {
      const rooms = new FakeRooms()
      dealer.queue = new CallQueue(rooms, TASKS)
      return places.map((count, rank) => new Taker(dealer, rooms, rank, count))
    }

    it('gives a call to another worker if the first one does not take it, and later calls at once', async () => {
      const { task } = tasksOf(dealer)
      const [free, late] = takersOf(1, 1) as [Taker, Taker]
      void task(1)
      expect([free.permits, late.permits]).to.deep.equal([0, 1])
      await passInSteps(20)
      expect(free.runAll()).to.deep.equal([1])
      void task(2)
      expect(free.runAll()).to.deep.equal([2])
      late.giveBack()
      void Promise.all([task(3), task(4)])
      expect([free.take(), late.take()]).to.deep.equal([3, 4])
    })

    it('takes items back from a worker that does not begin them, and uses it again when it reacts', async () => {
      const { task } = tasksOf(dealer)
      const [free, late] = [new FakeWorker(dealer, 'free'), new FakeWorker(dealer, 'late')]
      late.isComputing = true
      const results = task.map([1, 2, 3], { chunkSize: 1 })
      await passInSteps(20)
      free.answer()
      expect([free.oldest?.items, late.oldest]).to.deep.equal([[1], undefined])
      dealer.reacted(late)
      expect(late.oldest?.items).to.deep.equal([3])
      for (const worker of [free, late]) worker.answer()
      expect(await results).to.deep.equal([1, 2, 3])
    })

    it('replaces a worker that has done enough, also if its last call was taken back', async () => {
      const { task } = tasksOf(dealer)
      const worker = new FakeWorker(dealer, 'rank 0', 2)
      void task(1)
      worker.awaits()
      void task.run([2], { timeout: 100 }).catch(() => {})
      worker.answer(true)
      worker.isComputing = true
      await passInSteps(100)
      dealer.reacted(worker)
      expect(worker.isEnded).to.equal(true)
    })

    it('finds a worker for a call although all take long to react', async () => {
      const { task } = tasksOf(dealer)
      const workers = [new FakeWorker(dealer, 'rank 0'), new FakeWorker(dealer, 'rank 1')]
      for (const worker of workers) worker.isComputing = true
      void task(1)
      for (let round = 0; round < 10; round++) {
        await passInSteps(50)
        for (const worker of workers) if (worker.pieces.size === 0) dealer.reacted(worker)
      }
      const holder = workers.find(({ pieces }) => pieces.size > 0)
      const ids = [...(holder?.pieces.keys() ?? [])]
      await passInSteps(50)
      expect([...(holder?.pieces.keys() ?? [])])
        .to.have.length(1)
        .and.deep.equal(ids)
    })

    it('never starts what was given up or dropped before its worker had begun it', async () => {
      const { task } = tasksOf(dealer)
      const worker = new FakeWorker(dealer, 'rank 0')
      worker.isComputing = true
      const given = task.run([1], { timeout: 100 }).catch(String)
      await passInSteps(100)
      expect(await given).to.match(/it had not started$/)
      dealer.reacted(worker)
      const failing = (async function* () {
        yield 2
        throw new Error('no further item')
      })()
      const map = task.map(failing).catch(String)
      await setImmediate()
      expect(worker.oldest?.items).to.deep.equal([2])
      // The map looks for its next item when a worker is free.
      const other = new FakeWorker(dealer, 'rank 1')
      expect(await map).to.equal('Error: no further item')
      await passInSteps(300)
      expect([worker.pieces.size, other.pieces.size, worker.isEnded]).to.deep.equal([0, 0, false])
      expect(dealer.state).to.deep.equal({ ready: 2, running: 0, waiting: 0, done: 0, failed: 2 })
    })

    it('tells of a worker that is blocked without a task, and ends it only after a call was given up', async () => {
      const { task } = tasksOf(dealer)
      const [blocked] = takersOf(1) as [Taker]
      void task(1)
      await passInSteps(5000)
      expect(blocked.warnings).to.deep.equal([])
      await pass(60_000)
      expect(blocked.warnings).to.have.length(1)
      expect(blocked.isEnded).to.equal(false)
      void task.run([2], { timeout: 10 }).catch(() => {})
      await passInSteps(1010)
      expect(blocked.isEnded).to.equal(true)
    })

    it('keeps a blocked worker that reacts within 5 s, although a call was given up', async () => {
      const { task } = tasksOf(dealer)
      const [blocked] = takersOf(1) as [Taker]
      void task.run([1], { timeout: 100 }).catch(() => {})
      await passInSteps(4000)
      blocked.giveBack()
      void task(2)
      await passInSteps(7000)
      expect(blocked.isEnded).to.equal(false)
    })

    it('ends a worker whose task was given up, if it still runs 250 ms later', async () => {
      const { task } = tasksOf(dealer)
      const worker = new FakeWorker(dealer, 'rank 0')
      const given = task.run([1], { timeout: 100 }).catch(codeOf)
      await pass(100)
      expect(await given).to.equal('ERR_TIMEOUT')
      await pass(249)
      expect(worker.isEnded).to.equal(false)
      await pass(1)
      expect(worker.isEnded).to.equal(true)
    })

    it('ends a worker that has not reacted for 5 s, and fails its other tasks', async () => {
      const { task } = tasksOf(dealer)
      const worker = new FakeWorker(dealer, 'rank 0', 4)
      const other = task(1).catch(String)
      worker.awaits()
      const given = task.run([2], { timeout: 100 }).catch(codeOf)
      await pass(100)
      expect(await given).to.equal('ERR_TIMEOUT')
      await pass(250)
      // As long as it reacts, it goes on.
      for (let second = 0; second < 20; second++) {
        expect(worker.isAsked).to.equal(true)
        worker.isAsked = false
        dealer.reacted(worker)
        await pass(1000)
      }
      await pass(3999)
      expect(worker.isEnded).to.equal(false)
      await pass(1001)
      expect(worker.isEnded).to.equal(true)
      expect(await other).to.equal('MpiError: rank 0 did not react for 5 s while it ran the task task')
    })

    it('gives no new tasks to a worker that has lost half its places', async () => {
      const { task } = tasksOf(dealer)
      const worker = new FakeWorker(dealer, 'rank 0', 4)
      const other = task(0)
      for (const lost of [1, 2]) {
        worker.awaits()
        void task.run([lost], { timeout: 0 }).catch(() => {})
        await pass(1)
        await pass(250)
        expect(dealer.state.waiting).to.equal(0)
      }
      worker.awaits()
      const next = task(3)
      expect(dealer.state).to.include({ running: 1, waiting: 1 })
      worker.answer()
      expect([await other, worker.isEnded]).to.deep.equal([0, true])
      new FakeWorker(dealer, 'rank 0').answer()
      expect(await next).to.equal(3)
    })
  })
})
