/**
 * Makes random calls and maps with a pool that has random settings. Then it compares the results, `state` and the starts of all tasks with
 * what docs/tasks.md promises. The checks hold for any timing, unless a rank stands still for 5 s.
 * Prints `well`, or the settings and each broken promise.
 *
 * Arguments: the seed, and `started` for `startPool`, `job` for `pool`, or `bodies` for several pools with a body. `scarce` is a started
 * pool whose processes are refused memory.
 */
import { readFileSync } from 'node:fs'
import { setImmediate as nextTurn, setTimeout as pause } from 'node:timers/promises'
import { inspect, isDeepStrictEqual } from 'node:util'
import { finalize, world } from 'zmpi'
import { pool, startPool, type CallOptions, type MapOptions, type Remotes } from 'zmpi/pool'
import { Random } from '../support/random.ts'
import { first, second, WAYS, type Plan, type Start } from './pool-tasks.ts'

type Tasks = typeof import('./pool-tasks.ts')
type Task = Remotes<Tasks>['first']

const [STEPS, BODIES] = [60, 6]
const random = new Random(Number(process.argv[2]))
const kind = process.argv[3]
const isScarce = kind === 'scarce'
const isStarted = kind === 'started' || isScarce

const common = { retries: random.pick([0, 0, 1]), copyArguments: random.pick([undefined, false]) }
const own = {
  ranks: random.pick([1, 1, 2, 3]),
  concurrency: random.pick([1, 1, 2, 3, 8]),
  queueLimit: random.pick([undefined, undefined, 0, 3]),
  tasksPerRank: random.pick([undefined, 17, 40]),
  hosts: random.pick([undefined, undefined, 'one:2,two:1', 'localhost:1,one:2']),
}
const settings: typeof common & Partial<typeof own> = isStarted ? { ...common, ...own } : common
const hasDeaths = random.chance(0.35) || isScarce
const hasLimits = random.chance(0.5)
const ending = isStarted
  ? random.pick(['waits', 'waits', 'finishes', 'finishes', 'closes'] as const)
  : random.pick(['waits', kind === 'job' ? 'finalizes' : 'waits'] as const)
const mayRepeat = hasDeaths && settings.retries > 0
// After its body, a pool excuses no death.
const hasLateDeaths = hasDeaths && kind !== 'bodies' && random.chance(0.5)
const loadsBadly = isStarted && random.chance(0.3)

const problems = new Set<string>()
const check = (isKept: boolean, text: string): void => void (isKept || problems.add(text))
/** They never reject. */
const outcomes: Promise<unknown>[] = []
/** The ids of calls, of those whose errors say that they have not started, and of those that the death of a rank has cost. */
const [calls, unstarted, lost] = [new Set<number>(), new Set<number>(), new Set<number>()]
let plans = 0
let results = 0
let hasMapEndedEarly = false
/** After the death of a rank, no further pool can start. */
let mayDie = hasDeaths && kind !== 'bodies'
/** The plans below this id belong to bodies that have ended. */
let endedPlans = 0

function planOf(isLimited: boolean, trouble: number): Plan {
  const id = plans++
  const way = random.pick(WAYS)
  const time = random.chance(0.05) ? random.pick([12, 30]) : random.pick([0, 0, 0, 0.1, 1, 3])
  // Over ZeroMQ, the send of the longer array waits for its receiver.
  const bytes = id % 4 === 0 ? 2_000_000 : 200_000
  const load = random.chance(isScarce ? 0.4 : 0.1)
    ? random.pick([new Uint8Array(bytes).fill(id), new Map([[id, 'rare']])])
    : id
  let end: Plan['end'] = 'returns'
  if (random.chance(trouble)) end = random.pick(['throws', 'returns a function'] as const)
  else if (mayDie && random.chance(0.015))
    end = hasLateDeaths ? 'is killed later' : random.pick(['exits', 'is killed'] as const)
  // In `pool`, such a task would keep its rank.
  else if (hasDeaths && isLimited && isStarted && random.chance(0.05)) end = random.pick(['hangs', 'loops'] as const)
  return { id, way, time, end, load }
}

function limitsOf(): CallOptions {
  const timeout = random.pick([0, 2, 20, 200])
  if (!hasLimits || random.chance(0.6)) return {}
  return random.chance(0.5) ? { timeout } : { signal: AbortSignal.timeout(timeout) }
}

