/**
 * The other ranks of this host, called neighbours. For each of them there is a `LocalPeer`: it connects to that rank at the first
 * packet, owns the rings to it and from it, keeps packets that wait for room, and notices its end.
 *
 * Two ranks tell each other what they have done by flags in the segment, see `Contact`.
 */
import * as fs from 'node:fs'
import { readOr } from '../../errors.ts'
import { ownRandom } from '../../globals.ts'
import type { Body } from '../../wire/body.ts'
import { Header, bodyBytes, isPieceGone, isWanted } from '../../wire/header.ts'
import { queued, type FastPath, type Packet, type QueuedPacket, type Receiver } from '../transport.ts'
import type { Waiting } from '../waiting.ts'
import { ChunkPool, Overflow, packetsOf, refill } from './overflow.ts'
import { Contact, Presence, Sleep, pipeOf, writeWakeUp, type MappedSegment, type WakeUpPipe } from './rank-states.ts'
import { RingReader, RingWriter, type RingMemory } from './ring.ts'

/** How many packets are delivered from one ring before the next ring has its turn. */
const TURN = 64
/**
 * After a message of so many bytes, the next ones stay in the ring if the program has all that it waited for. So it can post their
 * receives first, which saves an array and a copy for each. Shorter messages are faster if they are delivered together.
 */
const LONG = 16 * 1024
/** How often `next` polls between two pauses. This takes as long as a quick answer. */
const POLLS = 300
/**
 * Milliseconds for which a process id counts as that of a neighbour. No new process gets the id and fills its memory so soon.
 * A probe before each copy would add a sixth to the time for 128 KiB.
 */
export const PROBE_LASTS = 10

/** One other rank: the ring to it and from it, the packets that wait for room, and its wake-up pipe. */
export class LocalPeer implements FastPath {
  /** World rank. */
  readonly rank: number
  /** Number among the ranks of this host. */
  readonly index: number
  /** It is present, and there is a ring to it. */
  isConnected = false
  /** It has ended. Only the packets in its ring are still to be delivered. */
  left = false
  /** Packets to it go through another transport. */
  diverted = false
  /** No packet is sent to it or delivered from it any more. */
  closed = false
  readonly #peers: LocalPeers
  readonly #segment: MappedSegment
  /** The events for which it must be woken, see `RankStates.sleepWord`. */
  readonly #sleep: Int32Array
  #ring: RingMemory | undefined
  #writer: RingWriter | undefined
  #overflow: Overflow | undefined
  /** Packets behind those of the overflow, oldest first. The first one waits for a ring, or is a piece that need not be copied. */
  readonly #backlog: QueuedPacket[] = []
  #incoming: RingMemory | undefined
  #reader: RingReader | undefined
  #pipe: number | undefined
  /** The result of the latest probe, and until when it holds. */
  #pid: number | undefined
  #probeEnd = -Infinity

  constructor(peers: LocalPeers, rank: number, index: number) {
    const { segment } = peers
    this.rank = rank
    this.index = index
    this.#peers = peers
    this.#segment = segment
    this.#sleep = segment.states.sleepWord(index)
  }

