/**
 * What the launcher prints about a job: one block for the first failure, and warnings at the end. Pure.
 *
 * The block has the last words of the rank without the lines of Node and zmpi, and one next step.
 */
import { dirname, join, relative } from 'node:path'
import { fileURLToPath } from 'node:url'
import { MpiError, readOr, withErrorName } from '../errors.ts'
import { installationOf } from '../package.ts'
import { counted, ranksText, shortened } from '../text.ts'
import type { HostFailure, ProcessEnd } from './agent.ts'
import type { FailureCause, Leftovers, Loss, RankRecord } from './ending.ts'

/** The program that reports: zmpirun, or the coordinator of ranks that another launcher has started. */
export type Speaker = 'zmpirun' | 'zmpi'

export interface FailureFacts {
  readonly speaker?: Speaker
  readonly failure: FailureCause
  readonly rank: Pick<RankRecord, 'rank' | 'host' | 'isLocal' | 'pid' | 'command'> | undefined
  readonly lastWords: { readonly lines: readonly string[]; readonly alreadyShown: boolean }
  /** Ranks that were running and are now stopped. */
  readonly others: number
  /** A table of all ranks' activities; empty where that does not help. */
  readonly activity: readonly string[]
}

/** Most ranks that a report lists one by one. */
const MOST_LISTED = 32
/** How ranks wait that serve a pool of `zmpi/pool`. */
const SERVING = 'messages(source 0, tag 1) on world.duplicate'
/** A command that starts Node. A path with spaces is quoted. */
const NODE_COMMAND = /^(?:'[^']*node'|"[^"]*node\.exe"|\S*node(?:\.exe)?) /

function remedyOfDeadlock(report: string): string {
  if (!report.includes(SERVING)) return 'compare both ends of each wait: rank, tag, communicator and order of the calls'
  if (report.includes(' in resume()'))
    return 'the other ranks serve a pool: let all ranks call resume() before, and pool(tasks, (remotes) => …) in each step'
  const [, call] = / in (lines|rows|writeArray)\(\)/.exec(report) ?? []
  return call === undefined
    ? 'if these ranks serve a pool, give pool() a function as second argument: then all ranks go on after it'
    : `the other ranks serve a pool and never call ${call}(): pass the communicator self as its last argument`
}

export function failureBlock(facts: FailureFacts): string {
  const { failure, rank, others, activity, speaker = 'zmpirun' } = facts
  const { lines, alreadyShown } = facts.lastWords
  const words = alreadyShown ? trimEmpty(lines) : shortenStack(lines)
  const [what, next, details = []] = explain(facts, words)
  const below = [...details]
  if (rank !== undefined && words.length > 0)
    below.push(alreadyShown ? 'its last lines:' : 'its last words:', ...words.map((line) => `| ${line}`))
  if (activity.length > 0 && failure.kind !== 'timeout') below.push('the ranks at that moment:')
  below.push(...activity)
  if (others > 0) below.push(`${counted(others, rank === undefined ? 'rank' : 'other rank')} stopped`)
  if (next !== '') below.push(`next: ${next}`)
  const where = rank === undefined ? '' : `${nameRank(rank)} `
  return [`${speaker}: ${where}${what}`, ...below.map((line) => `  ${line}`), ''].join('\n')
}

/** The error by which a program learns that its job has failed. @param lines the last ones of the rank that has failed */
export function jobError(failure: FailureCause, lines: readonly string[] = []): MpiError {
  const lastWords = { lines: [], alreadyShown: true }
  const [what] = explain({ failure, rank: undefined, lastWords, others: 0, activity: [] }, lines)
  const code =
    failure.kind === 'deadlock' ? 'ERR_DEADLOCK' : failure.kind === 'timeout' ? 'ERR_TIMEOUT' : 'ERR_RANK_FAILED'
  if ('rank' in failure) return new MpiError(code, `rank ${failure.rank} ${what}`, { rank: failure.rank })
  return new MpiError(code, 'lines' in failure ? failure.lines.join('; ') : what)
}

export function nameRank({ rank, host, pid }: Pick<RankRecord, 'rank' | 'host' | 'pid'>): string {
  return `rank ${rank} on ${host}${pid === undefined ? '' : ` (pid ${pid})`}`
}

export function leftoversWarning(leftovers: Leftovers, speaker: Speaker): string | undefined {
  const lines = leftoverLines(leftovers)
  if (lines.length === 0) return undefined
  const isRemedied = leftovers.messages.length > 0 && speaker === 'zmpirun'
  const below = isRemedied ? [...lines, `next: ${remedyOf(leftovers)}`] : lines
  return ['messages that nobody received:', ...below].join('\n  ')
}

