/** The peers of a rank, as far as the launcher knows them: their addresses, and how they have ended. */
import { nextTurn } from '../globals.ts'
import type { Endpoint } from '../p2p/endpoint.ts'
import type { AgentMessage, RankMessage } from '../protocol/control.ts'
import { Countdown } from '../wait-limits.ts'

interface Inquiry {
  readonly resolve: (address: string) => void
  readonly reject: (error: Error) => void
}

/** Asks the launcher for addresses: by one message for all peers that are looked for in one turn of the event loop. */
export class AddressBook {
  readonly #say: (message: RankMessage) => void
  readonly #hold: (isHeld: boolean) => void
  readonly #listen: (waits: boolean) => boolean
  readonly #inquiries = new Map<number, Inquiry[]>()
  readonly #asked = new Set<number>()
  readonly #watched = new Set<number>()
  readonly #addresses = new Map<number, string>()
  readonly #gone = new Map<number, string>()
  #found: ((peer: number, address: string) => void) | undefined = undefined

  /** @param listen handles the launcher's next message, for which it may block. Returns false if there is none */
  constructor(say: (message: RankMessage) => void, hold: (held: boolean) => void, listen: (waits: boolean) => boolean) {
    this.#say = say
    this.#hold = hold
    this.#listen = listen
  }

  get isAsking(): boolean {
    return this.#inquiries.size > 0
  }

  /** Resolves with the address of `peer`, as soon as it has one; rejects when it has left. */
  locate(peer: number): Promise<string> {
    const gone = this.#gone.get(peer)
    if (gone !== undefined) return Promise.reject(new Error(gone))
    return new Promise((resolve, reject) => {
      const waiting = this.#inquiries.get(peer)
      if (waiting !== undefined) {
        waiting.push({ resolve, reject })
        return
      }
      this.#inquiries.set(peer, [{ resolve, reject }])
      if (this.#asked.size === 0) queueMicrotask(() => this.#ask())
      this.#asked.add(peer)
      this.#hold(true)
    })
  }

  /** Asks without a turn of the event loop. `waits`: blocks until every peer that was asked for has an address or has left. */
  locateNow(found: (peer: number, address: string) => void, waits: boolean): void {
    // `isUnheardOf` may have read them.
    if (waits) for (const [peer, address] of this.#addresses) found(peer, address)
    if (!this.isAsking) return
    this.#found = found
    this.#ask()
    while (this.isAsking && this.#listen(waits));
  }

  /** True until `peer` has an address or has left. Asks without a turn of the event loop, and does not block. */
  isUnheardOf(peer: number): boolean {
    // That is no inquiry, for which `locateNow` would wait: a rank that uses shared memory may never have an address.
    if (!this.#watched.has(peer)) this.#say({ type: 'where', ranks: [peer] })
    this.#watched.add(peer)
    while (this.#listen(false));
    return !this.#addresses.has(peer) && !this.#gone.has(peer)
  }

  hasLeft(peer: number): boolean {
    return this.#gone.has(peer)
  }

  found(rank: number, address: string): void {
    this.#addresses.set(rank, address)
    this.#answer(rank, (inquiry) => inquiry.resolve(address))
    this.#found?.(rank, address)
  }

  /** It has left, so nobody will ever reach it. */
  gone(rank: number, how: string): void {
    const reason = `rank ${rank} has ${how}`
    this.#gone.set(rank, reason)
    this.#answer(rank, (inquiry) => inquiry.reject(new Error(reason)))
  }

  #ask(): void {
    if (this.#asked.size === 0) return
    this.#say({ type: 'where', ranks: [...this.#asked] })
    this.#asked.clear()
  }

  #answer(rank: number, answer: (inquiry: Inquiry) => void): void {
    for (const inquiry of this.#inquiries.get(rank) ?? []) answer(inquiry)
    this.#inquiries.delete(rank)
    if (!this.isAsking) this.#hold(false)
  }
}

/** Milliseconds after the latest packet for which further ones may arrive, and between two looks for them. */
const PATIENCE = 1000
const PAUSE = 10
/** Milliseconds after which a rank asks why a connection has ended. Mostly it has heard by then. */
const INQUIRY = 200

interface DepartureOptions {
  /** undefined: there is nobody any more to whom an end matters. */
  readonly endpoint: () => Endpoint | undefined
  readonly say: (message: RankMessage) => void
  /** True when this rank has ended communication itself. */
  readonly isClosed: () => boolean
}

/** Delays the verdict on a lost peer: its last messages may still arrive, and the launcher knows why a connection has ended. */
export class PendingDepartures {
  /** Peers that have left, and whose last messages have not arrived in time. */
  readonly lostFrom: number[] = []
  readonly #options: DepartureOptions
  readonly #gone = new Set<number>()
  readonly #cut = new Set<number>()
  #open = 0

  constructor(options: DepartureOptions) {
    this.#options = options
  }

  get areOpen(): boolean {
    return this.#open > 0
  }

  /** A peer has left; what it has sent before is waited for. */
  farewell({ rank, how, detail, sent }: AgentMessage & { readonly type: 'gone' }): void {
    this.#gone.add(rank)
    if (this.#cut.delete(rank)) this.#open--
    const endpoint = this.#options.endpoint()
    if (endpoint === undefined) return
    const peer = endpoint.peers.get(rank)
    let received = peer.messagesReceived
    let limit = new Countdown(PATIENCE)
    const conclude = (): void => {
      // This rank may have ended communication meanwhile.
      if (this.#options.endpoint() === undefined) return void this.#open--
      // Unless an operation waits, nothing else reads. One look takes only some packets.
      for (endpoint.look(); peer.messagesReceived > received; endpoint.look()) {
        received = peer.messagesReceived
        limit = new Countdown(PATIENCE)
      }
      const missing = (sent ?? 0) - received
      if (how !== 'failed' && missing > 0 && !limit.isOver()) {
        setTimeout(conclude, PAUSE).unref()
        return
      }
      this.#open--
      const lost = how === 'failed' || missing <= 0 ? '' : `; ${missing} of its messages were lost`
      if (missing > 0) this.lostFrom.push(rank)
      endpoint.departed(rank, { how, detail: `${detail}${lost}` })
    }
    this.#open++
    // If the job ends, its signal has come first. But Node reads signals last, and an uncaught error would keep the listener from running.
    const hasListener = process.listenerCount('SIGTERM') + process.listenerCount('SIGINT') > 0
    if (hasListener) void nextTurn().then(nextTurn).then(conclude)
    else conclude()
  }

  /** A connection broke. The launcher knows whether the peer has left. On a busy machine, its answer may take a while. */
  lost(peer: number, reason: string, isGarbled: boolean): void {
    const { endpoint, say, isClosed } = this.#options
    const isOver = (): boolean => this.#gone.has(peer) || isClosed()
    this.#open++
    if (isGarbled)
      queueMicrotask(() => {
        this.#open--
        if (isOver()) return
        say({ type: 'broken', reason: `connection to rank ${peer}: ${reason}` })
        endpoint()?.departed(peer, { how: 'garbled', detail: reason })
      })
    else
      setTimeout(() => {
        if (isOver()) this.#open--
        else {
          this.#cut.add(peer)
          say({ type: 'cut', peer, reason })
        }
      }, INQUIRY).unref()
  }
}
