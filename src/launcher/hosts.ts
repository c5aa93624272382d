/**
 * The hosts of a job as text: hostfiles and the list of `--host`, which the user gives, and the variables and files in which
 * Slurm, LSF, PBS, Grid Engine and the MPI Operator of Kubernetes describe the job that they have allocated.
 *
 * Hostfiles may have the grammar of Open MPI, MPICH or Grid Engine. Everywhere names may have Slurm's ranges: `n[001-003,7]`.
 */
import { readFileSync } from 'node:fs'
import { isIPv6 } from 'node:net'
import { hostname } from 'node:os'
import { expandHostName, expandNodeList, shorten, splitNodeList } from '../bootstrap/node-list.ts'
import { MAXIMUM_RANKS, UsageError } from './option-table.ts'

export interface HostEntry {
  /** A name, an IPv4 address, or an IPv6 address without brackets. */
  readonly name: string
  readonly user?: string | undefined
  /** undefined: as many as the host has cores. */
  readonly slots?: number | undefined
  /** Never more ranks than this, whatever else is asked. */
  readonly maxSlots?: number | undefined
  /** Ranks if the user names no number. @default the slots */
  readonly tasks?: number | undefined
  readonly port?: string | undefined
  readonly interface?: string | undefined
  /** The number by which Flux reaches the host. */
  readonly broker?: number | undefined
}

/** Reads a hostfile: one host a line, `#` begins a comment, a host that is named again adds its slots (1 where a line gives none). */
export function parseHostfile(text: string, source: string): HostEntry[] {
  const entries: HostEntry[] = []
  for (const [index, line] of text.split(/\r\n|\n|\r/).entries()) {
    const words = line
      .replace(/#.*$|(?<!\S)\/\/.*$/s, '')
      .replace(/\s*=\s*/g, '=')
      .trim()
      // Grid Engine writes host, slots, queue and processors, others `h1 2` or `h1: slots=2`.
      .replace(/^(\S+)\s+(\d+)(\s+[^\s=]+\s+\S+)?$/, '$1 slots=$2')
      .replace(/^(\S+):\s/, '$1 ')
      .split(/\s+/)
    if (words[0] !== '') addAll(entries, words, `${source}:${index + 1}`)
  }
  if (entries.length === 0) throw new UsageError(`${source}: names no host`)
  return mergeHosts(entries)
}

/** Reads the value of `--host`: `h1:2,user@h2,[fe80::1]:4,n[1-3]:2`. */
export function parseHostList(text: string): HostEntry[] {
  const entries: HostEntry[] = []
  const where = `--host ${shorten(text)}`
  for (const word of splitNodeList(text)) {
    if (/^(?:$|\w\S*\s)/.test(word.trim()))
      throw new UsageError(`${where}: write a comma and no space between hosts: h1:2,h2:2`)
    addAll(entries, [word.trim()], where)
  }
  return mergeHosts(entries)
}

function addAll(entries: HostEntry[], words: readonly string[], where: string): void {
  for (const entry of parseWords(words, where)) entries.push(entry)
  if (entries.length > MAXIMUM_RANKS) throw new UsageError(`${where}: more than ${MAXIMUM_RANKS} hosts`)
}

export function mergeHosts(entries: readonly HostEntry[]): HostEntry[] {
  const hosts = new Map<string, HostEntry>()
  for (const entry of entries) {
    const key = `${entry.user ?? ''}@${entry.name.toLowerCase()}`
    const first = hosts.get(key)
    const slots = (first?.slots ?? 1) + (entry.slots ?? 1)
    const maxSlots = first?.maxSlots && entry.maxSlots && first.maxSlots + entry.maxSlots
    hosts.set(key, first === undefined ? entry : { ...first, slots, maxSlots })
  }
  return [...hosts.values()]
}

const SETTINGS: Readonly<Record<string, 'slots' | 'maxSlots' | 'user' | 'port' | 'interface'>> = {
  slots: 'slots',
  cpu: 'slots',
  count: 'slots',
  max_slots: 'maxSlots',
  slots_max: 'maxSlots',
  user: 'user',
  username: 'user',
  port: 'port',
  ifname: 'interface',
}

function parseWords([host = '', ...settings]: readonly string[], where: string): HostEntry[] {
  const fail = (problem: string): never => {
    throw new UsageError(`${where}: ${problem}`)
  }
  const parts = /^(?:([^@]*)@)?(\[[^\]]*\]|[^:[\]]*(?:\[[^\]]*\][^:[\]]*)*)(?::([^:]*))?$/s.exec(host)
  if (parts === null) {
    const legal = 'legal are name, name:SLOTS, user@name and [IPv6]:SLOTS, each on a line of its own'
    return fail(`${shorten(host)} is not a host: ${legal}`)
  }
  const [, user, name = '', slots] = parts
  const given: { [K in (typeof SETTINGS)[string]]?: string | undefined } = { user, slots }
  for (const setting of settings) {
    const [, key = '', value] = /^([^=]*)=(.*)$/s.exec(setting) ?? []
    const known = key.replace('-', '_')
    const meaning = Object.hasOwn(SETTINGS, known) ? SETTINGS[known] : undefined
    if (meaning === undefined) {
      const [, count] = /^(?:-?n|slots?|cpus|cores|x|\*)[:=*]?(\d+)$/i.exec(setting) ?? []
      const legal = 'legal are slots=N, max_slots=N and user=NAME; another host needs a line of its own'
      return fail(`${shorten(setting)} is not known: ${count === undefined ? legal : `write slots=${count}`}`)
    }
    if (given[meaning] !== undefined) fail(`${key} is given twice`)
    given[meaning] = value
  }
  const count = (key: string, value: string | undefined): number | undefined => {
    if (value === undefined) return undefined
    if (!/^\d+$/.test(value) || Number(value) < 1 || Number(value) > MAXIMUM_RANKS)
      fail(`${key} ${shorten(value)}: must be a whole number from 1 to ${MAXIMUM_RANKS}`)
    return Number(value)
  }
  count('port', given.port)
  const entry = { ...given, slots: count('slots', given.slots), maxSlots: count('max_slots', given.maxSlots) }
  if (entry.maxSlots !== undefined && entry.maxSlots < (entry.slots ?? 1))
    fail(`max_slots ${entry.maxSlots} is less than slots ${entry.slots ?? 1}`)
  if (entry.user !== undefined && !/^[A-Za-z0-9_][A-Za-z0-9_.-]{0,63}$/.test(entry.user))
    fail(`${shorten(entry.user)} is not a user name`)
  if (entry.interface !== undefined && !/^[A-Za-z0-9][A-Za-z0-9._:-]*$/.test(entry.interface))
    fail(`${shorten(entry.interface)} is not a network interface`)
  return expandName(name, fail).map((expanded) => ({ ...entry, name: expanded }))
}

