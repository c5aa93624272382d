import { spawnSync } from 'node:child_process'
import { cpSync, mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, relative } from 'node:path'
import { fileURLToPath } from 'node:url'
import { nodeFileTrace } from '@vercel/nft'
import { expect } from 'chai'
import { build } from 'rolldown'
import { program, zmpirun } from '../support/zmpirun.ts'

const ROOT = fileURLToPath(new URL('../../../', import.meta.url))

describe('a rank', () => {
  it('is one process: a second one is refused by name, and the message of the first arrives @more', async () => {
    const path = program('one-process.mjs')
    const both = `"$0" "$1" a & "$0" "$1" b & wait`
    const { stdout } = await zmpirun([
      '--no-label',
      '-n',
      '1',
      path,
      ':',
      '-n',
      '1',
      'sh',
      '-c',
      both,
      process.execPath,
      path,
    ])
    expect(stdout).to.match(/^received [ab]$/m)
    expect(stdout).to.match(/^[ab]: ERR_LAUNCH rank 1 is process \d+, so this process \(\d+\) cannot communicate/m)
  })

  it('is not a child that it has forked @more', async () => {
    const { stdout } = await zmpirun(['--no-label', '-n', '2', program('one-process.mjs'), 'fork'])
    for (const rank of [0, 1]) expect(stdout).to.include(`child: ERR_LAUNCH rank ${rank} is process `)
    expect(stdout).to.include('received fork')
  })
})

