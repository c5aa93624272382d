/**
 * The transport over ZeroMQ: TCP between hosts, and local sockets on one host.
 *
 * Packets to one peer go through one connection. When it ends, `lost` is called after the last packet, and no later one is read.
 * Small packets are copied into a shared frame, larger bodies into memory of their own, because ZeroMQ reads them later in its own
 * thread, when the program may have transferred its array. Of a long payload only some pieces are copied at a time. The others wait
 * until the peer has acknowledged those. `locate` tells the address of a peer.
 */
import { statSync } from 'node:fs'
import { dirname } from 'node:path'
import { readOr } from '../../errors.ts'
import type { Body } from '../../wire/body.ts'
import { HEADER_BYTES, Header, isPieceGone, writeHeader } from '../../wire/header.ts'
import { bytesOf } from '../../wire/types.ts'
import { loadNative } from '../native.ts'
import type { PacketLimits, Receiver, Transport } from '../transport.ts'
import { CopyPool, LentCopies, Packer, SMALL, acknowledgement, bareAcknowledgement, isBare, unpack } from './frames.ts'
import { ZEROMQ_LIMITS, type Protection } from './keys.ts'
import { ExitWait, Outlet, ReceivingSocket, isEndMark, prepareSockets, type Frames } from './sockets.ts'

type WholeMessage = Uint8Array | [header: Uint8Array, body: Uint8Array]

/** A piece of the caller's memory, and its header. */
interface BodyPiece {
  readonly header: Header
  readonly body: Uint8Array
}

/**
 * The connection to one peer. It connects at the first packet. Packets wait here until the peer's address is known, and behind pieces
 * of the caller's memory that cannot be copied yet.
 */
export class PeerConnection {
  /** Resolves when ZeroMQ takes packets or the connection has failed; undefined from then on. */
  connecting: Promise<void> | undefined
  readonly #failed: (reason: string) => void
  readonly #open: (address: string) => Outlet
  #outlet: Outlet | undefined
  #waiting: (WholeMessage | BodyPiece)[] = []
  #over = false
  readonly #lent: LentCopies

  /** `failed` is called at most once, and not after `close`. */
  constructor(
    name: string,
    address: Promise<string>,
    { keys, lease }: Pick<ZeromqSettings, 'keys' | 'lease'>,
    pool: CopyPool,
    failed: (reason: string) => void,
  ) {
    this.#lent = new LentCopies(pool)
    this.#failed = failed
    this.#open = (known) => new Outlet(name, known, keys, lease)
    this.connecting = this.#connect(address)
  }

  get waiting(): number {
    return this.#waiting.length
  }

  /** Undefined until the peer's address is known, and after the end. */
  get outlet(): Outlet | undefined {
    return this.#outlet
  }

