/** `zmpi/launch`: start a job from a program or a test. */
import { constants } from 'node:buffer'
import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { PassThrough, Readable, Writable } from 'node:stream'
import { fileURLToPath } from 'node:url'
import { MpiError, refuse } from '../errors.ts'
import type { Statistics } from '../insight/statistics.ts'
import { misspeltOption, warnOfIgnored, type MissingOptions } from '../nearest.ts'
import { ARRAYS_OPTION } from '../node-internals.ts'
import { refuseBundle, refuseOtherRuntime, refuseSingleExecutable } from '../package.ts'
import { isWindows } from '../protocol/windows.ts'
import type { RankResult } from './ending.ts'
import { launchJob, listenToSignals, lockDirectory, type LaunchRequest, type Servers } from './launch-job.ts'
import { thisMachine } from './machine.ts'
import { MAXIMUM_RANKS, UsageError, withSettings } from './option-table.ts'
import { OptionValues, readJobOptions, type Application, type LaunchOptions } from './options.ts'
import { processTargets, type OutputTargets } from './output.ts'
import { planJob } from './plan.ts'
import { describeFailure, jobError } from './report.ts'

export type { RankStatistics, SlowPlace, Statistics } from '../insight/statistics.ts'
export type { RankResult } from './ending.ts'
export { MpiError } from '../errors.ts'

/** Settings that mean the same as the command line's options of these names. */
type JobOptions = Omit<LaunchOptions, 'applications' | 'stdin' | 'watch' | 'trace' | 'displayMap' | 'dryRun'>

/** A job to be started. */
export interface LaunchSettings extends Partial<JobOptions> {
  /** A script (`.js .mjs .cjs .ts .mts .cts`), else an executable; a relative path starts from `workingDirectory`. */
  readonly program: string | URL
  readonly arguments?: readonly string[]
  /** The number of ranks, or the fewest and the most. @default all slots */
  readonly ranks?: number | readonly [fewest: number, most: number]
  /** Added to this process's own. */
  readonly environment?: Readonly<Record<string, string>>
  /** @default this process's own */
  readonly workingDirectory?: string
  /** The input of the rank `stdin`. @default nothing */
  readonly input?: string | Uint8Array | Readable
  /** The rank that reads `input`. @default 0 */
  readonly stdin?: number | 'all' | 'none'
  /** Whether output is returned, or goes to this process's stdout and stderr. @default 'capture' */
  readonly output?: 'capture' | 'inherit'
  /** Ends the job: SIGTERM, `killGrace` seconds, SIGKILL. */
  readonly signal?: AbortSignal
  /** While the job runs, SIGINT, SIGTERM and SIGHUP of this process end it, as they end zmpirun. @default false */
  readonly handleSignals?: boolean
}

/** How a job ended. */
export interface LaunchResult {
  /** As zmpirun exits: 0 when all ranks ended with 0. */
  readonly exitCode: number
  /** Output of all ranks, in whole lines; empty when it was inherited. */
  readonly stdout: string
  /** The same for stderr, with the launcher's own lines. */
  readonly stderr: string
  /** Index: rank. */
  readonly ranks: readonly RankResult[]
  /** Where the time went, if `stats` has asked for it. */
  readonly statistics?: Statistics
}

const IGNORED_BY_LAUNCH: MissingOptions = {
  trace: 'only zmpirun has --trace',
  watch: 'only zmpirun has --watch',
  displayMap: 'only zmpirun has --display-map',
  dryRun: 'it starts the ranks, and only zmpirun has --dry-run',
  verbose: "write logLevel: 'info'",
}

/** For pools and sessions. @internal */
export const IGNORED_BY_SERVERS: MissingOptions = {
  ...IGNORED_BY_LAUNCH,
  arguments: 'give the ranks their values by the setting environment',
  signal: 'call close() when the signal is aborted',
  stats: 'only launch and zmpirun have statistics',
}

/**
 * Runs a job to its end. Several may run at once. No process-wide handler is installed unless `handleSignals` asks.
 *
 * Resolves when nothing is left of the job, however its ranks ended. Rejects with a TypeError or RangeError for a
 * setting that is not legal, with an MpiError ERR_LAUNCH when the job cannot be started (no such program, host …), both
 * before anything is started, and with the signal's reason when `signal` ended it. If the stream of `input` fails, the job is ended
 * and the call rejects with ERR_LAUNCH.
 *
 * @example
 * const { exitCode, stdout } = await launch({ ranks: 4, program: 'ring.ts', timeout: 60 })
 */
