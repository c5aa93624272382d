/** Real ranks under the real zmpirun: what holds from the first operation to the end of a process. */
import { expect } from 'chai'
import { spawnSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { zmpirun } from '../support/zmpirun.ts'

function program(name: string): string {
  return fileURLToPath(new URL(`../../../test/ranks/programs/${name}.ts`, import.meta.url))
}

/** Runs a program without a launcher; the compiled one, since not every Node strips types by itself. */
function alone(name: string, env: NodeJS.ProcessEnv = {}): { status: number | null; stdout: string; stderr: string } {
  const path = fileURLToPath(new URL(`programs/${name}.js`, import.meta.url))
  return spawnSync(process.execPath, [path], { encoding: 'utf8', env: { ...process.env, ...env }, timeout: 20_000 })
}

describe('collectives that all begin at once in shared memory', () => {
  // If each call moved all that wait behind it, the job would take far longer than it may.
  it('may be 400,000 @more', async function () {
    this.timeout(150_000)
    const { code, stderr } = await zmpirun(['-n', '2', program('many-collectives')], { timeout: 140_000 })
    expect(code, stderr).to.equal(0)
  })
})

describe('a text in the place of a number or another value', () => {
  it('is shown as text by the error', () => {
    const { stdout, stderr } = alone('text-arguments')
    expect(stdout.trimEnd().split('\n'), stderr).to.deep.equal([
      'code is "3"',
      'coordinates are ["3"]',
      'balance: N is "3"',
      'alloc: nbytes is "3"',
      'type is "3"',
      'tasks.square is "3"',
      'settings is "3"',
    ])
  })
})

describe('large messages', () => {
  for (const [where, options] of [
    ['on one host', []],
    ['between two hosts', ['--launcher', 'local', '--host', 'one,other', '--interface', 'lo']],
  ] as const)
    it(`make no old objects ${where}, which would cause full collections between large arrays @more`, async function () {
      this.timeout(150_000)
      const compiled = fileURLToPath(new URL('programs/old-objects.js', import.meta.url))
      const settings = { env: { NODE_OPTIONS: '--expose-gc' }, timeout: 140_000 }
      const { code, stdout, stderr } = await zmpirun(['-n', '2', ...options, compiled], settings)
      expect([code, stdout], stderr).to.deep.equal([0, '[0] done\n'])
    })
})

for (const transport of ['auto', 'zmq'])
  describe(`ranks over --transport ${transport}`, function () {
    this.timeout(150_000)
    const run = (ranks: number, name: string, ...words: string[]) =>
      zmpirun(['-n', String(ranks), '--transport', transport, program(name), ...words], {
        timeout: 140_000,
      })

    it(`delivers everything that a rank sent before its script ended${transport === 'zmq' ? ' @more' : ''}`, async () => {
      const { code, stdout, stderr } = await run(2, 'exit-after-send')
      expect(stderr).to.equal('')
      expect([code, stdout]).to.deep.equal([0, '[1] all 1000\n'])
    })

    it(`fails exactly the operations that wait for a rank that has ended, and the others go on${transport === 'zmq' ? ' @more' : ''}`, async () => {
      const { code, stdout, stderr } = await run(2, 'early-end')
      expect(stderr).to.equal('')
      expect(stdout.split('\n')).to.deep.equal([
        '[1] only this',
        '[1] ERR_RANK_EXITED receive(source 0, tag 9) at early-end.ts:8 cannot complete: rank 0 has ended',
        '[1] ERR_RANK_EXITED send to rank 0 (tag 0) at early-end.ts:13: rank 0 has ended without receiving it',
        '',
      ])
      expect(code).to.equal(0)
    })

    it('fails a collective on all ranks if one has ended, also on those that wait for other ones @more', async () => {
      const { code, stdout } = await run(6, 'end-before-barrier')
      expect([code, stdout]).to.deep.equal([0, `[0] ${'ERR_RANK_EXITED of rank 2; '.repeat(5)}\n`])
    })

    for (const [how, bytes, what] of [
      ['first', 8, 'a first message'],
      ['broadcast', 8, 'a first broadcast'],
      ['scatter', 8, 'a first scatter'],
      ['first', 10_000_000, 'a large first message'],
      // Over ZeroMQ a large one moves while both sides take part.
      ...(transport === 'auto' ? ([['busy', 100_000, 'a message to a rank that computes, too,']] as const) : []),
      ...(transport === 'auto' ? ([['busy', 10_000_000, 'a large one to such a rank']] as const) : []),
    ] as const)
      it(`delivers ${what} although its sender computes from then on @more`, async () => {
        const { code, stdout, stderr } = await run(2, 'computing', how, String(bytes))
        expect(stderr).to.equal('')
        expect([code, stdout]).to.deep.equal([0, '[0] computed\n'])
      })

    it('reports messages that process.exit threw away, with exit status 70 @more', async () => {
      const { code, stderr } = await run(2, 'exit-unsent')
      expect(stderr).to.include('rank 0')
      expect(code).to.equal(70)
    })

    for (const how of ['late', 'long', 'withdrawn'])
      it(`only warns of a ${how} message to a rank that has exited, also if its sender exits @more`, async () => {
        // A message is withdrawn if the buffer has no room for it.
        const buffer = `ZMPI_BUFFER=${how === 'withdrawn' ? '0' : '128M'}`
        const words = ['-n', '2', '--transport', transport, '-x', buffer, program('exit-unreceived'), how]
        const { code, stderr } = await zmpirun(words, { timeout: 140_000 })
        expect(stderr).to.match(
          /^zmpirun: warning: messages that nobody received:\n  rank 1: 1 message .*\n  next: .*\n$/,
        )
        expect(code).to.equal(0)
      })

    it('delivers what was awaited before process.exit, although the receiver computes @more', async () => {
      expect(await run(2, 'exit-awaited')).to.include({ stdout: '[1] true\n', stderr: '', code: 0 })
    })

    it('delivers long messages before process.exit to a rank that takes 9 s until its first operation @more', async () => {
      expect(await run(2, 'exit-awaited', 'slow')).to.include({ stdout: '[1] true\n', stderr: '', code: 0 })
    })

    for (const [how, count] of [
      ['waits for a timer', '3000'],
      ['computes', '40000'],
    ] as const)
      it(`delivers ${count} messages before process.exit, although the receiver ${how} @more`, async () => {
        expect(await run(2, 'exit-after-many', how, count)).to.include({ stdout: '[1] all\n', stderr: '', code: 0 })
      })

    for (const how of ['plain', 'limited'])
      it(`delivers a first message (${how}) before process.exit to a rank that has not communicated yet @more`, async () => {
        expect(await run(2, 'exit-awaited', 'first', how)).to.include({ stdout: '[1] true\n', stderr: '', code: 0 })
      })

    for (const [length, how] of [
      ['4', 'not awaited'],
      ['10000000', 'not awaited'],
      ['10000000', 'awaited'],
    ] as const)
      it(`finds a first message of ${length} bytes in a loop that never lets the event loop turn, ${how} @more`, async () => {
        const { stdout, stderr, code } = await run(2, 'probe-first', length, how)
        expect(stdout.split('\n').toSorted()).to.deep.equal(['', `[0] ${length}`, '[1] done'])
        expect([stderr, code]).to.deep.equal(['', 0])
      })

    it('ends messages() on one rank when nothing else is left to do @more', async () => {
      expect(await run(1, 'one-rank')).to.include({ stdout: 'late\nover\n', stderr: '', code: 0 })
    })

    it('takes process.exit after the last message for a normal end @more', async () => {
      const { code, stderr } = await run(3, 'exit-clean')
      expect(stderr).to.equal('')
      expect(code).to.equal(0)
    })

    it('uses no CPU while it waits @more', async () => {
      const { code, stdout } = await run(2, 'idle')
      expect(code).to.equal(0)
      // In ms, of a second each: who looks every ms uses twice as much in all of them. What else goes on adds to some.
      const windows = JSON.parse(stdout.replace('[1] ', '')) as number[]
      expect(Math.min(...windows), stdout).to.be.lessThan(20)
    })

    it('reports what nobody received, with source, tag and count @more', async () => {
      const { code, stderr } = await run(2, 'unreceived')
      expect(stderr)
        .to.match(/1 message from rank 0 with tag 1/)
        .and.to.match(/tag 2/)
        .and.to.match(/tag 3/)
      expect(stderr).to.include('1 message from rank 0 with tag 5 on world.duplicate, which it had freed')
      expect(stderr).not.to.include('tag 4')
      expect(code).to.equal(0)
    })

    it('ends communication once, and says so to who comes later @more', async () => {
      const { code, stdout, stderr } = await run(2, 'after-finalize')
      expect(stderr).to.equal('')
      const refusal = 'ERR_FREED communication has ended: no operation can be started after finalize()'
      const lines = [0, 0, 1, 1].map((rank) => `[${rank}] ${refusal}`)
      expect(stdout.split('\n').toSorted()).to.deep.equal(['', ...lines])
      expect(code).to.equal(0)
    })

    it('abort ends all ranks with its code @more', async () => {
      const { code, stderr } = await run(3, 'abort')
      expect(code).to.equal(7)
      expect(stderr).to.include('rank 1').and.to.include('abort')
    })

    it('delivers exactly once and in order: every rank to every other, all sizes mixed, un-awaited @more', async () => {
      const { code, stdout, stderr } = await run(4, 'mixed-flood')
      expect(stderr).to.equal('')
      expect(code).to.equal(0)
      expect(stdout.match(/right/g)).to.have.length(4)
    })

    it('carries one typed array of 2 GiB + 8 bytes @more', async () => {
      const { code, stdout } = await run(2, 'huge')
      expect([code, stdout]).to.deep.equal([0, '[1] true 1 2\n'])
    })

    it('tells both sides of ranks that call different collectives, with both places @more', async () => {
      const { code, stdout } = await run(3, 'disagree')
      expect(code).to.equal(0)
      for (const rank of [0, 1, 2]) {
        const line = stdout.split('\n').find((text) => text.startsWith(`[${rank}]`))
        expect(line).to.include('ERR_MISMATCH').and.to.include('barrier() at disagree.ts:8')
        expect(line).to.include('allreduce(number, Op.sum) at disagree.ts:9')
      }
    })

    it('finds a disagreement of which no call has heard: exit status 70 @more', async () => {
      const { code, stderr } = await run(2, 'disagree-unheard')
      expect(code).to.equal(70)
      expect(stderr, stderr).to.include('broadcast(root 0)').and.to.include('broadcast(root 1)')
    })
  })

describe('a rank without zmpirun', () => {
  it('is rank 0 of 1 and can talk to itself', () => {
    const { status, stdout, stderr } = alone('alone')
    expect(stderr).to.equal('')
    expect([status, stdout]).to.deep.equal([0, '0 1 {"x":1} 5\n'])
  })

  it('ends with 70 and says for what it waits when nothing can come @more', () => {
    const { status, stderr } = alone('alone-waits')
    expect(status).to.equal(70)
    expect(stderr).to.match(/receive\(source 0, tag 3\) at alone-waits\.(ts|js):\d+/)
  })

  it('says what to do under another launcher that it cannot join, instead of running as rank 0 of 1 @more', () => {
    const { status, stderr } = alone('alone', { OMPI_COMM_WORLD_SIZE: '4', OMPI_COMM_WORLD_RANK: '2' })
    expect(status).to.equal(1)
    expect(stderr).to.include('ERR_LAUNCH').and.to.include('rank 2 of 4').and.to.include('ZMPI_RENDEZVOUS')
  })

  it('says what to do in a child of a rank, which is no rank @more', () => {
    const { status, stderr } = alone('alone', {
      ZMPI_RANK: '1',
      ZMPI_SIZE: '2',
      ZMPI_LOCAL_RANK: '1',
      ZMPI_LOCAL_SIZE: '2',
      ZMPI_JOB: '1',
      ZMPI_JOB_DIR: '/nonexistent',
      ZMPI_CONTROL_FD: '63',
    })
    expect(status).to.equal(1)
    expect(stderr).to.include('ERR_LAUNCH').and.to.include('has no connection to zmpirun')
    expect(stderr).to.include('remove ZMPI_RANK')
  })
})
