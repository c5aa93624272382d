import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { lstatSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout as pause } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { expect } from 'chai'
import { startPool } from 'zmpi/pool'
import { startSession, type Session } from 'zmpi/session'

const ROOT = fileURLToPath(new URL('../../../', import.meta.url))
const SETTINGS = { ranks: 3, oversubscribe: true, output: 'capture' } as const

function isAlive(pid: number): boolean {
  try {
    return process.kill(pid, 0)
  } catch {
    return false
  }
}

describe('a session', function () {
  this.timeout(60_000)
  let ranks: Session | undefined
  afterEach(() => ranks?.close())

  it('keeps ranks of other hosts while its program computes for longer than the lease @more', async () => {
    ranks = await startSession({ ...SETTINGS, launcher: 'local', hosts: 'one:2,two:1', lease: 1 })
    await ranks.run(({ state, world }) => (state['rank'] = world.rank))
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 3500)
    expect(await ranks.run(({ state }) => state['rank'] as number)).to.deep.equal([0, 1, 2])
  })

  it('imports modules from the working directory, and none of them as the main module @more', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'zmpi session #'))
    writeFileSync(join(directory, 'a.mjs'), 'export default import.meta.main')
    writeFileSync(join(directory, 'b.cjs'), 'module.exports = require.main === module')
    writeFileSync(join(directory, 'c.mts'), 'export default import.meta.main as boolean')
    const isMain = (path: string) =>
      ranks?.run(async (_, name) => ((await import(name)) as { default: boolean }).default, path)
    try {
      ranks = await startSession({ ...SETTINGS, ranks: 1 })
      // The rank has compiled the function before it changes its directory.
      await isMain('data:text/javascript,')
      await ranks.run((_, path) => process.chdir(path), directory)
      // As in TypeScript, the last one stands for c.mts.
      for (const path of ['./a.mjs', './b.cjs', './c.mjs']) expect(await isMain(path), path).to.deep.equal([false])
    } finally {
      await ranks?.close()
      rmSync(directory, { recursive: true })
    }
  })

  for (const step of ['open', 'rename'] as const)
    it(`rejects with the error of a rank, and leaves nothing, while writeArray waits for ${step} on rank 0 @more`, async () => {
      const workingDirectory = mkdtempSync(join(tmpdir(), 'zmpi-session-'))
      ranks = await startSession({ ...SETTINGS, workingDirectory })
      const failed = ranks.run(async ({ world, state }, name) => {
        const fs = await import('node:fs')
        const original = fs.promises[name] as (...values: unknown[]) => Promise<unknown>
        // Lets rank 1 throw, and waits until that has ended the call on rank 2.
        const late = async (...values: unknown[]): Promise<unknown> => {
          if (!String(values[0]).endsWith('.part') || values[1] === 'wx') return original(...values)
          if (world.rank === 0) await world.send('now', 1)
          while (world.rank === 0 && !fs.existsSync('ended')) await new Promise((resolve) => setTimeout(resolve, 5))
          return (state['file'] = await original(...values))
        }
        Reflect.set(fs.promises, name, late)
        const { writeArray } = await import('zmpi/files')
        const written = writeArray('a.npy', new Uint8Array(world.rank === 0 ? 48 * 2 ** 20 : 0), {}, world)
        if (world.rank !== 1) return written.finally(() => fs.writeFileSync('ended', ''))
        await world.receive(0)
        throw new Error('of the program')
      }, step)
      try {
        expect(await failed.catch((error: Error) => error.message)).to.equal('of the program')
        expect(readdirSync(workingDirectory)).not.to.include('a.npy.part')
        const descriptors = await ranks.run(({ state }) => (state['file'] as { fd: number } | undefined)?.fd ?? -1)
        expect(descriptors[2]).to.equal(-1)
      } finally {
        rmSync(workingDirectory, { recursive: true })
      }
    })

  for (const [where, settings] of [
    ['this host', {}],
    ['other hosts', { launcher: 'local', hosts: 'one:2,two:1' }],
  ] as const)
    it(`runs a call on ${where} while its program computes @more`, async () => {
      ranks = await startSession({ ...SETTINGS, ...settings })
      const directory = mkdtempSync(join(tmpdir(), 'zmpi-session-'))
      const call = ranks.run(
        async ({ world }, path) => (await import('node:fs')).mkdirSync(`${path}/${world.rank}`),
        directory,
      )
      const deadline = performance.now() + 20_000
      while (readdirSync(directory).length < 3 && performance.now() < deadline)
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10)
      const made = readdirSync(directory)
      await call
      rmSync(directory, { recursive: true })
      expect(made).to.have.length(3)
    })

  it('runs functions on all ranks, which keep their state, also after errors, until a rank dies', async () => {
    ranks = await startSession(SETTINGS)
    expect(ranks.size).to.equal(3)
    // Values both ways
    const large = new Float64Array(100_000).fill(1.5)
    const given = await ranks.run(
      ({ world, state }, array, { n }) => {
        state['array'] = array.map((value) => value + world.rank)
        return { n, array, when: new Date(n) }
      },
      large,
      { n: 7 },
    )
    expect(given).to.deep.equal(Array.from({ length: 3 }, () => ({ n: 7, array: large, when: new Date(7) })))

    // An error on one rank ends what the others wait for, also in communicators of their own
    const failed = await ranks
      .run(async ({ world }) => {
        const half = await world.split(0)
        if (world.rank === 1) throw new RangeError('mine')
        await (world.rank === 0 ? world : half)?.barrier()
      })
      .catch((error: unknown) => error)
    expect(failed).to.be.instanceOf(RangeError).and.include({ message: 'mine', rank: 1 })
    expect(String((failed as Error).stack)).to.match(/session\.test\.[jt]s:\d+/)

    // … and what they wait for without a message, or until somebody receives
    for (const how of ['lock', 'queue', 'send', 'send on a duplicate']) {
      const ended = await ranks
        .run(async ({ world, state }, what) => {
          state['grid'] ??= await world.cartesian([3])
          const { lock, queue } = await import('zmpi/shared')
          const [mutex, items, duplicate] = [await lock(), await queue(), await world.duplicate()]
          if (world.rank === 1) await mutex.acquire()
          await world.barrier()
          if (world.rank === 1) throw new RangeError(what)
          if (what === 'send') await world.send(1, 1, { synchronous: true })
          if (what === 'send on a duplicate') await duplicate.send(1, 1, { synchronous: true })
          await (what === 'lock' ? mutex.acquire() : items.take())
        }, how)
        .catch((error: unknown) => error)
      expect(ended).to.be.instanceOf(RangeError).and.include({ message: how, rank: 1 })
    }

    // The state stays, and so do its communicators
    expect(await ranks.run(({ state, Op }) => state['grid'].allreduce(1, Op.sum) as number)).to.deep.equal([3, 3, 3])
    const sums = await ranks.run(({ world, Op, state }) => world.allreduce(state['array'][9] as number, Op.sum))
    expect(sums).to.deep.equal([7.5, 7.5, 7.5])

    // What a call has sent never reaches the next one, and an operation that nobody awaits harms nothing
    await ranks.run(({ world }) => {
      void world.send('old', (world.rank + 1) % world.size)
      void world.receive(world.rank, { tag: 9 })
    })
    const received = await ranks.run(async ({ world }) => {
      await world.send('new', (world.rank + 1) % world.size)
      return world.receive()
    })
    expect(received).to.deep.equal(['new', 'new', 'new'])

    // A rank dies
    const death = await ranks
      .run(async ({ world }) => {
        if (world.rank === 1) process.kill(process.pid, 'SIGKILL')
        await world.barrier()
      })
      .catch((error: unknown) => error)
    expect(death).to.include({ code: 'ERR_RANK_FAILED', rank: 1, message: 'rank 1 was killed by SIGKILL' })
    const later = await ranks.run(() => 1).catch((error: unknown) => error)
    expect(later).to.include({ code: 'ERR_RANK_FAILED' })
  })

  it('gives no message of a failed call to a module that imports world @more', async () => {
    const session = (ranks = await startSession(SETTINGS))
    const sum = (value: number, fails = false) =>
      session.run(
        async (_, own, isFailing) => {
          const { world, Op } = await import('zmpi')
          if (isFailing && world.rank === 0) throw new RangeError('mine')
          return world.reduce(own, Op.sum)
        },
        value,
        fails,
      )
    for (const value of [1, 2, 3]) {
      expect(await sum(100, true).catch(String)).to.equal('RangeError: mine')
      expect((await sum(value))[0]).to.equal(3 * value)
    }
  })

  it('ends waits on the imported world if a rank throws, and keeps its messages otherwise @more', async () => {
    ranks = await startSession(SETTINGS)
    for (const how of ['barrier', 'receive', 'counter', 'lines', 'pool']) {
      const failed = ranks.run(async (_, what) => {
        const { world } = await import('zmpi')
        // After so many calls, the ranks use their board.
        for (let call = 0; call < 200; call++) await world.barrier()
        if (world.rank === 1) throw new RangeError(what)
        if (what === 'barrier') await world.barrier()
        if (what === 'receive') await world.receive()
        if (what === 'counter') await (await import('zmpi/shared')).counter()
        if (what === 'lines') await (await import('zmpi/files')).lines('package.json').next()
        if (what === 'pool') await (await import('zmpi/pool')).pool({}, () => {})
      }, how)
      expect(await failed.catch(String)).to.equal(`RangeError: ${how}`)
    }
    await ranks.run(async ({ world: { rank, size } }) => (await import('zmpi')).world.send(rank, (rank + 1) % size))
    // This call fails without the imported world.
    expect(await ranks.run(() => Promise.reject(new RangeError('typo'))).catch(String)).to.equal('RangeError: typo')
    expect(await ranks.run(async () => (await import('zmpi')).world.receive())).to.deep.equal([2, 0, 1])
    const freed = ranks.run(async () => (await import('zmpi')).world.free())
    expect(await freed.catch(String)).to.include('world cannot be freed')
  })

  it('renews the communicators in its state that a failed call has used, and no others @more', async () => {
    const session = (ranks = await startSession(SETTINGS))
    await session.run(async ({ world, state }) => {
      state['grid'] = await world.cartesian([3], { periodic: true })
      state['freed'] = await world.duplicate()
      state['unused'] = await world.duplicate()
      await state['unused'].send(world.rank, (world.rank + 1) % world.size)
    })
    for (const how of ['reduce', 'wait', 'flood']) {
      const failed = session.run(async ({ world, state: { grid, freed }, Op }, what) => {
        await freed.free()
        if (what === 'flood') {
          // These messages use up all credit that rank 0 gives to this rank.
          for (let count = 0; count < 200 && world.rank > 0; count++) await grid.send(new Uint8Array(65_536), 0)
          await world.barrier()
        }
        if (world.rank === 0) throw new RangeError(what)
        await (what === 'wait' ? grid.barrier() : grid.reduce(100, Op.sum))
      }, how)
      expect(await failed.catch(String)).to.equal(`RangeError: ${how}`)
      const [after] = await session.run(async ({ world, state: { grid }, Op }) => [
        await grid.reduce(1, Op.sum),
        await grid.exchange([world.rank, world.rank]),
        await grid.sendReceive('new', (world.rank + 1) % world.size),
      ])
      expect(after).to.deep.equal([3, [2, 1], 'new'])
    }
    expect(await session.run(({ state }) => state['unused'].receive() as number)).to.deep.equal([2, 0, 1])
    const freed = session.run(({ state }) => state['freed'].barrier() as unknown)
    expect(await freed.catch((error: unknown) => error)).to.include({ code: 'ERR_FREED' })
  })

  it('ends a writeArray that a function has left behind by an error, so that the next one begins @more', async () => {
    const workingDirectory = mkdtempSync(join(tmpdir(), 'zmpi-session-'))
    ranks = await startSession({ ...SETTINGS, workingDirectory })
    const failed = ranks.run(async ({ world, state }) => {
      const { writeArray } = await import('zmpi/files')
      const kept = (state['kept'] = await world.duplicate())
      // The other ranks begin the call, but give rank 0 no block.
      const reportedCall = 'writeArray()'
      if (world.rank > 0) await Reflect.apply(Reflect.get(kept, 'duplicate'), kept, [{ reportedCall }])
      else state['left'] = writeArray('a.npy', new Uint8Array(1), {}, kept).catch((error: Error) => error)
      await world.barrier()
      throw new RangeError('mine')
    })
    try {
      expect(await failed.catch(String)).to.equal('RangeError: mine')
      const [left] = await ranks.run(async ({ state }) => {
        await (await import('zmpi/files')).writeArray('a.npy', new Uint8Array(1), {}, state['kept'])
        return state['left'] as unknown
      })
      expect(left).to.include({ code: 'ERR_FREED' })
    } finally {
      rmSync(workingDirectory, { recursive: true })
    }
  })

  it('gives the error that has ended a rank as the cause @more', async () => {
    ranks = await startSession(SETTINGS)
    const death = await ranks
      .run(async ({ world }) => {
        if (world.rank === 1) void Promise.reject(new RangeError('forgotten'))
        await world.receive()
      })
      .catch((error: unknown) => error)
    expect(death).to.include({ code: 'ERR_RANK_FAILED', rank: 1, message: 'rank 1 exited with code 1' })
    expect((death as Error).cause)
      .to.be.instanceOf(RangeError)
      .and.include({ message: 'forgotten', rank: 1 })
  })

  for (const how of ['calls allowFailure()', 'serves a pool'])
    it(`is over if a rank dies that ${how} @more`, async () => {
      ranks = await startSession(SETTINGS)
      const call = ranks.run(async ({ world, allowFailure }, servesPool) => {
        const die = () => new Promise(() => void Promise.reject(new RangeError('forgotten')))
        const { pool } = await import('zmpi/pool')
        if (servesPool) return pool({ die }, (remotes) => remotes.die().catch(() => {}))
        allowFailure()
        return world.rank === 1 ? die() : undefined
      }, how === 'serves a pool')
      const death = (await call.catch((error: unknown) => error)) as Error
      expect(death).to.include({ code: 'ERR_RANK_FAILED', rank: 1, message: 'rank 1 exited with code 1' })
      expect(death.cause).to.be.instanceOf(RangeError)
    })

  it('gives that cause also if a listener exits later, but not an error that an earlier call has handled @more', async () => {
    const causeAfter = async (exits: boolean): Promise<unknown> => {
      await using session = await startSession(SETTINGS)
      const death = session
        .run(async (_, isFatal) => {
          void Promise.reject(new RangeError('reported'))
          await new Promise((resolve) => process.once('uncaughtException', () => setTimeout(resolve, 20)))
          if (isFatal) process.exit(1)
        }, exits)
        .then(() => session.run(() => process.exit(1)))
      return ((await death.catch((error: unknown) => error)) as Error).cause
    }
    expect(await causeAfter(true)).to.include({ message: 'reported' })
    expect(await causeAfter(false)).to.equal(undefined)
  })

  it('keeps its files too young for a program that removes old temporary files @more', async () => {
    ranks = await startSession({ ...SETTINGS, transport: 'zmq' })
    const [directory = ''] = await ranks.run(() => process.env['ZMPI_JOB_DIR'])
    const paths = ['', ...readdirSync(directory)].map((name) => join(directory, name))
    expect(paths.filter((path) => lstatSync(path).isSocket())).to.have.length(3)
    const { now } = Date
    const inTwoDays = now() + 2 * 86_400_000
    const isYoung = (path: string): boolean => Math.min(lstatSync(path).atimeMs, lstatSync(path).mtimeMs) >= inTwoDays
    Date.now = () => inTwoDays + 1000
    try {
      const deadline = performance.now() + 20_000
      while (!paths.every(isYoung) && performance.now() < deadline) await pause(50)
      expect(paths.filter((path) => !isYoung(path))).to.deep.equal([])
    } finally {
      Date.now = now
    }
  })

  it('uses the numbers for communicators that all its ranks may choose @more', async () => {
    ranks = await startSession(SETTINGS)
    const module = new URL('../../src/bootstrap/world.js', import.meta.url).href
    const takeNumber = async (_tools: unknown, url: string): Promise<number> =>
      ((await import(url)) as typeof import('../../src/bootstrap/world.ts')).session.contexts.choose()
    const before = await ranks.run(takeNumber, module)
    for (let call = 1; call < 30; call++) await ranks.run(() => {})
    const after = await ranks.run(takeNumber, module)
    // Each rank has every third pair of numbers, and this test has taken one of them itself.
    expect(after.map((number, rank) => (number - (before[rank] ?? 0)) / 6 - 1)).to.deep.equal([10, 10, 10])
  })

  it('says that the heap of a rank was full @more', async () => {
    ranks = await startSession({ ...SETTINGS, environment: { NODE_OPTIONS: '--max-old-space-size=40' } })
    const death = await ranks
      .run(({ world }) => {
        for (const all: object[] = []; world.rank === 1;) all.push({ at: [all.length] })
      })
      .catch((error: unknown) => error)
    expect(death).to.include({ rank: 1, message: 'rank 1 was killed by SIGABRT because its heap was full' })
  })

  it('rejects although a rank still computes, and goes on when that is over @more', async () => {
    ranks = await startSession(SETTINGS)
    const failed = await ranks
      .run(({ world }) => {
        if (world.rank === 0) throw new TypeError('early')
        if (world.rank === 2) for (const end = Date.now() + 1800; Date.now() < end;);
      })
      .catch((error: unknown) => error)
    expect(failed).to.include({ message: 'early' })
    const refused = await ranks.run(() => 1).catch((error: unknown) => error)
    expect(refused).to.include({ code: 'ERR_BUSY', rank: 2 })
    expect(String(refused)).to.match(/run\(\) at session\.test\.[jt]s:\d+ has failed, .*rank 2 computes/)
    let next: unknown
    while (!Array.isArray(next)) {
      await pause(100)
      next = await ranks.run(({ world }) => world.rank).catch((error: unknown) => error)
    }
    expect(next).to.deep.equal([0, 1, 2])
  })

  it('is over when some ranks wait for others that have ended their function @more', async () => {
    ranks = await startSession(SETTINGS)
    // The next call begins before the ranks have come to rest.
    await ranks.run(() => 1)
    const error = await ranks
      .run(async ({ world }) => {
        if (world.rank === 1) await world.receive(0)
      })
      .catch((reason: unknown) => reason)
    expect(error).to.include({ code: 'ERR_DEADLOCK' })
    expect(String(error)).to.match(
      /some ranks have ended the function.*rank 1 waits in receive\(source 0, tag any\) at/,
    )
  })

  it('has the settings of the moment of its start, as a pool has @more', async () => {
    const settings = { ...SETTINGS, ranks: 1, environment: { GPU: 'first' } }
    const module = new URL('../tasks/programs/variables.js', import.meta.url)
    const starts = [startSession(settings), startPool<{ read(name: string): string }>(module, settings)] as const
    settings.environment.GPU = 'second'
    const [session, pool] = await Promise.all(starts)
    ranks = session
    const found = [await pool.tasks.read('GPU'), ...(await ranks.run(() => process.env['GPU']))]
    await pool.close()
    expect(found).to.deep.equal(['first', 'first'])
  })

  it('refuses resume without a directory, which all sessions would share @more', async () => {
    ranks = await startSession({ ...SETTINGS, workingDirectory: tmpdir() })
    const call = ranks.run(async () => void (await (await import('zmpi/resume')).resume(() => ({}))))
    expect(await call.catch(String)).to.match(/^TypeError: .*directory is undefined; legal: a path, because /)
  })

  it('goes on after finalize(), and says what replaces require() @more', async () => {
    ranks = await startSession(SETTINGS)
    await ranks.run(({ finalize }) => finalize())
    // A script that is imported may end with it, too.
    await ranks.run(async () => (await import('zmpi')).finalize())
    const error = await ranks.run(() => require('node:fs') as unknown).catch((reason: unknown) => reason)
    expect(String(error)).to.match(/require is not defined: .*await import/)
  })

  it('names a function that awaits what nothing can settle, but none that is slow @more', async () => {
    const program = `const { startSession } = await import('zmpi/session')
      const ranks = await startSession({ ranks: 2, oversubscribe: true, label: false })
      await ranks.run(({ world }) => new Promise((done) => setTimeout(done, 2500 * world.rank)).then(() => world.barrier()))
      await ranks.run(({ world }) => (world.rank === 1 ? new Promise(() => {}) : world.barrier()))`
    const child = spawn(process.execPath, ['--input-type=module', '--eval', program], { cwd: ROOT, timeout: 30_000 })
    const [first] = (await Promise.race([once(child.stderr, 'data'), once(child, 'close')])) as unknown[]
    child.kill()
    expect(String(first)).to.match(/^zmpi: the function of run\(\) at \S+:4 awaits a promise on rank 1, but nothing/)
  })

  for (const hosts of [{}, { launcher: 'local', hosts: 'a,b' }])
    it(`says once where its ranks wait for each other although they have timers: ${hosts.hosts ?? 'here'} @more`, async () => {
      const program = `const { startSession } = await import('zmpi/session')
        const ranks = await startSession({ ranks: 2, oversubscribe: true, ...${JSON.stringify(hosts)} })
        await ranks.run(async ({ world }) => {
          if (world.rank === 1) return await world.receive(0)
          const timer = setInterval(() => {}, 1000)
          process.once('SIGUSR2', () => setTimeout(() => world.send('late', 1).then(() => clearInterval(timer)), 5000))
          console.log(process.pid)
        })
        await ranks.run(({ world }) => new Promise((done) => setTimeout(done, 9000 * world.rank)).then(() => world.barrier()))
        console.log('done')`
      const child = spawn(process.execPath, ['--input-type=module', '--eval', program], { cwd: ROOT, timeout: 50_000 })
      let [stdout, stderr] = ['', '']
      child.stdout.on('data', (data: Buffer) => (stdout += data.toString()))
      child.stderr.on('data', (data: Buffer) => (stderr += data.toString()))
      const closed = once(child, 'close')
      await Promise.race([Promise.all([once(child.stdout, 'data'), once(child.stderr, 'data')]), closed])
      expect(stdout, stderr).to.match(/^\[0\] \d+\n$/)
      // Rank 0 ends the wait 5 s after the notice. A second notice would come in that time.
      process.kill(Number(stdout.slice('[0] '.length)), 'SIGUSR2')
      await closed
      expect(stderr.replaceAll(/\S+(?=:\d)|, for .*|(?<=next:).*/g, '').split('\n')).to.deep.equal([
        'zmpi: run() at :3 goes on waiting, although all its ranks wait for each other',
        '  rank 0 waits in the end of run() at :3',
        '  rank 1 waits in receive(source 0, tag any) at :4',
        '  next:',
        '',
      ])
      expect(stdout).to.match(/\ndone\n$/)
    })

  it('says for which ranks it waits if its start takes long @more', async () => {
    const preload = `if (process.env.ZMPI_RANK === '1') await new Promise(() => setInterval(() => {}, 1000))`
    const environment = { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(preload)}` }
    const program = `const { startSession } = await import('zmpi/session')
      await startSession(${JSON.stringify({ ranks: 2, oversubscribe: true, environment })})`
    const child = spawn(process.execPath, ['--input-type=module', '--eval', program], { cwd: ROOT, timeout: 30_000 })
    const [first] = (await Promise.race([once(child.stderr, 'data'), once(child, 'close')])) as unknown[]
    child.kill()
    expect(String(first)).to.equal('zmpi: startSession has waited 10 s for rank 1 to start, and goes on waiting\n')
  })

  it('shows the lines of a call on other hosts before that call ends @more', async () => {
    const program = `const { startSession } = await import('zmpi/session')
      const ranks = await startSession({ ranks: 2, launcher: 'local', hosts: 'a,b', label: false })
      for (let call = 0; call < 20; call++) {
        await ranks.run(async ({ world }, call) => {
          process.stdout.write('in\\n'.repeat(call % 2 === 0 ? 1 : 50_000))
          await world.barrier()
          if (call % 3 === 0) throw new Error('on purpose')
        }, call).catch(() => {})
        await new Promise((written) => process.stdout.write('after\\n', written))
      }
      process.exit(0)`
    const words = ['--input-type=module', '--eval', program]
    const output = await text(spawn(process.execPath, words, { cwd: ROOT, timeout: 50_000 }).stdout)
    const lines = output.split('after\n').map((part) => part.length / 'in\n'.length)
    expect(lines).to.deep.equal([...Array.from({ length: 20 }, (_, call) => (call % 2 === 0 ? 2 : 100_000)), 0])
  })

  it('waits 5 s for lines that its program holds back, and not for those that a rank holds back @more', async () => {
    const program = `const { startSession } = await import('zmpi/session')
      const ranks = await startSession({ ranks: 1 })
      async function isSlow(work) {
        const begun = performance.now()
        await ranks.run(work)
        return performance.now() - begun > 4500
      }
      const ofRank = await isSlow(() => (process.stdout.cork(), console.log('held')))
      process.stdout.cork()
      const ofProgram = await isSlow(() => process.stdout.uncork())
      process.stdout.uncork()
      console.log(ofRank, ofProgram)`
    const child = spawn(process.execPath, ['--input-type=module', '--eval', program], { cwd: ROOT, timeout: 30_000 })
    expect(await text(child.stdout)).to.equal('held\nfalse true\n')
  })

  it('ends with a program that does not close it @more', async () => {
    const program = `
      const { startSession } = await import('zmpi/session')
      const hosts = process.argv[2] === 'elsewhere' ? { hosts: 'h1,h2', launcher: 'local' } : {}
      const ranks = await startSession({ ranks: 1, ...hosts })
      process.on('exit', () => console.log('over'))
      if (process.argv[1] === 'runs') console.log(await ranks.run(() => new Promise((done) => setTimeout(done, 50, 'ran'))))`
    const outputs = [['waits'], ['runs'], ['waits', 'elsewhere'], ['runs', 'elsewhere']].map((how) => {
      const words = ['--input-type=module', '--eval', program, ...how]
      return text(spawn(process.execPath, words, { cwd: ROOT, stdio: ['ignore', 'pipe', 'inherit'] }).stdout)
    })
    const [waits, runs] = ['over\n', "[ 'ran' ]\nover\n"]
    expect(await Promise.all(outputs)).to.deep.equal([waits, runs, waits, runs])
  })

  it('leaves no memory in its program when it is closed @more', async () => {
    const script = `import { setImmediate } from 'node:timers/promises'
      import { startSession } from 'zmpi/session'
      async function use() {
        const { run, close } = await startSession({ ranks: 1 })
        await close()
        return new WeakRef(run)
      }
      const run = await use()
      while (run.deref() !== undefined) await setImmediate().then(() => gc())
      console.log('collected')`
    const words = ['--expose-gc', '--input-type=module', '-e', script]
    const child = spawn(process.execPath, words, { cwd: ROOT, timeout: 30_000 })
    expect(await text(child.stdout)).to.equal('collected\n')
  })

  it('serves a REPL, and ends with it @more', async () => {
    const cells = [
      `const { startSession } = await import('zmpi/session')`,
      `const ranks = await startSession({ ranks: 2, oversubscribe: true })`,
      `await ranks.run(({ world, state }) => { console.log('cell', world.rank); state.x = world.rank })`,
      `await ranks.run(async ({ state }) => (await import('./package.json', { with: { type: 'json' } })).default.name + state.x)`,
      `'pids ' + (await ranks.run(() => process.pid)).join()`,
      `await ranks.run(() => missing)`,
    ]
    const child = spawn(process.execPath, ['-i'], { cwd: ROOT, stdio: 'pipe' })
    const warnings = text(child.stderr)
    let output = ''
    child.stdout.setEncoding('utf8')
    for await (const part of child.stdout) {
      output += part as string
      if (!output.endsWith('> ')) continue
      const cell = cells.shift()
      if (cell === undefined) child.stdin.end()
      else child.stdin.write(`${cell}\n`)
    }
    expect(await warnings).to.equal('')
    expect(output).to.match(/> (\[(\d)\] cell \2\n){2}\[ undefined, undefined \]\n/)
    expect(output).to.include(`[ 'zmpi0', 'zmpi1' ]`)
    expect(output).to.match(/missing is not defined: .* pass it as a value/)
    const pids = /pids (\d+),(\d+)/.exec(output)?.slice(1).map(Number) ?? []
    expect(pids).to.have.length(2)
    while (pids.some(isAlive)) await pause(20)
  })
})
