/**
 * The agent's process on another host: connects to the launcher, starts the ranks of this host by the same code as the launcher
 * does on its own, and reports what they do.
 *
 * If the connection ends without a goodbye, the ranks end too. So they do if the launcher is silent for longer than the lease, or if a
 * signal or an error ends this process. The command that has started this process is not needed any more once there is a connection.
 */
import { once } from 'node:events'
import { readFileSync, rmSync } from 'node:fs'
import { hostname } from 'node:os'
import { createInterface, type Interface } from 'node:readline'
import { promises } from 'node:stream'
import { readOr } from '../../errors.ts'
import { version } from '../../package.ts'
import { createSegment, type Segment } from '../../transport/shared-memory/segment.ts'
import type { AgentEvents, RankStart, RankStreams } from '../agent.ts'
import { LocalAgent } from '../local-agent.ts'
import { judge, thisMachine } from '../machine.ts'
import type { Host } from '../mapping.ts'
import { hasTaskset, isNode, rankStarter, resolveProgram } from '../program.ts'
import { createJobDirectory, type Reaper } from '../reaper.ts'
import { addressOn, anyPort, hostOf, localAddressTowards } from './addresses.ts'
import { LauncherConnection, SplitStreams } from './connection.ts'
import { applicationsHere, pathHere } from './symlinks.ts'
import type { RankMessage } from '../../protocol/control.ts'
import { PROTOCOL, digestOf, hostEnvironment, sealSecret } from '../../protocol/agents.ts'
import type { AgentStart, HostScript, Order, StreamName } from '../../protocol/agents.ts'
import { setWaitLimit } from '../../wait-limits.ts'

/** Milliseconds for the launcher's address to answer. The launcher itself may take longer, as while its program computes. */
const PATIENCE = 10_000
/** A host that shuts down sends these to all its processes: SIGTERM, and under systemd also SIGHUP to those of a login. */
const SHUTDOWN_SIGNALS: readonly string[] = ['SIGTERM', 'SIGHUP']
/** Milliseconds within which they reach the ranks and their agent, in any order. */
const SHUTDOWN_TIME = 1000

/** The launcher's name for this host, and the file that takes the place of stdin, if there is one. */
const [ownName, inputFile] = process.argv.slice(2)
/** A scheduler has started this process, and sends it signals that are meant for the job. */
const isScheduled = (process.env['SLURM_STEP_ID'] ?? process.env['ZMPI_SCHEDULED']) !== undefined
let connection: LauncherConnection | undefined
let ranks: HostRanks | undefined

/** The launcher is lost, or this process is. The reaper removes what this process cannot. */
function die(reason: string): never {
  ranks?.kill()
  connection?.send({ type: 'refused', reason })
  process.stderr.write(`zmpi on ${ownName}: ${reason}\n`)
  process.exit(1)
}

async function firstLine(lines: Interface): Promise<string> {
  const [line] = (await Promise.race([once(lines, 'line'), once(lines, 'close')])) as [string?]
  return line ?? die('started without a word about where zmpirun is')
}

/** Removes the file, because it has the job's keys. */
function takeFile(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    return die(
      `cannot read the job's keys from ${path} (${code}): set PBS_O_WORKDIR to a directory that all hosts share`,
    )
  } finally {
    readOr(undefined, () => rmSync(path))
  }
}

async function serve(): Promise<void> {
  const lines = inputFile === undefined ? createInterface(process.stdin) : undefined
  const line = lines === undefined ? takeFile(inputFile ?? '') : await firstLine(lines)
  const {
    protocol,
    version: theirs,
    endpoint,
    keys,
    lease,
    heartbeatPort,
    mayBeStopped,
  } = JSON.parse(line) as AgentStart
  if (theirs !== version)
    die(`this host has zmpi ${version}, zmpirun is of version ${theirs}: install the same version there`)
  if (protocol !== PROTOCOL) die(`has another build of zmpi ${version}: install the same commit there`)
  const abandoned = (): never => die('the connection that started this agent has ended')
  lines?.once('close', abandoned)
  const patience = setWaitLimit(() => {
    if (!launcher.isReached)
      die(`zmpirun does not answer at ${endpoint}: is there a firewall, or another network (--interface)?`)
  }, PATIENCE)
  const launcher = new LauncherConnection({
    name: ownName ?? '',
    endpoint,
    keys,
    lease,
    mayBeStopped,
    broken: (how) => die(`lost zmpirun at ${endpoint}: ${how}`),
  })
  connection = launcher
  launcher.keepAlive(lease, heartbeatPort, sealSecret(keys), (silence) =>
    die(`zmpirun has been silent for ${silence} s`),
  )
  launcher.send({ type: 'hello' })
  for (;;) {
    const { message, bytes } = await launcher.receive()
    clearTimeout(patience)
    lines?.off('close', abandoned)
    if (message.type === 'goodbye') break
    if (message.type === 'signal') launcher.pause(message.signal === 'SIGSTOP')
    if (message.type === 'prepare') void prepare(launcher, message.script, hostOf(endpoint))
    else ranks?.obey(message, bytes)
  }
  await ranks?.close()
  process.exit(0)
}

