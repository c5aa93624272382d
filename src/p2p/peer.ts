/**
 * Another process of the job, as this one sees it: the messages to it (`sends`), the large messages from it (`transfers`), and whether
 * it has left. It passes small messages on to the `Inbox`. `Peers` are all processes with which this one has exchanged packets.
 * `Departures` tells which receives can no longer complete because processes have left.
 */
import type { PacketLimits, Transport } from '../transport/transport.ts'
import { bodyOf, ownedBody, type Body } from '../wire/body.ts'
import { FLAG_IN_PACKETS, FLAG_PIECE, Header, Kind, isPieceGone, isWanted } from '../wire/header.ts'
import { ANY_SOURCE, bytesOf } from '../wire/types.ts'
import { Connection, WITHDRAWN_PACKETS, type Connecting } from './connection.ts'
import type { Delivery } from './delivery.ts'
import type { Disagreement } from './disagreement.ts'
import type { FailedCalls } from './failed-calls.ts'
import { causeOfLoss, causeOfNoSender, type CallSites, type Cause, type Departure } from './operation.ts'
import type { OpenSends, Outgoing } from './outgoing.ts'
import { PeerSends } from './peer-sends.ts'
import type { PostedReceive } from './receive.ts'
import { SendCycles } from './send-cycles.ts'
import { Transfers } from './transfers.ts'
import type { Outstanding } from './waits.ts'

/** Takes the messages that come from peers. */
export interface PeerMessages {
  eager(peer: Peer, header: Header, body: Body): void
  withdrawn(peer: Peer, id: number): void
  /** The envelope of a message. Returns what is wrong with it, if anything is. */
  announce(peer: Peer, header: Header): string | undefined
}

/** Things that all peers of a process share. */
export interface PeerServices extends Connecting {
  readonly messages: PeerMessages
  readonly disagreement: Disagreement
  readonly failedCalls: FailedCalls
  readonly open: OpenSends
  readonly sites: CallSites
  readonly outstanding: Outstanding
  readonly delivery: Delivery
}

export class Peer extends Connection {
  readonly sends: PeerSends
  readonly transfers: Transfers
  /** How the process has left the job; undefined while it has not. */
  departure: Departure | undefined = undefined
  readonly #messages: PeerMessages
  readonly #disagreement: Disagreement
  readonly #failedCalls: FailedCalls
  readonly #cycles: SendCycles
  #flushed: (() => void) | undefined = undefined
  #isFlushed = false
  /** The value of `messagesSent` when `flush` was called. */
  #messagesAsked = 0

  constructor(rank: number, services: PeerServices, cycles: SendCycles) {
    super(rank, services)
    this.#messages = services.messages
    this.#disagreement = services.disagreement
    this.#failedCalls = services.failedCalls
    this.#cycles = cycles
    this.sends = new PeerSends(this, services.open, services.sites)
    this.transfers = new Transfers(this, services.outstanding, services.delivery)
  }

  /** Takes a packet from this peer. Returns what is wrong with it, if anything is. */
  packet(header: Header, body: Body): string | undefined {
    return this.accept(header) ?? this.#dispatch(header, body)
  }

  /** Checks the number of a packet, and takes the credit that comes with it. Returns as `packet`. */
  accept({ sequence, credit, slots }: Header): string | undefined {
    if (sequence !== this.sequenceIn) return this.#gap(sequence)
    const isCredited = credit !== 0 || slots !== 0
    if (isCredited && !this.window.refill(credit, slots))
      return `credit of ${credit} bytes and ${slots} messages, more than was due`
    this.sequenceIn = (sequence + 1) >>> 0
    if (isCredited && this.needsCredit) this.sends.refilled()
    return undefined
  }

  /** The process has left. Operations that only it could complete fail, sends with `sendError`. Returns false if this was known. */
  departed(departure: Departure, sendError: (send: Outgoing) => Error): boolean {
    if (this.departure !== undefined) return false
    this.departure = departure
    this.isBlocked = true
    this.#flushed?.()
    this.transport.drop(this.rank)
    this.reclaimGrowth()
    this.sends.abandon(sendError)
    return true
  }

