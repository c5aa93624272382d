/** The program of a rank of a session: runs one function after the other, until the session ends. */
import { snapshot } from '../bootstrap/blocked-detector.ts'
import { session, worldOf } from '../bootstrap/world.ts'
import { Context, SELF, WORLD, type Registry } from '../comm/group.ts'
import { RankCommunicator } from '../comm/rank-communicator.ts'
import { pause } from '../globals.ts'
import * as zmpi from '../index.ts'
import { compilerOptions } from '../node-options.ts'
import { CHANGES, freedMeanwhileError } from '../p2p/operation.ts'
import { Outgoing } from '../p2p/outgoing.ts'
import { describeThrown, onUncaught } from '../tasks/thrown.ts'
import { unpackItem, type Item } from '../tasks/values.ts'
import { unfinished } from '../together.ts'
import { createFile } from '../transport/shared-memory/memory-file.ts'
import { preloadMessagePack } from '../wire/codec.ts'
import { packNamed, type CallBody, type NextCall, type RankRequest } from './calls.ts'
import { explainName, makeFunction, placeOfRun, prepareCompiler, type FunctionText } from './text.ts'

const { rank, size } = zmpi.world
const state = {}
/** It begins with the `world` that modules import. Unlike that of a function, this one outlasts a call. */
const registry: Registry = { communicators: new Map([[WORLD, new WeakRef(zmpi.world)]]), used: new Set() }
let world = zmpi.world
/** The latest calls that have begun and ended on this rank. */
let [begun, ended] = [0, 0]
/** The bytes of stdout and stderr at the end of the latest call. */
let printed = 0

const ask = (request: RankRequest, isAwaited?: boolean) => session.ask(request, isAwaited)

/** Milliseconds between two looks at what waits, and after an error on another rank until this one tells where it waits. */
const [LOOK, PATIENCE] = [10, 700]

/** If a call fails on a rank, ends what waits here and on others for this rank, until the function has ended everywhere. */
async function watchOthers(): Promise<void> {
  for (let failed = 0; ;) {
    failed = (await ask({ type: 'watch', call: failed }, false)) as number
    for (let time = 0; begun <= failed && (ended < failed || time < PATIENCE); time += LOOK) {
      if (begun === failed) endWaits()
      if (time === PATIENCE) void ask({ type: 'busy', place: placeOfWait() }, false)
      await pause(LOOK)
    }
  }
}

function endWaits(): void {
  const endpoint = session.endpoint()
  void world.free()
  // Ranks that send to this one learn that it receives nothing more.
  endpoint.look()
  for (const operation of ended < begun ? [...endpoint.waiting()] : []) {
    const { context, scope } = operation
    if (context === CHANGES) endpoint.inbox.forget(context, scope)
    else if (scope instanceof Context && scope.id !== SELF) {
      scope.free()
      // A send outlasts `free`, and its receiver keeps a communicator on which nothing waits there.
      if (operation instanceof Outgoing && !operation.settled)
        endpoint.peers.get(operation.peer.rank).sends.cancel(operation, () => freedMeanwhileError(operation, scope))
    }
  }
}

/** Ends calls such as `writeArray` that a failed function has not awaited. The other ranks have left them, so they would wait for ever. */
function endUnfinished(): void {
  for (const made of unfinished) made.then((own) => own.free()).catch(() => {})
}

/**
 * Gives a new context to each communicator that the failed call has used on any rank. The old one may hold messages of that call, or
 * `endWaits` has freed it. Besides, the ranks may have made different numbers of its collectives.
 */
async function renewUsed(ranks: zmpi.Communicator): Promise<void> {
  const { communicators, used } = registry
  const own = [...used].flatMap(({ id }) => (communicators.has(id) ? [[id, session.contexts.choose()] as const] : []))
  // If several ranks propose a new context, all take that of the last one.
  for (const [old, context] of new Map((await ranks.allgather(own)).flat())) {
    const communicator = communicators.get(old)?.deref()
    if (communicator instanceof RankCommunicator) RankCommunicator.renew(communicator, context)
  }
}

