/**
 * An agent in another process as the launcher sees it, and its ranks. It is the agent of another host, or a proxy, whose rank another
 * launcher has started. If it is lost, its ranks are reported as ended and gone. Knows no socket.
 */
import type { AgentMessage, Entry } from '../../protocol/control.ts'
import { Lease, type HostScript, type Order, type Received, type Report } from '../../protocol/agents.ts'
import type { AgentEvents, RankStart } from '../agent.ts'
import { quoteForShell } from '../../text.ts'
import { within } from '../../wait-limits.ts'
import { SplitStreams } from './connection.ts'

/** Milliseconds for an agent to end after its goodbye. */
const GOODBYE = 2000

interface RemoteHostOptions {
  readonly ranks: readonly RankStart[]
  /** See HostFailure. */
  readonly login: readonly string[]
  readonly lease: number
  /** Takes the place of a shorter lease until the agent has started its ranks. Until then it reads many files, which may be slow. */
  readonly startLimit?: number
  readonly events: AgentEvents
  readonly send: (order: Order, bytes?: Uint8Array) => void
}

export class RemoteHost {
  readonly #options: RemoteHostOptions
  /** Ranks that are not gone. The value tells whether their processes run. */
  readonly #ranks: Map<number, boolean>
  readonly #streams: SplitStreams
  #lease: Lease | undefined
  #startedRanks = 0
  /** The job's directory there, which the agent removes at its end; undefined: there is none, or not any more. */
  directory: string | undefined
  #isInUse = false
  #isOver = false
  #closed: Promise<void> | undefined
  #greet: () => void = () => {}
  #answer: (answer: string | readonly string[]) => void = () => {}
  #leave: () => void = () => {}
  /** Resolves when the agent has connected. */
  readonly greeted: Promise<void> = new Promise((resolve) => (this.#greet = resolve))
  readonly #answered = new Promise<string | readonly string[]>((resolve) => (this.#answer = resolve))
  /** The agent has ended, or is lost. */
  readonly #left = new Promise<void>((resolve) => (this.#leave = resolve))

  constructor(options: RemoteHostOptions) {
    this.#options = options
    this.#ranks = new Map(options.ranks.map(({ placement }) => [placement.rank, false]))
    this.#streams = new SplitStreams(options.send)
  }

  get isConnected(): boolean {
    return this.#lease !== undefined
  }

  /** Resolves with the files that are not the same there as here, or with the reason why the host cannot be used. */
  prepare(script: Omit<HostScript, 'ranks'>): Promise<string | readonly string[]> {
    const ranks = this.#options.ranks.map(({ placement: { host: _host, core: _core, ...rank }, hasInput }) => {
      return { ...rank, hasInput }
    })
    this.#options.send({ type: 'prepare', script: { ...script, ranks } })
    return this.#answered
  }

  start(): void {
    this.#isInUse = true
    this.#options.send({ type: 'start' })
  }

  /** The agent is a proxy. Its rank runs already, as this process, and learns how it communicates. */
  adopt(rank: number, pid: number, entry: Entry): void {
    this.#isInUse = true
    this.#keepAlive(`rank ${rank}`)
    this.#options.send({ type: 'adopt', entry })
    this.#started(rank, pid)
    // Its output goes to the launcher that has started it.
    this.#streams.close()
  }

  tell(rank: number, messages: readonly AgentMessage[]): void {
    this.#options.send({ type: 'tell', rank, messages })
  }

  signal(signal: NodeJS.Signals): void {
    this.#options.send({ type: 'signal', signal })
  }

  hear({ message, bytes }: Received<Report>): void {
    if (this.#isOver) return
    this.#lease?.heard()
    switch (message.type) {
      case 'hello':
        this.#keepAlive('it')
        this.#lease?.allow(this.#options.startLimit ?? 0)
        return this.#greet()
      case 'ready':
        this.directory = message.directory
        return this.#answer(message.different)
      case 'refused':
        return this.#isInUse ? this.lose(message.reason) : this.#answer(message.reason)
      case 'signalled':
        return this.#options.events.onSignal(message.signal)
      case 'suspended':
        return this.#lease?.pause(message.isSuspended)
      default:
        if ('rank' in message && this.#ranks.has(message.rank)) this.#hearOf(message, bytes)
    }
  }

  sensed(): void {
    this.#lease?.sensed()
  }

  /**
   * The agent is gone or silent, or cannot do its work. Nothing will be heard of its ranks any more.
   * @param isHostUp then only its ranks have failed, as if they were killed
   */
  lose(reason: string, isHostUp = false): void {
    this.#leave()
    this.#answer(reason)
    if (!this.#isInUse || this.#isOver) return
    this.#isOver = true
    this.#lease?.stop()
    const { events, ranks, login } = this.#options
    const host = ranks[0]?.placement.host.name ?? ''
    if (!isHostUp) events.onHostsFailed([{ host, isLost: true, reason, words: [], login: login.map(quoteForShell) }])
    this.#streams.close()
    for (const [rank, isRunning] of this.#ranks) {
      if (isRunning) events.onEnd(rank, { code: undefined, signal: undefined })
      events.onGone(rank)
    }
  }

  /** Resolves when the agent has ended, and so has read all that it was told. */
  close(): Promise<void> {
    this.#closed ??= this.#close()
    return this.#closed
  }

  async #close(): Promise<void> {
    if (!this.#isOver) this.directory = undefined
    this.#isOver = true
    if (!this.isConnected) return
    this.#lease?.stop()
    this.#options.send({ type: 'goodbye' })
    await within(GOODBYE, this.#left)
  }

  /** @param subject as a report of its silence calls it */
  #keepAlive(subject: string): void {
    this.#lease = new Lease({
      seconds: this.#options.lease,
      beat: () => this.#options.send({ type: 'beat' }),
      lost: (silence) => this.lose(`${subject} has been silent for ${silence} s`),
    })
  }

  #hearOf(message: Extract<Report, { readonly rank: number }>, bytes: Buffer | undefined): void {
    const { events } = this.#options
    const { rank } = message
    switch (message.type) {
      case 'started':
        return this.#started(rank, message.pid)
      case 'unstartable':
        this.#ranks.delete(rank)
        return events.onUnstartable(rank, Object.assign(new Error(message.message), { code: message.code }))
      case 'said':
        return events.onMessage(rank, message.message)
      case 'piece':
      case 'taken':
      case 'closed':
        return this.#streams.hear(message, bytes)
      case 'stopped':
        return events.onStopped(rank, message.isStopped)
      case 'ended':
        this.#ranks.set(rank, false)
        return events.onEnd(rank, { code: message.code, signal: message.signal })
      case 'gone':
        this.#ranks.delete(rank)
        return events.onGone(rank)
      case 'register':
    }
  }

  #started(rank: number, pid: number): void {
    this.#ranks.set(rank, true)
    if (++this.#startedRanks === this.#options.ranks.length) this.#lease?.allow(this.#options.lease)
    const { hasInput } = this.#options.ranks.find(({ placement }) => placement.rank === rank) as RankStart
    this.#options.events.onStart(rank, pid, {
      stdin: hasInput ? this.#streams.writable(rank, 'stdin') : undefined,
      stdout: this.#streams.readable(rank, 'stdout'),
      stderr: this.#streams.readable(rank, 'stderr'),
    })
  }
}
