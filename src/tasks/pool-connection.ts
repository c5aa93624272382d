/**
 * The connection between a started pool and one of its ranks: messages over any stream of bytes. Each message has a head of numbers, and a
 * value. If both sides are on one host, they have a file open for large values, because a stream copies those in small pieces.
 */
import { writeSync } from 'node:fs'
import type { Socket } from 'node:net'
import { join } from 'node:path'
import { descriptorOf } from '../node-internals.ts'
import { LARGE, type Enclosure, type StateRequest } from '../protocol/control.ts'
import { loadNative, type Native } from '../transport/native.ts'
import { closeFile, createFile, type FileOffer } from '../transport/shared-memory/memory-file.ts'
import type { ShareRequest } from './pool-state.ts'
import { memoryOf, type Memory } from '../wire/body.ts'
import { codec, encodeRecord, HEAD_BYTES as RECORD_HEAD, recordsIn, unpackItem, type Encoded } from './values.ts'

/**
 * The topics of messages. In brackets: its number, and its value. The first seven belong to a piece, whose id they have. The id is
 * negative unless the piece is an offer, see `offer`.
 */
export const Topic = Object.freeze({
  /** To a rank: a call. [its task, as `loaded` counts them; a list of its arguments] */
  call: 0,
  /** Items of a map. [the same; the items] */
  items: 1,
  /** From a rank: the only result of a piece. [the milliseconds that it took; the result] */
  result: 2,
  /** Any other last reply. [; a `Reply`] */
  last: 3,
  /** The reply of a piece that goes on. [; a `Reply`] */
  reply: 4,
  /** Its task has returned a promise, and so have those before it. [the milliseconds until then; whether the rank wants to be replaced] */
  awaits: 5,
  /** To a rank: the items that have not started are not needed. */
  leave: 6,
  /** Answer that you react. */
  ask: 7,
  reacts: 8,
  end: 9,
  /** It has the module. [; the names of the tasks, and the offer of a file] */
  loaded: 10,
  /** The module has thrown. [; a `Thrown`] */
  failed: 11,
})

/** A request over the launcher. From a rank on another host, bytes of the connection, or the wish for such. Both are answered with bytes. */
export type PoolRequest =
  | { readonly kind: 'exchange'; readonly reply?: Enclosure }
  | ShareRequest
  | (StateRequest & { readonly kind?: undefined })

/** Where a rank connects that is on the pool's host. */
export function socketPath(directory: string, rank: number): string {
  return join(directory, `pool-${rank}`)
}

/**
 * Writes at once as far as there is room. A socket's own `write` takes some µs longer, and keeps the bytes. Returns false if the other side
 * has gone.
 */
export function writeTo(socket: Socket, bytes: Buffer, length = bytes.length): boolean {
  let written = 0
  try {
    if (socket.writableLength === 0) written = writeSync(descriptorOf(socket), bytes, 0, length)
  } catch (error) {
    // The socket's own `write` would destroy it, with all that the other side has sent before its end. After other errors, it waits for room.
    if ((error as NodeJS.ErrnoException).code === 'EPIPE') return false
  }
  if (written < length) socket.write(Buffer.from(bytes.subarray(written, length)))
  return true
}

/** Five numbers: kind, id, number, and of the value its type and the bytes that follow. Type -1 - n: it is in room n of the file. */
const HEAD_BYTES = 40
/** A room is for one value. It begins behind a page. */
const ROOM = 2 ** 40
const VALUE_AT = 4096
/** If no room is free, a value goes through the stream. The memory of the first rooms is kept. */
const [ROOMS, KEPT_ROOMS] = [64, 16]
/** Pieces that may be on offer at once. */
const PIECES = 128
/** In the first page: for each room whether it is full, and the ids of the latest pieces, until somebody has taken them. */
const [FULL, OFFERS] = [VALUE_AT / 8, VALUE_AT / 8 + ROOMS]
/** Both sides map the beginning of each room, because to copy there takes a third of the time of a read or write. */
const WINDOW = 4 * 2 ** 20
/** The windows of connections that have ended. Their addresses cannot be given back. */
const free: ArrayBuffer[] = []

