/**
 * How a communicator's collectives are called: each call has a number, a signature and a channel of its own, is refused when
 * the ranks may disagree, and is remembered until it is over. Loaded by the first collective, because many programs call none.
 */
import { allgather, allgatherInto } from '../collectives/allgather.ts'
import {
  allreduce,
  allreduceInto,
  reduce,
  reduceInto,
  reduceScatter,
  exclusiveScan,
  scan,
} from '../collectives/reduce.ts'
import { alltoall, alltoallInto } from '../collectives/alltoall.ts'
import { barrier } from '../collectives/barrier.ts'
import { broadcast, broadcastInto } from '../collectives/broadcast.ts'
import { collectivesByHosts } from '../collectives/by-hosts.ts'
import { SENT, type Channel } from '../collectives/channel.ts'
import { gather, gatherInto } from '../collectives/gather.ts'
import { scatter, scatterInto } from '../collectives/scatter.ts'
import { Scratch } from '../collectives/scratch.ts'
import type { Algorithms } from '../collectives/select.ts'
import type { CollectiveCall, Operation, Signature } from '../collectives/signature.ts'
import { isDepartureError, isMismatchError, MpiError, show } from '../errors.ts'
import { isPromise } from '../globals.ts'
import type { BoardCollectives, Round } from '../p2p/board-collectives.ts'
import type { Endpoint } from '../p2p/endpoint.ts'
import { callKey, captureCallSite, describeCallSite, freedMeanwhileError, type CallSite } from '../p2p/operation.ts'
import { PostedReceive } from '../p2p/receive.ts'
import type { Limits } from '../p2p/waits.ts'
import type { Codec } from '../wire/codec.ts'
import { isTransferred, isTypedArray, TAG_MAX, TRANSFERRED, type TypedArray } from '../wire/types.ts'
import { checkOptions, checkRoot, limitsOf } from './arguments.ts'
import { BoardSwitch, meet } from './board-switch.ts'
import { CallHistory } from './call-history.ts'
import type { CollectiveOptions } from './communicator.ts'
import { WORLD, type Context, type Group } from './group.ts'
import { hasParts, isPart } from './packing.ts'

const copying = { allgather, allgatherInto, alltoall, alltoallInto, barrier, broadcast, broadcastInto }
const rooted = { gather, gatherInto, scatter, scatterInto }
const folding = { allreduce, allreduceInto, reduce, reduceInto, reduceScatter, exclusiveScan, scan }
const verbs = { ...copying, ...rooted, ...folding }

/** The same for ranks on several hosts, except for the collectives whose algorithms the user forces. */
function verbsByHosts(hosts: readonly number[], forced: Algorithms = {}): Verbs {
  const byHosts = Object.entries(collectivesByHosts(hosts)).filter(([name]) => !(name.replace('Into', '') in forced))
  return { ...verbs, ...Object.fromEntries(byHosts) }
}

type Verbs = typeof verbs
type Verb<T> = (channel: Channel, ...rest: readonly unknown[]) => Promise<T>

export class CollectiveCalls {
  readonly #context: Context
  /** Collectives called so far. The number of a call is the tag of its messages. */
  #calls = 0
  /** Why this communicator's collectives are unusable: one of them was given up, or the ranks disagree. */
  #broken: MpiError | undefined = undefined
  readonly #history: CallHistory
  readonly #scratch = new Scratch()
  readonly #spansHosts: boolean
  readonly #verbs: Verbs
  readonly #boardSwitch: BoardSwitch | undefined
  /** By operation: the channel of the latest call, which the next one like it may use again. */
  readonly #repeatable = new Map<Operation, CollectiveChannel>()
  /** The one of the latest call, to be had without looking it up. */
  #latest: CollectiveChannel | undefined = undefined

