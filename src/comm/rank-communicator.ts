/**
 * The communicator that users call. It checks and fills in arguments, translates ranks, and packs parts of arrays. It starts messages at the
 * endpoint, and passes collectives on to CollectiveCalls and new communicators to Makers.
 */
import { hostname } from 'node:os'
import type { Op } from '../collectives/op.ts'
import type { CollectiveCall } from '../collectives/signature.ts'
import { MpiError } from '../errors.ts'
import { loadLate } from '../package.ts'
import { PostedReceive, statusOf, type Message, type Options, type Status, type Wanted } from '../p2p/receive.ts'
import type { Limits } from '../p2p/waits.ts'
import { ANY_SOURCE, ANY_TAG, PROC_NULL, checkArray, type TypedArray } from '../wire/types.ts'
import {
  checkDestination,
  checkFlag,
  checkOptions,
  checkReceiveTag,
  checkSendTag,
  checkSource,
  limitsOf,
  withoutOwner,
} from './arguments.ts'
import type * as Calls from './collective-calls.ts'
import type {
  AlltoallOptions,
  CartesianOptions,
  CollectiveOptions,
  Communicator,
  CountsOptions,
  GridOf,
  PlacedOptions,
  RowOptions,
  SendOptions,
  SendReceiveOptions,
} from './communicator.ts'
import { Context, PERMANENT, type Group, type Process } from './group.ts'
import type { Makers } from './makers.ts'
import type * as MakersModule from './makers.ts'
import * as packing from './packing.ts'
import { hasParts, isPart, packed, type Part } from './packing.ts'

const EMPTY: Status = Object.freeze({ source: PROC_NULL, tag: ANY_TAG, bytes: 0, count: 0, type: 'object' })
/** The empty message from `PROC_NULL`. */
const NO_MESSAGE: Message<unknown> = Object.freeze({ ...EMPTY, value: undefined })

let makers: typeof MakersModule | undefined
/** `CollectiveCalls.call` of a communicator. */
let collective: <T>(
  communicator: RankCommunicator | undefined,
  call: CollectiveCall,
  options: CollectiveOptions | undefined,
  ...rest: readonly unknown[]
) => Promise<T>
let callsOf: (communicator: RankCommunicator) => Calls.CollectiveCalls
let makersOf: (communicator: RankCommunicator | undefined, operation: string, options?: unknown) => Makers

export class RankCommunicator implements Communicator {
  declare readonly rank: number
  declare readonly size: number
  readonly name: string
  /** A program cannot free `world` and `self`. */
  readonly #isPermanent: boolean
  #context: Context
  /** Undefined before the first collective. */
  #calls: Calls.CollectiveCalls | undefined = undefined

  /** `context` is the number of its messages; it has the next one too. */
  constructor(process: Process, group: Group, context: number, name: string) {
    this.#context = new Context(process, group, context, name)
    this.#isPermanent = context < PERMANENT
    this.name = name
    // So `if (world.rank = 0)` throws. It would make every rank 0.
    const numbers = { rank: group.rankOf(process.rank), size: group.size }
    for (const [key, value] of Object.entries(numbers)) Object.defineProperty(this, key, { value, enumerable: true })
    process.registry?.communicators.set(context, new WeakRef(this))
  }

  /** Gives a communicator a new context. Its operations that wait end, and its earlier messages are dropped. */
  static renew(communicator: RankCommunicator, context: number): void {
    const old = communicator.#context
    freeContext(old)
    communicator.#context = new Context(old.process, old, context, old.name)
    communicator.#calls = undefined
    old.process.registry?.communicators.set(context, new WeakRef(communicator))
  }

  send(value: unknown, destination: number, options?: SendOptions): Promise<void> {
    if (this === undefined) throw withoutOwner('send')
    if (hasParts && isPart(value)) return this.send(packing.pack(value), destination, options)
    if (!(Number.isInteger(destination) && destination >= 0 && destination < this.size))
      checkDestination(destination, this.size)
    const context = this.#context
    const endpoint = context.endpoint()
    let tag = 0
    let synchronous = false
    let limits: Limits | undefined = undefined
    if (options !== undefined) {
      checkOptions(options, 'send')
      ;({ tag = 0, synchronous = false } = options)
      checkSendTag(tag)
      checkFlag('synchronous', synchronous)
      limits = limitsOf(options)
      if (options.signal?.aborted === true) return Promise.reject(context.aborted('send', options.signal))
    }
    if (destination === PROC_NULL) return this.#toNobody(value)
    const process = context.processes[destination] as number
    return endpoint.send(process, context.id, tag, value, 0, synchronous, context, 'send', limits) ?? Promise.resolve()
  }

