/** Puts the states of ranks into words: what each is doing, who waits for whom, and the likely mistake. `Observer` collects the states. */
import type { OperationState, RankState } from '../protocol/control.ts'
import { columns, counted, rangesText, ranksText, shortened } from '../text.ts'

export type States = ReadonlyMap<number, RankState>

/** Most lines of a kind, rows of a table, ranks of a cycle, and causes. */
const MOST_LINES = 24
const MOST_ROWS = 32
const MOST_RANKS = 12
const MOST_CAUSES = 3

/** @param states those of all ranks that are left, each blocked */
export function deadlockLines(states: States, ended: readonly number[]): string[] {
  const cycle = findCycle(waitEdges(states)) ?? []
  return [
    `deadlock: ${headline(states, ended)}`,
    ...likelyCauses(states, ended).map(causeLine),
    ...waitLines(states),
    ...(cycle.length > 1 ? [`who waits for whom: ${cycleText(cycle)}`] : []),
    ...unreceivedLines(states),
  ]
}

/** If a timer or a server can wake a rank, this is no deadlock. So only what does not fit together is named as a cause. */
export function standstillLines(states: States): string[] {
  return [...misfits(states).slice(0, MOST_CAUSES).map(causeLine), ...unreceivedLines(states)]
}

function causeLine(cause: string): string {
  return `likely cause: ${cause}`
}

function unreceivedLines(states: States): readonly string[] {
  const lines = [...states].flatMap(([rank, { unreceived }]) =>
    unreceived.map(
      ({ source, tag, communicator, messages }) =>
        `rank ${rank} has not received: ${counted(messages, 'message')} from rank ${source} with tag ${tag} on ${communicator}`,
    ),
  )
  return shortened(lines, MOST_LINES)
}

function headline({ size }: States, ended: readonly number[]): string {
  const gone = ended.length === 0 ? '' : `${ranksText(ended)} ${ended.length === 1 ? 'has' : 'have'} ended, `
  const all = size === 1 ? 'the last rank waits' : `${ended.length === 0 ? 'all' : 'the other'} ${size} ranks wait`
  return `${gone}${all} for messages, and none is on its way`
}

export function waitLines(states: States): readonly string[] {
  const waits = [...states].map(([rank, state]) => ({ rank, host: '', seconds: state.seconds, ...stateText(state) }))
  const lines = merge(waits).map((row) => {
    const text = row.ranks.length === 1 ? wordsFor(row) : wordsFor(row).replace(/^(wait|end)s/, '$1')
    const site = row.site === undefined ? '' : ` at ${row.site}`
    return `${ranksText(row.ranks)} ${text}${site}, for ${(row.seconds ?? 0).toFixed(1)} s`
  })
  return shortened(lines, MOST_LINES)
}

function cycleText(cycle: readonly number[]): string {
  const shown = cycle.length <= MOST_RANKS ? cycle : [...cycle.slice(0, MOST_RANKS - 1), '…', ...cycle.slice(-1)]
  return [...shown, ...cycle.slice(0, 1)].join(' → ')
}

/** Probable mistakes of the program, the likeliest first. Each is one line. */
export function likelyCauses(states: States, ended: readonly number[]): string[] {
  const found = misfits(states)
  return (found.length > 0 ? found : (unchanged(states) ?? circular(states, ended))).slice(0, MOST_CAUSES)
}

interface Wait {
  readonly rank: number
  readonly state: RankState
  readonly operation: OperationState
}

function misfits(states: States): string[] {
  const waits = [...states].flatMap(([rank, state]) =>
    state.operations.map((operation) => ({ rank, state, operation })),
  )
  // A send outside the cycle may only wait because its receiver is stuck.
  const cycle = new Set(findCycle(waitEdges(states)))
  const cycleFirst = waits.toSorted((a, b) => Number(cycle.has(b.rank)) - Number(cycle.has(a.rank)))
  const causes = [
    ...exitCodeSet(states),
    ...differentCalls(waits),
    ...waits.flatMap((wait) => nearlyMatched(wait) ?? []),
    ...cycleFirst.flatMap((wait) => notReceived(wait) ?? []),
    ...waits.flatMap((wait) => notCalled(wait, states) ?? []),
  ]
  return [...new Set(causes)]
}

