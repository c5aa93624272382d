/** Sends that have not left at once, how long they wait, and the memory in which their payloads wait. */
import type { Transport } from '../transport/transport.ts'
import { newBytes, writePieces } from '../wire/new-memory.ts'
import { byteLengthOf } from '../wire/types.ts'
import type { CallSite, DescribedSend, Scope } from './operation.ts'
import type { Outstanding } from './waits.ts'

/** Bytes that a buffered message takes besides its payload. */
export const RECORD_BYTES = 1024
/** Bytes of free pieces that are kept while nothing is buffered. */
const KEPT_BYTES = 16 << 20
/** Payloads of up to this length get a new array each, because V8 keeps such arrays within its heap. */
export const SMALL_BYTES = 64
/** Pieces of up to `CUT_BYTES` are cut from slabs, because an ArrayBuffer for each would cost hundreds of bytes. */
const SLAB_BYTES = 256 << 10
const CUT_BYTES = 32 << 10
/** Between two powers of two there are so many sizes of pieces. So a payload wastes at most a quarter of its length. */
const STEPS = 4
/** The largest difference between two sizes of pieces. So a large payload wastes little of the budget. */
const LARGEST_STEP = 1 << 20

const nothing = (): void => {}

type OutgoingFields = DescribedSend & Pick<Outgoing, 'type' | 'bytes' | 'signature' | 'synchronous' | 'body' | 'rest'>

/** A send that has not left at once. It waits for credit, for its receiver, or until the receiver has the payload. */
export class Outgoing {
  declare readonly peer: { readonly rank: number }
  declare readonly context: number
  declare readonly tag: number
  declare readonly type: number
  declare readonly bytes: number
  declare readonly signature: number
  declare readonly synchronous: boolean
  declare readonly scope: Scope
  declare readonly operation: string
  declare readonly site: CallSite | undefined
  /** The payload, or its beginning. If `rest` is not empty, both must be copied before `send` returns. */
  declare body: ArrayBufferView
  declare rest: readonly ArrayBufferView[]
  /** The payload in the send buffer; undefined while `body` is the caller's memory. */
  copy: Uint8Array | undefined = undefined
  /** Number of this operation, by which the receiver asks for it; 0 until it was announced. */
  id = 0
  /** Bytes of the sender's budget that it holds. */
  budget = 0
  /** The tick of the clock in which it began. One tick later it may be buffered. */
  turn = 0
  /** True if it has a timeout or a signal. */
  isLimited = false
  granted = false
  /** True once the payload is read from the caller's memory. It must stay there until the receiver has all of it. */
  isMoving = false
  /** True once the receiver may read the payload by itself. */
  isOffered = false
  /** True once the payload has left in packets. */
  isSent = false
  /** True once the transport has a copy of the whole payload. */
  hasLeft = false
  /** True once the message was taken back, until the receiver has confirmed it. */
  isWithdrawn = false
  /** True if the process may end before the message is received. */
  isResting = false
  /** True once its collective has failed. It goes on, but the program cannot await it, and may exit. */
  isOfFailedCall = false
  settled = false
  readonly promise: Promise<void>
  #resolve!: () => void
  #reject!: (error: unknown) => void
  #release: (() => void) | undefined = undefined

  constructor(fields: OutgoingFields) {
    Object.assign(this, fields)
    this.promise = new Promise<void>((resolve, reject) => {
      this.#resolve = resolve
      this.#reject = reject
    })
  }

  /** False once the program has transferred or resized the array before it was copied or sent. */
  get isIntact(): boolean {
    return this.hasLeft || this.copy !== undefined || this.rest.length > 0 || byteLengthOf(this.body) === this.bytes
  }

  /** Runs `release` when the promise settles: removes timers and signal listeners. */
  onSettled(release: () => void): void {
    this.#release = release
  }

  resolve(): void {
    this.#resolve()
    this.#settle()
  }

  reject(error: Error): void {
    this.#reject(error)
    this.#settle()
  }

  /** Frees the functions that settle the promise, because a buffered message may stay for long. */
  #settle(): void {
    this.settled = true
    this.#release?.()
    this.#release = undefined
    this.#resolve = nothing
    this.#reject = nothing
  }

  detach(buffer: SendBuffer): void {
    this.copy ??= buffer.copy(this.body, this.rest)
    this.body = this.copy
    this.rest = []
  }
}

/**
 * Memory for payloads that wait at the sender, within a budget (`ZMPI_BUFFER`). Memory that is free is used again. Under a
 * flood of messages the garbage collector would let twice the budget pile up before it frees any.
 */
