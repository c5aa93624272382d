/**
 * The transport between hosts. ZeroMQ connects the ranks. A pair that exchanges much gets a TCP connection of its own, the line, because
 * each packet through ZeroMQ wakes four threads. Packets may take either way: the receiver delivers them in the order of their numbers.
 *
 * ZeroMQ carries everything until the line is ready, and for ever if there is none: because of a firewall, or without koffi. Later it
 * carries what the line cannot take at once, see `line.ts`. `greetings.ts` tells how a line is made. The rank that has made the offer
 * uses the line as soon as it was greeted, and the other one from the first record on.
 *
 * A rank polls its lines together with shared memory, see `Waiting`.
 */
import { Countdown } from '../../wait-limits.ts'
import { bodyOf, type Body } from '../../wire/body.ts'
import { Header, Kind, bodyBytes } from '../../wire/header.ts'
import type { DescriptorWatch, Native } from '../native.ts'
import type { FastPath, Packet, PacketLimits, QueuedPacket, Receiver, Transport } from '../transport.ts'
import { DEFAULT_SPIN, Waiting, type Companion } from '../waiting.ts'
import { ZEROMQ_LIMITS } from '../zeromq/keys.ts'
import { keepalive } from '../zeromq/sockets.ts'
import { Offers, type Connected, type GreetingServices, type OfferOptions } from './greetings.ts'
import { LineInput, LineOutput, MOST_BODY, lineServices, type Line, type LineServices } from './line.ts'
import { PLAIN_CIPHERS, openSslCiphers } from './records.ts'
import { Sockets } from './sockets.ts'

/** Polls of one line between two pauses. They take as long as an answer between near hosts. */
const POLLS = 48
/** One poll of the lines in so many also polls ZeroMQ, which takes longer. */
const SELDOM = 16
/** Up to so many lines are read one by one. To find out which ones have something would take longer. */
const FEW = 2
/** One poll reads so often from a line before the next line has its turn. */
const TURNS = 16
/** Milliseconds for which the last packets of a peer may still arrive after one of its connections has ended. */
const LAST_WORDS = 100
/** Milliseconds for which `close` waits until the peers' systems have confirmed all, and between two looks. */
const CLOSE_PATIENCE = 1000
const PAUSE = 1

/** A longer payload travels in pieces: through ZeroMQ in large ones, and through a line in those that stay in the caches. */
const LIMITS: PacketLimits = {
  eagerBytes: MOST_BODY,
  fragmentBytes: ZEROMQ_LIMITS.fragmentBytes,
  followedBytes: ZEROMQ_LIMITS.eagerBytes,
  unaskedBytes: ZEROMQ_LIMITS.eagerBytes,
}
const PIECE = 64 * 1024

/** ZeroMQ's transport. */
export interface Carrier extends Transport {
  /** Where peers reach this process, once `open` has resolved. */
  readonly address: string
  open(): void
  /** Acknowledges all bodies that have come from a peer, because there may be no later packet to it. */
  acknowledge(peer: number): void
}

export interface LineTransportOptions extends OfferOptions {
  /** Seals all records. Otherwise anybody in the network can read them. */
  readonly isEncrypted: boolean
  /** Seconds for which the network may fail without a loss. */
  readonly lease?: number | undefined
  readonly receiver: Receiver
  /** Polls shared memory. Undefined if there is none. Then lines poll by themselves. */
  readonly waiting: Waiting | undefined
  /** How long to poll before sleeping, in µs. */
  readonly spin?: number | undefined
  /** The ranks of this host outnumber its cores. */
  readonly oversubscribed: boolean
}

/** Makes ZeroMQ's transport. */
export type OpenCarrier = (receiver: Receiver) => Carrier

/** This rank and another one on a different host. */
class Pair implements FastPath {
  readonly rank: number
  line: Line | undefined
  /** The number of the next packet to be delivered, and later packets that have come through ZeroMQ. */
  due = 0
  readonly early = new Map<number, QueuedPacket>()
  /** Its ZeroMQ connection has ended. */
  isCut = false
  /** It is lost when its last packets had time to arrive. */
  isFading = false
  /** Nothing more goes to it or comes from it. */
  isGone = false
  readonly #lines: Lines