  /** Every operation that waits for this peer fails. */
  abandon(sendError: (send: Outgoing) => Error, receiveError: (receive: PostedReceive) => Error): void {
    this.#flushed?.()
    this.sends.abandon(sendError)
    this.transfers.abandon(receiveError)
  }

  /** Resolves when the peer has taken all that was sent to it, or has left. */
  flush(): Promise<void> {
    // The sequence number is 0 again after 2^32 packets.
    if ((this.sequenceOut === 0 && this.messagesSent === 0) || this.departure !== undefined) return Promise.resolve()
    return new Promise((resolve) => {
      this.#flushed = resolve
      this.#messagesAsked = this.messagesSent
      this.signal(Kind.flush)
    })
  }

  /** True if the peer has confirmed all that was sent. Messages after its answer may have come too late. */
  get hasTakenAll(): boolean {
    return this.#isFlushed && this.messagesSent === this.#messagesAsked
  }

  #gap(sequence: number): string {
    const lost = (sequence - this.sequenceIn) | 0
    const what = lost < 0 ? 'one came twice' : lost === 1 ? 'one was lost' : `${lost} were lost`
    return `packet ${sequence} where ${this.sequenceIn} was due: ${what}`
  }

  #dispatch(header: Header, body: Body): string | undefined {
    const { peerId, id } = header
    switch (header.kind) {
      case Kind.eager:
        this.#messages.eager(this, header, body)
        return undefined
      case Kind.announce: {
        const problem = this.#messages.announce(this, header)
        this.#cycles.announced(this, header)
        return problem
      }
      case Kind.grant:
        return this.sends.grant(peerId, id, (header.flags & FLAG_IN_PACKETS) !== 0, header.offset)
      case Kind.done: {
        const problem = this.sends.done(peerId)
        this.#cycles.check()
        return problem
      }
      case Kind.sending:
        this.sends.postponed()
        this.#cycles.check()
        return undefined
      case Kind.expose:
        return this.transfers.exposed(header)
      case Kind.pushed:
        return this.transfers.pushed(header)
      case Kind.data:
        return this.transfers.data(header, body)
      case Kind.refuse:
        if (peerId !== 0) return this.sends.refuse(peerId, header.flags)
        // In place of a piece, or to take back an envelope.
        this.messagesReceived++
        this.piecesReceived += header.flags === FLAG_PIECE ? 1 : WITHDRAWN_PACKETS
        this.#messages.withdrawn(this, id)
        return undefined
      case Kind.credit:
        return undefined
      case Kind.grow:
        this.giveGrowth(header.offset)
        return undefined
      case Kind.grown:
        this.window.growTo(header.offset)
        if (this.needsCredit) this.sends.refilled()
        return undefined
      case Kind.flush:
        this.signal(Kind.flushed)
        return undefined
      case Kind.flushed:
        this.#isFlushed = true
        this.#flushed?.()
        return undefined
      case Kind.mismatch:
        this.#disagreement.packet(this, header, body)
        return undefined
      case Kind.failed:
        this.#failedCalls.packet(this.rank, header, body)
        return undefined
      default:
        return `packet kind ${header.kind} does not belong here`
    }
  }
}

/** The largest message to itself that a process sends whole. */
const OWN_EAGER_BYTES = 64 * 1024

/** Carries the packets of a process to itself. They arrive in `poll`, or as soon as the program waits for something. */
class Loopback implements Transport {
  readonly #deliver: (header: Header, body: Body) => void
  #queue: (readonly [header: Header, body: Body])[] = []
  #isDelivering = false
  #isDropped = false

  constructor(deliver: (header: Header, body: Body) => void) {
    this.#deliver = deliver
  }

  limits(): PacketLimits {
    return { eagerBytes: OWN_EAGER_BYTES, fragmentBytes: Number.MAX_SAFE_INTEGER, followedBytes: 0 }
  }

