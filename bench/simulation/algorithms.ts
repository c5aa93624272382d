/** The algorithms as the simulator runs them, each with the formula for powers of two beyond what can be run. */
import { allgatherInto } from '../../src/collectives/allgather.ts'
import { allreduceBlocks, reduceScatterLinear } from '../../src/collectives/reduce-in-place.ts'
import {
  allreduceLinear,
  allreduceRecursiveDoubling,
  reduceBinomial,
  scanRecursiveDoubling,
  type Combine,
} from '../../src/collectives/reduce.ts'
import { alltoallInto } from '../../src/collectives/alltoall.ts'
import { barrierDissemination } from '../../src/collectives/barrier.ts'
import { balanced, blockOf } from '../../src/collectives/blocks.ts'
import { broadcastArray, broadcastChain, segmentBytesOf } from '../../src/collectives/broadcast.ts'
import type { Channel } from '../../src/collectives/channel.ts'
import { gatherInto } from '../../src/collectives/gather.ts'
import type { Kernel } from '../../src/collectives/kernels.ts'
import { scatterInto } from '../../src/collectives/scatter.ts'
import type { Collective } from '../../src/collectives/select.ts'
import { atOnce, down, exchanges, foldings, inTurn, pipeline, up } from './formulas.ts'
import type { Cost, Model } from './model.ts'

export interface Algorithm {
  readonly collective: Collective
  readonly name: string
  /** Messages that all ranks together send, about. */
  readonly messages: (size: number) => number
  /** Whether it cuts arrays into a block for each rank, which takes a byte for each at least. */
  readonly cuts: boolean
  /** `scale`: bytes that each of the array's stands for. */
  readonly run: (channel: Channel, array: Uint8Array, kernel: Kernel, scale: number) => Promise<unknown>
  /** Cost on `size` ranks, a power of two, of an array of `bytes` bytes. */
  readonly formula: (model: Model, size: number, bytes: number) => Cost
  /** By what part the formula's time may miss. @default 0 */
  readonly error?: number
}

/** ⌈log₂ size⌉. */
const stepsOf = (size: number): number => Math.ceil(Math.log2(size))
const perStep = (size: number): number => size * stepsOf(size)
const perPair = (size: number): number => size * (size - 1)
const perRank = (size: number): number => size - 1
const steps = (size: number, bytes: number): number[] => Array.from({ length: stepsOf(size) }, () => bytes)
/** bytes/size, 2·bytes/size, …, bytes/2. */
const doubling = (size: number, bytes: number): number[] =>
  steps(size, bytes).map((all, step) => (all * 2 ** step) / size)

/** Each simulated rank has a port of its own, as a host has. */
const segmentBytes = (size: number, bytes: number): number => segmentBytesOf({ size, spansHosts: true }, bytes)

/** This rank's block of an array. */
function own(channel: Channel, array: Uint8Array): Uint8Array {
  return blockOf(array, balanced(array.length, channel.size), channel.rank)
}

const combineBy =
  (kernel: Kernel): Combine =>
  (lower, higher) => {
    const result = new Uint8Array((lower as Uint8Array).length)
    kernel(lower as Uint8Array, higher as Uint8Array, result)
    return result
  }

/** Each rank sends each other one a block, and folds those that it gets. */
const byBlocks = (model: Model, size: number, bytes: number): Cost =>
  inTurn(atOnce(model, size - 1, size - 1, bytes / size), foldings(model, ((size - 1) * bytes) / size))

