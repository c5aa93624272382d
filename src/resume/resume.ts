/**
 * `zmpi/resume`: a loop whose state outlives the job. Between two steps zmpi saves the state, stops, or moves the job.
 *
 * launcher/looks.ts decides when. In a process without zmpirun, it runs here.
 */
import { createHash, randomBytes } from 'node:crypto'
import { existsSync, readFileSync } from 'node:fs'
import { constants } from 'node:os'
import { basename, dirname, join, relative, resolve as resolvePath } from 'node:path'
import { fileURLToPath } from 'node:url'
import { crc32 } from 'node:zlib'
import { queueIndexOf, warningOfScratch } from '../bootstrap/condor.ts'
import { session } from '../bootstrap/world.ts'
import { failures, readOr, refuse } from '../errors.ts'
import { jsonOf, nextTurn, pause } from '../globals.ts'
import { world, type Communicator } from '../index.ts'
import { releaseState } from '../launcher/claims.ts'
import { JobRuns, Looks } from '../launcher/looks.ts'
import { checkSpelling, isOptions } from '../nearest.ts'
import { arrayIndexOf } from '../protocol/environment.ts'
import type { SavingOrder, SavingReport } from '../protocol/saving.ts'
import { together } from '../together.ts'
import { HopelessError, findOrigin, fromAllRanks, type Command } from './origin.ts'
import { restoreState, type Rows } from './snapshot.ts'
import { Storage, WriterThread } from './storage.ts'

export interface ResumeOptions<S> {
  /** Where the state is kept, at the same path on all hosts. @default the name of the program with its arguments, and with its index in a job array, ending in .state, in the working directory */
  directory?: string | URL | undefined
  /** Seconds from one save to the next. @default 60 */
  every?: number | undefined
  /** The typed arrays of which each rank has some rows, with the elements of a row: lets any number of ranks go on. */
  rows?: { readonly [name in keyof S]?: number } | undefined
}

export interface Resumed<S> {
  /** The saved state, or the first one. Only what is in this object is saved. */
  readonly state: S
  /** The steps that are left of `count`, which is the same on all ranks. The state is saved between two of them. */
  readonly steps: (count: number) => AsyncIterableIterator<number>
}

interface CheckedOptions {
  readonly directory: string | undefined
  readonly every: number
  readonly rows: Rows | undefined
}

let isCalled = false

/**
 * Goes on from the state that an interrupted job has left. `first` makes the state if there is none. All ranks call it, once.
 *
 * @example
 * const { state, steps } = await resume(() => ({ sum: 0 }))
 * for await (const step of steps(1000)) state.sum += step
 */
export async function resume<S extends object>(
  first: () => S | Promise<S>,
  options: ResumeOptions<S> = {},
): Promise<Resumed<S>> {
  if (typeof first !== 'function') throw refuse('first', first, 'a function that makes the first state')
  const checked = checkOptions(options)
  if (isCalled) throw new Error('resume was called a second time; legal: once in a program')
  isCalled = true
  const loop = new ResumedLoop(checked)
  const state = (await loop.open()) ?? (await first())
  if (Object(state) !== state || ![null, Object.prototype].includes(Object.getPrototypeOf(state)))
    throw refuse('the result of first()', state, 'a plain object with all that changes, as { sum: 0, seen: new Map() }')
  return { state: state as S, steps: (count) => loop.steps(count, state) }
}

const OPTIONS = ['directory', 'every', 'rows']

function checkOptions(options: Omit<ResumeOptions<object>, 'rows'> & { rows?: Rows | undefined }): CheckedOptions {
  if (!isOptions(options)) throw refuse('options', options, `an object with ${OPTIONS.join(', ')}`)
  checkSpelling('resume(first', options, OPTIONS)
  const { directory: place, every = 60, rows } = options
  const directory = place instanceof URL ? fileURLToPath(place) : place
  if (directory !== undefined && (typeof directory !== 'string' || directory === ''))
    throw refuse('directory', directory, 'a path')
  // The ranks of all sessions run one program of zmpi, and so do those of started pools. Different loops would share its directory.
  if (directory === undefined && session.runsFunctions)
    throw refuse(
      'directory',
      directory,
      'a path, because a session or a started pool has no program to name the state after',
    )
  if (typeof every !== 'number' || !(every >= 0)) throw refuse('every', every, 'seconds, from 0 on')
  if (rows !== undefined && (typeof rows !== 'object' || rows === null || Symbol.iterator in rows))
    throw refuse('rows', rows, 'an object, as in { heat: 1 }')
  for (const [name, width] of Object.entries(rows ?? {}))
    if (width !== undefined && !(Number.isSafeInteger(width) && width > 0))
      throw refuse(`rows.${name}`, width, 'the elements of a row, from 1 on')
  return { directory: directory && resolvePath(directory), every, rows: rows && { ...rows } }
}

