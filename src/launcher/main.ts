/** The command `zmpirun`: the one place that ends the process. */
import { fstatSync, fsyncSync } from 'node:fs'
import { isatty } from 'node:tty'
import { MpiError } from '../errors.ts'
import { refuseOtherRuntime, version } from '../package.ts'
import { isWindows } from '../protocol/windows.ts'
import { launchJob, listenToSignals } from './launch-job.ts'
import { thisMachine } from './machine.ts'
import { renderMap } from './mapping.ts'
import { parseCommandLine, type LaunchOptions } from './options.ts'
import { processTargets, wantsColour } from './output.ts'
import { planJob, type Plan } from './plan.ts'
import { UsageError } from './option-table.ts'
import { processStatusOf, readText } from './processes.ts'
import { trimCodeCache } from './spawn.ts'

const EXIT_TEXT_LOST = 1
const EXIT_REFUSED = 2
const EXIT_CRASHED = 125
const EXIT_INTERRUPTED = 130
const EXIT_ALARM = 142

/** The variables by which other launchers number their processes. Number 1 warns, because a script may start zmpirun on number 0 alone. */
const RANKS_OF_OTHERS = ['PMI_RANK', 'OMPI_COMM_WORLD_RANK', 'FLUX_TASK_RANK', '_CONDOR_PROCNO']
const STARTED_SEVERAL_TIMES =
  'another launcher has started zmpirun several times, and each runs a job of its own; for one job, let that launcher start node with your program'

export async function main(): Promise<void> {
  process.on('uncaughtException', crash)
  const terminals = [0, 1, 2].filter((descriptor) => isatty(descriptor))
  try {
    const status = await run(process.argv.slice(2))
    if (status === EXIT_INTERRUPTED && process.stderr.isTTY && !isWindows) dieOf('SIGINT')
    // Node crashes when it restores the settings of a terminal that has been closed.
    if (!terminals.every((descriptor) => isatty(descriptor))) dieOf('SIGHUP')
    process.exit(status)
  } catch (error) {
    if (error instanceof UsageError) complain(error.message, error.exitStatus)
    if (error instanceof MpiError) complain(error.message, EXIT_REFUSED)
    crash(error)
  }
}

async function run(argv: readonly string[]): Promise<number> {
  const { env: environment } = process
  const command = parseCommandLine(argv, { environment, workingDirectory: currentDirectory() })
  if (command.type === 'version') return print(version)
  if (command.type !== 'run') {
    const { completionScript, helpText } = await import('./help.ts')
    return print(command.type === 'help' ? helpText() : completionScript(environment['SHELL'] ?? ''))
  }
  // On a full disk the job runs on, but not with status 0: nowhere else could be told what is missing.
  let isTextLost = false
  process.stderr.on('error', () => (isTextLost = true))
  for (const note of command.notes) process.stderr.write(`zmpirun: note: ${note}\n`)
  refuseOtherRuntime()
  const { options } = command
  const machine = thisMachine()
  const plan = planJob(options, machine, environment)
  if (RANKS_OF_OTHERS.some((name) => environment[name] === '1')) tell(`zmpirun: warning: ${STARTED_SEVERAL_TIMES}\n`)
  const hosts = plan.origin === undefined ? '' : `hosts: ${plan.origin}\n`
  const map = options.displayMap || options.dryRun ? `${hosts}${renderMap(plan.placements, options)}` : ''
  if (options.dryRun) {
    for (const warning of plan.warnings) process.stderr.write(`zmpirun: warning: ${warning}\n`)
    return print(map)
  }
  tell(map)
  const targets = processTargets()
  const onBacklog = () => (process.stderr.isTTY ? adviceOnCores(plan, machine.parallelism) : undefined)
  const shell = shellOfNpm(environment)
  const request = {
    options,
    plan,
    environment: withColour(environment, options),
    targets,
    input: 'own' as const,
    onBacklog,
    onSaving: () => warningOfNpm(shell, environment),
  }
  const isWatched = options.stats || options.watch || options.trace !== undefined
  const insight = isWatched ? new (await import('./insight.ts')).Insight(request) : undefined
  const { exitCode } = await launchJob(insight?.request ?? request, (job) => {
    listenToSignals(job, (status) => process.exit(status))
    // Flux sends it at the time limit.
    process.on('SIGALRM', () => job()?.interrupt('SIGALRM') ?? process.exit(EXIT_ALARM))
    if (shell !== undefined) endWithShell(shell)
  })
  tell(insight?.finish() ?? '')
  trimCodeCache(environment)
  for (const name of ['stdout', 'stderr'] as const) if (!reachesDisk(name)) isTextLost = true
  return exitCode === 0 && isTextLost ? EXIT_TEXT_LOST : exitCode
}

/** Other errors mean that a file cannot be synced, not that text is lost. */
const ERRORS_OF_DISKS = ['ENOSPC', 'EDQUOT', 'EIO']

/** Some disks accept every write, and report only at a sync that they are full. Warns and returns false if that happens. */
function reachesDisk(name: 'stdout' | 'stderr'): boolean {
  try {
    const { fd } = process[name]
    // On Windows, the sync of a pipe waits for its reader.
    if (fstatSync(fd).isFile()) fsyncSync(fd)
  } catch (error) {
    const { code = '', message } = error as NodeJS.ErrnoException
    if (!ERRORS_OF_DISKS.includes(code)) return true
    tell(`zmpirun: the file of ${name} may be incomplete: ${message}; next: check the room and the quota of its disk\n`)
    return false
  }
  return true
}

