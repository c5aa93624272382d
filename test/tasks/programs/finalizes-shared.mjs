/**
 * Rank 0 calls `finalize()` while calls of shared state are under way, and prints how they end. Rank 1 has the lock meanwhile. With the
 * argument `late`, zmpirun answers late, as over a slow network.
 */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { finalize, world } from 'zmpi'
import { counter, lock, queue } from 'zmpi/shared'

const [next, mutex, items, others] = [await counter(), await lock(), await queue(), await queue()]
if (world.rank === 1) await mutex.acquire()
await world.barrier()

if (world.rank === 1) {
  // That queue is over when rank 0 has ended.
  await others.end()
  await others.take()
} else {
  const outcomeOf = (name, call) => call.then(String, (error) => error.code).then((text) => `${name}: ${text}`)
  const early = outcomeOf('early take', items.take())
  // The early call waits by now. The late one has not begun to.
  await next.get()
  await nextTurn()
  if (process.argv[2] === 'late') {
    process.kill(process.ppid, 'SIGSTOP')
    setTimeout(() => process.kill(process.ppid, 'SIGCONT'), 200)
  }
  const late = [
    outcomeOf('late take', items.take()),
    outcomeOf('acquire', mutex.acquire()),
    outcomeOf('add', next.add()),
    outcomeOf('end', items.end()),
  ]
  await finalize()
  console.log((await Promise.all([early, ...late])).join('\n'))
}
