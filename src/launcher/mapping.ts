/**
 * Where each rank runs. Pure: hosts and applications in, placements out.
 *
 * By slot a host is filled before the next one begins (ranks 0 1 | 2 3); by node ranks are dealt out in turn (0 2 | 1 3).
 */
import type { ScriptRank } from '../protocol/agents.ts'
import { columns, counted, quoteForShell } from '../text.ts'
import type { HostEntry } from './hosts.ts'
import { MAXIMUM_RANKS, UsageError } from './option-table.ts'
import type { Application, LaunchOptions } from './options.ts'

export interface Host extends HostEntry {
  readonly user: string | undefined
  readonly slots: number
  /** Numbers of the cores that may be used there. */
  readonly cores: readonly number[]
  readonly isLocal: boolean
}

export interface Placement extends Omit<ScriptRank, 'hasInput'> {
  readonly host: Host
  readonly core: number | undefined
}

export interface Mapping {
  readonly placements: readonly Placement[]
  readonly warnings: readonly string[]
}

export interface MappingOptions extends Pick<LaunchOptions, 'ranksPerHost' | 'mapBy' | 'bindTo' | 'oversubscribe'> {
  /** Follows a message about too few slots. */
  readonly slotsHint?: string
}

/** More ranks than slots are allowed if all hosts are local, with a warning, and elsewhere with `oversubscribe`. */
export function map(
  applications: readonly Application[],
  hosts: readonly Host[],
  options: MappingOptions,
  origin?: string,
): Mapping {
  const isOpen = applications.some(({ ranks }) => ranks === undefined)
  const capacities = hosts.map(({ slots: all, tasks, maxSlots }) =>
    Math.min(options.ranksPerHost ?? (isOpen ? tasks : undefined) ?? all, maxSlots ?? MAXIMUM_RANKS),
  )
  const application = applicationOfRanks(applications, sum(capacities))
  const counts = countPerHost(application.length, hosts, capacities, options, origin)
  const hostOfRank = options.mapBy === 'slot' ? fillInTurn(counts) : dealOut(counts)
  const localRanks = hosts.map(() => 0)
  const placements = hostOfRank.map((index, rank): Placement => {
    const host = hosts[index] as Host
    const localRank = localRanks[index] ?? 0
    localRanks[index] = localRank + 1
    const core = options.bindTo === 'core' ? host.cores[localRank % host.cores.length] : undefined
    return { rank, application: application[rank] ?? 0, host, localRank, localSize: counts[index] ?? 0, core }
  })
  const warnings = hosts.flatMap((host, index) => {
    const count = counts[index] ?? 0
    if (options.oversubscribe || count <= host.slots) return []
    return `${count} ranks on ${counted(host.slots, 'slot')} of ${host.name}: they take turns (--oversubscribe says that this is meant)${options.slotsHint ?? ''}`
  })
  return { placements, warnings }
}

function applicationOfRanks(applications: readonly Application[], capacity: number): number[] {
  const all = applications.map(({ ranks, program }) => {
    if (ranks === undefined && applications.length > 1)
      throw new UsageError(`-n is missing for ${program}: with more than one program, each says its number of ranks`)
    return typeof ranks === 'object' ? Math.max(ranks[0], Math.min(ranks[1], capacity)) : (ranks ?? capacity)
  })
  if (sum(all) > MAXIMUM_RANKS) throw new UsageError(`${sum(all)} ranks: at most ${MAXIMUM_RANKS} are allowed`)
  return all.flatMap((ranks, index) => Array.from({ length: ranks }, () => index))
}

function countPerHost(
  ranks: number,
  hosts: readonly Host[],
  capacities: readonly number[],
  { mapBy, oversubscribe, ranksPerHost, slotsHint = '' }: MappingOptions,
  origin: string | undefined,
): number[] {
  const counts = hosts.map(() => 0)
  let left = ranks
  const place = (limits: readonly number[], dealt: boolean) => {
    for (let placed = left; left > 0 && placed > 0;) {
      placed = 0
      for (const [index, limit] of limits.entries()) {
        const taken = Math.min(dealt ? 1 : left, left, limit - (counts[index] ?? 0))
        counts[index] = (counts[index] ?? 0) + taken
        left -= taken
        placed += taken
      }
    }
  }
  place(capacities, mapBy === 'node')
  const crowded = hosts.some((host, index) => !host.isLocal && (counts[index] ?? 0) > host.slots)
  if (left === 0 && (oversubscribe || !crowded)) return counts
  const holders = hosts.length === 1 ? `${hosts[0]?.name} has` : `${hosts.length} hosts have`
  const excess = `${ranks} ranks, but ${origin === undefined ? '' : `in ${origin} `}${holders}`
  if (left > 0 && ranksPerHost !== undefined)
    throw new UsageError(`${excess} room for ${sum(capacities)} at --ppn ${ranksPerHost}: raise --ppn or lower -n`)
  if (!oversubscribe && !hosts.every((host) => host.isLocal)) {
    const share = Math.ceil(ranks / hosts.length)
    const raise = origin === undefined ? `, write how many fit (${hosts[0]?.name}:${share})` : ''
    throw new UsageError(
      `${excess} ${counted(sum(hosts.map(({ slots }) => slots)), 'slot')}: lower -n${raise}, or allow more ranks than slots by --oversubscribe${slotsHint}`,
    )
  }
  place(
    hosts.map((host) => host.maxSlots ?? MAXIMUM_RANKS),
    true,
  )
  if (left > 0) throw new UsageError(`${excess} room for ${ranks - left} at most (max_slots): lower -n`)
  return counts
}

function fillInTurn(counts: readonly number[]): number[] {
  return counts.flatMap((count, index) => Array.from({ length: count }, () => index))
}

function dealOut(counts: readonly number[]): number[] {
  const rounds = Array.from({ length: Math.max(...counts) }, (_, round) => round)
  return rounds.flatMap((round) => [...counts.keys()].filter((index) => round < (counts[index] ?? 0)))
}

/** The table of `--display-map` and `--dry-run`, a line for each rank. Another host chooses the cores of its ranks itself. */
export function renderMap(
  placements: readonly Placement[],
  { applications, bindTo }: Pick<LaunchOptions, 'applications' | 'bindTo'>,
): string {
  const unknown = bindTo === 'core' ? 'one' : 'any'
  const rows = placements.map(({ rank, host, core, application }) => {
    const { program, arguments: words } = applications[application] as Application
    return [String(rank), host.name, String(core ?? unknown), [program, ...words].map(quoteForShell).join(' ')]
  })
  return [...columns([['rank', 'host', 'core', 'program'], ...rows]), ''].join('\n')
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0)
}
