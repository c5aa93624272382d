/**
 * One end of the connection to another process: numbers the packets in both directions and keeps the credit of both sides.
 *
 * Credit bounds how much a rank holds of messages that its program has not received. A sender takes credit for each
 * message. The receiver returns it when the program has received the message, with the next packet to the sender or, once
 * it owes half of all credit, in a packet of its own.
 *
 * A payload without credit stays at its sender. If the receiver cannot read it there, it moves only while the sender's event loop runs. So
 * a sender that computes would delay its receiver in every round. After such a delay, the sender asks for a larger window.
 */
import type { FastPath, PacketLimits, Transport } from '../transport/transport.ts'
import { FLAG_FOLLOWED, FLAG_SYNCHRONOUS, Header, Kind } from '../wire/header.ts'
import type { Outgoing } from './outgoing.ts'

const MIB = 1024 * 1024
/** Bytes that all peers together may have under way to one rank, and the limits for each of them. */
const ALL_BYTES = 64 * MIB
const MOST_BYTES = 4 * MIB
const LEAST_BYTES = MIB / 4
/** Messages that all peers together may have under way to one rank, or announced. Each takes some 250 bytes there. */
const ALL_SLOTS = 2 ** 17
const MOST_SLOTS = 2 ** 16
const LEAST_SLOTS = 1024
/** A header has 32 bits for credit. */
const MOST_GROWTH = 2 ** 31

/** A withdrawn message has two packets: its announcement and its withdrawal. */
export const WITHDRAWN_PACKETS = 2

/** The credit that each rank of a job gives to each other one. */
export function creditOf(size: number): { windowBytes: number; windowSlots: number } {
  return {
    windowBytes: Math.max(LEAST_BYTES, Math.min(MOST_BYTES, Math.floor(ALL_BYTES / size))),
    windowSlots: Math.max(LEAST_SLOTS, Math.min(MOST_SLOTS, Math.floor(ALL_SLOTS / size))),
  }
}

/** Every message costs the bytes of its payload and so many more, which is about the memory that the receiver needs to keep it. */
export const OVERHEAD_BYTES = 512

/**
 * The credit of one pair of ranks, in bytes and in messages ("slots"). Pure arithmetic.
 *
 * Invariant: bytes under way or unreceived + owed + available = `windowBytes` + `growth`, and the same for slots. A whole message
 * takes at most half of the first window, and so much is returned at once. So a pair that has received everything can always send.
 */
export class Window {
  availableBytes: number
  availableSlots: number
  owedBytes = 0
  owedSlots = 0
  /** Bytes by which the window for this rank's messages has grown. */
  growth = 0
  readonly #halfBytes: number
  readonly #halfSlots: number

  constructor(windowBytes: number, windowSlots: number) {
    this.availableBytes = windowBytes
    this.availableSlots = windowSlots
    this.#halfBytes = windowBytes / 2
    this.#halfSlots = windowSlots / 2
  }

  /** Takes the credit for a whole message. Returns false, and takes nothing, if there is not enough. */
  takeEager(bytes: number): boolean {
    const cost = bytes + OVERHEAD_BYTES
    if (cost > this.availableBytes || this.availableSlots < 1) return false
    this.availableBytes -= cost
    this.availableSlots--
    return true
  }

  takeAnnouncement(): boolean {
    if (this.availableSlots < 1) return false
    this.availableSlots--
    return true
  }

  takePayload(bytes: number): boolean {
    const cost = bytes + OVERHEAD_BYTES
    if (cost > this.availableBytes) return false
    this.availableBytes -= cost
    return true
  }

  takeAnyway(bytes: number): void {
    this.availableBytes -= bytes + OVERHEAD_BYTES
  }

  /**
   * Takes the credit for a payload that could also wait until the receiver asks for it. Returns false if less than three quarters of all
   * credit would be left. Other messages need that, because they cannot wait.
   */
  takeSpare(bytes: number): boolean {
    return this.availableBytes - bytes >= 1.5 * this.#halfBytes && this.takePayload(bytes)
  }

