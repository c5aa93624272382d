/** The program of a rank of `startPool`: loads the module and runs its exports until the pool ends. */
import { readFileSync } from 'node:fs'
import { connect } from 'node:net'
import { setImmediate } from 'node:timers/promises'
import { session } from '../bootstrap/world.ts'
import { allowFailure, world } from '../index.ts'
import { LARGE, type Enclosure } from '../protocol/control.ts'
import { loadNative } from '../transport/native.ts'
import { setImmediate as inNextTurn } from '../transport/timers.ts'
import { Topic, PoolConnection, socketPath, writeTo, type PoolRequest, type WriteBytes } from './pool-connection.ts'
import { shareWithPool } from './pool-state.ts'
import { perform, type Client, type Tasks } from './server.ts'
import type { RankSettings } from './start-pool.ts'
import { describeThrown } from './thrown.ts'
import type { Reply } from './work.ts'

const settings = JSON.parse(process.env['ZMPI_POOL'] ?? '') as RankSettings
const { concurrency } = settings
// JSON has null for Infinity.
const tasksPerRank = settings.tasksPerRank ?? Infinity
const memoryPerRank = settings.memoryPerRank ?? Infinity
const { rank, size } = world
shareWithPool(rank + size * settings.job)
// Jobs that a task starts must not inherit them.
delete process.env['ZMPI_POOL']
delete process.env['ZMPI_REPLACES']
// If this rank fails, the others go on.
allowFailure()

/** Tasks that have begun. */
let begun = 0
/** Without the memory that it shares with others. To learn how much that is takes long. */
function megabytes(): number {
  const all = process.memoryUsage.rss() / 2 ** 20
  if (all <= memoryPerRank || process.platform !== 'linux') return all
  return all - Number(/^RssShmem:\s+(\d+)/m.exec(readFileSync('/proc/self/status', 'latin1'))?.[1] ?? 0) / 1024
}
const isFull = (): boolean => begun >= tasksPerRank || (memoryPerRank < Infinity && megabytes() > memoryPerRank)

/** The pieces that run, and whether their other items are needed. */
const needed = new Map<number, boolean>()
const clientAt = (id: number): Client => ({
  rank,
  isFull,
  onStart: () => void begun++,
  onAwait(awaited, time) {
    // If all places are taken, and nothing can wake their tasks, Node ends this process.
    stream.listen(awaited < concurrency)
    if (concurrency > 1 && id === latest) tellAwaits(id, time)
  },
  send(reply) {
    const { results, time, thrown, isLast } = reply
    stream.listen(true)
    if (!isLast) connection.send(Topic.reply, id, 0, reply)
    else if (results.length !== 1 || thrown !== undefined || reply.isFull === true)
      connection.send(Topic.last, id, 0, reply)
    else connection.send(Topic.result, id, time, results[0])
    if (isLast) needed.delete(id)
    stayAwake()
    return !isLast && isNeeded(id)
  },
})

/** The piece that has begun last. */
let latest = 0
/** The latest piece whose task has returned a promise, until the pool was told. */
let awaits: { readonly id: number; readonly time: number } | undefined

/** One message tells of all pieces that have arrived together. */
function tellAwaits(id: number, time: number): void {
  if (awaits === undefined) void Promise.resolve().then(sendAwaits)
  awaits = { id, time }
}

function sendAwaits(): void {
  connection.send(Topic.awaits, awaits?.id, awaits?.time, isFull())
  awaits = undefined
}

/** Milliseconds for which a rank polls for the next piece. To wake it would take as long as a short task. */
const AWAKE = 0.2
const native = loadNative()
let answeredAt = -Infinity
let isAwake = false

/** The rank has answered. If its answers follow each other closely, it does not let its event loop sleep for a moment. */
function stayAwake(): void {
  const now = performance.now()
  const isClose = now - answeredAt < AWAKE
  answeredAt = now
  // The pool or another rank may need this core. A rank that cannot yield it would slow them down.
  if (!isClose || isAwake || !isNear || typeof native === 'string') return
  const poll = (): void => {
    native.yield()
    isAwake = performance.now() - answeredAt < AWAKE
    if (isAwake) inNextTurn(poll)
  }
  isAwake = true
  inNextTurn(poll)
}

