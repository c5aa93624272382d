/**
 * `npm run released`: checks that programs of the release keep working. It builds the release from git's history, makes the same calls and
 * commands with both, and runs the release's examples with this tree. It needs npm's registry, and takes about five minutes.
 */
import { spawnSync, type SpawnSyncReturns } from 'node:child_process'
import { cpSync, mkdirSync, mkdtempSync, readFileSync, realpathSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { say } from '../support/long-checks.ts'
import { COMMANDS, HOSTFILES, SUM } from './command-lines.ts'
import { compare, type Outcomes } from './outcomes.ts'

const RELEASE = '9d66868'
const ROOT = fileURLToPath(new URL('../../../', import.meta.url))
const PARTS = ['calls', 'commands', 'types', 'examples'] as const

const USAGE = `npm run released -- [${PARTS.join('] [')}]

  Compares this tree with the release ${RELEASE}: the parts that you name, or all.
`

function run(cwd: string, [file = '', ...words]: readonly string[], variables = {}): SpawnSyncReturns<string> {
  const env = { ...process.env, ...variables }
  return spawnSync(file, words, { cwd, env, encoding: 'utf8', input: '', maxBuffer: Infinity })
}

/** Returns the output. Throws with the end of that if the command fails. */
function runWell(directory: string, command: readonly string[]): string {
  const { status, error, stdout, stderr } = run(directory, command)
  if (status === 0) return stdout
  throw new Error(`${command.join(' ')} has failed: ${error?.message ?? `${stdout}${stderr}`.slice(-6000)}`)
}

function buildRelease(directory: string): void {
  if (run(ROOT, ['git', 'cat-file', '-e', `${RELEASE}^{commit}`]).status !== 0)
    throw new Error(`${ROOT} has no commit ${RELEASE}; next: use a clone with all history (git fetch --unshallow)`)
  say(`building ${RELEASE}`)
  runWell(ROOT, ['git', 'archive', `--output=${join(directory, 'release.tar')}`, RELEASE])
  runWell(directory, ['tar', '-xf', 'release.tar'])
  runWell(directory, ['npm', 'ci', '--no-audit', '--no-fund'])
}

/** A project that has installed this zmpi. It lies in the release, so it also finds that one's tools. */
function makeProject(release: string, name: string, zmpi: string): string {
  const project = join(release, name)
  mkdirSync(join(project, 'node_modules'), { recursive: true })
  symlinkSync(zmpi, join(project, 'node_modules/zmpi'))
  symlinkSync(join(zmpi, 'bin'), join(project, 'bin'))
  cpSync(new URL('calls.js', import.meta.url), join(project, 'calls.js'))
  const texts = { ...HOSTFILES, 'sum.mjs': SUM, 'package.json': '{ "type": "module" }' }
  for (const [file, text] of Object.entries(texts)) writeFileSync(join(project, file), text)
  return project
}

const ZMPIRUN = [process.execPath, 'bin/zmpirun.js']

/** @param earlier the project that has made these calls before */
function outcomesOfCalls(project: string, ranks: number, earlier?: string): Outcomes {
  const file = `calls-${ranks}.json`
  const files = earlier === undefined ? [file] : [file, join(earlier, file)]
  runWell(project, [...ZMPIRUN, '-n', String(ranks), 'calls.js', ...files])
  return JSON.parse(readFileSync(join(project, file), 'utf8')) as Outcomes
}

/** Status 2 is that of a wrong command line. */
function outcomesOfCommands(project: string): Outcomes {
  const outcomes: Outcomes = {}
  for (const { words, variables = {} } of COMMANDS) {
    const { status, stdout, stderr } = run(project, [...ZMPIRUN, ...words], variables)
    const output = JSON.stringify(stdout.replaceAll(project, '.'))
    const name = [...Object.entries(variables).map((pair) => pair.join('=')), 'zmpirun', ...words].join(' ')
    outcomes[name] = status === 2 ? `is refused: ${stderr.trim()}` : `exits with ${status} and prints ${output}`
  }
  return outcomes
}

/** Prints the result. Returns whether the promise holds. */
function report(title: string, before: Outcomes, now: Outcomes): boolean {
  const { promised, intended, broken } = compare(before, now)
  for (const line of broken) say(line)
  say(`${title}: ${promised} cases, ${intended} differ on purpose, ${broken.length} are broken`)
  return broken.length === 0
}

function checkTypes(release: string, project: string): boolean {
  for (const path of ['examples', 'test/types/parts.ts', 'test/types/pypar.ts'])
    cpSync(join(release, path), join(project, path), { recursive: true })
  // The tests of types import the source.
  mkdirSync(join(project, 'src'))
  writeFileSync(join(project, 'src/index.ts'), "export * from 'zmpi'\n")
  writeFileSync(join(project, 'src/pypar.ts'), "export * from 'zmpi/pypar'\n")
  const settings = { extends: '../tsconfig.json', compilerOptions: { noEmit: true }, include: ['examples', 'test'] }
  writeFileSync(join(project, 'tsconfig.json'), JSON.stringify(settings))
  const { status, stdout } = run(project, [join(release, 'node_modules/.bin/tsc')])
  say(`${stdout}types: the examples of the release ${status === 0 ? 'compile' : 'do not compile'}`)
  return status === 0
}

/** The release's own tests run its examples and the programs of its manual. */
function checkExamples(release: string, project: string): boolean {
  for (const path of ['examples', 'docs', 'README.md', 'dist/test'])
    cpSync(join(release, path), join(project, path), { recursive: true })
  say('running the examples of the release')
  const mocha = [join(release, 'node_modules/.bin/mocha'), '--exit', '--reporter', 'dot', '--timeout', '60000']
  const { status, stdout, stderr } = run(project, [...mocha, 'dist/test/examples.test.js', 'dist/test/docs.test.js'])
  say(`examples: ${status === 0 ? /\d+ passing/.exec(stdout)?.[0] : `${stdout}${stderr}`}`)
  return status === 0
}

function check(release: string, parts: readonly string[]): boolean {
  buildRelease(release)
  const [before, now] = [makeProject(release, 'before', release), makeProject(release, 'now', ROOT)]
  const checkCalls = (ranks: number): boolean =>
    report(`calls with -n ${ranks}`, outcomesOfCalls(before, ranks), outcomesOfCalls(now, ranks, before))
  const checks = {
    calls: () => [1, 2].map(checkCalls).every(Boolean),
    commands: () => report('commands', outcomesOfCommands(before), outcomesOfCommands(now)),
    types: () => checkTypes(release, now),
    examples: () => checkExamples(release, now),
  }
  return PARTS.map((part) => !parts.includes(part) || checks[part]()).every(Boolean)
}

function main(): number {
  const options = { help: { type: 'boolean', short: 'h' } } as const
  const { values, positionals } = parseArgs({ options, allowPositionals: true })
  if (values.help === true) {
    process.stdout.write(USAGE)
    return 0
  }
  const unknown = positionals.find((name) => !PARTS.some((part) => part === name))
  if (unknown !== undefined) throw new Error(`unknown part ${unknown}; legal: ${PARTS.join(', ')}`)
  const release = realpathSync(mkdtempSync(join(tmpdir(), 'zmpi-released-')))
  try {
    return check(release, positionals.length === 0 ? PARTS : positionals) ? 0 : 1
  } finally {
    rmSync(release, { recursive: true })
  }
}

try {
  process.exitCode = main()
} catch (error) {
  say((error as Error).message)
  process.exitCode = 2
}
