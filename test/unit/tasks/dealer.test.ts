import { mock } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { expect } from 'chai'
import { Dealer } from '../../../src/tasks/dealer.ts'
import { createRemotes, type Remote } from '../../../src/tasks/remotes.ts'
import type { Piece, Worker } from '../../../src/tasks/work.ts'

/** A worker that answers when the test says so. */
class FakeWorker implements Worker {
  readonly name: string
  readonly isCaller = false
  readonly places: number
  readonly dealer: Dealer
  /** What it runs, by id. */
  readonly pieces = new Map<number, Piece>()
  isEnded = false
  /** It has been asked whether it reacts, and has not answered. */
  isAsked = false
  /** Milliseconds that each piece takes. */
  time = 100

  constructor(dealer: Dealer, name: string, places = 1) {
    this.dealer = dealer
    this.name = name
    this.places = places
    dealer.add(this)
  }

  get oldest(): Piece | undefined {
    return [...this.pieces.values()][0]
  }

  send(id: number, piece: Piece): boolean {
    this.pieces.set(id, piece)
    return true
  }

  /** The task of its latest piece returns a promise. */
  awaits(time = 0.01): void {
    this.dealer.started(this, [...this.pieces.keys()].at(-1) ?? 0, time)
  }

  ask(): void {
    this.isAsked = true
  }

  end(): void {
    this.isEnded = true
  }

  /** Answers its oldest piece with what it got. */
  answer(isFull = false): void {
    const [id = 0] = this.pieces.keys()
    const { items = [], isCall } = this.oldest ?? {}
    const results = items.map((item) => (isCall === true ? (item as unknown[])[0] : item))
    this.pieces.delete(id)
    this.goOn()
    this.dealer.replied(this, id, { results, time: this.time, thrown: undefined, isLast: true, isFull })
  }

  goOn(): void {}
}

/** A worker that begins its early pieces by itself. */
class EarlyWorker extends FakeWorker {
  readonly takesEarly = true
  override time = 0.1
  readonly offers = new Map<number, Piece>()
  hasRoom = true

  get early(): Piece[] {
    return [...this.offers.values()]
  }

  override send(id: number, piece: Piece, _isLimited?: boolean, isEarly?: boolean): boolean {
    if (isEarly !== true) return super.send(id, piece)
    if (!this.hasRoom) return false
    // The program may change the arguments afterwards.
    this.offers.set(id, structuredClone(piece))
    return true
  }

  recall(id: number): Piece['items'] | undefined {
    const items = this.offers.get(id)?.items
    this.offers.delete(id)
    return items
  }

  /** Begins its next early piece, without telling. */
  override goOn(): void {
    for (const [id, piece] of this.offers) {
      this.offers.delete(id)
      this.pieces.set(id, piece)
      return
    }
  }
}

type Task = Remote<(value: unknown) => unknown>

function tasksOf(dealer: Dealer, limits = {}): { task: Task; other: Task } {
  return createRemotes(['task', 'other'], dealer, limits) as { task: Task; other: Task }
}

