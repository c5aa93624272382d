/**
 * The transport between ranks of one host. Each ordered pair of ranks has a ring for its packets. If the kernel allows it,
 * large bodies are copied directly from process to process.
 *
 * To avoid lost wake-ups, a rank sets its sleep flag before its last poll, and a sender reads that flag after writing. All
 * packets to a rank go the same way, through the ring or by `divert`, so they keep their order.
 */
import * as fs from 'node:fs'
import { availableParallelism } from 'node:os'
import type { VectorMemory } from '../../vector-memory.ts'
import type { Header } from '../../wire/header.ts'
import { loadNative, type Native } from '../native.ts'
import type { FastPath, PacketLimits, Transport } from '../transport.ts'
import { DEFAULT_SPIN, Waiting } from '../waiting.ts'
import { MOST_RANKS } from './board-layout.ts'
import { SharedBoard } from './board.ts'
import { MappedSegment, Presence, RankStates, Sleep, WakeUpPipe, pipeOf, refusals, writeWakeUp } from './rank-states.ts'
import { LocalPeers, type LocalPeer, type LocalPeersOptions } from './local-peers.ts'
import { largestBody } from './ring.ts'
import { readLayout, type SegmentLayout } from './segment.ts'

/** The largest message that travels whole. An object with an array of 64 KiB is smaller. */
const LARGEST_EAGER = 96 * 1024
/** Longer messages travel in pieces of this size, so that one rank writes a piece while the other reads the one before. */
const PIECE = 32 * 1024
/**
 * If each rank has a core, messages smaller than so many rings go through the ring, in pieces that stay in the caches. Larger messages do
 * not fit into the caches, so both ranks copy one half each, directly from process to process.
 */
const RINGS = 4
/** While no operation waits for the board, only one poll in so many serves it. So it does not slow messages down. */
const UNSERVED = 4
/** The most polls in a row for arriving packets, while others wait to be sent. */
const FULL_POLLS = 8
/** Polls of the board in a row, for some µs. If ranks outnumber cores, there are fewer, but more follow after each pause. */
const POLLS = 3000
const OVERSUBSCRIBED_POLLS = 60
const OVERSUBSCRIBED_TURNS = 16
/** Milliseconds in which one rank wakes another on a busy machine. In a collective, each rank may wake every other one. */
const WAKING_TIME = 0.05

export interface SharedMemoryOptions extends LocalPeersOptions {
  readonly rank: number
  /** The number of ranks of the job. If all are on this host, they share a board. @default more than on this host */
  readonly ranks?: number
  /** How long to poll for packets before sleeping, in µs. */
  readonly spin?: number
  /** The number of cores that the ranks of this host have together. @default as found out from the system */
  readonly cores?: number
  /** Whether a rank that is not present may still come. A process that exits asks that, without a turn of the event loop. */
  readonly mayAppear?: (peer: number) => boolean
}

export class SharedMemory implements Transport {
  #limits: PacketLimits
  /** From this length on, both ranks copy a half each, directly from process to process. */
  readonly #sharedCopy: number
  readonly #segment: MappedSegment
  readonly #options: SharedMemoryOptions
  readonly #peers: LocalPeers
  /** `oversubscribed`: the ranks outnumber the cores that they have together, so they take turns. */
  readonly #polling: { readonly spin: number; oversubscribed: boolean; wakingTime: number }
  readonly waiting: Waiting
  readonly #pipe: WakeUpPipe
  #board: SharedBoard | undefined
  #hasTriedBoard = false
  #unserved = 0
  #closed = false

