import { expect } from 'chai'
import { PollBeforePost } from '../../../src/p2p/waits.ts'

/** The program waits for so many receives, and does nothing else meanwhile. */
function waitFor(polling: PollBeforePost, receives: number): void {
  for (let left = receives; left > 0; left--) {
    polling.posted()
    polling.over()
  }
}

describe('polling before a receive is posted', () => {
  it('is worth while once the program has waited for four receives in a row', () => {
    const polling = new PollBeforePost()
    waitFor(polling, 3)
    expect(polling.isWorthIt).to.equal(false)
    waitFor(polling, 1)
    expect(polling.isWorthIt).to.equal(true)
    waitFor(polling, 1)
    expect(polling.isWorthIt).to.equal(true)
  })

  it('is not once something else began before the message came, until it has waited for four again', () => {
    const polling = new PollBeforePost()
    waitFor(polling, 10)
    polling.posted()
    polling.interrupted()
    polling.over()
    waitFor(polling, 3)
    expect(polling.isWorthIt).to.equal(false)
    polling.interrupted()
    waitFor(polling, 1)
    expect(polling.isWorthIt).to.equal(true)
  })
})
