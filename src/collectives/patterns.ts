/** The patterns in which the ranks of a collective send: to all others at once, piece by piece, dissemination, and a binomial tree. */
import { SENT, type Channel } from './channel.ts'

/**
 * Linear exchange: begins a transfer to each other rank and one from each, all at once. Every rank sends to the next rank first, so
 * that not all flood rank 0.
 *
 * For few ranks, or large blocks. 1 step; each rank sends p − 1 messages.
 */
export async function exchangeWithAll(
  channel: Channel,
  send: (destination: number) => Promise<void>,
  receive: (source: number) => Promise<unknown>,
): Promise<void> {
  const others = othersOf(channel)
  const sends = others.map(send).filter((sent) => sent !== SENT)
  await Promise.all([...sends, ...others.map(receive)])
}

/** The same of values: resolves with what came from each rank, in rank order, and `own` for this one. */
export async function swapWithAll(
  channel: Channel,
  own: unknown,
  valueFor: (destination: number) => unknown = () => own,
): Promise<unknown[]> {
  // V8 would make an array of doubles from `undefined`, and whole numbers would become doubles: see unboxed.ts.
  const values: unknown[] = Array.from({ length: channel.size }, () => null)
  values[channel.rank] = own
  await exchangeWithAll(
    channel,
    (destination) => channel.send(valueFor(destination), destination),
    async (source) => {
      values[source] = await channel.receive(source)
    },
  )
  return values
}

/** All ranks but this one, from the next one on. */
export function othersOf({ rank, size }: Channel): number[] {
  return Array.from({ length: size - 1 }, (_, index) => (rank + index + 1) % size)
}

/** Calls `step` for each of `count` pieces. The steps begin in their order, and each of the `lanes` runs one at a time. */
export function runInLanes(
  count: number,
  lanes: number,
  step: (index: number, lane: number) => Promise<void>,
): Promise<unknown> {
  let next = 0
  const runLane = async (_: unknown, lane: number): Promise<void> => {
    while (next < count) await step(next++, lane)
  }
  return count === 1 ? step(0, 0) : Promise.all(Array.from({ length: Math.min(count, lanes) }, runLane))
}

/** The rounds of the dissemination pattern: in round k send 2^k ranks ahead, receive from 2^k behind, cyclically. */
export function dissemination(rank: number, size: number): { readonly destination: number; readonly source: number }[] {
  const hops = []
  for (let distance = 1; distance < size; distance *= 2)
    hops.push({ destination: (rank + distance) % size, source: (rank - distance + size) % size })
  return hops
}

/**
 * A rank's place in the binomial tree whose root is rank 0:
 *
 *   0 ── 1            parent: lowest set bit cleared
 *   ├─── 2 ── 3       children: one bit below the lowest set bit added,
 *   └─── 4            the largest subtree first, because it has the longest way to go
 */
export function binomialTree(rank: number, size: number) {
  const lowestBit = rank & -rank
  const children: number[] = []
  for (let bit = 1; (rank === 0 || bit < lowestBit) && rank + bit < size; bit *= 2) children.unshift(rank + bit)
  return { parent: rank === 0 ? undefined : rank - lowestBit, children }
}
