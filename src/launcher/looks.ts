/**
 * Decides when the ranks of a job save their state, and knows which versions are complete. It does no I/O.
 *
 * To save, all ranks must stand before the same step, although they need not keep step. So they look together: each rank
 * answers which step it begins next, goes on up to the highest of the answers, and waits there. When all have come, they copy
 * their states and go on. The version is complete when all copies are on disk.
 */
import type { Beginning, EndingSignal, Saved, SavingOrder, SavingReport } from '../protocol/saving.ts'
import { counted } from '../text.ts'
import { describeOwner } from './claims.ts'
import type { FailureCause } from './ending.ts'

/** All runs of a job: what they have saved, and whether another one follows. Here, none does. */
export class JobRuns {
  /** See StateOwner. */
  readonly owner: string = describeOwner()
  /** When the first run began, by performance.now(). */
  readonly begun: number = performance.now()
  /** The version that was complete last. */
  latest: number | undefined = undefined
  /** The latest step of which the state was saved. */
  step = -1
  /** The error that has ended the run would come back after a restart. */
  isHopeless = false
  /** Output goes on in the files of earlier runs. */
  isAgain = false

  /** Whether the ranks would be elsewhere if the job started now. */
  moves(): boolean {
    return false
  }

  /** Returns whether the job can start again with this number of ranks. */
  resize(_ranks: number): boolean {
    return false
  }

  /** A host will soon end. */
  leave(_host: string): void {}

  /** Somebody wants the job to end, so no other run follows. */
  stop(): void {}

  /** Called when all ranks have ended. Returns whether another run follows. */
  goOn(_failure: FailureCause | undefined): boolean {
    return false
  }
}

export interface LooksOptions {
  readonly size: number
  readonly runs: JobRuns
  readonly post: (rank: number, order: SavingOrder) => void
  readonly say: (text: string) => void
  /** Ends the job, because ranks use `zmpi/resume` in different ways. @param early the rank that has left the loop first */
  readonly fail: (reason: string, early?: number) => void
  /** A signal that ends jobs has come to a rank. */
  readonly interrupt: (signal: EndingSignal) => void
  /** The ranks end, because the job starts again. */
  readonly moved?: () => void
}

interface RankSteps {
  begun?: Beginning
  /** The answer to `ask`, or the later step up to which the rank may go on meanwhile. */
  next?: number | undefined
  /** It stands before this step. */
  here?: number | undefined
  saved?: Saved | undefined
  /** It has left the loop when it had begun so many steps. */
  left?: number
  /** No error has ended it since. */
  isBehind?: boolean
  hasEnded?: boolean
}

export class Looks {
  readonly #options: LooksOptions
  readonly #ranks: readonly RankSteps[]
  /** `gathering`: the ranks go on to the same step, at first that of their loop. `over`: the state need not be saved any more. */
  #phase: 'gathering' | 'saving' | 'running' | 'asking' | 'over' = 'gathering'
  /** Another look follows this one. */
  #isWanted = false
  #directory = ''
  /** The number of the latest version, complete or not. */
  #version = 0
  /** The step whose state the latest complete version has. */
  #savedStep = -1
  /** When the latest part was written, or when a look has found nothing to save. By `performance.now()`. */
  #savedAt = 0
  /** The ranks go on to this step, or have done so at the last look. */
  #meeting = 0
  /** Some rank has begun at least so many steps. */
  #furthest = 0
  /** The job is to end with this code. */
  #code: number | undefined
  #moves = false
  #timer: NodeJS.Timeout | undefined
  #hasFailed = false
  /** The subjects of `sayOnce`. */
  readonly #said = new Set<string>()

  constructor(options: LooksOptions) {
    this.#options = options
    this.#ranks = Array.from({ length: options.size }, () => ({}))
  }

  /** A rank is in its loop, so it does not end by SIGTERM before its state is saved. */
  get isRunning(): boolean {
    return this.#phase !== 'over' && this.#ranks.some(isInside)
  }

  /** Whether the rank has not left its loop yet. */
  needs(rank: number): boolean {
    return this.#ranks[rank]?.left === undefined
  }

