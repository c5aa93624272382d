import { mock } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { inspect, isDeepStrictEqual } from 'node:util'
import { expect } from 'chai'
import { CallQueue } from '../../../src/tasks/call-queue.ts'
import { Dealer } from '../../../src/tasks/dealer.ts'
import { cpuSecondsOf } from '../../support/cpu.ts'
import { FakeRooms } from './fake-rooms.ts'
import { codeOf, FakeWorker, restoreTime, stopTime, Taker, TASKS, tasksOf } from './fake-workers.ts'

describe('the dealer of a pool, with workers that take calls from a queue', () => {
  let dealer = new Dealer([])
  let rooms = new FakeRooms()
  beforeEach(() => {
    dealer = new Dealer([])
    rooms = new FakeRooms()
    dealer.queue = new CallQueue(rooms, TASKS)
  })
  const taker = (rank: number, places = 1): Taker => new Taker(dealer, rooms, rank, places)

  it('lets a worker begin its next call before it has read the result of the one before', async () => {
    const { task } = tasksOf(dealer, { queueLimit: 2 })
    const worker = taker(0)
    const first = task(1)
    worker.take()
    const calls = [first, task(2), task(3)]
    const deliver = worker.finish(false)
    expect([worker.permits, worker.take()]).to.deep.equal([1, 2])
    // The program sees no more running calls than there are places.
    void task.run([4], { signal: AbortSignal.abort() }).catch(() => {})
    void task.map([])
    expect(dealer.state).to.include({ running: 1, waiting: 2 })
    deliver()
    expect(dealer.state).to.include({ running: 1, waiting: 1, done: 1 })
    worker.runAll()
    expect(await Promise.all(calls)).to.deep.equal([1, 2, 3])
  })

  it('starts calls in their order, whichever worker is slow', async () => {
    const { task } = tasksOf(dealer)
    const [quick, slow] = [taker(0), taker(1)]
    quick.time = 0.01
    const calls = Array.from({ length: 300 }, (_, n) => task(n))
    expect(slow.take()).to.equal(0)
    expect(quick.runAll()).to.deep.equal([...calls.keys()].slice(1))
    slow.answer()
    expect(await Promise.all(calls)).to.deep.equal([...calls.keys()])
  })

  it('lets tasks and maps take turns', () => {
    const { task, other } = tasksOf(dealer)
    const worker = taker(0)
    worker.time = 0.01
    void Promise.all([task(0), other(0)])
    worker.runAll()
    void task('first')
    worker.take()
    void Promise.all(['second', 'third', 'fourth'].map((name) => task(name)))
    void Promise.all([other('a'), other('b'), task.map(['x', 'y', 'z'], { chunkSize: 1 })])
    expect(worker.runAll().join(' ')).to.equal('first second a x third b y fourth z')
  })

  it('keeps a worker busy while the program makes calls and reads no replies', () => {
    const { task } = tasksOf(dealer)
    const worker = taker(0)
    for (const n of [1, 2, 3]) {
      void task(n)
      expect([worker.permits, worker.take()]).to.deep.equal([1, n])
      worker.finish(false)
    }
  })

  it('gives a call to a worker that has returned its permit, before it has read so', () => {
    const { task } = tasksOf(dealer)
    const worker = taker(0)
    const controller = new AbortController()
    void task.run([1], { signal: controller.signal }).catch(codeOf)
    controller.abort()
    worker.leavePlace()
    expect(worker.permits).to.equal(0)
    void task(2)
    expect([worker.permits, worker.take()]).to.deep.equal([1, 2])
  })

  it('begins a call at once when several workers with one place have run out of calls, before it has read so', () => {
    const { task } = tasksOf(dealer)
    const workers = [taker(0), taker(1)]
    for (const n of [1, 2, 3, 4]) void task(n)
    for (const worker of [...workers, ...workers]) {
      worker.take()
      worker.finish(false)
    }
    for (const worker of workers) worker.leavePlace()
    expect(workers.map(({ permits }) => permits)).to.deep.equal([0, 0])
    void task(5)
    expect(workers.filter(({ permits }) => permits > 0).map((worker) => worker.take())).to.deep.equal([5])
  })

  /** The other side acts just before or just after the next atomic exchange. */
  function interleave(when: 'before' | 'after', act: () => unknown): void {
    const exchange = mock.method(Atomics, 'compareExchange', (...values: [Int32Array, number, number, number]) => {
      exchange.mock.restore()
      if (when === 'before') act()
      const old = Atomics.compareExchange(...values)
      if (when === 'after') act()
      return old
    })
  }
  afterEach(() => mock.restoreAll())

  describe('when a call comes in the moment in which a worker leaves its place', () => {
    for (const when of ['before', 'after'] as const)
      it(`begins the call if it comes just ${when} the worker notes its free place`, () => {
        const { task } = tasksOf(dealer)
        const worker = taker(0)
        void task(1)
        worker.take()
        interleave(when, () => [task(2), task(3)])
        worker.finish(false)
        expect([worker.permits, worker.take()]).to.deep.equal([1, 2])
      })

    it('begins the call if the worker ends just after the dealer has looked for a free place', () => {
      const { task } = tasksOf(dealer)
      const worker = taker(0)
      void task(1)
      worker.take()
      interleave('after', () => worker.finish(false))
      void task(2)
      expect([worker.permits, worker.take()]).to.deep.equal([1, 2])
    })
  })

  describe('in the moment in which a worker takes a call', () => {
    it('waits for that call before it replaces the worker', async () => {
      const worker = taker(0)
      const call = tasksOf(dealer).task(1)
      interleave('before', () => dealer.ready(worker, { awaiting: [], isFull: true }))
      worker.take()
      expect(worker.isEnded).to.equal(false)
      worker.answer()
      expect([await call, worker.isEnded]).to.deep.equal([1, true])
    })

    it('does not lose the call if it has given the worker up', async () => {
      const worker = taker(0)
      const call = tasksOf(dealer, { retries: 1 }).task(1)
      interleave('before', () => dealer.died(worker, 'did not react'))
      worker.take()
      expect(taker(1).runAll()).to.deep.equal([1])
      expect(await call).to.equal(1)
    })

    it('frees the memory of the arguments if the worker dies before it has read them', async () => {
      const worker = taker(0)
      const call = tasksOf(dealer)
        .task(new Uint8Array(2 ** 20))
        .catch(codeOf)
      interleave('after', () => expect.fail('the worker dies'))
      expect(() => worker.take()).to.throw('the worker dies')
      dealer.died(worker, 'was killed')
      expect([await call, rooms.values.size]).to.deep.equal(['ERR_RANK_FAILED', 0])
    })
  })

  it('sends no items to a worker that has kept its place for the next call', () => {
    const { task } = tasksOf(dealer)
    const worker = taker(0)
    for (const n of [1, 2]) void task(n)
    worker.take()
    const deliver = worker.finish(false)
    void task.map(['x'])
    deliver()
    expect(worker.permits + worker.pieces.size).to.equal(1)
  })

  // These two take a tenth of their limit. If each step looked at all calls or maps, they would take several times the limit.
  it('does not slow down when a worker has finished thousands of calls whose replies were not read', () => {
    const { task } = tasksOf(dealer, { queueLimit: 1e6 })
    const worker = taker(0)
    const seconds = cpuSecondsOf(() => {
      const replies = Array.from({ length: 60_000 }, (_, n) => {
        void task(n)
        worker.take()
        return worker.finish(false)
      })
      for (const deliver of replies) deliver()
    })
    expect(dealer.state).to.include({ running: 0, waiting: 0, done: 60_000 })
    expect(seconds).to.be.below(6)
  })

  it('does not slow down when thousands of maps wait', () => {
    const { task } = tasksOf(dealer, { queueLimit: 1e6 })
    const worker = taker(0)
    const seconds = cpuSecondsOf(() => {
      for (let n = 0; n < 30_000; n++) void Promise.all([task(n), task.map([n])])
      worker.runAll()
    })
    expect(dealer.state).to.include({ running: 0, waiting: 0, done: 60_000 })
    expect(seconds).to.be.below(10)
  })

  it('gives a map its turn, although further calls come for which places are free', () => {
    const { task } = tasksOf(dealer)
    const worker = taker(0, 100)
    void task(0)
    void task.map(['x'])
    for (let n = 1; n < 5; n++) {
      void task(n)
      while (worker.permits > 0 && worker.take() !== undefined);
      worker.giveBack()
    }
    expect([...worker.pieces.values()].flatMap(({ items }) => items)).to.include('x')
  })

  it('starts many calls in one turn beside a map, if places are left for that', () => {
    const { task } = tasksOf(dealer)
    const worker = taker(0, 20)
    void task.map(['x', 'y', 'z'])
    for (let n = 0; n < 30; n++) void task(n)
    worker.awaits()
    expect(worker.permits).to.equal(9)
  })

  it('lets no call pass an earlier one for which a place is free', () => {
    const { task, other } = tasksOf(dealer)
    const workers = [taker(0), taker(1)]
    void Promise.all([task(1), task(2), other(3)])
    expect(workers.map((worker) => worker.take())).to.deep.equal([1, 2])
  })

  it('encodes only two slow calls for each place in advance', () => {
    const { task } = tasksOf(dealer)
    taker(0, 3)
    for (let n = 0; n < 10; n++) void task(n)
    expect(dealer.queue?.size).to.equal(6)
  })

  it('leaves no worker idle because the queue is full', () => {
    const { task } = tasksOf(dealer)
    const workers = [taker(0), taker(1)]
    const large = new Uint8Array(64 * 2 ** 20)
    void Promise.all([task(large), task(large)])
    for (const worker of workers) if (worker.permits > 0) worker.take()
    expect(workers.map(({ pieces }) => pieces.size)).to.deep.equal([1, 1])
  })

  it('sends calls of the queue to a worker that cannot take them', () => {
    const { task } = tasksOf(dealer)
    const near = taker(0)
    const argument = { n: 2 }
    void task(1)
    near.take()
    void task(argument)
    argument.n = 3
    expect(new FakeWorker(dealer, 'on another host').oldest?.items).to.deep.equal([[{ n: 2 }]])
  })

  it('fails only that call if it has no memory to read it for such a worker', async () => {
    const { task } = tasksOf(dealer)
    const refusal = new RangeError('no memory')
    mock.method(rooms, 'load', () => {
      throw refusal
    })
    const large = task(new Uint8Array(100_000)).catch((error: unknown) => error)
    void task(2)
    expect(new FakeWorker(dealer, 'on another host').oldest?.items).to.deep.equal([[2]])
    expect(await large).to.equal(refusal)
    expect([rooms.values.size, dealer.state.failed]).to.deep.equal([0, 1])
  })

  it('lets a worker that is to be replaced take no further call', async () => {
    const { task } = tasksOf(dealer)
    const worker = taker(0, 2)
    const calls = [1, 2, 3].map((n) => task(n))
    worker.take()
    worker.answer(true)
    expect([worker.isEnded, worker.permits, worker.take()]).to.deep.equal([true, 1, undefined])
    dealer.died(worker, 'has ended')
    expect(taker(0).runAll()).to.deep.equal([2, 3])
    expect(await Promise.all(calls)).to.deep.equal([1, 2, 3])
  })

  it('never starts a call that was given up, and starts the others with the arguments of their calls', async () => {
    const { task } = tasksOf(dealer)
    const worker = taker(0, 2)
    const controller = new AbortController()
    const argument = { n: 1 }
    const [given] = [task.run([3], { signal: controller.signal }).catch(String), task(argument)]
    argument.n = 2
    controller.abort()
    expect(await given).to.match(/it had not started$/)
    expect(worker.runAll()).to.deep.equal([{ n: 1 }])
  })

  it('gives a task its arguments as they were, also if a number or an array is the only one', () => {
    const { task } = tasksOf(dealer)
    const only = taker(0)
    const bytes = Buffer.from(Array.from({ length: 100_000 }, (_, i) => i))
    const views = [
      bytes,
      bytes.subarray(3, 50_000),
      Float64Array.from(bytes),
      new Int16Array(),
      new DataView(bytes.buffer, 1, 9),
    ]
    for (const values of [
      [],
      [-0],
      [NaN],
      [undefined],
      [[1]],
      [[bytes]],
      [bytes, 1],
      [bytes.buffer],
      ...views.map((view) => [view]),
    ]) {
      void task.run(values as never)
      only.take()
      expect(isDeepStrictEqual(only.oldest?.items, [values]), inspect(values)).to.equal(true)
      only.answer()
    }
  })

  it('keeps the lists of numbers of waiting calls as they were', () => {
    const { task } = tasksOf(dealer)
    const worker = taker(0)
    const earlier = Array.from({ length: 10 }, (_, n) => n)
    for (const n of earlier) void task(n)
    const create = () => [[0.5], Object.assign([1], { at: 'noon' }), Array.from({ length: 20_000 }, (_, i) => i / 2)]
    for (const list of create()) {
      void task({ list })
      list[0] = -1
    }
    expect(isDeepStrictEqual(worker.runAll(), [...earlier, ...create().map((list) => ({ list }))])).to.equal(true)
  })

  it('leaves uncopied arguments alone until their call is next', async () => {
    const { task } = tasksOf(dealer, { copyArguments: false })
    const worker = taker(0)
    const read = new Set<number>()
    const argumentOf = (n: number) => ({
      get n() {
        read.add(n)
        return n
      },
    })
    for (let n = 0; n < 10; n++) void task(argumentOf(n))
    void task.run([argumentOf(10)], { copyArguments: true })
    // On a busy machine, the dealer may pause after any call until the event loop has had a turn.
    await setImmediate()
    expect([...read]).to.have.members([0, 1, 10])
    const order: unknown[] = []
    for (let turn = 0; turn <= 10; turn++) {
      order.push(...worker.runAll())
      await setImmediate()
    }
    expect(order).to.deep.equal(Array.from({ length: 11 }, (_, n) => ({ n })))
  })

  describe('whose copies take long', () => {
    const warnings: string[] = []
    const note = ({ message }: Error): void => void warnings.push(message)
    let time = 0
    /** A copy of it takes half a second. */
    const slow = {
      get n() {
        return (time += 500)
      },
    }
    /** Makes so many calls at once, and waits for the warnings. */
    async function callAtOnce(count: number, call: () => unknown): Promise<void> {
      for (let n = 0; n < count; n++) call()
      await setImmediate()
    }
    beforeEach(() => {
      warnings.length = 0
      process.on('warning', note)
      performance.now = () => time
    })
    afterEach(() => {
      process.off('warning', note)
      // Its prototype has the real one.
      Reflect.deleteProperty(performance, 'now')
    })

    it('warns once if they block the event loop for 2 s', async () => {
      const { task } = tasksOf(dealer)
      for (const count of [3, 3]) await callAtOnce(count, () => task(slow))
      expect(warnings).to.deep.equal([])
      for (const count of [5, 6]) await callAtOnce(count, () => task(slow))
      expect(warnings).to.have.length(1)
      expect(warnings[0]).to.match(/the task task .* for 2\.5 s.* copyArguments: false/)
    })

    it('also warns if a worker takes each call at once', async () => {
      const { task } = tasksOf(dealer)
      const worker = taker(0)
      await callAtOnce(5, () => [task(slow), worker.runAll()])
      expect(warnings).to.have.length(1)
    })

    it('does not warn a program that was suspended during one copy', async () => {
      const { task } = tasksOf(dealer)
      await callAtOnce(1, () => task(Object.defineProperty({}, 'n', { enumerable: true, get: () => (time += 60_000) })))
      expect(warnings).to.deep.equal([])
    })

    it('does not warn a program that has asked for the copies', async () => {
      const [{ task }, { other }] = [tasksOf(dealer), tasksOf(dealer, { copyArguments: true })]
      await callAtOnce(5, () => task.run([slow], { copyArguments: true }))
      await callAtOnce(5, () => other(slow))
      expect(warnings).to.deep.equal([])
    })
  })

  it('lets the event loop go on between uncopied arguments that take long to encode', async () => {
    const { task } = tasksOf(dealer, { copyArguments: false })
    const [near, far] = [taker(0), new FakeWorker(dealer, 'on another host')]
    let encoded = 0
    const slow = {
      get n() {
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 11)
        return encoded++
      },
    }
    const calls = [0, 1, 2].map(() => task(slow))
    for (const turn of [1, 2, 3]) {
      expect(encoded).to.equal(turn)
      near.runAll()
      if (far.oldest !== undefined) far.answer()
      await setImmediate()
    }
    expect(await Promise.all(calls)).to.deep.equal([{ n: 0 }, { n: 1 }, { n: 2 }])
  })

  it('spreads a few calls evenly over workers with several places', async () => {
    const { task } = tasksOf(dealer)
    const workers = [taker(0, 10), taker(1, 10)]
    for (let n = 0; n < 6; n++) void task(n)
    await setImmediate()
    expect(workers.map(({ permits }) => permits)).to.deep.equal([3, 3])
  })

  it('fills all places at once if there are enough calls', () => {
    const { task } = tasksOf(dealer)
    const workers = [taker(0, 4), taker(1, 4)]
    for (let n = 0; n < 12; n++) void task(n)
    expect(workers.map(({ permits }) => permits)).to.deep.equal([4, 4])
    expect(dealer.state).to.include({ running: 8, waiting: 4 })
  })

  it('gives calls to another worker if one with several places computes', () => {
    const { task } = tasksOf(dealer)
    const computing = taker(0, 3)
    for (const n of [1, 2, 3]) void task(n)
    computing.take()
    expect(taker(1, 4).runAll()).to.deep.equal([2, 3])
  })

  it('fails only the calls that a worker had begun when it dies', async () => {
    const { task } = tasksOf(dealer)
    const worker = taker(0, 4)
    const calls = [1, 2, 3].map((n) => task(n).catch(codeOf))
    worker.take()
    worker.take()
    dealer.died(worker, 'was killed')
    taker(1).runAll()
    expect(await Promise.all(calls)).to.deep.equal(['ERR_RANK_FAILED', 'ERR_RANK_FAILED', 3])
  })

  it('ends a worker that has begun a given-up call without telling, and never reacts again', async () => {
    stopTime()
    const { task } = tasksOf(dealer)
    const worker = taker(0, 4)
    const calls = [task(1), task.run([2], { timeout: 100 })].map((call) => call.catch(String))
    worker.take()
    worker.take()
    for (const milliseconds of [100, 250, 5000]) {
      mock.timers.tick(milliseconds)
      await setImmediate()
    }
    restoreTime()
    expect(worker.isEnded).to.equal(true)
    expect(await calls[1]).to.match(/timed out after 100 ms; it was running on rank 0$/)
  })

  it('does not end a worker that has just finished a given-up call and begun the next one', async () => {
    stopTime()
    const { task } = tasksOf(dealer)
    const worker = taker(0)
    void task.run([1], { timeout: 100 }).catch(() => {})
    worker.take()
    const next = task(2)
    mock.timers.tick(100)
    const deliver = worker.finish(false)
    worker.take()
    mock.timers.tick(250)
    restoreTime()
    await setImmediate()
    deliver()
    expect(worker.isEnded).to.equal(false)
    worker.answer()
    expect(await next).to.equal(2)
  })

  it('repeats a call with the arguments that it had at first', async () => {
    const { task } = tasksOf(dealer, { retries: 1 })
    const worker = taker(0)
    const argument = { n: 1 }
    const call = task(argument)
    worker.take()
    argument.n = 2
    dealer.died(worker, 'was killed')
    taker(0).runAll()
    expect(await call).to.deep.equal({ n: 1 })
  })
})
