/**
 * Point-to-point communication of one process. Communicators start sends, receives and probes here. The transport delivers
 * incoming packets here.
 *
 * Ranks are ranks of `world`. A context is a number that separates the messages of different communicators.
 *
 * Start reading here: `send` hands a message to the `Peer` of its destination. A packet goes to the `Peer` that sent it, and
 * a message from there to the `Inbox`, which pairs it with a receive.
 */
import { isLimitError, MpiError } from '../errors.ts'
import type { Receiver, Transport } from '../transport/transport.ts'
import type { Body } from '../wire/body.ts'
import { Codec } from '../wire/codec.ts'
import { Header, Kind } from '../wire/header.ts'
import { ANY_SOURCE, ANY_TAG, type Pattern, type TypedArray } from '../wire/types.ts'
import type { Arrival } from './arrival.ts'
import { creditOf } from './connection.ts'
import { Delivery } from './delivery.ts'
import { Disagreement } from './disagreement.ts'
import { FailedCalls } from './failed-calls.ts'
import { causeOfLoss, departedText, describeWaiting, endedError, CallSites, captureCallSite } from './operation.ts'
import { callKey, isCollective, type Departure, type CallSite, type Cause, type Scope } from './operation.ts'
import { Inbox } from './inbox.ts'
import { BoardCollectives } from './board-collectives.ts'
import { FirstContact, OpenSends, SendClock, Outgoing, SendBuffer } from './outgoing.ts'
import { Departures, Peers, type Peer } from './peer.ts'
import type { PostedReceive } from './receive.ts'
import { MemoryInUse, OperationsByCall, Outstanding, PollBeforePost, Supervision, type Limits } from './waits.ts'

/** Milliseconds between two polls of a process that waits to exit. */
const EXIT_PAUSE = 1

export type WaitingOperation = PostedReceive | Outgoing

const readsCaller = ({ settled, hasLeft, copy }: Outgoing): boolean => !settled && !hasLeft && copy === undefined

/** The operations of a collective have the key of their call. Of others, the caller has the receive, or the promise of the send. */
type OperationKey = string | PostedReceive | Promise<void>

function keyOf(operation: WaitingOperation): OperationKey {
  if (isCollective(operation.context)) return callKey(operation.context, operation.tag)
  return operation instanceof Outgoing ? operation.promise : operation
}

interface EndpointOptions {
  readonly rank: number
  readonly size: number
  readonly job: number
  /** Bytes and messages that one peer may have under way to this rank. The same on every rank. @default see `creditOf` */
  readonly windowBytes?: number
  readonly windowSlots?: number
  /** Bytes of messages that may be buffered here while their receivers do not receive. The windows of all peers may grow by as much. */
  readonly budgetBytes: number
  /** The connection to `peer` broke, or the peer sent what cannot be understood. */
  readonly onLost: Receiver['lost']
  readonly onIdle?: () => void
}

export class Endpoint implements Receiver {
  readonly rank: number
  readonly size: number
  /** False when the next operation must ask the process for its endpoint again, so that the process notes that it is in use. */
  isInUse = false
  readonly sites: CallSites
  readonly disagreement: Disagreement
  readonly failedCalls: FailedCalls
  readonly codec = new Codec()
  readonly peers: Peers
  readonly inbox: Inbox
  /** Tells when the sends that wait can do nothing more by themselves. */
  readonly clock: SendClock
  readonly #transport: Transport
  readonly #supervision = new Supervision()
  readonly #polling = new PollBeforePost()
  readonly #outstanding: Outstanding
  readonly #departures: Departures
  readonly #open: OpenSends
  readonly #firstContact: FirstContact
  readonly #delivery: Delivery
  readonly #onLost: Receiver['lost']
  /** Memory of the program that sends read, and that receives will write. */
  readonly #read = new MemoryInUse(readsCaller)
  readonly #written = new MemoryInUse<PostedReceive>(({ isWaiting }) => isWaiting)
  readonly #byCall = new OperationsByCall(() => this.waiting(), keyOf)
  #board: BoardCollectives | undefined = undefined

