/** Programs in TypeScript as people write them, and programs of a folder in which zmpi is not installed. */
import { mkdirSync, mkdtempSync, realpathSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect } from 'chai'
import { zmpirun } from '../support/zmpirun.ts'

const THREADS = `import { readdirSync } from 'node:fs'; console.log(readdirSync('/proc/self/task').length)`

const PROJECT = {
  'types.ts': 'export interface Shape { area: number }\nexport type Name = string\n',
  'shapes.ts': `import { Shape, Name } from './types.js'
export enum Colour { Red = 1, Green }
export namespace Geometry { export const unit = 2 }
export class Box implements Shape {
  twice = this.area * 2
  constructor(public area: number, readonly name: Name) {}
}
`,
  'app.ts': `import { world, Communicator, Op } from 'zmpi'
import os = require('node:os')
import { Box, Colour, Geometry } from './shapes.js'

/** The areas of a Communicator. */
const total = (comm: Communicator, box: Box): Promise<number> => comm.allreduce(box.area, Op.sum)
const box = new Box(3, 'a')
console.log(await total(world, box), box.twice, Colour.Green, Geometry.unit, os.EOL.length)
if (process.argv[2] === 'throw') throw new Error('here')
if (process.argv[2] === 'wait') await world.receive()
`,
  'library.cts': `import type { Name } from './types.ts'
exports.first = 1 as number
exports.second = (name: Name): string => name
`,
  'library-user.ts': `import { first, second } from './library.cts'; console.log(first, second('b'))`,
  'template.ts':
    'import { Status, world } from "zmpi"\nconst a: Status | undefined = world.iprobe()\nconsole.log(`Status ${a}`)',
  'query.ts': `const { Colour } = await import('./shapes.js?again'); console.log(Colour.Red)`,
  'order.ts': `import './first.ts'; import './second.ts'; console.log('last' as string)`,
  'first.ts': `import './before.ts'; console.log('first')`,
  'before.ts': `console.log('before')`,
  'second.ts': `console.log('second')`,
  'short.ts': `import './second'; import './folder'; import './folder/'; import './plain'; import './app.service'`,
  'app.service.ts': `console.log('service' as string)`,
  'folder/index.ts': `import './inner'; console.log('index' as string)`,
  'folder/inner.ts': `import '../before'; void import('.')`,
  'plain.js': `console.log('plain')`,
  'short.mjs': `import './second.ts'; import './before'`,
  'misspelt.ts': `import { wrld } from 'zmpi'; console.log(wrld)`,
  'chosen.ts': `const name = './second'; await import(name + '.ts')`,
  'common.ts': `const { world } = require('zmpi'); console.log(typeof module as string)`,
  'script.ts': `console.log('script' as string)`,
  "al'one #%41.ts": `import { world } from 'zmpi'; const size: number = world.size; console.log(size)`,
  'threads.ts': THREADS,
  'threads.mjs': THREADS,
  'plain.mjs': '',
  'maps.mts': `enum A {}; console.log(process.getBuiltinModule('node:module').getSourceMapsSupport().nodeModules)`,
  'app.mjs': `import { rank } from 'zmpi/pypar'; console.log(rank())`,
  'importer.mjs': `import { world } from 'zmpi'; import { Colour } from './shapes.ts'; console.log(world.size, Colour.Green)`,
  'deep.mjs': `import './importer.mjs'`,
  'hook.cjs': `require.extensions['.ts'] = (module) => (module.exports = 'own')`,
  'hooked.cjs': `console.log(require('./shapes.ts'))`,
  'commented.mjs': `/** @type {import('./types.ts').Name[]} */
const flags = process.execArgv.filter((flag) => flag.endsWith('.js'))
console.log(flags.length)`,
  'computed.mjs': `const name = 'shapes'; const { Colour } = await import('./' + name + '.ts'); console.log(Colour.Green)`,
  'app.cjs': `const { world } = require('zmpi'); console.log(world.rank)`,
  'app.cts': `const { world } = require('zmpi'); console.log(world.rank as number)`,
}

