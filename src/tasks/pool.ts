/**
 * `zmpi/pool`: functions that run on free ranks.
 *
 * Every rank runs the same program, so every rank has the tasks, and only their names and values travel. Rank 0 deals the
 * work. The other ranks serve: each runs the pieces that it gets, one after the other. With one rank, rank 0 does both, by
 * messages to itself, so that a program behaves alike on any number of ranks.
 */
import { availableParallelism } from 'node:os'
import { relative } from 'node:path'
import { session } from '../bootstrap/world.ts'
import { isDepartureError, readOr, show, UNRECEIVED } from '../errors.ts'
import { isPromise } from '../globals.ts'
import { allowFailure, ANY_SOURCE, finalize, MpiError, PROC_NULL, world, type Communicator } from '../index.ts'
import { isOptions, warnOfIgnored, type MissingOptions } from '../nearest.ts'
import type { StateRequest } from '../protocol/control.ts'
import { quoteForShell } from '../text.ts'
import { LONG_WAIT, onLongWait, setWaitLimit } from '../wait-limits.ts'
import { preloadMessagePack } from '../wire/codec.ts'
import { Dealer } from './dealer.ts'
import { Wait } from './demand.ts'
import { UNCAUGHT } from './keeper.ts'
import { checkSettings, createRemotes, POOL_OPTIONS, type PoolOptions, type Remotes } from './remotes.ts'
import { perform, type Tasks } from './server.ts'
import { describeThrown, nameValue, onUncaught, reviveThrown, reviveUncaught, type Thrown } from './thrown.ts'
import { unpackItem, type Item } from './values.ts'
import type { Death, Piece, Reply, Worker } from './work.ts'

export { startPool, type PoolSettings, type StartedPool } from './start-pool.ts'
export type { CallOptions, MapOptions, PoolOptions, Remote, Remotes } from './remotes.ts'
export type { Tasks } from './server.ts'

/** The one result of the body, or what it has thrown. */
type BodyOutcome = { readonly results: readonly unknown[] } | { readonly failure: Thrown }

/** To the ranks that serve. */
type ServerOrder =
  | Piece
  | BodyOutcome
  /** The other items of the piece are not needed. */
  | { readonly isOver: true }

/** A pool as rank 0 has it. */
interface Dealing {
  readonly ranks: Communicator
  readonly tasks: Tasks
  readonly dealer: Dealer
  /** Warns of a long wait for tasks. It begins with the first task that can be given up, and anew after the body. */
  watch: NodeJS.Timeout | undefined
  /** The body has ended, and no rank runs a task. */
  hasEnded: boolean
}

const ORDER = { tag: 1 }
const REPLY = { tag: 2 }
/** Milliseconds for which rank 0 waits for a reply before it looks whether anybody needs that. */
const PATIENCE = 500
/** Milliseconds for which tasks wait for ranks before a terminal shows how to use all cores. */
const ADVICE_TIME = 2000
const FINALIZED = 'communication has ended while tasks of the pool ran; await all calls and maps before finalize()'
const OF_START_POOL = 'only startPool has that setting'
const OF_A_CALL = 'give it to a call or a map, as in work.run([…], options)'
const IGNORED: MissingOptions = {
  ranks: 'it uses the ranks of the job, so start them by zmpirun -n, or take startPool',
  concurrency: OF_START_POOL,
  queueLimit: OF_START_POOL,
  tasksPerRank: OF_START_POOL,
  memoryPerRank: OF_START_POOL,
  timeout: OF_A_CALL,
  signal: OF_A_CALL,
}

/** Why this rank can start no other pool now. */
let refusal: string | undefined
/** Milliseconds for which the ranks have run tasks while further tasks waited. */
let backlogTime = 0
/** Set once this rank serves rank 0. See `onUncaught`. */
let forgetUncaught: (() => void) | undefined

/**
 * Every rank calls it with the same tasks. Rank 0 gets them as remote functions and goes on. The other ranks run them and end
 * with rank 0: nothing after this line runs there.
 *
 * With a function as second argument, rank 0 runs that function while the others serve. Then all ranks go on with its result.
 *
 * @example
 * const { square } = await pool({ square: (n: number) => n * n })
 * console.log(await square.map([1, 2, 3]))
 */