/** Where a rank would keep the state by itself. */
interface Directories {
  readonly named: string | undefined
  /** It lies in the working directory. */
  readonly byDefault: string
}

/**
 * Returns the directory of rank 0. But hosts may know the same working directory by different paths, if one of them reaches it by a link.
 * So a host that lacks the working directory of rank 0 starts from its own.
 * @param hosts a number for the host of each rank
 */
function chooseDirectory(all: readonly Directories[], hosts: readonly number[]): string {
  const first = all[0] as Directories
  const wayOf = ({ named, byDefault }: Directories): string | undefined => named && relative(dirname(byDefault), named)
  const isAlike = (each: Directories, rank: number): boolean =>
    each.named === first.named || (hosts[rank] !== hosts[0] && wayOf(each) === wayOf(first))
  const other = all.findIndex((each, rank) => !isAlike(each, rank))
  if (other !== -1)
    throw new HopelessError(
      `rank 0 has the directory ${first.named ?? 'by default'}, and rank ${other} ${all[other]?.named}: give all ranks the same`,
    )
  const leader = all[hosts.indexOf(hosts[world.rank] ?? 0)] as Directories
  const [there, here] = [dirname(first.byDefault), dirname(leader.byDefault)]
  if (here === there || existsSync(there)) return first.named ?? first.byDefault
  return leader.named ?? join(here, basename(first.byDefault))
}

/** The name of the program with its arguments. Two sets of arguments never give the same name, nor do two jobs of an array. */
function stateName(program: string, words: readonly string[], arrayIndex: string | undefined): string {
  const name = [basename(program), ...words].join('_')
  const isExact = words.every((word) => /^[\w.=,+-]*$/.test(word) && !word.includes('_')) && name.length < 100
  const digest = createHash('sha256').update(jsonOf(words)).digest('hex').slice(0, 8)
  const ofCommand = isExact ? name : `${name.replaceAll(/[^\w.=,+-]/g, '-').slice(0, 90)}_${digest}`
  return `${ofCommand}${arrayIndex === undefined ? '' : `@${arrayIndex}`}.state`
}

/** A program of `node -e` has no file: its text is among Node's options. */
function programText(path: string): Buffer {
  const isGiven = process.execArgv.some((word) => /^(-e|-pe?|--eval|--print)(=|$)/.test(word))
  return isGiven ? Buffer.from(process.execArgv.join('\0')) : readOr(Buffer.alloc(0), () => readFileSync(path))
}

/** Milliseconds after which `steps` lets the event loop turn. */
const TURN = 20
/** Milliseconds from which a step counts as slow. */
const SLOW_STEP = 250
/** Milliseconds for zmpirun to answer the report of a signal. The agent of another host may hold that back for a second. */
const TIME_TO_ASK = 2000
/** If a save is due, a rank waits for this share of its step's time. zmpirun asks when the slowest rank has ended that step. */
const SHARE_TO_ASK = 0.25
/** Milliseconds between two checks whether zmpirun has asked. */
const ASK_CHECK = 2
/** Seconds. Timers know no more. */
const LONGEST_PAUSE = 2_000_000
/** Seconds after which a rank first reports that it waits for the file system. */
const LONG_WAIT = 30
const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGUSR1', 'SIGUSR2', 'SIGALRM'] as const
const OVER = { done: true, value: undefined } as const

