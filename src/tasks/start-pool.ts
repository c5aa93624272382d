/**
 * Pools for programs that are no ranks. The ranks load a module and run its exports. This process is their launcher. It replaces ranks
 * that die, that have done enough, or that run a task that was given up.
 */
import { statSync } from 'node:fs'
import * as path from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { isDeepStrictEqual } from 'node:util'
import { MpiError, refusal, tryWrite } from '../errors.ts'
import { LONGEST_DELAY } from '../globals.ts'
import type { LaunchSettings, PoolJobs } from '../launcher/index.ts'
import { isOptions, warnOfIgnored } from '../nearest.ts'
import { watchModule } from '../node-internals.ts'
import { loadingOptions, profilingOptions, warnOfSecurityOptions } from '../node-options.ts'
import { ownFile, version } from '../package.ts'
import { callerOf, nameOfCaller } from '../stacks.ts'
import { ranksText } from '../text.ts'
import type { FileOffer } from '../transport/shared-memory/memory-file.ts'
import { LONG_WAIT, onLongWait, setWaitLimit, SLOW_START } from '../wait-limits.ts'
import { preloadMessagePack } from '../wire/codec.ts'
import { CallQueue } from './call-queue.ts'
import { Dealer } from './dealer.ts'
import { socketPath, type PoolRequest } from './pool-connection.ts'
import { PoolState } from './pool-state.ts'
import { ALL_ENDED, endOf, GRACE, RankProcess } from './rank-process.ts'
import { checkSettings, createRemotes, POOL_OPTIONS, type PoolOptions, type Remotes } from './remotes.ts'
import { RoomFile } from './rooms.ts'

type Launching = Omit<LaunchSettings, 'program' | 'arguments' | 'input' | 'stdin' | 'signal' | 'timeout'>

/** The settings of `launch`, without what a pool decides itself. */
export interface PoolSettings extends PoolOptions, Readonly<{ [K in keyof Launching]: Launching[K] | undefined }> {
  /** Tasks that a rank runs at once, for tasks that wait. @default 1 */
  concurrency?: number | undefined
  /** Calls that may wait for a rank. A further one rejects with `ERR_BUSY`. @default no limit */
  queueLimit?: number | undefined
  /** A rank is replaced after so many calls and items. @default never */
  tasksPerRank?: number | undefined
  /** A rank is replaced if it uses more than so many MiB after a task. @default never */
  memoryPerRank?: number | undefined
}

export interface StartedPool<M> extends AsyncDisposable {
  /** The functions that the module exports. */
  readonly tasks: Remotes<M>
  /** How many ranks there are and are ready, and what has become of all calls and items. */
  readonly state: Readonly<Record<'ranks' | 'ready' | 'running' | 'waiting' | 'done' | 'failed', number>>
  /**
   * Ends the ranks. Resolves when none is left. Calls that are not done reject with `ERR_ABORTED`. With `finish`, they are finished first.
   */
  close(this: void, options?: { finish?: boolean | undefined }): Promise<void>
}

/** Milliseconds between the beginnings of two attempts to replace a rank: at first, and at most. */
const [SHORTEST, LONGEST] = [100, 25_000]
/** A rank is given up that has not loaded the module after so many milliseconds, and so many times the time of the first one. */
const [LOADING, PATIENCE] = [25_000, 4]
/** Milliseconds for which a program that exits waits for idle ranks, which may write coverage or profiles. */
const EXIT_TIME = 5000
/** Service managers signal all processes of a service, unless they are told otherwise. */
const STOPPED =
  ' while the pool finished its calls; send that signal to this program alone (systemd: KillMode=mixed, pm2: --no-treekill)'
const KILLED = '. The system kills so when memory runs out: start fewer ranks'

/**
 * Starts ranks that run the exports of a module, from any program of Node. A rank that dies is replaced. The pool does not keep
 * the program alive, and ends with it.
 *
 * @param module its URL, or its path from the working directory
 * @example
 * const { tasks } = await startPool<typeof import('./work.ts')>(new URL('./work.ts', import.meta.url), { ranks: 4 })
 * console.log(await tasks.fibonacci(40))
 */