  receive<T = unknown>(source: number = ANY_SOURCE, options?: Options): Promise<T> {
    if (this === undefined) throw withoutOwner('receive')
    return this.#receive(source, options, 'value', undefined, 'receive', undefined) as Promise<T>
  }

  /** @param operation named in reports; the recorder of `--stats` calls this instead of `receive` */
  receiveMessage<T = unknown>(
    source: number = ANY_SOURCE,
    options?: Options,
    operation = 'receiveMessage',
  ): Promise<Message<T>> {
    if (this === undefined) throw withoutOwner('receiveMessage')
    return this.#receive(source, options, 'message', undefined, operation, NO_MESSAGE) as Promise<Message<T>>
  }

  receiveInto(target: TypedArray | Part, source: number = ANY_SOURCE, options?: Options): Promise<Status> {
    if (this === undefined) throw withoutOwner('receiveInto')
    if (hasParts && isPart(target))
      return packing.fillPart(target, (memory) => this.receiveInto(memory, source, options))
    checkArray('target', target)
    return this.#receive(source, options, 'status', target, 'receiveInto', EMPTY) as Promise<Status>
  }

  tryReceive<T = unknown>(source: number = ANY_SOURCE, options?: { tag?: number }): Message<T> | undefined {
    if (this === undefined) throw withoutOwner('tryReceive')
    const tag = this.#checkPattern(source, options, 'tryReceive')
    const context = this.#context
    const endpoint = context.endpoint()
    if (source === PROC_NULL) return { ...NO_MESSAGE } as Message<T>
    const process = this.#processOf(source)
    const receive = new PostedReceive(context.id, process, tag, 'message', undefined, 0, context, 'tryReceive')
    return endpoint.tryReceive(receive) as Message<T> | undefined
  }

  sendReceive<T = unknown>(
    value: unknown,
    destination: number,
    source: number = ANY_SOURCE,
    options?: SendReceiveOptions,
  ): Promise<T> {
    if (this === undefined) throw withoutOwner('sendReceive')
    return this.#exchange(value, destination, source, options, undefined, 'sendReceive') as Promise<T>
  }

  sendReceiveInto(
    target: TypedArray | Part,
    value: unknown,
    destination: number,
    source: number = ANY_SOURCE,
    options?: SendReceiveOptions,
  ): Promise<Status> {
    if (this === undefined) throw withoutOwner('sendReceiveInto')
    if (isPart(target))
      return packing.fillPart(target, (memory) => this.sendReceiveInto(memory, value, destination, source, options))
    checkArray('target', target)
    return this.#exchange(value, destination, source, options, target, 'sendReceiveInto') as Promise<Status>
  }

  probe(source: number = ANY_SOURCE, options?: Options): Promise<Status> {
    if (this === undefined) throw withoutOwner('probe')
    const tag = this.#checkPattern(source, options, 'probe')
    const context = this.#context
    const endpoint = context.endpoint()
    const limits = limitsOf(options)
    if (options?.signal?.aborted === true) return Promise.reject(context.aborted('probe', options.signal))
    if (source === PROC_NULL) return Promise.resolve({ ...EMPTY })
    const process = this.#processOf(source)
    const probed = endpoint
      .probe(new PostedReceive(context.id, process, tag, 'envelope', undefined, 0, context, 'probe'), limits)
      .then((found) => statusOf(context, found))
    return endpoint.sites.isNoting ? endpoint.sites.note(probed, 'probe') : probed
  }