function placeOfWait(): string {
  const [operation] = snapshot(session.endpoint(), false).operations
  if (operation === undefined) return 'waits for something else than a message'
  return `waits in ${operation.text} at ${operation.site ?? 'a line that is not known'}`
}

/** Milliseconds between two looks at a function that runs. */
const LONG_LOOK = 1000

/** Says so once if a function awaits a promise that nothing settles. It is not given up, because a timer with `unref()` may still do that. */
function watchFunction(call: number, work: FunctionText): NodeJS.Timeout {
  const look = async (): Promise<void> => {
    const isIdle = await session.isIdle()
    if (ended === call) return
    if (!isIdle) return void timer.refresh()
    process.stderr.write(
      `zmpi: the function of ${placeOfRun(work)} awaits a promise on rank ${rank}, but nothing is left that could settle it; next: look for a missing resolve(), and close() the session\n`,
    )
  }
  const timer = setTimeout(() => void look(), LONG_LOOK).unref()
  return timer
}

function isFreed(error: unknown): boolean {
  return error instanceof Error && ((zmpi.isMpiError(error) && error.code === 'ERR_FREED') || isFreed(error.cause))
}

async function outcomeOf({ work, values }: CallBody): Promise<Item> {
  const all = { ...zmpi, world, state }
  try {
    return packNamed({ result: await makeFunction(work)(all, ...values) })
  } catch (error) {
    const thrown = describeThrown(explainName(error, work, all), rank, `a function of a session, on rank ${rank}`)
    return packNamed({ thrown, isConsequence: isFreed(error) })
  }
}

/** See `printed` of RankRequest. A corked stream counts bytes that it still holds. */
function countPrinted(): number | undefined {
  const [before, { stdout, stderr }] = [printed, process]
  printed = stdout.bytesWritten - stdout.writableLength + stderr.bytesWritten - stderr.writableLength
  return printed > before ? printed : undefined
}

/** The rank may be part of a deadlock until the current call has ended on all ranks. */
function askForCall(file: Item['file']): Promise<NextCall> {
  // A rank has only its share of the numbers for communicators, so the ranks take turns.
  const context = ended % size === rank ? session.contexts.choose() : undefined
  return ask({ type: 'next', size, file, context }, false) as Promise<NextCall>
}

session.runsFunctions = true
session.registry = registry
preloadMessagePack()
const forgetUncaught = onUncaught(rank, (reply) => session.tell({ type: 'uncaught', reply } satisfies RankRequest))
// A function may have left operations that nobody awaits.
process.on('unhandledRejection', (error) => {
  if (!isFreed(error)) throw error
})
process.on('exit', (code) => {
  if (code !== 0) return
  process.stderr.write(`a function of the session has called process.exit()\n`)
  process.exitCode = 1
})
// Modules in TypeScript, and modules that cannot find zmpi, are loaded like those of a program. But the session's program may
// have a compiler that serves `import`, which this process has then, too.
const compilers = compilerOptions(process.env['NODE_OPTIONS'])
if (compilers.every((option) => option.startsWith('--require='))) await import('../typescript/loader.ts')
await prepareCompiler()
const file = createFile()?.offer
void watchOthers()
for (let asked = askForCall(file); ;) {
  const next = await session.during(asked)
  const body = unpackItem(next) as CallBody
  const own = worldOf(next.context)
  if (next.followsFailure) await renewUsed(own)
  // If this function fails, the session ends and renews only what this function has used.
  for (const context of registry.used) context.forgetUse()
  unfinished.clear()
  world = own
  begun = next.call
  forgetUncaught()
  const timer = watchFunction(begun, body.work)
  const reply = { ...(await outcomeOf(body)), file }
  clearTimeout(timer)
  ended = begun
  asked = askForCall(file)
  // This rank waits for the others, which may wait for it.
  const site = { stack: `\n    at ${body.work.file}:${body.work.line}:1` }
  const done = ask({ type: 'done', reply, printed: countPrinted() })
  const hasFailed = await session.untilChanged('the end of run()', site, done)
  if (hasFailed === true) endUnfinished()
  await world.free()
}
