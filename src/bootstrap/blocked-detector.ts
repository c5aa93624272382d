/**
 * Finds out whether this rank is blocked: its operations wait for messages, and nothing but a message can wake the process. The
 * launcher needs that to detect a deadlock.
 *
 * The detector looks at a few numbers ten times a second at most, so a message costs nothing. It reports once that the rank seems
 * blocked, and once that it goes on. When the launcher asks, it answers what the rank is doing. To be certain that no timer,
 * socket or child process can wake the process, it asks the event loop whether anything but messages keeps it alive.
 */
import type { Collectives } from '../p2p/disagreement.ts'
import type { Endpoint, WaitingOperation } from '../p2p/endpoint.ts'
import { describeOperation, missedWithin, CHANGES } from '../p2p/operation.ts'
import { ANY_SOURCE, ANY_TAG } from '../wire/types.ts'
import {
  MOST_TOLD,
  TIME_TO_FAIL,
  type AgentMessage,
  type FinalAccount,
  type Called,
  type OperationState,
  type RankMessage,
  type RankState,
  type Unreceived,
} from '../protocol/control.ts'
import { isInspected } from '../node-internals.ts'
import { isLoopAlive } from '../transport/native.ts'
import { LONG_WAIT } from '../wait-limits.ts'

/** Milliseconds between two looks: soon after something has happened, longer when nothing does. */
const SOON = 100
const LATER = 500
/** Milliseconds of standstill before this is said; twice as long each time that it turned out to be wrong. */
const STANDSTILL = 100
const LONGEST_STANDSTILL = 5000

/** After a probe the transport looks for packets for a moment, before it sleeps again. */
const QUIET_LOOKS = 10
const QUIET_PAUSE = 5

interface DetectorOptions {
  readonly endpoint: Endpoint
  readonly say: (message: RankMessage) => void
  /** True while there is something to come that the endpoint does not know of. */
  readonly isInDoubt: () => boolean
  readonly isEnding: () => boolean
  /** The program has called `process.exit(0)`, so the event loop does not turn any more. */
  readonly isExiting: () => boolean
  /** One of the timers that keep the process alive belongs to zmpi. */
  readonly hasOwnTimer: () => boolean
  /** Lets the process live or end with nothing but its own work. */
  readonly pause: (isPaused: boolean) => void
  readonly unreceived: () => Unreceived[]
  /** Is called once when operations without a limit have made no progress for `LONG_WAIT`. */
  readonly onLongWait: () => void
}

export class BlockedDetector {
  readonly #options: DetectorOptions
  #timer: NodeJS.Timeout
  #pace = SOON
  #progress = -1
  /** When it was last found changed, and what the sender's clock said then. */
  #since = 0
  #turn = 0
  #standstill = STANDSTILL
  #hasClaimed = false
  #isProbing = false
  #hasWaitedLong = false

  constructor(options: DetectorOptions) {
    this.#options = options
    this.#timer = this.#arm()
  }