/** A program that has caught its error and only sets its exit code does not end while one of its operations waits. */
function exitCodeSet(states: States): string[] {
  for (const [rank, { exitCode = 0 }] of states)
    if (exitCode !== 0)
      return [`rank ${rank} has set process.exitCode to ${exitCode}: if it has failed, let it call process.exit()`]
  return []
}

/** Ranks call a collective differently, and none of them gets a message by which it would find out: two roots that gather. */
function differentCalls(waits: readonly Wait[]): string[] {
  const calls = new Map<string, Wait>()
  for (const wait of waits) {
    const { kind, context, tag, text } = wait.operation
    if (kind !== 'collective') continue
    const key = `${context} ${tag}`
    const first = calls.get(key) ?? wait
    calls.set(key, first)
    if (first.operation.text !== text)
      return [
        `rank ${first.rank} has called ${placed(first.operation)}, but rank ${wait.rank} ${placed(wait.operation)}`,
      ]
  }
  return []
}

/** A message is here that does not match, although it nearly does. */
function nearlyMatched({ rank, state: { unreceived }, operation }: Wait): string | undefined {
  const { kind, peers, tag, communicator } = operation
  if (kind !== 'receive') return undefined
  const from = peers.length === 0 ? 'any rank' : ranksText(peers)
  const isFrom = (source: number): boolean => peers.length === 0 || peers.includes(source)
  const fitting = unreceived.filter((message) => isFrom(message.source) && (tag ?? message.tag) === message.tag)
  const here = unreceived.filter((message) => message.communicator === communicator)
  const wrongCommunicator = (source: number, other: string): string =>
    `wrong communicator: rank ${rank} waits on ${communicator}, but the message from rank ${source} is on ${other}`
  // All duplicates of a communicator have one name.
  const onSameName = fitting.find((message) => here.includes(message))
  if (onSameName !== undefined) return wrongCommunicator(onSameName.source, 'another one of that name')
  const otherTag = here.find(({ source }) => isFrom(source))
  if (otherTag !== undefined)
    return `wrong tag: rank ${rank} waits for tag ${tag} from ${from}, but what rank ${otherTag.source} has sent has tag ${otherTag.tag}`
  const otherSource = here.find((message) => tag === undefined || message.tag === tag)
  if (otherSource !== undefined)
    return `wrong source: rank ${rank} waits for ${from}, but the message ${tag === undefined ? '' : `with tag ${tag} `}is from rank ${otherSource.source}`
  const [elsewhere] = fitting
  return elsewhere && wrongCommunicator(elsewhere.source, elsewhere.communicator)
}

/** A script has ended, and what it sent is not received. */
function notReceived({ rank, state, operation: { kind, peers, tag, communicator } }: Wait): string | undefined {
  const [peer] = peers
  if (kind !== 'send' || peer === undefined || state.phase !== 'ending') return undefined
  const problem = `rank ${peer} does not receive what it has sent with tag ${tag} on ${communicator}`
  if (state.isFinalizing !== true) return `rank ${rank} has nothing left to do, but ${problem}`
  return `rank ${rank} waits in finalize(), but ${problem}; in a finally block, that wait may hide an error`
}

function notCalled({ operation }: Wait, states: States): string | undefined {
  const missing = operation.kind === 'collective' ? missingFrom(operation, states) : []
  const [first] = missing
  if (first === undefined) return undefined
  const instead = states.get(first)?.operations[0]
  const call = instead && (placed(instead) === placed(operation) ? 'an earlier call there' : placed(instead))
  const where = call === undefined ? '' : `: rank ${first} waits in ${call}`
  return `${ranksText(missing)} ${missing.length === 1 ? 'has' : 'have'} not called ${placed(operation)}${where}`
}

