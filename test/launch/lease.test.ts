/** An agent or zmpirun that only waits for its own machine is not lost, also if that takes longer than the lease. */
import { expect } from 'chai'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { quoteForShell } from '../../src/text.ts'
import { program, Run, zmpirun } from '../support/zmpirun.ts'

const ZMPIRUN = fileURLToPath(new URL('../../../bin/zmpirun.js', import.meta.url))
const LEASE = 2
const FAR = ['--launcher', 'local', '-H', 'a,b', '--lease', String(LEASE)]
const slow = (name: string) => ({
  NODE_OPTIONS: `--require=${JSON.stringify(program('slow-files.cjs'))}`,
  ZMPI_TEST_SLOW: name,
})

describe('the lease @more', function () {
  this.timeout(60_000)
  let state = ''
  beforeEach(() => (state = mkdtempSync(join(tmpdir(), 'zt-'))))
  afterEach(() => rmSync(state, { recursive: true }))

  for (const [name, deed] of [
    ['writeFileSync', 'hands a large value to its rank'],
    ['readSync', 'takes a large value from its rank'],
  ] as const)
    it(`does not end while an agent ${deed}`, async () => {
      const settings = JSON.stringify({ launcher: 'local', hosts: 'other', lease: LEASE })
      const words = [program('large-values.mjs'), 'session', '32', settings]
      const { stderr } = await promisify(execFile)(process.execPath, words, { env: { ...process.env, ...slow(name) } })
      expect(stderr).to.equal('')
    })

  it('does not end while an agent reads the program', async () => {
    const ended = zmpirun([...FAR, program('sum.mjs')], { env: slow('program'), timeout: 50_000 })
    expect(await ended).to.include({ code: 0, stderr: '' })
  })

  it('does not end while an agent takes the directory of a saved state', async () => {
    const words = [...FAR, '-x', `STATE=${join(state, 'new.state')}`, program('resumed.mjs'), '10']
    expect(await zmpirun(words, { env: slow('claim'), timeout: 50_000 })).to.include({ code: 0, stderr: '' })
  })

  /** A job that saves state, and goes on until it is ended. */
  const endless = (): string[] => [...FAR, '-x', `STATE=${state}`, program('resumed.mjs'), '1000000', 'slow', '1000']

  it('does not end while the file system of a saved state stalls', async () => {
    const job = new Run(endless(), { env: slow('lock'), timeout: 50_000 })
    await job.until(/step 10/)
    const readLock = (): string => readFileSync(join(state, 'lock'), 'utf8')
    for (const first = readLock(); readLock() === first && job.stderr === '';) await pause(50)
    job.kill('SIGINT')
    const { code, stderr } = await job.ended
    expect(stderr).to.not.include('lost')
    expect(code).to.equal(130)
  })

  it('does not end while Ctrl-S holds the terminal of zmpirun', async () => {
    const command = [process.execPath, ZMPIRUN, ...endless()].map(quoteForShell).join(' ')
    const terminal = spawn('script', ['-qec', `exec ${command}`, '/dev/null'], { timeout: 50_000 })
    const closed = once(terminal, 'close')
    let shown = ''
    terminal.stdout.on('data', (bytes: Buffer) => (shown += bytes.toString()))
    terminal.stdin.on('error', () => {})
    while (!shown.includes('step 10') && terminal.exitCode === null) await pause(50)
    terminal.stdin.write('\x13')
    await pause(2 * LEASE * 1000)
    // Ctrl-Q and Ctrl-C.
    terminal.stdin.write('\x11\x03')
    const [code] = (await closed) as [number]
    expect(shown).to.not.include('lost')
    expect(code, shown).to.equal(130)
  })

  it('does not end while a scheduler suspends zmpirun', async () => {
    const job = new Run(endless(), { env: { JOB_ID: '7', PE_HOSTFILE: '/not/read' }, timeout: 50_000 })
    await job.until(/step 10/)
    job.kill('SIGSTOP')
    await pause(2 * LEASE * 1000)
    job.kill('SIGCONT')
    job.kill('SIGINT')
    const { code, stderr } = await job.ended
    expect(stderr).to.include('the state is saved')
    expect(code).to.equal(130)
  })

  it('ends for a zmpirun that is stopped without notice, although its port accepts connections', async () => {
    const job = new Run(endless(), { timeout: 50_000 })
    await job.until(/step 10/)
    job.kill('SIGSTOP')
    // zmpirun and its reaper.
    await job.untilProcesses((alive) => alive <= 2)
    job.kill('SIGCONT')
    expect((await job.ended).code).to.equal(69)
  })
})