export function unawaitedWarnings(ranks: readonly Pick<RankRecord, 'rank' | 'farewell'>[]): readonly string[] {
  const callers = new Map<string, number[]>()
  for (const { rank, farewell } of ranks)
    for (const call of new Set(farewell?.type === 'ended' ? farewell.unawaited : []))
      callers.set(call, [...(callers.get(call) ?? []), rank])
  const warnings = [...callers].map(
    ([call, who]) => `${call}: nothing waited for its result (${ranksText(who)}); is an \`await\` missing before it?`,
  )
  return shortened(warnings, MOST_LISTED)
}

function leftoverLines({ messages, absent }: Leftovers): readonly string[] {
  const lines = messages.map((left) => {
    const { rank, source, tag, communicator } = left
    const how = tag === undefined ? '' : ` with tag ${tag} on ${communicator}`
    const end = tag === undefined ? ', which it ended without' : ''
    return `rank ${rank}: ${counted(left.messages, 'message')} from rank ${source}${how}${places(left)}${end}`
  })
  const calls = absent.map(({ rank, communicator, call }) => `rank ${rank}: never called ${call} on ${communicator}`)
  return shortened([...lines, ...calls], MOST_LISTED)
}

function remedyOf({ messages, absent: [missed] }: Leftovers): string {
  // Its messages are among those that nobody received.
  if (missed !== undefined) return `let every rank call ${missed.call.replace(/\(.*/s, '')}(), not only some`
  const isShown = messages.every((message) => places(message) !== '')
  return `receive them, or do not send them${isShown ? '' : '; --trace FILE.html shows the line of each send'}`
}

const MOST_PLACES = 4

function places({ messages, sentAt = [] }: Leftovers['messages'][number]): string {
  if (sentAt.length === 0 || sentAt.length > MOST_PLACES) return ''
  // Of more lines than messages, it is not known which.
  return `, sent at ${sentAt.join(sentAt.length > messages ? ' or ' : ' and ')}`
}

/** Describes a rank's end for the other ranks and the user: `exited with code 3`. */
export function describeEnd(code: number | undefined, signal: NodeJS.Signals | undefined): string {
  if (code === undefined && signal === undefined) return 'was killed, or lost with its host'
  return signal === undefined ? `exited with code ${code}` : `was killed by ${signal}`
}

/** Like `describeEnd`, with the cause if the last lines of the rank name one. */
export function describeDeath(end: ProcessEnd, lines: readonly string[]): string {
  const cause = crashOf(end, lines)?.cause
  return `${describeEnd(end.code, end.signal)}${cause === undefined ? '' : ` because ${cause}`}`
}

