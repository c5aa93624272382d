import { expect } from 'chai'
import { mkdtempSync, readFileSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { SWC_VERSION, compileFile, knownFormat, needsCompiler } from '../../../src/typescript/compile.ts'

describe('a TypeScript file', () => {
  const directory = mkdtempSync(join(tmpdir(), 'zt-'))
  const { XDG_CACHE_HOME: before } = process.env
  const file = join(directory, 'a.ts')
  beforeEach(() => (process.env['XDG_CACHE_HOME'] = directory))
  afterEach(() => {
    if (before === undefined) delete process.env['XDG_CACHE_HOME']
    else process.env['XDG_CACHE_HOME'] = before
  })
  after(() => rmSync(directory, { recursive: true }))

  for (const source of [
    "import { world, Op } from 'zmpi'\nconst a: number = await world.reduce(1, Op.sum)",
    "import { type Status, world } from 'zmpi'\nimport os from 'node:os'\nconsole.log(os.EOL, world.rank)",
    "import { balance as share } from 'zmpi/pypar'\nshare(1, 2, 3)",
    "// enum A { }\nconst text = 'namespace B {'",
  ])
    it(`is left to Node: ${source}`, () => expect(needsCompiler(source)).to.equal(false))

  for (const source of [
    'enum Colour { Red }',
    'export namespace Geometry { export const unit = 2 }',
    'class Box { constructor(public area: number) {} }',
    "import os = require('node:os')",
    "import { world, Communicator } from 'zmpi'\nconst f = (c: Communicator) => world.rank",
    "import { Shape } from './types.js' // Shape.\nworld.rank",
  ])
    it(`is compiled: ${source}`, () => expect(needsCompiler(source)).to.equal(true))

  it('is compiled once, and again when it has changed or its copy is damaged', () => {
    const cache = join(directory, 'zmpi', `typescript-${SWC_VERSION}`)
    const { source, format } = compileFile(file, 'enum A { B = 7 }\nexport default A.B')
    expect([format, /7/.test(source)]).to.deep.equal(['module', true])
    const [kept = ''] = readdirSync(cache)
    writeFileSync(join(cache, kept), 'kept\n')
    expect(compileFile(file, 'enum A { B = 7 }\nexport default A.B').source).to.equal('kept\n')
    writeFileSync(join(cache, kept), '')
    expect(compileFile(file, 'enum A { B = 7 }\nexport default A.B').source).to.equal(source)
    compileFile(file, 'enum A { B = 8 }')
    expect(readdirSync(cache)).to.have.length(2)
  })

  it('is kept without touching the draft of a process that has the same id in another container', () => {
    const cache = join(directory, 'shared', 'zmpi', `typescript-${SWC_VERSION}`)
    process.env['XDG_CACHE_HOME'] = join(directory, 'shared')
    compileFile(file, 'enum A { B }')
    const [kept = ''] = readdirSync(cache)
    const draft = `${kept}.${process.pid}`
    renameSync(join(cache, kept), join(cache, draft))
    compileFile(file, 'enum A { B }')
    expect(readdirSync(cache)).to.have.members([kept, draft])
  })

  it('is an ES module by its name, its package or its imports', () => {
    expect(knownFormat('/a.mts', '')).to.equal('module')
    expect(knownFormat('/a.cts', "import 'x'")).to.equal('commonjs')
    expect(knownFormat(file, "import { a } from 'x'")).to.equal('module')
    expect(knownFormat(file, 'const a = 1')).to.equal(undefined)
    writeFileSync(join(directory, 'package.json'), '{"type":"module"}')
    expect(knownFormat(file, 'const a = 1')).to.equal('module')
    rmSync(join(directory, 'package.json'))
  })

  it('is refused with its line', () => {
    expect(() => compileFile(file, 'let a = 1\nlet b: = 2')).to.throw(SyntaxError, `${file}:2`)
  })

  it('is compiled by the swc that the package asks for', () => {
    const { dependencies } = JSON.parse(readFileSync('package.json', 'utf8')) as {
      dependencies: Record<string, string>
    }
    expect(dependencies['@swc/wasm-typescript']).to.equal(SWC_VERSION)
  })
})
