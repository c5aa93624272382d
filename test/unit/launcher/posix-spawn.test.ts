import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import type { Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { expect } from 'chai'
import { posixSpawn, type Child, type StartOptions } from '../../../src/launcher/posix-spawn.ts'

const MODULE = new URL('../../../src/launcher/posix-spawn.js', import.meta.url).href
const USUAL: StartOptions = { env: process.env, stdio: ['ignore', 'pipe', 'pipe'] }

/** Prints all that a process inherits. */
const PORTRAIT = `
tr '\\0' '|' < /proc/$$/cmdline; tr '\\0' '|' < /proc/$$/environ; pwd -P; umask; ulimit -n
set -- $(cat /proc/$$/stat); echo "leads its group: $(($5 == $$)), its session: $(($6 == $$))"
for n in $(seq 0 99); do test -e /proc/$$/fd/$n && echo $n $(readlink /proc/$$/fd/$n | tr -d 0-9) $(grep flags /proc/$$/fdinfo/$n); done
exec grep -E '^Sig(Blk|Ign)' /proc/self/status`

async function outputOf(child: Child | undefined): Promise<string> {
  const [output] = await Promise.all([text(child?.stdio[1] as Socket), once(child as Child, 'exit')])
  for (const stream of child?.stdio ?? []) (stream as Socket | undefined)?.destroy()
  return output
}

/** Runs a program of Node that has `posixSpawn` and `options`. */
function run(script: string, flags: readonly string[] = []) {
  const start = `import { posixSpawn } from '${MODULE}'; const options = { env: process.env, stdio: ['ignore', 'ignore', 'ignore'] };`
  const words = [...flags, '--input-type=module', '-e', start + script]
  return spawnSync(process.execPath, words, { encoding: 'utf8', timeout: 20_000 })
}

describe('a start without a fork', () => {
  let directory = ''
  before(() => (directory = mkdtempSync(join(tmpdir(), 'zs-ü '))))
  after(() => rmSync(directory, { recursive: true }))

  for (const detached of [false, true])
    it(`gives a${detached ? ' detached' : ''} process the same as Node does`, async () => {
      const env = { PATH: `/nowhere:${process.env['PATH']}`, EMPTY: '', UNSET: undefined, TEXT: 'a=b\nü🙂\ud800' }
      const options: StartOptions = { cwd: directory, env, detached, stdio: ['ignore', 'pipe', 'pipe', 'pipe'] }
      const words = ['-c', PORTRAIT, '', 'two words', '🙂']
      const expected = await outputOf(spawn('sh', words, options))
      expect(expected).to.include('3 socket').and.include('SigIgn')
      expect(await outputOf(posixSpawn('sh', words, options))).to.equal(expected)
    })

  for (const [script, ...exit] of [
    ['exit 0', 0, null],
    ['exit 255', 255, null],
    ['kill -TERM $$', null, 'SIGTERM'],
    ['ulimit -c 0; kill -ABRT $$', null, 'SIGABRT'],
    ['kill -40 $$', 168, null],
  ] as const)
    it(`reports the end of "${script}"`, async () => {
      const child = posixSpawn('/bin/sh', ['-c', script], USUAL) as Child
      expect(await once(child, 'exit')).to.deep.equal(exit)
      expect([child.exitCode, child.signalCode]).to.deep.equal(exit)
    })

  it('passes input on, and its end', async () => {
    const child = posixSpawn('cat', [], { ...USUAL, stdio: ['pipe', 'pipe', 'ignore'] }) as Child
    const input = 'line\n'.repeat(200_000)
    ;(child.stdio[0] as Socket).end(input)
    expect(await outputOf(child)).to.equal(input)
  })

  it('leaves each start that fails to Node, and keeps no descriptor of it', () => {
    const script = join(directory, 'no-first-line')
    writeFileSync(script, 'exit 0', { mode: 0o755 })
    const count = (): number => readdirSync('/proc/self/fd').length
    const before = count()
    expect([
      posixSpawn('no-such-program', [], USUAL),
      posixSpawn(directory, [], USUAL),
      posixSpawn(script, [], USUAL),
      posixSpawn('/bin/sh', ['a\0b'], USUAL),
      posixSpawn('/bin/sh', ['x'.repeat(2 ** 23)], USUAL),
      posixSpawn('/bin/sh', [], { ...USUAL, cwd: join(directory, 'gone') }),
    ]).to.deep.equal(Array.from({ length: 6 }))
    expect(count()).to.be.at.most(before)
  })

  it('keeps the program alive until unref, and keeps no descriptor of a process that has ended @more', () => {
    const { stdout, status } = run(`
      import { readdirSync } from 'node:fs'
      const ended = () => new Promise((resolve) => posixSpawn('sleep', ['0.05'], options).once('exit', resolve))
      await ended()
      const before = readdirSync('/proc/self/fd').length
      await ended()
      console.log(readdirSync('/proc/self/fd').length - before)
      const child = posixSpawn('sleep', ['60'], options)
      child.unref()
      process.on('exit', () => process.kill(child.pid))`)
    expect([stdout, status]).to.deep.equal(['0\n', 0])
  })

  it('lets the program end well just as a process ends that does not keep it alive @more', () => {
    const { status, stderr } = run(`
      import { readFileSync } from 'node:fs'
      const child = posixSpawn('sleep', ['60'], options)
      child.unref()
      process.on('exit', () => {
        process.kill(child.pid)
        while (!readFileSync('/proc/' + child.pid + '/stat', 'utf8').includes(') Z'));
      })`)
    expect(status, stderr).to.equal(0)
  })

  it('reports the end of such a process, also if its child keeps its socket open @more', async () => {
    const child = posixSpawn('/bin/sh', ['-c', 'cat <&3 & exit 3'], {
      ...USUAL,
      stdio: [...USUAL.stdio, 'pipe'],
    }) as Child
    child.unref()
    expect(await once(child, 'exit')).to.deep.equal([3, null])
    ;(child.stdio[3] as Socket).destroy()
  })

  it('reports the end of a process for which no descriptor was left @more', () => {
    const { stdout } = run(`
      import { spawnSync } from 'node:child_process'
      import { openSync } from 'node:fs'
      posixSpawn('true', [], options)
      spawnSync('prlimit', ['--pid=' + process.pid, '--nofile=100:'])
      process.stdout.write('')
      try { for (;;) openSync('/dev/null', 'r') } catch {}
      posixSpawn('/bin/sh', ['-c', 'sleep 0.1; exit 3'], options).once('exit', (code) => console.log(String(code)))`)
    expect(stdout).to.equal('3\n')
  })

  it('lets a process wait for the input that it inherits @more', () => {
    const { stdout } = run(`
      process.stdin.pause()
      posixSpawn('grep', ['flags', '/proc/self/fdinfo/0'], { ...options, stdio: ['inherit', 'inherit'] })`)
    expect(stdout).to.equal('flags:\t02\n')
  })

  it("starts nothing that Node's permission model may forbid @more", () => {
    const flag = '--permission'
    const allowed = [flag, '--allow-fs-read=*', '--allow-addons']
    expect(run(`console.log(typeof posixSpawn('true', [], options))`, allowed).stdout).to.equal('undefined\n')
  })
})
