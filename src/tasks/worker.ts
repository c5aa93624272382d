/** The program of a rank of `startPool`: loads the module and runs its exports until the pool ends. */
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { connect } from 'node:net'
import { fileURLToPath } from 'node:url'
import { session } from '../bootstrap/world.ts'
import { readOr, tryWrite } from '../errors.ts'
import { nextTurn } from '../globals.ts'
import { allowFailure, MpiError, version, world } from '../index.ts'
import { IdMap } from '../linked-list.ts'
import { compilerOptions } from '../node-options.ts'
import type { OperationState } from '../protocol/control.ts'
import { LARGE, type Enclosure } from '../protocol/enclosure.ts'
import { loadNative } from '../transport/native.ts'
import { closeFile, createFile } from '../transport/shared-memory/memory-file.ts'
import { LONG_WAIT } from '../wait-limits.ts'
import { preloadMessagePack } from '../wire/codec.ts'
import { keepPlace, returnPermits, takeCall, type TakenCall } from './call-queue.ts'
import { Flag, Topic, PoolConnection, socketPath, writeTo } from './pool-connection.ts'
import type { Exchange, PoolRequest, WriteBytes } from './pool-connection.ts'
import { shareWithPool } from './pool-state.ts'
import type { Loaded } from './rank-process.ts'
import { RoomFile } from './rooms.ts'
import { expectSettling, perform, type Client, type Tasks } from './server.ts'
import type { RankSettings } from './start-pool.ts'
import { describeThrown, onUncaught } from './thrown.ts'
import { packItem, type Item } from './values.ts'
import type { Piece, Readiness, Reply } from './work.ts'

const settings = JSON.parse(process.env['ZMPI_POOL'] ?? '') as RankSettings
if (settings.version !== version)
  throw new MpiError(
    'ERR_LAUNCH',
    `zmpi ${version} was installed while a pool of zmpi ${settings.version} ran; restart its program`,
  )
const { concurrency } = settings
const MODULE = process.argv[2] ?? ''
// JSON has null for Infinity.
const tasksPerRank = settings.tasksPerRank ?? Infinity
const memoryPerRank = settings.memoryPerRank ?? Infinity
const { rank, size } = world
session.runsFunctions = true
shareWithPool(rank + size * settings.job, settings.job > 1)
// Jobs that a task starts must not inherit them.
delete process.env['ZMPI_POOL']
delete process.env['ZMPI_REPLACES']
// If this rank fails, the others go on.
allowFailure()
preloadMessagePack()
const tellCause = (reply: Item): void => session.tell({ kind: 'uncaught', reply } satisfies PoolRequest)
const forgetUncaught = onUncaught(rank, tellCause)

const native = loadNative()
/** Milliseconds for which this rank polls for its next call, if calls follow each other closely. */
const POLL_TIME = 0.2
/**
 * Milliseconds. After a longer task, a rank on another host asks for more work before it replies. The pool can then send that before its
 * program computes with the result. The reply to a quicker task goes first, because the request would delay it.
 */
const QUICK_TASK = 5

/** Tasks that have begun. */
let begun = 0
/** Without the memory that it shares with others. To learn how much that is takes long. */
function megabytes(): number {
  const all = process.memoryUsage.rss() / 2 ** 20
  if (all <= memoryPerRank || process.platform !== 'linux') return all
  return all - Number(/^RssShmem:\s+(\d+)/m.exec(readFileSync('/proc/self/status', 'latin1'))?.[1] ?? 0) / 1024
}
/** A rank without a free descriptor cannot measure its memory. It is replaced, too. */
const isFull = (): boolean =>
  begun >= tasksPerRank || (memoryPerRank < Infinity && readOr(Infinity, megabytes) > memoryPerRank)

/** The pieces that run, and whether their other items are needed. */
const needed = new IdMap<boolean>()
/** It has told the pool that it wants to be replaced. */
let isClosing = false

