import { expect } from 'chai'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { launch } from '../../src/launcher/index.ts'
import { program, zmpirun } from '../support/zmpirun.ts'

const example = (name: string): string => fileURLToPath(new URL(`../../../examples/${name}.ts`, import.meta.url))
const slow = (name: string): string => example(`slow/${name}`)

describe('--stats and --trace', () => {
  let directory = ''
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'zmpi-trace-'))
  })
  after(() => rmSync(directory, { recursive: true }))

  for (const transport of ['auto', 'zmq'])
    it(`name the place at which ranks wait for each other, over ${transport} @more`, async () => {
      const { code, stderr } = await zmpirun(['-n', '3', '--stats', '--transport', transport, slow('chain')])
      expect(code).to.equal(0)
      expect(stderr)
        .to.match(/^rank +time +own work/m)
        .and.to.match(/receive at chain\.ts:18: rank \d/)
    })

  it('count all calls of a program that has replaced Promise @more', async () => {
    const { code, stderr } = await zmpirun(['-n', '2', '--stats', program('other-promise.mjs')])
    expect(code, stderr).to.equal(0)
    expect(stderr).to.match(/% +0 +600 /)
    expect(stderr).not.to.match(/warning/)
  })

  it('name the rank that is late @more', async () => {
    const { stderr } = await zmpirun(['-n', '2', '--stats', program('late-rank.mjs')])
    expect(stderr, stderr).to.match(/allreduce at late-rank\.mjs:9: rank 0 comes [\d.]+ ms late to allreduce/)
  })

  it('name the rank that is late to make a communicator or a lock, and the wait for that lock @more', async () => {
    const { stderr } = await zmpirun(['-n', '2', '--stats', program('late-to-make.mjs')])
    expect(stderr)
      .to.match(/split at late-to-make\.mjs:10: rank 1 comes .* late to split/)
      .and.to.match(/lock at late-to-make\.mjs:12: rank 1 comes .* late to lock/)
      .and.to.match(/acquire at late-to-make\.mjs:13: /)
  })

  it('name the late rank although another one was interrupted while it compared its clocks @more', async () => {
    const env = { NODE_OPTIONS: `--require=${JSON.stringify(program('interrupted-clock.cjs'))}` }
    const { stderr } = await zmpirun(['-n', '2', '--stats', program('late-to-make.mjs')], { env })
    expect(stderr).to.match(/lock at late-to-make\.mjs:12: rank 1 comes .* late to lock/)
  })

  it('name the place at which a rank waits for an item of a queue @more', async () => {
    const waits = fileURLToPath(new URL('../../../test/tasks/programs/waits-for-item.ts', import.meta.url))
    const { stderr } = await zmpirun(['-n', '2', '--stats', waits])
    expect(stderr).to.match(/ms +take at waits-for-item\.ts:10: the queue is empty/)
  })

  it('name a message for each number @more', async () => {
    const { stderr } = await zmpirun(['-n', '2', '--stats', slow('small-messages')])
    expect(stderr).to.match(/20,000 calls with 8 B each: send fewer and larger messages/)
  })

  it('write a page and a file for Perfetto, with the calls of all ranks @more', async () => {
    for (const name of ['trace.html', 'trace.json']) {
      const file = join(directory, name)
      const { code, stderr } = await zmpirun(['-n', '2', '--trace', file, slow('late-rank')])
      expect([code, stderr]).to.deep.equal([0, `zmpirun: the trace is in ${file}\n`])
    }
    const { traceEvents } = JSON.parse(readFileSync(join(directory, 'trace.json'), 'utf8')) as {
      traceEvents: { name: string; ph: string; tid: number }[]
    }
    const calls = traceEvents.filter(({ name, ph }) => name === 'allreduce' && ph === 'X')
    expect(calls.filter(({ tid }) => tid === 0)).to.have.length(40)
    expect(calls.filter(({ tid }) => tid === 1)).to.have.length(40)
    expect(readFileSync(join(directory, 'trace.html'), 'utf8')).to.contain('late-rank.ts')
  })

  it('make the directory of the trace, and warn before the job if they cannot write there @more', async () => {
    const file = join(directory, 'new/trace.json')
    expect((await zmpirun(['-n', '1', '--trace', file, 'true'])).stderr).to.equal(`zmpirun: the trace is in ${file}\n`)
    const below = join(file, 'trace.json')
    const { stderr } = await zmpirun(['-n', '1', '--trace', below, 'sh', '-c', 'echo begins >&2'])
    expect(stderr).to.match(/^zmpirun: warning: --trace \S+ cannot be written \(ENOTDIR\); name a place .*\nbegins\n/)
  })

  it('show on the page who sends to whom, by exchanges on a subgrid and by sendReceive', async () => {
    const file = join(directory, 'traffic.html')
    const script = `import { world } from 'zmpi'
      const grid = await world.cartesian([2, 1])
      const line = await grid.subgrid([0])
      const other = 1 - world.rank
      const block = new Float64Array(10)
      await line.exchangeInto([new Float64Array(10), new Float64Array(10)], [block, block])
      await world.sendReceive(block, other, other)`
    const words = ['-n', '2', '--trace', file, process.execPath, '--input-type=module', '-e', script]
    await zmpirun(words, { cwd: fileURLToPath(new URL('../../../', import.meta.url)) })
    const [, traffic = ''] = /"traffic":(\[\[.*?\]\])/.exec(readFileSync(file, 'utf8')) ?? []
    expect(JSON.parse(traffic)).to.have.deep.members([
      [0, 1, 2, 160],
      [1, 0, 2, 160],
    ])
  })

  it('tell of a job that failed what was until then @more', async () => {
    const file = join(directory, 'failed.json')
    const script = `import { world } from 'zmpi'
      await world.barrier()
      if (world.rank === 1) process.kill(process.pid, 'SIGKILL')
      await world.receive(1)`
    const words = ['-n', '2', '--trace', file, process.execPath, '--input-type=module', '-e', script]
    const { code } = await zmpirun(words, { cwd: fileURLToPath(new URL('../../../', import.meta.url)) })
    expect(code).to.equal(137)
    expect(readFileSync(file, 'utf8')).to.contain('"barrier"')
  })

  it('leave reports of deadlocks as they are @more', async () => {
    const { stderr } = await zmpirun(['-n', '2', '--stats', example('mistakes/two-receive-first')])
    expect(stderr)
      .to.match(/waits? in receive\(/)
      .and.not.to.match(/receiveMessage/)
  })

  it('show the line of a send that nobody received @more', async () => {
    const file = join(directory, 'unreceived.json')
    const { code } = await zmpirun(['-n', '2', '--trace', file, example('mistakes/never-received')])
    expect(code).to.equal(0)
    const { traceEvents } = JSON.parse(readFileSync(file, 'utf8')) as {
      traceEvents: { name: string; args?: { place?: string; peer?: number; tag?: number } }[]
    }
    const [send] = traceEvents.filter(({ name }) => name === 'send')
    expect(send?.args).to.include({ peer: 1, tag: 3 })
    expect(send?.args?.place).to.match(/^never-received\.ts:\d+$/)
  })

  it('count a collective with a part of an array once @more', async () => {
    const { statistics } = await launch({ program: program('parts.mjs'), ranks: 2, stats: true })
    expect(statistics?.ranks.map(({ collectives }) => collectives)).to.deep.equal([2, 2])
  })

  it('are data for launch() @more', async () => {
    const { statistics } = await launch({ program: slow('late-rank'), ranks: 2, stats: true })
    expect(statistics?.ranks.map(({ rank, collectives }) => [rank, collectives])).to.deep.equal([
      [0, 40],
      [1, 40],
    ])
  })
})
