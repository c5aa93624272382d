/**
 * The ZeroMQ sockets of zmpi. Only this file imports zeromq.js.
 *
 * Ranks exchange packets by `Inbox` and `Outlet`. Each rank has one `Inbox`, which receives from all peers, and an `Outlet` for
 * each peer to which it sends. So each connection has one direction, and the name of the `Outlet` identifies the sender.
 *
 * The processes that start and watch ranks on several hosts exchange messages by `Hub` and `Spoke`, in both directions.
 *
 * No socket reconnects, because the messages under way would be lost without an error. None uses ZeroMQ's heartbeats, because
 * under load a late one would end a healthy connection. None limits the number of queued messages, because its user limits their bytes.
 */
import { randomUUID } from 'node:crypto'
import { existsSync, readFileSync, readdirSync } from 'node:fs'
import { createRequire } from 'node:module'
import type * as Zeromq from 'zeromq'
import { checkDescriptors } from '../../descriptors.ts'
import { MpiError } from '../../errors.ts'
import { ownRandom } from '../../globals.ts'
import { valueOf } from '../../node-internals.ts'
import type { Keys, Protection } from './keys.ts'

const { capability, context, curveKeyPair, Dealer, Router } = loadZeromq()

/** This file is loaded by `require`. An `import` would fail then, if the program's own `import('zeromq')` is under way. */
function loadZeromq(): typeof Zeromq {
  try {
    return createRequire(import.meta.url)('zeromq') as typeof Zeromq
  } catch (error) {
    // zeromq.js has printed the reason for each of its addons.
    if (!(error as Error).message.startsWith('No compatible zeromq.js addon')) throw error
    checkDescriptors(1, 'for ZeroMQ')
    const remedy = 'let Node load addons, or build one for this system: npm rebuild zeromq'
    throw new MpiError('ERR_LAUNCH', `no addon of ZeroMQ loads; ${remedy}`, { cause: error })
  }
}

/** For so many milliseconds at most, a closed socket and the end of the process wait for queued messages to leave. */
const LINGER = 1000
/** Milliseconds after which a port drops a connection that has not ended its handshake. ZeroMQ also counts the time of a suspension. */
const HANDSHAKE_TIMEOUT = 10_000
/** A host is lost after so many seconds of silence, unless the user sets another time. */
const DEFAULT_LEASE = 5
const PROBES = 3
/** The longest interval that Linux takes, in seconds. */
const LONGEST_INTERVAL = 32_767

// Options of libzmq for which zeromq.js has no names. The last two need a build with draft options, as all prebuilt ones are.
// Without them, a lost connection is noticed only when something is sent.
const IPC_FILTER_UID = 59
const ROUTER_NOTIFY = 97
const NOTIFY_DISCONNECT = 2
const RECONNECT_STOP = 109
const STOP_WHEN_REFUSED = 1

/**
 * Has TCP close a connection whose other end does not answer, but not within the lease. The network may fail just before the
 * first probe, so the probes alone have to take that long.
 *
 * @param lease in seconds
 */
export function keepalive(lease: number = DEFAULT_LEASE) {
  const interval = Math.min(LONGEST_INTERVAL, Math.max(2, Math.ceil(lease / PROBES)))
  return { tcpKeepalive: 1, tcpKeepaliveIdle: 10, tcpKeepaliveInterval: interval, tcpKeepaliveCount: PROBES }
}

export function createKeys(): Keys {
  return curveKeyPair()
}

export type Frames = readonly Buffer[]

/**
 * Descriptors for ZeroMQ's threads with the first socket, and for a connection in both directions. Without the first ones, ZeroMQ aborts
 * the process. Without the others, it keeps the messages and says nothing.
 */
const [FOR_THREADS, FOR_CONNECTION] = [10, 3]

/** Must be called before the first socket. */
export function prepareSockets(size: number): void {
  checkDescriptors(FOR_THREADS, 'for ZeroMQ')
  context.blocky = false
  context.maxSockets = Math.max(1023, 4 * size + 64)
}

/** Exchanges messages with any number of `Spoke`s. */
export class Hub {
  protected readonly router: NotifyingRouter

  /**
   * @param keys every `Spoke` needs the public one
   * @param lease see `keepalive`
   * @param linger for so many milliseconds at most, `close` still sends queued messages
   */
  constructor(largestFrame: number, keys: Protection, lease?: number, linger = LINGER) {
    this.router = new NotifyingRouter({ ...commonOptions(largestFrame, lease), ...serverOptions(keys), linger })
  }

  /** Resolves with the address as bound: `tcp://host:*` and `tcp://host:40000-40100` get their port. */
  async bind(address: string): Promise<string> {
    return this.router.listen(address)
  }

  /**
   * Resolves with the next message as `[name of the sender, frame, ...]`, and keeps the process alive until then. `[name, empty frame]`
   * comes after the last message of a connection that has ended. Rejects when closed. Call it once at a time.
   */
  receive(): Promise<Frames> {
    return this.router.receive()
  }