/** @param isQueued the piece is a call from the queue */
const clientAt = (id: number, isQueued: boolean): Client => ({
  rank,
  // A rank with several places would take another call first. A rank on another host would ask for more work, which keeps it alive.
  mayStartLater: concurrency === 1 && isNear,
  isFull,
  onStart: () => void begun++,
  onAwait(awaited) {
    // If all places are taken, and nothing can wake their tasks, Node ends this process.
    stream.listen(awaited < concurrency)
    if (concurrency === 1) return
    awaiting.set(id, id)
    if (hasNews()) goOnSoon()
  },
  send(reply) {
    const { results, time, thrown, isLast } = reply
    stream.listen(true)
    isClosing ||= reply.isFull === true
    const takesNext = isQueued && !isClosing && keepPlace(queue as RoomFile, rank)
    if (isLast && !takesNext) connection.expect(POLL_TIME)
    if (!isLast) connection.send(Topic.reply, id, 0, reply)
    else if (results.length !== 1 || thrown !== undefined || reply.isFull === true)
      sendLast(id, { ...reply, takesNext })
    else connection.send(takesNext ? Topic.resultAndNext : Topic.result, id, time, results[0])
    if (!isLast) return isNeeded(id)
    needed.delete(id)
    awaiting.delete(id)
    if (takesNext) kept++
    if (takesNext || hasNews()) goOnSoon()
    return false
  },
})

function sendLast(id: number, reply: Reply): void {
  const flags = (reply.takesNext === true ? Flag.takesNext : 0) + (reply.isFull === true ? Flag.isFull : 0)
  connection.send(Topic.last, id, flags, reply)
}

/** The next `Readiness` tells the pool of the pieces with these ids. */
const awaiting = new IdMap<number>()
/** This rank has returned permits. An idle pool notices that only when a message wakes it. */
let hasReturned = false
/** Places that this rank has kept for the next calls of the queue. */
let kept = 0
let isGoingOn = false

/** While all places are taken, the pool need not know that this rank is ready. */
function hasNews(): boolean {
  return hasReturned || (awaiting.size > 0 && needed.size < concurrency)
}

/** The event loop has a turn between two calls of a place. So timers run, and an error that a task has left behind costs no other call. */
function goOnSoon(): void {
  if (!isGoingOn) setImmediate(goOn)
  isGoingOn = true
}

function goOn(): void {
  isGoingOn = false
  const permits = kept
  kept = 0
  takeCalls(permits)
  if (!hasNews()) return
  connection.send(Topic.ready, 0, 0, { awaiting: [...awaiting], isFull: isFull() } satisfies Readiness)
  awaiting.clear()
  hasReturned = false
}

const nextCall = (): TakenCall | undefined => takeCall(queue as RoomFile, rank)

/** A call that this rank cannot read would never end. So the rank ends, even if the module listens for uncaught errors. */
function readOrExit<T>(read: () => T): T {
  try {
    return read()
  } catch (error) {
    tryWrite(process.stderr, `zmpi: rank ${rank} cannot read what the pool has sent: ${(error as Error).message}\n`)
    tellCause(packItem(describeThrown(error, rank, `rank ${rank}`)))
    process.exit(1)
  }
}

/** Begins calls from the queue. */
function takeCalls(permits: number): void {
  while (permits > 0) {
    // Results that wait in this process would be lost if the next task killed it, or never ended.
    if (socket.writableLength > 0) return void written().then(() => takeCalls(permits))
    if (needed.size >= concurrency || isClosing || begun >= tasksPerRank) {
      returnPermits(queue as RoomFile, rank, permits)
      break
    }
    const call = readOrExit(nextCall)
    if (call !== undefined) {
      permits--
      void run(call.id, call.task, true, { items: [call.values] }, true)
    } else if (!keepPlace(queue as RoomFile, rank, permits)) break
  }
  if (permits === 0) return
  hasReturned = true
  goOnSoon()
}

/** Resolves when the socket has taken all earlier messages. The pool then gets them, whatever becomes of this process. */
function written(): Promise<void> {
  // After an error, the socket closes, which ends this process.
  return new Promise((resolve) => socket.write('', (error) => error ?? resolve()))
}

