/**
 * A job from start to end: starts the ranks through an agent, answers their questions about each other, and ends all of
 * them at the first failure. The job itself uses no processes and no sockets.
 */
import type { Readable, Writable } from 'node:stream'
import { differenceOfAlgorithms } from '../collectives/select.ts'
import type { AgentMessage, RankMessage, StateRequest } from '../protocol/control.ts'
import type { EndingSignal } from '../protocol/saving.ts'
import type { Batch } from '../insight/record.ts'
import type { Logger } from '../logger.ts'
import { Keeper } from '../tasks/keeper.ts'
import { setWaitLimit, within } from '../wait-limits.ts'
import { mayBeCrash } from './advice.ts'
import type { Agent, AgentEvents, HostFailure, ProcessEnd, RankStart, RankStreams } from './agent.ts'
import { RankRecord, exitStatus, settle, unsentOf, type FailureCause, type RankResult } from './ending.ts'
import { JobRuns, Looks } from './looks.ts'
import type { LaunchOptions } from './options.ts'
import type { BrokenOutput, Output } from './output.ts'
import { describeDeath, describeEnd, describeFailure, nameRank } from './report.ts'
import { leftoversWarning, unawaitedWarnings, type Speaker } from './report.ts'
import { Roster } from './roster.ts'
import { StdinForwarder } from './stdin.ts'
import { JobFailure, SignalEscalation, leavesTimeToSave } from './verdict.ts'

export interface JobRequest {
  readonly options: Pick<LaunchOptions, 'timeout' | 'killGrace' | 'strict' | 'lease'>
  readonly ranks: readonly RankStart[]
  /** The job starts only this one of its ranks, which takes the place of a process that has ended. */
  readonly replaced?: number | undefined
  readonly output: Output
  readonly input: Readable | undefined
  readonly log: Logger
  /** Milliseconds for which a rank may be stopped before it is reported. @default 10000 */
  readonly stoppedAfter?: number | undefined
  readonly onRecorded?: ((rank: number, batch: Batch) => void) | undefined
  /** Tasks of a pool wait for ranks. Returns advice for the user, if there is any. */
  readonly onBacklog?: (() => string | undefined) | undefined
  /** The ranks begin to save their state. Returns a warning for the user, if there is one. */
  readonly onSaving?: (() => string | undefined) | undefined
  /** Answers requests of ranks. Those for counters, locks and queues go to the Keeper. */
  readonly onRequest?: RequestHandler
  /** A rank that may fail has done so. */
  readonly onLost?: (rank: number, how: string) => void
  /** Whether the job goes on without a rank that fails. It overrules `allowFailure`, `pool` and `resume`. */
  readonly mayRanksFail?: boolean
  readonly runs?: JobRuns
  /** Begins the launcher's own lines. @default 'zmpirun' */
  readonly speaker?: Speaker
  /** The launcher is part of a user's program. */
  readonly isEmbedded?: boolean | undefined
}

/** Returns false for a request that it does not know. */
type RequestHandler = (rank: number, content: unknown, reply: Answer) => boolean
/** @param isUrgent it leaves at once, not with the other messages of this turn of the event loop */
type Answer = (answer: unknown, isUrgent?: boolean) => void

export interface JobResult {
  readonly exitCode: number
  readonly failure: FailureCause | undefined
  /** The last lines of the rank that has failed. */
  readonly lastLines: readonly string[]
  readonly ranks: readonly RankResult[]
}

/** A connection counts as lost after this many leases without a packet. By then, TCP has retransmitted after any short outage. */
const SILENT_LEASES = 12

/** Milliseconds in which ranks that serve others end by themselves. */
const SERVERS_GRACE = 1000

/** Milliseconds in which the launcher learns that a broken connection was the end of a rank. */
const TIME_TO_LEARN = 1000

/** Milliseconds in which the kernel ends a killed process. One that is traced, or waits in the kernel, may never end. */
const TIME_TO_DIE = 5000

