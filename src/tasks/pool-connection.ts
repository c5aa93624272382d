/**
 * The connection between a started pool and one of its ranks: messages over any stream of bytes. Each message has a head of numbers, and a
 * value. If both sides are on one host, they have a file open for large values.
 *
 * To wake a process and to read a socket takes as long as a short task. So a side that expects a message soon polls its mailbox in that
 * file. A mailbox takes one message, and only the one that is next, so no message passes another one.
 */
import { writeSync } from 'node:fs'
import type { Socket } from 'node:net'
import { join } from 'node:path'
import { descriptorOf } from '../node-internals.ts'
import type { StateRequest } from '../protocol/control.ts'
import { LARGE, type Enclosure } from '../protocol/enclosure.ts'
import { loadNative, type Native } from '../transport/native.ts'
import type { FileOffer } from '../transport/shared-memory/memory-file.ts'
import type { ShareRequest } from './pool-state.ts'
import { RoomFile } from './rooms.ts'
import {
  codec,
  encodeRecord,
  HEAD_BYTES as RECORD_HEAD,
  IncomingValue,
  joinPieces,
  type Encoded,
  type Item,
} from './values.ts'

/** The topics of messages. In brackets: its number, and its value. The first seven belong to a piece, whose id they have. */
export const Topic = Object.freeze({
  /** To a rank: a call. [its task, as `loaded` counts them; a list of its arguments] */
  call: 0,
  /** Items of a map. [the same; `items` and `longestRest` of the `Piece`] */
  items: 1,
  /** From a rank: the only result of a piece. [the milliseconds that it took; the result] */
  result: 2,
  /** The same, from a rank that keeps the place for the next call of the queue. */
  resultAndNext: 3,
  /** Any other last reply. [a sum of `Flag`; a `Reply`] */
  last: 4,
  /** The reply of a piece that goes on. [; a `Reply`] */
  reply: 5,
  /** To a rank: the items that have not started are not needed. */
  leave: 6,
  /** Take calls from the queue. [at most so many] */
  take: 7,
  /** From a rank: it has begun all that it could. [; a `Readiness`] */
  ready: 8,
  /** To a rank: answer that you react. */
  ask: 9,
  /** From a rank: the answer. It also follows a piece that was withdrawn. */
  reacts: 10,
  end: 11,
  /** From a rank: it has the module. [; a `Loaded`] */
  loaded: 12,
  /** The module has thrown. [; a `Thrown`] */
  failed: 13,
})

/** The head repeats these facts of a last reply, because the pool needs them also if it has no memory for the value. */
export const Flag = Object.freeze({ takesNext: 1, isFull: 2 })

/** A rank on another host sends bytes of the connection. Without any, it asks for some. */
export interface Exchange {
  readonly kind: 'exchange'
  readonly reply: Enclosure
  /** The bytes that it has sent before. */
  readonly offset?: number
}

/** A request over the launcher. */
export type PoolRequest =
  | Exchange
  | ShareRequest
  | (StateRequest & { readonly kind?: undefined })
  /** This error ends the rank. The request gets no answer. */
  | { readonly kind: 'uncaught'; readonly reply: Item }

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
  if (written < length) socket.write(lastingPart(bytes, written, length))
  return true
}

/** A part of the bytes that `WriteBytes` gets, which no later message overwrites. */
export function lastingPart(bytes: Buffer, from: number, to: number): Buffer {
  const part = bytes.subarray(from, to)
  return bytes.length > LARGE ? part : Buffer.from(part)
}

/** Five numbers: kind, id, number, and of the value its type and the bytes that follow. A type below 0 is the room of the value, negated. */
const [HEAD_BYTES, TYPE_AT, SIZE_AT] = [40, 24, 32]
/** This word of the file's table tells which piece the rank may begin, or is 0. The side that clears it gets the piece. */
const SENT = 0
const markOf = (id: number): number => (id % 2 ** 30) + 1
/** This word of the table is 1 when the pool has opened the file, too. It may fail to, for example if it has no free descriptor. */
const IS_OPEN = 1

/**
 * A mailbox begins at byte `at` of the table, and has `LARGE` bytes. Its word `state` is 0 if it is closed, the mark of the message that it
 * takes if it is open, and the negated length of the message if it is full.
 */
const MAILBOXES = { pool: { state: 16, at: LARGE }, rank: { state: 32, at: 2 * LARGE } } as const
type Side = keyof typeof MAILBOXES
type Mailbox = (typeof MAILBOXES)[Side]