function expandName(name: string, fail: (problem: string) => never): string[] {
  if (!name.startsWith('[')) return expandHostName(name, MAXIMUM_RANKS, fail)
  const address = name.slice(1, -1)
  return isIPv6(address) ? [address] : fail(`${shorten(name)} is not an IPv6 address in brackets`)
}

export interface Allocation {
  readonly name: string
  /** Each with a number of slots. */
  readonly hosts: readonly HostEntry[]
  readonly launcher: 'ssh' | 'slurm' | 'flux'
  /** The scheduler's name for this machine, if it has one. */
  readonly ownName: string | undefined
}

/** Schedulers that describe a job by a hostfile: their name, the variable with the number of the job, and that with the file. */
const HOSTFILES = [
  ['LSF', 'LSB_JOBID', 'LSB_DJOB_HOSTFILE'],
  ['LSF', 'LSB_JOBID', 'LSB_MCPU_HOSTS'],
  ['LSF', 'LSB_JOBID', 'LSB_HOSTS'],
  ['PBS', 'PBS_JOBID', 'PBS_NODEFILE'],
  ['Grid Engine', 'JOB_ID', 'PE_HOSTFILE'],
  ['Kubernetes', 'KUBERNETES_SERVICE_HOST', 'OMPI_MCA_orte_default_hostfile'],
  ['Kubernetes', 'KUBERNETES_SERVICE_HOST', 'PRTE_MCA_prte_default_hostfile'],
  ['Kubernetes', 'KUBERNETES_SERVICE_HOST', 'HYDRA_HOST_FILE'],
  ['Kubernetes', 'KUBERNETES_SERVICE_HOST', 'I_MPI_HYDRA_HOST_FILE'],
] as const

