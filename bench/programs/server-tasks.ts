/** The tasks of `server-pools.ts`. */
import { setTimeout as pause } from 'node:timers/promises'

export const increase = (n: number): number => n + 1
export const lengthOf = (array: Uint8Array): number => array.length
export const echo = (array: Uint8Array): Uint8Array => array
/** As the rows of a query. */
export const records = (count: number): object[] =>
  Array.from({ length: count }, (_, id) => ({ id, name: `item ${id}`, price: 1.5 * id }))
let catalog: object[] | undefined
/** Looks an upload up by its checksum. The first call loads 50 MB of objects, as the modules and caches of a real worker have. */
export function lookUp(upload: Uint8Array): object | undefined {
  catalog ??= records(500_000)
  // An import would enlarge the heaps of the other works, too.
  return catalog[process.getBuiltinModule('node:zlib').crc32(upload) % catalog.length]
}
export function refuse(n: number): never {
  throw new RangeError(`${n} is too large`)
}
export async function wait(milliseconds: number): Promise<number> {
  await pause(milliseconds)
  return milliseconds
}
/** Mixes the bits of a number so many times. */
export function mix(steps: number): number {
  let bits = 1
  for (let step = 0; step < steps; step++) bits = Math.imul(bits ^ (bits >>> 15), 0x2c1b3c6d)
  return bits
}
/** Computes for so many ms, as a request to a server does. The time goes on while another process has the core. */
export function compute(milliseconds: number): number {
  for (const end = performance.now() + milliseconds; performance.now() < end;);
  return milliseconds
}
