// What a server relies on: limits, ranks that are replaced, state, an orderly end.
import { deepEqual, equal, ok, rejects } from 'node:assert/strict'
import { AsyncLocalStorage } from 'node:async_hooks'
import { execFileSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import os, { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { startPool, type PoolSettings, type StartedPool } from 'zmpi/pool'
import { processStatusOf } from '../../../src/launcher/processes.ts'
import { checkChangedArguments } from './changed-arguments.ts'

type Pool = StartedPool<typeof import('./server-tasks.ts')>
const module = new URL('../../../../test/tasks/programs/server-tasks.ts', import.meta.url)
const refusing = join(tmpdir(), 'refuses-to-load')
const start = (settings: PoolSettings): Promise<Pool> =>
  startPool(module, { output: 'capture', environment: { REFUSING: refusing }, ...settings })
const until = async (test: () => unknown): Promise<void> => {
  while (test() !== true) await pause(5)
}

let files = 0
/** Starts a task that makes a file, and waits for that. Resolves with a function that gives the call up. */
async function begun(task: Pool['tasks']['spin' | 'hang']): Promise<() => Promise<void>> {
  const file = join(tmpdir(), `begun-${files++}`)
  const controller = new AbortController()
  const call = task.run([file], { signal: controller.signal, retries: 3 })
  await until(() => existsSync(file))
  rmSync(file)
  return async () => {
    controller.abort('enough')
    await rejects(call, { code: 'ERR_ABORTED', name: 'AbortError', cause: 'enough' })
  }
}

/** Reads results of an endless map in a loop with this body. The map must stay less than `mostAhead` items ahead of the loop. */
async function checkLead(
  { results, mostAhead }: { readonly results: number; readonly mostAhead: number },
  body: () => Promise<void> | void,
): Promise<void> {
  await using pool = await start({ ranks: 1 })
  let taken = 0
  const endless = (function* () {
    for (;;) yield taken++
  })()
  let read = 0
  for await (const _ of pool.tasks.same.completed(endless)) {
    await body()
    ok(taken - read < mostAhead, `${taken} taken, ${read} read`)
    if (++read === results) break
  }
}

const rules: Record<string, () => Promise<void>> = {
  async 'ends its ranks after the program has changed its user'() {
    await using pool = await start({ ranks: 1 })
    const first = await pool.tasks.pid()
    // As after `process.setuid`, which only root may call.
    process.kill = () => {
      throw Object.assign(new Error('kill EPERM'), { code: 'EPERM' })
    }
    const giveUp = await begun(pool.tasks.spin)
    await giveUp()
    ok((await pool.tasks.pid()) !== first)
    equal(existsSync(`/proc/${first}`), false)
  },

  async 'replaces a rank that SIGKILL does not end'() {
    const pool = await start({ ranks: 1, output: 'inherit' })
    const first = await pool.tasks.pid()
    // Like a process that waits in the kernel, it keeps its sockets and pipes open.
    const kill = process.kill.bind(process)
    process.kill = (pid, signal) => Math.abs(pid) === first || kill(pid, signal)
    try {
      const giveUp = await begun(pool.tasks.spin)
      await giveUp()
      ok((await pool.tasks.pid()) !== first)
      await pool.close()
    } finally {
      kill(first, 'SIGKILL')
    }
  },

  async 'gives up what takes too long'() {
    await using pool = await start({ ranks: 2 })
    const { spin, wait, pid } = pool.tasks
    deepEqual(pool.state, { ranks: 2, ready: 2, running: 0, waiting: 0, done: 0, failed: 0 })
    const pids = new Set(await Promise.all([wait(50), wait(50)].map(async (done) => (await done, pid()))))
    const given = [await begun(spin), await begun(spin)]
    // A call that has not started never does.
    const late = pid.run([], { timeout: 50 })
    deepEqual(pool.state, { ranks: 2, ready: 2, running: 2, waiting: 1, done: 4, failed: 0 })
    await rejects(late, { code: 'ERR_TIMEOUT', message: /it had not started$/ })
    for (const giveUp of given) await giveUp()
    ok(!pids.has(await pid()))
    await until(() => pool.state.ready === 2)
    deepEqual(pool.state, { ranks: 2, ready: 2, running: 0, waiting: 0, done: 5, failed: 3 })
    await rejects(wait.run([1e6], { timeout: 100, retries: 3 }), { code: 'ERR_TIMEOUT' })
    await rejects(pid.run([], { signal: AbortSignal.abort() }), { code: 'ERR_ABORTED' })
    await rejects(async () => pid.run([], { timeot: 3 } as never), /unknown option timeot; legal: signal, timeout/)
  },

  async 'replaces a rank whose endless task keeps its listener of SIGTERM from running'() {
    await using pool = await start({ ranks: 1, killGrace: 1000 })
    const { spinDeaf, pid } = pool.tasks
    const first = await pid()
    const giveUp = await begun(spinDeaf)
    await giveUp()
    ok((await pid.run([], { timeout: 30_000 })) !== first)
  },

  async 'gives up a map, and its items alone for their time'() {
    await using pool = await start({ ranks: 1 })
    const { wait, pid, spinIf, hang } = pool.tasks
    const first = await pid()
    // Any two items together take longer than the limit.
    deepEqual(await wait.map([800, 800, 800], { timeout: 1500 }), [800, 800, 800])
    await rejects(spinIf.map([0, 0, 1, 0], { timeout: 50 }), { code: 'ERR_TIMEOUT' })
    const second = await pid()
    ok(second !== first)
    // An error ends a map, but not the task that runs.
    await rejects(wait.map([1, -1]), /less than 0/)
    const file = join(tmpdir(), 'item-begun')
    const controller = new AbortController()
    const map = hang.map([file, file], { signal: controller.signal })
    await until(() => existsSync(file))
    rmSync(file)
    controller.abort()
    await rejects(map, { code: 'ERR_ABORTED', name: 'AbortError' })
    ok((await pid()) !== second)
  },

  async 'starts no further item of a piece after the loop has ended'() {
    await using pool = await start({ ranks: 1 })
    const { ticket } = pool.tasks
    const items = Array.from({ length: 200 }, () => 20)
    for await (const _ of ticket.completed(items, { chunkSize: items.length })) break
    ok((await ticket(0)) < items.length)
  },

  async 'runs exactly tasksPerRank calls on a rank that has more places'() {
    await using pool = await start({ ranks: 1, concurrency: 20, tasksPerRank: 3 })
    const pids = await Promise.all(Array.from({ length: 9 }, () => pool.tasks.pidLater()))
    deepEqual(
      [...new Set(pids)].map((pid) => pids.filter((other) => other === pid).length),
      [3, 3, 3],
    )
  },

  async 'runs several tasks on a rank'() {
    await using pool = await start({ ranks: 1, concurrency: 4, queueLimit: 1 })
    const { meet, waitFor, hang, pid, compute } = pool.tasks
    const first = await pid()
    const calls = [1, 2, 3, 4, 5].map(() => meet(4))
    deepEqual([pool.state.running, pool.state.waiting], [4, 1])
    await rejects(pid(), { code: 'ERR_BUSY' })
    await Promise.all(calls)
    // One place of four is lost: the rank goes on. With the second one it is replaced after its other tasks.
    const file = join(tmpdir(), 'enough')
    const other = waitFor(file)
    const [giveUpOne, giveUpAnother] = [await begun(hang), await begun(hang)]
    await giveUpOne()
    await pause(300)
    equal(await pid(), first)
    await giveUpAnother()
    await pause(300)
    const next = pid()
    deepEqual([pool.state.running, pool.state.waiting], [1, 1])
    writeFileSync(file, '')
    await other
    rmSync(file)
    ok((await next) !== first)
    // A call never waits behind one that computes.
    await Promise.all([compute(100), compute(1)])
  },

  async 'gives each call the large arrays that it was called with'() {
    await using pool = await start({ ranks: 2 })
    const { someOf, increased } = pool.tasks
    const arrays = [70_000, 70_000, 1_000_000, 5_000_000].map((length) => new Uint8Array(length))
    const calls: Promise<unknown>[] = []
    for (let call = 0; call < 200; call++) {
      // Some calls change an array that waits for others, and some results are as large.
      const [array, other] = [arrays[(call >> 3) % 4], arrays[call % 3]] as [Uint8Array, Uint8Array]
      if (call % 13 === 0) array.fill(call)
      const [one = 0, two] = [array[0], other[0]]
      if (call % 3 > 0) calls.push(increased(array).then((result) => equal(result.at(-1), one + 1)))
      else calls.push(someOf(array, other).then((found) => deepEqual(found, [one, one, one, two, two, two])))
      if (call % 50 === 49) await Promise.all(calls)
    }
  },

  async 'gives each call the objects that it was called with, however many they are'() {
    for (const retries of [0, 1]) {
      await using pool = await start({ ranks: 1, retries })
      const pid = await pool.tasks.pid()
      await checkChangedArguments((value) => {
        // The rank stands still while the program calls, so most calls find the queue full.
        process.kill(pid, 'SIGSTOP')
        setImmediate(() => process.kill(pid, 'SIGCONT'))
        return pool.tasks.sameLater(value)
      })
    }
  },

  async 'needs no memory for the arguments of waiting calls if it need not copy them'() {
    await using pool = await start({ ranks: 2, copyArguments: false })
    const arrays = Array.from({ length: 100 }, (_, n) => new Uint8Array(1_000_000).fill(n))
    const before = process.memoryUsage().arrayBuffers
    const calls = arrays.map((array) => pool.tasks.someOf(array, array))
    ok(process.memoryUsage().arrayBuffers - before < 10_000_000)
    for (const [n, found] of (await Promise.all(calls)).entries()) deepEqual(found, [n, n, n, n, n, n])
  },

  async 'runs each call once, and none behind a long one while a rank is free'() {
    for (const concurrency of [1, 5]) {
      await using pool = await start({ ranks: 3, concurrency })
      const { begin, allBegun } = pool.tasks
      const expected = new Int32Array(3000)
      let [call, longest] = [0, 0]
      const client = async (): Promise<void> => {
        while (call < expected.length) {
          const own = call++
          const isLong = own === 1501
          const controller = new AbortController()
          const asked = performance.now()
          const result = begin.run([own, isLong ? 2000 : (own % 7) / 50], { signal: controller.signal })
          // Some are given up at once, others when they may have begun.
          if (own % 11 === 0) controller.abort()
          else if (own % 13 === 0) setImmediate(() => controller.abort())
          expected[own] = await result.then(
            () => 1,
            () => -1,
          )
          if (!isLong) longest = Math.max(longest, performance.now() - asked)
        }
      }
      await Promise.all(Array.from({ length: 8 * concurrency }, client))
      for (const [own, times] of (await allBegun()).entries())
        ok(expected[own] === 1 ? times === 1 : times <= 1, `call ${own} has begun ${times} times`)
      // Other tasks of a rank wait while one computes.
      ok(longest < 1000 || concurrency > 1, `a short call took ${longest} ms`)
    }
  },

  async 'starts the calls of a task in their order on several ranks'() {
    const ranks = 3
    await using pool = await start({ ranks })
    const calls = Array.from({ length: 2000 }, (_, call) => pool.tasks.ticket(call % 100 === 50 ? 20 : 0))
    // Each of the other ranks may be about to start an earlier call.
    for (const [call, before] of (await Promise.all(calls)).entries())
      ok(before > call - ranks, `call ${call} has started after only ${before} others`)
  },

  async 'goes on with the next call while the program computes'() {
    await using pool = await start({ ranks: 1 })
    const { wait, same, touch } = pool.tasks
    const file = join(tmpdir(), 'touched')
    // The second call comes while the first one runs, or 0 to 100 µs after a short one: before, while or after the rank ends that.
    for (let round = 0; round < 1000; round++) {
      const first = round === 0 ? wait(20) : same(round)
      for (const end = performance.now() + (round % 100) / 1000; performance.now() < end;);
      const second = touch(file)
      for (const end = performance.now() + 20_000; !existsSync(file);)
        ok(performance.now() < end, `the second call of round ${round} has not begun`)
      await Promise.all([first, second])
      rmSync(file)
    }
  },

  async 'loses no call to a rank that dies just after a task'() {
    await using pool = await start({ ranks: 1 })
    const { exitAfterwards, wait } = pool.tasks
    deepEqual(await Promise.all([exitAfterwards(), wait(50)]), [undefined, 50])
  },

  async 'reads the last results of a rank that has died, also after it has written to it'() {
    await using pool = await start({ ranks: 1 })
    const { same, pid, exit } = pool.tasks
    const first = await pid()
    const [before, fatal] = [same('before'), exit()]
    const isDead = (): boolean =>
      readFileSync(`/proc/${first}/stat`, 'latin1').includes(') Z ') && readdirSync(`/proc/${first}/task`).length === 1
    // This process reads nothing until the rank is dead.
    for (const end = performance.now() + 60_000; !isDead();) ok(performance.now() < end, 'the rank has not died')
    const after = same('after')
    await Promise.all([rejects(fatal, { code: 'ERR_RANK_FAILED' }), before, after])
  },

  async 'loses no finished call to a rank that dies, although it reads results more slowly than they come'() {
    for (const concurrency of [1, 20]) {
      await using pool = await start({ ranks: 1, concurrency })
      const pid = await pool.tasks.pid()
      const calls = [...Array<number>(100).fill(8000), 0].map((length) => pool.tasks.textOrKill(length))
      const all = Promise.allSettled(calls)
      await new Promise(setImmediate)
      // This process reads nothing until the rank sleeps at its full socket, or has died.
      for (const end = performance.now() + 60_000; !/\) [SZ] /.test(readFileSync(`/proc/${pid}/stat`, 'latin1'));)
        ok(performance.now() < end, 'the rank neither sleeps nor has died')
      const failed = (await all).flatMap(({ status }, call) => (status === 'rejected' ? call : []))
      deepEqual(failed, [100])
    }
  },

  async 'replaces ranks that have done enough or are too large'() {
    await using pool = await start({ ranks: 2, tasksPerRank: 3 })
    const calls = await Promise.all(Array.from({ length: 9 }, () => pool.tasks.pid()))
    const items = await pool.tasks.pidFor.map([1, 2, 3, 4, 5, 6, 7, 8, 9])
    const counts = new Map<number, number>()
    for (const pid of [...calls, ...items]) counts.set(pid, (counts.get(pid) ?? 0) + 1)
    ok([...counts.values()].every((count) => count <= 3))
    ok([...counts.values()].filter((count) => count === 3).length >= 5)
    await using small = await start({ ranks: 1, memoryPerRank: 200 })
    const before = await small.tasks.pid()
    equal(await small.tasks.grow(1), before)
    equal(await small.tasks.grow(200), before)
    ok((await small.tasks.pid()) !== before)
    await rejects(start({ ranks: 1, memoryPerRank: 10 }), { code: 'ERR_LAUNCH', message: /an idle rank uses \d+ MiB/ })
  },

  async 'warns of a limit of memory in bytes'() {
    const warnings: string[] = []
    process.on('warning', ({ message }) => warnings.push(message))
    for (const memoryPerRank of [1_000_000, Infinity, 500 * 2 ** 20])
      await (await start({ ranks: 1, memoryPerRank })).close()
    equal(warnings.length, 1)
    ok(warnings[0]?.endsWith('write memoryPerRank: 500'))
  },

  async 'ignores the timeout of a job, warns once, and names run'() {
    const warnings: string[] = []
    process.on('warning', ({ message }) => warnings.push(message))
    const settings = { ranks: 1, timeout: 0.05, signal: AbortSignal.abort() }
    await (await start(settings)).close()
    await using pool = await start(settings)
    equal(await pool.tasks.wait(100), 100)
    deepEqual(warnings, [
      'startPool ignores signal; call close() when the signal is aborted',
      'startPool ignores timeout; limit a call: tasks.work.run([…], { timeout: 50 })',
    ])
  },

  async 'tries again when the module did not load'() {
    writeFileSync(refusing, '')
    await rejects(start({ ranks: 2 }), ({ code, cause }: { code: string; cause: Error }) => {
      return code === 'ERR_LAUNCH' && cause instanceof RangeError && cause.message === 'no database'
    })
    rmSync(refusing)
    await using pool = await start({ ranks: 1 })
    writeFileSync(refusing, '')
    await rejects(pool.tasks.exit(), {
      code: 'ERR_RANK_FAILED',
      message: /exited with code 4 while it ran the task exit$/,
    })
    const calls = Promise.all([pool.tasks.pid(), pool.tasks.wait(1)])
    await pause(500)
    deepEqual([pool.state.ranks, pool.state.ready, pool.state.waiting], [1, 0, 2])
    rmSync(refusing)
    await calls
  },

  async 'gives the error that has ended a rank as the cause'() {
    const causeOf = async (promise: Promise<unknown>, expected: string): Promise<Record<string, unknown>> => {
      const { code, cause } = (await promise.catch((error: unknown) => error)) as NodeJS.ErrnoException
      equal(code, expected)
      return cause as Record<string, unknown>
    }
    for (const where of [{}, { launcher: 'local', hosts: 'other' }] as const) {
      const starting = start({ ranks: 1, environment: { READING: 'no-database' }, ...where })
      equal((await causeOf(starting, 'ERR_LAUNCH'))['path'], 'no-database')
      await using pool = await start({ ranks: 1, concurrency: 2, ...where })
      const { read, forget, survive, report, wait, exit } = pool.tasks
      const lost = [wait(1e6), read('no-file')].map((call) => causeOf(call, 'ERR_RANK_FAILED'))
      for (const { code, rank } of await Promise.all(lost)) deepEqual([code, rank], ['ENOENT', 0])
      const forgotten = await causeOf(forget.map([1_000_000]), 'ERR_RANK_FAILED')
      ok(forgotten instanceof RangeError)
      equal(String(forgotten['text']).length, 1_000_000)
      await survive()
      equal(await causeOf(exit(), 'ERR_RANK_FAILED'), undefined)
      equal((await causeOf(report(), 'ERR_RANK_FAILED'))['path'], 'reported-file')
      deepEqual([pool.state.done, pool.state.failed], [1, 5])
    }
  },

  async 'ends a detached process with the rank that has started it'() {
    const isAlive = (pid: number): boolean => processStatusOf(pid).isAlive
    for (const where of [{ oversubscribe: true }, { launcher: 'local', hosts: 'other:2' }] as const) {
      const url = new URL('leaking-tasks.js', import.meta.url)
      await using pool = await startPool<typeof import('./leaking-tasks.ts')>(url, { ranks: 2, ...where })
      const file = join(tmpdir(), 'browsers')
      const [dying, other] = await Promise.all([pool.tasks.startBrowser(file), pool.tasks.startBrowser(file)])
      rmSync(file)
      process.kill(dying.rank, 'SIGKILL')
      await until(() => !isAlive(dying.browser) && pool.state.ready === 2)
      ok(isAlive(other.browser) && isAlive(other.rank))
    }
  },

  async 'replaces a rank that dies after allowFailure(false) or in a resumed loop'() {
    const directory = join(tmpdir(), 'state')
    const death = { code: 'ERR_RANK_FAILED', message: /^rank \d exited with code 3 while it ran the task / }
    const limit = { timeout: 20_000 }
    await using two = await start({ ranks: 2, oversubscribe: true })
    const file = join(tmpdir(), 'go-on')
    const other = two.tasks.waitFor(file)
    await rejects(two.tasks.forbidFailureAndExit.run([], limit), death)
    await Promise.all([other, two.tasks.touch(file)])
    rmSync(file)
    await until(() => two.state.ready === 2)
    await using one = await start({ ranks: 1 })
    // The calls of all tasks would share the default directory.
    await rejects(one.tasks.exitInLoop(), /directory is undefined; legal: a path/)
    await rejects(one.tasks.exitInLoop.run([directory], limit), death)
    equal(await one.tasks.same(1), 1)
    await one.close()
    rmSync(directory, { recursive: true, force: true })
  },

  async 'keeps its shared state after a task has called finalize()'() {
    await using pool = await start({ ranks: 1 })
    const { finalizes, next, pid } = pool.tasks
    const before = await pid()
    await finalizes()
    deepEqual([await next(), await pid()], [5, before])
  },

  async 'says why the job of a rank has failed'() {
    const pool = await start({ ranks: 2, oversubscribe: true })
    const message = /^rank \d .*\(rank \d aborted the job with code 3\) while it ran the task /
    const waiting = rejects(pool.tasks.wait(60_000), { code: 'ERR_RANK_FAILED', message })
    await Promise.all([waiting, rejects(pool.tasks.abort(), { code: 'ERR_RANK_FAILED', message })])
    equal(await pool.tasks.same(1), 1)
    await pool.close()
    await rejects(start({ ranks: 2, oversubscribe: true, environment: { NODE_OPTIONS: '--no-addons' } }), {
      code: 'ERR_LAUNCH',
      message: /no addon of ZeroMQ loads/,
    })
  },

  async 'says that the heap of a rank was full'() {
    const environment = { NODE_OPTIONS: '--max-old-space-size=40' }
    for (const where of [{}, { launcher: 'local', hosts: 'other' }] as const) {
      await using pool = await start({ ranks: 1, environment, ...where })
      const [pid, file] = [await pool.tasks.pid(), join(tmpdir(), 'fills')]
      const filled = pool.tasks.fillHeap(file)
      await until(() => existsSync(file))
      rmSync(file)
      // While this program computes, the end of a rank on another host overtakes its output.
      if ('hosts' in where) execFileSync('tail', [`--pid=${pid}`, '-s', '0.2', '-f', '/dev/null'])
      await rejects(filled, { code: 'ERR_RANK_FAILED', message: /because its heap was full/ })
      await rejects(pool.tasks.exit(), { code: 'ERR_RANK_FAILED', message: /^(?!.*heap)/ })
    }
  },

  async 'replaces a rank that crashes while Node waits for a read of a file'() {
    const pipe = join(tmpdir(), 'pipe')
    execFileSync('mkfifo', [pipe])
    await using pool = await start({ ranks: 2 })
    const { crashWhileReading, wait } = pool.tasks
    await Promise.all([
      rejects(crashWhileReading(pipe, false), { code: 'ERR_RANK_FAILED', message: /exited with code 4 while/ }),
      rejects(crashWhileReading(pipe, true), (error: Error) => error.cause instanceof RangeError),
    ])
    equal(await wait(1), 1)
    await until(() => pool.state.ready === 2)
    rmSync(pipe)
  },

  async 'gives a new rank the variables that the program has by then'() {
    Object.assign(process.env, { LEVEL: 'first', KEPT: 'first' })
    await using pool = await start({ ranks: 1, tasksPerRank: 2, environment: { KEPT: 'given' } })
    Object.assign(process.env, { LEVEL: 'second', KEPT: 'second' })
    const values = await pool.tasks.variable.map(['LEVEL', 'KEPT', 'LEVEL', 'KEPT'])
    deepEqual(values, ['first', 'given', 'second', 'given'])
  },

  async 'starts ranks more rarely while each crashes before its first task'() {
    const starts = join(tmpdir(), 'starts')
    await using pool = await start({ ranks: 1, environment: { CRASHING: starts } })
    writeFileSync(starts, '')
    await rejects(pool.tasks.exit(), { code: 'ERR_RANK_FAILED' })
    const times = (): number[] => readFileSync(starts, 'utf8').split('\n').slice(0, -1).map(Number)
    await until(() => times().length >= 7)
    const [sixth = 0, seventh = 0] = times().slice(5)
    rmSync(starts)
    // The pause is 3.2 s by now.
    ok(seventh - sixth > 1600, `the last start came after ${seventh - sixth} ms`)
    await pool.tasks.pid.run([], { retries: 1 })
    // A rank that a task has killed is replaced at once.
    await rejects(pool.tasks.exit(), { code: 'ERR_RANK_FAILED' })
    await pool.tasks.pid.run([], { timeout: 6000 })
  },

  async 'ends at once, or when all is done'() {
    const pool = await start({ ranks: 2 })
    const { wait, pid } = pool.tasks
    const results = Promise.all([wait(100), wait.map([50, 50, 50, 50, 50])])
    const closed = pool.close({ finish: true })
    await rejects(pid(), { code: 'ERR_ABORTED' })
    deepEqual(await results, [100, [50, 50, 50, 50, 50]])
    await closed
    deepEqual(pool.state, { ranks: 0, ready: 0, running: 0, waiting: 0, done: 6, failed: 1 })
    const second = await start({ ranks: 1 })
    const lost = Promise.allSettled([second.tasks.wait(1e6), second.tasks.pid(), second.tasks.wait.map([1, 2])])
    const finished = second.close({ finish: true })
    await second.close()
    await finished
    for (const call of await lost) equal((call as PromiseRejectedResult).reason.code, 'ERR_ABORTED')
    deepEqual(second.state, { ranks: 0, ready: 0, running: 0, waiting: 0, done: 0, failed: 2 })
  },

  async 'runs the functions of a program in the context of its call'() {
    await using pool = await start({ ranks: 1 })
    const request = new AsyncLocalStorage<string>()
    const seen = new Set<unknown>()
    const handle = async (name: string): Promise<void> => {
      function* items(): Generator<number> {
        for (let i = 0; i < 20; i++) {
          seen.add(`${name} ${request.getStore()}`)
          yield i
        }
      }
      const onProgress = (): void => void seen.add(`${name} ${request.getStore()}`)
      await pool.tasks.same.map(items(), { chunkSize: 3, onProgress })
    }
    await Promise.all(['a', 'b', 'c'].map((name) => request.run(name, () => handle(name))))
    deepEqual(seen, new Set(['a a', 'b b', 'c c']))
  },

  async 'keeps one state for all ranks, whoever dies'() {
    for (const ranks of [1, 2]) {
      await using pool = await start({ ranks })
      const { next, put, take, enter, dieInside, exit, place } = pool.tasks
      const numbers = [await next(), await next()]
      await put('kept')
      const lostBy = await dieInside().catch((error: Error) => Number(/^rank (\d)/.exec(error.message)?.[1]))
      deepEqual(await enter(), { inside: 1, lostBy })
      await Promise.allSettled([exit(), exit()])
      deepEqual([...numbers, await next(), await next()], [5, 6, 7, 8])
      equal(await take(), 'kept')
      for (const entered of await Promise.all([enter(), enter(), enter()]))
        deepEqual(entered, { inside: 1, lostBy: undefined })
      await until(() => pool.state.ready === ranks)
      // One rank may take both calls.
      const places = new Set<string>()
      while (places.size < ranks) for (const one of await Promise.all([place(), place()])) places.add(one)
      deepEqual(
        [...places].toSorted(),
        Array.from({ length: ranks }, (_, rank) => `${rank} of ${ranks}`),
      )
    }
  },

  // Node throws these errors if systemd forbids netlink, and if there is no /proc.
  async 'starts where the system hides its addresses and its memory'() {
    os.networkInterfaces = () => {
      throw Object.assign(new Error('uv_interface_addresses'), { errno: 97 })
    }
    syncBuiltinESMExports()
    const hiding = 'process.memoryUsage.rss=()=>{throw(Error())}'
    await using pool = await start({
      ranks: 2,
      environment: { NODE_OPTIONS: `--import=data:text/javascript,${hiding}` },
    })
    equal(await pool.tasks.same(1), 1)
    await rejects(start({ launcher: 'local', hosts: 'other' }), { code: 'ERR_LAUNCH', message: /allow netlink/ })
  },

  async 'names the cure if a signal for the program also ends its ranks'() {
    await using pool = await start({ ranks: 2, output: 'inherit' })
    const { hang, waitFor, pid } = pool.tasks
    const pids = new Set<number>()
    while (pids.size < 2) for (const one of await Promise.all([pid(), pid(), pid()])) pids.add(one)
    const file = join(tmpdir(), 'has-begun')
    const lost = rejects(hang(file), { code: 'ERR_RANK_FAILED' })
    await waitFor(file)
    rmSync(file)
    const closed = pool.close({ finish: true })
    for (const one of pids) process.kill(one, 'SIGTERM')
    await Promise.all([lost, closed])
  },

  async 'rejects a task that nothing can settle, also on another host'() {
    for (const where of [{}, { launcher: 'local', hosts: 'other' }] as const) {
      const work = new URL('work.js', import.meta.url)
      await using pool = await startPool<typeof import('./work.ts')>(work, { ranks: 1, output: 'capture', ...where })
      await rejects(pool.tasks.wait.run([], { timeout: 30_000 }), { code: 'ERR_RANK_FAILED', message: /code 13/ })
    }
  },

  'does not run ahead of a slow loop': () => checkLead({ results: 100, mostAhead: 50 }, () => pause(2)),

  'does not run ahead of a loop that computes': () =>
    checkLead({ results: 1500, mostAhead: 300 }, () => {
      for (const end = performance.now() + 1; performance.now() < end;);
    }),
}

// A failed check closes its pool, which rejects the open calls. Their errors must not end this process before it has printed the check's.
process.on('unhandledRejection', (error) => {
  console.error(error)
  process.exitCode = 1
})
const wanted = process.argv[2] ?? ''
for (const [name, check] of Object.entries(rules)) if (name.startsWith(wanted)) await check()
console.log('done')
