/** Makes communicators out of another one. Loaded by the first call that does. */
import { hostname } from 'node:os'
import { overlaps } from '../collectives/array.ts'
import { allFit, both, SENT, type Channel } from '../collectives/channel.ts'
import { Op } from '../collectives/op.ts'
import type { CollectiveCall } from '../collectives/signature.ts'
import { checkIntegers, refusal, refuse, show } from '../errors.ts'
import { isOptions, warnOfIgnored } from '../nearest.ts'
import { PROC_NULL, checkArray, isTypedArray, type TypedArray } from '../wire/types.ts'
import { checkOptions } from './arguments.ts'
import type { CollectiveCalls } from './collective-calls.ts'
import type { CartesianCommunicator, CartesianOptions, CollectiveOptions, Communicator } from './communicator.ts'
import { Group, type Context } from './group.ts'
import { fillPart, isPart, packed, type Part } from './packing.ts'

/** A new communicator, and what a grid needs of it besides. */
interface Made {
  readonly comm: Communicator
  readonly calls: () => CollectiveCalls
  readonly makers: () => Makers
}

/** Other collectives take limits as their last argument, so a user may give them to a call that makes a communicator, too. */
export function warnOfLimits(operation: string, options: unknown): void {
  const advice = 'a call that makes a communicator cannot be given up, but a barrier() before it can'
  if (isOptions(options)) warnOfIgnored(`${operation}()`, options, { timeout: advice, signal: advice })
}

export class Makers {
  readonly #context: Context
  readonly #calls: CollectiveCalls
  readonly #make: (group: Group, context: number, name: string) => Made

  constructor(context: Context, calls: CollectiveCalls, make: (group: Group, context: number, name: string) => Made) {
    this.#context = context
    this.#calls = calls
    this.#make = make
  }

  /** @param reportedCall a function of zmpi that needs the communicator for its steps. Then the ranks agree by `commit` */
  duplicate(reportedCall: string | undefined): Promise<Communicator> {
    const call = { operation: 'duplicate', reportedCall } as const
    const agreed =
      reportedCall === undefined
        ? this.#agree(call, this.#context)
        : this.#calls.run(call, undefined, (channel) => commit(channel, this.#chooseContext(channel)))
    return agreed.then((context = 0) => this.#made(this.#context, context, 'duplicate').comm)
  }

  split(color: number | undefined, key: number): Promise<Communicator | undefined> {
    if (color !== undefined && !Number.isSafeInteger(color))
      throw refuse('color', color, 'an integer, or undefined to stay out')
    if (!Number.isFinite(key)) throw refuse('key', key, 'a finite number')
    return this.#split('split', () => color, key, String(color))
  }

  /** `host` tells which one this rank is on. It is asked when communication has begun. */
  splitByHost(host: () => number | string): Promise<Communicator> {
    return this.#split('splitByHost', host, 0, hostname()) as Promise<Communicator>
  }

  #split(
    operation: 'split' | 'splitByHost',
    color: () => number | string | undefined,
    key: number,
    name: string,
  ): Promise<Communicator | undefined> {
    const choices = this.#calls.run({ operation }, undefined, (channel, { allgather }) =>
      allgather(channel, { color: color(), key, context: this.#chooseContext(channel) }),
    )
    return choices.then((all) => {
      const own = all[this.#context.rank]?.color
      if (own === undefined) return undefined
      const ranks = [...all.keys()].filter((rank) => all[rank]?.color === own)
      const keyOf = (rank: number): number => all[rank]?.key ?? 0
      ranks.sort((a, b) => keyOf(a) - keyOf(b) || a - b)
      return this.#made(this.#groupOf(ranks), all[0]?.context ?? 0, `${operation}(${name})`).comm
    })
  }

  subset(ranks: readonly number[]): Promise<Communicator | undefined> {
    checkDistinct('ranks', ranks, this.#context.size)
    const group = this.#groupOf(ranks)
    const name = `subset(${ranks.join(',')})`
    return this.#agree({ operation: 'subset', ranks: [...ranks] }, group).then((context) =>
      context === undefined ? undefined : this.#made(group, context, name).comm,
    )
  }

  cartesian(dimensions: readonly number[], options: CartesianOptions): Promise<CartesianCommunicator | undefined> {
    checkOptions(options, 'cartesian')
    const grid = gridOf(dimensions, options.periodic ?? false, this.#context.size)
    const ranks = Array.from({ length: grid.size }, (_, rank) => rank)
    return this.#grid({ operation: 'cartesian', grid }, grid, ranks, `cartesian(${grid.dimensions.join('×')})`)
  }

  /** The communicator of a grid, whose ranks here are `ranks`; undefined for others. */
  #grid(
    call: CollectiveCall,
    grid: Grid,
    ranks: readonly number[],
    name: string,
  ): Promise<CartesianCommunicator | undefined> {
    const group = this.#groupOf(ranks)
    return this.#agree(call, group).then((context) => {
      if (context === undefined) return undefined
      const { comm, calls, makers } = this.#made(group, context, name)
      const subgrid = (kept: readonly number[], ignored?: unknown): Promise<CartesianCommunicator> => {
        warnOfLimits('subgrid', ignored)
        const { grid: own, ranks: line } = grid.through(comm.rank, kept)
        const made = makers().#grid({ operation: 'subgrid', ranks: [...kept] }, own, line, `subgrid(${kept.join(',')})`)
        return made as Promise<CartesianCommunicator>
      }
      return Object.assign(comm, membersOf(grid, comm.rank, calls, subgrid))
    })
  }

