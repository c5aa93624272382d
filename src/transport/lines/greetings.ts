/**
 * Makes the connections of lines. `Offers` decides when a pair gets one. The rank with the smaller number makes an offer, through ZeroMQ: a
 * port, an id and a secret. `Door` listens there while an offer is open. The other rank connects (`greet`), and sends the id and an empty
 * record. So it proves that it knows the secret. The first record that it gets proves the same of the other side. All this needs turns of
 * the event loop.
 */
import { randomBytes } from 'node:crypto'
import { Header, Kind, bodyBytes } from '../../wire/header.ts'
import type { DescriptorWatch, Native, Pinned } from '../native.ts'
import { EMPTY_RECORD, KEY_BYTES, Opener, Sealer, type Ciphers } from './records.ts'
import { ipAddressOf, portsOf, type PortRange, type Sockets } from './sockets.ts'

/** A pair gets a line after so many packets through ZeroMQ, in both directions together. So many bytes, sent or announced, count as one. */
const PACKETS = 32
const PACKET_BYTES = 8192
/** Descriptors are limited. */
const MOST_LINES = 256

/** The flags of a packet of `Kind.line`. */
const OFFER = 1
/** There will be no line. The body says why. */
const REFUSAL = 2

const ID_BYTES = 16
const GREETING_BYTES = ID_BYTES + EMPTY_RECORD
/** Milliseconds that a greeting may take. */
const GREETING_TIMEOUT = 10_000
/** So many connections may be silent, besides one for each open offer. */
const STRANGERS = 16

export interface Offer {
  readonly port: number
  /** Tells the offers of a rank apart. Not secret. */
  readonly id: Buffer
  readonly secret: Buffer
}

export function newOffer(port: number): Offer {
  return { port, id: randomBytes(ID_BYTES), secret: randomBytes(KEY_BYTES) }
}

export function writeOffer({ port, id, secret }: Offer): Buffer {
  return Buffer.concat([Uint8Array.of(port & 255, port >> 8), id, secret])
}

/** Returns undefined if this is no offer. Copies the secret, which the caller must overwrite after use. */
export function readOffer(bytes: Uint8Array): Offer | undefined {
  if (bytes.length !== 2 + ID_BYTES + KEY_BYTES) return undefined
  const copy = Buffer.from(bytes)
  const port = copy.readUInt16LE(0)
  return port === 0 ? undefined : { port, id: copy.subarray(2, 2 + ID_BYTES), secret: copy.subarray(2 + ID_BYTES) }
}

export interface GreetingServices {
  /** World rank of this process. */
  readonly rank: number
  readonly sockets: Sockets
  readonly native: Pick<Native, 'pin' | 'watch'>
  readonly ciphers: Ciphers
}

/** A connection, and what protects its two directions. */
export interface Connected {
  readonly fd: number
  readonly sealer: Sealer
  readonly opener: Opener
}

export interface OfferOptions {
  /** World rank of this process. */
  readonly rank: number
  readonly job: number
  /** Where ZeroMQ listens: `tcp://address:*`, or a range of ports. */
  readonly bind: string
  /** Resolves with the address of a peer, see `ZeromqTransport`. */
  readonly locate: (peer: number) => Promise<string>
  /** The system calls, or why there are none. */
  readonly native: Native | string
  /** Called with a line of text if a pair stays without a line. */
  readonly say: (text: string) => void
}

/** The transport for which `Offers` makes connections. */
export interface OfferOwner {
  /** ZeroMQ's transport, and where peers reach it. */
  readonly carrier: { readonly address: string; send(peer: number, header: Header, body: Uint8Array): void }
  /** Makes what lines need, unless that is there. Throws if the system refuses something. */
  prepare(native: Native): GreetingServices
  /** This rank has greeted the peer, or the peer has greeted this rank. Returns false if the connection was not taken. */
  connected(peer: number, connected: Connected): boolean
}

/** How far this rank and a peer have come on their way to a line. A pair gets only one offer. */
interface Progress {
  stage: 'counting' | 'offered' | 'connected'
  /** Packets until this rank makes the offer, see `PACKETS`. */
  untilOffer: number
  /** The pair gets no connection any more. */
  isOver: boolean
  /** Gives up connecting. */
  giveUp: (() => void) | undefined
}

/** The offers that this rank makes and gets. */
export class Offers {
  readonly #options: OfferOptions
  readonly #owner: OfferOwner
  readonly #peers: (Progress | undefined)[] = []
  #door: Door | undefined
  #count = 0

  constructor(options: OfferOptions, owner: OfferOwner) {
    this.#options = options
    this.#owner = owner
  }

  /** True if the pair has had its offer, whatever became of it. */
  isMade(peer: number): boolean {
    return this.#progress(peer).stage !== 'counting'
  }

