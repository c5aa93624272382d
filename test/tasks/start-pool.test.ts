import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { text } from 'node:stream/consumers'
import { setTimeout as pause } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { expect } from 'chai'
import { program as launched, zmpirun } from '../support/zmpirun.ts'

const program = (name: string): string => fileURLToPath(new URL(`programs/${name}`, import.meta.url))

/** Processes that have inherited this temporary directory. */
function processesOf(directory: string): string[] {
  return readdirSync('/proc').filter((name) => {
    try {
      return /^\d+$/.test(name) && readFileSync(`/proc/${name}/environ`, 'latin1').includes(`TMPDIR=${directory}\0`)
    } catch {
      return false
    }
  })
}

describe('a pool that a program starts', function () {
  this.timeout(240_000)
  let directory = ''

  beforeEach(() => (directory = mkdtempSync(join(tmpdir(), 'zp-'))))
  afterEach(async () => {
    // Nothing is left, however the program ended.
    for (let look = 0; look < 100 && (processesOf(directory).length > 0 || readdirSync(directory).length > 0); look++)
      await pause(100)
    expect(processesOf(directory)).to.deep.equal([])
    expect(readdirSync(directory)).to.deep.equal([])
    rmSync(directory, { recursive: true })
  })

  function start(how: string, file = 'starts-pool.js', more: NodeJS.ProcessEnv = {}) {
    const environment = { ...process.env, TMPDIR: directory, XDG_RUNTIME_DIR: undefined, ...more }
    const child = spawn(process.execPath, [program(file), how], { env: environment, stdio: ['ignore', 'pipe', 'pipe'] })
    const ended = new Promise<number | null>((resolve) => child.once('exit', resolve))
    return { child, ended, stdout: text(child.stdout), stderr: text(child.stderr) }
  }

  for (const [how, code, output] of [
    ['ends', 0, 'done\n'],
    ['closes', 0, 'done\n'],
    ['throws', 1, ''],
    ['kills', 0, 'done\n'],
    ['goes on in beforeExit', 0, 'done\n55\nonce\n'],
    ['closes in a listener', 0, 'done\n'],
    ['is refused while it closes', 0, 'done\n'],
    ['leaves a map unread', 0, 'done\n'],
  ] as const)
    it(`serves one that ${how} @more`, async () => {
      const { ended, stdout, stderr } = start(how)
      expect([await ended, await stdout], (await stderr).slice(-2000)).to.deep.equal([code, output])
    })

  it('ends a map whose iterator the program has dropped @more', async () => {
    const { ended, stdout, stderr } = start('drops a map', 'starts-pool.js', { NODE_OPTIONS: '--expose-gc' })
    expect([await ended, await stdout], await stderr).to.deep.equal([0, 'done\n'])
  })

  it('goes on after a recursion that calls tasks has overflowed the stack @more', async () => {
    const { ended, stdout, stderr } = start('', 'deep-recursion.js')
    expect([await ended, await stdout], await stderr).to.deep.equal([0, 'done\n'])
  })

  it('rejects its calls with the reason if the stack overflows within one of them @more', async () => {
    const { ended, stdout, stderr } = start('', 'unchecked-overflow.js')
    expect([await ended, await stdout], await stderr).to.deep.equal([0, 'done\n'])
  })

  it('leaves little garbage, and lets a minor collection free the values of calls and maps @more', async () => {
    const { ended, stdout, stderr } = start('', 'young-garbage.js', { NODE_OPTIONS: '--expose-gc' })
    expect([await ended, await stdout], await stderr).to.deep.equal([0, 'done\n'])
  })

  it('makes no old objects for a call, which would cause full collections between large arrays @more', async () => {
    const { ended, stdout, stderr } = start('', 'old-objects.js', { NODE_OPTIONS: '--expose-gc' })
    expect([await ended, await stdout], await stderr).to.deep.equal([0, 'done\n'])
  })

  for (const how of ['ends', 'kills @more'])
    it(`serves a worker thread without a warning of Node: ${how} @more`, async () => {
      const { ended, stdout, stderr } = start(how.replace(' @more', ''), 'in-worker.js')
      expect([await ended, await stdout]).to.deep.equal([0, 'done\n'])
      expect(await stderr).not.to.match(/\(node:\d+\)/)
    })

  it('serves a test whose timers and random numbers are fake @more', async () => {
    const { ended, stdout, stderr } = start('', 'fake-timers.js')
    expect([await ended, await stdout], await stderr).to.deep.equal([0, 'done\n'])
  })

  it('reports no failure if it ends a rank that is still starting @more', async () => {
    const { ended, stdout, stderr } = start('', 'ends-early.js')
    expect([await ended, await stdout, await stderr]).to.deep.equal([0, 'done\n', ''])
  })

  it('serves a worker of node:cluster, and its primary sees no socket of the pool @more', async () => {
    const { ended, stdout } = start('', 'in-cluster.js')
    expect([await ended, await stdout]).to.deep.equal([0, '[ 55, 6765 ]\n'])
  })

  for (const [how, where] of [
    ['timer', 'in a timer'],
    ['await', 'after an await'],
    ['hosts', 'after an await on another host'],
  ] as const)
    it(`lets nothing wait for a rank that computes ${where} @more`, async () => {
      expect((await inShell('"$@"', 'late-ranks.js', how)).stdout).to.equal('done\n')
    })

  it('replaces a rank whose timer computes for ever, after a call was given up @more', async () => {
    const { stderr } = await inShell('"$@"', 'late-ranks.js', 'endless')
    expect(stderr).to.match(/^zmpi: rank 0 did not react for 5 s, although it runs no task; look for a timer/)
  })

  for (const [how, what] of [
    ['here', 'more than 2 GiB'],
    ['hosts', '390 MiB between hosts'],
  ] as const)
    it(`carries values of ${what} @more`, async () => {
      expect((await inShell('"$@"', 'large-values.js', how)).stdout).to.equal('done\n')
    })

  for (const rule of [
    'gives up what takes too long',
    'replaces a rank whose endless task keeps its listener of SIGTERM from running @more',
    'gives up a map, and its items alone for their time @more',
    'starts no further item of a piece after the loop has ended @more',
    'runs exactly tasksPerRank calls on a rank that has more places @more',
    'runs several tasks on a rank @more',
    'gives each call the large arrays that it was called with @more',
    'gives each call the objects that it was called with, however many they are @more',
    'needs no memory for the arguments of waiting calls if it need not copy them @more',
    'runs each call once, and none behind a long one while a rank is free @more',
    'starts the calls of a task in their order on several ranks @more',
    'goes on with the next call while the program computes @more',
    'loses no call to a rank that dies just after a task @more',
    'reads the last results of a rank that has died, also after it has written to it @more',
    'loses no finished call to a rank that dies, although it reads results more slowly than they come @more',
    'replaces ranks that have done enough or are too large @more',
    'warns of a limit of memory in bytes @more',
    'ignores the timeout of a job, warns once, and names run @more',
    'tries again when the module did not load @more',
    'gives the error that has ended a rank as the cause @more',
    'says that the heap of a rank was full @more',
    'ends a detached process with the rank that has started it @more',
    'says why the job of a rank has failed @more',
    'replaces a rank that dies after allowFailure(false) or in a resumed loop @more',
    'keeps its shared state after a task has called finalize() @more',
    'replaces a rank that crashes while Node waits for a read of a file @more',
    'gives a new rank the variables that the program has by then @more',
    'starts ranks more rarely while each crashes before its first task @more',
    'ends at once, or when all is done @more',
    'runs the functions of a program in the context of its call @more',
    'starts where the system hides its addresses and its memory @more',
    'rejects a task that nothing can settle, also on another host @more',
    'does not run ahead of a slow loop @more',
    'does not run ahead of a loop that computes @more',
    'keeps one state for all ranks, whoever dies @more',
    'ends its ranks after the program has changed its user @more',
  ])
    it(rule, async () => {
      const { ended, stdout, stderr } = start(rule.replace(' @more', ''), 'serving.js')
      expect([await ended, await stdout], (await stderr).slice(-2000)).to.deep.equal([0, 'done\n'])
    })

  for (const [how, where, variables] of [
    ['memory', 'that share memory', {}],
    ['none', 'that share none', { NODE_OPTIONS: `--require=${JSON.stringify(launched('other-system.cjs'))}` }],
    ['hosts', 'on other hosts', {}],
  ] as const)
    for (const [rule, file] of [
      ['gives the lock of a dead rank to the next one', 'dies-with-lock.js'],
      ['goes on while a task or the program computes', 'both-compute.js'],
    ])
      it(`${rule}, with ranks ${where} @more`, async () => {
        const { ended, stdout, stderr } = start(how, file, variables)
        expect([await ended, await stdout], (await stderr).slice(-2000)).to.deep.equal([0, 'done\n'])
      })

  const shutOut = () => ({
    SHUT_OUT: join(directory, 'marker'),
    NODE_OPTIONS: `--require=${JSON.stringify(program('../../../../test/tasks/programs/shut-out.cjs'))}`,
  })

  it('keeps its counter for new ranks, if the first rank could not open its memory @more', async () => {
    const { ended, stdout, stderr } = start('first', 'shut-out.js', shutOut())
    expect([await ended, await stdout], await stderr).to.deep.equal([0, 'done\n'])
  })

  it('refuses a new rank that cannot open the memory of its counter, and takes a later one @more', async () => {
    const { child, ended, stdout, stderr } = start('later', 'shut-out.js', shutOut())
    child.stderr.on(
      'data',
      (chunk) => /could not be replaced/.test(String(chunk)) && rmSync(shutOut().SHUT_OUT, { force: true }),
    )
    expect([await ended, await stdout], await stderr).to.deep.equal([0, 'done\n'])
    expect(await stderr).to.include('rank 0 cannot open the memory of counter(), which other ranks of the pool use')
  })

  /** Runs a command of the shell, in which "$@" starts the program. */
  async function inShell(command: string, file: string, how: string) {
    const env = { ...process.env, TMPDIR: directory, XDG_RUNTIME_DIR: undefined, LOG: join(directory, 'log') }
    // Node's pipes are sockets, so bash would take this for a login and run the user's .bashrc.
    const words = ['--norc', '-o', 'pipefail', '-c', command, 'bash', process.execPath, program(file), how]
    return promisify(execFile)('bash', words, { env, maxBuffer: 2 ** 25 })
  }

  for (const check of [
    'refuses to start',
    'replaces a rank later',
    'replaces a rank of another host later',
    'passes the first error of a task on',
    'passes the error of a task on that has leaked',
    'replaces a rank that cannot measure its memory',
    'passes errors of a session on',
    'passes large values of a session on',
    'names the cause if a message cannot be encoded, and encodes it later',
  ])
    it(`without a free descriptor, ${check} @more`, async () => {
      const { stdout } = await inShell('ulimit -n 256; exec timeout 120 "$@"', 'no-descriptors.js', check)
      expect(stdout).to.equal('done\n')
    })

  for (const check of ['replaces a rank later', 'replaces a rank of another host later'])
    it(`without a free descriptor of a high limit, ${check} @more`, async () => {
      const { stdout } = await inShell('ulimit -n 4100; exec timeout 120 "$@"', 'no-descriptors.js', check)
      expect(stdout).to.equal('done\n')
    })

  it('starts and replaces ranks without a fork of its program, which would stop a large one @more', async () => {
    const { stdout } = await inShell('exec timeout 60 "$@"', 'no-fork.js', '')
    expect(stdout).to.equal('done\n')
  })

  it('without a free descriptor, passes the error on in the pool of a job @more', async () => {
    const words = ['-n', '2', program('no-descriptors.js'), 'passes the error on in the pool of a job']
    const { code, stdout, stderr } = await zmpirun(words, { within: ['sh', '-c', 'ulimit -n 256; exec "$@"', 'sh'] })
    expect([code, stdout], stderr).to.deep.equal([0, '[0] done\n'])
  })

  it('replaces a rank that SIGKILL does not end, says so, and closes @more', async () => {
    const { stdout, stderr } = await inShell('"$@"', 'serving.js', 'replaces a rank that SIGKILL does not end')
    expect(stdout).to.equal('done\n')
    expect(stderr).to.match(/rank 0 on .* is still there 5 s after SIGKILL: .*; it counts as ended$/m)
  })

  it('lets a rank die before its program if memory runs out, and names that cause of SIGKILL @more', async () => {
    const { stdout, stderr } = await inShell('exec timeout 60 "$@"', 'little-memory.js', '')
    expect(stdout).to.equal('done\n')
    expect(stderr).to.match(/^zmpi: rank 0 was killed by SIGKILL; .* when memory runs out: .*memoryPerRank/m)
  })

  for (const where of ['here', 'elsewhere'])
    for (const what of ['a result', 'an argument', 'a result of a session'])
      it(`loses only the call if there is no memory for ${what}, with ranks ${where} @more`, async () => {
        const { stdout, stderr } = await inShell('exec timeout 100 "$@"', 'no-memory.js', `${what},${where}`)
        expect(stdout, stderr).to.equal('done\n')
      })

  it('replaces a rank that has done enough, also if there is no memory for its last result @more', async () => {
    const { stdout, stderr } = await inShell('exec timeout 100 "$@"', 'no-memory.js', 'the last result of a rank')
    expect(stdout, stderr).to.equal('done\n')
  })

  it('names the cause if there is no memory for the remote array of another host @more', async () => {
    const { stdout, stderr } = await inShell('exec timeout 100 "$@"', 'no-memory.js', 'a remote array,elsewhere')
    expect(stdout, stderr).to.equal('done\n')
  })

  it('gives new ranks its shared state after its host has got another name @more', async () => {
    const preload = fileURLToPath(new URL('../../../test/tasks/programs/host-name.cjs', import.meta.url))
    const { stdout, stderr } = start('', 'renamed-host.js', { NODE_OPTIONS: `--require ${JSON.stringify(preload)}` })
    expect(await stdout, await stderr).to.equal('done\n')
  })

  it('names the cure if a signal for the program also ends its ranks @more', async () => {
    const { stderr } = await inShell('"$@"', 'serving.js', 'names the cure')
    expect(stderr).to.match(/^zmpi: rank \d was killed by SIGTERM while the pool finished its calls; .*KillMode=mixed/m)
  })

  it('gives a new rank the label, the core, the GPU, the directory and the files of the one before @more', async () => {
    const { stdout } = await inShell('"$@"', 'replacing.js', 'here')
    expect(stdout).to.match(/^(\[(\d)\] rank \2 is \d+\n)+done\n$/)
  })

  it('replaces each rank on its host, and keeps one state for all hosts @more', async () => {
    expect((await inShell('"$@"', 'replacing.js', 'hosts')).stdout).to.equal('done\n')
  })

  /** Runs a program until its pool has failed to replace a rank. Returns its stderr. */
  async function untilRefusal(...words: string[]): Promise<string> {
    const env = { ...process.env, TMPDIR: directory, XDG_RUNTIME_DIR: undefined }
    const child = spawn(process.execPath, words, { env })
    let said = ''
    for await (const piece of child.stderr.setEncoding('utf8') as AsyncIterable<string>)
      if (/could not be replaced.*\n/.test((said += piece))) break
    child.kill()
    return said
  }

  it('gives one array to ranks that are all on one other host, and no other one to a new rank @more', async () => {
    const said = await untilRefusal(program('replacing.js'), 'array')
    expect(said).to.include('a new rank cannot get sharedArray(Int32Array, 1) from a pool on another host')
    expect(said).not.to.include('have ended')
  })

  it('says so if its working directory is gone, and goes on when it is back @more', async () => {
    const { stderr } = await inShell('"$@"', 'replacing.js', 'directory')
    expect(stderr).to.match(/could not be replaced, .*: the working directory .*release is gone; create it again/)
  })

  it('names the next step once if a host cannot start a new rank @more', async () => {
    const said = await untilRefusal(program('replacing.js'), 'far directory')
    expect(said).to.match(
      /next: create it there.*\n.*could not be replaced, .*: host one could not be .*not a directory\n/,
    )
  })

  it('takes no rank of a zmpi that was installed while it ran @more', async () => {
    const own = (path: string): string => fileURLToPath(new URL(`../../../${path}`, import.meta.url))
    const at = (path: string): string => join(directory, 'server', path)
    for (const path of ['package.json', 'dist/lib'])
      cpSync(own(path), at(`node_modules/zmpi/${path}`), { recursive: true })
    symlinkSync(own('node_modules'), at('node_modules/zmpi/node_modules'))
    cpSync(own('test/tasks/programs/upgrades.mjs'), at('main.mjs'))
    const said = await untilRefusal(at('main.mjs'), 'start')
    rmSync(at(''), { recursive: true })
    expect(said).to.match(/zmpi 99\.0\.0 was installed while a pool of zmpi [\d.]+ ran; restart its program/)
  })

  it('writes to a file of its output again when that has been emptied @more', async () => {
    const { stdout } = await inShell('ulimit -f 1000; "$@"', 'rotates.js', '')
    expect(stdout).to.equal('there is room again\n')
  })

  it('serves while the file system of its output stalls @more', async () => {
    const { stdout } = await inShell('timeout -s KILL 60 "$@"', 'stalled-logs.js', '')
    expect(stdout).to.equal('served\nrenewed\n')
  })

  it('goes on while the disk of its log is full, warns once, and writes again afterwards @more', async () => {
    const { stdout, stderr } = await inShell('"$@" > /dev/full && tr -d . < "$LOG" && rm "$LOG"', 'logs.js', 'full')
    expect(stdout).to.include('there is room again\n')
    expect(stderr.match(/warning: cannot write to stdout: ENOSPC.*; the ranks go on/g)).to.have.length(1)
  })

  it('shares that with a session, whose ranks go on, too @more', async () => {
    const { stderr } = await inShell('"$@" > /dev/full', 'session-logs.js', '')
    expect(stderr).to.match(/^zmpi: warning: cannot write to stdout: ENOSPC.*; the ranks go on/)
  })

  it('keeps stdout and stderr apart if the program writes them to logs of its own @more', () =>
    inShell('"$@" 2>&1', 'own-streams.js', ''))

  it('goes on, as a job does, if the program has replaced write by a function that never calls back @more', () =>
    inShell('exec timeout 120 "$@"', 'replaced-write.js', ''))

  for (const target of ['2>&1 | true', '> /dev/null 2> /dev/full'])
    it(`goes on if its output breaks: ${target} @more`, () => inShell(`"$@" ${target}`, 'logs.js', ''))

  for (const change of ['has a further task', 'is empty for a moment', 'lacks a task for some time'])
    it(`goes on if its module ${change} @more`, async () => {
      const { ended, stdout, stderr } = start(change, 'changed-module.js')
      expect([await ended, await stdout], (await stderr).slice(-2000)).to.deep.equal([0, 'done\n'])
    })

  it('names a module that is not there or has no tasks, and finds the tasks of one in CommonJS @more', async () => {
    const { ended, stdout, stderr } = start('mistakes')
    expect([await ended, await stdout], (await stderr).slice(-2000)).to.deep.equal([0, 'done\n'])
  })

  for (const where of ['here', 'hosts'])
    it(`rejects if its module awaits what nothing can settle: ${where} @more`, async () => {
      const { stdout, stderr } = await inShell('timeout 60 "$@"', 'slow-start.js', where)
      expect(stderr).to.match(/the module \S+never-loads\.mjs on rank \d waits for a promise that nothing can settle/)
      expect(stdout).to.match(/exited with code 13 (on \w+ )?while it loaded \S+never-loads\.mjs/)
    })

  it('ends with its program after it has replaced a rank on another host @more', async () => {
    const { stdout } = await inShell('timeout 60 "$@"', 'several-jobs.js', '')
    expect(stdout).to.equal('[ 55, 610, 6765 ]\n'.repeat(2))
  })

  it('says for which ranks it waits if its start takes long @more', async () => {
    const words = [program('slow-start.js')]
    const env = { ...process.env, TMPDIR: directory, XDG_RUNTIME_DIR: undefined, KEEPS_ALIVE: '1' }
    const child = spawn(process.execPath, words, { env, timeout: 60_000 })
    const [first] = (await Promise.race([once(child.stderr, 'data'), once(child, 'close')])) as unknown[]
    child.kill()
    expect(String(first)).to.match(/^zmpi: startPool has waited 10 s for ranks 0–1 to load \S+never-loads\.mjs/)
  })

  it('says once what it waits for while it finishes, unless results come @more', async () => {
    const { ended, stdout, stderr } = start('', 'slow-finish.js')
    expect([await ended, await stdout], await stderr).to.deep.equal([0, 'done\n'])
    expect(await stderr).to.match(
      /^zmpi: close\(\{ finish: true \}\) has seen no result for 5 s, and goes on waiting for 1 call of endless: the task endless runs on rank 0; next: .*\n$/,
    )
  })

  for (const where of ['here', 'hosts'])
    it(`names long waits of tasks for a lock or a collective, but no others: ${where} @more`, async () => {
      const env = { ...process.env, TMPDIR: directory, XDG_RUNTIME_DIR: undefined }
      const child = spawn(process.execPath, [program('stuck.js'), where], { env, timeout: 60_000 })
      const waits: unknown[] = []
      for await (const line of createInterface(child.stderr)) {
        const wait =
          /^zmpi: rank \d has waited 5 s in (.*) at stuck-tasks\.[jt]s:\d+, and goes on waiting; next: /.exec(line)
        if (waits.push(wait?.[1] ?? line) === 2) child.stdin.end()
      }
      expect(waits).to.have.members(['acquire() of a lock', 'barrier()'])
    })

  it('is restarted by node --watch when its module changes @more', async () => {
    const module = join(directory, 'answers.mjs')
    const answering = (answer: string) => writeFileSync(module, `export const answer = () => '${answer}'`)
    answering('old')
    const environment = { ...process.env, TMPDIR: directory, XDG_RUNTIME_DIR: undefined }
    const child = spawn(process.execPath, ['--watch', program('watched.js'), module], { env: environment })
    let output = ''
    for await (const piece of child.stdout.setEncoding('utf8') as AsyncIterable<string>) {
      output += piece
      if (output.includes('answer: new')) break
      if (output.endsWith('answer: old\n')) answering('new')
    }
    child.kill()
    rmSync(module)
  })

  it('shows its module to a loader, as that of tsx watch, but runs it only on its ranks @more', async () => {
    const at = (name: string): string => join(directory, name)
    writeFileSync(at('module.mjs'), 'console.log("runs"); export const answer = () => 42')
    const note = `if (url.endsWith('/module.mjs') && !process.env.ZMPI_RANK) writeSync(1, 'seen\\n')`
    const hook = `export function load(url, context, next) { ${note}; return next(url, context) }`
    writeFileSync(at('hooks.mjs'), `import { writeSync } from 'node:fs'; ${hook}`)
    const env = { ...process.env, TMPDIR: directory, XDG_RUNTIME_DIR: undefined }
    const words = ['--loader', at('hooks.mjs'), program('watched.js'), at('module.mjs')]
    const { stdout } = await promisify(execFile)(process.execPath, words, { env })
    for (const name of ['module.mjs', 'hooks.mjs']) rmSync(at(name))
    expect(stdout.split('\n')).to.have.members(['seen', 'runs', 'answer: 42', ''])
  })

  it('runs a module with an enum only on its ranks, also if zmpirun has started its program @more', async () => {
    const [main, module] = [join(directory, 'main.mts'), join(directory, 'module.mts')]
    writeFileSync(main, `await import('${new URL('programs/watched.js', import.meta.url).href}')`)
    writeFileSync(module, `enum Answer { all = 42 }; console.log('runs'); export const answer = () => Answer.all`)
    const { stdout } = await zmpirun(['-n', '1', main, module])
    for (const file of [main, module]) rmSync(file)
    expect(stdout.split('\n')).to.have.members(['runs', 'answer: 42', ''])
  })

  it('leaves a module with decorators to the compiler of its program @more', async () => {
    const at = (name: string): string => join(directory, 'tsx', name)
    mkdirSync(at(''))
    writeFileSync(at('module.mts'), '@((kind) => kind) class A {}; export const answer = (): number => 0')
    // It stands for tsx, and compiles only this module.
    const compiled = `{ format: 'module', source: 'export const answer = () => 42', shortCircuit: true }`
    const hook = `export const load = (url, context, next) => (url.endsWith('.mts') ? ${compiled} : next(url, context))`
    writeFileSync(at('hooks.mjs'), hook)
    writeFileSync(at('loader.mjs'), `import { register } from 'node:module'; register('./hooks.mjs', import.meta.url)`)
    const env = { ...process.env, TMPDIR: directory, XDG_RUNTIME_DIR: undefined }
    const words = ['--import', at('loader.mjs'), program('watched.js'), at('module.mts')]
    const { stdout } = await promisify(execFile)(process.execPath, words, { env }).finally(() =>
      rmSync(at(''), { recursive: true }),
    )
    expect(stdout).to.equal('answer: 42\n')
  })

  it('loads its module by require if the loader of its program serves only that @more', async () => {
    const at = (name: string): string => join(directory, 'ts-node', name)
    mkdirSync(at(''))
    // Newer Nodes warn if they look at such a file in a package without a type.
    writeFileSync(at('module.ts'), 'export const answer = () => 0')
    writeFileSync(at('package.json'), '{}')
    const exported = `{ __esModule: true, answer: () => 42 }`
    writeFileSync(at('register.js'), `require.extensions['.ts'] = (module) => (module.exports = ${exported})`)
    const env = { ...process.env, TMPDIR: directory, XDG_RUNTIME_DIR: undefined }
    const words = ['-r', at('register.js'), program('watched.js'), at('module.ts')]
    const printed = await promisify(execFile)(process.execPath, words, { env })
    rmSync(at(''), { recursive: true })
    expect(printed).to.deep.equal({ stdout: 'answer: 42\n', stderr: '' })
  })

  it('gives its ranks the modules that its program preloads, also in another working directory @more', async () => {
    const at = (name: string): string => join(directory, 'the server', name)
    mkdirSync(at('node_modules/package'), { recursive: true })
    for (const name of ['imported.mjs', 'required.cjs', 'node_modules/package/index.js'])
      writeFileSync(at(name), 'globalThis.loaded = (globalThis.loaded ?? 0) + 1')
    writeFileSync(at('module.mjs'), 'export const count = () => globalThis.loaded')
    const script = `import { startPool } from '${import.meta.resolve('zmpi/pool')}'
      const module = process.cwd() + '/module.mjs'
      const count = async (settings) => (await startPool(module, { ranks: 1, ...settings })).tasks.count()
      console.log(await count({ workingDirectory: '/' }))
      process.chdir('/')
      console.log(await count())`
    writeFileSync(at('server.mjs'), script)
    const words = ['--import=./imported.mjs', '-r', './required.cjs', '--import', 'package', 'server.mjs']
    const { stdout } = await promisify(execFile)(process.execPath, words, { cwd: at('') }).finally(() =>
      rmSync(at(''), { recursive: true }),
    )
    expect(stdout).to.equal('3\n3\n')
  })

  it('names a compiler for a module with decorators, but not for one that throws @more', async () => {
    const module = join(directory, 'module.mts')
    const errorOf = async (source: string): Promise<string> => {
      writeFileSync(module, source)
      const { stderr } = start(module, 'watched.js', { XDG_CACHE_HOME: '/proc' })
      return stderr.finally(() => rmSync(module))
    }
    expect(await errorOf('@((kind) => kind) class A {}')).to.match(/does not load: .*; if it needs decorators.* tsx\n/)
    expect(await errorOf('throw new Error("no database")')).to.include('does not load: no database\n')
  })

  for (const how of ['ends', 'exits'])
    it(`loads modules as its program does, and leaves the coverage and the profiles of its ranks when that ${how} @more`, async () => {
      const at = (name: string): string => join(directory, 'a tool', name)
      mkdirSync(at(''))
      writeFileSync(at('preload.mjs'), 'globalThis.preloaded = 42')
      const work = 'for (const end = performance.now() + 200; performance.now() < end; ); return preloaded'
      writeFileSync(at('module.mjs'), `export const answer = function onlyInRank() { ${work} }`)
      const options = ['--import', at('preload.mjs'), '--cpu-prof', '--cpu-prof-dir', at('profiles')]
      const env = { ...process.env, TMPDIR: directory, XDG_RUNTIME_DIR: undefined, NODE_V8_COVERAGE: at('coverage') }
      const child = spawn(process.execPath, [...options, program('watched.js'), at('module.mjs'), how], { env })
      const [output] = await Promise.all([text(child.stdout), once(child, 'close')])
      const [coverage, profiles] = ['coverage', 'profiles'].map((name) =>
        readdirSync(at(name)).map((file) => readFileSync(at(`${name}/${file}`), 'utf8')),
      )
      rmSync(at(''), { recursive: true })
      expect(output).to.equal('answer: 42\n')
      for (const files of [coverage, profiles])
        expect(files?.filter((content) => content.includes('"functionName":"onlyInRank"'))).to.have.length(1)
    })

  it('gives its ranks the option of V8 for many large arrays only if its program has it, as a session does @more', async () => {
    const [module, option] = [join(directory, 'options.mjs'), '--external-memory-accounted-in-global-limit']
    const has = `() => process.execArgv.includes('${option}')`
    writeFileSync(module, `export const has = ${has}`)
    const script = `const [{ startPool }, { startSession }] = [await import('zmpi/pool'), await import('zmpi/session')]
      for (const hosts of [{}, { launcher: 'local', hosts: 'other' }]) {
        await using pool = await startPool(${JSON.stringify(module)}, { ranks: 1, ...hosts })
        await using session = await startSession({ ranks: 1, ...hosts })
        console.log(String([await pool.tasks.has(), await session.run(${has})]))
      }`
    const env = { ...process.env, TMPDIR: directory, XDG_RUNTIME_DIR: undefined }
    const answers: string[] = []
    for (const options of [[option], []]) {
      const words = [...options, '--input-type=module', '--eval', script]
      const child = spawn(process.execPath, words, { env, cwd: import.meta.dirname })
      const [output] = await Promise.all([text(child.stdout), once(child, 'close')])
      answers.push(output)
    }
    rmSync(module)
    expect(answers).to.deep.equal(['true,true\n'.repeat(2), 'false,false\n'.repeat(2)])
  })

  it('starts where files may not be large, and gets large arguments there @more', async () => {
    const module = join(directory, 'length.mjs')
    writeFileSync(module, 'export const answer = (bytes) => bytes.length')
    const words = ['-c', 'ulimit -f 1000 && exec "$0" "$@"', process.execPath, program('watched.js'), module]
    const environment = { ...process.env, TMPDIR: directory, XDG_RUNTIME_DIR: undefined }
    const child = spawn('/bin/sh', words, { env: environment, stdio: ['ignore', 'pipe', 'inherit'] })
    expect(await text(child.stdout)).to.equal('answer: 200000\n')
    rmSync(module)
  })

  it('leaves nothing when SIGINT comes while it starts @more', async () => {
    const preload = fileURLToPath(new URL('../../../test/launch/programs/interrupted.cjs', import.meta.url))
    const { child, ended } = start('waits', undefined, { NODE_OPTIONS: `--require=${JSON.stringify(preload)}` })
    await ended
    expect(child.signalCode).to.equal('SIGINT')
  })

  it('is gone when its program is killed @more', async () => {
    const { child, ended } = start('waits')
    await new Promise((resolve) => child.stdout.once('data', resolve))
    child.kill('SIGKILL')
    await ended
  })
})