  /** As `receive`, but resolves with undefined if no message comes in time. Do not mix both. */
  async receiveWithin(milliseconds: number): Promise<Frames | undefined> {
    this.router.receiveTimeout = milliseconds
    try {
      return await this.router.receive()
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN' || this.router.closed) throw error
      return undefined
    }
  }

  /** A message to an unknown name is dropped. */
  send(name: string, frames: readonly Uint8Array[]): void {
    this.router.send([name, ...frames]).catch(() => undefined)
  }

  close(): void {
    this.router.close()
  }
}

/** While nothing can be read, one call in so many looks at the pending promise, which takes longer. */
const UNREADABLE = 64
const NOBODY = ['nobody', '']

/** Receives the messages of all peers' `Outlet`s. Other than with a `Hub`, a pending `receive` can be ended. */
export class ReceivingSocket extends Hub {
  readonly #wakeAddress = `inproc://zmpi-${randomUUID()}`
  #waker: Zeromq.Dealer | undefined
  /** The latest `receive`, until its message was taken. */
  #pending: Promise<Frames> | undefined
  /** Calls of `receiveNow` that have found nothing since then. */
  #polls = 0

  /**
   * @param keys peers need them to connect. @default no encryption, for addresses that no other user reaches
   * @param lease see `keepalive`
   */
  constructor(largestFrame: number, keys: Protection = 'none', lease?: number) {
    super(largestFrame, keys, lease, 0)
  }

  /** As `bind`, without a turn of the event loop. */
  bindNow(address: string): string {
    // No stranger reaches a Unix socket, and a peer may be suspended during its handshake.
    if (address.startsWith('ipc:')) this.router.handshakeInterval = 0
    const bound = this.router.listen(address)
    this.router.bindSync(this.#wakeAddress)
    return bound
  }

  /** As in `Hub`. Call `conclude` as soon as the promise has resolved. */
  override receive(): Promise<Frames> {
    this.#polls = 0
    this.#pending = super.receive()
    return this.#pending
  }

  /** Returns false if `receiveNow` has returned the message of the latest `receive` already. */
  conclude(): boolean {
    const isNew = this.#pending !== undefined
    this.#pending = undefined
    return isNew
  }

  /** Returns the next message if it has arrived. If `receive` is pending, this ends it. */
  receiveNow(): Frames | undefined {
    const { router } = this
    const isReadable = router.readable
    if (this.#pending === undefined) {
      if (!isReadable) return undefined
      router.receiveTimeout = 0
      const received = router.receive()
      router.receiveTimeout = -1
      return valueOf(received)
    }
    // The promise may have resolved before, although its reactions have not run yet.
    if (!isReadable && this.#polls++ % UNREADABLE !== 0) return undefined
    // With each send, zeromq.js looks whether a pending receive can end. ZeroMQ drops this message, because nobody has that name.
    if (isReadable) router.send(NOBODY).catch(() => undefined)
    const message = valueOf(this.#pending)
    if (message !== undefined) this.#pending = undefined
    return message
  }

  /** Makes a pending `receive` resolve with an empty message. ZeroMQ has no other way to cancel it. */
  wake(): void {
    if (this.#waker === undefined) {
      this.#waker = new Dealer({ linger: 0, sendTimeout: 0 })
      this.#waker.connect(this.#wakeAddress)
    }
    this.#waker.send(null).catch(() => undefined)
  }

  override close(): void {
    this.#waker?.close()
    super.close()
  }
}

/**
 * Sends messages to one peer. Connects once, and never again. `send` rejects when the connection has ended. It does not copy frames of
 * more than 128 bytes, so their memory must not change until the peer has received them.
 */
export class Outlet extends Dealer {
  /**
   * @param name identifies this connection in the peer's `Inbox`
   * @param lease see `keepalive`
   * @param prepare called before it connects
   */
  constructor(
    name: string,
    address: string,
    keys?: Pick<Keys, 'publicKey'> | 'none',
    lease?: number,
    largestFrame?: number,
    prepare?: (own: Zeromq.Dealer) => void,
  ) {
    checkDescriptors(FOR_CONNECTION, 'for a connection')
    // The handshake has no limit, because the peer may be stopped. Its machine accepts the connection meanwhile.
    const once = { reconnectInterval: -1, handshakeInterval: 0 }
    super({ ...commonOptions(largestFrame, lease), ...clientOptions(keys), ...once, routingId: name })
    if (capability.draft === true) this.setInt32Option(RECONNECT_STOP, STOP_WHEN_REFUSED)
    if (address.includes('[')) this.ipv6 = true
    prepare?.(this)
    this.connect(address)
  }

  /** @param linger for so many milliseconds at most, queued messages are still sent */
  override close(linger = LINGER): void {
    this.linger = linger
    super.close()
  }
}

/** Exchanges messages with a `Hub`. */
export class Spoke {
  readonly #dealer: Outlet

  /**
   * @param broken called when the connection has ended or cannot be made. Earlier messages may still be received.
   * @param lease see `keepalive`
   */
  constructor(
    name: string,
    address: string,
    largestFrame: number,
    keys: Pick<Keys, 'publicKey'> | 'none',
    broken: (how: string) => void,
    lease?: number,
  ) {
    this.#dealer = new Outlet(name, address, keys, lease, largestFrame, ({ events }) => {
      events.on('disconnect', () => broken('the connection was closed'))
      events.on('close', () => broken('nobody answers there'))
      events.on('handshake:error:protocol', () => broken('the handshake failed'))
      events.on('handshake:error:auth', () => broken('the keys were refused'))
      events.on('handshake:error:other', () => broken('the handshake failed'))
    })
  }

  receive(): Promise<Frames> {
    return this.#dealer.receive()
  }

  send(frames: readonly Uint8Array[]): void {
    this.#dealer.send([...frames]).catch(() => undefined)
  }

  /** Queued messages are still sent, for at most a second. */
  close(): void {
    this.#dealer.close()
  }
}

/** @param largestFrame bytes. @default no limit */
function commonOptions(largestFrame: number | undefined, lease: number | undefined) {
  return {
    linger: LINGER,
    // A message is queued at once, or refused because the connection has ended.
    sendTimeout: 0,
    sendHighWaterMark: 0,
    receiveHighWaterMark: 0,
    ...(largestFrame === undefined ? {} : { maxMessageSize: largestFrame }),
    ...keepalive(lease),
  }
}

function serverOptions(keys: Protection = 'none') {
  return keys === 'none' ? {} : { curveServer: true, curveSecretKey: keys.secretKey }
}

/** A client is admitted because it knows the server's public key. So its own pair may be new. */
function clientOptions(keys: Pick<Keys, 'publicKey'> | 'none' = 'none') {
  if (keys === 'none') return {}
  const { publicKey, secretKey } = curveKeyPair()
  return { curveServerKey: keys.publicKey, curvePublicKey: publicKey, curveSecretKey: secretKey }
}

/** Accepts connections of this user, and reports when one has ended. */
class NotifyingRouter extends Router {
  constructor(options: Zeromq.SocketOptions<Zeromq.Router>) {
    super({ ...options, backlog: 4096, handshakeInterval: HANDSHAKE_TIMEOUT })
    if (capability.draft === true) this.setInt32Option(ROUTER_NOTIFY, NOTIFY_DISCONNECT)
    // Only processes of this user may connect, whatever the mode of the socket's file.
    if (process.platform === 'linux') this.setUint32Option(IPC_FILTER_UID, process.getuid?.() ?? 0)
  }

