/**
 * What a user asks zmpirun for, checked and complete: the options of a command line, with their defaults. Hosts and programs
 * are looked up later, in plan.ts.
 *
 * A command line is divided into programs, each with its options as they were typed: `[options] program [arguments] : …`. The first word
 * that is no option is the program, and all that follows it is the program's own. Options of other launchers are replaced by those of
 * zmpirun, and options of Node go to Node. Values are checked when they are read.
 */
import { resolve } from 'node:path'
import { nearest } from '../nearest.ts'
import { takesValue } from '../node-options.ts'
import type { ScriptApplication } from '../protocol/agents.ts'
import type { TransportChoice } from '../protocol/environment.ts'
import { quoteForNodeOptions } from '../text.ts'
import { readTextFile } from './hosts.ts'
import { MAXIMUM_RANKS, OPTIONS, NAMES, SYNONYMS, UsageError, type OptionName, type Synonym } from './option-table.ts'
import { readPorts } from './remote/addresses.ts'

export interface Application extends ScriptApplication {
  /** Ranks of this program, or the fewest and the most; undefined: all slots. */
  readonly ranks: number | readonly [fewest: number, most: number] | undefined
  /** An option of Node that stands right before the program and has no value. The user may have meant the program as its value. */
  readonly optionBefore?: string
}

export interface LaunchOptions {
  readonly applications: readonly Application[]
  readonly ranksPerHost: number | undefined
  readonly hosts: string | undefined
  readonly hostfile: string | undefined
  readonly mapBy: 'slot' | 'node'
  readonly bindTo: 'none' | 'core'
  readonly oversubscribe: boolean
  /** undefined: every rank sees all GPUs. */
  readonly gpusPerRank: number | undefined
  /** undefined: labelled when there is more than one rank. */
  readonly label: boolean | undefined
  readonly timestamp: boolean
  readonly outputDirectory: string | undefined
  readonly stdin: number | 'all' | 'none'
  /** Seconds for the whole job; undefined: no limit. */
  readonly timeout: number | undefined
  /** Restarts in a row without a saved state of a later step between them. @default 0 */
  readonly restarts: number
  /** Messages that nobody received are an error. */
  readonly strict: boolean
  /** Seconds between SIGTERM and SIGKILL. @default 5, and 25 for ranks that save their state */
  readonly killGrace: number | undefined
  readonly transport: TransportChoice
  /** Name of a network interface, or a subnet as `10.0.0.0/8`; undefined: found by itself. */
  readonly interface: string | undefined
  /** Everything that listens on a network takes one of these ports, as `40000-40100`; undefined: any free one. */
  readonly ports: string | undefined
  /** How agents are started on other hosts; undefined: found by itself. */
  readonly launcher: 'ssh' | 'slurm' | 'local' | 'qrsh' | 'pbs' | 'flux' | undefined
  /** Seconds of silence after which another host is taken for lost. @default 5 */
  readonly lease: number
  /** Nothing that goes over the network is encrypted, and nobody there has to prove who they are. */
  readonly insecure: boolean
  readonly sshArguments: string | undefined
  readonly stats: boolean
  readonly watch: boolean
  /** Absolute: `FILE.html` or `FILE.json`. */
  readonly trace: string | undefined
  readonly displayMap: boolean
  readonly dryRun: boolean
  readonly logLevel: LogLevel
}

export type LogLevel = (typeof LOG_LEVELS)[number]
const LOG_LEVELS = ['trace', 'debug', 'info', 'warn', 'error', 'fatal', 'silent'] as const

/** The request of a command line: a job, or a text on stdout. */
type ParsedCommand =
  | { readonly type: 'run'; readonly options: LaunchOptions; readonly notes: readonly string[] }
  | { readonly type: 'help' | 'completion' | 'version' }

export interface CommandSurroundings {
  /** For `-x NAME`, and for options that have a variable. */
  readonly environment: NodeJS.ProcessEnv
  /** Absolute; for relative `--wdir` and `--output`. */
  readonly workingDirectory: string
}

