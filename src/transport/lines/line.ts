/**
 * Packets as sealed records on a TCP connection: `LineOutput` writes them, `LineInput` reads them. A record holds some small packets or a
 * large one.
 *
 * If the system takes no more, a piece for which the receiver has asked waits until there is room. Any other packet must leave, because
 * the program may compute after `await send()`. So it makes a detour through ZeroMQ, which has a thread of its own. A packet of which only
 * a part has left then travels both ways. The receiver puts all packets in order by their numbers, and drops those that come twice.
 */
import { Destination, memoryOf, type Body } from '../../wire/body.ts'
import { HEADER_BYTES, Header, bodyBytes, isPieceGone, isWanted, readHeader, writeHeader } from '../../wire/header.ts'
import { byteLengthOf, bytesOf } from '../../wire/types.ts'
import type { Native, Pinned } from '../native.ts'
import { queued, type QueuedPacket } from '../transport.ts'
import { EMPTY_RECORD, LENGTH_BYTES, MOST_CONTENT, lengthAt, type Opener, type Sealer } from './records.ts'
import { CLOSED, type Sockets } from './sockets.ts'

/** The largest body of a packet. */
export const MOST_BODY = MOST_CONTENT - 1024
/** Larger bodies are sealed where they are, in a record of their own. */
const SMALL_BYTES = 8192
const RECORD_BYTES = EMPTY_RECORD + MOST_CONTENT
const INPUT_BYTES = 256 * 1024

/** So many small packets in a row leave at once, each in its own record. The packets after them share records. */
const SINGLES = 4
/** For so many milliseconds, a packet that must leave waits for room before it makes a detour. */
const MOMENT = 0.05

/** The connection of two ranks, with both its directions. */
export interface Line {
  readonly fd: number
  readonly output: LineOutput
  readonly input: LineInput
}

/** Things that the lines of a rank share. */
export interface LineServices {
  readonly job: number
  readonly native: Pick<Native, 'pin' | 'address'>
  readonly sockets: Pick<Sockets, 'send' | 'receive'>
  /** Packets of `batched` that have not been sealed. */
  readonly batch: Pinned
  readonly sealed: Pinned
  batched: LineOutput | undefined
  /** Packets since this rank last looked for arrivals. */
  run: number
}

export function lineServices(
  job: number,
  native: Pick<Native, 'pin' | 'address'>,
  sockets: LineServices['sockets'],
): LineServices {
  const [batch, sealed] = [native.pin(MOST_CONTENT), native.pin(RECORD_BYTES)]
  return { job, native, sockets, batch, sealed, batched: undefined, run: 0 }
}

export class LineOutput {
  /** The connection does not take anything any more. */
  isBroken = false
  readonly #fd: number
  readonly #sealer: Sealer
  readonly #services: LineServices
  /** The memory of `batch`, for headers and for bodies. */
  readonly #words: Int32Array
  readonly #destination: Destination
  readonly #carry: (header: Header, body: ArrayBufferView | undefined) => void
  /** Where the packets in `batch` end. */
  #end = 0
  #isPushDue = false
  /** The part of the latest record that the system has not taken yet. */
  #rest: Pinned | undefined
  #restAt = 0
  #restEnd = 0
  /** Packets that wait for room, oldest first. The rest belongs to the first of them if `#isFirstCut`. */
  readonly #backlog: QueuedPacket[] = []
  #isFirstCut = false
  /** The last wait for room was in vain. */
  #isSlow = false

  /** @param carry sends a packet through ZeroMQ */
  constructor(
    fd: number,
    sealer: Sealer,
    services: LineServices,
    carry: (header: Header, body: ArrayBufferView | undefined) => void,
  ) {
    this.#fd = fd
    this.#sealer = sealer
    this.#services = services
    this.#words = new Int32Array(services.batch.bytes.buffer)
    this.#destination = new Destination(services.batch.bytes.buffer)
    this.#carry = carry
  }

  /** Packets that have not left. */
  get waiting(): number {
    return this.#backlog.length + (this.#end > 0 ? 1 : 0)
  }

  /** True while something waits for room. */
  get isBlocked(): boolean {
    return this.#restAt < this.#restEnd
  }

