/** How the dealer treats workers that do not react, and workers whose tasks were given up. */
import { mock } from 'node:test'
import { setImmediate, setTimeout as pause } from 'node:timers/promises'
import { expect } from 'chai'
import { CallQueue } from '../../../src/tasks/call-queue.ts'
import { Dealer } from '../../../src/tasks/dealer.ts'
import { FakeRooms } from './fake-rooms.ts'
import { codeOf, FakeWorker, restoreTime, stopTime, Taker, TASKS, tasksOf } from './fake-workers.ts'

describe('the dealer of a pool, after some time,', () => {
  let dealer = new Dealer([])
  beforeEach(() => (dealer = new Dealer([])))
  beforeEach(stopTime)
  afterEach(restoreTime)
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
    const workers = [new FakeWorker(dealer, 'rank 0'), new FakeWorker(dealer, 'rank 1')]
    for (const worker of workers) worker.isComputing = true
    void tasksOf(dealer).task(1)
    const ids = (): number[] => workers.flatMap(({ pieces }) => [...pieces.keys()])
    // A worker would begin the call if it could keep that for 100 ms.
    let isBegun = false
    for (let round = 0; round < 10 && !isBegun; round++) {
      for (const worker of workers) if (worker.pieces.size === 0) dealer.reacted(worker)
      const [id = 0] = ids()
      await passInSteps(100)
      isBegun = ids().includes(id)
    }
    expect(isBegun).to.equal(true)
  })

  it('leaves a piece with a worker that is not late yet, or is the only one', async () => {
    const { task } = tasksOf(dealer)
    const only = new FakeWorker(dealer, 'rank 0')
    only.isComputing = true
    void task(1)
    await passInSteps(100)
    expect(only.oldest?.items).to.deep.equal([[1]])
    const second = new FakeWorker(dealer, 'rank 1')
    second.isComputing = true
    void task(2)
    await pass(10)
    expect(second.oldest?.items).to.deep.equal([[2]])
  })

  it('gives a late worker no permits, and takes its permits for none that it will use', async () => {
    const { task } = tasksOf(dealer)
    const [free, late] = takersOf(8, 8) as [Taker, Taker]
    void task(0)
    await passInSteps(20)
    expect(free.runAll()).to.deep.equal([0])
    for (const n of [1, 2, 3, 4]) void task(n)
    await setImmediate()
    expect([free.permits, late.permits]).to.deep.equal([4, 1])
  })

  it('neither warns of a worker nor ends it while it runs a long task that it has taken without telling', async () => {
    const { task } = tasksOf(dealer)
    const [worker] = takersOf(2) as [Taker]
    void Promise.all([task(1), task(2)])
    await setImmediate()
    worker.take()
    await passInSteps(100)
    void task.run([3], { timeout: 10 }).catch(() => {})
    await passInSteps(7000)
    expect(worker).to.deep.include({ warnings: [], isAsked: false, isEnded: false })
  })

  it('never starts the items of a map that has ended before their worker had begun them', async () => {
    const worker = new FakeWorker(dealer, 'rank 0')
    worker.isComputing = true
    const { task } = tasksOf(dealer)
    const results = task.completed([1, 2], { chunkSize: 1 })
    const first = results.next()
    worker.answer()
    await first
    expect(worker.oldest?.items).to.deep.equal([2])
    await results.return?.()
    expect(worker.oldest).to.equal(undefined)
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
    expect(blocked).to.include({ isEnded: true, isStuck: true })
  })

  it('keeps a blocked worker if a call has failed for another reason, or has run elsewhere', async () => {
    const { task } = tasksOf(dealer)
    const [other, blocked] = takersOf(1, 1) as [Taker, Taker]
    void task.run([1], { timeout: 100 }).catch(() => {})
    await passInSteps(20)
    other.take()
    await passInSteps(100)
    other.answer()
    await task(new WeakMap()).catch(() => {})
    await passInSteps(7000)
    expect(blocked.warnings).to.have.length(1)
    expect(blocked.isEnded).to.equal(false)
  })

  it('asks a blocked worker no more once it has reacted', async () => {
    const { task } = tasksOf(dealer)
    const [worker] = takersOf(1) as [Taker]
    void task(1)
    await passInSteps(4000)
    worker.runAll()
    worker.isAsked = false
    await passInSteps(10_000)
    expect(worker.isAsked).to.equal(false)
  })

  it('asks a worker again that is blocked a second time @more', async () => {
    // The real timers show that the interval starts again after it has cleared itself.
    restoreTime()
    const { task } = tasksOf(dealer)
    const [worker] = takersOf(1) as [Taker]
    const blockOnce = async (): Promise<void> => {
      worker.isAsked = false
      void task(1)
      while (!worker.isAsked) await pause(5)
      worker.runAll()
    }
    await blockOnce()
    // The dealer's timer is due earlier, and ends the watch.
    await pause(1100)
    await blockOnce()
  })

  it('asks a blocked worker no more once it has died', async () => {
    const [worker] = takersOf(1) as [Taker]
    void tasksOf(dealer).task(1)
    await passInSteps(100)
    dealer.died(worker, 'was killed')
    worker.isAsked = false
    await passInSteps(2000)
    expect(worker.isAsked).to.equal(false)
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
    expect(worker).to.include({ isEnded: true, isStuck: true })
  })

  it('keeps a worker whose given-up task has ended in time, and counts that task once', async () => {
    const { task } = tasksOf(dealer)
    const worker = new FakeWorker(dealer, 'rank 0')
    void task.run([1], { timeout: 100 }).catch(() => {})
    void task(2)
    await pass(100)
    await pass(249)
    worker.answer()
    await pass(1)
    expect(worker.isEnded).to.equal(false)
    expect(dealer.state).to.deep.equal({ ready: 1, running: 1, waiting: 0, done: 0, failed: 1 })
  })

  it('goes on using a worker that has lost one of many places, and ends it when it runs nothing else', async () => {
    const { task } = tasksOf(dealer)
    const worker = new FakeWorker(dealer, 'rank 0', 4)
    const calls = [task(1)]
    worker.awaits()
    void task.run([2], { timeout: 0 }).catch(() => {})
    worker.awaits()
    await pass(1)
    await pass(250)
    calls.push(task(3))
    expect(worker.pieces).to.have.property('size', 3)
    worker.answer()
    expect(worker.isEnded).to.equal(false)
    // The given-up task never answers.
    worker.pieces.delete([...worker.pieces.keys()][0] ?? 0)
    worker.answer()
    expect([await Promise.all(calls), worker.isEnded]).to.deep.equal([[1, 3], true])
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

  it('ends a worker that has lost half its places and does not react, although it runs another task', async () => {
    const { task } = tasksOf(dealer)
    const worker = new FakeWorker(dealer, 'rank 0', 2)
    const other = task(1).catch(codeOf)
    worker.awaits()
    void task.run([2], { timeout: 0 }).catch(() => {})
    await passInSteps(5300)
    expect(worker).to.deep.include({ isEnded: true, warnings: [] })
    expect(await other).to.equal('ERR_RANK_FAILED')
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