/** Reads a command line, without `node` and the script. */
export function parseCommandLine(argv: readonly string[], surroundings: CommandSurroundings): ParsedCommand {
  const { parts, notes } = readLine(argv)
  const values = OptionValues.join(parts.map((part) => part.values))
  const type = (['help', 'completion', 'version'] as const).find((name) => values.flag(name))
  if (type !== undefined) return { type }
  const applications = parts.map((part, index) => readApplication(part, index, parts, surroundings))
  const options = { applications, ...readJobOptions(values, surroundings) }
  return { type: 'run', options, notes: [...notes, ...misplacedRanks(options)] }
}

/** `zmpirun p.ts -n 3` is legal, and seldom meant. */
function misplacedRanks({ applications, ranksPerHost }: LaunchOptions): string[] {
  const [{ ranks, program, arguments: words } = { ranks: 0, program: '', arguments: [] }] = applications
  const index = words.findIndex((word, at) => /^--?np?$/.test(word) && /^\d+$/.test(words[at + 1] ?? ''))
  if (ranks !== undefined || ranksPerHost !== undefined || index === -1) return []
  const typed = `${words[index]} ${words[index + 1]}`
  return [
    `"${typed}" stands after ${program}, which gets it; to start ${words[index + 1]} ranks write it before: zmpirun ${typed} ${program}`,
  ]
}

const SCRIPT = /\.[cm]?[jt]s$/

function readApplication(
  part: CommandPart,
  index: number,
  parts: readonly CommandPart[],
  surroundings: CommandSurroundings,
): Application {
  // First of all: `-n ring.ts` takes the program for its value.
  const ranks = readRanks(part, parts.length)
  const [program, ...programArguments] = part.command
  if (program === undefined || program === '') {
    const where = parts.length === 1 ? '' : ` in part ${index + 1} of ${parts.length} (parts are divided by a lone ":")`
    const hint = colonHint(parts[index - 1]?.command[0])
    const [taken = 'zmpirun [options] program [arguments]'] = OPTIONS.flatMap(({ name }) => {
      const script = part.values.texts(name).find((value) => SCRIPT.test(value))
      return script === undefined ? [] : `${script} is the value of ${spell(name)}, which needs one`
    })
    throw new UsageError(`no program given${where}: ${taken}${hint}`)
  }
  return {
    ranks,
    program,
    arguments: programArguments,
    environment: readEnvironment(part, surroundings.environment),
    workingDirectory: resolve(surroundings.workingDirectory, part.values.text('wdir') ?? '.'),
    ...(part.optionBefore === undefined ? {} : { optionBefore: part.optionBefore }),
  }
}

function readRanks({ values }: CommandPart, parts: number): Application['ranks'] {
  const text = values.texts('n').at(-1) ?? ''
  const range = /^(\d+):(\d+)$/.exec(text)?.slice(1).map(Number)
  if (range === undefined) return values.integer('n', 1, MAXIMUM_RANKS)
  const [fewest = 0, most = 0] = range
  if (fewest < 1 || most < fewest || most > MAXIMUM_RANKS)
    throw illegal('n', text, `the fewest and the most ranks, as 4:8, from 1 to ${MAXIMUM_RANKS}`)
  if (parts > 1) throw illegal('n', text, 'one number for each program, if there are several')
  return [fewest, most]
}

function readEnvironment({ values, nodeOptions }: CommandPart, own: NodeJS.ProcessEnv): Record<string, string> {
  const environment: Record<string, string> = {}
  for (const setting of values.texts('x')) {
    const [, name, value] = /^([A-Za-z_][A-Za-z0-9_]*)(?:=(.*))?$/s.exec(setting) ?? []
    if (name === undefined) throw illegal('x', setting, 'NAME or NAME=VALUE, the name of letters, digits and _')
    const effective = value ?? own[name]
    if (effective === undefined)
      throw new UsageError(`-x ${name}: ${name} is not set here; set it, or give a value: -x ${name}=VALUE`)
    environment[name] = effective
  }
  if (nodeOptions.length > 0) {
    const others = environment['NODE_OPTIONS'] ?? own['NODE_OPTIONS'] ?? ''
    environment['NODE_OPTIONS'] = [others, ...nodeOptions].join(' ').trim()
  }
  return environment
}

