/**
 * What a job knows of its ranks, and how it has ended: why it failed, with which exit status, and what is left over if it did not.
 *
 * Every rank says at its end which messages it has sent and taken, and which collectives it has called. Lost packets have been
 * noticed before by their sequence numbers. Comparing these farewells finds what was lost in any other way.
 */
import { constants } from 'node:os'
import type { Called, RankMessage, Unreceived } from '../protocol/control.ts'
import type { HostFailure, ProcessEnd, RankStart } from './agent.ts'
import { quoteForShell } from '../text.ts'

export interface RankResult extends ProcessEnd {
  readonly rank: number
  readonly host: string
  readonly pid: number | undefined
}

export type Farewell = RankMessage & { readonly type: 'ended' | 'exiting' }

/** The farewell of a rank that has never communicated. */
const NO_MESSAGES: Farewell = {
  type: 'ended',
  sent: [],
  received: [],
  confirmed: [],
  unreceived: [],
  collectives: [],
  lostFrom: [],
}

export class RankRecord {
  readonly start: RankStart
  readonly rank: number
  readonly host: string
  readonly isLocal: boolean
  pid: number | undefined
  end: ProcessEnd | undefined
  /** When it started or ended, by performance.now(). */
  since = performance.now()
  farewell: Farewell | undefined
  /** The error that has ended it, if the job does not read its output. */
  uncaught: string | undefined
  /** It uses zmpi. */
  hasSpoken = false
  /** The job goes on if this rank fails. */
  isExpendable = false
  /** It runs the tasks of rank 0. If that rank calls process.exit, nobody needs the messages between them. */
  servesPool = false
  /** Resolves when its output has been read. */
  output: Promise<unknown> = Promise.resolve()
  markGone: () => void = () => {}
  /** Resolves when its process has ended and its output has been read. */
  readonly gone: Promise<void> = new Promise((resolve) => (this.markGone = resolve))
  /** While its process is stopped (SIGSTOP): the timer that reports it. */
  stopped: NodeJS.Timeout | undefined
  /** While its process exits: the timer that reports it if that takes long. */
  exiting: NodeJS.Timeout | undefined
  /** The launcher has killed it while it exited with this code. */
  intendedCode: number | undefined

  constructor(start: RankStart) {
    const { rank, host } = start.placement
    this.start = start
    this.rank = rank
    this.host = host.name
    this.isLocal = host.isLocal
  }

  get command(): string {
    return this.start.command.map(quoteForShell).join(' ')
  }

  get isRunning(): boolean {
    return this.pid !== undefined && this.end === undefined
  }

  /** It has ended its communication, or its process. */
  get hasLeft(): boolean {
    return this.end !== undefined || this.farewell?.type === 'ended'
  }

  /** Its counts of messages at its end. Undefined if they are not known. */
  get lastWord(): Farewell | undefined {
    if (this.isExpendable && this.farewell?.type !== 'ended') return undefined
    return this.farewell ?? (this.hasSpoken ? undefined : NO_MESSAGES)
  }

  /** The job does not start this rank, so it has left without a message. */
  omit(): void {
    this.farewell = NO_MESSAGES
  }

  result(): RankResult {
    return { rank: this.rank, host: this.host, pid: this.pid, code: this.end?.code, signal: this.end?.signal }
  }
}

export type FailureCause =
  | { readonly kind: 'process'; readonly rank: number; readonly end: ProcessEnd }
  | { readonly kind: 'unstartable'; readonly rank: number; readonly error: NodeJS.ErrnoException }
  | { readonly kind: 'abort'; readonly rank: number; readonly code: number; readonly reason: string | undefined }
  | { readonly kind: 'disagreement'; readonly rank: number; readonly reason: string }
  | { readonly kind: 'broken'; readonly rank: number; readonly reason: string }
  /** A rank left by process.exit(0) with messages that had not left it. */
  | { readonly kind: 'unsent'; readonly rank: number; readonly messages: number }
  /** Ranks have ended well, but what one has sent before it called process.exit has not arrived. */
  | { readonly kind: 'lost'; readonly losses: readonly Loss[] }
  /** All ranks wait, and for so many seconds nothing has arrived where packets are missing. */
  | { readonly kind: 'silence'; readonly losses: readonly Loss[]; readonly seconds: number }
  /** Ranks have ended well, but their accounts do not match: a defect of this library. */
  | { readonly kind: 'miscounted'; readonly losses: readonly Loss[] }
  /** All ranks wait for each other. `lines`: the diagnosis. */
  | { readonly kind: 'deadlock'; readonly lines: readonly string[] }
  /** Messages that nobody received, and collectives that some ranks never called, under `--strict`. */
  | { readonly kind: 'unreceived'; readonly leftovers: Leftovers }
  | { readonly kind: 'hosts'; readonly failures: readonly HostFailure[] }
  | { readonly kind: 'timeout'; readonly seconds: number }
  | { readonly kind: 'interrupted'; readonly signal: NodeJS.Signals }
  /** The ranks have used `zmpi/resume` in different ways, or another job has taken their directory. `early` has left the loop first. */
  | { readonly kind: 'saving'; readonly reason: string; readonly early?: number | undefined }
  /** The state is saved, and the job starts again on other hosts, or with another number of ranks. */
  | { readonly kind: 'moved' }
  /** Output cannot be written. EPIPE: the reader has had enough. */
  | { readonly kind: 'output'; readonly where: string; readonly error: NodeJS.ErrnoException }

