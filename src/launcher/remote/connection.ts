/** The connections between a launcher and its agents, over ZeroMQ: the launcher listens, and each agent connects once. */
import { connect, type Socket } from 'node:net'
import { Readable, Writable } from 'node:stream'
import type { Keys, Protection } from '../../transport/zeromq/keys.ts'
import { Hub, Spoke, type Frames } from '../../transport/zeromq/sockets.ts'
import { hostOf, portOf } from './addresses.ts'
import { Framing, Heartbeat, HeartbeatEcho, Lease, decode } from '../../protocol/agents.ts'
import { slicesOf, takeFirst } from '../../protocol/enclosure.ts'
import type { AgentStart, Order, Received, Report, StreamMessage } from '../../protocol/agents.ts'

/** The longest string of V8, and so the longest document. */
const LARGEST_MESSAGE = 512 * 1024 * 1024

/** Milliseconds between two pauses in which a program may end although agents are connected, and the length of such a pause. */
const [END_INTERVAL, END_PAUSE] = [1000, 3]

/** Where agents find the launcher. */
export type Listener = Pick<AgentStart, 'endpoint' | 'heartbeatPort'>

/** The launcher's end. A connection is known by the name that its agent has chosen. */
export class AgentConnections {
  readonly #hub: Hub
  readonly #secret: string
  readonly #beaten: (name: string) => boolean
  readonly #echoes: HeartbeatEcho[] = []
  readonly #framings = new Map<string, Framing>()
  /** By `performance.now()`. */
  #pauseAt = 0
  #isClosed = false

  /** @param beaten the agent of that name has sent a heartbeat; returns whether there is one */
  constructor(keys: Protection, secret: string, lease: number, beaten: (name: string) => boolean) {
    this.#hub = new Hub(LARGEST_MESSAGE, keys, lease)
    this.#secret = secret
    this.#beaten = beaten
  }

