/**
 * Makes a plan from the options: finds the hosts, places the ranks on them and looks up the programs. Nothing is started yet,
 * so everything that would keep the job from starting is found here.
 */
import { bufferBytes, spinMicroseconds } from '../protocol/environment.ts'
import { parseAlgorithms, unifyAlgorithms } from '../collectives/select.ts'
import { isWindows } from '../protocol/windows.ts'
import { counted } from '../text.ts'
import { warningOfOtherSystem } from '../transport/native.ts'
import { fluxAllocation } from './flux.ts'
import { findAllocation, parseHostList, parseHostfile, readTextFile, schedulerOf, selectHosts } from './hosts.ts'
import { isInFlux, type Allocation, type HostEntry } from './hosts.ts'
import { judge, resolveHosts, type Demand, type Machine } from './machine.ts'
import { map, type Host, type Mapping } from './mapping.ts'
import { colonHint, valueHint, type LaunchOptions } from './options.ts'

import { hasTaskset, isNode, resolveProgram, usesOtherMpi, type ResolvedProgram } from './program.ts'
import { UsageError } from './option-table.ts'

export interface Plan extends Mapping {
  readonly programs: readonly ResolvedProgram[]
  /** Variables that all ranks get, in place of those of their programs. */
  readonly variables: Readonly<Record<string, string>>
  readonly launcher: NonNullable<LaunchOptions['launcher']>
  /** The scheduler that named the hosts; undefined: the user, or nobody. */
  readonly origin: string | undefined
  /** Options that the lines of a hostfile stand for; those of the command line go first. */
  readonly network: Pick<LaunchOptions, 'interface' | 'sshArguments'>
}

/** Hosts as somebody names them; without entries, this machine. */
interface HostChoice extends Pick<Plan, 'launcher' | 'origin'> {
  readonly entries: readonly HostEntry[] | undefined
  readonly ownName: string | undefined
}

const PBS_SLOTS = '; in PBS, mpiprocs gives the slots, as in -l select=2:ncpus=4:mpiprocs=4'

/** @param lost hosts that cannot be used any more @throws {UsageError} for anything that would keep the job from starting */
export function planJob(
  options: LaunchOptions,
  machine: Machine,
  environment: NodeJS.ProcessEnv,
  lost: ReadonlySet<string> = new Set(),
): Plan {
  const environments = options.applications.map(({ environment: own }) => ({ ...environment, ...own }))
  for (const variables of environments) checkVariables(variables)
  const warnings: string[] = []
  const choice = chooseHosts(options, environment, (text) => warnings.push(text))
  const { entries, ownName = machine.name, launcher, origin } = choice
  const hosts = resolveHosts(entries, { ...machine, name: ownName }).filter(({ name }) => !lost.has(name))
  if (lost.size > 0) checkRoom(options, hosts, lost)
  const cannotBind = options.bindTo === 'core' && !hasTaskset(environment)
  const bindTo = cannotBind ? 'none' : options.bindTo
  const slotsHint = origin !== undefined && schedulerOf(environment) === 'PBS' ? PBS_SLOTS : ''
  const mapping = map(options.applications, hosts, { ...options, bindTo, slotsHint }, origin)
  const size = mapping.placements.length
  if (options.transport === 'shm' && new Set(mapping.placements.map(({ host }) => host)).size > 1)
    throw new UsageError('--transport shm: the ranks are on several hosts, which share no memory')
  if (typeof options.stdin === 'number' && options.stdin >= size)
    throw new UsageError(`--stdin ${options.stdin}: must be a rank from 0 to ${size - 1}, all or none`)
  if (isWindows && mapping.placements.some(({ host }) => !host.isLocal))
    throw new UsageError('on Windows, all ranks run on this machine: leave out other hosts, or use WSL')
  // ZeroMQ would abort this process when it binds a port.
  if (machine.addresses === undefined && mapping.placements.some(({ host }) => !host.isLocal))
    throw new UsageError(
      'the system hides its network interfaces from this process, so it cannot use other hosts: allow netlink (systemd: add AF_NETLINK to RestrictAddressFamilies)',
    )
  const programs = options.applications.map((application, index, all) =>
    resolveProgram(application, environment, `${valueHint(application)}${colonHint(all[index - 1]?.program)}`),
  )
  const here = mapping.placements.filter(({ host }) => host.isLocal)
  const near = here.length
  const demand: Demand = {
    near,
    ofNode: here.filter(({ application }) => isNode(programs[application])).length,
    far: size - near,
    readers: options.stdin === 'all' ? near : 1,
    hasFiles: options.outputDirectory !== undefined,
    sharesMemory: options.transport !== 'zmq',
  }
  const warning = judge(demand, machine.limits)
  warnings.push(...mapping.warnings, ...(warning === undefined ? [] : [warning]))
  const ofInstallation = size > 1 && options.transport !== 'zmq' ? warningOfOtherSystem() : undefined
  if (ofInstallation !== undefined) warnings.push(ofInstallation)
  const forced = mapping.placements.map(({ application }) => environments[application]?.['ZMPI_ALGORITHM'])
  const unified = unifyAlgorithms(forced)
  if (unified !== undefined) warnings.push(unified.warning)
  const variables = unified === undefined ? {} : { ZMPI_ALGORITHM: unified.text }
  if (cannotBind)
    warnings.push('--bind-to core needs taskset (of util-linux, for Linux), which is not in PATH: ranks are not bound')
  for (const { kind, path } of size > 1 ? programs : [])
    if (kind === 'executable' && usesOtherMpi(path))
      warnings.push(
        `${path} is a program of another MPI, whose ranks find each other only by its own mpiexec: mpiexec -n ${size} ${path}`,
      )
  if (options.insecure && near < size)
    warnings.push(
      '--insecure: what goes over the network is not encrypted, and anybody there may take part in this job',
    )
  return { ...mapping, warnings, programs, variables, launcher, origin, network: networkOf(options, entries ?? []) }
}

