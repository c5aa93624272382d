/**
 * `npm run soak`: a server on `startPool`, under load, with tasks that throw, hang, leak, crash and are given up, and a module that
 * sometimes does not load. At times the server has no free descriptor. Each request must get its one answer. At the end all ranks are there,
 * and memory and descriptors are level.
 */
import { execFileSync } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { once } from 'node:events'
import { closeSync, mkdtempSync, openSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { Agent, createServer, request, type IncomingMessage } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout as pause } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { getHeapStatistics } from 'node:v8'
import { isMpiError } from 'zmpi'
import { startPool } from 'zmpi/pool'
import { numberOf, readOptions, say, startProgress } from '../support/long-checks.ts'
import { Random } from '../support/random.ts'

const USAGE = `npm run soak -- [options]

  --minutes M        how long (10)
  --concurrency N    tasks that a rank runs at once (1)
  --seed S           of the requests (random)
`

const RANKS = 3
/** For each task that a rank runs at once. */
const CLIENTS = 12
/** Milliseconds after which a request counts as lost. */
const LOST = 60_000
/** How a request must end, by what its task does. Any may be refused, because too many wait. */
const ANSWERS: Readonly<Record<string, string>> = {
  ...{ echo: 'done', wait: 'done', compute: 'done', leak: 'done', fail: 'RefusedRequest', crash: 'ERR_RANK_FAILED' },
  ...{ hang: 'ERR_TIMEOUT', spin: 'ERR_TIMEOUT', leave: 'gone', stall: 'done' },
}
/** How a request ends if the client or the server has no descriptor for its connection. */
const NO_CONNECTION = /^(connect EMFILE|(read|write) (ECONNRESET|EPIPE)|socket hang up)/
const WEIGHTS = { echo: 60, wait: 12, compute: 12, leak: 6, fail: 4, crash: 1, hang: 1, spin: 1, leave: 3, stall: 1 }

const { minutes, concurrency, seed } = readOptions(USAGE, () => {
  const { values } = parseArgs({
    options: {
      minutes: { type: 'string', default: '10' },
      concurrency: { type: 'string', default: '1' },
      seed: { type: 'string', default: String(randomInt(2 ** 31)) },
    },
  })
  return {
    minutes: numberOf('minutes', values.minutes, 'time'),
    concurrency: numberOf('concurrency', values.concurrency, 'count'),
    seed: numberOf('seed', values.seed, 'whole'),
  }
})
const random = new Random(seed)
say(`${minutes} minutes, concurrency ${concurrency}, seed ${seed}`)

/** The descriptors that the soak keeps from the server. */
const taken: number[] = []
/** When it last gave them back. A client may learn only afterwards that its connection was refused. */
let givenBack = 0

const directory = mkdtempSync(join(tmpdir(), 'zmpi-soak-'))
const refusing = join(directory, 'refuses')
const pool = await startPool<typeof import('./tasks.ts')>(new URL('tasks.js', import.meta.url), {
  ...{ ranks: RANKS, oversubscribe: true, output: 'capture', environment: { SOAK_REFUSES: refusing } },
  ...{ concurrency, queueLimit: 8, tasksPerRank: 2000, memoryPerRank: 250 },
})
// So it takes little time to use them up. With such a limit from its start on, the pool would start ranks otherwise than in most servers.
execFileSync('prlimit', [`--pid=${process.pid}`, `--nofile=${200 + 4 * CLIENTS * concurrency}:`])

/** Requests, those that the server has passed on, and second answers. */
const counts = { asked: 0, called: 0, twice: 0 }
const problems = new Map<string, number>()
const complain = (problem: string): void => void problems.set(problem, (problems.get(problem) ?? 0) + 1)

const server = createServer((incoming, response) => {
  const [, task = '', number = ''] = (incoming.url ?? '').split('/')
  const controller = new AbortController()
  response.once('close', () => controller.abort())
  counts.called++
  let answers = 0
  const answer = (how: string): void => {
    if (answers++ > 0) counts.twice++
    response.end(`${how} ${number}`)
  }
  // While the module does not load, calls wait.
  const timeout = task === 'hang' || task === 'spin' ? 500 : LOST
  pool.tasks.work.run([task, Number(number)], { signal: controller.signal, timeout }).then(
    (result) => answer(result === Number(number) ? 'done' : `wrong ${result}`),
    (error: Error) => answer(isMpiError(error) ? error.code : error.constructor.name),
  )
})
// Otherwise a client may use a connection that the server is just closing.
server.keepAliveTimeout = 0
server.listen(0, '127.0.0.1')
await once(server, 'listening')
const { port } = server.address() as AddressInfo
const agent = new Agent({ keepAlive: true, maxSockets: CLIENTS * concurrency })

async function ask(task: string, number: number): Promise<string> {
  const outgoing = request({ port, host: '127.0.0.1', path: `/${task}/${number}`, agent })
  const limit = setTimeout(() => outgoing.destroy(new Error('lost')), LOST)
  if (task === 'leave') setTimeout(() => outgoing.destroy(new Error('gone')), 20)
  try {
    const response = once(outgoing, 'response') as Promise<[IncomingMessage]>
    outgoing.end()
    const [incoming] = await response
    const [how = '', own] = (await text(incoming)).split(' ')
    return Number(own) === number ? how : `the answer of ${own}`
  } catch (error) {
    return (error as Error).message
  } finally {
    clearTimeout(limit)
  }
}

