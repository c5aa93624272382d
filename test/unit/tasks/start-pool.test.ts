import { mock } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { expect } from 'chai'
import { Attempts } from '../../../src/tasks/start-pool.ts'

describe('a pool whose module does not load', () => {
  beforeEach(() => mock.timers.enable({ apis: ['setTimeout'] }))
  afterEach(() => mock.timers.reset())

  it('begins a new attempt at least every 30 s, until one succeeds', async () => {
    let now = 0
    const pass = async (milliseconds: number): Promise<void> => {
      now += milliseconds
      mock.timers.tick(milliseconds)
      await setImmediate()
    }
    const attempts: number[] = []
    const said: string[] = []
    let isLoadable = false
    const start = async (): Promise<void> => {
      attempts.push(now)
      // An attempt takes time, too.
      await new Promise<void>((resolve) => void setTimeout(resolve, 20_000))
      if (!isLoadable) throw new Error('the database is away')
    }
    const replaced = new Attempts().make(
      start,
      () => false,
      (text) => said.push(text),
    )
    while (now < 3_600_000) await pass(1000)
    const pauses = attempts.map((time, index) => time - (attempts[index - 1] ?? 0))
    expect(Math.max(...pauses)).to.be.at.most(30_000)
    expect(attempts.length).to.be.below(200)
    expect(said[0]).to.equal('the database is away')
    isLoadable = true
    for (let seconds = 0; seconds < 60; seconds++) await pass(1000)
    await replaced
  })

  it('waits longer and longer if each rank dies just after it has loaded', async () => {
    const attempts = new Attempts()
    let starts = 0
    let isClosed = false
    const start = (): Promise<void> => Promise.resolve(void starts++)
    const dying = (async () => {
      while (!isClosed) await attempts.make(start, () => isClosed, String)
    })()
    for (let tenths = 0; tenths < 600; tenths++) {
      await setImmediate()
      mock.timers.tick(100)
    }
    isClosed = true
    mock.timers.tick(30_000)
    await dying
    expect(starts).to.equal(10)
  })
})
