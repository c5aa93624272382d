/** How much of each is measured, how long and how often. */
export type Mode = 'full' | 'short' | 'smoke'

const KIB = 1024
const MIB = KIB * KIB

export interface Scale {
  /** Of a job, and how many windows it has at each point. */
  readonly repeats: number
  readonly windows: number
  /** Of a job that measures one thing once. */
  readonly startRepeats: number
  /** Milliseconds, see programs/task: the first size warms up what the work needs, the others what is special to them. */
  readonly firstWarmup: number
  readonly warmup: number
  readonly duration: number
  readonly sizes: readonly number[]
  readonly collectiveSizes: readonly number[]
  /** Of a typed array in an object. */
  readonly fieldSizes: readonly number[]
  /** Of arrays that travel both ways at once: one for each path through shared memory, and those next to a change of path. */
  readonly swapSizes: readonly number[]
  readonly windowSizes: readonly number[]
  /** How many messages a burst or a backlog has: fewer than the 8,000 for which a receiver has credit, and more. */
  readonly queuedMessages: readonly number[]
  readonly ranks: readonly number[]
  /** Of reduce, gather, scatter, allgather and alltoall. */
  readonly exchangeRanks: readonly number[]
  readonly startRanks: readonly number[]
  /** How many messages since the start of the ranks. */
  readonly firstMessages: readonly number[]
  readonly mandelbrotLimit: number
  /** Of whole programs, Mandelbrot and Jacobi: what is short of them is mostly their start. */
  readonly programRanks: readonly number[]
  readonly jacobiEdge: number
}

export const SCALES: Readonly<Record<Mode, Scale>> = {
  full: {
    repeats: 2,
    windows: 10,
    startRepeats: 7,
    firstWarmup: 1000,
    warmup: 500,
    duration: 50,
    sizes: [8, 64, 512, 4 * KIB, 16 * KIB, 64 * KIB, 256 * KIB, MIB, 8 * MIB],
    collectiveSizes: [8, KIB, 64 * KIB, MIB, 8 * MIB],
    fieldSizes: [64 * KIB, MIB, 8 * MIB, 64 * MIB],
    swapSizes: [8, 4 * KIB, 96 * KIB, 128 * KIB, 256 * KIB, 512 * KIB, MIB, 2 * MIB, 8 * MIB],
    windowSizes: [KIB, 64 * KIB, MIB],
    queuedMessages: [1000, 10_000, 20_000],
    ranks: [2, 4, 8],
    exchangeRanks: [2, 4, 8],
    startRanks: [2, 4, 8, 32],
    firstMessages: [1000, 10_000, 100_000, 1_000_000],
    mandelbrotLimit: 2 ** 13,
    programRanks: [1, 2],
    jacobiEdge: 2048,
  },
  short: {
    repeats: 2,
    windows: 8,
    startRepeats: 3,
    firstWarmup: 500,
    warmup: 300,
    duration: 20,
    sizes: [8, 4 * KIB, 64 * KIB, MIB],
    collectiveSizes: [8, 64 * KIB],
    fieldSizes: [MIB],
    swapSizes: [128 * KIB],
    windowSizes: [64 * KIB],
    queuedMessages: [],
    ranks: [2, 4],
    exchangeRanks: [],
    startRanks: [4],
    firstMessages: [1000, 10_000, 100_000, 1_000_000],
    mandelbrotLimit: 2 ** 10,
    programRanks: [],
    jacobiEdge: 1024,
  },
  smoke: {
    repeats: 1,
    windows: 2,
    startRepeats: 1,
    firstWarmup: 0,
    warmup: 0,
    duration: 0,
    sizes: [8, 64 * KIB],
    collectiveSizes: [8, 64 * KIB],
    fieldSizes: [64 * KIB],
    swapSizes: [128 * KIB],
    windowSizes: [KIB],
    queuedMessages: [16],
    ranks: [2, 3],
    exchangeRanks: [3],
    startRanks: [2],
    firstMessages: [10, 100],
    mandelbrotLimit: 16,
    programRanks: [1, 2],
    jacobiEdge: 64,
  },
}
