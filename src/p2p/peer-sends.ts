/**
 * The sends to one peer that could not leave at once.
 *
 * A small message leaves at once, in `Connection.sendNow`, if there is credit. Any other send comes here:
 *
 *   waiting     There is no credit. The send waits in the order of the calls.
 *   announced   The message is large, or has waited for more than a moment. Its envelope goes ahead. The receiver asks for
 *               the payload when a receive matches it (rendezvous).
 *   followed    The message is of medium length and most credit is there. The payload follows its envelope at once.
 *   supplied    The message is small and was announced. The payload follows as soon as there is credit, and later messages get none
 *               before it.
 *   buffered    The receiver has not asked for a moment. The promise resolves, and the payload is sent, if there is credit and the
 *               transport needs no event loop for that. Else it is copied. If the receiver can read the copy by itself, it is told the
 *               address. Ranks that wait for each other in their sends do not wait for that moment, see `SendCycles`.
 *
 * So a send waits for long only if credit and buffer are used up, or if a copy would delay its receiver, see `#patienceOf`.
 */
import { IdMap } from '../linked-list.ts'
import { FLAG_FREED, FLAG_LAST, FLAG_SYNCHRONOUS, Kind } from '../wire/header.ts'
import { halfOf } from './arrival.ts'
import type { Connection } from './connection.ts'
import { endedError, freedError, spoiledError, type CallSites } from './operation.ts'
import { PATIENCE, SMALL_BYTES, TICK, type OpenSends, type Outgoing } from './outgoing.ts'
import { EntryList } from './matching.ts'

/** For how many ticks the first large messages wait until their receiver has started, and then until it answers. */
const TICKS_TO_START = 100
const TICKS_TO_ANSWER = 10
/** A payload of so many bytes waits for a quicker way that is being opened. All payloads to a peer together wait for so many ticks. */
const [BYTES_TO_DEFER, TICKS_TO_OPEN] = [8 << 20, PATIENCE]
/** So many of the first sends to a rank wait longer for it. */
const FIRST_SENDS = 4
/** A long payload that leaves unasked takes a slower way. That pays only if the program computes so much that it sends less than this. */
const BYTES_PER_MILLISECOND = 100_000
/** If more sends than this could not be buffered, the clock tries less often. Else it would leave no time to move them. */
const LOOKS_PER_TICK = 500
const WITHDRAWN = 'its message was withdrawn'
const KEPT = 'its message can still be received'

/** Collectives do not count: they post their receives before they wait. */
const awaitsMatch = ({ signature, granted, settled }: Outgoing): boolean => signature === 0 && !granted && !settled

const totalBytes = (sends: readonly Outgoing[]): number => sends.reduce((sum, { bytes }) => sum + bytes, 0)

export class PeerSends {
  readonly #connection: Connection
  readonly #open: OpenSends
  readonly #sites: CallSites
  /** Sends for which there was no credit. No later send may overtake them. */
  readonly #waiting = new EntryList<Outgoing>()
  /** Sends that the receiver will confirm with `done`, by number. */
  readonly #announced = new IdMap<Outgoing>()
  /** The announced sends that are small. Their payloads follow as soon as there is credit. */
  readonly #small = new Set<Outgoing>()
  /** The announced sends whose promises had not settled at the last tick. */
  readonly #unsettled = new IdMap<Outgoing>()
  /** Sends that the receiver will not match before a send of its own has resolved. */
  readonly #postponed = new IdMap<Outgoing>()
  /** Sends that wait for a quicker way, with the numbers of the receives that have asked for them. */
  readonly #deferred = new Map<Outgoing, number>()
  /** Buffered sends whose long payloads need this rank's event loop. */
  readonly #withheld = new IdMap<Outgoing>()
  /** The time at which all long payloads so far would have left at `BYTES_PER_MILLISECOND`. Kept only if the window has grown. */
  #busyUntil = 0
  #ticksToOpen = TICKS_TO_OPEN
  /** The sends that the clock could not buffer at its latest try, less `LOOKS_PER_TICK` for each tick since. It tries again at 0. */
  #looksInVain = 0
  /** True if credit has run out and the peer has not answered for a moment. Then sends are announced at once. */
  #isStalled = false
  /** True from a stall until much credit is back. The peer may answer, but it leaves messages unreceived. So no send waits for credit. */
  #isCreditHeld = false
  /** The tick of the peer's last answer, and the tick in which this rank noticed that the peer had started. */
  #answeredAt = 0
  #startedAt = -1
  #nextId = 1

