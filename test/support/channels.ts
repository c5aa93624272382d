/**
 * A network of p channels within one process, for testing collectives. Messages take a random number of turns, which depends on a seed.
 * Those of each pair keep their order.
 *
 * Arrays above a few bytes are read just before `send` resolves. So a test fails if an algorithm changes an array too early. Receivers
 * get memory of their own.
 */
import { copyOf } from '../../src/collectives/array.ts'
import { type Channel } from '../../src/collectives/channel.ts'
import { Scratch } from '../../src/collectives/scratch.ts'
import { place } from '../../src/collectives/arguments.ts'
import type { Algorithms } from '../../src/collectives/select.ts'
import { Codec, Prepared } from '../../src/wire/codec.ts'
import { isTypedArray, type TypedArray } from '../../src/wire/types.ts'
import { Random } from './random.ts'

/** The same channel with forced algorithms. */
export function by(channel: Channel, algorithms: Algorithms): Channel {
  return { ...channel, algorithms }
}

/** The messages from one rank to another that nobody has received, or the receives that wait for one. */
interface Lane {
  readonly arrived: unknown[]
  readonly waiting: ((value: unknown) => void)[]
  /** Ends when the last message sent so far has arrived. */
  last: Promise<void>
}

export interface Traffic {
  messages: number
  bytes: number
}

export class ChannelNetwork {
  readonly size: number
  readonly channels: readonly Channel[]
  readonly traffic: Traffic = { messages: 0, bytes: 0 }
  readonly #lanes: Lane[]
  readonly #random: Random
  readonly #codec = new Codec()

  constructor(size: number, seed: number) {
    this.size = size
    this.#random = new Random(seed)
    this.#lanes = Array.from({ length: size * size }, () => ({ arrived: [], waiting: [], last: Promise.resolve() }))
    this.channels = Array.from({ length: size }, (_, rank) => this.#channel(rank))
  }

  /** Runs one rank's program on every channel at once. Resolves with their results, in rank order. */
  run<T>(program: (channel: Channel) => Promise<T>): Promise<T[]> {
    return Promise.all(this.channels.map((channel) => program(channel)))
  }

  /** Messages that nobody received, and receives that got nothing. */
  leftovers(): number {
    return this.#lanes.reduce((sum, { arrived, waiting }) => sum + arrived.length + waiting.length, 0)
  }

  #channel(rank: number): Channel {
    return {
      rank,
      size: this.size,
      scratch: new Scratch(),
      codec: this.#codec,
      send: (value, destination) => this.#send(value, rank, destination),
      receive: (source) => this.#receive(source, rank),
      receiveInto: async (target: TypedArray, source: number) =>
        place(target, await this.#receive(source, rank), 'receiveInto'),
    }
  }

  async #send(value: unknown, source: number, destination: number): Promise<void> {
    if (source === destination) throw new Error(`bug: rank ${source} sends to itself`)
    const lane = this.#lane(source, destination)
    const isBorrowed = isTypedArray(value) && value.byteLength > 64
    const kept = isBorrowed ? value : value instanceof Prepared ? this.#codec.copy(value) : own(value)
    this.traffic.messages += 1
    for (const part of Array.isArray(value) ? value : [value])
      this.traffic.bytes += isTypedArray(part) ? part.byteLength : 0
    const before = lane.last
    lane.last = this.#travel().then(async () => {
      await before
      const message = isBorrowed ? own(kept) : kept
      const receiver = lane.waiting.shift()
      if (receiver === undefined) lane.arrived.push(message)
      else receiver(message)
    })
    return isBorrowed ? lane.last : undefined
  }

  #receive(source: number, rank: number): Promise<unknown> {
    const lane = this.#lane(source, rank)
    if (lane.arrived.length > 0) return Promise.resolve(lane.arrived.shift())
    return new Promise((resolve) => lane.waiting.push(resolve))
  }

  async #travel(): Promise<void> {
    const turns = this.#random.below(6)
    if (turns === 5) await new Promise((resolve) => setImmediate(resolve))
    else for (let turn = 0; turn < turns; turn++) await Promise.resolve()
  }

  #lane(source: number, destination: number): Lane {
    const lane = this.#lanes[source * this.size + destination]
    if (lane === undefined) throw new RangeError(`rank ${source} or ${destination} is not among ${this.size} ranks`)
    return lane
  }
}

function own<T>(value: T): T {
  return isTypedArray(value) ? copyOf(value) : structuredClone(value)
}
