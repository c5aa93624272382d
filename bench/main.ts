/** `npm run bench`: finds the contestants, lets them work in turn, and writes tables, JSON and a picture. */
import { availableParallelism, cpus, release, type } from 'node:os'
import type { Contestant } from './contestant.ts'
import { dask } from './contestants/dask.ts'
import { bareNode, childProcess, piscina, startedPool, unixSocket, worker, workerpool } from './contestants/node.ts'
import { mpi4py, multiprocessing, openMpiC } from './contestants/open-mpi.ts'
import { zeromqIpc, zeromqTcp } from './contestants/zeromq.ts'
import { nameOf, zmpiAuto, zmpiIn, zmpiTcp, zmpiZmq } from './contestants/zmpi.ts'
import { type BenchOptions, narrow, parseOptions, select, USAGE } from './options.ts'
import { groupWorks, plan } from './plan.ts'
import { writeReport } from './report.ts'
import type { Run } from './run.ts'
import { Results, STATISTICS } from './statistics.ts'
import { renderTable } from './table.ts'
import { judge, onlyJudged, renderVerdicts, type Verdict } from './targets.ts'
import { inTurn } from './turns.ts'
import type { Work } from './work.ts'
import { HOSTS_GROUP, mayMakeHosts } from './works/hosts.ts'

const CONTESTANTS = [
  zmpiAuto,
  zmpiZmq,
  zmpiTcp,
  zeromqIpc,
  zeromqTcp,
  childProcess,
  worker,
  unixSocket,
  bareNode,
  startedPool,
  piscina,
  workerpool,
  multiprocessing,
  mpi4py,
  openMpiC,
  dask,
] as const

const say = (line: string): void => void process.stdout.write(`${line}\n`)
const progress = (line: string): void => void process.stderr.write(`${line}\n`)

/** Jobs that have not ended; a stopped one would not end with the bench. */
const running = new Set<Run>()
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
  process.once(signal, () => {
    for (const run of running) run.kill()
    process.exit(1)
  })

/** All repeats of a group of works, each time another contestant first. Who has failed takes no more part in it. */
async function measure(
  group: readonly Work[],
  contestants: readonly Contestant[],
  results: Results,
  failures: string[],
): Promise<void> {
  let order = contestants
  for (let repeat = 0; repeat < Math.max(...group.map(({ repeats }) => repeats)); repeat++) {
    for (const ranks of new Set(group.flatMap((work) => work.ranks))) {
      const works = group.filter((work) => work.ranks.includes(ranks))
      const { samples, failures: failed } = await inTurn(works, order, ranks, running)
      for (const [{ name }, all] of samples)
        for (const { work, size, value } of all) results.add(work.name, name, ranks, size, value)
      const lines = failed.map(({ job, reason }) => `${job}: ${reason}`)
      failures.push(...lines)
      // At once, too: the end may be an hour away, and a table only lacks a column.
      for (const line of lines) progress(`FAILED   ${line}`)
      order = order.filter((contestant) => !failed.some((failure) => failure.contestant === contestant))
    }
    order = [...order.slice(1), ...order.slice(0, 1)]
  }
}

async function main(options: BenchOptions): Promise<number> {
  const all = options.targets ? onlyJudged(plan(options.mode)) : plan(options.mode)
  // So few works can be repeated more often, which makes their medians say more.
  const factor = options.targets && options.mode !== 'smoke' ? 2 : 1
  const planned = all.map((work) => ({ ...work, repeats: options.repeats ?? factor * work.repeats }))
  const selected = select(options.only, planned, CONTESTANTS)
  const works = narrow(selected.works, options).filter(({ group }) => group !== HOSTS_GROUP || mayMakeHosts())
  const chosen = [...selected.contestants, ...options.against.map(zmpiIn)]

  const machine = `${availableParallelism()} cores, ${cpus()[0]?.model ?? 'unknown processor'}, ${type()} ${release()}`
  say(machine)
  const found: { name: string; version: string; contestant: Contestant }[] = []
  const missing: string[] = []
  for (const contestant of chosen) {
    const version = await contestant.find()
    if (version === undefined && options.against.map(nameOf).includes(contestant.name))
      throw new RangeError(`--against: no built copy of zmpi ${contestant.name} (npm run build)`)
    if (version === undefined) missing.push(contestant.name)
    else found.push({ name: contestant.name, version, contestant })
    say(`  ${contestant.name.padEnd(12)} ${version ?? 'not found'}`)
  }

  const results = new Results()
  const failures: string[] = []
  const groups = groupWorks(works)
  const names = found.map(({ name }) => name)
  const versions = Object.fromEntries(found.map(({ name, version }) => [name, version]))
  const write = (verdicts: readonly Verdict[]): Promise<void> =>
    writeReport(options.output, { mode: options.mode, machine, versions, results: results.all(), verdicts })
  if (options.mode !== 'smoke')
    say(
      options.statistic === 'median'
        ? '\nmedian of all windows; a:b is the time of a through the time of b in the window beside it, median of them\n'
        : '\nbest of all windows; a:b is the best time of a through the best time of b\n',
    )
  for (const [index, group] of groups.entries()) {
    progress(`${index + 1}/${groups.length} ${group.map(({ title }) => title).join('; ')}`)
    const contestants = found.map(({ contestant }) => contestant)
    await measure(group, contestants, results, failures)
    // At once: whoever stops a long run keeps what it has measured.
    if (options.mode !== 'smoke')
      say(renderTable(group, names, results, STATISTICS[options.statistic], options.against.map(nameOf)))
    await write([])
  }

  const verdicts = options.mode === 'smoke' ? [] : judge(results.all())
  if (verdicts.length > 0) say(`${renderVerdicts(verdicts)}\n`)
  if (options.mode === 'short')
    say('A short run meets code that V8 has not compiled yet: whether a target is reached, the full one tells.\n')
  for (const failure of failures) say(`FAILED   ${failure}`)
  await write(verdicts)
  say(`\nwritten to ${options.output}/`)

  if (options.requirePeers && missing.length > 0) {
    say(`FAILED   missing: ${missing.join(', ')}`)
    return 1
  }
  return failures.length > 0 ? 1 : 0
}

try {
  const options = parseOptions(process.argv.slice(2))
  if (options.help) say(USAGE)
  else process.exitCode = await main(options)
} catch (error) {
  if (!(error instanceof TypeError || error instanceof RangeError)) throw error
  progress(`bench: ${error.message}\n\n${USAGE}`)
  process.exitCode = 2
}
