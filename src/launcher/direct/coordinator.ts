/**
 * The launcher's part for ranks that another launcher has started. It runs in the proxy of rank 0: it waits until all ranks have
 * registered, lets the ranks of each host open shared memory, and tells each rank how to reach the others.
 *
 * From then on it is a launcher's `Job` that starts nothing: it knows the ranks' addresses, reports who has left, finds deadlocks
 * and ends the job at the first failure.
 */
import { randomBytes, randomInt } from 'node:crypto'
import type { Engine } from '../../bootstrap/engine.ts'
import { unifyAlgorithms } from '../../collectives/select.ts'
import { pause } from '../../globals.ts'
import { createLogger } from '../../logger.ts'
import { version } from '../../package.ts'
import { PROTOCOL, decode, type Order, type Registrant, type Report } from '../../protocol/agents.ts'
import type { Entry } from '../../protocol/control.ts'
import type { RankEnvironment } from '../../protocol/environment.ts'
import type { EndingSignal } from '../../protocol/saving.ts'
import { rangesText, ranksText } from '../../text.ts'
import { createKeys, prepareSockets } from '../../transport/zeromq/sockets.ts'
import { within } from '../../wait-limits.ts'
import type { Agent, AgentEvents, RankStart } from '../agent.ts'
import { releaseState } from '../claims.ts'
import { Job } from '../job.ts'
import { Output } from '../output.ts'
import { anyPort, hostOf } from '../remote/addresses.ts'
import { AgentConnections, type Listener } from '../remote/connection.ts'
import { RemoteHost } from '../remote/remote-host.ts'
import { describeEnd, describeFailure, failureBlock, wordsOfUncaught } from '../report.ts'
import type { Rendezvous } from './rendezvous.ts'

/** Milliseconds in which ranks that come too late are told why there is no job. */
const LATE = 5000
/** Milliseconds in which a launcher's signal reaches all ranks that it is meant for. */
const TIME_TO_SIGNAL = 1000

const CAUSES = 'they may have failed before (see what they printed), or a firewall keeps them out'

interface CoordinatorOptions
  extends
    Pick<RankEnvironment, 'size' | 'transport' | 'logLevel'>,
    Pick<Engine, 'causesOfAbsence' | 'hasLogForEachHost'> {
  readonly rendezvous: Rendezvous
  /** Seconds in which all ranks must have come. */
  readonly patience: number
  readonly lease: number
  readonly killGrace?: number | undefined
}

export class Coordinator {
  readonly #options: CoordinatorOptions
  readonly #registration: Registration
  readonly #job = randomInt(1, 2 ** 31)
  /** Connections of the proxies that were admitted, by rank, and back. */
  readonly #connectionOf = new Map<number, string>()
  readonly #rankOf = new Map<string, number>()
  readonly #sharing = new Sharing(this.#job, (rank, order) => this.#tell(rank, order))
  /** Of heartbeats: proxies learn it from the coordinator. */
  readonly #secret = randomBytes(32).toString('base64url')
  readonly #listeners: Listener[] = []
  #connections: AgentConnections | undefined
  #isInsecure = false
  /** Ends the wait for the ranks, with the next `#verdict`. */
  #conclude: (verdict: string) => void = () => {}
  /** Why there will be no job; empty: there will be one. Afterwards the launcher cannot be asked any more who somebody is. */
  #verdict: string | undefined
  /** Reports of proxies from before the job runs. */
  readonly #early: (readonly [rank: number, report: Report | undefined])[] = []
  /** Index: rank. Empty before the job runs. */
  #proxies: readonly RemoteHost[] = []
  #running: Job | undefined
  /** The launcher has signalled this process. Resolves when it has had time to signal the others, too. */
  #signalling: Promise<void> | undefined

  constructor(options: CoordinatorOptions) {
    this.#options = options
    this.#registration = new Registration(options.size)
  }