describe('a folder of programs without a project', () => {
  const directory = realpathSync(mkdtempSync(join(tmpdir(), 'zt-')))
  const run = (...words: string[]) => zmpirun(['-n', '2', '--no-label', ...words], { cwd: directory })
  before(() => {
    mkdirSync(join(directory, 'folder'))
    for (const [name, text] of Object.entries(PROJECT)) writeFileSync(join(directory, name), text)
  })
  after(() => rmSync(directory, { recursive: true }))

  it('may have enums, namespaces, parameter properties, types imported like values, and imports of .js for .ts', async () => {
    const { stdout, stderr } = await run('app.ts')
    expect(stderr).to.equal('')
    expect(stdout).to.equal('6 6 2 2 1\n'.repeat(2))
  })

  it('runs where no directory for the cache can be made, although there is the one above @more', async () => {
    const env = { HOME: '/proc', XDG_CACHE_HOME: undefined }
    const { code, stdout } = await zmpirun(['-n', '1', 'app.ts'], { cwd: directory, env })
    expect([code, stdout]).to.deep.equal([0, '3 6 2 2 1\n'])
  })

  for (const flags of [[], ['--no-warnings', '--stack-size=900'], ['--conditions', 'x', '--import', './plain.mjs']])
    it(`may be started by ${['node', ...flags].join(' ')}, as many type it @more`, async () => {
      expect((await run('node', ...flags, 'app.ts')).stdout).to.equal('6 6 2 2 1\n'.repeat(2))
    })

  it('keeps the source maps of packages if the user has turned them on @more', async () => {
    expect((await run('node', '--enable-source-maps', 'maps.mts')).stdout).to.equal('true\ntrue\n')
  })

  it('has its own lines in stacks, and where ranks wait @more', async () => {
    expect((await run('app.ts', 'throw')).stderr).to.include(`${join(directory, 'app.ts')}:9:`)
    expect((await run('app.ts', 'wait')).stderr).to.include('receive(source any, tag any) at app.ts:10')
  })

  it('may import a type that a text names, too, and a module with a query @more', async () => {
    expect((await run('template.ts')).stdout).to.equal('Status undefined\n'.repeat(2))
    expect((await run('query.ts')).stdout).to.equal('1\n'.repeat(2))
  })

  it('may be a script without imports, of which Node does not warn @more', async () => {
    const { stdout, stderr } = await run('script.ts')
    expect({ stdout, stderr }).to.deep.equal({ stdout: 'script\n'.repeat(2), stderr: '' })
  })

  it('may be in a package of the type that npm init gives it @more', async () => {
    writeFileSync(join(directory, 'package.json'), '{ "type": "commonjs" }')
    try {
      expect((await run('app.ts')).stdout).to.equal('6 6 2 2 1\n'.repeat(2))
      expect((await run('common.ts')).stdout).to.equal('object\n'.repeat(2))
    } finally {
      rmSync(join(directory, 'package.json'))
    }
  })

  it('may import modules, which run in order, and choose them while it runs @more', async () => {
    const alone = (name: string) => zmpirun(['-n', '1', name], { cwd: directory })
    expect((await alone('order.ts')).stdout).to.equal('before\nfirst\nsecond\nlast\n')
    expect((await alone('chosen.ts')).stdout).to.equal('second\n')
  })

  it('may leave out the extension and index.ts, but only in TypeScript @more', async () => {
    const { stdout, stderr } = await zmpirun(['-n', '1', 'short.ts'], { cwd: directory })
    expect([stdout, stderr]).to.deep.equal(['second\nbefore\nindex\nplain\nservice\n', ''])
    expect((await run('short.mjs')).stderr).to.match(/Cannot find module '\S+before' imported from \S+short\.mjs/)
  })

  it('is told which import its module does not export @more', async () => {
    const { code, stderr } = await run('misspelt.ts')
    expect(code).to.equal(1)
    expect(stderr).to.include("The requested module 'zmpi' does not provide an export named 'wrld'")
  })

  // Older Nodes run hooks in a thread of their own.
  it('needs no more threads than in JavaScript @more', async () => {
    expect((await run('threads.ts')).stdout).to.equal((await run('node', 'threads.mjs')).stdout)
  })

  it('may have any name @more', async () => {
    const { stdout, stderr } = await run("al'one #%41.ts")
    expect({ stdout, stderr }).to.deep.equal({ stdout: '2\n'.repeat(2), stderr: '' })
  })

  describe('in JavaScript', () => {
    before(() => {
      mkdirSync(join(directory, 'node_modules'))
      symlinkSync(fileURLToPath(new URL('../../../', import.meta.url)), join(directory, 'node_modules/zmpi'))
    })
    after(() => {
      rmSync(join(directory, 'node_modules'), { recursive: true })
      rmSync(join(directory, 'package.json'), { force: true })
    })

    for (const type of ['module', 'commonjs'])
      for (const words of [['importer.mjs'], ['deep.mjs'], ['node', 'deep.mjs']])
        it(`may import TypeScript: ${words.join(' ')}, in a package of the type ${type} @more`, async () => {
          writeFileSync(join(directory, 'package.json'), JSON.stringify({ type }))
          const { stdout, stderr } = await run(...words)
          expect({ stdout, stderr }).to.deep.equal({ stdout: '2 2\n'.repeat(2), stderr: '' })
        })

    for (const words of [
      ['-r', './hook.cjs'],
      ['--disable-warning', 'ExperimentalWarning', '-r', './hook.cjs'],
      ['node', '-r', './hook.cjs'],
      ['node', '--require=./hook.cjs'],
    ])
      it(`may have its own loader for TypeScript: ${words.join(' ')} @more`, async () => {
        expect((await run(...words, 'hooked.cjs')).stdout).to.equal('own\n'.repeat(2))
      })

    it('may have its own loader for TypeScript at a path with a space @more', async () => {
      const loader = `import { registerHooks } from 'node:module'
        const own = { format: 'module', source: 'export default "own"', shortCircuit: true }
        registerHooks({ load: (url, context, next) => (url.endsWith('.mts') ? own : next(url, context)) })`
      writeFileSync(join(directory, 'own loader.mjs'), loader)
      writeFileSync(join(directory, 'by.mts'), 'enum Kind { first }; export default "zmpi"')
      writeFileSync(join(directory, 'shows-by.mjs'), "import by from './by.mts'; console.log(by)")
      expect((await run('--import', './own loader.mjs', 'shows-by.mjs')).stdout).to.equal('own\n'.repeat(2))
    })

    it('gets no loader for types that a comment names @more', async () => {
      expect((await run('commented.mjs')).stdout).to.equal('1\n'.repeat(2))
    })

    it('is told to take another name if its imports of TypeScript cannot be seen @more', async () => {
      writeFileSync(join(directory, 'package.json'), '{ "type": "commonjs" }')
      const { code, stderr } = await run('computed.mjs')
      expect(code).to.equal(1)
      expect(stderr).to.match(/next: .*call it \.mts instead of \.mjs/)
      renameSync(join(directory, 'computed.mjs'), join(directory, 'computed.mts'))
      expect((await run('computed.mts')).stdout).to.equal('2\n'.repeat(2))
    })
  })

  it("leaves packages to the program's own loader @more", async () => {
    mkdirSync(join(directory, 'user/node_modules/typed'), { recursive: true })
    writeFileSync(join(directory, 'user/node_modules/typed/index.ts'), "export const by: string = 'zmpi'")
    writeFileSync(join(directory, 'user/main.mts'), "import { by } from 'typed/index.ts'; console.log(by)")
    const loader = `import { registerHooks } from 'node:module'
      const own = { format: 'module', source: 'export const by = "own"', shortCircuit: true }
      registerHooks({ load: (url, context, next) => (url.includes('/typed/') ? own : next(url, context)) })`
    const env = { NODE_OPTIONS: `--import=data:text/javascript;base64,${btoa(loader)}` }
    const { stdout, stderr } = await zmpirun(['-n', '1', join(directory, 'user/main.mts')], { env })
    expect(stdout, stderr).to.equal('own\n')
  })

  it('may import names of CommonJS in TypeScript @more', async () => {
    expect((await run('library-user.ts')).stdout).to.equal('1 b\n'.repeat(2))
  })

  for (const program of ['app.mjs', 'app.cjs', 'app.cts'])
    it(`finds the zmpi that runs it: ${program} @more`, async () => {
      const { stdout } = await run(program)
      expect(stdout.split('\n').toSorted()).to.deep.equal(['', '0', '1'])
    })
})
