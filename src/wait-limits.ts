/**
 * Limits on how long a process waits for another one. They count only the time in which this process could have heard the answer.
 *
 * A plain timer also counts the time in which a scheduler has suspended the job, or in which the program has computed. Afterwards it runs
 * before Node reads anything. Then zmpi would blame a healthy host or rank.
 *
 * The user's own limits, such as `timeout`, go by the clock.
 */

/** A limit passes in at least so many steps, each of at most so many milliseconds. A suspension of any length counts as one step. */
const [FEWEST_STEPS, LONGEST_STEP] = [4, 1000]

/** As `setTimeout`, for the limit of a wait. `clearTimeout` and `unref` work on the result. */
export function setWaitLimit(giveUp: () => void, milliseconds: number): NodeJS.Timeout {
  let steps = Math.max(FEWEST_STEPS, Math.ceil(milliseconds / LONGEST_STEP))
  const step = milliseconds / steps
  let latest = performance.now()
  const timer = setInterval(() => {
    const now = performance.now()
    const isLate = now - latest > 2 * step
    latest = now
    // If the last step is late, the answer may wait unread. Node reads it before one further step.
    if (--steps > 0 || (steps === 0 && isLate)) return
    clearInterval(timer)
    giveUp()
  }, step)
  return timer
}

/** Resolves as `event` does, or with undefined after a wait of so many milliseconds. */
export async function within<T>(milliseconds: number, event: Promise<T>): Promise<T | undefined> {
  let timer: NodeJS.Timeout | undefined
  const over = new Promise<undefined>((resolve) => (timer = setWaitLimit(() => resolve(undefined), milliseconds)))
  try {
    return await Promise.race([event, over])
  } finally {
    clearTimeout(timer)
  }
}

/** Milliseconds without progress after which zmpi says what it waits for. It goes on waiting. */
export const LONG_WAIT = 5000
/** The same for the start of ranks. */
export const SLOW_START = 10_000
const SECOND = 1000

/** Asks every second whether something is stalled, and calls `tell` once if that has lasted `LONG_WAIT`. It keeps no process alive. */
export function onLongWait(isStalled: () => boolean, tell: () => void): NodeJS.Timeout {
  let time = 0
  const timer = setInterval(() => {
    time = isStalled() ? time + SECOND : 0
    // The first look may have come at the very beginning.
    if (time <= LONG_WAIT) return
    clearInterval(timer)
    tell()
  }, SECOND)
  return timer.unref()
}

/** At most so many milliseconds between two looks at a `Countdown` count. */
const LONGEST_LOOK = 100

/** The limit of a loop that polls. Such a loop may block the event loop, so this needs no timer. */
export class Countdown {
  #left: number
  #latest = performance.now()

  constructor(milliseconds: number) {
    this.#left = milliseconds
  }

  isOver(): boolean {
    const now = performance.now()
    this.#left -= Math.min(now - this.#latest, LONGEST_LOOK)
    this.#latest = now
    return this.#left <= 0
  }
}