  /**
   * Agrees with the members of `group` on the context of a new communicator; undefined for others, who do not wait, but
   * have called it all the same.
   */
  #agree(call: CollectiveCall, group: Group): Promise<number | undefined> {
    const isMember = group.rankOf(this.#context.process.rank) >= 0
    return this.#calls.run<number | undefined>(
      call,
      undefined,
      (channel, { allreduce }) =>
        isMember ? allreduce(channel, this.#chooseContext(channel), Op.max) : Promise.resolve(undefined),
      group,
    )
  }

  /** The first rank chooses the context of a new communicator; the others hear of it. */
  #chooseContext({ rank }: Channel): number {
    return rank === 0 ? this.#context.process.contexts.choose() : 0
  }

  #groupOf(ranks: readonly number[]): Group {
    return new Group(ranks.map((rank) => this.#context.processOf(rank)))
  }

  #made(group: Group, context: number, name: string): Made {
    return this.#make(group, context, `${this.#context.name}.${name}`)
  }
}

/**
 * Gives the value of rank 0 to all ranks by a two-phase commit. If another rank than 0 dies meanwhile, the call succeeds on all living
 * ranks or on none. An allreduce may succeed on some only.
 */
async function commit<T>(channel: Channel, value: T): Promise<T> {
  const others = channel.rank === 0 ? Array.from({ length: channel.size - 1 }, (_, index) => index + 1) : [0]
  // Both sides send first, so a rank that has called another collective notices that.
  await Promise.all(others.map((rank) => both(channel.send(0, rank), channel.receive(rank))))
  if (channel.rank > 0) return (await channel.receive(0)) as T
  await Promise.allSettled(others.map((rank) => channel.send(value, rank)))
  return value
}

function checkDistinct(name: string, values: readonly number[], size: number): void {
  checkIntegers(name, values, 0, size - 1)
  const twice = values.find((value, index) => values.indexOf(value) !== index)
  if (twice !== undefined) throw new RangeError(`${name} holds ${twice} twice; legal: each once`)
}

export class Grid {
  readonly dimensions: readonly number[]
  readonly periodic: readonly boolean[]

  constructor(dimensions: readonly number[], periodic: readonly boolean[]) {
    this.dimensions = Object.freeze([...dimensions])
    this.periodic = Object.freeze([...periodic])
  }

  get size(): number {
    return this.dimensions.reduce((product, extent) => product * extent, 1)
  }

  /** The rank at these coordinates; periodic dimensions wrap, `PROC_NULL` outside others. */
  rankAt(coordinates: readonly number[]): number {
    if (!Array.isArray(coordinates))
      throw new TypeError(refusal('coordinates', coordinates, `an array of ${this.dimensions.length} integers`))
    if (coordinates.length !== this.dimensions.length || !coordinates.every(Number.isInteger))
      throw new RangeError(
        `coordinates are [${coordinates.map(show).join(', ')}]; legal: ${this.dimensions.length} integers`,
      )
    let rank = 0
    for (const [dimension, extent] of this.dimensions.entries()) {
      let coordinate = coordinates[dimension] ?? 0
      if (this.periodic[dimension] === true) coordinate = ((coordinate % extent) + extent) % extent
      else if (coordinate < 0 || coordinate >= extent) return PROC_NULL
      rank = rank * extent + coordinate
    }
    return rank
  }

