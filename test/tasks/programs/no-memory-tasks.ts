import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { remoteArray } from 'zmpi/shared'

export const LARGE_BYTES = 600 * 2 ** 20

/** From now on, the system gives this process only so many further bytes. */
export function limitMemory(bytes: number): void {
  const used = 1024 * Number(/^VmSize:\s+(\d+)/m.exec(readFileSync('/proc/self/status', 'latin1'))?.[1])
  execFileSync('prlimit', [`--pid=${process.pid}`, `--as=${bytes === Infinity ? 'unlimited' : used + bytes}:`])
}

/** As many servers do. */
export const catchAll = (): void => void process.on('uncaughtException', () => {})
export const lengthOf = (array: Uint8Array): number => array.length
export const pid = (): number => process.pid

let onMake = (): void => {}
let made = 0

export const countMade = (): number => made

export function make(_item?: number): Uint8Array {
  made++
  setImmediate(onMake)
  return new Uint8Array(LARGE_BYTES)
}

/** Its result follows the next one of `make`. */
export const pidAfterMake = (): Promise<number> => new Promise((resolve) => (onMake = () => resolve(process.pid)))

export async function makeRemote(): Promise<void> {
  await (await remoteArray(Uint8Array, LARGE_BYTES)).get(0, 1)
}
