/**
 * Finds out what the ranks are doing, and whether all of them wait for each other.
 *
 * A rank reports that it is blocked when only a message can wake it. As soon as all ranks are blocked, they are asked twice for their
 * state. The deadlock is certain if both rounds show the same: every rank blocked, and every packet received that was sent. A packet that
 * one round has missed changes the other. (F. Mattern, Algorithms for distributed termination detection, 1987: the four counter method.)
 *
 * If packets are missing while all ranks are blocked, they are late or lost. `LossWatch` tells which.
 */
import type { AgentMessage, RankMessage, RankState } from '../protocol/control.ts'
import {
  activityTable,
  deadlockLines,
  standstillLines,
  stateText,
  waitLines,
  type RankActivity,
  type States,
} from './diagnosis.ts'
import type { Loss, RankRecord } from './ending.ts'
import { describeEnd, lossLines } from './report.ts'

export interface ObserverOptions {
  readonly records: readonly RankRecord[]
  readonly post: (rank: number, message: AgentMessage) => void
  readonly onDeadlock: (lines: readonly string[]) => void
  readonly onLoss: (losses: readonly Loss[]) => void
  /** Seconds without a packet after which a connection is lost. */
  readonly silence: number
}

/** A rank that does not answer within this many milliseconds is computing. */
const COMPUTING = 300
/** Seconds after which a rank that waits has probably been forgotten. */
const STILL = 1
/** Milliseconds after which blocked ranks are asked again if packets are missing. */
const NEXT_ROUND = 500

export class Observer {
  readonly #options: ObserverOptions
  readonly #surveys: Surveys
  readonly #losses = new LossWatch()
  /** Ranks that report that only a message can wake them. */
  readonly #blocked = new Set<number>()
  /** Each is called once, when a rank reports that it is blocked. */
  readonly #onBlocked: (() => void)[] = []
  #isAsking = false
  #isStopped = false
  #timer: NodeJS.Timeout | undefined

  constructor(options: ObserverOptions) {
    this.#options = options
    this.#surveys = new Surveys(options.post)
  }