  coordinatesOf(rank: number): readonly number[] {
    if (!Number.isInteger(rank) || rank < 0 || rank >= this.size)
      throw refuse('rank', rank, `a rank 0 … ${this.size - 1}`)
    const coordinates: number[] = []
    let rest = rank
    for (const extent of this.dimensions.toReversed()) {
      coordinates.unshift(rest % extent)
      rest = Math.floor(rest / extent)
    }
    return coordinates
  }

  /** The peers of `rank` when all ranks send along a dimension, `displacement` ranks far. */
  shift(rank: number, dimension: number, displacement: number): ReturnType<CartesianCommunicator['shift']> {
    if (!Number.isInteger(dimension) || dimension < 0 || dimension >= this.dimensions.length)
      throw refuse('dimension', dimension, `0 … ${this.dimensions.length - 1}`)
    if (!Number.isInteger(displacement)) throw refuse('displacement', displacement, 'an integer')
    const here = this.coordinatesOf(rank)
    const at = (by: number): number =>
      this.rankAt(here.map((value, index) => (index === dimension ? value + by : value)))
    return { source: at(-displacement), destination: at(displacement) }
  }

  /** The neighbours of a rank: for each dimension the lower one, then the upper one. */
  neighboursOf(rank: number): readonly number[] {
    return this.dimensions.flatMap((_, dimension) => {
      const { source, destination } = this.shift(rank, dimension, 1)
      return [source, destination]
    })
  }

  /** The grid of the given dimensions through `rank`, and its ranks in this one. */
  through(rank: number, dimensions: readonly number[]): { readonly grid: Grid; readonly ranks: readonly number[] } {
    checkDistinct('dimensions', dimensions, this.dimensions.length)
    const grid = new Grid(
      dimensions.map((dimension) => this.dimensions[dimension] ?? 1),
      dimensions.map((dimension) => this.periodic[dimension] === true),
    )
    const here = this.coordinatesOf(rank)
    const ranks = Array.from({ length: grid.size }, (_, member) => {
      const there = grid.coordinatesOf(member)
      return this.rankAt(here.map((own, dimension) => there[dimensions.indexOf(dimension)] ?? own))
    })
    return { grid, ranks }
  }
}

/** Checks what a user asks of `cartesian` on `size` ranks, and chooses the sides that are 0. */
export function gridOf(dimensions: readonly number[], periodic: boolean | readonly boolean[], size: number): Grid {
  checkIntegers('dimensions', dimensions, 0)
  const flags = typeof periodic === 'boolean' ? dimensions.map(() => periodic) : periodic
  if (!Array.isArray(flags) || flags.some((flag) => typeof flag !== 'boolean'))
    throw new TypeError(refusal('periodic', periodic, 'a boolean, or an array with one for each dimension'))
  if (flags.length !== dimensions.length)
    throw new RangeError(`periodic has ${flags.length} elements; legal: ${dimensions.length}, one for each dimension`)
  const grid = new Grid(chooseSides(dimensions, size), flags)
  if (grid.size > size)
    throw new RangeError(`dimensions ${dimensions.join('×')} need ${grid.size} ranks; the communicator has ${size}`)
  return grid
}

/** Sides in place of the zeros, so that the grid has `size` ranks: as equal as can be, longer ones first. */
function chooseSides(dimensions: readonly number[], size: number): readonly number[] {
  const free = dimensions.filter((extent) => extent === 0).length
  if (free === 0) return dimensions
  const given = dimensions.reduce((product, extent) => product * (extent || 1), 1)
  if (size % given !== 0)
    throw new RangeError(
      `dimensions [${dimensions.join(', ')}] leave no whole number for 0: ${size} ranks are not a multiple of ${given}`,
    )
  const sides = factors(size / given, free) ?? []
  return dimensions.map((extent) => (extent === 0 ? (sides.shift() ?? 1) : extent))
}

/** `count` factors of a number, none larger than the one before, the first as small as can be, then the second, …. */
function factors(product: number, count: number, largest = product): number[] | undefined {
  if (count === 0) return product === 1 ? [] : undefined
  for (let factor = Math.max(1, Math.floor(product ** (1 / count))); factor <= largest; factor++) {
    if (product % factor !== 0) continue
    const others = factors(product / factor, count - 1, factor)
    if (others !== undefined) return [factor, ...others]
  }
  return undefined
}

