// Rank 0 waits for each call before its next collective. The other ranks begin that collective at once. The order of the calls is the same.
import { world } from 'zmpi'
import { resume } from 'zmpi/resume'
import { counter, lock, queue, remoteArray } from 'zmpi/shared'

const calls: Record<string, () => Promise<unknown>> = {
  counter,
  lock,
  queue,
  remoteArray: () => remoteArray(Int32Array, 1),
  resume: () => resume(() => ({}), { directory: process.argv[2] }),
}

for (const [name, call] of Object.entries(calls)) {
  const made = call()
  if (world.rank === 0) await made
  const [, told] = await Promise.all([made, world.broadcast(world.rank === 0 ? name : undefined)])
  if (world.rank === 1) console.log(told)
}