  listen(address: string): string {
    if (address.includes('[')) this.ipv6 = true
    const [, place = '', first = '', last = ''] = /^(.*:)(\d+)-(\d+)$/.exec(address) ?? []
    if (place === '') this.bindSync(address)
    else this.#bindAtFirst(place, Number(first), Number(last))
    if (this.lastEndpoint === null) throw new Error(`${address} was bound, but has no endpoint`)
    return this.lastEndpoint
  }

  /** Binds to a free port of the range. Begins anywhere, so processes that start together seldom try the same ports. */
  #bindAtFirst(place: string, first: number, last: number): void {
    const count = last - first + 1
    const start = Math.floor(ownRandom() * count)
    for (let index = 0; index < count; index++)
      try {
        return this.bindSync(`${place}${first + ((start + index) % count)}`)
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'EADDRINUSE') throw error
      }
    throw new Error(`all ports from ${first} to ${last} are in use (--ports)`)
  }
}

/** Milliseconds between two looks at ZeroMQ's thread, how often it must have been idle, and the most looks. */
const EXIT_PAUSE = 10
const IDLE_LOOKS = 20
const MOST_LOOKS = 3000

/**
 * Blocks until ZeroMQ's thread has sent all that it has been given. The library cannot tell, so this waits until the thread
 * uses no processor time any more. Where the system does not tell that, this waits for 0.2 s.
 */
export function waitForSending(): void {
  const word = new Int32Array(new SharedArrayBuffer(4))
  const threads = existsSync('/proc/self/task') ? readdirSync('/proc/self/task') : []
  const thread = threads.find((id) => textOf(`/proc/self/task/${id}/comm`).startsWith('ZMQbg/IO'))
  let before = ''
  for (let idle = 0, looks = 0; idle < IDLE_LOOKS && looks < MOST_LOOKS; looks++) {
    Atomics.wait(word, 0, 0, EXIT_PAUSE)
    const now = textOf(`/proc/self/task/${thread}/schedstat`)
    idle = now === before ? idle + 1 : 0
    before = now
  }
}

/** The text of a file of the system; empty if there is none. */
function textOf(path: string): string {
  try {
    return readFileSync(path, 'latin1')
  } catch {
    return ''
  }
}