  send(message: WholeMessage): void {
    if (this.#over) return
    if (this.#outlet === undefined || this.#waiting.length > 0) this.#waiting.push(message)
    else this.#hand(this.#outlet, message)
  }

  /** A header and its body, which is copied now. */
  sendLarge(header: Uint8Array, body: Uint8Array): void {
    if (!this.#over) this.send([header, this.#lent.copy(body)])
  }

  /** Sends a piece of the caller's memory, which is copied when it leaves. Until then the caller does not change it. */
  sendPiece(header: Header, body: Uint8Array): void {
    if (this.#over) return
    this.#waiting.push({ header: Object.assign(new Header(), header), body })
    this.#drain()
  }

  /** Sends an acknowledgement before all that waits here. The peer may need it before it can send what this rank waits for. */
  acknowledge(frame: Uint8Array): void {
    if (this.#over) return
    if (this.#outlet === undefined) this.#waiting.unshift(frame)
    else this.#hand(this.#outlet, frame)
  }

  /** Reads the acknowledgement in the valid first frame of a message from the peer, if there is one. */
  acknowledged(frame: Buffer): void {
    if (!this.#lent.some) return
    const received = acknowledgement(frame)
    if (received === undefined) return
    this.#lent.acknowledge(received)
    this.#drain()
  }

  /**
   * Hands over all that waits, without regard to acknowledgements.
   *
   * @param isLast the program will not run any more, so its memory need not be copied
   */
  flush(isLast: boolean): void {
    this.#drain(isLast ? 'as it is' : 'copied')
  }

  /** Connects to a peer whose address is known before its promise has settled. Promises settle neither in a loop of polls nor at the exit. */
  connectTo(address: string): void {
    if (this.#over || this.#outlet !== undefined) return
    this.#outlet = this.#open(address)
    this.#drain()
  }

  /** ZeroMQ still sends the messages that it has taken for `LAST_WORDS`, unless `abandon` is set. */
  close(abandon: boolean): void {
    this.#over = true
    this.#waiting = []
    this.#lent.clear()
    this.#outlet?.close(abandon ? 0 : LAST_WORDS)
    this.#outlet = undefined
  }

  async #connect(address: Promise<string>): Promise<void> {
    try {
      this.connectTo(await address)
    } catch (error) {
      this.#fail(error instanceof Error ? error.message : String(error))
    }
    this.connecting = undefined
  }

  #drain(how: 'in turn' | 'copied' | 'as it is' = 'in turn'): void {
    const outlet = this.#outlet
    if (outlet === undefined) return
    let handed = 0
    for (const next of this.#waiting) {
      if (!('header' in next)) this.#hand(outlet, next)
      else if (how === 'as it is') this.#hand(outlet, [frameOf(next.header), next.body])
      else if (how === 'in turn' && this.#lent.isFull(next.body.byteLength)) break
      else if (isPieceGone(next.header, next.body)) this.#hand(outlet, frameOf(next.header))
      else this.#hand(outlet, [frameOf(next.header), this.#lent.copy(next.body)], true)
      handed++
    }
    this.#waiting.splice(0, handed)
  }

  #hand(outlet: Outlet, message: WholeMessage, isPiece = false): void {
    if (!(message instanceof Uint8Array)) this.#lent.lend(message[1], isPiece)
    outlet.send(message).catch(this.#refused)
  }

  readonly #refused = (): void => {
    this.#fail('connection lost')
  }

  #fail(reason: string): void {
    if (this.#over) return
    this.close(true)
    this.#failed(reason)
  }
}

function frameOf(header: Header): Uint8Array {
  const words = new Int32Array(HEADER_BYTES / 4)
  writeHeader(header, words, 0)
  return new Uint8Array(words.buffer)
}

/** One poll takes at most so many messages, so that a flood cannot hold its caller for ever. */
const POLL_MESSAGES = 1024

/**
 * Takes messages from the inbox: continuously while listening, otherwise those that are there when polled. A pending receive keeps the
 * process alive and cannot be cancelled, so `listen(false)` ends it by an empty message.
 */
class Reader {
  readonly #inbox: ReceivingSocket
  readonly #take: (message: Frames) => void
  #listening = false
  #reading = false
  /** A receive is pending. */
  #waiting = false
  #wakeDue = false
  /** A message that came after `listen(false)`. */
  #held: Frames | undefined
  #closed = false

  constructor(inbox: ReceivingSocket, take: (message: Frames) => void) {
    this.#inbox = inbox
    this.#take = take
  }

  listen(active: boolean): void {
    this.#listening = active
    if (active) {
      if (!this.#reading && !this.#closed) void this.#read()
    } else if (this.#waiting && !this.#wakeDue) {
      this.#wakeDue = true
      setImmediate(this.#wake)
    }
  }

  poll(): void {
    if (this.#closed) return
    this.#takeHeld()
    for (let i = 0; i < POLL_MESSAGES && !this.#closed; i++) {
      const message = this.#inbox.receiveNow()
      if (message === undefined) return
      this.#take(message)
    }
  }

  close(): void {
    this.#closed = true
    this.#listening = false
    this.#held = undefined
    this.#inbox.close()
  }

  /** Waits one turn of the event loop, because most programs listen again before that. */
  readonly #wake = (): void => {
    this.#wakeDue = false
    if (this.#waiting && !this.#listening && !this.#closed) this.#inbox.wake()
  }

  async #read(): Promise<void> {
    this.#reading = true
    try {
      // Delivers the held message after the call of `listen`, not within it.
      if (this.#held !== undefined) await Promise.resolve()
      if (this.#listening) this.#takeHeld()
      while (this.#listening) {
        this.#waiting = true
        const message = await this.#inbox.receive()
        this.#waiting = false
        if (!this.#inbox.conclude()) continue
        this.#held = message
        if (this.#listening) this.#takeHeld()
      }
    } catch (error) {
      // A pending receive rejects when its socket is closed.
      if (!this.#closed) throw error
    } finally {
      this.#waiting = false
      this.#reading = false
    }
  }

  #takeHeld(): void {
    const message = this.#held
    this.#held = undefined
    if (message !== undefined) this.#take(message)
  }
}

/** So many small packets in a row to one peer leave at once, each in its own message. The packets after them share messages. */
const SINGLES = 4
/**
 * Milliseconds for which the last packets of a peer may still arrive after it has closed its end. They only confirm others, and
 * the peer may have left.
 */
const LAST_WORDS = 100

/** Milliseconds for which pieces wait for acknowledgements while this rank does not listen. */
const UNHEARD = 50

interface ZeromqSettings {
  readonly rank: number
  readonly size: number
  readonly job: number
  /** Where to listen: `ipc:///path` (at most 107 bytes, in a directory of this user alone) or `tcp://interface:*`. */
  readonly bind: string
  /** The keys that all ranks share. Required if other users can reach the address. */
  readonly keys?: Protection | undefined
  /** Seconds for which the network may fail without a loss. @default 5 */
  readonly lease?: number | undefined
  readonly receiver: Receiver
  /** Resolves with the address of a peer, rejects when that rank has ended. Asked once a peer, at the first packet. */
  readonly locate: (peer: number) => Promise<string>
  /**
   * Calls `found` for each of these addresses that is known, without a turn of the event loop. With `waits`, blocks until all are known or
   * their ranks have ended.
   */
  readonly locateNow?: (found: (peer: number, address: string) => void, waits: boolean) => void
  /** Whether a rank has ended. Asked between the calls of `flush`. */
  readonly hasLeft?: (peer: number) => boolean
}

export class ZeromqTransport implements Transport {
  /** Where peers reach this process, once `open` has resolved. */
  address = ''
  /** Messages dropped because they came from no rank of this job. */
  refused = 0
  readonly #settings: ZeromqSettings
  readonly #receiver: Receiver
  readonly #inbox: ReceivingSocket
  readonly #reader: Reader
  readonly #connections: (PeerConnection | undefined)[]
  /** Peers from which nothing more may come: lost or dropped. */
  readonly #gone: boolean[]
  /** Peers from which a message has come since `#unreachable` last looked. */
  readonly #hasSent: boolean[]
  /** Connections on which pieces had to wait for acknowledgements. */
  readonly #paced = new Set<PeerConnection>()
  #isListening = false
  readonly #ranks = new Map<string, number>()
  /** Bodies received in frames of their own from each peer, modulo 2^32. */
  readonly #received: Int32Array
  /** How many of them have been acknowledged to each peer. */
  readonly #acknowledged: Int32Array
  readonly #packer = new Packer()
  readonly #pool = new CopyPool()
  /** The peer of the latest packets in this microtask, and how many small ones it got. */
  #runPeer = -1
  #runLength = 0
  readonly #header = new Header()
  readonly #body: Body = { bytes: new Uint8Array(0), offset: 0, owned: false, memory: undefined }
  #exit: ExitWait | undefined
  #closed = false

  constructor(settings: ZeromqSettings) {
    const { rank, size, job } = settings
    this.#settings = settings
    this.#receiver = settings.receiver
    this.#connections = Array.from({ length: size }, () => undefined)
    this.#received = new Int32Array(size)
    this.#acknowledged = new Int32Array(size)
    this.#gone = Array.from({ length: size }, () => false)
    this.#hasSent = Array.from({ length: size }, () => false)
    for (let peer = 0; peer < size; peer++) if (peer !== rank) this.#ranks.set(nameOf(job, peer, rank), peer)
    prepareSockets(size)
    this.#inbox = new ReceivingSocket(ZEROMQ_LIMITS.fragmentBytes + 1024, settings.keys, settings.lease)
    this.#reader = new Reader(this.#inbox, this.#arrived)
  }

  open(): void {
    const { bind } = this.#settings
    try {
      this.address = this.#inbox.bindNow(bind)
    } catch (error) {
      const reason = `cannot listen at ${bind}: ${(error as Error).message}`
      throw removalOf(dirname(bind)) ?? new Error(reason, { cause: error })
    }
    const native = loadNative()
    if (typeof native !== 'string') native.keepFreedMemory()
  }

  limits(): PacketLimits {
    return ZEROMQ_LIMITS
  }

  send(peer: number, header: Header, body?: ArrayBufferView): void {
    if (this.#closed || this.#gone[peer] === true) return
    const bytes = body === undefined || body instanceof Uint8Array ? body : bytesOf(body)
    const length = bytes === undefined ? 0 : bytes.byteLength
    if (peer !== this.#runPeer) this.#beginRun(peer)
    if (length > SMALL || !this.#packer.fits(length)) this.#flush()
    if (!this.#packer.fits(length > SMALL ? 0 : length)) this.#packer.renew()
    if (bytes !== undefined && length > ZEROMQ_LIMITS.eagerBytes) return this.#sendPiece(peer, header, bytes)
    if (bytes !== undefined && length > SMALL) {
      this.#packer.add(header, undefined)
      this.#connection(peer).sendLarge(this.#take(peer), bytes)
      return
    }
    this.#packer.add(header, bytes)
    if (++this.#runLength <= SINGLES) this.#flush()
  }

  /** The program may poll in a loop that never lets the event loop turn. So packets that wait for that leave now. */
  poll(): void {
    this.#flush()
    this.#settings.locateNow?.(this.#found, false)
    this.#reader.poll()
  }

  reached(peer: number): Promise<void> | undefined {
    return this.#closed || this.#gone[peer] === true ? undefined : this.#connection(peer).connecting
  }

  isThere(peer: number): boolean {
    return this.reached(peer) === undefined
  }

  listen(active: boolean): void {
    this.#isListening = active
    this.#reader.listen(active)
    if (!active && this.#paced.size > 0) setTimeout(this.#letGo, UNHEARD).unref()
  }

  queued(peer: number): number {
    const batch = peer === this.#runPeer && !this.#packer.empty ? 1 : 0
    return batch + (this.#connections[peer]?.waiting ?? 0)
  }

  /** Acknowledges all bodies that have come from a peer, because no later packet will. */
  acknowledge(peer: number): void {
    if (this.#received[peer] !== this.#acknowledged[peer]) this.#acknowledge(peer)
  }

  /** Blocks until the addresses of all peers are known. The end of the process would also end ZeroMQ's thread. */
  flush(): boolean {
    this.#flush()
    this.#settings.locateNow?.(this.#found, true)
    for (const connection of this.#connections) connection?.flush(true)
    this.#exit ??= new ExitWait(this.#settings.hasLeft ?? (() => false), this.#settings.lease)
    return this.#exit.goesOn(this.#connections.map((connection) => connection?.outlet))
  }

  drop(peer: number): void {
    if (peer === this.#runPeer && !this.#packer.empty) this.#take(peer)
    this.#gone[peer] = true
    this.#connections[peer]?.close(true)
    this.#connections[peer] = undefined
  }

  async close(): Promise<void> {
    if (this.#closed) return
    this.#flush()
    this.#closed = true
    for (const connection of this.#connections) connection?.close(false)
    this.#reader.close()
  }

  readonly #found = (peer: number, address: string): void => this.#connections[peer]?.connectTo(address)

  #sendPiece(peer: number, header: Header, body: Uint8Array): void {
    const connection = this.#connection(peer)
    connection.sendPiece(header, body)
    if (connection.waiting > 0) this.#paced.add(connection)
  }

  /** This rank has not listened for a while. Sends the pieces that wait for acknowledgements. */
  readonly #letGo = (): void => {
    if (this.#isListening) return
    for (const connection of this.#paced) connection.flush(false)
    this.#paced.clear()
  }

  /** A run of packets to one peer ends with the microtask. So a packet has left when an `await` of its send continues. */
  #beginRun(peer: number): void {
    if (this.#runPeer === -1) queueMicrotask(this.#endRun)
    this.#flush()
    this.#runPeer = peer
    this.#runLength = 0
  }

  readonly #endRun = (): void => {
    this.#flush()
    this.#runPeer = -1
  }

  #flush(): void {
    if (!this.#packer.empty) this.#connection(this.#runPeer).send(this.#take(this.#runPeer))
  }

  #take(peer: number): Uint8Array {
    const received = this.#received[peer]
    if (received === this.#acknowledged[peer]) return this.#packer.take()
    this.#acknowledged[peer] = received ?? 0
    return this.#packer.take(received)
  }

  #connection(peer: number): PeerConnection {
    const { job, rank } = this.#settings
    return (this.#connections[peer] ??= new PeerConnection(
      nameOf(job, rank, peer),
      this.#locate(peer),
      this.#settings,
      this.#pool,
      (reason) => this.#unreachable(peer, reason),
    ))
  }

  /** ZeroMQ does not report a missing socket file. This rank checks its own, because that of a peer also goes when the peer ends. */
  #locate(peer: number): Promise<string> {
    const removal = removalOf(this.address)
    return removal === undefined ? this.#settings.locate(peer) : Promise.reject(removal)
  }

  readonly #arrived = (message: Frames): void => {
    const [name, first, second] = message
    if (name === undefined || first === undefined) return
    const peer = this.#ranks.get(name.toString('latin1'))
    const isEnd = first.byteLength === 0 && second === undefined
    if (peer === undefined) {
      if (!isEnd) this.refused++
      return
    }
    if (this.#gone[peer] === true || isEndMark(message)) return
    if (isEnd) return this.#lose(peer, 'connection closed')
    this.#hasSent[peer] = true
    if (second !== undefined) this.#bodyArrived(peer, second.byteLength)
    else if (isBare(first)) return this.#connections[peer]?.acknowledged(first)
    const wrong =
      message.length > 3
        ? `${message.length - 1} frames in a message`
        : unpack(first, second, peer, this.#settings.job, this.#header, this.#body, this.#deliver)
    if (wrong !== undefined) this.#lose(peer, wrong, true)
    else this.#connections[peer]?.acknowledged(first)
  }

  #bodyArrived(peer: number, bytes: number): void {
    this.#received[peer] = (this.#received[peer] ?? 0) + 1
    if (bytes <= ZEROMQ_LIMITS.eagerBytes) return
    // The peer waits for the acknowledgement before it copies more.
    this.#acknowledge(peer)
  }

  #acknowledge(peer: number): void {
    const received = this.#received[peer] ?? 0
    this.#acknowledged[peer] = received
    this.#connection(peer).acknowledge(bareAcknowledgement(received))
  }

  /** The receiver may have dropped the peer at an earlier packet of the same message. */
  readonly #deliver = (header: Header, body: Body): void => {
    if (this.#gone[header.source] === true) return
    this.#receiver.packet(header, body)
  }

  /**
   * The peer takes no more packets. Those that it has sent before may still arrive, with the report of its end. They may be thousands, so
   * this waits until none has come for a while.
   */
  #unreachable(peer: number, reason: string): void {
    this.#hasSent[peer] = false
    setTimeout(() => {
      this.poll()
      if (this.#hasSent[peer] === true) this.#unreachable(peer, reason)
      else this.#lose(peer, reason)
    }, LAST_WORDS).unref()
  }

  #lose(peer: number, reason: string, isGarbled = false): void {
    if (this.#gone[peer] === true || this.#closed) return
    this.drop(peer)
    this.#receiver.lost(peer, reason, isGarbled)
  }
}

/** An error if the address names a file or a directory that is not there. */
function removalOf(address: string): Error | undefined {
  const [, path] = /^ipc:\/\/(\/.*)$/s.exec(address) ?? []
  const isMissing = path !== undefined && readOr(false, () => statSync(path, { throwIfNoEntry: false }) === undefined)
  return isMissing ? new Error(`${path} was removed, as by a program that cleans temporary files`) : undefined
}

/** The name of a connection. By this name, a rank drops messages for another job, or for a rank that had its port before. */
function nameOf(job: number, source: number, destination: number): string {
  return `zmpi ${job} ${source} ${destination}`
}
