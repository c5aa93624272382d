import { expect } from 'chai'
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs'
import { basename, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { program, zmpirun } from './support/zmpirun.ts'

const ROOT = fileURLToPath(new URL('../../', import.meta.url))

describe('the bundle', () => {
  it('has each file that is loaded by its path, under that path, as the compiler’s output has', () => {
    const sources = readdirSync(`${ROOT}src`, { recursive: true, encoding: 'utf8' }).filter((name) =>
      name.endsWith('.ts'),
    )
    const loaded = sources.flatMap((name) =>
      [...readFileSync(`${ROOT}src/${name}`, 'utf8').matchAll(/'(?:\.\.?\/)+([\w/-]+\.js)'/g)].map(([, path]) => path),
    )
    expect(loaded).to.include('bootstrap/communication.js').and.include('launcher/agent-main.js')
    for (const path of loaded)
      for (const folder of ['src', 'lib']) expect(existsSync(`${ROOT}dist/${folder}/${path}`), path).to.equal(true)
  })

  /** The names of the files that these load at once, and of those themselves. */
  const loadedBy = (...paths: string[]): string[] => {
    const files = new Set(paths)
    for (const file of files)
      for (const [, path] of readFileSync(file, 'utf8').matchAll(/^import .*"(\..+)";$/gm))
        files.add(resolve(file, '..', path as string))
    return [...files].map((file) => basename(file))
  }

  it('starts nothing again while a program joins the ranks of another launcher, or before it begins', () => {
    const alone = ['bootstrap/direct', 'bootstrap/engine', 'bootstrap/preload', 'typescript/loader']
    for (const path of alone)
      expect(loadedBy(`${ROOT}dist/lib/${path}.js`), path).to.deep.equal([basename(`${path}.js`)])
  })

  it('leaves out of what every job loads the parts that few jobs need', () => {
    // A module that is loaded at once goes into a chunk, and its own file only passes on its exports.
    for (const path of ['wire/graph', 'insight/recorder'])
      expect(statSync(`${ROOT}dist/lib/${path}.js`).size, path).to.be.above(2000)
  })

  it('has what moves messages loaded by ranks that wait for something, not by those that have ended @more', async () => {
    const run = (...words: string[]) => zmpirun(['--no-label', '-n', '4', program('loaded.mjs'), ...words])
    // The system may stop a rank at its end for so long that it seems to wait.
    expect((await run()).stdout).to.include('false')
    expect((await run('waits')).stdout)
      .to.include('true')
      .and.not.include('false')
  })

  for (const name of ['pool', 'shared', 'files', 'resume', 'session'])
    it(`lets a program communicate while it imports zmpi/${name}`, async () => {
      const words = ['-n', '1', program('importing.mjs'), `zmpi/${name}`, 'chunks/communication.js']
      const { stdout, stderr } = await zmpirun(['--no-label', ...words])
      expect(stdout, stderr).to.equal('imported\n')
    })

  it('lets a program communicate while it imports zeromq itself', async () => {
    const words = ['-n', '2', '--transport', 'zmq', program('importing.mjs'), 'zeromq', 'zeromq/lib/index.js']
    const { stdout, stderr } = await zmpirun(['--no-label', ...words])
    expect(stdout, stderr).to.equal('imported\nimported\n')
  })

  it('makes no rank of a launcher, an agent or a proxy: none of them loads what a program loads', () => {
    const folder = `${ROOT}dist/lib/launcher`
    const names = loadedBy(
      ...readdirSync(folder).flatMap((name) => (name.endsWith('.js') ? [`${folder}/${name}`] : [])),
    )
    expect(names).to.include('proxy-main.js').and.include('launcher.js').and.not.include('program.js')
  })
})