/** This rank in one run of the job. */
class ResumedLoop {
  readonly #options: CheckedOptions
  readonly #thread = new WriterThread((report) => this.#report(report))
  readonly #session = session.listen((order) => this.#obey(order))
  readonly #report = this.#session.isMember
    ? (report: SavingReport): void => session.say({ type: 'saving', report }, false)
    : reportAlone(this.#thread, (order) => this.#obey(order))
  #storage: Storage | undefined
  /** The newest version on any disk. */
  #version = 0
  /** The loop goes on from a saved state. */
  #isSaved = false
  #state: object | undefined
  /** As many steps have begun. */
  #step = 0
  #count = Infinity
  /** The loop goes on up to this step, and stands before it. 0: it stands at once. */
  #limit = 0
  #hasBegun = false
  #hasLeft = false
  #turned = -Infinity
  /** zmpirun has asked for the next step, and has not let the loop run freely since. */
  #isAsked = false
  /** The job ends after its next save. */
  #isStopping = false
  /** When this rank has reported a signal for which no state is saved yet. */
  #signalledAt = -Infinity
  /** When the next save is due. Only the first slow step after a save needs that, because zmpirun knows it afterwards. */
  #dueAt = Infinity
  /** The errors of operations when the latest step began. */
  #failures = 0
  /** The part that is being written. */
  #writing: Promise<void> = Promise.resolve()
  /** Ends the wait for an order. */
  #settle: [resolve: (order: SavingOrder) => void, reject: (error: unknown) => void] = [() => {}, () => {}]
  readonly #onSignal = (signal: NodeJS.Signals): void => {
    // The program has its own use for that signal, as with `--heapsnapshot-signal`.
    if ((signal === 'SIGUSR2' || signal === 'SIGALRM') && process.listenerCount(signal) > 1) return
    this.#signalledAt = performance.now()
    this.#report({ kind: 'signal', signal: signal as (typeof SIGNALS)[number] })
  }

  constructor(options: CheckedOptions) {
    this.#options = options
  }

