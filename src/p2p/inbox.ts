/**
 * Pairs messages with receives and probes. The credit of a message that waits here goes back when a receive asks for it.
 *
 * The payload of an announced message is lost if its sender leaves, or gives its collective up. Later messages may be here already.
 * So the lost one keeps its place. Otherwise its receive would get the next message, or the next segment of an array.
 */
import type { MpiError } from '../errors.ts'
import type { Body } from '../wire/body.ts'
import { FLAG_FOLLOWED, FLAG_FREED, FLAG_SYNCHRONOUS, Kind, type Header } from '../wire/header.ts'
import { ANY_SOURCE, type Envelope, type Pattern } from '../wire/types.ts'
import { Arrival, keep } from './arrival.ts'
import type { Delivery } from './delivery.ts'
import type { Disagreement } from './disagreement.ts'
import type { FailedCalls } from './failed-calls.ts'
import { captureCallSite, causeOfLoss, FINALIZED, freedMeanwhileError } from './operation.ts'
import { isCollective, queuedText, waitText } from './operation.ts'
import type { Cause, Scope, DescribedWait } from './operation.ts'
import { MatchList } from './matching.ts'
import type { Peer, PeerMessages } from './peer.ts'
import type { PostedReceive } from './receive.ts'
import type { Outstanding } from './waits.ts'

export interface Dropped {
  readonly communicator: string
  readonly source: number
  readonly tag: number
  messages: number
}

/** Freed contexts that are remembered: more than messages can be under way to. */
const FREED_KEPT = 8192
/** Kinds of dropped messages that are counted apart. */
const DROPPED_KEPT = 256

/** Contexts of communicators that were freed here, and how many messages still came to them. */
export class FreedContexts {
  readonly #names = new Map<number, string>()
  readonly #dropped = new Map<string, Dropped>()