  /** Returns false, and does nothing, if the packet must take the detour. */
  send(header: Header, body: ArrayBufferView | undefined): boolean {
    if (this.isBroken) return true
    const bytes = body === undefined ? 0 : byteLengthOf(body)
    if (bytes > MOST_BODY) return false
    this.#makeRecord(bytes)
    if (this.isBlocked) {
      if (this.#backlog.length > 0 || isWanted(header)) {
        this.#backlog.push(queued(header, body))
        return true
      }
      if (!this.#waitForRoom()) return false
    }
    this.#add(header, body, bytes)
    return true
  }

  /** Sends a record without packets, by which the peer learns that this rank uses the line. */
  answer(): void {
    this.#write()
  }

  /** Seals and sends the packets that were collected. */
  push(): void {
    if (this.#end > 0) this.#write()
  }

  /** Sends what the system takes now of what waits. Returns false if it takes nothing. */
  flush(): boolean {
    if (!this.isBlocked) return false
    const before = this.#restAt
    if (!this.#sendRest()) return this.#restAt > before
    if (this.#isFirstCut) this.#backlog.shift()
    this.#isFirstCut = false
    let sent = 0
    for (const { header, body } of this.#backlog) {
      if (this.isBlocked || this.isBroken) break
      const left = isPieceGone(header, body) ? undefined : body
      const bytes = left === undefined ? 0 : left.byteLength
      this.#makeRecord(bytes)
      if (this.isBlocked) break
      this.#add(header, left, bytes, true)
      sent++
    }
    if (this.#isFirstCut) sent--
    this.#backlog.splice(0, sent)
    this.push()
    return true
  }

  /** Sends all that waits: through ZeroMQ if there is no room now. */
  detour(): void {
    this.flush()
    for (const { header, body } of this.#backlog) this.#carry(header, isPieceGone(header, body) ? undefined : body)
    this.#backlog.length = 0
    this.#isFirstCut = false
  }

  /** The same, but nothing may be sent afterwards. */
  finish(): void {
    this.push()
    this.detour()
    this.#break()
  }

  close(): void {
    this.#break()
    if (this.#services.batched === this) this.#services.batched = undefined
    this.#sealer.close()
  }

  #break(): void {
    this.isBroken = true
    this.#isFirstCut = false
    this.#backlog.length = this.#end = this.#restAt = this.#restEnd = 0
  }

  /** Makes room for a packet in `batch`. A large one gets a record of its own. */
  #makeRecord(bytes: number): void {
    const services = this.#services
    if (services.batched !== this) {
      services.batched?.push()
      services.batched = this
    }
    if (bytes > SMALL_BYTES || this.#end + HEADER_BYTES + padded(bytes) > MOST_CONTENT) this.push()
  }

  /** @param isQueued the packet is the next of the backlog */
  #add(header: Header, body: ArrayBufferView | undefined, bytes: number, isQueued = false): void {
    const { native } = this.#services
    writeHeader(header, this.#words, this.#end >> 2)
    this.#end += HEADER_BYTES
    if (body !== undefined && bytes > SMALL_BYTES && bytes % 8 === 0) {
      const { buffer, byteOffset } = body
      const large = { bytes: Buffer.from(buffer, byteOffset, bytes), address: native.address(body) }
      this.#write(large, isWanted(header) ? queued(header, body) : undefined, isQueued)
      return
    }
    if (body !== undefined) this.#destination.put(body, this.#end)
    this.#end += padded(bytes)
    if (++this.#services.run <= SINGLES || bytes > SMALL_BYTES) this.#write()
    else if (!this.#isPushDue) {
      this.#isPushDue = true
      queueMicrotask(this.#pushDue)
    }
  }

  /** So a packet has left when an `await` of its send continues. */
  readonly #pushDue = (): void => {
    this.#isPushDue = false
    this.push()
  }

  /**
   * Seals and sends the packets in `batch`.
   *
   * @param body of the last of them, if it is not there
   * @param patient the only packet, if it may wait for room
   */
  #write(body?: Pinned, patient?: QueuedPacket, isQueued = false): void {
    const { batch, sealed, sockets, native } = this.#services
    const end = this.#end
    this.#end = 0
    const length = this.#sealer.seal(batch, end, body, sealed)
    const sent = sockets.send(this.#fd, sealed, 0, length)
    if (sent === length) return this.#sealer.prepare()
    if (sent === CLOSED) return this.#break()
    this.#rest ??= native.pin(RECORD_BYTES)
    this.#restAt = 0
    this.#restEnd = sealed.bytes.copy(this.#rest.bytes, 0, sent, length)
    if (patient !== undefined) {
      this.#isFirstCut = true
      if (!isQueued) this.#backlog.push(patient)
    } else if (!this.#waitForRoom()) this.#carryAll(end, body?.bytes)
  }

  /** Sends the rest of the latest record if the system takes it within a moment, because a reader mostly makes room soon. */
  #waitForRoom(): boolean {
    const start = performance.now()
    while (!this.#sendRest()) {
      this.#isSlow ||= performance.now() - start > MOMENT
      if (this.#isSlow) return false
    }
    return true
  }

  /** Sends what the system takes now. Returns true if nothing is left. */
  #sendRest(): boolean {
    if (this.#rest === undefined || !this.isBlocked) return true
    const sent = this.#services.sockets.send(this.#fd, this.#rest, this.#restAt, this.#restEnd - this.#restAt)
    if (sent === CLOSED) this.#break()
    else this.#restAt += sent
    if (sent > 0) this.#isSlow = false
    return !this.isBlocked
  }

  /** Sends the packets in `batch` also through ZeroMQ, because nobody knows when the rest of their record can leave. */
  #carryAll(end: number, apart: Uint8Array | undefined): void {
    const { bytes } = this.#services.batch
    const header = new Header()
    for (let at = 0; at < end;) {
      readHeader(this.#words, at >> 2, header)
      const length = bodyBytes(header)
      at += HEADER_BYTES
      this.#carry(header, length === 0 ? undefined : (apart ?? bytes.subarray(at, at + length)))
      at += padded(length)
    }
  }
}

export class LineInput {
  /** The connection has ended. */
  isClosed = false
  /** Why this peer cannot be understood. */
  fault: string | undefined
  /** The last call of `fill` may have left something. */
  mayHaveMore = false
  /** The other side has proved that it is the peer, and uses this line. */
  isInUse = false
  /** The next packet waits for an earlier one, which comes through ZeroMQ. Meanwhile `fill` reads nothing. */
  isAhead = false
  readonly #fd: number
  readonly #opener: Opener
  readonly #services: LineServices
  readonly #peer: number
  /** Bytes that have come. Records are opened in their places. */
  readonly #input: Pinned
  /** The same memory. It is no Buffer, because whoever keeps a packet calls `slice`, which must copy. */
  readonly #bytes: Uint8Array
  readonly #memory: NonNullable<Body['memory']>
  /** The next packet, and the end of its record. */
  #at = 0
  #contentEnd = 0
  /** Where the next record begins, and the end of what has come. */
  #start = 0
  #end = 0

  constructor(fd: number, opener: Opener, services: LineServices, peer: number) {
    this.#fd = fd
    this.#opener = opener
    this.#services = services
    this.#peer = peer
    this.#input = services.native.pin(INPUT_BYTES)
    this.#bytes = bytesOf(this.#input.bytes)
    this.#memory = memoryOf(this.#input.bytes)
  }

  /** True if there may be a packet, or an end, of which the socket does not tell. */
  get hasNews(): boolean {
    const isAtEnd = this.fault !== undefined || this.isClosed
    return isAtEnd || this.#at < this.#contentEnd || this.#end - this.#start >= EMPTY_RECORD
  }

  /**
   * Reads the next packet that has come, if it has number `due`. Returns false if there is none, and if the line is at fault. Leaves out
   * packets that have come through ZeroMQ before. A later packet stays until those before it have come.
   */
  next(due: number, header: Header, body: Body): boolean {
    while (this.fault === undefined) {
      if (this.#at === this.#contentEnd) {
        if (!this.#openNext()) return false
        continue
      }
      this.fault = this.#check(header)
      if (this.fault !== undefined) return false
      const ahead = (header.sequence - due) | 0
      this.isAhead = ahead > 0
      if (this.isAhead) return false
      body.bytes = this.#bytes
      body.offset = this.#at + HEADER_BYTES
      body.owned = false
      body.memory = this.#memory
      this.#at += HEADER_BYTES + padded(bodyBytes(header))
      if (ahead === 0) return true
    }
    return false
  }

  /** Takes bytes that have come. Returns false if there are none, or a packet stays. */
  fill(): boolean {
    if (this.isClosed || this.#at < this.#contentEnd) return false
    const { bytes } = this.#input
    this.#opener.prepare()
    if (this.#start === this.#end || this.#start + RECORD_BYTES > bytes.length) {
      if (this.#start < this.#end) bytes.copyWithin(0, this.#start, this.#end)
      this.#end -= this.#start
      this.#at = this.#contentEnd = this.#start = 0
    }
    const room = bytes.length - this.#end
    const received = this.#services.sockets.receive(this.#fd, this.#input, this.#end, room)
    this.mayHaveMore = received === room
    if (received > 0) this.#end += received
    else this.isClosed = received === CLOSED
    return received > 0
  }

  close(): void {
    this.#at = this.#contentEnd = this.#start = this.#end = 0
    this.#opener.close()
  }

  /** Opens the next record. Returns false if it is not whole yet, or if it is wrong. */
  #openNext(): boolean {
    const available = this.#end - this.#start
    if (available < LENGTH_BYTES) return false
    const length = lengthAt(this.#input, this.#start)
    if (length > MOST_CONTENT || length % 8 !== 0) this.fault = `a record of ${length} bytes`
    else if (available < EMPTY_RECORD + length) return false
    else if (!this.#opener.open(this.#input, this.#start, length)) this.fault = 'a record was changed on its way'
    if (this.fault !== undefined) return false
    this.isInUse = true
    this.#at = this.#start + LENGTH_BYTES
    this.#contentEnd = this.#at + length
    this.#start += EMPTY_RECORD + length
    return true
  }

  /** Reads the header of the next packet. Returns what is wrong with it, if anything is. */
  #check(header: Header): string | undefined {
    const left = this.#contentEnd - this.#at - HEADER_BYTES
    if (left < 0) return 'a record ends within a header'
    const wrong = readHeader(this.#memory.words, this.#at >> 2, header)
    if (wrong !== undefined) return wrong
    const { job } = this.#services
    if (header.job !== job) return `a packet of job ${header.job}, this is job ${job}`
    if (header.source !== this.#peer) return `a packet that claims to come from rank ${header.source}`
    return bodyBytes(header) > left ? `a body of ${bodyBytes(header)} bytes in ${left}` : undefined
  }
}

/** Rounds up to a multiple of 8. */
function padded(bytes: number): number {
  return (bytes + 7) & ~7
}
