/**
 * Handles ranks that call different collectives. Every message of a collective carries a signature of the call. A rank that receives a
 * message with another signature than its own tells the sender what it has called and where. The sender, which now knows both calls,
 * tells all members, and the call fails on all of them.
 *
 * So no rank waits for one that has given up. All this costs nothing while the ranks agree.
 */
import { MpiError } from '../errors.ts'
import { setWaitLimit } from '../wait-limits.ts'
import { FLAG_NOTICE, type Header } from '../wire/header.ts'
import { textOf, type Body } from '../wire/body.ts'
import type { Arrival } from './arrival.ts'
import { callKey, type Scope } from './operation.ts'
import type { PostedReceive } from './receive.ts'
import type { Outstanding } from './waits.ts'

/** Another rank to which this class can write. */
interface Correspondent {
  readonly rank: number
  /** Not undefined once the rank has left. */
  readonly departure: object | undefined
  mismatch(context: number, call: number, flags: number, text: string): void
}

export interface Collectives {
  readonly scope: Scope
  /** A call was given up, or the ranks disagree: they need not call the same any more. */
  readonly isBroken: boolean
  /** Number of the latest call; −1 before the first. */
  readonly latest: number
  /** Tells a call, its line, and why it was given up: `allreduce(sum, Float64Array × 3) at heat.ts:41`. */
  describe(call: number): string
  /** The same in parts; undefined when it is no longer known. */
  recall(call: number): { readonly text: string; readonly site: string | undefined } | undefined
  /** The signature of a call that was made, undefined for others. */
  signature(call: number): number | undefined
  /** The ranks disagree on this call: later collectives fail too. */
  fail(call: number, error: MpiError): void
}

/** Milliseconds for which a rank waits to hear what the other has called. */
const PATIENCE = 5000

interface Question {
  /** The rank that was asked. */
  readonly source: number
  /** Fails the call without that rank's answer. */
  readonly giveUp: () => void
  readonly timer: NodeJS.Timeout
  /** Called with the error once the other side is known. */
  readonly settle: ((error: MpiError) => void)[]
}

export class Disagreement {
  readonly #rank: number
  readonly #peer: (rank: number) => Correspondent
  readonly #withdraw: (context: number, call: number) => PostedReceive[]
  readonly #outstanding: Outstanding
  /** Of every communicator on which one was called, by context. */
  readonly collectives = new Map<number, Collectives>()
  /** By context and call. */
  readonly #questions = new Map<string, Question>()
  /** The first call of each context on which the ranks disagree, and a text that says how. */
  readonly #failures = new Map<number, { readonly call: number; readonly text: string }>()
  /** The first disagreement on each context; undefined once a rejected promise has told the program of one. */
  readonly #untold = new Map<number, string | undefined>()

  constructor(
    rank: number,
    peer: (rank: number) => Correspondent,
    withdraw: (context: number, call: number) => PostedReceive[],
    outstanding: Outstanding,
  ) {
    this.#rank = rank
    this.#peer = peer
    this.#withdraw = withdraw
    this.#outstanding = outstanding
  }

