import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readFileSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { availableParallelism, hostname, tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect } from 'chai'
import { program, zmpirun } from '../support/zmpirun.ts'

interface Hello {
  readonly rank: number
  readonly words: readonly string[]
  readonly directory: string
}

/** Starts Node with three descriptors, and waits for its end. */
const wrapper = fileURLToPath(new URL('../../../test/direct/programs/wrapper.mjs', import.meta.url))

const lines = (stdout: string) => stdout.trim().split('\n')
const hellos = (stdout: string) => lines(stdout).map((line) => JSON.parse(line) as Hello)

describe('what a rank gets', () => {
  it('is its arguments exactly as typed', async () => {
    const words = ['a b', '', '*', '"quoted"', "it's", '$HOME', '0x10', '1e3', '-n', '--', ';', '\n', '🚀', '\\']
    const { stdout } = await zmpirun(['-n', '2', '--no-label', program('hello.mjs'), ...words])
    for (const hello of hellos(stdout)) expect(hello.words).to.deep.equal(words)
  })

  it('is a program of its own with ":", one numbering for all @more', async () => {
    const { stdout } = await zmpirun([
      '-n',
      '1',
      '--no-label',
      program('hello.mjs'),
      'a',
      ':',
      '-n',
      '2',
      program('hello.mjs'),
      'b',
    ])
    const words = hellos(stdout).map(({ rank, words: [word] }) => `${rank}${word}`)
    expect(words.toSorted()).to.deep.equal(['0a', '1b', '2b'])
  })

  it('is the environment of zmpirun with what -x adds @more', async () => {
    const words = ['-n', '1', '-x', 'ADDED=a b', '-x', 'OWN', 'sh', '-c', 'echo "$ADDED|$OWN|$ZMPI_SIZE"']
    expect((await zmpirun(words, { env: { OWN: 'mine' } })).stdout).to.equal('a b|mine|1\n')
  })

  for (const [where, ...options] of [
    ['on this host', '--oversubscribe'],
    ['by agents', '--launcher', 'local', '-H', 'a:1,b:1,c:1,d:1'],
  ])
    it(`is the ZMPI_ALGORITHM of another program, so that its collectives are right, ${where} @more`, async () => {
      const half = ['-n', '2', program('sums.mjs')]
      const forced = ['-x', 'ZMPI_ALGORITHM=allreduce=recursive-doubling']
      const { code, stdout, stderr } = await zmpirun([...options, '--no-label', ...half, ':', ...forced, ...half])
      expect([code, stdout], stderr).to.deep.equal([0, '4\n4\n4\n4\n'])
      expect(stderr).to.include('All ranks use "allreduce=recursive-doubling"')
      expect(stderr.match(/ZMPI_ALGORITHM/g)).to.have.length(1)
    })

  it('gets one warning if a wrapper sets ZMPI_ALGORITHM for only some ranks @more', async () => {
    // Ranks that only meet get no wrong result.
    const plain = ['node', '--input-type=module', '-e', `import { world } from 'zmpi'; await world.barrier()`]
    const wrapped = ['env', 'ZMPI_ALGORITHM=allreduce=blocks', ...plain]
    const some = await zmpirun(['-n', '1', ...plain, ':', '-n', '3', ...wrapped])
    expect(some.code).to.equal(0)
    expect(some.stderr).to.match(
      /^zmpirun: warning: ZMPI_ALGORITHM is not set on rank 0, but "allreduce=blocks" on rank [123]\. Collectives may .*; next: .*\n$/,
    )
    expect(await zmpirun(['-n', '3', ...wrapped])).to.include({ code: 0, stderr: '' })
  })

  it('is the directory of --wdir, from which the program is looked up too, spaces and all @more', async () => {
    const directory = realpathSync(mkdtempSync(join(tmpdir(), 'zmpi test ')))
    try {
      mkdirSync(join(directory, 'in side'))
      writeFileSync(join(directory, 'in side', 'my program.mjs'), 'console.log(process.cwd())')
      const { stdout } = await zmpirun(['-n', '1', '--wdir', 'in side', 'my program.mjs'], { cwd: directory })
      expect(stdout).to.equal(`${join(directory, 'in side')}\n`)
    } finally {
      rmSync(directory, { recursive: true })
    }
  })

  it('is an --env-file in the directory of --wdir, if -- stands before node @more', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'zmpi env '))
    try {
      mkdirSync(join(directory, 'app'))
      writeFileSync(join(directory, 'app', '.env'), 'COLOUR=red')
      const words = ['-n', '1', '--wdir', 'app', '--', 'node', '--env-file', '.env', '-p', 'process.env.COLOUR']
      expect((await zmpirun(words, { cwd: directory })).stdout).to.equal('red\n')
    } finally {
      rmSync(directory, { recursive: true })
    }
  })

  it('is standard input for rank 0, the end of file for the others', async () => {
    const { stdout } = await zmpirun(['-n', '3', program('echo.mjs')], { stdin: 'for one\n' })
    expect(stdout).to.equal('[0] for one\n')
  })

  it('is standard input for the rank, or all, that --stdin names @more', async () => {
    const to = async (choice: string) =>
      lines((await zmpirun(['-n', '2', '--stdin', choice, 'cat'], { stdin: 'x\n' })).stdout).toSorted()
    expect(await to('1')).to.deep.equal(['[1] x'])
    expect(await to('all')).to.deep.equal(['[0] x', '[1] x'])
    expect(await to('none')).to.deep.equal([''])
  })

  it('leaves the input to its caller as long as no rank reads it @more', async () => {
    const loop = 'while read -r line; do echo "$line"; "$@"; done'
    for (const source of ['printf "1\\n2\\n3\\n" > list; { LOOP; } < list', 'printf "1\\n2\\n3\\n" | { LOOP; }']) {
      const directory = mkdtempSync(join(tmpdir(), 'zmpi-test-'))
      const within = ['sh', '-c', source.replace('LOOP', () => loop), 'sh']
      const { stdout } = await zmpirun(['-n', '2', 'true'], { within, cwd: directory })
      rmSync(directory, { recursive: true })
      expect(stdout).to.equal('1\n2\n3\n')
    }
  })

  it('is standard input that can be opened by name @more', async () => {
    const words = ['node', '-p', 'fs.readFileSync("/dev/stdin", "utf8").length']
    for (const stdin of ['', 'x'.repeat(100_000)])
      expect((await zmpirun(['-n', '1', ...words], { stdin })).stdout).to.equal(`${stdin.length}\n`)
  })

  it('is one core with --bind-to core @more', async () => {
    const { stdout } = await zmpirun([
      '-n',
      '2',
      '--bind-to',
      'core',
      '--no-label',
      'grep',
      'Cpus_allowed_list',
      '/proc/self/status',
    ])
    for (const line of lines(stdout)) expect(line).to.match(/:\s*\d+$/)
  })

  it("is all cores, for its workers and ZeroMQ's thread too @more", async () => {
    const { stdout } = await zmpirun(['-n', '2', '--transport', 'zmq', '--no-label', program('cores.mjs')])
    const own = /^Cpus_allowed_list:\s*(.*)$/m.exec(readFileSync('/proc/self/status', 'utf8'))?.[1] ?? ''
    for (const line of lines(stdout)) {
      const [rank, worker, zeromq] = line.split(' ')
      expect(worker).to.equal(rank)
      expect(rank).to.match(/^\d+$/.test(own) ? /^\d+$/ : /[-,]/)
      expect(zeromq).to.equal(rank)
    }
  })

  it('is a directory of the job for it alone, gone afterwards @more', async () => {
    const { stdout } = await zmpirun(['-n', '1', 'sh', '-c', 'stat -c %a "$ZMPI_JOB_DIR"'])
    expect(stdout).to.equal('700\n')
  })

  for (const when of ['before', 'after'])
    it(`is a report if that directory is removed ${when} the rank has opened its socket there @more`, async () => {
      const { code, stderr } = await zmpirun(['-n', '2', '--transport', 'zmq', program('cleaned.mjs'), when])
      expect(code).to.equal(70)
      expect(stderr).to.match(/^zmpirun: rank 0 .*\/zmpi-\w{6}(\/0)? was removed, as by a program that cleans/m)
      expect(stderr).to.include('next: set TMPDIR').and.not.include('can never come')
    })

  it('is a report that names its memory, if the system refuses it that for a message @more', async () => {
    const { stderr } = await zmpirun(['-n', '2', program('no-memory.mjs')])
    expect(stderr).to.match(/^zmpirun: rank 1 .*no memory for a message[^]*next: give this rank more memory/m)
  })

  it("is that directory also beside another program's file that is named after the job of Slurm @more", async () => {
    const place = mkdtempSync(join(tmpdir(), 'z'))
    mkdirSync(join(place, 'logs'))
    writeFileSync(join(place, 'logs', 'slurm-7'), 'a log')
    const slurm = { SLURM_JOB_ID: '7', SLURM_JOB_NODELIST: hostname(), SLURM_TASKS_PER_NODE: '2' }
    const job = await zmpirun(['-n', '2', program('hello.mjs')], { env: { ...slurm, TMPDIR: place } })
    rmSync(place, { recursive: true })
    expect(job).to.include({ code: 0, stderr: '' })
  })
})

