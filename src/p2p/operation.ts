/** Operations as errors and reports describe them: communicator, other rank, tag, and the line of the program. */
import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { MpiError, readOr, UNRECEIVED, type MpiErrorCode, type MpiErrorFacts } from '../errors.ts'
import { NativePromise } from '../globals.ts'
import { ownFile } from '../package.ts'
import { fileNameOf, parseFrame, type StackFrame } from '../stacks.ts'
import { counted } from '../text.ts'
import { ANY_SOURCE, ANY_TAG } from '../wire/types.ts'
import type { EnvelopeCount } from './matching.ts'

/** The name and the numbering of a communicator. */
export interface Scope {
  readonly name: string
  readonly rank: number
  /** World ranks of its members. */
  readonly processes: readonly number[]
  /** Rank in the communicator of the process with this world rank. */
  rankOf(process: number): number
  /** This rank has freed it. */
  readonly isFreed?: boolean
}

export function callFacts(operation: string, { rank, name }: Scope): MpiErrorFacts {
  return { rank, operation, communicator: name }
}

/** The context of operations that wait for a change of something that ranks share. No message has it. */
export const CHANGES = -2

/** A communicator has an even context for its messages. The next context is that of its collectives, whose tags number calls. */
export function isCollective(context: number): boolean {
  return context % 2 === 1
}

/** Tells a call of a collective from all others. */
export function callKey(context: number, call: number): string {
  return `${context} ${call}`
}

interface PendingOperation {
  readonly operation: string
  readonly tag: number
  readonly context: number
  readonly scope: Scope
  readonly site: CallSite | undefined
}

export type DescribedSend = PendingOperation & { readonly peer: { readonly rank: number } }

/** A waiting operation, as error texts describe it: a send to a peer, or a receive or probe from a source. */
export type DescribedWait = DescribedSend | (PendingOperation & { readonly source: number })

/** Why an operation was given up. */
export interface Cause {
  readonly code: MpiErrorCode
  readonly text: string
  /** The signal's reason, which becomes the error's `cause`. */
  readonly reason?: unknown
  /** The rank that the error names as its `peer`, if that is not the one for which the operation waits. */
  readonly peer?: number
}

export const FINALIZED: Cause = { code: 'ERR_FREED', text: 'was given up by finalize()' }

/** A captured call stack. Reading it is expensive, so it is mostly read only for an error text. */
export interface CallSite {
  /** A string, unless the program has set `Error.prepareStackTrace`. */
  readonly stack?: unknown
}

/** Where this library's files are: the compiled files, and the sources that source maps name. */
const OWN_FILES: readonly string[] = [ownFile(import.meta.url, '..').href].flatMap((own) => {
  const urls = [own, own.replace(/dist\/(lib|src)\/$/, 'src/')]
  return [...urls, ...urls.map((url) => fileURLToPath(url))]
})
const FRAMES = 12

/** Remembers the collectives of a communicator. */
interface CallMemory {
  recall(call: number): { readonly site: string | undefined } | undefined
}

/** So many calls of a rank are noted for the reports at its end: the first ones that send, and the first ones that have a result. */
const NOTED = 16

interface NotedCall {
  readonly operation: string
  readonly site: CallSite
  isAwaited: boolean
}

/** Notes whether something waits for it: `await`, `then`, `Promise.all` and all others first read the `constructor` of a promise. */
export class NotedResult<T> extends NativePromise<T> {
  readonly #call: NotedCall

  constructor(result: Promise<T>, call: NotedCall) {
    super((resolve, reject) => void result.then(resolve, reject))
    this.#call = call
  }

  override get ['constructor'](): PromiseConstructor {
    this.#call.isAwaited = true
    return super.constructor as PromiseConstructor
  }

