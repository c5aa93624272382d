/**
 * How the agents of other hosts are started: by ssh, by Slurm's srun, by Grid Engine's qrsh, by PBS's pbs_tmrsh, by Flux, or on this
 * machine to try out a job of several hosts. A `Starter` makes the commands, and a `Start` is such a command while it runs.
 */
import { randomUUID } from 'node:crypto'
import { closeSync, fstatSync, openSync, rmSync, writeFileSync } from 'node:fs'
import { isIPv6, type Socket } from 'node:net'
import { dirname, join, resolve as resolvePath } from 'node:path'
import { readOr } from '../../errors.ts'
import type { Symlink } from '../../protocol/agents.ts'
import type { HostFailure, ProcessEnd } from '../agent.ts'
import { schedulerOf } from '../hosts.ts'
import { splitWords } from '../options.ts'
import type { Host } from '../mapping.ts'
import type { Plan } from '../plan.ts'
import { sendSignal } from '../processes.ts'
import type { Reaper } from '../reaper.ts'
import { describeEnd } from '../report.ts'
import { quoteForShell } from '../../text.ts'
import { within } from '../../wait-limits.ts'
import { AGENT_SCRIPT, outputOf, spawnStarter } from '../spawn.ts'
import { addressesOfHost } from './addresses.ts'
import { otherSpellings } from './symlinks.ts'

export interface Starter {
  /** One command starts the agents of all hosts. */
  readonly isCommon?: boolean
  /** The scheduler takes it for a failure if the command is ended before its agents. */
  readonly mustEndByItself?: boolean
  /** The next step if the hosts refuse this way, and there is another. */
  readonly otherWay?: string | undefined
  /** Of the command. @default that of this process */
  readonly environment?: NodeJS.ProcessEnv
  /** Of a command that passes no input on: the path of a new file, from which its agent reads the input instead. */
  nameInputFile?(): string
  /** The command that starts the agents of these hosts. Each agent gets its host's name, as `nameOf` returns it. */
  command(hosts: readonly Host[], inputFile?: string): readonly string[] | Promise<readonly string[]>
  /** The name or address by which this machine reaches the host. */
  realName(host: Host): string | Promise<string>
  /** The words of a command by which the user can log in to the host in the same way. */
  login?(host: Host): readonly string[]
  /** Whether a start that ended so may succeed a moment later. */
  isPassing?(end: ProcessEnd, lines: readonly string[]): boolean
  /** The command that removes directories, by their hosts, whose agents were killed together with their reapers. */
  sweep?(directories: ReadonlyMap<string, string>): readonly string[]
}

/** The name that a host has in the messages of its agent, and that its connection has. */
export function nameOf({ name, user }: SshTarget): string {
  return user === undefined ? name : `${user}@${name}`
}

/** By scheduler. */
const WITHOUT_SSH: Readonly<Record<string, string>> = {
  'Grid Engine': 'let Grid Engine start the ranks: --launcher qrsh',
  PBS: 'let PBS start the ranks: --launcher pbs',
  Flux: 'let Flux start the ranks: --launcher flux',
}

