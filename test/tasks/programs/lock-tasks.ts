// The tasks of dies-with-lock.ts.
import { existsSync, writeFileSync } from 'node:fs'
import { lock } from 'zmpi/shared'

const mutex = await lock()

/** Blocks this rank until the file is there. */
function computeUntil(file: string): void {
  while (!existsSync(file)) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2)
}

export const dieInside = (): Promise<never> => mutex.run(() => process.exit(4))
export const enter = (): Promise<number | undefined> => mutex.run((lostBy) => lostBy, { timeout: 20_000 })
export async function tryToEnter(): Promise<number | string | undefined> {
  const release = await mutex.tryAcquire()
  await release?.()
  return release === undefined ? 'taken' : release.lostBy
}

/** Gives the lock back when the other rank has found it taken. It dies before it has woken that rank. */
export async function dieWhileLeaving(directory: string): Promise<never> {
  const release = await mutex.acquire()
  writeFileSync(`${directory}/taken`, '')
  computeUntil(`${directory}/asked`)
  void release()
  process.exit(4)
}

/** Finds the lock taken, and begins to wait only when the other rank is dead. */
export function enterLate(directory: string): Promise<number | undefined> {
  computeUntil(`${directory}/taken`)
  const entered = enter()
  writeFileSync(`${directory}/asked`, '')
  computeUntil(`${directory}/dead`)
  return entered
}
