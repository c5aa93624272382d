/**
 * Finds ranks that wait for each other in their sends, and lets them go on.
 *
 * If all ranks of a ring call `await send` with a large message before `receive`, no receive is there. The clock buffers such a send
 * after 10 to 20 ms, which is up to a hundred times as long as the message takes. But a send must not be buffered sooner only because its
 * receiver is late: the copies would slow a pipeline down. So the ranks find out whether they may be in a cycle:
 *
 *  1. A rank that waits in a send says so to the ranks whose announcements it has not matched (`Kind.sending`).
 *  2. A rank that hears this buffers its send, if it has at least as many unmatched announcements as open sends.
 *
 * In a cycle, each open send is an announcement at another rank. So the second rule holds for at least one rank. In a pipeline, the first
 * rank has no announcement and the last one no send. The ranks between them get at most one message ahead.
 *
 * A buffered payload that the receiver cannot read by itself waits while its sender computes, which would stop a pipeline. So there is a
 * third rule for it: the rank buffers only if a send and an announcement both lead to lower ranks, or both to higher ones. Each cycle has
 * such ranks, and a pipeline in the order of the ranks has none.
 *
 * Only packets start a check. That is enough, because the last rank that enters a cycle announces its message to one that waits already.
 */
import { FLAG_FOLLOWED, Kind, type Header } from '../wire/header.ts'
import type { Connection } from './connection.ts'
import type { Departure } from './operation.ts'
import type { OpenSends } from './outgoing.ts'
import type { PeerSends } from './peer-sends.ts'

/** The parts of a `Peer` that the rules need. */
interface Partner extends Connection {
  readonly departure: Departure | undefined
  readonly sends: PeerSends
  readonly transfers: { readonly size: number; readonly unasked: number }
}

export class SendCycles {
  readonly #rank: number
  readonly #open: OpenSends
  readonly #peers: Iterable<Partner>
  /** Peers with an announcement that has come since this rank last told them that it waits in a send. */
  #untold = new Set<Partner>()
  #isDue = false

  constructor(rank: number, open: OpenSends, peers: Iterable<Partner>) {
    this.#rank = rank
    this.#open = open
    this.#peers = peers
  }

  /** An announcement has arrived. Only the sender of a large message of the program waits for its receive. */
  announced(peer: Partner, { bytes, flags, signature }: Header): void {
    if (signature !== 0 || (flags & FLAG_FOLLOWED) !== 0 || bytes <= peer.eagerLimit) return
    if (peer.transfers.unasked === 0 || peer.isOwn) return
    this.#untold.add(peer)
    this.check()
  }

  /** Applies the rules after the packets that have arrived together, because one of them may match a send. */
  check(): void {
    if (this.#isDue || this.#open.size === 0) return
    this.#isDue = true
    queueMicrotask(this.#apply)
  }

  readonly #apply = (): void => {
    this.#isDue = false
    let announcements = 0
    for (const { transfers } of this.#peers) {
      // A rank that is receiving may match the other announcements next.
      if (transfers.size > 0) return
      announcements += transfers.unasked
    }
    if (announcements === 0 || ![...this.#peers].some(({ sends }) => sends.isWaiting)) return
    for (const peer of this.#untold)
      if (peer.transfers.unasked > 0 && peer.departure === undefined) peer.signal(Kind.sending)
    // Not by `clear`: see linked-list.ts.
    this.#untold = new Set()
    if (announcements < this.#open.size) return
    const sideOf = ({ rank }: Partner): number => Math.sign(rank - this.#rank)
    const sides = new Set([...this.#peers].filter(({ transfers }) => transfers.unasked > 0).map(sideOf))
    for (const peer of this.#peers) peer.sends.bufferPostponed(sides.has(sideOf(peer)))
  }
}
