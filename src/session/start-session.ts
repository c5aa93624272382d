/**
 * `zmpi/session`: runs functions on all ranks at the same time, from any program: a REPL, a notebook or a server. The program is the
 * launcher of the ranks, so calls and results travel by the connection that a launcher has to each rank.
 */
import { fileURLToPath } from 'node:url'
import { MpiError, show } from '../errors.ts'
import type { LaunchSettings } from '../launcher/index.ts'
import type { Job } from '../launcher/job.ts'
import type { Output } from '../launcher/output.ts'
import { warnOfIgnored } from '../nearest.ts'
import { compilerOptions, loadingOptions, warnOfSecurityOptions } from '../node-options.ts'
import { ownFile } from '../package.ts'
import { callerOf, nameOfCaller, type StackFrame } from '../stacks.ts'
import { ranksText } from '../text.ts'
import { LONG_WAIT, setWaitLimit, SLOW_START } from '../wait-limits.ts'
import { preloadMessagePack } from '../wire/codec.ts'
import { SessionCalls, type RankRequest } from './calls.ts'

/** All that `zmpi` exports, and an object that the rank keeps from one call to the next. */
export type Tools = typeof import('../index.ts') & {
  // Only the program knows the types of what it keeps there.
  // oxlint-disable-next-line typescript/no-explicit-any
  readonly state: Record<string, any>
}

/** The settings of `launch`, without what a session decides itself. */
export type SessionSettings = Omit<LaunchSettings, 'program' | 'arguments' | 'input' | 'stdin' | 'signal'>

export interface Session extends AsyncDisposable {
  readonly size: number
  /**
   * Runs a function on all ranks at the same time. Resolves with the results in rank order. The ranks get the text of the function and
   * copies of the values. If the function throws on a rank, the call rejects with that error, and operations of the other ranks that
   * wait end with `ERR_FREED`.
   */
  run<V extends unknown[], R>(work: (tools: Tools, ...values: V) => R, ...values: V): Promise<Awaited<R>[]>
  /** Ends the ranks. */
  close(): Promise<void>
}

/**
 * Starts ranks that wait for functions. They end with the program, which they keep alive only while a call waits.
 * @example
 * const ranks = await startSession({ ranks: 4 })
 * console.log(await ranks.run(({ world, Op }) => world.allreduce(world.rank, Op.sum)))
 */
export async function startSession(settings: SessionSettings = {}): Promise<Session> {
  if (typeof settings !== 'object' || settings === null)
    throw new TypeError(`settings is ${show(settings)}; legal: an object, as in { ranks: 4 }`)
  // The program may change its settings after the call.
  const given = { ...settings }
  const environment = { ...settings.environment, ZMPI_SESSIONS: sessionLinesWith(callerOf(startSession)) }
  const { checkGiven, launchServers, IGNORED_BY_SERVERS } = await import('../launcher/index.ts')
  checkGiven(given)
  warnOfIgnored('startSession', given, { ...IGNORED_BY_SERVERS, restarts: 'if a rank dies, start a new session' })
  warnOfSecurityOptions('startSession', given.environment?.['NODE_OPTIONS'])
  addLoadingOptions(environment, given.workingDirectory)
  preloadMessagePack()
  const calls = new SessionCalls()
  const closing = new AbortController()
  const own = { program: fileURLToPath(ownFile(import.meta.url, '../session/rank.js')), arguments: [] }
  let output: Pick<Output, 'untilShown' | 'notice'> | undefined
  let watch: NodeJS.Timeout | undefined
  const say = (text: string): void => output?.notice(`zmpi: ${text}`)
  /** Lines travel apart from results. A call waits for them, else they would appear in the next cell, or be lost by `process.exit`. */
  let shown: Promise<void> | undefined
  const onRequest = (rank: number, content: unknown, answer: (content: unknown) => void): boolean => {
    const request = content as RankRequest
    if (request.type === 'done' && request.printed !== undefined)
      shown = Promise.all([shown, output?.untilShown(rank, request.printed)]).then(() => {})
    return calls.receive(rank, request, answer)
  }
  const over = launchServers(
    { output: 'inherit', ...given, environment, ...own, signal: closing.signal },
    {
      onJob: (job, _directory, ofJob) => {
        output = ofJob
        watch = watchForStandstill(calls, job, say)
      },
      onRequest,
      // Each call has a result from each rank.
      mayRanksFail: false,
    },
  ).then(
    ({ error }) => calls.ended(error ?? new MpiError('ERR_RANK_EXITED', 'the ranks of the session have ended')),
    (error: unknown) => calls.fail(error),
  )
  const close = async (): Promise<void> => {
    const closed = new MpiError('ERR_ABORTED', 'the session was closed')
    closing.abort(closed)
    calls.fail(closed)
    await over
  }
  /** Keeps the program alive while a call waits. */
  const alive = setInterval(() => {}, 2 ** 30)
  void over.then(() => [alive, watch].forEach(clearInterval))
  let waiting = 0
  const run = async (work: unknown, ...values: readonly unknown[]): Promise<never> => {
    const caller: { readonly stack?: unknown } = {}
    Error.captureStackTrace(caller, run)
    const stack = String(caller.stack).replace(/^Error.*\n?/, '')
    if (waiting++ === 0) alive.ref()
    try {
      return (await calls.run(work, values, stack)) as never
    } finally {
      await shown
      if (--waiting === 0) alive.unref()
    }
  }
  const slow = setWaitLimit(() => {
    const who = calls.absent === undefined ? 'its ranks' : ranksText(calls.absent)
    say(`startSession has waited ${SLOW_START / 1000} s for ${who} to start, and goes on waiting`)
  }, SLOW_START)
  const { length: size }: readonly unknown[] = await run(() => {}).finally(() => clearTimeout(slow))
  return { size, run, close, [Symbol.asyncDispose]: close }
}

