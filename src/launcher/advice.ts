/** Reads the last words of a rank that has failed: which of them concern the program, and which next step they call for. Pure. */
import { dirname, join, relative } from 'node:path'
import { fileURLToPath } from 'node:url'
import { readOr } from '../errors.ts'
import { installationOf } from '../package.ts'
import { parseFrame } from '../stacks.ts'
import type { ProcessEnd } from './agent.ts'

/** A command that starts Node. A path with spaces is quoted. */
export const NODE_COMMAND: RegExp = /^(?:'[^']*node'|"[^"]*node\.exe"|\S*node(?:\.exe)?) /
export const NO_DESCRIPTOR: RegExp = /EMFILE|Too many open file/
export const FREE_DESCRIPTORS = 'close files or sockets, or raise the limit (ulimit -n)'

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

export function crashOf(end: ProcessEnd, lines: readonly string[]): (typeof CRASHES)[number] | undefined {
  return mayBeCrash(end) ? CRASHES.find(({ words }) => words.test(lines.join('\n'))) : undefined
}

export function adviceAfterSignal(signal: NodeJS.Signals): string {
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
/** A file of Node or of an installed package, or code without a file. */
const FOREIGN_FILE = /\bnode:|[\\/]node_modules[\\/]|[<>]/
const FRAME_OF_NODE = /\bnode:|\(<anonymous>\)/
/** Files of an installed zmpi, on whatever host, and of this one, whose folder may have any name. Source maps name those in src. */
const FILE_OF_ZMPI = /\/(?:dist\/lib\/\w+|zmpi\/src)\/[\w/-]+\.[jt]s:\d/
const OWN_SOURCE = `${installationOf(import.meta.url)}src/`

function isOfZmpi(line: string): boolean {
  return FILE_OF_ZMPI.test(line) || line.includes(OWN_SOURCE)
}

/** The first line, where lines of source follow. */
const PLACE = /^(?:node:|file:\/\/|\/).*:\d+$/

/** The last lines of a rank are so many, unless they are the end of an error. */
const LAST_LINES = 5
/** The message of an error may have so many lines. */
const MESSAGE_LINES = 20

const isFrame = (line: string): boolean => parseFrame(line) !== undefined

export function hasStack(lines: readonly string[]): boolean {
  return lines.some(isFrame)
}

/** The last lines. If they begin within an error that the program has printed itself, they begin with its name instead. */
export function lastLinesOf(lines: readonly string[]): readonly string[] {
  const start = Math.max(0, lines.length - LAST_LINES)
  // Node indents the frames and the properties of an error.
  const head = lines.findLastIndex((line, index) => index <= start && !/^(?:\s|\}$|$)/.test(line))
  const next = lines.findIndex((line, index) => index > head && /^[^\s}]/.test(line))
  if (head === -1 || !hasStack(lines.slice(head, next === -1 ? undefined : next))) return lines.slice(start)
  const earliest = Math.max(0, head - MESSAGE_LINES, lines.slice(0, head).findLastIndex(isFrame) + 1)
  const name = lines.slice(earliest, head + 1).findLastIndex((line) => /^(?=\S).*Error\b/.test(line))
  return lines.slice(name === -1 ? head : earliest + name)
}

/** Removes what is not of the program from an error, as Node prints it. */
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
    /^(?:\S.* )?(?:MpiError\b|\w*Error \[(?:ERR_|MpiError)|RangeError: ZMPI_|Error: Access to this API|Error: E[A-Z]+: .* '[^'/])/.test(
      line,
    ),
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
  if (facts.length === 0 || !isKnown) return withoutFrames(lines, isForeign)
  const [, code = ''] = /code: '(\w+)'/.exec(facts.join('\n')) ?? []
  return [...lines.slice(0, start), (lines[start] ?? '').slice(0, -2), ...lines.slice(end + 1)]
    .filter((line) => !isForeign(line))
    .map((line, index) => (index === 0 && !line.includes(code) ? line.replace(/\b(\w*Error):/, `$1 [${code}]:`) : line))
}