/** The next message overwrites the bytes. */
export type WriteBytes = (bytes: Buffer, length: number) => void
type OnMessage = (kind: number, id: number, number: number, value: () => unknown) => void

export class PoolConnection {
  /** The pieces that were offered and are not done: their values, or the rooms where these are. */
  readonly #offers = new Map<number, Encoded>()
  readonly #write: WriteBytes
  readonly #onMessage: OnMessage
  /** The file, as soon as both have it open. */
  file: number | undefined
  readonly #bytes = Buffer.allocUnsafeSlow(LARGE)
  /** The part of an unfinished message that is here, and how much of it is needed to go on. */
  #chunks: Buffer[] = []
  #length = 0
  #wanted = 0
  /** By their rooms. */
  readonly #windows = new Map<number, Memory>()

  constructor(write: WriteBytes, onMessage: OnMessage) {
    this.#write = write
    this.#onMessage = onMessage
  }

  /** Makes the file. Returns what the other side needs to open it. */
  createFile(): FileOffer | undefined {
    const { file, offer } = createFile(false, (ROOMS - 1) * ROOM + WINDOW) ?? {}
    this.file = file
    const native = loadNative()
    // Else the system would have to clear memory for each large argument.
    if (typeof native === 'object') native.keepFreedMemory()
    return offer
  }

  /** True for the first that takes this piece: the rank to run it, or the pool to have it back. */
  take(id: number): boolean {
    return Atomics.compareExchange(this.#window(0).words, OFFERS + (id % PIECES), id, 0) === id
  }

  /**
   * Sends a piece that the pool may take back until the rank has begun it. Throws when a message cannot carry the value.
   * @param isEarly other pieces may be on offer. Returns false if there is no room for this one
   */
  offer(kind: number, id: number, task: number, value: unknown, isEarly: boolean): boolean {
    const { words } = this.#window(0)
    const word = OFFERS + (id % PIECES)
    if (isEarly && Atomics.load(words, word) !== 0) return false
    const record = encodeRecord(value)
    const isLarge = record.length >= LARGE
    const stored = isLarge ? this.#store(record) : undefined
    if (isEarly && isLarge && stored === undefined) return false
    const item = stored ?? { ...record, pieces: [Buffer.concat(record.pieces)] }
    this.#offers.set(id, item)
    Atomics.store(words, word, id)
    this.#post(kind, id, task, item)
    return true
  }

  /** Takes an offer back. Returns its value, or undefined if the rank has begun it. */
  recall(id: number): unknown {
    const item = this.#offers.get(id)
    if (item === undefined || !this.take(id)) return undefined
    this.#offers.delete(id)
    return item.type < 0 ? this.#load(-1 - item.type) : unpackItem(item)
  }

  /** Throws when a message cannot carry the value. */
  send(kind: number, id = 0, number = 0, value?: unknown): void {
    const record = encodeRecord(value)
    const mayStore = record.length >= LARGE && this.file !== undefined && kind <= Topic.last
    this.#post(kind, id, number, (mayStore ? this.#store(record) : undefined) ?? record)
  }

  #post(kind: number, id: number, number: number, { type, length, pieces }: Encoded): void {
    const size = length - RECORD_HEAD
    const bytes = HEAD_BYTES + size > LARGE ? Buffer.allocUnsafeSlow(HEAD_BYTES + size) : this.#bytes
    let at = 0
    for (const word of [kind, id, number, type, size]) at = bytes.writeDoubleLE(word, at)
    for (const piece of pieces) {
      bytes.set(piece, at)
      at += piece.length
    }
    this.#write(bytes, at)
  }

