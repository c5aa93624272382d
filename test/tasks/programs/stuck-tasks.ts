// The tasks of stuck.ts. None of them ends.
import { world } from 'zmpi'
import { lock, queue } from 'zmpi/shared'

const [mutex, items] = [await lock(), await queue()]

/** Takes the lock for ever, and then waits for what may well take days. */
export async function consume(): Promise<unknown> {
  await mutex.acquire()
  return Promise.all([items.take(), world.receive()])
}
export const enterSoon = (): Promise<unknown> => mutex.acquire({ timeout: 600_000 })
export const enter = (): Promise<unknown> => mutex.acquire()
export const meet = (): Promise<void> => world.barrier()
export async function isLocked(): Promise<boolean> {
  const release = await mutex.tryAcquire()
  await release?.()
  return release === undefined
}
