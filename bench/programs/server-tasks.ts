/** The tasks of `server-pools.ts`. */
import { setTimeout as pause } from 'node:timers/promises'

export const increase = (n: number): number => n + 1
export const lengthOf = (array: Uint8Array): number => array.length
export const echo = (array: Uint8Array): Uint8Array => array
export function refuse(n: number): never {
  throw new RangeError(`${n} is too large`)
}
export async function wait(milliseconds: number): Promise<number> {
  await pause(milliseconds)
  return milliseconds
}
/** Computes for so many ms, as a request to a server does. */
export function compute(milliseconds: number): number {
  for (const end = performance.now() + milliseconds; performance.now() < end;);
  return milliseconds
}
