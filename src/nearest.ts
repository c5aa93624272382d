/** Finds the word that a misspelt one was meant to be, and the option that an unknown one was meant to be. Warns of options without effect. */
import { isPromise } from './globals.ts'

/** Names that other libraries and launchers have for options. */
const FOREIGN_NAMES: Readonly<Record<string, string>> = {
  ranks: 'n np nprocs processes workers maxWorkers threads maxThreads',
  ranksPerHost: 'ppn',
  gpusPerRank: 'gpus',
  hosts: 'nodes',
  queueLimit: 'maxQueue maxQueueSize',
  tasksPerRank: 'maxtasksperchild maxTasksPerChild',
  memoryPerRank: 'resourceLimits',
  environment: 'workerData execArgv',
  concurrency: 'concurrentTasksPerWorker',
  periodic: 'periods periodicity',
  separator: 'sep delimiter',
  header: 'skiprows skipRows skipLines fromLine from_line',
  every: 'interval period',
  signal: 'abortSignal cancelSignal',
  receiveTag: 'recvtag recvTag',
  counts: 'sendcounts sendCounts recvcounts recvCounts receiveCounts sizes',
  displacements: 'offsets',
  sendCounts: 'counts',
  sendDisplacements: 'sdispls displacements',
  receiveDisplacements: 'rdispls',
  strides: 'step',
  start: 'offset',
  shape: 'count subsizes',
  type: 'dtype',
  retries: 'maxRetries max_retries attempts',
  columns: 'names fieldnames',
  limit: 'nrows preview toLine to_line',
  quote: 'quotechar quoteChar',
  comment: 'comments',
}

/** Names that are as good as misspelt: without these options a job would do something else. */
const SHORT_NAMES: Readonly<Record<string, string>> = {
  arguments: 'args argv',
  environment: 'env',
  workingDirectory: 'cwd wdir',
  output: 'stdio',
  directory: 'dir path folder',
}

/**
 * False for an object that is another argument, such as a second list of items, the target of a receive, a signal, or the promise of a
 * communicator. Unknown options are ignored, so such an argument would be, too.
 */
export function isOptions(value: unknown): value is object {
  if (typeof value !== 'object' || value === null) return false
  return !(Array.isArray(value) || ArrayBuffer.isView(value) || value instanceof AbortSignal || isPromise(value))
}

/** The most unknown names that are remembered for a call. */
const REMEMBERED = 100
/** Unknown names that need no second look, by the known ones. */
const ignored = new WeakMap<readonly string[], Set<string>>()
const warned = new Set<string>()

/**
 * The option that is meant by an unknown one, if that is misspelt. The caller refuses it. Any other name is ignored, because it may be a
 * fact that the program keeps there. If another library has this name for an option, a warning is printed once.
 */
export function misspeltOption(name: string, options: object, known: readonly string[]): string | undefined {
  let others = ignored.get(known)
  if (others === undefined || others.size === REMEMBERED) ignored.set(known, (others = new Set()))
  if (others.has(name)) return undefined
  const isIn = (names: typeof SHORT_NAMES) => (option: string) => names[option]?.split(' ').includes(name) === true
  const own = known.find(isIn(FOREIGN_NAMES))
  const beginsAlike = (option: string): boolean => name.length > 4 && option.startsWith(name.slice(0, -1))
  const near = own ?? known.find(isIn(SHORT_NAMES)) ?? nearest(name, known) ?? known.find(beginsAlike)
  if (near === undefined) others.add(name)
  if (near === undefined || Reflect.get(options, near) !== undefined) return undefined
  if (own === undefined) return near
  warnOnce(`zmpi ignores the option ${name}`, `the one that it knows is ${own}`)
  return undefined
}

/** Warns of each fact once in a process. */
export function warnOnce(fact: string, advice: string): void {
  if (!warned.has(fact)) process.emitWarning(`${fact}; ${advice}`)
  warned.add(fact)
}

/**
 * Refuses a misspelt option.
 * @param call its beginning, such as `rows(path`
 */
export function checkSpelling(call: string, options: object, known: readonly string[]): void {
  for (const name of Object.keys(options)) {
    const meant = known.includes(name) ? undefined : misspeltOption(name, options, known)
    if (meant !== undefined) throw new TypeError(`${name} is no option of ${call}, options); did you mean ${meant}?`)
  }
}

/** Options that a call does not have, although a user may expect them. Each has the advice what to do instead. */
export type MissingOptions = Readonly<Record<string, string>>

/** Warns once of each such option, also under a name of another library. A program may give one object to several calls, so none is refused. */
export function warnOfIgnored(call: string, options: object, missing: MissingOptions): void {
  for (const [option, advice] of Object.entries(missing))
    for (const name of [option, ...(FOREIGN_NAMES[option]?.split(' ') ?? [])])
      if (Reflect.get(options, name)) warnOnce(`${call} ignores ${name}`, advice)
}

/** The known word nearest to `word`, or undefined when none is near: a third of its letters or more would change. */
export function nearest(word: string, known: readonly string[]): string | undefined {
  let best: string | undefined
  let bestDistance = Math.ceil(word.length / 3)
  for (const candidate of known) {
    // At least so many letters would change.
    if (Math.abs(candidate.length - word.length) >= bestDistance) continue
    const distance = editDistance(word, candidate)
    if (distance < bestDistance) [best, bestDistance] = [candidate, distance]
  }
  return best
}

/** Levenshtein's distance, an exchange of neighbours counting as one edit (optimal string alignment). */
export function editDistance(a: string, b: string): number {
  let beforeLast: number[] = []
  let last = Array.from({ length: b.length + 1 }, (_, column) => column)
  for (let row = 1; row <= a.length; row++) {
    const current = [row]
    for (let column = 1; column <= b.length; column++) {
      const replace = (last[column - 1] ?? 0) + (a[row - 1] === b[column - 1] ? 0 : 1)
      let distance = Math.min(replace, (last[column] ?? 0) + 1, (current[column - 1] ?? 0) + 1)
      if (row > 1 && column > 1 && a[row - 1] === b[column - 2] && a[row - 2] === b[column - 1])
        distance = Math.min(distance, (beforeLast[column - 2] ?? 0) + 1)
      current.push(distance)
    }
    beforeLast = last
    last = current
  }
  return last[b.length] ?? 0
}
