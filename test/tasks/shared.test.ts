import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect } from 'chai'
import { program as launched, zmpirun } from '../support/zmpirun.ts'

const program = (name: string): string =>
  fileURLToPath(new URL(`../../../test/tasks/programs/${name}`, import.meta.url))

/** Ranks on a Mac have no common memory. Nor have those of several hosts, but they have files for large requests. */
const WITHOUT_MEMORY = { NODE_OPTIONS: `--require=${JSON.stringify(launched('other-system.cjs'))}` }
const ON_HOSTS = { NODE_OPTIONS: `--require=${JSON.stringify(program('own-host.cjs'))}` }
const optionsFor = (hosts: readonly string[]) => ({ env: hosts.length > 0 ? ON_HOSTS : {} })

describe('shared state', function () {
  this.timeout(60_000)

  for (const how of ['allowFailure', 'pool'])
    it(`lets the job outlive a rank that dies with thousands of changes under way, by ${how} @more`, async () => {
      const job = await zmpirun(['-n', '2', '--no-label', program('fails-in-burst.mjs'), how], { env: ON_HOSTS })
      expect([job.code, job.stdout], job.stderr).to.deep.equal([0, 'ERR_RANK_FAILED\n'])
    })

  for (const size of [1, 2, 4])
    it(`keeps what its documentation promises, on ${size}${size === 2 ? '' : ' @more'}`, async () => {
      const { stdout, stderr, code } = await zmpirun(['-n', String(size), '--no-label', program('shared.ts')])
      expect([stderr, stdout, code]).to.deep.equal(['', 'shared\n', 0])
    })

  for (const [place, where, env] of [
    ['a Mac', ['-n', '3'], WITHOUT_MEMORY],
    ['several hosts', ['--launcher', 'local', '-H', 'h1:1,h2:2'], ON_HOSTS],
  ] as const)
    it(`keeps what its documentation promises, on ${place} @more`, async () => {
      const { stdout, stderr, code } = await zmpirun([...where, '--no-label', program('shared.ts'), 'apart'], { env })
      expect([stderr, stdout, code]).to.deep.equal(['', 'shared\n', 0])
    })

  for (const [place, env, when] of [
    ['ranks that share memory', {}, 'at once'],
    ['ranks that share memory', {}, 'late'],
    ['ranks that share none', WITHOUT_MEMORY, 'late'],
  ] as const)
    it(`settles the calls that are under way at finalize(), on ${place}, if zmpirun answers ${when} @more`, async () => {
      const job = await zmpirun(['-n', '2', '--no-label', program('finalizes-shared.mjs'), when], { env })
      const outcomes = 'early take: ERR_FREED\nlate take: ERR_FREED\nacquire: ERR_FREED\nadd: 0\nend: undefined\n'
      expect(job).to.include({ code: 0, stdout: outcomes, stderr: '' })
    })

  it('warns once that take() and put() of a queue have no limits @more', async () => {
    const text = `import { queue } from 'zmpi/shared'
      const items = await queue()
      for (const item of [1, 2, 3]) await items.put(item, { signal: AbortSignal.abort() })
      console.log(await items.take({ timeout: 5 }), await items.take({ timeout: 5 }), await items.take())`
    const { stdout, stderr } = await zmpirun(['-n', '1', '--no-label', 'node', '--input-type=module', '-e', text])
    expect(stdout).to.equal('1 2 3\n')
    expect(stderr.match(/take\(\) of a queue ignores timeout; to end the wait/g)).to.have.lengthOf(1)
    expect(stderr.match(/put\(\) of a queue ignores signal; /g)).to.have.lengthOf(1)
  })

  for (const size of [1, 2])
    it(`holds large items, and keeps no file of a queue that is over, on ${size} @more`, async () => {
      const { stdout, code } = await zmpirun(['-n', String(size), '--no-label', program('large-queue.ts')])
      expect([stdout, code]).to.deep.equal(['done\n', 0])
    })

  for (const [place, size, env] of [
    ['one rank', 1, {}],
    ['ranks that share memory', 3, {}],
    ['ranks that share none', 2, WITHOUT_MEMORY],
  ] as const)
    it(`changes remote arrays as a model does, on ${place} @more`, async () => {
      const words = ['-n', String(size), '--no-label', program('remote-array.ts')]
      const { stdout, stderr, code } = await zmpirun(words, { env })
      expect([stderr, stdout, code]).to.deep.equal(['', 'all as expected\n', 0])
    })

  for (const [place, options] of [
    ['ranks that share memory', ''],
    ['ranks that share none', WITHOUT_MEMORY.NODE_OPTIONS],
  ] as const)
    it(`frees what the program has forgotten, on ${place} @more`, async () => {
      const env = { NODE_OPTIONS: `--expose-gc ${options}` }
      const { stdout, stderr, code } = await zmpirun(['-n', '2', '--no-label', program('forgets.ts')], {
        env,
        timeout: 50_000,
      })
      expect([stderr, stdout, code]).to.deep.equal(['', 'done\n', 0])
    })

  it('keeps what a killed rank has added to a remote array @more', async () => {
    const { stdout, code } = await zmpirun(['-n', '3', '--no-label', program('killed-adding.ts')])
    expect([stdout, code]).to.deep.equal(['whole numbers\n', 0])
  })

  it('passes items of any type and size between hosts @more', async () => {
    const hosts = ['--launcher', 'local', '-H', 'h1:1,h2:2', '--no-label']
    const { stdout, stderr, code } = await zmpirun([...hosts, program('large-items.ts')], optionsFor(hosts))
    expect([stderr, stdout, code]).to.deep.equal(['', 'all right\n', 0])
  })

  for (const [way, size, ...hosts] of [
    ['nested', 1],
    ['nested', 2],
    ['nested later', 1],
    ['nested later @more', 2],
    ['acquired @more', 1],
    ['acquired', 2],
    // Without common memory, the lock is a message away.
    ['nested', 2, '--launcher=local', '-H=h1,h2'],
  ] as const)
    it(`tells that a rank waits for its own lock, on ${size}: ${[way, ...hosts].join(' ')} @more`, async () => {
      const words = ['-n', String(size), '--no-label', ...hosts, program('own-lock.ts'), way.replace(' @more', '')]
      const { stderr, code } = await zmpirun(words, optionsFor(hosts))
      expect(stderr)
        .to.match(/a lock that this rank has itself/)
        .and.to.match(/own-lock\.ts:\d+/)
      expect(stderr).to.match(/: give (it|the lock) back/)
      expect(code).to.equal(way.startsWith('nested later') ? 3 : 70)
    })

  for (const [place, hosts] of [
    ['one host', []],
    ['two hosts @more', ['--launcher', 'local', '-H', 'h1,h2']],
  ] as const)
    it(`finds the deadlock of a rank that waits with a lock for a rank that wants it, on ${place} @more`, async () => {
      const { stderr, code } = await zmpirun(
        ['-n', '2', '--no-label', ...hosts, program('own-lock.ts'), 'barrier'],
        optionsFor(hosts),
      )
      expect(stderr).to.match(
        /deadlock: [^]*rank 1 has not called barrier\(\) at own-lock\.ts:\d+: rank 1 waits in acquire\(\) of a lock at own-lock\.ts:/,
      )
      expect(code).to.equal(70)
    })

  it('gives a lock to the calls of a rank in their order, and leaves it to another rank that waits', async () => {
    const { stdout, stderr, code } = await zmpirun(['-n', '2', '--no-label', program('lock-turns.ts')])
    const lines = 'a b c\nleft the lock to the rank that waits\npaused after a lock that was tried\n'
    expect([stderr, stdout, code]).to.deep.equal(['', lines, 0])
  })

  it('lets functions of one rank take turns with a lock @more', async () => {
    const { stdout, stderr, code } = await zmpirun(['-n', '2', '--no-label', program('own-lock.ts'), 'turns'])
    expect([stderr, stdout, code]).to.deep.equal(['', 'went on\n', 0])
  })

  for (const name of ['counter', 'lock', 'queue'])
    it(`names ${name}() and its line when other ranks do not call it @more`, async () => {
      const ended = await zmpirun(['-n', '2', program('not-called.ts'), name])
      expect(ended.stderr).to.match(new RegExp(`: ${name}\\(\\) at not-called\\.ts:\\d+ cannot complete: rank 1 has`))
      const waiting = await zmpirun(['-n', '2', program('not-called.ts'), name, 'receive'])
      expect(waiting.stderr).to.match(
        new RegExp(`rank 1 has not called ${name}\\(\\) at not-called\\.ts:\\d+: rank 1 waits in`),
      )
      expect(ended.stderr + waiting.stderr).not.to.match(/allgather|allreduce|broadcast/)
    })

  it('finds the deadlock of ranks that wait for each other in a queue and in a barrier @more', async () => {
    const { stderr, code } = await zmpirun(['-n', '3', program('no-item.ts')])
    expect(stderr).to.match(
      /deadlock: [^]*rank 1 has not called barrier\(\) at no-item\.ts:\d+: rank 1 waits in take\(\) of a queue at no-item\.ts:\d+/,
    )
    expect(code).to.equal(70)
  })

  it('finds the deadlock of ranks that all wait for an item', async () => {
    const { stderr, code } = await zmpirun(['-n', '2', program('no-item.ts'), 'all'])
    expect(stderr).to.match(/cause: nobody is left who could put an item: [^]*take\(\) of a queue at no-item\.ts:\d+/)
    expect(code).to.equal(70)
  })

  it('says nothing while a timer may still put the items @more', async () => {
    const { stdout, stderr, code } = await zmpirun(['-n', '2', '--no-label', program('no-item.ts'), 'later'])
    expect([stdout, stderr, code]).to.deep.equal(['1\n1\n', '', 0])
  })

  it('is made by one collective call, as is resume(), so that other collectives may begin meanwhile', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'zmpi-beside-'))
    const { stdout, stderr, code } = await zmpirun([
      '-n',
      '3',
      '--no-label',
      program('beside-collectives.ts'),
      directory,
    ])
    rmSync(directory, { recursive: true })
    expect([stderr, stdout, code]).to.deep.equal(['', 'counter\nlock\nqueue\nremoteArray\nresume\n', 0])
  })

  it('tells all ranks that they share different things @more', async () => {
    const { stdout, code } = await zmpirun(['-n', '2', '--no-label', program('other-calls.ts')])
    const pairs = [
      ['counter()', 'lock()'],
      ['sharedArray(Float64Array, 10)', 'sharedArray(Int32Array, 10)'],
      ['sharedArray(Float64Array, 10)', 'sharedArray(Float64Array, 11)'],
      ['counter()', 'counter(1)'],
    ]
    const told = (...ranks: readonly number[]): string[] =>
      pairs.map((calls) => ranks.map((rank) => `rank ${rank}: ${calls[rank]} at other-calls.ts`).join('; '))
    expect([stdout, code]).to.deep.equal([[...told(0, 1), ...told(1, 0), ''].join('\n'), 0])
  })

  it('ends queues and gives locks back for a rank whose program has ended @more', async () => {
    const { stdout, code } = await zmpirun(['-n', '2', '--no-label', program('forgotten-end.ts')])
    expect([stdout, code]).to.deep.equal(['0\n1\n2\nlost by 0\n', 0])
  })

  it('tells that a rank waits for room in a full queue that nobody empties (@more)', async () => {
    const { stdout, stderr, code } = await zmpirun(['-n', '2', '--no-label', program('full-queue.ts')])
    expect([stdout, code]).to.deep.equal(['60000000\n'.repeat(3), 0])
    expect(stderr).to.match(/^zmpi: rank 0: put\(\) waits for room in a queue .* and no rank takes anything\n$/)
  })

  it('gives a lock back when its rank dies, and tells the next one @more', async () => {
    const { stdout, code } = await zmpirun(['-n', '4', '--no-label', program('lost-lock.ts')])
    const lines = stdout.split('\n')
    for (const line of lines.slice(0, 2))
      expect(line).to.match(/^rank (\d) was killed by SIGKILL while it ran the task steal \[ \1 \]$/)
    expect(lines).to.have.length(3)
    expect(code).to.equal(0)
  })

  it('keeps the items of a queue when ranks that take some die @more', async () => {
    const { stdout, code } = await zmpirun(['-n', '4', '--no-label', program('lost-takers.ts')])
    expect([stdout, code]).to.deep.equal(['none lost\n', 0])
  })
})