/** The last frame of an error may end with the brace that opens its properties. That brace stays. */
function withoutFrames(lines: readonly string[], isForeign: (line: string) => boolean): readonly string[] {
  const kept: string[] = []
  for (const line of lines)
    if (!isForeign(line)) kept.push(line)
    else if (line.endsWith(' {')) kept.push(`${kept.pop() ?? ''} {`)
  return kept
}

export function trimEmpty(lines: readonly string[]): readonly string[] {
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
    /Cannot use import statement outside a module|^\/.*\n[^]*SyntaxError: Unexpected token 'export'/,
  'in a CommonJS file, await stands only in async functions: call the program .mjs, or say "type": "module" in its package.json':
    /^\/.*\n.*\bawait\b.*\n\s*\^{5}\n[^]*SyntaxError: (?:await is only|missing|Unexpected reserved)/,
  'write async before the function in which this await stands':
    /^file:.*\n.*\bawait\b.*\n\s*\^{5}\n[^]*SyntaxError: Unexpected reserved word|await isn't allowed in non-async/,
  "zmpi has no MPI object: write import { world } from 'zmpi', then world.rank, and leave out Init()":
    /\bMPI\.COMM_WORLD\b[^]*TypeError: Cannot read properties of undefined|ReferenceError: MPI is not defined/,
  "an ES module has no require: write import { world } from 'zmpi', or call the program .cjs if it has no await outside of functions":
    /ReferenceError: (?:require is not defined|Cannot determine .* both '?require)/,
  'that module awaits outside of functions, so load it by await import(…), not by require': /ERR_REQUIRE_ASYNC_MODULE/,
  'a name that the module of zmpi does not have': [
    /requested module '(zmpi(?:\/\w+)?)' does not provide an export named '(\w+)'|TypeError: (pool|startPool|sharedArray|launch) is not a function/,
    importOf,
  ],
  'if $1 is a type, write type before it: import type { $1 } or export type { $1 }':
    /^(?!.*\.[cm]?js:\d+\n)[^]*(?:requested module '.+\.[cm]?ts' does not provide an export named|Named export) '(\w+)'/,
  [`zmpi has these modules: ${Object.keys(MODULES).join(', ')}`]:
    /Package subpath '.*' is not defined by .*\/zmpi\/package\.json/,
  "an import names the whole file: write '$1'": /Did you mean to import "([^"]+)"/,
  'a folder instead of a file': [/Directory import '([^']+)' .* imported from (.+)/, importOfDirectory],
  'files of $1 are missing, as during npm ci or after a deployment: install zmpi there again, or start the program again':
    /Cannot find module '(\/[^']*\/zmpi)\/dist\/lib\//,
  'an import names a file that is there, with its extension: correct that of $1 in $2':
    /Cannot find module '(\/[^']+)'.* imported from (.+)/,
  'this is an alias of tsconfig.json, which zmpirun does not read: npm install tsx, then zmpirun -n 2 node --import tsx program.ts':
    /Cannot find (?:package|module) '[@~][/']/,
  'install it for this program: npm install $1': /Cannot find (?:package|module) '([^'./][^']*)'/,
  "say what it is: import data from './$1' with { type: 'json' }":
    /Module "[^"]*?([^/"]+\.json)" needs an import attribute/,
  "Node no longer knows assert after an import: write with { type: 'json' }":
    /\bassert\s*\{\s*type\b[^]*SyntaxError: Unexpected identifier 'assert'/,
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
  'give Node $1; under --permission, each rank needs --allow-fs-read, --allow-net and --allow-addons':
    /Access to this API has been restricted\. Use (--allow-[\w-]+)/,
  [FREE_DESCRIPTORS]: NO_DESCRIPTOR,
  'write await before the call that makes this value': /is an instance of Promise: a message carries/,
  'leave it out: all ranks run this program, so each has its functions': / is a function: a message carries/,
  // The data of these classes is private, so `{ ...value }` would be empty.
  'send its text, String(value), and make the $1 again from that':
    / is an instance of (Temporal\.\w+|URL|URLSearchParams): a message carries/,
  'send its items as an array: [...value]':
    / is (?:an instance of (?:Iterator|Headers)|.*\[object Generator\].*): a message carries/,
  'export the key, and import it on the other rank': / is an instance of (?:\w*KeyObject|CryptoKey): a message carries/,
  'leave it out: a signal reaches no other rank, so give it to the call as the option signal':
    / is an instance of AbortSignal: a message carries/,
  'send its bytes: await value.bytes()': / is an instance of (?:Blob|File|Response): a message carries/,
  'send its chunks one by one: for await (const chunk of value)':
    / is (?:an instance of (?:Readable|ReadStream|ReadableStream)|.*\[object AsyncGenerator\].*): a message carries/,
  'take sharedArray of zmpi/shared, or send a typed array, which arrives as a copy':
    / is an instance of SharedArrayBuffer: a message carries/,
  'send its data as a plain object, as in { ...value }, which leaves out getters and private fields':
    / is an instance of \w+: a message carries/,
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
  'bring the files of the state back, or start anew: $1': /resume: the state in .* is not whole: .* start anew: (.+)/,
  'check the directory of the state on $1, then start the job again': /resume: rank \d+ on (\S+): /,
  'start it with -n $1': /resume: the state in .* start it with -n (\d+)/,
  'see why rank $1 has failed: this call needs it': /(?:^|\n)MpiError.* cannot complete: rank (\d+) has failed/,
  'let every rank call $1(): rank $2 has ended without it':
    /(?:^|\n)MpiError.*: ((?:barrier|broadcast|scatter|gather|allgather|alltoall|reduce|allreduce|reduceScatter|scan|exclusiveScan|duplicate|split|subset|cartesian|free|pool|counter|lock|queue|sharedArray)(?:Into|ByHost)?)\(.* cannot complete: rank (\d+) has/,
  'see whether rank $1 sends this message before it ends, with this tag and on this communicator':
    /(?:^|\n)MpiError.*: (?:receive|probe)\w*\(.* cannot complete: rank (\d+) has/,
  'see whether rank $1 receives this message, with this tag and on this communicator':
    /(?:^|\n)MpiError.*: \w+ to rank (\d+) .* has (?:freed |.* (?:without receiving|may not have received) it)/,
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

/** The path and the line of the program at which an error was thrown. */
export function placeOfError(lines: readonly string[]): string | undefined {
  if (PLACE.test(lines[0] ?? '')) return withPath(lines[0] ?? '')
  const place = lines.map(parseFrame).find((frame) => frame !== undefined && !FOREIGN_FILE.test(frame.file))
  return place && withPath(`${place.file}:${place.line}`)
}

/** @param isException whether `lines`, which `shortenStack` has left, are those of an error */
export function adviceAfterExit(
  code: number | undefined,
  lines: readonly string[],
  isException: boolean,
  command: string,
): string {
  // A program that prints an error may write words before it.
  const text = lines.join('\n').replace(/^\S.*? (?=MpiError[ :])/m, '')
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
  const place = isException ? placeOfError(lines) : undefined
  if (place !== undefined) return `see ${place}`
  if (isException && PLAIN_OBJECT.test(lines[0] ?? '')) return THROW_AN_ERROR
  const [, origin] = /^\s+at .*[\\/]node_modules[\\/]((?:@[^\\/]+[\\/])?[^\\/]+)/m.exec(text) ?? []
  if (isException)
    return origin === undefined
      ? 'the error names no line of the program; --log-level debug shows what happened before it'
      : `it comes from the package ${origin}, and names no line of the program: see where that uses it`
  // Node prints the line that awaits.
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