  stop(): void {
    clearTimeout(this.#timer)
  }

  /** Answers the launcher. With `exact` the event loop itself is asked whether anything else lives. */
  async answer({ survey, exact }: AgentMessage & { type: 'report' }): Promise<void> {
    const { endpoint, hasOwnTimer, isEnding, isExiting, pause, say } = this.#options
    // Packets that are in shared memory already count as received.
    endpoint.look()
    const { progress } = endpoint
    let blocked =
      this.#hasClaimed && progress === this.#progress && !this.#isProbing && !isExiting() && this.#seemsBlocked()
    if (blocked && exact) {
      this.#isProbing = true
      blocked = (await isNothingElseAlive(pause)) && (await isQuiet())
      this.#isProbing = false
      if (blocked && endpoint.endOwnLoops()) blocked = false
      if (!blocked) this.#standstill = Math.min(2 * this.#standstill, LONGEST_STANDSTILL)
      blocked &&= progress === endpoint.progress
    }
    if (!blocked) this.#hasClaimed = false
    const wakeUps = obviousWakeUps()
    const isWaiting = endpoint.waiting().next().done !== true
    // A script with nothing left to do goes on until what it sent is received.
    const ends = isEnding() || (endpoint.isBusy && !isWaiting && wakeUps.length === 0)
    const state: RankState = {
      phase: isExiting() ? 'exiting' : ends ? 'ending' : isWaiting ? 'waiting' : 'elsewhere',
      isFinalizing: isEnding(),
      exitCode: Number(process.exitCode ?? 0),
      blocked,
      progress,
      seconds: progress === this.#progress ? (performance.now() - this.#since) / 1000 : 0,
      ...snapshot(endpoint, ends),
      unreceived: this.#options.unreceived().slice(0, MOST_TOLD),
      resources: awaitedByProgram(wakeUps, hasOwnTimer()),
    }
    say({ type: 'state', survey, state })
  }

  /** All ranks are blocked. That is no deadlock if a send of this one can still be buffered. */
  allBlocked(): void {
    if (this.#options.endpoint.bufferSends()) this.#progress = -1
  }

  /** Whether no operation waits, and nothing else is left to do. Node would end this process, if the launcher did not hold it. */
  async isIdle(): Promise<boolean> {
    const { endpoint, isInDoubt, pause } = this.#options
    const seemsIdle = (): boolean => !endpoint.isBusy && !isInDoubt() && obviousWakeUps().length === 0
    if (this.#isProbing || !seemsIdle()) return false
    this.#isProbing = true
    const isIdle = (await isNothingElseAlive(pause)) && (await isQuiet())
    this.#isProbing = false
    return isIdle && !endpoint.isBusy
  }

  #arm(): NodeJS.Timeout {
    const timer = setTimeout(() => this.#look(), this.#pace)
    timer.unref()
    return timer
  }

  #look(): void {
    const { endpoint, say } = this.#options
    const { progress } = endpoint
    if (progress !== this.#progress) {
      this.#progress = progress
      this.#since = performance.now()
      this.#turn = endpoint.clock.now
      this.#pace = SOON
      this.#standstill = STANDSTILL
      if (this.#hasClaimed) say({ type: 'running' })
      this.#hasClaimed = false
    } else if (!this.#hasClaimed && performance.now() - this.#since >= this.#standstill - 1 && this.#seemsBlocked()) {
      this.#hasClaimed = true
      say({ type: 'blocked' })
    } else this.#pace = Math.min(2 * this.#pace, LATER)
    const isLong = performance.now() - this.#since >= LONG_WAIT && endpoint.isBusy && !endpoint.isLimited
    if (isLong && !this.#hasWaitedLong) this.#options.onLongWait()
    this.#hasWaitedLong = isLong
    this.#timer = this.#arm()
  }

  #seemsBlocked(): boolean {
    const { endpoint, isInDoubt } = this.#options
    if (!endpoint.isBusy || !endpoint.clock.isSettled(this.#turn) || isInDoubt()) return false
    return !endpoint.isLimited && obviousWakeUps().length === 0
  }
}

async function isQuiet(): Promise<boolean> {
  for (let looks = 0; looks < QUIET_LOOKS; looks++) {
    await new Promise<void>((resolve) => void setTimeout(resolve, QUIET_PAUSE).unref())
    if (obviousWakeUps().length === 0) return true
  }
  return false
}

/** Kinds of resources that may be the standard streams or ours, which do not count. */
const DOUBTFUL = new Set(['PipeWrap', 'TTYWrap', 'SignalWrap'])
/** Milliseconds after which an event loop that is still alive is taken to live on, and between two looks. */
const LIMIT = 50
const LOOK = 5

/** Resources that can wake this process. Background work of native code and worker threads may be missing. */
function obviousWakeUps(): string[] {
  const wakeUps = process.getActiveResourcesInfo().filter((name) => !DOUBTFUL.has(name))
  return isInspected() ? [...wakeUps, 'Inspector'] : wakeUps
}

/** True when nothing can. `pause(true)` takes away for a moment what keeps the process waiting for messages. */
async function isNothingElseAlive(pause: (isPaused: boolean) => void): Promise<boolean> {
  const start = process.cpuUsage()
  pause(true)
  try {
    for (let time = 0; time < LIMIT; time += LOOK) {
      // Until this timer is over, the event loop cannot end.
      await new Promise((resolve) => setTimeout(resolve, LOOK))
      if (isLoopAlive() === false) return true
    }
  } finally {
    pause(false)
  }
  // Without koffi, only the use of the processor tells of background work.
  const { user, system } = process.cpuUsage(start)
  return isLoopAlive() === undefined && (user + system) / 1000 < LIMIT / 2
}

/** The kinds of resources that the program waits for. An Immediate is no wait, and zmpi polls with it. */
function awaitedByProgram(wakeUps: readonly string[], hasOwnTimer: boolean): string[] {
  const ownTimer = hasOwnTimer ? wakeUps.indexOf('Timeout') : -1
  return [...new Set(wakeUps.filter((name, index) => index !== ownTimer && name !== 'Immediate'))]
}

type Waits = Pick<RankState, 'operations' | 'more' | 'packets' | 'collectives'>

/** `isEnding`: sends that wait to be received count, although their promises have resolved. */
export function snapshot(endpoint: Endpoint, isEnding: boolean): Waits {
  const operations = new Map<string, OperationState>()
  let more = 0
  for (const waiting of isEnding ? [...endpoint.waiting(), ...endpoint.buffered()] : endpoint.waiting()) {
    // The messages of one call of a collective are one operation.
    const call = endpoint.disagreement.collectives.has(waiting.context)
    const key = call ? `${waiting.context} ${waiting.tag}` : String(operations.size)
    const known = operations.get(key)
    if (known === undefined && operations.size === MOST_TOLD) more++
    else operations.set(key, call ? collectiveState(endpoint, waiting, known) : operationState(endpoint, waiting))
  }
  const collectives = [...endpoint.disagreement.collectives].map(([context, { latest }]) => [context, latest] as const)
  return { operations: [...operations.values()], more, packets: endpoint.packets(), collectives }
}

/** Communicators whose collectives a rank gives account of. */
const MOST_ACCOUNTED = 256

export function finalAccountOf(endpoint: Endpoint, nameOf: (context: number) => string): FinalAccount {
  const collectives = called(endpoint).slice(0, MOST_ACCOUNTED)
  const sends = endpoint.sites.firstSends
  const missed = missedWithin(TIME_TO_FAIL)
  return { ...endpoint.account(), sends, unreceived: unreceived(endpoint, nameOf), collectives, missed }
}

function called(endpoint: Endpoint): Called[] {
  return [...endpoint.disagreement.collectives]
    .filter(([, { latest }]) => latest >= 0)
    .map(([context, collectives]) => {
      const { scope, latest, isBroken } = collectives
      return {
        context,
        communicator: scope.name,
        calls: latest + 1,
        isBroken,
        latest: collectives.describe(latest),
        members: membersOf(endpoint, collectives),
      }
    })
}

/** Messages that nobody has received or will, except what is left of a disagreement, which is told as such. */
export function unreceived(endpoint: Endpoint, nameOf: (context: number) => string): Unreceived[] {
  const counts = new Map<string, Unreceived>()
  for (const { context, source, tag, signature } of endpoint.inbox.unexpected) {
    if (signature !== 0) continue
    const key = `${context} ${source} ${tag}`
    const messages = (counts.get(key)?.messages ?? 0) + 1
    counts.set(key, { source, tag, communicator: nameOf(context), messages })
  }
  const dropped = [...endpoint.inbox.dropped()].map(({ communicator, source, tag, messages }) => {
    return { source, tag, communicator: `${communicator}, which it had freed`, messages }
  })
  return [...counts.values(), ...dropped]
}

function operationState(endpoint: Endpoint, waiting: WaitingOperation): OperationState {
  const { operation, tag, context, scope } = waiting
  return {
    kind: context === CHANGES ? 'change' : 'peer' in waiting ? 'send' : 'receive',
    operation,
    text: describeOperation(waiting),
    site: endpoint.sites.of(waiting),
    peers: peersOf(waiting),
    tag: tag === ANY_TAG ? undefined : tag,
    context,
    communicator: scope.name,
    members: undefined,
    synchronous: 'synchronous' in waiting && waiting.synchronous,
  }
}

function collectiveState(endpoint: Endpoint, waiting: WaitingOperation, known?: OperationState): OperationState {
  if (known !== undefined) return { ...known, peers: [...new Set([...known.peers, ...peersOf(waiting)])] }
  const { context, tag: call, scope, operation } = waiting
  const collectives = endpoint.disagreement.collectives.get(context)
  const text = collectives?.recall(call)?.text ?? operation
  return {
    ...operationState(endpoint, waiting),
    kind: 'collective',
    text: scope.name === 'world' ? text : `${text} on ${scope.name}`,
    members: collectives && membersOf(endpoint, collectives),
  }
}

/** Undefined if all ranks are members. */
function membersOf({ size }: Endpoint, { scope: { processes } }: Collectives): readonly number[] | undefined {
  return processes.length === size ? undefined : processes
}

function peersOf(waiting: WaitingOperation): readonly number[] {
  if ('peer' in waiting) return [waiting.peer.rank]
  return waiting.source === ANY_SOURCE ? [] : [waiting.source]
}
