/**
 * `npm run three-hosts`: how long jobs on three hosts take to start, to reduce an array, and to end after a loss. The hosts are network
 * namespaces of this machine, with sshd and Slurm. Prints a table of minimum, median and maximum in milliseconds.
 */
import { setTimeout as pause } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { Hosts, whyNoHosts } from '../../test/rig/hosts.ts'
import { RigJob, zmpirun } from '../../test/rig/rig.ts'
import { Slurm, whyNoSlurm } from '../../test/rig/slurm.ts'
import { numberOf, readOptions, say } from '../../test/support/long-checks.ts'
import { rangeText } from '../statistics.ts'

const USAGE = `npm run three-hosts -- [options]

  --repeats N    jobs of each kind (10)
`

const repeats = readOptions(USAGE, () => {
  const { values } = parseArgs({ options: { repeats: { type: 'string', default: '10' } } })
  return numberOf('repeats', values.repeats, 'count')
})

const obstacle = whyNoHosts() ?? whyNoSlurm()
if (obstacle !== undefined) {
  process.stderr.write(`npm run three-hosts needs root on Linux, sshd and Slurm, but ${obstacle}\n`)
  process.exit(1)
}

const RANK = fileURLToPath(new URL('three-hosts-rank.js', import.meta.url))
/** Milliseconds after which a job counts as one that does not end. */
const PATIENCE = 20_000

const hosts = new Hosts()
const slurm = new Slurm(hosts)

function overSsh(ranksPerHost: number, ...words: readonly string[]): RigJob {
  const all = ['--ssh-args', hosts.sshArguments, '-H', 'h1,h2,h3', '--ppn', String(ranksPerHost), '--oversubscribe']
  return new RigJob(hosts, zmpirun(...all, ...words), {})
}

function bySrun(work: string): RigJob {
  const srun = ['srun', '-Q', '--mpi=pmi2', '-N3', '--ntasks-per-node=2', '--cpus-per-task=1']
  return new RigJob(hosts, [...srun, process.execPath, RANK, work], { ...slurm.environment, ZMPI_LEASE: '1' })
}

async function succeeded(job: RigJob): Promise<string> {
  const code = await job.ended
  if (code !== 0) throw new Error(`a job has ended with ${code}:\n${job.stderr}`)
  return job.stdout
}

async function timeStart(ranksPerHost: number): Promise<number> {
  const begun = performance.now()
  await succeeded(overSsh(ranksPerHost, RANK, 'barriers'))
  return performance.now() - begun
}

async function timeAllreduce(...options: readonly string[]): Promise<number> {
  for (const host of [1, 2, 3]) hosts.throttle(host, '1gbit')
  const stdout = await succeeded(overSsh(4, ...options, RANK, 'allreduce'))
  for (const host of [1, 2, 3]) hosts.throttle(host)
  return Number(/took (\S+)/.exec(stdout)?.[1])
}

/** The time from a loss until no process of the job is left on the three hosts. */
async function timeEnd(job: RigJob, lose: (job: RigJob) => void): Promise<number> {
  await job.until('ready', 6)
  lose(job)
  const begun = performance.now()
  while (hosts.processes().some(({ host }) => host > 0)) {
    if (performance.now() > begun + PATIENCE) throw new Error(`a job has left processes:\n${job.stderr}`)
    await pause(10)
  }
  const time = performance.now() - begun
  hosts.cut(3, false)
  await job.ended
  const left = await hosts.leftovers()
  if (left.length > 0) throw new Error(`a job has left ${left.join(', ')}`)
  return time
}

/** Kills the first process of the second host that has this command line. */
function kill(command: RegExp): void {
  const found = hosts.processes().find((one) => one.host === 2 && command.test(one.command))
  if (found === undefined) throw new Error(`h2 has no process like ${String(command)}`)
  process.kill(found.pid, 'SIGKILL')
}

const cut = (): void => hosts.cut(3, true)
const computing = (): RigJob => overSsh(2, '--lease', '1', RANK, 'compute')

const KINDS: Readonly<Record<string, () => Promise<number>>> = {
  '6 ranks start, pass three barriers and end': () => timeStart(2),
  '… 24 ranks': () => timeStart(8),
  '… 63 ranks': () => timeStart(21),
  'allreduce of 4 MiB, 3 × 4 ranks, 1 Gbit/s': () => timeAllreduce(),
  '… without regard to hosts': () => timeAllreduce('-x', 'ZMPI_ALGORITHM=allreduce=blocks'),
  'all is gone after SIGKILL to zmpirun': () => timeEnd(computing(), ({ child }) => void child.kill('SIGKILL')),
  '… to an agent': () => timeEnd(computing(), () => kill(/agent-main\.js/)),
  '… to a rank': () => timeEnd(computing(), () => kill(/node .*three-hosts-rank\.js/)),
  '… after a host is cut off': () => timeEnd(computing(), cut),
  '… the same under srun, without zmpirun': () => timeEnd(bySrun('compute'), cut),
  '… under srun, if the ranks wait': () => timeEnd(bySrun('wait'), cut),
}

try {
  await hosts.start()
  await slurm.start()
  say('| what | ms |\n| --- | --- |')
  for (const [name, measure] of Object.entries(KINDS)) {
    const times: number[] = []
    for (let repeat = 0; repeat < repeats; repeat++) times.push(await measure())
    say(`| ${name} | ${rangeText(times)} |`)
  }
} finally {
  hosts.stop()
}