  /** @param address as ZeroMQ spells it; others than TCP need no heartbeats, since they do not leave this host */
  async listen(address: string): Promise<Listener> {
    const endpoint = await this.#hub.bind(address)
    const host = hostOf(endpoint)
    if (host === '') return { endpoint, heartbeatPort: 0 }
    // If the user allows some ports only, UDP has the same one as TCP.
    const port = /-\d+$/.test(address) ? portOf(endpoint) : 0
    const echo = new HeartbeatEcho(host, port, this.#secret, this.#beaten)
    this.#echoes.push(echo)
    return { endpoint, heartbeatPort: await echo.port() }
  }

  send(name: string, order: Order, bytes?: Uint8Array): void {
    if (this.#isClosed) return
    const framing = this.#framings.get(name) ?? new Framing()
    for (const frames of framing.encode(order, bytes)) this.#hub.send(name, frames)
  }

  /** Passes on what arrives until `close`. Without frames, that connection has ended. `isBackground`: this process may end meanwhile. */
  async serve(
    take: (name: string, frames: readonly Buffer[] | undefined) => void | Promise<void>,
    isBackground = false,
  ): Promise<void> {
    try {
      for (;;) {
        const [sender, ...frames] = await (isBackground ? this.#receiveInBackground() : this.#hub.receive())
        const name = sender?.toString() ?? ''
        const isEnd = frames.length === 1 && frames[0]?.length === 0
        const framing = this.#framings.get(name) ?? new Framing()
        if (isEnd) this.#framings.delete(name)
        else this.#framings.set(name, framing)
        await take(name, isEnd ? undefined : framing.receive(frames))
      }
    } catch (error) {
      // A pending receive rejects when its socket is closed.
      if (!this.#isClosed) throw error
    }
  }

  /**
   * ZeroMQ keeps the process alive while something is to be received, and has no `unref`. So this pauses now and then. All jobs of the
   * process must pause together, as those of a pool that has replaced a rank. So they go by the clock.
   */
  async #receiveInBackground(): Promise<Frames> {
    for (;;) {
      const left = this.#pauseAt - performance.now()
      const frames = left > 0 ? await this.#hub.receiveWithin(Math.ceil(left)) : undefined
      if (frames !== undefined) return frames
      await new Promise((resolve) => setTimeout(resolve, END_PAUSE).unref())
      this.#pauseAt = Math.ceil(performance.now() / END_INTERVAL) * END_INTERVAL
    }
  }

  /** Messages that were sent before still leave. */
  close(): void {
    this.#isClosed = true
    for (const echo of this.#echoes) echo.close()
    this.#hub.close()
  }
}

interface LauncherConnectionOptions
  extends Pick<AgentStart, 'endpoint' | 'lease'>, Partial<Pick<AgentStart, 'mayBeStopped'>> {
  readonly name: string
  readonly keys: Pick<Keys, 'publicKey'> | 'none'
  /** Called when the connection has ended without `close`, or cannot be made. */
  readonly broken: (how: string) => void
}

/** After so many beats without an answer, the agent probes the launcher's port. */
const PROBE_AFTER = 2
/** Milliseconds after which TCP first checks a probe that waits. Node lets it give up about 10 s later. */
const KEEPALIVE_DELAY = 1000
/**
 * After so many leases without an answer, beats pause, because each unread one takes 8 KiB of the launcher's memory. No outage lasts
 * that long: a launcher that runs gives a mute connection up after three leases.
 */
const PAUSE_AFTER = 4

/** The agent's end. */
export class LauncherConnection {
  readonly #options: LauncherConnectionOptions
  readonly #spoke: Spoke
  readonly #framing = new Framing()
  #lease: Lease | undefined
  #heartbeat: Heartbeat | undefined
  /** Beats since the launcher's last message, and the time of the first one by `performance.now()`. */
  #unanswered = 0
  #unansweredSince = 0
  /** A probe that the launcher's machine has accepted, and the launcher has not greeted yet. */
  #waitingProbe: Socket | undefined
  /** A probe has found the launcher. */
  isReached = false
  #isClosed = false

  constructor(options: LauncherConnectionOptions) {
    const { name, endpoint, keys, lease, broken } = options
    this.#options = options
    const ended = (how: string): void => {
      if (!this.#isClosed) broken(how)
    }
    this.#spoke = new Spoke(name, endpoint, LARGEST_MESSAGE, keys, ended, lease)
  }

  send(report: Report, bytes?: Uint8Array): void {
    if (!this.#isClosed) for (const frames of this.#framing.encode(report, bytes)) this.#spoke.send(frames)
  }

  async receive(): Promise<Received<Order>> {
    const received = decode<Order>(this.#framing.receive(await this.#spoke.receive()))
    this.#lease?.heard()
    this.#unanswered = 0
    return received
  }

  /** From now on both sides show that they live. `lost`: the launcher has been silent for longer than the lease. */
  keepAlive(seconds: number, heartbeatPort: number, secret: string, lost: (seconds: number) => void): void {
    const { name, endpoint } = this.#options
    const heartbeat = new Heartbeat(hostOf(endpoint), heartbeatPort, name, secret, () => this.#lease?.sensed())
    this.#heartbeat = heartbeat
    this.#lease = new Lease({
      seconds,
      beat: () => {
        if (this.#unanswered++ === 0) this.#unansweredSince = performance.now()
        if (performance.now() - this.#unansweredSince < PAUSE_AFTER * seconds * 1000) this.send({ type: 'beat' })
        heartbeat.beat()
        if (this.#unanswered > PROBE_AFTER) this.#probe(seconds)
      },
      lost,
    })
  }

  /** For work that blocks the event loop. The launcher's answers may wait unread meanwhile. */
  beatIfDue(): void {
    this.#unanswered = 0
    this.#lease?.beatIfDue()
  }

  /**
   * A launcher sends nothing while it waits for a file system or a terminal, or while its program computes. But ZeroMQ's thread
   * still greets each new connection, unless the process is stopped. For a launcher that may be stopped, the connection is enough.
   * That connection stays open, because the machine keeps only so many for a process that accepts none.
   */
  #probe(seconds: number): void {
    const { endpoint, mayBeStopped } = this.#options
    const host = hostOf(endpoint)
    if (host === '') return
    if (this.#waitingProbe?.destroyed === false) return this.#lease?.heard()
    const socket = connect({ host, port: portOf(endpoint), timeout: seconds * 1000 }).unref()
    socket.on('error', () => {}).on('timeout', () => socket.destroy())
    const reached = (): void => {
      this.isReached = true
      this.#lease?.heard()
    }
    socket.once('data', () => {
      reached()
      socket.destroy()
    })
    if (mayBeStopped !== true) return
    socket.once('connect', () => {
      reached()
      this.#waitingProbe?.destroy()
      // TCP notices if the machine is lost meanwhile.
      this.#waitingProbe = socket.setTimeout(0).setKeepAlive(true, KEEPALIVE_DELAY)
    })
  }

  /** The launcher has announced that it will be stopped, or that it goes on. */
  pause(isPaused: boolean): void {
    this.#lease?.pause(isPaused)
  }

  /** Messages that were sent before still leave. */
  close(): void {
    this.#isClosed = true
    this.#lease?.stop()
    this.#heartbeat?.close()
    this.#waitingProbe?.destroy()
    this.#spoke.close()
  }
}

/** Bytes of a stream that wait while a piece is under way. They are the next piece. */
const WINDOW = 256 * 1024
/** A longer chunk, such as the whole `input` of a job, goes in several pieces. It may exceed `LARGEST_MESSAGE`. */
const LONGEST_PIECE = 4 * WINDOW

/** Streams of ranks. Bytes that go into one half, here or at the other end of a connection, come out of the other. */
export class SplitStreams {
  readonly #send: (message: StreamMessage, bytes?: Uint8Array) => void
  /** The halves that are here, by rank and name. */
  readonly #halves = new Map<string, Partial<Record<StreamMessage['type'], (bytes: Buffer | undefined) => void>>>()

  constructor(send: (message: StreamMessage, bytes?: Uint8Array) => void) {
    this.#send = send
  }

  /** The half to write into. It is destroyed when nobody reads the other one any more. */
  writable(rank: number, stream: StreamMessage['stream']): Writable {
    let taken = (): void => {}
    const half = new Writable({
      highWaterMark: WINDOW,
      writev: (chunks, done) => {
        const bytes = chunks.map(({ chunk }) => chunk as Buffer)
        const rest = slicesOf(bytes, LONGEST_PIECE)
        taken = () => {
          if (rest.length === 0) done()
          else this.#send({ type: 'piece', rank, stream }, Buffer.concat(takeFirst(rest, LONGEST_PIECE)))
        }
        taken()
      },
      final: (done) => {
        this.#send({ type: 'closed', rank, stream })
        done()
      },
    })
    this.#halves.set(`${rank} ${stream}`, { taken: () => taken(), closed: () => half.destroy() })
    return half
  }

  /** The half to read from. It ends when the other one has ended. */
  readable(rank: number, stream: StreamMessage['stream']): Readable {
    let isOwed = false
    const take = (): void => {
      if (isOwed) this.#send({ type: 'taken', rank, stream })
      isOwed = false
    }
    const half = new Readable({ read: take })
    const piece = (bytes: Buffer | undefined): void => {
      isOwed = true
      if (half.push(bytes ?? null)) take()
    }
    this.#halves.set(`${rank} ${stream}`, { piece, closed: () => half.push(null) })
    return half
  }

  hear({ type, rank, stream }: StreamMessage, bytes?: Buffer): void {
    this.#halves.get(`${rank} ${stream}`)?.[type]?.(bytes)
  }

  /** The other halves are gone. */
  close(): void {
    for (const half of this.#halves.values()) half.closed?.(undefined)
  }
}
