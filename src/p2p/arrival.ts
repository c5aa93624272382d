/** Messages that have arrived: whole, or announced by an envelope whose payload is still on its way. */
import type { Body } from '../wire/body.ts'
import { FLAG_SYNCHRONOUS, type Header } from '../wire/header.ts'
import { Parts } from '../wire/parts.ts'
import { Code, allocate, isRaw, take } from '../wire/payload.ts'
import { byteLengthOf, type Envelope, type TypedArray } from '../wire/types.ts'
import { accepts, type PostedReceive } from './receive.ts'

const PAGE = 4096

type ArrivalHeader = Pick<Header, 'context' | 'source' | 'tag' | 'type' | 'bytes' | 'signature' | 'id' | 'flags'>

export class Arrival implements Envelope {
  readonly context: number
  readonly source: number
  readonly tag: number
  readonly type: number
  readonly bytes: number
  readonly signature: number
  /** The sender's operation, for announced and synchronous messages; 0 for others. */
  readonly id: number
  /** True while the payload, or a part of it, is still with the sender. */
  announced: boolean
  readonly synchronous: boolean
  /** True when the payload of an announced message comes without being asked for. */
  isFollowed = false
  /** True when the payload of an announced message was asked for before a receive matched it. */
  isFetched = false
  /** True if its payload will never come. It holds no credit, and only keeps later messages out of its receive. */
  isLost = false
  /** The address at which the payload may be read without asking. */
  offered: number | undefined = undefined
  /** A typed array ready to be handed out, or the bytes or the parts of a serialised value. */
  held: unknown
  /** Brings the payload of an announced message, once that was matched or a piece of it is here. */
  transfer: Transfer | undefined = undefined
  /** Called when the whole payload is here, and no receive has matched the message. */
  onHeld: (() => void) | undefined = undefined

  constructor(
    { context, source, tag, type, bytes, signature, id, flags }: ArrivalHeader,
    announced: boolean,
    held: unknown,
  ) {
    this.context = context
    this.source = source
    this.tag = tag
    this.type = type
    this.bytes = bytes
    this.signature = signature
    this.id = id
    this.announced = announced
    this.synchronous = (flags & FLAG_SYNCHRONOUS) !== 0
    this.held = held
  }

  lose(): void {
    this.isLost = true
    this.announced = false
    this.transfer = undefined
  }
}

/** The payload of a packet, in memory of its own. */
export function keep(type: number, body: Body, bytes: number): unknown {
  return isRaw(type) ? take(type, body, bytes) : body.bytes.slice(body.offset, body.offset + bytes)
}

/** Where the second half of a payload begins that both sides copy. */
export function halfOf(bytes: number): number {
  return Math.floor(bytes / 2 / PAGE) * PAGE
}

/** The payload of an announced message on its way into memory. */
export class Transfer {
  /** 0 while there is no receive. */
  id = 0
  /** The receive that has matched the message; undefined while none has. */
  receive: PostedReceive | undefined
  readonly arrival: Arrival
  received = 0
  /** Both sides copy: the receiver reads the first half, the sender writes the second. */
  isShared = false
  /** Where the payload lies in the sender's memory; 0 when not known, or not readable. */
  exposed = 0
  /** The whole payload: a typed array, the bytes or parts of a serialised value, or undefined when it went into the target. */
  held: unknown = undefined
  /** The memory of the receive that was there when the payload began to come. */
  #target: TypedArray | undefined
  #memory: Uint8Array | undefined = undefined
  /** The places of a payload that is in parts. */
  #parts: Parts | undefined = undefined

  constructor(receive: PostedReceive | undefined, arrival: Arrival) {
    this.receive = receive
    this.arrival = arrival
    this.#target = receive?.target
    this.restart()
  }

  get isContiguous(): boolean {
    return this.#parts === undefined
  }

  get isComplete(): boolean {
    return this.received === this.arrival.bytes
  }

  /** True when the payload goes straight into the receive's own memory. */
  get isDirect(): boolean {
    const { type, bytes } = this.arrival
    return this.#target !== undefined && accepts(this.#target, type) && bytes <= this.#target.byteLength
  }

  /** The whole payload is still to come, again. */
  restart(): void {
    this.received = 0
    if (this.arrival.type === Code.parts) this.held = this.#parts = new Parts(this.arrival.bytes)
  }

  /** The rest of the payload goes to memory of its own instead of the target. */
  leaveTarget(): void {
    if (this.isDirect) this.#memory = undefined
    this.#target = undefined
  }

  /** Where a payload that `isContiguous` goes, exactly as long; allocated when first needed. */
  memory(): Uint8Array {
    return (this.#memory ??= this.#allocate())
  }

  /** Where the bytes from `start` on go, up to `end` or, if it is in parts, as many as go to one place. */
  place(start: number, end: number): Uint8Array {
    if (this.#parts !== undefined) return this.#parts.place
    const memory = this.memory()
    // The program may have transferred the target.
    return byteLengthOf(memory) === 0 ? new Uint8Array(0) : memory.subarray(start, end)
  }

  /** So many bytes have been brought into their place. Throws an `Error` when no encoder made them. */
  moved(bytes: number): void {
    this.received += bytes
    this.#parts?.advance(bytes)
  }

  /** Puts a piece in place. Returns what is wrong with it, if anything is. */
  add(offset: number, bytes: number, body: Body): string | undefined {
    const total = this.arrival.bytes
    if (offset !== this.received || offset + bytes > total)
      return `a piece of ${bytes} bytes at ${offset} where ${this.received} of ${total} bytes are there`
    const piece = body.bytes.subarray(body.offset, body.offset + bytes)
    this.received += bytes
    if (this.#parts !== undefined) this.#parts.add(piece)
    else if (bytes === total && body.owned && !this.isDirect) {
      this.held = isRaw(this.arrival.type) ? take(this.arrival.type, body, bytes) : piece
    } else {
      const memory = this.memory()
      // There may be none any more: what the target was may have been transferred to a thread.
      if (byteLengthOf(memory) > 0) memory.set(piece, offset)
    }
    return undefined
  }

  #allocate(): Uint8Array {
    const { type, bytes } = this.arrival
    const target = this.isDirect ? this.#target : undefined
    if (target !== undefined)
      return new Uint8Array(target.buffer, target.byteOffset, Math.min(bytes, target.byteLength))
    const { value, memory } = allocate(type, bytes)
    this.held = value ?? memory
    return memory
  }
}
