/**
 * Why a job ends early, and how.
 *
 * The first failure counts: it is reported once, with what each rank was doing, and the remaining ranks are ended by signals.
 * Later failures are its consequences, except that of a rank which has caused the first one by leaving: see `suspectsOf`.
 */
import type { Logger } from '../logger.ts'
import { TIME_TO_FAIL } from '../protocol/control.ts'
import type { EndingSignal } from '../protocol/saving.ts'
import { within } from '../wait-limits.ts'
import { originOf, suspectsOf, type FailureCause, type RankRecord } from './ending.ts'
import { Observer, type ObserverOptions } from './observer.ts'
import type { Output } from './output.ts'
import { failureBlock, otherErrors, wordsOfUncaught, type FailureFacts, type Speaker } from './report.ts'

interface JobFailureOptions extends Pick<ObserverOptions, 'records' | 'post' | 'silence'> {
  readonly output: Output
  readonly log: Logger
  readonly speaker: Speaker
  readonly isEmbedded: boolean
  /** Seconds from one signal to the next, if the user has set them. */
  readonly killGrace: number | undefined
  /** Ranks keep their state. SIGTERM does not end them before it is saved. */
  readonly areSaving: () => boolean
  readonly signal: (signal: NodeJS.Signals) => void
}

/** Seconds for ranks to end after a signal, and for those that save their state first. */
const GRACE = 5
const GRACE_TO_SAVE = 25

/** Failures after which it helps to see what the other ranks were doing. */
const TABLED: ReadonlySet<FailureCause['kind']> = new Set(['process', 'broken', 'unsent', 'silence'])

const UNSAVED =
  'the ranks are killed before they have saved their state, so the same command goes on from an earlier save'

/** No rank has failed: the job is ended from outside. */
export function leavesTimeToSave(failure: FailureCause | undefined): boolean {
  return failure?.kind === 'interrupted' || failure?.kind === 'timeout'
}

export class JobFailure {
  readonly observer: Observer
  readonly #options: JobFailureOptions
  readonly #escalation: SignalEscalation
  first: FailureCause | undefined
  #others = 0
  #activity: readonly string[] = []
  /** Resolves when `first` is certain, and the ranks have said what they were doing, if they are being asked. */
  observed: Promise<void> = Promise.resolve()
  #late: readonly number[] = []
  #isReported = false