  /** Marks this rank as present. From now on others may send. Throws when the system refuses something. */
  constructor(segment: MappedSegment, options: SharedMemoryOptions) {
    this.#segment = segment
    this.#polling = { spin: options.spin ?? DEFAULT_SPIN, oversubscribed: true, wakingTime: 0 }
    this.#options = options
    this.waiting = new Waiting(
      {
        poll: (times) => this.#poll(times, true),
        sleep: () => this.#fallAsleep(),
        wake: () => this.#wakeUp(),
        yield: () => segment.native.yield(),
      },
      this.#polling,
    )
    this.#peers = new LocalPeers(segment, options, this.waiting)
    const { ringBytes } = segment.layout
    const largest = largestBody(ringBytes)
    this.#sharedCopy = RINGS * ringBytes
    this.#limits = {
      eagerBytes: Math.min(LARGEST_EAGER, largest),
      fragmentBytes: Math.min(PIECE, largest),
      followedBytes: 0,
    }
    this.#pipe = new WakeUpPipe(segment.native, () => this.#woken())
    this.#peers.attach(this.#pipe)
    this.#countCores()
  }

  limits(): PacketLimits {
    return this.#limits
  }

  send(peer: number, header: Header, body?: ArrayBufferView): void {
    const neighbour = this.#peers.members[peer]
    if (neighbour === undefined) throw new RangeError(`rank ${peer} is not on the host of rank ${this.#options.rank}`)
    if (neighbour.send(header, body)) return
    if (neighbour.closed || neighbour.diverted) return
    const first = !neighbour.isBlocked
    this.#peers.keep(neighbour, header, body)
    if (!first) return
    this.#peers.flush()
    // If this rank sleeps, it must now be woken for room too, which it did not need when it fell asleep.
    if (!this.waiting.isActive) this.#watchForRoom()
    else if (this.waiting.asleep) {
      this.#peers.waitForRoom()
      this.#peers.flush()
    }
  }

  poll(): void {
    this.#unserved = UNSERVED
    this.#poll(1)
  }

  isThere(peer: number): boolean {
    return this.#peers.members[peer]?.isConnected === true
  }

  fastPath(peer: number): FastPath | undefined {
    return this.#peers.members[peer]
  }

  listen(active: boolean): void {
    if (this.#closed) return
    this.waiting.listen(active)
    if (!active) this.#watchForRoom()
  }

  expose(peer: number, body: ArrayBufferView, byItself = false): number | undefined {
    if (!byItself && !this.#polling.oversubscribed && body.byteLength < this.#sharedCopy) return undefined
    return this.#peers.members[peer]?.readablePid === undefined ? undefined : this.#segment.native.address(body)
  }

  invite(peer: number, bytes: number, target: () => Uint8Array): number | undefined {
    // Ranks that take turns would wait for each other.
    return this.#polling.oversubscribed || bytes < this.#sharedCopy ? undefined : this.expose(peer, target())
  }

  push(peer: number, address: number, source: Uint8Array): boolean {
    const pid = this.#peers.members[peer]?.readablePid
    return pid !== undefined && this.#segment.native.write(pid, address, source)
  }

  pull(peer: number, address: number, target: Uint8Array): boolean {
    const pid = this.#peers.members[peer]?.readablePid
    return pid !== undefined && this.#segment.native.read(pid, address, target)
  }

  board(): SharedBoard | undefined {
    if (!this.#hasTriedBoard) {
      this.#hasTriedBoard = true
      // The board numbers the ranks of this host, and its users those of the job. They are the same if all ranks are here.
      const { ranks = 0 } = this.#options
      if (this.#options.neighbours.length === ranks && ranks <= MOST_RANKS) this.#board = this.#openBoard()
    }
    return this.#board
  }

  queued(peer: number): number {
    return this.#peers.members[peer]?.queued ?? 0
  }

  flush(isRead: (peer: number) => boolean): boolean {
    const { mayAppear = () => false } = this.#options
    const waits = (neighbour: LocalPeer | undefined): boolean =>
      neighbour !== undefined && (neighbour.queued > 0 || isRead(neighbour.rank)) && neighbour.isAlive(mayAppear)
    while (this.#poll(1)) if (!this.#peers.members.some(waits)) return false
    return this.#peers.members.some(waits)
  }

  drop(peer: number): void {
    this.#peers.drop(peer)
  }

  close(): Promise<void> {
    if (this.#closed) return Promise.resolve()
    this.listen(false)
    this.#closed = true
    this.#peers.leave()
    this.#pipe.close()
    this.#segment.close()
    return Promise.resolve()
  }

  /** Polls at most `times` times for packets and delivers them. Sends what now fits, and serves the board. */
  #poll(times: number, mayLeave = false): boolean {
    const isIdle = this.#peers.areIdle
    const hasArrived = this.#deliver(isIdle ? times : Math.min(times, FULL_POLLS), mayLeave)
    const hasLeft = !isIdle && this.#peers.flush()
    return hasArrived || hasLeft || this.#serve() || (this.#peers.refill() && this.#deliver(1, mayLeave))
  }

  /** Short, because V8 compiles a function with such a loop early, together with all functions that it calls there. */
  #deliver(times: number, mayLeave: boolean): boolean {
    let any = false
    for (let left = times; left > 0 && !any; left--) {
      // First, because this poll must find the packets in a new ring. The rank may sleep after it.
      if (this.#segment.states.hasNews) {
        this.#peers.readStates()
        this.#countCores()
      }
      const { sources } = this.#peers
      for (let i = 0; i < sources.length; i++) {
        const source = sources[i] as LocalPeer
        if (source.hasNews && source.deliver(mayLeave)) any = true
      }
    }
    return any
  }

  /** Finds out whether ranks outnumber cores. Each rank may be bound to other cores, so this counts the cores of all. */
  #countCores(): void {
    if (!this.#polling.oversubscribed) return
    const { cores = coresOf(this.#segment), neighbours } = this.#options
    this.#polling.wakingTime = (WAKING_TIME * neighbours.length ** 2) / cores
    if (neighbours.length > cores) return
    this.#polling.oversubscribed = false
    // An empty ring has room for such a message. If ranks outnumber cores, the receiver copies it instead.
    this.#limits = { ...this.#limits, followedBytes: this.#segment.layout.ringBytes / 2 }
  }

  /** Returns undefined if there is no room for the board. Then no rank uses it. */
  #openBoard(): SharedBoard | undefined {
    const { states, layout, own } = this.#segment
    let memory: ArrayBuffer | VectorMemory
    try {
      memory = this.#segment.board()
    } catch {
      return undefined
    }
    this.#countCores()
    const takesTurns = this.#polling.oversubscribed
    const spins = this.#polling.spin > 0
    const { members } = this.#peers
    const ranks = Array.from({ length: layout.ranks }, (_, index) => index)
    const board = new SharedBoard(memory, layout.board, {
      own,
      looks: !spins ? 1 : takesTurns ? OVERSUBSCRIBED_POLLS : POLLS,
      pauses: spins && takesTurns ? OVERSUBSCRIBED_TURNS : 0,
      pause: () => this.waiting.giveTurn(),
      isComplete: () => ranks.every((index) => states.hasBoard(index)),
      wake: (index) => {
        if (states.sleep(index) === Sleep.asleep) members[index]?.wake()
      },
    })
    states.openBoard()
    return board
  }

  /** Completes operations that wait for the board. Returns true if there were any. */
  #serve(): boolean {
    if (this.#board === undefined || (!this.#board.isAwaited && ++this.#unserved < UNSERVED)) return false
    this.#unserved = 0
    return this.#board.serve()
  }

  /**
   * The program does not wait for packets, but some may wait to leave: the event loop sends them when there is room. Until then
   * other packets do not wake this rank.
   */
  #watchForRoom(): void {
    if (this.#peers.areIdle) return
    this.#segment.states.setSleep(Sleep.full)
    this.#peers.waitForRoom()
    this.#peers.flush()
  }

  /** Marks this rank as asleep and polls once more. Returns false if something has arrived. */
  #fallAsleep(): boolean {
    this.#segment.states.setSleep(Sleep.asleep)
    this.#peers.waitForRoom()
    this.#unserved = UNSERVED
    if (this.#poll(1)) {
      this.#segment.states.setSleep(Sleep.awake)
      return false
    }
    this.#pipe.hold(true)
    return true
  }

  #wakeUp(): void {
    this.#segment.states.setSleep(Sleep.awake)
    this.#pipe.hold(false)
  }

  /** Another rank has written to the wake-up pipe. */
  #woken(): void {
    if (this.waiting.asleep) this.waiting.woken()
    else if (!this.waiting.isActive) this.#watchForRoom()
  }
}

