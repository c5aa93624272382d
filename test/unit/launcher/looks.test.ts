import { expect } from 'chai'
import { JobRuns, Looks, type LooksOptions } from '../../../src/launcher/looks.ts'
import type { SavingOrder, SavingReport } from '../../../src/protocol/saving.ts'
import { Random } from '../../support/random.ts'

/** Steps through a loop as `zmpi/resume` does, one action at a time. */
class PlayedRank {
  step: number
  readonly saved: number[] = []
  end: number | undefined
  hasLeft = false
  /** Why it cannot save. */
  problem: string | undefined
  readonly #count: number
  readonly #report: (report: SavingReport) => void
  #limit = 0
  #state: 'new' | 'going' | 'standing' = 'new'

  constructor(step: number, count: number, report: (report: SavingReport) => void) {
    this.step = step
    this.#count = count
    this.#report = report
  }

  act(breaksAt = -1): void {
    if (this.hasLeft || this.end !== undefined) return
    if (this.#state === 'new') {
      this.#state = 'standing'
      const [step, count] = [this.step, this.#count]
      return this.#report({ kind: 'begin', step, count, every: 1e6, version: 0, isSaved: step > 0 })
    }
    if (this.#state !== 'going') return
    if (this.step < this.#limit) {
      if (this.step % 3 === 0) this.#report({ kind: 'slow', step: this.step })
      this.step++
      if (this.step !== breaksAt) return
      this.hasLeft = true
      this.#report({ kind: 'left', step: this.step, hasFailed: false })
      return this.#report({ kind: 'behind' })
    }
    this.#state = 'standing'
    this.#report({ kind: 'here', step: this.step })
  }

  obey(order: SavingOrder): void {
    if (this.hasLeft) return
    if (order.kind === 'end') this.end = order.code
    if (order.kind === 'ask') {
      this.#limit = 0
      this.#report({ kind: 'next', step: this.step })
    }
    if (order.kind === 'save') {
      this.saved.push(this.step)
      this.#report({ kind: 'saved', isChanged: true, common: 0, problem: this.problem })
    }
    if (order.kind !== 'until') return
    const { step = this.#count } = order
    this.#limit = step
    if (this.#state === 'standing' && step > this.step) this.#state = 'going'
    this.hasLeft = order.step === undefined && this.#state === 'standing'
    if (this.hasLeft) this.#report({ kind: 'left', step: this.step, hasFailed: false })
  }
}

/** Ranks and their launcher, whose messages take a while. */
class Play {
  readonly ranks: readonly PlayedRank[]
  readonly looks: Looks
  readonly lines: string[] = []
  readonly mistakes: string[] = []
  readonly runs = new JobRuns()
  readonly #queues: (() => void)[][]
  readonly #random: Random

  constructor(seed: number, counts: readonly number[], step = 0, more: Partial<LooksOptions> = {}) {
    this.#random = new Random(seed)
    // Messages from and to a rank keep their order.
    this.#queues = counts.flatMap(() => [[], []])
    this.looks = new Looks({
      size: counts.length,
      runs: this.runs,
      post: (rank, order) => this.#queues[2 * rank]?.push(() => this.ranks[rank]?.obey(order)),
      say: (text) => this.lines.push(text),
      fail: (reason) => this.mistakes.push(reason),
      interrupt: () => this.looks.stop(130),
      ...more,
    })
    this.ranks = counts.map(
      (count, rank) =>
        new PlayedRank(step, count, (report) => this.#queues[2 * rank + 1]?.push(() => this.looks.hear(rank, report))),
    )
    this.looks.hear(0, { kind: 'resume', directory: '/state' })
  }

  run(actions: number, act: (rank: PlayedRank, index: number) => void = (rank) => rank.act()): void {
    for (let action = 0; action < actions; action++) {
      const index = this.#random.below(this.ranks.length)
      const queue = this.#queues[this.#random.below(this.#queues.length)]
      if (this.#random.below(2) === 0) queue?.shift()?.()
      else act(this.ranks[index] as PlayedRank, index)
    }
  }

  /** Lets all messages arrive. */
  settle(): void {
    while (this.#queues.some((queue) => queue.length > 0)) for (const queue of this.#queues) queue.shift()?.()
  }
}

describe('looks', () => {
  it('save all ranks before the same step, whenever they are wanted', () => {
    for (let seed = 0; seed < 100; seed++) {
      const random = new Random(seed)
      const play = new Play(seed, [40, 40, 40])
      for (let look = 0; look < 10; look++) {
        play.run(random.below(60))
        play.looks.look()
      }
      play.run(4000)
      play.settle()
      const [first] = play.ranks
      expect(first?.saved).to.include(0).and.include(40)
      expect(
        play.ranks.every(({ hasLeft, saved }) => hasLeft && String(saved) === String(first?.saved)),
        `seed ${seed}`,
      ).to.equal(true)
      expect(new Set(first?.saved).size).to.equal(first?.saved.length)
      expect(play.looks.release(true)?.done).to.equal(first?.saved.length)
      expect(play.mistakes).to.deep.equal([])
    }
  })

  it('release the directory by the path that rank 0 has for it', () => {
    const { looks } = new Play(0, [1, 1])
    looks.hear(1, { kind: 'resume', directory: '/mounted/state' })
    expect(looks.release(false)?.directory).to.equal('/state')
  })

  it('end all ranks with the code of the signal when the state is saved', () => {
    for (let seed = 0; seed < 100; seed++) {
      const play = new Play(seed, [1000, 1000], 7)
      play.run(100)
      play.looks.hear(1, { kind: 'signal', signal: 'SIGINT' })
      play.run(3000)
      play.settle()
      expect(play.ranks.map(({ end }) => end)).to.deep.equal([130, 130])
      expect(String(play.ranks[0]?.saved)).to.equal(String(play.ranks[1]?.saved))
      expect(play.looks.release(false)?.done).to.equal(undefined)
    }
  })

  it('let a rank do the slow step that another one has begun, before that one answers', () => {
    const orders: SavingOrder[] = []
    const { looks } = new Play(1, [9, 9], 7, { post: (rank, order) => rank === 0 && orders.push(order) })
    for (const rank of [0, 1])
      looks.hear(rank, { kind: 'begin', step: 7, count: 9, every: 1e6, version: 1, isSaved: true })
    looks.hear(0, { kind: 'signal', signal: 'SIGINT' })
    looks.hear(0, { kind: 'next', step: 7 })
    expect(orders.at(-1)).to.deep.equal({ kind: 'ask' })
    looks.hear(1, { kind: 'slow', step: 7 })
    expect(orders.at(-1)).to.deep.equal({ kind: 'until', step: 8 })
  })

  for (const [problem, next] of [
    ['ENOSPC: no space left on device, write', '; next: make room for three versions of the state in /state'],
    ['EROFS: read-only file system', '; next: let that rank write to /state'],
    ['Array buffer allocation failed', '; next: give that rank memory for its state twice (ulimit -v)'],
    ['its thread has ended', ''],
  ])
    it(`name the next step, and the older state, if the last save fails by ${problem}`, () => {
      const play = new Play(1, [1000, 1000], 7)
      play.run(100)
      Object.assign(play.ranks[1] ?? {}, { problem })
      play.looks.hear(1, { kind: 'signal', signal: 'SIGINT' })
      play.run(3000)
      expect(play.lines).to.deep.equal([
        `warning: the state before step ${play.ranks[0]?.step} could not be saved: rank 1: ${problem}; older versions stay${next}`,
        'the state is saved in /state; the same command goes on from step 7',
      ])
    })

  it('do not end ranks that move before their state is saved', () => {
    let moves = 0
    const play = new Play(1, [1000, 1000], 7, { moved: () => moves++ })
    play.runs.moves = () => true
    play.run(100)
    play.looks.hear(1, { kind: 'leaving' })
    play.run(1000)
    expect(play.ranks.map(({ end }) => end)).to.deep.equal([0, 0])
    expect(moves).to.equal(1)
    expect(play.runs.step).to.equal(play.ranks[0]?.step)
  })

  it('save once if all ranks get SIGUSR1', () => {
    for (let seed = 0; seed < 100; seed++) {
      const play = new Play(seed, [1000, 1000, 1000])
      while (play.ranks.some(({ step }) => step < 10)) play.run(10)
      for (const rank of play.ranks.keys()) play.looks.hear(rank, { kind: 'signal', signal: 'SIGUSR1' })
      play.run(500)
      expect(play.ranks.map(({ saved }) => saved.length)).to.deep.equal([2, 2, 2])
    }
  })

  it('end the job if ranks have different numbers of steps', () => {
    const play = new Play(1, [10, 20])
    play.run(100)
    expect(play.mistakes).to.have.lengthOf(1)
    expect(play.mistakes[0]).to.match(/rank \d has called steps\([12]0\), and rank \d steps\([12]0\)/)
  })

  it('let all ranks leave after the same step', () => {
    for (let seed = 0; seed < 100; seed++) {
      const play = new Play(seed, [50, 50, 50])
      play.run(3000, (rank) => rank.act(20))
      play.settle()
      expect(play.ranks.every(({ hasLeft, step }) => hasLeft && step === 20)).to.equal(true)
      expect(play.looks.release(true)?.done).to.equal(1)
    }
  })

  it('end the job if one rank leaves before the others', () => {
    for (let seed = 0; seed < 100; seed++) {
      const play = new Play(seed, [50, 50, 50])
      play.run(3000, (rank, index) => rank.act(index === 1 ? 20 : -1))
      play.settle()
      expect(play.mistakes[0]).to.match(
        /rank 1 has left the loop after 20 steps, and rank [02] is still in it after \d+ steps/,
      )
    }
  })
})