export function pool<T extends Tasks>(tasks: T, options?: PoolOptions): Promise<Remotes<T>>
export function pool<T extends Tasks, R>(
  tasks: T,
  body: (remotes: Remotes<T>) => R | Promise<R>,
  options?: PoolOptions,
): Promise<R>
export async function pool(
  tasks: Tasks,
  second: PoolOptions | ((remotes: Remotes<Tasks>) => unknown) = {},
  third?: unknown,
): Promise<unknown> {
  checkTasks(tasks)
  if (typeof third === 'function')
    throw new TypeError('the body is the third argument; legal: pool(tasks, body, options)')
  const options = typeof second !== 'function' ? second : isOptions(third) ? third : {}
  checkSettings(options, POOL_OPTIONS)
  if (world.rank === 0) warnOfIgnored('pool()', options, IGNORED)
  if (refusal !== undefined) throw new Error(refusal)
  const names = Object.keys(tasks).join(', ')
  const ranks = await world.duplicate().catch((error: unknown) => {
    if (error instanceof MpiError) error.message = error.message.replace('duplicate(', 'pool(')
    throw error
  })
  preloadMessagePack()
  if (ranks.rank !== 0) {
    session.say({ type: 'expendable', isExpendable: true, servesPool: true }, true)
    refusal = `a task cannot start a pool: its rank serves the pool of ${names}; call the function itself, which runs here`
    forgetUncaught ??= onUncaught(ranks.rank, (error) =>
      session.tell({ name: UNCAUGHT, method: 'put', values: [error] } satisfies StateRequest),
    )
    // The first task may kill this rank.
    await session.untilHeard()
    if (typeof second === 'function') return await serveBody(ranks, tasks)
    await serve(ranks, tasks)
    return await endWithCaller()
  }
  const dealer = new Dealer(Object.values(tasks))
  const dealing: Dealing = { ranks, tasks, dealer, watch: undefined, hasEnded: false }
  const { retries, copyArguments }: PoolOptions = options
  const remotes = createRemotes(Object.keys(tasks), dealer, { retries, copyArguments }) as Remotes<Tasks>
  const others = Array.from({ length: ranks.size - 1 }, (_, index) => index + 1)
  for (const rank of [0, ...others.toReversed()]) dealer.add(workerOn(rank, dealing))
  if (others.length > 0)
    refusal = `the other ranks already serve the pool of ${names}; give all tasks to one pool, or end each pool before the next one: give it a function as second argument`
  if (typeof second === 'function') return await runBody(() => second(remotes), others, dealing)
  // Ranks that are busy with what nobody waits for would not notice the end: zmpirun ends them.
  process.prependListener('beforeExit', () => {
    if (!dealer.isBusy || !dealer.demand.isEmpty) return
    dropReplies(ranks, ANY_SOURCE)
    process.exit()
  })
  return remotes
}

/** Runs the body on rank 0, and ends the pool by sending its outcome to the others. */
async function runBody(body: () => unknown, others: readonly number[], dealing: Dealing): Promise<unknown> {
  const { ranks, dealer } = dealing
  const end = async (outcome: BodyOutcome): Promise<void> => {
    // The others may still run what nobody waits for.
    dealer.demand.expect(new Wait('call', 'the body', () => {}))
    clearInterval(dealing.watch)
    dealing.watch = setWaitLimit(() => warnOfRunning('after its body', dealer), LONG_WAIT).unref()
    // The condition itself sets the flag, because a further call may come before this function goes on.
    await dealer.until(() => (dealing.hasEnded = !dealer.isBusy))
    clearInterval(dealing.watch)
    // A rank that has died gets nothing. One rank alone sends to nobody, which refuses the same values.
    await Promise.allSettled((others.length > 0 ? others : [PROC_NULL]).map((rank) => ranks.send(outcome, rank, ORDER)))
    await ranks.free()
  }
  let result: unknown
  try {
    result = await body()
    await end({ results: [result] })
    return result
  } catch (error) {
    const named = nameValue(error, 'pool: result', [result])
    // After finalize(), the others can be told nothing. That error must not hide the one of the body.
    await end({ failure: describeThrown(named, 0, 'the body of a pool on rank 0') }).catch(() => {})
    throw named
  } finally {
    refusal = undefined
  }
}