export class SendBuffer {
  readonly #limit: number
  /** Pieces that hold nothing, by size. */
  readonly #free = new Map<number, Uint8Array[]>()
  #freeBytes = 0
  #copiedBytes = 0
  #reservedBytes = 0

  constructor(limit: number) {
    this.#limit = limit
  }

  get heldBytes(): number {
    return this.#copiedBytes + this.#freeBytes
  }

  /** Takes room for a payload from the budget. Returns the bytes taken, or 0 if there is not enough. */
  reserve(bytes: number): number {
    const cost = pieceBytes(bytes) + RECORD_BYTES
    if (this.#reservedBytes + cost > this.#limit) return 0
    this.#reservedBytes += cost
    return cost
  }

  cede(cost: number): void {
    this.#reservedBytes -= cost
  }

  /** A copy of a payload, and of the rest behind it, whether or not the budget has room for it. */
  copy(body: ArrayBufferView, rest: readonly ArrayBufferView[] = []): Uint8Array {
    const pieces = [body, ...rest]
    let length = 0
    for (const { byteLength } of pieces) length += byteLength
    return writePieces(this.#memory(length), pieces)
  }

  release(copy: Uint8Array): void {
    if (copy.length <= SMALL_BYTES) return
    const size = pieceBytes(copy.length)
    this.#copiedBytes -= size
    this.#keep(copy, size)
    if (this.#copiedBytes === 0 && this.#freeBytes > KEPT_BYTES) this.#clear()
  }

  /** A peer may still read this copy, so its memory is left to the garbage collector. */
  forget(copy: Uint8Array): void {
    if (copy.length > SMALL_BYTES) this.#copiedBytes -= pieceBytes(copy.length)
  }

  #memory(length: number): Uint8Array {
    if (length <= SMALL_BYTES) return new Uint8Array(length)
    const size = pieceBytes(length)
    const free = this.#free.get(size)?.pop()
    if (free !== undefined) this.#freeBytes -= size
    const piece = free ?? this.#make(size)
    this.#copiedBytes += size
    return new Uint8Array(piece.buffer, piece.byteOffset, length)
  }

  #make(size: number): Uint8Array {
    // Otherwise, free pieces of other sizes would take memory beyond the limit.
    if (this.heldBytes + size > this.#limit) this.#clear()
    if (size > CUT_BYTES) return new Uint8Array(newBytes(size).buffer)
    const slab = new Uint8Array(Buffer.allocUnsafeSlow(SLAB_BYTES).buffer)
    for (let at = size; at + size <= SLAB_BYTES; at += size) this.#keep(slab.subarray(at, at + size), size)
    return slab.subarray(0, size)
  }

  #keep(piece: Uint8Array, size: number): void {
    this.#freeBytes += size
    const free = this.#free.get(size)
    if (free === undefined) this.#free.set(size, [piece])
    else free.push(piece)
  }

  #clear(): void {
    this.#free.clear()
    this.#freeBytes = 0
  }
}

function pieceBytes(bytes: number): number {
  if (bytes <= SMALL_BYTES) return bytes
  const step = Math.min(2 ** Math.floor(Math.log2(bytes)) / STEPS, LARGEST_STEP)
  return Math.ceil(bytes / step) * step
}

/** Milliseconds of a tick. A send whose receiver shows no life for so long may be buffered. */
export const TICK = 10
/** A receiver that has answered before counts as silent after so many ticks. It may just have no processor. */
export const PATIENCE = 10
/** After so many ticks, the clock has done everything that it can do for a send. */
const SETTLED = PATIENCE + 3
/** The program has computed if a tick takes so many milliseconds. The packets of that time are read within so many more ticks. */
const [COMPUTATION, TICKS_TO_HEAR] = [30, 3]

const NOTHING = new Uint8Array(0)

/** Counts ticks, but only while there are sends that wait. */
export class SendClock {
  now = 0
  readonly #transport: Transport
  readonly #onTick: (due: number) => boolean
  #timer: NodeJS.Timeout | undefined = undefined
  #startedAt = 0
  /** The latest tick in which the program has computed. */
  #longTick = { number: 0, milliseconds: 0 }

  /** @param onTick called at the end of each tick, with its number. Returns whether the clock must go on. */
  constructor(transport: Transport, onTick: (due: number) => boolean) {
    this.#transport = transport
    this.#onTick = onTick
  }

  /** True if the clock has nothing left to do since the tick `since`, in which something last happened. */
  isSettled(since: number): boolean {
    return this.#timer === undefined || this.now - since >= SETTLED
  }