  constructor(connection: Connection, open: OpenSends, sites: CallSites) {
    this.#connection = connection
    this.#open = open
    this.#sites = sites
  }

  /** Takes a send that could not leave at once. `isLasting`: its payload stays as it is; else it is copied now. */
  begin(send: Outgoing, isLasting: boolean): void {
    const { clock } = this.#open
    this.#connection.needsCredit = true
    send.turn = clock.now
    this.#open.begin(send, isLasting)
    if (this.#waiting.size > 0 || !this.#start(send)) this.#waiting.add(send)
    this.#keepOrder()
    if (send.settled) return
    if (send.id !== 0) this.#unsettled.set(send.id, send)
    if (this.#connection.isOwn) {
      // If no receive waits for the message, nothing comes of waiting.
      this.#connection.transport.poll()
      if (send.id !== 0) this.#bufferUnlessAwaited(send, Infinity)
      if (this.#waiting.size > 0) this.#announceWaiting(true)
    }
    clock.start()
  }

  refilled(): void {
    this.#noteAnswer()
    if (this.#connection.window.isRoomy) {
      this.#isCreditHeld = false
      if (this.#small.size > 0) this.#supply()
    }
    this.#drain()
    this.#connection.needsCredit = this.#waiting.size > 0 || this.#isCreditHeld || this.#small.size > 0
  }

  /** A tick of the clock is over. Returns true while there is a send for which the clock must go on. */
  tick(due: number): boolean {
    this.#noteDelay()
    if (this.#deferred.size > 0) this.#resumeDeferred()
    this.#looksInVain = Math.min(this.#looksInVain, this.#unsettled.size) - LOOKS_PER_TICK
    if (this.#looksInVain <= 0) this.#bufferOverdue(due)
    const { first } = this.#waiting
    if (first !== undefined && (first.isLimited || !this.#isExpected(first, due))) {
      // While the receiver answers, it returns credit. Announcements would only make later messages slower.
      const isSilent = first.turn < due && this.#answeredAt < due - PATIENCE
      if (isSilent || first.turn < due - PATIENCE) this.#announceWaiting(isSilent)
    }
    return this.#unsettled.size > 0 || this.#waiting.size > 0 || this.#deferred.size > 0 || this.#withheld.size > 0
  }

  /** True while the program waits for a send that the receiver has not matched. */
  get isWaiting(): boolean {
    return this.#unsettled.find(awaitsMatch) !== undefined
  }

  /** The receiver waits in a send of its own, see `SendCycles`. */
  postponed(): void {
    for (const send of this.#unsettled) if (awaitsMatch(send)) this.#postponed.set(send.id, send)
  }

  /** @param mayWait whether a payload may wait for this rank's event loop. Else only those are buffered that the receiver can read */
  bufferPostponed(mayWait: boolean): void {
    const { rank, transport } = this.#connection
    for (let send = this.#postponed.first; send !== undefined; send = this.#postponed.first) {
      if (!mayWait && transport.expose?.(rank, send.body, true) === undefined) return
      this.#postponed.delete(send.id)
      if (!this.#goesWithoutCopy(send)) this.#buffer(send)
    }
  }

  /** Waits no longer for the receiver. Returns true if that has settled a send. */
  bufferAll(): boolean {
    const sends = [...this.#unsettled, ...this.#waiting].filter(({ settled }) => !settled)
    if (this.#waiting.size > 0) this.#announceWaiting(true)
    for (const send of sends) if (send.id !== 0) this.#bufferUnlessAwaited(send, Infinity)
    return sends.some(({ settled }) => settled)
  }

  /**
   * The receiver has matched send `id` and wants the payload for its operation `peerId`.
   *
   * @param invitation the address of the receiver's memory, if the payload may be written there; else 0
   * @returns what is wrong with that, if anything is
   */
  grant(id: number, peerId: number, inPackets: boolean, invitation: number): string | undefined {
    this.#noteAnswer()
    const send = this.#announced.get(id)
    if (send === undefined) return `grant for unknown operation ${id}`
    // The peer had sent the grant before it received the withdrawal.
    if (send.isWithdrawn) return undefined
    if (!send.isIntact) {
      this.#withdraw(send, spoiledError(send, this.#sites.of(send)))
      return undefined
    }
    if (send.granted && (!inPackets || send.isSent)) return `second grant for operation ${id}`
    if (send.bytes >= BYTES_TO_DEFER && !send.settled && this.#isOpening) {
      this.#deferred.set(send, peerId)
      return undefined
    }
    const isSupplied = send.isSent && !send.granted
    send.granted = true
    this.#noteDelay()
    // The peer had sent the grant before it received the offer, unless it could not use the offer.
    const isCrossed = send.isOffered && !inPackets
    if (isSupplied || isCrossed || send.bytes === 0) return undefined
    this.#small.delete(send)
    send.isMoving = true
    const connection = this.#connection
    const { rank, transport } = connection
    const address = inPackets ? undefined : transport.expose?.(rank, send.body)
    if (address === undefined) this.#sendPayload(send, peerId, transport.limits(rank).fragmentBytes)
    else {
      connection.signal(Kind.expose, id, peerId, address)
      if (invitation !== 0) this.#push(send, peerId, invitation)
    }
    return undefined
  }

  /** The receiver has all of send `id`. Returns as `grant`. */
  done(id: number): string | undefined {
    this.#noteAnswer()
    const send = this.#announced.get(id)
    if (send === undefined) return `completion of unknown operation ${id}`
    this.#noteDelay()
    this.#forget(send)
    this.#open.over(send)
    if (send.isIntact) send.resolve()
    else send.reject(spoiledError(send, this.#sites.of(send)))
    return undefined
  }

  /** The receiver has ended, or freed the communicator, without receiving send `id`. Returns as `grant`. */
  refuse(id: number, flags: number): string | undefined {
    const send = this.#announced.get(id)
    if (send === undefined) return `refusal of unknown operation ${id}`
    this.#forget(send)
    this.#open.over(send)
    const ended = { how: 'ended', detail: '' } as const
    send.reject((flags & FLAG_FREED) !== 0 ? freedError(send) : endedError(send, ended, this.#sites.of(send)))
    return undefined
  }

  /** The timeout or signal of a send has fired. Its message is withdrawn, unless it has left or the buffer has room for a copy. */
  cancel(send: Outgoing, error: (fate: string) => Error): void {
    // A receive has matched it, and its payload is being read: it completes.
    if (send.isMoving) return
    if (send.id === 0) {
      this.#withdraw(send, error(WITHDRAWN))
      if (send.signature !== 0) return this.#drain()
      this.#waiting.remove(send)
      this.#open.over(send)
      this.#keepOrder()
    } else if (!send.isIntact) this.#withdraw(send, spoiledError(send, this.#sites.of(send)))
    else if (send.hasLeft) send.reject(error(KEPT))
    else if (this.#open.reserve(send)) {
      this.#open.detach(send)
      send.reject(error(KEPT))
    } else this.#withdraw(send, error(WITHDRAWN))
  }

  abandon(error: (send: Outgoing) => Error): void {
    for (const send of this.#waiting.clear()) {
      this.#open.over(send)
      send.reject(error(send))
    }
    for (const send of this.#announced) {
      this.#forget(send)
      this.#open.abandon(send)
      send.reject(error(send))
    }
  }

  /**
   * This process is about to exit. Sends the payloads of all buffered messages although the receiver has not asked for them. If the
   * receiver can read them by itself, it is told to do that now.
   */
  handOver(): void {
    const { window, eagerLimit, pieceBytes } = this.#connection
    for (const send of this.#announced) {
      const { settled, isSent, isWithdrawn, bytes } = send
      // The transport has its packets. They leave before the process exits.
      if (isSent) send.hasLeft = true
      if (!settled || send.hasLeft || isWithdrawn) continue
      if (send.isOffered) {
        this.#offer(send, FLAG_LAST)
        continue
      }
      this.#small.delete(send)
      window.takeAnyway(bytes)
      this.#sendPayload(send, 0, bytes <= eagerLimit ? bytes : pieceBytes)
      send.hasLeft = true
    }
  }

  /** True while the receiver has yet to read memory of this process. */
  get areRead(): boolean {
    return this.#announced.find(({ settled, isOffered }) => settled && isOffered) !== undefined
  }

  /** Messages that would be lost if this process ended now: sends under way, and what has not left. */
  get unsent(): number {
    const { rank, transport, isOwn } = this.#connection
    if (isOwn) return 0
    const queued = transport.queued(rank)
    // A large message is many packets.
    const open = [...this].filter(({ hasLeft, isOfFailedCall }) => !isOfFailedCall && (!hasLeft || queued > 0)).length
    return open === 0 ? queued : open
  }

  get areSettled(): boolean {
    return [...this].every(({ settled, isOfFailedCall }) => settled || isOfFailedCall)
  }

  /** Sends that are not over, whether or not their promises have resolved. */
  *[Symbol.iterator](): IterableIterator<Outgoing> {
    for (const send of this.#announced) if (!send.isWithdrawn) yield send
    for (const send of this.#waiting) if (!send.isWithdrawn) yield send
  }

  get #isOpening(): boolean {
    const { rank, transport } = this.#connection
    return this.#ticksToOpen > 0 && transport.limits(rank).isProvisional === true
  }

  #bufferOverdue(due: number): void {
    this.#looksInVain = 0
    for (const send of this.#unsettled) {
      const isOverdue = send.turn < due && !this.#isExpected(send, due)
      if (isOverdue) this.#bufferUnlessAwaited(send, due - send.turn)
      if (send.settled) this.#unsettled.delete(send.id)
      else if (isOverdue) this.#looksInVain++
    }
  }

  #resumeDeferred(): void {
    this.#ticksToOpen--
    if (this.#isOpening) return
    for (const [{ id }, peerId] of this.#deferred) this.grant(id, peerId, true, 0)
    this.#deferred.clear()
  }

  #noteAnswer(): void {
    this.#isStalled = false
    this.#answeredAt = this.#open.clock.now
  }

  /** Sends or announces a message. Returns false if there is no credit for it. */
  #start(send: Outgoing): boolean {
    const connection = this.#connection
    const { context, tag, type, bytes, signature, body } = send
    if (!send.isWithdrawn && !send.isIntact) this.#withdraw(send, spoiledError(send, this.#sites.of(send)))
    if (send.isWithdrawn) return this.#startWithdrawn(send)
    if (bytes > connection.eagerLimit || this.#isStalled) return this.#announce(send)
    // Earlier payloads get credit first. If later messages held it, each earlier one would take a round trip.
    if (this.#small.size > 0 || !connection.window.takeEager(bytes)) return this.#isCreditHeld && this.#announce(send)
    if (send.synchronous) {
      this.#number(send)
      send.granted = true
      send.hasLeft = true
      connection.eager(context, tag, type, bytes, signature, send.id, FLAG_SYNCHRONOUS, body)
    } else {
      connection.eager(context, tag, type, bytes, signature, 0, 0, body)
      this.#open.over(send)
      send.resolve()
    }
    return true
  }

  /** The receiver of a collective must learn which message it lacks. Otherwise it would take the next segment for this one. */
  #startWithdrawn(send: Outgoing): boolean {
    if (send.signature === 0) this.#open.over(send)
    else if (this.#connection.window.takeAnnouncement()) {
      this.#number(send)
      this.#connection.announce(send, false)
      this.#connection.withdraw(send.id)
    } else return false
    return true
  }

  #announceWaiting(isSilent: boolean): void {
    this.#isStalled = true
    this.#connection.needsCredit = true
    this.#drain()
    this.#isStalled = isSilent
    this.#isCreditHeld ||= isSilent
  }

  #drain(): void {
    const waiting = this.#waiting
    if (waiting.size === 0) return
    for (let next = waiting.first; next !== undefined && this.#start(next); next = waiting.first) {
      waiting.remove(next)
      if (!next.settled) this.#unsettled.set(next.id, next)
    }
    this.#keepOrder()
  }

  /** Lets no message leave at once while earlier ones wait for credit. */
  #keepOrder(): void {
    this.#connection.isBlocked = this.#waiting.size > 0 || this.#small.size > 0
  }

  /** Sends the envelope ahead. Returns false if there is no credit for it. */
  #announce(send: Outgoing): boolean {
    const connection = this.#connection
    const { bytes, synchronous } = send
    if (!connection.window.takeAnnouncement()) return false
    this.#number(send)
    if (connection.window.growth > 0) this.#notePace(bytes)
    const isSmall = bytes <= connection.eagerLimit
    const isFollowed = this.#mayFollow(send) && connection.window.takeSpare(bytes)
    connection.announce(send, isFollowed)
    if (isFollowed) this.#follow(send, connection.pieceBytes)
    else if (isSmall && bytes > 0 && !synchronous) this.#small.add(send)
    if (this.#isStalled || (this.#isCreditHeld && isSmall)) this.#bufferUnlessAwaited(send, 0)
    return true
  }

  #number(send: Outgoing): void {
    do {
      send.id = this.#nextId
      this.#nextId = this.#nextId === 0xffff_ffff ? 1 : this.#nextId + 1
    } while (this.#announced.has(send.id))
    this.#announced.set(send.id, send)
  }

  /** True if a payload may follow its envelope: it is of medium length, and the receiver has answered before and keeps up. */
  #mayFollow({ bytes, synchronous }: Outgoing): boolean {
    const { eagerLimit, sequenceIn, transport, rank } = this.#connection
    if (bytes <= eagerLimit || synchronous || sequenceIn === 0 || this.#isStalled) return false
    return bytes <= transport.limits(rank).followedBytes && transport.queued(rank) === 0 && !this.#isConnecting
  }

  /** Until the way to the peer is open, packets need this rank's event loop. The peer's own way may have been open for long. */
  get #isConnecting(): boolean {
    const { rank, transport, isReached } = this.#connection
    return !isReached && transport.isThere?.(rank) === false
  }

  /** Sends the payload before the receiver asks for it, in pieces so small that the transport copies them. */
  #follow(send: Outgoing, pieceBytes: number): void {
    send.isMoving = true
    this.#sendPayload(send, 0, pieceBytes)
    send.hasLeft = true
    send.resolve()
  }

  /** Sends the payloads of small announced messages for which there is credit now. */
  #supply(): void {
    for (const send of this.#small) {
      if (!send.isIntact) {
        this.#withdraw(send, spoiledError(send, this.#sites.of(send)))
        continue
      }
      if (!this.#connection.window.takePayload(send.bytes)) return
      this.#small.delete(send)
      this.#follow(send, send.bytes)
    }
  }

  /** True if a message should wait for its receiver rather than be buffered: the receiver may be starting. */
  #isExpected({ body, turn }: Outgoing, tick: number): boolean {
    const { rank, transport, sequenceIn } = this.#connection
    if (sequenceIn > 0) return tick - turn < TICKS_TO_START && this.#isConnecting
    if (tick >= TICKS_TO_START) return false
    if (transport.isThere?.(rank) === false) return true
    if (this.#startedAt === -1) this.#startedAt = tick
    // A receiver that can read the payload by itself does not need this rank to wait.
    return tick - this.#startedAt < TICKS_TO_ANSWER && transport.expose?.(rank, body, true) === undefined
  }

  /** The receiver has not asked for the payload of an announced message for so many ticks. */
  #bufferUnlessAwaited(send: Outgoing, ticks: number): void {
    if (this.#goesWithoutCopy(send)) return
    const patience = this.#patienceOf(send)
    if (ticks < patience || !this.#buffer(send)) return
    if (send.signature !== 0 && patience > 0) this.#open.collectivePatience = 0
  }

  /**
   * For how many ticks a send waits for a late receiver that cannot read this rank's memory, because a copy could delay that receiver.
   *
   * The receiver of a collective must call it anyway. But in some programs it first waits for something that the sender does later. So
   * after one wait in vain, collectives wait no more, until a copy has delayed a receiver. The receiver of the first other sends may be
   * far away, or busy with opening a line.
   */
  #patienceOf({ id, signature, bytes, body, isLimited }: Outgoing): number {
    const { rank, transport, eagerLimit, isOwn } = this.#connection
    // Ranks may flood each other with small messages before they receive, and a wait could use up the time of a limit.
    if (isOwn || isLimited || (signature === 0 && bytes <= eagerLimit)) return 0
    if (transport.expose?.(rank, body, true) !== undefined) return 0
    if (signature !== 0) return this.#open.collectivePatience
    return id <= FIRST_SENDS ? PATIENCE : 0
  }

  /** Sends the payload of an announced message if the transport takes it unasked. Returns false if the send needs the buffer instead. */
  #goesWithoutCopy(send: Outgoing): boolean {
    if (send.synchronous || send.granted || send.isMoving || send.settled || this.#deferred.has(send)) return true
    const { bytes } = send
    const { eagerLimit, unaskedLimit, pieceBytes, window } = this.#connection
    if (!send.isIntact) this.#withdraw(send, spoiledError(send, this.#sites.of(send)))
    else if (bytes > eagerLimit && bytes <= unaskedLimit && window.takePayload(bytes)) this.#follow(send, pieceBytes)
    return send.settled
  }

  /** Returns false if the buffer has no room. */
  #buffer(send: Outgoing): boolean {
    if (!this.#open.reserve(send)) return false
    const { eagerLimit, pieceBytes, window, isOwn } = this.#connection
    const isLong = send.bytes > eagerLimit
    if (isLong && this.#bytesAhead <= window.growth && window.takeLong(send.bytes)) {
      // The transport's copy takes the room in the budget.
      this.#follow(send, pieceBytes)
      this.#open.discard(send)
      return true
    }
    this.#open.detach(send)
    send.resolve()
    if (isOwn) this.#open.rest(send)
    else this.#offer(send)
    if (isLong && !isOwn && !send.isOffered) this.#withheld.set(send.id, send)
    return true
  }

  /** The bytes by which the program is ahead of `BYTES_PER_MILLISECOND`. */
  get #bytesAhead(): number {
    return Math.max(0, this.#busyUntil - performance.now()) * BYTES_PER_MILLISECOND
  }

  #notePace(bytes: number): void {
    // A burst is forgotten soon.
    const ahead = Math.min(this.#bytesAhead, this.#connection.window.growth) + bytes
    this.#busyUntil = performance.now() + ahead / BYTES_PER_MILLISECOND
  }

  /**
   * Finds out whether the receiver has waited for withheld payloads while the program computed. Then this rank asks for a window in which
   * they would have left. If they belong to a collective, later ones wait for as long as the computation took.
   */
  #noteDelay(): void {
    const computation = this.#withheld.size === 0 ? 0 : this.#open.clock.computation
    if (computation === 0) return
    const sends = [...this.#withheld]
    const delayed = sends.filter(({ granted }) => granted)
    if (delayed.length === 0 || totalBytes(delayed) > computation * BYTES_PER_MILLISECOND) return
    this.#withheld.clear()
    if (delayed.some(({ signature }) => signature !== 0))
      this.#open.collectivePatience = Math.max(this.#open.collectivePatience, computation / TICK)
    if (this.#connection.unaskedLimit === 0) return
    // The other payloads may be a flood. So the window grows for them in steps.
    const step = 4 * Math.max(totalBytes(delayed), this.#connection.window.growth)
    this.#connection.askForGrowth(Math.min(step, totalBytes(sends)))
  }

  /** Lets the receiver of a buffered payload read it by itself: this rank may compute by then. */
  #offer(send: Outgoing, flags = 0): void {
    const { rank, transport } = this.#connection
    const { id, body, bytes } = send
    const address = bytes <= SMALL_BYTES ? undefined : transport.expose?.(rank, body, true)
    if (address === undefined) return
    send.isOffered = true
    this.#small.delete(send)
    this.#connection.signal(Kind.expose, id, 0, address, flags)
  }

  /** Takes back a message. If it was announced, the receiver answers with `done`. */
  #withdraw(send: Outgoing, error: Error): void {
    send.isWithdrawn = true
    this.#small.delete(send)
    this.#open.discard(send)
    if (send.id !== 0) this.#connection.withdraw(send.id)
    send.reject(error)
  }

  #sendPayload(send: Outgoing, peerId: number, pieceBytes: number): void {
    const { id, body, bytes } = send
    send.isSent = true
    for (let offset = 0; offset < bytes; offset += pieceBytes) {
      const length = Math.min(pieceBytes, bytes - offset)
      this.#connection.data(id, peerId, offset, new Uint8Array(body.buffer, body.byteOffset + offset, length))
    }
  }

  /** Copies the second half into the receiver's memory while the receiver copies the first. */
  #push({ id, body, bytes }: Outgoing, peerId: number, invitation: number): void {
    const { rank, transport } = this.#connection
    const half = halfOf(bytes)
    const source = new Uint8Array(body.buffer, body.byteOffset + half, bytes - half)
    const isDone = transport.push?.(rank, invitation + half, source) === true
    this.#connection.signal(Kind.pushed, id, peerId, isDone ? half : bytes)
  }

  #forget(send: Outgoing): void {
    this.#announced.delete(send.id)
    this.#unsettled.delete(send.id)
    this.#postponed.delete(send.id)
    this.#deferred.delete(send)
    this.#withheld.delete(send.id)
    this.#small.delete(send)
  }
}
