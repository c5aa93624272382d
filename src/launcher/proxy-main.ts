/**
 * The agent of one rank that another launcher has started. The rank starts this process when it imports zmpi.
 *
 * The proxy finds the coordinator in the proxy of rank 0, registers its rank there, and passes on what rank and coordinator say to
 * each other, also while the rank computes. It reports the end of the rank's process, and ends that process when the job ends.
 * The proxy of rank 0 lives until the end of the job.
 */
import { randomBytes, randomUUID } from 'node:crypto'
import { openSync } from 'node:fs'
import { Socket } from 'node:net'
import { hostname } from 'node:os'
import { readOr } from '../errors.ts'
import type { AgentMessage, Entry, RankMessage } from '../protocol/control.ts'
import { detectEngine, surroundingsOf, type Engine, type RankPlace } from '../bootstrap/engine.ts'
import { pause } from '../globals.ts'
import { createLogger, type Logger } from '../logger.ts'
import { version } from '../package.ts'
import { warningOfOtherSystem } from '../transport/native.ts'
import { createSegment } from '../transport/shared-memory/segment.ts'
import { StateLock } from './claims.ts'
import { Coordinator } from './direct/coordinator.ts'
import { UnknownPlace, createRendezvous, type CoordinatorAddress, type Rendezvous } from './direct/rendezvous.ts'
import { schedulerOf } from './hosts.ts'
import { ControlChannel } from './local-agent.ts'
import { readDefaults, secondsOf } from './options.ts'
import { hostIdentity, sendSignal } from './processes.ts'
import { addressOn, hostOf, localAddressTowards } from './remote/addresses.ts'
import { LauncherConnection } from './remote/connection.ts'
import { RouteChecks } from './remote/routes.ts'
import { PROTOCOL, type Order, type Registrant } from '../protocol/agents.ts'
import { setWaitLimit, within } from '../wait-limits.ts'

const RANK_FD = 3
/** Milliseconds in which the rank may end by itself before it gets a signal. */
const CHANCE = 500
/** Milliseconds in which the others can be told that the rank has failed before it has joined. */
const LAST_CHANCE = 5000
/** Milliseconds between SIGTERM and SIGKILL for a rank whose coordinator is lost. */
const GRACE = 5000
/** Milliseconds between two attempts to reach the coordinator, which double up to the latter. */
const FIRST_PAUSE = 50
const LONGEST_PAUSE = 1000
/** Milliseconds after which a rank that waits for others says so. Each further message takes twice as long. */
const FIRST_NOTICE = 5000
/** Milliseconds for an attempt: somebody who is not the coordinator may listen there, and say nothing. */
const ATTEMPT = 15_000

const CAUSES = 'it may have failed before (see what it printed), or a firewall keeps this process out'

const environment = process.env
const isPlaceNamed = Boolean(environment['ZMPI_RENDEZVOUS'])
const wanted = environment['ZMPI_INTERFACE'] || undefined

/** The rank's process, and this process as its agent once the coordinator has welcomed it. */
class AdoptedRank {
  readonly #pid: number
  readonly #channel: ControlChannel
  /** Sent as soon as there is a connection. */
  readonly #early: RankMessage[] = []
  #rank = 0
  #coordinator: LauncherConnection | undefined
  /** The memory that the ranks of this host share, open as long as this process lives. */
  #segment: number | undefined
  #routes: RouteChecks | undefined
  /** The rank has ended, or is about to. */
  isLeaving = false
  onLeave: () => void = () => {}
  /** Undefined: the rank has been killed. */
  #code: number | undefined
  #listensToSigterm = false
  /** The signals that the rank has had, from the launcher or from this process. */
  readonly signals = new Set<NodeJS.Signals>()
  readonly #stateLock = new StateLock()
  dismiss: () => void = () => {}
  readonly #dismissed = new Promise<void>((resolve) => (this.dismiss = resolve))

  constructor(pid: number) {
    this.#pid = pid
    const socket = new Socket({ fd: RANK_FD, readable: true, writable: true })
    this.#channel = new ControlChannel(socket, (message) => this.#hear(message))
    void this.#channel.closed.then(() => this.#leave(undefined))
  }

  tell(...messages: Parameters<ControlChannel['send']>[0]): void {
    const answer = (message: AgentMessage): void => this.tell(message)
    const report = (message: RankMessage): void => this.#hear(message)
    this.#channel.send(messages.filter((message) => !this.#stateLock.obey(message, answer, report)))
  }

  /** The rank's exit status may follow from the last messages. They wait here while it has not read the earlier ones. */
  flush(): Promise<void> {
    return this.#channel.flush()
  }