  /** @param connect makes the transport, which delivers to this endpoint */
  constructor(options: EndpointOptions, connect: (receiver: Receiver) => Transport) {
    const { rank, size, job, budgetBytes, onLost, onIdle } = options
    const { windowBytes, windowSlots } = { ...creditOf(size), ...options }
    const transport = connect(this)
    const outstanding = new Outstanding(transport, this.#polling, () => {
      this.#read.clear()
      this.#written.clear()
      onIdle?.()
    })
    const buffer = new SendBuffer(budgetBytes)
    const open = new OpenSends(outstanding, buffer, new SendClock(transport, (due) => this.#tick(due)))
    const peer = (of: number): Peer => this.peers.get(of)
    this.rank = rank
    this.size = size
    this.clock = open.clock
    this.disagreement = new Disagreement(rank, peer, (context, call) => this.inbox.withdraw(context, call), outstanding)
    this.failedCalls = new FailedCalls(rank, peer, (process, context, call) => this.#callFailed(process, context, call))
    this.sites = new CallSites(this.disagreement.collectives)
    this.#transport = transport
    this.#outstanding = outstanding
    this.#open = open
    this.#onLost = onLost
    this.#firstContact = new FirstContact(transport)
    this.#delivery = new Delivery(this.codec, outstanding, this.disagreement)
    this.inbox = new Inbox(peer, outstanding, this.disagreement, this.failedCalls, this.#delivery)
    this.peers = new Peers({
      transport,
      windowBytes,
      windowSlots,
      spareCredit: { bytes: budgetBytes },
      header: Object.assign(new Header(), { job, source: rank }),
      messages: this.inbox,
      disagreement: this.disagreement,
      failedCalls: this.failedCalls,
      open,
      sites: this.sites,
      outstanding,
      delivery: this.#delivery,
    })
    this.#departures = new Departures(this.peers, rank)
  }

  /**
   * Returns undefined if the message has left already. Else resolves when it was received, is queued at the receiver, or buffered here.
   *
   * @param mayChange asked of an array that has to wait. If it returns true, a copy waits instead.
   */
  send(
    destination: number,
    context: number,
    tag: number,
    value: unknown,
    signature: number,
    synchronous: boolean,
    scope: Scope,
    operation: string,
    limits?: Limits,
    site?: CallSite,
    mayChange?: (body: ArrayBufferView) => boolean,
  ): Promise<void> | undefined {
    if (this.#polling.isWatching) this.#polling.interrupted()
    const peer = this.peers.known[destination] ?? this.peers.get(destination)
    const { type, bytes, body, rest, isLasting } = this.codec.encode(value, peer.eagerLimit)
    if (this.sites.isNotingSends && context === 0) this.sites.noteSend(destination, tag)
    if (!synchronous && peer.sendNow(context, tag, type, bytes, signature, body))
      return peer.isReached ? undefined : this.#firstContact.with(peer, limits !== undefined)
    site ??= signature === 0 ? this.sites.capture(operation, destination, tag) : undefined
    const fields = { peer, context, tag, type, bytes, signature, synchronous, scope, operation, site, body, rest }
    return this.#sendLater(new Outgoing(fields), peer, isLasting && mayChange?.(body) !== true, limits)
  }

  receive(receive: PostedReceive, limits?: Limits): Promise<unknown> {
    const { target, signature } = receive
    const outstanding = this.#outstanding
    const polling = this.#polling
    const isAlone = !outstanding.isAny
    if (target !== undefined && signature === 0 && !isAlone) this.checkTarget(target)
    const failure = signature === 0 ? undefined : this.disagreement.failure(receive.context, receive.tag)
    if (failure !== undefined) {
      receive.reject(failure)
      return receive.outcome as Promise<never>
    }
    if (polling.isWatching) polling.interrupted()
    if (limits !== undefined) receive.site ??= captureCallSite()
    else if (isAlone && signature === 0 && polling.isWorthIt) {
      const outcome = this.#poll(receive)
      if (outcome !== undefined) return outcome
    }
    outstanding.try()
    const isMatched = this.inbox.post(receive)
    if (receive.outcome !== undefined) return receive.outcome
    if (isAlone && signature === 0) polling.posted()
    outstanding.listen()
    const promise = receive.promise()
    this.#byCall.add(receive)
    if (target !== undefined && signature === 0) this.#written.add(target, receive)
    if (limits !== undefined) this.#limit(receive, limits)
    if (isMatched) return promise
    // This does not poll. So the program can post more receives before their messages arrive, and these need not be queued.
    if (signature === 0) receive.site ??= this.sites.capture(receive.operation, receive.source, receive.tag)
    else this.#failWithCall(receive, receive.source)
    if (this.#departures.isHopeless(receive)) this.#failHopeless(receive)
    return promise
  }

  /** Throws if a send still reads this memory. */
  checkTarget(target: TypedArray): void {
    const reader = this.#read.find(target)
    if (reader !== undefined)
      throw this.#conflict('target is memory that', reader, 'still reads', 'send first, receive into other memory')
  }

  /** Receives a message of a collective. An algorithm has sent its own messages before, so this polls first. */
  receiveForCollective(receive: PostedReceive, limits?: Limits): Promise<unknown> {
    const mayPoll = limits === undefined && !this.isBusy && !this.disagreement.ends(receive.context, receive.tag)
    return (mayPoll ? this.#poll(receive) : undefined) ?? this.receive(receive, limits)
  }

  /** Receives a message if one is here; else returns undefined. If only its envelope is here, asks for the rest, for a later call. */
  tryReceive(receive: PostedReceive): unknown {
    const arrival = this.iprobe(receive)
    if (arrival?.announced === true) {
      this.inbox.fetch(arrival)
      this.look()
    }
    if (arrival === undefined || arrival.announced) return undefined
    const outcome: { result?: unknown; error?: unknown } = {}
    receive.tell(
      (result) => (outcome.result = result),
      (error) => (outcome.error = error),
    )
    this.#outstanding.try()
    if (!this.inbox.post(receive)) this.inbox.cancel(receive)
    if ('error' in outcome) throw outcome.error
    return outcome.result
  }

  /** The earliest message that matches, left in place; undefined if none is here. */
  iprobe(pattern: Pattern): Arrival | undefined {
    this.look()
    return this.inbox.probe(pattern)
  }

  /** Resolves with the earliest message that matches, left in place. */
  probe(probe: PostedReceive, limits?: Limits): Promise<Arrival> {
    const here = this.iprobe(probe)
    if (here !== undefined) return Promise.resolve(here)
    probe.site = this.sites.capture('probe', probe.source, probe.tag)
    const promise = probe.promise() as Promise<Arrival>
    this.#outstanding.begin()
    if (limits !== undefined) this.#limit(probe, limits)
    this.inbox.postProbe(probe)
    if (this.#departures.isHopeless(probe)) this.#failHopeless(probe)
    return promise
  }

  /**
   * A call of several operations has failed. Rejects with its error once the other operations have let go of the caller's memory,
   * which the program may then use again. So the error waits while a peer reads or writes that memory.
   */
  failCall(reason: unknown, keys: readonly OperationKey[]): Promise<never> {
    const fail = async (): Promise<never> => {
      // The call may still be beginning its operations.
      await Promise.resolve()
      const ends: unknown[] = []
      for (const operation of keys.flatMap((key) => this.#byCall.find(key)))
        if (operation instanceof Outgoing) ends.push(this.#stopReading(operation, isLimitError(reason)))
        else if (operation.isWaiting) ends.push(stopWriting(operation, failure, this.#divert(operation)))
      await Promise.allSettled(ends)
      throw reason
    }
    const failure = fail()
    failure.catch(() => {})
    return failure
  }

  /** The ranks around their board, which the first call opens; undefined if there is none. */
  assembly(): BoardCollectives | undefined {
    const board = this.#board === undefined ? this.#transport.board?.() : undefined
    if (board !== undefined)
      this.#board = new BoardCollectives(board, {
        receive: (receive, limits) => this.receive(receive, limits),
        inbox: this.inbox,
        disagreement: this.disagreement,
        supervise: this.#supervision.supervise,
        departures: this.#departures,
        sites: this.sites,
      })
    return this.#board
  }

  /** Returns a promise that rejects if a message is here for this call of a collective that belongs to another collective. */
  refuted(context: number, call: number, signature: number): Promise<never> | undefined {
    if (this.inbox.unexpected.size === 0) return undefined
    const arrival = this.inbox.probe({ context, source: ANY_SOURCE, tag: call })
    return arrival === undefined || arrival.signature === signature ? undefined : this.disagreement.refuted(arrival)
  }

  packet(header: Header, body: Body): void {
    const peer = this.peers.get(header.source)
    let problem: string | undefined
    try {
      problem = peer.packet(header, body)
    } catch (error) {
      // Not the caller of the transport gets this error, but the operations that wait for this peer.
      problem = error instanceof Error ? error.message : String(error)
    }
    if (problem === undefined) return
    this.#transport.drop(peer.rank)
    this.#onLost(peer.rank, `protocol error: ${problem}`, true)
  }

  lost(rank: number, reason: string, isGarbled: boolean): void {
    if (this.peers.get(rank).departure === undefined) this.#onLost(rank, reason, isGarbled)
  }

  /** A process has left the job. Every operation that only it could complete fails. Its messages have arrived, unless it has failed. */
  departed(rank: number, departure: Departure): void {
    const peer = this.peers.get(rank)
    if (peer.departure === undefined) this.look()
    if (!peer.departed(departure, (send) => endedError(send, departure, this.sites.of(send)))) return
    this.disagreement.departed(rank)
    this.#board?.departed(rank)
    const error = (receive: PostedReceive): Error =>
      this.inbox.error(receive, this.#departures.cause(receive, peer), this.sites.of(receive))
    this.inbox.abandon(rank, (receive) => this.#departures.isHopeless(receive), error)
    peer.transfers.abandon(error)
  }

  /** Nothing else is left to do here. Ends the loops over `messages()` that only this process could send to. True if there were any. */
  endOwnLoops(): boolean {
    const loops = [...this.inbox.waiting()].filter(
      ({ operation, source, scope }) =>
        operation === 'messages' && (source === this.rank || (source === ANY_SOURCE && scope.processes.length === 1)),
    )
    const cause = { code: 'ERR_RANK_EXITED', text: 'cannot complete: no rank is left that could send' } as const
    for (const loop of loops) if (this.inbox.cancel(loop)) loop.reject(this.inbox.error(loop, cause))
    return loops.length > 0
  }

  /** All ranks wait. Buffers the sends that wait for late receivers. True if there were any. */
  bufferSends(): boolean {
    this.#open.collectivePatience = 0
    return [...this.peers].filter(({ sends }) => sends.bufferAll()).length > 0
  }

  /**
   * The process exits without waiting for its event loop. Blocks until the receivers' processes have taken what was sent.
   *
   * @param meanwhile called again and again during the wait
   */
  handOver(meanwhile?: () => void): void {
    this.look()
    for (const { sends, isOwn } of this.peers) if (!isOwn) sends.handOver()
    const isRead = (rank: number): boolean => this.peers.get(rank).sends.areRead
    const word = new Int32Array(new SharedArrayBuffer(4))
    while (this.#transport.flush?.(isRead) === true) {
      Atomics.wait(word, 0, 0, EXIT_PAUSE)
      meanwhile?.()
    }
  }

  look(): void {
    this.#transport.poll()
    this.peers.own.poll()
  }

  /** While paused, nothing is delivered, and waiting operations do not keep the process alive. */
  pause(isPaused: boolean): void {
    this.#transport.listen(!isPaused && this.#outstanding.isAny)
  }

  /** Every operation that waits fails for this reason, and so does every later one. */
  giveUp(cause: Cause): void {
    this.isInUse = false
    const error = (waiting: Parameters<Inbox['error']>[0]): Error => this.inbox.error(waiting, cause)
    this.#departures.end = cause
    this.failedCalls.end()
    this.inbox.abandon(undefined, () => true, error)
    for (const peer of this.peers) peer.abandon(error, error)
    // Answers to those operations may be under way.
    this.peers.own.drop(this.rank)
    this.#board?.giveUp()
  }

  /**
   * Ends communication: refuses messages that will never be received, and waits until every peer has taken all that was sent
   * to it or has left. Then the transport may be closed. Rejects with `ERR_RANK_FAILED` if a peer has failed before.
   */
  async finish(): Promise<void> {
    this.isInUse = false
    this.look()
    this.failedCalls.end()
    this.inbox.refuseAll()
    this.#outstanding.begin()
    await this.#open.drained()
    await Promise.all([...this.peers].map((peer) => peer.flush()))
    await this.#board?.concluded()
    await this.disagreement.concluded()
    // A collective that nobody has awaited may have gone on. Its receivers may still read the program's memory.
    while (this.#open.size > 0) await this.#open.drained()
    this.#outstanding.end()
    for (const { rank, departure, hasTakenAll, messagesSent, piecesSent } of this.peers)
      if (departure?.how === 'failed' && !hasTakenAll && messagesSent > piecesSent)
        throw new MpiError('ERR_RANK_FAILED', `rank ${rank} ${departedText(departure)} and may not have taken all`, {
          peer: rank,
          operation: 'finalize',
        })
  }

  async close(): Promise<void> {
    this.clock.stop()
    this.#transport.listen(false)
    await this.#transport.close()
  }

  get isBusy(): boolean {
    return this.#outstanding.isAny
  }

  get isLimited(): boolean {
    return this.#supervision.isAny
  }

  /** Operations that wait for a packet. */
  *waiting(): IterableIterator<WaitingOperation> {
    yield* this.inbox.waiting()
    for (const { transfers } of this.peers) yield* transfers
    for (const { sends } of this.peers) for (const send of sends) if (!send.settled) yield send
  }

  /** Sends whose promises have resolved, and that nobody has received. */
  *buffered(): IterableIterator<Outgoing> {
    for (const { sends } of this.peers) for (const send of sends) if (send.settled) yield send
  }

  /** Messages that would be lost if this process ended now. */
  get unsent(): number {
    return [...this.peers].reduce((count, { sends }) => count + sends.unsent, 0)
  }

  /** Of them, those to the peers for which all sends have resolved. */
  get unsentButAwaited(): (readonly [peer: number, messages: number])[] {
    return [...this.peers].flatMap(({ rank, sends }) =>
      sends.areSettled && sends.unsent > 0 ? [[rank, sends.unsent]] : [],
    )
  }

  /** Packets with messages that were sent to each peer and received from it, and of those the ones that are no message of their own. */
  account() {
    const peers = [...this.peers]
    const count = (field: `${'messages' | 'pieces'}${'Sent' | 'Received'}`): (readonly [number, number])[] =>
      peers.filter((peer) => peer[field] > 0).map((peer) => [peer.rank, peer[field]])
    return {
      sent: count('messagesSent'),
      pieces: count('piecesSent'),
      received: count('messagesReceived'),
      piecesReceived: count('piecesReceived'),
      confirmed: peers.filter(({ hasTakenAll }) => hasTakenAll).map(({ rank }) => rank),
    }
  }

  /** All packets sent to and received from each peer. */
  packets(): (readonly [peer: number, sent: number, received: number])[] {
    return [...this.peers].map(({ rank, sequenceOut, sequenceIn }) => [rank, sequenceOut, sequenceIn])
  }

  /** A number that grows with every packet, and with every operation that begins to wait or ends. */
  get progress(): number {
    return this.peers.progress + this.#outstanding.progress + (this.#board?.progress ?? 0)
  }

  #sendLater(send: Outgoing, peer: Peer, isLasting: boolean, limits: Limits | undefined): Promise<void> {
    const { departure } = peer
    const { end } = this.#departures
    if (departure !== undefined) send.reject(endedError(send, departure, this.sites.of(send)))
    else if (end !== undefined) send.reject(this.inbox.error(send, end))
    else {
      const isChecked = isLasting && send.signature === 0
      const writer = isChecked && this.#outstanding.isAny ? this.#written.find(send.body) : undefined
      if (writer !== undefined)
        throw this.#conflict('value is memory into which', writer, 'will write', 'receive first, send other memory')
      send.isLimited = limits !== undefined
      peer.sends.begin(send, isLasting)
      this.#byCall.add(send)
      if (isChecked && !send.settled) this.#read.add(send.body, send)
      if (limits !== undefined && !send.settled)
        send.onSettled(
          this.#supervision.supervise(limits, (cause) =>
            peer.sends.cancel(send, (fate) => this.inbox.error(send, { ...cause, text: `${cause.text}; ${fate}` })),
          ),
        )
    }
    return send.promise
  }

  /** Polls for the message of a receive while nothing else waits. Returns undefined if the receive must be posted. */
  #poll(receive: PostedReceive): Promise<unknown> | undefined {
    const { source, context, tag } = receive
    if (source === ANY_SOURCE || source === this.rank || this.inbox.unexpected.size > 0) return undefined
    const peer = this.peers.known[source] ?? this.peers.get(source)
    const { fastPath } = peer
    const packet = fastPath?.next()
    if (fastPath === undefined || packet === undefined) return undefined
    const { header, body } = packet
    const isIt =
      header.kind === Kind.eager &&
      header.flags === 0 &&
      header.context === context &&
      (header.tag === tag || tag === ANY_TAG) &&
      header.signature === receive.signature &&
      peer.accept(header) === undefined
    if (!isIt) {
      this.packet(header, body)
      fastPath.release()
      return undefined
    }
    peer.messagesReceived++
    let outcome: Promise<unknown>
    try {
      outcome = Promise.resolve(this.#delivery.content(receive, header, body))
    } catch (error) {
      outcome = Promise.reject(error)
    }
    fastPath.release()
    if (peer.window.oweEager(header.bytes)) peer.signal(Kind.credit)
    return outcome
  }

  #limit(receive: PostedReceive, limits: Limits): void {
    receive.onSettled(
      this.#supervision.supervise(limits, (cause) => {
        this.look()
        if (this.inbox.cancel(receive)) receive.reject(this.inbox.error(receive, cause))
        else receive.expired = cause
      }),
    )
  }

  /**
   * Fails a receive or probe that no rank can complete any more. If it accepts any source, it fails only after this turn, because this
   * rank may still send to itself.
   */
  #failHopeless(receive: PostedReceive): void {
    const inbox = this.inbox
    const fail = (): void => {
      if (inbox.cancel(receive))
        receive.reject(inbox.error(receive, this.#departures.cause(receive), this.sites.of(receive)))
    }
    if (receive.source === ANY_SOURCE) setImmediate(fail)
    else fail()
  }

  /**
   * Lets a send of a failed call go on from a copy. Returns its promise instead if its payload is being read, or if the timeout or
   * signal of the call ends it anyway. That copies only what fits into the buffer.
   */
  #stopReading(send: Outgoing, isGivenUp: boolean): Promise<void> | undefined {
    send.isOfFailedCall = send.signature !== 0
    if (!readsCaller(send) || !send.isIntact) return undefined
    if (send.isMoving || isGivenUp) return send.promise
    this.#open.detach(send)
    return undefined
  }

  /** Keeps a payload that is under way out of the target of its receive. Returns false if the peer was invited to write there. */
  #divert(receive: PostedReceive): boolean {
    const senders = receive.source === ANY_SOURCE ? this.peers.known : [this.peers.known[receive.source]]
    return senders.every((peer) => peer?.transfers.divert(receive) ?? true)
  }

  /** A collective has failed on a process. If that is this one, the call needs no message any more. */
  #callFailed(process: number, context: number, call: number): void {
    const isHere = process === this.rank
    for (const operation of this.#byCall.find(callKey(context, call)))
      if (!(operation instanceof Outgoing) && operation.isWaiting && (isHere || operation.source === process))
        this.#failWithCall(operation, process)
    if (isHere) this.inbox.dropCall(context, call)
  }

  /** Fails a receive of a collective if its call has failed on a process. The error names the rank that has left. */
  #failWithCall(receive: PostedReceive, process: number): void {
    const absence = this.failedCalls.absenceOn(process, receive.context, receive.tag)
    if (absence === undefined || !this.inbox.cancel(receive)) return
    const peer = receive.scope.rankOf(absence.process)
    receive.reject(this.inbox.error(receive, { ...causeOfLoss(peer, absence.departure), peer }, this.sites.of(receive)))
  }

  #tick(due: number): boolean {
    let isNeeded = false
    for (const peer of this.peers) if (peer.sends.tick(due)) isNeeded = true
    return isNeeded
  }

  /** The error for memory that another operation uses. */
  #conflict(what: string, waiting: WaitingOperation, uses: string, legal: string): TypeError {
    const text = `${what} ${describeWaiting(waiting, this.sites.of(waiting))} ${uses}`
    return new TypeError(`${text}; legal: await that ${legal}, or call sendReceiveInto()`)
  }
}

/** Makes a receive of a failed call drop its message. If its target cannot be taken away, returns the promise of its end instead. */
function stopWriting(receive: PostedReceive, failure: Promise<never>, canDrop: boolean): Promise<unknown> | undefined {
  const end = receive.disown(failure)
  // If the sender takes its message back, the receive must not wait for another one.
  receive.expired ??= { code: 'ERR_ABORTED', text: 'was given up' }
  if (!canDrop) return end
  receive.target = undefined
  return undefined
}