  constructor(context: Context) {
    const { id, size, process } = context
    const endpoint = context.endpoint()
    this.#context = context
    this.#history = new CallHistory(context, CollectiveCalls.#breakerOf(new WeakRef(this)))
    endpoint.disagreement.register(id + 1, this.#history)
    const { hosts = [] } = context
    const count = new Set(hosts).size
    this.#spansHosts = count > 1
    this.#verbs = count > 1 && count < hosts.length ? verbsByHosts(hosts, process.algorithms) : verbs
    // Around the board are all ranks of the job, in their order.
    if (id === WORLD && size > 1 && count < 2) this.#boardSwitch = new BoardSwitch(endpoint)
  }

  /** Runs the collective that the call names. `rest` are the arguments of its function, behind the channel. */
  call<T>(call: CollectiveCall, options: CollectiveOptions | undefined, rest: readonly unknown[]): Promise<T> {
    const { operation } = call
    if (hasParts && rest.some(isPart)) throw partRefusal(operation)
    return this.run<T>(call, options, performNamed, this.#context, rest)
  }

  /**
   * Runs a collective, by default among all members. Arguments are checked before the call counts.
   *
   * @param group some of the members. The others do not wait
   */
  run<T>(
    call: CollectiveCall,
    options: CollectiveOptions | undefined,
    perform: (channel: CollectiveChannel, verbs: Verbs, rest: readonly unknown[]) => Promise<T>,
    group: Group = this.#context,
    rest: readonly unknown[] = [],
  ): Promise<T> {
    try {
      const repeated = options === undefined ? this.#repeat(call) : undefined
      if (repeated !== undefined) {
        const result = repeated.again?.(call.value as TypedArray) ?? perform(repeated, this.#verbs, rest)
        return this.#count(repeated, result as Promise<T>)
      }
      const channel = this.#begin(call, group, options)
      if (isPromise(channel)) return channel
      const result = this.#end(channel, perform(channel, group === this.#context ? this.#verbs : verbs, rest))
      const { sites } = this.#context.endpoint()
      return sites.isNoting ? sites.note(result, call.operation, isNeeded(call, channel.rank)) : result
    } catch (error) {
      // A stack has ten calls. Those of an algorithm and the codec would hide the line of the program.
      if (error instanceof Error && describeCallSite(error) === undefined) Error.captureStackTrace(error)
      throw error
    }
  }

  /**
   * The channel for a call that is like the one before: what must be alike on all ranks is, so nothing of that is checked or hashed anew.
   * (In MPI a program asks for such calls, which are called persistent; here they are noticed.) Undefined for other calls.
   */
  #repeat({ operation, root, op, value, reportedCall }: CollectiveCall): CollectiveChannel | undefined {
    const latest = this.#latest
    const channel = latest?.operation === operation ? latest : this.#repeatable.get(operation)
    if (channel === undefined || !(channel.mayOverlap || (channel.isOnBoard && channel.board?.isIdle === true)))
      return undefined
    if (reportedCall !== undefined || !channel.signed.isOf(operation, root, op, value)) return undefined
    this.#latest = channel
    channel.call = this.#calls
    channel.site = this.#context.endpoint().sites.again(operation, this.#context.id, 0)
    this.#history.add(channel.call, channel.signed, channel.site)
    return channel
  }

  /** A channel for a call; or its end, if the call cannot begin. */
  #begin(call: CollectiveCall, group: Group, options?: CollectiveOptions): CollectiveChannel | Promise<never> {
    const context = this.#context
    const endpoint = context.endpoint()
    const { operation } = call
    if (call.root !== undefined) checkRoot(call.root, context.size, operation)
    if (options !== undefined) checkOptions(options, operation)
    // Such an array is empty, so the call would do nothing. Its length is the quicker check.
    const { value } = call
    if (isTypedArray(value) && value.length === 0 && isTransferred(value)) throw transferRefusal(operation, value)
    const limits = limitsOf(options)
    if (this.#broken !== undefined) {
      endpoint.disagreement.told(context.id + 1)
      return Promise.reject(this.#broken)
    }
    if (options?.signal?.aborted === true) return Promise.reject(context.aborted(operation, options.signal))
    const signature = this.#history.sign(call)
    // Where the call may be given up, its line is asked for; deep in an algorithm the stack shows it no more.
    const { sites } = endpoint
    const site = sites.capture(operation, context.id, 0) ?? (limits && sites.add(captureCallSite()))
    this.#history.add(this.#calls, signature, site)
    this.#boardSwitch?.begun(context.id + 1, this.#calls)
    const boardSwitch = group === context ? this.#boardSwitch : undefined
    const channel = new CollectiveChannel(context, group, this.#scratch, boardSwitch, operation, signature)
    channel.spansHosts = this.#spansHosts
    channel.call = this.#calls
    channel.limits =
      limits?.timeout === undefined ? limits : { ...limits, deadline: performance.now() + limits.timeout }
    channel.site = site
    return channel
  }

  /** The call of a channel has begun: its arguments are legal, so it counts. */
  #end<T>(channel: CollectiveChannel, begun: Promise<T>): Promise<T> {
    const { operation, limits, call } = channel
    const result = this.#count(channel, begun)
    const ended = this.#boardSwitch?.called(operation) === true ? meet(channel, result) : result
    if (limits === undefined) {
      this.#repeatable.set(operation, channel)
      this.#latest = channel
      return ended
    }
    return ended.catch((error: unknown) => {
      // If a rank has left, the call ends on all others, as one without limits does.
      if (isDepartureError(error)) throw error
      this.#history.gaveUp(call, error instanceof Error ? error.message : String(error))
      const { name } = this.#context
      const text = `${name}: a collective was given up here before (${operation}), so the ranks may disagree; what may be given up needs a communicator of its own, made before by duplicate()`
      this.#break(new MpiError('ERR_ABORTED', text, { operation, communicator: name, cause: error }))
      throw error
    })
  }

  #count<T>({ context, call, signature }: CollectiveChannel, result: Promise<T>): Promise<T> {
    const refuted = this.#context.endpoint().refuted(context, call, signature)
    this.#history.called(call)
    this.#boardSwitch?.board?.called(context, call)
    this.#calls = call === TAG_MAX ? 0 : call + 1
    return refuted === undefined ? result : rejectAfter(result, refuted)
  }

  /** The endpoint keeps the history until `free`. If the program forgets the communicator instead, the memory of its calls must go. */
  static #breakerOf(calls: WeakRef<CollectiveCalls>): (error: MpiError) => void {
    return (error) => {
      const living = calls.deref()
      if (living !== undefined) living.#break(error)
    }
  }

