/**
 * Chooses the algorithm for each collective call, by one table. It may use only facts that every rank of the call knows. Otherwise the
 * ranks would follow different algorithms and wait for ever.
 */
import { ranksText } from '../text.ts'

export interface Facts {
  readonly size: number
  /** The length of the whole typed array, if all ranks know it; undefined for values, whose length only their owner knows. */
  readonly bytes?: number
  readonly spansHosts?: boolean | undefined
}

/** True for calls for which an algorithm is better than those after it in the table. */
type Suits = (facts: Required<Facts>) => boolean

/** The length of a value, which only its owner knows. It is neither more nor less than any other. */
export const UNKNOWN = Number.NaN
const KIB = 1024
/** For the algorithm on the board. `prefersShared` chooses it, before `select` is called. */
const withoutMessages: Suits = () => false
const otherwise: Suits = () => true

/**
 * For each collective its algorithms, in order of preference. The limits are where the times cross in `npm run simulate`. With few
 * ranks, which are mostly on one host, the bytes that all send together count.
 */
const TABLE = {
  barrier: { shared: withoutMessages, dissemination: otherwise },
  broadcast: {
    shared: withoutMessages,
    chain: ({ size, bytes, spansHosts }) =>
      size > 2 && bytes >= size * (size <= 8 && spansHosts !== true ? 512 : 128) * KIB,
    binomial: otherwise,
  },
  scatter: { linear: otherwise },
  gather: { linear: otherwise },
  allgather: {
    shared: withoutMessages,
    linear: ({ size, bytes }) => size <= 32 || bytes >= size * 64 * KIB,
    bruck: otherwise,
  },
  alltoall: { shared: withoutMessages, linear: otherwise },
  reduce: { shared: withoutMessages, binomial: otherwise },
  allreduce: {
    shared: withoutMessages,
    // With so few ranks, one step in which all send to all is quicker than several steps.
    linear: ({ size, bytes }) => size > 2 && size <= 8 && bytes <= 2 * KIB,
    // Two ranks exchange whole arrays, which are as many bytes.
    blocks: ({ size, bytes }) => size > 2 && bytes >= Math.max(32, size) * KIB,
    recursiveDoubling: otherwise,
  },
  reduceScatter: { linear: ({ size, bytes }) => size <= 64 || bytes >= size * KIB, binomial: otherwise },
  scan: { recursiveDoubling: otherwise },
} as const satisfies Record<string, Record<string, Suits>>

/** Former algorithms, and those that have replaced them. */
const REPLACED: { readonly [C in Collective]?: Readonly<Record<string, AlgorithmOf<C>>> } = {
  barrier: { leaders: 'dissemination', linear: 'dissemination' },
  broadcast: { scatterAllgather: 'chain' },
  scatter: { shared: 'linear', binomial: 'linear' },
  gather: { shared: 'linear', binomial: 'linear' },
  allgather: { recursiveDoubling: 'bruck', ring: 'linear' },
  alltoall: { bruck: 'linear', pairwise: 'linear' },
  reduce: { rabenseifner: 'binomial', blocks: 'binomial' },
  allreduce: { ring: 'blocks', rabenseifner: 'blocks', tree: 'recursiveDoubling' },
  reduceScatter: { ring: 'linear', recursiveHalving: 'linear' },
}

export type Collective = keyof typeof TABLE
/** The names of a collective's algorithms; of a union of collectives, those of any of them. */
export type AlgorithmOf<C extends Collective> = { [D in C]: keyof (typeof TABLE)[D] & string }[C]
/** The same without the one that uses the board instead of messages. */
type ByMessages<C extends Collective> = Exclude<AlgorithmOf<C>, 'shared'>

/** Algorithms that a user forces, by collective. */
export type Algorithms = { readonly [C in Collective]?: AlgorithmOf<C> }

/** From this length on, a message between two ranks is faster than the board, because each rank copies half of it. */
const BY_BOTH = 3 * 1024 * KIB

/**
 * True if ranks that share memory use the board. They do so unless another algorithm is forced, or there are only two ranks and a
 * message between them is faster. `size` and `bytes` matter only for broadcast, allgather and alltoall.
 *
 * This is not part of `select`, because some of these calls take less time than `select` needs to collect the facts.
 */