/** Ranks wait for an item or a lock, or until the others have ended a function or a step. */
function unchanged(states: States): string[] | undefined {
  const waits = [...states.values()].flatMap(({ operations }) => operations.filter(({ kind }) => kind === 'change'))
  if (waits.some(({ operation }) => operation.startsWith('acquire')))
    return ['the rank that has the lock waits itself: give the lock back before it waits']
  if (waits.some(({ operation }) => operation === 'the end of run()'))
    return ['some ranks have ended the function of a session, and others wait for messages that they have not sent']
  if (waits.some(({ operation }) => !operation.startsWith('steps()')))
    return ['nobody is left who could put an item: call put() before, or end() on every rank when nothing more comes']
  if (waits.length === 0) return undefined
  return ['some ranks have ended their step, and others wait in theirs for messages that have not been sent']
}

function circular(states: States, ended: readonly number[]): string[] {
  const specific = [...states].filter(([, { operations }]) => operations.every(({ peers }) => peers.length > 0))
  const cycle = findCycle(waitEdges(new Map(specific)))
  if (cycle?.length === 1) return [`rank ${cycle[0]} waits for itself`]
  const operations = cycle?.map((rank) => states.get(rank)?.operations[0]) ?? []
  const areAll = (kind: OperationState['kind']): boolean =>
    operations.length > 0 && operations.every((operation) => operation?.kind === kind)
  if (areAll('receive')) return ['each of them receives before it sends: let one send first, or use sendReceive']
  if (areAll('send'))
    return [
      operations.every((operation) => operation?.synchronous)
        ? 'each of them waits until its message is received before it receives: use sendReceive, or receive first'
        : 'each of them has sent more than can be buffered, and none receives: receive in between, or raise ZMPI_BUFFER',
    ]
  const [first] = [...states].find(([, state]) => state.operations.some(({ peers }) => peers.length === 0)) ?? []
  if (first === undefined) return []
  const gone =
    ended.length === 0 ? '' : `; ${counted(ended.length, 'rank')} ${ended.length === 1 ? 'has' : 'have'} ended`
  if (states.size === 1) return [`nobody is left who could send to rank ${first}${gone}`]
  return [`rank ${first} waits for any rank, but all that are left wait themselves${gone}`]
}

function placed({ text, site }: OperationState): string {
  return site === undefined ? text : `${text} at ${site}`
}

/** Ranks that take part in a collective which another rank waits in, and have not called it. */
export function missingFrom({ context, tag: call, members }: OperationState, states: States): number[] {
  return [...states].flatMap(([rank, { collectives }]) => {
    const latest = new Map(collectives).get(context) ?? -1
    return (members?.includes(rank) ?? true) && latest < (call ?? 0) ? [rank] : []
  })
}

/** For each rank: those of which it needs one or all, in the order of its operations, itself perhaps. */
export function waitEdges(states: States): ReadonlyMap<number, readonly number[]> {
  const edges = [...states].map(([rank, { operations }]) => {
    const named = operations.flatMap((operation) => {
      const missing = operation.kind === 'collective' ? missingFrom(operation, states) : []
      return missing.length > 0 ? missing : operation.peers
    })
    const waitsForAny = operations.some(({ peers }) => peers.length === 0)
    const others = waitsForAny ? [...states.keys()].filter((other) => other !== rank) : []
    return [rank, [...new Set([...named, ...others])]] as const
  })
  return new Map(edges)
}

/** A cycle, from its lowest rank on. Undefined if there is none. */
export function findCycle(edges: ReadonlyMap<number, readonly number[]>): number[] | undefined {
  // A rank is in no cycle if it waits only for ranks that are in none.
  const left = new Map(edges)
  const next = (rank: number): number | undefined => edges.get(rank)?.find((other) => left.has(other))
  for (let before = Infinity; left.size < before;) {
    before = left.size
    for (const rank of [...left.keys()].toReversed()) if (next(rank) === undefined) left.delete(rank)
  }
  const path = new Set<number>()
  let rank = left.size === 0 ? undefined : Math.min(...left.keys())
  while (rank !== undefined && !path.has(rank)) {
    path.add(rank)
    rank = next(rank)
  }
  if (rank === undefined) return undefined
  const cycle = [...path].slice([...path].indexOf(rank))
  const lowest = cycle.indexOf(Math.min(...cycle))
  return [...cycle.slice(lowest), ...cycle.slice(0, lowest)]
}