  /** The result of a call with a last step of its own, which is no `await` of the program. */
  static extended<T, U>(result: Promise<T>, step: (result: Promise<T>) => Promise<U>): Promise<U> {
    const extended = step(result)
    if (!(result instanceof NotedResult)) return extended
    result.#call.isAwaited = false
    return new NotedResult(extended, result.#call)
  }
}

/** At most so many sites are captured in a period of so many milliseconds. */
const PER_PERIOD = 8
const PERIOD = 20
/** Bytes of a process from which on its sites are read. The first one may take 50 ms, for source maps, so a small process saves that. */
const LARGE_PROCESS = 256 * 2 ** 20
/** Most sites that are read after a period, for some 10 µs each. Calls that come more quickly leave no time to make large data. */
const MOST_READ = 32
/** The number of kinds of calls of which the latest site is kept. */
const KEPT = 64
/** Size of the hash table for kinds of calls. A power of two. */
const KINDS = 256

/**
 * Captures the call sites of operations that wait, but only a few every 20 ms, because each costs two microseconds.
 *
 * A program that blocks for long calls few operations, so their sites are captured. If a program exchanges messages all the time, most of
 * its operations have no site. Then reports name the line of an earlier operation of the same kind.
 */
export class CallSites {
  /** True while the first results are noted. Each call asks this, which is quicker than a call of `note`. */
  isNoting = true
  isNotingSends = true
  readonly #results: NotedCall[] = []
  readonly #sends: { readonly destination: number; readonly tag: number; readonly site: CallSite }[] = []
  readonly #collectives: ReadonlyMap<number, CallMemory>
  #left = PER_PERIOD
  /** The sites of this period. */
  readonly #recent: CallSite[] = []
  readonly #latest = new Map<string, CallSite>()
  /** Kinds of calls of which a site was captured. The first one of each kind always is. */
  readonly #isKnown = new Uint8Array(KINDS)
  /** Until a stack is read, V8 keeps `this` and the closure of each of its functions. So a site may keep large data of the program. */
  readonly #endPeriod = (): void => {
    this.#left = PER_PERIOD
    const sites = this.#recent.splice(0)
    if (readOr(0, () => process.memoryUsage.rss()) >= LARGE_PROCESS) sites.forEach(textOf)
  }

  /** @param collectives the calls of each communicator, by context */
  constructor(collectives: ReadonlyMap<number, CallMemory>) {
    this.#collectives = collectives
  }

  /** Notes a call. Returns what the program gets in place of the result. @param isNeeded whether this rank needs the result */
  note<T>(result: Promise<T>, operation: string, isNeeded = true): Promise<T> {
    const call = { operation, site: this.add(captureCallSite()), isAwaited: !isNeeded }
    this.isNoting = this.#results.push(call) < NOTED
    return isNeeded ? new NotedResult(result, call) : result
  }

  noteSend(destination: number, tag: number): void {
    this.isNotingSends = this.#sends.push({ destination, tag, site: this.add(captureCallSite()) }) < NOTED
  }

