import { expect } from 'chai'
import { LateReceivers } from '../../../src/p2p/outgoing.ts'

const COLLECTIVE = { id: 9, signature: 7, granted: false }

describe('the wait for late receivers', () => {
  let late: LateReceivers
  let now: number

  beforeEach(() => {
    late = new LateReceivers()
    now = 1000
  })

  /** A send is buffered, the program computes, and some ticks later the receiver asks. Returns the limit of the next collective. */
  function compute(milliseconds: number, ticks = 1, signature = 7): number {
    const send = { ...COLLECTIVE, signature }
    late.buffered(send, now)
    now += milliseconds
    for (let tick = 0; tick < ticks; tick++, now += 10) late.tick(now)
    send.granted = true
    late.over(send)
    while (late.tick(now)) now += 10
    now += 5000
    return late.limitOf(COLLECTIVE)
  }

  it('is long for a collective, short for the first sends to a rank, and none for later ones', () => {
    expect(late.limitOf(COLLECTIVE)).to.equal(10_000)
    expect([1, 4, 5].map((id) => late.limitOf({ id, signature: 0, granted: false }))).to.deep.equal([100, 100, 0])
  })

  it('does not change by sends outside collectives', () => {
    expect(compute(30_000, 1, 0)).to.equal(10_000)
  })

  it('is given up after a wait in vain if the program does not compute, or the receiver comes still later', () => {
    expect([compute(10), compute(10), compute(30_000, 20)]).to.deep.equal([0, 0, 0])
  })

  it('becomes as long as a computation that has delayed a receiver, but more and more seldom', () => {
    const limits = Array.from({ length: 7 }, () => compute(30_000))
    expect(limits).to.deep.equal([30_000, 0, 30_000, 0, 0, 0, 30_000])
  })

  it('is at most ten minutes, although the job was suspended for a day', () => {
    expect(compute(86_400_000)).to.equal(600_000)
  })
})
