import { spawnSync } from 'node:child_process'
import { closeSync, mkdtempSync, openSync, readFileSync, readdirSync, rmSync, utimesSync, writeFileSync } from 'node:fs'
import { hostname, tmpdir } from 'node:os'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import { setTimeout as pause } from 'node:timers/promises'
import { expect } from 'chai'
import { program, Run, ZMPIRUN, zmpirun } from '../support/zmpirun.ts'

const FLOOD = Array.from({ length: 100_000 }, (_, line) => `line ${line}\n`).join('')

describe('output of ranks', () => {
  for (const [deed, status] of [
    ['exit', 0],
    ['throw', 1],
    ['SIGKILL', 137],
  ] as const)
    it(`arrives whole before the end by ${deed} @more`, async () => {
      const { code, stdout } = await zmpirun(['-n', '1', program('flood.mjs'), deed])
      expect(code).to.equal(status)
      expect(stdout === FLOOD, `${stdout.length} of ${FLOOD.length} characters`).to.equal(true)
    })

  it('of several ranks arrives whole, in order and in whole lines', async () => {
    const { stdout } = await zmpirun(['-n', '2', program('flood.mjs'), 'exit'])
    for (const rank of [0, 1]) {
      const own = stdout.split('\n').filter((line) => line.startsWith(`[${rank}] `))
      expect(own.map((line) => `${line.slice(4)}\n`).join('') === FLOOD).to.equal(true)
    }
  })

  it('stays byte for byte what it was, without a newline at its end too @more', async () => {
    const { bytes } = await zmpirun(['-n', '1', program('bytes.mjs')])
    const all = Buffer.from(Array.from({ length: 256 }, (_, value) => value))
    expect(bytes.equals(Buffer.concat([all, Buffer.from('€\nno newline at the end')]))).to.equal(true)
  })

  it('waits for a slow reader @more', async () => {
    const run = new Run(['-n', '1', program('flood.mjs'), 'exit'], { holdsOutput: true })
    await pause(300)
    run.drain()
    const { code, stdout } = await run.ended
    expect(code).to.equal(0)
    expect(stdout === FLOOD).to.equal(true)
  })

  it('ends the job when its reader is gone @more', async () => {
    const run = new Run(['-n', '2', program('lasting.mjs'), 'write'])
    await run.until(/x\n/)
    run.closeOutput()
    const { code, stderr } = await run.ended
    expect(code).to.equal(141)
    expect(stderr).to.equal('')
  })

  for (const [option, script, status] of [
    ['--no-label', 'echo out; exit 3', 3],
    ['--no-label', 'echo out', 0],
    ['--no-label', 'echo lost >&2; echo out', 1],
    ['--display-map', 'echo out', 1],
    ['--stats', 'echo lost >&2; echo out; exit 3', 3],
  ] as const)
    it(`arrives, and the job goes on, when stderr is on a full disk: ${option} ${script} @more`, async () => {
      const within = ['sh', '-c', 'exec "$@" 2>/dev/full', 'sh']
      const { code, stdout } = await zmpirun([option, '-n', '1', 'sh', '-c', script], { within })
      expect([code, stdout]).to.deep.equal([status, 'out\n'])
    })

  it('is copied by --output', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'zmpi-test-'))
    try {
      await zmpirun(['-n', '2', '--output', directory, 'sh', '-c', 'echo out $ZMPI_RANK; echo err $ZMPI_RANK >&2'])
      expect(readFileSync(join(directory, 'rank-1.out'), 'utf8')).to.equal('out 1\n')
      expect(readFileSync(join(directory, 'rank-0.err'), 'utf8')).to.equal('err 0\n')
    } finally {
      rmSync(directory, { recursive: true })
    }
  })

  it('of two jobs does not go to the same files: the second job is refused, and the first keeps its output @more', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'zmpi-test-'))
    try {
      const first = new Run(['-n', '2', '--output', directory, 'sh', '-c', 'echo first; cat'], {
        stdin: new PassThrough(),
      })
      await first.until(/first/)
      const second = await zmpirun(['-n', '1', '--output', directory, 'echo', 'second'])
      expect([second.code, second.stdout]).to.deep.equal([2, ''])
      expect(second.stderr).to.equal(
        `zmpirun: --output ${directory}: zmpirun ${first.pid} on ${hostname()} is writing there; ` +
          `give each job a directory of its own: --output ${directory}/2\n`,
      )
      first.kill('SIGKILL')
      await first.ended
      expect(readFileSync(join(directory, 'rank-0.out'), 'utf8')).to.equal('first\n')
      expect((await zmpirun(['-n', '1', '--output', directory, 'echo', 'second'])).code).to.equal(0)
      const kept = ['rank-0.err', 'rank-0.out', 'rank-1.err.1', 'rank-1.out.1']
      expect(readdirSync(directory).toSorted()).to.deep.equal(kept)
    } finally {
      rmSync(directory, { recursive: true })
    }
  })

  it('may go where a job was lost with its machine @more', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'zmpi-test-'))
    writeFileSync(join(directory, '.zmpirun'), 'zmpirun 1 on lost')
    utimesSync(join(directory, '.zmpirun'), 1, 1)
    expect((await zmpirun(['-n', '1', '--output', directory, 'true'])).code).to.equal(0)
    expect(readdirSync(directory).toSorted()).to.deep.equal(['rank-0.err', 'rank-0.out'])
    rmSync(directory, { recursive: true })
  })

  it('of a process that outlives its rank in a session of its own does not hold the job, with which it ends @more', async () => {
    const { code, stdout } = await zmpirun(['-n', '1', 'sh', '-c', 'setsid sleep 30 & echo started'])
    expect([code, stdout]).to.deep.equal([0, 'started\n'])
  })

  it('of such a process ends with the job, also where TMPDIR has a letter beyond ASCII @more', async () => {
    const TMPDIR = mkdtempSync(join(tmpdir(), 'zt-é'))
    const { code, stdout } = await zmpirun(['-n', '1', 'sh', '-c', 'setsid sleep 30 & echo started'], {
      env: { TMPDIR },
    })
    rmSync(TMPDIR, { recursive: true })
    expect([code, stdout]).to.deep.equal([0, 'started\n'])
  })

  for (const [how, env] of [
    ['', {}],
    [' without koffi, too', { NODE_OPTIONS: `--require=${JSON.stringify(program('without-koffi.cjs'))}` }],
  ] as const)
    it(`may go through /dev/stdout and /dev/stderr${how} @more`, async () => {
      const words = ['-n', '1', 'sh', '-c', 'echo out > /dev/stdout; echo err > /dev/stderr']
      const { stdout, stderr } = await zmpirun(words, { env })
      expect([stdout, stderr]).to.deep.equal(['out\n', 'err\n'])
    })

  it('keeps its order where stdout and stderr lead to one file @more', async () => {
    for (const ranks of ['1', '2']) {
      const run = new Run(['-n', ranks, program('both.mjs')], { within: ['sh', '-c', 'exec "$@" 2>&1', 'sh'] })
      const lines = (await run.ended).stdout.split('\n').filter((line) => !line.startsWith('[1]'))
      expect(lines.map((line) => line.replace('[0] ', ''))).to.deep.equal([
        ...Array.from({ length: 100 }, (_, line) => `line ${line}`),
        '',
      ])
    }
  })

  it('keeps the stack of a rank apart where stdout and stderr lead to one file @more', async () => {
    const script = 'process.on("exit", () => console.log("at the end")); throw new Error("on purpose")'
    const within = ['sh', '-c', 'exec "$@" 2>&1', 'sh']
    const { stdout } = await new Run(['-n', '2', 'node', '-e', script], { within }).ended
    expect(stdout.match(/Error: on purpose/g)).to.have.length(1)
    expect(stdout).to.match(/at the end\n[^]*zmpirun: rank . on .*exited with code 1\n {2}its last words:/)
  })

  it('on stderr arrives whole after a Node child of the rank has thrown @more', async () => {
    const { code, stderr } = await zmpirun(['-n', '1', program('parent.mjs')])
    expect(code).to.equal(0)
    expect(stderr).to.match(/^Error: of a child$/m)
    expect(stderr.match(/^line \d+ /gm)).to.have.length(5000)
  })

  it('does not carry the log of --verbose @more', async () => {
    const { stdout, stderr } = await zmpirun(['-n', '1', '--verbose', 'echo', 'hello'])
    expect(stdout).to.equal('hello\n')
    const lines = stderr
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line) as { msg: string; command?: string[]; code?: number })
    expect(lines.find(({ msg }) => msg === 'rank started')?.command?.slice(1)).to.deep.equal(['hello'])
    expect(lines.find(({ msg }) => msg === 'rank ended')?.code).to.equal(0)
  })
})