/**
 * npx and npm run a command by `sh -c`. They pass SIGTERM on to that shell, and end when it has ended. Debian's shell dies of the
 * signal, and leaves zmpirun running.
 *
 * Returns the number of that shell if it waits for this process. Only Linux tells that.
 */
function shellOfNpm({ npm_lifecycle_script: script }: NodeJS.ProcessEnv): number | undefined {
  if (script === undefined) return undefined
  const shell = process.ppid
  const [, option, command = ''] = readText(`/proc/${shell}/cmdline`).split('\0')
  const isInForeground = command.includes('zmpirun') && !/(?<![&<>])&(?!&)/.test(command)
  return option === '-c' && command.startsWith(script) && isInForeground ? shell : undefined
}

/** Milliseconds from one look for the shell to the next. */
const SHELL_INTERVAL = 250
/** A shell that is still there at so many looks after a signal has not died of it. */
const LOOKS_TO_DIE = 4

/** Takes the end of the shell for SIGTERM, unless this process has got a signal too, as from a terminal. Then that one decides. */
function endWithShell(shell: number): void {
  let looksSinceSignal = Infinity
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2'])
    process.on(signal, () => (looksSinceSignal = 0))
  let isGone = false
  const timer = setInterval(() => {
    if (isGone) {
      clearInterval(timer)
      if (looksSinceSignal >= LOOKS_TO_DIE) process.kill(process.pid, 'SIGTERM')
    }
    // A signal and the end of the shell are noticed in any order, so the next look decides.
    isGone = process.ppid !== shell
    if (!isGone) looksSinceSignal++
  }, SHELL_INTERVAL).unref()
}

/** A container or a job of Slurm kills all its processes when its first one has ended. */
function warningOfNpm(shell: number | undefined, { SLURM_TASK_PID }: NodeJS.ProcessEnv): string | undefined {
  if (shell === undefined) return undefined
  const npm = processStatusOf(shell).parent
  const isOfSlurm = String(npm) === SLURM_TASK_PID
  // Containers of a pod may share process 1. A command that somebody types by `kubectl exec` has no parent either.
  const isOfContainer = npm === 1 || (processStatusOf(npm).parent === 0 && !process.stderr.isTTY)
  if (!isOfSlurm && !isOfContainer) return undefined
  return (
    `at SIGTERM, npx or npm ends this ${isOfSlurm ? 'job of Slurm' : 'container'} before the state is saved, and the steps ` +
    'since the last save are lost: start node_modules/.bin/zmpirun instead'
  )
}

/** From here on, one more rank gains less than 15 %. */
const MANY_CORES = 8

/** For a pool whose job has a rank for each core of this machine. A user who has asked for fewer ranks needs no advice. */
function adviceOnCores({ placements, origin }: Plan, cores: number): string | undefined {
  const isHere = origin === undefined && placements.every(({ host }) => host.isLocal && host.maxSlots === undefined)
  if (!isHere || placements.length !== cores || cores >= MANY_CORES) return undefined
  return `rank 0 of a pool runs no tasks, so they use ${cores - 1} of ${cores} cores; to use all, give -n ${cores + 1} --oversubscribe`
}

/** Ranks write to pipes, where programs leave their colours out. On a terminal they are told that it has colours. */
function withColour(environment: NodeJS.ProcessEnv, { outputDirectory }: LaunchOptions): NodeJS.ProcessEnv {
  const areSeen = [process.stdout, process.stderr].every((stream) => wantsColour(stream, environment))
  if (!areSeen || environment['FORCE_COLOR'] !== undefined || outputDirectory !== undefined) return environment
  const bits = process.stdout.getColorDepth()
  return { ...environment, FORCE_COLOR: bits > 8 ? '3' : bits === 8 ? '2' : '1' }
}

/** Writes nothing for an empty text, because on a full disk even that fails. */
function tell(text: string): void {
  if (text !== '') process.stderr.write(text)
}

/** After Ctrl-C, a shell continues its loop or script unless the command has died of the signal. */
function dieOf(signal: 'SIGINT' | 'SIGHUP'): void {
  process.removeAllListeners(signal)
  process.kill(process.pid, signal)
}

function print(text: string): Promise<number> {
  // A reader that closes the pipe early has read enough.
  process.stdout.on('error', () => {})
  return new Promise((resolve) => process.stdout.write(text.endsWith('\n') ? text : `${text}\n`, () => resolve(0)))
}

function complain(message: string, status: number): never {
  process.stderr.write(`zmpirun: ${message}\n`)
  process.exit(status)
}

/** An error of the launcher itself: the reaper ends the ranks. */
function crash(error: unknown): never {
  const text = error instanceof Error ? error.stack : String(error)
  process.stderr.write(`zmpirun: this is a bug in zmpirun, please report it:\n${text}\n`)
  process.exit(EXIT_CRASHED)
}

function currentDirectory(): string {
  try {
    return process.cwd()
  } catch {
    throw new UsageError('the current directory has been removed: change to another')
  }
}