  add(context: number, communicator: string): void {
    this.#names.set(context, communicator)
    const [oldest = context] = this.#names.keys()
    if (this.#names.size > FREED_KEPT) this.#names.delete(oldest)
  }

  has(context: number): boolean {
    return this.#names.has(context)
  }

  count({ context, source, tag }: Envelope): void {
    const key = `${context} ${source} ${tag}`
    const known = this.#dropped.get(key)
    if (known !== undefined) known.messages++
    else if (this.#dropped.size < DROPPED_KEPT)
      this.#dropped.set(key, { communicator: this.#names.get(context) ?? '', source, tag, messages: 1 })
  }

  dropped(): Iterable<Dropped> {
    return this.#dropped.values()
  }
}

export class Inbox implements PeerMessages {
  readonly #peer: (rank: number) => Peer
  readonly #outstanding: Outstanding
  readonly #disagreement: Disagreement
  readonly #failedCalls: FailedCalls
  readonly #delivery: Delivery
  /** Messages that nobody has asked for, in the order of arrival. */
  readonly unexpected = new MatchList<Arrival>(false)
  /** Receives that wait. None matches any of those messages. */
  readonly #posted = new MatchList<PostedReceive>(true)
  readonly #probes = new MatchList<PostedReceive>(true)
  /** Receives of collectives whose messages were withdrawn. They wait as for a rank that has never made the call. */
  readonly #ofWithdrawn = new Set<PostedReceive>()
  readonly #freed = new FreedContexts()
  /** True once the script has ended. Only calls that it has not awaited may still post a receive. */
  #isClosing = false

  constructor(
    peer: (rank: number) => Peer,
    outstanding: Outstanding,
    disagreement: Disagreement,
    failedCalls: FailedCalls,
    delivery: Delivery,
  ) {
    this.#peer = peer
    this.#outstanding = outstanding
    this.#disagreement = disagreement
    this.#failedCalls = failedCalls
    this.#delivery = delivery
  }

  /** Posts a receive, behind all others or before them. Returns true if its message is here, or on its way. */
  post(receive: PostedReceive, isFirst = false): boolean {
    const arrival = this.unexpected.take(receive)
    if (arrival === undefined) {
      if (isFirst) this.#posted.addFirst(receive)
      else this.#posted.add(receive)
      return false
    }
    if (arrival.isLost) return this.#matchLost(receive, arrival)
    if (this.#isRefused(arrival)) {
      this.#endWait(receive)
      receive.reject(this.error(receive, FINALIZED))
    } else if (arrival.announced) this.#peer(arrival.source).transfers.grant(receive, arrival)
    else {
      const { source, bytes, id, synchronous, isFetched } = arrival
      const peer = this.#peer(source)
      if (isFetched ? peer.window.oweAnnouncement() : peer.window.oweEager(bytes)) peer.signal(Kind.credit)
      if (synchronous) peer.signal(Kind.done, 0, id)
      this.#delivery.fromMemory(receive, arrival, arrival.held)
    }
    return true
  }

  /** Fails the receive if the sender has left. Otherwise it waits, and this returns false. */
  #matchLost(receive: PostedReceive, { source }: Arrival): boolean {
    const { departure } = this.#peer(source)
    if (departure === undefined) {
      this.#ofWithdrawn.add(receive)
      return false
    }
    const peer = receive.scope.rankOf(source)
    const { code, text } = causeOfLoss(peer, departure)
    receive.site ??= captureCallSite()
    this.#endWait(receive)
    receive.reject(this.error(receive, { code, text: `${text} before this message had arrived`, peer }))
    return true
  }

  postProbe(probe: PostedReceive): void {
    this.#probes.add(probe)
  }

  /** The message that a receive with this pattern would get, which stays. */
  probe(pattern: Pattern): Arrival | undefined {
    return this.unexpected.find(pattern)
  }

  /** Takes a receive or probe back. Returns false if it has been matched. Then it completes. */
  cancel(receive: PostedReceive): boolean {
    const list = receive.wanted === 'envelope' ? this.#probes : this.#posted
    if (!list.remove(receive) && !this.#ofWithdrawn.delete(receive)) return false
    this.#endWait(receive)
    return true
  }

  #endWait(receive: PostedReceive): void {
    // Its target is free again, even if nobody settles its promise.
    receive.isWaiting = false
    this.#outstanding.end()
    receive.release()
  }

  /** The board has completed a receive, with this signature. Returns false if the receive is over already. */
  fulfil(receive: PostedReceive, signature: number): boolean {
    if (!this.#posted.remove(receive)) return false
    this.#delivery.elsewhere(receive, signature)
    return true
  }

  eager(peer: Peer, header: Header, body: Body): void {
    peer.messagesReceived++
    const receive = this.#posted.take(header)
    if (receive === undefined) {
      this.#queue(new Arrival(header, false, keep(header.type, body, header.bytes)))
      return
    }
    if (peer.window.oweEager(header.bytes)) peer.signal(Kind.credit)
    if ((header.flags & FLAG_SYNCHRONOUS) !== 0) peer.signal(Kind.done, 0, header.id)
    this.#delivery.fromPacket(receive, header, body)
  }

  /** The envelope of a message has arrived. Its payload is still at the sender, or follows. Returns what is wrong with it, if anything. */
  announce(peer: Peer, header: Header): string | undefined {
    const isFollowed = (header.flags & FLAG_FOLLOWED) !== 0
    if (isFollowed && (header.bytes === 0 || (header.flags & FLAG_SYNCHRONOUS) !== 0))
      return `a followed announcement of ${header.bytes} bytes with flags ${header.flags}`
    peer.messagesReceived++
    const receive = this.#posted.take(header)
    const arrival = new Arrival(header, true, undefined)
    arrival.isFollowed = isFollowed
    const isRefused = receive === undefined && this.#isClosing && !this.#isUnwanted(arrival)
    if (!isRefused) peer.transfers.announced(arrival)
    if (receive !== undefined) {
      receive.mayLoseTarget ||= this.#isClosing
      peer.transfers.grant(receive, arrival)
    } else {
      if (isRefused) peer.signal(Kind.refuse, 0, arrival.id)
      this.#queue(arrival)
    }
    return undefined
  }

  /**
   * The sender has taken back a message. If it was matched, its receive waits again, before all that were posted later. In a collective,
   * no later message may take its place.
   */
  withdrawn(peer: Peer, id: number): void {
    const arrival = peer.transfers.withdrawn(id)
    if (arrival === undefined) return
    const receive = arrival.transfer?.receive
    const isOfCall = arrival.signature !== 0
    if (receive === undefined) {
      if (isOfCall) arrival.lose()
      else this.unexpected.remove(arrival)
      peer.window.oweAnnouncement()
      return
    }
    const { expired, context, scope } = receive
    if (expired === undefined && !this.#freed.has(context))
      return void (isOfCall ? this.#ofWithdrawn.add(receive) : this.post(receive, true))
    this.#endWait(receive)
    receive.reject(expired === undefined ? freedMeanwhileError(receive, scope) : this.error(receive, expired))
  }

  fetch(arrival: Arrival): void {
    if (!this.#isRefused(arrival)) this.#peer(arrival.source).transfers.fetch(arrival)
  }

  /** The error of an operation that is given up, with what lies here unreceived. `site`: where it was called, if more is known. */
  error(waiting: DescribedWait, cause: Cause, site?: string): MpiError {
    const { context, scope } = waiting
    // The program does not know the messages of collectives.
    const queued = isCollective(context) ? '' : queuedText(this.unexpected.countsOf(context), scope)
    return waitText(waiting, cause, queued, site)
  }

  /** Fails all that was posted and is hopeless now, and forgets what a peer has only announced, unless a later message is here. */
  abandon(
    peer: number | undefined,
    isHopeless: (receive: PostedReceive) => boolean,
    error: (receive: PostedReceive) => Error,
  ): void {
    const arrivals = [...this.unexpected].filter(({ source }) => source === peer)
    /** By context, the index of the latest whole message. */
    const latest = new Map(arrivals.flatMap(({ announced, context }, index) => (announced ? [] : [[context, index]])))
    for (const [index, arrival] of arrivals.entries()) {
      if (!arrival.announced) continue
      if (index < (latest.get(arrival.context) ?? 0)) arrival.lose()
      else this.unexpected.remove(arrival)
    }
    for (const receive of [...this.waiting()])
      if (isHopeless(receive) && this.cancel(receive)) receive.reject(error(receive))
  }

  /** Takes back the receives that wait in this call of a collective, or in later ones. Drops the messages of these calls. */
  withdraw(context: number, call: number): PostedReceive[] {
    const isOfThem = (other: Pattern): boolean => other.context === context && other.tag >= call
    for (const arrival of [...this.unexpected].filter(isOfThem)) {
      this.unexpected.remove(arrival)
      this.#drop(arrival)
    }
    return [...this.#posted, ...this.#ofWithdrawn].filter((receive) => isOfThem(receive) && this.cancel(receive))
  }

  /** Ends a context: its receives and probes fail, its messages are dropped, and their senders get an error if they still wait. */
  forget(context: number, scope: Scope): void {
    const others = [...this.#ofWithdrawn].filter(
      (receive) => receive.context === context && this.#ofWithdrawn.delete(receive),
    )
    for (const receive of [...this.#posted.forget(context), ...this.#probes.forget(context), ...others]) {
      this.#endWait(receive)
      receive.reject(freedMeanwhileError(receive, scope))
    }
    this.#freed.add(context, scope.name)
    for (const arrival of this.unexpected.forget(context)) this.#drop(arrival)
  }

  /** A collective has failed here. Drops its messages, which would hold credit and keep their senders waiting. */
  dropCall(context: number, call: number): void {
    const pattern = { context, source: ANY_SOURCE, tag: call }
    for (let arrival; (arrival = this.unexpected.take(pattern)) !== undefined;) this.#drop(arrival)
  }

  /** The script has ended: tells the senders of announced messages that nobody will receive them. */
  refuseAll(): void {
    this.#isClosing = true
    for (const arrival of this.unexpected) {
      if (!arrival.announced || arrival.isFetched) continue
      const peer = this.#peer(arrival.source)
      peer.transfers.refused(arrival)
      peer.signal(Kind.refuse, 0, arrival.id)
    }
  }

  /** Receives and probes that wait for a message. */
  *waiting(): IterableIterator<PostedReceive> {
    yield* this.#posted
    yield* this.#probes
    yield* this.#ofWithdrawn
  }

  dropped(): Iterable<Dropped> {
    return this.#freed.dropped()
  }

  #queue(arrival: Arrival): void {
    if (this.#isUnwanted(arrival)) {
      this.#drop(arrival)
      return
    }
    this.unexpected.add(arrival)
    if (arrival.signature !== 0) this.#disagreement.arrived(arrival)
    for (let probe; (probe = this.#probes.take(arrival)) !== undefined;) {
      this.#endWait(probe)
      probe.resolve(arrival)
    }
  }

  /** True if the script has ended and the sender was told so. The message stays here for the report of what nobody has received. */
  #isRefused(arrival: Arrival): boolean {
    return this.#isClosing && arrival.announced && !this.#peer(arrival.source).transfers.awaitsAnswer(arrival)
  }

  #isUnwanted(arrival: Arrival): boolean {
    return this.#freed.has(arrival.context) || this.#isOfFailedCall(arrival)
  }

  #isOfFailedCall({ context, tag, signature }: Arrival): boolean {
    return signature !== 0 && (this.#failedCalls.hasFailedHere(context, tag) || this.#disagreement.ends(context, tag))
  }

  /** Nobody will receive this message. */
  #drop(arrival: Arrival): void {
    // The program does not know the messages of collectives.
    if (arrival.signature === 0) this.#freed.count(arrival)
    if (arrival.isLost || this.#isRefused(arrival)) return
    // A payload that was asked for arrives anyway, unless its sender withdraws it.
    if (arrival.isFetched && arrival.announced) arrival.onHeld = () => this.#answerDropped(arrival)
    else this.#answerDropped(arrival)
  }

  /** Returns the credit of a message, and tells a sender that waits. */
  #answerDropped(arrival: Arrival): void {
    const { source, bytes, id, announced, synchronous, isFetched } = arrival
    const peer = this.#peer(source)
    peer.transfers.refused(arrival)
    if (arrival.transfer !== undefined) peer.window.owePayload(0, arrival.transfer.received)
    if (announced) peer.window.oweAnnouncement()
    else if (isFetched ? peer.window.oweAnnouncement() : peer.window.oweEager(bytes)) peer.signal(Kind.credit)
    if (!announced && !synchronous) return
    // The sender of a collective that has failed here may still finish it, as after a small message.
    if (this.#isOfFailedCall(arrival)) peer.signal(Kind.done, 0, id)
    else peer.signal(Kind.refuse, 0, id, 0, FLAG_FREED)
  }
}