export function prefersShared(
  collective: 'barrier' | 'broadcast' | 'allgather' | 'alltoall' | 'reduce' | 'allreduce',
  forced: Algorithms | undefined,
  size = 0,
  bytes = 0,
): boolean {
  const wish: string | undefined = forced?.[collective]
  if (wish !== undefined) return wish === 'shared'
  if (size !== 2) return true
  return bytes < (collective === 'broadcast' ? BY_BOTH : collective === 'alltoall' ? 2 * BY_BOTH : Infinity)
}

/** The algorithm for a call by messages: the forced one, or the first that suits. */
export function select<C extends Collective>(collective: C, facts: Facts, forced?: Algorithms): ByMessages<C> {
  const wish: string | undefined = forced?.[collective]
  if (wish !== undefined && wish !== 'shared') return wish as ByMessages<C>
  const { size, bytes = UNKNOWN, spansHosts } = facts
  const algorithms: Readonly<Record<string, Suits>> = TABLE[collective]
  for (const name in algorithms)
    if (algorithms[name]?.({ size, bytes, spansHosts }) === true) return name as ByMessages<C>
  throw new Error(`bug: no algorithm suits ${collective}`)
}

export function algorithmsOf<C extends Collective>(collective: C): AlgorithmOf<C>[] {
  return Object.keys(TABLE[collective]) as AlgorithmOf<C>[]
}

/**
 * Reads the form of `ZMPI_ALGORITHM`: `allreduce=recursive-doubling,broadcast=chain`. Case, `-` and `_` do not count.
 * Throws a RangeError that names the legal collectives or algorithms.
 */
export function parseAlgorithms(text: string): Algorithms {
  const chosen: Record<string, string> = {}
  for (const item of text.split(',').map((part) => part.trim())) {
    if (item === '') continue
    const [left = '', right = '', ...more] = item.split('=').map((part) => part.trim())
    if (right === '' || more.length > 0)
      throw new RangeError(`ZMPI_ALGORITHM: ${JSON.stringify(item)} is not of the form collective=algorithm`)
    const collective = pick('collective', left, Object.keys(TABLE)) as Collective
    chosen[collective] = pick(`algorithm for ${collective}`, right, algorithmsOf(collective), REPLACED[collective])
  }
  return chosen
}

/**
 * Ranks that follow different algorithms get wrong results. So if their values of `ZMPI_ALGORITHM` differ, all get the first one that is
 * set. Returns that value and a warning, or undefined if the ranks agree. Index of `texts`: rank.
 */
export function unifyAlgorithms(
  texts: readonly (string | undefined)[],
): { readonly text: string; readonly warning: string } | undefined {
  const text = texts.find(Boolean)
  const difference = differenceOfAlgorithms([...texts.entries()])
  if (text === undefined || difference === undefined) return undefined
  return { text, warning: `${difference}. All ranks use ${JSON.stringify(text)}; next: give them the same value` }
}

/** Says which ranks have which value of `ZMPI_ALGORITHM`. Returns undefined if all have the same one. */
export function differenceOfAlgorithms(
  texts: readonly (readonly [rank: number, text: string | undefined])[],
): string | undefined {
  const ranks = new Map<string, number[]>()
  for (const [rank, text] of texts.toSorted(([a], [b]) => a - b)) {
    const value = text ? JSON.stringify(text) : 'not set'
    if (!ranks.has(value)) ranks.set(value, [])
    ranks.get(value)?.push(rank)
  }
  if (ranks.size < 2) return undefined
  return `ZMPI_ALGORITHM is ${[...ranks].map(([value, having]) => `${value} on ${ranksText(having)}`).join(', but ')}`
}

/** The legal name that is meant, or what has replaced it. */
function pick(what: string, given: string, legal: readonly string[], replaced: Record<string, string> = {}): string {
  const plain = (name: string): string => name.replaceAll(/[-_]/g, '').toLowerCase()
  const found = [...legal, ...Object.keys(replaced)].find((name) => plain(name) === plain(given))
  if (found === undefined)
    throw new RangeError(`ZMPI_ALGORITHM: no ${what} is called ${JSON.stringify(given)}; there is ${legal.join(', ')}`)
  return replaced[found] ?? found
}