  /** The order for the agents when the job is over. undefined: it has no saved state. */
  release(hasEndedWell: boolean): (SavingOrder & { readonly kind: 'release' }) | undefined {
    const isDone = hasEndedWell && !this.#hasFailed && this.#ranks.every(({ left }) => left !== undefined)
    const [directory, { owner }] = [this.#directory, this.#options.runs]
    return directory ? { kind: 'release', directory, owner, done: isDone ? this.#version : undefined } : undefined
  }

  hear(rank: number, report: SavingReport): void {
    const { runs, post, say, interrupt } = this.#options
    const own = this.#ranks[rank] as RankSteps
    switch (report.kind) {
      case 'resume':
        // Other hosts may have another path to it. Under another launcher, only the host of rank 0 releases it.
        if (rank === 0 || this.#directory === '') this.#directory = report.directory
        return post(rank, { kind: 'claim', directory: report.directory, owner: runs.owner, latest: runs.latest })
      case 'print':
        return say(report.text)
      case 'waiting':
        return this.#warnOfWait(rank, report.seconds)
      case 'locked':
        return this.#sayOnce(
          'locked',
          `${report.owner} has locked ${this.#directory}; this job waits up to ${report.seconds} s to see whether that one has ended`,
        )
      case 'hopeless':
        return this.#giveUp(report.ranks)
      case 'signal':
        return report.signal === 'SIGUSR1' ? this.look() : interrupt(report.signal)
      case 'leaving':
        this.#isWanted = true
        return this.look()
      case 'lost':
        return this.#mistake(report.reason)
      case 'unsaved':
        return this.#endUnsaved()
      case 'begin':
        return this.#begin(rank, report)
      case 'slow':
        if (report.step < this.#furthest) return
        this.#furthest = report.step + 1
        break
      case 'next':
        own.next = report.step
        break
      case 'here':
        // Else it had to stand there only until it was known how far all go on.
        if (report.step >= this.#meeting) own.here = report.step
        break
      case 'saved':
        own.saved = report
        this.#savedAt = Math.max(this.#savedAt, performance.now() - (report.age ?? 0))
        break
      case 'left':
        own.left = report.step
        this.#hasFailed ||= report.hasFailed
        break
      case 'behind':
        own.isBehind = true
        break
    }
    this.#proceed()
  }

  /** Saves as soon as all ranks can. */
  look(): void {
    if (this.#phase === 'saving') this.#isWanted = true
    if (this.#phase !== 'running') return
    clearTimeout(this.#timer)
    this.#isWanted = false
    this.#moves = this.#options.runs.moves()
    this.#phase = 'asking'
    this.#post({ kind: 'ask' })
  }

  /** Saves and ends the ranks with this code. Ranks outside their loops end by the signal itself. */
  stop(code: number): void {
    if (this.#code !== undefined) return
    this.#code = code
    if (this.#phase === 'over' || !this.#ranks.every(isInside)) return this.#end(code)
    this.#post({ kind: 'stopping' })
    this.look()
  }

  ended(rank: number): void {
    const own = this.#ranks[rank] as RankSteps
    Object.assign(own, { hasEnded: true, here: undefined })
    if (this.#code !== undefined && own.left === undefined) this.#end(this.#code)
    else this.#proceed()
  }

  #begin(rank: number, beginning: Beginning): void {
    const { count = Infinity, step, version, isSaved } = beginning
    Object.assign(this.#ranks[rank] as RankSteps, { begun: beginning, here: step })
    this.#version = version
    if (isSaved) this.#hasState(step)
    if (this.#code !== undefined) return this.#end(this.#code)
    const counts = this.#ranks.map(({ begun }) => begun && (begun.count ?? Infinity))
    const other = counts.findIndex((theirs) => theirs !== undefined && theirs !== count)
    if (other === -1) this.#proceed()
    else this.#mistake(`rank ${rank} has called steps(${count}), and rank ${other} steps(${counts[other]})`)
  }

  #proceed(): void {
    const ranks = this.#ranks
    if (this.#phase === 'saving') {
      if (!ranks.every(({ saved, hasEnded }) => saved ?? hasEnded)) return
      if (ranks.every(({ saved }) => saved)) this.#saved()
      else this.#phase = 'running'
    }
    if (this.#phase === 'asking') {
      if (ranks.some((rank) => isInside(rank) && rank.next === undefined)) return this.#catchUp()
      this.#meeting = Math.max(...ranks.map(({ next = 0, left = 0 }) => Math.max(next, left)))
      this.#phase = 'gathering'
      this.#goOn(this.#meeting)
    }
    if (this.#phase === 'over') return
    if (ranks.some(isAway)) return this.#part()
    const [{ here } = {}] = ranks
    if (here !== undefined && ranks.every((rank) => rank.here === here)) this.#gathered(here)
  }

  /** A rank that computes answers only after its step. Those that have answered do that step meanwhile, and not afterwards. */
  #catchUp(): void {
    const step = this.#furthest
    for (const [rank, own] of this.#ranks.entries()) {
      if (!isInside(own) || (own.next ?? step) >= step) continue
      own.next = step
      this.#options.post(rank, { kind: 'until', step })
    }
  }

  /** Some ranks have left the loop by `break` or by an error, or have ended. The others must leave it after the same step. */
  #part(): void {
    const ranks = this.#ranks
    const lengths = ranks.map(lengthOf)
    // An error may end a rank that has left the loop a moment ago. Then that is the failure.
    const certain = ranks.map((rank, i) => (rank.isBehind || rank.hasEnded ? lengths[i] : undefined) ?? Infinity)
    const shortest = Math.min(...certain)
    const apart = lengths.findIndex((length) => length !== undefined && length > shortest)
    if (apart !== -1) {
      const early = certain.indexOf(shortest)
      const [one, other] = [early, apart].map((rank) => `rank ${rank} ${describe(ranks[rank])}`)
      this.#mistake(`${one}, and ${other}`, early)
    } else if (new Set(lengths).size === 1) {
      // Those that are still there have done all steps.
      this.#goOn()
      this.#phase = 'over'
    } else if (this.#phase === 'running') this.look()
  }

  /** All ranks stand before the same step. */
  #gathered(step: number): void {
    this.#meeting = step
    this.#savedAt = performance.now()
    if (step === this.#savedStep) return this.#settle()
    this.#version++
    this.#phase = 'saving'
    for (const rank of this.#ranks) rank.saved = undefined
    this.#post({ kind: 'save', version: this.#version })
    // The first state is on disk before the first step.
    const isFirst = step === this.#ranks[0]?.begun?.step
    if (!isFirst && !this.#isLast && this.#code === undefined && !this.#moves) this.#goOn()
  }

  /** The ranks have done all steps. */
  get #isLast(): boolean {
    return this.#meeting >= (this.#ranks[0]?.begun?.count ?? Infinity)
  }

  /** Every rank has written its part, or could not. */
  #saved(): void {
    const { runs, say } = this.#options
    const all = this.#ranks.map(({ saved }) => saved as Saved)
    const broken = all.findIndex(({ problem }) => problem !== undefined)
    if (broken === -1) {
      this.#warnOf(all)
      this.#hasState(this.#meeting)
      runs.latest = this.#version
      this.#post({ kind: 'complete' })
    } else {
      const { problem = '' } = all[broken] as Saved
      const what = `the state before step ${this.#meeting} could not be saved: rank ${broken}: ${problem}`
      say(`warning: ${what}; older versions stay${adviceFor(problem, this.#directory)}`)
    }
    if (this.#ranks[0]?.here === this.#meeting) this.#settle()
    else this.#run()
  }

  /** The state is on disk, as far as that is possible, and the ranks wait. */
  #settle(): void {
    const { say, moved } = this.#options
    const step = this.#savedStep
    if (this.#code !== undefined) {
      if (step >= 0) say(`the state is saved in ${this.#directory}; the same command goes on from step ${step}`)
      return this.#end(this.#code)
    }
    // If the state could not be saved, the move waits for the next save.
    if (this.#moves && step === this.#meeting && !this.#isLast) {
      moved?.()
      return this.#end(0)
    }
    this.#goOn()
    if (this.#isLast) this.#phase = 'over'
    else this.#run()
  }

  /** The ranks go on to this step; without one, as far as they like. */
  #goOn(step?: number): void {
    for (const rank of this.#ranks) {
      rank.next = undefined
      if (step === undefined || rank.here !== step) rank.here = undefined
    }
    this.#post({ kind: 'until', step })
  }

  /** Lets time pass until the next look. */
  #run(): void {
    const { every = 0 } = this.#ranks[0]?.begun ?? {}
    this.#phase = 'running'
    const delay = Math.max(0, this.#savedAt + every * 1000 - performance.now())
    this.#timer = setTimeout(() => this.look(), delay).unref()
    if (this.#isWanted || this.#code !== undefined) this.look()
  }

  #hasState(step: number): void {
    const { runs } = this.#options
    this.#savedStep = step
    runs.step = Math.max(runs.step, step)
  }

  #end(code: number): void {
    this.#phase = 'over'
    clearTimeout(this.#timer)
    this.#post({ kind: 'end', code })
  }

  /** A rank cannot tell `break` from an error, so its state may be that of half a step. */
  #endUnsaved(): void {
    this.#sayOnce(
      'unsaved',
      'the loop was left by break or by an error before the state was saved, so the same command goes on from an earlier save',
    )
    this.#end(this.#code as number)
  }

  #mistake(reason: string, early?: number): void {
    this.#options.fail(reason, early)
    this.#phase = 'over'
  }

  /** A rank is about to throw an error that would come back after a restart, except with another number of ranks. */
  #giveUp(ranks: number | undefined): void {
    const { runs, post, moved } = this.#options
    if (this.#phase === 'over') return
    if (ranks !== undefined && runs.resize(ranks)) {
      this.#phase = 'over'
      moved?.()
      for (const rank of this.#ranks.keys()) post(rank, { kind: 'end', code: 0 })
    } else runs.isHopeless = true
  }

  /** Warns once of each thing that a restart would lose. */
  #warnOf(all: readonly Saved[]): void {
    const [before, step] = [this.#savedStep, this.#meeting]
    const waiting = all.flatMap(({ unreceived = [] }, rank) => unreceived.map((message) => `rank ${rank}: ${message}`))
    const differs = all.findIndex(({ common }) => common !== all[0]?.common)
    const warnings = {
      messages:
        waiting.length > 0 &&
        `messages wait before step ${step}, and a restart loses them: ${waiting.slice(0, 4).join(', ')}; receive in each step all that is sent in it`,
      copy:
        before >= 0 &&
        !all.some(({ isChanged }) => isChanged) &&
        `the state of no rank has changed from step ${before} to ${step - 1}: let the steps change \`state\` itself, not a copy of it`,
      common:
        differs > 0 &&
        `what is not in \`rows\` differs on ranks 0 and ${differs}: with another number of ranks, all get that of rank 0`,
    }
    for (const [name, text] of Object.entries(warnings)) if (text !== false) this.#sayOnce(name, `warning: ${text}`)
  }

  /** Warns only of the longest wait so far, because each save of a large state may be slow. */
  #warnOfWait(rank: number, seconds: number): void {
    const effect =
      this.#phase === 'saving'
        ? `the state before step ${this.#meeting} is not saved yet`
        : 'the job cannot begin its steps'
    this.#sayOnce(
      `${seconds} s`,
      `warning: rank ${rank} has waited ${seconds} s for the file system of ${this.#directory}, so ${effect}; if that lasts, choose another \`directory\``,
    )
  }

  #sayOnce(subject: string, text: string): void {
    if (!this.#said.has(subject)) this.#options.say(text)
    this.#said.add(subject)
  }

  /** To all ranks that are in the loop. */
  #post(order: SavingOrder): void {
    for (const [rank, steps] of this.#ranks.entries()) if (isInside(steps)) this.#options.post(rank, order)
  }
}

/** The next step after a save has failed. Other problems, such as a state that is too large, name their own. */
function adviceFor(problem: string, directory: string): string {
  if (problem.includes('allocation failed')) return '; next: give that rank memory for its state twice (ulimit -v)'
  if (/^(ENOSPC|EDQUOT):/.test(problem)) return `; next: make room for three versions of the state in ${directory}`
  return /^E[A-Z]+:/.test(problem) ? `; next: let that rank write to ${directory}` : ''
}

function isAway({ left, hasEnded }: RankSteps): boolean {
  return left !== undefined || hasEnded === true
}

function isInside(rank: RankSteps): boolean {
  return rank.begun !== undefined && !isAway(rank)
}

/** The number of steps after which a rank leaves the loop. Infinity: it goes on. -1: it has ended. undefined: that is not known yet. */
function lengthOf({ begun, here, left, hasEnded }: RankSteps): number | undefined {
  if (left !== undefined || hasEnded) return left ?? -1
  return here !== undefined && here < (begun?.count ?? Infinity) ? Infinity : here
}

function describe({ begun, here, left }: RankSteps = {}): string {
  if (left !== undefined) return `has left the loop after ${counted(left, 'step')}`
  if (here !== undefined) return `is still in it after ${counted(here, 'step')}`
  return `has ended ${begun === undefined ? 'without a loop' : 'within the loop'}`
}