export function readJobOptions(
  given: OptionValues,
  surroundings: Pick<CommandSurroundings, 'environment' | 'workingDirectory'>,
): Omit<LaunchOptions, 'applications'> {
  if (given.flag('host') && given.flag('hostfile')) throw new UsageError('give either --host or --hostfile, not both')
  if (given.flag('label') && given.flag('no-label')) throw new UsageError('give either --label or --no-label, not both')
  const hosts = [...new Set(given.texts('host'))]
  if (hosts.length > 1)
    throw new UsageError(
      `--host ${hosts.join(' and ')}: all programs of the line share the same hosts: name them once, as --host ${hosts.join()}`,
    )
  const absolute = (path: string | undefined): string | undefined =>
    path === undefined ? undefined : resolve(surroundings.workingDirectory, path)
  const stdin = given.text('stdin', /^(\d{1,5}|all|none)$/, 'a rank, all or none') ?? '0'
  const defaults = readDefaults(surroundings.environment)
  return {
    ranksPerHost: given.integer('ppn', 1, MAXIMUM_RANKS),
    hosts: given.text('host'),
    hostfile: given.text('hostfile'),
    mapBy: given.choice('map-by', ['slot', 'node']) ?? 'slot',
    bindTo: given.choice('bind-to', ['none', 'core']) ?? 'none',
    oversubscribe: given.flag('oversubscribe'),
    gpusPerRank: given.integer('gpus-per-rank', 1, MAXIMUM_RANKS),
    label: given.flag('label') ? true : given.flag('no-label') ? false : undefined,
    timestamp: given.flag('timestamp'),
    outputDirectory: absolute(given.text('output')),
    stdin: stdin === 'all' || stdin === 'none' ? stdin : Number(stdin),
    timeout: given.seconds('timeout') || undefined,
    restarts: given.integer('restarts', 0, MAXIMUM_RANKS) ?? 0,
    strict: given.flag('strict'),
    killGrace: given.seconds('kill-grace') ?? defaults.killGrace,
    transport: given.choice('transport', TRANSPORTS) ?? defaults.transport,
    interface: given.text('interface', /^[A-Za-z0-9][A-Za-z0-9._:/-]*$/, 'a name as eth0 or a subnet as 10.0.0.0/8'),
    ports: readPorts('--ports', given.text('ports')) ?? defaults.ports,
    launcher: given.choice('launcher', ['ssh', 'slurm', 'local', 'qrsh', 'pbs', 'flux']),
    lease: given.seconds('lease', 0.5) ?? defaults.lease,
    insecure: given.flag('insecure'),
    sshArguments: given.text('ssh-args'),
    stats: given.flag('stats'),
    watch: given.flag('watch'),
    trace: absolute(given.text('trace', /\.(html|json)$/, 'a file whose name ends in .html or .json')),
    displayMap: given.flag('display-map'),
    dryRun: given.flag('dry-run'),
    logLevel: given.choice('log-level', LOG_LEVELS) ?? (given.flag('verbose') ? 'info' : 'warn'),
  }
}

const TRANSPORTS = ['auto', 'zmq', 'shm'] as const

/** Variables that are read where their option is not given. An empty one counts as not set. */
export function readDefaults(
  environment: NodeJS.ProcessEnv,
): Pick<LaunchOptions, 'transport' | 'lease' | 'ports' | 'killGrace'> {
  const wanted = environment['ZMPI_TRANSPORT'] || 'auto'
  const transport = TRANSPORTS.find((name) => name === wanted)
  if (transport === undefined) throw illegalVariable('ZMPI_TRANSPORT', wanted, 'auto, zmq or shm')
  const lease = secondsOf('ZMPI_LEASE', environment, 5, 2_147_483)
  const killGrace = environment['ZMPI_KILL_GRACE'] ? secondsOf('ZMPI_KILL_GRACE', environment, 0) : undefined
  return { transport, lease, killGrace, ports: readPorts('ZMPI_PORTS', environment['ZMPI_PORTS']) }
}

