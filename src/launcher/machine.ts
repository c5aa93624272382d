/**
 * This machine: its cores and limits, whether it can run its part of a job, and which names in a list of hosts mean it.
 *
 * A job that the limits do not allow is refused with the number that it needs, before anything of it runs.
 */
import { existsSync, readdirSync } from 'node:fs'
import { availableParallelism, constants, hostname, networkInterfaces, userInfo } from 'node:os'
import { join } from 'node:path'
import { coresOfSlot } from '../bootstrap/condor.ts'
import { noDescriptorError } from '../descriptors.ts'
import { readOr } from '../errors.ts'
import { mergeHosts, type HostEntry } from './hosts.ts'
import type { Host, Placement } from './mapping.ts'
import { UsageError } from './option-table.ts'
import { limitOf, readText } from './processes.ts'
import { outputNow } from './spawn.ts'

export interface Machine {
  readonly name: string
  readonly user: string
  /** Undefined if the system hides them, as systemd does from a service without AF_NETLINK. */
  readonly addresses: readonly string[] | undefined
  /** How many processes run at once: the cores that this process may use, or as many as its processor time is worth. */
  readonly parallelism: number
  readonly cores: readonly number[]
  readonly limits: ProcessLimits
}

export function thisMachine(): Machine {
  const granted = Math.min(availableParallelism(), readGroupLimits().cores, coresOfSlot(process.env))
  // Ranks that wait poll for a while, so a part of a core is not enough for another one.
  const parallelism = Math.max(1, Math.floor(granted))
  return {
    name: hostname(),
    // In a container, the user id may have no name.
    user: readOr('', () => userInfo().username),
    addresses: ownAddresses(),
    parallelism,
    cores: allowedCores() ?? Array.from({ length: parallelism }, (_, core) => core),
    limits: readLimits(),
  }
}

function ownAddresses(): string[] | undefined {
  try {
    return Object.values(networkInterfaces()).flatMap((list) => (list ?? []).map(({ address }) => address))
  } catch (error) {
    if (Math.abs((error as NodeJS.ErrnoException).errno ?? 0) !== constants.errno.EMFILE) return undefined
    throw new UsageError(noDescriptorError('to start ranks with').message)
  }
}

/** The hosts of a job; without entries, this machine. It has a slot for each core, another one without a number has one. */
export function resolveHosts(
  entries: readonly HostEntry[] | undefined,
  machine: Machine,
  addressesOf: (name: string) => readonly string[] = lookUp,
): Host[] {
  const named = (entries ?? [{ name: machine.name }]).map((entry) =>
    isThisMachine(entry, machine, addressesOf) ? { ...entry, name: machine.name, user: undefined } : entry,
  )
  return mergeHosts(named).map((entry) => {
    const isLocal = entry.name === machine.name && entry.user === undefined
    const slots = entry.slots ?? (isLocal ? Math.min(machine.parallelism, entry.maxSlots ?? Infinity) : 1)
    return { ...entry, user: entry.user, slots, cores: isLocal ? machine.cores : [], isLocal }
  })
}

function isThisMachine({ name, user }: HostEntry, machine: Machine, addressesOf: typeof lookUp): boolean {
  if (user !== undefined && user !== machine.user) return false
  const lower = name.toLowerCase()
  const own = machine.name.toLowerCase()
  const [first] = own.split('.')
  const isOwn = (address: string): boolean =>
    /^127(\.\d{1,3}){3}$|^::1$/.test(address) || machine.addresses?.includes(address) === true
  if (['localhost', own, first].includes(lower) || isOwn(lower)) return true
  // A full name, as `pod.service.namespace.svc`. Another machine may have the same first name in another domain.
  return lower.split('.')[0] === first && addressesOf(lower).some(isOwn)
}

/** The addresses of a host; none when its name is not known. */
function lookUp(name: string): readonly string[] {
  // Node has no synchronous way to ask.
  const script =
    'require("dns").lookup(process.argv[1], { all: true }, (_, all) => console.log(JSON.stringify(all ?? [])))'
  const answer = readOr('[]', () => outputNow([process.execPath, '-e', script, name]))
  return (JSON.parse(answer) as { readonly address: string }[]).map(({ address }) => address)
}

