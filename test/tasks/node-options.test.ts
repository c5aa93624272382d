import { execFile } from 'node:child_process'
import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { expect } from 'chai'

/** Prints the `answer` of a module: here, in a pool, and in a session. Their ranks are in another working directory. */
const PROGRAM = `
  import { rmSync } from 'node:fs'
  import { startPool } from '${import.meta.resolve('zmpi/pool')}'
  import { startSession } from '${import.meta.resolve('zmpi/session')}'
  const [name, removed] = process.argv.slice(2)
  if (removed !== undefined) rmSync(removed)
  const module = import.meta.resolve('./' + name)
  await using pool = await startPool(module, { ranks: 1, workingDirectory: '/' })
  await using ranks = await startSession({ ranks: 1, workingDirectory: '/' })
  const [inSession] = await ranks.run(async (_, url) => (await import(url)).answer(), module)
  console.log((await import(module)).answer(), await pool.tasks.answer(), inSession)`

const FILES = {
  'program.mjs': PROGRAM,
  'package.json': JSON.stringify({ imports: { '#mode': { development: './mock.mjs', default: './real.mjs' } } }),
  'mock.mjs': `export default 'mock'`,
  'real.mjs': `export default 'real'`,
  'first.cjs': `globalThis.mark = '?'`,
  'preload.mjs': `globalThis.mark = (globalThis.mark ?? '') + '!'`,
  'mode.mjs': `import mode from '#mode'; export const answer = () => mode + (globalThis.mark ?? '')`,
}

const OPTIONS = { import: './preload.mjs', conditions: ['node-addons', 'development'], 'enable-source-maps': false }
const CONFIG = JSON.stringify({ nodeOptions: OPTIONS })

