/**
 * TCP sockets that never block and need no turn of the event loop, by system calls. Node's own sockets would show in
 * `process.getActiveResourcesInfo()`, from which deadlock detection learns whether anything but a message can wake this rank.
 */
import { endianness } from 'node:os'
import { isIPv4, isIPv6 } from 'node:net'
import { ownRandom } from '../../globals.ts'
import type { Native, Pinned } from '../native.ts'
import type { keepalive } from '../zeromq/sockets.ts'

const AF_INET = 2
const AF_INET6 = 10
const SOCK_STREAM = 1
const SOCK_NONBLOCK = 0o4000
const SOCK_CLOEXEC = 0o2000000
const FLAGS = SOCK_NONBLOCK | SOCK_CLOEXEC
const SOL_SOCKET = 1
const SO_REUSEADDR = 2
const SO_ERROR = 4
const SO_SNDBUF = 7
const SO_KEEPALIVE = 9
const IPPROTO_TCP = 6
const TCP_NODELAY = 1
const TCP_KEEPIDLE = 4
const TCP_KEEPINTVL = 5
const TCP_KEEPCNT = 6
const TCP_SYNCNT = 7
const TCP_INFO = 11
const TCP_CONGESTION = 13
/** Where `struct tcp_info` has the time there and back, in µs. */
const RTT_AT = 68
/** Up to this time, hosts are near. */
const NEAR = 1000
/** States of a connection: it is open, the other side has broken it, or the other side has ended only its own direction. */
const [TCP_ESTABLISHED, TCP_CLOSE, TCP_CLOSE_WAIT] = [1, 7, 8]
const MSG_NOSIGNAL = 0x4000
const SIOCOUTQ = 0x5411
const BACKLOG = 256
const SYN_RETRIES = 2
const [EINTR, EAGAIN, EINPROGRESS] = [4, 11, 115]

const EPOLL_CLOEXEC = SOCK_CLOEXEC
const [EPOLLIN, EPOLLOUT] = [1, 4]
const [EPOLL_CTL_ADD, EPOLL_CTL_DEL, EPOLL_CTL_MOD] = [1, 2, 3]
/** Most sockets of which one call tells that they are readable. */
const EVENTS = 64
/** `struct epoll_event` is packed on x64 only. */
const [EVENT_BYTES, DATA_AT] = process.arch === 'x64' ? [12, 4] : [16, 8]

/** The result of `send` and `receive` if the connection has ended. */
export const CLOSED = -1

/** Where to listen. Both are 0 for any port. */
export interface PortRange {
  readonly first: number
  readonly last: number
}

type NativeCall = (...values: readonly number[]) => number

const PROTOTYPES = {
  socket: 'int socket(int, int, int)',
  bind: 'int bind(int, uintptr_t, int)',
  listen: 'int listen(int, int)',
  accept: 'int accept4(int, uintptr_t, uintptr_t, int)',
  connect: 'int connect(int, uintptr_t, int)',
  parse: 'int inet_pton(int, uintptr_t, uintptr_t)',
  name: 'int getsockname(int, uintptr_t, uintptr_t)',
  setOption: 'int setsockopt(int, int, int, uintptr_t, int)',
  getOption: 'int getsockopt(int, int, int, uintptr_t, uintptr_t)',
  send: 'int64_t send(int, uintptr_t, size_t, int)',
  receive: 'int64_t recv(int, uintptr_t, size_t, int)',
  ioctl: 'int ioctl(int, unsigned long, uintptr_t)',
  close: 'int close(int)',
  createEpoll: 'int epoll_create1(int)',
  control: 'int epoll_ctl(int, int, int, uintptr_t)',
  wait: 'int epoll_wait(int, uintptr_t, int, int)',
} as const

