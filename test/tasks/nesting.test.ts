import { execFile } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect } from 'chai'

/** The first lines of each module. If zmpi does not end the recursion, the third generation of ranks does. */
const HEAD = `import { startPool } from '${import.meta.resolve('zmpi/pool')}'
  import { startSession } from '${import.meta.resolve('zmpi/session')}'
  const depth = Number(process.env.DEPTH ?? 0)
  if (depth > 2) throw new Error('zmpi has not ended the recursion')
  const settings = { ranks: 1, environment: { DEPTH: String(depth + 1) } }
`

describe('a pool or a session whose ranks start another one', function () {
  this.timeout(120_000)
  let directory = ''

  beforeEach(() => (directory = mkdtempSync(join(tmpdir(), 'zmpi nesting '))))
  afterEach(() => rmSync(directory, { recursive: true }))

  /** Runs `main.mjs`. The text of each file begins in its line 6. */
  function run(files: Record<string, string>, NODE_OPTIONS?: string): Promise<{ stdout: string; stderr: string }> {
    for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), HEAD + text)
    const options = { cwd: directory, env: { ...process.env, NODE_OPTIONS } }
    return promisify(execFile)(process.execPath, ['main.mjs'], options).catch((failure) => failure)
  }

  const importing = (name: string): string => `const ranks = await startSession(settings)
    const result = await ranks.run(async () => void (await import('./${name}'))).catch((error) => error)
    if (depth > 0 && result instanceof Error) throw result
    if (depth === 0) console.log(result.code, result.message)`

  it('rejects if a function imports the module that starts its session @more', async () => {
    const { stdout } = await run({ 'main.mjs': importing('main.mjs') })
    expect(stdout).to.match(/^ERR_LAUNCH main\.mjs:6 starts a session within its own session.*; next: /)
  })

  it('rejects if that module is imported by way of a second session @more', async () => {
    const { stdout } = await run({ 'main.mjs': importing('other.mjs'), 'other.mjs': importing('main.mjs') })
    expect(stdout).to.match(/^ERR_LAUNCH main\.mjs:6 starts a session within its own session/)
  })

  it('rejects if the program has turned stacks off @more', async () => {
    const { stdout } = await run({ 'main.mjs': `Error.stackTraceLimit = 0; ${importing('main.mjs')}` })
    expect(stdout).to.match(/^ERR_LAUNCH a module starts a session within its own session/)
  })

  it('fails if a module of NODE_OPTIONS starts the session @more', async () => {
    const { stderr } = await run(
      { 'main.mjs': '', 'setup.mjs': 'await startSession(settings)' },
      '--import ./setup.mjs',
    )
    expect(stderr).to.include('setup.mjs:6 starts a session within its own session').and.to.include('NODE_OPTIONS')
  })

  it('lets a function import the module that starts its session only as the main module @more', async () => {
    const main = `export const rank = process.env.ZMPI_RANK
      if (import.meta.main) console.log(await (await startSession(settings)).run(async () => (await import('./main.mjs')).rank))`
    expect(await run({ 'main.mjs': main })).to.include({ stdout: "[ '0' ]\n", stderr: '' })
  })

  it('lets another line start a session within a session @more', async () => {
    const files = {
      'inner.mjs': 'export const ranks = await startSession(settings)',
      'main.mjs': `const outer = await startSession(settings)
        console.log(String(await outer.run(async () => (await import('./inner.mjs')).ranks.run(() => process.env.DEPTH))))`,
    }
    expect(await run(files)).to.include({ stdout: '2\n', stderr: '' })
  })

  const pool = `await startPool('./work.mjs', settings)`

  it('names the line of a module of tasks that starts a pool @more', async () => {
    const { stderr } = await run({ 'main.mjs': pool, 'work.mjs': `${pool}; export const task = () => {}` })
    expect(stderr).to.include('work.mjs:6 starts a pool within a pool')
  })

  it('names the line of a preloaded module that starts a pool, not the module of the tasks @more', async () => {
    const files = { 'main.mjs': '', 'setup.mjs': pool, 'work.mjs': 'export const task = () => {}' }
    const { stderr } = await run(files, '--import ./setup.mjs')
    expect(stderr).to.include('setup.mjs:6 starts a pool within a pool').and.not.to.include('work.mjs')
  })
})
