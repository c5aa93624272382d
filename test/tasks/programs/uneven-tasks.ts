// The tasks of uneven-map.ts and far-pieces.ts.
import { setTimeout as pause } from 'node:timers/promises'

export const pidAfter = (time: number): number | Promise<number> =>
  time === 0 ? process.pid : pause(time, process.pid)

export const block = (time: number): void => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, time)

/** Items that travel together share their object, so this counts them. */
export function count(shared: { n: number }): number {
  block(1)
  return ++shared.n
}