async function prepare(launcher: LauncherConnection, script: HostScript, launcherHost: string): Promise<void> {
  try {
    const { keys, interface: wanted, digests, symlinks } = script
    const address = keys && (wanted === undefined ? await localAddressTowards(launcherHost) : addressOn(wanted))
    ranks = new HostRanks(launcher, script, address)
    const different = Object.keys(digests).filter((path) => digestOf(pathHere(path, symlinks)) !== digests[path])
    launcher.send({ type: 'ready', directory: ranks.directory, different })
  } catch (error) {
    launcher.send({ type: 'refused', reason: error instanceof Error ? error.message : String(error) })
  }
}

/** The ranks of this host, as the launcher orders. */
class HostRanks {
  readonly #launcher: LauncherConnection
  readonly #streams: SplitStreams
  /** For each rank: its output has been passed on. */
  readonly #outputs = new Map<number, Promise<unknown>>()
  readonly #ranks: readonly RankStart[]
  readonly #reaper: Reaper
  /** The job's on this host. */
  readonly directory: string
  readonly #segment: Segment | string
  readonly #agent: LocalAgent
  #isLeaving = false
  /** The launcher has had the ranks signalled, because it ends the job. */
  #isEnding = false

  /** @param address at which ranks of other hosts reach those of this one */
  constructor(launcher: LauncherConnection, script: HostScript, address: string | undefined) {
    this.#launcher = launcher
    this.#streams = new SplitStreams((message, bytes) => launcher.send(message, bytes))
    const { job, size, transport, keys, lease, hosts, ranks: own } = script
    const applications = applicationsHere(script)
    const environment = hostEnvironment(process.env)
    const programs = applications.map((described) => resolveProgram(described, environment))
    const { cores, limits } = thisMachine()
    const near = own.length
    const readers = own.filter(({ hasInput }) => hasInput).length
    const ofNode = own.filter(({ application }) => isNode(programs[application])).length
    judge({ near, ofNode, far: size - near, readers, hasFiles: false, sharesMemory: transport !== 'zmq' }, limits)
    const { directory, reaper } = createJobDirectory()
    this.directory = directory
    this.#reaper = reaper
    this.#segment = near > 1 && transport !== 'zmq' ? createSegment(near, job) : 'not wanted'
    const binds = script.bindTo === 'core' && hasTaskset(environment)
    const startOf = rankStarter(programs, applications, environment, script.gpusPerRank)
    const host: Host = { name: hostname(), user: undefined, slots: 0, cores, isLocal: true }
    this.#ranks = own.map(({ hasInput, ...rank }) => {
      const core = binds ? cores[rank.localRank % cores.length] : undefined
      return { ...startOf({ ...rank, host, core }), hasInput }
    })
    const network =
      keys && address !== undefined ? { bind: anyPort(address, script.ports), keys, lease, hosts } : undefined
    const segment = typeof this.#segment === 'string' ? '' : this.#segment.path
    this.#agent = new LocalAgent({ ...script, directory, segment, network }, this.#events(), reaper)
  }

  obey(order: Order, bytes: Buffer | undefined): void {
    switch (order.type) {
      case 'start':
        return this.#agent.start(this.#ranks)
      case 'tell':
        return this.#agent.tell(order.rank, order.messages)
      case 'signal':
        this.#isEnding ||= SHUTDOWN_SIGNALS.includes(order.signal)
        return this.#agent.signal(order.signal)
      case 'piece':
      case 'taken':
      case 'closed':
        return this.#streams.hear(order, bytes)
      default:
    }
  }

  /** This host will soon end, so the job saves its state and goes on without it. Returns false if the ranks keep no state. */
  leave(): boolean {
    const rank = this.#ranks[0]?.placement.rank
    if (rank === undefined || !this.#agent.keepsState) return false
    if (!this.#isLeaving) this.#relay(rank, { type: 'saving', report: { kind: 'leaving' } })
    this.#isLeaving = true
    return true
  }

  /** All ranks are gone: leaves nothing behind. */
  async close(): Promise<void> {
    await this.#reaper.killStragglers()
    if (typeof this.#segment !== 'string') this.#segment.close()
    this.#reaper.close()
  }

  /** Kills all ranks. A scheduler may kill the reaper with its agent, so the directory goes at once. */
  kill(): void {
    this.#agent.signal('SIGKILL')
    // It fails if a rank is still writing.
    readOr(undefined, () => rmSync(this.directory, { recursive: true, force: true }))
  }

  #events(): AgentEvents {
    const send = this.#launcher.send.bind(this.#launcher)
    return {
      onStart: (rank, pid, streams) => {
        send({ type: 'started', rank, pid })
        this.#passOn(rank, streams)
      },
      onUnstartable: (rank, { code = '', message }) => send({ type: 'unstartable', rank, code, message }),
      onMessage: (rank, message) => this.#relay(rank, message),
      onStopped: (rank, isStopped) => send({ type: 'stopped', rank, isStopped }),
      onEnd: (rank, { code, signal }) => send({ type: 'ended', rank, code, signal }),
      onGone: (rank) => void Promise.resolve(this.#outputs.get(rank)).then(() => send({ type: 'gone', rank })),
      onHostsFailed: () => {},
      onSignal: () => {},
      onProgress: () => this.#launcher.beatIfDue(),
    }
  }

  /** A signal to a rank ends the whole job. So its report waits, and is dropped if the signal turns out to mean that this host ends. */
  #relay(rank: number, message: RankMessage): void {
    const send = (): void => this.#launcher.send({ type: 'said', rank, message })
    const signal = message.type === 'saving' && message.report.kind === 'signal' ? message.report.signal : ''
    if (this.#isEnding || !SHUTDOWN_SIGNALS.includes(signal)) return send()
    setTimeout(() => {
      if (!this.#isLeaving) send()
    }, SHUTDOWN_TIME)
  }

  #passOn(rank: number, { stdin, stdout, stderr }: RankStreams): void {
    if (stdin !== undefined) {
      stdin.on('error', () => {})
      stdin.once('close', () => this.#launcher.send({ type: 'closed', rank, stream: 'stdin' }))
      this.#streams.readable(rank, 'stdin').pipe(stdin)
    }
    const outputs = Object.entries({ stdout, stderr } as const).map(([name, output]) => {
      const half = this.#streams.writable(rank, name as StreamName)
      // A pipe that fails or is closed has ended.
      output.on('error', () => {}).once('close', () => half.end())
      return promises.finished(output.pipe(half, { end: false }))
    })
    this.#outputs.set(rank, Promise.allSettled(outputs))
  }
}

/** Serves the launcher until the job ends. The process ends with it. */
export async function run(): Promise<void> {
  process.stdout.on('error', () => {})
  process.stderr.on('error', () => {})
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2'] as const)
    process.on(signal, () => {
      if (isScheduled && ranks !== undefined) connection?.send({ type: 'signalled', signal })
      else if (!signal.startsWith('SIGUSR') && !(SHUTDOWN_SIGNALS.includes(signal) && ranks?.leave() === true))
        die(`was ended by ${signal}`)
    })
  // Slurm announces by SIGTSTP that it suspends the job. Under salloc, zmpirun is not suspended with it.
  if (isScheduled)
    for (const signal of ['SIGTSTP', 'SIGCONT'] as const)
      process.on(signal, () => connection?.send({ type: 'suspended', isSuspended: signal === 'SIGTSTP' }))
  process.on('uncaughtException', (error) => die(error.stack ?? String(error)))
  await serve()
}
