/**
 * Waits for packets in shared memory, for which Node has no event, and for those of lines, in three phases:
 *
 *   microtask   polls in microtasks for about 50 µs; this resumes an `await` fastest
 *   turn        polls briefly in each turn of the event loop, so that timers and I/O run
 *   asleep      after `spin` µs: does not poll until another rank wakes this one
 *
 * Even if packets keep arriving, the event loop gets a turn about every millisecond. `listen` never polls itself, so the program's
 * synchronous code runs first.
 */

interface Waiter {
  /** Polls at most `times` times. Delivers what has arrived. Returns true if there was anything. */
  poll(times: number): boolean
  /** Prepares for being woken. Returns false if something has arrived meanwhile. */
  sleep(): boolean
  wake(): void
  yield(): void
}

/** Other packets for which this rank waits. To look for them takes a system call, so this happens only after several polls. */
export interface Companion {
  /** Delivers what has arrived. Returns true if there was anything. */
  poll(): boolean
  /** From now on, calls `woken` when something arrives. */
  sleep(): void
  wake(): void
}

export interface WaitingOptions {
  /** How long to poll before sleeping, in µs. */
  readonly spin: number
  /**
   * The ranks outnumber their cores, so every poll yields the core. This may change, because a rank learns only from the others on which
   * cores they may run.
   */
  readonly oversubscribed: boolean
  /** Milliseconds in which all these ranks would wake each other. A yield that takes longer is a slow one. */
  readonly wakingTime?: number
}

export const DEFAULT_SPIN = 1000
/** Polls before the clock is read for the first time. Most packets arrive soon, and the clock takes longer than a poll. */
const UNTIMED = 2
/** Polls between two readings of the clock, for 1 to 2 µs. There are fewer if each poll yields the core. */
const POLLS = 100
const OVERSUBSCRIBED_POLLS = 3
/** So often a caller that polls by itself may yield the core. */
const PAUSES = 4
/** The event loop gets a turn after so many milliseconds of microtasks. */
const TURN = 1
/** Milliseconds of the first phase, in which this polls in microtasks. */
const MICROTASKS = 0.05
/** Deliveries between two readings of the clock. */
const BUSY = 256

// If other processes take a large part of this core, a rank polls only for `WAKE_UP` ms, which is as long as it takes to be woken. The
// system prefers processes that wake up to those that poll. So the rank gets the core sooner if it sleeps.
//
// To notice that, it adds up the time that it has lost to others. A quarter of the time (`LEAK`) does not count.

/** A round of polls that takes so many milliseconds was interrupted by another process. */
const INTERRUPTED = 0.5
/** A round that takes so long was no such interruption. This process or its machine was stopped. */
const STOPPED = 100
const LEAK = 0.25
/** Milliseconds that a rank may lose without a change. V8's compiler takes about so many while it compiles the path of a message. */
const TOLERATED = 100
const WAKE_UP = 0.05
const MOST_LOST = 124

// If ranks outnumber cores, they yield to each other. But if other processes compute on every core, each step of the ranks waits for a time
// slice of those. Then more than a third of all yields are slow, and else less than a sixth. So a rank keeps a score, and rests when that
// is full: it sleeps instead of yielding.

/** A slow yield takes at least so many milliseconds, as a time slice does on Linux. */
const TIME_SLICE = 1.5
/** A slow yield adds so much to the score, and any other one takes 1 away. So the score rises if more than a quarter are slow. */
const SLOW = 3
const FULL_SCORE = 72
/** A rest takes so many times as long as the yield before it. */
const REST = 50

/** A reaction to this promise is the cheapest way to run after the program's present code. */
const RESOLVED = Promise.resolve()

type Phase = 'idle' | 'microtask' | 'turn' | 'asleep'

export class Waiting {
  readonly #waiter: Waiter
  readonly #options: WaitingOptions
  readonly #spin: number
  #companion: Companion | undefined = undefined
  #active = false
  #phase: Phase = 'idle'
  /** When the first poll of this wait that found nothing ended, in ms; 0 before. */
  #since = 0
  /** When the event loop had its last turn. */
  #turned = 0
  /** When the latest poll that found nothing ended. */
  #polledAt = 0
  /** The time lost to other processes, in ms, and when it was last changed. */
  #lost = 0
  #lostAt = 0
  /** The score of slow yields, and until when this rank rests. */
  #score = 0
  #restEnd = 0
  #deliveries = 0

  constructor(waiter: Waiter, options: WaitingOptions) {
    this.#waiter = waiter
    this.#options = options
    this.#spin = options.spin / 1000
  }

  get isActive(): boolean {
    return this.#active
  }

  get asleep(): boolean {
    return this.#phase === 'asleep'
  }

  /** Waits for these packets too, or no longer. */
  accompany(companion: Companion | undefined): void {
    if (this.asleep) this.#companion?.wake()
    this.#companion = companion
    if (this.asleep) companion?.sleep()
  }

