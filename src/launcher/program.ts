/**
 * The program of a job: which file it is, decided before anything is started, and the command that runs it on its host.
 *
 * A script (`.js .mjs .cjs .ts .mts .cts`) runs under this Node, anything else is executed. A relative path starts from the
 * application's working directory. A name without a slash is looked up in PATH unless it is a script.
 */
import { createRequire } from 'node:module'
import {
  accessSync,
  closeSync,
  constants,
  existsSync,
  openSync,
  readFileSync,
  readSync,
  readdirSync,
  realpathSync,
  statSync,
  type Stats,
} from 'node:fs'
import { basename, delimiter, dirname, extname, join, resolve } from 'node:path'
import { readOr } from '../errors.ts'
import { nearest } from '../nearest.ts'
import { PRELOADING, splitNodeOptions, takesValue } from '../node-options.ts'
import { ownFile } from '../package.ts'
import type { ScriptApplication } from '../protocol/agents.ts'
import { executableNames, hasDirectory } from '../protocol/windows.ts'
import type { RankStart } from './agent.ts'
import { gpuVariables } from './machine.ts'
import type { Placement } from './mapping.ts'
import { UsageError } from './option-table.ts'
import { nodeCommand } from './spawn.ts'

export interface ResolvedProgram {
  readonly kind: 'javascript' | 'typescript' | 'executable'
  readonly path: string
}

/** Whether Node runs it, as far as its name tells. */
export function isNode(program: ResolvedProgram | undefined): boolean {
  return program !== undefined && (program.kind !== 'executable' || /^node(\.exe)?$/.test(basename(program.path)))
}

const SCRIPTS = ['.js', '.mjs', '.cjs', '.ts', '.mts', '.cts']

function kindOf(program: string): ResolvedProgram['kind'] {
  if (!SCRIPTS.includes(extname(program))) return 'executable'
  return program.endsWith('ts') ? 'typescript' : 'javascript'
}

/** Whether a program is looked up in PATH. */
export function isLookedUp(program: string): boolean {
  return kindOf(program) === 'executable' && !hasDirectory(program)
}

const INTERPRETERS: Readonly<Record<string, string>> = {
  '.py': 'python3',
  '.sh': 'bash',
  '.tsx': 'node --import tsx',
  '.jsx': 'node --import tsx',
}

/**
 * @param hint ends the message if the program is refused
 * @throws {UsageError} with exit status 127 if there is no such program, or 126 if it cannot be run
 */
export function resolveProgram(
  application: ScriptApplication,
  environment: NodeJS.ProcessEnv,
  hint: string = '',
): ResolvedProgram {
  const { program, nameInPath, workingDirectory } = application
  if (!inspect(workingDirectory)?.isDirectory()) throw new UsageError(`--wdir ${workingDirectory}: not a directory`)
  if (!allows(workingDirectory, constants.X_OK))
    throw new UsageError(`--wdir ${workingDirectory}: it cannot be entered`)
  const kind = kindOf(program)
  if (isLookedUp(program)) return { kind, path: findInPath(application, environment, hint) }
  const paths = executableNames(program, environment).map((name) => resolve(workingDirectory, name))
  const byName = (): string | undefined =>
    nameInPath && readOr(undefined, () => findInPath({ ...application, program: nameInPath }, environment, hint))
  const path = paths.find((candidate) => inspect(candidate) !== undefined) ?? byName()
  if (path === undefined) throw notFound(application, `there is no ${resolve(workingDirectory, program)}`, hint)
  const obstacle = whyNotRunnable(path, kind)
  if (obstacle !== undefined) throw new UsageError(`cannot run ${path}: ${obstacle}${hint}`, 126)
  return { kind, path }
}

/** Bytes of an executable in which the names of its libraries are looked for. */
const LIBRARY_NAMES = 2 ** 20

/** Whether a compiled program needs the library of MPICH, Open MPI or Intel MPI. */
export function usesOtherMpi(path: string): boolean {
  return readOr(false, () => {
    const file = openSync(path, 'r')
    try {
      const bytes = Buffer.alloc(LIBRARY_NAMES)
      const start = bytes.subarray(0, readSync(file, bytes)).toString('latin1')
      return start.startsWith('\x7fELF') && /\0libmpi(ch)?\.so/.test(start)
    } finally {
      closeSync(file)
    }
  })
}