type Scheduler = 'Slurm' | 'Flux' | (typeof HOSTFILES)[number][0]

/** The scheduler in whose job this process runs, whichever hosts the user names. */
export function schedulerOf(environment: NodeJS.ProcessEnv): Scheduler | undefined {
  if (environment['SLURM_JOB_ID']) return 'Slurm'
  const [found] = HOSTFILES.find(([, job, hosts]) => environment[job] && environment[hosts]) ?? []
  return found ?? (isInFlux(environment) ? 'Flux' : undefined)
}

/** True for the script of an instance of Flux. False for a task of `flux run`, which has only the cores to which it is bound. */
export function isInFlux({ FLUX_URI, FLUX_JOB_ID }: NodeJS.ProcessEnv): boolean {
  return Boolean(FLUX_URI) && !FLUX_JOB_ID
}

export function findAllocation(environment: NodeJS.ProcessEnv, read: typeof readTextFile): Allocation | undefined {
  const slurm = slurmAllocation(environment)
  if (slurm !== undefined) return slurm
  for (const [scheduler, jobVariable, variable] of HOSTFILES) {
    const [job, value] = [environment[jobVariable], environment[variable]]
    if (!job || !value) continue
    const isFile = variable !== 'LSB_MCPU_HOSTS' && variable !== 'LSB_HOSTS'
    const text = isFile ? read(value, variable) : textOfLsf(value, variable)
    // A line without a number is one slot, on this machine too.
    const hosts = parseHostfile(text, isFile ? value : variable).map((entry) => ({ ...entry, slots: entry.slots ?? 1 }))
    const name = scheduler === 'Kubernetes' ? `this MPIJob (${value})` : `job ${job} of ${scheduler}`
    return { name, hosts, launcher: 'ssh', ownName: undefined }
  }
  return undefined
}

/** The text of a hostfile for `LSB_MCPU_HOSTS`, which is `h1 2 h2 4`, or `LSB_HOSTS`, which is `h1 h1 h2`. */
function textOfLsf(hosts: string, variable: 'LSB_MCPU_HOSTS' | 'LSB_HOSTS'): string {
  if (variable === 'LSB_HOSTS') return hosts.replaceAll(/\s+/g, '\n')
  if (!/^\s*(\S+\s+[1-9]\d{0,4}(\s+|$))+$/.test(hosts))
    throw new UsageError(`LSB_MCPU_HOSTS is ${JSON.stringify(hosts)}; legal: hosts, each with its number of slots`)
  return hosts.replaceAll(/(\S+)\s+(\d+)/g, '$1:$2\n')
}

/** The part of an allocation that the user names; a host without a number of slots has all that it has there. */
export function selectHosts(allocation: Allocation, wanted: readonly HostEntry[]): HostEntry[] {
  return wanted.map((entry) => {
    const known = allocation.hosts.find((host) => isSameHost(host.name, entry.name, allocation.ownName ?? hostname()))
    if (known === undefined)
      throw new UsageError(
        `${entry.name} is not in ${allocation.name}, which has ${allocation.hosts.map(({ name }) => name).join(', ')}: ` +
          'choose one of these, or say how else it is reached: --launcher ssh',
      )
    if (entry.user !== undefined)
      throw new UsageError(`${entry.user}@${entry.name}: in ${allocation.name} every rank is yours; leave out the user`)
    return entry.slots === undefined ? known : { ...entry, name: known.name, broker: known.broker }
  })
}

/** A node may be called by the first part of its name, and this machine `localhost`. */
function isSameHost(name: string, wanted: string, ownName: string): boolean {
  const [known, other] = [name.toLowerCase(), wanted.toLowerCase()]
  const isCalled = (word: string): boolean => known === word || known.split('.')[0] === word
  return isCalled(other) || (other === 'localhost' && isCalled(ownName.toLowerCase()))
}

