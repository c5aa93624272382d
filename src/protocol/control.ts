/**
 * The control channel between a rank and its agent: a socket pair that the rank inherits as descriptor `ZMPI_CONTROL_FD`. A rank that
 * another program starts, such as npm, does not inherit it and connects to `ZMPI_CONTROL_PATH`. Each line is one JSON document, and
 * the bytes of its `Enclosure` may follow it. The end of the stream means that the other side is gone.
 */
import { fstatSync, readSync, writeSync } from 'node:fs'
import type { Socket } from 'node:net'
import { readOr } from '../errors.ts'
import { jsonOf } from '../globals.ts'
import type { Batch } from '../insight/record.ts'
import type { SavingOrder, SavingReport } from './saving.ts'
import { descriptorOf } from '../node-internals.ts'
import type { Protection } from '../transport/zeromq/keys.ts'
import { enclose, takeFirst, takePieces, type Enclosure, type OnProgress } from './enclosure.ts'
import type { RankEnvironment } from './environment.ts'

/** From a rank to its agent. `I` is the rank. */
export type RankMessage =
  /** I am this rank. Said first by a rank that has connected to `ZMPI_CONTROL_PATH`. */
  | { readonly type: 'rank'; readonly rank: number }
  /** I communicate: tell me who leaves. Said first, at the first operation. `algorithms`: my `ZMPI_ALGORITHM`. */
  | { readonly type: 'join'; readonly algorithms?: string | undefined }
  /** My sockets are open: others reach me at `address`. Said once, when there is need of sockets. */
  | { readonly type: 'open'; readonly address: string; readonly host: string }
  /** At which address is each of these ranks? Answered rank by rank, when it is known or when the rank has ended. */
  | { readonly type: 'where'; readonly ranks: readonly number[] }
  /** My script has ended normally and all that I sent was taken. `unawaited`: calls for whose results nobody has waited. */
  | ({ readonly type: 'ended'; readonly unawaited?: readonly string[] } & FinalAccount)
  /** `process.exit` was called. */
  | ({ readonly type: 'exiting'; readonly code: number; readonly pid?: number } & Unsent & FinalAccount)
  /** Whether the job goes on should I fail. Then operations that wait for me fail, and nothing else. */
  | { readonly type: 'expendable'; readonly isExpendable: boolean; readonly servesPool?: boolean }
  /** Tasks of my pool have waited for the other ranks for seconds, while I only deal them out. */
  | { readonly type: 'backlog' }
  /** End the whole job with this exit code. */
  | { readonly type: 'abort'; readonly code: number; readonly reason?: string }
  /** The ranks have called different collectives, of which no call has heard. */
  | { readonly type: 'disagreement'; readonly reason: string }
  /** The library itself has found the job broken (lost message, protocol error). */
  | { readonly type: 'broken'; readonly reason: string }
  /** My connection to `peer` has ended, and I have not heard that it has left. Answered by `gone`, whatever is true. */
  | { readonly type: 'cut'; readonly peer: number; readonly reason: string }
  /** A request to whatever runs beside the ranks, see JobRequest.onRequest. Answered by `answer`, at once or later. */
  | { readonly type: 'request'; readonly number: number; readonly content: unknown }
  /** The answer to `resend`. */
  | ({ readonly type: 'resent' } & Enclosure)
  /** I wait for messages, and it seems that nothing else can wake me. */
  | { readonly type: 'blocked' }
  /** I was wrong, or something has happened since. */
  | { readonly type: 'running' }
  /** This error ends my process. Only of ranks whose output the launcher does not read. */
  | { readonly type: 'uncaught'; readonly text: string }
  /** Whether my program listens to SIGTERM. Only of ranks that are not their agent's children. */
  | { readonly type: 'listens'; readonly isListening: boolean }
  /** My process ends with this code. Only of ranks that are not their agent's children. */
  | { readonly type: 'exit'; readonly code: number }
  | { readonly type: 'state'; readonly survey: number; readonly state: RankState }
  /** The calls since the last batch, when they are recorded. */
  | { readonly type: 'recorded'; readonly batch: Batch }
  | { readonly type: 'saving'; readonly report: SavingReport }

/** How ranks reach each other by ZeroMQ. */
export interface Network {
  /** Where a rank listens: `tcp://address:*`. */
  readonly bind: string
  readonly keys: Protection
  /** Seconds for which the network may fail without a loss. @default 5 */
  readonly lease?: number
  /** A number for the host of each rank, where that is known. */
  readonly hosts?: readonly number[]
}

