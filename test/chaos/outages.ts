/**
 * Lets the network of three hosts fail at random moments. Needs root.
 *
 * With an even seed, the outage is shorter than the lease, and nobody may notice it. With an odd seed, it may cost a host or a connection.
 * Then a job must say so or restart, and a pool must get all its ranks back. Nothing may hang, have a wrong result or stay behind.
 */
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { Hosts, whyNoHosts } from '../rig/hosts.ts'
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
type Outages = Readonly<Record<string, (hosts: Hosts, one: number, other: number, random: Random) => () => void>>

const OUTAGES: Outages = {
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
}

const RESETS: Outages = {
  'loses one connection': (hosts, one, _other, random) => {
    hosts.reset(one, (all) => (all.length === 0 ? [] : [random.pick(all)]))
    return () => {}
  },
  'loses all connections': (hosts, one) => {
    hosts.reset(one, (all) => all)
    return () => {}
  },
}

/** A job outlasts the harmless ones. Their lengths are in milliseconds, and the lease is in seconds. */
const HARMLESS = { outages: OUTAGES, lengths: [300, 1200, 3500], lease: undefined }
const HARMFUL = { outages: { ...OUTAGES, ...RESETS }, lengths: [700, 900, 1100, 1500, 2500, 4000, 9000], lease: 1 }

/** A job that has lost a host says so. Its ranks never had a wrong result. */
function hasReportedLoss({ stderr }: RigJob, code: number | null): boolean {
  return (code === 69 || code === 70) && /^ {2}next: /m.test(stderr) && !stderr.includes('AssertionError')
}

/** Returns what went wrong, or undefined. */
export async function runOutageOn(hosts: Hosts, seed: number): Promise<string | undefined> {
  const random = new Random(seed)
  const { outages, lengths, lease } = seed % 2 === 0 ? HARMLESS : HARMFUL
  const kind = random.pick<Kind>(['job', 'job', 'job with saved state', 'pool', 'pool', 'session'])
  const [slots, transport] = [random.pick([1, 1, 2]), random.pick(['auto', 'auto', 'zmq'])]
  const { sshArguments } = hosts
  const directory = join(hosts.directory, `state-${seed}`)
  const settings = { hosts: `h1:${slots},h2:${slots},h3:${slots}`, sshArguments, transport, lease, directory }
  const options = ['-H', settings.hosts, '--ssh-args', sshArguments, '--transport', transport]
  if (lease !== undefined) options.push('--lease', String(lease))
  if (kind === 'job with saved state') options.push('--restarts', '3', '--oversubscribe', '-n', String(3 * slots))
  const [starter, speakers] = kind.startsWith('job') ? [zmpirun(...options), 3 * slots] : [[process.execPath], 1]
  const words = ['timeout', TIME_LIMIT, ...starter, PROGRAM, String(seed), kind, JSON.stringify(settings)]
  const job = new RigJob(hosts, words, {})
  const story = [`a ${kind} on ${settings.hosts} by ${transport}`]
  // A program that ends before that is judged below.
  await job.until('begun', speakers).catch(() => {})
  for (let left = lease === undefined ? 1 : random.pick([1, 2]); left > 0; left--) {
    const [name, begin] = random.pick(Object.entries(outages))
    const [one, moment, length] = [1 + random.below(3), random.below(BEGINNING), random.pick(lengths)]
    const other = ((one + random.below(2)) % 3) + 1
    story.push(`after ${moment} ms, h${one} ${name} for ${length} ms`)
    await pause(moment)
    const end = begin(hosts, one, other, random)
    await pause(length)
    end()
  }
  job.child.stdin?.on('error', () => {}).end()
  const code = await job.ended
  const left = await hosts.leftovers(30)
  const hasFinished = code === 0 && (job.stdout.match(/well$/gm)?.length ?? 0) >= speakers
  const isWell = lease === undefined ? hasFinished && job.stderr === '' : hasFinished || hasReportedLoss(job, code)
  if (isWell && left.length === 0) return undefined
  return [`${story.join('; ')}: status ${code}`, job.stderr, ...left.map((line) => `left: ${line}`)].join('\n')
}

/** The same on hosts of its own. */
export async function runOutage(seed: number): Promise<string | undefined> {
  const reason = whyNoHosts()
  if (reason !== undefined) throw new Error(`--over outages needs three hosts on this machine, but ${reason}`)
  const hosts = new Hosts()
  try {
    await hosts.start()
    return await runOutageOn(hosts, seed)
  } finally {
    hosts.stop()
  }
}
