import { execFile } from 'node:child_process'
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { expect } from 'chai'
import { zmpirun } from '../support/zmpirun.ts'

const program = fileURLToPath(new URL('../../../test/files/programs/lines.ts', import.meta.url))
const first = fileURLToPath(new URL('../../../test/files/programs/first-rank.ts', import.meta.url))
const dying = fileURLToPath(new URL('../../../test/files/programs/dying.ts', import.meta.url))
const refused = fileURLToPath(new URL('../../../test/files/programs/refused.ts', import.meta.url))

describe('lines of a file', function () {
  this.timeout(60_000)

  for (const size of [1, 2, 5])
    it(`come once and whole, on ${size}${size === 2 ? '' : ' @more'}`, async () => {
      const { stdout, stderr, code } = await zmpirun(['-n', String(size), '--no-label', program], { timeout: 50_000 })
      expect([stderr, stdout, code]).to.deep.equal(['', 'read\n', 0])
    })

  for (const call of ['lines', 'rows'])
    it(`do not keep a file in memory of which the program keeps a few ${call} @more`, async () => {
      const directory = mkdtempSync(join(tmpdir(), 'zmpi-kept-'))
      const path = join(directory, 'larger-than-the-heap.csv')
      writeFileSync(path, Buffer.alloc(200e6, `${'x'.repeat(99)}\n`))
      const text = `import { ${call} } from 'zmpi/files'
        const kept = []
        let count = 0
        for await (const item of ${call}(process.argv[1], { columns: ['x'] })) if (count++ % 500 === 0) kept.push(item)
        console.log(kept.filter((item) => (item.x ?? item) === 'x'.repeat(99)).length)`
      const node = ['node', '--max-old-space-size=128', '--input-type=module', '-e', text, path]
      const { stdout, code } = await zmpirun(['-n', '1', ...node], { timeout: 50_000 })
      rmSync(directory, { recursive: true })
      expect([stdout, code]).to.deep.equal(['4000\n', 0])
    })
})

describe('lines of which the program takes only the first', () => {
  it('close their file without a word of Node, when they are collected @more', async () => {
    const text = `import { readdirSync } from 'node:fs'
      import { lines } from 'zmpi/files'
      const count = () => readdirSync('/dev/fd').length
      for await (const line of lines('package.json')) break
      const before = count()
      await (async () => console.log((await lines('package.json').next()).value))()
      while (count() > before) await new Promise((resolve) => setTimeout(resolve, 5, gc()))
      await new Promise(setImmediate)`
    const result = await zmpirun(['-n', '1', 'node', '--expose-gc', '--input-type=module', '-e', text])
    expect(result).to.include({ code: 0, stdout: '{\n', stderr: '' })
  })
})

describe('lines that only rank 0 reads', function () {
  this.timeout(60_000)

  for (const [way, advice] of [
    ['alone', 'next: let every rank call lines(), or pass the communicator self'],
    ['pool', 'next: the other ranks serve a pool and never call lines(): pass the communicator self'],
  ] as const)
    it(`end with a report that names the communicator self: ${way} @more`, async () => {
      expect((await zmpirun(['-n', '2', first, way])).stderr).to.include(advice)
    })
})

describe('a file that cannot be read', () => {
  it('ends the job with the line of the loop @more', async () => {
    const path = fileURLToPath(new URL('../../../test/files/programs/no-header.ts', import.meta.url))
    expect((await zmpirun(['-n', '2', path])).stderr).to.match(/next: see \S+no-header\.ts:4/)
  })
})

describe('lines in a task of a started pool', function () {
  this.timeout(60_000)

  it('come with a warning, unless the task passes self @more', async () => {
    const path = fileURLToPath(new URL('programs/started-pool.js', import.meta.url))
    const run = (way: string) => promisify(execFile)(process.execPath, [path, way])
    expect((await run('world')).stderr).to.include('lines() in a task waits for all ranks of the pool')
    expect(await run('self')).to.deep.equal({ stdout: '2\n', stderr: '' })
  })
})

describe('an array file', function () {
  this.timeout(120_000)

  for (const transport of ['auto', 'zmq'])
    it(`is the old or the new one, at whatever step a rank dies, with --transport ${transport} @more`, async () => {
      const { stdout, stderr } = await zmpirun(['-n', '10', '--transport', transport, '--no-label', dying], {
        timeout: 110_000,
      })
      expect(stdout).to.equal('whole\n')
      expect(stderr.split('\n').filter((line) => !/killed by SIGKILL; the job goes on/.test(line))).to.deep.equal([''])
    })

  it('leaves nothing behind if finalize() comes while rank 0 makes it @more', async () => {
    const text = `import { existsSync } from 'node:fs'
      import { setImmediate as nextTurn } from 'node:timers/promises'
      import { finalize, world } from 'zmpi'
      import { writeArray } from 'zmpi/files'
      const part = process.argv[1] + '.part'
      const writing = writeArray(process.argv[1], new Uint8Array(8)).catch(({ code }) => code)
      if (world.rank === 0) {
        while (!existsSync(part)) await nextTurn()
        await finalize()
        console.log(await writing, existsSync(part))
      }`
    const directory = mkdtempSync(join(tmpdir(), 'zmpi-files-'))
    try {
      const words = ['node', '--input-type=module', '-e', text, join(directory, 'a.npy')]
      expect(await zmpirun(['-n', '2', '--no-label', ...words])).to.include({ code: 0, stdout: 'ERR_FREED false\n' })
    } finally {
      rmSync(directory, { recursive: true })
    }
  })

  // Root may write to any file.
  const within = process.getuid?.() === 0 ? ['setpriv', '--bounding-set', '-dac_override'] : []
  for (const [what, mode, umask, name] of [
    ['the old one is read-only', 0o444, 0o022, 'a.npy'],
    ['a rank may not open the new one', undefined, 0o222, 'a.npy.part'],
  ] as const)
    it(`is named, with the line of the program, if ${what} @more`, async () => {
      const directory = mkdtempSync(join(tmpdir(), 'zmpi-files-'))
      try {
        if (mode !== undefined) writeFileSync(join(directory, 'a.npy'), 'old', { mode })
        const before = readdirSync(directory)
        const words = ['-n', '2', refused, join(directory, 'a.npy'), String(umask)]
        const { stderr } = await zmpirun(words, { within })
        expect(stderr)
          .to.match(/EACCES: permission denied/)
          .and.include(`/${name}'`)
        expect(stderr).to.match(/next: see \S+refused\.ts:\d/)
        expect(readdirSync(directory)).to.deep.equal(before)
      } finally {
        rmSync(directory, { recursive: true })
      }
    })

  it('is whole on all hosts, or stays the old one, whatever their file system does @more', async () => {
    const inTests = (name: string): string => fileURLToPath(new URL(`../../../test/${name}`, import.meta.url))
    const preloads = ['files/programs/own-boot.cjs', 'files/programs/skipping-clock.cjs']
    const options = preloads.map((name) => `--require ${JSON.stringify(inTests(name))}`).join(' ')
    const words = ['-n', '2', '--no-label', '-x', `NODE_OPTIONS=${options}`, inTests('files/programs/shared-disks.ts')]
    const { stdout, stderr, code } = await zmpirun(words, { timeout: 110_000 })
    expect([stderr, stdout, code]).to.deep.equal(['', 'done\n', 0])
  })
})