  /** The milliseconds for which the program has blocked the event loop until a moment ago, or 0. */
  get computation(): number {
    const { number, milliseconds } = this.#longTick
    const current = this.#timer === undefined ? 0 : performance.now() - this.#startedAt
    return Math.max(current >= COMPUTATION ? current : 0, this.now - number <= TICKS_TO_HEAR ? milliseconds : 0)
  }

  start(): void {
    if (this.#timer !== undefined) return
    this.#startedAt = performance.now()
    this.#timer = setTimeout(() => this.#tick(), TICK)
    this.#timer.unref()
  }

  stop(): void {
    if (this.#timer !== undefined) clearTimeout(this.#timer)
    this.#timer = undefined
  }

  #tick(): void {
    this.#timer = undefined
    const milliseconds = performance.now() - this.#startedAt
    if (milliseconds >= COMPUTATION) this.#longTick = { number: this.now, milliseconds }
    // The answer for which a send waits may have arrived.
    this.#transport.poll()
    if (this.#onTick(this.now++)) this.start()
  }
}

/** A send is over when its receiver has the message. Its promise may have resolved before, because the payload is buffered here. */
export class OpenSends {
  readonly clock: SendClock
  /** For how many ticks a collective waits for a late receiver, see `PeerSends`. */
  collectivePatience = 10_000 / TICK
  readonly #outstanding: Outstanding
  readonly #buffer: SendBuffer
  #open = 0
  #onDrained: (() => void) | undefined = undefined

  constructor(outstanding: Outstanding, buffer: SendBuffer, clock: SendClock) {
    this.#outstanding = outstanding
    this.#buffer = buffer
    this.clock = clock
  }

  get size(): number {
    return this.#open
  }

  /** @param isLasting whether the payload stays as it is; else it is copied at once */
  begin(send: Outgoing, isLasting: boolean): void {
    if (!isLasting) this.detach(send)
    this.#outstanding.begin()
    this.#open++
  }

  over(send: Outgoing): void {
    const { budget, copy } = send
    send.budget = 0
    this.#buffer.cede(budget)
    if (copy !== undefined) this.#buffer.release(copy)
    this.#open--
    if (!send.isResting) this.#outstanding.end()
    if (this.#open === 0) this.#onDrained?.()
  }

  /** Ends a send whose payload the transport may still be reading. */
  abandon(send: Outgoing): void {
    if (send.copy !== undefined) this.#buffer.forget(send.copy)
    send.copy = undefined
    this.over(send)
  }

  detach(send: Outgoing): void {
    send.detach(this.#buffer)
  }

  /** Takes room for a copy of the payload from the budget. Returns false if there is none. */
  reserve(send: Outgoing): boolean {
    send.budget = this.#buffer.reserve(send.bytes)
    return send.budget > 0
  }

  /** This process may end although nobody has received the message: it is its own. */
  rest(send: Outgoing): void {
    send.isResting = true
    this.#outstanding.end()
  }

  /** Frees the payload, which will not be read any more. */
  discard(send: Outgoing): void {
    const { copy } = send
    send.copy = undefined
    send.body = NOTHING
    send.rest = []
    if (copy !== undefined) this.#buffer.release(copy)
  }

  async drained(): Promise<void> {
    if (this.#open > 0)
      await new Promise<void>((resolve) => {
        this.#onDrained = resolve
      })
  }
}

/** Milliseconds in all for which small messages wait until the way to their receivers is open. */
const FIRST_PATIENCE = 1000

/**
 * Delays the promises of the first small messages to a rank until the way there is open, which takes turns of the event loop.
 * Otherwise, a program that computes after `await send` would hold these messages back. All such waits together take at most
 * a second, because a rank may compute for long before it first communicates.
 */
export class FirstContact {
  readonly #transport: Transport
  #patience = FIRST_PATIENCE

  constructor(transport: Transport) {
    this.#transport = transport
  }

  /** Returns undefined if the way is open, or no patience is left. `isLimited`: the send has a timeout or a signal. */
  with(peer: { readonly rank: number; isReached: boolean }, isLimited = false): Promise<void> | undefined {
    const reached = this.#transport.reached?.(peer.rank)
    peer.isReached = reached === undefined
    // Timers may be early by less than a millisecond.
    return reached === undefined || isLimited || this.#patience < 1 ? undefined : this.#wait(reached)
  }

  async #wait(reached: Promise<void>): Promise<void> {
    const start = performance.now()
    let timer: NodeJS.Timeout | undefined
    const isOver = new Promise<void>((resolve) => {
      timer = setTimeout(resolve, this.#patience)
    })
    await Promise.race([reached, isOver])
    clearTimeout(timer)
    this.#patience -= performance.now() - start
  }
}