  send(_: number, header: Header, body: ArrayBufferView = NO_BODY): void {
    if (this.#queue.length === 0) queueMicrotask(() => this.poll())
    const kept = isWanted(header) ? bodyOf(body) : ownedBody(bytesOf(body).slice())
    this.#queue.push([Object.assign(new Header(), header), kept])
  }

  poll(): void {
    if (this.#isDelivering || this.#isDropped) return
    this.#isDelivering = true
    // Each packet may be answered by others.
    for (const [header, body] of this.#queue) {
      isPieceGone(header, body.bytes)
      this.#deliver(header, body)
    }
    this.#queue = []
    this.#isDelivering = false
  }

  listen(): void {}

  queued(): number {
    return this.#queue.length
  }

  drop(): void {
    this.#isDropped = true
  }

  async close(): Promise<void> {}
}

const NO_BODY = new Uint8Array(0)

/** The processes with which this one has exchanged packets. They are made at first use, so a large job costs nothing. */
export class Peers {
  readonly known: (Peer | undefined)[] = []
  /** For messages to itself. */
  readonly own: Transport = new Loopback((header, body) => {
    const problem = this.get(header.source).packet(header, body)
    if (problem !== undefined) throw new Error(`bug: ${problem}`)
  })
  readonly #services: PeerServices
  readonly #cycles: SendCycles
  #nudges = 0

  constructor(services: PeerServices) {
    this.#services = services
    this.#cycles = new SendCycles(services.header.source, services.open, this)
  }

  get(rank: number): Peer {
    return (this.known[rank] ??= this.#make(rank))
  }

  /** Sends a packet that holds nothing, so that the receiver notices if earlier ones are lost. */
  nudge(rank: number): void {
    const peer = this.get(rank)
    if (peer.departure !== undefined) return
    peer.signal(Kind.credit)
    this.#nudges++
  }

  /** A number that grows with every packet, except those of `nudge`: a rank that sends them waits as before. */
  get progress(): number {
    let packets = -this.#nudges
    for (const peer of this) packets += peer.sequenceIn + peer.sequenceOut
    return packets
  }

  *[Symbol.iterator](): IterableIterator<Peer> {
    for (const peer of this.known) if (peer !== undefined) yield peer
  }

  #make(rank: number): Peer {
    const services = this.#services
    return new Peer(
      rank,
      rank === services.header.source ? { ...services, transport: this.own } : services,
      this.#cycles,
    )
  }
}

/** Processes that have left the job, and the receives and probes that nothing can complete because of that. */
export class Departures {
  /** Why communication is over, and no later operation can complete; undefined while it is not. */
  end: Cause | undefined = undefined
  readonly #peers: Peers
  readonly #rank: number

  /** @param rank of this process, which can always send to itself */
  constructor(peers: Peers, rank: number) {
    this.#peers = peers
    this.#rank = rank
  }

  of(rank: number): Departure | undefined {
    return this.#peers.known[rank]?.departure
  }

  /** True if communication is over, or every process has left that could send a matching message. */
  isHopeless({ source, scope }: PostedReceive): boolean {
    if (this.end !== undefined) return true
    if (source !== ANY_SOURCE) return this.of(source) !== undefined
    const { processes } = scope
    return processes.length > 1 && processes.every((one) => one === this.#rank || this.of(one) !== undefined)
  }

  /** Why a receive or probe is hopeless. `partner`: the process whose departure ends a transfer from it; else the source counts. */
  cause({ source, scope }: PostedReceive, partner?: Peer): Cause {
    if (this.end !== undefined) return this.end
    const peer = source === ANY_SOURCE ? partner : this.#peers.get(source)
    const departure = peer?.departure
    return peer === undefined || departure === undefined || (source === ANY_SOURCE && departure.how === 'ended')
      ? causeOfNoSender(scope.processes.map((one) => this.of(one)))
      : causeOfLoss(scope.rankOf(peer.rank), departure)
  }
}
