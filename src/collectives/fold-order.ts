/**
 * The order in which reductions combine the values of the ranks.
 *
 * The order depends on nothing but the number of ranks. So a sum of floating-point numbers has the same bits in every call,
 * whatever algorithm and transport carry it. Neighbours are combined first, then their results, and so on. A result that has
 * no neighbour stays as it is for the next round:
 *
 *   ranks    0   1   2   3   4   5   6
 *   round 1  └─┬─┘   └─┬─┘   └─┬─┘   │
 *   round 2    └───┬───┘       └──┬──┘
 *   round 3        └───────┬──────┘
 *
 * After round k each result covers a run of 2^k neighbouring ranks; the last run may be shorter. The lower operand always
 * comes first, so operators that are not commutative see the values in rank order.
 */

/**
 * Folds values in this order. Overwrites the array.
 *
 * @param combine also gets the index of the first value that the lower operand covers
 */
export function foldInOrder<T>(values: T[], combine: (lower: T, higher: T, first: number) => T): T {
  for (let span = 1; span < values.length; span *= 2)
    for (let first = 0; first + span < values.length; first += 2 * span)
      values[first] = combine(values[first] as T, values[first + span] as T, first)
  return values[0] as T
}

/** The first rank of the run of `span` ranks with which the run of `rank` is combined. It may lie beyond the last rank. */
function neighbourRun(rank: number, span: number): number {
  return (rank & -span) ^ span
}

/**
 * The messages of a rank when only `root` needs the result. It combines the partial results of `sources` with its own, in this order,
 * and sends that to `destination`, which the root has not. The root holds the result of its run, and the first rank that of any other.
 */
export function handOverOf(rank: number, size: number, root: number): { sources: number[]; destination?: number } {
  const sources: number[] = []
  for (let span = 1; span < size; span *= 2) {
    const other = neighbourRun(rank, span)
    if (other >= size) continue
    const isForRoot = neighbourRun(root, span) === (rank & -span)
    if (rank !== root && (isForRoot || other < rank)) return { sources, destination: isForRoot ? root : other }
    sources.push(other)
  }
  return { sources }
}

/**
 * The messages of one round, when every rank of a run holds the run's result and needs that of the neighbouring run.
 * Undefined if there is no such run. If the upper run is shorter, its ranks send to several ranks of the lower one.
 * This rank combines the partial result of `source` with its own, and `destinations` need its own.
 */
export function swapOf(rank: number, size: number, span: number) {
  const other = neighbourRun(rank, span)
  if (other >= size) return undefined
  const isUpper = other < rank
  const upper = isUpper ? rank & -span : other
  const width = Math.min(span, size - upper)
  const offset = rank & (span - 1)
  if (!isUpper) return { source: upper + (offset % width), destinations: offset < width ? [upper + offset] : [] }
  const destinations: number[] = []
  for (let at = offset; at < span; at += width) destinations.push(other + at)
  return { source: other + offset, destinations }
}

/**
 * The rounds of a scan. In each, a rank `sends` the result of its run to `partner` if that one needs it. `needsWhole` tells whether the
 * rank itself needs the result of both runs, for a later round.
 */
export function scanRoundsOf(rank: number, size: number): { partner: number; sends: boolean; needsWhole: boolean }[] {
  const rounds = []
  for (let span = 1; span < size; span *= 2) {
    const partner = rank ^ span
    if (partner >= size) continue
    const sends = partner > rank || isPassedOn(partner, size, span)
    rounds.push({ partner, sends, needsWhole: isPassedOn(rank, size, span) })
  }
  return rounds
}

/** Whether a rank sends the result of its run in a round after that of `span`. */
function isPassedOn(rank: number, size: number, span: number): boolean {
  for (let later = 2 * span; later < size; later *= 2)
    if ((rank & later) === 0 ? rank + later < size : isPassedOn(rank - later, size, later)) return true
  return false
}
