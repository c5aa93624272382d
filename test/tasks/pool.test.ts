import { execFile } from 'node:child_process'
import { availableParallelism } from 'node:os'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { expect } from 'chai'
import { thisMachine } from '../../src/launcher/machine.ts'
import { zmpirun } from '../support/zmpirun.ts'

const program = (name: string): string =>
  fileURLToPath(new URL(`../../../test/tasks/programs/${name}`, import.meta.url))

describe('a pool', function () {
  this.timeout(60_000)

  for (const size of [1, 2, 3, 4, 5])
    it(`keeps what its documentation promises, on ${size}${size === 3 ? '' : ' @more'}`, async () => {
      const job = await zmpirun(['-n', String(size), '--no-label', program('pool.ts')], { timeout: 50_000 })
      expect(job.stderr).to.equal('')
      expect(job.stdout).to.equal(`rank 0 of ${size} is done\n`)
      expect(job.code).to.equal(0)
    })

  it('gives no item the result of another one if a rank dies with a long reply @more', async () => {
    const { code, stdout, stderr } = await zmpirun(['-n', '2', '--no-label', program('lost-reply.ts')])
    expect({ code, stdout }, stderr).to.deep.equal({ code: 0, stdout: 'done\n' })
    expect(stderr).not.to.include('nobody received')
  })

  it('ends well by process.exit while large calls are under way @more', async () => {
    expect(await zmpirun(['-n', '3', '--strict', program('exits-early.ts')])).to.include({ code: 0, stderr: '' })
  })

  for (const size of [1, 3])
    it(`tells a task that calls its remote function so, on ${size} @more`, async () => {
      const { code, stderr } = await zmpirun(['-n', String(size), program('calls-itself.ts')])
      expect(code).to.equal(1)
      expect(stderr).to.include('a task has called the remote function fib')
    })

  for (const [name, words] of [
    ['pool', ['-n', '4', program('uneven-map.ts')]],
    ['startPool', ['-n', '1', program('uneven-map.ts'), 'started']],
  ] as const)
    it(`deals slow items that follow quick ones to all ranks of ${name} @more`, async () => {
      expect(await zmpirun(['--no-label', ...words])).to.include({ code: 0, stdout: '3\n', stderr: '' })
    })

  for (const [name, words, isFar] of [
    ['pool', ['-n', '2', program('far-pieces.ts')], false],
    ['pool', ['--launcher', 'local', '-H', 'one:1,two:1', program('far-pieces.ts')], true],
    ['startPool', ['-n', '1', program('far-pieces.ts'), '{"ranks":1}'], false],
    ['startPool', ['-n', '1', program('far-pieces.ts'), '{"launcher":"local","hosts":"other:1"}'], true],
  ] as const)
    it(`gives ${isFar ? 'long pieces to a far' : 'short pieces to a near'} rank of ${name} if replies are late @more`, async () => {
      expect(await zmpirun(['--no-label', ...words])).to.include({ code: 0, stdout: `${isFar}\n`, stderr: '' })
    })

  describe('advice on cores @more', () => {
    const launcher = fileURLToPath(new URL('../../../bin/zmpirun.js', import.meta.url))
    const env = { ...process.env, NODE: process.execPath, LAUNCHER: launcher, SHELL: '/bin/sh', NO_COLOR: '1' }
    /** What a terminal shows of a command. */
    async function shown(command: string): Promise<string> {
      const cwd = fileURLToPath(new URL('programs', import.meta.url))
      const { stdout } = await promisify(execFile)('script', ['-qec', command, '/dev/null'], { cwd, env })
      return stdout.replaceAll('\r', '')
    }

    it("comes once under plain node, with Node's own options, and not into a pipe", async () => {
      const cores = availableParallelism()
      const commands = [`long-map.js 'a b'`, '--no-warnings long-map.js', 'long-map.js 2>&1 | cat']
      const advice = (words: string): string =>
        cores === 1
          ? ''
          : `zmpi: this pool has one rank, so it uses 1 of ${cores} cores; to use all, run: npx zmpirun -n ${cores + 1} --oversubscribe ${words}\n`
      expect(await Promise.all(commands.map((words) => shown(`"$NODE" ${words}`)))).to.deep.equal([
        `${advice(`long-map.js 'a b'`)}done\n`,
        `${advice('node --no-warnings long-map.js')}done\n`,
        'done\n',
      ])
    })

    it('comes once under zmpirun, unless it was followed, no task waits, or it would go into a pipe', async () => {
      const cores = thisMachine().parallelism
      const better = `-n ${cores + 1} --oversubscribe`
      const commands = ['long-map.js', `${better} long-map.js`, 'long-map.js one-by-one', 'long-map.js 2>&1 | cat']
      const texts = await Promise.all(commands.map((words) => shown(`"$NODE" "$LAUNCHER" --no-label ${words}`)))
      const advice = `zmpirun: note: rank 0 of a pool runs no tasks, so they use ${cores - 1} of ${cores} cores; to use all, give ${better}\n`
      expect(texts).to.deep.equal([`${cores > 1 && cores < 8 ? advice : ''}done\n`, 'done\n', 'done\n', 'done\n'])
    })
  })

  it('tells ranks that meet after it how to do so @more', async () => {
    const { code, stderr } = await zmpirun(['-n', '2', program('barrier-after.ts')])
    expect(code).to.equal(70)
    expect(stderr).to.include('next: if these ranks serve a pool, give pool() a function as second argument')
  })

  it('names itself when only some ranks call it @more', async () => {
    const { code, stderr } = await zmpirun(['-n', '2', program('on-rank-0.ts')])
    expect(code).to.equal(1)
    expect(stderr).to.include('next: let every rank call pool(): rank 1 has ended without it')
  })

  it('goes on when ranks die that serve it, and the job ends as rank 0 does @more', async () => {
    const { code, stdout, stderr } = await zmpirun(['-n', '6', '--no-label', program('dying.ts')], { timeout: 50_000 })
    expect(stdout, stderr).to.equal('survived\n')
    expect(stderr).to.match(/^zmpirun: rank \d on \S+ \(pid \d+\) was killed by SIGKILL; the job goes on without it\n/)
    expect(code).to.equal(5)
  })

  it('runs a call only once whose task kills its rank before that has confirmed a large argument @more', async () => {
    const options = ['-n', '4', '--no-label', '--transport', 'zmq', '--oversubscribe', '--bind-to', 'core']
    // Under this policy, the thread of ZeroMQ does not interrupt the task to send the confirmation.
    const within = ['chrt', '--batch', '0']
    const { code, stdout, stderr } = await zmpirun([...options, program('deadly-argument.ts')], { within })
    expect([code, stdout], stderr.slice(-2000)).to.deep.equal([0, 'ran\n'.repeat(3)])
  })

  for (const [where, ...options] of [
    ['on one host', '-n', '6'],
    ['over ZeroMQ', '-n', '6', '--transport', 'zmq'],
    ['by agents', '--launcher', 'local', '-H', 'a:3,b:3'],
  ])
    it(`gives the error that has ended a rank as the cause, ${where} @more`, async () => {
      const { code, stdout, stderr } = await zmpirun([...options, '--no-label', program('uncaught.ts')])
      expect([code, stdout], stderr.slice(-2000)).to.deep.equal([0, 'done\n'])
    })

  it('gives all ranks the result of its body, although a rank has died or still runs what nobody needs @more', async () => {
    const { code, stdout } = await zmpirun(['-n', '3', '--no-label', program('gives-up.ts')], { timeout: 50_000 })
    expect([code, stdout]).to.deep.equal([0, 'gave up\n'])
  })

  it('warns on one rank of options that only calls and started pools have @more', async () => {
    const text = `import { pool } from 'zmpi/pool'
      const options = { maxWorkers: 4, timeout: 5, retries: 1, queueLimit: 1 }
      console.log(await pool({ one: () => 1 }, ({ one }) => Promise.all([one(), one(), one()]), options))`
    const { stdout, stderr } = await zmpirun(['-n', '2', '--no-label', 'node', '--input-type=module', '-e', text])
    expect(stdout).to.equal('[ 1, 1, 1 ]\n'.repeat(2))
    expect(stderr.match(/(?<=pool\(\) ignores )\w+/g)).to.deep.equal(['maxWorkers', 'queueLimit', 'timeout'])
  })

  it('does not excuse a rank that fails after the body @more', async () => {
    const text = `import { world } from 'zmpi'
      import { pool } from 'zmpi/pool'
      await pool({ abs: Math.abs }, ({ abs }) => abs(1))
      if (world.rank === 1) process.exit(4)`
    expect((await zmpirun(['-n', '2', 'node', '--input-type=module', '-e', text])).code).to.equal(4)
  })

  it('goes on without a rank that fails after the body if that had called allowFailure() before @more', async () => {
    const text = `import { allowFailure, world } from 'zmpi'
      import { pool } from 'zmpi/pool'
      if (world.rank === 1) allowFailure()
      await pool({ abs: Math.abs }, ({ abs }) => abs(1))
      if (world.rank === 1) process.exit(4)
      await world.receive(1).catch((error) => console.log(error.code))`
    const job = await zmpirun(['-n', '2', '--no-label', 'node', '--input-type=module', '-e', text])
    expect(job, job.stderr).to.include({ code: 0, stdout: 'ERR_RANK_FAILED\n' })
  })

  for (const size of [1, 3]) {
    it(`refuses work after its body has ended, on ${size} @more`, async () => {
      const job = await zmpirun(['-n', String(size), '--no-label', '--strict', program('after-the-body.ts')])
      expect(job).to.include({ code: 0, stdout: 'done\n', stderr: '' })
    })

    for (const when of ['before', 'during', 'in a body'])
      it(`rejects calls with ERR_FREED if rank 0 calls finalize() ${when}, on ${size} @more`, async () => {
        const job = await zmpirun(['-n', String(size), '--no-label', program('finalizes.ts'), when])
        expect(job, job.stderr).to.include({ code: 0, stdout: 'done\n' })
      })
  }

  it('lets no rank go on without a result if rank 0 ends in the body @more', async () => {
    const text = `import { pool } from 'zmpi/pool'
      console.log(await pool({ abs: Math.abs }, async ({ abs }) => process.exit(await abs(0))))`
    const job = await zmpirun(['-n', '3', '--strict', 'node', '--input-type=module', '-e', text])
    expect(job).to.include({ code: 0, stdout: '', stderr: '' })
  })

  for (const [size, what, warning] of [
    [3, 'the end', /waited 5 s after its body, and goes on waiting: the task slow runs on rank \d;/],
    [3, 'a call', /waited 5 s for tasks that were given up, and goes on waiting: the task slow runs on ranks 1.*2;/],
    [1, 'a call', /waited 5 s for tasks that were given up, and goes on waiting: the task slow runs on rank 0;/],
  ] as const)
    it(`names the tasks that were given up if ${what} waits for them, on ${size} @more`, async () => {
      const { code, stdout, stderr } = await zmpirun([
        '-n',
        String(size),
        '--no-label',
        program('keeps-ranks.ts'),
        what,
      ])
      expect([code, stdout], stderr).to.deep.equal([0, 'done\n'])
      expect(stderr).to.match(warning)
      expect(stderr.match(/Warning/g)).to.have.length(1)
    })

  it('says that a rank has ended if its task calls finalize() @more', async () => {
    const text = `import { finalize } from 'zmpi'
      import { pool } from 'zmpi/pool'
      const { end } = await pool({ end: finalize })
      await end().catch((error) => console.log(error.code, error.message))`
    const job = await zmpirun(['-n', '2', '--no-label', 'node', '--input-type=module', '-e', text])
    expect(job).to.include({ code: 0, stdout: 'ERR_RANK_FAILED rank 1 has ended while it ran the task end\n' })
  })

  it('tells a body that waits for the other ranks that it runs alone @more', async () => {
    const text = `import { world } from 'zmpi'
      import { pool } from 'zmpi/pool'
      await pool({ abs: Math.abs }, () => world.barrier())`
    const { code, stderr } = await zmpirun(['-n', '2', 'node', '--input-type=module', '-e', text])
    expect(code).to.equal(70)
    expect(stderr).to.include('only rank 0 runs that function')
  })

  it('takes the options that follow its body @more', async () => {
    const text = `import { world } from 'zmpi'
      import { pool } from 'zmpi/pool'
      const tasks = { rank: () => (world.rank === 1 ? process.exit(4) : world.rank) }
      console.log(await pool(tasks, ({ rank }) => Promise.all([rank(), rank()]), { retries: 1 }))`
    const job = await zmpirun(['-n', '3', '--no-label', 'node', '--input-type=module', '-e', text])
    expect([job.code, job.stdout], job.stderr).to.deep.equal([0, '[ 2, 2 ]\n'.repeat(2)])
  })

  for (const size of [1, 3])
    it(`ends quietly while items run that nobody needs, on ${size} @more`, async () => {
      const job = await zmpirun(['-n', String(size), '--no-label', program('abandons.ts')])
      expect([job.code, job.stdout, job.stderr]).to.deep.equal([0, 'number\n', ''])
    })

  for (const when of ['before', 'after'])
    it(`ends quietly when a reply that nobody needs comes ${when} the last report of rank 0 @more`, async () => {
      const job = await zmpirun(['-n', '2', '--strict', program('late-reply.ts'), when])
      expect([job.code, job.stderr]).to.deep.equal([0, ''])
    })

  it('tells of a task that waits for ever, on 1 @more', async () => {
    const { code, stderr } = await zmpirun(['-n', '1', program('waits.ts')])
    expect(code).to.equal(70)
    expect(stderr).to.include('rank 0 waits for what can never come')
  })

  for (const size of [1, 2])
    it(`names a task that waits for what nothing can settle, on ${size} @more`, async () => {
      const { code, stderr } = await zmpirun(['-n', String(size), program('never-settles.ts')])
      expect(code).not.to.equal(0)
      expect(stderr).to.include(`the task wait on rank ${size - 1} waits for a promise that nothing can settle`)
    })

  it('names a task that a rank does not have @more', async () => {
    const { code, stderr } = await zmpirun(['-n', '2', program('other-tasks.ts')])
    expect(code).to.equal(1)
    expect(stderr).to.include('rank 1 has no task double: let every rank call pool() with the same tasks')
  })

  it('ends with rank 0, though others run what nobody waits for @more', async () => {
    const { code, stdout } = await zmpirun(['-n', '3', '--no-label', program('endless.ts')])
    expect([code, stdout]).to.deep.equal([0, 'ERR_ABORTED\n'])
  })
})
