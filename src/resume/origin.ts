/** The start of a run: all ranks agree on the saved version from which the job goes on, and each gets its part of it. */
import { readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { withErrorName } from '../errors.ts'
import { pause } from '../globals.ts'
import { hostName, world, type Communicator } from '../index.ts'
import type { SavingOrder } from '../protocol/saving.ts'
import { counted, quoteForShell } from '../text.ts'
import { Dealing } from './dealing.ts'
import { describePart, type Content, type Description } from './files.ts'
import type { StorageOptions } from './storage.ts'
import { choose, isOfState, isPart, latestOf, markOf, partName } from './versions.ts'

/** A network file system may show new files late: so often are they looked for, with so many milliseconds in between. */
const SEARCHES = 120
const SEARCH_PAUSE = 500
/** Most missing files that a message names. */
const MOST_NAMED = 8

export type Command = Pick<Description, 'program' | 'arguments'>

interface Search extends StorageOptions {
  /** The answer of zmpirun about the directory, to the first rank of each host. Undefined for other ranks. */
  readonly ready: (SavingOrder & { readonly kind: 'ready' }) | undefined
  /** A number for the host of each rank. */
  readonly hosts: readonly number[]
  /** Of each rank. */
  readonly commands: readonly Command[]
  readonly print: (text: string) => void
}

/** An error that would come back after a restart, unless the job had `ranks` ranks. */
export class HopelessError extends Error {
  readonly ranks: number | undefined

  constructor(message: string, ranks?: number) {
    super(message)
    this.ranks = ranks
  }
}

/** The message of an error of the system. One host may have such an error alone. */
const OF_SYSTEM = /\bE[A-Z]+: /
/** A network file system gives these errors while its server is away, or after it has come back. */
const TRANSIENT = /\b(EIO|ESTALE|ETIMEDOUT|ENOTCONN|ECONNABORTED|EHOSTDOWN|ESHUTDOWN|EAGAIN|EINTR): /

/**
 * Runs `find` on every rank. All get all results, by rank, or an error if `find` has thrown on any of them. That is a HopelessError, unless
 * a restart may help.
 */
export async function fromAllRanks<T>(ranks: Communicator, find: () => T): Promise<T[]> {
  let own: { readonly found?: T; readonly problem?: string }
  try {
    own = { found: find() }
  } catch (error) {
    const { message } = withErrorName(error)
    own = { problem: OF_SYSTEM.test(message) ? `rank ${world.rank} on ${hostName()}: ${message}` : message }
  }
  const concatenate = (one: (typeof own)[], other: typeof one): typeof one => [...one, ...other]
  const all = await ranks.allreduce([own], concatenate)
  const { problem } = all.find((each) => each.problem !== undefined) ?? {}
  if (problem !== undefined)
    throw TRANSIENT.test(problem) ? new Error(`resume: ${problem}`) : new HopelessError(problem)
  return all.map(({ found }) => found as T)
}

/** Every rank calls this. Resolves with the newest version on any disk, and with the part of this rank if there is a saved state. */
export async function findOrigin(
  ranks: Communicator,
  search: Search,
): Promise<{ readonly version: number; readonly content: Content | undefined }> {
  const { directory, ready, hosts, rows, print } = search
  const damaged = new Set<string>()
  for (let searches = 1; ; searches++) {
    const views = await fromAllRanks(ranks, () => ready && listFiles(search, ready))
    const names = views.flatMap((view) => view?.names ?? [])
    const readers = readersOf(views, hosts)
    const isMine = (name: string): boolean => readers.get(name) === world.rank
    const describe = (name: string): Description | [] => describePart(join(directory, name)) ?? []
    const parts = (await fromAllRanks(ranks, () => [...readers.keys()].filter(isMine).flatMap(describe))).flat()
    const choice = choose(
      names,
      parts.filter((part) => !damaged.has(partName(part))),
    )
    const latest = views[0]?.latest ?? 0
    const isLate = latest > 0 && (choice.kind !== 'version' || choice.newest < latest)
    if (isLate && damaged.size === 0 && searches < SEARCHES) {
      await pause(SEARCH_PAUSE)
      continue
    }
    if (choice.kind === 'missing' || (choice.kind === 'first' && latest > 0)) {
      const lost = choice.kind === 'missing' ? listOf([...choice.names, ...damaged]) : `version ${latest}`
      throw new HopelessError(
        `the state in ${directory} is not whole: ${lost} missing or damaged; bring the files back, or start anew: ${removalOf(directory, names)}`,
      )
    }
    if (search.parts > 1 && areApart(views, search.run))
      print(`warning: the hosts do not share ${directory}: a host that is lost takes its part of the state with it`)
    const version = latestOf(names)
    if (choice.kind === 'first') {
      warnOfLoss(search, [...damaged])
      if (choice.isDone) print(`starts anew, because the job whose state is in ${directory} has ended well`)
      return { version, content: undefined }
    }
    const chosen = choice.parts as readonly Description[]
    if (chosen.length !== world.size && rows === undefined)
      throw new HopelessError(
        `the state in ${directory} is that of ${counted(chosen.length, 'rank')}, and this job has ${world.size}: start it with -n ${chosen.length}, or let any number go on by the option rows`,
        chosen.length,
      )
    const byPart = chosen.map((part) => readers.get(partName(part)) ?? 0)
    const dealing = new Dealing(ranks, directory, chosen, byPart, rows)
    const broken = (await fromAllRanks(ranks, () => dealing.read())).flat()
    for (const name of broken) damaged.add(name)
    if (broken.length > 0) continue
    warnOfLoss(search, [...choice.missing, ...damaged])
    if (chosen[0]?.version !== choice.newest)
      print('warning: two runs have failed from the newest version of the state: goes back to the one before it')
    tellOrigin(search, chosen, names)
    return { version, content: await dealing.deal() }
  }
}

const listOf = (names: readonly string[]): string => [...new Set(names)].slice(0, MOST_NAMED).join(', ')

function warnOfLoss({ directory, print }: Search, parts: readonly string[]): void {
  if (parts.length > 0)
    print(`warning: ${listOf(parts)} in ${directory} missing or damaged: goes back to an older version`)
}

interface View {
  readonly names: readonly string[]
  /** The version that was complete last. */
  readonly latest: number | undefined
}

function listFiles({ directory, run }: Search, { problem, latest }: NonNullable<Search['ready']>): View {
  if (problem !== undefined) throw new Error(problem)
  const mark = join(directory, markOf(run, world.rank))
  // A network file system asks its server again after a change.
  rmSync(mark, { force: true })
  writeFileSync(mark, '')
  return { names: readdirSync(directory), latest }
}

/** Whether a host has another directory than that of rank 0. */
function areApart(views: readonly (View | undefined)[], run: string): boolean {
  const sees = (view: View | undefined, rank: number): boolean => view?.names.includes(markOf(run, rank)) === true
  return views.some((view, rank) => view !== undefined && !sees(view, 0) && !sees(views[0], rank))
}

/** The rank that reads each part: the one that has saved it, if its host sees the file, else one of a host that does. */
function readersOf(views: readonly (View | undefined)[], hosts: readonly number[]): Map<string, number> {
  const candidates = new Map<string, number[]>()
  for (const [leader, view] of views.entries()) {
    const ranks = [...hosts.keys()].filter((rank) => hosts[rank] === hosts[leader])
    for (const name of view?.names ?? []) if (isPart(name)) candidates.getOrInsert(name, []).push(...ranks)
  }
  const readers = new Map<string, number>()
  for (const [name, ranks] of candidates) {
    const writer = Number(/(\d+)\.part$/.exec(name)?.[1])
    readers.set(name, ranks.includes(writer) ? writer : (ranks[writer % ranks.length] as number))
  }
  return readers
}

/** How to remove a state. Nobody is told to remove a directory that has other files, too. */
function removalOf(directory: string, names: readonly string[]): string {
  return names.every(isOfState)
    ? `rm -r ${quoteForShell(directory)}`
    : 'remove the files *.part, *.complete and *.begun there'
}

/** Says what the job goes on from, and warns if that may not be meant. */
function tellOrigin(
  { directory, commands, arrayIndex, print }: Search,
  parts: readonly Description[],
  names: readonly string[],
): void {
  const { step, arrayIndex: savedBy } = parts[0] as Description
  print(`goes on from step ${step}; the state is in ${directory}; to start anew: ${removalOf(directory, names)}`)
  // The ranks may run several programs. Another number of ranks goes on from the part of rank 0.
  const warnings = parts.slice(0, parts.length === commands.length ? Infinity : 1).flatMap((saved, rank) => {
    const { program, arguments: words } = commands[rank] as Command
    return [
      program.join(' ') === saved.program.join(' ')
        ? []
        : `${program[0]} is not the program that has saved this state, or has changed since`,
      words.join('\0') === saved.arguments.join('\0')
        ? []
        : `the arguments of the program were others: ${saved.arguments.join(' ') || 'none'}`,
    ].flat()
  })
  if (savedBy !== undefined && arrayIndex !== undefined && savedBy !== arrayIndex)
    warnings.push(
      `job ${savedBy} of an array has saved this state, and this is job ${arrayIndex}: give each a directory of its own`,
    )
  for (const warning of new Set(warnings)) print(`warning: ${warning}`)
}
