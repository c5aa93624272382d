/**
 * The ZeroMQ sockets of zmpi. Only this file imports zeromq.js.
 *
 * Ranks exchange packets by `ReceivingSocket` and `Outlet`. Each rank has one `ReceivingSocket` for all peers, and an `Outlet` for
 * each peer to which it sends. So each connection has one direction, and the name of the `Outlet` identifies the sender.
 *
 * The processes that start and watch ranks on several hosts exchange messages by `Hub` and `Spoke`, in both directions.
 *
 * No connection is replaced, because the messages under way would be lost. No socket uses ZeroMQ's heartbeats, because under load
 * a late one would end a healthy connection. None limits the number of queued messages, because its user limits their bytes.
 */
import { randomUUID } from 'node:crypto'
import { existsSync, readFileSync, readdirSync, readlinkSync } from 'node:fs'
import { createRequire } from 'node:module'
import type * as Zeromq from 'zeromq'
import { checkDescriptors } from '../../descriptors.ts'
import { MpiError, readOr } from '../../errors.ts'
import { ownRandom } from '../../globals.ts'
import { valueOf } from '../../node-internals.ts'
import { Countdown } from '../../wait-limits.ts'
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

/**
 * For so many milliseconds at most, a closed socket and the end of the process wait for queued messages to leave. From 500 on, zeromq.js
 * would write a warning. A connection that was refused also waits that long, even if its socket is closed with a shorter time.
 */
const LINGER = 300
/** Milliseconds after which a port drops a connection that has not ended its handshake. ZeroMQ also counts the time of a suspension. */
const HANDSHAKE_TIMEOUT = 10_000
/** A host is lost after so many seconds of silence, unless the user sets another time. */
const DEFAULT_LEASE = 5
const PROBES = 3
/** The longest interval that Linux takes, in seconds. */
const LONGEST_INTERVAL = 32_767

// Options of libzmq for which zeromq.js has no names. All but the first need a build with draft options, as all prebuilt ones
// are. Without them, a lost connection is noticed only when something is sent, and an exit may lose messages.
const IPC_FILTER_UID = 59
const ROUTER_NOTIFY = 97
const NOTIFY_DISCONNECT = 2
const RECONNECT_STOP = 109
const STOP_WHEN_REFUSED = 1
const STOP_WHEN_HANDSHAKE_FAILS = 2
const HELLO_MESSAGE = 110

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
    this.router.enableHello()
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
 * In each of its turns, ZeroMQ's thread takes frames until it has 8 KiB, and writes them. So when it takes the last of these frames, it has
 * written all earlier messages. After three turns, it also knows an option that was set before.
 */
const END_MARK = [0, 8192, 8192, 8192, 0].map((length) => new Uint8Array(length))

/** True for the last message of an `Outlet`, which means nothing to its receiver. It begins with the name of the sender. */
export function isEndMark(message: Frames): boolean {
  return (
    message.length === 1 + END_MARK.length && END_MARK.every(({ length }, at) => message[1 + at]?.length === length)
  )
}

/**
 * An outlet tries again if TCP finds no route to its peer, as during a short outage. These are the first and the longest pause, in ms.
 *
 * Then ZeroMQ also connects again after a connection has ended, which cannot be turned off. If the peer has ended, it is refused and stops.
 * Otherwise the peer learns of the end of the first connection, and must ignore all later messages of that name.
 */
const RETRIES = { reconnectInterval: 10, reconnectMaxInterval: 500 }

/** The largest high-water mark. */
const MOST_QUEUED = 2 ** 31 - 1

/**
 * Sends messages to the `ReceivingSocket` of one peer. `send` rejects when the connection has ended. It does not copy frames of more than
 * 128 bytes, so their memory must not change until the peer has received them.
 */
export class Outlet {
  readonly address: string
  readonly #dealer: ConnectedDealer
  #sent = 0
  #isEnded = false