/** All that a rank needs before its first packet. */
export interface Entry {
  readonly environment: RankEnvironment
  /** undefined: by the job's directory. */
  readonly network: Network | undefined
  /** Replaces the rank's own `ZMPI_ALGORITHM`, if another launcher has given the ranks different values. */
  readonly algorithms?: string | undefined
}

/** From an agent to a rank. `You` are the rank. */
export type AgentMessage =
  /** The first of all, at the start, when the job has several hosts: keys never stand in an environment. */
  | { readonly type: 'network'; readonly network: Network }
  | { readonly type: 'at'; readonly rank: number; readonly address: string; readonly host: string }
  /** A rank has left; operations that wait for it fail. `sent`: messages that it sent to you, if it told. */
  | {
      readonly type: 'gone'
      readonly rank: number
      readonly how: 'ended' | 'exited' | 'failed' | 'lost'
      readonly detail: string
      readonly sent: number | undefined
    }
  /** Answer with your `state`. With `exact`, make sure that only a message can wake you before you say so. */
  | { readonly type: 'report'; readonly survey: number; readonly exact: boolean }
  /** All ranks are blocked, and no packet is under way. So wait no longer for late receivers. */
  | { readonly type: 'allBlocked' }
  /** Send each of these ranks a packet, whatever it holds: who misses one before it finds out by that. */
  | { readonly type: 'nudge'; readonly peers: readonly number[] }
  /** For your agent, which sends you this signal. */
  | { readonly type: 'signal'; readonly signal: NodeJS.Signals }
  | { readonly type: 'saving'; readonly order: SavingOrder }
  | { readonly type: 'answer'; readonly number: number; readonly content: unknown }
  /** I cannot read the file of your request: send its bytes on this channel. */
  | ({ readonly type: 'resend' } & Pick<Enclosure, 'file'>)
  // To ranks that another launcher has started:
  /** That launcher calls you so. */
  | { readonly type: 'place'; readonly rank: number; readonly size: number }
  /** All ranks have come: you are a member. */
  | { readonly type: 'entry'; readonly entry: Entry }
  /** You cannot become a member. */
  | { readonly type: 'refused'; readonly reason: string }
  /** Your end has not failed the job, whatever your exit code is. */
  | { readonly type: 'excused' }
  /** I have heard that you end. */
  | { readonly type: 'farewell' }
  /** The job has ended early: end with this code. `isAtOnce`: even if your program listens to SIGTERM. */
  | { readonly type: 'stop'; readonly code: number; readonly isAtOnce?: boolean }
  /** No rank can ever go on: operations fail. */
  | { readonly type: 'deadlock'; readonly text: string }

export type FoundAddress = AgentMessage & { readonly type: 'at' }

/** Packets with messages, sent to or received from peers: pairs [rank of the peer, packets]. */
export type MessageCounts = readonly (readonly [number, number])[]

/** Milliseconds in which a rank can clean up after an error, or report it, and then end. winston takes 3 s. */
export const TIME_TO_FAIL = 5000

interface Unsent {
  /** Messages that have not left this process. Others may be lost on their way. */
  readonly queued: number
  /** Of them, those whose sends the program has awaited. They would have left if their receivers had stayed. */
  readonly awaited?: MessageCounts
}

export interface FinalAccount {
  readonly sent: MessageCounts
  readonly received: MessageCounts
  /** Of those sent and those received, the ones that only continue a message, or belong to a withdrawn one. */
  readonly pieces?: MessageCounts
  readonly piecesReceived?: MessageCounts
  /** Peers that have left, and for whose last messages it has waited in vain. Undefined: that may be any peer. */
  readonly lostFrom?: readonly number[]
  /** Peers that have said at the end that they had taken all. */
  readonly confirmed: readonly number[]
  readonly unreceived: readonly Unreceived[]
  readonly collectives: readonly Called[]
  /** The first messages that it has sent on `world`. */
  readonly sends?: readonly { readonly destination: number; readonly tag: number; readonly at: string }[]
  /** Ranks that have failed one of its operations within `TIME_TO_FAIL`, because they have ended or have freed the communicator. */
  readonly missed?: readonly number[]
}

