/**
 * The protocol between a launcher and its agents: messages, leases and UDP heartbeats.
 *
 * An agent is a process beside ranks. The agent of a host starts the ranks there. If another launcher has started the ranks,
 * each rank has an agent of its own, its proxy, and the launcher's part is played by the coordinator in the proxy of rank 0.
 *
 * A message is one JSON document. Bytes follow in further frames: output or input of a rank, or what its messages enclose. Many
 * bytes go ahead of their document instead, each frame with a beat.
 */
import { createHash, createHmac, timingSafeEqual } from 'node:crypto'
import { createSocket, type Socket } from 'node:dgram'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { isIPv6 } from 'node:net'
import { readOr } from '../errors.ts'
import { jsonOf } from '../globals.ts'
import { enclosureOf, type AgentMessage, type Entry, type RankMessage } from './control.ts'
import { totalLengthOf, slicesOf, type Enclosure } from './enclosure.ts'
import { ARRAY_INDEXES, type RankEnvironment } from './environment.ts'
import type { Protection } from '../transport/zeromq/keys.ts'

export type StreamName = 'stdout' | 'stderr'

/** Both sides must have the same. */
export const PROTOCOL = 14

/** The one line that the agent of a host reads on its stdin, or from a file: where the launcher is, and the keys to connect. */
export interface AgentStart {
  readonly protocol: number
  /** Of zmpirun. */
  readonly version: string
  readonly endpoint: string
  readonly keys: Protection
  /** UDP port for heartbeats, at the address of `endpoint`; 0: none. */
  readonly heartbeatPort: number
  /** Seconds of silence after which the other side is taken for lost. */
  readonly lease: number
  /** The launcher may be stopped without notice for longer than the lease: it is part of a program, or a scheduler suspends its job. */
  readonly mayBeStopped: boolean
}

/** The share of one host in a job. */
export interface HostScript extends Pick<RankEnvironment, 'job' | 'size' | 'transport' | 'logLevel'> {
  readonly bindTo: 'none' | 'core'
  readonly gpusPerRank: number | undefined
  readonly interface: string | undefined
  /** Those that may be opened, as `40000-40100`. */
  readonly ports: string | undefined
  /** See JobFacts. */
  readonly joinsOutput: boolean
  readonly isServing: boolean
  readonly keepsSession: boolean
  /** For the packets of ranks; undefined when all of them are on this host. */
  readonly keys: Protection | undefined
  readonly lease: number
  readonly applications: readonly ScriptApplication[]
  /** Files that should be the same on all hosts, and their digests. */
  readonly digests: Readonly<Record<string, string | undefined>>
  /** A host tries these if it lacks a path of the applications or of the digests. */
  readonly symlinks: readonly Symlink[]
  /** A number for the host of each rank of the job. */
  readonly hosts: readonly number[]
  readonly ranks: readonly ScriptRank[]
}

export interface ScriptApplication {
  readonly program: string
  /** The name by which the launcher has found the program in its PATH. A host that lacks `program` looks in its own PATH. */
  readonly nameInPath?: string | undefined
  readonly arguments: readonly string[]
  /** For the command line of Node, because NODE_OPTIONS refuses them. */
  readonly nodeFlags?: readonly string[]
  /** Set over what the host itself gives. */
  readonly environment: Readonly<Record<string, string>>
  /** Absolute. A program that is given by a relative path is looked up here. */
  readonly workingDirectory: string
}

/** A symbolic link of the launcher's host, and the real path to which it leads. */
export interface Symlink {
  readonly path: string
  readonly target: string
}

export interface ScriptRank {
  readonly rank: number
  /** Index into the applications. */
  readonly application: number
  readonly localRank: number
  readonly localSize: number
  readonly hasInput: boolean
}

