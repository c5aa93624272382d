// Ranks that have lines, if they may. Rank 2 then waits in a barrier that the others call a minute later.
import { world } from 'zmpi'

for (let round = 0; round < 100; round++) await world.alltoall(Array(world.size).fill(round))
console.log('met')
if (world.rank !== 2) await world.receive(world.rank, { timeout: 60_000 }).catch(() => {})
await world.barrier()
