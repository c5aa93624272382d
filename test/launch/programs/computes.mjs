// Rank 1 computes for ever, before its first message.
import { writeSync } from 'node:fs'
import { world } from 'zmpi'

function compute() {
  // The signal may come during this call. A stack shows ten frames, and console.log alone takes them all.
  writeSync(1, 'computes\n')
  for (;;);
}

if (world.rank === 1) compute()
await world.barrier()