describe("the ranks of pools and sessions, and their program's options of Node", function () {
  this.timeout(120_000)
  let directory = ''

  beforeEach(() => (directory = mkdtempSync(join(tmpdir(), 'zmpi options '))))
  afterEach(() => rmSync(directory, { recursive: true }))

  /** @param words the options of Node, the program and its arguments */
  function run(words: string, files: Record<string, string> = {}, NODE_OPTIONS?: string) {
    for (const [name, text] of Object.entries({ ...FILES, ...files })) {
      mkdirSync(dirname(join(directory, name)), { recursive: true })
      writeFileSync(join(directory, name), text)
    }
    const env = { ...process.env, NODE_OPTIONS }
    return promisify(execFile)(process.execPath, words.split(' '), { cwd: directory, env })
  }

  it('have its conditions, and those of a pool its preloaded modules @more', async () => {
    const { stdout } = await run('-C development -r ./first.cjs --import ./preload.mjs program.mjs mode.mjs')
    expect(stdout).to.equal('mock?! mock?! mock\n')
  })

  it('have its experimental features, but no option that NODE_OPTIONS refuses @more', async () => {
    const module = `export const answer = () => typeof EventSource`
    const words = '--experimental-eventsource --experimental-test-module-mocks program.mjs feature.mjs'
    expect((await run(words, { 'feature.mjs': module })).stdout).to.equal('function function function\n')
  })

  it('import a file of TypeScript as text if it does @more', async () => {
    const files = {
      'text.mjs': `import text from './kind.mts' with { type: 'text' }; export const answer = () => typeof text`,
      'kind.mts': 'enum Kind { first }; export default Kind.first',
    }
    const { stdout } = await run('--experimental-import-text program.mjs text.mjs', files)
    expect(stdout).to.equal('string string string\n')
  })

  it('leave TypeScript to its compiler @more', async () => {
    // It stands for tsx, and compiles only this module.
    const compiled = `{ format: 'module', source: 'export const answer = () => 42', shortCircuit: true }`
    const load = `(url, context, next) => (url.endsWith('.mts') ? ${compiled} : next(url, context))`
    const files = {
      'tsx/loader.mjs': `import { registerHooks } from 'node:module'; registerHooks({ load: ${load} })`,
      'decorated.mts': '@((kind) => kind) class A {}; export const answer = (): number => 0',
    }
    expect((await run('--import ./tsx/loader.mjs program.mjs decorated.mts', files)).stdout).to.equal('42 42 42\n')
  })

  it('compile TypeScript by zmpi if only a directory of the project is named like a compiler @more', async () => {
    const files = {
      'esbuild-plugins/mark.mjs': `globalThis.mark = '!'`,
      'kind.mts': 'enum Kind { first }; export const answer = (): number => Kind.first',
    }
    // The program's own Node cannot load an enum.
    const program = PROGRAM.replace('(await import(module)).answer(), ', '')
    const words = '--import ./esbuild-plugins/mark.mjs program.mjs kind.mts'
    expect((await run(words, { ...files, 'program.mjs': program })).stdout).to.equal('0 0\n')
  })

  it('get the whole path of its package map @more', async () => {
    const files = {
      'map.json': JSON.stringify({ packages: { program: { url: './' } } }),
      'options.mjs': `import { loadingOptions } from '${import.meta.resolve('../../src/node-options.js')}'
        console.log(loadingOptions('/').join())`,
    }
    const { stdout } = await run('--experimental-package-map map.json options.mjs', files)
    expect(stdout).to.equal(`"--experimental-package-map=${join(realpathSync(directory), 'map.json')}"\n`)
  })

  describe('for its security', () => {
    const guarded = `export const answer = () => { try { return eval('"open"') } catch { return 'guarded' } }`
    const files = { 'guarded.mjs': guarded }
    const words = '--disallow_code_generation_from_strings --disable-proto throw --use-env-proxy'
    const warningsIn = (stderr: string): string[] => stderr.match(/the ranks of .*/g) ?? []

    it('are named if they lack them, with a setting that gives them and ends the warning @more', async () => {
      const before = await run(`${words} program.mjs guarded.mjs`, files, '--use-env-proxy')
      expect(before.stdout).to.equal('guarded open open\n')
      const missing = '--disallow_code_generation_from_strings --disable-proto=throw'
      const setting = `environment: { NODE_OPTIONS: '--use-env-proxy ${missing}' }`
      const warningOf = (call: string): string =>
        `the ranks of ${call} run without this program's ${missing}; next: name their options in the settings, as in ${setting}`
      expect(warningsIn(before.stderr)).to.deep.equal([warningOf('startPool'), warningOf('startSession')])

      const program = PROGRAM.replaceAll('ranks: 1', `ranks: 1, ${setting}`)
      const after = await run(`${words} program.mjs guarded.mjs`, { ...files, 'program.mjs': program })
      expect(after).to.deep.equal({ stdout: 'guarded guarded guarded\n', stderr: '' })
    })

    it('are not named for the options that node --test gives to each test file @more', async () => {
      const program = PROGRAM.replace('process.argv.slice(2)', `['guarded.mjs']`)
      const { stdout } = await run('--test program.mjs', { ...files, 'program.mjs': program })
      expect(stdout).to.include('open open open')
      expect(warningsIn(stdout)).to.deep.equal([])
    })
  })

  const major = parseInt(process.versions.node)
  const configs = [
    { nodeVersion: major - 1, config: {} },
    { nodeVersion: major, config: { nodeOptions: OPTIONS } },
  ]
  for (const [kind, option, files] of [
    ['by its usual name', '--experimental-default-config-file', { 'node.config.json': CONFIG }],
    ['with a byte order mark', '--experimental-config-file=own.json', { 'own.json': `\uFEFF${CONFIG}` }],
    ['for several versions', '--experimental-config-file=own.json', { 'own.json': JSON.stringify({ configs }) }],
  ] as const)
    it(`have the options of its configuration file ${kind} @more`, async () => {
      const { stdout } = await run(`${option} program.mjs mode.mjs`, files)
      expect(stdout).to.equal('mock! mock! mock\n')
    })

  it('leave that file out if NODE_OPTIONS is set, as Node does @more', async () => {
    const words = '--experimental-default-config-file program.mjs mode.mjs'
    const { stdout } = await run(words, { 'node.config.json': CONFIG }, '--no-deprecation')
    expect(stdout).to.equal('real real real\n')
  })

  it('start with one warning if that file is gone @more', async () => {
    const words = '--experimental-config-file=own.json program.mjs mode.mjs own.json'
    const { stdout, stderr } = await run(words, { 'own.json': CONFIG })
    expect(stdout).to.equal('mock! real real\n')
    expect(stderr.match(/the ranks get no options from .*own\.json: ENOENT.*; next: /g)).to.have.length(1)
  })
})