/** Reads a variable that has seconds, from 0.5 on. */
export function secondsOf(name: string, environment: NodeJS.ProcessEnv, otherwise: number, most = 86_400): number {
  const text = environment[name] || `${otherwise}`
  if (Number(text) >= 0.5 && Number(text) <= most) return Number(text)
  throw illegalVariable(name, text, `seconds from 0.5 to ${most}`)
}

function illegalVariable(name: string, text: string, legal: string): UsageError {
  return new UsageError(`${name} is ${JSON.stringify(text)}; legal: ${legal}`)
}

interface CommandPart {
  readonly values: OptionValues
  /** Options that Node gets, as it spells them. */
  readonly nodeOptions: readonly string[]
  readonly optionBefore: string | undefined
  readonly command: readonly string[]
}

/** Returns the programs of a command line, and warnings about a line that is accepted. */
function readLine(argv: readonly string[]): {
  readonly parts: readonly CommandPart[]
  readonly notes: readonly string[]
} {
  const words = [...argv]
  const parts: CommandPart[] = []
  const notes = new Set<string>()
  do parts.push(readPart(parts.at(-1), words, notes))
  while (words.shift() === ':')
  return { parts, notes: [...notes] }
}

/** Takes the words of one part; what is left begins with the colon after it. */
function readPart(before: CommandPart | undefined, words: string[], notes: Set<string>): CommandPart {
  const values = new OptionValues()
  const nodeOptions: string[] = []
  let optionBefore: string | undefined
  let isAlone = false
  for (;;) {
    const [word] = words
    if (word === undefined || word === ':' || !/^-./s.test(word)) break
    words.shift()
    optionBefore = undefined
    if (word === '--') break
    const [, name = '', inline] = /^--?([^=]+)(?:=([^]*))?$/.exec(word) ?? []
    if (inline !== undefined) words.unshift(inline)
    /** Takes the next words. @param what is missing if there are too few */
    const take = (count: number, what = count === 1 ? 'a value' : `${count} values`): string => {
      const taken = words.splice(0, Math.max(count, inline === undefined ? 0 : 1))
      if (taken.length < count || (taken.includes(':') && inline === undefined))
        throw new UsageError(`${quote(word)} needs ${what}`)
      return taken.join(' ')
    }
    const option = OPTIONS.find((candidate) => candidate.name === name || candidate.alias === name)
    const synonym = findSynonym(name, words)
    if (synonym?.hint !== undefined) notes.add(`${spell(name)} ${quote(words[0] ?? '')}: ${synonym.hint}`)
    if (synonym !== undefined && synonym.hint === undefined) {
      const value = take(synonym.takes ?? 1)
      const whole = inline === undefined && value !== '' ? `${quote(word)} ${quote(value)}` : quote(word)
      if (synonym.instead !== undefined) throw new UsageError(`${whole} is no option of zmpirun: ${synonym.instead}`)
      if (synonym.ignored !== undefined) notes.add(`${whole} is ignored: ${synonym.ignored}`)
      words.unshift(...sameWords(synonym, value))
    } else if (option?.value !== undefined) values.add(option.name, take(1, `a value: ${option.value}`))
    else if (option !== undefined) {
      if (inline !== undefined) throw new UsageError(`${spell(name)} takes no value`)
      values.add(option.name, '')
    } else if (name === 'single') isAlone = true
    else if (name === 'app' || name === 'configfile') words.unshift(...linesAsParts(readTextFile(take(1), '--app')))
    else if (process.allowedNodeEnvironmentFlags.has(word.replace(/=[^]*/, ''))) {
      const takes = inline !== undefined || takesValue(word)
      nodeOptions.push(nodeOption(takes ? `${word.replace(/=[^]*/, '')}=${take(1)}` : word))
      if (!takes && !word.startsWith('--no-')) optionBefore = word
    } else throw unknownOption(word, words[0], colonHint(before?.command[0]))
  }
  const end = isAlone ? -1 : words.indexOf(':')
  return { values, nodeOptions, optionBefore, command: words.splice(0, end === -1 ? words.length : end) }
}