/** The members that a grid adds to the communicator of its ranks. `subgrid` makes that of some dimensions. */
export function membersOf(
  grid: Grid,
  rank: number,
  calls: () => CollectiveCalls,
  subgrid: CartesianCommunicator['subgrid'],
): Omit<CartesianCommunicator, keyof Communicator> {
  const neighbours = grid.neighboursOf(rank)
  const call = (
    operation: 'exchange' | 'exchangeInto',
    targets: Targets | undefined,
    values: readonly unknown[],
    options: CollectiveOptions | undefined,
  ): Promise<unknown> =>
    calls().run({ operation }, options, (channel) => {
      channel.mayOverlap = true
      return exchange(channel, neighbours, targets, values)
    })
  return {
    dimensions: grid.dimensions,
    periodic: grid.periodic,
    coordinates: grid.coordinatesOf(rank),
    rankAt: (coordinates) => grid.rankAt(coordinates),
    coordinatesOf: (other) => grid.coordinatesOf(other),
    shift: (dimension, displacement = 1) => grid.shift(rank, dimension, displacement),
    exchange: <T>(values: readonly unknown[], options?: CollectiveOptions) => {
      checkSides('values', values, neighbours)
      return call('exchange', undefined, values, options) as Promise<T[]>
    },
    exchangeInto: (targets, values, options) => {
      checkSides('targets', targets, neighbours)
      checkSides('values', values, neighbours)
      for (let side = 0; side < targets.length; side++)
        if (neighbours[side] !== PROC_NULL && targets[side] !== undefined && !isPart(targets[side]))
          checkArray(`targets[${side}]`, targets[side])
      return call('exchangeInto', targets, values, options) as Promise<void>
    },
    subgrid,
  }
}

type Targets = readonly (TypedArray | Part | undefined)[]

/** Sends `values[side]` to each neighbour, and receives what each sends here: into targets, or else to resolve with it. */
function exchange(
  channel: Channel,
  neighbours: readonly number[],
  targets: Targets | undefined,
  values: readonly unknown[],
): Promise<unknown> {
  const outgoing: unknown[] = []
  const transfers: Promise<unknown>[] = []
  const mayChange = targets && ((body: ArrayBufferView) => targets.some((target) => mayOverwrite(target, body)))
  for (const value of values) {
    const whole = packed(value)
    // Refuses what cannot be sent before anything is, also where nobody is beyond the edge.
    outgoing.push(isTypedArray(whole) ? whole : channel.codec.prepare(whole))
    transfers.push(SENT)
  }
  for (let side = 0; side < neighbours.length; side++) {
    const neighbour = neighbours[side] as number
    const sent = neighbour === PROC_NULL ? SENT : channel.send(outgoing[side], neighbour, mayChange)
    if (sent !== SENT) transfers.push(sent)
  }
  for (let count = 0; count < neighbours.length; count++) {
    // Both neighbours of a dimension may be the same rank. It sends to its lower neighbour first, and is the upper neighbour there.
    const side = count ^ 1
    const neighbour = neighbours[side] as number
    if (neighbour !== PROC_NULL) transfers[side] = receive(channel, neighbour, targets?.[side])
  }
  if (targets !== undefined) return allFit(transfers)
  return Promise.all(transfers).then((results) => results.slice(0, neighbours.length))
}

function mayOverwrite(target: Targets[number], body: ArrayBufferView): boolean {
  const written = isPart(target) ? target.array : target
  // Beyond an edge, a target may be anything.
  return isTypedArray(written) && overlaps(body, written)
}

function receive(channel: Channel, source: number, target: TypedArray | Part | undefined): Promise<unknown> {
  if (target === undefined) return channel.receive(source)
  return isPart(target)
    ? fillPart(target, (memory) => channel.receiveInto(memory, source))
    : channel.receiveInto(target, source)
}

function checkSides(name: string, list: unknown, neighbours: readonly number[]): void {
  const legal = `an array of ${neighbours.length}: for each dimension that of the lower neighbour, then that of the upper one`
  if (!Array.isArray(list)) throw new TypeError(refusal(name, list, legal))
  if (list.length !== neighbours.length) throw new RangeError(`${name} has ${list.length} elements; legal: ${legal}`)
}
