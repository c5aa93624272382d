import { getEventListeners } from 'node:events'
import { Readable } from 'node:stream'
import { setImmediate, setTimeout } from 'node:timers/promises'
import { inspect } from 'node:util'
import { runInNewContext } from 'node:vm'
import { expect } from 'chai'
import { Dealer } from '../../../src/tasks/dealer.ts'
import { checkSettings } from '../../../src/tasks/remotes.ts'
import { perform } from '../../../src/tasks/server.ts'
import type { Reply } from '../../../src/tasks/work.ts'
import { codeOf, FakeWorker, tasksOf } from './fake-workers.ts'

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

  it('replaces a worker that says it has done enough when its tasks have returned promises', () => {
    const { task } = tasksOf(dealer)
    const worker = new FakeWorker(dealer, 'rank 0', 2)
    void Promise.all([task(1), task(2)])
    dealer.ready(worker, { awaiting: [...worker.pieces.keys()], isFull: true })
    expect(worker.pieces).to.have.property('size', 1)
    worker.answer()
    expect(worker).to.include({ isEnded: true, isStuck: false })
  })

  it('lets the caller run tasks only when it is alone, and none that has ended a worker', async () => {
    const { task } = tasksOf(dealer, { retries: 1 })
    const [caller, other] = [new FakeWorker(dealer, 'rank 0'), new FakeWorker(dealer, 'rank 1')]
    caller.isCaller = true
    const [fatal, harmless] = [task(1).catch(String), task(2)]
    expect([caller.oldest, other.oldest?.items]).to.deep.equal([undefined, [[1]]])
    dealer.died(other, 'was killed')
    expect(caller.oldest?.items).to.deep.equal([[2]])
    caller.answer()
    expect(await harmless).to.equal(2)
    expect(await fatal).to.match(/the task task has ended every rank that ran it, and only its caller is left$/)
  })

  it('lets the caller run a task that the last other worker had not begun', () => {
    const [caller, other] = [new FakeWorker(dealer, 'rank 0'), new FakeWorker(dealer, 'rank 1')]
    caller.isCaller = true
    other.isComputing = true
    void tasksOf(dealer).task(1)
    dealer.died(other, 'was killed')
    expect(caller.oldest?.items).to.deep.equal([[1]])
  })

  it('names a wrong argument of a call or a map, and what is legal', () => {
    const { task } = tasksOf(dealer)
    expect(() => task.run(1 as never)).to.throw(TypeError, 'values of task.run is 1; legal: the list')
    expect(() => task.run([1], { timeout: -1 })).to.throw(RangeError, 'timeout is -1; legal: milliseconds')
    expect(() => task.run([1], { timeot: 1 } as never)).to.throw(TypeError, 'unknown option timeot; legal: signal')
    expect(() => task.map(1 as never)).to.throw(TypeError, 'items of task is 1; legal: an array')
    for (const options of [null, 5])
      expect(() => task.map([], options as never)).to.throw(TypeError, `options is ${options}; legal: an object`)
    expect(() => task.map([1], [2] as never)).to.throw(TypeError, 'options is an Array; legal: an object with')
    expect(() => task.run([1], AbortSignal.abort() as never)).to.throw(TypeError, 'options is an AbortSignal; legal')
  })

  for (const [name, legal, illegal] of [
    ['chunkSize', [1, 1e6], [0, 1.5, Infinity, '1']],
    ['timeout', [0, 0.5, 2 ** 31 - 1], [-1, 2 ** 31, NaN, '1']],
    ['retries', [0, 3, Infinity], [-1, 0.5, '1']],
    ['concurrency', [1, 1000], [0, 1.5, 1001, '1']],
    ['tasksPerRank', [1, Infinity], [0, 1.5, '1']],
    ['memoryPerRank', [0.5, Infinity], [0, NaN, '1']],
  ] as const)
    it(`takes only legal values of ${name}`, () => {
      for (const value of [...legal, undefined]) checkSettings({ [name]: value, note: 'of the program' }, [name])
      for (const value of illegal)
        expect(() => checkSettings({ [name]: value }, [name])).to.throw(`${name} is ${inspect(value)}; legal: `)
    })

  it('refuses a task that calls a remote function', async () => {
    const { task } = tasksOf(dealer)
    const errors: unknown[] = []
    const client = { rank: 0, send: ({ thrown }: Reply) => errors.push(thrown?.value) > 0 }
    for (const nested of [() => task(1), () => task.map([1])])
      await perform({ nested: () => void nested() }, { task: 'nested', isCall: true, items: [[]] }, client)
    for (const error of errors) expect(String(error)).to.match(/a task has called the remote function task,/)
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
      const map = new Map([['e', 1]])
      const results = Promise.all([emptied, filled, words, set, map].map((items) => task.map(items)))
      emptied.length = words.length = 0
      filled.push(-1, -2, -3)
      set.clear()
      map.set('f', 2)
      await answerAll()
      expect(await results).to.deep.equal([upTo(9), upTo(1000), ['a', 'b'], ['c', 'd'], [['e', 1]]])
    })

    it('takes the items that a typed array had at the call', async () => {
      const { task } = tasksOf(dealer)
      const foreign = runInNewContext('Int32Array.of(1, 2, 3)') as Int32Array
      const arrays = [Float64Array.from(upTo(1000)), Buffer.from([0, 1, 2, 3]).subarray(1), foreign]
      const results = Promise.all(arrays.map((items) => task.map(items)))
      for (const array of arrays) array.fill(7)
      await answerAll()
      expect(await results).to.deep.equal([upTo(1000), [1, 2, 3], [1, 2, 3]])
    })

    it('refuses a typed array whose memory was transferred', () => {
      const items = new Float64Array(2)
      items.buffer.transfer()
      expect(() => tasksOf(dealer).task.map(items)).to.throw(TypeError, 'items of task is a Float64Array whose memory')
    })

    it('takes the items of a typed array from its own iterator, if it has one', async () => {
      const { task } = tasksOf(dealer)
      const pairs = Object.assign(Int8Array.of(1, 2), { [Symbol.iterator]: () => [[1, 2]].values() })
      const results = task.map(pairs)
      await answerAll()
      expect(await results).to.deep.equal([[1, 2]])
    })

    it('ends where a loop would end, also if done is 1', async () => {
      const { task } = tasksOf(dealer)
      const steps = [{ done: 0, value: 'a' }, { done: 1 }, { value: 'too far' }, { done: true }]
      const items = { [Symbol.iterator]: () => ({ next: () => steps.shift() }) } as Iterable<string>
      const results = task.map(items)
      await answerAll()
      expect(await results).to.deep.equal(['a'])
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

    it('sends a large item of an asynchronous iterator before that may change it, whatever the chunkSize', async () => {
      const buffer = new Uint8Array(2 ** 21)
      async function* blocks(): AsyncGenerator<Uint8Array> {
        for (const value of [1, 2, 3]) yield await Promise.resolve(buffer.fill(value))
      }
      const sent: unknown[] = []
      const send = worker.send.bind(worker)
      worker.send = (id, piece) => {
        for (const item of piece.items) sent.push((item as Uint8Array)[0])
        send(id, piece)
      }
      void tasksOf(dealer).task.map(blocks(), { chunkSize: 3 })
      await answerAll()
      expect(sent).to.deep.equal([1, 2, 3])
    })

    it('sends the first item of an asynchronous iterator, although no second one comes', async () => {
      const stream = new Readable({ objectMode: true, read() {} })
      void tasksOf(dealer).task.map(stream, { chunkSize: 4 })
      for (const item of ['first', 'second']) {
        stream.push(item)
        expect(await answerAll()).to.deep.equal([[item]])
      }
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

    it('sends more and more quick items together, and slow ones alone', async () => {
      const { task, other } = tasksOf(dealer)
      void task.map(upTo(1000))
      expect((await answerAll()).map(({ length }) => length).slice(0, 4)).to.deep.equal([1, 8, 64, 512])
      worker.time = 100
      void other.map(upTo(5))
      expect(await answerAll()).to.have.length(5)
    })

    it('gives a worker one piece at a time, although the generator of the items calls tasks', async () => {
      const { task, other } = tasksOf(dealer)
      const calls: Promise<unknown>[] = []
      function* items(): Generator<number> {
        for (const n of [1, 2]) {
          calls.push(other(-n))
          yield n
        }
      }
      const results = task.map(items(), { chunkSize: 1 })
      expect(worker.pieces).to.have.property('size', 1)
      await answerAll()
      expect([await results, await Promise.all(calls)]).to.deep.equal([
        [1, 2],
        [-1, -2],
      ])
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
})