export class Sockets {
  readonly #calls: Readonly<Record<keyof typeof PROTOTYPES, NativeCall>>
  readonly #errno: () => number
  readonly #scratch: Pinned
  readonly #events: Pinned
  readonly #keepalive: ReturnType<typeof keepalive>
  /**
   * The system uses BBR, which sends by a timer. Between near hosts, large messages then take two to three times as long. So lines use Reno
   * there.
   */
  #isPaced = false
  /** For each socket of a group, the events that make it ready. */
  readonly #expected = new Map<number, number>()

  /** Throws if the C library lacks a function. */
  constructor({ lookUp, errno, pin }: Pick<Native, 'lookUp' | 'errno' | 'pin'>, options: ReturnType<typeof keepalive>) {
    if (endianness() !== 'LE') throw new Error('lines need a little-endian processor')
    const calls = Object.entries(PROTOTYPES).map(([name, prototype]) => [name, lookUp(prototype)])
    this.#calls = Object.fromEntries(calls) as Record<keyof typeof PROTOTYPES, NativeCall>
    this.#errno = errno
    this.#scratch = pin(128)
    this.#events = pin(EVENTS * EVENT_BYTES)
    this.#keepalive = options
  }

  /** Listens at a free port of an address of this host. Throws. */
  listen(host: string, { first, last }: PortRange): { readonly fd: number; readonly port: number } {
    const { bytes, address } = this.#scratch
    const fd = this.#open(host)
    try {
      this.#set(fd, SOL_SOCKET, SO_REUSEADDR, 1)
      const count = last - first + 1
      const start = Math.floor(ownRandom() * count)
      const isBound = (index: number): boolean => {
        const length = this.#write(host, first + ((start + index) % count))
        return this.#calls.bind(fd, address, length) === 0 && this.#calls.listen(fd, BACKLOG) === 0
      }
      let tried = 0
      while (tried < count && !isBound(tried)) tried++
      if (tried === count) this.#fail('listen')
      bytes.writeUInt32LE(64, 64)
      if (this.#calls.name(fd, address, address + 64) !== 0) this.#fail('getsockname')
      return { fd, port: bytes.readUInt16BE(2) }
    } catch (error) {
      this.close(fd)
      throw error
    }
  }

  /** The next connection, or undefined if there is none. Throws if the system gives none, for want of descriptors mostly. */
  accept(listener: number): number | undefined {
    const fd = this.#calls.accept(listener, 0, 0, FLAGS)
    if (fd < 0) {
      const error = this.#errno()
      // Linux also reports errors of a connection that has ended meanwhile.
      if (error === EAGAIN || error === EINTR || error >= 64) return undefined
      throw new Error(`accept failed, errno ${error}`)
    }
    this.#prepare(fd)
    return fd
  }

  /** Begins to connect. The socket becomes writable when it is connected, or has failed (after 7 s at most), see `failure`. Throws. */
  connect(host: string, port: number): number {
    const fd = this.#open(host)
    this.#prepare(fd)
    this.#set(fd, IPPROTO_TCP, TCP_SYNCNT, SYN_RETRIES)
    if (this.#calls.connect(fd, this.#scratch.address, this.#write(host, port)) === 0 || this.#errno() === EINPROGRESS)
      return fd
    const error = this.#errno()
    this.close(fd)
    throw new Error(`connect failed, errno ${error}`)
  }

  /** The error number of a socket that has tried to connect, or 0. */
  failure(fd: number): number {
    const { bytes, address } = this.#scratch
    bytes.writeUInt32LE(4, 64)
    return this.#calls.getOption(fd, SOL_SOCKET, SO_ERROR, address, address + 64) === 0
      ? bytes.readInt32LE(0)
      : this.#errno()
  }

  /** Returns how many bytes the system has taken, perhaps 0, or `CLOSED`. */
  send(fd: number, { address }: Pinned, from: number, bytes: number): number {
    const sent = this.#calls.send(fd, address + from, bytes, MSG_NOSIGNAL)
    return sent >= 0 ? sent : this.#maySendLater(fd) ? 0 : CLOSED
  }

  /** Returns how many bytes have come, perhaps 0, or `CLOSED`. */
  receive(fd: number, { address }: Pinned, to: number, bytes: number): number {
    // A sum would be a new object of V8 for each poll.
    const received = this.#calls.receive(fd, to === 0 ? address : address + to, bytes, 0)
    // Most polls find nothing, so they leave out `errno`. After an error, the next call returns 0.
    return received > 0 ? received : received === 0 ? CLOSED : 0
  }

  /** Bytes that the other side's system has not confirmed and still can. */
  unconfirmed(fd: number): number {
    const { bytes, address } = this.#scratch
    if (this.#calls.ioctl(fd, SIOCOUTQ, address) !== 0 || bytes.readInt32LE(0) === 0) return 0
    const count = bytes.readInt32LE(0)
    return this.#state(fd) === TCP_CLOSE ? 0 : count
  }

  close(fd: number): void {
    this.#calls.close(fd)
  }

  /** Far hosts get back the congestion control of the system. */
  connected(fd: number): void {
    const { bytes, address } = this.#scratch
    if (!this.#isPaced) return
    bytes.writeUInt32LE(RTT_AT + 4, 0)
    const isKnown = this.#calls.getOption(fd, IPPROTO_TCP, TCP_INFO, address + 8, address) === 0
    if (isKnown && bytes.readUInt32LE(8 + RTT_AT) > NEAR) this.#setControl(fd, 'bbr')
  }

  /** Bytes that the system probably takes at once. */
  room(fd: number): number {
    const { bytes, address } = this.#scratch
    bytes.writeUInt32LE(4, 64)
    if (this.#calls.getOption(fd, SOL_SOCKET, SO_SNDBUF, address, address + 64) !== 0) return 0
    const size = bytes.readInt32LE(0)
    if (this.#calls.ioctl(fd, SIOCOUTQ, address) !== 0) return 0
    // The system also counts what it needs to keep the bytes.
    return size / 2 - bytes.readInt32LE(0)
  }

  /** Makes an instance of epoll, which is readable while one of its sockets is. Throws. */
  group(): number {
    const group = this.#calls.createEpoll(EPOLL_CLOEXEC)
    if (group < 0) this.#fail('epoll_create1')
    return group
  }

  /**
   * Returns false if the system refuses.
   *
   * @param number by which `ready` speaks of the socket. The system uses descriptors again.
   */
  join(group: number, fd: number, number: number): boolean {
    return this.#register(EPOLL_CTL_ADD, EPOLLIN, group, fd, number)
  }

  /** Says whether a socket of the group is ready when it has input, and when it has room. Only a change costs a system call. */
  expect(group: number, fd: number, number: number, input: boolean, room: boolean): void {
    const events = (input ? EPOLLIN : 0) | (room ? EPOLLOUT : 0)
    if (events !== (this.#expected.get(fd) ?? events)) this.#register(EPOLL_CTL_MOD, events, group, fd, number)
  }

  leave(group: number, fd: number): void {
    this.#expected.delete(fd)
    this.#calls.control(group, EPOLL_CTL_DEL, fd, this.#scratch.address)
  }

  /** Finds sockets that are readable, closed or broken. Returns how many, for `found`. */
  ready(group: number): number {
    return this.#calls.wait(group, this.#events.address, EVENTS, 0)
  }

  /** The number of a socket that `ready` has found. */
  found(index: number): number {
    return this.#events.bytes.readUInt32LE(index * EVENT_BYTES + DATA_AT)
  }

  #register(operation: number, events: number, group: number, fd: number, number: number): boolean {
    const { bytes, address } = this.#scratch
    this.#expected.set(fd, events)
    bytes.writeUInt32LE(events, 0)
    bytes.fill(0, DATA_AT, DATA_AT + 8)
    bytes.writeUInt32LE(number, DATA_AT)
    return this.#calls.control(group, operation, fd, address) === 0
  }

  #open(host: string): number {
    const fd = this.#calls.socket(isIPv4(host) ? AF_INET : AF_INET6, SOCK_STREAM | FLAGS, 0)
    if (fd < 0) this.#fail('socket')
    const { bytes, address } = this.#scratch
    bytes.writeUInt32LE(16, 0)
    this.#calls.getOption(fd, IPPROTO_TCP, TCP_CONGESTION, address + 8, address)
    this.#isPaced = bytes.toString('latin1', 8, 11) === 'bbr'
    if (this.#isPaced) this.#setControl(fd, 'reno')
    return fd
  }

  #setControl(fd: number, name: string): void {
    const { bytes, address } = this.#scratch
    this.#calls.setOption(fd, IPPROTO_TCP, TCP_CONGESTION, address, bytes.write(name, 0, 'latin1'))
  }

  /** A connection that sends small packets at once, and notices if the other host is gone. */
  #prepare(fd: number): void {
    this.#set(fd, IPPROTO_TCP, TCP_NODELAY, 1)
    this.#set(fd, SOL_SOCKET, SO_KEEPALIVE, 1)
    this.#set(fd, IPPROTO_TCP, TCP_KEEPIDLE, this.#keepalive.tcpKeepaliveIdle)
    this.#set(fd, IPPROTO_TCP, TCP_KEEPINTVL, this.#keepalive.tcpKeepaliveInterval)
    this.#set(fd, IPPROTO_TCP, TCP_KEEPCNT, this.#keepalive.tcpKeepaliveCount)
  }

  #set(fd: number, level: number, option: number, value: number): void {
    this.#scratch.bytes.writeInt32LE(value, 0)
    this.#calls.setOption(fd, level, option, this.#scratch.address, 4)
  }

  /** Writes a `sockaddr` and returns its length. */
  #write(host: string, port: number): number {
    const { bytes, address } = this.#scratch
    const isFour = isIPv4(host)
    bytes.fill(0, 0, 28)
    bytes.writeUInt16LE(isFour ? AF_INET : AF_INET6, 0)
    bytes.writeUInt16BE(port, 2)
    bytes.write(`${host}\0`, 64, 'latin1')
    this.#calls.parse(isFour ? AF_INET : AF_INET6, address + 64, address + (isFour ? 4 : 8))
    return isFour ? 16 : 28
  }

  /** A send has failed. Node may have changed `errno` since, so only the state of the connection proves its end. */
  #maySendLater(fd: number): boolean {
    if (this.#errno() === EAGAIN) return true
    const state = this.#state(fd)
    return state === TCP_ESTABLISHED || state === TCP_CLOSE_WAIT
  }

  /** The first byte of `struct tcp_info`. */
  #state(fd: number): number | undefined {
    const { bytes, address } = this.#scratch
    bytes.writeUInt32LE(1, 64)
    return this.#calls.getOption(fd, IPPROTO_TCP, TCP_INFO, address, address + 64) === 0 ? bytes[0] : undefined
  }

  #fail(call: string): never {
    throw new Error(`${call} failed, errno ${this.#errno()}`)
  }
}

/** The ports of an address like `tcp://10.0.0.1:40000-40100`. */
export function portsOf(bind: string): PortRange {
  const [, first = 0, last = 0] = /:(\d+)-(\d+)$/.exec(bind) ?? []
  return { first: Number(first), last: Number(last) }
}

/** The host of an address like `tcp://10.0.0.1:5555`, if it is an IP address without a zone. */
export function ipAddressOf(address: string): string | undefined {
  const [, bracketed, plain] = /^tcp:\/\/(?:\[([^\]]+)\]|([^:]+)):\d+$/.exec(address) ?? []
  const host = bracketed ?? plain
  return host !== undefined && (isIPv4(host) || (isIPv6(host) && !host.includes('%'))) ? host : undefined
}