function checkError(error: unknown, failed: readonly Plan[], { signal, timeout }: CallOptions): void {
  const { code, message } = error as NodeJS.ErrnoException
  const hasReason =
    (code === 'ERR_BUSY' && settings.queueLimit !== undefined && failed.every(({ id }) => calls.has(id))) ||
    (code === 'ERR_TIMEOUT' && timeout !== undefined) ||
    (code === 'ERR_ABORTED' && (signal?.aborted === true || ending === 'closes')) ||
    (code === 'ERR_RANK_FAILED' && mayDie) ||
    (code === 'ERR_FREED' && failed.every(({ id }) => id < endedPlans && !calls.has(id))) ||
    (code === 'ERR_FREED' && ending === 'finalizes') ||
    (isScarce && /allocation failed|memory/.test(message)) ||
    failed.some(({ id, end }) => end === 'throws' && message === `plan ${id} has thrown`) ||
    failed.some(({ end }) => end === 'returns a function' && message.includes(': result.load is ')) ||
    failed.some(({ load }) => typeof load === 'function' && /: (arguments|item).*\.load is /.test(message))
  check(hasReason, `plan ${failed[0]?.id} has no reason to fail with ${String(error)}`)
}

function call(task: Task): void {
  const limits = limitsOf()
  const usual = planOf(Object.keys(limits).length > 0, 0.05)
  const plan = random.chance(0.02) ? { ...usual, load: call } : usual
  const given = { ...plan }
  calls.add(plan.id)
  const onResult = (result: Plan): void => {
    results++
    check(isDeepStrictEqual(result, plan), `call ${plan.id} has the result of ${result.id}`)
  }
  const onError = (error: Error): void => {
    checkError(error, [plan], limits)
    if (/was refused|had not started/.test(error.message)) unstarted.add(plan.id)
    if (error.message.includes('while it ran the task')) lost.add(plan.id)
  }
  outcomes.push(task.run([given], limits).then(onResult, onError))
  if (settings.copyArguments !== false) given.id = -1
}

function map(task: Task): void {
  const options = { ...limitsOf(), chunkSize: random.pick([undefined, 1, 4]) }
  const items = Array.from({ length: random.pick([0, 1, 5, 20, 60]) }, () =>
    planOf(options.timeout !== undefined, 0.005),
  )
  async function* slowly(): AsyncGenerator<Plan> {
    for (const item of items) yield item.id % 3 === 0 ? await pause(1, item) : item
  }
  const source = random.pick([items, items.values(), slowly()])
  const all = random.chance(0.5) ? task.map(source, options) : loop(task, source, options, random.chance(0.3))
  const onResults = (list: readonly Plan[] | undefined): void => {
    if (list === undefined) hasMapEndedEarly = true
    else check(isDeepStrictEqual(list, items), `the map from plan ${items[0]?.id} on has other results`)
    results += items.length
  }
  const onError = (error: unknown): void => {
    hasMapEndedEarly = true
    checkError(error, items, options)
  }
  outcomes.push(all.then(onResults, onError))
}

/** The results of `completed` in the order of their items. Undefined if the loop has ended early. */
async function loop(task: Task, items: Iterable<Plan> | AsyncIterable<Plan>, options: MapOptions, endsEarly: boolean) {
  const list: Plan[] = []
  for await (const { index, value } of task.completed(items, options)) {
    check(list[index] === undefined, `item ${value.id} has two results`)
    list[index] = value
    if (endsEarly && index > 1) return undefined
    if (index % 4 === 0) await pause(2)
  }
  return list
}

async function step(tasks: Remotes<Tasks>): Promise<void> {
  const task = random.pick([tasks.first, tasks.second])
  if (random.chance(0.55)) for (let count = random.pick([1, 1, 2, 6]); count > 0; count--) call(task)
  else if (random.chance(0.3)) map(task)
  else if (random.chance(0.4)) await nextTurn()
  else if (random.chance(0.75)) await pause(random.pick([1, 5, 20]))
  // The pool reads no message meanwhile.
  else Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, random.pick([1, 15]))
}

async function useStartedPool(): Promise<void> {
  const launcher = own.hosts === undefined ? undefined : 'local'
  const started = await startPool<Tasks>(new URL('pool-tasks.js', import.meta.url), {
    ...settings,
    launcher,
    oversubscribe: true,
  })
  // Only the ranks that replace others get it.
  if (loadsBadly) process.env['LOADS_BADLY'] = '1'
  const checkState = (isOver: boolean): void => {
    const { state } = started
    const { ranks, ready, running, waiting, done, failed } = state
    const all = running + waiting + done + failed
    const text = `after ${calls.size} calls, ${plans} plans and ${results} results, the state is ${inspect(state, { breakLength: Infinity })}`
    check(
      Object.values(state).every((count) => count >= 0) && ready <= ranks && all >= calls.size && all <= plans,
      text,
    )
    if (isOver)
      check(ranks + running + waiting === 0 && (hasMapEndedEarly || (all === plans && done === results)), text)
  }
  for (let count = 0; count < STEPS; count++) {
    await step(started.tasks)
    checkState(false)
  }
  if (ending === 'waits') await Promise.all(outcomes)
  await Promise.all([started.close({ finish: ending === 'finishes' }), ...outcomes])
  checkState(true)
}

