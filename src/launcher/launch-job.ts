/**
 * Starts a job from a checked command line: creates its directory, its shared memory, its pipes and an agent for each host,
 * and lets the signals of this process act on it.
 */
import { promises, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { constants, hostname } from 'node:os'
import { dirname, join } from 'node:path'
import type { Readable } from 'node:stream'
import { isatty } from 'node:tty'
import type { Network } from '../protocol/control.ts'
import { MpiError, readOr } from '../errors.ts'
import { ownRandom } from '../globals.ts'
import { createLogger } from '../logger.ts'
import { isWindows, writeNetwork } from '../protocol/windows.ts'
import { createSegment } from '../transport/shared-memory/segment.ts'
import { makeDirectory } from '../directories.ts'
import type { Agent, AgentEvents, RankStart } from './agent.ts'
import { keepRenewing } from './claims.ts'
import { schedulerOf } from './hosts.ts'
import { Job, type JobRequest, type JobResult } from './job.ts'
import { LocalAgent, type JobFacts } from './local-agent.ts'
import { JobRuns } from './looks.ts'
import type { Placement } from './mapping.ts'
import { UsageError, withSettings } from './option-table.ts'
import { secondsOf, type LaunchOptions } from './options.ts'
import { Output, outputStyle, tolerantOutput, type OutputTargets } from './output.ts'
import type { Plan } from './plan.ts'
import { readText, processStatusOf } from './processes.ts'
import { isLookedUp, rankStarter } from './program.ts'
import { Reaper, createJobDirectory, isJobDirectory } from './reaper.ts'
import type { FleetOptions } from './remote/fleet.ts'
import { addressOn } from './remote/addresses.ts'
import { isStdinInheritable, isStdinReadable, receivesStdin } from './stdin.ts'

/** Of a job that serves the program which has started it: the job does not keep the program alive. */
export interface Servers extends Pick<JobRequest, 'onRequest' | 'onLost' | 'mayRanksFail' | 'replaced'> {
  /** @param directory the job's own, on this host */
  readonly onJob?: (
    job: Pick<Job, 'kill' | 'standstill'>,
    directory: string,
    output: Pick<Output, 'untilShown' | 'notice'>,
  ) => void
}

export interface LaunchRequest extends Pick<
  JobRequest,
  'onRecorded' | 'onBacklog' | 'onSaving' | 'stoppedAfter' | 'isEmbedded'
> {
  readonly options: LaunchOptions
  readonly plan: Plan
  readonly environment: NodeJS.ProcessEnv
  readonly targets: OutputTargets
  /** The input for the rank of `options.stdin`. 'own': this process's stdin. */
  readonly input: Readable | 'own' | undefined
  readonly servers?: Servers | undefined
  /** The caller has called `lockDirectory`, for more than one job. */
  readonly hasLock?: boolean
  readonly onRestart?: (plan: Plan) => void
}

/** Connects signals with the job, which is there a little later. Called before anything that a signal could leave behind. May throw. */
export type Listen = (job: () => Job | undefined) => void

/** Runs the job. Resolves when nothing of it is left. */
export async function launchJob(request: LaunchRequest, listen: Listen): Promise<JobResult> {
  const unlock = request.hasLock === true ? undefined : lockDirectory(request.options.outputDirectory)
  try {
    if (!mayRunAgain(request)) return await runJob(request, new JobRuns(), listen)
    const { runAgain } = await import('./restarts.ts')
    return await runAgain(request, runJob, listen)
  } finally {
    unlock?.()
  }
}

/** True for jobs that restart, or move to other hosts. */
function mayRunAgain({ options, plan, environment, servers }: LaunchRequest): boolean {
  const { restarts, applications, hostfile = environment['ZMPI_HOSTFILE'] } = options
  const isElastic = typeof applications[0]?.ranks === 'object'
  const isSpread = Boolean(hostfile) || plan.placements.some(({ host }) => !host.isLocal)
  return servers === undefined && (restarts > 0 || isElastic || isSpread)
}

async function runJob(request: LaunchRequest, runs: JobRuns, listen: Listen): Promise<JobResult> {
  const { options, plan, environment, targets, servers, isEmbedded } = request
  const size = plan.placements.length
  const isFirst = servers?.replaced === undefined
  const started = plan.placements.filter(({ rank }) => isFirst || rank === servers.replaced)
  let job: Job | undefined
  // Later runs may have more ranks.
  const most = options.applications.map(({ ranks }) => (typeof ranks === 'object' ? ranks[1] : 0))
  const isAgain = runs.isAgain || !isFirst
  const style = { ...outputStyle(options, Math.max(size, ...most), targets, environment), isAgain }
  const output =
    servers === undefined
      ? new Output(targets, style, (broken) => job?.outputBroken(broken))
      : tolerantOutput(targets, style)
  const log = createLogger(options.logLevel, 'zmpirun', (line) => output.notice(line))
  const here = started.filter(({ host }) => host.isLocal).length
  const warn = (text: string): void => output.notice(`zmpirun: warning: ${isEmbedded ? withSettings(text) : text}`)
  if (isFirst) plan.warnings.forEach(warn)
  const { inheritor, input } = chooseInput(request)
  listen(() => job)
  const { directory, reaper } = createJobDirectory()
  const number = 1 + Math.floor(ownRandom() * (2 ** 31 - 1))
  const segment = here > 1 && options.transport !== 'zmq' ? createSegment(here, number) : 'not wanted'
  try {
    if (typeof segment === 'string' && here > 1 && options.transport === 'shm')
      throw new MpiError('ERR_LAUNCH', segment)
    if (isWindows) {
      const { createKeys } = await import('../transport/zeromq/sockets.ts')
      writeNetwork(directory, { bind: 'tcp://127.0.0.1:*', keys: createKeys(), lease: options.lease })
    }
    const facts = {
      job: number,
      size,
      transport: options.transport,
      logLevel: options.logLevel,
      directory,
      segment: typeof segment === 'string' ? '' : segment.path,
      joinsOutput: output.joinsStreams,
      isBackground: servers !== undefined,
      isServing: servers !== undefined,
      keepsSession: plan.launcher === 'pbs',
    }
    log.info(
      { ...facts, ...(plan.origin === undefined ? {} : { hosts: plan.origin, launcher: plan.launcher }) },
      'job starts',
    )
    if (typeof segment === 'string') log.info({ reason: segment }, 'ranks share no memory')
    const { SLURM_JOB_ID: slurmJob } = environment
    if (isFirst && plan.launcher === 'slurm' && slurmJob !== undefined)
      warnOfOthers(plan.placements, slurmJob, directory, warn)
    // A rank that starts this job may record its own calls.
    const own = { ...environment, ZMPI_RECORD: undefined }
    const startOf = rankStarter(plan.programs, applicationsOf(request), own, options.gpusPerRank)
    const ranks = plan.placements.map((place): RankStart => {
      const inheritsInput = place.rank === inheritor
      return { ...startOf(place), hasInput: !inheritsInput && receivesStdin(options.stdin, place.rank), inheritsInput }
    })
    const createLocal = (network: Network | undefined, events: AgentEvents) =>
      new LocalAgent({ ...facts, network }, events, reaper)
    const createAgent =
      here === started.length
        ? createLocal.bind(undefined, undefined)
        : await prepareFleet(request, facts, { createLocal, reaper, log, warn })
    const { stoppedAfter, onRecorded, onBacklog, onSaving } = request
    job = new Job(
      {
        options,
        ranks,
        output,
        input,
        log,
        stoppedAfter,
        onRecorded,
        onBacklog,
        onSaving,
        ...servers,
        runs,
        isEmbedded,
      },
      createAgent,
    )
    servers?.onJob?.(job, directory, output)
    const result = await job.run()
    await reaper.killStragglers()
    return result
  } finally {
    if (typeof segment !== 'string') segment.close()
    reaper.close()
  }
}

/** The applications of the options, with the variables of the plan. */
function applicationsOf({ options, plan }: Pick<LaunchRequest, 'options' | 'plan'>): LaunchOptions['applications'] {
  return options.applications.map((one) => ({ ...one, environment: { ...one.environment, ...plan.variables } }))
}

/** Warns if several zmpiruns of one job of Slurm have filled the same host. Each leaves its counts in its own directory. */
function warnOfOthers(
  placements: readonly Placement[],
  slurmJob: string,
  directory: string,
  warn: (text: string) => void,
): void {
  const name = `slurm-${slurmJob}`
  const own: Record<string, number> = {}
  for (const { host } of placements) own[host.name] = (own[host.name] ?? 0) + 1
  writeFileSync(join(directory, name), JSON.stringify(own))
  const place = dirname(directory)
  const jobs = readOr([], () => readdirSync(place))
    .map((entry) => `${place}/${entry}`)
    .filter(isJobDirectory)
    .flatMap((path) => readOr([], () => [JSON.parse(readText(join(path, name))) as Record<string, number>]))
  const crowded = placements.find(
    ({ host }) => jobs.length > 1 && jobs.reduce((sum, counts) => sum + (counts[host.name] ?? 0), 0) > host.slots,
  )
  if (crowded === undefined) return
  const { name: host } = crowded.host
  warn(
    `another zmpirun of this job of Slurm has ranks on ${host}, too: give each its own hosts (-H), as scontrol show hostnames lists them`,
  )
}

/** Milliseconds without a sign that a job still has its directory, until another job may take it. */
const EXPIRY = 60_000

/** Keeps other jobs from the directory of `--output`, by a file that the reaper removes, or that expires if the machine is lost. */
export function lockDirectory(directory: string | undefined): (() => void) | undefined {
  if (directory === undefined) return undefined
  const path = join(directory, '.zmpirun')
  const owner = `zmpirun ${process.pid} on ${hostname()}`
  try {
    makeDirectory(directory)
    if (Date.now() - readOr(Infinity, () => statSync(path).mtimeMs) > EXPIRY) rmSync(path)
    writeFileSync(path, owner, { flag: 'wx' })
  } catch (error) {
    // Output reports any other error, with the file that it cannot write.
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') return undefined
    const other = readText(path) || 'another job'
    throw new UsageError(
      `--output ${directory}: ${other} is writing there; give each job a directory of its own: --output ${join(directory, '2')}`,
    )
  }
  const reaper = new Reaper(path, 'file')
  const timer = keepRenewing(() => promises.writeFile(path, owner, { flag: 'r+' }))
  return () => {
    clearInterval(timer)
    reaper.close()
  }
}

/** Seconds for a host to become ready. */
const START_LIMIT = 30

/** Prepares the agents of several hosts. Their modules are loaded only now. */
async function prepareFleet(
  { options, plan, environment, isEmbedded = false }: LaunchRequest,
  facts: Required<Omit<JobFacts, 'network'>>,
  means: Pick<FleetOptions, 'createLocal' | 'reaper' | 'log' | 'warn'>,
): Promise<(events: AgentEvents) => Agent> {
  const { Fleet, LIBRARY } = await import('./remote/fleet.ts')
  const { createStarter } = await import('./remote/starters.ts')
  const { symlinksOf } = await import('./remote/symlinks.ts')
  const { digestOf, forwardedEnvironment } = await import('../protocol/agents.ts')
  const forwarded = forwardedEnvironment(environment)
  const applications = applicationsOf({ options, plan }).map((application, index) => ({
    ...application,
    program: plan.programs[index]?.path ?? application.program,
    nameInPath: isLookedUp(application.program) ? application.program : undefined,
    environment: { ...forwarded, ...application.environment },
  }))
  const scripts = plan.programs.flatMap(({ kind, path }) => (kind === 'executable' ? [] : [path]))
  const digests = Object.fromEntries([LIBRARY, ...scripts].map((path) => [path, digestOf(path)]))
  const { bindTo, gpusPerRank, ports, lease, insecure: isInsecure } = options
  const { interface: wanted } = plan.network
  if (wanted !== undefined && plan.placements.some(({ host }) => host.isLocal)) checkInterface(wanted)
  const symlinks = symlinksOf(environment)
  const starter = createStarter(plan.launcher, plan.network.sshArguments, environment, symlinks)
  const startLimit = secondsOf('ZMPI_START_TIMEOUT', environment, START_LIMIT)
  const { job, size, transport, logLevel, joinsOutput, isServing, keepsSession, isBackground } = facts
  const common = { job, size, transport, logLevel, joinsOutput, isServing, keepsSession }
  const script = { ...common, bindTo, gpusPerRank, interface: wanted, ports, applications, digests, symlinks }
  const mayBeStopped = isEmbedded || schedulerOf(environment) !== undefined
  return (events) =>
    new Fleet({ starter, startLimit, script, isInsecure, lease, isBackground, mayBeStopped, ...means }, events)
}

/** @throws {UsageError} if this machine, which has ranks, is not on that network */
function checkInterface(wanted: string): void {
  try {
    addressOn(wanted)
  } catch (error) {
    throw new UsageError(`on this machine ${(error as Error).message}`)
  }
}

/** A single rank of this machine reads stdin directly, so what it does not read stays for the next command. */
function chooseInput({ options, plan, input }: LaunchRequest): {
  readonly inheritor: number | undefined
  readonly input: Readable | undefined
} {
  if (input !== 'own') return { inheritor: undefined, input }
  const reader = plan.placements.find(({ rank }) => rank === options.stdin)
  if (reader?.host.isLocal === true && isStdinInheritable()) return { inheritor: reader.rank, input: undefined }
  return { inheritor: undefined, input: options.stdin === 'none' ? undefined : process.stdin }
}

/** Milliseconds in which messages to other hosts leave this process. */
const FAREWELL = 50

/** Milliseconds in which a second SIGINT in a terminal belongs to the same Ctrl-C: npm gets it too, and passes it on. */
const SAME_PRESS = 200

/**
 * Lets the signals of this process act on a job. Returns a function that ends this.
 * @param leave ends this process, because no rank runs, or the user does not want to wait any longer
 */
export function listenToSignals(job: () => Job | undefined, leave: (status: number) => void): () => void {
  const survivesHangup = hangupPolicy()
  const interrupt = (signal: 'SIGINT' | 'SIGTERM' | 'SIGHUP') => (): void => {
    if (job()?.interrupt(signal) !== true) leave(128 + constants.signals[signal])
  }
  const isInTerminal = [0, 1, 2].some((descriptor) => isatty(descriptor))
  let pressed = -Infinity
  const press = (): void => {
    const now = performance.now()
    if (isInTerminal && now < pressed + SAME_PRESS) return
    pressed = now
    interrupt('SIGINT')()
  }
  const listeners: [NodeJS.Signals, () => void][] = [
    ['SIGINT', press],
    ['SIGTERM', interrupt('SIGTERM')],
    ['SIGHUP', () => survivesHangup() || interrupt('SIGHUP')()],
    ['SIGUSR1', () => job()?.forward('SIGUSR1')],
    ['SIGUSR2', () => job()?.forward('SIGUSR2')],
    ['SIGQUIT', () => job()?.report()],
    // Ranks have sessions of their own, where SIGTSTP does nothing.
    [
      'SIGTSTP',
      () => {
        job()?.forward('SIGSTOP')
        // The agents of other hosts must learn it first, or they would take this process for lost.
        setTimeout(() => process.kill(process.pid, 'SIGSTOP'), FAREWELL)
      },
    ],
    ['SIGCONT', () => job()?.forward('SIGCONT')],
  ]
  for (const [signal, listener] of listeners) process.on(signal, listener)
  return () => {
    for (const [signal, listener] of listeners) process.off(signal, listener)
  }
}

/**
 * Returns a function that decides whether a job goes on after SIGHUP: under `nohup`, or if its terminal was closed and none
 * of its standard streams is a terminal.
 *
 * Node resets ignored signals when it starts, so `nohup` must be known by other traces: the variable in which bash and zsh
 * name the command, the signals that the parent ignores, and the unreadable stdin that replaces a terminal.
 */
function hangupPolicy(): () => boolean {
  const isUnderNohup =
    process.env['_']?.endsWith('/nohup') === true || ignoresHangup(process.ppid) || !isStdinReadable()
  const isDetached = hasTerminal() && ![0, 1, 2].some((descriptor) => isatty(descriptor))
  return () => isUnderNohup || (isDetached && !hasTerminal())
}

function ignoresHangup(pid: number): boolean {
  const ignored = /^SigIgn:\s*(\w+)$/m.exec(readText(`/proc/${pid}/status`))?.[1] ?? '0'
  return Number.parseInt(ignored.slice(-1), 16) % 2 === 1
}

function hasTerminal(): boolean {
  return processStatusOf('self').terminal !== '0'
}