/** Whether the other items of a piece are needed. */
async function isNeeded(id: number): Promise<boolean> {
  // The rest of a long reply would wait while the next item computes, and the pool would take its item for a slow one.
  if (isNear && socket.writableLength > 0) await written()
  // After the second one, all that had arrived was read.
  await nextTurn()
  await nextTurn()
  return needed.get(id) === true
}

function onMessage(kind: number, id: number, number: number, value: () => unknown): void {
  if (kind === Topic.take) takeCalls(number)
  else if (kind === Topic.leave) {
    if (needed.has(id)) needed.set(id, false)
  } else if (kind === Topic.ask) connection.send(Topic.reacts)
  else if (kind === Topic.end) {
    // Exit listeners run, and Node writes coverage and profiles. SIGTERM comes if this process computes.
    process.on('SIGTERM', () => {})
    process.exit()
  } else if (connection.begin(id)) onPiece(kind === Topic.call, id, number, readOrExit(value))
  else {
    // Reading the value frees its room.
    readOrExit(value)
    connection.send(Topic.reacts)
  }
}

type Items = Pick<Piece, 'items' | 'longestRest'>

function onPiece(isCall: boolean, id: number, task: number, value: unknown): void {
  if (begun < tasksPerRank) return void run(id, task, isCall, isCall ? { items: [value] } : (value as Items), false)
  // The piece has crossed the news that this rank has done enough.
  sendLast(id, { results: [], time: 0, thrown: undefined, isLast: true, isFull: true })
}

function run(
  id: number,
  task: number,
  isCall: boolean,
  { items, longestRest = Infinity }: Items,
  isQueued: boolean,
): Promise<void> {
  needed.set(id, true)
  forgetUncaught()
  return perform(tasks, { task: names[task] ?? '', isCall, items, longestRest }, clientAt(id, isQueued))
}

/** This rank has warned of waits at these lines. */
const warnedSites = new Set<string | undefined>()

/**
 * No deadlock is reported in a started pool, because a further call may end any wait. So a rank names its long waits for a collective or
 * for the lock of another rank. It leaves out waits for messages and items, which may last for days on purpose.
 */
function warnOfWaits(operations: readonly OperationState[]): void {
  for (const { kind, text, site } of operations) {
    if ((kind !== 'collective' && text !== 'acquire() of a lock') || warnedSites.has(site)) continue
    warnedSites.add(site)
    const where = site === undefined ? text : `${text} at ${site}`
    const next =
      kind === 'collective'
        ? 'a task runs on one rank, so use the communicator self, or run the function on all ranks by zmpi/session'
        : 'let all tasks take their locks in the same order, or give this wait a timeout'
    tryWrite(
      process.stderr,
      `zmpi: rank ${rank} has waited ${LONG_WAIT / 1000} s in ${where}, and goes on waiting; next: ${next}\n`,
    )
  }
}

async function load(): Promise<Tasks> {
  // Modules in TypeScript, and modules that cannot find zmpi, are loaded like those of a program. But the pool's program may have a
  // loader for TypeScript itself, which this process has then, too.
  const compilers = compilerOptions(process.env['NODE_OPTIONS'])
  if (compilers.length === 0) await import('../typescript/loader.ts')
  // A loader such as `-r ts-node/register` serves only `require`.
  const isRequired =
    /\.c?ts$/.test(MODULE) && compilers.some((one) => /^--require=.*(ts-node|swc-node|esbuild)[\\/-]register/.test(one))
  const names = isRequired
    ? { default: createRequire(MODULE)(fileURLToPath(MODULE)) as unknown }
    : ((await import(MODULE)) as Record<string, unknown>)
  // Without /proc, Node cannot measure it.
  const used = memoryPerRank < Infinity ? Math.ceil(megabytes()) : 0
  if (used > memoryPerRank)
    throw new RangeError(`an idle rank uses ${used} MiB; memoryPerRank is ${memoryPerRank}, let it be more`)
  return tasksOf(names)
}

