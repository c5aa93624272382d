/** How calls and maps end if they get no result, and what they leave behind. */
import { getEventListeners } from 'node:events'
import { mock } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { expect } from 'chai'
import { MpiError } from '../../../src/errors.ts'
import { CallQueue } from '../../../src/tasks/call-queue.ts'
import { Dealer } from '../../../src/tasks/dealer.ts'
import { describeThrown } from '../../../src/tasks/thrown.ts'
import { FakeRooms } from './fake-rooms.ts'
import { codeOf, FakeWorker, Taker, TASKS, tasksOf } from './fake-workers.ts'

/** The test fails at once if the promise is pending, and does not wait for mocha's limit. */
const outcomeOf = (promise: Promise<unknown>): Promise<unknown> => Promise.race([promise, setImmediate('pending')])

async function pass(milliseconds: number): Promise<void> {
  mock.timers.tick(milliseconds)
  await setImmediate()
}

describe('the calls and maps of a pool', () => {
  let alive: NodeJS.Timeout
  let dealer: Dealer
  let task: ReturnType<typeof tasksOf>['task']

  beforeEach(() => {
    alive = setInterval(() => {}, 60_000).unref()
    dealer = new Dealer([], alive)
    task = tasksOf(dealer).task
    mock.timers.enable({ apis: ['setTimeout', 'setInterval'] })
  })
  afterEach(() => {
    mock.timers.reset()
    clearInterval(alive)
  })

  const addTaker = (): Taker => {
    const rooms = new FakeRooms()
    dealer.queue = new CallQueue(rooms, TASKS)
    return new Taker(dealer, rooms, 0)
  }

  it('say that they had run if they are aborted while the pool reads their error', async () => {
    const worker = new FakeWorker(dealer, 'rank 0')
    const controller = new AbortController()
    const call = task.run([1], { signal: controller.signal }).catch(String)
    worker.reply({ thrown: describeThrown(new Error('refused'), 0, 'rank 0') })
    controller.abort()
    expect(await outcomeOf(call)).to.match(/was aborted; it had run and failed$/)
  })

  describe('that is closed', () => {
    const closed = new MpiError('ERR_ABORTED', 'the pool was closed')

    it('reject whether they run, wait or come later', async () => {
      const worker = new FakeWorker(dealer, 'rank 0')
      const earlier = [task(1), task(2), task.map([3])]
      dealer.demand.refuse(closed, true)
      const errors = [...earlier, task(4), task.map([5])].map((result) => result.catch(codeOf))
      expect(await outcomeOf(Promise.all(errors))).to.deep.equal(Array(5).fill('ERR_ABORTED'))
      worker.answer()
      expect([worker.oldest, dealer.demand.isEmpty]).to.deep.equal([undefined, true])
      expect(dealer.state).to.deep.equal({ ready: 1, running: 0, waiting: 0, done: 0, failed: 3 })
    })

    it('are finished first if the program asks for that', async () => {
      const worker = new FakeWorker(dealer, 'rank 0')
      const earlier = Promise.all([task(1), task.map([2])])
      dealer.demand.refuse(closed, false)
      const finished = dealer.until(() => dealer.demand.isEmpty).then(() => 'finished')
      expect(await outcomeOf(task(3).catch(codeOf))).to.equal('ERR_ABORTED')
      worker.answer()
      expect(await outcomeOf(finished)).to.equal('pending')
      worker.answer()
      expect([await outcomeOf(finished), await earlier]).to.deep.equal(['finished', [1, [2]]])
    })

    it('are named with the ranks that run them', async () => {
      const [first] = [2, 0].map((rank) => new FakeWorker(dealer, `rank ${rank}`))
      expect(dealer.runningText).to.equal('no task runs')
      const { other } = tasksOf(dealer)
      const read = other.completed([1, 2, 3, 4, 5, 6], { chunkSize: 1 }).next()
      first?.answer()
      await read
      void Promise.all([task(1), task(2), task.map([3])])
      expect([dealer.demand.text, dealer.runningText]).to.deep.equal([
        '2 calls of task, 1 map of task, 1 loop over other.completed to read further results',
        'the task other runs on ranks 0, 2',
      ])
    })

    it('reject for that reason, although the queue is full', async () => {
      dealer.demand.refuse(closed, false)
      expect(await tasksOf(dealer, { queueLimit: 0 }).task(1).catch(codeOf)).to.equal('ERR_ABORTED')
    })

    it('let it finish when the last of them is given up', async () => {
      const call = task.run([1], { timeout: 100 }).catch(codeOf)
      const finished = dealer.until(() => dealer.demand.isEmpty).then(() => 'finished')
      await pass(100)
      expect([await call, await outcomeOf(finished)]).to.deep.equal(['ERR_TIMEOUT', 'finished'])
    })
  })

  it('keep the program alive only while it waits for them', async () => {
    const worker = new FakeWorker(dealer, 'rank 0')
    void task(1)
    expect(alive.hasRef(), 'during a call').to.equal(true)
    worker.answer()
    expect(alive.hasRef(), 'after the call').to.equal(false)
    const results = task.completed([1, 2], { chunkSize: 1 })
    for (const value of [1, 2]) {
      const next = results.next()
      await setImmediate()
      expect(alive.hasRef(), 'while the loop waits').to.equal(true)
      worker.answer()
      expect((await next).value).to.include({ value })
      expect(alive.hasRef(), 'while the loop does something else').to.equal(false)
    }
  })

  it('end the wait of whoever needs one of them, or needs idle workers', async () => {
    const isNeeded = dealer.until(() => !dealer.demand.isEmpty).then(() => 'needed')
    const worker = new FakeWorker(dealer, 'rank 0')
    await setImmediate()
    void task.run([1], { timeout: 100 }).catch(() => {})
    expect(await outcomeOf(isNeeded)).to.equal('needed')
    await pass(100)
    const isIdle = dealer.until(() => !dealer.isBusy).then(() => 'idle')
    worker.answer()
    expect(await outcomeOf(isIdle)).to.equal('idle')
  })

  describe('with a signal', () => {
    it('never start if it is aborted already, and reject with its reason as the cause', async () => {
      const worker = new FakeWorker(dealer, 'rank 0')
      const signal = AbortSignal.abort('the client has left')
      const results = [task.run([1], { signal }), task.map([2], { signal })]
      const errors = results.map((result) => outcomeOf(result.catch((error: unknown) => error)))
      for (const error of await Promise.all(errors))
        expect(error).to.include({ name: 'AbortError', code: 'ERR_ABORTED', cause: 'the client has left' })
      expect([worker.oldest, getEventListeners(signal, 'abort')]).to.deep.equal([undefined, []])
    })

    it('keep no later call from starting if they are aborted while they wait', () => {
      const worker = new FakeWorker(dealer, 'rank 0')
      const controller = new AbortController()
      void task(1)
      void task.run([2], { signal: controller.signal }).catch(() => {})
      controller.abort()
      worker.answer()
      void task(3)
      expect(worker.oldest?.items).to.deep.equal([[3]])
    })

    it('leave no listener there if they fail', async () => {
      const { signal } = new AbortController()
      const call = task.run([1], { signal, timeout: 100 }).catch(codeOf)
      await pass(100)
      expect([await call, getEventListeners(signal, 'abort')]).to.deep.equal(['ERR_TIMEOUT', []])
    })

    it('cost the worker that still runs an item 250 ms after the abort', async () => {
      const worker = new FakeWorker(dealer, 'rank 0')
      const controller = new AbortController()
      const map = task.map([1], { signal: controller.signal }).catch(codeOf)
      controller.abort()
      await pass(250)
      expect([await map, worker.isEnded]).to.deep.equal(['ERR_ABORTED', true])
    })
  })

  describe('with a timeout', () => {
    it('give each item of a map that time, from its own start', async () => {
      const worker = new FakeWorker(dealer, 'rank 0')
      void task(0)
      const map = task.map([1, 2], { chunkSize: 2, timeout: 100 }).catch(String)
      await pass(1000)
      worker.answer()
      await pass(100)
      worker.reply({ results: [1], isLast: false })
      await pass(100)
      expect(await outcomeOf(map)).to.equal('pending')
      await pass(10)
      expect(await outcomeOf(map)).to.equal('MpiError: an item of task.map timed out after 100 ms on rank 0')
      expect(dealer.state).to.include({ running: 0, done: 2, failed: 1 })
      await pass(250)
      expect(worker.isEnded).to.equal(true)
    })

    it('end a map whose first item takes too long', async () => {
      void new FakeWorker(dealer, 'rank 0')
      const map = task.map([1], { timeout: 100 }).catch(codeOf)
      await pass(100)
      await pass(10)
      expect(await outcomeOf(map)).to.equal('ERR_TIMEOUT')
    })

    it('accept a result that has arrived while the program was busy', async () => {
      const worker = new FakeWorker(dealer, 'rank 0')
      const map = task.map([1, 2], { chunkSize: 1, timeout: 100 }).catch(codeOf)
      // Node runs the timers before it reads from the sockets.
      mock.timers.tick(1000)
      worker.answer()
      await setImmediate()
      worker.answer()
      expect(await map).to.deep.equal([1, 2])
    })

    for (const [what, timeout, hasAnswered, outcome] of [
      ['accept the result of a call that has arrived while the program was busy', 100, true, 1],
      ['accept such a result also if the dealer has not noticed the start of its call', 5, true, 1],
      ['end a call after a look for its result, if the program was busy', 100, false, 'ERR_TIMEOUT'],
    ] as const)
      it(what, async () => {
        const worker = addTaker()
        const call = task.run([1], { timeout }).catch(codeOf)
        worker.take()
        const later = performance.now() + 1000
        const clock = mock.method(performance, 'now', () => later)
        mock.timers.tick(1000)
        clock.mock.restore()
        if (hasAnswered) worker.answer()
        await pass(10)
        expect(await outcomeOf(call)).to.equal(outcome)
      })

    it('leave no timer that would keep the program alive', () => {
      mock.timers.reset()
      const timers = (): number => process.getActiveResourcesInfo().filter((kind) => kind === 'Timeout').length
      const worker = new FakeWorker(dealer, 'rank 0')
      const before = timers()
      void task.run([1], { timeout: 1000 })
      worker.answer()
      void task.map([1, 2], { chunkSize: 2, timeout: 1000 })
      worker.reply({ results: [1], isLast: false })
      worker.reply({ results: [2] })
      expect(timers()).to.equal(before)
    })

    it('accept the result of an item that has arrived meanwhile, if further items of its piece follow', async () => {
      const worker = new FakeWorker(dealer, 'rank 0')
      const map = task.map([1, 2], { chunkSize: 2, timeout: 100 }).catch(codeOf)
      mock.timers.tick(1000)
      worker.reply({ results: [1], isLast: false })
      await setImmediate()
      worker.reply({ results: [2] })
      expect(await map).to.deep.equal([1, 2])
    })
  })

  describe('whose worker has died', () => {
    it('wait for another worker if they have retries, and count for the limit of the queue', async () => {
      const limited = tasksOf(dealer, { retries: 1, queueLimit: 1 }).task
      const workers = [new FakeWorker(dealer, 'rank 0'), new FakeWorker(dealer, 'rank 1')]
      const results = Promise.all([limited(1), limited.map([2, 3], { chunkSize: 2 })])
      for (const worker of workers) dealer.died(worker, 'was killed')
      expect(dealer.state).to.include({ running: 0, waiting: 3, failed: 0 })
      expect(await outcomeOf(limited(4).catch(codeOf))).to.equal('ERR_BUSY')
      const next = new FakeWorker(dealer, 'rank 0')
      while (next.oldest !== undefined) next.answer()
      expect(await results).to.deep.equal([1, [2, 3]])
    })

    it('go to a free worker at once, without the items that are done', async () => {
      const [free, dying] = [new FakeWorker(dealer, 'free'), new FakeWorker(dealer, 'dying')]
      const map = task.map([1, 2, 3], { chunkSize: 3, retries: 1 })
      dying.reply({ results: [1], isLast: false })
      dealer.died(dying, 'was killed')
      expect(free.oldest?.items).to.deep.equal([2, 3])
      free.answer()
      expect(await map).to.deep.equal([1, 2, 3])
    })

    it('run again before the calls that wait in the queue', () => {
      const rooms = new FakeRooms()
      dealer.queue = new CallQueue(rooms, TASKS)
      const [dying, other] = [new Taker(dealer, rooms, 0), new Taker(dealer, rooms, 1)]
      for (const n of [1, 2, 3, 4]) void task.run([n], { retries: 1 })
      dying.take()
      other.take()
      dealer.died(dying, 'was killed')
      expect(other.runAll()).to.deep.equal([2, 1, 3, 4])
    })

    it('do not run again if they are given up meanwhile', async () => {
      const workers = [new FakeWorker(dealer, 'rank 0'), new FakeWorker(dealer, 'rank 1')]
      const controller = new AbortController()
      const options = { signal: controller.signal, retries: 1 }
      const results = Promise.allSettled([task.run([1], options), task.map([2], options)])
      for (const worker of workers) dealer.died(worker, 'was killed')
      controller.abort()
      await results
      expect(new FakeWorker(dealer, 'rank 0').oldest).to.equal(undefined)
      expect(dealer.state).to.include({ running: 0, waiting: 0, failed: 2 })
    })

    for (const [when, retries, uncaught] of [
      ['they wait for another attempt', 1, undefined],
      ['the cause is on its way', 0, new Promise<never>(() => {})],
    ] as const)
      it(`say that they had started if they time out while ${when}`, async () => {
        const worker = new FakeWorker(dealer, 'rank 0')
        const call = task.run([1], { timeout: 100, retries }).catch(String)
        dealer.died(worker, 'was killed', { uncaught })
        await pass(100)
        expect(await outcomeOf(call)).to.match(/timed out after 100 ms; it had started on a rank that has died$/)
      })

    it('reject with the uncaught error as the cause', async () => {
      const worker = new FakeWorker(dealer, 'rank 0')
      const call = task(1).catch((error: unknown) => error)
      const cause = new Error('the database is gone')
      dealer.died(worker, 'exited with status 1', { uncaught: Promise.resolve({ cause }) })
      expect(await outcomeOf(call)).to.include({ code: 'ERR_RANK_FAILED', cause })
    })

    it('ignore what it has sent before its end', async () => {
      const worker = new FakeWorker(dealer, 'rank 0')
      const call = task(1).catch(codeOf)
      dealer.died(worker, 'was killed')
      worker.awaits()
      worker.answer()
      expect(await call).to.equal('ERR_RANK_FAILED')
      expect(dealer.state).to.deep.equal({ ready: 0, running: 0, waiting: 0, done: 0, failed: 1 })
    })
  })

  it('do not run a task again that has thrown, also with retries', async () => {
    const worker = new FakeWorker(dealer, 'rank 0')
    const call = task.run([1], { retries: 1 }).catch(String)
    worker.reply({ thrown: describeThrown(new RangeError('too large'), 0, 'task') })
    expect([await call, worker.oldest]).to.deep.equal(['RangeError: too large', undefined])
    expect(dealer.state).to.include({ running: 0, waiting: 0, failed: 1 })
  })

  for (const [where, addWorker] of [
    ['wait', (): void => {}],
    ['go into the queue', addTaker],
  ] as const)
    it(`reject arguments that no message can carry when they ${where}`, async () => {
      addWorker()
      const call = task({ cache: new WeakMap() }).catch(String)
      expect(await outcomeOf(call)).to.match(/^TypeError: task: arguments\[0\]\.cache /)
      expect(dealer.state).to.include({ running: 0, waiting: 0, failed: 1 })
    })

  it('name the way to give a call up if a signal is among its arguments', async () => {
    const { signal } = new AbortController()
    expect(await task({ signal }).catch(String)).to.match(/; next: .* write task\.run\(\[…\], { signal }\)$/)
    expect(await task({ cache: new WeakMap() }).catch(String)).not.to.include('signal')
  })

  it('reject uncopied arguments and items that no message can carry, and keep the worker', async () => {
    const worker = new FakeWorker(dealer, 'rank 0')
    const bad = { cache: new WeakMap() }
    const call = () => outcomeOf(task.run([bad], { copyArguments: false }).catch(String))
    expect(await outcomeOf(task.map([bad]).catch(String))).to.match(/^TypeError: task\.map: item\.cache /)
    expect(await call()).to.match(/^TypeError: task: arguments\[0\]\.cache /)
    addTaker()
    expect(await call()).to.match(/^TypeError: task: arguments\[0\]\.cache /)
    expect([worker.isEnded, dealer.state.failed]).to.deep.equal([false, 3])
  })

  describe('in a loop', () => {
    let [taken, isEnded] = [0, false]
    function* endless(): Generator<number> {
      try {
        for (taken = 0, isEnded = false; ;) yield taken++
      } finally {
        isEnded = true
      }
    }

    it('take only a few items more than a slow loop has read', async () => {
      const worker = new FakeWorker(dealer, 'rank 0')
      const results = task.completed(endless(), { chunkSize: 1 })
      for (let index = 0; index < 100; index++) {
        const next = results.next()
        if ((await outcomeOf(next)) === 'pending') worker.answer()
        expect(await next).to.deep.equal({ done: false, value: { index, value: index } })
        // The worker does all that it gets while the loop is away.
        for (let piece = 0; piece < 10 && worker.oldest !== undefined; piece++) worker.answer()
        expect(taken - index).to.be.at.most(4)
      }
    })

    it('take more items at once while the loop is quick, and fewer when it has become slow', async () => {
      const clock = mock.method(performance, 'now', () => 0)
      const worker = new FakeWorker(dealer, 'rank 0')
      worker.time = 0.001
      const results = task.completed(endless())
      let read = 0
      /** Returns how many items the map is ahead afterwards. */
      const loop = async (count: number, milliseconds: number): Promise<number> => {
        for (const end = read + count; read < end; read++) {
          const next = results.next()
          if ((await outcomeOf(next)) === 'pending') worker.answer()
          await next
          const now = performance.now() + milliseconds
          clock.mock.mockImplementation(() => now)
        }
        return taken - read
      }
      const ahead = [await loop(100, 0), await loop(1000, 100)]
      clock.mock.restore()
      expect(ahead[0]).to.be.above(20)
      expect(ahead[1]).to.be.at.most(2)
    })

    it('give the results that have come before an error', async () => {
      const worker = new FakeWorker(dealer, 'rank 0')
      const results = task.completed([1, 2, 3], { chunkSize: 3 })
      const first = results.next()
      worker.reply({ results: [1], isLast: false })
      await first
      worker.reply({ results: [2], thrown: describeThrown(new RangeError('too large'), 0, 'task') })
      await setImmediate()
      expect((await results.next()).value).to.deep.equal({ index: 1, value: 2 })
      expect(await results.next().catch(String)).to.equal('RangeError: too large')
    })

    it('give the first error, although a second one has come before the loop is back', async () => {
      const workers = ['rank 0', 'rank 1', 'rank 2'].map((name) => new FakeWorker(dealer, name))
      const results = task.completed([1, 2, 3], { chunkSize: 1 })
      const first = results.next()
      workers[0]?.answer()
      await first
      for (const worker of workers.slice(1))
        worker.reply({ thrown: describeThrown(new RangeError(worker.name), 0, 'task') })
      await setImmediate()
      expect(await results.next().catch(String)).to.equal('RangeError: rank 1')
    })

    it('end with the loop, but cost no worker and no item of another map', async () => {
      const workers = [new FakeWorker(dealer, 'rank 0'), new FakeWorker(dealer, 'rank 1')]
      const [first, second] = workers as [FakeWorker, FakeWorker]
      const other = task.map(['a', 'b'], { chunkSize: 2 })
      const results = task.completed(endless(), { chunkSize: 3 })
      const next = results.next()
      first.reply({ results: [0], isLast: false })
      await next
      await results.return?.()
      await pass(1000)
      expect([isEnded, first.isLeaving, second.isLeaving]).to.deep.equal([true, true, false])
      first.reply({ results: [1] })
      second.answer()
      expect(await other).to.deep.equal(['a', 'b'])
      for (const worker of workers) expect(worker).to.include({ oldest: undefined, isEnded: false })
      expect(dealer.demand.isEmpty).to.equal(true)
    })
  })

  it('report no progress of a map that has failed', async () => {
    const [failing, late] = [new FakeWorker(dealer, 'rank 0'), new FakeWorker(dealer, 'rank 1')]
    const progress: number[] = []
    const results = task.map([1, 2], { chunkSize: 1, onProgress: (done) => progress.push(done) })
    failing.reply({ thrown: describeThrown(new RangeError('too large'), 0, 'task') })
    expect(await results.catch(String)).to.equal('RangeError: too large')
    late.answer()
    expect(progress).to.deep.equal([])
  })

  it('take no further item from an asynchronous iterator when the map was given up', async () => {
    void new FakeWorker(dealer, 'rank 0')
    const controller = new AbortController()
    let taken = 0
    const next = async (): Promise<IteratorResult<number>> => {
      if (++taken === 2) controller.abort()
      return { value: taken }
    }
    const map = task.map({ [Symbol.asyncIterator]: () => ({ next }) }, { chunkSize: 10, signal: controller.signal })
    expect(await map.catch(codeOf)).to.equal('ERR_ABORTED')
    await setImmediate()
    expect(taken).to.equal(2)
  })

  it('end a map with the error of its generator, and one without items at once', async () => {
    const worker = new FakeWorker(dealer, 'rank 0')
    function* failing(): Generator<number> {
      yield 1
      throw new Error('no further item')
    }
    const map = task.map(failing()).catch(String)
    worker.answer()
    expect(await outcomeOf(map)).to.equal('Error: no further item')
    expect(await outcomeOf(task.map([]))).to.deep.equal([])
  })
})
