/**
 * What a server does with its pool, for `startPool`, piscina and workerpool: `CONTESTANT WORKERS …`. A round is
 *
 *   call      one call with a number
 *   error     one call whose task throws
 *   waiting   `size` calls at once, each with 1 MB of its own
 *   uploads   the same, but the task reads its array, and each worker holds 50 MB of other objects
 *   image     one call with `size` bytes, which it returns
 *   idle      `size` calls that wait for 100 ms, of which each worker runs 20 at once
 *   requests  `size` requests of 0.3 ms, of which eight are under way at a time
 *   steps     the same, but each does a fixed amount of work, however often it is interrupted
 *   records   the same, but each returns 1,000 records
 *   buffers   the same, but each has 100 KB, which it returns
 *   query     the same, but each has a parsed query and a user, which it returns
 *   uneven    a map over `size` items, of which the last 2 % take 10 ms each; a pool without maps gets a call for each
 *   map       a map over `size` numbers, beside Python's multiprocessing.Pool
 */
import { parse } from 'node:querystring'
import { fileURLToPath } from 'node:url'
import { startPool } from 'zmpi/pool'
import { batches, parseTasks, report, takeTurn } from './task.ts'

type Tasks = typeof import('./server-tasks.ts')

interface Pool {
  run(task: keyof Tasks, value: unknown): Promise<unknown>
  map?(task: 'increase' | 'compute', numbers: readonly number[]): Promise<readonly number[]>
  close(): Promise<unknown>
}

const CONCURRENCY = 20
/** Rounds of at least 10,000 calls: see `warmUp`. */
const WARM_ROUNDS: Readonly<Record<string, number>> = {
  call: 20_000,
  error: 10_000,
  waiting: 100,
  uploads: 100,
  idle: 100,
  requests: 30,
  steps: 30,
  records: 50,
  buffers: 30,
  query: 30,
  uneven: 10,
}

/** @param concurrency tasks that a worker runs at once */
const POOLS: Readonly<Record<string, (workers: number, concurrency: number) => Promise<Pool>>> = {
  async startPool(ranks, concurrency) {
    const module = new URL('server-tasks.js', import.meta.url)
    const { tasks, close } = await startPool<Tasks>(module, { ranks, concurrency, oversubscribe: true })
    return { run: (task, value) => tasks[task](value as never), map: (task, all) => tasks[task].map(all), close }
  },
  async piscina(threads, concurrentTasksPerWorker) {
    interface Piscina {
      run(value: unknown, options: { name: string }): Promise<unknown>
      destroy(): Promise<void>
    }
    const { Piscina } = (await importOf('piscina')) as { Piscina: new (options: object) => Piscina }
    const filename = new URL('server-tasks.js', import.meta.url).href
    const pool = new Piscina({ filename, minThreads: threads, maxThreads: threads, concurrentTasksPerWorker })
    return { run: (name, value) => pool.run(value, { name }), close: () => pool.destroy() }
  },
  async workerpool(maxWorkers, concurrency) {
    interface WorkerPool {
      exec(name: string, values: readonly unknown[]): Promise<unknown>
      terminate(): Promise<void>
    }
    const library = (await importOf('workerpool')) as { default: { pool(file: string, options: object): WorkerPool } }
    const file = fileURLToPath(new URL('server-tasks-workerpool.js', import.meta.url))
    // It runs one task on a thread, so it needs as many threads.
    const pool = library.default.pool(file, { maxWorkers: maxWorkers * concurrency, workerType: 'thread' })
    return { run: (name, value) => pool.exec(name, [value]), close: () => pool.terminate() }
  },
}

/** They are dependencies of the bench only, so they may be missing where this is compiled. */
function importOf(name: string): Promise<unknown> {
  return import(name)
}

/** As the requests of a server have: no two calls share an array. */
const megabytes = Array.from({ length: 100 }, () => new Uint8Array(1_000_000).fill(1))

/** The first round makes them. It is not measured, so no contestant's time includes that. */
let numbers: readonly number[] | undefined
let image: Uint8Array | undefined

/** The task and the argument of each kind of request. */
const REQUESTS: Readonly<Record<string, readonly [keyof Tasks, unknown]>> = {
  requests: ['compute', 0.3],
  steps: ['mix', 150_000],
  records: ['records', 1000],
  buffers: ['echo', new Uint8Array(100_000).fill(1)],
  query: ['echo', { id: 1, query: parse('page=2&sort=date'), user: { name: 'Ada', roles: ['admin'] } }],
}

/** Any other failure would be quick, too. */
function checkRefusal(error: unknown): void {
  if ((error as Error).message !== '1 is too large') throw error
}

async function round(pool: Pool, work: string, size: number): Promise<void> {
  const all = (task: keyof Tasks, value: unknown): Promise<unknown> =>
    Promise.all(Array.from({ length: size }, () => pool.run(task, value)))
  const eachMegabyte = (task: keyof Tasks): Promise<unknown> =>
    Promise.all(megabytes.slice(0, size).map((own) => pool.run(task, own)))
  if (work === 'call') await pool.run('increase', 1)
  if (work === 'error') await pool.run('refuse', 1).catch(checkRefusal)
  if (work === 'waiting') await eachMegabyte('lengthOf')
  if (work === 'uploads') await eachMegabyte('lookUp')
  if (work === 'image') await pool.run('echo', (image ??= new Uint8Array(size).fill(1)))
  if (work === 'idle') await all('wait', 100)
  if (work === 'map') await pool.map?.('increase', (numbers ??= Array.from({ length: size }, (_, i) => i)))
  if (work === 'uneven') {
    const times = Array.from({ length: size }, (_, i) => (i < 0.98 * size ? 0 : 10))
    await (pool.map?.('compute', times) ?? Promise.all(times.map((time) => pool.run('compute', time))))
  }
  const request = REQUESTS[work]
  if (request === undefined) return
  let left = size
  const client = async (): Promise<void> => {
    while (left-- > 0) await pool.run(...request)
  }
  await Promise.all(Array.from({ length: 8 }, client))
}

/**
 * Node compiles a pool during its first few thousand calls. The calls of some works take so long that the usual warm-up is over before
 * that. A server's pool has run for longer.
 */
async function warmUp(pool: Pool, work: string, size: number): Promise<void> {
  for (let i = 0; i < (WARM_ROUNDS[work] ?? 0); i++) {
    if (work === 'idle') await Promise.all(Array.from({ length: size }, () => pool.run('wait', 2)))
    else await round(pool, work, size)
  }
}

const [contestant = '', workers, ...words] = process.argv.slice(2)
for (const { name, work, points } of parseTasks(words)) {
  const pool = (await POOLS[contestant]?.(Number(workers), work === 'idle' ? CONCURRENCY : 1)) as Pool
  for (const point of points) {
    await warmUp(pool, work, point.size)
    const windows = batches(point, () => takeTurn(name, point.size))
    let next = windows.next()
    while (next.done !== true) {
      const begun = performance.now()
      for (let i = 0; i < next.value; i++) await round(pool, work, point.size)
      next = windows.next(performance.now() - begun)
    }
    const seconds = next.value.map((milliseconds) => milliseconds / 1000)
    report(name, point.size, seconds)
  }
  await pool.close()
}