  #break(error: MpiError): void {
    this.#broken ??= error
    this.#repeatable.clear()
    this.#latest = undefined
  }
}

/** Not a closure, which would cost each call its context. */
function performNamed<T>(channel: CollectiveChannel, by: Verbs, rest: readonly unknown[]): Promise<T> {
  try {
    return (by[channel.operation as keyof Verbs] as Verb<T>)(channel, ...rest)
  } catch (error) {
    // If an algorithm cannot copy a transferred array, Node's error names neither the call nor the array.
    const array = error instanceof TypeError && rest.flat().find(isTransferred)
    throw array ? transferRefusal(channel.operation, array) : error
  }
}

/** Rejects as `refuted` does, but not while the algorithm of the call may still use the caller's arrays. */
async function rejectAfter(result: Promise<unknown>, refuted: Promise<never>): Promise<never> {
  await Promise.allSettled([result, refuted])
  return refuted
}

function transferRefusal(operation: string, array: unknown): TypeError {
  return new TypeError(`${operation} got ${show(array)} ${TRANSFERRED}`)
}

/** The forms with `Into` get the packed elements of a part instead. */
function partRefusal(operation: string): TypeError {
  const into = `${operation}Into`
  const advice = into in verbs ? `call ${into}()` : 'copy its elements into an array'
  return new TypeError(`value is a Part, which ${operation} does not take; legal: ${advice}`)
}

/** Whether a rank needs the result of a call. At the root of a broadcast, and elsewhere if the root collects, there is none. */
function isNeeded({ operation, root = -1 }: CollectiveCall, rank: number): boolean {
  if (root === -1 || operation.startsWith('scatter')) return true
  return operation.startsWith('broadcast') === (root !== rank)
}

/**
 * One call of a collective, as its algorithm sees it. Its messages have the communicator's context for collectives, and the number of
 * the call as their tag.
 */
class CollectiveChannel implements Channel, Round {
  readonly rank: number
  readonly size: number
  readonly scratch: Scratch
  readonly scope: Context
  readonly context: number
  readonly operation: Operation
  readonly signed: Signature
  readonly signature: number
  readonly codec: Codec
  readonly algorithms: Algorithms | undefined
  spansHosts = false
  /** Set for each call. */
  call = 0
  isOnBoard = false
  mayOverlap = false
  again: Channel['again'] = undefined
  limits: Limits | undefined = undefined
  site: CallSite | undefined = undefined
  /** Rejects with the error that has ended the call. Then no further message belongs to it. */
  #failure: Promise<never> | undefined = undefined
  readonly #endpoint: Endpoint
  readonly #group: Group
  readonly #boardSwitch: BoardSwitch | undefined