/** The functions that a module exports, and those of its default export. Each has its object as `this`. */
function tasksOf(names: Record<string, unknown>): Tasks {
  // Of what a CommonJS module exports, Node finds only some names. All are in the default export.
  const whole = Object(names['default']) as Record<string, unknown>
  // A compiler has made CommonJS of an ES module, which may have a default export of its own.
  if (typeof whole === 'object' && whole['__esModule'] === true && whole !== names) return tasksOf(whole)
  const tasks = Object.entries({ ...whole, ...names }).flatMap(([name, value]) =>
    typeof value === 'function' ? [[name, value.bind(whole[name] === value ? whole : names) as unknown]] : [],
  )
  return Object.fromEntries(tasks) as Tasks
}

/** On one host, the pool listens in the job's directory. */
const buffer = Buffer.allocUnsafeSlow(LARGE)
const socket = connect({
  path: socketPath(process.env['ZMPI_JOB_DIR'] ?? '', rank),
  // Without a buffer of its own, Node would allocate one for each message.
  onread: {
    buffer,
    callback(length) {
      connection.receive(buffer, length)
      return true
    },
  },
})
const isNear = await new Promise<boolean>((resolve) => {
  socket.once('connect', () => resolve(true)).once('error', () => resolve(false))
})
const stream = isNear ? overSocket() : overControl()
const connection = new PoolConnection('rank', stream.write, onMessage)
const file = isNear ? connection.createFile() : undefined
const queue = isNear && settings.queue !== undefined ? RoomFile.open(settings.queue) : undefined
// Else the system would have to clear memory for each large argument.
if (isNear && typeof native === 'object') native.keepFreedMemory()
// If nothing can settle an `await` of the module, Node ends this process.
stream.listen(false)
const onLoaded = expectSettling(`the module ${fileURLToPath(MODULE)} on rank ${rank}`)
const tasks = await load()
  .finally(() => {
    onLoaded()
    stream.listen(true)
  })
  .catch((error: unknown) => {
    connection.send(Topic.failed, 0, 0, describeThrown(error, rank, `the start of rank ${rank}`))
    // The pool ends this process.
    return new Promise<never>(() => {})
  })
const names = Object.keys(tasks)
session.serve(warnOfWaits)
connection.send(Topic.loaded, 0, 0, {
  tasks: names,
  file,
  hasQueue: queue !== undefined,
} satisfies Loaded)

interface Stream {
  readonly write: WriteBytes
  /** While it is open for messages, it keeps this process alive. */
  readonly listen: (isOpen: boolean) => void
}

function overSocket(): Stream {
  // Without the pool, this rank has nothing to do.
  socket.on('error', () => {}).on('close', () => process.exit())
  return {
    write: (bytes, length) => writeTo(socket, bytes, length),
    listen: (isOpen) => void (isOpen ? socket.ref() : socket.unref()),
  }
}

/** Between hosts, requests and their answers carry the bytes. */
function overControl(): Stream {
  let isOpen = false
  let isPolling = false
  /** While this rank does what it has received: until when that counts as quick. */
  let quickUntil = 0
  let sent = 0
  /** @param bytes without them, the answer has some */
  const ask = async (bytes?: Buffer): Promise<readonly Buffer[]> => {
    const made = bytes === undefined || bytes.length >= LARGE ? createFile() : undefined
    const reply = { pieces: bytes && [bytes], file: made?.offer }
    const answer = session.ask({ kind: 'exchange', reply, offset: sent } satisfies Exchange)
    sent += bytes?.length ?? 0
    const { pieces = [] } = (await answer) as Enclosure
    closeFile(made?.file)
    return pieces as readonly Buffer[]
  }
  const poll = async (): Promise<void> => {
    while (isOpen && !isPolling) {
      isPolling = true
      const pieces = await ask()
      isPolling = false
      quickUntil = performance.now() + QUICK_TASK
      for (const piece of pieces) connection.receive(piece)
      quickUntil = 0
    }
  }
  return {
    write: (bytes, length) => void ask(bytes.subarray(0, length)),
    listen(isNowOpen) {
      isOpen = isNowOpen
      if (performance.now() > quickUntil) void poll()
    },
  }
}
