/**
 * Messages between hosts with a core for each rank. The hosts are network namespaces of this machine, joined by a bridge. They are made
 * when the first work needs them, and removed at the end of the bench.
 */
import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { type Command, ROOT } from '../contestant.ts'
import { mpiPython } from '../contestants/open-mpi.ts'
import { formatTasks } from '../programs/task.ts'
import { type Mode, SCALES } from '../scale.ts'
import type { Target, Work } from '../work.ts'

export const HOSTS_GROUP = 'hosts'
const KIB = 1024
const MIB = KIB * KIB
const HOSTS = [1, 2, 3]
/** Hosts whose links carry 1 Gbit/s, so that the network counts, and not the cores. */
const GIGABIT_HOSTS = [4, 5, 6, 7]
const ALL_HOSTS = [...HOSTS, ...GIGABIT_HOSTS]
/** Ranks of a job on two hosts, on the four slower ones, and on three hosts. */
const [TWO, FOUR, TWELVE] = [2, 4, 12]
/** Runs a command on a host, as ssh does. */
const LOGIN = `${ROOT}bench/hosts.sh`

const bridge = `zb${process.pid.toString(36)}`
const network = `10.${100 + (process.pid % 100)}.${(process.pid >> 7) % 250}`
const nameOf = (host: number): string => `${bridge}-${host}`

/** Only root on Linux may make hosts. Without them, these works are left out. */
export function mayMakeHosts(): boolean {
  const tools = ['/usr/bin/nsenter', '/usr/bin/unshare', '/usr/bin/taskset', '/sbin/ip']
  return process.platform === 'linux' && process.getuid?.() === 0 && tools.every((tool) => existsSync(tool))
}

const ip = (...words: string[]): void => void execFileSync('ip', words, { stdio: 'pipe' })

let areMade = false

function makeHosts(): void {
  if (areMade) return
  areMade = true
  process.once('exit', removeHosts)
  ip('link', 'add', bridge, 'type', 'bridge')
  ip('addr', 'add', `${network}.254/24`, 'dev', bridge)
  ip('link', 'set', bridge, 'up')
  for (const host of ALL_HOSTS) {
    const name = nameOf(host)
    ip('netns', 'add', name)
    ip('link', 'add', name, 'type', 'veth', 'peer', 'name', 'eth0', 'netns', name)
    ip('link', 'set', name, 'master', bridge, 'up')
    ip('-n', name, 'addr', 'add', `${network}.${host}/24`, 'dev', 'eth0')
    ip('-n', name, 'link', 'set', 'eth0', 'up')
    ip('-n', name, 'link', 'set', 'lo', 'up')
  }
}

function removeHosts(): void {
  for (const words of [...ALL_HOSTS.map((host) => ['netns', 'del', nameOf(host)]), ['link', 'del', bridge]])
    try {
      ip(...words)
    } catch {
      // It was not made.
    }
}

/** Limits a host's link in both directions. */
function slowDown(name: string): void {
  const limit = ['root', 'tbf', 'rate', '1gbit', 'burst', '256k', 'latency', '50ms']
  execFileSync('tc', ['qdisc', 'replace', 'dev', name, ...limit], { stdio: 'pipe' })
  execFileSync('tc', ['-n', name, 'qdisc', 'replace', 'dev', 'eth0', ...limit], { stdio: 'pipe' })
}

/** Two or four hosts with a rank each, or three hosts with four ranks each. */
function hostsFor(ranks: number): string {
  makeHosts()
  if (ranks === FOUR) {
    const names = GIGABIT_HOSTS.map(nameOf)
    for (const name of names) slowDown(name)
    return names.join(',')
  }
  return ranks === TWO ? `${nameOf(1)},${nameOf(2)}` : HOSTS.map((host) => `${nameOf(host)}:${ranks / 3}`).join(',')
}

/**
 * Two hosts get a core each, as real ones have their own. Otherwise the system wakes a rank on the core of its peer, where it stays for a
 * while.
 */
function coresFor(ranks: number): { readonly BENCH_CORES: string } {
  const [, list = ''] = /^Cpus_allowed_list:\s*(\S+)/m.exec(readFileSync('/proc/self/status', 'latin1')) ?? []
  const cores = list.split(',').flatMap((range) => {
    const [first = 0, last = first] = range.split('-').map(Number)
    return Array.from({ length: last - first + 1 }, (_, index) => first + index)
  })
  return { BENCH_CORES: ranks === TWO && cores.length >= TWO ? cores.join(' ') : '' }
}

