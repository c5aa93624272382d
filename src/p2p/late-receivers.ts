/**
 * Decides how long a send waits for a late receiver that cannot read this rank's memory, such as one on another host.
 *
 * A buffered payload reaches that receiver only while this rank's event loop runs. So if the program computes after the send, the receiver
 * waits for the end of that computation, and the two ranks work one after the other. Therefore a collective waits for the receiver, which
 * must call it anyway. But some programs need the buffer, because the receiver first waits for something that the sender does later. So the
 * wait has a limit:
 *
 *  1. At first it is some seconds.
 *  2. When a wait was in vain, later collectives do not wait.
 *  3. When a computation has then delayed a receiver, they wait for as long as it took. The more waits were in vain, the more such delays
 *     are ignored first.
 */

/** The parts of an `Outgoing` that the rules need. */
interface WatchedSend {
  /** Counts the announced messages to its receiver, from 1. */
  readonly id: number
  readonly signature: number
  readonly granted: boolean
}

/** The limit at first, and at most, in milliseconds. */
const [FIRST_LIMIT, LONGEST_LIMIT] = [10_000, 600_000]
/** Of other sends, only the first to each rank wait, for so many milliseconds. That rank may be far away, or busy with opening a line. */
const [FIRST_SENDS, FIRST_WAIT] = [4, 100]
/** So many milliseconds between two ticks count as a computation. */
const COMPUTATION = 50
/** If a receiver has asked for a payload during a computation, this rank knows that so many ticks later. */
const TICKS_TO_HEAR = 3

export class LateReceivers {
  #limit = FIRST_LIMIT
  #waitsInVain = 0
  #delaysToIgnore = 0
  /** Buffered sends of collectives that need this rank's event loop. */
  readonly #buffered = new Set<WatchedSend>()
  /** The latest computation, and the sends that were buffered meanwhile. */
  #computation: { readonly milliseconds: number; readonly sends: WatchedSend[]; ticks: number } | undefined = undefined
  #tickedAt = 0

  /** The milliseconds for which a send waits before it is buffered. */
  limitOf({ id, signature }: WatchedSend): number {
    if (signature !== 0) return this.#limit
    return id <= FIRST_SENDS ? FIRST_WAIT : 0
  }

  /** The receiver has not come in time. @param now in milliseconds */
  buffered(send: WatchedSend, now: number): void {
    if (send.signature === 0) return
    this.stopWaiting()
    if (this.#buffered.size === 0) this.#tickedAt = now
    this.#buffered.add(send)
  }

  /** A wait was in vain, on this rank or on another one. */
  stopWaiting(): void {
    // Sends that have waited together count once.
    if (this.#limit === 0) return
    this.#limit = 0
    this.#delaysToIgnore = 2 ** this.#waitsInVain++ - 1
  }

  over(send: WatchedSend): void {
    this.#buffered.delete(send)
  }

  /** The event loop runs. Returns true while further ticks are needed. */
  tick(now: number): boolean {
    const milliseconds = now - this.#tickedAt
    this.#tickedAt = now
    if (milliseconds >= COMPUTATION && this.#buffered.size > 0)
      this.#computation = { milliseconds, sends: [...this.#buffered], ticks: 0 }
    const computation = this.#computation
    if (computation === undefined) return this.#buffered.size > 0
    const hasDelayed = computation.sends.some(({ granted }) => granted)
    if (hasDelayed) this.#delayed(computation.milliseconds)
    if (hasDelayed || ++computation.ticks === TICKS_TO_HEAR) this.#computation = undefined
    return true
  }

  #delayed(milliseconds: number): void {
    if (this.#delaysToIgnore > 0) this.#delaysToIgnore--
    else this.#limit = Math.min(LONGEST_LIMIT, Math.max(this.#limit, milliseconds))
  }
}
