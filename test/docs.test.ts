/**
 * Runs the examples of README.md and docs/: each block that begins with ```ts run N, as it stands, under `zmpirun -n N`.
 * An ```output block right after it says what the ranks print, in whatever order their lines mix.
 * It also follows each link to a file or a heading of the project.
 */
import { execFile } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { expect } from 'chai'

const ROOT = fileURLToPath(new URL('../../', import.meta.url))

interface Example {
  readonly line: number
  readonly ranks: number
  readonly program: string
  readonly output: string | undefined
}

function examplesOf(markdown: string): Example[] {
  const fences = /^```ts run (\d+)\n(.*?)^```\n(?:\n```output\n(.*?)^```\n)?/gms
  return [...markdown.matchAll(fences)].map(({ 1: ranks, 2: program = '', 3: output, index }) => ({
    line: markdown.slice(0, index).split('\n').length,
    ranks: Number(ranks),
    program,
    output,
  }))
}

function sortedLines(text: string): string[] {
  return text.trimEnd().split('\n').toSorted()
}

function withoutCode(path: string): string {
  return readFileSync(path, 'utf8').replaceAll(/^ *```.*?^ *```/gms, '')
}

/** GitHub names the headings of a page so. */
function anchorsOf(path: string): string[] {
  return Array.from(withoutCode(path).matchAll(/^#+ (.*)/gm), ([, heading = '']) =>
    heading
      .toLowerCase()
      .replaceAll(/[^\p{L}\d _-]/gu, '')
      .replaceAll(' ', '-'),
  )
}

function deadLinksOf(document: string): string[] {
  const path = join(ROOT, document)
  const links = Array.from(withoutCode(path).matchAll(/\]\(([^):]+)\)/g), ([, link = '']) => link)
  return links.filter((link) => {
    const [file = '', anchor] = link.split('#')
    const target = file === '' ? path : join(dirname(path), file)
    return !existsSync(target) || (anchor !== undefined && !anchorsOf(target).includes(anchor))
  })
}

describe('the documentation', () => {
  // Inside the project, so that the examples find 'zmpi' as its users do.
  const parent = join(ROOT, 'dist', 'documentation')
  let directory = ''
  before(() => {
    mkdirSync(parent, { recursive: true })
    directory = mkdtempSync(join(parent, 'run-'))
  })
  after(() => rmSync(directory, { recursive: true }))

  const documents = ['README.md', ...readdirSync(join(ROOT, 'docs')).map((name) => `docs/${name}`)]
  const pages = documents.filter((name) => name.endsWith('.md'))

  it('links only to files and headings that exist', () => {
    const others = [
      'CHANGELOG.md',
      'CONTRIBUTING.md',
      'SECURITY.md',
      'examples/README.md',
      'examples/clusters/README.md',
    ]
    const dead = [...pages, ...others].flatMap((page) => deadLinksOf(page).map((link) => `${page}: ${link}`))
    expect(dead).to.deep.equal([])
  })

  for (const document of pages) {
    for (const { line, ranks, program, output } of examplesOf(readFileSync(join(ROOT, document), 'utf8'))) {
      it(`${document}:${line} runs on ${ranks} ranks${output === undefined ? '' : ' and prints what it says'}${document === 'README.md' ? '' : ' @more'}`, async () => {
        const path = join(directory, `${document.replaceAll(/\W/g, '-')}-${line}.ts`)
        writeFileSync(path, program)
        const words = [join(ROOT, 'bin/zmpirun.js'), '--no-label', '-n', String(ranks), path]
        const { stdout } = await promisify(execFile)(process.execPath, words)
        if (output === undefined) expect(stdout).not.to.equal('')
        else expect(sortedLines(stdout)).to.deep.equal(sortedLines(output))
      })
    }
  }
})