/**
 * Returns the lines that have started the sessions around this process, with that of a new session. Throws if a line comes twice: the
 * ranks have then loaded the module that starts them, and each would start further ranks until the machine has no memory left.
 */
function sessionLinesWith(caller: StackFrame | undefined): string {
  const outer = process.env['ZMPI_SESSIONS']?.split('\n') ?? []
  const own = caller === undefined ? 'unknown' : `${caller.file}:${caller.line}`
  if (!outer.includes(own)) return [...outer, own].join('\n')
  throw new MpiError(
    'ERR_LAUNCH',
    `${nameOfCaller(caller)} starts a session within its own session, because a function imports that module or NODE_OPTIONS preloads it; next: start the session in a module that no rank loads`,
  )
}

/**
 * Lets the ranks import modules as this program does. Of the modules that it preloads, they get only a compiler that serves
 * `import`. Another one may start the session, as for a REPL, which its ranks must not do again.
 */
function addLoadingOptions(environment: Record<string, string | undefined>, directory: string | undefined): void {
  const isNeeded = (option: string): boolean =>
    /^"?--import=/.test(option) ? compilerOptions(option).length > 0 : !/^"?--require=/.test(option)
  const options = loadingOptions(directory).filter(isNeeded)
  const given = environment['NODE_OPTIONS'] ?? process.env['NODE_OPTIONS'] ?? ''
  if (options.length > 0) environment['NODE_OPTIONS'] = [given, ...options].join(' ').trim()
}

/** Milliseconds between two looks at the call that runs. */
const LOOK = 2000

/**
 * Says once for each call where its ranks wait, if all of them have waited for long. The launcher finds no deadlock while a rank has a
 * timer or a connection, as it may keep in `state`. And a notebook has no key by which to ask what the ranks are doing.
 */
function watchForStandstill(
  calls: SessionCalls,
  job: Pick<Job, 'standstill'>,
  say: (text: string) => void,
): NodeJS.Timeout {
  const [seen, told] = [new WeakSet<object>(), new WeakSet<object>()]
  const look = async (): Promise<void> => {
    const call = calls.running
    if (call === undefined || told.has(call)) return
    if (!seen.has(call)) return void seen.add(call)
    const lines = await job.standstill(LONG_WAIT / 1000)
    if (lines === undefined || calls.running !== call) return
    told.add(call)
    const next = 'next: unless a timer or a connection of a rank will end this wait, close() the session'
    say([`${call.place} goes on waiting, although all its ranks wait for each other`, ...lines, next].join('\n  '))
  }
  return setInterval(() => void look(), LOOK).unref()
}
