/**
 * Puts together what all ranks have recorded: one clock, each message with both its ends, each collective with all its
 * ranks. From that follows for how long each rank has waited, and for whom. Pure.
 */
import { decodeCalls, FIELDS, FIRST_COLLECTIVE, RECORDED, WAITS } from './record.ts'
import type { Batch, CommunicatorFacts, RecordedOperation, Span } from './record.ts'

/** A call on the common clock. Times are milliseconds since the first rank has started. */
export interface TimedCall {
  readonly operation: RecordedOperation
  readonly place: string
  readonly communicator: string
  /** World rank of the other end; undefined: a collective, or nobody. */
  readonly peer: number | undefined
  readonly tag: number
  bytes: number
  /** When the rank began to wait for it, which is later than the call if the program first did something else. */
  start: number
  end: number
  called: number
  /** 0: a message that has not come or was not received. */
  readonly count: number
  /** It had not ended when the rank was last heard of. */
  readonly isPending: boolean
  /** Milliseconds of it in which the rank waited for `blamed`, from its start on. */
  waited: number
  /** Those after that rank's program had begun: the rest is the start of the job. */
  late: number
  blamed: number | undefined
  /** Its number among all calls, for those who write them down. */
  index: number
}

export interface RankTimeline {
  readonly rank: number
  readonly start: number
  readonly end: number
  readonly calls: readonly TimedCall[]
  readonly spans: readonly Span[]
  readonly dropped: number
}

export interface MessageTransfer {
  readonly source: number
  readonly destination: number
  readonly send: TimedCall
  readonly receive: TimedCall
}

export interface Timeline {
  /** Only of ranks that have communicated. */
  readonly ranks: readonly RankTimeline[]
  readonly transfers: readonly MessageTransfer[]
  /** For each collective the calls that belong together, by rank. */
  readonly collectives: readonly ReadonlyMap<number, TimedCall>[]
}

/** The calls that one rank has recorded so far. They stay numbers, because there may be a million. */
export class Recording {
  readonly rank: number
  readonly host: number
  started = 0
  now = 0
  /** How far the clock of this rank is behind the launcher's, plus the time that its quickest batch took to get there. */
  lag = Infinity
  dropped = 0
  readonly spans: Span[] = []
  readonly communicators: CommunicatorFacts[] = []
  readonly #places: string[] = []
  readonly #numbers: Float64Array[] = []
  /** The call in which the rank is now, or in which it has ended. */
  #pending: Float64Array = new Float64Array()

  constructor(rank: number, host: number) {
    this.rank = rank
    this.host = host
  }

  /** @param arrived by the launcher's clock */
  add(batch: Batch, arrived: number): void {
    this.started = batch.started
    this.now = batch.now
    this.lag = Math.min(this.lag, arrived - batch.now)
    this.dropped += batch.dropped
    this.spans.push(...batch.spans)
    this.#places.push(...batch.places)
    this.communicators.push(...batch.communicators)
    this.#numbers.push(decodeCalls(batch.calls))
    this.#pending = decodeCalls(batch.pending)
  }

