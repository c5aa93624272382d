import { spawnSync } from 'node:child_process'
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { expect } from 'chai'
import { CONTAINER, program, Run, zmpirun, type RunResult } from '../support/zmpirun.ts'

const RESUMED = program('resumed.mjs')
const resultOf = ({ stdout }: RunResult): string | undefined => /result .*/.exec(stdout)?.[0]

describe('a loop that goes on from saved state', () => {
  let cwd = ''
  let undisturbed: string | undefined

  const run = (...words: string[]): Promise<RunResult> => zmpirun(['-n', '2', ...words], { cwd, timeout: 60_000 })

  before(async () => {
    cwd = mkdtempSync(join(tmpdir(), 'zmpi-resume-'))
    undisturbed = resultOf(await run(RESUMED, '120'))
    expect(undisturbed).to.match(/result \d+ \d+/)
  })
  after(() => rmSync(cwd, { recursive: true }))
  beforeEach(() => {
    for (const name of readdirSync(cwd)) rmSync(join(cwd, name), { recursive: true })
  })

  it('ends with the same bits after Ctrl-C, and then the same command starts anew @more', async () => {
    const words = ['-n', '2', RESUMED, '120', 'slow']
    const first = new Run(words, { cwd, timeout: 60_000 })
    await first.until(/step 40/)
    first.kill('SIGINT')
    const { code, stderr } = await first.ended
    expect(code).to.equal(130)
    const [, directory = '', step = ''] =
      /state is saved in (\S+); the same command goes on from step (\d+)/.exec(stderr) ?? []
    expect(directory).to.equal(join(cwd, 'resumed.mjs_120_slow.state'))
    const second = await run(...words.slice(2))
    expect(second.stderr).to.include(`goes on from step ${step}; the state is in ${directory}`)
    expect(second.stdout).not.to.include('step 0\n')
    expect(resultOf(second)).to.equal(undisturbed)
    const third = await run(RESUMED, '120', 'slow')
    expect(third.stderr).to.include('starts anew')
    expect(third.stdout).to.include('step 0\n')
  })

  it('warns if any rank goes on from the state of another program, or of other arguments @more', async () => {
    const text = `import { resume } from 'zmpi/resume'
      const { state, steps } = await resume(() => ({ count: 0 }))
      const { count } = state
      for await (const step of steps(Infinity))
        if (state.count++ === count && process.env.ZMPI_RANK === '0') process.kill(process.pid, 'SIGTERM')`
    for (const name of ['first.mjs', 'second.mjs']) writeFileSync(join(cwd, name), text)
    const warningsOf = async (...second: string[]): Promise<string[]> => {
      const { stderr } = await zmpirun(['--oversubscribe', '-n', '1', 'first.mjs', ':', '-n', '2', ...second], { cwd })
      expect(stderr).to.include('the state is saved')
      return stderr.match(/(?<=warning: ).*/g) ?? []
    }
    for (let runs = 0; runs < 2; runs++) expect(await warningsOf('second.mjs', 'a')).to.deep.equal([])
    expect(await warningsOf('first.mjs', 'b')).to.deep.equal([
      'first.mjs is not the program that has saved this state, or has changed since',
      'the arguments of the program were others: a',
    ])
  })

  it('warns if a program of node -e goes on from the state of another one @more', () => {
    const warningsOf = (step: number): string[] => {
      const text = `import { resume } from '${import.meta.resolve('zmpi/resume')}'
        const { state, steps } = await resume(() => ({ sum: 0 }))
        const { sum } = state
        for await (const _ of steps(Infinity)) if ((state.sum += ${step}) === sum + ${step}) process.kill(process.pid)`
      const { stderr } = spawnSync(process.execPath, ['--input-type=module', '-e', text], { cwd, encoding: 'utf8' })
      expect(stderr).to.include('the state is saved')
      return stderr.match(/(?<=warning: ).*/g) ?? []
    }
    expect([1, 1, 1000].map(warningsOf)).to.deep.equal([
      [],
      [],
      ['node is not the program that has saved this state, or has changed since'],
    ])
  })

  it('saves and ends after SIGUSR2, by which a scheduler warns of the end @more', async () => {
    const job = new Run(['-n', '2', RESUMED, 'Infinity', 'slow', '1000'], { cwd, timeout: 60_000 })
    await job.until(/step 10/)
    job.kill('SIGUSR2')
    const { code, stderr } = await job.ended
    expect(code).to.equal(140)
    expect(stderr).to.match(/the same command goes on from step \d\d/)
  })

  it('leaves SIGUSR2 to a program that listens to it @more', async () => {
    const text = `import { resume } from 'zmpi/resume'
      let isHeard = false
      process.once('SIGUSR2', () => (isHeard = true))
      const { state, steps } = await resume(() => ({ after: 0 }))
      for await (const step of steps(Infinity)) {
        if (step === 0) process.kill(process.pid, 'SIGUSR2')
        await new Promise((resolve) => setTimeout(resolve, 5))
        if (isHeard && ++state.after === 100) break
      }`
    writeFileSync(join(cwd, 'listens.mjs'), text)
    expect(await zmpirun(['-n', '1', 'listens.mjs'], { cwd })).to.include({ code: 0, stderr: '' })
  })

  describe('with a signal in a step that ends by break @more', () => {
    const text = `import { resume } from 'zmpi/resume'
      import { world } from 'zmpi'
      const { state, steps } = await resume(() => ({ count: 0 }))
      for await (const step of steps(Infinity)) {
        if (++state.count < 3) continue
        await world.barrier()
        if (process.env.SIGNAL) process.kill(process.pid, process.env.SIGNAL)
        break
      }
      console.log('result', state.count)`
    beforeEach(() => writeFileSync(join(cwd, 'breaks.mjs'), text))

    for (const [where, words] of [
      ['on one host', []],
      ['on two hosts', ['--launcher', 'local', '-H', 'a,b']],
    ] as const)
      it(`runs the code behind the loop only in the next job, ${where}`, async () => {
        const first = await run(...words, '-x', 'SIGNAL=SIGTERM', 'breaks.mjs')
        expect(first).to.include({ code: 143, stdout: '' })
        expect(first.stderr.match(/left by break .* goes on from an earlier save/g)).to.have.length(1)
        expect(resultOf(await run(...words, 'breaks.mjs'))).to.equal('result 3')
      })

    it('ends with the status of the signal, without zmpirun', () => {
      mkdirSync(join(cwd, 'node_modules'))
      symlinkSync(new URL('../../..', import.meta.url), join(cwd, 'node_modules/zmpi'))
      const options = { cwd, env: { ...process.env, SIGNAL: 'SIGINT' }, encoding: 'utf8' } as const
      expect(spawnSync(process.execPath, ['breaks.mjs'], options)).to.include({ status: 130, stdout: '' })
    })

    it('goes on behind the loop after SIGUSR1', async () => {
      const result = await run('-x', 'SIGNAL=SIGUSR1', 'breaks.mjs')
      expect([result.code, resultOf(result)]).to.deep.equal([0, 'result 3'])
    })
  })

  describe('with slow steps @more', () => {
    /** A file wakes each step, which then gives the event loop no turn. */
    function writeProgram(every: number, body: string): void {
      const text = `import { stat } from 'node:fs/promises'
        import { resume } from 'zmpi/resume'
        const block = (milliseconds) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, milliseconds)
        const { state, steps } = await resume(() => ({ count: 0 }), { every: ${every} })
        for await (const step of steps(3)) {
          await stat('.')
          state.count++
          ${body}
        }`
      writeFileSync(join(cwd, 'slow.mjs'), text)
    }

    for (const [where, words] of [
      ['on one host', []],
      ['on two hosts', ['--launcher', 'local', '-H', 'a,b']],
    ] as const)
      it(`begins no further step after a signal, ${where}`, async () => {
        writeProgram(1000, "process.kill(process.pid, 'SIGINT'); block(300)")
        const { code, stderr } = await run(...words, 'slow.mjs')
        expect(code).to.equal(130)
        expect(stderr).to.include('the same command goes on from step 1\n')
      })

    it('warns if a step outlasts the grace', async () => {
      writeProgram(1000, "process.kill(process.ppid, 'SIGTERM'); block(Infinity)")
      const { code, stderr } = await run('--kill-grace', '0.2', 'slow.mjs')
      expect(code).to.equal(143)
      expect(stderr.match(/killed before they have saved their state.*--kill-grace/g)).to.have.length(1)
    })

    it('saves after the step in which `every` has passed, without zmpirun', () => {
      writeProgram(1.5, 'if (step < 2) block(step === 0 ? 300 : 1500)')
      mkdirSync(join(cwd, 'node_modules'))
      symlinkSync(new URL('../../..', import.meta.url), join(cwd, 'node_modules/zmpi'))
      expect(spawnSync(process.execPath, ['slow.mjs'], { cwd }).status).to.equal(0)
      // Version 1 is the first state, and the last version follows the last step.
      expect(readdirSync(join(cwd, 'slow.mjs.state')).join()).to.match(/\b[34]\.done/)
    })

    it('saves after each step that is longer than `every`', async () => {
      writeProgram(1, 'if (step < 2) block(3000)')
      expect(await run('slow.mjs')).to.include({ code: 0 })
      expect(readdirSync(join(cwd, 'slow.mjs.state'))).to.include('4.done')
    })
  })

  describe('in a job array', () => {
    const text = `import { resume } from 'zmpi/resume'
      const { SGE_TASK_ID: index, STATE: directory } = process.env
      const { state, steps } = await resume(() => ({ index }), { directory })
      console.log('has the state of job', state.index)
      for await (const step of steps(Infinity)) if (process.env.ZMPI_RANK === '0') process.kill(process.pid, 'SIGTERM')`
    const runJob = (index: string, ...words: string[]): Promise<RunResult> =>
      zmpirun(['--no-label', ...words, 'sweep.mjs'], { cwd, env: { SGE_TASK_ID: index } })
    beforeEach(() => writeFileSync(join(cwd, 'sweep.mjs'), text))

    it('gives each job a state of its own', async () => {
      await runJob('1', '-n', '1')
      expect((await runJob('2', '-n', '1')).stdout).to.equal('has the state of job 2\n')
      expect((await runJob('1', '-n', '1')).stderr).to.match(/goes on from step \d+; the state is in \S+mjs@1\.state;/)
    })

    it('warns if a job goes on from the state of another one @more', async () => {
      const words = ['-n', '1', '-x', 'STATE=common']
      await runJob('1', ...words)
      expect((await runJob('1', ...words)).stderr).not.to.include('warning')
      expect((await runJob('2', ...words)).stderr).to.include(
        'job 1 of an array has saved this state, and this is job 2',
      )
    })
  })

  /** Starts a job that may restart once, and kills a rank. */
  async function killed(count: number, options: readonly string[] = [], within: readonly string[] = []): Promise<Run> {
    const words = ['-n', '2', '--restarts', '1', ...options, RESUMED, String(count), 'slow']
    const job = new Run(words, { cwd, within, timeout: 60_000 })
    const [, pid = ''] = await job.until(/pid of rank 1: (\d+)[^]*step 40/)
    process.kill(Number(pid), 'SIGKILL')
    return job
  }

  it('restarts after a rank was killed', async () => {
    const result = await (await killed(120)).ended
    expect(result.code).to.equal(0)
    expect(result.stderr).to.include('restart 1 of 1')
    expect(resultOf(result)).to.equal(undisturbed)
  })

  it('says in its figures that it has started again @more', async () => {
    const words = 'The job has started again (1): these are the figures of its last run.'
    expect((await (await killed(120, ['--stats'])).ended).stderr).to.include(words)
    const quoted = `for word; do words="$words '$word'"; done`
    const inTerminal = 'exec script -qec "stty rows 50 columns 100; exec $words" /dev/null'
    const terminal = ['sh', '-c', `${quoted}; ${inTerminal}`, 'sh']
    expect((await (await killed(600, ['--watch'], terminal)).ended).stdout).to.include(words)
  }).timeout(120_000)

  it('goes on after process.exit(0) in a step, and is done after a break @more', async () => {
    expect((await run(RESUMED, '120', 'exits')).code).to.equal(0)
    expect((await run(RESUMED, '120', 'exits')).stderr).to.match(/goes on from step \d/)
    expect((await run(RESUMED, '120', 'breaks')).code).to.equal(0)
    expect((await run(RESUMED, '120', 'breaks')).stderr).to.include('starts anew')
  })

  it('ends with an error if one rank leaves it before the others @more', async () => {
    const { code, stderr } = await run(RESUMED, '120', 'one breaks')
    expect(code).not.to.equal(0)
    expect(stderr).to.match(/has left the loop after \d steps, and rank \d /)
  })

  it('names the line of the loop if the state cannot be saved @more', async () => {
    const { code, stderr } = await run(RESUMED, '120', 'unsavable')
    expect(code).to.equal(1)
    expect(stderr).to.include('state.made is an instance of Made')
    expect(stderr).to.match(/next: see .+resumed\.mjs:\d+/)
  })

  it('keeps its file system mounted during the loop, for a host that shuts down @more', async () => {
    const text = `
      import { execSync, spawnSync } from 'node:child_process'
      import { resume } from 'zmpi/resume'
      execSync('mkdir disk && mount -t tmpfs none disk')
      const isUsed = () => spawnSync('umount', ['disk']).status !== 0
      for await (const _ of (await resume(() => ({}), { directory: 'disk/state' })).steps(1)) console.log(isUsed())
      console.log(isUsed())`
    writeFileSync(join(cwd, 'mounts.mjs'), text)
    const { stdout, stderr } = await zmpirun(['-n', '1', '--no-label', 'mounts.mjs'], { cwd, within: CONTAINER })
    expect(stdout, stderr).to.equal('true\nfalse\n')
  })

  it('never advises to remove a directory that has other files, and warns of a state behind the last step @more', async () => {
    const env = { STATE: '.' }
    writeFileSync(join(cwd, 'results.txt'), '')
    const first = new Run(['-n', '2', RESUMED, '10000', 'slow'], { cwd, env, timeout: 60_000 })
    await first.until(/step 10/)
    first.kill('SIGINT')
    await first.ended
    const { stderr } = await zmpirun(['-n', '2', RESUMED, '5'], { cwd, env })
    expect(stderr).to.include('to start anew: remove the files *.part').and.not.include('rm -r')
    expect(stderr).to.match(/the saved state is that after \d+ steps, although the loop has only 5/)
  })

  for (const [mistake, text, message] of [
    ['a Map as the state', 'await resume(() => new Map())', 'the result of first() is a Map; legal: a plain object'],
    ['a misspelt option', 'await resume(() => ({}), { evry: 1 })', 'did you mean every?'],
    ['a short name of an option', "await resume(() => ({}), { dir: 'here' })", 'did you mean directory?'],
    [
      'two loops at once',
      `const all = (await resume(() => ({}), { directory: new URL('./state', import.meta.url) })).steps(9)
       await Promise.all([1, 2].map(async () => { for await (const step of all); }))`,
      'two loops take steps at once',
    ],
  ] as const)
    it(`refuses ${mistake} @more`, async () => {
      writeFileSync(join(cwd, 'wrong.mjs'), `import { resume } from 'zmpi/resume'\n${text}`)
      const { code, stderr } = await run('wrong.mjs')
      expect(stderr).to.include(message)
      expect(code).to.equal(1)
    })

  it('ends its loop with an error that the program can catch, if a step calls finalize() @more', async () => {
    const text = `import { finalize } from 'zmpi'
      import { resume } from 'zmpi/resume'
      const { steps } = await resume(() => ({}), { every: 0 })
      try {
        for await (const step of steps(Infinity)) await finalize()
      } catch (error) {
        console.log(error.code)
      }`
    writeFileSync(join(cwd, 'ends.mjs'), text)
    expect(await run('--no-label', 'ends.mjs')).to.include({ code: 0, stdout: 'ERR_FREED\n'.repeat(2) })
    mkdirSync(join(cwd, 'node_modules'))
    symlinkSync(new URL('../../..', import.meta.url), join(cwd, 'node_modules/zmpi'))
    rmSync(join(cwd, 'ends.mjs.state'), { recursive: true })
    const alone = spawnSync(process.execPath, ['ends.mjs'], { cwd, encoding: 'utf8', timeout: 20_000 })
    expect(alone, alone.stderr).to.include({ status: 0, stdout: 'ERR_FREED\n' })
  })

  it('says what to do if the loop is within a pool @more', async () => {
    const text = `import { pool } from 'zmpi/pool'
      import { resume } from 'zmpi/resume'
      await pool({ nothing() {} }, () => resume(() => ({})))`
    writeFileSync(join(cwd, 'wrong.mjs'), text)
    expect((await run('wrong.mjs')).stderr).to.include('let all ranks call resume() before, and pool(')
  })

  it('restarts after a rank was killed in a task of a pool @more', async () => {
    const text = `import { existsSync, writeFileSync } from 'node:fs'
      import { pool } from 'zmpi/pool'
      import { resume } from 'zmpi/resume'
      const twice = (n) => {
        if (n < 2 || existsSync('killed')) return 2 * n
        writeFileSync('killed', '')
        process.kill(process.pid, 'SIGKILL')
      }
      const { state, steps } = await resume(() => ({ sum: 0 }))
      for await (const step of steps(4)) state.sum += await pool({ twice }, (remotes) => remotes.twice(step))
      console.log('result', state.sum)`
    writeFileSync(join(cwd, 'pool.mjs'), text)
    const result = await run('--restarts', '1', 'pool.mjs')
    expect(result.stderr).to.include('restart 1 of 1')
    expect(resultOf(result)).to.equal('result 12')
  })

  it('works in a program that is text on the command line @more', () => {
    const text = `const { steps } = await (await import(${JSON.stringify(import.meta.resolve('zmpi/resume'))})).resume(() => ({}))
      for await (const step of steps(1)) console.log('step', step)`
    const { stdout } = spawnSync(process.execPath, ['--input-type=module', '-e', text], { cwd, encoding: 'utf8' })
    expect(stdout).to.equal('step 0\n')
  })

  it('lets no second job use the directory @more', async () => {
    const first = new Run(['-n', '2', RESUMED, '10000', 'slow'], { cwd, timeout: 60_000 })
    await first.until(/step 10/)
    const { code, stderr } = await run(RESUMED, '10000', 'slow')
    expect(code).to.equal(1)
    expect(stderr).to.match(/resumed\.mjs_10000_slow\.state is in use by process \d+ on /)
    first.kill('SIGINT')
    expect((await first.ended).code).to.equal(130)
  })

  it('takes the directory over from a killed job that nobody has collected @more', async () => {
    // The first process of a container, such as torchrun, often leaves zombies. `sleep` does so, too.
    const within = ['sh', '-c', '"$@" & echo "zmpirun $!"; exec sleep 60', 'sh']
    const first = new Run(['-n', '2', RESUMED, '120', 'slow'], { cwd, within, timeout: 60_000 })
    const [, pid] = await first.until(/zmpirun (\d+)[^]*step 10/)
    process.kill(Number(pid), 'SIGKILL')
    await first.untilProcesses((alive) => alive === 1)
    const second = await run(RESUMED, '120', 'slow')
    first.kill('SIGKILL')
    await first.ended
    expect(resultOf(second), second.stderr).to.equal(undisturbed)
  })

  it('keeps the directory from other jobs until its last run is over @more', async () => {
    const job = await killed(120)
    const lock = join(cwd, 'resumed.mjs_120_slow.state', 'lock')
    let isOver = false
    const look = (): void => {
      if (isOver) return
      // At the end of the job, the lock goes before zmpirun does.
      if (!/result/.test(job.stdout)) expect(existsSync(lock)).to.equal(true)
      setImmediate(look)
    }
    look()
    expect((await job.ended).code).to.equal(0)
    isOver = true
    expect(existsSync(lock)).to.equal(false)
  })

  it('takes the directory over from a host that has not renewed its lock for 20 s @more', async () => {
    const state = join(cwd, 'resumed.mjs_10.state')
    mkdirSync(state)
    writeFileSync(join(state, 'lock'), 'process 1 on elsewhere\njob\nhost\n1 1\n'.padEnd(512))
    const begun = performance.now()
    const { code, stderr } = await run(RESUMED, '10')
    expect(code, stderr).to.equal(0)
    expect(performance.now() - begun).to.be.greaterThan(19_000)
    expect(stderr).to.match(/^zmpirun: process 1 on elsewhere has locked \S+; this job waits up to 20 s .*\n$/)
  }).timeout(60_000)

  it('warns once if a save takes long, but not if a step does @more', async () => {
    const env = { NODE_OPTIONS: `--require=${JSON.stringify(program('stalled-save.cjs'))}` }
    const options = { cwd, env, timeout: 100_000 }
    const stalled = new Run(['-n', '2', program('second-save.mjs'), 'stalled'], options)
    const busy = new Run(['-n', '1', program('second-save.mjs'), 'busy', 'computes'], options)
    await stalled.until(/has waited/)
    writeFileSync(join(cwd, 'stalled', 'answers'), '')
    const { code, stderr } = await stalled.ended
    expect(stderr).to.match(
      /^zmpirun: warning: rank \d has waited 30 s for the file system of \S+, so the state before step \d+ is not saved yet; .*\n$/,
    )
    expect(code).to.equal(0)
    expect(await busy.ended).to.include({ code: 0, stderr: '' })
  }).timeout(120_000)

  it('ends if another job has taken its directory @more', async () => {
    const job = new Run(['-n', '2', RESUMED, '100000', 'slow'], { cwd, timeout: 50_000 })
    await job.until(/step 10/)
    const lock = join(cwd, 'resumed.mjs_100000_slow.state', 'lock')
    writeFileSync(lock, 'process 1 on elsewhere\njob\nhost\n1 1\n'.padEnd(512))
    const { code, stderr } = await job.ended
    expect(stderr).to.match(/process 1 on elsewhere has taken \S+, because this job had not used it for 20 s/)
    expect(code).to.not.equal(0)
  }).timeout(60_000)

  it('needs the same number of ranks without `rows`, also after one rank @more', async () => {
    const words = [RESUMED, '120', 'no rows']
    const alone = new Run(['-n', '1', ...words], { cwd, timeout: 60_000 })
    await alone.until(/step 40/)
    alone.kill('SIGINT')
    await alone.ended
    const { code, stderr } = await run(...words)
    expect(code).to.equal(1)
    expect(stderr).to.match(/is that of 1 rank, and this job has 2: start it with -n 1/)
    expect(stderr).to.include('next: start it with -n 1\n')
    const again = await zmpirun(['-n', '1:2', ...words], { cwd, timeout: 60_000 })
    expect(again.code).to.equal(0)
    expect(again.stderr)
      .to.include('moves: 1 rank on ')
      .and.match(/goes on from step \d/)
  })

  for (const [way, what, sizes] of [
    ['grows', 'grows', [2]],
    ['nested', 'has its arrays within objects', [2]],
    ['alike', 'is the same on all ranks', [3, 3]],
    ['rows', 'goes on with another number of ranks', [3, 2]],
  ] as const)
    it(`needs memory for its state about twice, also if that ${what} @more`, async () => {
      for (const size of sizes) {
        const words = ['-n', String(size), '--oversubscribe', '--kill-grace', '100', program('large-state.mjs'), way]
        const { code, stdout, stderr } = await zmpirun(words, { cwd, timeout: 120_000 })
        expect(code, stderr).to.equal(143)
        const multiples = stdout.match(/(?<=\] )\S+/g)?.map(Number)
        expect(multiples).to.have.length(size)
        // A further copy would add 1. Rows travel in pieces, of which some 150 MB may wait for the garbage collector.
        expect(Math.max(...(multiples ?? []))).to.be.below(way === 'rows' ? 3.5 : 2.8)
      }
    }).timeout(240_000)

  it('is saved in a bucket that takes only whole files, and renews its lock there @more', async () => {
    const env = { NODE_OPTIONS: `--require=${JSON.stringify(program('bucket.cjs'))}` }
    const start = (): Run => new Run(['-n', '2', RESUMED, '100000', 'slow'], { cwd, env, timeout: 50_000 })
    const first = start()
    await first.until(/step 10/)
    const lock = (): string => readFileSync(join(cwd, 'resumed.mjs_100000_slow.state', 'lock'), 'utf8')
    const taken = lock()
    for (let looks = 0; looks < 400 && lock() === taken; looks++) await pause(100)
    expect(lock()).not.to.equal(taken)
    first.kill('SIGTERM')
    expect((await first.ended).stderr).to.match(/^zmpirun: SIGTERM: .*\nzmpirun: the state is saved .*\n$/)
    const second = start()
    await second.until(/step \d+/)
    second.kill('SIGTERM')
    expect((await second.ended).stderr).to.match(/^zmpirun: goes on from step [1-9]\d+;/)
  }).timeout(120_000)

  it('takes a slow disk for no deadlock @more', async () => {
    const env = { NODE_OPTIONS: `--require=${JSON.stringify(program('slow-disk.cjs'))}` }
    const result = await zmpirun(['-n', '2', RESUMED, '120', 'slow', '0'], { cwd, env, timeout: 25_000 })
    expect(result.code, result.stderr).to.equal(0)
    expect(resultOf(result)).to.equal(undisturbed)
  })
})