describe('a script as program', () => {
  it('may be CommonJS', async () => {
    expect((await zmpirun(['-n', '1', program('commonjs.cjs')])).stdout).to.equal('commonjs true true\n')
  })

  for (const [how, command] of [
    ['closes all descriptors but three', ['exec node "$0" 3>&-', program('sum.mjs')]],
    ['waits for Node, as npm does', [`node "$0" "${program('sum.mjs')}"`, wrapper]],
  ] as const)
    it(`may be started by a program that ${how} @more`, async () => {
      const ranks = ['-n', '2', '--no-label', 'sh', '-c', ...command, ':', '-n', '1', program('sum.mjs')]
      expect(await zmpirun(ranks)).to.include({ stdout: '3\n', stderr: '', code: 0 })
    })

  it('may be a script of package.json that node --run starts @more', async () => {
    const cwd = mkdtempSync(join(tmpdir(), 'zmpi-run-'))
    writeFileSync(join(cwd, 'package.json'), JSON.stringify({ scripts: { sum: `node "${program('sum.mjs')}"` } }))
    const words = ['-n', '3', '--no-label', 'node', '--no-warnings', '-C', 'development', '--run', 'sum']
    const result = await zmpirun(words, { cwd }).finally(() => rmSync(cwd, { recursive: true }))
    expect(result).to.include({ stdout: '3\n', stderr: '', code: 0 })
  })

  it("may run under Node's permission model with the options that docs/platforms.md names @more", async () => {
    const ofRanks = ['--permission', '--allow-fs-read=*', '--allow-net', '--allow-addons']
    const sum = await zmpirun(['-n', '3', '--no-label', 'node', ...ofRanks, program('sum.mjs')])
    expect(sum, sum.stderr).to.include({ stdout: '3\n', code: 0 })
    const script = `const ranks = await (await import('${import.meta.resolve('zmpi/session')}')).startSession({ ranks: 2 })
      console.log(String(await ranks.run(({ world, Op }) => world.allreduce(1, Op.sum))))`
    const ofStarter = [...ofRanks, '--allow-child-process', `--allow-fs-write=${tmpdir()}`]
    const env = { ...process.env, XDG_RUNTIME_DIR: undefined }
    const printed = execFileSync(process.execPath, [...ofStarter, '--eval', script], {
      env,
      stdio: 'pipe',
      timeout: 60_000,
    })
    expect(String(printed)).to.equal('2,2\n')
  })

  it('ends the job by a failure behind such a program, too @more', async () => {
    const words = ['sh', '-c', `node "$0" -e "process.exit(Number(process.env.ZMPI_RANK) * 7)"`, wrapper]
    expect((await zmpirun(['-n', '2', ...words])).code).to.equal(7)
  })

  it('may stand behind node @more', async () => {
    const { stdout } = await zmpirun(['-n', '1', 'node', '--no-warnings', program('flood.mjs'), 'exit'])
    expect(stdout.endsWith('line 99999\n')).to.equal(true)
  })

  it('may be TypeScript that imports TypeScript @more', async () => {
    const { code, stdout, stderr } = await zmpirun(['-n', '1', program('typed.ts')])
    expect(stdout).to.equal('hello 42 true\n')
    expect(stderr).to.equal('')
    expect(code).to.equal(0)
  })

  it('may be .mts or .cts @more', async () => {
    expect((await zmpirun(['-n', '1', program('typed-module.mts')])).stdout).to.equal('module hello\n')
    expect((await zmpirun(['-n', '1', program('typed-common.cts')])).stdout).to.equal('common 42\n')
  })

  it('of TypeScript has its own lines in its stack @more', async () => {
    const { stderr } = await zmpirun(['-n', '1', program('typed.ts'), 'throw'])
    expect(stderr).to.match(/\| Error: typed hello\n {2}\| {5}at .*programs\/typed\.ts:\d+:\d+/)
  })

  it('of TypeScript with a mistake ends with a message that names file and line @more', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'zmpi-test-'))
    try {
      writeFileSync(join(directory, 'wrong.ts'), 'const a: number = 1\nconst = a\n')
      const { code, stderr } = await zmpirun(['-n', '1', 'wrong.ts'], { cwd: directory })
      expect(code).to.equal(1)
      expect(stderr).to.match(/SyntaxError: .*\n.* at .*wrong\.ts:2\n/)
      expect(stderr).to.match(/next: see \/.*wrong\.ts:2\n/)
    } finally {
      rmSync(directory, { recursive: true })
    }
  })

  it('has a port of its own for its debugger, if the user names the first one @more', async () => {
    const words = ['--no-label', '-n', '2', '--inspect=127.0.0.1:9330', 'sh', '-c', 'echo $NODE_OPTIONS']
    const { stdout } = await zmpirun(words)
    expect(stdout.split('\n').toSorted()).to.deep.equal(['', '--inspect=127.0.0.1:9330', '--inspect=127.0.0.1:9331'])
  })

  it('has a free port for its debugger, if NODE_OPTIONS asks for one @more', async () => {
    const words = ['--no-label', '-n', '2', '-x', 'NODE_OPTIONS=--inspect', 'sh', '-c', 'echo $NODE_OPTIONS']
    expect((await zmpirun(words)).stdout).to.equal('--inspect=0\n--inspect=0\n')
  })

  it('sees no flag of ours @more', async () => {
    const { stdout } = await zmpirun(['-n', '1', 'sh', '-c', 'echo "$NODE_OPTIONS"'], {
      env: { NODE_OPTIONS: '--no-warnings' },
    })
    expect(stdout).to.equal('--no-warnings\n')
  })

  it('loads what moves messages while it waits for something else @more', async () => {
    expect(await zmpirun(['-n', '2', program('idle.mjs')])).to.include({ code: 0, stderr: '' })
  })

  it('has flags of Node that its worker threads take, also where ranks use all cores @more', async () => {
    const ranks = String(availableParallelism())
    expect(await zmpirun(['-n', ranks, program('flags.mjs')])).to.include({ code: 0, stderr: '' })
  })

  it('runs loops as quickly as a Node alone, also where ranks use all cores @more', async () => {
    const ranks = availableParallelism()
    const alone = Number(execFileSync(process.execPath, [program('loop.mjs')], { encoding: 'utf8' }))
    const { code, stdout } = await zmpirun(['-n', String(ranks), '--no-label', program('loop.mjs')])
    expect(code).to.equal(0)
    const times = stdout.trim().split('\n').map(Number)
    expect(times).to.have.length(ranks)
    // Ranks may share a core as its threads. With some flags of V8, these loops take four times as long.
    expect(Math.min(...times)).to.be.below(2.5 * alone)
  })

  for (const transport of ['auto', 'zmq'])
    it(`communicates while its timers are fake, over ${transport} @more`, async () => {
      const words = ['-n', '2', '--no-label', '--transport', transport, program('fake-timers.mjs')]
      const { stdout, code } = await zmpirun(words)
      expect([stdout, code]).to.deep.equal(['2 3000000\n', 0])
    })
})
