/**
 * Globals of Node that programs replace. Their tests have fake timers and a fake clock, which stand still, but messages, pools and jobs
 * must go on. So zmpi keeps those that were there when it was loaded.
 *
 * Other modules write `setTimeout` or `performance` without an import. The build (.bundle.mjs) gives them those of this file.
 */
import { performance as clock } from 'node:perf_hooks'
import timers from 'node:timers'
import { shareInProcess } from './package.ts'

/** Not from `globalThis`, where Jest and jsdom replace the timers even before the program loads. */
const real = shareInProcess('timers and clock', () => {
  const { clearImmediate, clearInterval, clearTimeout, setImmediate, setInterval, setTimeout } = timers
  return {
    ...{ clearImmediate, clearInterval, clearTimeout, setImmediate, setInterval, setTimeout },
    performance: { now: clock.now.bind(clock), timeOrigin: clock.timeOrigin },
    queueMicrotask: globalThis.queueMicrotask,
  }
})

export const clearImmediate: typeof timers.clearImmediate = real.clearImmediate
export const clearInterval: typeof timers.clearInterval = real.clearInterval
export const clearTimeout: typeof timers.clearTimeout = real.clearTimeout
export const performance: Pick<typeof clock, 'now' | 'timeOrigin'> = real.performance
export const queueMicrotask: typeof globalThis.queueMicrotask = real.queueMicrotask
export const setImmediate: typeof timers.setImmediate = real.setImmediate
export const setInterval: typeof timers.setInterval = real.setInterval
export const setTimeout: typeof timers.setTimeout = real.setTimeout

/** Milliseconds. Node runs a timer with a longer delay at once. */
export const LONGEST_DELAY = 2 ** 31 - 1

/** Waits for the `timeout` of a call with the program's timers, so that its tests can let that time pass. Returns what stops the timer. */
export function onTimeout(milliseconds: number, listener: () => void): () => void {
  const { clearTimeout: stop, setTimeout: start } = globalThis
  // The time may be over already, and newer versions of Node warn of a negative delay.
  const timer = start(listener, Math.max(0, milliseconds))
  return () => stop(timer)
}

export function pause(milliseconds: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, milliseconds))
}

/** Resolves in the next turn of the event loop. */
export function nextTurn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve))
}

/** zone.js and bluebird replace the global class, but `async` functions still return this one. */
export const NativePromise = (async () => {})().constructor as PromiseConstructor

export function isPromise(value: unknown): value is Promise<unknown> {
  return value instanceof NativePromise || value instanceof Promise
}

/** `JSON.stringify` for what zmpi reads again. Libraries such as Prototype.js give all arrays a `toJSON`, which would make text of them. */
export function jsonOf(value: unknown): string {
  return JSON.stringify(value, 'toJSON' in Array.prototype ? keepArray : undefined)
}

function keepArray(this: Readonly<Record<string, unknown>>, key: string, converted: unknown): unknown {
  return Array.isArray(this[key]) ? this[key] : converted
}

let randomState: bigint | undefined

/**
 * Like `Math.random`, for names and ports, but not for secrets. A program may replace that by a sequence with a seed. Then two jobs would
 * choose the same name, and zmpi would take numbers out of the sequence. `node:crypto` takes 4 ms to load, so this is SplitMix64.
 */
export function ownRandom(): number {
  randomState ??= (BigInt(process.pid) << 42n) ^ BigInt(Math.round(1000 * (performance.timeOrigin + performance.now())))
  randomState = BigInt.asUintN(64, randomState + 0x9e3779b97f4a7c15n)
  let bits = BigInt.asUintN(64, (randomState ^ (randomState >> 30n)) * 0xbf58476d1ce4e5b9n)
  bits = BigInt.asUintN(64, (bits ^ (bits >> 27n)) * 0x94d049bb133111ebn)
  return Number((bits ^ (bits >> 31n)) >> 11n) / 2 ** 53
}
