// Rank 1 prints more than its pipe holds, and ends the job at once.
import { world } from 'zmpi'

await world.barrier()
if (world.rank === 1) {
  process.stdout.write('x'.repeat(2 ** 24))
  world.abort(7)
}
await world.barrier()
