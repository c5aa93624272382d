import { setImmediate } from 'node:timers/promises'
import { expect } from 'chai'
import { createChanges, Keeper, NO_ENDINGS } from '../../../src/tasks/keeper.ts'

describe('the keeper of shared state', () => {
  let keeper = new Keeper()
  const answers: [number, unknown][] = []
  const ask = (rank: number, name: 'lock' | 'queue', method: string, ...values: unknown[]): void =>
    keeper.handle(rank, { name, method, values }, (answer) => answers.push([rank, answer]))

  beforeEach(async () => {
    keeper = new Keeper()
    for (const name of ['lock', 'queue'] as const) ask(0, name, 'create', [0, 1])
    await setImmediate()
    answers.length = 0
  })

  it('gives a lock to one rank after the other, and tells of one that has ended with it', async () => {
    ask(0, 'lock', 'acquire', [])
    ask(1, 'lock', 'acquire', [])
    ask(1, 'lock', 'wait', 0)
    await setImmediate()
    expect(answers.splice(0)).to.deep.equal([
      [0, {}],
      [1, undefined],
    ])
    keeper.left(0)
    await setImmediate()
    expect(answers.splice(0)).to.deep.equal([[1, { count: 1, gone: [0] }]])
    ask(1, 'lock', 'acquire', [0])
    ask(1, 'lock', 'release', [0])
    ask(1, 'lock', 'acquire', [0])
    await setImmediate()
    expect(answers[0]).to.deep.equal([1, { lostBy: 0 }])
    expect(answers[2]).to.deep.equal([1, {}])
  })

  it('lets no rank wait that has not heard of the end of another', async () => {
    ask(0, 'queue', 'end')
    keeper.left(0)
    ask(1, 'queue', 'wait', 0)
    await setImmediate()
    expect(answers).to.deep.equal([
      [0, undefined],
      [1, { count: 1, gone: [0] }],
    ])
  })

  it('forgets the ranks that have ended, but not their number, and none that still has a lock', () => {
    ask(1, 'lock', 'acquire', [])
    const inMemory = { 0: 0, 1: 0, 2: 0 }
    createChanges(inMemory, new Map(), () => {}).acquire(2, [])
    for (const rank of [0, 1, 2, 3]) keeper.left(rank)
    keeper.forgetEnded([inMemory])
    expect(keeper.endings).to.deep.equal({ count: 4, gone: [1, 2] })
  })

  it('wakes a rank whose wait begins after the item has come', async () => {
    const item = { type: 0, length: 24, text: 'x' }
    ask(1, 'queue', 'take', [])
    ask(0, 'queue', 'put', [], item)
    ask(1, 'queue', 'wait', 0)
    ask(1, 'queue', 'take', [])
    await setImmediate()
    expect(answers).to.deep.equal([
      [1, undefined],
      [0, { bytes: 24, taken: 0 }],
      [1, NO_ENDINGS],
      [1, item],
    ])
  })

  it('wakes the oldest wait that was not given up, and another one if the woken one gives up', async () => {
    for (const rank of [0, 1]) for (const number of [0, 1]) ask(rank, 'lock', 'wait', 0, number)
    const woken = async (rank: number, method: string, ...values: unknown[]): Promise<number[]> => {
      ask(rank, 'lock', method, ...values)
      await setImmediate()
      return answers.splice(0).flatMap(([who, answer]) => (answer === NO_ENDINGS ? [who] : []))
    }
    expect(await woken(1, 'giveUp', 0)).to.deep.equal([1])
    expect(await woken(1, 'wake')).to.deep.equal([0])
    expect(await woken(0, 'giveUp', 0)).to.deep.equal([0])
    expect(await woken(0, 'wake')).to.deep.equal([1])
    expect(await woken(0, 'wake')).to.deep.equal([])
  })

  it('ends a queue when all ranks have called end or ended', async () => {
    ask(0, 'queue', 'wait', 0)
    ask(0, 'queue', 'end')
    await setImmediate()
    expect(answers.splice(0)).to.deep.equal([[0, undefined]])
    keeper.left(1)
    ask(0, 'queue', 'wait', 1)
    await setImmediate()
    expect(answers).to.deep.equal([
      [0, { count: 1, gone: [1] }],
      [0, undefined],
    ])
  })
})