  send(header: Header, body: ArrayBufferView | undefined): boolean {
    // It may have emptied the overflow while this rank computed.
    if (this.isBlocked && this.queued === 0) this.flush()
    const writer = this.#writer
    if (writer === undefined || this.isBlocked) return false
    try {
      if (!writer.write(header, body)) return false
      if (Atomics.load(this.#sleep, 0) === Sleep.asleep) this.wake()
    } catch (error) {
      this.#peers.lose(this, error)
    }
    return true
  }

  next(): Packet | undefined {
    const reader = this.#reader
    const { waiting, packet } = this.#peers
    if (reader === undefined || !waiting.proceed()) return undefined
    for (let pauses = 0; !reader.poll(POLLS); pauses++) if (!waiting.pause(pauses)) return undefined
    if (reader.read(packet.header, packet.body)) return packet
    this.#peers.lose(this, `its ring is broken: ${reader.fault}`, true)
    return undefined
  }

  release(): void {
    const reader = this.#reader
    if (reader === undefined) return
    reader.release()
    if (!reader.isRoomWanted) return
    reader.isRoomWanted = false
    this.wake()
  }

  get hasNews(): boolean {
    return this.left || (this.#reader !== undefined && this.#reader.hasNext)
  }

  /**
   * Delivers the packets that have come. Returns false if there were none.
   *
   * @param mayLeave whether packets may stay in the ring once the program waits for none
   */
  deliver(mayLeave: boolean): boolean {
    const { receiver, packet, waiting } = this.#peers
    const { header, body } = packet
    let taken = 0
    while (taken < TURN && this.#reader?.read(header, body) === true) {
      taken++
      receiver.packet(header, body)
      this.release()
      if (mayLeave && header.bytes >= LONG && !waiting.isActive) break
    }
    const fault = this.#reader?.fault
    if (fault !== undefined) this.#peers.lose(this, `its ring is broken: ${fault}`, true)
    if (this.left && taken === 0) this.#peers.lose(this, 'it has closed the connection')
    return taken > 0
  }

  get hasIncomingRing(): boolean {
    return this.#reader !== undefined
  }

  /** True while packets must queue behind earlier ones. */
  get isBlocked(): boolean {
    return this.#backlog.length > 0 || this.#overflow?.isEmpty === false
  }

  /** The number of packets that are not in the ring yet. */
  get queued(): number {
    return this.#backlog.length + (this.#overflow?.packets ?? 0)
  }

  /** Keeps a packet that `send` has not taken. */
  keep(header: Header, body: ArrayBufferView | undefined): void {
    if (this.#backlog.length > 0 || !this.#write(header, body)) this.#backlog.push(queued(header, body))
    else if (Atomics.load(this.#sleep, 0) === Sleep.asleep) this.wake()
  }

  /** Writes what now fits of what waits. Returns false if nothing did. */
  flush(): boolean {
    if (!this.isBlocked) return false
    const hasMoved = this.#guarded(() => this.#overflow?.flush() === true)
    let sent = 0
    for (const { header, body } of this.#backlog) {
      if (!this.#write(header, isPieceGone(header, body) ? undefined : body)) break
      sent++
    }
    if (sent > 0) this.#backlog.splice(0, sent)
    // Even if nothing has moved, because it may have found the overflow locked.
    if (Atomics.load(this.#sleep, 0) === Sleep.asleep) this.wake()
    return hasMoved || sent > 0
  }

  /** Fills the ring from it with the packets of its overflow, because it may compute. Returns false if none has moved. */
  refill(): boolean {
    const ring = this.#incoming
    const pid = ring === undefined || packetsOf(ring) === 0 ? undefined : this.readablePid
    if (ring === undefined || pid === undefined) return false
    const read = (address: number, target: Uint8Array): boolean => this.#segment.native.read(pid, address, target)
    const hasMoved = this.#guarded(() => refill(ring, this.#peers.chunks, read))
    // It may have found the overflow locked, and its backlog may now have room.
    this.wake()
    return hasMoved
  }

  /** Puts a packet into the ring, or else into the overflow. Returns false if it must stay in the backlog. */
  #write(header: Header, body: ArrayBufferView | undefined): boolean {
    const [ring, writer] = [this.#ring, this.#writer]
    if (ring === undefined || writer === undefined) return false
    if (this.#overflow?.isEmpty !== false && writer.write(header, body)) return true
    return !isWanted(header) && (this.#overflow ??= new Overflow(ring, writer, this.#peers.chunks)).add(header, body)
  }

  /** Ends the connection if shared memory holds invalid data. */
  #guarded(move: () => boolean): boolean {
    try {
      return move()
    } catch (error) {
      this.#peers.lose(this, error, true)
      return false
    }
  }

  waitForRoom(): void {
    this.#writer?.wait()
  }

  /**
   * Makes the ring to it. If it is not present yet, it finds there what this rank sends meanwhile, and wakes this rank when it is
   * present. Throws if it cannot be reached through shared memory.
   */
  connect(): void {
    const { states, own } = this.#segment
    let presence = states.presence(this.index)
    if (presence === Presence.absent && !states.hasContact(own, this.index, Contact.waits)) {
      states.setContact(own, this.index, Contact.waits)
      presence = states.presence(this.index)
    }
    if (presence === Presence.refused) throw new Error(`rank ${this.rank} goes without shared memory`)
    if (presence === Presence.attached) this.#openWakeUpPipe()
    else if (presence !== Presence.absent) return
    if (this.#writer === undefined) {
      this.#ring = this.#segment.ring(own, this.index)
      this.#writer = new RingWriter(this.#ring)
      states.setContact(own, this.index, Contact.ring)
    }
    this.isConnected = presence === Presence.attached
  }

  /** Tells it that this rank sends through another transport. Returns all packets that were sent to it so far. */
  divert(): QueuedPacket[] {
    const { states, own } = this.#segment
    this.diverted = true
    const packets = [...this.#unread(), ...(this.#overflow?.takeBack() ?? []), ...this.#backlog.splice(0)]
    this.#writer = this.#overflow = undefined
    states.setContact(own, this.index, Contact.elsewhere)
    this.wake()
    return packets
  }

  /** Maps the ring from it, which is ready. Throws if that is impossible. */
  openIncomingRing(): void {
    const { own, layout } = this.#segment
    this.#incoming = this.#segment.ring(this.index, own)
    this.#reader = new RingReader(this.#incoming, this.rank, layout.job)
  }

  /** Tells it that this rank has ended, if there is a ring between the two. */
  announceEnd(): void {
    if (this.#writer === undefined && this.#reader === undefined) return
    this.#segment.states.setContact(this.#segment.own, this.index, Contact.left)
    this.wake()
  }

  /**
   * Wakes it if it sleeps. If its wake-up pipe cannot be opened although it has not left, its process has died. Then it is lost once the
   * packets in the ring from it have been read.
   */
  wake(): void {
    const { states } = this.#segment
    if (this.closed || !states.markAwake(this.index)) return
    try {
      writeWakeUp(this.#openWakeUpPipe())
    } catch (error) {
      if (states.presence(this.index) !== Presence.attached) return
      if (states.hasContact(this.index, this.#segment.own, Contact.ring)) this.left = true
      else this.#peers.lose(this, error)
    }
  }

  /** True while its process lives and could still take the backlog. If it is not present yet, asks `mayAppear`. */
  isAlive(mayAppear: (rank: number) => boolean): boolean {
    if (this.closed || this.left) return false
    const { states } = this.#segment
    const isAbsent = (): boolean => states.presence(this.index) === Presence.absent
    // It may have come while the question was asked.
    if (isAbsent()) return mayAppear(this.rank) || !isAbsent()
    try {
      process.kill(states.facts(this.index).pid, 0)
      return true
    } catch (error) {
      return (error as NodeJS.ErrnoException).code === 'EPERM'
    }
  }

  /** It was present, and its process has no memory any more. Unlike `isAlive`, this also sees a process that nobody has collected yet. */
  get seemsDead(): boolean {
    const { states } = this.#segment
    if (states.presence(this.index) !== Presence.attached) return false
    return readOr('0', () => fs.readFileSync(`/proc/${states.facts(this.index).pid}/statm`, 'latin1')).startsWith('0')
  }

  /**
   * Its process, if this one may read its memory. The neighbour may have died while this rank computed, and another process may have
   * its process id by now. So this reads the probe again from time to time.
   */
  get readablePid(): number | undefined {
    const now = performance.now()
    if (now < this.#probeEnd) return this.#pid
    const { states, native } = this.#segment
    if (this.#pid === undefined && states.presence(this.index) !== Presence.attached) return undefined
    const { pid, address, probe } = states.facts(this.index)
    // Two words would do, but V8 moves small arrays.
    const words = new Int32Array(32)
    const isReadable =
      native.read(pid, address, new Uint8Array(words.buffer, 0, 8)) && words[0] === probe[0] && words[1] === probe[1]
    this.#probeEnd = isReadable ? now + PROBE_LASTS : Infinity
    return (this.#pid = isReadable ? pid : undefined)
  }

  close(): void {
    this.closed = true
    this.#overflow?.close()
    this.#reader = this.#incoming = undefined
    this.#writer = this.#overflow = undefined
    this.#backlog.length = 0
    if (this.#pipe !== undefined) fs.closeSync(this.#pipe)
    this.#pipe = undefined
  }

  /** The packets in the ring to a rank that never reads them. */
  #unread(): QueuedPacket[] {
    const packets: QueuedPacket[] = []
    if (this.#ring === undefined) return packets
    const reader = new RingReader(this.#ring, this.#peers.rank, this.#segment.layout.job)
    const body: Body = { bytes: this.#ring.bytes, offset: 0, owned: false, memory: undefined }
    for (let header = new Header(); reader.read(header, body); header = new Header()) {
      const bytes = bodyBytes(header)
      packets.push({ header, body: bytes === 0 ? undefined : body.bytes.slice(body.offset, body.offset + bytes) })
    }
    return packets
  }

  #openWakeUpPipe(): number {
    if (this.#pipe === undefined) {
      const { pid, pipe, inode } = this.#segment.states.facts(this.index)
      this.#pipe = pipeOf(pid, pipe, inode)
    }
    return this.#pipe
  }
}

function isDone({ isBlocked, isConnected, diverted }: LocalPeer): boolean {
  return !isBlocked && (isConnected || diverted)
}

export interface LocalPeersOptions {
  readonly job: number
  /** World ranks of this host's processes, this one too: the same list, in the same order, in each of them. */
  readonly neighbours: readonly number[]
  readonly receiver: Receiver
  /**
   * Called if a neighbour cannot be reached through shared memory, with the packets that were sent so far. Later packets must go through
   * another transport too. Without `divert`, the neighbour is lost. There is no `reason` if its process seems to have died.
   */
  readonly divert?: (peer: number, packets: readonly QueuedPacket[], reason: string | undefined) => void
  /** Called if a neighbour sends through another transport, which must be open here too. May be called again. */
  readonly elsewhere?: () => void
}

/** All neighbours of this rank, and those for which packets wait. */
export class LocalPeers {
  /** By world rank. */
  readonly members: readonly (LocalPeer | undefined)[]
  /** The neighbours from which there is a ring. The array is replaced when they change. */
  sources: readonly LocalPeer[] = []
  /** The neighbours that have a backlog or are not connected yet. */
  #waiting: LocalPeer[] = []
  readonly rank: number
  readonly segment: MappedSegment
  readonly receiver: Receiver
  readonly waiting: Waiting
  readonly chunks: ChunkPool
  /** The packet that is being delivered. */
  readonly packet: Packet = {
    header: new Header(),
    body: { bytes: new Uint8Array(0), offset: 0, owned: false, memory: undefined },
  }
  readonly #options: LocalPeersOptions
  /** Other ranks read these random words to recognise this process. V8 never moves arrays of more than 64 bytes. */
  readonly #probe = new Int32Array(32).map(() => ownRandom() * 2 ** 32)
  #hasLeft = false

  constructor(segment: MappedSegment, options: LocalPeersOptions, waiting: Waiting) {
    this.rank = options.neighbours[segment.own] ?? 0
    this.segment = segment
    this.receiver = options.receiver
    this.waiting = waiting
    this.chunks = new ChunkPool(segment.native, segment.layout.ringBytes)
    this.#options = options
    const members: (LocalPeer | undefined)[] = []
    options.neighbours.forEach((rank, index) => {
      if (index !== segment.own) members[rank] = new LocalPeer(this, rank, index)
    })
    this.members = members
  }

  /** Marks this rank as present and wakes the ranks that wait for it. */
  attach(pipe: WakeUpPipe): void {
    const { states, native, own } = this.segment
    const [first = 0, second = 0] = this.#probe
    states.attach(
      {
        pid: process.pid,
        pipe: pipe.descriptor,
        inode: pipe.inode,
        address: native.address(this.#probe),
        probe: [first, second],
      },
      native.cores(),
    )
    for (const neighbour of this.members)
      if (neighbour !== undefined && states.hasContact(neighbour.index, own, Contact.waits)) neighbour.wake()
  }

  /** Another rank has changed its state or a flag for this rank: maps new rings, and notices ranks that have ended. */
  readStates(): void {
    const { states, own } = this.segment
    if (states.readNews()) this.#options.elsewhere?.()
    for (const neighbour of this.members) {
      if (neighbour === undefined || neighbour.closed) continue
      // Read this flag before that of the ring, because the ring was there before its writer left.
      neighbour.left ||= states.hasContact(neighbour.index, own, Contact.left)
      if (states.hasContact(neighbour.index, own, Contact.elsewhere)) this.#options.elsewhere?.()
      if (neighbour.hasIncomingRing) continue
      if (states.hasContact(neighbour.index, own, Contact.ring)) this.#openRing(neighbour)
      else if (neighbour.left) this.lose(neighbour, 'it has closed the connection')
    }
  }

  /** Calls the receiver in a microtask, because `send` and `listen` must not call it. */
  lose(neighbour: LocalPeer, reason: unknown, isGarbled = false): void {
    if (neighbour.closed) return
    this.drop(neighbour.rank)
    queueMicrotask(() => {
      if (!this.#hasLeft) this.receiver.lost(neighbour.rank, textOf(reason), isGarbled)
    })
  }

  drop(rank: number): void {
    const neighbour = this.members[rank]
    if (neighbour === undefined || neighbour.closed) return
    neighbour.close()
    this.sources = this.sources.filter((other) => other !== neighbour)
    this.#waiting = this.#waiting.filter((other) => other !== neighbour)
  }

  get areIdle(): boolean {
    return this.#waiting.length === 0
  }

  keep(neighbour: LocalPeer, header: Header, body: ArrayBufferView | undefined): void {
    if (!neighbour.isBlocked && !this.#waiting.includes(neighbour)) this.#waiting.push(neighbour)
    neighbour.keep(header, body)
  }

  /** Returns true if a ring has new packets. */
  refill(): boolean {
    let any = false
    for (const source of this.sources) if (source.refill()) any = true
    return any
  }

  flush(): boolean {
    let any = false
    for (const neighbour of this.#waiting) {
      if (!neighbour.isConnected) this.#connect(neighbour)
      if (neighbour.flush()) any = true
    }
    if (this.#waiting.some(isDone)) this.#waiting = this.#waiting.filter((neighbour) => !isDone(neighbour))
    return any
  }

  /** Asks to be woken when there is room. Call `flush` once more after this, because there may be room already. */
  waitForRoom(): void {
    for (const neighbour of this.#waiting) neighbour.waitForRoom()
  }

  leave(): void {
    this.#hasLeft = true
    this.segment.states.leave()
    for (const neighbour of this.members) {
      if (neighbour === undefined) continue
      neighbour.announceEnd()
      this.drop(neighbour.rank)
    }
  }

  #connect(neighbour: LocalPeer): void {
    const { divert } = this.#options
    try {
      neighbour.connect()
    } catch (error) {
      if (divert === undefined) this.lose(neighbour, error)
      else divert(neighbour.rank, neighbour.divert(), neighbour.seemsDead ? undefined : textOf(error))
    }
  }

  #openRing(neighbour: LocalPeer): void {
    try {
      neighbour.openIncomingRing()
      this.sources = [...this.sources, neighbour]
    } catch (error) {
      this.lose(neighbour, error)
    }
  }
}

function textOf(reason: unknown): string {
  return reason instanceof Error ? reason.message : String(reason)
}
