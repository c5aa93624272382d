// The tasks of both-compute.ts. Files tell each side how far the other one has come.
import { existsSync, rmSync, writeFileSync } from 'node:fs'

const PATIENCE = 20_000

export function block(milliseconds: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, milliseconds)
}

/** Gives the event loop no turn until the file exists, and removes it. */
export function blockUntil(file: string): void {
  for (const end = performance.now() + PATIENCE; !existsSync(file); block(5))
    if (performance.now() > end) throw new Error(`${file} has not come`)
  rmSync(file)
}

export function touch(file: string): void {
  block(20)
  writeFileSync(file, '')
}

/** It takes so long that its result is sent at once. */
export function largeAfter(file: string | undefined): Uint8Array {
  if (file === undefined) block(20)
  else blockUntil(file)
  return new Uint8Array(8_000_000)
}