/** Serves while rank 0 runs the body, and settles as that does. */
async function serveBody(ranks: Communicator, tasks: Tasks): Promise<unknown> {
  let outcome: BodyOutcome | undefined
  try {
    outcome = await serve(ranks, tasks)
    // This throws if the loop has ended because this rank can no longer communicate.
    if (outcome === undefined) await ranks.receive(PROC_NULL)
  } finally {
    refusal = undefined
    // This comes before any end: only then does zmpirun report an outcome that rank 0 has lost by process.exit.
    allowFailure(session.isFailureAllowed)
    await ranks.free()
  }
  // Rank 0 has ended in the body, so no rank has a result to go on with.
  if (outcome === undefined) return await endWithCaller()
  if ('results' in outcome) return outcome.results[0]
  throw await reviveThrown(outcome.failure, Object.values(tasks))
}

async function endWithCaller(): Promise<never> {
  await finalize()
  process.exit()
}

/** Runs what rank 0 asks for. Resolves with the outcome of the body, or with undefined if rank 0 or the communication has ended. */
async function serve(ranks: Communicator, tasks: Tasks): Promise<BodyOutcome | undefined> {
  for await (const { value: order } of ranks.messages<ServerOrder>(0, ORDER)) {
    if ('results' in order || 'failure' in order) return order
    if ('isOver' in order) continue
    // On rank 0, the program's timers and sockets get their turns between pieces.
    if (ranks.rank === 0) await new Promise((resolve) => setImmediate(resolve))
    const piece = order.encoded === undefined ? order : { ...order, items: [unpackItem(order.encoded)] }
    forgetUncaught?.()
    await perform(tasks, piece, {
      rank: ranks.rank,
      send: async (reply) => {
        // If rank 0 or the communication has ended, nobody needs the reply, and the loop ends.
        try {
          await ranks.send(reply, 0, REPLY).catch(() => {})
          return reply.isLast || ranks.tryReceive(0, ORDER) === undefined
        } catch (error) {
          if (error instanceof MpiError && error.code === 'ERR_FREED') return false
          throw error
        }
      },
    })
  }
  return undefined
}

/** A rank that serves, as the dealer on rank 0 sees it. */
function workerOn(rank: number, dealing: Dealing): Worker {
  const { ranks, tasks, dealer } = dealing
  /** Of rank 0, from its first piece on. */
  let serving: Promise<unknown> | undefined
  /** False if the rank has certainly ended before it got its piece. */
  let hasBegun = Promise.resolve(true)
  let latestId = 0
  const receive = async (id: number, isLimited: boolean): Promise<void> => {
    // A receive keeps the program from ending. But what the rank runs may have been given up.
    for (const options = !isLimited || rank === 0 ? REPLY : { ...REPLY, timeout: PATIENCE }; ;)
      try {
        const reply = await ranks.receive<Reply>(rank, options)
        dealer.replied(worker, id, reply)
        if (!reply.isLast || latestId !== id) countBacklog(reply.time, ranks.size)
        if (reply.isLast) return
      } catch (error) {
        if (!(error instanceof MpiError)) throw error
        if (error.code !== 'ERR_TIMEOUT') {
          if (error.code === 'ERR_RANK_FAILED') dropReplies(ranks, rank)
          if (error.code === 'ERR_FREED')
            dealer.demand.refuse(new MpiError('ERR_FREED', FINALIZED, { operation: 'pool' }), true)
          const [, failed, ended = error.message] =
            /: rank \d+ (?:has failed \((.*)\)|(has .*))/s.exec(error.message) ?? []
          const death = { hasBegun: await hasBegun, uncaught: uncaughtOn(rank, tasks) }
          return void dealer.died(worker, failed ?? ended, death)
        }
        await dealer.until(() => !dealer.demand.isEmpty)
      }
  }
  const worker: Worker = {
    rank,
    name: `rank ${rank}`,
    isCaller: rank === 0,
    places: 1,
    isFar: session.hosts?.[rank] !== session.hosts?.[0],
    send(id, piece, isLimited) {
      if (dealing.hasEnded) {
        const text = `the task ${piece.task} cannot start, because the body of its pool has ended; await all calls and maps in the body`
        throw new MpiError('ERR_FREED', text, { operation: piece.task })
      }
      latestId = id
      hasBegun = ranks.send(piece, rank, ORDER).then(
        () => true,
        (error: Error) => !error.message.endsWith(UNRECEIVED),
      )
      if (isLimited) dealing.watch ??= watchForStall(dealer)
      if (rank === 0) serving ??= serve(ranks, tasks)
      void receive(id, isLimited)
    },
    leave() {
      try {
        ranks.send({ isOver: true }, rank, ORDER).catch(() => {})
      } catch {
        // Communication has ended.
      }
    },
  }
  return worker
}