/** Says what has happened, the next step, which is empty if there is none, and perhaps details. */
function explain(
  { failure, rank, lastWords, speaker }: FailureFacts,
  words: readonly string[],
): readonly [what: string, next: string, details?: readonly string[]] {
  const command = rank?.command ?? ''
  switch (failure.kind) {
    case 'process': {
      const { code, signal } = failure.end
      const what = describeDeath(failure.end, words)
      const crash = crashOf(failure.end, words)
      if (crash !== undefined) return [what, crash.next]
      if (speaker === 'zmpi') return [what, 'see what it has printed, and what its launcher says of it']
      if (signal !== undefined) return [what, afterSignal(signal)]
      const advice = adviceAfterExit(code, words, !lastWords.alreadyShown, command)
      const isElsewhere = rank !== undefined && !rank.isLocal
      return [what, isElsewhere ? advice.replace(/^install it for this program/, `$& on ${rank.host}`) : advice]
    }
    case 'unstartable':
      return [
        `could not be started: ${failure.error.code ?? failure.error.message}${command && `: ${command}`}`,
        afterStart(failure.error.code, command),
      ]
    case 'abort':
      return [
        `aborted the job with code ${failure.code}${failure.reason === undefined ? '' : `: ${failure.reason}`}`,
        'see where this rank calls abort()',
      ]
    case 'disagreement':
      return [
        `says that ${failure.reason}`,
        'let all ranks call the same collectives in the same order, with the same root and operator',
      ]
    case 'broken':
      return [`reports that communication is broken: ${failure.reason}`, afterBreak(failure.reason, speaker)]
    case 'unsent':
      return [`called process.exit with ${counted(failure.messages, 'message')} not yet sent`, AWAIT_SENDS]
    case 'lost':
      return ['messages were lost because their sender called process.exit:', AWAIT_SENDS, lossLines(failure.losses)]
    case 'silence':
      return [
        `packets were lost: all ranks wait for messages, and for ${failure.seconds} s nothing has arrived where some are missing:`,
        'see whether the network between these hosts, or a firewall, drops what one sends to the other',
        lossLines(failure.losses, 'packet'),
      ]
    case 'miscounted':
      return [
        'messages were lost or came twice, although all ranks have ended well:',
        REPORT_IT,
        lossLines(failure.losses),
      ]
    case 'deadlock':
      return [failure.lines[0] ?? 'deadlock', remedyOfDeadlock(failure.lines.join('\n')), failure.lines.slice(1)]
    case 'unreceived':
      return [
        'messages that nobody received (--strict):',
        `${remedyOf(failure.leftovers)}; without --strict this is a warning`,
        leftoverLines(failure.leftovers),
      ]
    case 'hosts': {
      const { failures } = failure
      const isOne = failures.length === 1
      return [
        isOne ? hostFailure(failures[0]) : 'these hosts could not be used:',
        afterHost(failures[0]),
        failures.flatMap((host) => [...(isOne ? [] : [hostFailure(host)]), ...host.words.map((line) => `| ${line}`)]),
      ]
    }
    case 'timeout':
      return [
        `the time limit of ${failure.seconds} s is over; the ranks:`,
        'raise --timeout, or see what these ranks wait for',
      ]
    case 'saving':
      return [
        failure.reason,
        'let all ranks call resume and steps in the same way, and leave the loop after the same step',
      ]
    case 'interrupted':
      return [`ended by ${failure.signal}`, '']
    case 'moved':
      return ['moves', '']
    case 'output':
      return [
        `cannot write to ${failure.where}: ${withErrorName(failure.error).message}`,
        'make room, or choose another place',
      ]
  }
}

const REPORT_IT = 'run it again with --verbose; if it stays, report it with this text'
const NO_DESCRIPTOR = /EMFILE|Too many open file/
const FREE_DESCRIPTORS = 'close files or sockets, or raise the limit (ulimit -n)'
const AWAIT_SENDS = 'await the sends, or finalize(), before process.exit; or let the script end by itself'

function afterBreak(reason: string, speaker: Speaker | undefined): string {
  // Such a reason names its remedy.
  if (/\(ulimit -n\)|npm rebuild/.test(reason)) return ''
  if (NO_DESCRIPTOR.test(reason)) return FREE_DESCRIPTORS
  if (reason.includes('no memory for a message')) return 'give this rank more memory (ulimit -v), or send less at once'
  if (reason.endsWith('cleans temporary files')) return 'set TMPDIR to a directory that no such program cleans'
  if (/listen at ipc:.*Permission denied/.test(reason)) return 'let the rank keep its user, or choose another TMPDIR'
  if (reason.includes('cannot listen at ipc:')) return 'set TMPDIR to a directory on a local disk'
  const option = speaker === 'zmpi' ? 'ZMPI_INTERFACE' : '--interface'
  return /^connection to rank \d+ on /.test(reason)
    ? `open the firewall between these hosts, or name another network that they share (${option})`
    : REPORT_IT
}

function afterStart(code: string | undefined, command: string): string {
  if (code === 'ENOENT' && NODE_COMMAND.test(command))
    return 'this Node was removed, as by an upgrade; start the program again'
  if (code === 'ENOENT') return 'see its first line (#!): the interpreter that it names is not there'
  return code === 'EAGAIN' || code === 'EMFILE'
    ? 'start fewer ranks here, or raise the limit (ulimit -u, ulimit -n)'
    : `try the command alone: ${command}`
}

function lossLines(losses: readonly Loss[], noun: string = 'message'): readonly string[] {
  const lines = losses.map(({ source, destination, messages }) => {
    const count = messages < 0 ? `${counted(-messages, noun)} too many` : counted(messages, noun)
    return `${count} from rank ${source} to rank ${destination}`
  })
  return shortened(lines, MOST_LISTED)
}

function hostFailure({ host = '', isLost, reason }: Partial<HostFailure> = {}): string {
  const hosts = host.includes(',') ? 'hosts' : 'host'
  return `${hosts} ${host} ${isLost === true ? 'was lost' : 'could not be used'}: ${reason}`
}