/** The collectives that a rank has called on one communicator, for others must have called as many. */
export interface Called {
  readonly context: number
  readonly communicator: string
  readonly calls: number
  /** One was given up, or refused since the ranks disagree: others need not have called as many. */
  readonly isBroken: boolean
  /** The last of them, in words. */
  readonly latest: string
  /** World ranks; undefined: all. */
  readonly members: readonly number[] | undefined
}

export interface Unreceived {
  readonly source: number
  readonly tag: number
  readonly communicator: string
  readonly messages: number
}

/** A request for state that ranks share: calls a method of the object `name`, `create` first. If the name is empty, the program of that rank has ended. */
export interface StateRequest {
  readonly name: string
  readonly method: string
  readonly values: readonly unknown[]
}

/** The last value of a request to a remote array: how many elements are wanted, or the bytes of elements. */
export interface Elements extends Enclosure {
  readonly count?: number
}

export function enclosureOf(message: RankMessage | AgentMessage): Enclosure | undefined {
  if (message.type === 'resent') return message
  if (message.type === 'answer') return message.content as Enclosure | undefined
  if (message.type !== 'request') return undefined
  const { values, reply } = message.content as { readonly values?: readonly Enclosure[]; readonly reply?: Enclosure }
  return reply ?? values?.at(-1)
}

const NEWLINE = 10

/** Cuts a stream of bytes into messages, whatever the chunks. A request whose file cannot be read keeps the number of its `pieces`. */
export class LineDecoder<T> {
  readonly #handle: (message: T) => void
  readonly #onProgress: OnProgress | undefined
  /** The part of a line that is here, or of the bytes that follow it. */
  readonly #pieces: Buffer[] = []
  /** The message whose bytes arrive, and how many of them are missing. */
  #unfinished: T | undefined
  #missing = 0

  constructor(handle: (message: T) => void, onProgress?: OnProgress) {
    this.#handle = handle
    this.#onProgress = onProgress
  }

  /** @param chunk messages keep its memory, so nobody may change it */
  push(chunk: Buffer): void {
    for (let at = 0; at < chunk.length;)
      at = this.#unfinished === undefined ? this.#addToLine(chunk, at) : this.#addBytes(this.#unfinished, chunk, at)
  }

  /** Both return where the chunk goes on. */
  #addToLine(chunk: Buffer, at: number): number {
    const end = chunk.indexOf(NEWLINE, at)
    this.#pieces.push(chunk.subarray(at, end < 0 ? undefined : end))
    if (end < 0) return chunk.length
    const pieces = this.#pieces.splice(0)
    const line = String(pieces.length === 1 ? pieces[0] : Buffer.concat(pieces))
    if (line !== '') this.#read(JSON.parse(line) as T)
    return end + 1
  }

  #addBytes(message: T, chunk: Buffer, at: number): number {
    const piece = chunk.subarray(at, at + this.#missing)
    this.#pieces.push(piece)
    this.#missing -= piece.length
    if (this.#missing === 0) {
      this.#unfinished = undefined
      this.#finish(message, this.#pieces.splice(0))
    }
    return at + piece.length
  }

  #read(message: T): void {
    const { pieces, text, following, file } = enclosureOf(message as RankMessage) ?? {}
    if (pieces === undefined) return this.#handle(message)
    if (text !== undefined) return this.#finish(message, [Buffer.from(text, 'base64')])
    if (following !== undefined) {
      if (!Number.isSafeInteger(following) || following <= 0) throw new Error(`a line announces ${following} bytes`)
      this.#unfinished = message
      this.#missing = following
      return
    }
    let taken: Uint8Array[]
    try {
      taken = takePieces(file, this.#onProgress)
    } catch (error) {
      if ((message as RankMessage).type !== 'request') throw error
      return this.#handle(message)
    }
    this.#finish(message, taken)
  }

  #finish(message: T, pieces: readonly Uint8Array[]): void {
    const enclosure = enclosureOf(message as RankMessage) as Enclosure
    Object.assign(enclosure, { pieces, text: undefined, following: undefined, file: undefined })
    this.#handle(message)
  }
}

/** Returns the line, and views of the message's own bytes if they follow it. */
export function encodeLine(
  message: RankMessage | AgentMessage,
  onProgress?: OnProgress,
): [line: Buffer, ...following: Uint8Array[]] {
  const following = enclose(enclosureOf(message) ?? {}, onProgress)
  return [Buffer.from(`${jsonOf(message)}\n`), ...following]
}

