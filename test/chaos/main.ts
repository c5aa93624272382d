/** `npm run chaos`: random programs against the model, for as long as asked; the first failures as small as possible. */
import { randomInt } from 'node:crypto'
import { parseArgs } from 'node:util'
import { numberOf, readOptions, say, startProgress } from '../support/long-checks.ts'
import { Random } from '../support/random.ts'
import { runCareless, runCutoffs, runExits, runSession, runSurvivors, runThrower } from './collective-jobs.ts'
import { runEnding } from './endings.ts'
import { generate } from './generate.ts'
import { runInterrupted } from './interruptions.ts'
import { runLeaks } from './leaks.ts'
import { runOutage } from './outages.ts'
import { MEMORY_LENGTHS, runOverMemory, type Report } from './over-memory.ts'
import { PROCESS_LENGTHS, runOverProcesses } from './over-processes.ts'
import { runPool } from './pools.ts'
import { programText, type Program } from './program.ts'
import { shrink } from './shrink.ts'
import { runSuspended } from './suspensions.ts'
import { runTraffic } from './traffic.ts'

const USAGE = `npm run chaos -- [options]

  --minutes M     how long (5)
  --seed S        of the whole run (random)
  --over WAYS     memory: all ranks in this process; shm, zmq, lines: real ones (memory,shm,zmq,lines)
                  resume: interrupts jobs that go on from saved state
                  pool: random calls and maps on pools with random settings
                  survivors: random collective calls, while a rank dies and the others go on
                  careless: collective calls whose arrays overlap, and ranks that disagree on one
                  endings: ranks end at random moments, with calls that are unfinished or have failed
                  exits: the same with real ranks, also on two hosts
                  cutoffs: finalize(), free() or a death cuts off calls of shared state and of files
                  leaks: unfinished or failed calls on communicators that are freed, which must return all credit
                  session: calls of a session in which a rank throws while the others communicate
                  thrower: a rank throws during random calls, and all ranks clean up
                  suspension: jobs, pools and sessions whose processes are all stopped for 35 s
                  outages: the network of three hosts fails under jobs, pools and sessions (needs root)
                  traffic: messages of all sizes fill a slow network with small TCP buffers (needs root)
  --program N     only the program of this seed, as a failure names it
  --repeats N     so many times (1)
  --show          prints the program
`

const WAYS = ['memory', 'shm', 'zmq', 'lines'] as const
type Way = (typeof WAYS)[number]
/** In one round: a program in this process takes a hundredth of the time of a job. */
const SHARES: Readonly<Record<Way, number>> = { memory: 40, shm: 1, zmq: 1, lines: 1 }
const MOST_FAILURES = 5
/** Milliseconds to make a failure smaller. */
const SHRINKING = 90_000

function programOf(seed: number, way: Way): Program {
  const lengths = way === 'memory' ? MEMORY_LENGTHS : PROCESS_LENGTHS
  return generate(seed, { ranks: 6, steps: 20, lengths, deaths: way !== 'memory' })
}

function run(program: Program, way: Way): Promise<Report> {
  return way === 'memory' ? runOverMemory(program) : runOverProcesses(program, way)
}

async function explain(program: Program, way: Way, problem: string): Promise<void> {
  say(`FAILED: ${problem}`)
  say(`again: npm run chaos -- --program ${program.seed} --over ${way} --repeats 20`)
  const end = performance.now() + SHRINKING
  const smallest = await shrink(
    program,
    async (smaller) => performance.now() < end && (await run(smaller, way)).problem !== undefined,
  )
  say(`\n${programText(smallest)}\n`)
}

/** Returns the check that the command line asks for. */
function chooseCheck(): () => Promise<boolean> {
  const { values } = parseArgs({
    options: {
      minutes: { type: 'string', default: '5' },
      seed: { type: 'string', default: String(randomInt(2 ** 31)) },
      over: { type: 'string', default: WAYS.join(',') },
      program: { type: 'string' },
      repeats: { type: 'string', default: '1' },
      show: { type: 'boolean', default: false },
    },
  })
  const minutes = numberOf('minutes', values.minutes, 'time')
  const seed = numberOf('seed', values.seed, 'whole')
  const repeats = numberOf('repeats', values.repeats, 'count')
  if (Object.hasOwn(SERIES, values.over)) return () => runSeries(values.over as keyof typeof SERIES, seed, minutes)
  const ways = values.over.split(',').map((name) => {
    const way = WAYS.find((known) => known === name)
    if (way !== undefined) return way
    throw new RangeError(
      `--over is '${values.over}'; legal: several of ${WAYS.join(', ')}, or just one of ${Object.keys(SERIES).join(', ')}`,
    )
  })
  if (values.program === undefined) return () => search(seed, ways, minutes)
  const program = numberOf('program', values.program, 'whole')
  return () => again(program, ways, repeats, values.show)
}