/** @throws {UsageError} */
export function createStarter(
  launcher: Plan['launcher'],
  sshArguments = '',
  environment: NodeJS.ProcessEnv,
  symlinks: readonly Symlink[],
): Starter {
  const program = { node: process.execPath, script: AGENT_SCRIPT, symlinks }
  switch (launcher) {
    case 'local':
      // Every agent runs on this machine, whatever its host is called.
      return { command: ([one]) => [process.execPath, AGENT_SCRIPT, nameOf(one as Host)], realName: () => '127.0.0.1' }
    case 'ssh': {
      const ssh = environment['ZMPI_SSH'] ?? 'ssh'
      const words = splitWords(sshArguments, '--ssh-args')
      return {
        command: ([host]) => sshCommand(ssh, words, host as Host, program),
        realName: (host) => askSsh(sshWords(ssh, words, host), host.name),
        login: (host) => [ssh, ...words, nameOf(host)],
        isPassing: ({ code }, lines) => isPassing(code, lines.join('\n')),
        otherWay: WITHOUT_SSH[schedulerOf(environment) ?? ''],
      }
    }
    case 'qrsh':
      return {
        mustEndByItself: true,
        environment,
        command: ([host]) => qrshCommand(environment, (host as Host).name, program),
        realName: ({ name }) => name,
      }
    case 'pbs':
      return {
        mustEndByItself: true,
        environment,
        // The job was submitted there on another host, so all hosts probably share that directory.
        nameInputFile: () => resolvePath(environment['PBS_O_WORKDIR'] ?? '', `.zmpi-${randomUUID()}`),
        command: ([host], inputFile) => pbsCommand((host as Host).name, program, inputFile),
        realName: ({ name }) => name,
        login: ({ name }) => ['pbs_tmrsh', name],
      }
    case 'flux':
      return {
        // A broker that ends sends SIGTERM to its agent, which must pass that on to the job.
        environment: { ...environment, ZMPI_SCHEDULED: '1' },
        command: ([host]) => fluxCommand(host as Host, program),
        realName: ({ name }) => name,
        login: ({ broker }) => ['flux', 'exec', `--rank=${broker}`],
      }
    case 'slurm': {
      const own = srunEnvironment(environment)
      let isExternal = false
      return {
        // Slurm may allow a user only a few commands a second.
        isCommon: true,
        mustEndByItself: true,
        environment: own,
        async command(hosts) {
          isExternal = hasExternalLauncher(await outputOf(['srun', '--version'], own).catch(() => ''))
          const nodes = hosts.map(({ name }) => name)
          return srunCommand(nodes, program, isExternal)
        },
        realName: ({ name }) => askSlurm(name),
        login: ({ name }) => ['srun', '--overlap', `--nodelist=${name}`],
        sweep: (directories) => sweepCommand([...directories.keys()], [...directories.values()], isExternal),
      }
    }
  }
}

/** Writes an agent's input, which has the job's keys. The agent removes the file. Returns a function that does so if no agent has. */
export function writeInputFile(path: string, line: string): () => void {
  const remove = (): void => readOr(undefined, () => rmSync(path))
  try {
    const file = openSync(path, 'wx', 0o600)
    try {
      // Some file systems ignore the mode.
      if ((fstatSync(file).mode & 0o077) !== 0) throw new Error('others could read it')
      writeFileSync(file, line)
    } finally {
      closeSync(file)
    }
  } catch (cause) {
    remove()
    const { code, message } = cause as NodeJS.ErrnoException
    throw new Error(`cannot write the job's keys to a file in ${dirname(path)}: ${code ?? message}`, { cause })
  }
  return remove
}

/** Bytes of what a starter, the login shell and agents say that are kept. */
const KEPT = 16_384
/** Lines shown when none is known to be the cause. */
export const LAST = 5
/** Milliseconds for a command to end by itself, and after SIGTERM. */
const FAREWELL = 2000

/** Lines of srun that tell nobody anything. */
const NOISE =
  /^srun: (cluster configuration lacks support for cpu binding|Force Terminated|forcing job termination|Job step aborted)/i

/** The reason that an agent, or srun, gives for a host that cannot be used. An agent that was ended by a signal is not the cause. */
const BLAME = /^(?:zmpi on (\S+): (?!was ended by SIG)|srun: error: .* failed on node (\S+): )(.*)$/

/** A starter's command while it runs. */
export class Start {
  /** Resolves when the command has ended, or has said that a host cannot be used. */
  readonly ended: Promise<ProcessEnd>
  #group: number | undefined
  #output = ''

