/**
 * The agents of a job on several hosts as one agent. It starts no rank before every host is ready, so a host that cannot be used is
 * reported before any program has run.
 */
import { join } from 'node:path'
import { readOr } from '../../errors.ts'
import { jsonOf, ownRandom, pause } from '../../globals.ts'
import type { AgentMessage, Network } from '../../protocol/control.ts'
import type { Logger } from '../../logger.ts'
import type { Protection } from '../../transport/zeromq/keys.ts'
import { createKeys, prepareSockets } from '../../transport/zeromq/sockets.ts'
import { version } from '../../package.ts'
import type { Agent, AgentEvents, HostFailure, RankStart } from '../agent.ts'
import type { Host } from '../mapping.ts'
import { isJobDirectory, type Reaper } from '../reaper.ts'
import { quoteForShell } from '../../text.ts'
import { AGENT_SCRIPT, outputOf } from '../spawn.ts'
import { PROTOCOL, decode, sealSecret, type AgentStart, type HostScript, type Report } from '../../protocol/agents.ts'
import { setWaitLimit } from '../../wait-limits.ts'
import { addressOn, anyPort, localAddressTowards } from './addresses.ts'
import { AgentConnections, type Listener } from './connection.ts'
import { RemoteHost } from './remote-host.ts'
import { LAST, Start, explainEnd, nameOf, writeInputFile, type Failure, type Starter } from './starters.ts'

/** Commands under way at once: sshd drops logins when they are many. */
const AT_ONCE = 16
const ATTEMPTS = 5
const FIRST_PAUSE = 300
/** Milliseconds in which other hosts may fail as well, so that they are told together. */
const TOGETHER = 500
/** Seconds for what is left on hosts to be removed. */
const SWEEP = 10
/** Most hosts that a warning names. */
const MOST_NAMED = 8

/** The part of the bundle that must be the same on all hosts, because ranks exchange messages by it. */
export const LIBRARY: string = join(AGENT_SCRIPT, '../../chunks', 'communication.js')

export interface FleetOptions {
  readonly starter: Starter
  /** The part of the script that is the same for all hosts. */
  readonly script: Omit<HostScript, 'ranks' | 'hosts' | 'keys' | 'lease'>
  readonly isInsecure: boolean
  readonly startLimit: number
  readonly lease: number
  /** The job does not keep this process alive. */
  readonly isBackground: boolean
  /** See `AgentStart`. */
  readonly mayBeStopped: boolean
  readonly reaper: Reaper
  readonly createLocal: (network: Network | undefined, events: AgentEvents) => Agent
  readonly log: Logger
  readonly warn: (text: string) => void
}

export class Fleet implements Agent {
  readonly #options: FleetOptions
  readonly #events: AgentEvents
  /** By the names of their connections. */
  readonly #hosts = new Map<string, RemoteHost>()
  readonly #hostOfRank = new Map<number, RemoteHost>()
  readonly #starts: Start[] = []
  /** Where agents find this process, by its address that leads to them. */
  readonly #listeners = new Map<string, Promise<Listener>>()
  readonly #keys: Protection
  readonly #connections: AgentConnections
  #ranks: readonly RankStart[] = []
  #local: Agent | undefined
  #state: 'starting' | 'running' | 'over' = 'starting'