const zmpi =
  (...options: readonly string[]) =>
  (ranks: number, root: string, works: readonly Work[]): Command => ({
    file: process.execPath,
    arguments: [
      ...[`${root}bin/zmpirun.js`, '--no-label', '--oversubscribe', '-n', String(ranks), '--host', hostsFor(ranks)],
      ...[...options, `${root}dist/bench/programs/zmpi.js`, ...formatTasks(works)],
    ],
    environment: { ZMPI_SSH: LOGIN, ...coresFor(ranks) },
  })

/**
 * By default, Open MPI binds both ranks to the same core, because each host begins with that one. It also takes all cores for those of each
 * host, so it must be told that more ranks share them.
 */
function mpi4py(ranks: number, root: string, works: readonly Work[]): Command {
  const settings = {
    plm_rsh_agent: LOGIN,
    btl: 'tcp,self,vader',
    btl_tcp_if_include: 'eth0',
    oob_tcp_if_include: `${network}.0/24`,
    mpi_yield_when_idle: ranks > availableParallelism() ? '1' : '0',
  }
  const { arguments: words, ...command } = mpiPython(ranks, `${root}bench/python/bench.py`, ...formatTasks(works))
  const options = ['--host', hostsFor(ranks), '--bind-to', 'none', '--leave-session-attached']
  const parameters = Object.entries(settings).flatMap(([name, value]) => ['--mca', name, value])
  const environment = { ...command.environment, ...coresFor(ranks) }
  return { ...command, arguments: [...options, ...parameters, ...words], environment }
}

export function hostWorks(mode: Mode): Work[] {
  const { warmup, duration, windows, repeats, firstWarmup } = SCALES[mode]
  const work = (name: string, title: string, sizes: readonly number[], ranks: readonly number[]): Work => ({
    name: `hosts-${name}`,
    title: `${title}, between hosts`,
    group: HOSTS_GROUP,
    work: name,
    payload: 'array',
    ranks: mode === 'smoke' ? [] : ranks,
    points: sizes.map((size) => ({ size, warmup, duration, windows })),
    firstWarmup,
    unit: 'µs',
    measure: 'report',
    repeats,
    commands: { zmpi: zmpi(), 'zmpi zmq': zmpi('--transport', 'zmq'), 'zmpi tcp': zmpi('--insecure'), mpi4py },
  })
  const gigabit = (name: string, title: string): Work => ({
    ...work(name, `${title}, at 1 Gbit/s`, [MIB, 32 * MIB], mode === 'full' ? [FOUR] : []),
    name: `gigabit-${name}`,
    commands: { zmpi: zmpi(), mpi4py },
  })
  return [
    work('pingpong', 'ping-pong, typed array, one way', [8, 8 * KIB, MIB], [TWO]),
    work('barrier', 'barrier, slowest rank', [8], [TWO]),
    work('allreduce', 'allreduce, slowest rank', [8, MIB], mode === 'short' ? [TWO] : [TWO, TWELVE]),
    {
      ...work('deal-late', 'an array to a rank that is 50 ms late, then both compute for 200 ms', [MIB, 8 * MIB], []),
      ranks: mode === 'full' ? [TWO] : [],
      unit: 'ms',
      commands: { zmpi: zmpi(), mpi4py },
    },
    { ...gigabit('broadcast-value', 'broadcast of an object that holds a typed array'), payload: 'field' },
    gigabit('reduce', 'reduce, slowest rank'),
    gigabit('allreduce', 'allreduce, slowest rank'),
  ]
}

const against = { ratio: ['zmpi', 'mpi4py'] } as const

export const HOST_TARGETS: readonly Target[] = [
  {
    ...against,
    title: 'two hosts, ping-pong of 8 B and 8 KiB',
    works: ['hosts-pingpong'],
    atMost: 1,
    applies: ({ size }) => size < MIB,
  },
  {
    ...against,
    title: 'two hosts, ping-pong of 1 MiB',
    works: ['hosts-pingpong'],
    atMost: 2,
    applies: ({ size }) => size === MIB,
  },
  {
    title: 'two hosts, ping-pong of 1 MiB, not encrypted',
    works: ['hosts-pingpong'],
    ratio: ['zmpi tcp', 'mpi4py'],
    atMost: 1,
    applies: ({ size }) => size === MIB,
  },
  {
    ...against,
    title: 'two hosts, barrier and allreduce of 8 B',
    works: ['hosts-barrier', 'hosts-allreduce'],
    atMost: 1.2,
    applies: ({ ranks, size }) => ranks === TWO && size === 8,
  },
  {
    ...against,
    title: 'two hosts, allreduce of 1 MiB',
    works: ['hosts-allreduce'],
    atMost: 2,
    applies: ({ ranks, size }) => ranks === TWO && size === MIB,
  },
  {
    ...against,
    title: 'three hosts with four ranks each, allreduce',
    works: ['hosts-allreduce'],
    atMost: 1,
    applies: ({ ranks }) => ranks === TWELVE,
  },
]