  /** The first messages that this rank has sent on `world`, with their lines. */
  get firstSends(): { destination: number; tag: number; at: string }[] {
    return this.#sends.flatMap(({ site, ...send }) => {
      const at = describeCallSite(site)
      return at === undefined ? [] : [{ ...send, at }]
    })
  }

  /** The noted calls for whose results nothing has waited so far, most likely because an `await` is missing: `receive at ring.ts:12`. */
  get unawaited(): string[] {
    return this.#results.flatMap(({ operation, site, isAwaited }, index) => {
      // The end of the program is what a last barrier is for.
      if (isAwaited || (operation === 'barrier' && index === this.#results.length - 1)) return []
      const place = describeCallSite(site)
      return place === undefined || isVoid(site) ? [] : [`${operation} at ${place}`]
    })
  }

  /** Captures the site of a call that repeats an earlier one, unless the period has had its sites. */
  again(operation: string, peer: number, tag: number): CallSite | undefined {
    return this.#left === 0 ? undefined : this.capture(operation, peer, tag)
  }

  /** Captures the site of a call. Calls with the same arguments are of one kind. `peer`: the other process, or the context of a collective. */
  capture(operation: string, peer: number, tag: number): CallSite | undefined {
    const kind = kindOf(operation, peer, tag)
    if (this.#left === 0 && this.#isKnown[kind] === 1) return undefined
    this.#isKnown[kind] = 1
    if (this.#left > 0) this.#left--
    const site = this.add(captureCallSite())
    const like = `${operation} ${peer}`
    const key = `${like} ${tag}`
    if (this.#latest.size >= KEPT && !this.#latest.has(key)) this.#latest.clear()
    this.#latest.set(like, site)
    this.#latest.set(key, site)
    return site
  }

  /** The line of an operation, or that of an earlier one of its kind: `ring.ts:12, like the one before`. */
  of(waiting: DescribedWait): string | undefined {
    const { operation, tag, context, site } = waiting
    const collectives = this.#collectives.get(context)
    if (collectives !== undefined) return describeCallSite(site) ?? collectives.recall(tag)?.site
    if (site !== undefined) return describeCallSite(site)
    const peer = 'peer' in waiting ? waiting.peer.rank : waiting.source
    const like = `${operation} ${peer}`
    return likeTheOneBefore(this.#latest.get(`${like} ${tag}`) ?? this.#latest.get(like))
  }

  /** Takes a site that is kept after its call, to read it at the end of the period. The first site begins a period. */
  add(site: CallSite): CallSite {
    if (this.#recent.length < MOST_READ && this.#recent.push(site) === 1) setTimeout(this.#endPeriod, PERIOD).unref()
    return site
  }
}

const LIKE = ', like the one before'

export function likeTheOneBefore(site: CallSite | undefined): string | undefined {
  const like = describeCallSite(site)
  return like === undefined ? undefined : like + LIKE
}

/** A number for a kind of calls; a few may share it, but no two operations with the same peer and tag. */
function kindOf(operation: string, peer: number, tag: number): number {
  const name = operation.length * 6 + operation.charCodeAt(3) + operation.charCodeAt(0) * 21
  return (name + peer * 61 + tag) & (KINDS - 1)
}

/** Captures the present stack. Costs two microseconds: not for the path of a message that does not wait. */
export function captureCallSite(frames: number = FRAMES): CallSite {
  const limit = Error.stackTraceLimit
  // The program may have frozen Error.
  Reflect.set(Error, 'stackTraceLimit', frames)
  const site: CallSite = {}
  Error.captureStackTrace(site)
  Reflect.set(Error, 'stackTraceLimit', limit)
  return site
}

/** `ring.ts:12`, or undefined when the stack shows none of the user's files. */
export function describeCallSite(site: CallSite | undefined): string | undefined {
  const place = placeOf(site)
  return place && `${fileNameOf(place.file)}:${place.line}`
}

/** True for `void world.receive()`, by which a program says that it does not need the result. */
function isVoid(site: CallSite): boolean {
  const { file, line, column } = placeOf(site) ?? { file: '', line: 1, column: 1 }
  try {
    const text = readFileSync(file.startsWith('file:') ? new URL(file) : file, 'utf8')
    const lines = text.split('\n').slice(0, line)
    const last = lines.pop() ?? ''
    return /\bvoid\s[\w$.?![\]\s]*$/.test([...lines.slice(-2), last.slice(0, column - 1)].join('\n'))
  } catch {
    return false
  }
}

/** Where the user's own code has made a call. `file` is a path or a URL, lines and columns begin with 1. */
function placeOf(site: CallSite | undefined): StackFrame | undefined {
  for (const line of textOf(site).split('\n').slice(1)) {
    const frame = parseFrame(line)
    const file = frame?.file ?? ''
    if (/^(?:file:\/\/|\/|REPL\d|[A-Za-z]:\\)/.test(file) && !OWN_FILES.some((own) => file.startsWith(own)))
      return frame
  }
  return undefined
}

/** The lines of a stack. The program's `Error.prepareStackTrace` may give an array of call sites, anything else, or throw. */
function textOf(site: CallSite | undefined): string {
  try {
    const stack = site?.stack
    return Array.isArray(stack) ? ['', ...(stack as unknown[])].join('\n    at ') : String(stack)
  } catch {
    return ''
  }
}

/** How a process has left the job. `lost`: it has failed, and the job goes on. `garbled`: it lives, but cannot be understood. */
export interface Departure {
  readonly how: 'ended' | 'exited' | 'failed' | 'lost' | 'garbled'
  /** `exited with code 0` */
  readonly detail: string
}

function codeOf({ how }: Departure): MpiErrorCode {
  if (how === 'failed' || how === 'lost') return 'ERR_RANK_FAILED'
  return how === 'garbled' ? 'ERR_PROTOCOL' : 'ERR_RANK_EXITED'
}

/** The latest processes that have failed an operation of this one, because they have ended or have freed its communicator. */
let missed = { processes: [] as readonly number[], at: 0 }

function noteMissed(processes: readonly number[]): void {
  missed = { processes, at: performance.now() }
}

/** The processes whose leaving has failed an operation within so many milliseconds. */
export function missedWithin(milliseconds: number): readonly number[] {
  return performance.now() - missed.at < milliseconds ? missed.processes : []
}

/** `receive(source 1, tag 5) at ring.ts:12 timed out after 2000 ms; 3 messages from rank 1 with tag 0 are queued` */
export function waitText(waiting: DescribedWait, cause: Cause, queued: string, site?: string): MpiError {
  const { scope, tag, operation } = waiting
  const process = 'peer' in waiting ? waiting.peer.rank : waiting.source
  const peer = cause.peer ?? (process === ANY_SOURCE ? undefined : scope.rankOf(process))
  const subject = describeWaiting(waiting, site) + (site?.endsWith(LIKE) === true ? ',' : '')
  const message = `${subject} ${cause.text}${queued === '' ? '' : `; ${queued}`}`
  const error = new MpiError(cause.code, message, {
    ...callFacts(operation, scope),
    ...(peer === undefined ? {} : { peer }),
    ...(tag === ANY_TAG || isCollective(waiting.context) ? {} : { tag }),
    ...(cause.reason === undefined ? {} : { cause: cause.reason }),
  })
  if (cause.code === 'ERR_RANK_EXITED')
    noteMissed(peer === undefined ? scope.processes : scope.processes.slice(peer, peer + 1))
  // The platform's convention, by which callers tell an abort from a failure.
  if (cause.code === 'ERR_ABORTED') error.name = 'AbortError'
  return error
}

/** `receive(source 1, tag 5) at ring.ts:12` */
export function describeWaiting(waiting: DescribedWait, site = describeCallSite(waiting.site)): string {
  return `${describeOperation(waiting)}${site === undefined ? '' : ` at ${site}`}`
}

/** `receive(source 1, tag 5)` */
export function describeOperation(waiting: DescribedWait): string {
  const { scope, tag, operation, context } = waiting
  if (context === CHANGES) return operation
  const process = 'peer' in waiting ? waiting.peer.rank : waiting.source
  const peer = process === ANY_SOURCE ? 'any' : String(scope.rankOf(process))
  const end = 'peer' in waiting ? 'destination' : 'source'
  const tagged = isCollective(context) ? '' : `, tag ${tag === ANY_TAG ? 'any' : tag}`
  return `${operation}(${end} ${peer}${tagged})${scope.name === 'world' ? '' : ` on ${scope.name}`}`
}

/** `3 messages from rank 1 with tag 0 are queued`: what of the same communicator nobody has received. */
export function queuedText(counts: ReadonlyMap<string, EnvelopeCount>, scope: Scope): string {
  const [first, second, third, fourth] = counts.values()
  if (first === undefined) return ''
  const shown = [first, second, third, fourth]
    .filter((kind) => kind !== undefined)
    .map(({ source, tag, count }) => `${counted(count, 'message')} from rank ${scope.rankOf(source)} with tag ${tag}`)
  const more = counts.size > shown.length ? ` and ${counts.size - shown.length} other kinds` : ''
  return `${shown.join(', ')}${more} ${counts.size === 1 && first.count === 1 ? 'is' : 'are'} queued`
}

export function departedText({ how, detail }: Departure): string {
  if (how === 'ended') return 'has ended'
  if (how === 'exited') return `has ${detail}`
  return how === 'garbled' ? `has sent what cannot be understood (${detail})` : `has failed (${detail})`
}

/** Why nothing comes from a rank that has left. */
export function causeOfLoss(rank: number, departure: Departure): Cause {
  return { code: codeOf(departure), text: `cannot complete: rank ${rank} ${departedText(departure)}` }
}

/**
 * Why nothing comes from any source. A program may go on without some ranks, so this counts as a failure only if all have failed.
 * @param departures by rank; undefined for this one
 */
export function causeOfNoSender(departures: readonly (Departure | undefined)[]): Cause {
  const causes = departures.flatMap((departure, rank) => (departure ? [causeOfLoss(rank, departure)] : []))
  const [first, ...further] = causes.filter(({ code }) => code !== 'ERR_RANK_EXITED')
  if (first === undefined) return { code: 'ERR_RANK_EXITED', text: 'cannot complete: every other rank has ended' }
  const code = 1 + further.length === causes.length ? first.code : 'ERR_RANK_EXITED'
  return { code, text: `${first.text}, and no other rank is left` }
}

/** The error of a send to a rank that will not receive it. `site`: where the send was called, or one like it. */
function unreceivedError(send: DescribedSend, code: MpiErrorCode, why: string, site: string | undefined): MpiError {
  const { operation, scope, peer, tag } = send
  const rank = scope.rankOf(peer.rank)
  const text = `${describeSend(send, site)}: rank ${rank} ${why}`
  // A rank that has freed the communicator itself has left before the receiver.
  if (scope.isFreed !== true) noteMissed([peer.rank])
  return new MpiError(code, text, { ...callFacts(operation, scope), peer: rank, tag })
}

function describeSend(send: DescribedSend, site: string | undefined): string {
  const { operation, scope, peer, tag, context } = send
  if (isCollective(context)) return describeWaiting(send, site)
  return `${operation} to rank ${scope.rankOf(peer.rank)} (tag ${tag})${site === undefined ? '' : ` at ${site}`}`
}

/** The receiver confirms a payload. But only a rank that ends in order is sure to send that confirmation. */
export function endedError(
  send: DescribedSend & { readonly isMoving: boolean; readonly hasLeft: boolean },
  departure: Departure,
  site: string | undefined,
): MpiError {
  const mayHaveIt = (send.isMoving || send.hasLeft) && departure.how !== 'ended'
  const fate = mayHaveIt ? ', and may or may not have received it' : ` ${UNRECEIVED}`
  return unreceivedError(send, codeOf(departure), departedText(departure) + fate, site)
}

export function freedError(send: DescribedSend): MpiError {
  return unreceivedError(send, 'ERR_FREED', `has freed ${send.scope.name}`, undefined)
}

/** The program has taken away what it was sending: only this send fails. */
export function spoiledError(send: DescribedSend, site: string | undefined): TypeError {
  const text = 'the array was transferred or resized before it had been sent; await the send first, or send a copy'
  return new TypeError(`${describeSend(send, site)}: ${text}`)
}

export function freedMeanwhileError({ operation }: { readonly operation: string }, scope: Scope): MpiError {
  return new MpiError('ERR_FREED', `${operation}: ${scope.name} was freed while it waited`, callFacts(operation, scope))
}
