/** Runs pieces of work in the process that has the tasks, and answers for them. */
import { AsyncResource } from 'node:async_hooks'
import { NativePromise } from '../globals.ts'
import { Link, LinkedList } from '../linked-list.ts'
import { REPLY_TIME, type Piece, type Reply } from './work.ts'
import { describeThrown, nameValue } from './thrown.ts'
import { copyLast } from './values.ts'

export type Tasks = Record<string, (...values: never[]) => unknown>

/** True while a task runs in this process that has not awaited anything yet. */
let isRunning = false
/** The place of each promise for which this process waits: `the task fib on rank 1` */
const awaited = new LinkedList<string>()
/** Pieces start outside of any asynchronous context, as on a rank that has just started. */
const outside = new AsyncResource('zmpi.tasks')

/** Nothing keeps this process alive. If it ended with success, the caller of the task would wait for ever. */
function endUnsettled(): void {
  const { first } = awaited
  if (first === undefined) return
  process.stderr.write(`zmpi: ${first.value} waits for a promise that nothing can settle\n`)
  // 13 is Node's own status for that. If the task waits for a message, zmpi has already set another one.
  process.exit(process.exitCode || 13)
}

/** If nothing can settle a promise, the process names its place and ends. Returns a function to call when it has settled. */
export function expectSettling(place: string): () => void {
  const waiting = new Link(place)
  awaited.add(waiting)
  if (!process.listeners('beforeExit').includes(endUnsettled)) process.on('beforeExit', endUnsettled)
  return () => void awaited.delete(waiting)
}

export interface Client {
  readonly rank: number
  /** Throws when a message cannot carry the reply. Resolves with false if the other items are not needed. */
  readonly send: (reply: Reply) => boolean | Promise<boolean>
  /** The piece may start after the caller of `perform` has returned. */
  readonly mayStartLater?: boolean
  /** An item starts. */
  readonly onStart?: () => void
  /** Its task has returned a promise. @param awaited so many tasks have */
  readonly onAwait?: (awaited: number) => void
  /** Whether this process has done enough, or has grown too large. */
  readonly isFull?: () => boolean
}

export function perform(tasks: Tasks, piece: Piece, client: Client): Promise<void> {
  return outside.runInAsyncScope(performHere, undefined, tasks, piece, client)
}

async function performHere(tasks: Tasks, piece: Piece, client: Client): Promise<void> {
  const { task, isCall, items, longestRest = Infinity } = piece
  const { rank, send } = client
  const run = tasks[task] as undefined | ((...values: unknown[]) => unknown)
  const describe = (error: unknown) => describeThrown(error, rank, `the task ${task} on rank ${rank}`)
  // The stack of a task's error then lacks the calls that have brought the piece. V8 takes long to record them.
  if (client.mayStartLater === true) await NativePromise.resolve()
  let results: unknown[] = []
  let since = performance.now()
  for (let index = 0; index < items.length; index++) {
    const item = items[index]
    let thrown: Reply['thrown']
    try {
      if (run === undefined)
        throw new TypeError(`rank ${rank} has no task ${task}: let every rank call pool() with the same tasks`)
      client.onStart?.()
      isRunning = true
      let result = isCall ? run.apply(tasks, item as unknown[]) : run.call(tasks, item)
      isRunning = false
      if (typeof result === 'object' && result !== null) {
        if ('then' in result) {
          const onSettled = expectSettling(`the task ${task} on rank ${rank}`)
          client.onAwait?.(awaited.size)
          try {
            result = await Promise.resolve(result)
          } finally {
            onSettled()
          }
        }
        refuseGenerator(task, result)
      }
      results.push(result)
    } catch (error) {
      isRunning = false
      thrown = describe(explain(error, tasks))
    }
    const now = performance.now()
    const time = now - since
    const isFull = client.isFull?.() === true
    const left = items.length - 1 - index
    const isTooSlow = time >= REPLY_TIME && left > 1 && (left * time) / results.length > longestRest
    // Nobody waits for the rest of a map that has failed.
    const isLast = left === 0 || thrown !== undefined || isFull || isTooSlow
    // A task may put its next result into the same object.
    if (!isLast && time < REPLY_TIME && copyLast(results)) continue
    let reply: Reply = { results, time, thrown, isLast, isFull }
    let isNeeded: boolean
    try {
      isNeeded = await send(reply)
    } catch (error) {
      reply = { ...reply, results: [], thrown: describe(nameValue(error, `${task}: result`, results)), isLast: true }
      isNeeded = await send(reply)
    }
    if (reply.isLast) return
    results = []
    // Other pieces may have started tasks meanwhile.
    const isNowFull = client.isFull?.() === true
    if (!isNeeded || isNowFull)
      return void (await send({ results, time: 0, thrown: undefined, isLast: true, isFull: isNowFull }))
    since = performance.now()
  }
}

function refuseGenerator(task: string, result: unknown): void {
  const tag = (result as Partial<Record<symbol, unknown>> | undefined)?.[Symbol.toStringTag]
  if (tag !== 'Generator' && tag !== 'AsyncGenerator') return
  throw new TypeError(`${task} returns a generator, which cannot travel; let it return an array, as in [...values]`)
}

/** With one rank, a task can see the remote functions. It would wait for itself. */
export function refuseNested(task: string): void {
  if (isRunning) throw new ReferenceError(adviceFor(task))
}

/** On other ranks, the names of the remote functions never get a value. */
function explain(error: unknown, tasks: Tasks): unknown {
  // `instanceof` throws for a revoked proxy.
  if (!(Error.isError(error) && error instanceof ReferenceError)) return error
  const [message, name = ''] = /^Cannot access '(.+)' before initialization$/.exec(error.message) ?? ['']
  if (!Object.hasOwn(tasks, name)) return error
  error.message = adviceFor(name)
  error.stack = String(error.stack).replace(message, error.message)
  return error
}

function adviceFor(task: string): string {
  return `a task has called the remote function ${task}, which only rank 0 may do between tasks; give the function that does the work a name of its own, and call that`
}