const codeOf = (error: unknown): unknown => (error as { readonly code?: unknown }).code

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
    dealer.died(first, 'was killed', false)
    const second = new FakeWorker(dealer, 'rank 1')
    expect(second.oldest?.items).to.deep.equal([[1]])
    dealer.died(second, 'was killed')
    expect(await call.catch(String)).to.equal('MpiError: rank 1 was killed while it ran the task task')
    expect(dealer.state).to.deep.equal({ ready: 0, running: 0, waiting: 0, done: 0, failed: 1 })
  })

  describe('with workers that begin their next call by themselves', () => {
    let time = 0
    beforeEach(() => void mock.method(performance, 'now', () => time))
    afterEach(() => mock.restoreAll())
    const items = (worker: FakeWorker): unknown => worker.oldest?.items
    /** The arguments of its early calls. */
    const early = (worker: EarlyWorker): unknown[] => worker.early.flatMap((piece) => piece.items).flat()
    const workers = async (task: Task): Promise<[EarlyWorker, EarlyWorker]> => {
      const both = [new EarlyWorker(dealer, 'rank 0'), new EarlyWorker(dealer, 'rank 1')] as const
      const first = [task(0), task(0)]
      for (const worker of both) worker.answer()
      await Promise.all(first)
      return [...both]
    }

    it('gives them some while they run a short one, and has them back for a worker that is free', async () => {
      const { task, other } = tasksOf(dealer)
      const [one, two] = await workers(task)
      const calls = [1, 2, 3, 4, 5].map((n) => task(n))
      const map = other.map([6], { chunkSize: 1 })
      expect([items(one), items(two), early(one), early(two)]).to.deep.equal([[[1]], [[2]], [4], [3, 5]])
      expect(dealer.state).to.include({ running: 2, waiting: 3 })
      for (const n of [4, 6, 3, 5]) {
        // The map has its turn when a worker is free.
        one.answer()
        expect(items(one)).to.deep.equal([n === 6 ? n : [n]])
      }
      expect(early(two)).to.deep.equal([])
      one.answer()
      two.answer()
      expect(await Promise.all([...calls, map])).to.deep.equal([1, 2, 3, 4, 5, [6]])
    })

    it('gives them no more than they do in a millisecond', async () => {
      const { task } = tasksOf(dealer)
      const both = await workers(task)
      const calls = Array.from({ length: 30 }, (_, n) => task(n))
      expect(both.map((worker) => worker.early.length)).to.deep.equal([10, 10])
      while (dealer.isBusy) for (const worker of both) worker.answer()
      expect(await Promise.all(calls)).to.deep.equal([...calls.keys()])
    })

    it('lets calls wait for which there is no room', async () => {
      const { task } = tasksOf(dealer)
      const both = await workers(task)
      for (const worker of both) worker.hasRoom = false
      const calls = [1, 2, 3, 4].map((n) => task(n))
      expect(both.flatMap(early)).to.deep.equal([])
      for (const worker of both) worker.answer()
      expect(both.map(items)).to.deep.equal([[[3]], [[4]]])
      for (const worker of both) worker.answer()
      expect(await Promise.all(calls)).to.deep.equal([1, 2, 3, 4])
    })

    it('has calls back that wait for one that was not short, before later calls begin', async () => {
      const { task } = tasksOf(dealer)
      const [one, two] = await workers(task)
      const calls = Array.from({ length: 30 }, (_, n) => task(n))
      const stuck = early(two)
      time += 5
      one.answer()
      expect(early(one)).to.include(stuck[0])
      while (dealer.isBusy) for (const worker of [one, two]) worker.answer()
      expect(await Promise.all(calls)).to.deep.equal([...calls.keys()])
    })

    it('keeps the order of the calls that wait at the only worker, however long they wait', async () => {
      const { task } = tasksOf(dealer)
      const worker = new EarlyWorker(dealer, 'rank 0')
      const first = task(0)
      worker.answer()
      await first
      for (const n of [1, 2, 3, 4]) {
        void task(n)
        time += 3
      }
      expect(early(worker)).to.deep.equal([2, 3, 4])
    })

    it('has all back from one that is to be replaced', async () => {
      const { task } = tasksOf(dealer)
      const [one, two] = await workers(task)
      const calls = Array.from({ length: 9 }, (_, n) => task(n))
      expect(early(two).length).to.equal(4)
      two.answer(true)
      // It has begun the next one already.
      expect([two.early, two.isEnded]).to.deep.equal([[], false])
      two.answer(true)
      expect(two.isEnded).to.equal(true)
      while (dealer.isBusy) one.answer()
      expect(await Promise.all(calls)).to.deep.equal([...calls.keys()])
    })

    it('never starts one that was given up, and sends the arguments of its call', async () => {
      const { task } = tasksOf(dealer)
      const [one, two] = await workers(task)
      const controller = new AbortController()
      const argument = { n: 1 }
      void Promise.allSettled([task(1), task(2)])
      const [given, changed] = [task.run([3], { signal: controller.signal }).catch(codeOf), task(argument)]
      argument.n = 2
      controller.abort()
      expect(await given).to.equal('ERR_ABORTED')
      expect([...early(one), ...early(two)]).to.deep.equal([{ n: 1 }])
      for (const worker of [one, two]) if (worker.early.length > 0) dealer.died(worker, 'was killed')
      for (const worker of [one, two]) worker.answer()
      for (const worker of [one, two]) worker.answer()
      expect(await changed).to.deep.equal({ n: 1 })
    })

    /** A worker with four places, of which the dealer knows after how many ms the task returns a promise. */
    const waiter = (task: Task, delay?: number): EarlyWorker => {
      const worker = new EarlyWorker(dealer, 'rank 0', 4)
      void task(0)
      worker.awaits(delay)
      worker.time = 100
      worker.answer()
      return worker
    }

    it('fills all places at once with calls that will soon wait, and counts them as they begin', async () => {
      const { task } = tasksOf(dealer)
      const worker = waiter(task)
      const calls = [1, 2, 3, 4, 5].map((n) => task(n))
      expect([items(worker), early(worker)]).to.deep.equal([[[1]], [2, 3, 4]])
      while (worker.offers.size > 0) worker.goOn()
      worker.awaits()
      expect([early(worker), dealer.state]).to.deep.equal([
        [],
        { ready: 1, running: 4, waiting: 1, done: 1, failed: 0 },
      ])
      while (dealer.isBusy) worker.answer()
      expect(await Promise.all(calls)).to.deep.equal([1, 2, 3, 4, 5])
    })

    it('keeps calls that compute before they wait', () => {
      const { task } = tasksOf(dealer)
      const worker = waiter(task, 5)
      for (const n of [1, 2, 3]) void task(n)
      expect(early(worker)).to.deep.equal([])
    })

    it('gives calls to another worker if one with several places computes unexpectedly', () => {
      const { task } = tasksOf(dealer)
      const worker = waiter(task)
      for (const n of [1, 2, 3]) void task(n)
      const other = new EarlyWorker(dealer, 'rank 1', 4)
      other.awaits()
      expect(early(worker)).to.deep.equal([])
      expect([...other.pieces.values()].flatMap((piece) => piece.items)).to.deep.equal([[2], [3]])
    })

    it('fails only the calls that a worker had begun when it dies', async () => {
      const { task } = tasksOf(dealer)
      const worker = waiter(task)
      const calls = [1, 2, 3].map((n) => task(n).catch(codeOf))
      worker.goOn()
      dealer.died(worker, 'was killed')
      new FakeWorker(dealer, 'rank 1').answer()
      expect(await Promise.all(calls)).to.deep.equal(['ERR_RANK_FAILED', 'ERR_RANK_FAILED', 3])
    })

    it('ends a worker that has begun a given-up call without telling, and never reacts again', async () => {
      mock.timers.enable({ apis: ['setTimeout', 'setInterval'] })
      const { task } = tasksOf(dealer)
      const worker = waiter(task)
      const calls = [task(1), task.run([2], { timeout: 100 })].map((call) => call.catch(String))
      worker.goOn()
      for (const milliseconds of [100, 250, 5000]) {
        mock.timers.tick(milliseconds)
        await setImmediate()
      }
      mock.timers.reset()
      expect(worker.isEnded).to.equal(true)
      expect(await calls[1]).to.match(/timed out after 100 ms; it was running on rank 0$/)
    })

    it('repeats a call with the arguments that it had at first', async () => {
      const { task } = tasksOf(dealer, { retries: 1 })
      const worker = new FakeWorker(dealer, 'rank 0')
      const argument = { n: 1 }
      const call = task(argument)
      argument.n = 2
      dealer.died(worker, 'was killed')
      new FakeWorker(dealer, 'rank 1').answer()
      expect(await call).to.deep.equal({ n: 1 })
    })
  })

  describe('after some time', () => {
    beforeEach(() => mock.timers.enable({ apis: ['setTimeout', 'setInterval'] }))
    afterEach(() => mock.timers.reset())
    const pass = async (milliseconds: number): Promise<void> => {
      mock.timers.tick(milliseconds)
      await setImmediate()
    }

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
        dealer.heard(worker)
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
