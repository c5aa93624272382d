import { setImmediate } from 'node:timers/promises'
import { expect } from 'chai'
import { createChanges, Keeper, mustWait, NO_ENDINGS, type MustWait } from '../../../src/tasks/keeper.ts'
import { Random } from '../../support/random.ts'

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
    ask(1, 'lock', 'wait', 0, 0, 0)
    await setImmediate()
    expect(answers.splice(0)).to.deep.equal([
      [0, {}],
      [1, { afterWake: 0 }],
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
    ask(1, 'queue', 'wait', 0, 0, 0)
    await setImmediate()
    expect(answers).to.deep.equal([
      [0, undefined],
      [1, { count: 1, gone: [0] }],
    ])
  })

  it('forgets the ranks that have ended, but not their number, and none that still has a lock', () => {
    ask(1, 'lock', 'acquire', [])
    const inMemory = { 0: 0, 1: 0, 2: 0, 3: 0 }
    createChanges(inMemory, new Map(), () => {}).acquire(2, [])
    for (const rank of [1, 2, 3]) keeper.left(rank)
    keeper.forgetEnded([inMemory])
    expect(keeper.endings).to.deep.equal({ count: 3, gone: [1, 2] })
  })

  it('keeps a state until each rank has freed it or has ended', async () => {
    ask(0, 'lock', 'add', [], 5)
    ask(0, 'lock', 'free')
    ask(1, 'lock', 'get')
    keeper.left(1)
    ask(1, 'lock', 'free')
    ask(1, 'lock', 'get')
    await setImmediate()
    expect(answers.map(([, answer]) => answer)).to.deep.equal([0, undefined, 5, undefined, undefined])
  })

  it('wakes a rank whose wait begins after the item has come', async () => {
    const item = { type: 0, length: 24, text: 'x' }
    ask(1, 'queue', 'take', [])
    ask(0, 'queue', 'put', [], item)
    ask(1, 'queue', 'wait', 0, 0, 0)
    ask(1, 'queue', 'take', [])
    await setImmediate()
    expect(answers).to.deep.equal([
      [1, { afterWake: 0 }],
      [0, { bytes: 24, taken: 0 }],
      [1, NO_ENDINGS],
      [1, item],
    ])
  })

  it('wakes the oldest wait that was not given up, and another one if the woken one gives up', async () => {
    for (const rank of [0, 1]) for (const number of [0, 1]) ask(rank, 'lock', 'wait', 0, number, 0)
    const woken = async (rank: number, method: string, ...values: unknown[]): Promise<number[]> => {
      ask(rank, 'lock', method, ...values)
      await setImmediate()
      return answers.splice(0).flatMap(([who, answer]) => (answer === NO_ENDINGS ? [who] : []))
    }
    expect(await woken(1, 'giveUp', 0)).to.deep.equal([1])
    expect(await woken(1, 'wake', 1)).to.deep.equal([0])
    expect(await woken(0, 'giveUp', 0)).to.deep.equal([0])
    expect(await woken(0, 'wake', 2)).to.deep.equal([1])
    expect(await woken(0, 'wake', 3)).to.deep.equal([])
  })

  it('passes the wake of a rank that gives up to a wait that is still on its way', async () => {
    ask(0, 'lock', 'wait', 0, 0, 0)
    ask(1, 'lock', 'wake', 1)
    ask(0, 'lock', 'giveUp', 0)
    await setImmediate()
    answers.length = 0
    ask(1, 'lock', 'wait', 0, 0, 0)
    await setImmediate()
    expect(answers).to.deep.equal([[1, NO_ENDINGS]])
  })

  it('lets a rank sleep until the lock is free, however many waits were given up before', async () => {
    const startWait = async (number: number): Promise<void> => {
      ask(1, 'lock', 'acquire', [])
      await setImmediate()
      const [, refusal] = answers.splice(0).at(-1) ?? []
      ask(1, 'lock', 'wait', 0, number, (refusal as MustWait).afterWake)
      await setImmediate()
    }
    ask(0, 'lock', 'acquire', [])
    for (let number = 0; number < 5; number++) {
      await startWait(number)
      ask(1, 'lock', 'giveUp', number)
    }
    for (const method of ['release', 'acquire']) ask(0, 'lock', method, [])
    await startWait(5)
    expect(answers).to.deep.equal([])
    ask(0, 'lock', 'release', [])
    await setImmediate()
    expect(answers).to.deep.include([1, NO_ENDINGS])
  })

  it('ends a queue when all ranks have called end or ended', async () => {
    ask(0, 'queue', 'wait', 0, 0, 0)
    ask(0, 'queue', 'end')
    await setImmediate()
    expect(answers.splice(0)).to.deep.equal([[0, undefined]])
    keeper.left(1)
    ask(0, 'queue', 'wait', 1, 1, 0)
    await setImmediate()
    expect(answers).to.deep.equal([
      [0, { count: 1, gone: [1] }],
      [0, undefined],
    ])
  })
})

describe('ranks that change shared memory and wait at the keeper', () => {
  /** Each rank takes one item, or the lock once. All steps and messages come in a random order. Returns the ranks that still wait. */
  async function runRanks(seed: number, how: 'take' | 'acquire'): Promise<number> {
    const random = new Random(seed)
    const steps: (() => void)[] = []
    const later = (): Promise<void> => new Promise((resolve) => steps.push(resolve))
    const keeper = new Keeper()
    const ask = async (rank: number, method: string, ...values: unknown[]): Promise<void> => {
      await later()
      await new Promise((resolve) => keeper.handle(rank, { name: 'state', method, values }, resolve))
    }
    keeper.handle(0, { name: 'state', method: 'create', values: [[0]] }, () => {})
    const changes = createChanges({ 0: 0, 1: 0, 2: 0, 3: 0 }, new Map(), (number) => void ask(0, 'wake', number))
    const size = 2 + random.below(4)
    let waiting = size
    const run = async (rank: number): Promise<void> => {
      for (let number = 0; ; number++) {
        await later()
        const result = changes[how](rank, [])
        if (!mustWait(result)) break
        await later()
        const values = [0, number, result.afterWake]
        const woken = new Promise((resolve) => keeper.handle(rank, { name: 'state', method: 'wait', values }, resolve))
        if (how === 'acquire' && random.chance(0.3)) return ask(rank, 'giveUp', number)
        await woken
      }
      if (how === 'acquire') await later().then(() => changes.release())
    }
    for (let rank = 0; rank < size; rank++) {
      void run(rank).then(() => waiting--)
      if (how === 'take') void later().then(() => changes.put(rank, [], { length: 1 }))
    }
    while (steps.length > 0) {
      steps.splice(random.below(steps.length), 1)[0]?.()
      await setImmediate()
    }
    return waiting
  }

  for (const [how, what] of [
    ['take', 'an item is there'],
    ['acquire', 'the lock is free'],
  ] as const)
    it(`never sleep while ${what}, in whichever order their messages arrive`, async () => {
      for (let seed = 0; seed < 2000; seed++) expect(await runRanks(seed, how), `seed ${seed}`).to.equal(0)
    })
})
