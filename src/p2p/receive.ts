/** Receives and probes that wait for a message, and the options and results of these calls. */
import { Code, countOf, rawCodeOf, typeNameOf, type TypeName } from '../wire/payload.ts'
import type { Envelope, Pattern, TypedArray } from '../wire/types.ts'
import type { CallSite, Cause, Scope } from './operation.ts'

const UINT8 = rawCodeOf(new Uint8Array(0))

/**
 * The result of the promise. With `nothing`, the message must be exactly as long as the target. With `envelope`, this is a probe, which
 * leaves the message where it is.
 */
export type Wanted = 'value' | 'message' | 'status' | 'nothing' | 'envelope'

/** A receive or probe. It makes a promise only if it has to wait for its message. */
export class PostedReceive implements Pattern {
  readonly context: number
  readonly source: number
  readonly tag: number
  readonly wanted: Wanted
  /** Undefined again if its call has failed. */
  target: TypedArray | undefined
  /** The signature that messages of this collective must have; 0 for point to point. */
  readonly signature: number
  readonly scope: Scope
  readonly operation: string
  site: CallSite | undefined = undefined
  /** The call of a collective that must know if this receive fails. If it returns a promise, the receive rejects when that does. */
  collective: { failed(error: unknown, call: number): Promise<never> | undefined } | undefined = undefined
  /**
   * If true, no peer is invited to write the target. A timeout or a signal may end another operation of its call, whose error would wait
   * for that peer. Or this rank has begun to end, and does not wait for that peer.
   */
  mayLoseTarget = false
  /** Its timeout or signal has fired while its message was on its way. */
  expired: Cause | undefined = undefined
  /** Resolves with the result, if that was here before `promise` was called. */
  outcome: Promise<unknown> | undefined = undefined
  /** True from when its promise was made until it ends. */
  isWaiting = false
  // Private fields would take a call for each receive.
  private settle: ((result: unknown) => void) | undefined = undefined
  private fail: ((error: unknown) => void) | undefined = undefined
  private onRelease: (() => void) | undefined = undefined

  constructor(
    context: number,
    source: number,
    tag: number,
    wanted: Wanted,
    target: TypedArray | undefined,
    signature: number,
    scope: Scope,
    operation: string,
  ) {
    this.context = context
    this.source = source
    this.tag = tag
    this.wanted = wanted
    this.target = target
    this.signature = signature
    this.scope = scope
    this.operation = operation
  }

  resolve(result: unknown): void {
    this.isWaiting = false
    if (this.settle !== undefined) return this.settle(result)
    this.outcome = Promise.resolve(result)
  }

  reject(reason: unknown): void {
    this.isWaiting = false
    const failure = this.collective?.failed(reason, this.tag)
    if (this.fail === undefined) this.outcome = failure ?? Promise.reject(reason)
    else if (failure === undefined) this.fail(reason)
    else failure.catch(this.fail)
  }

  /** The call of this receive has failed, so its promise rejects with `failure`. The receive goes on. Resolves when it has ended. */
  disown(failure: Promise<never>): Promise<unknown> {
    if (this.fail !== undefined) failure.catch(this.fail)
    this.collective = undefined
    return new Promise((resolve) => this.tell(resolve, resolve))
  }

  promise(): Promise<unknown> {
    return new Promise((resolve, reject) => this.tell(resolve, reject))
  }

  /** Calls one of these when the receive ends, instead of making an `outcome`. */
  tell(resolve: (result: unknown) => void, reject: (error: unknown) => void): void {
    this.isWaiting = true
    this.settle = resolve
    this.fail = reject
  }

  /** Runs `release` when the receive was matched or given up: removes timers and signal listeners. */
  onSettled(release: () => void): void {
    this.onRelease = release
  }

  release(): void {
    if (this.onRelease !== undefined) {
      this.onRelease()
      this.onRelease = undefined
    }
  }
}

/** True if a message of this type may fill this array. A Buffer counts as a Uint8Array. */
export function accepts(target: TypedArray, type: number): boolean {
  const own = rawCodeOf(target)
  return own === type || (isBytes(own) && isBytes(type))
}

function isBytes(code: number | undefined): boolean {
  return code === UINT8 || code === Code.Buffer
}

export interface Options {
  /** 0 … 2^31−1. @default 0; for receives without a tag: any */
  tag?: number | undefined
  /** Aborting it rejects the operation with `ERR_ABORTED`. The error's `cause` is the signal's reason. No message is lost. */
  signal?: AbortSignal | undefined
  /** Milliseconds until the operation rejects with `ERR_TIMEOUT`. @default none */
  timeout?: number | undefined
}

export interface Status {
  /** Rank of the sender in this communicator; `PROC_NULL` for the empty result. */
  readonly source: number
  readonly tag: number
  /** Length of the payload on the wire. */
  readonly bytes: number
  /** Elements of a typed array; bytes of a Buffer, ArrayBuffer or DataView; 1 for any other value. */
  readonly count: number
  /** `Float64Array`, `Buffer`, …, or `object` for everything that was serialised. */
  readonly type: TypeName
}

export interface Message<T> extends Status {
  readonly value: T
}

/** The status of a message, with `source` as its rank in the communicator. */
export function statusOf(
  scope: Scope,
  { source, tag, type, bytes }: Envelope & { readonly type: number; readonly bytes: number },
): Status {
  return { source: scope.rankOf(source), tag, bytes, count: countOf(type, bytes), type: typeNameOf(type) }
}