export async function launch(settings: LaunchSettings): Promise<LaunchResult> {
  const prepared = prepare(settings)
  warnOfIgnored('launch', settings, IGNORED_BY_LAUNCH)
  return run(settings, prepared)
}

/** For `zmpi/session`. @internal */
export async function launchServers(settings: LaunchSettings, servers: Servers): Promise<LaunchEnd> {
  return run(settings, { ...prepareServers(settings), servers })
}

/** The jobs of a started pool. They have one plan, so a rank gets the host, core, GPUs and files of the one that it replaces. @internal */
export interface PoolJobs {
  readonly size: number
  /** Some ranks are not on this host. */
  readonly isSpread: boolean
  /** @param variables are added to the environment of the settings */
  start(servers: Servers, variables: Readonly<Record<string, string>>): Promise<LaunchEnd>
  /** Others may use the directory of the output. */
  close(): void
}

/** Throws as `launch` rejects. @internal */
export function planPool(settings: LaunchSettings): PoolJobs {
  const { options, plan } = prepareServers(settings)
  const [application] = options.applications as readonly [Application]
  const unlock = withLaunchError(() => lockDirectory(options.outputDirectory))
  return {
    size: plan.placements.length,
    isSpread: plan.placements.some(({ host }) => !host.isLocal),
    async start(servers, variables) {
      const { workingDirectory, environment } = application
      if (plan.placements[servers.replaced ?? 0]?.host.isLocal === true && !existsSync(workingDirectory)) {
        const text = `the working directory ${workingDirectory} is gone; create it again, or restart this program`
        throw new MpiError('ERR_LAUNCH', text)
      }
      const applications = [{ ...application, environment: { ...environment, ...variables } }]
      return run(settings, { options: { ...options, applications }, plan, servers, hasLock: true })
    },
    close: () => unlock?.(),
  }
}

interface LaunchEnd extends LaunchResult {
  /** Why the job has failed. */
  readonly error?: MpiError
  /** The same without the details and the next step, which the report of the job has. */
  readonly summary?: string
}

type Prepared = Pick<LaunchRequest, 'options' | 'plan' | 'servers' | 'hasLock'>

function prepare(settings: LaunchSettings): Prepared {
  check(settings)
  refuseBundle(import.meta.url, '../bootstrap/preload.js')
  refuseOtherRuntime()
  settings.signal?.throwIfAborted()
  return withLaunchError(() => {
    const options = toOptions(settings)
    const plan = planJob(options, thisMachine(), process.env)
    // Node runs the scripts, and the agents of other hosts.
    if (plan.programs.some(({ kind }) => kind !== 'executable') || plan.placements.some(({ host }) => !host.isLocal))
      refuseSingleExecutable()
    return { options, plan }
  })
}

/** The ranks of a pool or a session get this program's option for large arrays. */
function prepareServers(settings: LaunchSettings): Prepared {
  const { options, plan } = prepare(settings)
  const nodeFlags = process.execArgv.filter((word) => word === ARRAYS_OPTION)
  return { options: { ...options, applications: options.applications.map((one) => ({ ...one, nodeFlags })) }, plan }
}

function withLaunchError<T>(step: () => T): T {
  try {
    return step()
  } catch (error) {
    return rethrow(error)
  }
}

/** A program gets an MpiError where zmpirun would print its usage. */
function rethrow(error: unknown): never {
  throw error instanceof UsageError ? new MpiError('ERR_LAUNCH', withSettings(error.message), { cause: error }) : error
}