  constructor(lines: Lines, rank: number) {
    this.#lines = lines
    this.rank = rank
  }

  send(header: Header, body: ArrayBufferView | undefined): boolean {
    const { line } = this
    if (line === undefined || !line.input.isInUse) return false
    const { output } = line
    const isTaken = output.send(header, body)
    if (output.isBlocked || output.isBroken) this.#lines.sent(this, output)
    return isTaken
  }

  next(): Packet | undefined {
    return this.line === undefined ? undefined : this.#lines.next(this, this.line.input)
  }

  release(): void {}
}

export class Lines implements Transport {
  readonly #options: LineTransportOptions
  readonly #receiver: Receiver
  readonly #carrier: Carrier
  readonly #offers: Offers
  readonly #pairs: (Pair | undefined)[] = []
  /** Made with the first line. */
  #greetings: GreetingServices | undefined
  #services: LineServices | undefined
  /** Waits for lines alone; undefined if that for shared memory does. */
  readonly #own: Waiting | undefined
  readonly #waiting: Waiting | undefined
  /** The instance of epoll with all lines from which this rank reads, and these. */
  #group = -1
  #groupWatch: DescriptorWatch | undefined
  readonly #reading = new Set<Pair>()
  /** Pairs with packets that wait for room. */
  readonly #blocked = new Set<Pair>()
  /** The pair from whose line `next` has read. It may hold more packets. */
  #latest: Pair | undefined
  #polls = 0
  #isListening = false
  /** `Waiting` cannot tell this, because it still counts as asleep while it wakes its companion. */
  #isAsleep = false
  #isClosed = false
  readonly #packet: Packet = {
    header: new Header(),
    body: { bytes: new Uint8Array(0), offset: 0, owned: false, memory: undefined },
  }

  constructor(options: LineTransportOptions, openCarrier: OpenCarrier) {
    const { native, receiver, waiting, spin = DEFAULT_SPIN, oversubscribed } = options
    this.#options = options
    this.#receiver = receiver
    if (typeof native !== 'string' && waiting === undefined) {
      const nothing = { poll: () => false, sleep: () => true, wake: () => {}, yield: () => native.yield() }
      this.#own = new Waiting(nothing, { spin, oversubscribed })
    }
    this.#waiting = waiting ?? this.#own
    this.#carrier = openCarrier({
      packet: (header, body) => this.#carried(header, body),
      lost: (peer, reason, isGarbled) => this.#cut(this.#pair(peer), reason, isGarbled),
    })
    this.#offers = new Offers(options, {
      carrier: this.#carrier,
      prepare: (calls) => this.#prepare(calls),
      connected: (peer, connected) => this.#connected(this.#pair(peer), connected),
    })
  }

  get address(): string {
    return this.#carrier.address
  }

  open(): void {
    this.#carrier.open()
  }

  /** Through a line, a payload follows its envelope only if the system takes all of it at once. */
  limits(peer: number): PacketLimits {
    const { line } = this.#pair(peer)
    if (line?.input.isInUse !== true || this.#greetings === undefined)
      return { ...LIMITS, isProvisional: this.#offers.isMade(peer) }
    const room = line.output.isBlocked ? 0 : this.#greetings.sockets.room(line.fd)
    return { ...LIMITS, fragmentBytes: PIECE, followedBytes: Math.min(LIMITS.followedBytes, room) }
  }

  send(peer: number, header: Header, body?: ArrayBufferView): void {
    const pair = this.#pair(peer)
    if (this.#isClosed || pair.isGone || pair.send(header, body)) return
    this.#carrier.send(peer, header, body)
    this.#offers.passed(peer, header)
  }

  /** The program may poll in a loop in which no microtask runs. So packets that wait for one leave now. */
  poll(): void {
    if (this.#isClosed) return
    this.#services?.batched?.push()
    this.#polls = -1
    if (this.#reading.size === 0) this.#carrier.poll()
    else this.#poll()
  }

  reached(peer: number): Promise<void> | undefined {
    return this.hasLine(peer) ? undefined : this.#carrier.reached?.(peer)
  }

  isThere(peer: number): boolean {
    return this.reached(peer) === undefined
  }

  fastPath(peer: number): FastPath {
    return this.#pair(peer)
  }

  listen(active: boolean): void {
    if (this.#isClosed) return
    this.#isListening = active
    if (this.#reading.size > 0) this.#own?.listen(active)
    // To begin and end that wakes ZeroMQ's threads. So a rank that polls its lines also polls ZeroMQ, until it sleeps.
    if (!active || this.#reading.size === 0) this.#carrier.listen(active)
    // The program may compute now.
    if (!active) for (const { line } of this.#blocked) line?.output.detour()
  }

  queued(peer: number): number {
    return this.#carrier.queued(peer) + (this.#pairs[peer]?.line?.output.waiting ?? 0)
  }

  /** The lines stay open until the exit. A peer would take an earlier end for a failure of the network. */
  flush(isRead: (peer: number) => boolean): boolean {
    for (const { output } of this.#lines()) output.finish()
    this.#poll()
    return this.#carrier.flush?.(isRead) === true || this.#lines().some((line) => this.#isUnconfirmed(line))
  }

  drop(peer: number): void {
    const pair = this.#pair(peer)
    pair.isGone = true
    this.#carrier.drop(peer)
    this.#hangUp(pair)
  }

  async close(): Promise<void> {
    if (this.#isClosed) return
    this.listen(false)
    this.#isClosed = true
    const lines = this.#lines()
    const limit = new Countdown(CLOSE_PATIENCE)
    for (const { output } of lines) output.push()
    while (lines.some((line) => this.#isUnconfirmed(line)) && !limit.isOver()) {
      for (const { output } of lines) output.flush()
      await new Promise((resolve) => setTimeout(resolve, PAUSE))
    }
    for (const { output } of lines) output.finish()
    this.#offers.close()
    for (const pair of this.#pairs) if (pair !== undefined) this.#hangUp(pair)
    this.#groupWatch?.close()
    if (this.#group !== -1) this.#greetings?.sockets.close(this.#group)
    await this.#carrier.close()
  }

  /** True once this rank sends to the peer through a line. */
  hasLine(peer: number): boolean {
    return this.#pairs[peer]?.line?.input.isInUse === true
  }

  /** Polls for the next packet of a pair for some µs. */
  next(pair: Pair, input: LineInput): Packet | undefined {
    if (this.#latest !== pair) {
      if (this.#latest?.line?.input.hasNews === true) return undefined
      this.#latest = pair
    }
    if (this.#services !== undefined) this.#services.run = 0
    if (pair.early.size > 0 || this.#waiting?.proceed() !== true) return undefined
    const { header, body } = this.#packet
    for (let polls = 1; !input.next(pair.due, header, body); polls++) {
      if (polls % POLLS === 0 && !this.#waiting.pause(polls / POLLS - 1)) return undefined
      input.fill()
    }
    pair.due = (pair.due + 1) >>> 0
    return this.#packet
  }

  /** A packet or a part of it waits for room or has left, or the connection is broken. */
  sent(pair: Pair, { isBlocked, isBroken }: LineOutput): void {
    if (isBroken) this.#fade(pair)
    if (isBlocked) this.#blocked.add(pair)
    else this.#blocked.delete(pair)
    if (this.#isAsleep) this.#expect(pair)
  }

  #pair(peer: number): Pair {
    return (this.#pairs[peer] ??= new Pair(this, peer))
  }

  /** The lines that are in use. */
  #lines(): Line[] {
    return this.#pairs.flatMap((pair) => (pair?.line?.input.isInUse === true ? pair.line : []))
  }

  #isUnconfirmed({ fd, output, input }: Line): boolean {
    return !input.isClosed && (output.isBlocked || this.#greetings?.sockets.unconfirmed(fd) !== 0)
  }

  /** Reads all lines that have something. Then sends what now fits, because peers make room before they answer. */
  #poll(): boolean {
    const [services, sockets] = [this.#services, this.#greetings?.sockets]
    if (services === undefined || sockets === undefined || this.#reading.size === 0) return false
    services.run = 0
    let any = false
    const latest = this.#latest
    this.#latest = undefined
    if (latest?.line?.input.hasNews === true && this.#read(latest)) any = true
    if (this.#reading.size <= FEW) {
      for (const pair of this.#reading) if (this.#read(pair)) any = true
    } else
      for (let left = sockets.ready(this.#group); left > 0; left--) {
        const pair = this.#pairs[sockets.found(left - 1)]
        if (pair !== undefined && this.#read(pair)) any = true
      }
    for (const pair of this.#blocked) {
      const output = pair.line?.output
      if (output === undefined) continue
      if (output.flush()) any = true
      this.sent(pair, output)
    }
    if (++this.#polls % SELDOM === 0) this.#carrier.poll()
    return any
  }

  /** Delivers what has come through a line. Returns true if anything has. */
  #read(pair: Pair): boolean {
    const input = pair.line?.input
    if (input === undefined) return false
    let any = false
    for (let turns = 0; ; turns++) {
      // All of it, because the socket no longer tells of what was taken from it.
      while (this.#deliverNext(pair)) any = true
      if (pair.isGone || turns === TURNS || (turns > 0 && !input.mayHaveMore) || !input.fill()) break
      any = true
    }
    if (pair.isGone) return any
    if (input.fault !== undefined) this.#lose(pair, `its line is broken: ${input.fault}`, true)
    else if (input.isClosed && !input.isInUse) {
      this.#offers.refuse(pair.rank, 'the connection was closed')
      this.#hangUp(pair)
    } else if (input.isClosed) {
      this.#stopReading(pair)
      if (pair.isCut) this.#lose(pair, 'connection closed')
      else this.#fade(pair)
    }
    return any
  }

  /** Delivers the packet that is due, if it has come either way. */
  #deliverNext(pair: Pair): boolean {
    if (pair.isGone) return false
    const early = pair.early.size === 0 ? undefined : pair.early.get(pair.due)
    const { header, body } = this.#packet
    if (early !== undefined) {
      pair.early.delete(pair.due)
      this.#deliver(pair, early.header, bodyOf(early.body ?? body.bytes))
    } else if (pair.line?.input.next(pair.due, header, body) === true) this.#deliver(pair, header, body)
    else return false
    return true
  }

  #deliver(pair: Pair, header: Header, body: Body): void {
    pair.due = (pair.due + 1) >>> 0
    this.#receiver.packet(header, body)
  }

  /** A packet has come through ZeroMQ. */
  #carried(header: Header, body: Body): void {
    const pair = this.#pair(header.source)
    const bytes = bodyBytes(header)
    if (header.kind === Kind.line) {
      const text = Buffer.from(body.bytes.subarray(body.offset, body.offset + bytes))
      if (!this.#offers.hear(header, text)) this.#lose(pair, 'it broke the rules for lines', true)
      return
    }
    if (pair.line !== undefined) this.#carrier.acknowledge(pair.rank)
    const ahead = (header.sequence - pair.due) | 0
    if (ahead > 0) {
      const copy = new Uint8Array(body.bytes.subarray(body.offset, body.offset + bytes))
      pair.early.set(header.sequence, { header: Object.assign(new Header(), header), body: copy })
    }
    if (ahead !== 0) return
    // An offer goes ahead of the answer to this packet.
    this.#offers.passed(pair.rank, header)
    this.#deliver(pair, header, body)
    while (this.#deliverNext(pair));
    if (this.#isAsleep) this.#expect(pair)
  }

  /** The ZeroMQ connection of a peer has ended. */
  #cut(pair: Pair, reason: string, isGarbled: boolean): void {
    if (pair.isGone) return
    pair.isCut = true
    this.#read(pair)
    const mayHaveMore = this.#offers.isConnecting(pair.rank) || pair.line?.input.isClosed === false
    if (mayHaveMore && !isGarbled) this.#fade(pair)
    else this.#lose(pair, reason, isGarbled)
  }

  /** Makes what the first line needs. Throws if the system refuses something. */
  #prepare(native: Native): GreetingServices {
    const { rank, job, isEncrypted, lease } = this.#options
    if (this.#greetings === undefined) {
      native.keepFreedMemory()
      const sockets = new Sockets(native, keepalive(lease))
      const ciphers = isEncrypted ? openSslCiphers(native) : PLAIN_CIPHERS
      this.#group = sockets.group()
      this.#services = lineServices(job, native, sockets)
      this.#greetings = { rank, sockets, native, ciphers }
    }
    return this.#greetings
  }

  /** Makes a line of a connection. A rank that was greeted answers with an empty record. Returns false if there can be no line. */
  #connected(pair: Pair, { fd, sealer, opener }: Connected): boolean {
    const { rank } = pair
    const [services, greetings] = [this.#services, this.#greetings]
    if (services === undefined || greetings === undefined) return false
    if (pair.isGone || !greetings.sockets.join(this.#group, fd, rank)) {
      greetings.sockets.close(fd)
      return false
    }
    greetings.sockets.connected(fd)
    const output = new LineOutput(fd, sealer, services, (header, body) => this.#carrier.send(rank, header, body))
    const input = new LineInput(fd, opener, services, rank)
    pair.line = { fd, output, input }
    this.#carrier.acknowledge(rank)
    if (rank > this.#options.rank) {
      input.isInUse = true
      output.answer()
    }
    this.#reading.add(pair)
    if (this.#reading.size > 1) return true
    this.#groupWatch ??= greetings.native.watch(this.#group, () => this.#waiting?.woken())
    this.#groupWatch.stop()
    this.#waiting?.accompany(this.#companion)
    if (this.#isListening) this.#own?.listen(true)
    return true
  }

  readonly #companion: Companion = {
    poll: () => this.#poll(),
    sleep: () => {
      this.#carrier.listen(true)
      this.#setAsleep(true)
      this.#groupWatch?.start()
    },
    wake: () => {
      this.#groupWatch?.stop()
      this.#setAsleep(false)
    },
  }

  #setAsleep(isAsleep: boolean): void {
    this.#isAsleep = isAsleep
    for (const pair of this.#reading) this.#expect(pair)
  }

  /** Room wakes this rank if something waits for it. Input does unless it cannot be read yet, because it would do so again and again. */
  #expect({ line, rank }: Pair): void {
    if (line === undefined) return
    const [isAhead, isBlocked] = [this.#isAsleep && line.input.isAhead, this.#isAsleep && line.output.isBlocked]
    this.#greetings?.sockets.expect(this.#group, line.fd, rank, !isAhead, isBlocked)
  }

  #stopReading(pair: Pair): void {
    if (!this.#reading.delete(pair)) return
    this.#greetings?.sockets.leave(this.#group, pair.line?.fd ?? -1)
    if (this.#reading.size > 0) return
    this.#own?.listen(false)
    this.#waiting?.accompany(undefined)
    if (this.#isListening) this.#carrier.listen(true)
  }

  #hangUp(pair: Pair): void {
    this.#offers.end(pair.rank)
    this.#blocked.delete(pair)
    if (this.#latest === pair) this.#latest = undefined
    if (pair.line === undefined) return
    this.#stopReading(pair)
    const { fd, output, input } = pair.line
    pair.line = undefined
    output.close()
    input.close()
    this.#greetings?.sockets.close(fd)
  }

  /** The peer is lost as soon as nothing has come from it for a while. */
  #fade(pair: Pair): void {
    if (pair.isFading || pair.isGone) return
    pair.isFading = true
    const { due } = pair
    const conclude = (): void => {
      if (pair.isGone || this.#isClosed) return
      this.poll()
      pair.isFading = false
      if (pair.due === due) this.#lose(pair, 'connection lost')
      else this.#fade(pair)
    }
    setTimeout(conclude, LAST_WORDS).unref()
  }

  #lose(pair: Pair, reason: string, isGarbled = false): void {
    if (pair.isGone || this.#isClosed) return
    this.drop(pair.rank)
    this.#receiver.lost(pair.rank, reason, isGarbled)
  }
}