  /**
   * Returns true if the caller may poll by itself now. Returns false if the event loop needs a turn first, and if ranks outnumber cores,
   * because polling would keep the others from sending. Then the caller must `listen`.
   */
  proceed(): boolean {
    if (this.#options.oversubscribed) return false
    if (++this.#deliveries < BUSY) return true
    if (performance.now() - this.#turned >= TURN) return false
    this.#deliveries = 0
    return true
  }

  /**
   * The caller has polled in vain, so this yields the core to the peer or to V8's compiler. Returns false instead if the caller must
   * `listen`: after some pauses, and if other processes would keep the core for long.
   */
  pause(pauses: number): boolean {
    if (pauses === PAUSES) return false
    const now = performance.now()
    if (this.#lostBy(now) > TOLERATED) return false
    this.#yield(now)
    return true
  }

  /** Yields the core to the next of the ranks that outnumber their cores. Returns false instead while this rank rests. */
  giveTurn(): boolean {
    const start = performance.now()
    if (start < this.#restEnd) return false
    this.#waiter.yield()
    const took = performance.now() - start
    const isSlow = took > Math.max(TIME_SLICE, this.#options.wakingTime ?? 0) && took < STOPPED
    this.#score = isSlow ? Math.min(this.#score + SLOW, FULL_SCORE) : Math.max(this.#score - 1, 0)
    if (this.#score === FULL_SCORE) this.#restEnd = start + REST * took
    return true
  }

  listen(active: boolean): void {
    if (active === this.#active) return
    this.#active = active
    if (active) {
      this.#since = 0
      if (this.#phase !== 'idle') return
      if (this.#deliveries >= BUSY) {
        this.#deliveries = 0
        this.#phase = 'turn'
        setImmediate(this.#turn)
        return
      }
      this.#phase = 'microtask'
      void RESOLVED.then(this.#microtask)
    } else if (this.#phase === 'asleep') {
      this.#phase = 'idle'
      this.#wake()
    }
  }

  /** Another rank wakes this one, or something has arrived for the companion. */
  woken(): void {
    if (this.#phase !== 'asleep') return
    this.#wake()
    this.#turned = performance.now()
    this.#since = 0
    this.#phase = 'microtask'
    this.#microtask()
  }

  readonly #microtask = (): void => {
    if (!this.#active) this.#phase = 'idle'
    else if (this.#poll()) this.#delivered()
    else {
      const now = this.#polledAt
      if (this.#since === 0) this.#since = now
      if (now - this.#since < Math.min(this.#patience, MICROTASKS) && now - this.#turned < TURN) {
        void RESOLVED.then(this.#microtask)
      } else this.#next()
    }
  }

  readonly #turn = (): void => {
    this.#turned = performance.now()
    if (!this.#active) this.#phase = 'idle'
    // The companion first, because `#poll` does not come to it while packets keep arriving in shared memory.
    else if (this.#companion?.poll() === true || this.#poll()) this.#delivered()
    else {
      if (this.#since === 0) this.#since = this.#turned
      this.#next()
    }
  }

  /** Milliseconds from the first poll to sleep. */
  get #patience(): number {
    if (this.#polledAt < this.#restEnd) return 0
    if (this.#lost <= TOLERATED || this.#lostBy(this.#polledAt) <= TOLERATED) return this.#spin
    return Math.min(this.#spin, WAKE_UP)
  }

  #poll(): boolean {
    if (this.#waiter.poll(UNTIMED)) return true
    const start = performance.now()
    if (!this.#options.oversubscribed) {
      if (this.#waiter.poll(POLLS)) return true
    } else
      for (let i = 0; i < OVERSUBSCRIBED_POLLS; i++) {
        if (this.#companion?.poll() === true) return true
        if (!this.giveTurn()) break
        if (this.#waiter.poll(1)) return true
      }
    if (this.#companion?.poll() === true) return true
    this.#yield(start)
    return false
  }

  /** The rank for which this one waits may need this core. Counts the time since `start` if another process has taken it. */
  #yield(start: number): void {
    if (this.#options.oversubscribed) this.giveTurn()
    else this.#waiter.yield()
    this.#polledAt = performance.now()
    const took = this.#polledAt - start
    if (took > INTERRUPTED && took < STOPPED) {
      this.#lost = Math.min(this.#lostBy(this.#polledAt) + took, MOST_LOST)
      this.#lostAt = this.#polledAt
    }
  }

  /** The part of the lost time that still counts. */
  #lostBy(now: number): number {
    return Math.max(0, this.#lost - (now - this.#lostAt) * LEAK)
  }

  /** Something has arrived. The program's reactions to it run before the next poll. */
  #delivered(): void {
    this.#since = 0
    if (++this.#deliveries >= BUSY) {
      this.#deliveries = 0
      if (performance.now() - this.#turned >= TURN) {
        this.#phase = 'turn'
        setImmediate(this.#turn)
        return
      }
    }
    if (this.#active) {
      this.#phase = 'microtask'
      void RESOLVED.then(this.#microtask)
    } else this.#phase = 'idle'
  }

  /** Nothing has arrived: waits for another turn of the event loop, or sleeps. */
  #next(): void {
    // A companion may have delivered all without telling.
    if (!this.#active) this.#phase = 'idle'
    else if (this.#polledAt - this.#since < this.#patience) {
      this.#phase = 'turn'
      setImmediate(this.#turn)
    } else if (this.#waiter.sleep()) {
      this.#phase = 'asleep'
      this.#companion?.sleep()
    } else this.#delivered()
  }

  #wake(): void {
    this.#waiter.wake()
    this.#companion?.wake()
  }
}