/**
 * The other ranks that may have caused a failure by leaving, the earliest cause first. An error also makes a rank leave its loop of
 * steps, or call `finalize` or `free` in a `finally` block. Then the job can fail before that rank does.
 */
export function suspectsOf(failure: FailureCause, records: readonly RankRecord[]): RankRecord[] {
  const suspects = new Set<RankRecord | undefined>()
  if (failure.kind === 'process') suspects.add(records[failure.rank])
  if (failure.kind === 'saving') suspects.add(records[failure.early ?? -1])
  if (failure.kind === 'deadlock') for (const record of records) if (record.hasLeft) suspects.add(record)
  // The loop also reaches the ranks that it adds.
  for (const suspect of suspects) for (const rank of suspect?.farewell?.missed ?? []) suspects.add(records[rank])
  if (failure.kind === 'process') suspects.delete(records[failure.rank])
  const mayFail = (one: RankRecord | undefined): one is RankRecord =>
    one?.pid !== undefined && one.end?.code !== 0 && !one.isExpendable
  return [...suspects].toReversed().filter(mayFail)
}

/** The failure of the first suspect that has failed by itself. Without one, the failure stands. */
export function originOf(failure: FailureCause, suspects: readonly RankRecord[]): FailureCause {
  const failed = suspects.filter(({ end }) => end !== undefined)
  const hasMissed = ({ rank, farewell }: RankRecord, other: number): boolean =>
    other !== rank && farewell?.missed?.includes(other) === true
  const earlier = failed.filter((one) => failure.kind !== 'process' || !hasMissed(one, failure.rank))
  const { rank, end } = earlier.find((one) => !failed.some((other) => hasMissed(one, other.rank))) ?? earlier[0] ?? {}
  return rank === undefined || end === undefined ? failure : { kind: 'process', rank, end }
}

export interface Loss {
  readonly source: number
  readonly destination: number
  /** Lost; less than 0: that many more have arrived than were sent. */
  readonly messages: number
}

export function exitStatus(failure: FailureCause | undefined): number {
  switch (failure?.kind) {
    case undefined:
      return 0
    case 'process':
      return failure.end.code ?? signalStatus(failure.end.signal)
    case 'unstartable':
      return failure.error.code === 'ENOENT' ? 127 : 126
    case 'abort':
      return failure.code
    case 'hosts':
    // It could not start again, because there is no room.
    case 'moved':
      return 69
    case 'timeout':
      return 110
    case 'interrupted':
      return signalStatus(failure.signal)
    case 'output':
      return failure.error.code === 'EPIPE' ? signalStatus('SIGPIPE') : 1
    default:
      return 70
  }
}

function signalStatus(signal: NodeJS.Signals | undefined): number {
  return 128 + (signal === undefined ? 0 : constants.signals[signal])
}

interface Absence {
  readonly rank: number
  readonly communicator: string
  /** The latest collective that another rank has called there: `broadcast(root 0) at heat.ts:41`. */
  readonly call: string
}

/** Finds collectives that some ranks of a communicator have called and others never did, although all have ended well. */
export function absences(farewells: readonly (Farewell | undefined)[]): Absence[] {
  const all = farewells.flatMap((farewell) => farewell?.collectives ?? [])
  /** By context: what was called there by who has called the most. */
  const fullest = new Map<number, Called>()
  for (const called of all)
    if (called.calls > (fullest.get(called.context)?.calls ?? 0)) fullest.set(called.context, called)
  for (const { context, isBroken } of all) if (isBroken) fullest.delete(context)
  return [...fullest.values()].flatMap(({ context, communicator, calls, latest, members = [...farewells.keys()] }) =>
    members
      .filter((rank) => {
        const farewell = farewells[rank]
        const own = farewell?.collectives.find((called) => called.context === context)
        return farewell !== undefined && (own?.calls ?? 0) < calls
      })
      .map((rank) => ({ rank, communicator, call: latest })),
  )
}