  async open(): Promise<void> {
    const { rendezvous, size, lease } = this.#options
    prepareSockets(size)
    const { addresses, keys } = await rendezvous.bindings()
    this.#isInsecure = keys === 'none'
    const connections = new AgentConnections(keys, this.#secret, lease, (name) => {
      const rank = this.#rankOf.get(name)
      if (rank !== undefined) this.#proxies[rank]?.sensed()
      return rank !== undefined
    })
    this.#connections = connections
    for (const alternatives of addresses) this.#listeners.push(await listenAtFirst(connections, alternatives))
    if (this.#isInsecure)
      process.stderr.write('zmpi: warning: ZMPI_INSECURE: whoever reaches these hosts can read and change messages\n')
    const endpoints = this.#listeners.map(({ endpoint }) => endpoint)
    await rendezvous.open?.({ endpoints, key: keys === 'none' ? keys : keys.publicKey })
  }

  /** Serves the job to its end. Resolves with its exit status. */
  async run(): Promise<number> {
    const { patience, size, rendezvous, causesOfAbsence = CAUSES } = this.#options
    const serving = this.#connections?.serve((name, frames) => this.#take(name, frames))
    const reason =
      (await this.#concluded(patience * 1000)) ??
      `of ${size} ranks these have not come within ${patience} s: ${rangesText(this.#registration.missing)}; ${causesOfAbsence}`
    this.#verdict = reason
    await rendezvous.close?.()
    let status = 1
    if (reason === '') status = await this.#runJob()
    else {
      this.#reportEarlyError()
      for (const rank of this.#connectionOf.keys()) this.#tell(rank, { type: 'refused', reason })
      await this.#concluded(LATE)
    }
    this.#connections?.close()
    await serving
    return status
  }

  /** Names the ranks that have not registered, and what may keep them. Undefined: all have registered. */
  get missing(): string | undefined {
    const { missing } = this.#registration
    const { causesOfAbsence = CAUSES } = this.#options
    const endpoints = this.#listeners.map(({ endpoint }) => endpoint).join(' or ')
    return missing.length === 0 ? undefined : `${ranksText(missing)} to reach it at ${endpoints}: ${causesOfAbsence}`
  }

  /** The launcher wants the job to end. */
  interrupt(signal: EndingSignal): void {
    if (this.#running === undefined) return this.#conclude('the launcher has ended the job')
    this.#signalling ??= pause(TIME_TO_SIGNAL)
    this.#running.end(signal)
  }

  /** Lets the launcher's signal reach the ranks first. Else a rank would get two signals, or fail for another one before it gets any. */
  #afterLauncher(action: () => void): void {
    if (this.#signalling === undefined) action()
    else void this.#signalling.then(action)
  }

  #tell(rank: number, order: Order): void {
    const connection = this.#connectionOf.get(rank)
    if (connection !== undefined) this.#connections?.send(connection, order)
  }

  /** Resolves with the verdict, or with undefined if there is none after so many milliseconds. */
  #concluded(milliseconds: number): Promise<string | undefined> {
    return within(milliseconds, new Promise<string>((resolve) => (this.#conclude = resolve)))
  }

  async #runJob(): Promise<number> {
    const { size, lease, killGrace, transport, logLevel } = this.#options
    const placements = this.#registration.placements(this.#listeners.map(({ endpoint }) => hostOf(endpoint)))
    const unified = unifyAlgorithms(placements.map(({ registrant }) => registrant.algorithms))
    if (unified !== undefined) process.stderr.write(`zmpi: warning: ${unified.warning}\n`)
    const sharing = await this.#sharing.share(transport === 'zmq' ? [] : placements)
    const facts = { job: this.#job, transport, logLevel, isInsecure: this.#isInsecure, lease, sharing }
    const output = new Output({ stdout: process.stderr, stderr: process.stderr, shared: true }, { size }, () => {})
    const log = createLogger(logLevel, 'zmpi', (line) => output.notice(line))
    const options = { timeout: undefined, killGrace, strict: false, lease }
    const ranks = placements.map(startOf)
    const entries = entriesOf(placements, facts).map((entry) => ({ ...entry, algorithms: unified?.text }))
    const request = { options, ranks, output, input: undefined, log, speaker: 'zmpi' } as const
    this.#running = new Job(request, (events) => this.#createAgent(ranks, entries, events))
    const ended = this.#running.run()
    for (const [rank, report] of this.#early) this.#hearOf(rank, report)
    const { exitCode } = await ended
    return exitCode
  }

  /** The proxies of all ranks as one agent, which starts nothing. */
  #createAgent(ranks: readonly RankStart[], entries: readonly Entry[], events: AgentEvents): Agent {
    const remaining = new Set(ranks.keys())
    let isExplained = this.#options.hasLogForEachHost !== true
    let hasSignalled = false
    const onGone = (rank: number): void => {
      remaining.delete(rank)
      events.onGone(rank)
      void this.#dismiss(rank)
    }
    const common = { login: [], lease: this.#options.lease, events: { ...events, onGone } }
    const proxies = ranks.map(
      (start, rank) => new RemoteHost({ ...common, ranks: [start], send: (order) => this.#tell(rank, order) }),
    )
    this.#proxies = proxies
    return {
      start: () => {
        for (const [rank, entry] of entries.entries())
          proxies[rank]?.adopt(rank, this.#registration.get(rank)?.pid ?? 0, entry)
      },
      tell: (rank, messages) => {
        const [first] = messages
        // All proxies but that of rank 0, which is this process, have ended with their ranks.
        if (first?.type === 'saving' && first.order.kind === 'release') releaseState(first.order)
        else if (messages.some(({ type }) => type === 'gone'))
          this.#afterLauncher(() => proxies[rank]?.tell(rank, messages))
        else proxies[rank]?.tell(rank, messages)
      },
      signal: (signal) => {
        if (!isExplained) isExplained = this.#explainEnd(remaining)
        // A rank that can end by itself does so with the code of the job, unless it has had its time for that.
        const mayStop = signal === 'SIGTERM' || (signal === 'SIGKILL' && !hasSignalled)
        const order = { type: 'signal', signal, code: mayStop ? (this.#running?.status ?? 1) : undefined } as const
        this.#afterLauncher(() => ranks.forEach((_, rank) => this.#tell(rank, order)))
        hasSignalled = true
      },
      close: () => Promise.all(proxies.map((_, rank) => this.#dismiss(rank))).then(() => {}),
    }
  }

  /**
   * Lets a rank exit, and its proxy with it, because the launcher may wait for both. If the rank has failed, the launcher may then kill all
   * others at once. So the report comes first.
   */
  async #dismiss(rank: number): Promise<void> {
    await this.#running?.untilReported()
    if (this.#running?.failure === undefined) this.#proxies[rank]?.tell(rank, [{ type: 'excused' }])
    await this.#proxies[rank]?.close()
  }

  /**
   * Tells one of the remaining ranks of each other host why the job ends. Rank 0 has the report, but Kubernetes may delete its pod and
   * its log. Returns false if the job has not failed.
   */
  #explainEnd(remaining: ReadonlySet<number>): boolean {
    const failure = this.#running?.failure
    if (failure === undefined) return false
    const cause = describeFailure(failure)
    const home = this.#registration.get(0)?.host
    const told = new Set([home?.id])
    for (const rank of remaining) {
      const host = this.#registration.get(rank)?.host
      if (told.has(host?.id)) continue
      told.add(host?.id)
      const text = `rank ${rank} on ${host?.name} ends with its job: ${cause}; see the log of rank 0 on ${home?.name}`
      this.#tell(rank, { type: 'notice', text })
    }
    return true
  }

  /** Refuses processes that are no proxies of this job. They do not affect the others. */
  async #take(connection: string, frames: readonly Buffer[] | undefined): Promise<void> {
    try {
      const report = frames && decode<Report>(frames).message
      if (report?.type === 'register') return await this.#register(connection, report)
      const rank = this.#rankOf.get(connection)
      if (rank === undefined) return
      if (report === undefined) this.#rankOf.delete(connection)
      // All ranks have come and gone, and know why there is no job.
      if (this.#verdict && this.#registration.isComplete && this.#rankOf.size === 0) this.#conclude('')
      if (!this.#verdict) this.#hearOf(rank, report)
    } catch (error) {
      const reason = `rank 0 cannot make out what it has said: ${(error as Error).message}`
      this.#connections?.send(connection, { type: 'refused', reason })
    }
  }

  /** @param report undefined: the connection to the proxy of this rank has ended */
  #hearOf(rank: number, report: Report | undefined): void {
    const proxy = this.#proxies[rank]
    if (proxy === undefined) return this.#hearEarly(rank, report)
    if (report === undefined) {
      const isAtHome = this.#registration.get(rank)?.host.id === this.#registration.get(0)?.host.id
      return proxy.lose(`the connection to rank ${rank} has ended`, isAtHome)
    }
    proxy.hear({ message: report, bytes: undefined })
    // The launcher that has started the rank sees to what it leaves.
    if (report.type === 'ended') proxy.hear({ message: { type: 'gone', rank }, bytes: undefined })
  }

  /** Without one of the ranks there will be no job, unless the rank has ended well. */
  #hearEarly(rank: number, report: Report | undefined): void {
    if (report?.type === 'shared') return this.#sharing.answered(rank, report.path)
    this.#early.push([rank, report])
    let how: string | undefined
    if (report === undefined) how = 'was lost'
    else if (report.type === 'ended' && report.code !== 0) how = describeEnd(report.code, undefined)
    else if (report.type === 'said' && report.message.type === 'abort')
      how = `aborted the job with code ${report.message.code}`
    if (how === undefined) return
    const { pid, host } = this.#registration.get(rank) ?? {}
    this.#conclude(`rank ${rank} on ${host?.name} (pid ${pid}) ${how} before all ranks had come`)
    this.#sharing.giveUp()
  }

  /** Reports the first rank that an uncaught error has ended before the job could run. */
  #reportEarlyError(): void {
    const errors = new Map<number, string>()
    for (const [rank, report] of this.#early) {
      if (report?.type === 'said' && report.message.type === 'uncaught') errors.set(rank, report.message.text)
      const error = errors.get(rank)
      if (report?.type !== 'ended' || error === undefined) continue
      const { pid, host } = this.#registration.get(rank) ?? {}
      const failure = { kind: 'process', rank, end: { code: report.code, signal: undefined } } as const
      const failed = { rank, host: host?.name ?? '', pid, isLocal: false, command: '' }
      const facts = { failure, rank: failed, lastWords: wordsOfUncaught(error), others: 0, activity: [] }
      return void process.stderr.write(failureBlock({ ...facts, speaker: 'zmpi' }))
    }
  }

  async #register(connection: string, registrant: Registrant): Promise<void> {
    if (!isRegistrant(registrant)) throw new Error('a registration that does not say who comes')
    const { rank, via } = registrant
    // A refusal would end its search for its own job.
    if (registrant.job !== undefined && registrant.job !== this.#options.rendezvous.job)
      return this.#connections?.send(connection, { type: 'goodbye' })
    const reason = await this.#objection(registrant)
    if (reason !== undefined) return this.#connections?.send(connection, { type: 'refused', reason })
    // It has come by another way already.
    if (this.#connectionOf.has(rank)) return
    this.#connectionOf.set(rank, connection)
    this.#rankOf.set(connection, rank)
    if (this.#verdict !== undefined) return this.#tell(rank, { type: 'refused', reason: this.#verdict })
    // A socket that listens everywhere has one port for all addresses.
    const { heartbeatPort = 0 } =
      this.#listeners.find(({ endpoint }) => [hostOf(via), '0.0.0.0', '::'].includes(hostOf(endpoint))) ?? {}
    this.#tell(rank, { type: 'welcome', lease: this.#options.lease, heartbeatPort, secret: this.#secret })
    if (this.#registration.isComplete) this.#conclude('')
  }

  async #objection(registrant: Registrant): Promise<string | undefined> {
    const { rank, token } = registrant
    if (this.#verdict === '') return 'all ranks of the job have come already'
    const isNew = this.#verdict === undefined && !this.#connectionOf.has(rank)
    if (isNew && (await this.#options.rendezvous.confirms?.(rank, token)) === false)
      return 'its launcher knows of another one'
    return this.#registration.admit(registrant)
  }
}

/** The memory that the ranks of a host share: the proxy of the first creates it, and all say whether they can open it. */
export class Sharing {
  readonly #job: number
  readonly #tell: (rank: number, order: Order) => void
  /** A rank's proxy has answered: where the memory is, or an empty path. */
  answered: (rank: number, path: string) => void = () => {}
  /** Ends a round without them. */
  #endRound: () => void = () => {}
  #isHopeless = false

  constructor(job: number, tell: (rank: number, order: Order) => void) {
    this.#job = job
    this.#tell = tell
  }

  /** Resolves with the hosts, by id, where all ranks have opened their memory. */
  async share(placements: readonly RankPlacement[]): Promise<ReadonlySet<string>> {
    const sharing = placements.filter(({ neighbours }) => neighbours.length > 1)
    const first = sharing.filter(({ localRank }) => localRank === 0)
    const created = await this.#ask(first, () => '')
    const pathOf = ({ neighbours: [rank = 0] }: RankPlacement): string => created.get(rank) ?? ''
    const able = sharing.filter((placement) => pathOf(placement) !== '')
    const opened = await this.#ask(able, pathOf)
    const hosts = new Set(first.map(({ registrant }) => registrant.host.id))
    for (const { registrant } of sharing) if (!opened.get(registrant.rank)) hosts.delete(registrant.host.id)
    return hosts
  }

  /** A rank has left: nobody needs the answers any more. */
  giveUp(): void {
    this.#isHopeless = true
    this.#endRound()
  }

  /** Resolves with the paths when all have answered, or nobody needs the answers any more. */
  async #ask(
    placements: readonly RankPlacement[],
    pathOf: (placement: RankPlacement) => string,
  ): Promise<ReadonlyMap<number, string>> {
    const answers = new Map<number, string>()
    if (placements.length === 0 || this.#isHopeless) return answers
    const done = new Promise<void>((resolve) => {
      this.#endRound = resolve
      this.answered = (rank, path) => {
        answers.set(rank, path)
        if (answers.size === placements.length) resolve()
      }
    })
    for (const placement of placements) {
      const { registrant, neighbours } = placement
      this.#tell(registrant.rank, { type: 'share', path: pathOf(placement), ranks: neighbours.length, job: this.#job })
    }
    await done
    return answers
  }
}

/** Listens at the first address that no other program uses. */
async function listenAtFirst(
  connections: AgentConnections,
  [address = '', ...others]: readonly string[],
): ReturnType<AgentConnections['listen']> {
  try {
    return await connections.listen(address)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EADDRINUSE' && others.length > 0)
      return listenAtFirst(connections, others)
    const reason = (error as Error).message
    throw new Error(`cannot listen at ${address}: ${reason}; choose another by ZMPI_RENDEZVOUS`, { cause: error })
  }
}

function isRegistrant(value: { readonly [K in keyof Registrant]?: unknown }): value is Registrant {
  const { protocol, version: theirs, rank, size, instance, token, pid, host, via, address, routes } = value
  const isHost = typeof host === 'object' && host !== null && 'name' in host && 'id' in host
  return (
    [protocol, rank, size, pid].every((number) => Number.isSafeInteger(number)) &&
    isHost &&
    [theirs, instance, token, via, address, host.name, host.id, ...Object.values(routes ?? {})].every(
      (text) => typeof text === 'string',
    )
  )
}

export interface RankPlacement {
  readonly registrant: Registrant
  readonly localRank: number
  /** World ranks on its host, in order. */
  readonly neighbours: readonly number[]
  /** The address of its host at which ranks of other hosts reach it; undefined when all are on one host. */
  readonly address: string | undefined
}

export class Registration {
  readonly #size: number
  readonly #registrants = new Map<number, Registrant>()

  constructor(size: number) {
    this.#size = size
  }

  /** Takes a rank in, or says why not. */
  admit(registrant: Registrant): string | undefined {
    const { rank, size, protocol, version: theirs, instance, host, pid } = registrant
    if (protocol !== PROTOCOL || theirs !== version)
      return `it has zmpi ${theirs}, rank 0 has zmpi ${version}: install the same version on all hosts`
    if (size !== this.#size || !(rank >= 0 && rank < size))
      return `it is rank ${rank} of ${size}, but rank 0 is one of ${this.#size}`
    const known = this.#registrants.get(rank)
    if (known !== undefined && known.instance !== instance)
      return (
        `rank ${rank} is process ${known.pid} on ${known.host.name} already, this is process ${pid} on ${host.name}: ` +
        'has a rank started another program that uses zmpi?'
      )
    this.#registrants.set(rank, registrant)
    return undefined
  }

  get(rank: number): Registrant | undefined {
    return this.#registrants.get(rank)
  }

  get isComplete(): boolean {
    return this.#registrants.size === this.#size
  }

  get missing(): number[] {
    return Array.from({ length: this.#size }, (_, rank) => rank).filter((rank) => !this.#registrants.has(rank))
  }

  /**
   * When all have come, index: rank.
   * @param own the addresses at which the coordinator listens, the preferred one first
   */
  placements(own: readonly string[] = []): RankPlacement[] {
    const registrants = [...this.#registrants.values()].toSorted((one, other) => one.rank - other.rank)
    const hosts = new Map<string, number[]>()
    for (const { host, rank } of registrants) hosts.getOrInsert(host.id, []).push(rank)
    const home = registrants[0]?.host.id
    // The neighbours of the coordinator may have come by any of its addresses; the others by one that leads to it.
    const outside = registrants.filter(({ host }) => host.id !== home).map(({ via }) => hostOf(via))
    // A rank that has come by a later address may lack the networks before it. So all ranks take the last network in use.
    const common = own.findLast((address) => outside.includes(address)) ?? outside[0]
    return registrants.map((registrant) => {
      const neighbours = hosts.get(registrant.host.id) ?? []
      const shared = registrant.host.id === home ? common : registrant.routes?.[common ?? '']
      const address = registrant.isChosen ? registrant.address : (shared ?? registrant.address)
      return {
        registrant,
        neighbours,
        localRank: neighbours.indexOf(registrant.rank),
        // Containers of one machine are several hosts, although they have met at a socket without an address.
        address: common === undefined ? undefined : address || '127.0.0.1',
      }
    })
  }
}

/** A rank as its job knows it. Nobody starts it: there is no command. */
function startOf({ registrant: { rank, host }, localRank, neighbours }: RankPlacement): RankStart {
  const place = { name: host.name, user: undefined, slots: 0, maxSlots: undefined, cores: [], isLocal: false }
  return {
    placement: { rank, application: 0, host: place, localRank, localSize: neighbours.length, core: undefined },
    command: [],
    environment: {},
    workingDirectory: '',
    hasInput: false,
  }
}

interface EntryFacts extends Pick<RankEnvironment, 'job' | 'transport' | 'logLevel'> {
  readonly isInsecure: boolean
  readonly lease: number
  /** Hosts whose ranks share memory, by id. */
  readonly sharing: ReadonlySet<string>
}

/** Index: rank, as in `placements`. */
export function entriesOf(placements: readonly RankPlacement[], facts: EntryFacts): Entry[] {
  const { isInsecure, lease, sharing, ...common } = facts
  const keys = isInsecure ? 'none' : createKeys()
  const name = randomBytes(16).toString('hex')
  const isAlone = placements.every(({ address }) => address === undefined) && process.platform === 'linux'
  const known = [...new Set(placements.map(({ registrant }) => registrant.host.id))]
  const hosts = placements.map(({ registrant }) => known.indexOf(registrant.host.id))
  return placements.map(({ registrant: { rank, host }, localRank, neighbours, address = '127.0.0.1' }) => {
    const place = { rank, size: placements.length, localRank, localSize: neighbours.length, neighbours }
    // Where the memory is, the proxy of the rank knows.
    const segment = sharing.has(host.id) ? 'open' : ''
    const bind = isAlone ? `ipc://@zmpi-${name}-${rank}` : anyPort(address)
    return {
      environment: { ...common, ...place, directory: '', controlFd: 0, controlPath: '', segment },
      network: { bind, keys, lease, hosts },
    }
  })
}