  /** Not before there is a job, nor when the rank ends by itself. */
  kill(signal: NodeJS.Signals): void {
    if (this.#coordinator !== undefined && !this.isLeaving) sendSignal(this.#pid, signal)
  }

  /**
   * Ends the rank by a signal, unless it has had that one: a second one would kill a program that cleans up in a listener of `once`.
   * @param code the rank may first exit with this code, if the signal would only kill it
   */
  end(signal: NodeJS.Signals, code: number | undefined): void {
    if (this.signals.has(signal)) return
    this.signals.add(signal)
    if (code === undefined || (signal === 'SIGTERM' && this.#listensToSigterm)) return this.kill(signal)
    this.tell({ type: 'stop', code, isAtOnce: signal === 'SIGKILL' })
    setTimeout(() => this.kill(signal), CHANCE)
  }

  /** Obeys the coordinator until this process is not needed any more. Rejects if the connection ends. `onEntry`: all ranks have come. */
  async serve(rank: number, coordinator: LauncherConnection, onEntry: () => void): Promise<void> {
    this.#rank = rank
    this.#coordinator = coordinator
    for (const message of this.#early) this.#hear(message)
    if (this.isLeaving) this.#reportEnd()
    await Promise.race([this.#obeyAll(coordinator, onEntry), this.#dismissed])
  }

  async #obeyAll(coordinator: LauncherConnection, onEntry: () => void): Promise<void> {
    for (;;) {
      const { message } = await coordinator.receive()
      switch (message.type) {
        case 'refused':
          return this.tell(message)
        case 'goodbye':
          return this.tell({ type: 'farewell' })
        case 'share':
          coordinator.send({ type: 'shared', path: this.#share(message) })
          break
        case 'adopt':
          onEntry()
          this.#enter(message.entry)
          break
        case 'notice':
          process.stderr.write(`zmpi: ${message.text}\n`)
          break
        case 'tell':
          for (const told of message.messages) this.#routes?.hear(this.#rank, told)
          this.tell(...message.messages)
          break
        case 'signal':
          this.end(message.signal, message.code)
          break
        default:
      }
    }
  }

  /** Creates or opens the memory of this host. Keeps it open, since whoever has created it may end before others open it. */
  #share({ path, ranks, job }: Order & { readonly type: 'share' }): string {
    if (path === '') {
      const segment = createSegment(ranks, job)
      return typeof segment === 'string' ? '' : segment.path
    }
    this.#segment = readOr(undefined, () => openSync(path, 'r+'))
    return this.#segment === undefined ? '' : path
  }

  #enter(entry: Entry): void {
    const { environment: facts, network } = entry
    const segment = facts.segment === '' ? '' : `/proc/${process.pid}/fd/${this.#segment}`
    this.#routes = network && new RouteChecks(network, (_, cut) => this.#hear(cut))
    this.tell({ type: 'entry', entry: { ...entry, environment: { ...facts, segment } } })
  }

  #hear(message: RankMessage): void {
    if (message.type === 'exit') this.#leave(message.code)
    else if (message.type === 'listens') this.#listensToSigterm = message.isListening
    else if (this.#coordinator === undefined) this.#early.push(message)
    else this.#coordinator.send({ type: 'said', rank: this.#rank, message })
  }

  /** The rank's process will end with this code, and waits until the coordinator knows that. Undefined: it has ended. */
  #leave(code: number | undefined): void {
    // One that ends well waits for the others to come. Else they should learn of it.
    if (this.#coordinator === undefined && code !== 0)
      setWaitLimit(() => {
        if (this.#coordinator === undefined) process.exit(1)
      }, LAST_CHANCE)
    if (this.isLeaving) return
    this.isLeaving = true
    this.#code = code
    this.#reportEnd()
    this.onLeave()
  }

  #reportEnd(): void {
    this.#coordinator?.send({ type: 'ended', rank: this.#rank, code: this.#code })
  }
}

const rank = new AdoptedRank(Number(process.argv[2]))
let coordinator: Coordinator | undefined
/** Why the last search for rank 0 has failed. */
let obstacle: unknown

function refuse(reason: string): never {
  rank.tell({ type: 'refused', reason })
  rank.kill('SIGKILL')
  process.exit(1)
}

/** The connection to the coordinator has ended, or it is silent. After the rank it may be, before the job is over. */
function lost(place: RankPlace, how: string): void {
  if (rank.isLeaving) return rank.dismiss()
  process.stderr.write(
    `zmpi: rank ${place.rank} on ${hostname()} has lost rank 0, which holds the job together: ${how}\n`,
  )
  rank.end('SIGTERM', 1)
  // A rank that exits waits for the coordinator's farewell, or for the end of this process.
  rank.onLeave = () => process.exit(1)
  setTimeout(() => {
    rank.kill('SIGKILL')
    process.exit(1)
  }, GRACE)
}

async function serve(engine: Engine): Promise<void> {
  const patience = secondsOf('ZMPI_START_TIMEOUT', environment, engine.patience)
  const { transport, lease, killGrace } = readDefaults(environment)
  if (wanted !== undefined) addressOn(wanted, undefined, 'ZMPI_INTERFACE')
  const [place, rendezvous] = await createRendezvous(engine, wanted)
  if (engine.place === undefined) rank.tell({ type: 'place', ...place })
  const logLevel = environment['ZMPI_LOG_LEVEL'] ?? 'warn'
  const log = createLogger(logLevel, `proxy of rank ${place.rank}`, (text) => process.stderr.write(text))
  log.debug({ place, meeting: engine.meeting.kind, uptime: process.uptime() }, 'proxy has begun')
  let running: Promise<number> | undefined
  if (place.rank === 0) {
    const warning = transport === 'zmq' ? undefined : warningOfOtherSystem()
    if (warning !== undefined) process.stderr.write(`zmpi: warning: ${warning}\n`)
    const settings = { patience, lease, killGrace, transport, logLevel }
    coordinator = new Coordinator({ ...engine, ...settings, size: place.size, rendezvous })
    await coordinator.open()
    running = coordinator.run()
  }
  const stopNotices = giveNotice(place, patience)
  const { connection, welcome } = await approach(place, rendezvous, patience, lease, log)
  log.debug({ lease: welcome.lease }, 'found rank 0')
  if (place.rank !== 0) await rendezvous.close?.()
  await rank.serve(place.rank, connection, () => {
    stopNotices()
    connection.keepAlive(welcome.lease, welcome.heartbeatPort, welcome.secret, (silence) =>
      lost(place, `it has been silent for ${silence} s`),
    )
  })
  stopNotices()
  connection.close()
  const status = await running
  if (status !== undefined) rank.tell({ type: 'stop', code: status })
  await rank.flush()
  process.exit(0)
}

/** Tells the user for whom the job waits, until the function that it returns is called. Rank 1 speaks for all that wait for rank 0. */
function giveNotice({ rank: own }: RankPlace, patience: number): () => void {
  let waited = 0
  let timer: NodeJS.Timeout | undefined
  const wait = (delay: number): void => {
    timer = setWaitLimit(() => {
      waited += delay
      const first = obstacle instanceof UnknownPlace ? `rank 0: ${obstacle.message}` : 'rank 0'
      const others = own === 0 ? coordinator?.missing : first
      const time = `${waited / 1000} s`
      const limit = `the limit is ${patience} s (ZMPI_START_TIMEOUT)`
      if (others !== undefined)
        process.stderr.write(`zmpi: rank ${own} on ${hostname()} has waited ${time} for ${others}; ${limit}\n`)
      wait(2 * delay)
    }, delay)
  }
  if (own < 2) wait(FIRST_NOTICE)
  return () => clearTimeout(timer)
}

interface Member {
  readonly connection: LauncherConnection
  readonly welcome: Order & { readonly type: 'welcome' }
}

/** The coordinator was found, and does not want this process. */
class CoordinatorRefusal extends Error {}
/** The coordinator of another job was found. That of this job may still come. */
class OtherJob extends Error {}

const isKnownCause = (error: unknown): boolean => error instanceof UnknownPlace || error instanceof OtherJob

/** Tries all endpoints of the coordinator until one answers. Rejects if the coordinator refuses, or is not found in time. */
async function approach(
  place: RankPlace,
  rendezvous: Rendezvous,
  patience: number,
  lease: number,
  log: Logger,
): Promise<Member> {
  let limit: NodeJS.Timeout | undefined
  const over = new Promise<undefined>((resolve) => (limit = setWaitLimit(() => resolve(undefined), patience * 1000)))
  let isOver = false
  void over.then(() => (isOver = true))
  for (let delay = FIRST_PAUSE; ; delay = Math.min(2 * delay, LONGEST_PAUSE)) {
    const earlier = obstacle
    try {
      const found = await Promise.race([rendezvous.find(), over])
      if (found === undefined) throw new Error('not all ranks have come')
      obstacle = undefined
      const { endpoints, fallback = [], key } = found
      log.debug({ endpoints, fallback }, 'looking for rank 0')
      const all = [...endpoints, ...fallback]
      const routes = await routesTo(all)
      const registrantVia = (via: string): Registrant => introduce(place, rendezvous, via, routes)
      let member = await tryEndpoints(endpoints, key, over, lease, place, registrantVia)
      if (fallback.length > 0 && !isOver)
        member ??= await tryEndpoints(fallback, key, over, lease, place, registrantVia)
      if (member === undefined) throw new Error(`it does not answer at ${all.join(', ')}`)
      clearTimeout(limit)
      return member
    } catch (error) {
      if (error instanceof CoordinatorRefusal) throw error
      // An attempt that the time limit has cut short must not hide a cause that is known.
      obstacle = isOver && isKnownCause(earlier) ? earlier : error
    }
    const reason = obstacle instanceof Error ? obstacle.message : String(obstacle)
    log.debug({ reason }, 'not found yet')
    if (await Promise.race([pause(delay).then(() => false), over.then(() => true)])) {
      const causes = isKnownCause(obstacle) ? '' : `; ${CAUSES}`
      throw new Error(`rank 0, where the ranks meet, was not reached within ${patience} s: ${reason}${causes}`)
    }
  }
}

/** Tries all endpoints at once. Resolves with the first that answers before the time for the start is `over`, if one does. */
async function tryEndpoints(
  endpoints: readonly string[],
  key: CoordinatorAddress['key'],
  over: Promise<undefined>,
  lease: number,
  place: RankPlace,
  registrantVia: (via: string) => Registrant,
): Promise<Member | undefined> {
  const connections: LauncherConnection[] = []
  let chosen: LauncherConnection | undefined
  const attempts = endpoints.map(async (endpoint): Promise<Member> => {
    let isMember = false
    let broken: (how: string) => void = () => {}
    const failed = new Promise<never>((_, reject) => (broken = (how) => reject(new Error(how))))
    failed.catch(() => {})
    const connection = new LauncherConnection({
      mayBeStopped: schedulerOf(process.env) !== undefined,
      // Processes of other hosts may have the same number.
      name: randomUUID(),
      endpoint,
      keys: key === 'none' ? key : { publicKey: key },
      lease,
      broken: (how) => (isMember ? lost(place, how) : broken(how)),
    })
    connections.push(connection)
    connection.send({ type: 'register', ...registrantVia(endpoint) })
    const { message } = await Promise.race([connection.receive(), failed])
    if (message.type === 'refused') throw new CoordinatorRefusal(message.reason)
    if (message.type === 'goodbye') throw new OtherJob('another job meets there; give each job its own ZMPI_RENDEZVOUS')
    if (message.type !== 'welcome') throw new Error(`it says ${message.type} first`)
    isMember = true
    return { connection, welcome: message }
  })
  try {
    const member = await within(ATTEMPT, Promise.race([Promise.any(attempts), over]))
    chosen = member?.connection
    return member
  } catch (error) {
    const errors: unknown[] = (error as AggregateError).errors
    // Another job is only in the way at a place that the user has named.
    const reason = errors.find((one) => one instanceof CoordinatorRefusal || (one instanceof OtherJob && isPlaceNamed))
    if (reason !== undefined) throw reason
    return undefined
  } finally {
    for (const connection of connections) if (connection !== chosen) connection.close()
  }
}

const instance = randomBytes(16).toString('hex')

/** For the host of each endpoint to which a route leads, the address of this host on that route. */
async function routesTo(endpoints: readonly string[]): Promise<Record<string, string>> {
  const routes: Record<string, string> = {}
  for (const host of new Set(endpoints.map(hostOf))) {
    const own = host === '' ? '' : await localAddressTowards(host).catch(() => undefined)
    if (own !== undefined) routes[host] = own
  }
  return routes
}

function introduce(
  place: RankPlace,
  { token = '', job }: Rendezvous,
  via: string,
  routes: Readonly<Record<string, string>>,
): Registrant {
  const towards = routes[hostOf(via)]
  if (towards === undefined) throw new Error(`no route leads to ${via}`)
  return {
    protocol: PROTOCOL,
    version,
    ...place,
    instance,
    token,
    job,
    pid: Number(process.argv[2]),
    host: { name: hostname(), id: hostIdentity() },
    via,
    address: wanted === undefined ? towards : addressOn(wanted),
    isChosen: wanted !== undefined,
    routes,
    algorithms: process.env['ZMPI_ALGORITHM'],
  }
}

// The launcher's signals reach whole groups. The rank decides what they mean to it.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
  process.on(signal, () => {
    rank.signals.add(signal)
    coordinator?.interrupt(signal)
  })
for (const signal of ['SIGUSR1', 'SIGUSR2', 'SIGALRM'] as const) process.on(signal, () => {})
process.on('uncaughtException', (error) => refuse(`its proxy has failed: ${error.stack ?? String(error)}`))
process.stderr.on('error', () => {})

try {
  const engine = detectEngine(surroundingsOf(environment))
  if (engine === undefined) throw new Error('its proxy finds no launcher in its environment')
  await serve(engine)
} catch (error) {
  refuse(error instanceof Error ? error.message : String(error))
}
