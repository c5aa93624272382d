// The tasks of late-ranks.ts. A task computes or waits while a file is there, which it has made.
import { appendFileSync, existsSync, writeFileSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'

function compute(file: string): void {
  writeFileSync(file, '')
  while (existsSync(file));
}

export const computeInTimer = (file: string): void => void setTimeout(compute, 5, file)

export async function computeAfterAwait(file: string): Promise<void> {
  await pause(5)
  compute(file)
}

export async function wait(file: string): Promise<void> {
  writeFileSync(file, '')
  while (existsSync(file)) await pause(5)
}

/** Notes in the file that it has run. */
export const note = ([file]: readonly [file: string, ballast?: Uint8Array]): void => appendFileSync(file, 'ran\n')

export const pidAfter = (milliseconds: number): Promise<number> => pause(milliseconds, process.pid)