/** The number of cores that the ranks of this host have together, as far as they are present. */
function coresOf({ native, states }: MappedSegment): number {
  const usable = availableParallelism()
  const own = native.cores().length
  // Fewer than this rank's cores if a container has a quota, which its ranks share.
  return own === 0 || usable < own ? usable : states.cores
}

/**
 * Opens the segment at `path`. Returns the transport, or the reason why there is no shared memory, in a few words.
 *
 * @param native for tests: the system calls, or why there are none
 */
export function openSharedMemory(
  path: string,
  options: SharedMemoryOptions,
  native: Native | string = loadNative(),
): SharedMemory | string {
  let fd: number | undefined
  let layout: SegmentLayout | undefined
  const own = options.neighbours.indexOf(options.rank)
  try {
    fd = fs.openSync(path, 'r+')
    layout = readLayout(fd, options.job)
    if (own < 0 || options.neighbours.length !== layout.ranks)
      throw new Error(`rank ${options.rank} has no slot among ${layout.ranks}`)
    if (typeof native === 'string') throw new Error(native)
    native.keepFreedMemory()
    native.admitReaders(process.ppid)
    return new SharedMemory(new MappedSegment(native, fd, layout, own), options)
  } catch (error) {
    if (fd !== undefined) {
      if (layout !== undefined && own >= 0) refuse(fd, layout, own)
      fs.closeSync(fd)
    }
    return error instanceof Error ? error.message : String(error)
  }
}

/** Reports to the other ranks that this one cannot map the segment, and wakes them. They must use another transport. */
function refuse(fd: number, layout: SegmentLayout, own: number): void {
  for (const [offset, word] of refusals(layout, own)) fs.writeSync(fd, Int32Array.of(word), 0, 4, offset)
  const memory = new ArrayBuffer(layout.stateBytes)
  fs.readSync(fd, new Uint8Array(memory), 0, memory.byteLength, 0)
  const states = new RankStates(memory, layout, own)
  for (let index = 0; index < layout.ranks; index++) {
    // Even one that seems awake: it may have read the old word and fallen asleep since, which not every processor shows here in order.
    if (states.presence(index) !== Presence.attached) continue
    const { pid, pipe, inode } = states.facts(index)
    try {
      const opened = pipeOf(pid, pipe, inode)
      writeWakeUp(opened)
      fs.closeSync(opened)
    } catch {
      // It has ended.
    }
  }
}