export async function startPool<M>(module: URL | string, settings: PoolSettings = {}): Promise<StartedPool<M>> {
  const own = [...POOL_OPTIONS, 'concurrency', 'queueLimit', 'tasksPerRank', 'memoryPerRank']
  checkSettings(settings, isOptions(settings) ? own : ['ranks', 'retries'])
  const { retries, copyArguments, concurrency = 1, queueLimit, tasksPerRank, memoryPerRank, ...launching } = settings
  const file = fileOf(module)
  watchModule(pathToFileURL(file).href)
  // The program may change its settings after the call.
  const given = withoutLimits(launching)
  const job = jobSettings(file, given)
  const { checkGiven, planPool, IGNORED_BY_SERVERS } = await import('../launcher/index.ts')
  checkGiven(given)
  warnOfIgnored('startPool', launching, {
    ...IGNORED_BY_SERVERS,
    restarts: 'it always replaces a rank that dies, and retries runs its calls again',
    timeout: `limit a call: tasks.work.run([…], { timeout: ${Number(Reflect.get(launching, 'timeout')) * 1000} })`,
  })
  warnOfSecurityOptions('startPool', given.environment?.['NODE_OPTIONS'])
  preloadMessagePack()
  const plan = planPool(job)
  const pool = new RankPool(file, plan, { concurrency, tasksPerRank, memoryPerRank }, job.output === 'capture')
  warnOfBytes(memoryPerRank)
  const names = await pool.start()
  const tasks = createRemotes(names, pool.dealer, { retries, copyArguments, queueLimit }) as unknown as Remotes<M>
  return {
    tasks,
    get state() {
      return pool.state
    },
    close: async (first = {}) => {
      // As a listener, it gets the name of a signal or the like.
      const options = isOptions(first) ? first : {}
      checkSettings(options, ['finish'])
      await pool.close(options.finish)
    },
    [Symbol.asyncDispose]: () => pool.close(),
  }
}

/** 16 TiB in MiB, and in bytes less than any rank needs. */
const LOOKS_LIKE_BYTES = 2 ** 24

/** A limit in bytes would never be reached, and the program would learn that only when its memory runs out. */
function warnOfBytes(memoryPerRank: number = Infinity): void {
  if (memoryPerRank < LOOKS_LIKE_BYTES || memoryPerRank >= Number.MAX_SAFE_INTEGER) return
  const meant = Math.round(memoryPerRank / 2 ** 20)
  process.emitWarning(
    `memoryPerRank is ${memoryPerRank} MiB, which no rank will reach; next: if you have meant bytes, write memoryPerRank: ${meant}`,
  )
}

function fileOf(module: unknown): string {
  if (typeof module !== 'string' && !(module instanceof URL))
    throw new TypeError(refusal('module', module, 'the URL or the path of a module that exports the tasks'))
  const file = String(module).startsWith('file:') ? fileURLToPath(module) : path.resolve(String(module))
  // A program in TypeScript runs from its sources or compiled, and no compiler changes this path.
  const other = file.replace(/(?<=\.[cm]?)[jt](?=s$)/, (letter) => (letter === 'j' ? 't' : 'j'))
  const found = [file, other].find((name) => statSync(name, { throwIfNoEntry: false })?.isFile() === true)
  if (found !== undefined) return found
  const advice =
    module instanceof URL
      ? 'if a bundler has moved it or this program, give its path from the working directory'
      : `if it is beside this program, write new URL('./${path.basename(file)}', import.meta.url)`
  throw new Error(`module ${String(module)} not found: there is no file ${file}; ${advice}`)
}

/** Either limit would end the jobs of the ranks, and the pool would start them again. */
function withoutLimits(settings: object): Partial<LaunchSettings> {
  const isLegal = ([name, value]: [string, unknown]): boolean =>
    value !== undefined && name !== 'signal' && name !== 'timeout'
  return Object.fromEntries(Object.entries(settings).filter(isLegal))
}