/** From Linux's `Cpus_allowed_list: 0-3,8`; undefined elsewhere. */
function allowedCores(): number[] | undefined {
  const [, list] = /^Cpus_allowed_list:\s*([\d,-]+)$/m.exec(readText('/proc/self/status')) ?? []
  return list?.split(',').flatMap((range) => {
    const [first = 0, last = first] = range.split('-').map(Number)
    return Array.from({ length: last - first + 1 }, (_, index) => first + index)
  })
}

export interface ProcessLimits {
  /** Descriptors that one process may have open; node has raised its limit as far as it may go. */
  readonly descriptors: number
  readonly openDescriptors: number
  /** Threads that this user may start. */
  readonly threads: number
  /** Memory of the control group, as of a container or a job of Slurm. */
  readonly bytes: number
}

export interface Demand {
  readonly near: number
  readonly far: number
  /** Ranks of this machine that are processes of Node. */
  readonly ofNode: number
  readonly readers: number
  readonly hasFiles: boolean
  readonly sharesMemory: boolean
}

/** The launcher: for each rank stdout, stderr and the control channel; a few while it starts one, and for itself. */
const OF_RANK = 3
const SPARE = 32
/** A rank: what node itself opens, ZeroMQ, and files of the program. */
const OF_PROGRAM = 64
/** A rank, for each peer: its bell, or two for the connection to it and one for that from it. */
const OF_NEIGHBOUR = 1
const OF_CONNECTION = 3
/** Threads of a Node process; of another one, at least one. */
const THREADS = 11
/** MiB that an idle rank of Node does not share with others. It took up to 23 in trials. */
const IDLE_MEMORY = 24

/** Refuses a job that cannot start. Returns a warning if memory hardly suffices, or if it fails as soon as every rank talks to every other. Pure. */
export function judge(demand: Demand, limits: ProcessLimits): string | undefined {
  const { near, far, ofNode, readers, hasFiles, sharesMemory } = demand
  const launcher = limits.openDescriptors + SPARE + near * (OF_RANK + (hasFiles ? 2 : 0)) + readers
  const needed = Math.max(launcher, near > 0 ? OF_PROGRAM : 0)
  if (needed > limits.descriptors) {
    const most = Math.floor((limits.descriptors - (launcher - near * OF_RANK)) / OF_RANK)
    throw new UsageError(
      `${near} ranks on this machine need ${needed} descriptors in the process that starts them, and the limit is ${limits.descriptors}: ` +
        `raise it (ulimit -n ${needed}), or start ${most > 0 ? `at most ${most} here` : 'fewer here'}`,
    )
  }
  const threads = ofNode * THREADS + (near - ofNode)
  if (threads > limits.threads)
    throw new UsageError(
      `${near} ranks on this machine need ${threads} threads, and ${limits.threads} more are allowed: raise the ` +
        `limit of processes (ulimit -u, or pids.max of the control group), or start at most ${Math.floor((limits.threads * near) / threads)} here`,
    )
  const mebibytes = Math.floor(limits.bytes / 2 ** 20)
  if (ofNode * IDLE_MEMORY > mebibytes)
    return (
      `${ofNode} ranks on this machine take up to ${ofNode * IDLE_MEMORY} MiB before any work, and their container or control group ` +
      `has ${mebibytes} MiB: start fewer ranks, or raise that limit`
    )
  const neighbours = Math.max(0, near - 1) * (sharesMemory ? OF_NEIGHBOUR : OF_CONNECTION)
  const most = OF_PROGRAM + neighbours + far * OF_CONNECTION
  return near > 0 && most > limits.descriptors
    ? `a rank that talks to all ${near + far - 1} others needs ${most} descriptors, and the limit is ${limits.descriptors} (ulimit -n ${most})`
    : undefined
}