  heard(rank: number, message: RankMessage & { readonly type: 'blocked' | 'running' | 'state' }): void {
    if (message.type === 'blocked') this.#blocked.add(rank)
    // A rank that is not blocked when it answers reports it anew when it is.
    else if (message.type === 'running' || !message.state.blocked) this.#blocked.delete(rank)
    if (message.type === 'state') this.#surveys.answered(rank, message.survey, message.state)
    if (message.type === 'blocked') for (const resolve of this.#onBlocked.splice(0)) resolve()
    this.#consider()
  }

  /** Resolves when the rank waits for a message, and nothing else can wake it. Call it only after `stop`. */
  async untilBlocked(rank: number): Promise<void> {
    for (;;) {
      while (!this.#blocked.delete(rank)) await new Promise<void>((resolve) => this.#onBlocked.push(resolve))
      // The rank may have gone on since its report.
      const state = (await this.#surveys.ask([rank], true, COMPUTING)).get(rank)
      if (state?.blocked === true && state.phase === 'waiting') return
    }
  }

  left(rank: number): void {
    this.#surveys.left(rank)
    this.#consider()
  }

  stop(): void {
    this.#isStopped = true
    clearTimeout(this.#timer)
  }

  get hasMuchToTell(): boolean {
    return this.#talkative().length > 1
  }

  /**
   * A row for each rank, and the packets that are late. If all ranks have waited for some time without such packets, it adds what does
   * not fit together. Takes up to `COMPUTING` ms.
   * @param advises adds how to find the line of a rank that computes
   * @param isNetwork the network has failed, so the waits tell nothing about mistakes of the program
   */
  async table({ advises = false, isNetwork = false } = {}): Promise<readonly string[]> {
    // On a busy machine, this process may be late. After `setImmediate`, messages that have arrived meanwhile are read.
    await new Promise((resolve) => setImmediate(resolve))
    const size = this.#live().length
    const states = await this.#surveys.ask(this.#talkative(), false, COMPUTING)
    const table = activityTable(this.#options.records.map((record) => activityOf(record, states.get(record.rank))))
    const late = isNetwork ? [] : lateLines(states)
    // A packet that is still on its way may end the waits, so they show no mistake then.
    if (late.length > 0) return [...table, ...late]
    if (states.size === size && haveWaited(states, STILL) && !isNetwork) return [...table, ...standstillLines(states)]
    return advises ? [...table, ...stackLines(this.#options.records.filter(({ rank }) => !states.has(rank)))] : table
  }

  /** If all ranks have waited in operations for so many seconds, and no packet is on its way: where they wait, and what does not fit together. */
  async standstill(seconds: number): Promise<readonly string[] | undefined> {
    const askIfStill = async (): Promise<States | undefined> => {
      const states = await this.#surveys.ask(this.#talkative(), false, COMPUTING)
      const isStill = !this.#isStopped && states.size === this.#live().length && haveWaited(states, seconds)
      return isStill && missingPackets(states).length === 0 ? states : undefined
    }
    // A rank may read the question together with what ends its wait. Only its second answer then shows that.
    const states = (await askIfStill()) && (await askIfStill())
    return states && [...waitLines(states), ...standstillLines(states)]
  }

  /** Ranks that may still send. */
  #live(): number[] {
    return this.#options.records.flatMap(({ rank, hasLeft }) => (hasLeft ? [] : [rank]))
  }

  #talkative(): number[] {
    return this.#live().filter((rank) => this.#options.records[rank]?.hasSpoken)
  }

  #consider(): void {
    const live = this.#live()
    const isSuspicious = live.length > 0 && live.every((rank) => this.#blocked.has(rank))
    if (!this.#isAsking && !this.#isStopped && isSuspicious) void this.#ask()
  }

  /** Asks the blocked ranks, and again as long as packets are missing. */
  async #ask(): Promise<void> {
    clearTimeout(this.#timer)
    this.#isAsking = true
    const ranks = this.#live()
    const first = await this.#surveys.ask(ranks, true)
    const missing = missingPackets(first)
    const areBlocked = first.size === ranks.length && areAllBlocked(first)
    const wasQuiescent = areBlocked && missing.length === 0
    if (wasQuiescent) for (const rank of ranks) this.#options.post(rank, { type: 'allBlocked' })
    const later = wasQuiescent ? await this.#surveys.ask(ranks, false) : undefined
    this.#isAsking = false
    if (this.#isStopped) return
    if (later !== undefined && isQuiescent(later) && isUnchanged(first, later) && later.size === this.#live().length) {
      this.stop()
      const ended = this.#options.records.flatMap(({ rank, hasLeft }) => (hasLeft ? [rank] : []))
      return this.#options.onDeadlock(deadlockLines(later, ended))
    }
    if (areBlocked) this.#look(missing)
    this.#timer = setTimeout(() => this.#consider(), NEXT_ROUND).unref()
  }

  #look(missing: readonly Missing[]): void {
    const { post, onLoss, silence } = this.#options
    const silent = this.#losses.observe(missing, performance.now())
    for (const { source, destination } of silent) post(source, { type: 'nudge', peers: [destination] })
    const losses = silent.filter((pair) => pair.silence >= silence * 1000)
    if (losses.length === 0) return
    this.stop()
    onLoss(losses)
  }
}

function hasWaited({ phase, seconds }: RankState, least: number): boolean {
  return phase === 'waiting' && seconds >= least
}

function haveWaited(states: States, least: number): boolean {
  return [...states.values()].every((state) => hasWaited(state, least))
}

/** Names the packets that were sent to ranks which have waited for some time. */
function lateLines(states: States): string[] {
  const late = missingPackets(states).filter(({ destination }) =>
    hasWaited(states.get(destination) as RankState, STILL),
  )
  return lossLines(late, 'packet').map((line) => `still on the way: ${line}`)
}

function activityOf(record: RankRecord, state: RankState | undefined): RankActivity {
  const { rank, host, end, farewell, hasSpoken } = record
  const activity = { rank, host, site: undefined, seconds: undefined }
  const seconds = (performance.now() - record.since) / 1000
  if (end !== undefined) return { ...activity, what: describeEnd(end.code, end.signal), seconds }
  if (record.stopped !== undefined) return { ...activity, what: 'stopped (SIGSTOP)' }
  if (farewell?.type === 'ended') return { ...activity, what: 'runs, has ended its communication' }
  if (!hasSpoken) return { ...activity, what: 'runs, no communication yet', seconds }
  if (state === undefined) return { ...activity, what: 'computing' }
  return { ...activity, ...stateText(state), seconds: state.seconds }
}

/**
 * How to see the line of a rank that computes. No message reaches it. Node's debugger cannot be opened either, because ranks ignore
 * SIGUSR1.
 */
function stackLines(silent: readonly RankRecord[]): string[] {
  const computing = silent.find(
    ({ isRunning, hasLeft, stopped, start }) =>
      isRunning && !hasLeft && stopped === undefined && start.command[0] === process.execPath,
  )
  if (computing === undefined) return []
  return [`to see where rank ${computing.rank} computes: start the job with --trace-sigint, and press Ctrl-C`]
}

/** Packets that one rank has sent and another running rank has not received. They are on their way, or lost. */
interface Missing extends Loss {
  readonly received: number
}

/** A pair of ranks between which nothing has arrived since the last round, although packets are missing. */
interface SilentPair extends Missing {
  /** Milliseconds. */
  readonly silence: number
}

/** At most this many milliseconds between two rounds count, because the launcher itself may have been suspended. */
const STEP = 1000

/** Distinguishes lost packets from slow ones. Another packet shows the receiver the gap. If that one is lost, too, so is the connection. */
export class LossWatch {
  #pairs = new Map<string, SilentPair>()
  #last = -Infinity

  /** Takes the missing packets of one more round in which all ranks were blocked. */
  observe(missing: readonly Missing[], now: number): readonly SilentPair[] {
    const step = Math.min(now - this.#last, STEP)
    this.#last = now
    const before = this.#pairs
    this.#pairs = new Map()
    for (const found of missing) {
      const key = `${found.source} ${found.destination}`
      const known = before.get(key)
      const isSilent = known?.received === found.received
      this.#pairs.set(key, isSilent ? { ...known, silence: known.silence + step } : { ...found, silence: 0 })
    }
    return [...this.#pairs.values()].filter(({ silence }) => silence > 0)
  }
}

function areAllBlocked(states: States): boolean {
  return [...states.values()].every(({ blocked }) => blocked)
}

/** All ranks are blocked, and no packet is on its way. If a second round shows the same, that is a deadlock. */
export function isQuiescent(states: States): boolean {
  return areAllBlocked(states) && missingPackets(states).length === 0
}

export function isUnchanged(first: States, second: States): boolean {
  return first.size === second.size && [...first].every(([id, { progress }]) => second.get(id)?.progress === progress)
}

export function missingPackets(states: States): Missing[] {
  const taken = new Map(
    [...states].map(([rank, { packets }]) => [rank, new Map(packets.map(([peer, , received]) => [peer, received]))]),
  )
  return [...states].flatMap(([source, { packets }]) =>
    packets.flatMap(([destination, sent]) => {
      // A rank that has ended is left out. All that it had sent has arrived.
      if (!taken.has(destination) || destination === source) return []
      const received = taken.get(destination)?.get(source) ?? 0
      return sent === received ? [] : [{ source, destination, messages: sent - received, received }]
    }),
  )
}

interface Survey {
  readonly missing: Set<number>
  readonly states: Map<number, RankState>
  readonly conclude: () => void
}

/** Asks many ranks at once for their state, and collects the answers. */
export class Surveys {
  readonly #post: (rank: number, message: AgentMessage) => void
  readonly #open = new Map<number, Survey>()
  #latest = 0

  constructor(post: (rank: number, message: AgentMessage) => void) {
    this.#post = post
  }

  /** Resolves with the answers when all ranks have answered or left, or after `limit` milliseconds. */
  ask(ranks: readonly number[], exact: boolean, limit?: number): Promise<States> {
    const survey = ++this.#latest
    return new Promise((resolve) => {
      const states = new Map<number, RankState>()
      const conclude = (): void => {
        clearTimeout(timer)
        this.#open.delete(survey)
        resolve(new Map([...states].toSorted(([a], [b]) => a - b)))
      }
      // After `setImmediate`, answers that have arrived in time are read, even if this process is late.
      const timer = limit === undefined ? undefined : setTimeout(() => setImmediate(conclude), limit)
      this.#open.set(survey, { missing: new Set(ranks), states, conclude })
      for (const rank of ranks) this.#post(rank, { type: 'report', survey, exact })
      if (ranks.length === 0) conclude()
    })
  }

  answered(rank: number, survey: number, state: RankState): void {
    this.#open.get(survey)?.states.set(rank, state)
    this.#strike(rank, survey)
  }

  left(rank: number): void {
    for (const survey of this.#open.keys()) this.#strike(rank, survey)
  }

  #strike(rank: number, survey: number): void {
    const open = this.#open.get(survey)
    if (open?.missing.delete(rank) === true && open.missing.size === 0) open.conclude()
  }
}
