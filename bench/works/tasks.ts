/** Tasks on ranks: `zmpi/pool` beside other pools. One rank calls, the others work; pools of threads have as many threads. */
import { mpiPython } from '../contestants/open-mpi.ts'
import { formatTasks } from '../programs/task.ts'
import { type Mode, SCALES } from '../scale.ts'
import type { Target, Work } from '../work.ts'

const MIB = 1024 * 1024

export function taskWorks(mode: Mode): Work[] {
  const { warmup, firstWarmup, duration, repeats, windows } = SCALES[mode]
  const count = { full: 100_000, short: 10_000, smoke: 80 }[mode]
  const rest = { payload: 'array', measure: 'report', repeats, commands } as const
  return [
    {
      ...rest,
      name: 'task',
      title: 'one task there and back, with a typed array',
      group: 'task',
      work: 'task',
      ranks: [2],
      points: [8, MIB].map((size) => ({ size, warmup, duration, windows })),
      firstWarmup,
      unit: 'µs',
    },
    {
      ...rest,
      name: 'tasks',
      title: `${count.toLocaleString('en')} tasks of 10 µs`,
      group: 'tasks',
      work: 'tasks',
      ranks: [3],
      points: [{ size: count, warmup: 0, duration: 0, windows: 2 }],
      firstWarmup: 0,
      unit: 'ms',
    },
    ...SERVER_WORKS.map(({ work, title, size }) => ({
      ...({ name: `pool-${work}`, title, group: `pool-${work}`, work, payload: 'record', unit: 'ms' } as const),
      ...({ measure: 'report', repeats, ranks: [2, 3], firstWarmup: 0 } as const),
      points: [{ size: mode === 'smoke' ? 10 : size, warmup, duration, windows }],
      commands: work === 'map' ? { startPool: serverPool('startPool'), multiprocessing } : serverPools,
    })),
  ]
}

/** What a server does, see bench/programs/server-pools.ts. One rank more than workers, because the first one calls. */
const SERVER_WORKS = [
  { work: 'call', size: 1, title: 'one call with a number' },
  { work: 'error', size: 1, title: 'one call whose task throws' },
  { work: 'waiting', size: 100, title: '100 calls at once, each with 1 MB of its own' },
  { work: 'uploads', size: 100, title: '100 checksums of 1 MB at once, on workers with 50 MB of other objects' },
  { work: 'image', size: 8 * MIB, title: 'one call with an image, there and back' },
  { work: 'idle', size: 200, title: '200 calls that wait for 100 ms, 20 at once on each worker' },
  { work: 'requests', size: 500, title: '500 requests of 0.3 ms, eight at a time' },
  { work: 'steps', size: 500, title: '500 requests of 150,000 steps, eight at a time' },
  { work: 'records', size: 200, title: '200 requests that return 1,000 records each, eight at a time' },
  { work: 'buffers', size: 500, title: '500 requests with 100 KB there and back, eight at a time' },
  { work: 'query', size: 500, title: '500 requests with a parsed query there and back, eight at a time' },
  { work: 'uneven', size: 1000, title: 'a map over 1,000 items, of which only the last 20 compute, for 10 ms each' },
  { work: 'map', size: 1_000_000, title: 'a map over a million numbers' },
]

type CommandOf = NonNullable<Work['commands']>[string]

const node =
  (program: string): CommandOf =>
  (ranks, root, works) => ({
    file: process.execPath,
    arguments: [`${root}dist/bench/programs/pool-${program}.js`, String(ranks - 1), ...formatTasks(works)],
  })

const serverPool =
  (contestant: string): CommandOf =>
  (ranks, root, works) => ({
    file: process.execPath,
    arguments: [`${root}dist/bench/programs/server-pools.js`, contestant, String(ranks - 1), ...formatTasks(works)],
  })

const serverPools = Object.fromEntries(
  ['startPool', 'piscina', 'workerpool'].map((name) => [name, serverPool(name)] as const),
)

const multiprocessing: CommandOf = (ranks, root, works) => ({
  file: 'python3',
  arguments: [`${root}bench/python/map.py`, String(ranks - 1), ...formatTasks(works)],
})

const commands: Readonly<Record<string, CommandOf>> = {
  zmpi: (ranks, root, works) => ({
    file: process.execPath,
    arguments: [
      ...[`${root}bin/zmpirun.js`, '--no-label', '--oversubscribe', '-n', String(ranks)],
      ...[`${root}dist/bench/programs/pool-zmpi.js`, ...formatTasks(works)],
    ],
  }),
  startPool: node('started'),
  piscina: node('piscina'),
  worker: node('worker'),
  mpi4py: (ranks, root, works) =>
    mpiPython(ranks, '-m', 'mpi4py.futures', `${root}bench/python/pool.py`, ...formatTasks(works)),
}

export const TASK_TARGETS: readonly Target[] = [
  { title: 'tasks', works: ['task', 'tasks'], ratio: ['zmpi', 'piscina'], atMost: 1 },
  { title: 'tasks', works: ['task', 'tasks'], ratio: ['zmpi', 'mpi4py'], atMost: 0.5 },
  ...['piscina', 'workerpool'].map((other) => ({
    ...{ title: 'pool of a server', works: ['pool-call', 'pool-waiting', 'pool-idle', 'pool-requests'], atMost: 1 },
    ratio: ['startPool', other] as const,
  })),
  { title: 'a map over numbers', works: ['pool-map'], ratio: ['startPool', 'multiprocessing'], atMost: 1 },
]
