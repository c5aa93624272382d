/**
 * The timers of Node as they were when zmpi was loaded. Tests of programs replace the global ones by fake ones, which stand still, but
 * messages must go on.
 */
import { shareInProcess } from '../package.ts'

const timers = shareInProcess('timers', () => {
  const { clearInterval, clearTimeout, setImmediate, setInterval, setTimeout } = globalThis
  return { clearInterval, clearTimeout, setImmediate, setInterval, setTimeout }
})

/** Milliseconds. Node runs a timer with a longer delay at once. */
export const LONGEST_DELAY = 2 ** 31 - 1

export const clearInterval: typeof globalThis.clearInterval = timers.clearInterval
export const clearTimeout: typeof globalThis.clearTimeout = timers.clearTimeout
export const setImmediate: typeof globalThis.setImmediate = timers.setImmediate
export const setInterval: typeof globalThis.setInterval = timers.setInterval
export const setTimeout: typeof globalThis.setTimeout = timers.setTimeout