/** Gets at most `SLICE` bytes. The next message may overwrite a buffer of up to `LARGE` bytes. */
export type WriteBytes = (bytes: Buffer, length: number) => void
/** `value` is valid during the call. It throws if there is no memory for the value, or if the bytes are none. Further messages follow. */
type OnMessage = (kind: number, id: number, number: number, value: () => unknown) => void

type Incoming = Pick<IncomingValue, 'missing' | 'add' | 'decode'>

/** Stands for a value without memory. It drops its missing bytes, so that the next message can be read. */
function droppedValue(missing: number, error: unknown): Incoming {
  const value = {
    // Bytes that are no head would never end.
    missing: Number.isSafeInteger(missing) ? missing : 0,
    add: (piece: Uint8Array): void => void (value.missing -= piece.length),
    decode(): never {
      throw error
    },
  }
  return value
}

export class PoolConnection {
  readonly #write: WriteBytes
  readonly #onMessage: OnMessage
  /** A value goes through the stream if the file has no free room, or if only this side has it open. */
  #file: RoomFile | undefined
  readonly #bytes = Buffer.allocUnsafeSlow(LARGE)
  /** The head of an unfinished message, and how many of its bytes are here. When all are, the value arrives. */
  readonly #head = Buffer.alloc(HEAD_BYTES)
  #headLength = 0
  #incoming: Incoming | undefined
  readonly #inbox: Mailbox
  readonly #outbox: Mailbox
  /** Messages, whichever way they took. */
  #sent = 0
  #received = 0
  /** Until when this side expects a message, and whether the latest one came in time. */
  #deadline = 0
  #wasQuick = false
  /** The number of the latest `expect` that has begun to poll. */
  #polling = 0
  #isClosed = false

  constructor(side: Side, write: WriteBytes, onMessage: OnMessage) {
    this.#inbox = MAILBOXES[side]
    this.#outbox = MAILBOXES[side === 'pool' ? 'rank' : 'pool']
    this.#write = write
    this.#onMessage = onMessage
  }

  /** The rank makes the file. Returns what the pool needs to open it. */
  createFile(): FileOffer | undefined {
    this.#file = RoomFile.create()
    return this.#file?.offer
  }

  openFile(offer: FileOffer): void {
    this.#file = RoomFile.open(offer)
    if (this.#file !== undefined) this.#file.table.words[IS_OPEN] = 1
  }

  /** The table of the file, if both sides have that open. */
  get #words(): Int32Array | undefined {
    const words = this.#file?.table.words
    return words?.[IS_OPEN] === 1 ? words : undefined
  }

  get canWithdraw(): boolean {
    return this.#words !== undefined
  }

  /** The rank is about to begin a piece. Returns false if the pool has withdrawn it. */
  begin(id: number): boolean {
    const words = this.#words
    return words === undefined || Atomics.compareExchange(words, SENT, markOf(id), 0) === markOf(id)
  }

  /** The pool takes the latest piece back. Returns false if the rank has begun it, or if there is no file that tells. */
  withdraw(): boolean {
    const words = this.#words
    return words !== undefined && Atomics.exchange(words, SENT, 0) !== 0
  }

  /** Throws when a message cannot carry the value. */
  send(kind: number, id = 0, number = 0, value?: unknown): void {
    this.sendRecord(kind, id, number, encodeRecord(value))
  }

