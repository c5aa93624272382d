import { expect } from 'chai'
import { allgatherInto } from '../../src/collectives/allgather.ts'
import { allreduceInto, reduceInto, reduceScatter, scan } from '../../src/collectives/reduce.ts'
import { alltoallInto } from '../../src/collectives/alltoall.ts'
import { barrier } from '../../src/collectives/barrier.ts'
import { broadcast, broadcastInto } from '../../src/collectives/broadcast.ts'
import type { Channel } from '../../src/collectives/channel.ts'
import { gatherInto } from '../../src/collectives/gather.ts'
import { Op } from '../../src/collectives/op.ts'
import { scatterInto } from '../../src/collectives/scatter.ts'
import { ChannelNetwork, by } from '../support/channels.ts'
import { SIZES } from '../support/oracle.ts'

type Run = (channel: Channel, array: Uint8Array) => Promise<unknown>
type Count = (size: number, bytes: number) => number

const runs = {
  barrier: (channel) => barrier(channel),
  broadcast: (channel, array) => broadcastInto(channel, array, 0),
  scatter: (channel, array) => scatterInto(channel, new Uint8Array(array.length / channel.size), array, 0),
  gather: (channel, array) => gatherInto(channel, array, new Uint8Array(array.length / channel.size), 0),
  allgather: (channel, array) => allgatherInto(channel, array, new Uint8Array(array.length / channel.size)),
  alltoall: (channel, array) => alltoallInto(channel, array, array),
  reduce: (channel, array) => reduceInto(channel, array, Op.sum, 0),
  allreduce: (channel, array) => allreduceInto(channel, array, Op.sum),
  reduceScatter: (channel, array) => reduceScatter(channel, array, Op.sum),
  scan: (channel, array) => scan(channel, array, Op.sum),
} satisfies Record<string, Run>

const steps = (size: number): number => Math.ceil(Math.log2(size))
const others = (size: number): number => size - 1
const sumOverSteps = (size: number, count: (distance: number) => number): number => {
  let sum = 0
  for (let distance = 1; distance < size; distance *= 2) sum += count(distance)
  return sum
}

/** All bytes that travel, for arrays of n bytes that p divides, by all ranks together. */
const table: [keyof typeof runs, string, Count][] = [
  ['barrier', 'dissemination', () => 0],
  ['broadcast', 'binomial', (p, n) => others(p) * n],
  ['broadcast', 'chain', (p, n) => others(p) * n],
  ['scatter', 'linear', (p, n) => (others(p) * n) / p],
  ['gather', 'linear', (p, n) => (others(p) * n) / p],
  ['allgather', 'linear', (p, n) => others(p) * n],
  ['allgather', 'bruck', (p, n) => others(p) * n],
  ['alltoall', 'linear', (p, n) => others(p) * n],
  ['reduce', 'binomial', (p, n) => others(p) * n],
  ['allreduce', 'recursiveDoubling', (p, n) => sumOverSteps(p, (span) => paired(p, span)) * n],
  ['allreduce', 'blocks', (p, n) => 2 * others(p) * n],
  ['reduceScatter', 'linear', (p, n) => others(p) * n],
  ['allreduce', 'linear', (p, n) => p * others(p) * n],
  ['scan', 'recursiveDoubling', (p, n) => sumOverSteps(p, (distance) => p - distance) * n],
]

/** Ranks whose run of `span` ranks has a neighbouring run. */
function paired(size: number, span: number): number {
  const rest = size % (2 * span)
  return rest <= span ? size - rest : size
}

describe('traffic', () => {
  for (const [collective, algorithm, expected] of table)
    it(`${collective} by ${algorithm} sends no byte more than its description says`, async () => {
      for (const size of SIZES) {
        const bytes = size * 2 ** Math.floor(Math.log2(size)) * 4
        const network = new ChannelNetwork(size, 1)
        const run: Run = runs[collective]
        await network.run((channel) => run(by(channel, { [collective]: algorithm }), new Uint8Array(bytes)))
        expect(network.traffic.bytes, `${size} ranks`).to.equal(expected(size, bytes))
      }
    })
  const long = new Uint8Array(2 << 20)
  for (const [kind, value] of Object.entries({ array: long, object: { long }, text: 'x'.repeat(long.length) }))
    it(`each host sends a long ${kind} of a broadcast only once`, async () => {
      await new ChannelNetwork(8, 1).run(async (channel) => {
        let bytes = 0
        const send: Channel['send'] = (message, destination) => {
          bytes += channel.codec.encode(message).bytes
          return channel.send(message, destination)
        }
        await broadcast({ ...by(channel, {}), spansHosts: true, send }, value, 0)
        expect(bytes).to.be.below(1.01 * long.length)
      })
    })
  it('barrier takes ⌈log₂ p⌉ messages a rank', async () => {
    for (const size of SIZES) {
      const network = new ChannelNetwork(size, 1)
      await network.run((channel) => barrier(channel))
      expect(network.traffic.messages).to.equal(size * steps(size))
    }
  })
})