function whyNotRunnable(path: string, kind: ResolvedProgram['kind']): string | undefined {
  if (inspect(path)?.isDirectory()) return 'it is a directory'
  if (kind !== 'executable') return allows(path, constants.R_OK) ? undefined : 'it is not readable'
  if (allows(path, constants.X_OK)) return undefined
  const interpreter = INTERPRETERS[extname(path)]
  const advice =
    interpreter === undefined ? `and its name has none of ${SCRIPTS.join(' ')}` : `or write ${interpreter} before it`
  return `it is not executable (chmod +x), ${advice}`
}

function findInPath(application: ScriptApplication, environment: NodeJS.ProcessEnv, hint: string): string {
  const path = application.environment['PATH'] ?? environment['PATH'] ?? '/usr/local/bin:/usr/bin:/bin'
  const names = executableNames(application.program, environment)
  const candidates = path
    .split(delimiter)
    .flatMap((directory) => names.map((name) => resolve(application.workingDirectory, directory, name)))
    .filter((candidate) => inspect(candidate)?.isFile())
  const executable = candidates.find((candidate) => allows(candidate, constants.X_OK))
  if (executable !== undefined) return executable
  if (candidates[0] !== undefined) throw new UsageError(`cannot run ${candidates[0]}: it is not executable${hint}`, 126)
  throw notFound(application, 'it is not in PATH', hint)
}

function notFound(application: ScriptApplication, where: string, end: string): UsageError {
  const { program } = application
  // As a text processor writes hyphens.
  const typed = program.replace(/^[\u2010-\u2015\u2212]+/, (dashes) =>
    dashes === '\u2014' ? '--' : '-'.repeat(dashes.length),
  )
  if (typed !== program)
    return new UsageError(`${program} begins with a dash that is no hyphen, as texts have it: type ${typed}`)
  const hint = meant(application)
  return new UsageError(`program ${program} not found: ${where}${hint === undefined ? '' : `; ${hint}`}${end}`, 127)
}

function meant({ program, workingDirectory, arguments: words }: ScriptApplication): string | undefined {
  const isFile = (path: string): boolean => inspect(resolve(workingDirectory, path))?.isFile() === true
  if (/^\d+$/.test(program) && words.length > 0) return `for ${program} ranks write -n ${program}`
  // As in `zmpirun 'node program.js'`.
  if (words.length === 0 && /^\S+ \S/.test(program)) return 'if this is a command with arguments, leave out the quotes'
  if (program === 'help') return 'for all options write --help'
  const whole = words.map((_, index) => [program, ...words.slice(0, index + 1)].join(' ')).find(isFile)
  if (whole !== undefined) return `a name with spaces needs quotes: "${whole}"`
  const folder = dirname(program)
  const names = extname(program) === '' ? [] : readOr([], () => readdirSync(join(workingDirectory, folder)))
  const near = nearest(basename(program), names)
  const beside = ['', ...SCRIPTS].map((extension) => `${program}${extension}`)
  const found = [...beside, ...(near === undefined ? [] : [join(folder, near)])].find(isFile)
  const interpreter = found === program ? INTERPRETERS[extname(program)] : undefined
  if (interpreter !== undefined && !allows(resolve(workingDirectory, program), constants.X_OK))
    return `write ${interpreter} before it`
  return found && `is it ${/^\.{0,2}\//.test(found) ? '' : './'}${found}?`
}

function inspect(path: string): Stats | undefined {
  return readOr(undefined, () => statSync(path))
}

function allows(path: string, mode: number): boolean {
  return readOr(false, () => accessSync(path, mode) === undefined)
}

/** For programs in TypeScript, and for those that have no zmpi installed. */
const LOADER_FLAGS = ['--import', ownFile(import.meta.url, '../typescript/loader.js').href]

function findsZmpi(program: string): boolean {
  return readOr(false, () => createRequire(realpathSync(program)).resolve('zmpi') !== '')
}

/** The command line of the ranks of an application, on the host where they run. */
function programCommand(
  { kind, path }: ResolvedProgram,
  { arguments: words, nodeFlags = [], environment, workingDirectory }: ScriptApplication,
): readonly string[] {
  if (kind === 'executable' && (realpathSync(path) !== realpathSync(process.execPath) || runsPackageScript(words)))
    return [path, ...words]
  const options = splitNodeOptions(environment['NODE_OPTIONS'] ?? process.env['NODE_OPTIONS'])
  // `zmpirun node program.ts` is what many type.
  if (kind === 'executable')
    return nodeCommand(runsTypescript(words, options, workingDirectory) ? LOADER_FLAGS : [], ...nodeFlags, ...words)
  const needsLoader = kind === 'typescript' || importsTypescript(path, options) || !findsZmpi(path)
  return nodeCommand(needsLoader ? LOADER_FLAGS : [], ...nodeFlags, path, ...words)
}

