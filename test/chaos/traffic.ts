/**
 * Runs `traffic-program.ts` on hosts whose network is slow, and whose TCP buffers are small. So sockets are often full, and packets of one
 * pair take two ways. Needs root.
 */
import { fileURLToPath } from 'node:url'
import { onOwnHosts, type Hosts } from '../rig/hosts.ts'
import { RigJob, zmpirun } from '../rig/rig.ts'
import { Random } from '../support/random.ts'
import type { Ending } from './traffic-program.ts'

const PROGRAM = fileURLToPath(new URL('traffic-program.js', import.meta.url))
/** Seconds after which zmpirun ends a job and prints where its ranks are, and after which zmpirun itself is ended. */
const [JOB_LIMIT, LAUNCHER_LIMIT] = ['90', '120']
const DEADLOCK = 70

interface Host {
  readonly slots: number
  /** What it may send, as in `40mbit`. */
  readonly rate?: string | undefined
  /** The most bytes that a TCP socket buffers in each direction. */
  readonly buffers?: number | undefined
}

export interface Traffic {
  /** Decides what the program does. */
  readonly seed: number
  readonly hosts: readonly Host[]
  /** Of zmpirun. */
  readonly options: readonly string[]
  readonly ending: Ending
}

function trafficOf(seed: number): Traffic {
  const random = new Random(seed)
  const hosts = Array.from({ length: random.pick([2, 2, 3]) }, () => ({
    slots: random.pick([1, 1, 1, 2]),
    rate: random.pick([undefined, '1gbit', '400mbit', '150mbit']),
    buffers: random.pick([undefined, 262_144, 65_536, 65_536, 16_384]),
  }))
  const options = random.pick([[], [], [], ['--insecure'], ['--transport', 'zmq'], ['-x', 'ZMPI_BUFFER=0']])
  return { seed, hosts, options, ending: random.pick(['returns', 'finalizes', 'exits', 'deadlocks', 'deadlocks']) }
}

/** Returns what went wrong, or undefined. */
export async function runTrafficOn(hosts: Hosts, traffic: Traffic): Promise<string | undefined> {
  const { seed, options, ending } = traffic
  const undo = traffic.hosts.flatMap(({ rate, buffers }, index) => {
    if (rate !== undefined) hosts.throttle(index + 1, rate)
    return [
      ...(rate === undefined ? [] : [() => hosts.throttle(index + 1)]),
      ...(buffers === undefined ? [] : [hosts.limitBuffers(index + 1, buffers)]),
    ]
  })
  try {
    const names = traffic.hosts.map(({ slots }, index) => `h${index + 1}:${slots}`).join(',')
    const command = zmpirun('-H', names, '--ssh-args', hosts.sshArguments, '--timeout', JOB_LIMIT, ...options)
    const job = new RigJob(hosts, ['timeout', LAUNCHER_LIMIT, ...command, PROGRAM, String(seed), ending], {})
    const code = await job.ended
    const left = await hosts.leftovers()
    const ranks = traffic.hosts.reduce((sum, { slots }) => sum + slots, 0)
    const report = job.stderr.replace(/^zmpirun: warning: --insecure.*\n/, '')
    const isEndRight =
      ending === 'deadlocks' ? code === DEADLOCK && report.startsWith('zmpirun: deadlock') : code === 0 && report === ''
    if (isEndRight && job.lines.length === ranks && left.length === 0) return undefined
    return [JSON.stringify(traffic), `status ${code}`, job.stdout + job.stderr, ...left].join('\n')
  } finally {
    for (const restore of undo) restore()
  }
}

/** Runs the traffic of the seed on hosts of its own. */
export function runTraffic(seed: number): Promise<string | undefined> {
  return onOwnHosts('--over traffic', (hosts) => runTrafficOn(hosts, trafficOf(seed)))
}