describe('zmpi', () => {
  let directory = ''
  beforeEach(() => (directory = mkdtempSync(join(tmpdir(), 'zmpi-installations-'))))
  afterEach(() => rmSync(directory, { recursive: true }))

  /** Makes a library that has its own zmpi. Returns its path. */
  function createLibrary(): string {
    const installation = join(directory, 'node_modules/zmpi')
    mkdirSync(installation, { recursive: true })
    for (const name of ['package.json', 'dist/lib']) cpSync(ROOT + name, join(installation, name), { recursive: true })
    symlinkSync(`${ROOT}node_modules`, join(installation, 'node_modules'))
    writeFileSync(join(directory, 'library.mjs'), `export { Op, world } from 'zmpi'`)
    return join(directory, 'library.mjs')
  }

  it('runs by a zmpirun that is a copy instead of a link, as after scp -r @more', () => {
    const copy = join(directory, 'node_modules/.bin/zmpirun')
    cpSync(`${ROOT}bin/zmpirun.js`, copy)
    expect(underNode('', copy, 'true')).to.include('is a copy without its package')
    createLibrary()
    expect(underNode('', copy, '-n', '1', 'echo', 'runs')).to.equal('runs\n')
  })

  it('names the directory in which it has to be built @more', () => {
    const clone = join(directory, 'clone #1')
    for (const name of ['package.json', 'bin']) cpSync(ROOT + name, join(clone, name), { recursive: true })
    expect(underNode('', join(clone, 'bin/zmpirun.js'))).to.include(`is not built: run npm install in ${clone}`)
  })

  it('warns if its packages were installed for another system @more', () => {
    for (const name of ['package.json', 'bin', 'dist/lib'])
      cpSync(ROOT + name, join(directory, name), { recursive: true })
    const packages = join(directory, 'node_modules')
    for (const name of ['koffi', '@koromix/koffi-darwin-arm64']) mkdirSync(join(packages, name), { recursive: true })
    for (const name of readdirSync(`${ROOT}node_modules`))
      if (!/^(koffi|@koromix)$/.test(name)) symlinkSync(`${ROOT}node_modules/${name}`, join(packages, name))
    const run = (): string => underNode('', join(directory, 'bin/zmpirun.js'), '-n', '2', '--oversubscribe', 'true')
    expect(run()).to.match(/^zmpirun: warning: .* installed for darwin-arm64, not for linux-\w+; next: .* npm ci\n$/)
    // As after npm install --omit=optional, which the user has chosen.
    rmSync(join(packages, '@koromix'), { recursive: true })
    expect(run()).to.equal('')
  })

  it('is one in a rank that has two installations of it @more', async () => {
    const { stdout, stderr } = await zmpirun([
      '--no-label',
      '-n',
      '2',
      program('two-installations.mjs'),
      createLibrary(),
    ])
    expect(stdout, stderr).to.equal('1 true\n1 true\n')
  })

  it('names both installations when they are of different versions @more', async () => {
    const library = createLibrary()
    const { version } = JSON.parse(readFileSync(`${ROOT}package.json`, 'utf8')) as { version: string }
    const chunks = join(directory, 'node_modules/zmpi/dist/lib/chunks')
    for (const name of readdirSync(chunks)) {
      const text = readFileSync(join(chunks, name), 'utf8')
      if (text.includes(`"${version}"`)) writeFileSync(join(chunks, name), text.replace(`"${version}"`, '"0.0.1"'))
    }
    const { code, stderr } = await zmpirun(['-n', '2', program('two-installations.mjs'), library])
    expect(code).to.equal(1)
    expect(stderr).to.include('two versions of zmpi').and.to.include(ROOT)
    expect(stderr).to.include(join(directory, 'node_modules/zmpi'))
  })

  it('lets Node print no warning when it is linked into a project, and loads its modules late @more', async () => {
    const env = { XDG_CACHE_HOME: directory }
    for (const name of ['typed.ts', 'sum.mjs']) {
      const { code, stderr } = await zmpirun(['--no-label', '-n', '2', program(name)], { env })
      expect({ code, stderr }).to.deep.equal({ code: 0, stderr: '' })
    }
  })

  for (const [name, format] of [
    ['one-process', 'es'],
    ['launches', 'es'],
    ['launches', 'cjs'],
    ['deployed', 'cjs'],
  ] as const)
    it(`says that it stays outside a bundle (${name}, ${format}) @more`, async () => {
      const bundle = format === 'es' ? 'bundle.mjs' : 'bundle.cjs'
      await build({
        input: program(`${name}.mjs`),
        platform: 'node',
        external: [/^(?!zmpi(?:$|\/))[^./]/],
        // As esbuild does.
        transform: { define: format === 'cjs' ? { 'import.meta.url': 'undefined' } : {} },
        output: { dir: directory, entryFileNames: bundle, format },
        logLevel: 'silent',
      })
      const { stdout, stderr } = await zmpirun(['--no-label', '-n', '1', join(directory, bundle)])
      expect(stdout + stderr).to.match(/ERR_LAUNCH\W+zmpi does not work inside a bundle.*--external:zmpi/)
    })

  it('works with only the files that Next.js and Vercel deploy @more', async function () {
    // This test takes 9 s on an idle machine.
    this.timeout(120_000)
    const { fileList } = await nodeFileTrace([program('deployed.mjs')], { base: ROOT })
    for (const file of fileList) cpSync(join(ROOT, file), join(directory, file))
    writeFileSync(join(directory, 'work.mts'), 'export enum Kind { a }\nexport const same = <T>(value: T): T => value')
    const options = { cwd: directory, env: { ...process.env, XDG_CACHE_HOME: directory }, encoding: 'utf8' } as const
    const { stdout, stderr } = spawnSync(process.execPath, [relative(ROOT, program('deployed.mjs'))], options)
    expect(stdout, stderr).to.equal('Set(1) { 7 }\n[ 2, 2 ]\n[ 2, 2 ]\n')
  })

  it('says that it was removed while its program ran @more', () => {
    for (const name of ['package.json', 'dist/lib'])
      cpSync(join(ROOT, name), join(directory, name), { recursive: true })
    const script = `import { rmSync } from 'node:fs'
      import { world } from 'zmpi'
      rmSync('dist', { recursive: true })
      await world.barrier()`
    const words = ['--input-type=module', '--eval', script]
    const { stderr } = spawnSync(process.execPath, words, { cwd: directory, encoding: 'utf8' })
    expect(stderr).to.match(/^MpiError: .* \S+zmpi-installations-\S+ was removed while this program ran$/m)
  })

  /** Runs Node with this in `NODE_OPTIONS`. Returns what it has printed. */
  function underNode(option: string, ...words: string[]): string {
    const env = { ...process.env, NODE_OPTIONS: option }
    const { stdout, stderr } = spawnSync(process.execPath, words, { env, encoding: 'utf8' })
    return stdout + stderr
  }

  it('works in a Node whose built-in objects are frozen @more', () => {
    const text = `const { self } = await import('${ROOT}dist/lib/api/index.js')
      console.log(...(await self.sendReceive(new Set([7, 8]), 0)))`
    expect(underNode('--frozen-intrinsics', '--input-type=module', '-e', text)).to.match(/^7 8\n/)
  })

  it('works in a program that has frozen the prototypes of objects and errors @more', async () => {
    const { code, stdout, stderr } = await zmpirun(['--no-label', '-n', '2', program('frozen-prototypes.mjs')])
    expect([code, stdout], stderr).to.deep.equal([0, 'done\n'])
  })

  it('names the option by which Node loads its modules, if that is turned off @more', () => {
    const printed = underNode('--no-experimental-require-module', program('deployed.mjs'))
    expect(printed).to.include('MpiError: zmpi needs require() of ES modules')
  })

  it('starts no ranks under Bun @more', () => {
    const asBun = '--import=data:text/javascript,process.versions.bun=%271%27'
    for (const words of [[program('launches.mjs')], [`${ROOT}bin/zmpirun.js`, 'true']])
      expect(underNode(asBun, ...words)).to.match(/^\S+ Bun cannot run zmpi: let Node run this program\n$/)
  })

  for (const CHANGE of ['data', 'method', 'toJSON', 'frames'])
    it(`works in a program that has changed a prototype (${CHANGE}) @more`, async () => {
      const job = ['-n', '2', program('changed-prototype.mjs'), join(directory, 'state')]
      expect((await zmpirun(job, { env: { CHANGE } })).stderr).to.include('the state is saved')
      const resumed = await zmpirun(job, { env: { CHANGE } })
      expect(resumed.code, resumed.stderr).to.equal(0)
      const env = { ...process.env, CHANGE }
      const { status, stderr } = spawnSync(process.execPath, [program('changed-prototype.mjs')], {
        env,
        timeout: 20_000,
      })
      expect([status, String(stderr)]).to.deep.equal([0, ''])
    })

  it('keeps the lines of TypeScript that loads after arrays have got a toJSON @more', async () => {
    writeFileSync(join(directory, 'late.mts'), 'enum Kind {\n  one,\n}\n\n\n\nthrow new Error(String(Kind.one))\n')
    const imports = [program('changing-library.mjs'), './late.mts'].map(
      (path) => `await import(${JSON.stringify(path)})`,
    )
    writeFileSync(join(directory, 'main.mts'), imports.join('\n'))
    const env = { CHANGE: 'toJSON', XDG_CACHE_HOME: directory }
    const { stderr } = await zmpirun(['-n', '1', join(directory, 'main.mts')], { env })
    expect(stderr).to.match(/next: see \S*late\.mts:7$/m)
  })

  it('does not take a single executable for Node, but starts other programs from it @more', () => {
    const run = (script: string): string => {
      const text = `process.getBuiltinModule('node:sea').isSea = () => true
        const { launch } = await import('${ROOT}dist/lib/launcher/index.js')
        try { ${script} } catch (error) { console.log(error.code, error.message) }`
      return underNode('', '--input-type=module', '-e', text)
    }
    for (const script of [
      `await (await import('${ROOT}dist/lib/api/pool.js')).startPool('${program('replaced-tasks.mjs')}')`,
      "await launch({ program: 'true', launcher: 'local', hosts: 'other' })",
      `Object.assign(process.env, { RANK: 0, WORLD_SIZE: 2, LOCAL_WORLD_SIZE: 2, MASTER_ADDR: 'localhost', MASTER_PORT: 1 })
        process.env.ZMPI_START_TIMEOUT = 1
        await import('${ROOT}dist/lib/api/index.js')`,
    ])
      expect(run(script)).to.match(/^ERR_LAUNCH .* is a single executable, .*: let Node run this program\n$/)
    expect(run("console.log((await launch({ program: 'true', ranks: 1 })).exitCode)")).to.equal('0\n')
  })

  it('names the Node that it needs, on one that is too old @more', () => {
    const older = [
      '--import',
      "data:text/javascript,Object.defineProperty(process.versions, 'node', { value: '24.12.0' })",
    ]
    const refusal = 'Node v24.12.0 is too old: install Node 26 or later\n'
    const { status, stderr } = spawnSync(process.execPath, [...older, `${ROOT}bin/zmpirun.js`], { encoding: 'utf8' })
    expect([status, stderr]).to.deep.equal([2, `zmpirun: ${refusal}`])
    for (const name of ['deployed.mjs', 'launches.mjs'])
      expect(underNode('', ...older, program(name))).to.include(`Error: zmpi: ${refusal}`)
  })
})
