import { expect } from 'chai'
import {
  SessionCalls,
  type CallBody,
  type NextCall,
  type Outcome,
  type RankRequest,
} from '../../../src/session/calls.ts'
import { describeThrown } from '../../../src/tasks/thrown.ts'
import { packItem, unpackItem } from '../../../src/tasks/values.ts'

/** A rank that does what a test says. */
class FakeRank {
  readonly #calls: SessionCalls
  readonly #rank: number
  readonly #size: number
  #asked = 0
  /** What it was given and has not answered. */
  next: NextCall | undefined
  /** It has ended its function and waits for the others. */
  isWaiting = false
  warned: number[] = []

  constructor(calls: SessionCalls, rank: number, size: number) {
    this.#calls = calls
    this.#rank = rank
    this.#size = size
    this.#ask()
    this.watch(0)
  }

  watch(call: number): void {
    this.#calls.receive(this.#rank, { type: 'watch', call }, (failed) => {
      this.warned.push(failed as number)
      this.watch(failed as number)
    })
  }

  get value(): unknown {
    return this.next && (unpackItem(structuredClone(this.next)) as CallBody).values[0]
  }

  busy(place: string): void {
    this.#calls.receive(this.#rank, { type: 'busy', place }, () => {})
  }

  done(outcome: Outcome = { result: this.#rank }): void {
    this.next = undefined
    this.isWaiting = true
    this.#ask()
    this.#calls.receive(this.#rank, { type: 'done', reply: packItem(outcome) }, () => (this.isWaiting = false))
  }

  throws(error: unknown, isConsequence = false): void {
    this.done({ thrown: describeThrown(error, this.#rank, 'a test'), isConsequence })
  }

  #ask(): void {
    const call = this.#asked++
    const context = call % this.#size === this.#rank ? 100 + this.#rank + 1000 * call : undefined
    const request = { type: 'next', size: this.#size, file: undefined, context } satisfies RankRequest
    this.#calls.receive(this.#rank, request, (answer) => (this.next = answer as NextCall))
  }
}

const STACK = '    at file:///work/cell.mjs:7:3'
const outcomeOf = (call: Promise<unknown>): Promise<unknown> => call.catch((error: unknown) => error)

describe('the calls of a session', () => {
  let calls = new SessionCalls()
  let ranks: FakeRank[] = []
  const run = (value: unknown): Promise<unknown> => calls.run(() => {}, [value], STACK)

  beforeEach(() => {
    calls = new SessionCalls()
    ranks = [0, 1, 2].map((rank) => new FakeRank(calls, rank, 3))
  })

  it('run one after the other, each with a communicator that one rank has chosen', async () => {
    const both = [run('first'), run('second')]
    expect(ranks.map(({ value }) => value)).to.deep.equal(['first', 'first', 'first'])
    expect(ranks.map(({ next }) => next?.context)).to.deep.equal([100, 100, 100])
    ranks[0]?.done()
    ranks[1]?.done()
    expect(ranks.map(({ value }) => value)).to.deep.equal([undefined, undefined, 'first'])
    // They may be part of a deadlock.
    expect(ranks.map(({ isWaiting }) => isWaiting)).to.deep.equal([true, true, false])
    ranks[2]?.done()
    expect(ranks.map(({ value }) => value)).to.deep.equal(['second', 'second', 'second'])
    expect(ranks.map(({ next }) => next?.context)).to.deep.equal([1101, 1101, 1101])
    for (const rank of ranks) rank.done()
    expect(await Promise.all(both)).to.deep.equal([
      [0, 1, 2],
      [0, 1, 2],
    ])
  })

  it('take the values as they are at the call', () => {
    const value = { n: 1 }
    void run('first')
    void run(value)
    value.n = 2
    for (const rank of ranks) rank.done()
    expect(ranks[0]?.value).to.deep.equal({ n: 1 })
  })

  it('reject with the error of the lowest rank that has one of its own, once all have ended', async () => {
    const failed = outcomeOf(run('fails'))
    ranks[2]?.throws(new RangeError('of rank 2'))
    expect(ranks.map(({ warned }) => warned)).to.deep.equal([[1], [1], [1]])
    expect(ranks[2]?.isWaiting).to.equal(false)
    ranks[0]?.throws(new Error('freed'), true)
    ranks[1]?.throws(new SyntaxError('of rank 1'))
    expect(await failed)
      .to.be.instanceOf(SyntaxError)
      .and.include({ message: 'of rank 1', rank: 1 })
    const next = run('next')
    expect(ranks.map(({ value }) => value)).to.deep.equal(['next', 'next', 'next'])
    for (const rank of ranks) rank.done()
    expect(await next).to.deep.equal([0, 1, 2])
  })

  it('refuse to go on while a rank is stuck in a call that has failed @more', async () => {
    const failed = outcomeOf(run('fails'))
    const waiting = outcomeOf(run('waits'))
    ranks[0]?.throws(new RangeError('mine'))
    ranks[1]?.done()
    ranks[2]?.busy('waits in receive(source 1, tag any) at cell.mjs:9')
    expect(await failed).to.include({ message: 'mine' })
    const text = /^run\(\) at cell\.mjs:7 has failed, .*: rank 2 waits in receive\(.*\) at cell\.mjs:9; next: /
    for (const error of [await waiting, await outcomeOf((async () => run('later'))())])
      expect(error).to.include({ code: 'ERR_BUSY', rank: 2 }).and.have.property('message').that.matches(text)
    ranks[2]?.done()
    const next = run('next')
    for (const rank of ranks) rank.done()
    expect(await next).to.deep.equal([0, 1, 2])
  })

  it('go on if the ranks have ended a failed call while the program computed @more', async () => {
    const failed = outcomeOf(run('fails'))
    const next = outcomeOf(run('next'))
    ranks[0]?.throws(new RangeError('mine'))
    // Node runs overdue timers in their order, and reads only after them.
    const read = new Promise((resolve) => setTimeout(resolve, 1050))
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1100)
    await read
    for (const rank of ranks.slice(1)) rank.done()
    expect(await failed).to.include({ message: 'mine' })
    expect(ranks.map(({ value }) => value)).to.deep.equal(['next', 'next', 'next'])
    for (const rank of ranks) rank.done()
    expect(await next).to.deep.equal([0, 1, 2])
  })

  it('all reject when the session is over, and name the line of the program', async () => {
    const errors = [outcomeOf(run(1)), outcomeOf(run(2))]
    calls.fail(new RangeError('over'))
    errors.push(outcomeOf((async () => run(3))()))
    expect((await Promise.all(errors)).map(String)).to.deep.equal(Array(3).fill('RangeError: over'))
  })
})
