import { expect } from 'chai'
import { setImmediate as turn, setTimeout as sleep } from 'node:timers/promises'
import { Waiting, type WaitingOptions } from '../../../src/transport/waiting.ts'

/** A transport that waits. Tests set when a poll finds something, and see how often it was called. */
class Script {
  polls = 0
  yields = 0
  sleeping = false
  sleeps = 0
  /** Polls left until one of them finds something. */
  foundAfter = Infinity
  onYield: () => void = () => {}
  /** Called when something is found. */
  found: () => void = () => {}
  /** Whether something comes while it falls asleep. */
  disturbed = false
  readonly waiting: Waiting

  constructor(options: Partial<WaitingOptions> = {}) {
    this.waiting = new Waiting(
      {
        poll: () => {
          this.polls++
          if (this.foundAfter-- > 0) return false
          this.foundAfter = Infinity
          this.found()
          return true
        },
        sleep: () => {
          this.sleeps++
          if (this.disturbed) {
            this.disturbed = false
            this.found()
            return false
          }
          this.sleeping = true
          return true
        },
        wake: () => {
          this.sleeping = false
        },
        yield: () => {
          this.yields++
          this.onYield()
        },
      },
      { spin: 200, oversubscribed: false, ...options },
    )
  }

  async asleep(): Promise<void> {
    while (!this.sleeping) await turn()
  }

  /** Listens until it sleeps, by a clock on which only giving the core away takes time: so many ms. */
  async asleepAfter(yieldTakes: () => number): Promise<void> {
    await this.byClock(yieldTakes, async () => {
      this.waiting.listen(true)
      await this.asleep()
    })
  }

  /** Runs `act` by such a clock, which `act` may also move forward. */
  async byClock(yieldTakes: () => number, act: (pass: (milliseconds: number) => void) => unknown): Promise<void> {
    let time = performance.now()
    performance.now = () => time
    try {
      this.onYield = () => (time += yieldTakes())
      await act((milliseconds) => (time += milliseconds))
    } finally {
      // Its prototype has the real one.
      Reflect.deleteProperty(performance, 'now')
    }
  }
}