/** A rank that another launcher has started, as its proxy presents it to the coordinator. */
export interface Registrant {
  readonly protocol: number
  readonly version: string
  readonly rank: number
  readonly size: number
  /** Tells this process from others, should several claim the same rank. */
  readonly instance: string
  /** Proves the rank, where the launcher can confirm it. */
  readonly token: string
  /** Tells its job from others that meet at the same place. */
  readonly job?: string | undefined
  readonly pid: number
  /** The host's name, and an id that only processes share that see each other's memory and processes. */
  readonly host: { readonly name: string; readonly id: string }
  /** The endpoint of the coordinator by which the proxy has come. */
  readonly via: string
  /** The address of the proxy on that way, or on the network that its user has chosen. */
  readonly address: string
  readonly isChosen: boolean
  /** For each address of the coordinator to which the proxy has a route, its own address on that route. */
  readonly routes?: Readonly<Record<string, string>>
  /** Its `ZMPI_ALGORITHM`. */
  readonly algorithms?: string | undefined
}

/** About a stream of a rank, one half of which is in the launcher and the other in an agent. */
export interface StreamMessage {
  /** `piece` has bytes, and is answered by `taken`. `closed`: nothing more comes, or nobody reads any more. */
  readonly type: 'piece' | 'taken' | 'closed'
  readonly rank: number
  readonly stream: 'stdin' | StreamName
}

/** From the launcher to an agent. */
export type Order =
  | { readonly type: 'tell'; readonly rank: number; readonly messages: readonly AgentMessage[] }
  /** `code`, to a proxy: its rank may exit with this code instead. */
  | { readonly type: 'signal'; readonly signal: NodeJS.Signals; readonly code?: number | undefined }
  | { readonly type: 'beat' }
  /** The agent is not needed any more. As the answer to `register`: it belongs to another job. */
  | { readonly type: 'goodbye' }
  // To the agent of a host:
  | { readonly type: 'prepare'; readonly script: HostScript }
  | { readonly type: 'start' }
  | StreamMessage
  // To a proxy:
  /** The rank is expected. `secret`: of heartbeats. */
  | { readonly type: 'welcome'; readonly lease: number; readonly heartbeatPort: number; readonly secret: string }
  | { readonly type: 'refused'; readonly reason: string }
  /** Open the memory at `path`, which the ranks of the host share; with an empty path, create it. */
  | { readonly type: 'share'; readonly path: string; readonly ranks: number; readonly job: number }
  /** All ranks have registered. If the entry has a segment, it is the memory that the proxy has opened. */
  | { readonly type: 'adopt'; readonly entry: Entry }
  /** A line for the log of the proxy's host. */
  | { readonly type: 'notice'; readonly text: string }

/** From an agent to the launcher. */
export type Report =
  | { readonly type: 'said'; readonly rank: number; readonly message: RankMessage }
  /** Without code and signal: nobody knows how. */
  | {
      readonly type: 'ended'
      readonly rank: number
      readonly code?: number | undefined
      readonly signal?: NodeJS.Signals | undefined
    }
  | { readonly type: 'gone'; readonly rank: number }
  | { readonly type: 'beat' }
  // From the agent of a host:
  | { readonly type: 'hello' }
  /** `directory`: the job's on this host. `different`: files that are not the same as the launcher's. */
  | { readonly type: 'ready'; readonly directory: string; readonly different: readonly string[] }
  /** The job cannot run on this host, or not any more. */
  | { readonly type: 'refused'; readonly reason: string }
  /** The scheduler that has started this agent has sent it this signal, which is meant for the job. */
  | { readonly type: 'signalled'; readonly signal: NodeJS.Signals }
  /** That scheduler is about to stop this agent and its ranks, or has let them go on. */
  | { readonly type: 'suspended'; readonly isSuspended: boolean }
  | { readonly type: 'started'; readonly rank: number; readonly pid: number }
  | { readonly type: 'unstartable'; readonly rank: number; readonly code: string; readonly message: string }
  | StreamMessage
  | { readonly type: 'stopped'; readonly rank: number; readonly isStopped: boolean }
  // From a proxy:
  | ({ readonly type: 'register' } & Registrant)
  /** The answer to `share`: where the memory is. Empty: it could not be created or opened. */
  | { readonly type: 'shared'; readonly path: string }

export interface Received<M> {
  readonly message: M
  readonly bytes: Buffer | undefined
}