  /** Takes the credit for a payload of any length, if the window has grown and stays roomy. */
  takeLong(bytes: number): boolean {
    return this.growth > 0 && this.availableBytes - bytes >= this.#halfBytes / 2 && this.takePayload(bytes)
  }

  growTo(growth: number): void {
    this.availableBytes += growth - this.growth
    this.growth = growth
  }

  get isRoomy(): boolean {
    return this.availableBytes >= this.#halfBytes / 2
  }

  /** A whole message was received. Returns true when credit must be returned now. */
  oweEager(bytes: number): boolean {
    this.owedBytes += bytes + OVERHEAD_BYTES
    this.owedSlots++
    return this.owedBytes >= this.#halfBytes || this.owedSlots >= this.#halfSlots
  }

  /** The program has received a piece of a payload that was sent unasked. Returns as `oweEager`. */
  owePayload(offset: number, bytes: number): boolean {
    this.owedBytes += offset === 0 ? bytes + OVERHEAD_BYTES : bytes
    return this.owedBytes >= this.#halfBytes
  }

  /** An announced message was matched. Returns as `oweEager`. */
  oweAnnouncement(): boolean {
    this.owedSlots++
    return this.owedSlots >= this.#halfSlots
  }

  /** The peer has returned credit. Returns false if that is more than it could owe. */
  refill(bytes: number, slots: number): boolean {
    this.availableBytes += bytes
    this.availableSlots += slots
    return this.availableBytes <= 2 * this.#halfBytes + this.growth && this.availableSlots <= 2 * this.#halfSlots
  }
}

export interface Connecting {
  readonly transport: Transport
  readonly windowBytes: number
  readonly windowSlots: number
  /** Bytes by which this rank may still let the windows of its peers grow. */
  readonly spareCredit: { bytes: number }
  /** The header of the next packet. */
  readonly header: Header
}

export class Connection {
  /** World rank of the other process. */
  readonly rank: number
  readonly transport: Transport
  readonly window: Window
  /** The largest message that goes whole. */
  readonly eagerLimit: number
  /** The largest payload that leaves before a silent peer asks for it, and the size of the pieces of payloads that nobody asked for. */
  readonly unaskedLimit: number
  readonly pieceBytes: number
  readonly fastPath: FastPath | undefined
  /** Numbers of the next packets in both directions. */
  sequenceOut = 0
  sequenceIn = 0
  /** The number of packets that carried messages, for the account at the end. */
  messagesSent = 0
  messagesReceived = 0
  /** Those of them that are no message of their own: the pieces of an announced message, and the packets of a withdrawn one. */
  piecesSent = 0
  piecesReceived = 0
  /** True while earlier sends wait or the peer has left: no message may leave at once. */
  isBlocked = false
  /** True while a send may wait for credit. */
  needsCredit = false
  readonly isOwn: boolean
  /** True once packets reach the other process even if this program computes. */
  isReached: boolean
  readonly #header: Header
  readonly #spareCredit: Connecting['spareCredit']
  /** The growth for which this rank has asked, and the growth that it has given to the peer. */
  #growthAsked = 0
  #growthGiven = 0

  constructor(rank: number, { transport, windowBytes, windowSlots, spareCredit, header }: Connecting) {
    const limits: PacketLimits = transport.limits(rank)
    const most = windowBytes / 2 - OVERHEAD_BYTES
    this.rank = rank
    this.transport = transport
    this.window = new Window(windowBytes, windowSlots)
    this.eagerLimit = Math.min(limits.eagerBytes, most)
    this.unaskedLimit = Math.min(limits.unaskedBytes ?? 0, most)
    this.pieceBytes = Math.min(limits.fragmentBytes, this.eagerLimit)
    this.fastPath = transport.fastPath?.(rank)
    this.isOwn = this.isReached = rank === header.source
    this.#header = header
    this.#spareCredit = spareCredit
  }

  /** Sends a whole message now. Returns false if it is too large, there is no credit for it, or an earlier one waits. */
  sendNow(
    context: number,
    tag: number,
    type: number,
    bytes: number,
    signature: number,
    body: ArrayBufferView,
  ): boolean {
    if (bytes > this.eagerLimit || this.isBlocked || !this.window.takeEager(bytes)) return false
    this.eager(context, tag, type, bytes, signature, 0, 0, body)
    return true
  }