/** The messages that a rank has thrown away by process.exit. Awaited ones to a rank that has ended are only unreceived. */
export function unsentOf(
  farewell: Farewell | undefined,
  records: readonly Pick<RankRecord, 'farewell' | 'end' | 'servesPool'>[],
): number {
  if (farewell?.type !== 'exiting' || records.some(({ servesPool }) => servesPool)) return 0
  const unwanted = (farewell.awaited ?? []).filter(
    ([rank]) => (records[rank]?.farewell ?? records[rank]?.end) !== undefined,
  )
  return unwanted.reduce((left, [, messages]) => left - messages, farewell.queued)
}

/**
 * Compares what was sent with what was taken. `lost`: the sender called process.exit, and the receiver has waited for the messages.
 * `late`: the receiver had ended.
 */
export function compareAccounts(
  farewells: readonly (Farewell | undefined)[],
): Readonly<Record<'lost' | 'late' | 'miscounted', readonly Loss[]>> {
  const sums = { lost: [] as Loss[], late: [] as Loss[], miscounted: [] as Loss[] }
  const sent = farewells.map((farewell) => new Map(farewell?.sent))
  const received = farewells.map((farewell) => new Map(farewell?.received))
  const piecesReceived = farewells.map((farewell) => new Map(farewell?.piecesReceived))
  for (const [source, farewell] of farewells.entries()) {
    const pieces = new Map(farewell?.pieces)
    for (const [destination, count] of sent[source] ?? []) {
      const receiver = farewells[destination]
      const packets = count - (received[destination]?.get(source) ?? 0)
      if (farewell === undefined || receiver === undefined || packets === 0) continue
      const whole = packets - (pieces.get(destination) ?? 0) + (piecesReceived[destination]?.get(source) ?? 0)
      const loss = { source, destination, messages: packets < 0 ? packets : Math.max(1, whole) }
      if (packets < 0 || farewell.confirmed.includes(destination)) sums.miscounted.push(loss)
      else if (farewell.type === 'exiting' && receiver.lostFrom?.includes(source) !== false) sums.lost.push(loss)
      // If only pieces are missing, the receiver has their envelope, and lists that as unreceived.
      else if (whole > 0) sums.late.push(loss)
    }
    for (const [origin, count] of received[source] ?? [])
      if (farewells[origin] !== undefined && sent[origin]?.has(source) !== true)
        sums.miscounted.push({ source: origin, destination: source, messages: -count })
  }
  return sums
}

/** Messages and calls of collectives that are left over when the job has otherwise ended well. */
export interface Leftovers {
  readonly messages: readonly LeftMessages[]
  readonly absent: readonly Absence[]
}

interface LeftMessages extends Omit<Unreceived, 'tag'> {
  readonly rank: number
  /** Undefined: they came when the rank had ended. */
  readonly tag: number | undefined
  /** The lines that have sent such messages, as far as they are known. */
  readonly sentAt?: readonly string[]
}

/** Whether a job whose ranks have all ended well has failed all the same, and what is left over. */
export function settle(
  ranks: readonly Pick<RankRecord, 'lastWord' | 'isExpendable' | 'servesPool'>[],
  isStrict: boolean,
): { readonly failure: FailureCause | undefined; readonly leftovers: Leftovers } {
  const hasExited = ranks[0]?.lastWord?.type === 'exiting'
  const farewells = ranks.map(({ lastWord, servesPool }) => (servesPool && hasExited ? undefined : lastWord))
  const { lost, late, miscounted } = compareAccounts(farewells)
  const messages = [
    ...farewells.flatMap((farewell, rank) => (farewell?.unreceived ?? []).map((message) => ({ ...message, rank }))),
    ...late.map(({ destination, ...loss }) => ({ ...loss, rank: destination, tag: undefined, communicator: 'world' })),
  ]
    // Ranks that may fail serve the others. So a rank that calls process.exit no longer needs their messages.
    .filter(({ source, rank }) => ranks[source]?.isExpendable !== true || farewells[rank]?.type !== 'exiting')
    .map((message) => ({ ...message, sentAt: placesOf(message, farewells[message.source]) }))
  const leftovers = { messages, absent: absences(farewells) }
  if (miscounted.length > 0) return { failure: { kind: 'miscounted', losses: miscounted }, leftovers }
  if (lost.length > 0) return { failure: { kind: 'lost', losses: lost }, leftovers }
  const isAny = messages.length + leftovers.absent.length > 0
  return { failure: isStrict && isAny ? { kind: 'unreceived', leftovers } : undefined, leftovers }
}

/** The lines that have sent such messages. They are known on `world` only. */
function placesOf({ rank, tag, communicator }: LeftMessages, sender: Farewell | undefined): readonly string[] {
  const sends = communicator === 'world' ? (sender?.sends ?? []) : []
  const alike = sends.filter((send) => send.destination === rank && (tag ?? send.tag) === send.tag)
  return [...new Set(alike.map(({ at }) => at))]
}