/** The state of a rank, from which the launcher detects deadlocks. All ranks are world ranks, except in texts. */
export interface RankState {
  /**
   * `ending`: the script has ended, and others have not yet taken what it sent. `exiting`: the same after `process.exit(0)`. `elsewhere`:
   * the program is busy with something else.
   */
  readonly phase: 'waiting' | 'ending' | 'exiting' | 'elsewhere'
  /** Its program has called `finalize`. */
  readonly isFinalizing?: boolean
  /** Its `process.exitCode`, or 0. */
  readonly exitCode?: number
  /** Nothing but a message can wake it. */
  readonly blocked: boolean
  /** Grows with every packet and operation: while it stays the same, nothing has happened. */
  readonly progress: number
  /** Seconds for which it has stayed the same. */
  readonly seconds: number
  /** The operations that wait, at most `MOST_TOLD`. */
  readonly operations: readonly OperationState[]
  readonly more: number
  /** Messages that are here and that nobody has received. */
  readonly unreceived: readonly Unreceived[]
  /** Packets exchanged with each peer. */
  readonly packets: readonly (readonly [peer: number, sent: number, received: number])[]
  /** Number of the latest collective on each communicator, by context. */
  readonly collectives: readonly (readonly [context: number, latest: number])[]
  /** Resources that may wake it, as Node names them: `Timeout`, `TCPServerWrap`. */
  readonly resources: readonly string[]
}

export interface OperationState {
  /** `change`: it waits for a change of something that ranks share. */
  readonly kind: 'receive' | 'send' | 'collective' | 'change'
  /** `receive`, `allreduce`. */
  readonly operation: string
  /** `receive(source 1, tag 5)`, `allreduce(Op.sum) on world.split(0)`. */
  readonly text: string
  /** `ring.ts:12` */
  readonly site: string | undefined
  /** Ranks that could end the wait; empty: any. */
  readonly peers: readonly number[]
  /** undefined: any. For a collective: the number of the call. */
  readonly tag: number | undefined
  readonly context: number
  readonly communicator: string
  /** Ranks of the communicator of a collective; undefined: all. */
  readonly members: readonly number[] | undefined
  /** A send that waits for its receiver by the caller's wish. */
  readonly synchronous: boolean
}

export const MOST_TOLD = 16

/** Writes as many bytes as there is room for, and returns their number. Throws EAGAIN if there is none. */
export type Write = (bytes: Uint8Array) => number

/** Milliseconds between two attempts to write to a full channel, or to read from an empty one. */
const PAUSE = 5

export function pauseProcess(): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, PAUSE)
}

/** Short pieces that wait are joined up to so many bytes, which saves system calls. */
const JOINED = 2 ** 20
/** The errors of a write that may succeed later: the channel is full, or the kernel is short of memory. */
const NO_ROOM = ['EAGAIN', 'ENOBUFS', 'ENOMEM']

/** Writes without the socket, which Node would close if the other side has gone. Then the last messages of that side would be lost. */
export class ControlWriter {
  readonly #write: Write
  #rest: Uint8Array = Buffer.alloc(0)
  /** Pieces that follow the rest. To append each of them would copy all that waits. */
  readonly #later: Uint8Array[] = []
  #timer: NodeJS.Timeout | undefined

  constructor(socket: Socket, write: Write = (bytes) => writeSync(descriptorOf(socket), bytes)) {
    this.#write = write
  }