export const ALGORITHMS: readonly Algorithm[] = [
  {
    collective: 'barrier',
    name: 'dissemination',
    messages: perStep,
    cuts: false,
    run: (channel) => barrierDissemination(channel),
    formula: (model, size) => exchanges(model, steps(size, 0)),
  },
  {
    collective: 'broadcast',
    name: 'binomial',
    messages: perRank,
    cuts: false,
    run: (channel, array) => broadcastArray(channel, array, 0),
    formula: (model, size, bytes) => down(model, stepsOf(size), () => bytes),
  },
  {
    collective: 'broadcast',
    name: 'chain',
    messages: (size) => 64 * size,
    cuts: false,
    run: (channel, array, _kernel, scale) =>
      broadcastChain(channel, array, 0, Math.max(1, segmentBytes(channel.size, array.length * scale) / scale)),
    formula: (model, size, bytes) => pipeline(model, size, bytes, segmentBytes(size, bytes)),
    error: 0.2,
  },
  {
    collective: 'scatter',
    name: 'linear',
    messages: perRank,
    cuts: true,
    run: (channel, array) => scatterInto(channel, own(channel, array), array, 0),
    formula: (model, size, bytes) => atOnce(model, size - 1, 1, bytes / size),
  },
  {
    collective: 'gather',
    name: 'linear',
    messages: perRank,
    cuts: true,
    run: (channel, array) => gatherInto(channel, array, own(channel, array), 0),
    formula: (model, size, bytes) => atOnce(model, 0, size - 1, bytes / size),
  },
  {
    collective: 'allgather',
    name: 'linear',
    messages: perPair,
    cuts: true,
    run: (channel, array) =>
      allgatherInto({ ...channel, algorithms: { allgather: 'linear' } }, array, own(channel, array)),
    formula: (model, size, bytes) => atOnce(model, size - 1, size - 1, bytes / size),
  },
  {
    collective: 'allgather',
    name: 'bruck',
    messages: perStep,
    cuts: true,
    run: (channel, array) =>
      allgatherInto({ ...channel, algorithms: { allgather: 'bruck' } }, array, own(channel, array)),
    formula: (model, size, bytes) => exchanges(model, doubling(size, bytes)),
  },
  {
    collective: 'alltoall',
    name: 'linear',
    messages: perPair,
    cuts: true,
    run: (channel, array) => alltoallInto(channel, array, array),
    formula: (model, size, bytes) => atOnce(model, size - 1, size - 1, bytes / size),
  },
  {
    collective: 'reduce',
    name: 'binomial',
    messages: perRank,
    cuts: false,
    run: (channel, array, kernel) => reduceBinomial(channel, array, combineBy(kernel), 0),
    formula: (model, size, bytes) => up(model, stepsOf(size), () => bytes, true),
  },
  {
    collective: 'allreduce',
    name: 'recursiveDoubling',
    messages: perStep,
    cuts: false,
    run: (channel, array, kernel) => allreduceRecursiveDoubling(channel, array, combineBy(kernel)),
    formula: (model, size, bytes) => exchanges(model, steps(size, bytes), true),
  },
  {
    collective: 'allreduce',
    name: 'linear',
    messages: perPair,
    cuts: false,
    run: (channel, array, kernel) => allreduceLinear(channel, array, combineBy(kernel)),
    formula: (model, size, bytes) =>
      inTurn(atOnce(model, size - 1, size - 1, bytes), foldings(model, (size - 1) * bytes)),
  },
  {
    collective: 'allreduce',
    name: 'blocks',
    messages: (size) => 2 * perPair(size),
    cuts: true,
    run: (channel, array, kernel) => allreduceBlocks(channel, array, kernel),
    formula: (model, size, bytes) =>
      inTurn(
        byBlocks(model, size, bytes),
        // The simulated array is short, so many ranks collect its blocks by Bruck's algorithm.
        size <= 32 ? atOnce(model, size - 1, size - 1, bytes / size) : exchanges(model, doubling(size, bytes)),
      ),
    error: 0.2,
  },
  {
    collective: 'reduceScatter',
    name: 'linear',
    messages: perPair,
    cuts: true,
    run: (channel, array, kernel) => reduceScatterLinear(channel, array, kernel, balanced(array.length, channel.size)),
    formula: byBlocks,
  },
  {
    collective: 'scan',
    name: 'recursiveDoubling',
    messages: perStep,
    cuts: false,
    run: (channel, array, kernel) => scanRecursiveDoubling(channel, array, combineBy(kernel)),
    // Ranks at the ends have less to do and run ahead, so that their messages wait for ports.
    formula: (model, size, bytes) =>
      inTurn(exchanges(model, steps(size, bytes), true), foldings(model, (stepsOf(size) - 1) * bytes)),
    error: 0.2,
  },
]
