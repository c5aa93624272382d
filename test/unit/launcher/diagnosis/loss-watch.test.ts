import { expect } from 'chai'
import { LossWatch } from '../../../../src/launcher/observer.ts'

const missing = (messages: number, received: number) => ({ source: 0, destination: 1, messages, received })

describe('LossWatch', () => {
  it('tells for how long nothing has come, whatever is sent meanwhile', () => {
    const watch = new LossWatch()
    expect(watch.observe([missing(1, 7)], 7000)).to.deep.equal([])
    expect(watch.observe([missing(2, 7)], 7500)).to.deep.equal([{ ...missing(1, 7), silence: 500 }])
    expect(watch.observe([missing(3, 7)], 7510)).to.deep.equal([{ ...missing(1, 7), silence: 510 }])
  })

  it('begins anew whenever anything has arrived: a slow connection is none that is lost', () => {
    const watch = new LossWatch()
    for (let survey = 0; survey < 100; survey++) {
      const [pair] = watch.observe([missing(100 - survey, Math.floor(survey / 3))], survey * 500)
      expect(pair?.silence ?? 0).to.be.at.most(1000)
    }
  })

  it('does not count the time in which it was stopped itself', () => {
    const watch = new LossWatch()
    watch.observe([missing(1, 7)], 0)
    expect(watch.observe([missing(1, 7)], 3_600_000)[0]?.silence).to.equal(1000)
  })

  it('forgets a pair of which nothing is missing any more', () => {
    const watch = new LossWatch()
    for (let now = 0; now < 15_000; now += 1500) {
      expect(watch.observe([missing(1, 7)], now)).to.deep.equal([])
      expect(watch.observe([missing(1, 7)], now + 500)).to.have.length(1)
      watch.observe([], now + 1000)
    }
  })
})