  /** Sends a whole message for which credit was taken. */
  eager(
    context: number,
    tag: number,
    type: number,
    bytes: number,
    signature: number,
    id: number,
    flags: number,
    body: ArrayBufferView,
  ): void {
    this.messagesSent++
    this.#send(Kind.eager, id, 0, 0, flags, bytes, bytes === 0 ? undefined : body, context, tag, type, signature)
  }

  announce({ context, tag, type, synchronous, id, bytes, signature }: Outgoing, isFollowed: boolean): void {
    const flags = (synchronous ? FLAG_SYNCHRONOUS : 0) | (isFollowed ? FLAG_FOLLOWED : 0)
    this.messagesSent++
    this.#send(Kind.announce, id, 0, 0, flags, bytes, undefined, context, tag, type, signature)
  }

  /** Sends a piece of the payload of announced message `id`, for operation `peerId` of the peer. */
  data(id: number, peerId: number, offset: number, piece: Uint8Array): void {
    this.messagesSent++
    this.piecesSent++
    this.#send(Kind.data, id, peerId, offset, 0, piece.length, piece)
  }

  /** Takes back announced message `id`. */
  withdraw(id: number): void {
    this.messagesSent++
    this.piecesSent += WITHDRAWN_PACKETS
    this.signal(Kind.refuse, id)
  }

  /** Sends a packet that carries no message: an answer between two operations. */
  signal(kind: Kind, id = 0, peerId = 0, offset = 0, flags = 0): void {
    this.#send(kind, id, peerId, offset, flags, 0, undefined)
  }

  /** Asks for a window that has so many more bytes. */
  askForGrowth(bytes: number): void {
    const growth = Math.min(MOST_GROWTH, this.window.growth + bytes)
    if (growth <= this.#growthAsked) return
    this.#growthAsked = growth
    this.signal(Kind.grow, 0, 0, growth)
  }

  /** Answers the peer's `askForGrowth` with as much as this rank can spare. */
  protected giveGrowth(growth: number): void {
    const bytes = Math.min(growth - this.#growthGiven, this.#spareCredit.bytes)
    if (bytes <= 0) return
    this.#spareCredit.bytes -= bytes
    this.#growthGiven += bytes
    this.signal(Kind.grown, 0, 0, this.#growthGiven)
  }

  /** The peer has left, so others may have its growth. */
  protected reclaimGrowth(): void {
    this.#spareCredit.bytes += this.#growthGiven
    this.#growthGiven = 0
  }

  /** Tells in words how the ranks disagree on call number `call` of a context. */
  mismatch(context: number, call: number, flags: number, text: string): void {
    const body = Buffer.from(text)
    this.#send(Kind.mismatch, 0, 0, 0, flags, body.length, body, context, call)
  }

  /** Tells that call number `call` of a context has failed here, because the process `lost` has left as the text says. */
  callFailed(context: number, call: number, lost: number, text: string): void {
    const body = Buffer.from(text)
    this.#send(Kind.failed, lost, 0, 0, 0, body.length, body, context, call)
  }

  #send(
    kind: Kind,
    id: number,
    peerId: number,
    offset: number,
    flags: number,
    bytes: number,
    body: ArrayBufferView | undefined,
    context = 0,
    tag = 0,
    type = 0,
    signature = 0,
  ): void {
    const header = this.#header
    const { window } = this
    header.kind = kind
    header.sequence = this.sequenceOut
    header.context = context
    header.tag = tag
    header.type = type
    header.flags = flags
    header.id = id
    header.peerId = peerId
    header.credit = window.owedBytes
    header.bytes = bytes
    header.offset = offset
    header.signature = signature
    header.slots = window.owedSlots
    this.sequenceOut = (this.sequenceOut + 1) >>> 0
    window.owedBytes = 0
    window.owedSlots = 0
    if (this.fastPath?.send(header, body) !== true) this.transport.send(this.rank, header, body)
  }
}