/** ZeroMQ delivers a message only when all of it is there. On a slow network, a longer one would look like silence. */
const MOST_ENCLOSED = 256 * 1024

/**
 * Frames of so many bytes move into one buffer, which the system gets back when it is freed. The memory of ZeroMQ's thread often stays
 * until the process ends. If freeing it takes half a second then, zeromq.js warns of queued messages.
 */
const MOST_IN_FRAMES = 32 * 1024 * 1024

const BEAT_DOCUMENT = Buffer.from(JSON.stringify({ type: 'beat' } satisfies Order & Report))
/** The frames that went ahead of the latest document go ahead of the next one, too. */
const AGAIN_DOCUMENT = Buffer.from(JSON.stringify({ type: 'beat', again: true }))

/**
 * The frames of one connection, at one of its ends. A large value that goes to several ranks of a host crosses the network once. For
 * that, both ends remember the latest one, until its sender sends a beat.
 */
export class Framing {
  /** The pieces of that value, if this end has sent it, and its frames, if this end has received it. */
  #sent: Enclosure['pieces']
  #received: readonly Buffer[] = []
  /** Frames whose document has not come yet. */
  #ahead: Buffer[] = []
  /** The latest of them, which are still in the memory of ZeroMQ. */
  #unmoved = { frames: 0, bytes: 0 }