  constructor(
    scope: Context,
    group: Group,
    scratch: Scratch,
    boardSwitch: BoardSwitch | undefined,
    operation: Operation,
    signed: Signature,
  ) {
    this.rank = group.rankOf(scope.process.rank)
    this.size = group.size
    this.algorithms = scope.process.algorithms
    this.#endpoint = scope.endpoint()
    this.#group = group
    this.scope = scope
    this.context = scope.id + 1
    this.scratch = scratch
    this.#boardSwitch = boardSwitch
    this.operation = operation
    this.signed = signed
    this.signature = signed.hash
    this.codec = this.#endpoint.codec
  }

  get board(): BoardCollectives | undefined {
    return this.#boardSwitch?.board
  }

  withoutLimits(): Channel {
    const other = new CollectiveChannel(this.scope, this.#group, this.scratch, undefined, this.operation, this.signed)
    other.call = this.call
    return other
  }

  /**
   * A send or receive has failed. If that ends its call, returns the promise with which all its operations reject. If a rank has left,
   * the others must know that this one does not finish its steps.
   */
  failed(error: unknown, call: number): Promise<never> | undefined {
    if (this.#failure !== undefined) return this.#failure
    const { context } = this
    // A block does not fit. The other messages of the call go on.
    if (isMismatchError(error) && !this.#endpoint.disagreement.ends(context, call)) return undefined
    const failure = this.#endpoint.failCall(error, [callKey(context, call)])
    // Nobody waits for this rank if all its messages have begun. Such a channel also serves later calls.
    if (this.mayOverlap) return failure
    this.#failure = failure
    if (isDepartureError(error)) {
      const lost = this.scope.processOf(error.peer ?? this.rank)
      this.#endpoint.failedCalls.failedHere(context, call, this.#group.processes, lost)
    }
    return failure
  }

  send(value: unknown, destination: number, mayChange?: (body: ArrayBufferView) => boolean): Promise<void> {
    if (this.#failure !== undefined) return this.#failure
    const sent = this.#endpoint.send(
      this.#group.processOf(destination),
      this.context,
      this.call,
      value,
      this.signature,
      false,
      this.scope,
      this.operation,
      this.limits,
      this.site,
      mayChange,
    )
    this.codec.release()
    return sent === undefined ? SENT : this.#watch(sent, this.call)
  }

  /** Apart from `send`, because a function with closures costs each call their context. */
  #watch(sent: Promise<void>, call: number): Promise<void> {
    const fail = (reason: unknown): Promise<never> => this.failed(reason, call) ?? Promise.reject(reason)
    const watched = sent.then(() => {
      // A receiver drops the messages of a call on which the ranks disagree.
      const failure = this.#endpoint.disagreement.failure(this.context, call)
      return failure && fail(failure)
    }, fail)
    // An algorithm that has failed may not wait for its sends.
    watched.catch(() => {})
    return watched
  }

  receive(source: number): Promise<unknown> {
    return this.#receive(source, undefined)
  }

  receiveInto(target: TypedArray, source: number): Promise<void> {
    return this.#receive(source, target) as Promise<void>
  }

  #receive(source: number, target: TypedArray | undefined): Promise<unknown> {
    if (this.#failure !== undefined) return this.#failure
    // `free` has come between two steps of this call, and the inbox drops its messages.
    if (this.scope.isFreed) return this.failed(freedMeanwhileError(this, this.scope), this.call) as Promise<never>
    const receive = new PostedReceive(
      this.context,
      this.#group.processOf(source),
      this.call,
      target === undefined ? 'value' : 'nothing',
      target,
      this.signature,
      this.scope,
      this.operation,
    )
    receive.site = this.site
    receive.collective = this
    receive.mayLoseTarget = this.limits !== undefined && this.#endpoint.isBusy
    return this.#endpoint.receiveForCollective(receive, this.limits)
  }
}
