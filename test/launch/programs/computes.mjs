// Rank 1 computes for ever, before its first message.
import { world } from 'zmpi'

function compute() {
  console.log('computes')
  for (;;);
}

if (world.rank === 1) compute()
await world.barrier()