  /** Resolves with the saved state, or undefined if there is none. */
  async open(): Promise<object | undefined> {
    const found = await together('resume()', world, (ranks) => this.#find(ranks)).catch((error: unknown) => {
      if (error instanceof HopelessError) return error
      throw error
    })
    if (!(found instanceof HopelessError)) return found
    this.#report({ kind: 'hopeless', ranks: found.ranks })
    throw new Error(`resume: ${found.message}`)
  }

  async #find(ranks: Communicator): Promise<object | undefined> {
    const { directory: named, rows } = this.#options
    const [, path = 'node', ...words] = process.argv
    const index = arrayIndexOf(process.env) ?? queueIndexOf(process.env)
    const byDefault = resolvePath(stateName(path, words, index))
    const program = [basename(path), crc32(programText(path))] as const
    const command: Command = { program, arguments: words }
    const own = { named, byDefault, index, command }
    const all = await fromAllRanks(ranks, () => ({ ...own, run: randomBytes(4).toString('hex') }))
    const hosts = session.hosts ?? all.map(() => 0)
    const directory = chooseDirectory(all, hosts)
    // The pods of an Indexed Job may be the ranks of one job, each with another index.
    const { run, index: arrayIndex } = all[0] as (typeof all)[0]
    const warning = world.rank === 0 ? warningOfScratch(process.env, directory) : undefined
    if (warning !== undefined) this.#report({ kind: 'print', text: `warning: ${warning}` })
    const isLeader = hosts.indexOf(hosts[world.rank] ?? 0) === world.rank
    const parts = rows !== undefined && Object.keys(rows).length === 0 ? 1 : world.size
    const options = { ...command, arrayIndex, run, rank: world.rank, parts, directory, rows, isLeader }
    // The agent may have to wait until the lock of another job expires.
    const ready = isLeader
      ? await this.#session.during(this.#watch(this.#ask({ kind: 'resume', directory })))
      : undefined
    const { version, content } = await findOrigin(ranks, {
      ...options,
      ready: ready?.kind === 'ready' ? ready : undefined,
      hosts,
      commands: all.map((rank) => rank.command),
      print: (text) => world.rank === 0 && this.#report({ kind: 'print', text }),
    })
    this.#version = version
    const storage = new Storage(options, this.#thread)
    this.#storage = storage
    if (content === undefined) return undefined
    this.#isSaved = true
    this.#step = content.description.step
    await fromAllRanks(ranks, () => storage.begin(content))
    return restoreState(content)
  }

  steps(count: number, state: object): AsyncIterableIterator<number> {
    if (!(count >= 0) || (count !== Infinity && !Number.isSafeInteger(count)))
      throw refuse('count', count, 'a whole number from 0 on, or Infinity')
    if (this.#state !== undefined) throw new Error('steps was called a second time; legal: once in a program')
    this.#state = state
    this.#count = count
    if (count < this.#step && world.rank === 0) {
      const text = `warning: the saved state is that after ${this.#step} steps, although the loop has only ${count}`
      this.#report({ kind: 'print', text })
    }
    let isWaiting = false
    const iterator: AsyncIterableIterator<number, undefined> = {
      [Symbol.asyncIterator]: () => iterator,
      next: async () => {
        if (isWaiting)
          throw new Error('two loops take steps at once; legal: one loop, whose steps await all their work')
        try {
          isWaiting = true
          return await this.#next()
        } catch (error) {
          // A value that cannot be saved is found while zmpirun's order is obeyed, but the program's line is that of the loop.
          if (error instanceof Error) Error.captureStackTrace(error)
          throw error
        } finally {
          isWaiting = false
        }
      },
      return: () => (failures.count > this.#failures ? this.#leave(true) : this.#break()),
    }
    return iterator
  }

  async #next(): Promise<IteratorResult<number, undefined>> {
    if (this.#step >= this.#limit || performance.now() > this.#turned + TURN) {
      if (this.#hasLeft) return OVER
      const isSlow = performance.now() > this.#turned + SLOW_STEP
      // zmpirun and signals are heard.
      await (isSlow ? this.#hearAll() : nextTurn())
      // After `finalize()`, no state can be saved.
      this.#session.checkOpen()
      while (this.#step >= this.#limit) {
        const step = this.#step
        const order = this.#ask(this.#begin() ?? { kind: 'here', step })
        const next = await this.#session.untilSettled(`steps() before step ${step}`, new Error(), order)
        if (next.kind === 'until' && next.step === undefined && step >= this.#count) return await this.#leave(false)
      }
      if (isSlow) this.#report({ kind: 'slow', step: this.#step })
      this.#turned = performance.now()
    }
    this.#failures = failures.count
    return { done: false, value: this.#step++ }
  }

  /**
   * Follows a slow step. zmpirun may learn only now that a signal has come, or that the latest state is written. If it will therefore ask,
   * this waits for the question. Otherwise the save would come a whole step later, and the job might be killed before.
   */
  async #hearAll(): Promise<void> {
    await readEvents()
    // Without zmpirun, the timer for the next save has run only now.
    if (!this.#session.isMember) await nextTurn()
    const now = performance.now()
    const deadline = now > this.#dueAt ? now + SHARE_TO_ASK * (now - this.#turned) : now
    this.#dueAt = Infinity
    const isExpected = (): boolean => performance.now() < Math.max(deadline, this.#signalledAt + TIME_TO_ASK)
    while (!this.#isAsked && this.#step < this.#limit && isExpected()) await pause(ASK_CHECK)
  }

  /** The first report of the loop. */
  #begin(): SavingReport | undefined {
    if (this.#hasBegun) return undefined
    this.#hasBegun = true
    this.#storage?.hold()
    // As the first listener, this one also counts those that `once` has added.
    for (const signal of SIGNALS) process.prependListener(signal, this.#onSignal)
    const every = Math.min(this.#options.every, LONGEST_PAUSE)
    const count = this.#count === Infinity ? undefined : this.#count
    return { kind: 'begin', step: this.#step, count, every, version: this.#version, isSaved: this.#isSaved }
  }

  /** The program leaves the loop within a step. If a signal has come in that step, this rank ends instead. */
  async #break(): Promise<IteratorResult<number, undefined>> {
    if (this.#hasLeft) return OVER
    await readEvents()
    while (!this.#isStopping && performance.now() < this.#signalledAt + TIME_TO_ASK) await pause(ASK_CHECK)
    if (!this.#isStopping) return this.#leave(false)
    this.#report({ kind: 'unsaved' })
    return this.#session.during(new Promise<never>(() => {}))
  }

  /** The loop is over, or the program has left it. */
  async #leave(hasFailed: boolean): Promise<IteratorResult<number, undefined>> {
    if (this.#hasLeft) return OVER
    this.#hasLeft = true
    for (const signal of SIGNALS) process.off(signal, this.#onSignal)
    await this.#writing
    await this.#thread.idle
    this.#storage?.release()
    this.#report({ kind: 'left', step: this.#step, hasFailed })
    // An error that nobody catches ends the process before that.
    setImmediate(() => this.#report({ kind: 'behind' }))
    return OVER
  }

  /** Reports. Resolves with the order that lets this rank go on. */
  #ask(report: SavingReport): Promise<SavingOrder> {
    const order = new Promise<SavingOrder>((...settle) => (this.#settle = settle))
    this.#report(report)
    return order
  }

  #obey(order: SavingOrder): void {
    switch (order.kind) {
      case 'stopping':
        this.#isStopping = true
        return
      case 'ask':
        this.#isAsked = true
        this.#limit = 0
        return this.#report({ kind: 'next', step: this.#step })
      case 'until':
        this.#isAsked &&= order.step !== undefined
        this.#limit = Math.min(order.step ?? Infinity, this.#count)
        // If this rank stands before that step, it waits for the others.
        return order.step === this.#step ? undefined : this.#settle[0](order)
      case 'ready':
        return this.#settle[0](order)
      case 'save':
        this.#signalledAt = -Infinity
        this.#dueAt = Infinity
        try {
          return this.#save(order.version)
        } catch (error) {
          return this.#settle[1](error)
        }
      case 'complete':
        return this.#storage?.complete()
      case 'end':
        return void (this.#storage?.end() ?? Promise.resolve()).then(() => process.exit(order.code))
      case 'claim':
      case 'release':
    }
  }

  #save(version: number): void {
    // A message that has arrived is seen when somebody looks for it.
    world.iprobe()
    const unreceived = this.#session
      .unreceived()
      .map(({ source, tag, messages }) => `${messages} from rank ${source} with tag ${tag}`)
    const saving = (this.#storage as Storage).save(this.#state as object, version, this.#step)
    this.#writing = this.#watch(saving).then((saved) => {
      this.#dueAt = performance.now() - (saved.age ?? 0) + this.#options.every * 1000
      this.#report({ kind: 'saved', ...saved, unreceived })
    })
  }

  /** Reports if the file system needs long for this work, and again whenever that time has doubled. */
  #watch<T>(work: Promise<T>): Promise<T> {
    const begun = performance.now()
    let seconds = LONG_WAIT
    let isDue = false
    const timer = setInterval(() => {
      // One tick later, because the work may have ended while the program computed.
      if (isDue) {
        this.#report({ kind: 'waiting', seconds })
        seconds *= 2
      }
      isDue = performance.now() - begun >= seconds * 1000
    }, 1000).unref()
    return work.finally(() => clearInterval(timer))
  }
}

/** Lets Node read signals and messages. If a message or a file has woken the step, it reads nothing before the first turn. */
async function readEvents(): Promise<void> {
  await nextTurn()
  await nextTurn()
}

/** Does what zmpirun and its agent do, for a process without them. Returns how this rank reports. */
function reportAlone(thread: WriterThread, obey: (order: SavingOrder) => void): (report: SavingReport) => void {
  const say = (text: string): void => void process.stderr.write(`zmpi: ${text}\n`)
  const looks: Looks = new Looks({
    size: 1,
    runs: new JobRuns(),
    post: (_, order) => setImmediate(() => (order.kind === 'claim' ? void claim(order) : obey(order))),
    say,
    fail: (reason) => {
      say(reason)
      process.exit(70)
    },
    interrupt: (signal) => looks.stop(128 + constants.signals[signal]),
  })
  const claim = async (order: SavingOrder & { readonly kind: 'claim' }): Promise<void> => {
    const { problem } = await thread.run({ kind: 'claim', claim: order })
    process.on('exit', (code) => {
      const release = looks.release(code === 0)
      if (release !== undefined) releaseState(release)
    })
    obey({ kind: 'ready', latest: undefined, problem })
  }
  return (report) => looks.hear(0, report)
}