export interface RankActivity {
  readonly rank: number
  readonly host: string
  /** `computing`, `waits in receive(source 1, tag 5)`. */
  readonly what: string
  /** `ring.ts:12` */
  readonly site: string | undefined
  /** Since when; undefined: unknown. */
  readonly seconds: number | undefined
}

export function activityTable(activities: readonly RankActivity[]): string[] {
  const rows = merge(activities)
  const cells = rows
    .slice(0, MOST_ROWS)
    .map((row) => [
      rangesText(row.ranks),
      row.hosts.size === 1 ? [...row.hosts].join('') : `${row.hosts.size} hosts`,
      wordsFor(row),
      row.seconds === undefined ? '' : `${row.seconds.toFixed(1)} s`,
      row.site ?? '',
    ])
  const lines = columns([['rank', 'host', 'state', 'for', 'at'], ...cells])
  const left = rows.slice(MOST_ROWS).flatMap(({ ranks }) => ranks)
  return left.length === 0 ? lines : [...lines, `… and ${counted(left.length, 'rank')} more`]
}

/** The first rank's activity stands for all. */
interface TableRow extends Pick<RankActivity, 'what' | 'site'> {
  readonly ranks: number[]
  readonly hosts: Set<string>
  readonly peers: number[]
  seconds: number | undefined
}

const PEER = /\b(source|destination) (\d+)/

/** Activities of the same kind: what differs only in the rank at the other end is the same. */
function merge(activities: readonly RankActivity[]): TableRow[] {
  const rows = new Map<string, TableRow>()
  for (const { rank, host, what, site, seconds } of activities) {
    const key = `${what.replace(PEER, '$1')} at ${site}`
    const row = rows.getOrInsert(key, { ranks: [], hosts: new Set(), what, peers: [], site, seconds })
    row.ranks.push(rank)
    row.hosts.add(host)
    row.peers.push(Number(PEER.exec(what)?.[2]))
    if (seconds !== undefined) row.seconds = Math.max(row.seconds ?? 0, seconds)
  }
  return [...rows.values()]
}

/** `receive(source 0–7, tag 1)` */
function wordsFor({ what, peers }: TableRow): string {
  return what.replace(PEER, (_, end: string) => `${end} ${rangesText(peers)}`)
}

/** Names that Node has for what a program waits for. */
const WORDS: readonly (readonly [pattern: RegExp, word: string])[] = [
  [/^Timeout$/, 'timers'],
  [/Server/, 'a server'],
  [/TCP|UDP|TLS|HTTP|GetAddrInfo|DNS|Query/i, 'the network'],
  [/^Process/, 'child processes'],
  [/^(FSReq|FSEvent|StatWatcher|FileHandle)/, 'files'],
  [/^MessagePort$/, 'message ports'],
  [/^Inspector$/, 'a debugger'],
]

export function stateText({ phase, operations, more, resources }: RankState): Pick<RankActivity, 'what' | 'site'> {
  const [first] = operations
  if (phase === 'exiting') return { what: 'exits, waits to deliver its messages', site: undefined }
  if (phase !== 'elsewhere' && first !== undefined) {
    const rest = operations.length + more - 1
    const also = rest > 0 ? ` and ${counted(rest, 'more operation')}` : ''
    const does = phase === 'ending' ? 'ends, not received:' : 'waits in'
    return { what: `${does} ${first.text}${also}`, site: first.site }
  }
  if (phase === 'ending') return { what: 'ends, others are to answer', site: undefined }
  const words = new Set(resources.map((name) => WORDS.find(([pattern]) => pattern.test(name))?.[1] ?? name))
  const what = words.size === 0 ? 'runs, does not communicate' : `waits for ${[...words].join(', ')}`
  return { what, site: undefined }
}
