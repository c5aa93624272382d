import { createReadStream, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { pathToFileURL } from 'node:url'
import { expect } from 'chai'
import { launch } from '../../src/launcher/index.ts'
import { startSession } from '../../src/session/start-session.ts'
import { startPool } from '../../src/tasks/start-pool.ts'
import { program } from '../support/zmpirun.ts'

async function rejection(promise: Promise<unknown>): Promise<Error & { readonly code?: string }> {
  try {
    await promise
  } catch (error) {
    return error as Error
  }
  throw new Error('resolved')
}

describe('launch', () => {
  it('resolves with exit code, output and the end of each rank', async () => {
    const { exitCode, stdout, stderr, ranks } = await launch({
      ranks: 2,
      oversubscribe: true,
      program: 'sh',
      arguments: ['-c', 'echo out; echo err >&2'],
    })
    expect(exitCode).to.equal(0)
    expect(stdout.split('\n').toSorted()).to.deep.equal(['', '[0] out', '[1] out'])
    expect(stderr.split('\n').toSorted()).to.deep.equal(['', '[0] err', '[1] err'])
    expect(ranks.map(({ rank, code, signal }) => ({ rank, code, signal }))).to.deep.equal([
      { rank: 0, code: 0, signal: undefined },
      { rank: 1, code: 0, signal: undefined },
    ])
  })

  it('resolves too when the job fails', async () => {
    const settings = { ranks: 2, oversubscribe: true, program: program('exit.mjs'), arguments: ['wait', '6'] }
    const { exitCode, stderr, ranks } = await launch(settings)
    expect(exitCode).to.equal(6)
    expect(stderr).to.match(/^zmpirun: rank 1 /)
    expect(ranks[0]?.signal).to.equal('SIGTERM')
  })

  it('ignores what it does not know, unless that is nearly the name of a setting', async () => {
    const job = { name: 'greeting', verbose: true, dryRun: true, watch: true, stats: true, stdin: 'none' as const }
    const { exitCode, stdout } = await launch({ ...job, program: 'echo', arguments: ['hello'], ranks: 1 })
    expect([exitCode, stdout]).to.deep.equal([0, 'hello\n'])
  })

  it('names the status and the cure if a job prints more than a string holds @more', async () => {
    const job = launch({ ranks: 1, program: 'sh', arguments: ['-c', 'head -c 600000000 /dev/zero; exit 3'] })
    expect((await rejection(job)).message).to.match(/status 3, but it has printed 573 MiB, .*output: 'inherit'/)
  }).timeout(120_000)

  it('has no time limit with a timeout of 0, as on the command line', async () => {
    const { exitCode } = await launch({ ranks: 1, program: 'sleep', arguments: ['0.2'], timeout: 0 })
    expect(exitCode).to.equal(0)
  })

  it('passes input and environment', async () => {
    const { stdout } = await launch({
      ranks: 1,
      program: 'sh',
      arguments: ['-c', 'echo $ADDED; cat'],
      environment: { ADDED: 'yes' },
      input: 'given\n',
    })
    expect(stdout).to.equal('yes\ngiven\n')
  })

  it('takes the URL of a program, also as import.meta.resolve returns it @more', async () => {
    const url = pathToFileURL(program('sum.mjs'))
    for (const each of [url, url.href])
      expect((await launch({ ranks: 2, oversubscribe: true, program: each })).stdout).to.equal('[0] 1\n')
  })

  it('has the settings and the variables of the moment of its call @more', async () => {
    const settings = { ranks: 1, restarts: 1, program: 'sh', arguments: ['-c', ''], environment: { GIVEN: '' } }
    const jobs = ['a', 'b'].map((word) => {
      settings.arguments[1] = `echo ${word} $GIVEN $INHERITED`
      settings.environment.GIVEN = process.env['INHERITED'] = word
      return launch(settings)
    })
    delete process.env['INHERITED']
    expect((await Promise.all(jobs)).map(({ stdout }) => stdout)).to.deep.equal(['a a a\n', 'b b b\n'])
  })

  async function* breaking(): AsyncGenerator<string> {
    yield 'half'
    throw new Error('the connection broke')
  }

  for (const [name, input, cause] of [
    ['breaks', () => Readable.from(breaking()), 'the connection broke'],
    ['is a missing file', () => createReadStream(program('no such file')), 'ENOENT'],
    ['has objects', () => Readable.from([{}]), 'a chunk is an Object; legal: text or bytes'],
  ] as const)
    it(`rejects if its input ${name}, which the ranks would take for the end @more`, async () => {
      const error = await rejection(launch({ ranks: 1, restarts: 1, program: 'cat', input: input() }))
      expect(error.code).to.equal('ERR_LAUNCH')
      expect(error.message).to.include(cause)
    })

  it('ends the input at once if its stream is over @more', async () => {
    const settings = { ranks: 1, program: 'cat', input: Readable.from(['once']) }
    expect([(await launch(settings)).stdout, (await launch(settings)).stdout]).to.deep.equal(['once', ''])
  })

  it('runs several jobs at once', async () => {
    const words = ['one', 'two', 'three']
    const results = await Promise.all(words.map((word) => launch({ ranks: 1, program: 'echo', arguments: [word] })))
    expect(results.map(({ stdout }) => stdout)).to.deep.equal(['one\n', 'two\n', 'three\n'])
  })

  it('rejects with the reason of the signal that ended it', async () => {
    const controller = new AbortController()
    const job = launch({ ranks: 1, program: 'sleep', arguments: ['1000'], signal: controller.signal })
    const reason = new Error('not needed any more')
    setImmediate(() => controller.abort(reason))
    expect(await rejection(job)).to.equal(reason)
  })

  it('leaves no listener in its process', async () => {
    const count = () => ['SIGINT', 'SIGTERM', 'SIGHUP', 'exit'].map((name) => process.listenerCount(name))
    const before = count()
    await launch({ ranks: 1, program: 'true', handleSignals: true })
    expect(count()).to.deep.equal(before)
  })

  it('rejects what is not legal, naming it', async () => {
    expect(await rejection(launch({ program: '' }))).to.be.instanceOf(TypeError)
    for (const ranks of [0, -1, 1.5, NaN])
      expect(await rejection(launch({ program: 'true', ranks })))
        .to.be.instanceOf(RangeError)
        .with.property('message')
        .that.includes(`ranks is ${ranks}`)
    expect(await rejection(launch({ program: 'true', timeout: -1 }))).to.be.instanceOf(RangeError)
    const words = [true] as unknown as string[]
    expect(await rejection(launch({ program: 'true', arguments: words }))).to.be.instanceOf(TypeError)
    expect((await rejection(launch({ program: './no-such.mjs' }))).code).to.equal('ERR_LAUNCH')
  })

  it('ignores what the program keeps in its settings for itself', async () => {
    expect((await launch({ program: 'true', ranks: 1, size: 512 } as Parameters<typeof launch>[0])).exitCode).to.equal(
      0,
    )
  })

  it('names its own settings where zmpirun names an option: in errors, warnings and reports', async () => {
    const { message } = await rejection(launch({ program: 'true', hosts: 'a,b', ranksPerHost: 1, ranks: 5 }))
    expect(message).to.match(/lower -n; here --ppn is the setting ranksPerHost, and -n is the setting ranks$/)
    const { stderr } = await launch({
      program: 'sleep',
      arguments: ['60'],
      hosts: 'localhost:1',
      ranks: 2,
      timeout: 0.1,
    })
    expect(stderr).to.match(/warning: 2 ranks on 1 slot .*; here --oversubscribe is the setting oversubscribe$/m)
    expect(stderr).to.match(/next: raise --timeout.*; here --timeout is the setting timeout$/m)
  })

  it('names its own settings when a restart finds no room', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'zmpi-library-'))
    const hostfile = join(directory, 'hosts')
    writeFileSync(hostfile, 'localhost slots=2\n')
    try {
      const { stderr } = await launch({
        program: 'sh',
        arguments: ['-c', 'echo localhost slots=1 max_slots=1 >"$0.$$"; mv "$0.$$" "$0"; exit 1', hostfile],
        hostfile,
        ranks: 2,
        restarts: 1,
      })
      expect(stderr).to.match(/^zmpirun: warning: .*; here .*-n is the setting ranks/m)
    } finally {
      rmSync(directory, { recursive: true })
    }
  })

  it('names no setting for an option of another command', async () => {
    const { message } = await rejection(launch({ program: 'true', launcher: 'slurm' }))
    expect(message).to.match(/salloc -n 4 .*; here --launcher is the setting launcher$/)
  })

  const wrong: readonly [settings: object | undefined, message: string][] = [
    [undefined, 'settings is undefined; legal: an object'],
    [{ program: 'true', rank: 1 }, 'unknown setting rank; is it ranks?'],
    [{ program: 'true', args: [] }, 'unknown setting args; is it arguments?'],
    [{ program: 'true', env: {} }, 'unknown setting env; is it environment?'],
    [{ program: 'true', environment: ['A=1'] }, 'environment is an Array; legal: an object'],
    [{ program: 'true', cwd: '/' }, 'unknown setting cwd; is it workingDirectory?'],
    [{ program: 'true', timeOut: 1 }, 'unknown setting timeOut; is it timeout?'],
    [{ program: new URL('https://localhost/a.js') }, 'program is a URL; legal: a path or the URL of a file'],
    [{ program: 'true', ranks: '2' }, 'ranks is "2"; legal: a whole number'],
    [{ program: 'true', arguments: 'a b' }, 'arguments is "a b"; legal: an array'],
    [{ program: 'true', transport: 'tcp' }, 'transport is "tcp"; legal: auto, zmq, shm'],
    [{ program: 'true', signal: new AbortController() }, 'signal is an AbortController; legal: an AbortSignal'],
    [{ program: 'true', hosts: ['a'], launcher: 'local' }, 'hosts is an Array; legal: a string'],
  ]
  for (const [settings, message] of wrong)
    it(`rejects before it starts anything: ${message}`, async () => {
      const error = await rejection(launch(settings as Parameters<typeof launch>[0]))
      expect(error).to.be.instanceOf(TypeError).with.property('message').that.includes(message)
    })

  for (const [settings, message] of [
    [{ env: {} }, 'unknown setting env; is it environment?'],
    [{ stdio: 'inherit' }, 'unknown setting stdio; is it output?'],
    [{ environment: new Map() }, 'environment is a Map; legal: an object'],
  ] as readonly (readonly [object, string])[])
    it(`rejects in a pool and a session, too, which have such a setting of their own: ${message}`, async () => {
      for (const start of [() => startPool(import.meta.url, settings), () => startSession(settings)])
        expect(await rejection(start()))
          .to.be.instanceOf(TypeError)
          .with.property('message')
          .that.includes(message)
    })

  it('warns once of each setting that has no effect, as pools and sessions do @more', async () => {
    const warnings: string[] = []
    const listen = ({ message }: Error): number => warnings.push(message.replace(/;.*/, ''))
    const settings = { ranks: 1, displayMap: true, watch: false, restarts: 2, signal: new AbortController().signal }
    process.on('warning', listen)
    try {
      for (let times = 0; times < 2; times++) await launch({ program: 'true', ...settings })
      await (await startPool(new URL('../tasks/programs/work.js', import.meta.url), settings)).close()
      await (await startSession(settings)).close()
    } finally {
      process.off('warning', listen)
    }
    expect(warnings).to.deep.equal([
      'launch ignores displayMap',
      ...['displayMap', 'signal', 'restarts'].map((name) => `startPool ignores ${name}`),
      ...['displayMap', 'signal', 'restarts'].map((name) => `startSession ignores ${name}`),
    ])
  })
})