  /** @param line its input, which stays open */
  constructor(command: readonly string[], environment: NodeJS.ProcessEnv | undefined, line: string, reaper: Reaper) {
    const child = spawnStarter(command, environment)
    const [stdin, stdout, stderr] = child.stdio as [Socket, Socket, Socket]
    // While agents are awaited, their connections keep this process alive.
    for (const handle of [child, stdin, stdout, stderr]) handle.unref()
    const { pid } = child
    this.#group = pid
    if (pid !== undefined) reaper.guard(pid)
    stdin.on('error', () => {})
    stdin.write(`${line}\n`)
    this.ended = new Promise((resolve) => {
      const hear = (bytes: Buffer): void => {
        this.#output = (this.#output + bytes.toString()).slice(-KEPT)
        const whole = this.#output.split('\n').slice(0, -1)
        if (whole.some((text) => BLAME.test(text))) resolve({ code: 1, signal: undefined })
      }
      stdout.on('data', hear)
      stderr.on('data', hear)
      child.once('error', (error: NodeJS.ErrnoException) => {
        this.#output = error.code === 'ENOENT' ? `${command[0]} is not in PATH` : error.message
        resolve({ code: 127, signal: undefined })
      })
      child.once('exit', (code: number | null, signal: NodeJS.Signals | null) => {
        this.#group = undefined
        if (pid !== undefined) reaper.release(pid)
        // Others may hold the output open, so this cannot wait for its end. On a busy machine, the timer may run before Node reads anything.
        setTimeout(() => setImmediate(resolve, { code: code ?? undefined, signal: signal ?? undefined }), 20)
      })
    })
  }

  get lines(): readonly string[] {
    return this.#output.split(/\r?\n/).filter((line) => line.trim() !== '' && !NOISE.test(line))
  }

  /** Ends the command and its helpers. Resolves with how it has ended by itself, for which it has time if `isPatient`. */
  async end(isPatient: boolean): Promise<ProcessEnd | undefined> {
    const end = isPatient ? await within(FAREWELL, this.ended) : undefined
    for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
      if (this.#group !== undefined) sendSignal(-this.#group, signal)
      await within(FAREWELL, this.ended)
    }
    return end
  }
}

export interface Failure extends Pick<HostFailure, 'reason' | 'words'> {
  readonly hosts: readonly Host[]
}

/** Why a command has not started the agents of these hosts. If it blames some of them, the others are not mentioned. */
export function explainEnd(lines: readonly string[], { code, signal }: ProcessEnd, hosts: readonly Host[]): Failure[] {
  const reasons = new Map<string, string>()
  for (const line of lines) {
    const [, host, node, reason = ''] = BLAME.exec(line) ?? []
    if (host !== undefined) reasons.set(host, reason)
    if (node !== undefined) reasons.set(node, `Slurm cannot start its agent: ${reason}`)
  }
  const blamed = hosts.flatMap((host) => {
    const reason = reasons.get(nameOf(host))
    return reason === undefined ? [] : [{ hosts: [host], reason, words: [] }]
  })
  if (blamed.length > 0) return blamed
  const [only, ...more] = lines
  if (only !== undefined && more.length === 0) return [{ hosts, reason: only, words: [] }]
  const reason = `its agent ${describeEnd(code, signal)} before it was ready`
  return [{ hosts, reason, words: lines.slice(-LAST) }]
}

/** Every host has the agent's script at the same path, or behind one of the links. A host that lacks Node there looks in its PATH. */
interface AgentProgram {
  readonly node: string
  readonly script: string
  readonly symlinks?: readonly Symlink[]
}

/**
 * A script for `/bin/sh`. Its errors begin as those of agents do, unlike what login scripts print. `host` is quoted. Its variables have a
 * prefix, because the ranks would inherit a changed variable of the job.
 */