  /** Writes as far as there is room, and the rest a little later, so nobody may change the pieces. Drops them if the other side has gone. */
  write(pieces: readonly Uint8Array[]): void {
    for (const piece of pieces) this.#later.push(piece)
    if (this.#timer === undefined) this.#try()
  }

  finishNow(): void {
    for (this.#try(); this.#rest.length > 0; this.#try()) pauseProcess()
  }

  async finished(): Promise<void> {
    while (this.#rest.length > 0) await new Promise((resolve) => setTimeout(resolve, PAUSE))
  }

  #try(): void {
    clearTimeout(this.#timer)
    this.#timer = undefined
    let hasWritten = false
    try {
      for (; this.#rest.length > 0 || this.#later.length > 0; hasWritten = true) {
        if (this.#rest.length === 0) this.#rest = this.#takeNext()
        this.#rest = this.#rest.subarray(this.#write(this.#rest))
      }
    } catch (error) {
      if (NO_ROOM.includes((error as NodeJS.ErrnoException).code ?? '')) {
        // If something was written, the other side is reading: on macOS, a channel holds only 8 KiB.
        this.#timer = setTimeout(() => this.#try(), hasWritten ? 0 : PAUSE).unref()
        return
      }
      // Any other error means that nobody listens any more: the end of the channel tells.
      this.#rest = Buffer.alloc(0)
      this.#later.length = 0
    }
  }

  #takeNext(): Uint8Array {
    const pieces = takeFirst(this.#later, JOINED)
    const joined = pieces.length === 1 ? pieces[0] : readOr(undefined, () => Buffer.concat(pieces))
    if (joined !== undefined) return joined
    // The system has refused the memory.
    this.#later.unshift(...pieces.slice(1))
    return pieces[0] as Uint8Array
  }
}

/** The rank's end. It does not keep the process alive. `sendNow` first writes all earlier messages, so no line is ever torn. */
export class ControlClient {
  readonly #socket: Socket
  readonly #writer: ControlWriter
  readonly #decoder = new LineDecoder<AgentMessage>((message) => {
    if (message.type !== 'resend') this.#messages.push(message)
    else this.#writer.write(encodeLine({ type: 'resent', pieces: takePieces(message.file) }))
  })
  /** Messages that have arrived and were not passed on yet. */
  readonly #messages: AgentMessage[] = []
  #onMessage: ((message: AgentMessage) => void) | undefined
  #onClosed: (() => void) | undefined
  #isEnded = false

  constructor(socket: Socket, write?: Write) {
    this.#socket = socket
    this.#writer = new ControlWriter(socket, write)
    const ended = (): void => {
      if (this.#isEnded) return
      this.#isEnded = true
      this.#onClosed?.()
    }
    socket.on('data', (bytes: Buffer) => {
      this.#decoder.push(bytes)
      this.#deliver()
    })
    socket.on('error', ended)
    socket.on('end', ended)
    socket.unref()
  }

  /** Passes on all messages that were not received yet. `onClosed` is called when the agent is gone. */
  listen(onMessage: (message: AgentMessage) => void, onClosed: () => void): void {
    this.#onMessage = onMessage
    this.#onClosed = onClosed
    if (this.#messages.length > 0 || this.#isEnded)
      setImmediate(() => {
        this.#deliver()
        if (this.#isEnded) onClosed()
      })
  }

  /** The next message. Undefined if the agent is gone, or none has arrived and the process does not wait for it. */
  receive(waits = true): AgentMessage | undefined {
    const bytes = Buffer.alloc(4096)
    while (this.#messages.length === 0 && !this.#isEnded) {
      try {
        const length = readSync(descriptorOf(this.#socket), bytes)
        if (length === 0) break
        this.#decoder.push(Buffer.from(bytes.subarray(0, length)))
      } catch (error) {
        if (!waits || (error as NodeJS.ErrnoException).code !== 'EAGAIN') break
        pauseProcess()
      }
    }
    const message = this.#messages.shift()
    // Others have come with it, and the socket does not tell of them any more.
    if (this.#messages.length > 0) setImmediate(() => this.#deliver())
    return message
  }

  /** The caller may change the bytes of the message afterwards. */
  send(message: RankMessage): void {
    const [line, ...following] = encodeLine(message)
    this.#writer.write([line, ...following.map((piece) => Buffer.from(piece))])
  }

  /** Writes before the call returns: for a process that is about to exit. Waits while the agent reads. */
  sendNow(message: RankMessage): void {
    this.send(message)
    this.#writer.finishNow()
  }

  hold(active: boolean): void {
    if (active) this.#socket.ref()
    else this.#socket.unref()
  }

  flush(): Promise<void> {
    return this.#writer.finished()
  }

  /** Sends what is left, then closes. */
  async close(): Promise<void> {
    this.#socket.ref()
    await this.flush()
    await new Promise<void>((resolve) => this.#socket.end(resolve))
    this.#socket.destroy()
  }

  #deliver(): void {
    if (this.#onMessage === undefined) return
    for (let message = this.#messages.shift(); message !== undefined; message = this.#messages.shift())
      this.#onMessage(message)
  }
}

/** True when this descriptor is a socket, as the one that an agent, or another launcher, has handed down. */
export function isSocket(fd: number): boolean {
  return readOr(false, () => fstatSync(fd).isSocket())
}