describe('waiting', () => {
  it('polls neither before nor inside listen, but in the microtask after it', async () => {
    const script = new Script()
    script.foundAfter = 0
    script.found = () => script.waiting.listen(false)
    script.waiting.listen(true)
    expect(script.polls).to.equal(0)
    await Promise.resolve()
    expect(script.polls).to.equal(1)
    await turn()
    expect(script.polls).to.equal(1)
  })

  it('lets whoever waited run before it polls again', async () => {
    const script = new Script()
    let pollsAtResume = -1
    const arrived = new Promise<void>((resolve) => {
      script.foundAfter = 3
      script.found = resolve
    })
    script.waiting.listen(true)
    await arrived
    pollsAtResume = script.polls
    script.waiting.listen(false)
    expect(pollsAtResume).to.equal(4)
  })

  it('does not fall asleep after a companion has delivered the last packet without telling', async () => {
    const script = new Script({ spin: 0 })
    const polled = new Promise<void>((resolve) =>
      script.waiting.accompany({
        poll: () => {
          script.waiting.listen(false)
          resolve()
          return false
        },
        sleep: () => {},
        wake: () => {},
      }),
    )
    script.waiting.listen(true)
    await polled
    await turn()
    await turn()
    expect(script.sleeps).to.equal(0)
  })

  it('does nothing when listening ended in the same tick, and starts again', async () => {
    const script = new Script()
    script.waiting.listen(true)
    script.waiting.listen(false)
    await turn()
    expect(script.polls).to.equal(0)
    script.foundAfter = 0
    script.found = () => script.waiting.listen(false)
    script.waiting.listen(true)
    await turn()
    expect(script.polls).to.equal(1)
  })

  it('sleeps when nothing comes, wakes when it is woken, and sleeps again', async () => {
    const script = new Script()
    script.waiting.listen(true)
    await script.asleep()
    const { polls } = script
    await sleep(2)
    expect(script.polls).to.equal(polls)
    script.foundAfter = 0
    script.waiting.woken()
    expect([script.sleeping, script.polls]).to.deep.equal([false, polls + 1])
    await script.asleep()
    script.waiting.listen(false)
    expect(script.sleeping).to.equal(false)
  })

  it('looks once and sleeps at once when it shall not spin', async () => {
    const script = new Script({ spin: 0, oversubscribed: true })
    script.waiting.listen(true)
    await Promise.resolve()
    expect(script.sleeping).to.equal(true)
    expect(script.polls).to.be.lessThan(10)
    script.waiting.listen(false)
  })

  it('stays awake when something comes while it falls asleep', async () => {
    const script = new Script({ spin: 0 })
    script.disturbed = true
    let found = 0
    script.found = () => found++
    script.waiting.listen(true)
    await script.asleep()
    expect([found, script.sleeps]).to.deep.equal([1, 2])
    script.waiting.listen(false)
  })

  it('ignores being woken when it does not sleep', async () => {
    const script = new Script()
    script.waiting.woken()
    expect(script.polls).to.equal(0)
    script.waiting.listen(true)
    script.waiting.woken()
    expect(script.polls).to.equal(0)
    script.waiting.listen(false)
    await turn()
  })

  it('gives the core away at every look when processes outnumber cores', async () => {
    const script = new Script({ oversubscribed: true })
    script.waiting.listen(true)
    await script.asleep()
    expect(script.yields).to.equal(script.polls)
    script.waiting.listen(false)
  })

  it('sleeps where others take most of the core: looks that were given away took long', async () => {
    const script = new Script({ spin: 1e9 })
    await script.asleepAfter(() => 2)
    // Of each 2 ms at least 1.5 count; more than 100 are not tolerated.
    expect(script.yields).to.be.within(50, 70)
    script.waiting.listen(false)
  })

  it('lets a caller that polls yield the core a few times, but not where others take most of it', async () => {
    const script = new Script({ spin: 1e9 })
    expect([0, 3, 4].map((pauses) => script.waiting.pause(pauses))).to.deep.equal([true, true, false])
    expect(script.yields).to.equal(2)
    await script.asleepAfter(() => 2)
    expect(script.waiting.pause(0)).to.equal(false)
    script.waiting.listen(false)
  })

  it('polls a companion before each time that it gives the core away, when processes outnumber cores', async () => {
    const script = new Script({ oversubscribed: true })
    let polls = 0
    script.waiting.accompany({ poll: () => ++polls < 0, sleep: () => {}, wake: () => {} })
    script.waiting.listen(true)
    await script.asleep()
    expect(polls).to.be.at.least(script.yields)
    script.waiting.listen(false)
  })

  describe('where ranks outnumber cores', () => {
    /** Of 1,000 turns that a rank is asked to give, how many it gives. */
    const given = ({ waiting }: Script): number => Array.from({ length: 1000 }).filter(() => waiting.giveTurn()).length

    it('sleeps instead of yielding while other processes keep the core, and yields again when they have ended', async () => {
      const script = new Script({ spin: 1e9, oversubscribed: true })
      let slice = 4
      await script.byClock(
        () => (script.yields % 2 === 0 ? slice : 0.01),
        async (pass) => {
          const yields = given(script)
          expect(yields).to.be.within(50, 100)
          script.waiting.listen(true)
          await Promise.resolve()
          expect([script.sleeping, script.yields]).to.deep.equal([true, yields])
          script.waiting.listen(false)
          pass(1000)
          expect(given(script)).to.be.within(1, 5)
          slice = 0.01
          pass(1000)
          expect(given(script)).to.equal(1000)
        },
      )
    })

    for (const [when, wakingTime, yieldTakes] of [
      ['only every fifth yield is slow', 0, (yields: number) => (yields % 5 === 0 ? 4 : 0.01)],
      ['other ranks compute for a moment', 0, () => 1],
      ['so many ranks would take longer to wake each other', 6, () => 4],
      ['the process is stopped again and again', 0, () => 500],
    ] as const)
      it(`goes on yielding if ${when}`, async () => {
        const script = new Script({ oversubscribed: true, wakingTime })
        await script.byClock(
          () => yieldTakes(script.yields),
          () => expect(given(script)).to.equal(1000),
        )
      })
  })

  it('goes on looking as long as ever after it was stopped', async () => {
    const script = new Script({ spin: 10_000 })
    await script.asleepAfter(() => (script.yields === 1 ? 500 : 0.01))
    expect(script.yields).to.be.within(900, 1100)
    script.waiting.listen(false)
  })

  it('lets the event loop turn although something is found at every look', async () => {
    const script = new Script()
    script.foundAfter = 0
    script.found = () => {
      script.foundAfter = 0
    }
    script.waiting.listen(true)
    await sleep(1)
    await turn()
    script.waiting.listen(false)
    expect(script.polls).to.be.greaterThan(0)
  })
})
