// Rank 1 fails. The others then try to save their work on a full disk.
import { writeFileSync } from 'node:fs'
import { world } from 'zmpi'

process.on('SIGTERM', () => writeFileSync('/dev/full', 'work'))
await world.barrier()
if (world.rank === 1) {
  for (const rank of [0, 2]) await world.receive(rank)
  process.exit(3)
}
await world.send('works', 1)
setInterval(() => {}, 1000)