  /** Returns messages for ZeroMQ, which must follow each other. */
  encode(message: Order | Report, bytes?: Uint8Array): Uint8Array[][] {
    if (message.type === 'beat') this.#sent = undefined
    const enclosures = enclosuresOf(message)
    const only = enclosures.length === 1 ? enclosures[0]?.pieces : undefined
    const enclosed = enclosures.flatMap((enclosure) => {
      const slices = slicesOf(enclosure.pieces as readonly Uint8Array[], MOST_ENCLOSED)
      enclosure.pieces = slices.length
      return slices
    })
    const own = [Buffer.from(jsonOf(message)), ...(bytes === undefined ? [] : [bytes])]
    if (totalLengthOf(enclosed) <= MOST_ENCLOSED) return [[...own, ...enclosed]]
    if (only !== undefined && only === this.#sent) return [[AGAIN_DOCUMENT], own]
    this.#sent = only
    return [...enclosed.map((frame) => [BEAT_DOCUMENT, frame]), own]
  }

  /** Takes the next message of ZeroMQ. Returns the frames to decode. */
  receive(frames: readonly Buffer[]): readonly Buffer[] {
    const [document, frame] = frames
    if (document?.equals(AGAIN_DOCUMENT) === true) this.#ahead = [...this.#received]
    else if (document?.equals(BEAT_DOCUMENT) === true) {
      this.#received = []
      if (frame !== undefined) this.#keep(frame)
    } else if (this.#ahead.length === 0) return frames
    else {
      this.#unmoved = { frames: 0, bytes: 0 }
      return [...frames, ...(this.#received = this.#ahead.splice(0))]
    }
    return [BEAT_DOCUMENT]
  }

  #keep(frame: Buffer): void {
    this.#ahead.push(frame)
    this.#unmoved.frames++
    this.#unmoved.bytes += frame.length
    if (this.#unmoved.bytes < MOST_IN_FRAMES) return
    const frames = this.#ahead.splice(-this.#unmoved.frames)
    const moved = readOr(undefined, () => Buffer.concat(frames))
    let at = 0
    for (const each of frames) this.#ahead.push(moved?.subarray(at, (at += each.length)) ?? each)
    this.#unmoved = { frames: 0, bytes: 0 }
  }
}

function enclosuresOf(message: Order | Report): Enclosure[] {
  const messages = message.type === 'tell' ? message.messages : message.type === 'said' ? [message.message] : []
  return messages.map((each) => enclosureOf(each) ?? {}).filter(({ pieces }) => pieces !== undefined)
}

/** @throws when the frames are no message */
export function decode<M extends Order | Report>(frames: readonly Buffer[]): Received<M> {
  const [document, ...others] = frames
  if (document === undefined) throw new Error('no frame')
  const message: unknown = JSON.parse(document.toString())
  if (typeof message !== 'object' || message === null || !('type' in message) || typeof message.type !== 'string')
    throw new Error('a document without type')
  for (const enclosure of enclosuresOf(message as M)) enclosure.pieces = others.splice(0, Number(enclosure.pieces))
  if (others.length > 1) throw new Error(`${frames.length} frames`)
  return { message: message as M, bytes: others[0] }
}

/** Longest time between two beats, in ms. */
const BEAT = 1000
/** Beats in a lease at least: a cut of 0.8 of it must leave time for one more. */
const BEATS = 8
/** A connection that carries nothing for so many leases is of no use, although the other side lives. */
const MUTE = 3

interface LeaseOptions {
  /** Seconds of silence that are bearable. */
  readonly seconds: number
  /** Says something to the other side. */
  readonly beat: () => void
  /** Called once, when the other side has been silent for so many seconds, which is too long. */
  readonly lost: (seconds: number) => void
}

/** Notices that the other side is silent. It counts its own ticks, so that a suspended process does not declare the other side lost. */
export class Lease {
  readonly #options: LeaseOptions
  readonly #interval: number
  readonly #timer: NodeJS.Timeout
  /** Milliseconds without any sign of life, and without one on the connection. */
  #silence = 0
  #mute = 0
  #isPaused = false
  /** The seconds of silence that are bearable now. */
  #seconds: number
  /** When the latest beat was, by `performance.now()`. */
  #beatAt = performance.now()

  constructor(options: LeaseOptions) {
    this.#options = options
    this.#seconds = options.seconds
    this.#interval = Math.min(BEAT, (options.seconds * 1000) / BEATS)
    this.#timer = setInterval(() => this.tick(), this.#interval).unref()
  }

  /** The other side has said something. */
  heard(): void {
    this.#silence = 0
    this.#mute = 0
  }

  /** The other side has shown that it lives, though not on the connection. */
  sensed(): void {
    this.#silence = 0
  }

  /** The other side has announced that it will be stopped, or that it goes on. */
  pause(isPaused: boolean): void {
    this.#isPaused = isPaused
    this.heard()
  }

  /** Bears so many seconds of silence from now on, but no fewer than the lease has. */
  allow(seconds: number): void {
    this.#seconds = Math.max(seconds, this.#options.seconds)
  }

  stop(): void {
    clearInterval(this.#timer)
  }

  /** Beats in place of the timer, for work that blocks the event loop. It counts no silence, because nobody reads meanwhile. */
  beatIfDue(): void {
    if (performance.now() - this.#beatAt >= this.#interval) this.#beat()
  }

  /** One beat; called by a timer. */
  tick(): void {
    const seconds = this.#seconds
    if (!this.#isPaused) {
      this.#silence += this.#interval
      this.#mute += this.#interval
    }
    const isSilent = this.#silence > seconds * 1000
    if (!isSilent && this.#mute <= MUTE * seconds * 1000) return this.#beat()
    this.stop()
    this.#options.lost(isSilent ? seconds : MUTE * seconds)
  }

  #beat(): void {
    this.#beatAt = performance.now()
    this.#options.beat()
  }
}

/** The secret of the heartbeats, where both sides share keys. In FIPS mode, OpenSSL refuses one of less than 14 bytes. */
export function sealSecret(protection: Protection): string {
  return protection === 'none' ? 'a secret that everybody knows' : protection.secretKey
}

/** The launcher's end. After an outage, TCP may wait as long as that has lasted before it sends again. Datagrams bridge the time. */
export class HeartbeatEcho {
  readonly #socket: Socket

  /** @param heard gets the name of the agent's connection, and returns whether there is one of that name */
  constructor(address: string, port: number, secret: string, heard: (name: string) => boolean) {
    const latest = new Map<string, number>()
    this.#socket = createSocket(isIPv6(address) ? 'udp6' : 'udp4')
    this.#socket.on('error', () => {})
    this.#socket.on('message', (datagram, from) => {
      const [type, name = '', number] = unseal(datagram, secret)
      if (type !== 'beat' || !(Number(number) > (latest.get(name) ?? 0)) || !heard(name)) return
      latest.set(name, Number(number))
      this.#socket.send(seal(Buffer.from(`echo ${name} ${number}`), secret), from.port, from.address, () => {})
    })
    this.#socket.bind(port, address).unref()
  }

  /** Resolves with the port; 0 when there can be none: then the control connection has to do. */
  async port(): Promise<number> {
    try {
      await once(this.#socket, 'listening')
      return this.#socket.address().port
    } catch {
      return 0
    }
  }

  close(): void {
    this.#socket.close()
  }
}

/** The agent's end. */
export class Heartbeat {
  readonly #socket: Socket
  readonly #name: string
  readonly #secret: string
  #number = 0
  #isConnected = false

  /** `heard` is called when the launcher has answered. */
  constructor(address: string, port: number, name: string, secret: string, heard: () => void) {
    this.#name = name
    this.#secret = secret
    this.#socket = createSocket(isIPv6(address) ? 'udp6' : 'udp4')
    // Refused, or no route: what that means is the lease's business.
    this.#socket.on('error', () => {})
    let echoed = 0
    this.#socket.on('message', (datagram) => {
      const [type, addressee, number] = unseal(datagram, secret)
      if (type !== 'echo' || addressee !== name || !(Number(number) > echoed)) return
      echoed = Number(number)
      heard()
    })
    if (port > 0) this.#socket.connect(port, address, (error?: Error) => (this.#isConnected = error === undefined))
  }

  beat(): void {
    if (!this.#isConnected) return
    this.#socket.send(seal(Buffer.from(`beat ${this.#name} ${++this.#number}`), this.#secret), () => {})
  }

  close(): void {
    this.#socket.close()
  }
}

const SEAL_BYTES = 32

/** A text with a seal, which proves that the sender knows the job's secret. */
export function seal(text: Buffer, secret: string): Buffer {
  return Buffer.concat([createHmac('sha256', secret).update(text).digest(), text])
}

/** The words in a datagram; none if it is not of this job. */
export function unseal(datagram: Buffer, secret: string): string[] {
  const text = datagram.subarray(SEAL_BYTES)
  return text.length > 0 && timingSafeEqual(datagram, seal(text, secret)) ? text.toString().split(' ') : []
}

/** Identifies the content of a file; undefined: there is none. */
export function digestOf(path: string): string | undefined {
  return readOr(undefined, () => createHash('sha256').update(readFileSync(path)).digest('hex'))
}

/** Variables that ranks of other hosts get. All others would mean nothing there, or be secrets; `-x` adds them. */
const FORWARDED =
  /^(LANG|LANGUAGE|LC_[A-Z]+|TZ|TERM|COLORTERM|FORCE_COLOR|NO_COLOR|DEBUG|NODE_ENV|UV_THREADPOOL_SIZE|OMP_NUM_THREADS|ZMPI_(ALGORITHM|BUFFER|SPIN)|SLURM_(NTASKS|NPROCS|NNODES|TASKS_PER_NODE|NTASKS_PER_NODE|CPUS_PER_TASK))$/

/** The variables that go along without being asked for. Ranks of a job in an array all need its index. */
export function forwardedEnvironment(own: NodeJS.ProcessEnv): Record<string, string> {
  return Object.fromEntries(
    Object.entries(own).filter(
      (entry): entry is [string, string] =>
        (FORWARDED.test(entry[0]) || Object.hasOwn(ARRAY_INDEXES, entry[0])) && entry[1] !== undefined,
    ),
  )
}

/** Speaks of how the agent was started: by ssh, or as a task of a step of Slurm. */
const TRACES = /^(SSH_|ZMPI_|SLURM_(STEP|PROCID|LOCALID|GTIDS|TASK_PID|SRUN_|LAUNCH_NODE|NTASKS|NPROCS|NNODES|TASKS_))/

/** The part of an agent's environment that its ranks inherit. */
export function hostEnvironment(own: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(own).filter(([name]) => !TRACES.test(name)))
}
