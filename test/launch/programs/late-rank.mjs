// Rank 0 comes late to every step, by far more than a busy machine delays the others.
import { setTimeout as pause } from 'node:timers/promises'
import { Op, world } from 'zmpi'

// On such a machine, rank 1 may start much later.
await world.barrier()
for (let step = 0; step < 4; step++) {
  if (world.rank === 0) await pause(250)
  await world.allreduce(step, Op.max)
}
