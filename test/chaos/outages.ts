/**
 * Lets the network of three hosts fail at random moments. Needs root.
 *
 * With an even seed, the outage is shorter than the lease, and nobody may notice it. With an odd seed, it may cost a host or a connection.
 * Then a job must say so or restart, and a pool must get all its ranks back. Nothing may hang, have a wrong result or stay behind.
 */
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { onOwnHosts, type Hosts } from '../rig/hosts.ts'
import { RigJob, zmpirun } from '../rig/rig.ts'
import { Random } from '../support/random.ts'
import type { Kind } from './outage-program.ts'

const PROGRAM = fileURLToPath(new URL('outage-program.js', import.meta.url))
/** Seconds after which a program counts as stuck. */
const TIME_LIMIT = '90'
/** Milliseconds after the program has begun, within which the outage begins. */
const BEGINNING = 1800
/** The number of the launcher's machine among the hosts. */
const LAUNCHER = 254

/** Each begins an outage of the host `one`, and returns the function that ends it. */
type Faults = Readonly<Record<string, (hosts: Hosts, one: number, other: number, random: Random) => () => void>>

const OUTAGES = {
  'gets nothing through': (hosts, one) => {
    hosts.block(one, true)
    return () => hosts.block(one, false)
  },
  'loses its link': (hosts, one) => {
    hosts.cut(one, true)
    return () => hosts.cut(one, false)
  },
  'loses its packets to one host': (hosts, one, other) => {
    hosts.lose(one, other)
    return () => hosts.deliver(one, other)
  },
  'has no route to one host': (hosts, one, other) => hosts.reject(one, other, 'EHOSTUNREACH'),
  'may not reach one host': (hosts, one, other) => hosts.reject(one, other, 'EACCES'),
  'has no route to the launcher': (hosts, one) => hosts.reject(one, LAUNCHER, 'EHOSTUNREACH'),
} satisfies Faults

const RESETS = {
  'loses one connection': (hosts, one, _other, random) => {
    hosts.reset(one, (all) => (all.length === 0 ? [] : [random.pick(all)]))
    return () => {}
  },
  'loses all connections': (hosts, one) => {
    hosts.reset(one, (all) => all)
    return () => {}
  },
} satisfies Faults

const FAULTS = { ...OUTAGES, ...RESETS }

/** A job outlasts the harmless ones. Their lengths are in milliseconds, and the lease is in seconds. */
const HARMLESS = { faults: OUTAGES, lengths: [300, 1200, 3500], lease: undefined }
const HARMFUL = { faults: FAULTS, lengths: [700, 900, 1100, 1500, 2500, 4000, 9000], lease: 1 }

interface Outage {
  readonly fault: keyof typeof FAULTS
  /** The number of the host that has the fault. */
  readonly one: number
  /** The host that it cannot reach, if the fault concerns a pair. */
  readonly other: number
  /** Milliseconds since the program has begun, or since the outage before has ended. */
  readonly after: number
  /** Milliseconds, or a text. Then the outage lasts until the program has printed that text to stderr. */
  readonly length: number | string
}

export interface Scenario {
  /** Decides what the program does. */
  readonly seed: number
  readonly kind: Kind
  /** Of each host. */
  readonly slots: number
  readonly transport: 'auto' | 'zmq'
  /** In seconds. With the default lease, nobody may notice the outages. */
  readonly lease?: number | undefined
  readonly outages: readonly Outage[]
}

function scenarioOf(seed: number): Scenario {
  const random = new Random(seed)
  const { faults, lengths, lease } = seed % 2 === 0 ? HARMLESS : HARMFUL
  const kind = random.pick<Kind>(['job', 'job', 'job with saved state', 'pool', 'pool', 'session'])
  const [slots, transport] = [random.pick([1, 1, 2]), random.pick(['auto', 'auto', 'zmq'] as const)]
  const outages = Array.from({ length: lease === undefined ? 1 : random.pick([1, 2]) }, (): Outage => {
    const fault = random.pick(Object.keys(faults)) as Outage['fault']
    const [one, after, length] = [1 + random.below(3), random.below(BEGINNING), random.pick(lengths)]
    return { fault, one, other: ((one + random.below(2)) % 3) + 1, after, length }
  })
  return { seed, kind, slots, transport, lease, outages }
}

/** Runs the program of the scenario once, under these outages. Returns what went wrong, or how the program has ended. */
async function runOnce(
  hosts: Hosts,
  { seed, kind, slots, transport, lease }: Scenario,
  outages: readonly Outage[],
): Promise<'has finished' | 'has reported a loss' | Error> {
  const { sshArguments } = hosts
  const directory = join(hosts.directory, `state-${seed}`)
  const settings = { hosts: `h1:${slots},h2:${slots},h3:${slots}`, sshArguments, transport, lease, directory }
  const options = ['-H', settings.hosts, '--ssh-args', sshArguments, '--transport', transport]
  if (lease !== undefined) options.push('--lease', String(lease))
  if (kind === 'job with saved state') options.push('--restarts', '3', '--oversubscribe', '-n', String(3 * slots))
  const [starter, speakers] = kind.startsWith('job') ? [zmpirun(...options), 3 * slots] : [[process.execPath], 1]
  const words = ['timeout', TIME_LIMIT, ...starter, PROGRAM, String(seed), kind, JSON.stringify(settings)]
  const job = new RigJob(hosts, words, {})
  // A program that ends before that is judged below.
  await job.until('begun', speakers).catch(() => {})
  const random = new Random(seed)
  for (const { fault, one, other, after, length } of outages) {
    await pause(after)
    const end = FAULTS[fault](hosts, one, other, random)
    await (typeof length === 'number' ? pause(length) : job.until(length, 1, 'stderr')).finally(end)
  }
  job.child.stdin?.on('error', () => {}).end()
  const code = await job.ended
  const left = await hosts.leftovers(30)
  const { stdout, stderr } = job
  // A restart would hide a wrong result.
  if (left.length === 0 && !stderr.includes('AssertionError')) {
    const hasFinished = code === 0 && (stdout.match(/well$/gm)?.length ?? 0) >= speakers
    if (hasFinished && (lease !== undefined || stderr === '')) return 'has finished'
    const mayLose = lease !== undefined && outages.length > 0
    if (mayLose && (code === 69 || code === 70) && /^ {2}next: /m.test(stderr)) return 'has reported a loss'
  }
  const when = outages.length === 0 ? ' after a new start' : ''
  return new Error([`status ${code}${when}`, stderr, ...left.map((line) => `left: ${line}`)].join('\n'))
}

/** Returns what went wrong, or undefined. */
export async function runScenario(hosts: Hosts, scenario: Scenario): Promise<string | undefined> {
  const { kind, slots, transport, outages } = scenario
  let end = await runOnce(hosts, scenario, outages)
  // Only a job that finishes checks its state.
  if (end === 'has reported a loss' && kind === 'job with saved state') end = await runOnce(hosts, scenario, [])
  if (typeof end === 'string') return undefined
  const story = outages.map(({ fault, one, after, length }) => {
    const howLong = typeof length === 'number' ? `for ${length} ms` : `until "${length}"`
    return `after ${after} ms, h${one} ${fault} ${howLong}`
  })
  return `${[`a ${kind} on ${slots} slots of each host by ${transport}`, ...story].join('; ')}: ${end.message}`
}

/** Runs the scenario of the seed on hosts of its own. */
export function runOutage(seed: number): Promise<string | undefined> {
  return onOwnHosts('--over outages', (hosts) => runScenario(hosts, scenarioOf(seed)))
}