  /** True while this rank connects to the peer. */
  isConnecting(peer: number): boolean {
    return this.#progress(peer).giveUp !== undefined
  }

  /** A packet has gone through ZeroMQ. After some of them, the rank with the smaller number offers a line. */
  passed(peer: number, header: Header): void {
    const { native, rank, bind, say } = this.#options
    const progress = this.#progress(peer)
    if (progress.stage !== 'counting' || progress.isOver || rank > peer || typeof native === 'string') return
    progress.untilOffer -= 1 + (header.kind === Kind.announce ? header.bytes : bodyBytes(header)) / PACKET_BYTES
    if (progress.untilOffer > 0) return
    progress.stage = 'offered'
    const host = ipAddressOf(this.#owner.carrier.address)
    if (host === undefined) return
    try {
      const services = this.#prepare()
      this.#door ??= new Door(services, host, portsOf(bind), (from, connected) => this.#connected(from, connected))
      const text = writeOffer(this.#door.offer(peer))
      this.#send(peer, OFFER, text)
      text.fill(0)
    } catch (error) {
      this.end(peer)
      say(`no line to rank ${peer}: ${String(error)}`)
    }
  }

  /** Takes a packet of `Kind.line`, and may overwrite its body. Returns false if the peer has broken the rules. */
  hear({ source, flags }: Header, body: Buffer): boolean {
    return flags === OFFER ? this.#offered(source, body) : this.#refused(source, body)
  }

  /** Tells the peer that there will be no line. */
  refuse(peer: number, reason: string): void {
    if (this.#progress(peer).isOver) return
    this.end(peer)
    this.#send(peer, REFUSAL, Buffer.from(reason))
  }

  /** Makes no connection to the peer any more. */
  end(peer: number): void {
    const progress = this.#progress(peer)
    progress.isOver = true
    progress.giveUp?.()
    progress.giveUp = undefined
    this.#door?.withdraw(peer)
  }

  /** Stops listening for peers. */
  close(): void {
    this.#door?.close()
  }

  #progress(peer: number): Progress {
    return (this.#peers[peer] ??= { stage: 'counting', untilOffer: PACKETS, isOver: false, giveUp: undefined })
  }

  #offered(peer: number, text: Buffer): boolean {
    const offer = readOffer(text)
    text.fill(0)
    if (offer === undefined || this.isMade(peer) || peer > this.#options.rank) return false
    this.#progress(peer).stage = 'offered'
    void this.#accept(peer, offer)
    return true
  }

  async #accept(peer: number, offer: Offer): Promise<void> {
    const progress = this.#progress(peer)
    try {
      const host = ipAddressOf(await this.#options.locate(peer))
      if (host === undefined) throw new Error('its address is not known')
      if (progress.isOver) return
      progress.giveUp = greet(this.#prepare(), peer, host, offer, (result) => {
        progress.giveUp = undefined
        if (typeof result === 'string') this.refuse(peer, result)
        else this.#connected(peer, result)
      })
    } catch (error) {
      this.refuse(peer, String(error))
    } finally {
      offer.secret.fill(0)
    }
  }

  #refused(peer: number, reason: Buffer): boolean {
    if (!this.isMade(peer) || peer < this.#options.rank) return false
    // If there is a line, the peer has found it broken, and so will this rank.
    if (this.#progress(peer).stage === 'connected') return true
    this.end(peer)
    this.#options.say(`no line to rank ${peer}: ${reason.toString('utf8')}`)
    return true
  }

  #connected(peer: number, connected: Connected): void {
    if (this.#owner.connected(peer, connected)) this.#progress(peer).stage = 'connected'
  }

  #send(peer: number, flags: number, body: Uint8Array): void {
    const { job, rank } = this.#options
    const fields = { kind: Kind.line, job, source: rank, flags, bytes: body.byteLength }
    this.#owner.carrier.send(peer, Object.assign(new Header(), fields), body)
  }

  /** Counts another offer. Throws if there were too many, or if the system refuses something. */
  #prepare(): GreetingServices {
    const { native, rank } = this.#options
    if (typeof native === 'string') throw new Error(native)
    if (++this.#count > MOST_LINES) throw new Error(`rank ${rank} has had ${MOST_LINES} offers already`)
    return this.#owner.prepare(native)
  }
}

interface OpenOffer extends Offer {
  readonly peer: number
}

/** Where ranks connect to which this one has made an offer. */
export class Door {
  readonly #services: GreetingServices
  readonly #host: string
  readonly #ports: PortRange
  readonly #arrived: (peer: number, connected: Connected) => void
  readonly #offers = new Map<string, OpenOffer>()
  /** Closes connections that have not greeted yet. */
  readonly #strangers = new Set<() => void>()
  #port: { readonly fd: number; readonly port: number; readonly watch: DescriptorWatch } | undefined

  constructor(
    services: GreetingServices,
    host: string,
    ports: PortRange,
    arrived: (peer: number, connected: Connected) => void,
  ) {
    this.#services = services
    this.#host = host
    this.#ports = ports
    this.#arrived = arrived
  }

  /** Makes an offer, which the caller sends to the peer. Throws if no port or descriptor is free. */
  offer(peer: number): Offer {
    const { native, sockets } = this.#services
    if (this.#port === undefined) {
      const { fd, port } = sockets.listen(this.#host, this.#ports)
      this.#port = { fd, port, watch: native.watch(fd, () => this.#accept()) }
    }
    const offer = { ...newOffer(this.#port.port), peer }
    this.#offers.set(offer.id.toString('latin1'), offer)
    return offer
  }

  /** The peer refuses, or has left. */
  withdraw(peer: number): void {
    for (const offer of this.#offers.values()) if (offer.peer === peer) this.#forget(offer)
  }

  close(): void {
    for (const offer of this.#offers.values()) this.#forget(offer)
    for (const end of this.#strangers) end()
  }

  #closePort(): void {
    if (this.#port === undefined) return
    this.#port.watch.close()
    this.#services.sockets.close(this.#port.fd)
    this.#port = undefined
  }

  #forget(offer: OpenOffer): void {
    offer.secret.fill(0)
    this.#offers.delete(offer.id.toString('latin1'))
    if (this.#offers.size === 0) this.#closePort()
  }

  #accept(): void {
    const { sockets } = this.#services
    try {
      while (this.#port !== undefined) {
        const fd = sockets.accept(this.#port.fd)
        if (fd === undefined) return
        if (this.#strangers.size < this.#offers.size + STRANGERS) this.#hear(fd)
        else sockets.close(fd)
      }
    } catch {
      // No descriptor is left. The peers find the port closed and stay with ZeroMQ.
      this.#closePort()
    }
  }

  #hear(fd: number): void {
    const { native, sockets } = this.#services
    const greeting = native.pin(128)
    let received = 0
    const forget = (): void => {
      watch.close()
      clearTimeout(timer)
      this.#strangers.delete(end)
    }
    const end = (): void => {
      forget()
      sockets.close(fd)
    }
    const read = (): void => {
      const more = sockets.receive(fd, greeting, received, GREETING_BYTES - received)
      if (more > 0) received += more
      if (received === GREETING_BYTES && this.#answer(fd, greeting)) forget()
      else if (received === GREETING_BYTES || more < 0) end()
    }
    const watch = native.watch(fd, read)
    // This rank may have computed meanwhile, so it reads before it gives up.
    const timer = setTimeout(() => {
      read()
      if (this.#strangers.has(end)) end()
    }, GREETING_TIMEOUT)
    timer.unref()
    this.#strangers.add(end)
  }

  /** Returns false if this is no greeting for an open offer. */
  #answer(fd: number, greeting: Pinned): boolean {
    const { rank, ciphers } = this.#services
    const offer = this.#offers.get(greeting.bytes.toString('latin1', 0, ID_BYTES))
    if (offer === undefined) return false
    const { peer, secret } = offer
    const opener = new Opener(ciphers.opening(), secret, peer, rank)
    if (!opener.openEmpty(greeting, ID_BYTES)) {
      opener.close()
      return false
    }
    const sealer = new Sealer(ciphers.sealing(), secret, rank, peer)
    this.#forget(offer)
    this.#arrived(peer, { fd, sealer, opener })
    return true
  }
}

/**
 * Connects to a peer that has made an offer, and greets it. Calls `done` with the connection, or with the reason why there is none. Returns
 * what gives up, without a call. Throws if the system refuses a socket. Does not keep the secret.
 */
export function greet(
  { rank, sockets, native, ciphers }: GreetingServices,
  peer: number,
  host: string,
  { port, id, secret }: Offer,
  done: (result: Connected | string) => void,
): () => void {
  const fd = sockets.connect(host, port)
  const sealer = new Sealer(ciphers.sealing(), secret, rank, peer)
  const opener = new Opener(ciphers.opening(), secret, peer, rank)
  const giveUp = (): void => {
    watch.close()
    sealer.close()
    opener.close()
    sockets.close(fd)
  }
  const connected = (): void => {
    const failure = sockets.failure(fd)
    if (failure !== 0) {
      giveUp()
      return done(`cannot connect to ${host} port ${port}, errno ${failure}`)
    }
    watch.close()
    const greeting = native.pin(128)
    greeting.bytes.set(id)
    sockets.send(fd, greeting, 0, sealer.seal(greeting, 0, undefined, greeting, ID_BYTES))
    done({ fd, sealer, opener })
  }
  const watch = native.watch(fd, connected, 'writable')
  return giveUp
}