async function run(settings: LaunchSettings, prepared: Prepared): Promise<LaunchEnd> {
  const { handleSignals = false, output = 'capture' } = settings
  const { options, servers } = prepared
  // Nobody reads the output of a pool that has captured it.
  const [stdout, stderr] = [new Capture(servers === undefined), new Capture(servers === undefined)]
  const targets: OutputTargets = output === 'inherit' ? processTargets() : { stdout, stderr, shared: false }
  const { input: given } = settings
  const input = given === undefined || given instanceof Readable ? given : new PassThrough().end(given)
  const ending = new AbortController()
  const { signal } = ending
  const cleanUp = [watchForEnd(settings.signal, input, (reason) => ending.abort(reason))]
  try {
    // The ranks may start later. Only process.env itself finds PATH in any spelling on Windows.
    const environment = isWindows ? process.env : { ...process.env }
    const request = { ...prepared, environment, targets, input, isEmbedded: true }
    const isRecorded = options.stats && servers === undefined
    const insight = isRecorded ? new (await import('./insight.ts')).Insight(request) : undefined
    const { exitCode, failure, lastLines, ranks } = await launchJob(insight?.request ?? request, (job) => {
      if (handleSignals) cleanUp.push(listenToSignals(job, (status) => process.exit(status)))
      signal.throwIfAborted()
      let later: NodeJS.Immediate | undefined
      const abort = (): void => {
        if (job() === undefined) later = setImmediate(abort)
        else job()?.end()
      }
      signal.addEventListener('abort', abort)
      cleanUp.push(() => clearImmediate(later))
    })
    signal.throwIfAborted()
    const result = { exitCode, stdout: stdout.text(exitCode), stderr: stderr.text(exitCode), ranks }
    if (servers === undefined) return insight === undefined ? result : { ...result, statistics: insight.statistics() }
    if (failure === undefined) return result
    return { ...result, error: jobError(failure, lastLines), summary: describeFailure(failure, lastLines) }
  } catch (error) {
    return rethrow(error)
  } finally {
    for (const undo of cleanUp) undo()
  }
}

/** Keeps what a job prints, as long as a string can hold it. */
class Capture extends Writable {
  readonly #isKept: boolean
  readonly #chunks: Buffer[] = []
  #bytes = 0

  constructor(isKept: boolean) {
    super()
    this.#isKept = isKept
  }

