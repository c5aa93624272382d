import { expect } from 'chai'
import { mock } from 'node:test'
import { Countdown, onLongWait, setWaitLimit, within } from '../../src/wait-limits.ts'

const HOUR = 3_600_000

describe('the limit of a wait', () => {
  let time = 0
  let ends = 0
  /** The one interval that a test has. Node's mock timers cannot let time pass without running it. */
  let interval: { readonly tick: () => void; readonly step: number; due: number } | undefined
  const begin = (milliseconds: number): NodeJS.Timeout => setWaitLimit(() => ends++, milliseconds)

  /** Lets time pass in which this process does not run. Then an overdue interval runs once, as in Node. */
  function suspend(milliseconds: number): void {
    time += milliseconds
    if (interval === undefined || interval.due > time) return
    interval.due = time + interval.step
    interval.tick()
  }

  function run(milliseconds: number): void {
    for (let left = milliseconds; left > 0; left -= 10) suspend(10)
  }

  beforeEach(() => {
    ends = 0
    interval = undefined
    mock.method(performance, 'now', () => time)
    mock.method(globalThis, 'setInterval', (tick: () => void, step: number) => {
      interval = { tick, step, due: time + step }
      return { unref() {} }
    })
    mock.method(globalThis, 'clearInterval', () => (interval = undefined))
  })
  afterEach(() => mock.restoreAll())

  for (const milliseconds of [200, 1000, 4500, 30_000])
    it(`ends once after ${milliseconds} ms`, () => {
      begin(milliseconds)
      run(milliseconds - 10)
      expect(ends).to.equal(0)
      run(10)
      expect(ends).to.equal(1)
      run(milliseconds)
      expect(ends).to.equal(1)
    })

  it('counts a suspension as at most a second', () => {
    begin(30_000)
    suspend(HOUR)
    run(28_990)
    expect(ends).to.equal(0)
    run(10)
    expect(ends).to.equal(1)
  })

  it('leaves time to read an answer after a suspension at its end', () => {
    const timer = begin(1000)
    run(750)
    suspend(HOUR)
    clearInterval(timer)
    run(1000)
    expect(ends).to.equal(0)
  })

  it('also ends in a program that blocks in every turn', () => {
    begin(1000)
    for (let turn = 0; turn < 5; turn++) suspend(HOUR)
    expect(ends).to.equal(1)
  })

  it('gives the result of an event that comes in time, and else undefined', async () => {
    expect(await within(1000, Promise.resolve(7))).to.equal(7)
    const never = within(1000, new Promise(() => {}))
    run(1000)
    expect(await never).to.equal(undefined)
  })

  it('that only tells does so once, after 5 s without progress', () => {
    let isStalled = true
    onLongWait(
      () => isStalled,
      () => ends++,
    )
    run(5000)
    isStalled = false
    run(1000)
    isStalled = true
    run(5000)
    expect(ends).to.equal(0)
    run(60_000)
    expect(ends).to.equal(1)
  })

  it('of a loop counts the time between its looks, but a suspension as a tenth of a second', () => {
    const limit = new Countdown(1000)
    time += HOUR
    let looks = 0
    for (; !limit.isOver(); time += 10) looks++
    expect(looks).to.equal(90)
  })
})