/** A job that has lost hosts does not crowd its ranks on the others. */
function checkRoom(
  { applications, oversubscribe }: LaunchOptions,
  hosts: readonly Host[],
  lost: ReadonlySet<string>,
): void {
  const fewest = applications.reduce((sum, { ranks = 1 }) => sum + (typeof ranks === 'object' ? ranks[0] : ranks), 0)
  const slots = hosts.reduce((sum, host) => sum + host.slots, 0)
  if (slots === 0 || (slots < fewest && !oversubscribe))
    throw new UsageError(
      `without ${[...lost].join(', ')}, the hosts have ${counted(slots, 'slot')}, too few for ${counted(fewest, 'rank')}`,
    )
}

/** The variables that every rank reads when it starts. */
function checkVariables(environment: NodeJS.ProcessEnv): void {
  try {
    bufferBytes(environment['ZMPI_BUFFER'])
    spinMicroseconds(environment['ZMPI_SPIN'])
    parseAlgorithms(environment['ZMPI_ALGORITHM'] ?? '')
  } catch (error) {
    throw new UsageError((error as Error).message)
  }
}

/** One port and one interface serve all hosts. */
function networkOf(options: LaunchOptions, entries: readonly HostEntry[]): Plan['network'] {
  const only = (key: 'port' | 'interface', remedy: string): string | undefined => {
    const values = new Set(entries.flatMap((entry) => entry[key] ?? []))
    if (values.size > 1)
      throw new UsageError(`the hostfile gives hosts a different ${key}: ${[...values].join(', ')}; ${remedy}`)
    return [...values][0]
  }
  const port = options.sshArguments === undefined ? only('port', 'write them to ~/.ssh/config') : undefined
  const network = options.interface ?? only('interface', 'write the subnet that they share: --interface 10.0.0.0/8')
  return { interface: network, sshArguments: port === undefined ? options.sshArguments : `-p ${port}` }
}

/** The user's hosts go before those of a scheduler, and those before this machine. A scheduler's launcher reaches only the hosts of its job. */
function chooseHosts(options: LaunchOptions, environment: NodeJS.ProcessEnv, warn: (text: string) => void): HostChoice {
  const named = readEntries(options, environment)?.map((entry) => ({
    ...entry,
    // `--ppn 2 -H a,b` means two on each.
    slots: entry.slots ?? options.ranksPerHost,
  }))
  const wanted = options.launcher
  const isFree = wanted === 'local' || (wanted === 'ssh' && named !== undefined)
  const isOfFlux = wanted === 'flux' || (named === undefined && schedulerOf(environment) === 'Flux')
  let allocation: Allocation | undefined
  if (!isFree) allocation = isOfFlux ? askFlux(environment, wanted, warn) : findAllocation(environment, readTextFile)
  if (wanted === 'flux' && allocation === undefined)
    throw new UsageError(
      '--launcher flux: this is no script of a job of Flux; get one first: flux alloc -N 2 zmpirun … (or flux batch)',
    )
  if (wanted === 'slurm' && allocation?.launcher !== 'slurm')
    throw new UsageError('--launcher slurm: this is no job of Slurm; get one first: salloc -n 4 zmpirun … (or sbatch)')
  if (wanted === 'qrsh' && schedulerOf(environment) !== 'Grid Engine')
    throw new UsageError('--launcher qrsh: this is no parallel job of Grid Engine; submit one: qsub -pe mpi 4 job.sh')
  if (wanted === 'pbs' && schedulerOf(environment) !== 'PBS')
    throw new UsageError(
      '--launcher pbs: this is no job of PBS; submit one: qsub -l select=2:ncpus=4:mpiprocs=4 job.sh',
    )
  const launcher = wanted ?? allocation?.launcher ?? 'ssh'
  const ownName = allocation?.ownName
  if (named === undefined) return { entries: allocation?.hosts, ownName, launcher, origin: allocation?.name }
  if (launcher === 'ssh' || allocation === undefined)
    return { entries: named, ownName: undefined, launcher, origin: undefined }
  return { entries: selectHosts(allocation, named), ownName, launcher, origin: `a part of ${allocation.name}` }
}

/** A container may have the variables of Flux without its command. The job then runs on this machine, unless the user has asked for Flux. */
function askFlux(
  environment: NodeJS.ProcessEnv,
  wanted: LaunchOptions['launcher'],
  warn: (text: string) => void,
): Allocation | undefined {
  try {
    return isInFlux(environment) ? fluxAllocation(environment) : undefined
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException
    const problem = `Flux has not named its hosts (${code === 'ENOENT' ? 'flux is not in PATH' : message})`
    if (wanted === 'flux') throw new UsageError(`--launcher flux: ${problem}; try it by hand: flux resource list`)
    warn(`${problem}, so all ranks run on this machine; if that is meant, give -H localhost`)
    return undefined
  }
}

function readEntries({ hosts, hostfile }: LaunchOptions, environment: NodeJS.ProcessEnv): HostEntry[] | undefined {
  if (hosts !== undefined) return parseHostList(hosts)
  const file = hostfile ?? environment['ZMPI_HOSTFILE']
  if (file === undefined || file === '') return undefined
  return parseHostfile(readTextFile(file, hostfile === undefined ? 'ZMPI_HOSTFILE' : '--hostfile'), file)
}