  constructor(options: JobFailureOptions) {
    const { records, post, silence } = options
    this.#options = options
    this.#escalation = new SignalEscalation(
      (signal) => this.#signal(signal),
      () => this.killGrace * 1000,
    )
    this.observer = new Observer({
      records,
      post,
      silence,
      onDeadlock: (lines) => this.declare({ kind: 'deadlock', lines }),
      onLoss: (losses) => this.declare({ kind: 'silence', losses, seconds: silence }),
    })
  }

  get killGrace(): number {
    return this.#options.killGrace ?? (this.#options.areSaving() ? GRACE_TO_SAVE : GRACE)
  }

  /** Ends the job for this reason, by `signals` one after the other, unless it is already being ended for another. */
  declare(failure: FailureCause, signals: readonly NodeJS.Signals[] = this.#signalsAfter(failure)): void {
    if (this.first !== undefined && !(this.#isMoving && failure.kind === 'interrupted')) return
    this.first = failure
    this.observer.stop()
    const mustWait = suspectsOf(failure, this.#options.records).length > 0
    this.observed = mustWait ? this.#awaitSuspects(failure, signals) : this.#endRanks(failure, signals)
    if (!('rank' in failure)) void this.observed.then(() => this.report())
  }

  /** If one of the suspects fails by itself, that is the first failure. A signal would end it before it shows its error. */
  async #awaitSuspects(failure: FailureCause, signals: readonly NodeJS.Signals[]): Promise<void> {
    const { records } = this.#options
    this.#escalation.left = signals
    const cleared = new Set<RankRecord>()
    const open = (cause: FailureCause): RankRecord[] => suspectsOf(cause, records).filter((one) => !cleared.has(one))
    // A rank that waits for a message goes on with its program, and does not clean up.
    const wait = (one: RankRecord): Promise<unknown> =>
      Promise.race([one.gone, this.observer.untilBlocked(one.rank)]).then(() => cleared.add(one))
    // A suspect that ends may name further ones.
    const waitForAll = async (): Promise<void> => {
      while (open(failure).length > 0) await Promise.all(open(failure).map(wait))
    }
    await within(TIME_TO_FAIL, waitForAll())
    // The user has not waited, and has had the ranks signalled.
    if (this.#escalation.left !== signals) return
    const origin = originOf(failure, suspectsOf(failure, records))
    this.#late = open(origin).flatMap(({ rank, isRunning }) => (isRunning ? [rank] : []))
    this.first = origin
    await this.#endRanks(origin, signals)
  }

  /** Resolves when the ranks have said what they were doing, if they are asked. */
  async #endRanks(failure: FailureCause, signals: readonly NodeJS.Signals[]): Promise<void> {
    const { records, log } = this.#options
    const isNamed = (rank: number): boolean => 'rank' in failure && failure.rank === rank
    this.#others = records.filter(({ rank, isRunning }) => isRunning && !isNamed(rank)).length
    log.info({ failure: failure.kind, others: this.#others }, 'the job ends')
    if (failure.kind === 'deadlock') this.#breakDeadlock(failure.lines, signals)
    else if (failure.kind === 'timeout' || (TABLED.has(failure.kind) && this.observer.hasMuchToTell)) {
      // The ranks say what they are doing before they are ended.
      const table = this.observer.table({ isNetwork: failure.kind === 'broken' || failure.kind === 'silence' })
      this.#escalation.schedule(signals, table)
      this.#activity = await table
    } else this.#escalation.start(signals)
  }

  get #isMoving(): boolean {
    return this.first?.kind === 'moved'
  }

  #signalsAfter(failure: FailureCause): readonly NodeJS.Signals[] {
    if (failure.kind === 'moved') return []
    if (failure.kind === 'interrupted' && failure.signal === 'SIGINT') return ['SIGINT', 'SIGTERM', 'SIGKILL']
    return this.#options.areSaving() && !leavesTimeToSave(failure) ? ['SIGKILL'] : ['SIGTERM', 'SIGKILL']
  }

  #signal(signal: NodeJS.Signals): void {
    const { output, speaker, isEmbedded, areSaving } = this.#options
    if (signal === 'SIGKILL' && leavesTimeToSave(this.first) && areSaving()) {
      const own = isEmbedded ? 'killGrace' : '--kill-grace'
      const option = speaker === 'zmpi' ? 'ZMPI_KILL_GRACE' : own
      output.notice(`${speaker}: warning: ${UNSAVED}; next: make the steps shorter, or allow more time (${option})\n`)
    }
    this.#options.signal(signal)
  }

  #breakDeadlock(lines: readonly string[], signals: readonly NodeJS.Signals[]): void {
    const { records, post } = this.#options
    for (const { rank, isRunning, hasSpoken } of records)
      if (isRunning && hasSpoken) post(rank, { type: 'deadlock', text: lines.join('; ') })
    this.#escalation.schedule(signals)
  }

  interrupt(signal: EndingSignal): boolean {
    const { left } = this.#escalation
    if (left === undefined || this.#isMoving) {
      const advice = signal === 'SIGINT' ? ' (once more: kill them now)' : ''
      const { output, speaker } = this.#options
      output.notice(`${speaker}: ${signal}: the ranks have ${this.killGrace} s to end${advice}\n`)
      this.declare({ kind: 'interrupted', signal })
    } else if (signal !== 'SIGINT') {
      if (left.includes('SIGTERM')) this.#escalation.start(['SIGTERM', 'SIGKILL'])
    } else if (left.length > 0) this.#escalation.start(['SIGKILL'])
    else return false
    return true
  }

  /** The failure, unless the user knows of it, or the reader of the output has had enough. */
  get #toReport(): FailureCause | undefined {
    const failure = this.first
    const isBroken = failure?.kind === 'output' && failure.error.code === 'EPIPE'
    return failure?.kind === 'interrupted' || failure?.kind === 'moved' || isBroken ? undefined : failure
  }

  #lastWordsOf(rank: RankRecord | undefined): FailureFacts['lastWords'] {
    return rank?.uncaught === undefined ? this.#options.output.lastWords(rank?.rank) : wordsOfUncaught(rank.uncaught)
  }

  /** Prints the report, once. */
  report(): void {
    const failure = this.#toReport
    if (failure === undefined || this.#isReported) return
    this.#isReported = true
    const { records, output, speaker, isEmbedded } = this.#options
    const rank = 'rank' in failure ? records[failure.rank] : undefined
    const lastWords = this.#lastWordsOf(rank)
    const facts = {
      failure,
      rank,
      lastWords,
      speaker,
      isEmbedded,
      others: this.#others,
      activity: this.#activity,
      late: this.#late,
    }
    output.notice(failureBlock(facts))
  }

  /** Prints the errors that the report leaves out, but does not explain. Call it when all ranks have ended. */
  reportOthers(): void {
    const failure = this.#toReport
    if (failure === undefined) return
    const { records, output, speaker } = this.#options
    const first = 'rank' in failure ? records[failure.rank] : undefined
    const others = records
      .filter((one) => one !== first)
      .map(({ rank }) => ({ rank, lastWords: output.lastWords(rank) }))
    for (const text of otherErrors(this.#lastWordsOf(first), others)) output.notice(`${speaker}: warning: ${text}`)
  }

  stop(): void {
    this.#escalation.stop()
  }
}

/** Sends signals one after the other, with time to obey in between. */
export class SignalEscalation {
  readonly #send: (signal: NodeJS.Signals) => void
  readonly #grace: () => number
  /** Signals that are still to be sent. Undefined before the first. */
  left: readonly NodeJS.Signals[] | undefined
  #step: NodeJS.Timeout | undefined

  /** @param grace milliseconds from one signal to the next */
  constructor(send: (signal: NodeJS.Signals) => void, grace: () => number) {
    this.#send = send
    this.#grace = grace
  }

  /** Sends the first signal now and the others after the grace. Replaces signals that were still to be sent. */
  start([signal, ...rest]: readonly NodeJS.Signals[]): void {
    this.stop()
    this.left = rest
    if (signal !== undefined) this.#send(signal)
    if (rest.length > 0) this.schedule(rest)
  }

  /** Starts after the grace, or when `wait` resolves, unless other signals have been sent by then. */
  schedule(signals: readonly NodeJS.Signals[], wait?: Promise<unknown>): void {
    this.left = signals
    if (wait === undefined) this.#step = setTimeout(() => this.start(signals), this.#grace())
    else
      void wait.then(() => {
        if (this.left === signals) this.start(signals)
      })
  }

  stop(): void {
    clearTimeout(this.#step)
  }
}
