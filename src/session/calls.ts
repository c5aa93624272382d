/** The calls of a session: which one runs, and what came of it on each rank. Uses no processes and no sockets. */
import { MpiError } from '../errors.ts'
import { describeThrown, reviveThrown, reviveUncaught, type Thrown } from '../tasks/thrown.ts'
import { packItem, unpackItem, type Item } from '../tasks/values.ts'
import { setWaitLimit } from '../wait-limits.ts'
import { placeOfRun, textOf, type FunctionText } from './text.ts'

export type RankRequest =
  /**
   * Answered with the next call. It comes before `done`, so that call can begin at once, even if the program then computes. `file`: for
   * large values. `context`: from one rank, the number of the call's communicator.
   */
  | {
      readonly type: 'next'
      readonly size: number
      readonly file: Item['file']
      readonly context: number | undefined
    }
  /**
   * The function has ended. Answered when no rank waits for this one any more: with false if all have ended it, with true if one has
   * thrown. `printed`: all bytes that the rank has written to stdout and stderr, if they have grown.
   */
  | { readonly type: 'done'; readonly reply: Item; readonly printed?: number | undefined }
  /** Answered with the number of the next call that fails on a rank, later than this one. */
  | { readonly type: 'watch'; readonly call: number }
  /** The rank still runs a call that has failed. */
  | { readonly type: 'busy'; readonly place: string }
  /** This error ends the rank. */
  | { readonly type: 'uncaught'; readonly reply: Item }

export interface NextCall extends Item {
  readonly call: number
  /** Of the communicator that the function gets. */
  readonly context: number
  /** The call before this one has failed. */
  readonly followsFailure: boolean
}

export interface CallBody {
  readonly work: FunctionText
  readonly values: readonly unknown[]
}

/** The end of a call on one rank. `isConsequence`: it has failed there only because it had failed elsewhere. */
export type Outcome = { readonly result: unknown } | { readonly thrown: Thrown; readonly isConsequence: boolean }

/** Milliseconds after an error in which the other ranks may end their part of a call. */
const PATIENCE = 1000

interface SessionCall {
  /** `run() at notebook.ts:12` */
  readonly place: string
  readonly stack: string
  readonly item: Item
  readonly resolve: (results: unknown[]) => void
  readonly reject: (error: unknown) => void
  /** By rank. */
  readonly outcomes: Map<number, Outcome>
}

/** @param isUrgent this answer and all before it leave at once, not at the end of this turn of the event loop */
type RankAnswer = (content: unknown, isUrgent?: boolean) => void

/** Requests of a rank that wait for an answer, where it waits although its call has failed, and the error that has ended it. */
interface SessionRank {
  next?: { readonly answer: RankAnswer; readonly file: Item['file'] } | undefined
  done?: RankAnswer | undefined
  watch?: { readonly answer: RankAnswer; readonly call: number } | undefined
  place?: string | undefined
  uncaught?: Item
}

export class SessionCalls {
  readonly #ranks = new Map<number, SessionRank>()
  readonly #waiting: SessionCall[] = []
  #current: SessionCall | undefined
  /** The number of the current call, or of the one before. */
  #number = 0
  /** The communicator of the next call. One of the ranks chooses its number. */
  #context = 0
  /** The latest call that has ended has failed. */
  #hasFailed = false
  #size = Infinity
  /** Set when the current call has failed on a rank. */
  #timer: NodeJS.Timeout | undefined
  /** The current call was rejected, although some ranks still run it. */
  #isStuck = false
  #failure: { readonly error: unknown } | undefined

  /** The call that runs, while the program waits for it. */
  get running(): Pick<SessionCall, 'place'> | undefined {
    return this.#isStuck || this.#failure !== undefined ? undefined : this.#current
  }