  iprobe(source: number = ANY_SOURCE, options?: { tag?: number }): Status | undefined {
    if (this === undefined) throw withoutOwner('iprobe')
    const tag = this.#checkPattern(source, options, 'iprobe')
    const context = this.#context
    const endpoint = context.endpoint()
    if (source === PROC_NULL) return { ...EMPTY }
    const found = endpoint.iprobe({ context: context.id, source: this.#processOf(source), tag })
    return found && statusOf(context, found)
  }

  messages<T = unknown>(source: number = ANY_SOURCE, options?: Options): AsyncIterableIterator<Message<T>> {
    if (this === undefined) throw withoutOwner('messages')
    const tag = this.#checkPattern(source, options, 'messages')
    // The program may change its options while the loop runs.
    return this.#messages<T>(source, options && { tag, ...limitsOf(options) })
  }

  abort(code = 1): never {
    if (this === undefined) throw withoutOwner('abort')
    return this.#context.process.abort(code)
  }

  barrier(options?: CollectiveOptions): Promise<void> {
    return collective(this, { operation: 'barrier' }, options)
  }

  broadcast<T>(value: T | undefined, root = 0, options?: CollectiveOptions): Promise<T> {
    return collective(this, { operation: 'broadcast', root }, options, value, root)
  }

  scatter<T>(values?: readonly unknown[] | TypedArray | Part, root = 0, options?: CountsOptions): Promise<T> {
    if (isPart(values)) return this.scatter(packing.pack(values), root, options)
    if (Array.isArray(values) && values.some((value) => isPart(value)))
      return this.scatter(values.map(packed), root, options)
    return collective(this, { operation: 'scatter', root }, options, values, root, options)
  }

  gather<T>(value: T, root = 0, options?: RowOptions): Promise<T[] | undefined> {
    return collective(this, { operation: 'gather', root }, options, value, root, options)
  }

  allgather<T>(value: T, options?: RowOptions): Promise<T[]> {
    return collective(this, { operation: 'allgather' }, options, value, options)
  }

  alltoall<T>(values: readonly T[], options?: CollectiveOptions): Promise<T[]> {
    return collective(this, { operation: 'alltoall' }, options, values)
  }

  reduce<T>(value: T, op: Op<T>, root = 0, options?: CollectiveOptions): Promise<T | undefined> {
    return collective(this, { operation: 'reduce', root, op, value }, options, value, op, root)
  }

  allreduce<T>(value: T, op: Op<T>, options?: CollectiveOptions): Promise<T> {
    return collective(this, { operation: 'allreduce', op, value }, options, value, op)
  }

  reduceScatter<A extends TypedArray>(value: A, op: Op<A>, options?: CountsOptions): Promise<A> {
    const { counts, width } = options ?? {}
    return collective(this, { operation: 'reduceScatter', op, value, counts, width }, options, value, op, options)
  }

  scan<T>(value: T, op: Op<T>, options?: CollectiveOptions): Promise<T> {
    return collective(this, { operation: 'scan', op, value }, options, value, op)
  }

  exclusiveScan<T>(value: T, op: Op<T>, options?: CollectiveOptions): Promise<T | undefined> {
    return collective(this, { operation: 'exclusiveScan', op, value }, options, value, op)
  }

  broadcastInto(target: TypedArray | Part, root = 0, options?: CollectiveOptions): Promise<void> {
    if (isPart(target)) return packing.fillPart(target, (memory) => this.broadcastInto(memory, root, options))
    return collective(this, { operation: 'broadcastInto', root, value: target }, options, target, root)
  }

  reduceInto<A extends TypedArray>(
    target: A | Part<A>,
    op: Op<A>,
    root = 0,
    options?: CollectiveOptions,
  ): Promise<void> {
    if (isPart(target)) return packing.fillPart(target, (memory) => this.reduceInto(memory, op, root, options))
    return collective(this, { operation: 'reduceInto', root, op, value: target }, options, target, op, root)
  }

  allreduceInto<A extends TypedArray>(target: A | Part<A>, op: Op<A>, options?: CollectiveOptions): Promise<void> {
    if (isPart(target)) return packing.fillPart(target, (memory) => this.allreduceInto(memory, op, options))
    return collective(this, { operation: 'allreduceInto', op, value: target }, options, target, op)
  }

  gatherInto(
    target: TypedArray | Part | undefined,
    value: TypedArray | Part,
    root = 0,
    options?: PlacedOptions,
  ): Promise<void> {
    if (isPart(value)) return this.gatherInto(target, packing.pack(value), root, options)
    if (isPart(target)) {
      if (root !== this.rank) return this.gatherInto(undefined, value, root, options)
      return packing.fillPart(target, (memory) => this.gatherInto(memory, value, root, options))
    }
    return collective(this, { operation: 'gatherInto', root, value }, options, target, value, root, options)
  }

  scatterInto(
    target: TypedArray | Part,
    values: TypedArray | Part | undefined,
    root = 0,
    options?: PlacedOptions,
  ): Promise<void> {
    if (isPart(values)) return this.scatterInto(target, packing.pack(values), root, options)
    if (isPart(target)) return packing.fillPart(target, (memory) => this.scatterInto(memory, values, root, options))
    return collective(this, { operation: 'scatterInto', root, value: target }, options, target, values, root, options)
  }

  allgatherInto(target: TypedArray | Part, value: TypedArray | Part, options?: PlacedOptions): Promise<void> {
    if (isPart(value)) return this.allgatherInto(target, packing.pack(value), options)
    if (isPart(target)) return packing.fillPart(target, (memory) => this.allgatherInto(memory, value, options))
    const { counts, width } = options ?? {}
    const call = { operation: 'allgatherInto', value: target, counts, width } as const
    return collective(this, call, options, target, value, options)
  }

  alltoallInto(target: TypedArray | Part, values: TypedArray | Part, options?: AlltoallOptions): Promise<void> {
    if (isPart(values)) return this.alltoallInto(target, packing.pack(values), options)
    if (isPart(target)) return packing.fillPart(target, (memory) => this.alltoallInto(memory, values, options))
    const counts = options?.sendCounts === undefined ? undefined : []
    return collective(this, { operation: 'alltoallInto', value: target, counts }, options, target, values, options)
  }

  // The calls that make a communicator take no limits. They look at their last argument to warn of them.

  /** Only zmpi's own modules pass `reportedCall`. */
  duplicate(call?: Pick<CollectiveCall, 'reportedCall'>): Promise<Communicator> {
    return makersOf(this, 'duplicate', call).duplicate(call?.reportedCall)
  }

  split(color: number | undefined, key = 0, ignored?: unknown): Promise<Communicator | undefined> {
    return makersOf(this, 'split', ignored).split(color, key)
  }

  splitByHost(ignored?: unknown): Promise<Communicator> {
    // Two machines may have one name, and one machine may play several hosts.
    return makersOf(this, 'splitByHost', ignored).splitByHost(() => this.#context.hosts?.[this.rank] ?? hostname())
  }

  subset(ranks: readonly number[], ignored?: unknown): Promise<Communicator | undefined> {
    return makersOf(this, 'subset', ignored).subset(ranks)
  }

  cartesian<const D extends readonly number[]>(dimensions: D, options: CartesianOptions = {}): Promise<GridOf<D>> {
    return makersOf(this, 'cartesian', options).cartesian(dimensions, options) as Promise<GridOf<D>>
  }

  async free(): Promise<void> {
    if (this.#isPermanent) throw new TypeError(`${this.name} cannot be freed; it ends with the job`)
    freeContext(this.#context)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (!this.#isPermanent) await this.free()
  }

  async *#messages<T>(source: number, options: Options | undefined): AsyncIterableIterator<Message<T>> {
    // A communicator that ends while the loop runs ends the loop. If it had ended before, the program has made a mistake.
    this.#context.endpoint()
    for (;;) {
      let message: Message<T>
      try {
        message = (await this.#receive(source, options, 'message', undefined, 'messages', NO_MESSAGE)) as Message<T>
      } catch (error) {
        if (error instanceof MpiError && ['ERR_RANK_EXITED', 'ERR_FREED'].includes(error.code)) return
        throw error
      }
      if (message.source === PROC_NULL) return
      yield message
    }
  }

  /** Returns the tag that is wanted. */
  #checkPattern(source: number, options: Options | undefined, operation: string): number {
    checkSource(source, this.size)
    if (options !== undefined) checkOptions(options, operation)
    const { tag = ANY_TAG } = options ?? {}
    checkReceiveTag(tag)
    return tag
  }

  /** Whether a value can be sent must not depend on who is beyond the edge of a grid. */
  #toNobody(value: unknown): Promise<void> {
    this.#context.endpoint().codec.encode(value)
    return Promise.resolve()
  }

  /** Sends to one rank and receives from another, into `target` if there is one. */
  #exchange(
    value: unknown,
    destination: number,
    source: number,
    options: SendReceiveOptions | undefined,
    target: TypedArray | undefined,
    operation: string,
  ): Promise<unknown> {
    if (hasParts && isPart(value))
      return this.#exchange(packing.pack(value), destination, source, options, target, operation)
    const { size } = this
    if (!(Number.isInteger(destination) && destination >= 0 && destination < size)) checkDestination(destination, size)
    if (!(Number.isInteger(source) && source >= 0 && source < size)) checkSource(source, size)
    const context = this.#context
    const endpoint = context.endpoint()
    let sendTag = 0
    let receiveTag = ANY_TAG
    let limits: Limits | undefined = undefined
    if (options !== undefined) {
      checkOptions(options, operation)
      ;({ sendTag = 0, receiveTag = ANY_TAG } = options)
      checkSendTag(sendTag, 'sendTag')
      checkReceiveTag(receiveTag, 'receiveTag')
      limits = limitsOf(options)
      if (options.signal?.aborted === true) return Promise.reject(context.aborted(operation, options.signal))
    }
    // Before the value has left.
    if (target !== undefined && source !== PROC_NULL) endpoint.checkTarget(target)
    const { processes } = context
    const mayChange = target && (({ buffer }: ArrayBufferView) => buffer === target.buffer)
    const sent =
      destination === PROC_NULL
        ? this.#toNobody(value)
        : endpoint.send(
            processes[destination] as number,
            context.id,
            sendTag,
            value,
            0,
            false,
            context,
            'send',
            limits,
            undefined,
            mayChange,
          )
    if (source === PROC_NULL) {
      const nothing = target && { ...EMPTY }
      return sent === undefined ? Promise.resolve(nothing) : sent.then(() => nothing)
    }
    const wanted = target === undefined ? 'value' : 'status'
    const process = source === ANY_SOURCE ? ANY_SOURCE : (processes[source] as number)
    const receive = new PostedReceive(context.id, process, receiveTag, wanted, target, 0, context, operation)
    receive.mayLoseTarget = sent !== undefined && limits !== undefined
    const received = endpoint.receive(receive, limits)
    if (sent === undefined) return endpoint.sites.isNoting ? endpoint.sites.note(received, operation) : received
    // A later message must not vanish in a receive that nobody waits for.
    sent.catch(() => endpoint.inbox.cancel(receive))
    const both = Promise.all([received, sent]).then(
      ([result]) => result,
      (error: unknown) => endpoint.failCall(error, [receive, sent]),
    )
    return endpoint.sites.isNoting ? endpoint.sites.note(both, operation) : both
  }

  #receive(
    source: number,
    options: Options | undefined,
    wanted: Wanted,
    target: TypedArray | undefined,
    operation: string,
    empty: Status | undefined,
  ): Promise<unknown> {
    if (!(Number.isInteger(source) && source >= 0 && source < this.size)) checkSource(source, this.size)
    const context = this.#context
    const endpoint = context.endpoint()
    let tag = ANY_TAG
    let limits: Limits | undefined = undefined
    if (options !== undefined) {
      checkOptions(options, operation)
      if (options.tag !== undefined) tag = options.tag
      checkReceiveTag(tag)
      limits = limitsOf(options)
      if (options.signal?.aborted === true) return Promise.reject(context.aborted(operation, options.signal))
    }
    if (source === PROC_NULL) return Promise.resolve(empty && { ...empty })
    const process = source === ANY_SOURCE ? ANY_SOURCE : (context.processes[source] as number)
    const receive = new PostedReceive(context.id, process, tag, wanted, target, 0, context, operation)
    const received = endpoint.receive(receive, limits)
    return endpoint.sites.isNoting ? endpoint.sites.note(received, operation) : received
  }

  #processOf(source: number): number {
    return source === ANY_SOURCE ? ANY_SOURCE : this.#context.processOf(source)
  }

  static {
    collective = (communicator, call, options, ...rest) => {
      if (communicator === undefined) throw withoutOwner(call.operation)
      return (communicator.#calls ?? callsOf(communicator)).call(call, options, rest)
    }
    callsOf = (communicator) => {
      if (communicator.#calls !== undefined) return communicator.#calls
      const { CollectiveCalls } = loadLate(import.meta.url, '../comm/collective-calls.js') as typeof Calls
      return (communicator.#calls = new CollectiveCalls(communicator.#context))
    }
    makersOf = (communicator, operation, options) => {
      if (communicator === undefined) throw withoutOwner(operation)
      makers ??= loadLate(import.meta.url, '../comm/makers.js') as typeof MakersModule
      makers.warnOfLimits(operation, options)
      return new makers.Makers(communicator.#context, callsOf(communicator), (group, context, name) => {
        const comm = new RankCommunicator(communicator.#context.process, group, context, name)
        return { comm, calls: () => callsOf(comm), makers: () => makersOf(comm, operation) }
      })
    }
  }
}

/** Frees a context for good: no session renews it. */
function freeContext(context: Context): void {
  context.free()
  context.forgetUse()
  context.process.registry?.communicators.delete(context.id)
}
