/**
 * The control channel between a rank and its agent: a socket pair that the rank inherits as descriptor `ZMPI_CONTROL_FD`. A rank that
 * another program starts, such as npm, does not inherit it and connects to `ZMPI_CONTROL_PATH`. Each line is one JSON document. The end
 * of the stream means that the other side is gone.
 */
import { closeSync, fstatSync, openSync, readSync, writeFileSync, writeSync } from 'node:fs'
import type { Socket } from 'node:net'
import { StringDecoder } from 'node:string_decoder'
import { readOr } from '../errors.ts'
import type { Batch } from '../insight/record.ts'
import type { SavingOrder, SavingReport } from './saving.ts'
import { descriptorOf } from '../node-internals.ts'
import type { Protection } from '../transport/zeromq/keys.ts'
import type { RankEnvironment } from './environment.ts'

/** From a rank to its agent. `I` is the rank. */
export type RankMessage =
  /** I am this rank. Said first by a rank that has connected to `ZMPI_CONTROL_PATH`. */
  | { readonly type: 'rank'; readonly rank: number }
  /** I communicate: tell me who leaves. Said first, at the first operation. */
  | { readonly type: 'join' }
  /** My sockets are open: others reach me at `address`. Said once, when there is need of sockets. */
  | { readonly type: 'open'; readonly address: string; readonly host: string }
  /** At which address is each of these ranks? Answered rank by rank, when it is known or when the rank has ended. */
  | { readonly type: 'where'; readonly ranks: readonly number[] }
  /** My script has ended normally and all that I sent was taken. `unawaited`: calls for whose results nobody has waited. */
  | ({ readonly type: 'ended'; readonly unawaited?: readonly string[] } & FinalAccount)
  /** `process.exit` was called: `queued` messages have not left this process, others may be lost on their way. */
  | ({ readonly type: 'exiting'; readonly code: number; readonly queued: number; readonly pid?: number } & FinalAccount)
  /** Whether the job goes on should I fail. Then operations that wait for me fail, and nothing else. */
  | { readonly type: 'expendable'; readonly isExpendable: boolean }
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
  /** I wait for messages, and it seems that nothing else can wake me. */
  | { readonly type: 'blocked' }
  /** I was wrong, or something has happened since. */
  | { readonly type: 'running' }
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
  /** Send each of these ranks a packet, whatever it holds: who misses one before it finds out by that. */
  | { readonly type: 'nudge'; readonly peers: readonly number[] }
  /** For your agent, which sends you this signal. */
  | { readonly type: 'signal'; readonly signal: NodeJS.Signals }
  | { readonly type: 'saving'; readonly order: SavingOrder }
  | { readonly type: 'answer'; readonly number: number; readonly content: unknown }
  // To ranks that another launcher has started:
  /** That launcher calls you so. */
  | { readonly type: 'place'; readonly rank: number; readonly size: number }
  /** All ranks have come: you are a member. */
  | { readonly type: 'entry'; readonly entry: Entry }
  /** You cannot become a member. */
  | { readonly type: 'refused'; readonly reason: string }
  /** I have heard that you end. */
  | { readonly type: 'farewell' }
  /** The job has ended early: end with this code. */
  | { readonly type: 'stop'; readonly code: number }
  /** No rank can ever go on: operations fail. */
  | { readonly type: 'deadlock'; readonly text: string }

export type FoundAddress = AgentMessage & { readonly type: 'at' }

/** Packets with messages, sent to or received from peers: pairs [rank of the peer, packets]. */
export type MessageCounts = readonly (readonly [number, number])[]

