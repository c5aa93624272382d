/**
 * Collectives of ranks on several hosts (Kielmann et al.: MagPIe: MPI's collective communication operations for clustered
 * wide area systems, 1999).
 *
 * Each host has a leader. A call first collects within each host, then the leaders exchange what they have, and at last each
 * leader hands out the result within its host. So the network carries each value once to each host, however the ranks are
 * placed. Each part of a call is a collective of its own, among some of the ranks. Long arrays would keep the leaders
 * busy, so allreduce and allgather share that work among all ranks of a host.
 */
import { checkArray, isTypedArray, type TypedArray } from '../wire/types.ts'
import { allgather, allgatherBlocks, checkBlocks } from './allgather.ts'
import { checkRows, place } from './arguments.ts'
import { allocateLike, assign } from './array.ts'
import { barrier } from './barrier.ts'
import { balanced, blockOf, blocksOf, type Cut } from './blocks.ts'
import { broadcastInto, broadcastOwn } from './broadcast.ts'
import { copyValue, unprepared, prepareOrCopy, type Channel } from './channel.ts'
import { gather } from './gather.ts'
import type { Op } from './op.ts'
import { othersOf } from './patterns.ts'
import { foldArrivals, isLong, reduceInPieces, reduceScatterLinear } from './reduce-in-place.ts'
import { allreduce, allreduceInto, type FoldInPlace } from './reduce.ts'

/** Some ranks of a channel, as a channel of their own. Their ranks are their places in the list. */
class Subchannel implements Channel {
  readonly rank: number
  readonly size: number
  readonly spansHosts: boolean
  readonly scratch: Channel['scratch']
  readonly codec: Channel['codec']
  readonly #whole: Channel
  readonly #ranks: readonly number[]

  constructor(whole: Channel, ranks: readonly number[], spansHosts = true) {
    this.rank = ranks.indexOf(whole.rank)
    this.size = ranks.length
    this.spansHosts = spansHosts
    this.scratch = whole.scratch
    this.codec = whole.codec
    this.#whole = whole
    this.#ranks = ranks
  }

  send(value: unknown, destination: number): Promise<void> {
    return this.#whole.send(value, this.#ranks[destination] as number)
  }

  receive(source: number): Promise<unknown> {
    return this.#whole.receive(this.#ranks[source] as number)
  }

  receiveInto(target: TypedArray, source: number): Promise<void> {
    return this.#whole.receiveInto(target, this.#ranks[source] as number)
  }
}

/** Which ranks share a host. A communicator finds that out once, because it takes a step for each rank. */
class Hosts {
  /** The ranks of each host. */
  readonly groups: number[][] = []
  /** For each rank, the index of its group. */
  readonly #groupOf: readonly number[]
  readonly #firsts: readonly number[]

