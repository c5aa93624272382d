/** What is measured: each work with its ranks, sizes and durations, the same for every contestant. */
import { type Point, WINDOW } from './programs/task.ts'
import { type Mode, SCALES } from './scale.ts'
import { once, type Work } from './work.ts'
import { fileWorks } from './works/files.ts'
import { hostWorks } from './works/hosts.ts'
import { nasWorks } from './works/nas.ts'
import { sharedWorks } from './works/shared.ts'
import { startWorks } from './works/start.ts'
import { taskWorks } from './works/tasks.ts'

/**
 * So long messages are so few that compilers take some seconds for their way, and a core meanwhile; and that whoever else
 * wants a core for a moment is felt in a window. Warm-up and windows are so many times as long, but for the
 * short form, which would not be short.
 */
const RARE_BYTES = 256 * 1024
const RARE_FACTOR = 4

export function plan(mode: Mode): readonly Work[] {
  const scale = SCALES[mode]
  const points = (...sizes: readonly number[]): Point[] =>
    sizes.map((size) => {
      const factor = size < RARE_BYTES || mode === 'short' ? 1 : RARE_FACTOR
      return { size, warmup: factor * scale.warmup, duration: factor * scale.duration, windows: scale.windows }
    })
  /** The short form leaves out who can do a work, but whom nobody compares in it. */
  const among = (...contestants: readonly string[]): Pick<Work, 'contestants'> =>
    mode === 'short' ? { contestants } : {}
  const { repeats, firstWarmup } = scale
  const rest = { payload: 'array', ranks: [2], unit: 'µs', measure: 'report', repeats, firstWarmup } as const
  const collective = (name: string, sizes: readonly number[], group = 'collectives', ranks = scale.ranks): Work => ({
    ...rest,
    name,
    title: `${name}, slowest rank`,
    group,
    work: name,
    ranks,
    points: points(...sizes),
    // Over tcp on one host they say nothing that ping-pong has not said.
    contestants: mode === 'short' ? ['zmpi', 'mpi4py'] : ['zmpi', 'zmpi zmq', 'mpi4py', 'C'],
  })
  const queued = (name: string, title: string): Work => ({
    ...rest,
    name,
    title,
    group: name,
    work: name,
    ranks: mode === 'short' ? [] : [2],
    // Without credit, messages take a way that V8 has not compiled yet.
    points: points(...scale.queuedMessages).map((point) => ({ ...point, warmup: 2 * firstWarmup })),
    contestants: ['zmpi', 'mpi4py'],
  })
  return [
    {
      ...rest,
      name: 'pingpong',
      title: 'ping-pong, typed array, one way',
      group: 'arrays',
      work: 'pingpong',
      points: points(...scale.sizes),
      ...among('zmpi', 'zmpi zmq', 'zmq ipc', 'mpi4py', 'C'),
    },
    {
      ...rest,
      name: 'swap',
      title: 'two ranks swap typed arrays, both ways at once',
      group: 'swap',
      work: 'swap',
      points: points(...scale.swapSizes),
      contestants: mode === 'short' ? ['zmpi', 'mpi4py'] : ['zmpi', 'mpi4py', 'C'],
    },
    {
      ...rest,
      name: 'pingpong-record',
      title: 'ping-pong, a small record as object, one way',
      group: 'objects',
      work: 'pingpong',
      payload: 'record',
      points: points(1),
      ...among('zmpi', 'mpi4py'),
    },
    {
      ...rest,
      name: 'pingpong-records',
      title: 'ping-pong, an array of 1,000 records, one way',
      group: 'objects',
      work: 'pingpong',
      payload: 'records',
      points: points(1000),
      ...among('zmpi', 'mpi4py'),
    },
    {
      ...rest,
      name: 'pingpong-nested',
      title: 'ping-pong, a small record that holds two others, one way',
      group: 'objects',
      work: 'pingpong',
      payload: 'nested',
      points: points(1),
      contestants: ['zmpi', 'mpi4py'],
    },
    {
      ...rest,
      name: 'pingpong-events',
      title: 'ping-pong, an array of 1,000 records of two kinds, one way',
      group: 'objects',
      work: 'pingpong',
      payload: 'events',
      points: points(1000),
      contestants: ['zmpi', 'mpi4py'],
    },
    {
      ...rest,
      name: 'broadcast-records',
      title: 'broadcast of an array of 1,000 records, from each rank in turn',
      group: 'objects',
      work: 'broadcast-value',
      payload: 'records',
      points: points(1000),
      contestants: ['zmpi', 'mpi4py'],
    },
    {
      ...rest,
      name: 'pingpong-field',
      title: 'ping-pong, an object that holds a typed array, one way',
      group: 'objects',
      work: 'pingpong',
      payload: 'field',
      points: points(...scale.fieldSizes),
      contestants: mode === 'short' ? ['zmpi', 'mpi4py'] : ['zmpi', 'zmpi zmq', 'mpi4py'],
    },
    {
      ...rest,
      name: 'rate',
      title: `message rate, 8 B, window ${WINDOW}`,
      group: 'windows',
      work: 'window',
      unit: 'thousand/s',
      points: points(8),
      ...among('zmpi', 'mpi4py'),
    },
    {
      ...rest,
      name: 'bandwidth',
      title: `bandwidth, window ${WINDOW}`,
      group: 'windows',
      work: 'window',
      unit: 'MB/s',
      points: points(...scale.windowSizes),
      ...among('zmpi', 'mpi4py'),
    },
    queued('burst', 'sends of 8 B that start at once, each'),
    queued('burst-synchronous', 'synchronous sends of 8 B that start at once, each'),
    queued('backlog', 'ping-pong of 8 B behind messages that nobody has received yet, one way'),
    {
      ...rest,
      name: 'deal-rows',
      title: 'a matrix in 256 messages, then both ranks compute for 200 ms',
      group: 'deal',
      work: 'deal-rows',
      unit: 'ms',
      ranks: mode === 'full' ? [2] : [],
      points: points(2 ** 18, 2 ** 21, 2 ** 24),
      contestants: ['zmpi', 'mpi4py'],
    },
    collective('barrier', [8]),
    collective('broadcast', scale.collectiveSizes),
    collective('allreduce', scale.collectiveSizes),
    ...['reduce', 'gather', 'scatter', 'allgather', 'alltoall'].map((name) =>
      collective(
        name,
        scale.collectiveSizes.filter((size) => size <= 1024 ** 2),
        'exchanges',
        scale.exchangeRanks,
      ),
    ),
    ...hostWorks(mode),
    ...startWorks(mode),
    {
      ...rest,
      points: once(0),
      name: 'memory',
      title: 'memory of a rank after a barrier (proportional set)',
      group: 'memory',
      work: 'memory',
      unit: 'MiB',
      ranks: [scale.ranks.at(-1) ?? 2],
      ...among('zmpi', 'mpi4py', 'C'),
    },
    {
      ...rest,
      repeats: scale.startRepeats,
      name: 'mandelbrot',
      title: `Mandelbrot 700 × 700, rows dealt cyclically, at most ${scale.mandelbrotLimit} iterations`,
      group: 'mandelbrot',
      work: 'mandelbrot',
      unit: 's',
      ranks: scale.programRanks,
      points: once(scale.mandelbrotLimit),
    },
    {
      ...rest,
      name: 'jacobi',
      title: `Jacobi ${scale.jacobiEdge} × ${scale.jacobiEdge}, rows dealt in blocks, one step`,
      group: 'jacobi',
      work: 'jacobi',
      firstWarmup: scale.warmup,
      unit: 'ms',
      ranks: scale.programRanks,
      points: points(scale.jacobiEdge),
    },
    ...nasWorks(mode),
    ...taskWorks(mode),
    ...sharedWorks(mode),
    ...fileWorks(mode),
  ]
}

/** Neighbours of one group, which share their jobs. */
export function groupWorks(works: readonly Work[]): Work[][] {
  const groups: Work[][] = []
  for (const work of works) {
    const last = groups.at(-1)
    if (last?.[0]?.group === work.group) last.push(work)
    else groups.push([work])
  }
  return groups
}