export interface FinalAccount {
  readonly sent: MessageCounts
  readonly received: MessageCounts
  /** Those sent that only continue a message. */
  readonly pieces?: MessageCounts
  /** Peers that have said at the end that they had taken all. */
  readonly confirmed: readonly number[]
  readonly unreceived: readonly Unreceived[]
  readonly collectives: readonly Called[]
  /** The first messages that it has sent on `world`. */
  readonly sends?: readonly { readonly destination: number; readonly tag: number; readonly at: string }[]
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

/** A value of a request or an answer that may have bytes. */
export interface Enclosure {
  /** The bytes. A number: so many pieces are beside the document, in the file or in frames. */
  pieces?: readonly Uint8Array[] | number | undefined
  /** A few bytes are in the document, in base64. */
  text?: string | undefined
  /** A file for the bytes of the request, and then for those of its answer. The rank has it open. */
  readonly path?: string | undefined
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
  if (message.type === 'answer') return message.content as Enclosure | undefined
  if (message.type !== 'request') return undefined
  const { values, reply } = message.content as { readonly values?: readonly Enclosure[]; readonly reply?: Enclosure }
  return reply ?? values?.at(-1)
}

/** From so many bytes on, a file is quicker than text. */
export const LARGE = 16 * 1024
/** A process uses memory of this size again and again, while the system has to clear that of larger arrays each time. */
const PIECE = 64 * 1024

/** Node reads and writes less than 2 GiB at a time, and a text holds less than 512 MiB. */
export const SLICE = 64 * 2 ** 20

/** Views of at most `SLICE` bytes each. */
export function slicesOf<B extends Uint8Array>(bytes: B): B[] {
  const slices: B[] = []
  for (let at = 0; at < bytes.length; at += SLICE) slices.push(bytes.subarray(at, at + SLICE) as B)
  return slices
}

function enclose(enclosure: Enclosure): void {
  const { pieces, path = '' } = enclosure
  if (typeof pieces !== 'object') return
  enclosure.pieces = pieces.length
  const isLarge = pieces.reduce((sum, { length }) => sum + length, 0) >= LARGE
  try {
    if (isLarge)
      return withFile(path, 'w', (file) => pieces.flatMap(slicesOf).forEach((piece) => writeFileSync(file, piece)))
  } catch {
    // There is no file, or its rank has died.
  }
  enclosure.text = Buffer.concat(pieces).toString('base64')
}

function readPieces(path: string): Uint8Array[] {
  const pieces: Uint8Array[] = []
  withFile(path, 'r', (file) => {
    for (let length = PIECE; length === PIECE;) {
      const piece = Buffer.allocUnsafeSlow(PIECE)
      length = readSync(file, piece)
      pieces.push(piece.subarray(0, length))
    }
  })
  return pieces
}

function withFile(path: string, flags: string, use: (file: number) => void): void {
  const file = openSync(path, flags)
  try {
    use(file)
  } finally {
    closeSync(file)
  }
}

/** Cuts a stream of text into documents, whatever the chunks. */
export class LineDecoder<T> {
  #rest = ''
  readonly #handle: (message: T) => void

  constructor(handle: (message: T) => void) {
    this.#handle = handle
  }

  push(text: string): void {
    // To search a long document again with each chunk would take minutes.
    if (!text.includes('\n')) {
      this.#rest += text
      return
    }
    const lines = (this.#rest + text).split('\n')
    this.#rest = lines.pop() ?? ''
    for (const line of lines) if (line !== '') this.#read(JSON.parse(line) as T)
  }

  #read(message: T): void {
    const enclosure = enclosureOf(message as RankMessage)
    if (enclosure?.pieces !== undefined)
      try {
        const { text, path = '' } = enclosure
        const pieces = text === undefined ? readPieces(path) : [Buffer.from(text, 'base64')]
        Object.assign(enclosure, { pieces, text: undefined, path: undefined })
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code === 'EMFILE') throw error
        // The rank has died, and its request with it.
        return
      }
    this.#handle(message)
  }
}

export function encodeLine(message: RankMessage | AgentMessage): string {
  enclose(enclosureOf(message) ?? {})
  return `${JSON.stringify(message)}\n`
}

/** The state of a rank, from which the launcher detects deadlocks. All ranks are world ranks, except in texts. */
export interface RankState {
  /** `ending`: the script has ended, and others have not yet taken what it sent. `elsewhere`: the program is busy with something else. */
  readonly phase: 'waiting' | 'ending' | 'elsewhere'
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
export type Write = (bytes: Buffer) => number

/** Milliseconds between two attempts to write to a full channel, or to read from an empty one. */
const PAUSE = 5

export function pauseProcess(): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, PAUSE)
}

/** Writes without the socket, which Node would close if the other side has gone. Then the last messages of that side would be lost. */
export class ControlWriter {
  readonly #write: Write
  #rest: Buffer = Buffer.alloc(0)
  /** Texts that follow the rest. To append each of them would copy all that waits. */
  readonly #later: Buffer[] = []
  #timer: NodeJS.Timeout | undefined

  constructor(socket: Socket, write: Write = (bytes) => writeSync(descriptorOf(socket), bytes)) {
    this.#write = write
  }

  /** Writes as far as there is room, and the rest a little later. Drops the text if the other side has gone. */
  write(text: string): void {
    this.#later.push(Buffer.from(text))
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
        if (this.#rest.length === 0) this.#rest = Buffer.concat(this.#later.splice(0))
        this.#rest = this.#rest.subarray(this.#write(this.#rest))
      }
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'EAGAIN') {
        // If something was written, the other side is reading: on macOS, a channel holds only 8 KiB.
        this.#timer = setTimeout(() => this.#try(), hasWritten ? 0 : PAUSE).unref()
        return
      }
      // Any other error means that nobody listens any more: the end of the channel tells.
      this.#rest = Buffer.alloc(0)
      this.#later.length = 0
    }
  }
}

/** The rank's end. It does not keep the process alive. `sendNow` first writes all earlier messages, so no line is ever torn. */
export class ControlClient {
  readonly #socket: Socket
  readonly #writer: ControlWriter
  readonly #text = new StringDecoder()
  readonly #decoder = new LineDecoder<AgentMessage>((message) => this.#messages.push(message))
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
      this.#decoder.push(this.#text.write(bytes))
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
        this.#decoder.push(this.#text.write(bytes.subarray(0, length)))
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

  send(message: RankMessage): void {
    this.#writer.write(encodeLine(message))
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