function jobSettings(file: string, settings: Partial<LaunchSettings>): LaunchSettings {
  const { environment, hosts, hostfile, workingDirectory } = settings
  const program = fileURLToPath(ownFile(import.meta.url, '../tasks/worker.js'))
  // Each pool would start the next one.
  if (process.argv[1] === program)
    throw new Error(
      `${nameOfCaller(callerOf(startPool))} starts a pool within a pool, whose ranks load the module of the tasks and all that the program preloads; next: give the tasks a module of their own, and start the pool in a module that no rank loads`,
    )
  const given = environment?.['NODE_OPTIONS'] ?? process.env['NODE_OPTIONS'] ?? ''
  const options = [given, ...loadingOptions(workingDirectory)].join(' ').trim()
  const module = pathToFileURL(file).href
  // Other hosts may have their Node elsewhere.
  const words = (hosts ?? hostfile) === undefined ? profilingOptions() : []
  const command =
    words.length === 0
      ? { program, arguments: [module] }
      : { program: process.execPath, arguments: [...words, program, module] }
  return {
    output: 'inherit',
    label: false,
    ...settings,
    ...command,
    environment: { ...environment, NODE_OPTIONS: options },
  }
}

/** How the ranks of a job run tasks. */
export interface RankSettings extends Pick<PoolSettings, 'tasksPerRank' | 'memoryPerRank'> {
  readonly concurrency: number
  /** Of the pool's zmpi. A new one may have been installed since the pool started. */
  readonly version: string
  /** Each job of the pool has a number. The first job has all ranks, the others replace one each. */
  readonly job: number
  /** The file of the pool's `CallQueue`. */
  readonly queue: FileOffer | undefined
}

type Limits = Omit<RankSettings, 'version' | 'job' | 'queue'>

/** The attempts to replace a rank, until a process has run a task there. They become rarer, but one begins at least every 30 s. */
export class Attempts {
  #interval = SHORTEST
  #pause = Promise.resolve()

  /** Resolves when an attempt has succeeded. */
  async make(start: () => Promise<void>, isClosed: () => boolean, say: (text: string) => void): Promise<void> {
    for (await this.#pause; !isClosed(); await this.#pause) {
      this.#pause = new Promise((resolve) => void setTimeout(resolve, this.#interval).unref())
      this.#interval = Math.min(2 * this.#interval, LONGEST)
      try {
        return await start()
      } catch (error) {
        if (!isClosed()) say((error as Error).message)
      }
    }
  }
}

/** Pools that end with the program. */
const openPools = new Set<RankPool>()

function setOpen(pool: RankPool, isOpen: boolean): void {
  openPools[isOpen ? 'add' : 'delete'](pool)
  process.off('beforeExit', closeAll).off('exit', endAll)
  if (openPools.size > 0) process.prependListener('beforeExit', closeAll).on('exit', endAll)
}

/** The program has nothing more to do. But if it listens for that itself, it may go on and call further tasks. */
function closeAll(): void {
  if (process.listenerCount('beforeExit') === 1) for (const pool of openPools) void pool.close()
}

function endAll(): void {
  for (const pool of openPools) pool.endAtExit()
}

class RankPool {
  readonly dealer: Dealer
  readonly file: string
  readonly limits: Limits
  readonly #plan: PoolJobs
  readonly #isSilent: boolean
  /** The dealer holds the process with the first one. The second one holds it while the pool starts or ends. */
  readonly #forCalls = setInterval(() => {}, LONGEST_DELAY).unref()
  readonly #forRanks = setInterval(() => {}, LONGEST_DELAY)
  readonly #jobs = new Set<Promise<unknown>>()
  /** All processes, also those that still load the module. */
  readonly #ranks = new Set<RankProcess>()
  /** By the numbers of the ranks. */
  readonly #attempts: Attempts[] = []
  readonly #state: PoolState
  readonly #queueFile = RoomFile.create()
  #size: number
  #launched = 0
  /** Milliseconds that the first ranks took to start. */
  #startTime = 0
  #isFinishing = false
  #finished: Promise<void> | undefined
  #closed: Promise<void> | undefined