  override _write(chunk: Buffer, _encoding: string, done: () => void): void {
    if (this.#isKept && (this.#bytes += chunk.length) <= constants.MAX_STRING_LENGTH) this.#chunks.push(chunk)
    done()
  }

  text(exitCode: number): string {
    if (this.#bytes <= constants.MAX_STRING_LENGTH) return Buffer.concat(this.#chunks).toString()
    throw new RangeError(
      `the job has ended with status ${exitCode}, but it has printed ${Math.ceil(this.#bytes / 2 ** 20)} MiB, more than a string holds; give it output: 'inherit', or let it write files`,
    )
  }
}

/** Calls `end` when the signal is aborted, or the input fails: the ranks would take that for its end. Returns a function that stops this. */
function watchForEnd(
  signal: AbortSignal | undefined,
  input: Readable | undefined,
  end: (reason: unknown) => void,
): () => void {
  const onAbort = (): void => end(signal?.reason)
  const onError = (cause: Error): void =>
    end(new MpiError('ERR_LAUNCH', `the input of the job could not be read: ${cause.message}`, { cause }))
  if (signal?.aborted === true) onAbort()
  if (input?.errored) onError(input.errored)
  signal?.addEventListener('abort', onAbort)
  input?.on('error', onError)
  return () => {
    signal?.removeEventListener('abort', onAbort)
    input?.off('error', onError)
  }
}

/** Settings that are not given are as on an empty command line. */
function toOptions(settings: LaunchSettings): LaunchOptions {
  const { ranks, program, outputDirectory } = settings
  // The program may change its own directory and its settings while the job runs.
  const workingDirectory = resolve(settings.workingDirectory ?? '.')
  const application: Application = {
    ranks: typeof ranks === 'object' ? [...ranks] : ranks,
    program: isFileUrl(program) ? fileURLToPath(program) : String(program),
    arguments: [...(settings.arguments ?? [])],
    environment: { ...settings.environment },
    workingDirectory,
  }
  const defaults = readJobOptions(new OptionValues(), { environment: process.env, workingDirectory })
  const given = Object.entries(settings).filter(
    ([name, value]) => name in defaults && Object.hasOwn(KINDS, name) && value !== undefined,
  )
  return {
    ...defaults,
    ...(Object.fromEntries(given) as Partial<JobOptions>),
    applications: [application],
    outputDirectory: outputDirectory && resolve(outputDirectory),
    // 0: no limit, as on the command line.
    timeout: settings.timeout || undefined,
    stdin: settings.input === undefined ? 'none' : (settings.stdin ?? 0),
  }
}

/** The legal values of a setting, in words and as a test. */
type SettingKind = readonly [legal: string, accepts: (value: unknown) => boolean]

const oneOf = (...words: readonly string[]): SettingKind => [
  words.join(', '),
  (value) => words.some((word) => word === value),
]
const ANYTHING: SettingKind = ['', () => true]
const TEXT: SettingKind = ['a string without NUL', (value) => typeof value === 'string' && !value.includes('\0')]
const COUNT: SettingKind = [
  `a whole number from 1 to ${MAXIMUM_RANKS}`,
  (value) => Number.isInteger(value) && Number(value) >= 1 && Number(value) <= MAXIMUM_RANKS,
]
const seconds = (least: number): SettingKind => [
  `seconds from ${least} to 2147483`,
  (value) => Number(value) >= least && Number(value) <= 2_147_483,
]

/** `import.meta.resolve` returns a URL as a string. */
function isFileUrl(value: unknown): value is string | URL {
  return (typeof value === 'string' || value instanceof URL) && String(value).startsWith('file://')
}

/** Programs without types call `launch`, too. */
const KINDS: Readonly<Record<keyof LaunchSettings, SettingKind>> = {
  program: ['a path or the URL of a file', (value) => isFileUrl(value) || (value !== '' && TEXT[1](value))],
  arguments: ['an array of strings', Array.isArray],
  ranks: [
    `${COUNT[0]}, or the fewest and the most, as [4, 8]`,
    (value) =>
      Array.isArray(value) ? value.length === 2 && value.every(COUNT[1]) && value[0] <= value[1] : COUNT[1](value),
  ],
  ranksPerHost: COUNT,
  gpusPerRank: COUNT,
  environment: [
    'an object, as in { NAME: "value" }',
    (value) => typeof value === 'object' && !(value instanceof Map) && !(Array.isArray(value) && value.length > 0),
  ],
  workingDirectory: TEXT,
  input: [
    'a string, a Uint8Array or a Readable',
    (value) => typeof value === 'string' || ArrayBuffer.isView(value) || value instanceof Readable,
  ],
  stdin: [
    'a rank, all or none',
    (value) => value === 'all' || value === 'none' || (Number.isInteger(value) && Number(value) >= 0),
  ],
  output: oneOf('capture', 'inherit'),
  outputDirectory: TEXT,
  signal: ['an AbortSignal', (value) => value instanceof AbortSignal],
  hosts: ['a string, as in "a:4,b:4"', TEXT[1]],
  hostfile: TEXT,
  mapBy: oneOf('slot', 'node'),
  bindTo: oneOf('none', 'core'),
  transport: oneOf('auto', 'zmq', 'shm'),
  interface: TEXT,
  ports: ['a range, as in "40000-40100"', (value) => /^\d{4,5}-\d{4,5}$/.test(String(value))],
  launcher: oneOf('ssh', 'slurm', 'local', 'qrsh', 'pbs', 'flux'),
  logLevel: oneOf('trace', 'debug', 'info', 'warn', 'error', 'fatal', 'silent'),
  sshArguments: TEXT,
  restarts: ['a whole number from 0 on', (value) => Number.isSafeInteger(value) && Number(value) >= 0],
  timeout: seconds(0),
  killGrace: seconds(0),
  lease: seconds(0.5),
  label: ANYTHING,
  timestamp: ANYTHING,
  oversubscribe: ANYTHING,
  strict: ANYTHING,
  insecure: ANYTHING,
  stats: ANYTHING,
  handleSignals: ANYTHING,
}

const NAMES = Object.keys(KINDS)

function check(settings: LaunchSettings): void {
  const isObject = (value: unknown): boolean => typeof value === 'object' && value !== null
  checkSetting('settings', settings, ['an object, as in { program: "ring.ts", ranks: 4 }', isObject])
  checkSetting('program', settings.program, KINDS.program)
  checkGiven(settings)
}

/** Pools and sessions check their user's settings before they add their own, which would hide a wrong or misspelt one. @internal */
export function checkGiven(settings: Partial<LaunchSettings>): void {
  for (const [name, value] of Object.entries(settings)) {
    if (value === undefined) continue
    const meant = NAMES.includes(name) ? undefined : misspeltOption(name, settings, NAMES)
    if (meant !== undefined) throw new TypeError(`unknown setting ${name}; is it ${meant}?`)
    if (Object.hasOwn(KINDS, name)) checkSetting(name, value, KINDS[name as keyof LaunchSettings])
  }
  for (const [index, word] of settings.arguments?.entries() ?? []) checkSetting(`arguments[${index}]`, word, TEXT)
  for (const [name, text] of Object.entries(settings.environment ?? {})) checkSetting(`environment.${name}`, text, TEXT)
}

function checkSetting(name: string, value: unknown, [legal, accepts]: SettingKind): void {
  if (!accepts(value)) throw refuse(name, value, legal)
}
