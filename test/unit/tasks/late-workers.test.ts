/** How the dealer treats workers that do not react, and workers whose tasks were given up. */
import { mock } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { expect } from 'chai'
import { CallQueue } from '../../../src/tasks/call-queue.ts'
import { Dealer } from '../../../src/tasks/dealer.ts'
import { FakeRooms } from './fake-rooms.ts'
import { codeOf, FakeWorker, Taker, TASKS, tasksOf } from './fake-workers.ts'

describe('the dealer of a pool, after some time,', () => {
  let dealer = new Dealer([])
  beforeEach(() => (dealer = new Dealer([])))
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