/** The variables by which CUDA and ROCm show a rank its own GPUs, of those that the job may use on its host. */
export function gpuVariables(
  perRank: number | undefined,
  { host, localRank, localSize }: Pick<Placement, 'localRank' | 'localSize'> & { readonly host: Pick<Host, 'name'> },
  environment: NodeJS.ProcessEnv,
  count: () => number = countGpus,
): Readonly<Record<string, string>> {
  if (perRank === undefined) return {}
  const { CUDA_VISIBLE_DEVICES, HIP_VISIBLE_DEVICES, ROCR_VISIBLE_DEVICES } = environment
  const named = CUDA_VISIBLE_DEVICES ?? HIP_VISIBLE_DEVICES
  const all =
    named?.split(',').filter((name) => name !== '' && name !== '-1') ??
    Array.from({ length: ROCR_VISIBLE_DEVICES?.split(',').length ?? count() }, (_, index) => String(index))
  if (all.length < perRank * localSize)
    throw new UsageError(
      `--gpus-per-rank ${perRank}: ${localSize === 1 ? 'the rank' : `the ${localSize} ranks`} on ${host.name} ` +
        `would need ${perRank * localSize} GPUs, and the job may use ${all.length} there`,
    )
  const share = all.slice(localRank * perRank, (localRank + 1) * perRank).join(',')
  return { CUDA_VISIBLE_DEVICES: share, HIP_VISIBLE_DEVICES: share }
}

/** Devices of NVIDIA, else those of AMD. A container has only those that it may use. */
function countGpus(): number {
  const nvidia = readOr([], () => readdirSync('/dev')).filter((name) => /^nvidia\d+$/.test(name)).length
  const nodes = '/sys/class/kfd/kfd/topology/nodes'
  // Processors are nodes as well, with the number 0.
  const isGpu = (node: string): boolean => Number(readText(`${nodes}/${node}/gpu_id`)) > 0
  return nvidia > 0 ? nvidia : readOr([], () => readdirSync(nodes)).filter(isGpu).length
}

export function readLimits(): ProcessLimits {
  const text = readText('/proc/self/limits')
  const isRoot = process.getuid?.() === 0
  const { threads, bytes } = readGroupLimits()
  return {
    descriptors: limitOf(text, 'Max open files'),
    openDescriptors: readOr([], () => readdirSync('/proc/self/fd')).length,
    threads: Math.min(isRoot ? Infinity : limitOf(text, 'Max processes'), threads),
    bytes,
  }
}

/** The limits of this process's control groups and of those around them. Version 1 has a hierarchy for each kind of limit. */
export function readGroupLimits(
  // Most of these files are missing, and the errors would take milliseconds.
  read = (path: string): string => (existsSync(path) ? readText(path) : ''),
): Record<'cores' | 'threads' | 'bytes', number> {
  const limits = { cores: Infinity, threads: Infinity, bytes: Infinity }
  for (const line of read('/proc/self/cgroup').split('\n')) {
    const [, controllers = '', group = ''] = /^\d+:([^:]*):(.*)$/.exec(line) ?? []
    const names = group.split('/')
    for (const index of names.keys()) {
      const directory = join('/sys/fs/cgroup', controllers, ...names.slice(0, index + 1))
      const number = (name: string): number => Number(read(`${directory}/${name}`).trim() || NaN)
      const [quota, period] = read(`${directory}/cpu.max`).split(' ').map(Number)
      const cores = [(quota ?? NaN) / (period ?? NaN), number('cpu.cfs_quota_us') / number('cpu.cfs_period_us')]
      // Without a limit version 1 has a quota of -1, and version 2 the word "max".
      limits.cores = Math.min(limits.cores, ...cores.filter((count) => count > 0))
      const bytes = [number('memory.max'), number('memory.limit_in_bytes')]
      limits.bytes = Math.min(limits.bytes, ...bytes.filter((count) => count > 0))
      const threads = number('pids.max') - number('pids.current')
      if (!Number.isNaN(threads)) limits.threads = Math.min(limits.threads, Math.max(0, threads))
    }
  }
  return limits
}