describe('a log that cannot be synced @more', function () {
  this.timeout(30_000)
  let directory = ''
  beforeEach(() => (directory = mkdtempSync(join(tmpdir(), 'zo-'))))
  afterEach(() => rmSync(directory, { recursive: true }))

  // koffi synced stderr at the exit before 3.6.0, and hung if that failed.
  it('lets zmpirun end', () => {
    /** Linux refuses to sync a file that was opened so. */
    const O_PATH = 0o10000000
    const path = join(directory, 'log')
    writeFileSync(path, '')
    const log = openSync(path, O_PATH)
    const { status } = spawnSync(process.execPath, [ZMPIRUN, '-n', '1', 'true'], {
      stdio: ['ignore', 'ignore', log],
      timeout: 20_000,
      killSignal: 'SIGKILL',
    })
    closeSync(log)
    expect(status).to.equal(0)
  })

  /** Runs a job whose rank ends with `ownStatus`. The sync of one stream fails with `code`. */
  function run(stream: string, code: string, ownStatus: number, target: number | 'pipe') {
    const words = ['--require', program('unsynced-log.cjs'), ZMPIRUN, '-n', '1', 'sh', '-c', `exit ${ownStatus}`]
    const env = { ...process.env, UNSYNCED: `${stream} ${code}` }
    return spawnSync(process.execPath, words, { env, stdio: ['ignore', target, target] }).status
  }

  for (const [stream, code, ownStatus, status] of [
    ['stdout', 'ENOSPC', 0, 1],
    ['stdout', 'EDQUOT', 0, 1],
    ['stderr', 'EIO', 0, 1],
    ['stdout', 'ENOSPC', 3, 3],
  ] as const)
    it(`is named, and a job that ends with ${ownStatus} gives ${status}, after ${code} on ${stream}`, () => {
      const path = join(directory, 'log')
      const log = openSync(path, 'w')
      const ended = run(stream, code, ownStatus, log)
      closeSync(log)
      expect(ended).to.equal(status)
      expect(readFileSync(path, 'utf8').match(/^.*may be incomplete.*$/gm)).to.deep.equal([
        `zmpirun: the file of ${stream} may be incomplete: ${code}, fsync; next: check the room and the quota of its disk`,
      ])
    })

  it('is not synced if it is a pipe', () => {
    expect(run('stdout', 'EIO', 0, 'pipe')).to.equal(0)
  })
})