/** The next step, and why a host cannot be used. It is empty if the reason names it. `$LOGIN` logs in there, `$TARGET` is its last words. */
const HOST_REMEDIES: Readonly<Record<string, RegExp>> = {
  'scancel, a time limit or the failure of a node does that: see sacct': /Slurm has ended it/,
  'the node may be down (sinfo -N): ask for another one': /Slurm cannot start its agent/,
  "add Slurm's commands to PATH, or start the container by srun, without zmpirun": /(srun|scontrol) is not in PATH/,
  'correct the name, or write its HostName into ~/.ssh/config': /name is not known here/,
  'correct the user name, or let the host know your key: ssh-copy-id $TARGET': /Permission denied/,
  'if you expect the new key, remove the old one by the command above': /Host key for .* has changed/,
  'log in once and confirm the key of the host: $LOGIN': /Host key verification failed/,
  'install Node there at the same path as here': /has Node \S+, zmpi needs|node not found/,
  'create it there, or name one that every host has: --wdir DIR': /--wdir .*: not a directory/,
  'copy it to the same path there, or run it from a directory that all hosts share': /program .* not found/,
  'if the login there takes long, allow more seconds: ZMPI_START_TIMEOUT=120; else try it by hand: $LOGIN true':
    /has not answered within/,
  'name a network that every host has, such as --interface 10.0.0.0/8': /no --interface/,
  'choose the network of the hosts by --interface, or run zmpirun on a machine that they reach, such as the login node':
    /zmpirun does not answer|lost zmpirun at/,
  '': /: install |\(ulimit -n\)/,
}

function afterHost({ host = '', isLost, login = [], reason = '', words = [] }: Partial<HostFailure> = {}): string {
  const text = [reason, ...words].join('\n')
  for (const [remedy, sign] of Object.entries(HOST_REMEDIES))
    if (sign.test(text))
      return remedy.replace('$LOGIN', () => login.join(' ')).replace('$TARGET', () => login.slice(1).join(' '))
  if (isLost === true) return `see whether ${host} is up and its network works`
  if (reason.includes('it has been silent'))
    return 'if its files are slow, allow more seconds: ZMPI_START_TIMEOUT=120; else see whether its network works'
  return login.length === 0 ? 'choose other hosts' : `try it by hand: ${login.join(' ')} true`
}