async function usePool(): Promise<void> {
  const tasks = await pool({ first, second }, common)
  process.env['CALLER'] = String(process.pid)
  for (let count = 0; count < STEPS; count++) await step(tasks)
  if (ending === 'finalizes') await finalize()
  await Promise.all(outcomes)
}

/** Some bodies end before their calls and maps. The calls still get their results. */
async function useBodies(): Promise<void> {
  if (world.rank === 0) process.env['CALLER'] = String(process.pid)
  for (let number = 1; number <= BODIES; number++) {
    const body = async (tasks: Remotes<Tasks>): Promise<number> => {
      mayDie = hasDeaths && number === BODIES
      for (let count = 0; count < STEPS / BODIES; count++) await step(tasks)
      if (random.chance(0.3)) await Promise.all(outcomes)
      endedPlans = plans
      if (number % 3 === 2) throw new Error(String(number))
      return number
    }
    const outcome = await pool({ first, second }, body, common).catch((error: Error) => Number(error.message))
    if (outcome !== number) throw new Error(`body ${number} has ended with ${outcome}`)
  }
  await Promise.all(outcomes)
}

function checkStarts(starts: readonly Start[]): void {
  const { ranks = 0, concurrency = 1, tasksPerRank } = settings
  // Without a shared queue, a call is on its way to a rank for some time. If that rank computes, the pool gives the call to another one.
  const mayPass = ranks > 1 && concurrency > 1 && (settings.hosts !== undefined || process.platform !== 'linux')
  const [runs, counts, latest] = [new Map<number, number>(), new Map<number, number>(), new Map<string, number>()]
  for (const [id, task, pid, running] of starts) {
    const run = (runs.get(id) ?? 0) + 1
    runs.set(id, run)
    counts.set(pid, (counts.get(pid) ?? 0) + 1)
    check(running <= concurrency, `a rank has run ${running} tasks at once`)
    check(run <= (mayRepeat ? 2 : 1), `plan ${id} has run ${run} times`)
    if (mayRepeat || !calls.has(id)) continue
    check(!unstarted.has(id), `call ${id} has started, although its error denies that`)
    const before = latest.get(`${task} ${pid}`) ?? -1
    // Without memory or by a timer, a rank may die before it has read a call. Then another rank gets that call later.
    check(before < id || mayPass || isScarce || hasLateDeaths, `call ${before} has started before call ${id}`)
    latest.set(`${task} ${pid}`, id)
  }
  if (tasksPerRank === undefined) return
  const all = [...counts.values()]
  // Only the last ranks may have done less, if no rank was ended for another reason.
  const isExact = hasDeaths || hasLimits || all.filter((count) => count < tasksPerRank).length <= ranks
  check(isExact && all.every((count) => count <= tasksPerRank), `the ranks have run ${all.join(', ')} tasks`)
}

/** A rank that dies costs only the calls that it runs. */
function checkLosses(starts: readonly Start[]): void {
  const { concurrency = 1, hosts } = settings
  const pids = new Map(starts.map(([id, , pid]) => [id, pid]))
  const latest = new Map(starts.map(([id, , pid]) => [pid, id]))
  // A call that is on its way to a rank may count as running.
  const isOnItsWay = hosts !== undefined || process.platform !== 'linux' || (!isStarted && hasLateDeaths) || isScarce
  const counts = new Map<number, number>()
  for (const id of lost) {
    const pid = pids.get(id)
    check(pid !== undefined || isOnItsWay, `call ${id} was lost, although it had not started`)
    if (pid === undefined || (mayRepeat && isOnItsWay)) continue
    const count = (counts.get(pid) ?? 0) + 1
    counts.set(pid, count)
    check(count <= concurrency, `a rank has cost more than ${concurrency} calls`)
    check(concurrency > 1 || latest.get(pid) === id, `call ${id} was lost, although its rank had gone on`)
  }
}

await (isStarted ? useStartedPool() : kind === 'job' ? usePool() : useBodies())
const lines = readFileSync(process.env['STARTS'] ?? '', 'utf8').split('\n')
const starts = lines.slice(0, -1).map((line) => JSON.parse(line) as Start)
checkStarts(starts)
checkLosses(starts)
const facts = JSON.stringify({ ...settings, hasDeaths, hasLateDeaths, hasLimits, loadsBadly, ending })
if (world.rank === 0) console.log(problems.size === 0 ? 'well' : [facts, ...problems].join('\n'))
