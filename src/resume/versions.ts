/**
 * Chooses the version of a state that a job goes on from, and the files that nobody needs any more. Pure.
 *
 * Each file name begins with the number of a version:
 *
 *   12-1a2b3c4d-3.part      what rank 3 has saved of version 12, in the run 1a2b3c4d
 *   12-1a2b3c4d-3.new       the same, while it is being written
 *   12-1a2b3c4d.complete    all parts of version 12 were on disk
 *   12-5e6f7a8b.begun       the run 5e6f7a8b has begun from version 12
 *   12.done                 the job has ended well: versions up to 12 are not needed
 */
/** A whole part, as its file describes it. */
export interface StatePart {
  readonly version: number
  readonly run: string
  readonly rank: number
  /** How many parts make the version. */
  readonly parts: number
  /** The state is that before this step. */
  readonly step: number
  /** The version that was complete before, with its run. */
  readonly before: readonly [version: number, run: string] | null
}

export type Choice =
  | { readonly kind: 'first'; readonly isDone: boolean }
  /** `parts`: by rank. `newest`: the newest version that is complete. `missing`: the parts that a later one has lost. */
  | {
      readonly kind: 'version'
      readonly parts: readonly StatePart[]
      readonly newest: number
      readonly missing: readonly string[]
    }
  /** A version was complete, and none is now. */
  | { readonly kind: 'missing'; readonly names: readonly string[] }

/** After so many runs that began from a version and have not saved another one, the version may be the cause. */
const MOST_ATTEMPTS = 2

export function partName({ version, run, rank }: Pick<StatePart, 'version' | 'run' | 'rank'>): string {
  return `${version}-${run}-${rank}.part`
}

export function noteName(version: number, run: string, note: 'begun' | 'complete'): string {
  return `${version}-${run}.${note}`
}

/** The first rank of each host makes a file of this name. So it shows whether the hosts share the directory. */
export function markOf(run: string, rank: number): string {
  return `${run}-${rank}.host`
}

const MARK = /^[0-9a-f]{8}-\d+\.host$/
const OF_VERSION = /^\d+(-[0-9a-f]{8}(-\d+\.(part|new)|\.(complete|begun))|\.done)$/

/** undefined: the file is not of a version. The directory may have files of the program, too. */
function parseName(name: string): { version: number; run: string; kind: string } | undefined {
  if (!OF_VERSION.test(name)) return undefined
  const [version, ...words] = name.split(/[-.]/)
  return { version: Number(version), run: words.length > 1 ? (words[0] ?? '') : '', kind: words.at(-1) ?? '' }
}

export function isPart(name: string): boolean {
  return parseName(name)?.kind === 'part'
}

/** Whether zmpi has made a file of this name. */
export function isOfState(name: string): boolean {
  return name === 'lock' || MARK.test(name) || OF_VERSION.test(name)
}

/** The highest number of a version in these names. */
export function latestOf(names: readonly string[]): number {
  return highest(names.flatMap((name) => parseName(name)?.version ?? []))
}

function highest(numbers: readonly number[]): number {
  return numbers.reduce((one, other) => Math.max(one, other), 0)
}

/** @param parts the whole ones among the files */
export function choose(names: readonly string[], parts: readonly StatePart[]): Choice {
  const known = [...new Set(names)].flatMap((name) => parseName(name) ?? [])
  const versionsOf = (...kinds: string[]): number[] =>
    known.flatMap(({ version, kind }) => (kinds.includes(kind) ? version : []))
  const done = highest(versionsOf('done'))
  const [newest, older = newest] = completeVersions(parts.filter(({ version }) => version > done))
  const wasComplete = highest([...versionsOf('complete', 'begun'), ...parts.flatMap(({ before }) => before?.[0] ?? [])])
  if (newest !== undefined && older !== undefined) {
    const latest = newest[0]?.version ?? 0
    const attempts = versionsOf('begun').filter((version) => version === latest).length
    const missing = wasComplete > latest ? missingOf(wasComplete, parts) : []
    return { kind: 'version', parts: attempts < MOST_ATTEMPTS ? newest : older, newest: latest, missing }
  }
  if (wasComplete <= done) return { kind: 'first', isDone: done > 0 }
  return { kind: 'missing', names: missingOf(wasComplete, parts) }
}

/** The names of the parts that a version lacks. */
function missingOf(lost: number, parts: readonly StatePart[]): string[] {
  const left = parts.filter(({ version }) => version === lost)
  const all = left.slice(0, 1).flatMap((part) => Array.from({ length: part.parts }, (_, rank) => ({ ...part, rank })))
  const missing = all.filter(({ rank }) => !left.some((part) => part.rank === rank)).map(partName)
  return missing.length > 0 ? missing : [`${lost}-*.part`]
}

/** The parts of each complete version by rank, the newest first. */
function completeVersions(parts: readonly StatePart[]): StatePart[][] {
  const versions = new Map<string, StatePart[]>()
  for (const part of parts) {
    const key = `${part.version} ${part.run}`
    const version = versions.getOrInsert(key, [])
    // If one part is enough, each host has a copy.
    version[part.parts === 1 ? 0 : part.rank] = part
  }
  return [...versions.values()]
    .filter((version) => Object.keys(version).length === version.at(-1)?.parts)
    .toSorted(([one], [other]) => (other?.version ?? 0) - (one?.version ?? 0))
}

/** The files that nobody needs when a version is complete: all older ones, but the version before it. */
export function unneeded(all: readonly string[], version: number, run: string, before: StatePart['before']): string[] {
  return all.filter((name) => {
    const known = parseName(name)
    if (known === undefined) return MARK.test(name)
    const isOwn = known.version === version && known.run === run
    const isBefore = known.kind === 'part' && known.version === before?.[0] && known.run === before[1]
    return known.version <= version && !isOwn && !isBefore
  })
}