/** Why a process crashes, by its words. The first match counts, because V8 also blames the heap for an array that is too long. */
const CRASHES = [
  {
    words: /^(?:FATAL ERROR:|# Fatal) .*invalid (?:size|array length|table size)/m,
    cause: 'an array or an object grew too large for V8',
    next: 'split that value into several, or keep its numbers in a typed array',
  },
  {
    words: /^FATAL ERROR: .*heap out of memory/m,
    cause: 'its heap was full',
    next: 'allow a larger heap, such as 8 GiB: -x NODE_OPTIONS=--max-old-space-size=8192',
  },
  {
    words: /^(?:FATAL ERROR:|# Fatal) .*process (?:OOM|out of memory)|std::bad_alloc/m,
    cause: 'the system refused it memory',
    next: 'raise ulimit -v, or start fewer ranks',
  },
  {
    words: /pthread_create: |Assertion failed: .*uv_thread_create/,
    cause: 'the system refused it a thread',
    next: 'raise the limit of processes (ulimit -u, or pids.max of the control group), or start fewer ranks',
  },
  {
    words: /unsupported uv function/,
    cause: 'Bun cannot load ZeroMQ',
    next: 'let Node run the program, as zmpirun does with scripts: zmpirun -n 2 program.ts',
  },
] as const

const CRASH_SIGNALS: readonly unknown[] = ['SIGILL', 'SIGTRAP', 'SIGABRT', 'SIGBUS', 'SIGFPE', 'SIGSEGV']

/** A shell exits with 128 plus the signal of its command. On Windows, Node exits with 134 itself. */
export function mayBeCrash({ code = 0, signal }: ProcessEnd): boolean {
  return CRASH_SIGNALS.includes(signal) || code > 128
}

function crashOf(end: ProcessEnd, lines: readonly string[]): (typeof CRASHES)[number] | undefined {
  return mayBeCrash(end) ? CRASHES.find(({ words }) => words.test(lines.join('\n'))) : undefined
}

function afterSignal(signal: NodeJS.Signals): string {
  if (CRASH_SIGNALS.includes(signal))
    return 'native code has crashed: after ulimit -c unlimited a core file shows where'
  switch (signal) {
    case 'SIGKILL':
      return 'the system kills so when memory runs out: see dmesg, or start fewer ranks; it also kills so at the limit of ulimit -t'
    case 'SIGXCPU':
      return 'it has used up its CPU time: raise ulimit -t, or ask the scheduler for more'
    default:
      return `somebody has sent it ${signal}`
  }
}

const FRAME = /^\s+at /
/** A frame with a file that is not of an installed package. */
const OWN_FRAME = /^\s+at (?:.*\()?(?:async )?((?!.*\bnode:|.*[\\/]node_modules[\\/])[^<>]+:\d+):\d+\)?(?: \{)?$/
const FRAME_OF_NODE = /\bnode:|\(<anonymous>\)/
/** Files of an installed zmpi, on whatever host, and of this one, whose folder may have any name. Source maps name those in src. */
const FILE_OF_ZMPI = /\/(?:dist\/lib\/\w+|zmpi\/src)\/[\w/-]+\.[jt]s:\d/
const OWN_SOURCE = `${installationOf(import.meta.url)}src/`

function isOfZmpi(line: string): boolean {
  return FILE_OF_ZMPI.test(line) || line.includes(OWN_SOURCE)
}

/** The first line, where lines of source follow. */
const PLACE = /^(?:node:|file:\/\/|\/).*:\d+$/

/** Removes what is not of the program from the report of an uncaught exception, as Node prints it. */
export function shortenStack(lines: readonly string[]): readonly string[] {
  const kept = trimEmpty(withoutExcerpt(trimEmpty(lines.filter((line) => !/^Node\.js v\d/.test(line)))))
  const isForeign = (line: string): boolean => FRAME.test(line) && (FRAME_OF_NODE.test(line) || isOfZmpi(line))
  const isOfProgram = PLACE.test(kept[0] ?? '') || kept.some((line) => FRAME.test(line) && !isForeign(line))
  // An error without a line of the program that zmpi does not mean to throw is a defect of zmpi: all of it is needed.
  const isDefect = !isOfProgram && kept.some((line) => FRAME.test(line) && isOfZmpi(line)) && !isMeant(kept)
  return isDefect ? kept : withoutFacts(kept, isForeign)
}

/** The lines of source above the error, where they are not of the program. */
function withoutExcerpt(lines: readonly string[]): readonly string[] {
  const [place = ''] = lines
  const caret = lines.findIndex((line) => /^\s*\^+\s*$/.test(line))
  const isForeign = place.startsWith('node:') || isOfZmpi(place)
  return isForeign && PLACE.test(place) && caret > 0 && caret < 6 ? lines.slice(caret + 1) : lines
}

/** Node's own errors, and those of zmpi, say in words what is wrong. A relative path is one that the program has given. */
function isMeant(lines: readonly string[]): boolean {
  return lines.some((line) =>
    /^(?:MpiError\b|\w*Error \[(?:ERR_|MpiError)|RangeError: ZMPI_|Error: E[A-Z]+: .* '[^'/])/.test(line),
  )
}

/** Removes lines that `isForeign` names, and properties below the stack. The code of the error goes where Node has it for its own. */
function withoutFacts(lines: readonly string[], isForeign: (line: string) => boolean): readonly string[] {
  const start = lines.findIndex((line) => FRAME.test(line) && line.endsWith(' {'))
  const end = lines.indexOf('}', start)
  const facts = start === -1 || end === -1 ? [] : lines.slice(start + 1, end)
  const isKnown = facts.every((fact) =>
    /^ {2}(?:code|url|rank|peer|tag|operation|communicator|input|errno|syscall|path|dest): /.test(fact),
  )
  if (facts.length === 0 || !isKnown) return lines.filter((line) => !isForeign(line))
  const [, code = ''] = /code: '(\w+)'/.exec(facts.join('\n')) ?? []
  return [...lines.slice(0, start), (lines[start] ?? '').slice(0, -2), ...lines.slice(end + 1)]
    .filter((line) => !isForeign(line))
    .map((line, index) => (index === 0 && !line.includes(code) ? line.replace(/^(\w*Error):/, `$1 [${code}]:`) : line))
}

function trimEmpty(lines: readonly string[]): readonly string[] {
  const first = lines.findIndex((line) => line.trim() !== '')
  return first === -1 ? [] : lines.slice(first, lines.findLastIndex((line) => line.trim() !== '') + 1)
}

/** Names that programs import, and from where. */
const MODULES: Readonly<Record<string, readonly string[]>> = {
  zmpi: ['world', 'Op', 'self', 'finalize'],
  'zmpi/pool': ['pool', 'startPool'],
  'zmpi/shared': ['counter', 'lock', 'queue', 'sharedArray'],
  'zmpi/files': ['lines', 'rows', 'readArray', 'writeArray'],
  'zmpi/random': ['randomStream'],
  'zmpi/launch': ['launch'],
  'zmpi/pypar': ['send', 'receive', 'broadcast', 'rank', 'size'],
}

const THROW_AN_ERROR = "throw an Error instead of a plain value, to see the line: throw new Error('…')"
/** Node begins so when it prints an object or an array that is no Error. */
const PLAIN_OBJECT = /^(?:[\w$]+(?:\(\d+\))? |\[Object: null prototype\] )?(?:\{|\[(?: |\]|$))/

/**
 * The next step after a mistake, and the words with which Node or zmpi tells the mistake. `$1` is a group of the pattern. Where a function
 * makes the text, the key names the mistake. If the function returns undefined, the next pattern counts.
 */
const REMEDIES: Readonly<
  Record<
    string,
    RegExp | readonly [words: RegExp, remedy: (match: RegExpExecArray, command: string) => string | undefined]
  >
> = {
  'the package $1 is TypeScript, which Node does not run there: npm install tsx, then zmpirun -n 2 node --import tsx program.ts':
    /(?:Stripping types is currently unsupported|ERR_UNKNOWN_FILE_EXTENSION)[^]*\/node_modules\/((?:@[^/]+\/)?[^/"]+)/,
  'Deno cannot run zmpi: let Node run the program, as zmpirun does with scripts: zmpirun -n 2 program.ts':
    /MpiError: Deno cannot run zmpi/,
  'TypeScript that zmpirun has not seen': [
    /ERR_UNKNOWN_FILE_EXTENSION.*"\.[cm]?ts"|ERR_UNSUPPORTED_TYPESCRIPT_SYNTAX|\.ts:\d+\n[^]*SyntaxError: (?:Unexpected token 'export'|Cannot use import statement)/,
    withoutLoader,
  ],
  'say "type": "module" in the package.json of this program, or call it .mjs or .mts':
    /Cannot use import statement outside a module/,
  'in a CommonJS file, await stands only in async functions: call the program .mjs, or say "type": "module" in its package.json':
    /^\/.*\n.*\bawait\b.*\n\s*\^{5}\n[^]*SyntaxError: (?:await is only|missing|Unexpected reserved)/,
  'write async before the function in which this await stands':
    /^file:.*\n.*\bawait\b.*\n\s*\^{5}\n[^]*SyntaxError: Unexpected reserved word|await isn't allowed in non-async/,
  "zmpi has no MPI object: write import { world } from 'zmpi', then world.rank, and leave out Init()":
    /\bMPI\.COMM_WORLD\b[^]*TypeError: Cannot read properties of undefined|ReferenceError: MPI is not defined/,
  "an ES module has no require: write import { world } from 'zmpi', or call the program .cjs if it has no await outside of functions":
    /ReferenceError: (?:require is not defined|Cannot determine .* both '?require)/,
  'a name that the module of zmpi does not have': [
    /requested module '(zmpi(?:\/\w+)?)' does not provide an export named '(\w+)'|TypeError: (pool|startPool|sharedArray|launch) is not a function/,
    importOf,
  ],
  'if $1 is a type, write type before it: import type { $1 } or export type { $1 }':
    /^(?!.*\.[cm]?js:\d+\n)[^]*(?:requested module '.+\.[cm]?ts' does not provide an export named|Named export) '(\w+)'/,
  'Node knows no using before version 24: write const, and call free() in a finally block':
    /^\s*(?:await )?using \w+ =.*\n[^]*SyntaxError: Unexpected identifier/m,
  [`zmpi has these modules: ${Object.keys(MODULES).join(', ')}`]:
    /Package subpath '.*' is not defined by .*\/zmpi\/package\.json/,
  "an import names the whole file: write '$1'": /Did you mean to import "([^"]+)"/,
  'a folder instead of a file': [/Directory import '([^']+)' .* imported from (.+)/, importOfDirectory],
  'an import names a file that is there, with its extension: correct that of $1 in $2':
    /Cannot find module '(\/[^']+)'.* imported from (.+)/,
  'this is an alias of tsconfig.json, which zmpirun does not read: npm install tsx, then zmpirun -n 2 node --import tsx program.ts':
    /Cannot find (?:package|module) '[@~][/']/,
  'install it for this program: npm install $1': /Cannot find (?:package|module) '([^'./][^']*)'/,
  "say what it is: import data from './$1' with { type: 'json' }":
    /Module "[^"]*?([^/"]+\.json)" needs an import attribute/,
  'Node knows no decorators; a compiler does: npm install tsx, then zmpirun -n 2 node --import tsx program.ts':
    /(?:^|[\s{;(])@[\w$]+[^]*SyntaxError: Invalid or unexpected token/,
  'let zmpirun run the program, without node before it: zmpirun -n 2 program.ts':
    /ERR_UNKNOWN_FILE_EXTENSION.*"\.[cm]?ts"/,
  'Node knows no JSX; a compiler does: npm install tsx, then zmpirun -n 2 node --import tsx program.tsx':
    /ERR_UNKNOWN_FILE_EXTENSION.*"\.[jt]sx"/,
  '$1 may be a promise: write await before the call that makes it, as in await world.cartesian([2])':
    /TypeError: (.+)\.(?:send|receive|probe|barrier|broadcast|scatter|gather|allgather|alltoall|reduce|allreduce|scan|exchange|shift|split|rankAt)(?:Into)? is not a function/,
  'ranks need no $1(): leave it out': /TypeError: .+\.((?:Init|Finalize)\w*) is not a function/,
  '$2 is a number: write $1.$2': /TypeError: (.+)\.(?:Get_)?(rank|size) is not a function/,
  'the name of a call in mpi4py': [/TypeError: (.+)\.(\w+) is not a function/, callOfMpi],
  'in an ES module, write import.meta.$1name': /ReferenceError: __(dir|file)name is not defined/,
  'a relative path starts from the directory in which zmpirun was called, or from that of --wdir':
    /ENOENT: no such file or directory, \w+ '[^'/]/,
  [FREE_DESCRIPTORS]: NO_DESCRIPTOR,
  'write await before the call that makes this value': /is an instance of Promise: a message carries/,
  'leave it out: all ranks run this program, so each has its functions': / is a function: a message carries/,
  'send its data as a plain object, as in { ...value }': / is an instance of \w+: a message carries/,
  'an array has one value for each rank; a typed array may have any length, and each rank gets a block of it':
    /scatter: \d+ values for \d+ ranks/,
  'this communicator has one rank only: to start more, write zmpirun -n 4': /legal: a rank 0 … 0\b/,
  '$1 called process.exit in $2, or an error ended it that nothing caught: throw or return instead':
    /MpiError.*: (rank \d+) exited .* while it ran the task (\w+)/,
  'memory may have run out: start fewer ranks; with { retries: 1 }, other ranks run what $1 did not finish':
    /MpiError.*: (rank \d+) was killed by SIGKILL while it ran the task (\w+)/,
  [THROW_AN_ERROR]: /use `node --trace-uncaught|^UnhandledPromiseRejection: /im,
  'let every rank call $1(), or pass the communicator self as its last argument: then this rank has the whole file':
    /(?:^|\n)MpiError.*: (lines|rows|writeArray)\(\) .*: rank \d+ has (?:ended|exited with code 0)/,
  'let every rank call $1(): rank $2 has ended without it':
    /(?:^|\n)MpiError.*: ((?:barrier|broadcast|scatter|gather|allgather|alltoall|reduce|allreduce|reduceScatter|scan|exclusiveScan|duplicate|split|subset|cartesian|free|pool|counter|lock|queue|sharedArray)(?:Into|ByHost)?)\(.* cannot complete: rank (\d+) has/,
  'see whether rank $1 sends this message before it ends, with this tag and on this communicator':
    /(?:^|\n)MpiError.*: (?:receive|probe)\w*\(.* cannot complete: rank (\d+) has/,
  'let all ranks call the same collectives in the same order, with the same types, lengths, root and operator':
    /(?:^|\n)MpiError.*: the ranks of .+ disagree on/,
  'see $1': /(?:^|\n)MpiError.*: \w+(?:\(.*\))? at (\S+:\d+) /,
  'correct the variable $1, or unset it': /^RangeError: (ZMPI_\w+)/m,
  'give the lock back before you take it again': /acquire\(\) of a lock that this rank has/,
  'put an item before, or call end() when nothing more comes': /take\(\) of a queue/,
  'this rank is alone, so it receives only what it has sent to itself: start more ranks (-n 2), or send first':
    /waits for what can never come/,
}

function importOf([, module = 'zmpi', exported, called = '']: RegExpExecArray): string {
  const name = exported ?? called
  for (const [home, names] of Object.entries(MODULES)) {
    const known = names.find((candidate) => candidate.toLowerCase() === name.toLowerCase())
    if (known !== undefined) return `${known} is in ${home}: import { ${known} } from '${home}'`
  }
  return `name what you need, as in import { ${MODULES[module]?.slice(0, 2).join(', ')} } from '${module}'`
}

function importOfDirectory([, path = '', importer = '']: RegExpExecArray): string {
  const file = relative(dirname(importer), join(path, importer.endsWith('ts') ? 'index.ts' : 'index.js'))
  return `an import names a file: is it '${file.startsWith('.') ? file : `./${file}`}'?`
}

/** zmpirun gives no loader to a program in JavaScript in which it has seen no TypeScript. */
function withoutLoader(_: RegExpExecArray, command: string): string | undefined {
  // Words with spaces are quoted.
  return /(?:^|\/)node(?:\.exe)?['"]? .*(?<!\/dist\/lib\/\w+\/\w+)\.[cm]?js['"]?(?: |$)/.test(
    command.replaceAll('\\', '/'),
  )
    ? 'zmpirun has seen no TypeScript in this program: call it .mts instead of .mjs, or .ts instead of .js'
    : undefined
}

/** Calls of mpi4py that have another name here, and those that only begin with a capital there. */
const CALLS: Readonly<Record<string, string>> = {
  recv: 'receive',
  irecv: 'receive',
  isend: 'send',
  ssend: 'send',
  sendrecv: 'sendReceive',
  bcast: 'broadcast',
  exscan: 'exclusiveScan',
  dup: 'duplicate',
}
const CAPITALS = /^(?:Send|Barrier|Scatter|Gather|Allgather|Alltoall|Reduce|Allreduce|Scan|Split|Abort)$/

function callOfMpi([, object = '', name = '']: RegExpExecArray): string | undefined {
  const small = name.toLowerCase()
  const call = Object.hasOwn(CALLS, small) ? CALLS[small] : CAPITALS.test(name) ? small : undefined
  return call && `zmpi calls this ${object}.${call}; docs/mpi.md lists all calls`
}

/** A place in a file that Node names by its URL gets its path, which editors and terminals open. */
function withPath(place: string): string {
  const path = place.replace(/^file:\/\//, '')
  // In names from source maps, a % may stand for itself.
  return path === place ? path : readOr(path, () => fileURLToPath(place))
}

/** @param isException whether `lines`, which `shortenStack` has left, are those of an uncaught exception */
export function adviceAfterExit(
  code: number | undefined,
  lines: readonly string[],
  isException: boolean,
  command: string,
): string {
  const text = lines.join('\n')
  // The error of a task has the words of `describeDeath`.
  const crash = CRASHES.find(({ cause }) => text.includes(` because ${cause}`))
  if (crash !== undefined) return crash.next
  for (const [next, sign] of Object.entries(REMEDIES)) {
    const [words, remedy] = sign instanceof RegExp ? [sign] : sign
    const match = words.exec(text)
    if (match === null) continue
    if (remedy === undefined) return next.replace(/\$(\d)/g, (_, key: string) => match[Number(key)] ?? '')
    const advice = remedy(match, command)
    if (advice !== undefined) return advice
  }
  if (isException && PLACE.test(lines[0] ?? '')) return `see ${withPath(lines[0] ?? '')}`
  const place = lines.map((line) => OWN_FRAME.exec(line)?.[1]).find((file) => file !== undefined)
  if (isException && place !== undefined) return `see ${withPath(place)}`
  if (isException && PLAIN_OBJECT.test(lines[0] ?? '')) return THROW_AN_ERROR
  const [, origin] = /^\s+at .*[\\/]node_modules[\\/]((?:@[^\\/]+[\\/])?[^\\/]+)/m.exec(text) ?? []
  if (isException)
    return origin === undefined
      ? 'the error names no line of the program; --log-level debug shows what happened before it'
      : `it comes from the package ${origin}, and names no line of the program: see where that uses it`
  // Node has printed the line that awaits since version 22.
  if (code === 13 && NODE_COMMAND.test(command) && (lines.length === 0 || lines.at(-1)?.trim() === '^'))
    return 'a script of Node ends so when it awaits a promise that nothing will settle'
  const signal = (code ?? 0) - 128
  if (signal >= 34 && signal <= 64)
    return `unless the program exits so itself, the real-time signal ${signal} has killed it`
  if (lines.length > 0) return '--output DIR keeps all that each rank prints'
  return NODE_COMMAND.test(command)
    ? `it printed no error: look for process.exit(${code}) or process.exitCode in the program`
    : 'it printed nothing on stderr: --output DIR keeps all that each rank prints'
}