function findSynonym(name: string, words: readonly string[]): Synonym | undefined {
  const spelt = name.replaceAll('_', '-')
  return SYNONYMS.find(
    ({ names, when, takes = 1 }) =>
      names.split(' ').includes(spelt) && (when === undefined || when.test(words.slice(0, takes).join(' '))),
  )
}

/** The words of zmpirun that mean the same as a synonym with this value. */
function sameWords({ same = [], when }: Synonym, value: string): readonly string[] {
  if (typeof same === 'function') return same(value)
  const groups = when?.exec(value) ?? []
  return same.map((word) =>
    word.replace(/\$([&\d])/g, (_, key: string) => (key === '&' ? value : (groups[Number(key)] ?? ''))),
  )
}

/** The word as NODE_OPTIONS takes it. */
function nodeOption(word: string): string {
  // `-r=x` would be a file of that name.
  return quoteForNodeOptions(word.replace(/^-r=/, '--require=').replace(/^-C=/, '--conditions='))
}

function linesAsParts(text: string): string[] {
  const lines = text.split(/\r\n|\n|\r/).map((line) => line.replace(/^\s*#.*/, '').trim())
  return lines
    .filter((line) => line !== '')
    .flatMap((line, index) => [...(index === 0 ? [] : [':']), ...splitWords(line)])
}

/** Splits a text as a shell would: spaces divide, quotes and backslashes hold together. */
export function splitWords(text: string, origin = '--app'): string[] {
  const words: string[] = []
  let rest = text.trim()
  while (rest !== '') {
    const [word] = /^(?:[^\s'"\\]|'[^']*'|"(?:[^"\\]|\\.)*"|\\.)+/s.exec(rest) ?? []
    if (word === undefined) throw new UsageError(`${origin} ${JSON.stringify(text)}: a quote is not closed`)
    rest = rest.slice(word.length).trimStart()
    words.push(
      word.replaceAll(
        /'([^']*)'|"((?:[^"\\]|\\.)*)"|\\(.)/gs,
        (_, single?: string, double?: string, escaped?: string) =>
          single ?? double?.replaceAll(/\\(["\\$`])/g, '$1') ?? escaped ?? '',
      ),
    )
  }
  return words
}

/** The end of a message about what follows a colon, which may have been meant as an argument of the program before it. */
export function colonHint(program: string | undefined): string {
  return program === undefined
    ? ''
    : `; if the ":" is an argument of ${quote(program)}, write --single before ${quote(program)}`
}

/** The end of a message about a program that cannot be run, and that may be the value of an option of Node. */
export function valueHint({ optionBefore, program, arguments: words }: Application): string {
  if (optionBefore === undefined || words.length === 0 || SCRIPT.test(program)) return ''
  return `; if ${quote(program)} is the value of ${optionBefore}, write ${optionBefore}=${quote(program)}`
}

/** An option as a command must have it. If its value was left out, Node would take the program for that. */
function withValue(option: string, next: string | undefined): string {
  if (!takesValue(option)) return quote(option)
  const isMissing = next === undefined || next.startsWith('-') || SCRIPT.test(next)
  return isMissing ? `${option}=VALUE` : `${option} ${quote(next)}`
}

function unknownOption(word: string, next: string | undefined, end: string): UsageError {
  // zsh does not divide $OPTIONS into words.
  const [, quoted] = /^--?([\w-]+) +\S/.exec(word) ?? []
  if (quoted !== undefined && NAMES.includes(quoted))
    return new UsageError(`${quote(word)} is one word: leave out the quotes; in zsh write \${=NAME} for a variable`)
  const name = word.replace(/=.*$/s, '')
  if (/^--?(?:np?|N)\d+$|^-[Hfx][!-~]{1,80}$/.test(word))
    return new UsageError(`unknown option ${quote(name)}: write ${word.replace(/^-+(np?|.)/, '-$1 ')}`)
  const bare = name.replace(/^-+/, '')
  const ofNode = [...process.allowedNodeEnvironmentFlags].map((option) => option.replace(/^-+/, ''))
  ofNode.sort((a, b) => a.length - b.length)
  const near =
    nearest(bare, NAMES) ?? nearest(bare, ofNode) ?? ofNode.find((option) => bare.length > 4 && option.startsWith(bare))
  const advice = near === undefined ? adviceBySynonym(bare) : `did you mean ${spell(near)}?`
  if (advice !== undefined) return new UsageError(`unknown option ${quote(name)}: ${advice}${end}`)
  const ofNodeAlone = `; for an option that only Node itself takes write zmpirun -n 2 node ${withValue(word, next)} program.js`
  return new UsageError(
    `unknown option ${quote(name)}: zmpirun --help shows all${word.startsWith('--') ? ofNodeAlone : ''}${end}`,
  )
}

/** The name may be that of another launcher's option: misspelt, or with a value for which `SYNONYMS` has no line. */
function adviceBySynonym(name: string): string | undefined {
  const known = SYNONYMS.flatMap(({ names }) => names.split(' '))
  const near = nearest(name, known)
  if (near === undefined) return undefined
  const { same, instead } = SYNONYMS.find(({ names }) => names.split(' ').includes(near)) as Synonym
  const [own = spell(near)] = typeof same === 'object' ? same : []
  return instead ?? `did you mean ${own}?`
}

/** Longest time that a timer of Node can measure, in seconds. */
const MAXIMUM_SECONDS = 2_147_483

/** The options of one part of the line, or of all, as they were typed: each is checked when it is read. */
export class OptionValues {
  readonly #values = new Map<OptionName, string[]>()

  static join(parts: readonly OptionValues[]): OptionValues {
    const all = new OptionValues()
    for (const part of parts)
      for (const [name, values] of part.#values) for (const value of values) all.add(name, value)
    return all
  }

  add(name: OptionName, value: string): void {
    this.#values.set(name, [...this.texts(name), value])
  }

  flag(name: OptionName): boolean {
    return this.#values.has(name)
  }

  texts(name: OptionName): readonly string[] {
    return this.#values.get(name) ?? []
  }

  /** An option may be repeated with the same value. */
  text(name: OptionName, form: RegExp = /[^]/, legal = 'a text that is not empty'): string | undefined {
    const [text, second] = new Set(this.texts(name))
    if (second !== undefined)
      throw new UsageError(`${spell(name)} is given twice: ${JSON.stringify(text)} and ${JSON.stringify(second)}`)
    if (text !== undefined && !form.test(text)) throw illegal(name, text, legal)
    return text
  }

  integer(name: OptionName, minimum: number, maximum: number): number | undefined {
    return this.#number(name, /^\d+$/, minimum, maximum, `a whole number from ${minimum} to ${maximum}`)
  }

  seconds(name: OptionName, minimum: number = 0): number | undefined {
    const legal = `seconds from ${minimum} to ${MAXIMUM_SECONDS}, fractions allowed`
    return this.#number(name, /^(\d+\.?\d*|\.\d+)$/, minimum, MAXIMUM_SECONDS, legal)
  }

  #number(name: OptionName, form: RegExp, minimum: number, maximum: number, legal: string): number | undefined {
    const text = this.text(name, form, legal)
    if (text === undefined) return undefined
    if (Number(text) < minimum || Number(text) > maximum) throw illegal(name, text, legal)
    return Number(text)
  }

  choice<T extends string>(name: OptionName, choices: readonly T[]): T | undefined {
    const text = this.text(name)
    const choice = choices.find((candidate) => candidate === text)
    if (text !== undefined && choice === undefined) throw illegal(name, text, `one of ${choices.join(', ')}`)
    return choice
  }
}

function spell(name: string): string {
  return name.length <= 2 ? `-${name}` : `--${name}`
}

/** A word of the user as it was typed, or in quotes where it has more than printable characters, or very many. */
function quote(word: string): string {
  if (/^[!-~]{1,80}$/.test(word)) return word
  return JSON.stringify(word.length > 80 ? `${word.slice(0, 80)}…` : word)
}

function illegal(name: OptionName, value: string, legal: string): UsageError {
  const shown = value.length > 200 ? `${value.slice(0, 200)}…` : value
  return new UsageError(`${spell(name)} ${JSON.stringify(shown)}: must be ${legal}`)
}