  /** Takes the next bytes of the stream, which may be overwritten afterwards. */
  receive(bytes: Buffer, length = bytes.length): void {
    if (this.#length > 0) {
      this.#keep(bytes, 0, length)
      if (this.#length < this.#wanted) return
      bytes = Buffer.concat(this.#chunks.splice(0))
      length = bytes.length
      this.#length = 0
    }
    let at = 0
    for (this.#wanted = HEAD_BYTES; length - at >= this.#wanted; this.#wanted = HEAD_BYTES) {
      const size = bytes.readDoubleLE(at + 32)
      this.#wanted += size
      if (length - at < this.#wanted) break
      const kind = bytes.readDoubleLE(at)
      const id = bytes.readDoubleLE(at + 8)
      const number = bytes.readDoubleLE(at + 16)
      const type = bytes.readDoubleLE(at + 24)
      const body = { bytes, offset: at + HEAD_BYTES, owned: false, memory: undefined }
      at += this.#wanted
      const value = type < 0 ? undefined : codec.unpack(type, body, size)
      if (kind === Topic.result || kind === Topic.last) this.#offers.delete(id)
      this.#onMessage(kind, id, number, () => (type < 0 ? this.#load(-1 - type) : value))
    }
    if (at < length) this.#keep(bytes, at, length)
  }

  close(): void {
    this.file = closeFile(this.file)
    const native = loadNative()
    for (const { bytes } of this.#windows.values()) {
      const memory = bytes.buffer as ArrayBuffer
      if (typeof native === 'object') native.unmapper(memory)()
      free.push(memory)
    }
    this.#windows.clear()
    this.#offers.clear()
  }

  #keep(bytes: Buffer, from: number, to: number): void {
    this.#chunks.push(Buffer.from(bytes.subarray(from, to)))
    this.#length += to - from
  }

  /** Puts a value into a free room. Returns what a message says of that, or undefined if there is none. */
  #store(record: Encoded): Encoded | undefined {
    const { words } = this.#window(0)
    let room = 0
    while (room < ROOMS && Atomics.compareExchange(words, FULL + room, 0, 1) !== 0) room++
    if (room === ROOMS) return undefined
    const stored = { type: -1 - room, length: RECORD_HEAD, pieces: [] }
    if (record.length > WINDOW - VALUE_AT) {
      recordsIn(this.file as number).set(room * ROOM + VALUE_AT, record)
      return stored
    }
    const { bytes, doubles } = this.#window(room)
    doubles.set([record.type, record.length], VALUE_AT / 8)
    let end = VALUE_AT + RECORD_HEAD
    for (const piece of record.pieces) {
      bytes.set(piece, end)
      end += piece.length
    }
    return stored
  }

  #load(room: number): unknown {
    const window = this.#window(room)
    const [type = 0, length = 0] = window.doubles.subarray(VALUE_AT / 8)
    const body = { bytes: window.bytes, offset: VALUE_AT + RECORD_HEAD, owned: false, memory: window }
    const records = recordsIn(this.file as number)
    const at = room * ROOM + VALUE_AT
    const isMapped = length <= WINDOW - VALUE_AT
    const value = isMapped ? codec.unpack(type, body, length - RECORD_HEAD) : records.get(at).decode()
    if (!isMapped) records.delete(at, length, at)
    else if (room >= KEPT_ROOMS) (loadNative() as Native).discard(this.file as number, at, WINDOW)
    Atomics.store(this.#window(0).words, FULL + room, 0)
    return value
  }

  #window(room: number): Memory {
    const known = this.#windows.get(room)
    if (known !== undefined) return known
    const [native, file, at] = [loadNative() as Native, this.file as number, room * ROOM]
    const memory = free.pop() ?? native.map(file, at, WINDOW, 0)
    native.mapOver(memory, file, at, WINDOW, 0)
    const window = memoryOf(Buffer.from(memory))
    this.#windows.set(room, window)
    return window
  }
}