  /**
   * @param name identifies this connection at the peer
   * @param lease see `keepalive`
   */
  constructor(name: string, address: string, keys?: Pick<Keys, 'publicKey'> | 'none', lease?: number) {
    this.address = address
    this.#dealer = new ConnectedDealer(name, address, keys, lease, undefined, (dealer) => {
      if (capability.draft === true && address.startsWith('tcp:')) Object.assign(dealer, RETRIES)
    })
  }

  send(message: Uint8Array | Uint8Array[]): Promise<void> {
    if (this.#isEnded) return Promise.resolve()
    this.#sent++
    return this.#dealer.send(message)
  }

  /**
   * Tells how far ZeroMQ's thread is, without a turn of the event loop. It is `done` when the system has all messages, or the connection
   * has ended. From `writing` on, further messages are dropped.
   *
   * ZeroMQ has no call for this. But nobody reads the peer's hello message, so the socket is readable exactly while it is connected. And
   * under a high-water mark of 1, it is writable only if its queue is empty.
   */
  end(): 'connecting' | 'writing' | 'done' | 'unknown' {
    const dealer = this.#dealer
    if (!this.#isEnded) {
      // The thread reports its progress after each half of the high-water mark. So it will do that at the end mark.
      const highWaterMark = 2 * (this.#sent + 1)
      if (capability.draft !== true || highWaterMark > MOST_QUEUED) return 'unknown'
      if (!dealer.readable) return dealer.writable ? 'connecting' : 'done'
      dealer.sendHighWaterMark = highWaterMark
      dealer.send(END_MARK).catch(() => undefined)
      dealer.sendHighWaterMark = 1
      this.#isEnded = true
    }
    return !dealer.writable && dealer.readable ? 'writing' : 'done'
  }

  /** @param linger for so many milliseconds at most, queued messages are still sent */
  close(linger: number): void {
    this.#dealer.linger = linger
    this.#dealer.close()
  }
}

/** Connects once, unless `prepare` lets it try again. */
class ConnectedDealer extends Dealer {
  /** @param prepare called before it connects */
  constructor(
    name: string,
    address: string,
    keys: Pick<Keys, 'publicKey'> | 'none' | undefined,
    lease: number | undefined,
    largestFrame?: number,
    prepare?: (own: Zeromq.Dealer) => void,
  ) {
    checkDescriptors(FOR_CONNECTION, 'for a connection')
    // The handshake has no limit, because the peer may be stopped. Its machine accepts the connection meanwhile.
    const once = { reconnectInterval: -1, handshakeInterval: 0 }
    super({ ...commonOptions(largestFrame, lease), ...clientOptions(keys), ...once, routingId: name })
    if (capability.draft === true) this.setInt32Option(RECONNECT_STOP, STOP_WHEN_REFUSED | STOP_WHEN_HANDSHAKE_FAILS)
    if (address.includes('[')) this.ipv6 = true
    prepare?.(this)
    this.connect(address)
  }
}

/** Exchanges messages with a `Hub`. */
export class Spoke {
  readonly #dealer: ConnectedDealer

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
    this.#dealer = new ConnectedDealer(name, address, keys, lease, largestFrame, ({ events }) => {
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

  /** Queued messages are still sent, for at most `LINGER`. */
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

  /** ZeroMQ's thread sends a hello message through each connection, as soon as its handshake is over. Call this before `listen`. */
  enableHello(): void {
    if (capability.draft === true) this.setStringOption(HELLO_MESSAGE, 'zmpi')
  }

  listen(address: string): string {
    if (address.includes('[')) this.ipv6 = true
    const [, place = '', first = '', last = ''] = /^(.*:)(\d+)-(\d+)$/.exec(address) ?? []
    if (place === '') this.bindSync(address)
    else this.#bindAtFirst(place, Number(first), Number(last))
    if (this.lastEndpoint === null) throw new Error(`${address} was bound, but has no endpoint`)
    // A socket that has IPv6 writes an address of IPv4 in a form that a host without IPv6 cannot use.
    return this.lastEndpoint.replace(/^tcp:\/\/\[::ffff:([\d.]+)\]/, 'tcp://$1')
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

/** Milliseconds for which an exit waits if nothing tells whether messages have left. */
const BLIND_WAIT = 200
/** An exit waits so many leases and seconds for a connection that nobody accepts. An agent reports a firewall before that. */
const [CONNECT_LEASES, CONNECT_SECONDS] = [3, 15]
/** A host may have thousands of TCP connections. The pause after a look at them is so many times as long as the look, up to so many ms. */
const TCP_PAUSE = 10
const LONGEST_PAUSE = 100

/** The wait of a process that exits, until the systems of its peers have its messages. A peer may be stopped for any time. */
export class ExitWait {
  readonly #hasLeft: (peer: number) => boolean
  readonly #connecting: Countdown
  #blind: Countdown | undefined
  #nextLook = 0
  #goesOn = true

  /**
   * @param hasLeft ZeroMQ does not report every connection that has failed
   * @param lease see `keepalive`
   */
  constructor(hasLeft: (peer: number) => boolean, lease: number = DEFAULT_LEASE) {
    this.#hasLeft = hasLeft
    this.#connecting = new Countdown(1000 * (CONNECT_LEASES * lease + CONNECT_SECONDS))
  }

  /** Ends the outlets, whose indices are the peers. Returns false when the process may exit. Does not block. */
  goesOn(outlets: readonly (Outlet | undefined)[]): boolean {
    if (!this.#goesOn || performance.now() < this.#nextLook) return this.#goesOn
    const all = outlets.flatMap((outlet, peer) =>
      outlet && !this.#hasLeft(peer) ? { address: outlet.address, state: outlet.end() } : [],
    )
    if (all.some(({ state }) => state === 'writing')) return true
    const start = performance.now()
    const queues = all.some(({ address }) => address.startsWith('tcp:')) ? tcpQueues() : undefined
    this.#nextLook = performance.now() + Math.min(LONGEST_PAUSE, TCP_PAUSE * (performance.now() - start))
    this.#goesOn = all.some(({ address, state }) => {
      const { isAccepted, unconfirmed } = connectionTo(address, queues)
      if (state === 'connecting') return isAccepted || !this.#connecting.isOver()
      if (unconfirmed !== undefined && (unconfirmed > 0 || state === 'done')) return unconfirmed > 0
      return !(this.#blind ??= new Countdown(BLIND_WAIT)).isOver()
    })
    return this.#goesOn
  }
}

/** Returns the state of a connection. `unconfirmed` counts the bytes that the other side does not have yet, if the system tells that. */
function connectionTo(
  address: string,
  queues: ReadonlyMap<number, number> | undefined,
): { readonly isAccepted: boolean; readonly unconfirmed: number | undefined } {
  if (address.startsWith('ipc://')) return { isAccepted: existsSync(address.slice('ipc://'.length)), unconfirmed: 0 }
  if (queues === undefined) return { isAccepted: false, unconfirmed: undefined }
  const unconfirmed = queues.get(Number(address.slice(address.lastIndexOf(':') + 1)))
  return { isAccepted: unconfirmed !== undefined, unconfirmed: unconfirmed ?? 0 }
}

/** An established connection in Linux's table: the port of the other side, the bytes in the send queue, and the inode. */
const ESTABLISHED = /:([\dA-F]{4}) 01 ([\dA-F]{8}):(?:\S+ +){5}(\d+)/g

/** For each port to which this process has TCP connections: the bytes that the other side has not confirmed. Only Linux tells that. */
function tcpQueues(): ReadonlyMap<number, number> | undefined {
  const tables = ['tcp', 'tcp6'].map((name) => readOr('', () => readFileSync(`/proc/self/net/${name}`, 'latin1')))
  if (tables[0] === '') return undefined
  const descriptors = readOr([], () => readdirSync('/proc/self/fd'))
  const own = new Set(descriptors.map((fd) => readOr('', () => readlinkSync(`/proc/self/fd/${fd}`))))
  const queues = new Map<number, number>()
  for (const [, remote = '', queued = '', inode] of tables.join('').matchAll(ESTABLISHED)) {
    if (!own.has(`socket:[${inode}]`)) continue
    const port = Number.parseInt(remote, 16)
    queues.set(port, (queues.get(port) ?? 0) + Number.parseInt(queued, 16))
  }
  return queues
}