  constructor(options: FleetOptions, events: AgentEvents) {
    this.#options = options
    this.#events = events
    prepareSockets(options.script.size)
    this.#keys = options.isInsecure ? 'none' : createKeys()
    this.#connections = new AgentConnections(this.#keys, sealSecret(this.#keys), options.lease, (name) => {
      const host = this.#hosts.get(name)
      host?.sensed()
      return host !== undefined
    })
  }

  start(ranks: readonly RankStart[]): void {
    this.#ranks = ranks
    this.#begin(ranks).catch((error: unknown) => {
      const reason = error instanceof Error ? error.message : String(error)
      this.#fail([{ hosts: [], reason, words: [] }])
    })
  }

  tell(rank: number, messages: readonly AgentMessage[]): void {
    const agent = this.#hostOfRank.get(rank) ?? this.#local
    agent?.tell(rank, messages)
  }

  signal(signal: NodeJS.Signals): void {
    if (this.#state === 'starting' && ['SIGINT', 'SIGTERM', 'SIGKILL'].includes(signal)) return this.#abandon()
    if (this.#state !== 'running') return
    this.#local?.signal(signal)
    for (const host of this.#hosts.values()) host.signal(signal)
  }

  async close(): Promise<void> {
    const { starter } = this.#options
    const isPatient = starter.mustEndByItself === true && this.#state === 'running'
    this.#state = 'over'
    await Promise.all([this.#local?.close(), ...[...this.#hosts.values()].map((host) => host.close())])
    this.#connections.close()
    const ends = await Promise.all(this.#starts.map((start) => start.end(isPatient)))
    if (ends.some((end) => end?.signal !== undefined)) await this.#sweep()
  }

  /** The common start was killed, and perhaps agents together with their reapers. */
  async #sweep(): Promise<void> {
    const { starter, log } = this.#options
    const left = [...this.#hosts].map(([name, { directory = '' }]) => [name, directory] as const)
    const directories = new Map(left.filter(([, directory]) => isJobDirectory(directory)))
    if (directories.size === 0 || starter.sweep === undefined) return
    const command = starter.sweep(directories)
    await outputOf(command, starter.environment, SWEEP).catch((error: unknown) =>
      log.info({ command, error }, 'in vain'),
    )
  }

  async #begin(ranks: readonly RankStart[]): Promise<void> {
    const { starter, lease, isInsecure } = this.#options
    const places = [...new Set(ranks.map(({ placement }) => placement.host))]
    const others = places.filter(({ isLocal }) => !isLocal)
    for (const host of others) this.#add(host, ranks)
    void this.#serve()
    const groups = starter.isCommon ? [others] : others.map((host) => [host])
    let failures = await this.#connectAll(groups)
    if (this.#state !== 'starting') return
    const keys = places.length === 1 ? undefined : isInsecure ? 'none' : createKeys()
    const hosts = ranks.map(({ placement }) => places.indexOf(placement.host))
    if (failures.length === 0) failures = await this.#prepare(others, { keys, lease, hosts })
    if (this.#state !== 'starting') return
    if (failures.length > 0) return this.#fail(failures)
    this.#state = 'running'
    const { interface: wanted, ports } = this.#options.script
    const here = ranks.filter(({ placement }) => placement.host.isLocal)
    if (here.length > 0) {
      const [reached = '127.0.0.1'] = this.#listeners.keys()
      const bind = anyPort(wanted === undefined ? reached : addressOn(wanted), ports)
      this.#local = this.#options.createLocal(keys && { bind, keys, lease, hosts }, this.#events)
      this.#local.start(here)
    }
    for (const host of this.#hosts.values()) host.start()
  }

  #add(host: Host, all: readonly RankStart[]): void {
    const { starter, lease, startLimit } = this.#options
    const name = nameOf(host)
    const ranks = all.filter(({ placement }) => placement.host === host)
    // A scheduler sends its signals to all agents. Only one that ends the job may come more than once.
    const isFirst = this.#hosts.size === 0
    const onSignal = (signal: NodeJS.Signals): void => {
      if (isFirst || signal === 'SIGTERM') this.#events.onSignal(signal)
    }
    const remote = new RemoteHost({
      ranks,
      login: starter.login?.(host) ?? [],
      lease,
      startLimit,
      events: { ...this.#events, onSignal },
      send: (order, bytes) => this.#connections.send(name, order, bytes),
    })
    this.#hosts.set(name, remote)
    for (const { placement } of ranks) this.#hostOfRank.set(placement.rank, remote)
  }

  /** Starts the agents, some groups at once. Resolves with the failures: of all, or of those that came soon after the first. */
  async #connectAll(groups: readonly (readonly Host[])[]): Promise<readonly Failure[]> {
    const failures: Failure[] = []
    let failed: () => void = () => {}
    const first = new Promise<void>((resolve) => (failed = resolve))
    const left = groups.values()
    const work = async (): Promise<void> => {
      for (const group of left) {
        if (failures.length > 0 || this.#state !== 'starting') return
        failures.push(...(await this.#connect(group)))
        if (failures.length > 0) failed()
      }
    }
    const workers = Promise.all(Array.from({ length: Math.min(AT_ONCE, groups.length) }, work))
    await Promise.race([workers, first.then(() => pause(TOGETHER))])
    return failures
  }

  /** Starts the agents of these hosts by one command. Resolves when they have connected, or with why they cannot be used. */
  async #connect(hosts: readonly Host[]): Promise<readonly Failure[]> {
    const { starter, startLimit, log, reaper, lease, mayBeStopped } = this.#options
    const greetings = hosts.map(async (host) => this.#hosts.get(nameOf(host))?.greeted)
    const connected = Promise.all(greetings).then(() => 'connected' as const)
    let removeInput: (() => void) | undefined
    let limit: NodeJS.Timeout | undefined
    try {
      // They are on one network.
      const listener = await this.#listen(await this.#addressTowards(hosts[0] as Host))
      const inputFile = starter.nameInputFile?.()
      const command = await starter.command(hosts, inputFile)
      const input: AgentStart = { protocol: PROTOCOL, version, ...listener, keys: this.#keys, lease, mayBeStopped }
      if (inputFile !== undefined) removeInput = writeInputFile(inputFile, jsonOf(input))
      const over = new Promise<'over'>((resolve) => (limit = setWaitLimit(() => resolve('over'), startLimit * 1000)))
      for (let attempt = 1; this.#state === 'starting'; attempt++) {
        log.info({ command, ...listener }, 'starting agents')
        const start = new Start(command, starter.environment, jsonOf(input), reaper)
        this.#starts.push(start)
        const end = await Promise.race([connected, start.ended, over])
        if (end === 'connected') break
        if (end === 'over') {
          const silent = hosts.filter((host) => this.#hosts.get(nameOf(host))?.isConnected !== true)
          return [{ hosts: silent, reason: `has not answered within ${startLimit} s`, words: start.lines.slice(-LAST) }]
        }
        const delay = FIRST_PAUSE * 2 ** attempt * (0.5 + ownRandom())
        const isLast = attempt === ATTEMPTS || starter.isPassing?.(end, start.lines) !== true
        if (isLast || (await Promise.race([pause(delay), over])) === 'over') return explainEnd(start.lines, end, hosts)
      }
      return []
    } catch (error) {
      const { code, message } = error as NodeJS.ErrnoException
      const reason = code === 'ENOTFOUND' || code === 'EAI_AGAIN' ? 'its name is not known here' : message
      return [{ hosts, reason, words: [] }]
    } finally {
      clearTimeout(limit)
      removeInput?.()
    }
  }

  /** The address of this machine by which the host reaches it, on the wanted network if this machine has that. */
  async #addressTowards(host: Host): Promise<string> {
    const { script, starter } = this.#options
    const own = readOr(undefined, () => script.interface && addressOn(script.interface))
    return own ?? localAddressTowards(await starter.realName(host))
  }

  #listen(address: string): Promise<Listener> {
    const listener =
      this.#listeners.get(address) ?? this.#connections.listen(anyPort(address, this.#options.script.ports))
    this.#listeners.set(address, listener)
    return listener
  }

  /** Resolves with the hosts that cannot be used. Warns of those that have other files, because the job may still succeed. */
  async #prepare(hosts: readonly Host[], common: Pick<HostScript, 'keys' | 'lease' | 'hosts'>): Promise<Failure[]> {
    const { script, warn } = this.#options
    const prepared = hosts.map(async (host) => this.#hosts.get(nameOf(host))?.prepare({ ...script, ...common }) ?? [])
    const answers = await Promise.all(prepared)
    const failures = answers.flatMap((reason, index) =>
      typeof reason === 'string' ? [{ hosts: hosts.slice(index, index + 1), reason, words: [] }] : [],
    )
    for (const path of failures.length > 0 ? [] : new Set(answers.flat())) {
      const names = hosts.flatMap(({ name }, index) => ((answers[index] ?? []).includes(path) ? [name] : []))
      const where = names.length > MOST_NAMED ? `${names.length} hosts` : names.join(', ')
      warn(
        path === LIBRARY
          ? `zmpi ${version} is another build on ${where}: install the same commit there`
          : `${path} is different on ${where}: copy it there, or use a directory that all hosts share`,
      )
    }
    return failures
  }

  async #serve(): Promise<void> {
    await this.#connections.serve((name, frames) => {
      const host = this.#hosts.get(name)
      if (frames === undefined) return host?.lose('the connection to its agent has ended')
      try {
        host?.hear(decode<Report>(frames))
      } catch (error) {
        host?.lose(`a message of its agent could not be handled here: ${String(error)}`)
      }
    }, this.#options.isBackground)
  }

  /** Reports the hosts in the user's order, and those with the same reason together. */
  #fail(unordered: readonly Failure[]): void {
    const { starter } = this.#options
    const order = [...this.#hosts.keys()]
    const placeOf = ({ hosts }: Failure): number => order.indexOf(nameOf(hosts[0] as Host))
    const failures = unordered.toSorted((one, other) => placeOf(one) - placeOf(other))
    const textOf = ({ reason, words }: Failure): string => [reason, ...words].join('\n')
    const told = [...new Set(failures.map(textOf))].map((text): HostFailure => {
      const alike = failures.filter((failure) => textOf(failure) === text)
      const hosts = alike.flatMap((failure) => failure.hosts)
      const login = hosts.slice(0, 1).flatMap((host) => starter.login?.(host) ?? [])
      const { reason, words } = alike[0] as Failure
      const host = hosts.map(({ name }) => name).join(', ')
      return { host, isLost: false, reason, words, login: login.map(quoteForShell), otherWay: starter.otherWay }
    })
    this.#events.onHostsFailed(told)
    this.#abandon()
  }

  /** Nothing has been started, and nothing will be. */
  #abandon(): void {
    if (this.#state !== 'starting') return
    this.#state = 'over'
    for (const { placement } of this.#ranks) this.#events.onGone(placement.rank)
  }
}