function agentScript({ node, script, symlinks = [] }: AgentProgram, host: string, inputFile?: string): string {
  const spellings = (real: string): string[] => [real, ...otherSpellings(real, symlinks)].map(quoteForShell)
  const scripts = spellings(script)
  const input = inputFile === undefined ? '' : ` ${quoteForShell(inputFile)}`
  const fail = (text: string, status: number): string => `{ echo "zmpi on $zmpi_host: ${text}" >&2; exit ${status}; }`
  const lack = `this host has no "${scripts.join('" and no "')}": install zmpi at the same place on every host`
  return [
    `zmpi_host=${host}`,
    `for zmpi_node in ${spellings(node).join(' ')}; do [ -x "$zmpi_node" ] && break; done`,
    `[ -x "$zmpi_node" ] || zmpi_node=$(command -v node) || ${fail('node not found (PATH=$PATH)', 127)}`,
    `for zmpi_agent in ${scripts.join(' ')}; do [ -r "$zmpi_agent" ] && break; done`,
    `[ -r "$zmpi_agent" ] || ${fail(lack, 126)}`,
    `exec "$zmpi_node" "$zmpi_agent" "$zmpi_host"${input}`,
  ].join('; ')
}

/** The output of a command, or `otherwise` if it fails. Rejects if there is no such command. */
async function ask(command: readonly string[], pattern: RegExp, otherwise: string): Promise<string> {
  try {
    return pattern.exec(await outputOf(command))?.[1] ?? otherwise
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT')
      throw new Error(`${command[0]} is not in PATH`, { cause: error })
    return otherwise
  }
}

/** The address of a node, whose name nobody but Slurm may know. */
export function askSlurm(node: string): Promise<string> {
  return ask(['scontrol', '--oneliner', 'show', 'node', node], / NodeAddr=(\S+)/, node)
}

/** Where ssh goes for a name. Its configuration may make that an alias, and may allow only one version of IP. */
async function askSsh(command: readonly string[], name: string): Promise<string> {
  const settings = await ask([...command, '-G', '--', name], /(.*)/s, '')
  const [, real = name] = /^hostname (\S+)$/m.exec(settings) ?? []
  const [, family] = /^addressfamily (inet6?)$/m.exec(settings) ?? []
  const addresses = family === undefined ? [] : await addressesOfHost(real).catch(() => [])
  return addresses.find((address) => isIPv6(address) === (family === 'inet6')) ?? real
}

const CONNECT_TIMEOUT = 10

type SshTarget = Pick<Host, 'name' | 'user'>

/** Any login shell will do, because it only passes one quoted word on to sh. `words`: `--ssh-args`, split. */
export function sshCommand(ssh: string, words: readonly string[], target: SshTarget, program: AgentProgram): string[] {
  const script = agentScript(program, quoteForShell(nameOf(target)))
  return [...sshWords(ssh, words, target), '--', target.name, `exec /bin/sh -c ${quoteForShell(script)}`]
}

function sshWords(ssh: string, words: readonly string[], { user }: SshTarget): string[] {
  // A RemoteCommand of the configuration would take the place of the agent's.
  const options = ['RemoteCommand=none', 'BatchMode=yes', `ConnectTimeout=${CONNECT_TIMEOUT}`]
  const fixed = ['-x', '-T', ...options.flatMap((option) => ['-o', option])]
  // The first value of an option counts: what the user says goes before.
  return [ssh, ...words, ...fixed, ...(user === undefined ? [] : ['-l', user])]
}