/** Slots are those of `SLURM_TASKS_PER_NODE`. In a step, that speaks of the step, so `SLURM_JOB_CPUS_PER_NODE` goes first. */
export function slurmAllocation(environment: NodeJS.ProcessEnv): Allocation | undefined {
  const { SLURM_JOB_ID: job, SLURM_STEP_ID: step, SLURM_STEP_NUM_TASKS: started } = environment
  // Before Slurm 20.11 they were called packs.
  const components = Number(environment['SLURM_HET_SIZE'] ?? environment['SLURM_PACK_SIZE'] ?? 1)
  // salloc names the nodes of each component only, sbatch those of the first as if they were all.
  if (job && components > 1)
    throw new UsageError(
      `job ${job} of Slurm is heterogeneous, which zmpirun is not made for: start the ranks of all ${components} components without it, ` +
        `srun --het-group=0-${components - 1} --mpi=pmi2 node program.js`,
    )
  const list = environment['SLURM_JOB_NODELIST'] ?? environment['SLURM_NODELIST']
  if (!job || !list) return undefined
  // In `srun -n4 --pty bash` only the first task has a terminal, and it stands for all four.
  const isTerminal = environment['SLURM_PTY_PORT'] !== undefined && environment['SLURM_PROCID'] === '0'
  if (step !== undefined && Number(started) > 1 && !isTerminal)
    throw new UsageError(
      `srun has started zmpirun ${started} times: start it once, without srun; it starts the ranks by srun itself`,
    )
  const names = expandNodeList(list, MAXIMUM_RANKS, (problem) => {
    throw new UsageError(`SLURM_JOB_NODELIST: ${problem}`)
  })
  const variables = ['SLURM_TASKS_PER_NODE', 'SLURM_JOB_CPUS_PER_NODE']
  const isOfJob = step === undefined || step === INTERACTIVE_STEP || Number(started) > 1
  if (!isOfJob) variables.reverse()
  const slots = variables
    .filter((variable) => environment[variable])
    .map((variable) => parseCounts(environment[variable] ?? '', variable))
    .find((counts) => counts.length === names.length)
  if (slots === undefined)
    throw new UsageError(
      `SLURM_JOB_NODELIST names ${names.length} nodes, but neither SLURM_TASKS_PER_NODE nor SLURM_JOB_CPUS_PER_NODE has as many numbers`,
    )
  // Without a number of tasks, SLURM_TASKS_PER_NODE counts the processors.
  const isCounted =
    !isOfJob || ['SLURM_NTASKS', 'SLURM_NPROCS', 'SLURM_NTASKS_PER_NODE'].some((name) => environment[name])
  const tasks = isCounted ? undefined : 1
  return {
    name: `job ${job} of Slurm`,
    hosts: names.map((name, index) => ({ name, slots: slots[index], tasks })),
    launcher: 'slurm',
    ownName: environment['SLURMD_NODENAME'],
  }
}

/** The number of the step that holds the shell of `salloc` if Slurm has `use_interactive_step`. Its variables are those of the job. */
const INTERACTIVE_STEP = '4294967290'

/** Slurm's form of one number for each node: `2(x3),1` is 2, 2, 2, 1. */
export function parseCounts(text: string, variable: string): number[] {
  const counts: number[] = []
  for (const part of text.split(',')) {
    const [, count = '', times = '1'] = /^([1-9]\d{0,5})(?:\(x([1-9]\d{0,5})\))?$/.exec(part) ?? []
    if (count === '' || counts.length + Number(times) > MAXIMUM_RANKS)
      throw new UsageError(`${variable} is ${JSON.stringify(text)}; legal: numbers as 4 or 2(x3),1`)
    for (let index = 0; index < Number(times); index++) counts.push(Number(count))
  }
  return counts
}

/** Reads a text file that the user names by `origin`; `-` is stdin. Windows writes UTF-16, with a byte order mark. */
export function readTextFile(file: string, origin: string): string {
  try {
    return decodeText(readFileSync(file === '-' ? 0 : file))
  } catch (error) {
    throw new UsageError(`${origin} ${file}: ${(error as Error).message}`)
  }
}

/** The byte order mark, which is removed, tells the encoding. Without one, ASCII in UTF-16 shows by its zero bytes. */
export function decodeText(bytes: Uint8Array): string {
  const [first = 1, second = 1] = bytes
  const isLittle = (first === 0xff && second === 0xfe) || (first !== 0 && second === 0)
  const isBig = (first === 0xfe && second === 0xff) || (first === 0 && second !== 0)
  return new TextDecoder(isLittle ? 'utf-16le' : isBig ? 'utf-16be' : 'utf-8').decode(bytes)
}