/** Asks the launcher for the error that has ended a rank. After `finalize()`, this rank cannot ask. */
async function uncaughtOn(rank: number, tasks: Tasks): NonNullable<Death['uncaught']> {
  const request: StateRequest = { name: UNCAUGHT, method: 'take', values: [rank] }
  const answer = readOr(undefined, () => session.ask(request))
  const error = (await answer) as Item | undefined
  return error === undefined ? {} : await reviveUncaught(error, Object.values(tasks))
}

/** Warns once if the program waits while all ranks run tasks that were given up. */
function watchForStall(dealer: Dealer): NodeJS.Timeout {
  const isStalled = (): boolean => !dealer.demand.isEmpty && dealer.isStalled
  return onLongWait(isStalled, () => warnOfRunning('for tasks that were given up', dealer))
}

/** A task that was given up may never end. Then the pool would wait for ever without a word. */
function warnOfRunning(when: string, { runningText }: Dealer): void {
  process.emitWarning(
    `pool() has waited ${LONG_WAIT / 1000} s ${when}, and goes on waiting: ${runningText}; next: if a task may never end, take startPool, which ends the tasks that were given up`,
  )
}

/** Takes the replies that are here, so that zmpirun does not warn of them. Those of a dead rank may lie behind one that was lost. */
function dropReplies(ranks: Communicator, source: number): void {
  for (;;)
    try {
      if (ranks.tryReceive(source, REPLY) === undefined) return
    } catch (error) {
      if (!isDepartureError(error)) return
    }
}

/** Counts the time of tasks behind which further tasks have waited. After some seconds, more ranks are worth a line. */
function countBacklog(time: number, size: number): void {
  if (backlogTime >= ADVICE_TIME) return
  backlogTime += time / Math.max(1, size - 1)
  if (backlogTime < ADVICE_TIME) return
  // Only zmpirun knows the hosts, and whether it has a terminal.
  if (size > 1) session.say({ type: 'backlog' }, false)
  else if (process.stderr.isTTY) adviseOnCores()
}

/** Plain `node` starts one rank. The pool starts no further ones, because each would repeat what the program has done so far. */
function adviseOnCores(): void {
  const cores = availableParallelism()
  if (cores === 1) return
  const [, program = 'PROGRAM', ...values] = process.argv
  const node = process.execArgv.length === 0 ? [] : ['node', ...process.execArgv]
  const words = [...node, relative('.', program), ...values].map(quoteForShell)
  const command = `npx zmpirun -n ${cores + 1} --oversubscribe ${words.join(' ')}`
  process.stderr.write(`zmpi: this pool has one rank, so it uses 1 of ${cores} cores; to use all, run: ${command}\n`)
}

function checkTasks(tasks: unknown): asserts tasks is Tasks {
  if (typeof tasks !== 'object' || tasks === null || isPromise(tasks))
    throw new TypeError(`tasks is ${show(tasks)}; legal: an object of functions, such as { square: (n) => n * n }`)
  for (const [name, task] of Object.entries(tasks)) {
    if (typeof task !== 'function') throw new TypeError(`tasks.${name} is ${show(task)}; legal: a function`)
    if (name === 'then') throw new TypeError('a task cannot be called then: `await` would call it')
  }
}
