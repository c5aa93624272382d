import { expect } from 'chai'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { program, Run, zmpirun } from '../support/zmpirun.ts'

const OVER_QUOTA = program('over-quota.mjs')
const exit = (...deeds: string[]) => ['-n', String(deeds.length), program('exit.mjs'), ...deeds]

function times(text: string, part: string): number {
  return text.split(part).length - 1
}

describe('the first failure', () => {
  for (const [deed, message] of [
    ['throw', 'thrown on purpose'],
    ['reject', 'rejected on purpose'],
  ] as const)
    it(`of a rank that ends by ${deed} is told with its stack, once @more`, async () => {
      const { code, stdout, stderr } = await zmpirun(exit('wait', deed, 'wait'))
      expect(code).to.equal(1)
      expect(times(stdout + stderr, `Error: ${message}`)).to.equal(1)
      expect(stderr).to.match(new RegExp(`\\| Error: ${message}\\n {2}\\| {5}at .*exit\\.mjs:\\d+:\\d+`))
      expect(stderr).not.to.include('\0')
    })

  it('is told once when all ranks throw @more', async () => {
    const { stdout, stderr } = await zmpirun(exit('throw', 'throw', 'throw'))
    expect(times(stdout + stderr, 'Error: thrown on purpose')).to.equal(1)
  })

  it('shows the last lines that the rank wrote to stderr', async () => {
    const { stderr } = await zmpirun(['-n', '1', 'sh', '-c', 'echo the disk is full >&2; exit 9'])
    expect(stderr).to.include('| the disk is full\n')
  })

  for (const [mistake, report] of [
    ['file', /\| failed: Error: ENOENT: .*\n(?: {2}\| {5}at .*prints-error.*\n)+ {2}next: a relative path/],
    ['barrier', /\| failed: MpiError \[ERR_RANK_EXITED\]: barrier.*\n {2}next: let every rank call barrier\(\)/],
  ] as const)
    it(`has the error that the program has printed itself, and its next step: ${mistake} @more`, async () => {
      const { code, stderr } = await zmpirun([
        '-n',
        mistake === 'file' ? '1' : '2',
        program('prints-error.mjs'),
        mistake,
      ])
      expect(code).to.equal(4)
      expect(stderr).to.match(report)
    })

  describe('of a rank that leaves and cleans up before its error ends it @more', () => {
    const CLEANS_UP = program('cleans-up.mjs')

    for (const way of ['barrier', 'receive', 'send', 'free', 'deadlock'])
      it(`is that error, although the other ranks fail earlier: ${way}`, async () => {
        const { code, stdout, stderr } = await zmpirun(['-n', '3', CLEANS_UP, way, '1000'])
        expect(stderr).to.match(/^zmpirun: rank 1 .* exited with code 1\n[^]*\| Error: the real cause\n/m)
        expect(stdout + stderr).not.to.include('MpiError')
        expect(code).to.equal(1)
      })

    for (const words of [['any'], ['chain'], ['mutual'], ['mutual', 'finalize']])
      it(`is that error, although the other ranks also fail for each other: ${words.join(' ')}`, async () => {
        const { stderr } = await zmpirun(['-n', '4', program('fails-in-turn.mjs'), ...words])
        expect(stderr).to.match(/^zmpirun: rank 1 .* exited with code 1\n[^]*\| Error: the real cause\n/m)
      })

    it('is that error in a loop of steps, so the job restarts', async () => {
      const cwd = mkdtempSync(join(tmpdir(), 'zmpi-test-'))
      try {
        const { code, stderr } = await zmpirun(['-n', '2', '--restarts', '1', CLEANS_UP, 'steps', '500', 'state'], {
          cwd,
        })
        expect([code, times(stderr, '| Error: the real cause')], stderr).to.deep.equal([1, 2])
      } finally {
        rmSync(cwd, { recursive: true })
      }
    })

    it('is the earlier one at once if the rank has left by mistake, and waits for a message', async () => {
      const cwd = mkdtempSync(join(tmpdir(), 'zmpi-test-'))
      try {
        const { code, stderr } = await zmpirun(['-n', '2', CLEANS_UP, 'break', '0', 'state'], { cwd })
        expect(code).to.equal(70)
        expect(stderr).to.include('rank 1 has left the loop after 4 steps').and.not.include('still ran')
      } finally {
        rmSync(cwd, { recursive: true })
      }
    })

    it('is the earlier one if that takes too long, and the report names the rank', async () => {
      const { code, stderr } = await zmpirun(['-n', '2', CLEANS_UP, 'send', '1000000'])
      expect(code).to.equal(1)
      expect(stderr)
        .to.match(/^zmpirun: rank 0 .* exited with code 1\n/m)
        .and.include('rank 1 still ran 5 s later')
        .and.include('next: see whether rank 1 receives this message')
    })
  })

  it('comes at once, not when the others have ended @more', async () => {
    const run = new Run(['--kill-grace', '60', '-n', '2', 'sh', '-c', script])
    await run.until(/zmpirun: rank 0 .* exited with code 3/)
    expect(run.processes().length).to.be.greaterThan(1)
    run.kill('SIGINT')
    expect((await run.ended).code).to.equal(3)
  })
  // Rank 0 ends as soon as rank 1 cannot be asked to end any more.
  const script = `
    if [ $ZMPI_RANK = 0 ]; then until [ -e "$ZMPI_JOB_DIR/deaf" ]; do sleep 0.01; done; exit 3; fi
    trap '' TERM; : > "$ZMPI_JOB_DIR/deaf"; while :; do sleep 0.1; done`

  it('names TMPDIR if no socket can be made there @more', async () => {
    const { code, stderr } = await zmpirun(['-n', '2', '--transport', 'zmq', program('no-socket.mjs')])
    expect(code).to.equal(70)
    expect(stderr)
      .to.match(/cannot listen at ipc:\S+: \w/)
      .and.include('next: set TMPDIR')
  })

  it('names the user if a rank may not make its socket @more', async () => {
    // Root would make it all the same.
    const within = process.getuid?.() === 0 ? ['setpriv', '--bounding-set', '-dac_override'] : []
    const { stderr } = await zmpirun(['-n', '2', '--transport', 'zmq', program('no-socket.mjs'), 'denied'], { within })
    expect(stderr).to.include('next: let the rank keep its user')
  })

  for (const [refused, words, said] of [
    ['.new', [OVER_QUOTA, 'resume'], /rank 0: EDQUOT: disk quota exceeded.*next: make room for three versions/],
    ['lock', [OVER_QUOTA, 'resume'], /cannot write to \S+: EDQUOT: disk quota exceeded/],
    ['.part', [OVER_QUOTA, 'array'], /Error: EDQUOT: disk quota exceeded.*\.npy.*; next: make room for the whole file/],
    ['.out', ['--output', 'logs', OVER_QUOTA], /cannot write \S+ \(EDQUOT\)/],
    ['.html', ['--trace', 'trace.html', OVER_QUOTA], /cannot be written: EDQUOT: disk quota exceeded/],
  ] as const)
    it(`names the quota, which Node does not know, if that refuses the file *${refused} @more`, async () => {
      const cwd = mkdtempSync(join(tmpdir(), 'zmpi-test-'))
      try {
        const env = { REFUSED: refused, NODE_OPTIONS: `--require=${JSON.stringify(program('quota.cjs'))}` }
        expect((await zmpirun(['-n', '1', ...words], { cwd, env })).stderr).to.match(said)
      } finally {
        rmSync(cwd, { recursive: true })
      }
    })

  it('leaves a handler of uncaught exceptions in peace @more', async () => {
    const { code, stderr } = await zmpirun(['-n', '1', program('survivor.mjs')])
    expect(code).to.equal(0)
    expect(stderr).to.equal('survived\n')
  })

  it('comes to a worker thread that wants to communicate, and to nobody else @more', async () => {
    const { code, stdout, stderr } = await zmpirun(['-n', '2', '--no-label', program('worker-speaks.mjs')])
    const lines = [0, 1].map(
      (rank) =>
        `a worker thread of rank ${rank} cannot communicate: its main thread can. Pass the data on by postMessage`,
    )
    expect(stdout.trim().split('\n').toSorted()).to.deep.equal(lines)
    expect([code, stderr]).to.deep.equal([0, ''])
  })

  it('of an exception in a worker thread that is handled is none @more', async () => {
    const { code, stderr } = await zmpirun(['-n', '1', program('worker.mjs')])
    expect(code).to.equal(0)
    expect(stderr).to.equal('worker failed: in the worker\n')
  })
})