  /** Ranks that have not asked for their first call. Undefined if none has: only the ranks know how many they are. */
  get absent(): readonly number[] | undefined {
    if (this.#size === Infinity) return undefined
    return Array.from({ length: this.#size }, (_, rank) => rank).filter(
      (rank) => this.#ranks.get(rank)?.next === undefined,
    )
  }

  /** @param stack the lines of the program that make the call */
  run(work: unknown, values: readonly unknown[], stack: string): Promise<unknown[]> {
    if (this.#failure !== undefined) throw errorAt(stack, this.#failure.error)
    if (this.#isStuck) throw errorAt(stack, this.#busyError())
    const text = textOf(work, stack)
    const item = packNamed({ work: text, values } satisfies CallBody)
    const place = placeOfRun(text)
    return new Promise((resolve, reject) => {
      this.#waiting.push({ place, stack, item, resolve, reject, outcomes: new Map() })
      this.#begin()
    })
  }

  /** Takes a request of a rank. Returns false if it is none of a session. */
  receive(number: number, request: RankRequest, answer: RankAnswer): boolean {
    const rank = this.#ranks.get(number) ?? {}
    this.#ranks.set(number, rank)
    switch (request.type) {
      case 'next':
        rank.next = { answer, file: request.file }
        this.#size = request.size
        this.#context = request.context ?? this.#context
        this.#begin()
        return true
      case 'done':
        Object.assign(rank, { done: answer, place: undefined })
        this.#done(number, readOutcome(number, request.reply))
        return true
      case 'watch':
        rank.watch = { answer, call: request.call }
        if (this.#timer !== undefined) this.#tell()
        return true
      case 'busy':
        rank.place = request.place
        return true
      case 'uncaught':
        rank.uncaught = request.reply
        return true
      default:
        return false
    }
  }

  /** The job has ended. If an error has ended the rank that has failed first, that becomes the cause. */
  async ended(error: MpiError): Promise<void> {
    const uncaught = this.#ranks.get(error.rank ?? -1)?.uncaught
    this.fail(uncaught === undefined ? error : Object.assign(error, await reviveUncaught(uncaught)))
  }

  /** The session is over. All calls reject with this error. */
  fail(error: unknown): void {
    this.#failure ??= { error }
    clearTimeout(this.#timer)
    for (const { stack, reject } of [this.#current, ...this.#waiting.splice(0)].filter((call) => call !== undefined))
      reject(errorAt(stack, error))
  }

  /** Begins the next call when all ranks have ended the current one, and have asked for it. */
  #begin(): void {
    if (this.#current !== undefined) return
    const ranks = [...this.#ranks.values()]
    const isReady = ranks.length === this.#size && ranks.every(({ next }) => next !== undefined)
    const call = isReady && this.#failure === undefined ? this.#waiting.shift() : undefined
    if (call === undefined) return
    this.#current = call
    this.#number++
    const followsFailure = this.#hasFailed
    for (const rank of ranks) {
      const { answer, file } = rank.next as NonNullable<SessionRank['next']>
      rank.next = undefined
      answer(
        { ...call.item, file, call: this.#number, context: this.#context, followsFailure } satisfies NextCall,
        rank === ranks.at(-1),
      )
    }
  }

  #done(number: number, outcome: Outcome): void {
    const call = this.#current as SessionCall
    call.outcomes.set(number, outcome)
    if ('thrown' in outcome) this.#timer ??= setWaitLimit(() => this.#giveUp(call), PATIENCE)
    const isOver = call.outcomes.size === this.#size
    if (isOver || this.#timer !== undefined) this.#tell()
    if (!isOver) return
    settle(call)
    this.#hasFailed = this.#timer !== undefined
    clearTimeout(this.#timer)
    this.#timer = undefined
    this.#isStuck = false
    this.#current = undefined
    this.#begin()
  }

  /** Tells ranks that have ended the current call that no other one waits for them, and all that it has failed, if so. */
  #tell(): void {
    for (const rank of this.#ranks.values()) {
      rank.done?.(this.#timer !== undefined)
      rank.done = undefined
      if (this.#timer === undefined || rank.watch === undefined || rank.watch.call === this.#number) continue
      rank.watch.answer(this.#number)
      rank.watch = undefined
    }
  }

  /** A call has failed and keeps some ranks busy. */
  #giveUp(call: SessionCall): void {
    this.#isStuck = true
    settle(call)
    for (const { stack, reject } of this.#waiting.splice(0)) reject(errorAt(stack, this.#busyError()))
  }

  #busyError(): MpiError {
    const { place, outcomes } = this.#current as SessionCall
    const busy = [...this.#ranks].filter(([number]) => !outcomes.has(number))
    const doing = busy.map(([number, rank]) => `rank ${number} ${rank.place ?? 'computes'}`).join('; ')
    const text = `${place} has failed, but not ended on all ranks: ${doing}; next: wait for that, or close() the session`
    return new MpiError('ERR_BUSY', text, busy[0] && { rank: busy[0][0] })
  }
}

/** If the program has no memory for a result, only that call fails. */
function readOutcome(rank: number, reply: Item): Outcome {
  try {
    return unpackItem(reply) as Outcome
  } catch (error) {
    return { thrown: describeThrown(error, rank, `the result of rank ${rank}`), isConsequence: false }
  }
}

/** Ends a call for the program. Of several errors it gets that of the lowest rank, but none that is only a consequence. */
function settle({ outcomes, resolve, reject }: SessionCall): void {
  const inOrder = [...outcomes].toSorted(([a], [b]) => a - b).map(([, outcome]) => outcome)
  const errors = inOrder.flatMap((outcome) => ('thrown' in outcome ? [outcome] : []))
  const cause = errors.find(({ isConsequence }) => !isConsequence) ?? errors[0]
  if (cause === undefined) resolve(inOrder.map((outcome) => ('result' in outcome ? outcome.result : undefined)))
  else void reviveThrown(cause.thrown).then(reject)
}

/** Calls reject with errors of their own, whose stacks show where the program has made them. */
function errorAt(stack: string, error: unknown): unknown {
  if (!(error instanceof MpiError)) return error
  const { code, message, rank, cause } = error
  const own = new MpiError(code, message, { ...(rank !== undefined && { rank }), ...('cause' in error && { cause }) })
  return Object.defineProperty(own, 'stack', { value: `${own.name}: ${own.message}\n${stack}` })
}

/** Packs an object. If a message cannot carry one of its properties, the error names that: `values[0]`. */
export function packNamed(value: object): Item {
  try {
    return packItem(value)
  } catch (error) {
    if (error instanceof Error) {
      error.message = error.message.replace(/^value\./, '')
      Error.captureStackTrace(error, packNamed)
    }
    throw error
  }
}
