import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, relative } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect } from 'chai'
import { makeFunction, explainName, textOf, type FunctionText } from '../../../src/session/text.ts'

const STACK = '    at file:///work/cell.mjs:7:3\n    at other (file:///work/other.mjs:1:1)'
type Work = (...values: unknown[]) => unknown
/** A function of this process, made again from its text. */
const remade = (work: unknown): Work => makeFunction(textOf(work, STACK))

describe('functions as text', () => {
  const object = {
    method(this: void, a: number) {
      return a + 1
    },
    async 'with a name'(this: void, a: number) {
      return a + 2
    },
  }
  for (const [name, work, result] of [
    ['an arrow function', (a: number) => a, 1],
    [
      'a function',
      function own(a: number) {
        return [own.name, a]
      },
      ['own', 1],
    ],
    ['a method', object.method, 2],
    ['an asynchronous method', object['with a name'], 3],
    ['a function with a comment at its end', (a: number) => [a /* ] */], [1]],
  ] as const)
    it(`takes ${name}`, async () => {
      expect(await remade(work)(1)).to.deep.equal(result)
    })

  it('takes what compilers add to keep names', () => {
    // esbuild and tsx write `__name(() => {}, "inner")`.
    const work = makeFunction({ text: `() => __name(() => {}, 'inner').name`, file: 'cell.mjs', line: 1 })
    expect(work()).to.equal('inner')
  })

  it('takes what tsc adds to an import of a computed path', () => {
    const text = `(...paths) => paths.map((path) => __rewriteRelativeImportExtension(path))`
    const work = makeFunction({ text, file: 'cell.mjs', line: 1 })
    expect(work('./a.ts', '../b.mts', '/c.ts', 'node:fs')).to.deep.equal(['./a.js', '../b.mjs', '/c.ts', 'node:fs'])
  })

  it('takes what vitest makes of an import', async () => {
    const work = makeFunction({ text: '(path) => __vite_ssr_dynamic_import__(path)', file: 'cell.mjs', line: 1 })
    const file = fileURLToPath(new URL('../../../src/session/text.js', import.meta.url))
    for (const path of [`/${relative('.', file)}`, `/@fs${file}`, file])
      expect(await work(path)).to.include({ makeFunction })
    expect(await work('node:os')).to.include({ tmpdir })
  })

  it('keeps the file and the lines, for stacks', () => {
    const directory = mkdtempSync(join(tmpdir(), 'zmpi-'))
    const file = join(directory, 'cell.mts')
    const program = [
      'function named({ world }: Tools) {',
      '  return String(new Error().stack)',
      '}',
      'await ranks.run(',
      '  async ({ world }: Tools, n: number) => String(new Error().stack),',
      ')',
    ]
    writeFileSync(file, program.join('\n'))
    const passed = (text: string, line: number): FunctionText =>
      textOf(makeFunction({ text, file: 'typed', line: 1 }), `    at ${file}:${line}:13`)
    const inline = passed('async ({ world }, n) => String(new Error().stack)', 4)
    const named = passed('function named({ world }) {\n  return String(new Error().stack)\n}', 4)
    rmSync(directory, { recursive: true })
    expect([inline.line, named.line]).to.deep.equal([5, 1])
    expect(makeFunction(named)({})).to.include(`${file}:2:`)
    expect(textOf(() => 1, 'at REPL3:1:9')).to.include({ file: 'REPL3', line: 1 })
  })

  for (const work of [Math.max, Math.max.bind(undefined), 5, undefined])
    it(`refuses ${String(work)}`, () => {
      expect(() => textOf(work, STACK)).to.throw(TypeError, /^work is .*legal: /)
    })

  it('shows that a text is no function', () => {
    expect(() => textOf('() => 1', STACK)).to.throw(TypeError, 'work is "() => 1"; legal: a function')
  })

  it('says what to do about a name from outside', () => {
    const explained = (text: string): string => {
      const place = { text, file: 'file:///work/cell.mjs', line: 1 }
      try {
        makeFunction(place)()
      } catch (error) {
        return String(explainName(error, place, { Op: {} }))
      }
      return 'no error'
    }
    expect(explained('() => outside + 1')).to.match(/^ReferenceError: outside is not defined: .*; pass it as a value/)
    expect(explained('() => { outside = 1 }')).to.match(/pass it as a value/)
    expect(explained('() => Op')).to.match(/take it from the first argument, \(\{ Op \}\) => …, or pass it as a value/)
    expect(explained('() => __awaiter()')).to.match(/if a compiler has added this name/)
    expect(explained('() => cov_7ojb9().f[0]++')).to.match(/measure coverage by V8/)
    expect(explained('() => __dirname')).to.match(/pass it as a value/)
    expect(explained('() => fs')).to.match(/await import\('node:fs'\), or pass it as a value/)
  })
})
