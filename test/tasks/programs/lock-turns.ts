// Two ranks that share memory. Rank 0 prints in which order a lock was taken.
import { setImmediate as nextTurn } from 'node:timers/promises'
import { world } from 'zmpi'
import { lock, sharedArray } from 'zmpi/shared'

const [mutex, wanted, tried] = [await lock(), await lock(), await lock()]
const isOver = await sharedArray(Int32Array, 1)

if (world.rank === 0) {
  // A later call comes just when the lock is free. Two calls give up: the first one, and one behind it.
  const order: string[] = []
  const [first, behind] = [new AbortController(), new AbortController()]
  const run = (name: string, signal?: AbortSignal): Promise<unknown> =>
    mutex.run(() => order.push(name), { signal }).catch(() => {})
  const other = await mutex.tryAcquire()
  const calls = [run('first', first.signal), run('a'), run('behind', behind.signal), run('b')]
  behind.abort()
  await nextTurn()
  first.abort()
  await calls[0]
  await nextTurn()
  await Promise.all([other?.(), run('c'), ...calls])
  console.log(order.join(' '))

  const [release, releaseTried] = [await wanted.acquire(), await tried.tryAcquire()]
  await world.sendReceive('the locks are taken', 1, 1)
  await release()
  const again = wanted.acquire()
  const between = await wanted.tryAcquire()
  console.log(between === undefined ? 'took the lock again at once' : 'left the lock to the rank that waits')
  await between?.()
  // It gets the lock although the other rank does not take it.
  await again.then((last) => last())

  // A loop of `tryAcquire` has no other wait than its release.
  let hasPaused = false
  setTimeout(() => (hasPaused = true), 1)
  await releaseTried?.()
  console.log(hasPaused ? 'paused after a lock that was tried' : 'could try again at once')
  Atomics.store(isOver, 0, 1)
} else {
  await world.receive(0)
  const waiting = Promise.all([wanted.run(() => {}), tried.run(() => {})])
  await world.send('this rank waits', 0)
  while (Atomics.load(isOver, 0) === 0);
  await waiting
}