/** Jobs that check themselves, and what it means if they find nothing. */
const SERIES = {
  resume: { runJob: runInterrupted, success: 'interrupted jobs had the results of undisturbed ones' },
  pool: { runJob: runPool, success: 'pools have kept their promises' },
  survivors: { runJob: runSurvivors, success: 'jobs have ended all their collective calls' },
  careless: { runJob: runCareless, success: 'jobs have named their disagreement, and had no wrong result' },
  endings: { runJob: runEnding, success: 'jobs have kept the protocol until their end' },
  exits: { runJob: runExits, success: 'jobs have ended without a wrong result or a lost message' },
  cutoffs: { runJob: runCutoffs, success: 'jobs have settled all calls that were cut off' },
  leaks: { runJob: runLeaks, success: 'jobs have kept nothing of their freed communicators' },
  session: { runJob: runSession, success: 'sessions have gone on after each error' },
  thrower: { runJob: runThrower, success: 'jobs have reported the error that ended them' },
  suspension: { runJob: runSuspended, success: 'rounds of 20 suspended jobs have ended well' },
  outages: { runJob: runOutage, success: 'jobs, pools and sessions have outlasted their outages, or have named them' },
  traffic: { runJob: runTraffic, success: 'jobs have got all their messages, and have ended as they should' },
}

async function runSeries(name: keyof typeof SERIES, first: number, minutes: number): Promise<boolean> {
  const { runJob, success } = SERIES[name]
  const end = performance.now() + minutes * 60_000
  const showProgress = startProgress()
  let jobs = 0
  for (let seed = first; performance.now() < end; seed++) {
    const problem = await runJob(seed)
    if (problem !== undefined) {
      say(`FAILED: ${problem}\nagain: npm run chaos -- --over ${name} --seed ${seed}`)
      return false
    }
    showProgress(`${++jobs} ${success}`)
  }
  say(`${jobs} ${success}`)
  return true
}

async function again(seed: number, ways: readonly Way[], repeats: number, isShown: boolean): Promise<boolean> {
  for (const way of ways) {
    const program = programOf(seed, way)
    if (isShown) say(programText(program))
    for (let repeat = 1; repeat <= repeats; repeat++) {
      const { problem, isStuck } = await run(program, way)
      say(`program ${seed} over ${way}: ${problem ?? (isStuck ? 'deadlock, as it must be' : 'well')}`)
      if (problem === undefined) continue
      await explain(program, way, problem)
      return false
    }
  }
  return true
}

async function search(seed: number, ways: readonly Way[], minutes: number): Promise<boolean> {
  const random = new Random(seed)
  const end = performance.now() + minutes * 60_000
  const counts = new Map<Way, { programs: number; stuck: number }>(ways.map((way) => [way, { programs: 0, stuck: 0 }]))
  const showProgress = startProgress()
  let [all, failures] = [0, 0]
  say(`seed ${seed}`)
  while (performance.now() < end && failures < MOST_FAILURES)
    for (const [way, count] of counts)
      for (let share = SHARES[way]; share > 0 && performance.now() < end; share--) {
        const program = programOf(random.word(), way)
        const { problem, isStuck } = await run(program, way)
        showProgress(`${++all} programs, ${failures} failures`)
        count.programs++
        if (isStuck) count.stuck++
        if (problem === undefined) continue
        failures++
        await explain(program, way, problem)
      }
  for (const [way, { programs, stuck }] of counts)
    say(`over ${way}: ${programs} programs, ${stuck} of them with a deadlock`)
  say(`${failures} failures`)
  return failures === 0
}

const check = readOptions(USAGE, chooseCheck)
process.exitCode = (await check()) ? 0 : 1
