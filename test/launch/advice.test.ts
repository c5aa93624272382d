/** The next step often depends on the words of Node, which change between its versions. So this Node really makes each mistake. */
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect } from 'chai'
import { zmpirun, type RunResult } from '../support/zmpirun.ts'

const WORLD = "import { world } from 'zmpi'\n"
const LEAK = 'for (const all = []; ; ) all.push({ at: [all.length] })'
const SMALL_HEAP = ['-x', 'NODE_OPTIONS=--max-old-space-size=30']

const sending = (value: string) => ({ 'a.mjs': `${WORLD}await world.send({ part: ${value} }, 0)` })

/** The first file is the program. */
const MISTAKES: readonly (readonly [name: string, files: Readonly<Record<string, string>>, next: RegExp])[] = [
  ['import in CommonJS', { 'a.js': WORLD, 'package.json': '{ "type": "commonjs" }' }, /^say "type": "module"/],
  ['export in CommonJS', { 'a.cjs': 'export const x = 1' }, /^say "type": "module"/],
  ['await in CommonJS', { 'a.cjs': 'await null' }, /^in a CommonJS file, await stands only in async functions/],
  ['require in an ES module', { 'a.mjs': "require('zmpi')" }, /^an ES module has no require/],
  ['require beside await', { 'a.js': "require('zmpi')\nawait null" }, /^an ES module has no require/],
  ['await without async', { 'a.mjs': 'function f() { await null }' }, /^write async before/],
  ['await without async in TypeScript', { 'a.mts': 'function f(): void { await null }' }, /^write async before/],
  ['require of a module that awaits', { 'a.cjs': "require('./b.mjs')", 'b.mjs': 'await null' }, /by await import\(/],
  ['__dirname in an ES module', { 'a.mjs': '__dirname' }, /write import\.meta\.dirname$/],
  ['an import from the wrong module', { 'a.mjs': "import { pool } from 'zmpi'" }, /^pool is in zmpi\/pool/],
  ['an import without extension', { 'a.mjs': "import './b'", 'b.js': '' }, /write '\.\/b\.js'$/],
  ['an import of a folder', { 'a.mjs': "import './lib'", 'lib/index.js': '' }, /'\.\/lib\/index\.js'/],
  ['a missing file', { 'a.mjs': "import './b.mjs'" }, /^an import names a file that is there/],
  ['a missing package', { 'a.cjs': "require('left-pad')" }, /npm install left-pad$/],
  ['an alias', { 'a.mts': "import '@/b'" }, /^this is an alias of tsconfig\.json/],
  ['JSON without its type', { 'a.mjs': "import './b.json'", 'b.json': '{}' }, /with { type: 'json' }$/],
  ['JSON with assert', { 'a.mjs': "import b from './b.json' assert { type: 'json' }" }, /^Node no longer knows assert/],
  ['an export of a type', { 'a.mts': "export { T } from './b.mts'", 'b.mts': 'export type T = 1' }, /^if T is a type/],
  [
    'a name that CommonJS hides',
    { 'a.mjs': "import { x } from './b.cjs'", 'b.cjs': 'module.exports = {}' },
    /^see .*a\.mjs:1$/,
  ],
  ['hidden TypeScript', { 'a.mjs': "await import('./b.t' + 's')", 'b.ts': 'enum A {}' }, /has seen no TypeScript/],
  ['a decorator', { 'a.mts': '@logged\nclass A {}' }, /^Node knows no decorators/],
  ['JSX', { 'a.mjs': "import './b.jsx'", 'b.jsx': '' }, /^Node knows no JSX/],
  ['a missing await', { 'a.mjs': `${WORLD}const half = world.split(0)\nhalf.barrier()` }, /^half may be a promise/],
  ['sending a date', sending('Temporal.Now.plainDateISO()'), /^send its text.* the Temporal\.PlainDate again/],
  ['sending a URL', sending("new URL('file:///')"), /^send its text/],
  ['sending an iterator', sending('new Map().keys()'), /^send its items/],
  ['sending a generator', sending('(function* () {})()'), /^send its items/],
  ['sending a Blob', sending('new Blob([])'), /^send its bytes/],
  ['sending a stream', sending('new ReadableStream()'), /^send its chunks/],
  ['sending a signal', sending('AbortSignal.abort()'), /^leave it out: a signal /],
  ['sending a key', sending("(await import('node:crypto')).createSecretKey('a')"), /^export the key/],
  [
    'sending a key of Web Crypto',
    sending("await crypto.subtle.generateKey({ name: 'HMAC', hash: 'SHA-256' }, true, ['sign'])"),
    /^export the key/,
  ],
  ['sending shared memory', sending('new SharedArrayBuffer(8)'), /^take sharedArray/],
  ['sending an instance', sending('new (class Point {})()'), /{ \.\.\.value }, which leaves out .*private fields$/],
  ['a relative path', { 'a.cjs': "require('fs').readFileSync('b.txt')" }, /^a relative path starts from/],
  ['a thrown text', { 'a.mjs': "throw 'no'" }, /^throw an Error instead/],
  ['a thrown object', { 'a.mjs': 'throw { code: 42 }' }, /^throw an Error instead/],
  ['a thrown object of many lines', { 'a.mjs': "throw { body: 'x'.repeat(99) }" }, /^throw an Error instead/],
  ['a thrown instance', { 'a.mjs': 'throw new (class Problem {})()' }, /^throw an Error instead/],
  ['a thrown array', { 'a.mjs': 'await Promise.reject([1, 2])' }, /^throw an Error instead/],
  ['a thrown object whose line Node knows', { 'a.mjs': 'setTimeout(() => { throw {} })' }, /^see .*a\.mjs:1$/],
  ['an Error without a stack', { 'a.mjs': "Error.stackTraceLimit = 0\nthrow new Error('{ x }')" }, /^the error names/],
  ['a promise that never settles', { 'a.mjs': 'await new Promise(() => {})' }, /a promise that nothing will settle$/],
  ['process.abort()', { 'a.mjs': 'process.abort()' }, /^native code has crashed/],
  ['an array that cannot grow', { 'a.mjs': 'new Array(2 ** 32 - 1).push(1)' }, /^see .*mjs:1$/],
]

describe('the next step @more', () => {
  let directory: string
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'zmpi-advice-'))
    mkdirSync(join(directory, 'node_modules'))
    symlinkSync(fileURLToPath(new URL('../../..', import.meta.url)), join(directory, 'node_modules/zmpi'))
  })
  afterEach(() => rmSync(directory, { recursive: true }))

  function run(files: Readonly<Record<string, string>>, ...words: string[]): Promise<RunResult> {
    for (const [name, text] of Object.entries(files)) {
      mkdirSync(dirname(join(directory, name)), { recursive: true })
      writeFileSync(join(directory, name), `${text}\n`)
    }
    return zmpirun(words.includes('-n') ? words : ['-n', '1', ...words], { cwd: directory })
  }
  const nextOf = ({ stderr }: RunResult): string => /^ {2}next: (.*)/m.exec(stderr)?.[1] ?? stderr
  const inShell = (script: string): string[] => ['bash', '--norc', '-c', script, process.execPath]

  for (const [name, files, next] of MISTAKES)
    it(`after ${name}`, async () => {
      expect(nextOf(await run(files, Object.keys(files)[0] ?? ''))).to.match(next)
    })

  it('after a full heap allows more, and the report shows the words of Node instead of its frames', async () => {
    const result = await run({ 'a.mjs': LEAK }, ...SMALL_HEAP, 'a.mjs')
    expect(nextOf(result)).to.include('--max-old-space-size')
    expect(result.stderr).to.match(/its last lines:\n {2}\| FATAL ERROR: .* heap out of memory\n {2}next: /)
  })

  it('after a full heap is the same if a script has started Node', async () => {
    const result = await run({ 'a.mjs': LEAK }, ...SMALL_HEAP, ...inShell('"$0" a.mjs; exit $?'))
    expect(nextOf(result)).to.include('--max-old-space-size')
  })

  it('after a full heap in a task names the rank', async () => {
    const text = `import { pool } from 'zmpi/pool'\nawait (await pool({ leak() { ${LEAK} } })).leak()`
    const result = await run({ 'a.mjs': text }, '-n', '2', ...SMALL_HEAP, 'a.mjs')
    expect(result.stderr).to.include(
      'rank 1 was killed by SIGABRT because its heap was full while it ran the task leak',
    )
    expect(nextOf(result)).to.include('--max-old-space-size')
  })

  it("after a refusal of Node's permission model names the option", async () => {
    const files = { 'a.cjs': "require('node:fs').writeFileSync('b.txt', '')" }
    const result = await run(files, 'node', '--permission', '--allow-fs-read=*', 'a.cjs')
    expect(nextOf(result)).to.match(/^give Node --allow-fs-write; /)
  })

  it('after a limit of virtual memory names that', async () => {
    expect(nextOf(await run({}, ...inShell('ulimit -v 300000; exec "$0" -e 0')))).to.include('ulimit -v')
  })

  // These are Node's words at that limit. The limit itself does not apply to root.
  for (const words of [
    'node[20631]: pthread_create: Resource temporarily unavailable',
    '  #  Assertion failed: (0) == (uv_thread_create(t.get(), start_thread, this))',
  ])
    it(`after a limit of processes names that: ${words}`, async () => {
      expect(nextOf(await run({}, ...inShell(`echo '${words}' >&2; kill -ABRT $$`)))).to.include('ulimit -u')
    })

  // The system sends SIGXCPU at a soft limit, and SIGKILL at a hard one.
  for (const limit of ['ulimit -St 1', 'ulimit -t 1'])
    it(`after ${limit} names the limit of CPU time`, async () => {
      expect(nextOf(await run({}, ...inShell(`${limit}; while :; do :; done`)))).to.include('ulimit -t')
    })
})