/** Whether an attempt that ended so may succeed a moment later: a busy sshd, a name server that did not answer. */
export function isPassing(code: number | undefined, words: string): boolean {
  return (
    code === 255 &&
    /(kex_exchange_identification|ssh_exchange_identification|banner exchange).*(closed|reset)|Temporary failure in name resolution|Connection (reset|closed) by .* \[?preauth/i.test(
      words,
    )
  )
}

/** A task of this job of Grid Engine, with all variables of the job. The job's PATH seldom has qrsh. */
function qrshCommand({ SGE_BINARY_PATH = '' }: NodeJS.ProcessEnv, host: string, program: AgentProgram): string[] {
  const script = agentScript(program, quoteForShell(host))
  return [join(SGE_BINARY_PATH, 'qrsh'), '-inherit', '-V', host, `exec /bin/sh -c ${quoteForShell(script)}`]
}

/** A task of this job of PBS. It gets no input, and its output goes to that of the job. No login shell reads the words. */
function pbsCommand(host: string, program: AgentProgram, inputFile: string | undefined): string[] {
  return ['pbs_tmrsh', host, '/bin/sh', '-c', agentScript(program, quoteForShell(host), inputFile)]
}

/** A child of the job's broker on that host. It has the job's cores there, and all variables of this process. */
function fluxCommand({ name, broker }: Host, program: AgentProgram): string[] {
  return ['flux', 'exec', `--rank=${broker}`, '--dir=/', '/bin/sh', '-c', agentScript(program, quoteForShell(name))]
}

/** The agents' step, which zmpirun alone ends. `isExternal`: srun knows `--external-launcher`. */
export function srunCommand(nodes: readonly string[], program: AgentProgram, isExternal: boolean): string[] {
  const script = agentScript(program, '$SLURMD_NODENAME')
  return [...step(nodes, isExternal), '--kill-on-bad-exit=0', '/bin/sh', '-c', script]
}

/** A step that removes directories which the agents' step has left. Each is on one node, and has a name of its own. */
export function sweepCommand(nodes: readonly string[], directories: readonly string[], isExternal: boolean): string[] {
  return [...step(nodes, isExternal), '--input=none', '--quiet', '/bin/rm', '-rf', '--', ...directories]
}

/** One step with a task on each node, which may use all that the job has there, and takes none of it away from other steps. */
function step(nodes: readonly string[], isExternal: boolean): string[] {
  return [
    'srun',
    `--nodes=${nodes.length}`,
    // Else the number of tasks of the whole job.
    `--ntasks=${nodes.length}`,
    '--ntasks-per-node=1',
    `--nodelist=${nodes.join(',')}`,
    ...(isExternal ? ['--external-launcher'] : ['--overlap', '--mem=0']),
    '--mpi=none',
    '--cpu-bind=none',
    // `sbatch --export=NONE` leaves a variable by which srun would take all others away.
    '--export=ALL',
    '--chdir=/',
    '--job-name=zmpi',
  ]
}

/** Whether this srun knows `--external-launcher`, which Slurm 23.11 has brought. @param version as `srun --version` prints it */
export function hasExternalLauncher(version: string): boolean {
  const [, year, month] = /(\d+)\.(\d+)/.exec(version) ?? []
  return Number(year) * 100 + Number(month) >= 2311
}

/** Variables that srun would take for options. They say how the job was requested, which does not concern the agents. */
const OPTIONS =
  /^S(LURM|RUN)_(BCAST\w*|CORE_SPEC|CPU_BIND\w*|CPUS_PER_\w+|DEBUG|DISTRIBUTION|DIST_PLANESIZE|EPILOG|EXACT|EXCLUSIVE|GPUS|GPUS_PER_\w+|GPU_(BIND|FREQ)|GRES|GRES_FLAGS|HINT|HOSTFILE|IMMEDIATE|LABELIO|MEM_BIND\w*|MEM_PER_\w+|MULTI_PROG|NCORES_PER_SOCKET|NSOCKETS_PER_NODE|NTASKS_PER_\w+|OPEN_MODE|OVERCOMMIT|OVERLAP|PROLOG|RELATIVE|RESV_PORTS|STD(IN|OUT|ERR)MODE|STEP_GRES|TASK_(EPILOG|PROLOG)|TEST_EXEC|THREADS_PER_CORE|THREAD_SPEC|TRES_(BIND|PER_TASK)|UNBUFFEREDIO|WAIT)$/

/** The environment of srun itself, which its tasks inherit as Slurm is told to. */
export function srunEnvironment(own: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(own).filter(([name]) => !OPTIONS.test(name)))
}