const end = performance.now() + minutes * 60_000
const kinds = Object.entries(WEIGHTS).flatMap(([name, weight]) => Array.from({ length: weight }, () => name))

async function client(): Promise<void> {
  while (performance.now() < end) {
    const task = kinds[random.below(kinds.length)] ?? 'echo'
    // Without descriptors, a client that has left could not come back.
    if (task === 'leave' && taken.length > 0) continue
    const start = performance.now()
    const how = await ask(task, counts.asked++)
    const hasLacked = taken.length > 0 || givenBack > start
    if (how === 'ERR_BUSY' || (hasLacked && NO_CONNECTION.test(how))) await pause(20)
    // A task that crashes or never ends takes the other tasks of its rank with it.
    else if (how !== ANSWERS[task] && (concurrency === 1 || how !== 'ERR_RANK_FAILED')) complain(`${task}: ${how}`)
  }
}

/** Takes all descriptors but some, so that each step of the start of a rank may be the one that fails. */
function takeDescriptors(left: number): void {
  try {
    for (;;) taken.push(openSync('/dev/null', 'r'))
  } catch {
    for (const descriptor of taken.splice(0, left)) closeSync(descriptor)
  }
}

/** For some seconds of each half minute, ranks cannot load their module. For some more, the server lacks descriptors. */
async function disturbAtTimes(): Promise<void> {
  const leaveAlone = (): Promise<void> => pause(Math.max(0, Math.min(12_000, end - performance.now())))
  while (performance.now() < end) {
    await leaveAlone()
    writeFileSync(refusing, '')
    await pause(3000)
    rmSync(refusing, { force: true })
    await leaveAlone()
    for (let step = 0; step < 300; step++) {
      takeDescriptors(random.below(2) * random.below(20))
      await pause(10)
    }
    for (const descriptor of taken.splice(0)) closeSync(descriptor)
    givenBack = performance.now()
  }
}

interface Sample {
  readonly megabytes: number
  readonly descriptors: number
}

const samples: Sample[] = []
const showProgress = startProgress()
const sampling = setInterval(() => {
  if (taken.length > 0) return
  const megabytes = process.memoryUsage.rss() / 2 ** 20
  const descriptors = readdirSync('/proc/self/fd').length
  samples.push({ megabytes, descriptors })
  const outcome = problems.size === 0 ? 'no problem' : `FAILED: ${[...problems.keys()].join('; ')}`
  showProgress(`${counts.asked} requests, ${megabytes.toFixed(0)} MiB, ${descriptors} descriptors, ${outcome}`)
}, 1000)

/** MiB of objects and buffers that are still in use. Resident memory also has garbage, which would hide a slow leak. */
function liveMegabytes(): number {
  if (globalThis.gc === undefined) throw new Error('start the soak by npm run soak, which gives Node --expose-gc')
  globalThis.gc()
  // `process.memoryUsage` needs a descriptor, and all may be taken just now.
  const heap = getHeapStatistics()
  return (heap.used_heap_size + heap.external_memory) / 2 ** 20
}

const [liveBefore] = await Promise.all([
  pause(0.4 * minutes * 60_000).then(liveMegabytes),
  disturbAtTimes(),
  ...Array.from({ length: CLIENTS * concurrency }, client),
])
const liveAfter = liveMegabytes()
clearInterval(sampling)
const deadline = performance.now() + 60_000
while (pool.state.ready < RANKS && performance.now() < deadline) await pause(100)

const { state } = pool
if (state.ready !== RANKS) complain(`${state.ready} of ${RANKS} ranks are there`)
if (state.running + state.waiting > 0) complain(`${state.running} tasks run and ${state.waiting} wait`)
if (state.done + state.failed !== counts.called) complain(`the pool counts ${state.done + state.failed} calls`)
if (counts.twice > 0) complain(`${counts.twice} second answers`)
/** The largest value in the second and in the last fifth. */
const growth = (of: (sample: Sample) => number): readonly [number, number] => {
  const fifth = Math.floor(samples.length / 5)
  const most = (from: number): number => Math.max(...samples.slice(from, from + fifth).map(of))
  return [most(fifth), most(samples.length - fifth)]
}
const [memoryBefore, memoryAfter] = growth(({ megabytes }) => megabytes)
const [openBefore, openAfter] = growth(({ descriptors }) => descriptors)
if (memoryAfter > 1.3 * memoryBefore + 20) complain('memory grows')
if (liveAfter > liveBefore + 3) complain('objects stay in use')
if (openAfter > openBefore + 20) complain('descriptors stay open')
server.close()
agent.destroy()
await pool.close()
rmSync(directory, { recursive: true })

say(`${counts.asked} requests: ${state.done} done, ${state.failed} failed as they should`)
say(`memory ${memoryBefore.toFixed(0)} → ${memoryAfter.toFixed(0)} MiB, descriptors ${openBefore} → ${openAfter}`)
say(`in use after a collection: ${liveBefore.toFixed(1)} → ${liveAfter.toFixed(1)} MiB`)
for (const [problem, times] of problems) say(`FAILED ${times} times: ${problem}`)
if (problems.size > 0) say(`again: npm run soak -- --minutes ${minutes} --concurrency ${concurrency} --seed ${seed}`)
process.exitCode = problems.size > 0 ? 1 : 0
