/**
 * The hosts of a job of Flux. `flux batch` and `flux alloc` start an instance of Flux for the job, with a broker on each node. No
 * variable names these nodes, so zmpirun asks that instance.
 */
import { expandNodeList } from '../bootstrap/node-list.ts'
import type { Allocation, HostEntry } from './hosts.ts'
import { MAXIMUM_RANKS } from './option-table.ts'
import { outputNow } from './spawn.ts'

/** Seconds for an answer. The command is written in Python, which may start slowly from a shared file system. */
const PATIENCE = 30

/** Undefined if the instance is not the user's own, as that of the whole cluster. @throws {Error} if Flux does not answer */
export function fluxAllocation({ FLUX_ENCLOSING_ID: job }: NodeJS.ProcessEnv): Allocation | undefined {
  const ask = (...words: string[]): string => outputNow(['flux', ...words], PATIENCE).trim()
  if (ask('getattr', 'security.owner') !== String(process.getuid?.())) return undefined
  const hosts = parseResources(ask('resource', 'R', '--states=up'))
  return { name: job ? `job ${job} of Flux` : 'this instance of Flux', hosts, launcher: 'flux', ownName: undefined }
}

/** The fields of a resource set that zmpirun reads (RFC 20 of Flux). */
interface Resources {
  readonly execution: {
    /** The cores of each of some brokers. */
    readonly R_lite: readonly { readonly rank: string; readonly children: { readonly core: string } }[]
    /** The hosts of all these brokers, by ascending rank. */
    readonly nodelist: readonly string[]
  }
}

/** A host has a slot for each core. The brokers of `flux start --test-size` all have the same cores, which count once. */
export function parseResources(text: string): HostEntry[] {
  const { R_lite: groups, nodelist } = (JSON.parse(text) as Resources).execution
  const names = expandNodeList(nodelist.join(','), MAXIMUM_RANKS, fail)
  const brokers = groups
    .flatMap(({ rank, children }) => numbersOf(rank).map((broker) => ({ broker, cores: children.core })))
    .toSorted((one, other) => one.broker - other.broker)
  if (brokers.length !== names.length) fail(`it names ${names.length} hosts for ${brokers.length} brokers`)
  const hosts = new Map<string, { readonly broker: number; readonly cores: Set<number> }>()
  for (const [index, { broker, cores }] of brokers.entries()) {
    const name = names[index] as string
    const host = hosts.getOrInsert(name, { broker, cores: new Set() })
    for (const core of numbersOf(cores)) host.cores.add(core)
  }
  return [...hosts].map(([name, { broker, cores }]) => ({ name, slots: cores.size, broker }))
}

/** `0-2,7`, with or without brackets, is 0, 1, 2 and 7. */
function numbersOf(set: string): number[] {
  return expandNodeList(set.startsWith('[') ? set : `[${set}]`, MAXIMUM_RANKS, fail).map(Number)
}

function fail(problem: string): never {
  throw new Error(problem)
}