  sendRecord(kind: number, id: number, number: number, record: Encoded): void {
    const { type, length, pieces } = record
    const words = this.#words
    const isForFile = length >= LARGE && kind <= Topic.reply && words !== undefined
    const room = isForFile ? this.#file?.store(record) : undefined
    if (kind <= Topic.items && words !== undefined) Atomics.store(words, SENT, markOf(id))
    const size = room === undefined ? length - RECORD_HEAD : 0
    if (HEAD_BYTES + size > LARGE) return this.prepare(kind, id, number, record)()
    const bytes = this.#bytes
    let at = this.#writeHead(kind, id, number, room === undefined ? type : -room, size)
    if (room === undefined)
      for (const piece of pieces) {
        bytes.set(piece, at)
        at += piece.length
      }
    if (!this.#post(bytes, at, markOf(this.#sent++))) this.#write(bytes, at)
  }

  /**
   * Copies a message for the stream, and returns the function that sends it. Throws if there is no memory for the copy. The function needs
   * none. It does not mark a piece in the file, so send a piece by it only if `canWithdraw` is false.
   */
  prepare(kind: number, id: number, number: number, { type, length, pieces }: Encoded): () => void {
    const end = this.#writeHead(kind, id, number, type, length - RECORD_HEAD)
    const slices = joinPieces([this.#bytes.subarray(0, end), ...pieces])
    return () => {
      this.#sent++
      for (const slice of slices) this.#write(slice, slice.length)
    }
  }

  /** Returns where the value begins. */
  #writeHead(kind: number, id: number, number: number, type: number, size: number): number {
    let at = 0
    for (const word of [kind, id, number, type, size]) at = this.#bytes.writeDoubleLE(word, at)
    return at
  }

  /** Puts a message into the other side's mailbox. Returns false if that is not open for it. */
  #post(bytes: Buffer, length: number, mark: number): boolean {
    const { state, at } = this.#outbox
    const table = this.#file?.table
    if (table?.words[state] !== mark) return false
    bytes.copy(table.bytes, at, 0, length)
    return Atomics.compareExchange(table.words, state, mark, -length) === mark
  }

  /** The other side may send a message within this time. If it did so the last time, this side polls for as long. */
  expect(milliseconds: number): void {
    const words = this.#words
    if (words === undefined) return
    this.#deadline = performance.now() + milliseconds
    if (!this.#wasQuick) return
    this.#open(words)
    // A task may have called `setImmediate`. Polling begins anew, so that this callback runs before the next task.
    setImmediate(this.#poll, ++this.#polling)
  }

  #open(words: Int32Array): void {
    Atomics.compareExchange(words, this.#inbox.state, 0, markOf(this.#received))
  }

  /** Runs in each turn of the event loop while the mailbox is open or full. */
  readonly #poll = (polling: number): void => {
    const words = this.#words
    if (words === undefined || polling !== this.#polling) return
    const { state } = this.#inbox
    // Another process may need this core.
    if ((words[state] as number) >= 0) (loadNative() as Native).yield()
    if ((words[state] as number) < 0 || performance.now() >= this.#deadline) return this.collect()
    this.#open(words)
    setImmediate(this.#poll, polling)
  }

  /** Closes the mailbox, and takes its message if it has one. */
  collect(): void {
    const table = this.#file?.table
    const { state, at } = this.#inbox
    const length = table === undefined ? 0 : -Atomics.exchange(table.words, state, 0)
    if (table !== undefined && length > 0) this.#read(table.bytes, at, at + length)
  }

  /** Takes the next bytes of the stream, which may be overwritten afterwards. */
  receive(bytes: Buffer, length = bytes.length): void {
    this.collect()
    this.#read(bytes, 0, length)
  }

  /** Passes the whole messages on, and keeps the rest. */
  #read(bytes: Buffer, at: number, end: number): void {
    this.#wasQuick = performance.now() < this.#deadline
    while (at < end && !this.#isClosed) {
      const size = this.#headLength === 0 && end - at >= HEAD_BYTES ? bytes.readDoubleLE(at + SIZE_AT) : Infinity
      if (at + HEAD_BYTES + size > end) {
        at = this.#keep(bytes, at, end)
        continue
      }
      const type = bytes.readDoubleLE(at + TYPE_AT)
      const body = { bytes, offset: at + HEAD_BYTES, owned: false, memory: undefined }
      this.#passOn(bytes, at, () => (type < 0 ? this.#load(-type) : codec.unpack(type, body, size)))
      at += HEAD_BYTES + size
    }
  }

  /** Keeps the next part of a message that does not come at once. Returns where the bytes go on. */
  #keep(bytes: Buffer, at: number, end: number): number {
    const head = this.#head
    const copied = bytes.copy(head, this.#headLength, at, end)
    this.#headLength += copied
    if (this.#headLength < HEAD_BYTES) return end
    const [type, size] = [head.readDoubleLE(TYPE_AT), head.readDoubleLE(SIZE_AT)]
    const valueEnd = at + copied + (this.#incoming?.missing ?? size)
    const next = Math.min(end, valueEnd)
    try {
      this.#incoming ??= new IncomingValue(type, size)
      this.#incoming.add(bytes.subarray(at + copied, next))
    } catch (error) {
      this.#incoming = droppedValue(valueEnd - next, error)
    }
    const incoming = this.#incoming
    if (incoming.missing > 0) return end
    this.#headLength = 0
    this.#incoming = undefined
    this.#passOn(head, 0, () => (type < 0 ? this.#load(-type) : incoming.decode()))
    return next
  }

  #passOn(head: Buffer, at: number, value: () => unknown): void {
    this.#received++
    this.#onMessage(head.readDoubleLE(at), head.readDoubleLE(at + 8), head.readDoubleLE(at + 16), value)
  }

  /** No further message is passed on. */
  close(): void {
    this.#isClosed = true
    this.#file?.close()
    this.#file = undefined
  }

  #load(room: number): unknown {
    const file = this.#file as RoomFile
    try {
      return file.load(room)
    } finally {
      file.discard(room)
      file.free(room)
    }
  }
}