/** Whether the other items of a piece are needed. */
async function isNeeded(id: number): Promise<boolean> {
  // After the second one, all that had arrived was read.
  await setImmediate()
  await setImmediate()
  return needed.get(id) === true
}

/** With one place, this rank gets further pieces while it runs one. */
const waiting: (() => Promise<void>)[] = []
let isRunning = false

async function runAll(): Promise<void> {
  if (isRunning) return
  isRunning = true
  for (let next = waiting.shift(); next !== undefined; next = waiting.shift()) await next()
  isRunning = false
}

function onMessage(kind: number, id: number, task: number, value: () => unknown): void {
  if (kind === Topic.leave) {
    if (needed.has(id)) needed.set(id, false)
  } else if (kind === Topic.ask) connection.send(Topic.reacts)
  else if (kind === Topic.end) {
    // Exit listeners run, and Node writes coverage and profiles. SIGTERM comes if this process computes.
    process.on('SIGTERM', () => {})
    process.exit()
  } else if (concurrency > 1) void run(kind, id, task, value)
  else {
    waiting.push(() => run(kind, id, task, value))
    void runAll()
  }
}

async function run(kind: number, id: number, task: number, value: () => unknown): Promise<void> {
  if (id > 0 && !connection.take(id)) return
  if (begun >= tasksPerRank) {
    // The piece has crossed the news that this rank has done enough.
    const reply: Reply = { results: [], time: 0, thrown: undefined, isLast: true, isFull: true }
    return connection.send(Topic.last, id, 0, reply)
  }
  latest = id
  needed.set(id, true)
  const isCall = kind === Topic.call
  const items = isCall ? [value()] : (value() as unknown[])
  await perform(tasks, { task: names[task] ?? '', isCall, items }, clientAt(id))
}

async function load(): Promise<Tasks> {
  // Modules in TypeScript, and modules that cannot find zmpi, are loaded like those of a program. But the pool's program may have a
  // loader for TypeScript itself, which this process has then, too.
  if (!/\b(tsx|ts-node|tsimp|jiti|swc|esbuild)\b/.test(process.env['NODE_OPTIONS'] ?? ''))
    await import('../typescript/loader.ts')
  const names = (await import(process.argv[2] ?? '')) as Record<string, unknown>
  // Of what a CommonJS module exports, Node finds only some names.
  const exported = Object.entries({ ...(names['default'] as object), ...names })
  const used = Math.ceil(megabytes())
  if (used > memoryPerRank)
    throw new RangeError(`an idle rank uses ${used} MiB; memoryPerRank is ${memoryPerRank}, let it be more`)
  return Object.fromEntries(exported.filter(([, value]) => typeof value === 'function')) as Tasks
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
const connection = new PoolConnection(stream.write, onMessage)
const offer = isNear ? connection.createFile() : undefined
stream.listen(true)
const tasks = await load().catch((error: unknown) => {
  connection.send(Topic.failed, 0, 0, describeThrown(error, rank, `the start of rank ${rank}`))
  // The pool ends this process.
  return new Promise<never>(() => {})
})
const names = Object.keys(tasks)
session.serve()
connection.send(Topic.loaded, 0, 0, [names, offer])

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
  const ask = async (request: PoolRequest): Promise<void> => {
    const { pieces } = (await session.ask(request)) as Enclosure
    for (const bytes of pieces as readonly Buffer[]) connection.receive(bytes)
  }
  const poll = async (): Promise<void> => {
    if (isPolling) return
    isPolling = true
    while (isOpen) await ask({ kind: 'exchange' })
    isPolling = false
  }
  return {
    write: (bytes, length) =>
      void ask({ kind: 'exchange', reply: { pieces: [Buffer.from(bytes.subarray(0, length))] } }),
    listen(isNowOpen) {
      isOpen = isNowOpen
      void poll()
    },
  }
}