/** `node --run` starts a further process, as `npm run` does. That one is the rank. */
function runsPackageScript(words: readonly string[]): boolean {
  const first = words.find((word, at) => (word.startsWith('-') ? /^--run(=|$)/.test(word) : !takesValue(words[at - 1])))
  return first?.startsWith('--run') === true
}

/** Whether Node runs, imports or preloads TypeScript if it gets these words. */
function runsTypescript(words: readonly string[], options: readonly string[], workingDirectory: string): boolean {
  const isScript = (word: string): boolean => !word.startsWith('-') && kindOf(word) !== 'executable'
  const at = words.findIndex((word, index) => isScript(word) && !PRELOADING.test(words[index - 1] ?? ''))
  const program = words[at]
  return (
    words.slice(0, at + 1).some((word) => kindOf(word) === 'typescript') ||
    (program !== undefined &&
      importsTypescript(resolve(workingDirectory, program), [...options, ...words.slice(0, at)]))
  )
}

/** Returns a function that tells how to start a rank of these programs. */
export function rankStarter(
  programs: readonly ResolvedProgram[],
  applications: readonly ScriptApplication[],
  environment: NodeJS.ProcessEnv,
  gpusPerRank: number | undefined,
): (placement: Placement) => Omit<RankStart, 'hasInput'> {
  const commands = programs.map((program, index) => programCommand(program, applications[index] as ScriptApplication))
  return (placement) => {
    const { application, core, host } = placement
    const { environment: given, workingDirectory } = applications[application] as ScriptApplication
    const own = { ...environment, ...given }
    const command = commands[application] as readonly string[]
    return {
      placement,
      command: core === undefined ? command : ['taskset', '-c', String(core), ...command],
      // Other hosts know their own GPUs.
      environment: host.isLocal ? { ...own, ...gpuVariables(gpusPerRank, placement, own) } : own,
      workingDirectory,
    }
  }
}

export function hasTaskset(environment: NodeJS.ProcessEnv): boolean {
  const directories = (environment['PATH'] ?? '').split(delimiter)
  return directories.some((directory) => allows(join(directory, 'taskset'), constants.X_OK))
}

/** Most JavaScript files that are read, and their most characters: a bundle is longer, and has no TypeScript beside it. */
const MOST_FILES = 32
const LONGEST = 2 ** 18

/** A relative path to a script, also in `new Worker()` or `fork()`. */
const RELATIVE_PATH = /(['"`])(\.{1,2}\/[^'"`$\n]*\.[cm]?)([jt])s\1/g

/** Whether a program names a TypeScript file, itself or in its JavaScript. False if it has a loader of its own, which ours would replace. */
function importsTypescript(program: string, options: readonly string[]): boolean {
  if (options.some((option) => PRELOADING.test(option.replace(/=.*/, '')))) return false
  // Node follows links before it looks for imports.
  const files = new Set([readOr(program, () => realpathSync(program))])
  for (const file of files) {
    const source = readOr(undefined, () => readFileSync(file, 'utf8'))
    // As in TypeScript, `./file.js` is `./file.ts` if only that exists.
    if (source === undefined && existsSync(file.replace(/js$/, 'ts'))) return true
    if (source === undefined || source.length > LONGEST) continue
    for (const { index, 2: path = '', 3: kind } of source.matchAll(RELATIVE_PATH)) {
      const named = resolve(dirname(file), `${path}${kind}s`)
      if (/[\\/]node_modules[\\/]/.test(named) || isComment(source, index)) continue
      if (kind === 't' && existsSync(named)) return true
      if (kind === 'j' && files.size < MOST_FILES) files.add(named)
    }
  }
  return false
}

/** Comments name the files of types, as in `@type {import('./types.ts').Shape}`. */
function isComment(source: string, index: number): boolean {
  const before = source.slice(source.lastIndexOf('\n', index) + 1, index)
  return /^\s*(?:\*|\/\/)|\/\*\*(?!.*\*\/)/.test(before)
}