  get untold(): string | undefined {
    return [...this.#untold.values()].find((text) => text !== undefined)
  }

  /** The program gets an error that tells of a disagreement on this context. */
  told(context: number): void {
    this.#untold.set(context, undefined)
  }

  async concluded(): Promise<void> {
    while (this.#questions.size > 0) await new Promise((resolve) => setTimeout(resolve, 5))
  }

  /** A communicator is about to call its first collective. Other ranks may have reported a disagreement on it already. */
  register(context: number, collectives: Collectives): void {
    this.collectives.set(context, collectives)
    const failure = this.#failures.get(context)
    if (failure !== undefined) collectives.fail(0, this.#error(context, failure.text, undefined))
  }

  forget(context: number): void {
    this.collectives.delete(context)
    this.#failures.delete(context)
  }

  /** True if the ranks are known to disagree on this call, or on an earlier one. */
  ends(context: number, call: number): boolean {
    return this.#failures.size > 0 && call >= (this.#failures.get(context)?.call ?? Infinity)
  }

  /** The error of an operation of this call, if a disagreement has been reported since the call began. Then it must not wait. */
  failure(context: number, call: number): MpiError | undefined {
    if (!this.ends(context, call)) return undefined
    this.told(context)
    return this.#error(context, this.#failures.get(context)?.text ?? '', undefined)
  }

  /** A receive, which still counts as waiting, has matched a message of another collective. */
  found(receive: PostedReceive, source: number): void {
    this.#ask(source, receive.context, receive.tag, (error) => {
      this.told(receive.context)
      this.#outstanding.end()
      receive.reject(error)
    })
  }

  /** A message of a collective has arrived for which no receive waits. This rank may have called another collective instead. */
  arrived(arrival: Arrival): void {
    const signature = this.collectives.get(arrival.context)?.signature(arrival.tag)
    if (signature !== undefined && signature !== arrival.signature)
      this.#ask(arrival.source, arrival.context, arrival.tag, () => {})
  }

  /** The records of a process on the board show that it may have called another collective. */
  suspected(source: number, context: number, call: number): void {
    this.#ask(source, context, call, () => {})
  }

  /** A message shows that its sender has called another collective than this rank is about to call. Rejects when it is known which. */
  refuted(arrival: Arrival): Promise<never> {
    this.told(arrival.context)
    // The answer is a packet, for which this rank has to listen.
    this.#outstanding.begin()
    return new Promise((_, reject) =>
      this.#ask(arrival.source, arrival.context, arrival.tag, (error) => {
        this.#outstanding.end()
        reject(error)
      }),
    )
  }

  /** A process has left, so it will not answer. */
  departed(rank: number): void {
    for (const { source, giveUp } of this.#questions.values()) if (source === rank) giveUp()
  }

  packet(peer: Correspondent, header: Header, body: Body): void {
    const { context, tag: call, flags } = header
    const text = textOf(body, header.bytes)
    if (flags === FLAG_NOTICE) this.#fail(context, call, text)
    else this.#conclude(context, call, peer.rank, text)
  }

  #ask(source: number, context: number, call: number, settle: (error: MpiError) => void): void {
    const key = callKey(context, call)
    const asked = this.#questions.get(key)
    if (asked !== undefined) {
      asked.settle.push(settle)
      return
    }
    const giveUp = (): void => this.#conclude(context, call, source, 'another collective')
    const timer = setWaitLimit(giveUp, this.#peer(source).departure === undefined ? PATIENCE : 0)
    this.#questions.set(key, { source, giveUp, settle: [settle], timer })
    this.#say(source, context, call, 0, this.#describe(context, call))
  }

  /** This rank knows what `other` has called. Tells all members, and fails the call. */
  #conclude(context: number, call: number, other: number, theirs: string): void {
    const story = this.#compose(context, call, other, theirs)
    const members = this.collectives.get(context)?.scope.processes ?? []
    for (const member of new Set([other, ...members]))
      if (member !== this.#rank) this.#say(member, context, call, FLAG_NOTICE, story)
    this.#fail(context, call, story)
  }

  #fail(context: number, call: number, text: string): void {
    if (!this.#untold.has(context)) this.#untold.set(context, text)
    if (!this.ends(context, call - 1)) this.#failures.set(context, { call, text })
    const key = callKey(context, call)
    const question = this.#questions.get(key)
    this.#questions.delete(key)
    clearTimeout(question?.timer)
    for (const settle of question?.settle ?? []) settle(this.#error(context, text, undefined))
    for (const receive of this.#withdraw(context, call)) {
      this.told(context)
      receive.reject(this.#error(context, text, receive.operation))
    }
    this.collectives.get(context)?.fail(call, this.#error(context, text, undefined))
  }

  #compose(context: number, call: number, other: number, theirs: string): string {
    const scope = this.collectives.get(context)?.scope
    const [own, peer] = [scope?.rankOf(this.#rank), scope?.rankOf(other)]
    return (
      `the ranks of ${scope?.name} disagree on its collective number ${call + 1}: ` +
      `rank ${own}: ${this.#describe(context, call)}; rank ${peer}: ${theirs}`
    )
  }

  #describe(context: number, call: number): string {
    return this.collectives.get(context)?.describe(call) ?? 'nothing yet'
  }

  #error(context: number, text: string, operation: string | undefined): MpiError {
    const name = this.collectives.get(context)?.scope.name
    return new MpiError('ERR_MISMATCH', text, {
      ...(operation === undefined ? {} : { operation }),
      ...(name === undefined ? {} : { communicator: name }),
    })
  }

  #say(rank: number, context: number, call: number, flags: number, text: string): void {
    const peer = this.#peer(rank)
    if (peer.departure === undefined) peer.mismatch(context, call, flags, text)
  }
}