  /** @param worldRanks for each communicator the ranks in world of its members */
  calls(worldRanks: ReadonlyMap<string, readonly number[]>): TimedCall[] {
    const calls: TimedCall[] = []
    for (const numbers of [...this.#numbers, this.#pending])
      for (let at = 0; at < numbers.length; at += FIELDS) {
        const field = (index: number): number => numbers[at + index] as number
        const communicator = this.communicators[field(2)]?.id ?? 'world'
        const peer = field(3)
        // A rank that has called nothing has not told which communicators it is in.
        const known = worldRanks.get(communicator)?.[peer] ?? (communicator === 'world' ? peer : undefined)
        calls.push({
          operation: RECORDED[field(0)] ?? 'send',
          place: this.#places[field(1)] ?? 'zmpi',
          communicator,
          peer: peer < 0 ? undefined : known,
          tag: field(4),
          bytes: field(5),
          start: field(6),
          end: field(7),
          count: field(8),
          called: field(9),
          isPending: numbers === this.#pending,
          waited: 0,
          late: 0,
          blamed: undefined,
          index: -1,
        })
      }
    return calls.toSorted((one, other) => one.start - other.start)
  }
}

/** Longer calls are looked at one by one, in ms. */
const NOTABLE = 0.02

export function joinRecordings(recordings: readonly Recording[]): Timeline {
  const worldRanks = new Map<string, number[]>()
  for (const { rank, communicators } of recordings)
    for (const { id, rank: own } of communicators) worldRanks.getOrInsert(id, [])[own] = rank
  const operations = recordings.map((recording) => ({ rank: recording.rank, calls: recording.calls(worldRanks) }))
  const transfers = matchMessages(operations)
  const collectives = matchCollectives(operations)
  const clocks = alignClocks(recordings, transfers, collectives)
  const origin = Math.min(...recordings.map(({ host, started }) => started + (clocks.get(host) ?? 0)))
  const ranks = recordings.map(({ rank, host, started, now, dropped, spans }, index): RankTimeline => {
    const shift = (clocks.get(host) ?? 0) - origin
    const calls = operations[index]?.calls ?? []
    for (const call of calls) {
      call.start += shift
      call.end += shift
      call.called += shift
    }
    const shifted = spans.map((span) => ({ ...span, start: span.start + shift }))
    return { rank, start: started + shift, end: now + shift, dropped, calls, spans: shifted }
  })
  const starts = new Map(ranks.map(({ rank, start }) => [rank, start]))
  /** `call` has waited until `rank` did its part at `time`. undefined: any rank. */
  const blame = (call: TimedCall, rank: number | undefined, time: number): void => {
    const until = Math.min(time, call.end)
    if (until - call.start <= call.waited || call.end - call.start < NOTABLE) return
    call.waited = until - call.start
    call.late = Math.max(0, until - Math.max(call.start, starts.get(rank ?? -1) ?? 0))
    call.blamed = rank
  }
  for (const { source, destination, send, receive } of transfers) {
    blame(receive, source, send.called)
    blame(send, destination, receive.called)
    receive.bytes ||= send.bytes
    send.bytes ||= receive.bytes
  }
  // In a collective each rank has waited for the last one that came before its own call ended.
  for (const calls of collectives) {
    const byCall = [...calls].toSorted(([, one], [, other]) => other.called - one.called)
    for (const [rank, call] of calls) {
      const latest = byCall.find(([, { called }]) => called < call.end)
      if (latest !== undefined && latest[0] !== rank) blame(call, latest[0], latest[1].called)
    }
  }
  for (const { calls } of ranks) {
    for (const call of calls) if (call.count === 0 || call.operation in WAITS) blame(call, call.peer, call.end)
    const last = calls.at(-1)
    if (last === undefined || !last.isPending || !isCollectiveCall(last.operation) || last.waited > 0) continue
    const isThere = collectives.find((together) => [...together.values()].includes(last))
    const missing = worldRanks.get(last.communicator)?.find((rank) => isThere?.has(rank) === false)
    if (missing !== undefined) blame(last, missing, last.end)
  }
  return { ranks, transfers, collectives }
}

export function isCollectiveCall(operation: RecordedOperation): boolean {
  return RECORDED.indexOf(operation) >= FIRST_COLLECTIVE
}

type RankCalls = Pick<RankTimeline, 'rank' | 'calls'>

/** Messages of one sender, receiver, communicator and tag arrive in their order: so the calls match one by one. */
function matchMessages(ranks: readonly RankCalls[]): MessageTransfer[] {
  const channels = new Map<string, { source: number; destination: number; send: TimedCall[]; receive: TimedCall[] }>()
  for (const { rank, calls } of ranks)
    for (const call of calls) {
      const { operation, peer, tag, communicator } = call
      if (peer === undefined || call.count === 0 || (operation !== 'send' && operation !== 'receive')) continue
      const [source, destination] = operation === 'send' ? [rank, peer] : [peer, rank]
      const key = `${source} ${destination} ${tag} ${communicator}`
      channels.getOrInsert(key, { source, destination, send: [], receive: [] })[operation].push(call)
    }
  const transfers: MessageTransfer[] = []
  for (const { source, destination, send: sent, receive: received } of channels.values()) {
    let [sentBefore, receivedBefore, next] = [0, 0, 0]
    for (const send of sent) {
      for (let receive = received[next]; receive !== undefined; receive = received[++next]) {
        if (receivedBefore + receive.count > sentBefore) {
          transfers.push({ source, destination, send, receive })
          break
        }
        receivedBefore += receive.count
      }
      sentBefore += send.count
    }
  }
  return transfers
}

/** The n-th collective of a communicator is the same one on all its ranks. */
function matchCollectives(ranks: readonly RankCalls[]): Map<number, TimedCall>[] {
  const byCommunicator = new Map<string, Map<number, TimedCall[]>>()
  for (const { rank, calls } of ranks)
    for (const call of calls) {
      if (!isCollectiveCall(call.operation)) continue
      const members = byCommunicator.getOrInsertComputed(call.communicator, () => new Map())
      members.getOrInsert(rank, []).push(call)
    }
  const collectives: Map<number, TimedCall>[] = []
  for (const members of byCommunicator.values()) {
    // Entries that stand for several calls begin at different numbers on different ranks: those that are long on some
    // rank are looked for on the others.
    const numbers = new Set<number>()
    for (const calls of members.values()) {
      let number = 0
      for (const call of calls) {
        if (call.count === 1 || call.end - call.start >= NOTABLE) numbers.add(number)
        number += call.count
      }
    }
    const cursors = [...members].map(([rank, calls]) => ({ rank, calls, next: 0, before: 0 }))
    for (const number of [...numbers].toSorted((one, other) => one - other)) {
      const together = new Map<number, TimedCall>()
      for (const cursor of cursors) {
        let call = cursor.calls[cursor.next]
        while (call !== undefined && cursor.before + call.count <= number) {
          cursor.before += call.count
          call = cursor.calls[++cursor.next]
        }
        if (call !== undefined) together.set(cursor.rank, call)
      }
      collectives.push(together)
    }
  }
  return collectives
}

/**
 * Finds out what to add to the clock of each host. No message arrives before it was sent, and the quickest ones of both directions
 * take about the same time: half the difference of what they seem to take is the difference of the clocks.
 */
function alignClocks(
  recordings: readonly Recording[],
  transfers: readonly MessageTransfer[],
  collectives: readonly ReadonlyMap<number, TimedCall>[],
): Map<number, number> {
  const [first] = recordings
  const clocks = new Map([[first?.host ?? 0, 0]])
  const hostOf = new Map(recordings.map(({ rank, host }) => [rank, host]))
  const hosts = new Set(hostOf.values())
  if (hosts.size < 2) return clocks
  /** The least time from a host to another, by their own clocks. */
  const delays = new Map<string, number>()
  const note = (source: number, destination: number, delay: number): void => {
    const key = `${hostOf.get(source)} ${hostOf.get(destination)}`
    delays.set(key, Math.min(delays.get(key) ?? Infinity, delay))
  }
  for (const { source, destination, send, receive } of transfers) note(source, destination, receive.end - send.called)
  for (const calls of collectives)
    for (const [from, { called, operation }] of calls)
      // Nobody leaves these before all have come.
      if (/^(barrier|all)/.test(operation)) for (const [to, { end }] of calls) note(from, to, end - called)
  for (const [host, clock] of clocks)
    for (const other of hosts) {
      const there = delays.get(`${host} ${other}`)
      const back = delays.get(`${other} ${host}`)
      // `there` is too long by what the other clock is ahead, `back` too short by as much.
      if (there !== undefined && back !== undefined && !clocks.has(other)) clocks.set(other, clock - (there - back) / 2)
    }
  // Without messages in both directions, the arrival of the batches tells. The time of day of a host may be wrong by any amount.
  const lagOf = (host: number | undefined): number =>
    Math.min(...recordings.flatMap((recording) => (recording.host === host ? recording.lag : [])))
  for (const host of hosts) if (!clocks.has(host)) clocks.set(host, lagOf(host) - lagOf(first?.host))
  return clocks
}