  constructor(file: string, plan: PoolJobs, limits: Limits, isSilent: boolean) {
    this.file = file
    this.limits = limits
    this.#plan = plan
    this.#size = plan.size
    this.#isSilent = isSilent
    this.dealer = new Dealer([], this.#forCalls)
    this.#state = new PoolState(plan.isSpread, plan.size, this.say)
  }

  get state() {
    return { ranks: this.#size, ...this.dealer.state }
  }

  /** Whether a rank with these tasks can take calls from the queue. The queue numbers the tasks as the first rank has them. */
  sharesQueue(tasks: readonly string[]): boolean {
    if (this.#queueFile === undefined || this.#closed !== undefined) return false
    this.dealer.queue ??= new CallQueue(this.#queueFile, tasks)
    return isDeepStrictEqual(tasks, this.dealer.queue.tasks)
  }

  /** Resolves with the names of the tasks when all ranks are ready. */
  async start(): Promise<readonly string[]> {
    const begun = performance.now()
    const timer = setWaitLimit(() => {
      const late = [...this.#ranks].filter(({ tasks }) => tasks === undefined).map(({ rank }) => rank)
      const who = late.length === 0 ? 'its hosts' : `${ranksText(late)} to load ${this.file}`
      this.say(`startPool has waited ${SLOW_START / 1000} s for ${who}, and goes on waiting`)
    }, SLOW_START)
    try {
      const names = await this.#launch()
      this.#startTime = performance.now() - begun
      setOpen(this, true)
      this.#forRanks.unref()
      return names
    } catch (error) {
      await this.close()
      throw error
    } finally {
      clearTimeout(timer)
    }
  }

  /**
   * Starts a job. Resolves with the names of the tasks when all its ranks are ready.
   * @param replaced the rank that the one rank of the job replaces. Without it, the job has all ranks
   */
  async #launch(replaced?: number): Promise<readonly string[]> {
    const { size } = this.#plan
    const number = ++this.#launched
    /** See `pooled`. The numbers below the size of the pool are left out, because the Keeper takes them for ranks. */
    const idOf = (rank: number): number => rank + number * size
    const numbers = replaced === undefined ? Array.from({ length: size }, (_, rank) => rank) : [replaced]
    const ranks = new Map<number, RankProcess>()
    const told: RankSettings = { ...this.limits, version, job: number, queue: this.#queueFile?.offer }
    const variables = { ZMPI_POOL: JSON.stringify(told), ZMPI_REPLACES: replaced === undefined ? '' : '1' }
    const ready = new Promise<readonly string[]>((resolve, reject) => {
      const job = this.#plan.start(
        {
          replaced,
          mayRanksFail: true,
          onJob: (started, directory) => {
            for (const rank of numbers)
              ranks.set(
                rank,
                new RankProcess(this, rank, socketPath(directory, rank), (grace) => started.kill(rank, grace)),
              )
            resolve(Promise.all([...ranks.values()].map((rank) => this.#whenReady(rank))).then(([names = []]) => names))
          },
          onRequest: (rank, content, answer) => {
            const request = content as PoolRequest
            if (request.kind === 'share') answer(this.#state.share(request))
            else if (request.kind === undefined) this.#state.handle(idOf(rank), request, answer)
            else if (request.kind === 'uncaught') ranks.get(rank)?.noteUncaught(request.reply)
            else ranks.get(rank)?.exchange(request, answer)
            return true
          },
          onLost: (rank, how) => {
            this.#state.left(idOf(rank))
            void this.#lost(ranks.get(rank) as RankProcess, rank, how)
          },
        },
        variables,
      )
      const over = (error: unknown): void => {
        this.#jobs.delete(job)
        reject(error)
        for (const rank of ranks.values()) {
          rank.reject(error)
          rank.close()
          this.#ranks.delete(rank)
        }
      }
      this.#jobs.add(job)
      job.then(({ error, summary }) => {
        // The pool only prints why a rank cannot be replaced, below the report of that job.
        const how = replaced === undefined ? error?.message : summary
        over(how === undefined ? endOf(`did ${this.file} throw?`) : new MpiError('ERR_LAUNCH', how, { cause: error }))
      }, over)
    })
    const time = replaced === undefined ? 0 : Math.max(LOADING, PATIENCE * this.#startTime)
    const late = (): void =>
      ranks.get(replaced ?? 0)?.reject(endOf(`rank ${replaced} has not loaded ${this.file} in ${time / 1000} s`))
    const limit = time > 0 ? setWaitLimit(late, time).unref() : undefined
    try {
      return await ready
    } catch (error) {
      for (const rank of ranks.values()) rank.end()
      throw error
    } finally {
      clearTimeout(limit)
    }
  }

  async #whenReady(rank: RankProcess): Promise<readonly string[]> {
    this.#ranks.add(rank)
    if (this.#closed !== undefined) rank.end()
    const names = await rank.ready
    this.dealer.add(rank)
    return names
  }

  /** A process has ended. */
  async #lost(lost: RankProcess, rank: number, how: string): Promise<void> {
    const death = await lost.ended()
    this.#ranks.delete(lost)
    const isKilled = how.includes('SIGKILL')
    // Then another attempt follows anyway.
    if (lost.tasks === undefined)
      return lost.rejectAsDead(`${lost.name} ${how} while it loaded ${this.file}${isKilled ? KILLED : ''}`)
    const hasRun = this.dealer.died(lost, how, death) || lost.hasReplied
    lost.connection.close()
    const isStopped = this.#isFinishing && /SIGTERM|SIGINT/.test(how)
    const next = `; another rank takes its place${isKilled ? `${KILLED}, or limit them by memoryPerRank` : ''}`
    if (!lost.isEnded) this.say(`${lost.name} ${how}${isStopped ? STOPPED : next}`)
    // A module may load and then crash by itself, as when its connection to a database fails.
    if (hasRun || lost.isEnded) this.#attempts[rank] = new Attempts()
    await (this.#attempts[rank] ??= new Attempts()).make(
      async () => void (await this.#launch(rank)),
      () => this.#closed !== undefined,
      (text) =>
        this.say(`rank ${rank} could not be replaced, and the pool tries again: ${text.replace(ALL_ENDED, '')}`),
    )
  }

  readonly say = (text: string): void => {
    if (!this.#isSilent) tryWrite(process.stderr, `zmpi: ${text}\n`)
  }

  /** The program exits with an open pool. Ranks that do not end by themselves are killed afterwards. */
  endAtExit(): void {
    const deadline = performance.now() + (this.dealer.isBusy || !this.dealer.demand.isEmpty ? GRACE : EXIT_TIME)
    const ranks = [...this.#ranks].filter(({ isEnded }) => !isEnded)
    for (const rank of ranks) rank.end()
    for (const rank of ranks) rank.blockUntilEnded(deadline)
  }

  async close(isFinishing = false): Promise<void> {
    if (this.#closed === undefined) {
      this.dealer.demand.refuse(new MpiError('ERR_ABORTED', 'the pool was closed'), !isFinishing)
      this.#isFinishing = isFinishing
      if (isFinishing) await (this.#finished ??= this.#finish())
    }
    this.#closed ??= this.#end()
    await this.#closed
  }

  /** Waits for the calls and maps. If none of them makes progress, says once which they are. */
  async #finish(): Promise<void> {
    const { dealer } = this
    // Failures do not count, because a server may go on making calls, which are refused.
    let { done } = dealer.state
    const isStalled = (): boolean => {
      const before = done
      done = dealer.state.done
      return done === before
    }
    const watch = onLongWait(isStalled, () =>
      this.say(
        `close({ finish: true }) has seen no result for ${LONG_WAIT / 1000} s, and goes on waiting for ${dealer.demand.text}: ${dealer.runningText}; next: if that may never end, call close() after some time`,
      ),
    )
    await dealer.until(() => dealer.demand.isEmpty)
    clearInterval(watch)
  }

  async #end(): Promise<void> {
    setOpen(this, false)
    this.#forRanks.ref()
    for (const rank of this.#ranks) rank.end()
    await Promise.allSettled(this.#jobs)
    this.#size = 0
    this.#plan.close()
    this.#state.close()
    this.dealer.queue = undefined
    this.#queueFile?.close()
    for (const timer of [this.#forCalls, this.#forRanks]) clearInterval(timer)
  }
}