  /** @param hosts the host of each rank, as a number */
  constructor(hosts: readonly number[]) {
    const indexes = new Map([...new Set(hosts)].map((host, index) => [host, index]))
    this.#groupOf = hosts.map((host) => indexes.get(host) as number)
    for (const [rank, index] of this.#groupOf.entries()) (this.groups[index] ??= []).push(rank)
    this.#firsts = this.groups.map(([first = 0]) => first)
  }

  /** The root leads its host, and the first rank all others. */
  partsOf(channel: Channel, root = 0) {
    const { groups } = this
    const [own, top] = [this.#groupOf[channel.rank] as number, this.#groupOf[root] as number]
    const leaders = root === 0 ? this.#firsts : this.#firsts.with(top, root)
    const [group, leader] = [groups[own] as number[], leaders[own] as number]
    return {
      groups,
      /** This host, and the rank of its leader there. */
      local: new Subchannel(channel, group, false),
      leader: group.indexOf(leader),
      /** The leaders of all hosts, on each of them, and the rank of the root there. */
      leaders: channel.rank === leader ? new Subchannel(channel, leaders) : undefined,
      top,
    }
  }
}

type HostGroups = ReturnType<Hosts['partsOf']>

/**
 * The collectives for ranks on several hosts, some of which have several ranks.
 *
 * @param numbers the host of each rank
 */
export function collectivesByHosts(numbers: readonly number[]) {
  const hosts = new Hosts(numbers)
  const fold = foldByHosts(hosts)
  return {
    allreduce: <T>(channel: Channel, value: T, op: Op<T>): Promise<T> => allreduce(channel, value, op, fold),

    allreduceInto: <A extends TypedArray>(channel: Channel, target: A, op: Op<A>): Promise<void> =>
      allreduceInto(channel, target, op, fold),

    barrier(channel: Channel): Promise<void> {
      return meet(hosts.partsOf(channel))
    },

    broadcast<T>(channel: Channel, value: T | undefined, root: number): Promise<T> {
      const sendable = channel.rank === root ? prepareOrCopy(channel, value) : undefined
      return handDown(hosts.partsOf(channel, root), sendable).then((passed) => unprepared(channel, passed) as T)
    },

    broadcastInto(channel: Channel, target: TypedArray, root: number): Promise<void> {
      checkArray('target', target)
      return handDownInto(hosts.partsOf(channel, root), target)
    },

    allgather<T>(channel: Channel, value: T, cut?: Cut): Promise<T[]> {
      checkRows(cut, value)
      return collectOrRelay(channel, hosts.partsOf(channel), copyValue(channel, value)) as Promise<T[]>
    },

    allgatherInto(channel: Channel, target: TypedArray, value: TypedArray, cut?: Cut): Promise<void> {
      const blocks = checkBlocks(channel, target, value, cut)
      if (blocks.reduce((sum, { byteLength }) => sum + byteLength, 0) >= channel.size * RELAYED_BYTES) {
        assign(blocks[channel.rank] as TypedArray, value)
        return relayBlocks(channel, hosts.groups, blocks)
      }
      return collect(hosts.partsOf(channel), value).then((values) => {
        for (const [rank, block] of blocks.entries()) place(block, values[rank], 'allgatherInto')
      })
    },
  }
}

/** From this length on, all ranks of a host take part in the exchange between hosts, each with a block. */
const BLOCKS_BYTES = 32 * 1024

/**
 * Folds the arrays of each host, and then the results. Undefined if that would be another order than that of fold-order.ts: the hosts must
 * have 2, 4, 8, … ranks each, host by host. The last one may have fewer.
 */
function foldByHosts(hosts: Hosts): FoldInPlace | undefined {
  const width = hosts.groups[0]?.length ?? 1
  const isRun = (group: readonly number[], host: number): boolean =>
    group.length <= width && group.every((rank, index) => rank === host * width + index)
  if (!hosts.groups.every(isRun) || (width & (width - 1)) !== 0) return undefined
  return async (channel, work, kernel, op) => {
    const { groups, local, leaders } = hosts.partsOf(channel)
    if (channel.size % width === 0 && work.byteLength >= BLOCKS_BYTES) {
      const partition = balanced(work.length, width)
      const others = groups.map((group) => group[local.rank] as number)
      await reduceScatterLinear(local, work, kernel, partition)
      await allreduceInto(new Subchannel(channel, others), blockOf(work, partition, local.rank), op)
      return allgatherBlocks(local, blocksOf(work, partition))
    }
    if (isLong(work)) await reduceInPieces(local, work, kernel, 0)
    else await (leaders === undefined ? local.send(work, 0) : foldArrivals(local, work, kernel))
    if (leaders === undefined) return local.receiveInto(work, 0)
    await allreduceInto(leaders, work, op)
    await Promise.all(othersOf(local).map((rank) => local.send(work, rank)))
  }
}

async function meet({ local, leader, leaders }: HostGroups): Promise<void> {
  await gather(local, undefined, leader)
  if (leaders !== undefined) await barrier(leaders)
  await broadcastOwn(local, undefined, leader)
}

/** From the root to the leaders, and from each of them to its host. */
async function handDown({ local, leader, leaders, top }: HostGroups, value: unknown): Promise<unknown> {
  const known = leaders === undefined ? undefined : await broadcastOwn(leaders, value, top)
  return broadcastOwn(local, known, leader)
}

async function handDownInto({ local, leader, leaders, top }: HostGroups, target: TypedArray): Promise<void> {
  if (leaders !== undefined) await broadcastInto(leaders, target, top)
  await broadcastInto(local, target, leader)
}

async function collect<T>({ groups, local, leader, leaders }: HostGroups, value: T): Promise<T[]> {
  const values = await gather(local, value, leader)
  const lists = leaders === undefined ? undefined : await allgather(leaders, values ?? [])
  const all = unprepared(local, await broadcastOwn(local, lists, leader)) as T[][]
  const result: T[] = []
  for (const [host, group] of groups.entries())
    for (const [index, rank] of group.entries()) result[rank] = all[host]?.[index] as T
  return result
}

/** From this length on, an array of `allgather` is worth the further steps of `relayBlocks`. */
const DESCRIBED_BYTES = 1024 * 1024
const LENGTH = 'zmpi:length'

/** Travels in place of a long array. `like` is an empty one of its type. */
interface ArrayDescription {
  readonly [LENGTH]: number
  readonly like: TypedArray
}

function isDescription(value: unknown): value is ArrayDescription {
  return typeof value === 'object' && value !== null && LENGTH in value && isTypedArray(Reflect.get(value, 'like'))
}

/** Only its owner knows that a value is a long array. So the ranks first collect its description with the other values. */
async function collectOrRelay(channel: Channel, parts: HostGroups, own: unknown): Promise<unknown[]> {
  const isDescribed = isTypedArray(own) && own.byteLength >= DESCRIBED_BYTES
  const values = await collect(parts, isDescribed ? { [LENGTH]: own.length, like: allocateLike(own, 0) } : own)
  if (!values.some(isDescription)) return values
  const blocks = values.map((value, rank) => {
    if (!isDescription(value)) return undefined
    return rank === channel.rank ? (own as TypedArray) : allocateLike(value.like, value[LENGTH])
  })
  await relayBlocks(channel, parts.groups, blocks)
  return values.map((value, rank) => blocks[rank] ?? value)
}

/** From this mean length of a block on, a message for each block costs less than the copies of `collect`. */
const RELAYED_BYTES = 32 * 1024

/**
 * Allgather in place, without leaders. Each rank sends its block to one rank of each other host, which passes it on within that host.
 *
 * 2 steps; each rank receives p − 1 messages.
 *
 * @param blocks undefined for a rank that sends none
 */
async function relayBlocks(
  channel: Channel,
  groups: readonly (readonly number[])[],
  blocks: readonly (TypedArray | undefined)[],
): Promise<void> {
  const { rank } = channel
  const here = groups.find((group) => group.includes(rank)) as number[]
  /** The rank of a host that first has the block of the `index`th rank of any host. */
  const relayOf = (group: readonly number[], index: number): number => group[index % group.length] as number
  const routes = groups.flatMap((group) =>
    group.flatMap((owner, index) => {
      const block = blocks[owner]
      return block === undefined ? [] : { owner, relay: relayOf(here, index), block }
    }),
  )
  const sends = groups
    .filter((group) => group !== here && blocks[rank] !== undefined)
    .map((group) => channel.send(blocks[rank], relayOf(group, here.indexOf(rank))))
  const incoming = routes.filter(({ owner, relay }) => relay === rank && owner !== rank)
  await Promise.all(incoming.map(({ owner, block }) => channel.receiveInto(block, owner)))
  const neighbours = here.filter((other) => other !== rank)
  const passed = routes.flatMap(({ relay, block }) =>
    relay === rank ? neighbours.map((other) => channel.send(block, other)) : channel.receiveInto(block, relay),
  )
  await Promise.all([...sends, ...passed])
}