/** Milliseconds in which a rank ends that has begun to exit. Meanwhile Node may write coverage or profiles. */
const TIME_TO_EXIT = 5000

/** Milliseconds for which the job waits for the last lines of a rank that has crashed. A slow reader of the output may hold them up. */
const TIME_TO_READ = 2000

export class Job {
  readonly #request: JobRequest
  readonly #speaker: Speaker
  readonly #runs: JobRuns
  readonly #agent: Agent
  readonly #records: readonly RankRecord[]
  /** Those of one turn of the event loop, which are sent together. */
  readonly #messages = new Map<number, AgentMessage[]>()
  readonly #roster = new Roster((rank, message) => this.#post(rank, message))
  readonly #failure: JobFailure
  readonly #allGone: Promise<void>
  readonly #gone = new Set<number>()
  #finish: () => void = () => {}
  readonly #stdins: Writable[] = []
  #input: StdinForwarder | undefined
  /** Ends the ranks that may fail when no other is left. */
  readonly #ending = new SignalEscalation(
    (signal) => this.#signal(signal),
    () => SERVERS_GRACE,
  )
  #looks: Looks | undefined
  readonly #keeper = new Keeper((text) => this.#say(`warning: ${text}`))
  /** Why hosts were lost that the job can do without, by their names. */
  readonly #lostHosts = new Map<string, string>()
  /** The rank that has joined first, and its value of `ZMPI_ALGORITHM`. */
  #firstAlgorithms: readonly [number, string | undefined] | undefined
  #hasWarnedOfAlgorithms = false
  #lastWait: NodeJS.Timeout | undefined
  /** The time limit, and for each broken connection what decides on its meaning. */
  readonly #timers: NodeJS.Timeout[] = []

  constructor(request: JobRequest, createAgent: (events: AgentEvents) => Agent) {
    const { options, output, log, speaker = 'zmpirun', isEmbedded = false, runs = new JobRuns() } = request
    this.#request = request
    this.#speaker = speaker
    this.#runs = runs
    this.#records = request.ranks.map((start) => new RankRecord(start))
    this.#failure = new JobFailure({
      records: this.#records,
      output,
      log,
      speaker,
      isEmbedded,
      killGrace: options.killGrace,
      silence: options.lease * SILENT_LEASES,
      areSaving: () => this.#looks?.isRunning === true,
      signal: (signal) => this.#signal(signal),
      post: (rank, message) => this.#post(rank, message),
    })
    this.#allGone = new Promise((resolve) => (this.#finish = resolve))
    this.#agent = createAgent({
      onStart: (rank, pid, streams) => this.#onStart(rank, pid, streams),
      onUnstartable: (rank, error) => {
        this.#failure.declare({ kind: 'unstartable', rank, error })
        void this.#onGone(rank)
      },
      onMessage: (rank, message) => this.#onMessage(rank, message),
      onStopped: (rank, isStopped) => this.#onStopped(rank, isStopped),
      onEnd: (rank, end) => this.#onEnd(rank, end),
      onGone: (rank) => void this.#onGone(rank),
      onHostsFailed: (failures) => this.#onHostsFailed(failures),
      onSignal: (signal) => {
        if (signal === 'SIGQUIT') this.report()
        else if (signal === 'SIGINT' || signal === 'SIGTERM' || signal === 'SIGHUP') this.interrupt(signal)
        else this.forward(signal)
      },
    })
  }

  async run(): Promise<JobResult> {
    const { ranks, replaced, output, options } = this.#request
    const omitted = this.#records.filter(({ rank }) => rank !== (replaced ?? rank))
    for (const record of omitted) record.omit()
    for (const { rank } of omitted) this.#gone.add(rank)
    this.#agent.start(replaced === undefined ? ranks : ranks.slice(replaced, replaced + 1))
    const { timeout: seconds, strict } = options
    if (seconds !== undefined) {
      const end = (): void => this.#failure.declare({ kind: 'timeout', seconds })
      this.#timers.push(setTimeout(end, Math.max(0, this.#runs.begun + seconds * 1000 - performance.now())))
    }
    await this.#allGone
    await this.#failure.observed
    for (const timer of [...this.#timers, this.#lastWait]) clearTimeout(timer)
    this.#failure.stop()
    this.#ending.stop()
    this.#input?.stop()
    const { failure, leftovers } = settle(this.#records, strict)
    if (failure !== undefined) this.#failure.declare(failure, [])
    if (!this.#runs.goOn(this.#failure.first)) await this.#releaseState()
    await this.#agent.close()
    this.#failure.report()
    this.#failure.reportOthers()
    // After a failure, unreceived messages are most likely its consequence.
    if (this.#failure.first === undefined)
      for (const text of [...unawaitedWarnings(this.#records), leftoversWarning(leftovers, this.#speaker)])
        if (text !== undefined) this.#say(`warning: ${text}`)
    await output.drained()
    const { first } = this.#failure
    const lastLines = first?.kind === 'process' ? output.lastWords(first.rank).lines : []
    return { exitCode: this.status, failure: first, lastLines, ranks: this.#records.map((each) => each.result()) }
  }

  /** The exit status, as far as it is decided. */
  get status(): number {
    return exitStatus(this.#failure.first)
  }

  /** Why the job ends early, if that is decided. */
  get failure(): FailureCause | undefined {
    return this.#failure.first
  }

  /** Resolves when the failure is reported, or at once if there is none. It does not wait for the output of ranks. */
  async untilReported(): Promise<void> {
    await this.#failure.observed
    this.#failure.report()
    await this.#request.output.drained()
  }

  report(): void {
    void this.#failure.observer
      // Ranks that keep state handle SIGINT themselves, so Node prints no stack for it.
      .table({ advises: this.#looks === undefined })
      .then((lines) => this.#say(['the ranks:', ...lines.map((line) => `  ${line}`)].join('\n')))
  }

  /** See `Observer.standstill`. */
  standstill(seconds: number): Promise<readonly string[] | undefined> {
    return this.#failure.observer.standstill(seconds)
  }

  /** Ends the job after a signal to the launcher. Returns false if SIGKILL has been sent already: then the launcher may leave. */
  interrupt(signal: EndingSignal): boolean {
    this.#runs.stop()
    return this.#failure.interrupt(signal)
  }

  /** Ends the job as this signal would, without a message. */
  end(signal: EndingSignal = 'SIGTERM'): void {
    this.#runs.stop()
    this.#failure.declare({ kind: 'interrupted', signal })
  }

  /**
   * Ends a rank. If that has not started, ends the job, which may be waiting for a host.
   * @param mostGrace seconds from SIGTERM to SIGKILL, if the job has more
   */
  kill(rank: number, mostGrace = Infinity): void {
    if (this.#record(rank).pid === undefined) return this.end()
    // Its end is no failure, even if it has not come far enough to allow that itself.
    this.#record(rank).isExpendable = true
    if (this.#record(rank).isRunning) this.#agent.tell(rank, [{ type: 'signal', signal: 'SIGTERM' }])
    setTimeout(() => this.#killNow(this.#record(rank)), Math.min(this.#failure.killGrace, mostGrace) * 1000).unref()
  }

  forward(signal: NodeJS.Signals): void {
    this.#agent.signal(signal)
    if (signal === 'SIGCONT') this.#input?.recheck()
  }

  outputBroken({ where, error }: BrokenOutput): void {
    this.#failure.declare({ kind: 'output', where, error })
  }

  #say(text: string): void {
    this.#request.output.notice(`${this.#speaker}: ${text}`)
  }

  #signal(signal: NodeJS.Signals): void {
    this.#request.log.debug({ signal }, 'signal to all ranks')
    this.#agent.signal(signal)
    if (signal === 'SIGKILL') this.#lastWait ??= setWaitLimit(() => this.#abandon(), TIME_TO_DIE)
  }

  /** Names the ranks that SIGKILL has not ended, and lets the job end without them. */
  #abandon(): void {
    for (const record of this.#records.filter(({ isRunning }) => isRunning))
      this.#say(`${this.#whyStillThere(record)}; the job ends without it`)
    this.#finish()
  }

  #whyStillThere(record: RankRecord): string {
    const network = record.isLocal ? '' : ', or large values may hold up the connection to its host'
    const obstacle = this.#agent.obstacle?.(record.rank) ?? `it may be traced, or wait in the kernel${network}`
    return `${nameRank(record)} is still there ${TIME_TO_DIE / 1000} s after SIGKILL: ${obstacle}`
  }

  /** Kills one rank. If SIGKILL does not end it, it still runs no more code. So it counts as ended, and a pool can replace it. */
  #killNow(record: RankRecord): void {
    const { rank } = record
    if (!record.isRunning) return
    this.#agent.tell(rank, [{ type: 'signal', signal: 'SIGKILL' }])
    const giveUp = (): void => {
      if (!record.isRunning || this.#lastWait !== undefined) return
      // The signal may not have reached another host yet.
      this.#say(`${this.#whyStillThere(record)}; ${record.isLocal ? 'it counts as ended' : 'the job waits for it'}`)
      if (!record.isLocal) return
      record.output = Promise.resolve()
      this.#onEnd(rank, { code: undefined, signal: 'SIGKILL' })
      void this.#onGone(rank)
    }
    this.#timers.push(setWaitLimit(giveUp, TIME_TO_DIE).unref())
  }

  #post(rank: number, message: AgentMessage): void {
    if (this.#messages.size === 0) setImmediate(() => this.#flush())
    const waiting = this.#messages.get(rank)
    if (waiting === undefined) this.#messages.set(rank, [message])
    else waiting.push(message)
  }

  #flush(): void {
    const all = [...this.#messages]
    this.#messages.clear()
    for (const [rank, messages] of all) this.#agent.tell(rank, messages)
  }

  #onStart(rank: number, pid: number, { stdin, stdout, stderr }: RankStreams): void {
    const { output, log, input, ranks } = this.#request
    const record = this.#record(rank)
    record.pid = pid
    record.since = performance.now()
    const attach = (name: 'stdout' | 'stderr', stream: Readable): Promise<void> =>
      output.attach(rank, name, stream, () => this.#onExiting(record, true))
    record.output = Promise.all([attach('stdout', stdout), attach('stderr', stderr)])
    if (stdin !== undefined) this.#stdins.push(stdin)
    if (input !== undefined && stdin !== undefined && this.#stdins.length === ranks.filter((it) => it.hasInput).length)
      this.#input = new StdinForwarder(input, this.#stdins)
    log.info({ rank, pid, command: record.start.command, directory: record.start.workingDirectory }, 'rank started')
  }

  #onMessage(rank: number, message: RankMessage): void {
    const record = this.#record(rank)
    this.#request.log.debug({ rank, message: message.type }, 'rank says')
    record.hasSpoken = true
    this.#roster.greet(rank)
    switch (message.type) {
      case 'join':
        return this.#compareAlgorithms(rank, message.algorithms)
      case 'rank':
      case 'resent':
      case 'exit':
      case 'listens':
        return
      case 'uncaught':
        record.uncaught = message.text
        return
      case 'open':
        return this.#roster.open(rank, message.address, message.host)
      case 'where':
        return this.#roster.where(rank, message.ranks)
      case 'ended':
        record.farewell = message
        // Its process may go on, but it communicates no more.
        this.#roster.depart(rank, { how: 'ended', detail: 'normally', sent: new Map(message.sent) })
        return this.#leave(rank)
      case 'exiting':
        record.farewell = message
        // A script that has started this process may go on after it.
        return message.pid === record.pid ? this.#onExiting(record, false) : undefined
      case 'abort':
        return this.#failure.declare({ kind: 'abort', rank, code: message.code, reason: message.reason })
      case 'request': {
        const { number, content } = message
        const reply: Answer = (answer, isUrgent) => {
          this.#post(rank, { type: 'answer', number, content: answer })
          if (isUrgent === true) this.#flush()
        }
        if (this.#request.onRequest?.(rank, content, reply) !== true)
          this.#keeper.handle(rank, content as StateRequest, reply)
        return
      }
      case 'expendable':
        record.isExpendable = this.#request.mayRanksFail ?? message.isExpendable
        record.servesPool = message.servesPool === true
        return
      case 'backlog': {
        const advice = this.#request.onBacklog?.()
        return advice === undefined ? undefined : this.#say(`note: ${advice}`)
      }
      case 'cut':
        return this.#onCut(rank, message)
      case 'disagreement':
        return this.#failure.declare({ kind: 'disagreement', rank, reason: message.reason })
      case 'broken':
        return this.#failure.declare({ kind: 'broken', rank, reason: message.reason })
      case 'recorded':
        return this.#request.onRecorded?.(rank, message.batch)
      case 'saving':
        if (message.report.kind === 'leaving') this.#runs.leave(record.host)
        this.#looks ??= this.#createLooks()
        return this.#looks.hear(rank, message.report)
      case 'blocked':
      case 'running':
      case 'state':
        return this.#failure.observer.heard(rank, message)
    }
  }

  /** A wrapper or the program itself may have set `ZMPI_ALGORITHM`. Other ranks may have begun a collective by now, so this only warns. */
  #compareAlgorithms(rank: number, text: string | undefined): void {
    this.#firstAlgorithms ??= [rank, text]
    const difference = differenceOfAlgorithms([this.#firstAlgorithms, [rank, text]])
    if (difference === undefined || this.#hasWarnedOfAlgorithms) return
    this.#hasWarnedOfAlgorithms = true
    const next = 'next: set it for zmpirun, not in a wrapper or in the program'
    this.#say(`warning: ${difference}. Collectives may hang or give wrong results; ${next}`)
  }

  /** If one of both ranks has ended, that means nothing. Between hosts the decision waits a lease longer, because TCP may be late. */
  #onCut(rank: number, { peer, reason }: RankMessage & { readonly type: 'cut' }): void {
    const ends = [this.#record(rank), this.#record(peer)]
    const hosts = new Set(this.#records.map(({ host }) => host))
    const patience = TIME_TO_LEARN + (hosts.size > 1 ? this.#request.options.lease * 1000 : 0)
    const decide = (): void => {
      if (ends.some(({ isRunning, farewell }) => !isRunning || farewell !== undefined)) return
      const { host } = this.#record(peer)
      const where = host === this.#record(rank).host ? '' : ` on ${host}`
      this.#failure.declare({ kind: 'broken', rank, reason: `connection to rank ${peer}${where}: ${reason}` })
      // If the rank heard this earlier, the report would show its reaction instead of what it was doing.
      const gone = { type: 'gone', rank: peer, how: 'failed', detail: reason, sent: undefined } as const
      void this.#failure.observed.then(() => this.#post(rank, gone))
    }
    this.#timers.push(setWaitLimit(decide, patience))
  }

  /** A started pool goes on without a lost host. Any other job ends. */
  #onHostsFailed(failures: readonly HostFailure[]): void {
    const canMiss = ({ host, isLost }: HostFailure): boolean =>
      isLost && this.#records.every((record) => record.host !== host || record.hasLeft || record.isExpendable)
    if (this.#request.onLost === undefined || !failures.every(canMiss))
      this.#failure.declare({ kind: 'hosts', failures })
    else for (const { host, reason } of failures) this.#lostHosts.set(host, reason)
  }

  #onStopped(rank: number, isStopped: boolean): void {
    const record = this.#record(rank)
    clearTimeout(record.stopped)
    record.stopped = undefined
    if (!isStopped) return
    const { stoppedAfter = 10_000 } = this.#request
    record.stopped = setWaitLimit(() => {
      const command = killCommand(record, 'CONT')
      const time = `${stoppedAfter / 1000} s`
      this.#say(
        `${nameRank(record)} has been stopped (SIGSTOP) for ${time}; the job waits for it; to let it go on: ${command}`,
      )
    }, stoppedAfter)
  }

  /** @param hasThrown an uncaught error ends the rank, and its listeners of `exit` have run */
  #onExiting(record: RankRecord, hasThrown: boolean): void {
    // The output of a rank and its messages arrive in any order.
    if (!record.isRunning || (record.exiting !== undefined && !hasThrown)) return
    clearTimeout(record.exiting)
    record.exiting = setWaitLimit(() => this.#onSlowExit(record, hasThrown), TIME_TO_EXIT).unref()
  }

  /**
   * Before Node exits, it waits for all work of its thread pool, even for a read that never ends. A listener of `exit` may be saving
   * results, so the rank is killed only if those have run, or if the calls of a started pool wait for it.
   */
  #onSlowExit(record: RankRecord, hasThrown: boolean): void {
    const { start, farewell } = record
    // Node also waits for a debugger, in which the user looks at the error.
    const isDebugged = [start.environment['NODE_OPTIONS'], ...start.command].join(' ').includes('--inspect')
    if (!record.isRunning || this.#failure.first !== undefined || isDebugged) return
    const late = `${nameRank(record)} has not ended ${TIME_TO_EXIT / 1000} s after`
    const work = 'work of its thread pool, such as a read of a file'
    const problem = hasThrown
      ? `${late} an uncaught error: Node waits for ${work}`
      : `${late} it began to exit: Node waits for a listener of exit, or for ${work}`
    const isOfPool = record.isExpendable && this.#request.onLost !== undefined
    if (!hasThrown && !isOfPool)
      return this.#say(`${problem}; the job waits, too; to end the rank: ${killCommand(record, 'KILL')}`)
    this.#say(`${problem}; the rank is killed`)
    record.intendedCode = farewell?.type === 'exiting' ? farewell.code : 1
    this.#killNow(record)
  }

  #onEnd(rank: number, actual: ProcessEnd): void {
    const record = this.#record(rank)
    // It has counted as ended since SIGKILL.
    if (record.end !== undefined) return
    const { farewell, intendedCode } = record
    const end = intendedCode === undefined ? actual : { code: intendedCode, signal: undefined }
    clearTimeout(record.exiting)
    record.end = end
    record.since = performance.now()
    this.#onStopped(rank, false)
    this.#request.log.info({ ...record.result() }, 'rank ended')
    const unsent = unsentOf(farewell, this.#records)
    // A resumed loop needs all ranks, also those that serve a pool in one of its steps.
    if (record.isExpendable && (this.#request.mayRanksFail ?? this.#looks?.needs(rank) !== true)) {
      if (!mayBeCrash(end)) return this.#onLost(record, end)
      // Its last lines may name the cause. The job must not end before it has reported the loss.
      const lost = within(TIME_TO_READ, record.output).then(() => this.#onLost(record, end))
      record.output = Promise.all([record.output, lost])
      return
    }
    this.#endExpendable()
    if (end.code !== 0) this.#failure.declare({ kind: 'process', rank, end })
    else if (unsent > 0) this.#failure.declare({ kind: 'unsent', rank, messages: unsent })
    const departure = {
      how: end.code !== 0 || unsent > 0 ? 'failed' : 'exited',
      detail: describeEnd(end.code, end.signal),
      sent: farewell && new Map(farewell.sent),
    } as const
    // If the ranks are being asked what they are doing, they learn of the failure afterwards.
    if (farewell?.type !== 'ended') void this.#failure.observed.then(() => this.#roster.depart(rank, departure))
    this.#leave(rank)
  }

  #createLooks(): Looks {
    const warning = this.#runs.isAgain ? undefined : this.#request.onSaving?.()
    if (warning !== undefined) this.#say(`warning: ${warning}`)
    return new Looks({
      size: this.#records.length,
      runs: this.#runs,
      post: (rank, order) => this.#post(rank, { type: 'saving', order }),
      say: (text) => this.#say(text),
      fail: (reason, early) => this.#failure.declare({ kind: 'saving', reason, early }),
      interrupt: (signal) => {
        // All ranks get the signal that has come to one of them.
        if (this.#failure.first === undefined) this.interrupt(signal)
        this.#looks?.stop(this.status)
      },
      moved: () => this.#failure.declare({ kind: 'moved' }),
    })
  }

  /** The job is over: other jobs may use the directory of its state. */
  async #releaseState(): Promise<void> {
    // If the output cannot be written, the job has not ended well.
    if (this.#looks !== undefined) await this.#request.output.drained()
    const order = this.#looks?.release(this.#failure.first === undefined)
    if (order === undefined) return
    for (const { rank } of this.#records) this.#agent.tell(rank, [{ type: 'saving', order }])
  }

  #leave(rank: number): void {
    this.#looks?.ended(rank)
    this.#keeper.left(rank)
    this.#failure.observer.left(rank)
  }

  /** The job goes on without this rank, unless it had ended well. */
  #onLost(record: RankRecord, end: ProcessEnd): void {
    const { onLost, output } = this.#request
    const { rank, host, farewell } = record
    const reason = this.#lostHosts.get(host)
    const detail =
      reason === undefined ? describeDeath(end, output.lastWords(rank).lines) : `was lost with host ${host} (${reason})`
    if (farewell?.type !== 'ended') {
      if (this.#failure.first === undefined && this.#ending.left === undefined && onLost === undefined)
        this.#say(`${nameRank(record)} ${detail}; the job goes on without it`)
      this.#roster.depart(rank, { how: 'lost', detail, sent: undefined })
    }
    const { first } = this.#failure
    // After a failure of the job, `end` would only name the launcher's own signal.
    if (first !== undefined && first.kind !== 'interrupted')
      onLost?.(rank, `ended with its job (${describeFailure(first)})`)
    else onLost?.(rank, record.isLocal || reason !== undefined ? detail : `${detail} on ${host}`)
    this.#leave(rank)
  }

  /** Ranks that may fail serve the others. When no other is left, they end by themselves, or are ended if they are busy. */
  #endExpendable(): void {
    const running = this.#records.filter(({ isRunning }) => isRunning)
    if (running.length === 0 || running.some(({ isExpendable }) => !isExpendable)) return
    this.#ending.schedule(['SIGTERM', 'SIGKILL'])
  }

  async #onGone(rank: number): Promise<void> {
    await this.#record(rank).output
    this.#record(rank).markGone()
    const { first: failure } = this.#failure
    // After a failure, the stack traces of other ranks stay held back, because most of them are consequences.
    if (failure === undefined || leavesTimeToSave(failure)) await this.#request.output.release(rank)
    else if ('rank' in failure && failure.rank === rank) {
      await this.#failure.observed
      this.#failure.report()
    }
    if (this.#gone.add(rank).size === this.#records.length) this.#finish()
  }

  #record(rank: number): RankRecord {
    const record = this.#records[rank]
    if (record === undefined) throw new Error(`bug: there is no rank ${rank}`)
    return record
  }
}

/** The command by which a user sends a signal to a rank. */
function killCommand({ isLocal, host, pid }: RankRecord, signal: string): string {
  return `${isLocal ? '' : `ssh ${host} `}kill -${signal} ${pid}`
}
