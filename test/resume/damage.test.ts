/** A job whose saved state is damaged, cannot be saved, or is not all that a restart needs. */
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { hostname, tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect } from 'chai'
import { program, zmpirun, type RunResult } from '../support/zmpirun.ts'

const WORDS = [program('resumed.mjs'), '120', 'quick', '1000']
const resultOf = ({ stdout }: RunResult): string | undefined => /result .*/.exec(stdout)?.[0]
const warningsOf = ({ stderr }: RunResult): string[] => stderr.match(/(?<=warning: ).*/g) ?? []

/** @param at negative: from the end */
function flipBit(path: string, at: number): void {
  const bytes = readFileSync(path)
  const index = at < 0 ? bytes.length + at : at
  bytes.writeUInt8(bytes.readUInt8(index) ^ 1, index)
  writeFileSync(path, bytes)
}

describe('a saved state @more', function () {
  this.timeout(60_000)
  let cwd = ''
  let directory = ''
  let undisturbed: string | undefined

  const run = (ranks: number, words = WORDS, env = {}): Promise<RunResult> =>
    zmpirun(['-n', String(ranks), '--no-label', ...words], { cwd, env: { STATE: directory, ...env }, timeout: 50_000 })
  const runText = (text: string, env = {}): Promise<RunResult> => {
    const imports = `import { world } from 'zmpi'; import { resume } from 'zmpi/resume'; const directory = process.env.STATE`
    writeFileSync(join(cwd, 'program.mjs'), `${imports}\n${text}`)
    return run(2, ['program.mjs'], env)
  }
  /** Version 1 is the state before the first step, version 2 that after the last one. */
  const partOf = (version: number, rank: number): string =>
    readdirSync(directory).find((name) => name.startsWith(`${version}-`) && name.endsWith(`-${rank}.part`)) ?? ''

  before(async () => {
    cwd = mkdtempSync(join(tmpdir(), 'zmpi-damage-'))
    directory = join(cwd, 'state')
    undisturbed = resultOf(await run(2))
    expect(undisturbed).to.match(/result \d+ \d+/)
    expect(await run(2, WORDS, { STATE: join(cwd, 'saved'), FAILS_BEHIND: '1' })).to.include({ code: 3 })
  })
  after(() => rmSync(cwd, { recursive: true }))
  beforeEach(() => rmSync(directory, { recursive: true, force: true }))

  describe('that is not whole', () => {
    beforeEach(() => cpSync(join(cwd, 'saved'), directory, { recursive: true }))

    for (const [what, ranks, damage] of [
      ['has a wrong bit in its data', 2, (path: string) => flipBit(path, -3)],
      ['has a wrong bit in its data', 3, (path: string) => flipBit(path, -3)],
      ['has a wrong bit in its description', 2, (path: string) => flipBit(path, 60)],
      ['is cut off', 2, (path: string) => truncateSync(path, 100)],
      ['is gone', 2, (path: string) => rmSync(path)],
    ] as const)
      it(`gives way to the version before it, with a warning, if a part ${what}, on ${ranks} ranks`, async () => {
        const name = partOf(2, 1)
        damage(join(directory, name))
        const job = await run(ranks)
        expect(warningsOf(job)).to.deep.equal([
          `${name} in ${directory} missing or damaged: goes back to an older version`,
        ])
        expect(job.stderr).to.include('goes on from step 0;')
        expect(resultOf(job)).to.equal(undisturbed)
      })

    it('ends the job without a restart if the version before it is damaged, too, and names both parts', async () => {
      const names = [partOf(2, 1), partOf(1, 0)]
      for (const name of names) flipBit(join(directory, name), -3)
      const parts = (): string[] => readdirSync(directory).filter((name) => name.endsWith('.part'))
      const before = parts()
      const { code, stdout, stderr } = await run(2, ['--restarts', '1', ...WORDS])
      expect(code).to.equal(1)
      expect(stderr).to.include(`is not whole: ${names.join(', ')} missing or damaged`)
      expect(stderr).to.include('next: bring the files of the state back, or start anew: rm -r ')
      expect(stdout.match(/pid of rank 0|step/g)).to.deep.equal(['pid of rank 0'])
      expect(parts()).to.deep.equal(before)
    })

    it('is not taken for a new job if all its parts are gone', async () => {
      for (const name of readdirSync(directory)) if (name.endsWith('.part')) rmSync(join(directory, name))
      const { code, stderr } = await run(2)
      expect(code).to.equal(1)
      expect(stderr).to.include('is not whole: 2-*.part missing or damaged')
    })
  })

  describe('on a file system that fails once', () => {
    const faulty = (fault: string): object => ({
      NODE_OPTIONS: `--require=${JSON.stringify(program('faulty-disk.cjs'))}`,
      FAULT: fault,
      FAULT_SEEN: join(directory, 'seen'),
    })
    beforeEach(() => cpSync(join(cwd, 'saved'), directory, { recursive: true }))

    for (const fault of ['openSync .part EIO', 'readSync .part ESTALE', 'readdirSync state EIO', 'writeFile lock EIO'])
      it(`goes on from its newest version after a restart: ${fault}`, async () => {
        const job = await run(2, ['--restarts', '1', ...WORDS], faulty(fault))
        expect(job.stderr).to.match(/restart 1 of 1\n.*goes on from step 120;/)
        expect(resultOf(job)).to.equal(undisturbed)
      })

    it('names the rank and the host that have no right to it, and is not tried again', async () => {
      const { code, stderr } = await run(2, ['--restarts', '1', ...WORDS], faulty('openSync -1.part EACCES'))
      expect(code).to.equal(1)
      expect(stderr).to.include(`resume: rank 1 on ${hostname()}: cannot read ${directory}`)
      expect(stderr).to.include(`next: check the directory of the state on ${hostname()}`).and.not.include('restart 1')
    })

    it('names the rank and the host that cannot note the beginning of a run', async () => {
      const { code, stderr } = await run(2, WORDS, faulty('writeFileSync .begun EDQUOT'))
      expect(code).to.equal(1)
      expect(stderr).to.include(`resume: rank 0 on ${hostname()}: EDQUOT`)
      expect(stderr).to.include(`next: check the directory of the state on ${hostname()}`)
    })

    it('is done although the quota allows no further file at the end', async () => {
      expect(await run(2, WORDS, faulty('writeFileSync .done EDQUOT'))).to.include({ code: 0 })
      expect((await run(2)).stderr).to.include('starts anew, because the job whose state is in')
    })

    it('is not taken for a damaged one if reads return less than they were asked for', async () => {
      const job = await run(3, WORDS, faulty('readSync .part short'))
      expect([warningsOf(job), resultOf(job)], job.stderr).to.deep.equal([[], undisturbed])
    })

    it('ends with the status of its signal if a note cannot be removed', async () => {
      const text = `const { steps } = await resume(() => ({}), { directory })
        for await (const step of steps(Infinity)) if (step === 120) process.kill(process.pid, 'SIGTERM')`
      const { code, stderr } = await runText(text, faulty('rmSync .begun EIO'))
      expect(code, stderr).to.equal(143)
      expect(stderr).to.not.include('EIO')
    })

    it('keeps no descriptor if its directory cannot be synced', async () => {
      const text = `import { execSync } from 'node:child_process'
        const { steps } = await resume(() => ({}), { directory })
        for await (const step of steps(121));
        console.log(String(execSync('ls -l /proc/' + process.pid + '/fd')))`
      const { code, stdout } = await runText(text, faulty('fsyncSync state EINVAL'))
      expect([code, readdirSync(directory).includes('seen')]).to.deep.equal([0, true])
      expect(stdout).to.include('pipe').and.not.include(directory)
    })
  })

  it('gives way to the version before it, with a warning, after two runs have failed from it', async () => {
    const text = `const { state, steps } = await resume(() => ({ isBad: false }), { directory })
      if (state.isBad) throw new Error('bad state')
      for await (const step of steps(process.env.SPOILS ? Infinity : 1)) {
        if (!process.env.SPOILS || state.isBad) continue
        state.isBad = true
        if (world.rank === 0) process.kill(process.pid, 'SIGTERM')
      }`
    expect((await runText(text, { SPOILS: '1' })).code).to.equal(143)
    for (let runs = 0; runs < 2; runs++) expect(await runText(text)).to.include({ code: 1 })
    const third = await runText(text)
    expect(warningsOf(third)).to.deep.equal([
      'two runs have failed from the newest version of the state: goes back to the one before it',
    ])
    expect(third.code).to.equal(0)
  })

  it('stays if the next one cannot be written, and the job goes on', async () => {
    cpSync(join(cwd, 'saved'), directory, { recursive: true })
    const kept = [partOf(2, 0), partOf(2, 1)]
    const job = await run(2, WORDS.with(1, '130'), {
      NODE_OPTIONS: `--require=${JSON.stringify(program('full-disk.cjs'))}`,
    })
    expect(job.stderr).to.match(/could not be saved: rank 1: ENOSPC.*; older versions stay; next: make room/)
    expect(job.code).to.equal(0)
    expect(readdirSync(directory)).to.include.members(kept)
    expect(readdirSync(directory).filter((name) => name.endsWith('.new'))).to.deep.equal([])
  })

  for (const [what, options, step, warning] of [
    [
      'a message waits',
      '',
      'state.n++; if (world.rank === 0) await world.send(1, 1, { tag: 7 }); await world.barrier()',
      /^messages wait before step 1, and a restart loses them: rank 1: 1 from rank 0 with tag 7/,
    ],
    ['the steps change only a copy', '', '({ ...state }).n++', /^the state of no rank has changed from step 0 to 0/],
    [
      'the ranks differ beside their rows',
      'rows: {}',
      'state.n += world.rank + 1',
      /^what is not in `rows` differs on ranks 0 and 1/,
    ],
  ] as const)
    it(`comes with a warning if ${what}`, async () => {
      const job = await runText(`const { state, steps } = await resume(() => ({ n: 0 }), { directory, ${options} })
        for await (const _ of steps(1)) { ${step} }`)
      expect(warningsOf(job)[0], job.stderr).to.match(warning)
    })

  it('is not begun with wrong arguments, each of which is named', async () => {
    const { stdout, stderr } = await runText(`const refusals = []
      const note = async (call) => { try { await call() } catch (error) { refusals.push(error.message.split(';')[0]) } }
      const first = () => ({ n: 0 })
      await note(() => resume({ n: 0 }))
      for (const options of [60, { directory: '' }, { every: '60' }, { every: -1 }, { rows: ['n'] }, { rows: { n: 0.5 } }])
        await note(() => resume(first, options))
      const { steps } = await resume(first, { directory })
      await note(() => resume(first))
      for (const count of [-1, 0.5, undefined]) await note(() => steps(count))
      for await (const _ of steps(0));
      await note(() => steps(1))
      if (world.rank === 0) console.log(refusals.join('\\n'))`)
    expect(stdout.trimEnd().split('\n'), stderr).to.deep.equal([
      'first is an Object',
      'options is 60',
      'directory is ""',
      'every is "60"',
      'every is -1',
      'rows is an Array',
      'rows.n is 0.5',
      'resume was called a second time',
      'count is -1',
      'count is 0.5',
      'count is undefined',
      'steps was called a second time',
    ])
  })
})
