/**
 * The options of Node: how to read them, and which ones a program passes on to the ranks of its pools and sessions. These ranks import
 * modules of the program, so they must find and compile them as the program does.
 */
import { existsSync, readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { inspect } from 'node:util'
import { readOr } from './errors.ts'
import { quoteForNodeOptions } from './text.ts'

/** Options whose value is a module that runs before the program. */
export const PRELOADING: RegExp = /^(-r|--require|--import|--loader|--experimental-loader)$/

/** Whether the next word is the value of an option. Node does not tell, so this knows only the options that people write so. */
export function takesValue(option: string = ''): boolean {
  return (
    PRELOADING.test(option) ||
    /^(-C|--conditions|--env-file(-if-exists)?|--disable-warning|--process-timeout|--title)$/.test(option)
  )
}

/** The words of a text of NODE_OPTIONS. Undoes `quoteForNodeOptions`. */
export function splitNodeOptions(text: string = ''): string[] {
  const unquote = (_: string, quoted: string): string => quoted.replaceAll(/\\(.)/gs, '$1')
  const words = text.match(/(?:[^\s"]|"(?:\\.|[^"\\])*")+/gs) ?? []
  return words.map((word) => word.replaceAll(/"((?:\\.|[^"\\])*)"/gs, unquote))
}

/** Options that change how modules are loaded. Each release of Node has new experimental ones, which mostly do so or add a module. */
const LOADING_OPTION =
  /^--(no-)?(require|import|loader|conditions|enable-source-maps|preserve-symlinks|strip-types|require-module|global-search-paths|experimental-[\w-]+)(=|$)/

/**
 * Options by which Node writes profiles. Ranks write theirs beside this program's, under names of their own. In NODE_OPTIONS, these
 * would also reach the processes that tasks start.
 */
const PROFILING_OPTION = /^--(cpu|heap)-prof(-dir|-interval)?(=|$)/

/**
 * Options that harden a process, or decide how it reaches servers. Threads have them, so a program may expect that of ranks. The list
 * lacks `--tls-cipher-list` and `--secure-heap`, because `node --test` gives them to every test file.
 */
const SECURITY_OPTIONS = [
  'disable-proto|disable-sigusr1|disallow-code-generation-from-strings|frozen-intrinsics|jitless|no-addons|zero-fill-buffers',
  'enable-fips|force-fips|openssl-(config|shared-config|legacy-provider)|tls-(min|max)-v[.\\d]+|use-(system|openssl)-ca',
  'use-env-proxy|dns-result-order|no-network-family-autoselection',
]
/** Node also takes `_` for `-` in the name of an option. */
const SECURITY_OPTION = new RegExp(`^--(${SECURITY_OPTIONS.join('|').replaceAll('-', '[-_]')})(=|$)`)

/** Node has looked for files from here, unless the program has changed its directory before it loaded this file. */
const FIRST_DIRECTORY = readOr('.', () => process.cwd())

/** The options that ranks in this directory need, as words of NODE_OPTIONS. */
export function loadingOptions(directory: string = '.'): string[] {
  return ownOptions(LOADING_OPTION).map((option) => quoteForNodeOptions(locate(option, directory)))
}

export function profilingOptions(): string[] {
  return ownOptions(PROFILING_OPTION)
}

/**
 * Warns if this process has options for its security that the ranks will lack. To pass them on would break tasks that work without them,
 * such as one that calls `eval`.
 * @param given the NODE_OPTIONS of the setting `environment`. A program that gives it has chosen the options of its ranks
 */
export function warnOfSecurityOptions(call: string, given: string | undefined): void {
  if (given !== undefined) return
  const inherited = process.env['NODE_OPTIONS'] ?? ''
  const passed = joinValues(splitNodeOptions(inherited))
  const missing = ownOptions(SECURITY_OPTION).filter((option) => !passed.includes(option))
  if (missing.length === 0) return
  const all = [inherited, ...missing.map(quoteForNodeOptions)].join(' ').trim()
  process.emitWarning(
    `the ranks of ${call} run without this program's ${missing.join(' ')}; next: name their options in the settings, as in environment: { NODE_OPTIONS: ${inspect(all)} }`,
  )
}

/** This process's options of one kind, each as one word: `--require=dotenv/config`. */
function ownOptions(kind: RegExp): string[] {
  const typed = joinValues(process.execArgv)
  return [...configuredOptions(typed), ...typed].filter(
    (option) => kind.test(option) && process.allowedNodeEnvironmentFlags.has(option),
  )
}

/** Node takes no `=` behind a short option. */
const LONG_NAMES: Readonly<Record<string, string>> = { '-r': '--require', '-C': '--conditions' }

/** Among the options of Node, a word without a dash is the value of the word before it. */
function joinValues(words: readonly string[]): string[] {
  return words.flatMap((word, index) => {
    if (!word.startsWith('-')) return []
    const next = words[index + 1] ?? '-'
    return next.startsWith('-') ? word : `${LONG_NAMES[word] ?? word}=${next}`
  })
}

const CONFIG_OPTION = /^--(?:experimental-(?:default-)?)?config-file(?:=(.+))?$/s

interface NodeConfig {
  readonly nodeOptions?: Readonly<Record<string, boolean | number | string | readonly string[]>>
  readonly configs?: readonly { readonly nodeVersion: number; readonly config: NodeConfig }[]
}

let hasWarnedOfConfig = false

/** Those of Node's configuration file, if the command line names one. Node leaves them out if NODE_OPTIONS is set. */
function configuredOptions(typed: readonly string[]): string[] {
  const option = typed.findLast((one) => CONFIG_OPTION.test(one))
  if (option === undefined || process.env['NODE_OPTIONS'] !== undefined) return []
  const [, name = 'node.config.json'] = CONFIG_OPTION.exec(option) ?? []
  const file = resolve(FIRST_DIRECTORY, name)
  try {
    // Node takes a byte order mark, too.
    const whole = JSON.parse(readFileSync(file, 'utf8').trim()) as NodeConfig
    const major = parseInt(process.versions.node)
    const { nodeOptions = {} } = whole.configs?.find(({ nodeVersion }) => nodeVersion === major)?.config ?? whole
    return Object.entries(nodeOptions).flatMap(([key, value]) =>
      typeof value === 'boolean' ? `--${value ? '' : 'no-'}${key}` : [value].flat().map((one) => `--${key}=${one}`),
    )
  } catch (error) {
    if (hasWarnedOfConfig) return []
    hasWarnedOfConfig = true
    process.emitWarning(
      `the ranks get no options from ${file}: ${(error as Error).message}; next: give these options on the command line of Node`,
    )
    return []
  }
}

/** An option whose value names a module or a file, with that value. */
const OPTION_WITH_FILE = /^(--require|--import|--loader|--experimental-loader|--experimental-package-map)=(.+)$/s

/** If ranks in this directory would not find what the option names, returns the option with its file. */
function locate(option: string, directory: string): string {
  const [, name, value] = OPTION_WITH_FILE.exec(option) ?? []
  if (value === undefined) return option
  if (name === '--experimental-package-map') return `${name}=${resolve(FIRST_DIRECTORY, value)}`
  const find = (from: string): string | undefined =>
    readOr(undefined, () => createRequire(resolve(from, 'program.js')).resolve(value))
  // A directory that only other hosts have may hold the module.
  const file = existsSync(directory) && find(directory) === undefined ? find(FIRST_DIRECTORY) : undefined
  if (file === undefined) return option
  return `${name}=${name === '--require' ? file : pathToFileURL(file).href}`
}

const COMPILERS = 'tsx|ts-node|tsimp|jiti|swc|esbuild'
/** The name of a compiler is a word in the names of its packages, and mostly in those of a project's own files that register it. */
const COMPILER = new RegExp(`\\b(${COMPILERS})\\b`)
/** Systems such as Debian and Nix install a package in a directory of its name, outside of any `node_modules`. */
const PACKAGE_DIRECTORY = new RegExp(`^(node_modules|@?(${COMPILERS})(-node|-register|-kit)?)$`)

/**
 * The options in a text of NODE_OPTIONS that give a process a compiler for TypeScript, each as one word: `--import=tsx`. zmpi's loader
 * would take the files away from such a compiler.
 */
export function compilerOptions(text?: string): string[] {
  return joinValues(splitNodeOptions(text)).filter((option) => {
    const [, name = '', module = ''] = OPTION_WITH_FILE.exec(option) ?? []
    return PRELOADING.test(name) && COMPILER.test(withoutOuterDirectories(module))
  })
}

/** A path from its package on, or else its file alone. A project in `/home/esbuild-plugins` is no compiler. */
function withoutOuterDirectories(module: string): string {
  if (!/^(file:|[a-z]:|\.\.?)?[\\/]/i.test(module)) return module
  const parts = module.split(/[\\/]/)
  // If no directory is a package, the index is -1, which leaves the name of the file.
  return parts.slice(parts.findIndex((part) => PACKAGE_DIRECTORY.test(part))).join('/')
}
