// Rank 1 has only so many free descriptors when it sends to rank 2: `FREE [later]`. With `later`, it has talked to rank 0 before.
import { closeSync, openSync } from 'node:fs'
import { world } from 'zmpi'

// This loads the files that a first message needs, except those of ZeroMQ.
await import('zmpi/shared')
const [free, later] = process.argv.slice(2)
if (later && world.rank < 2) await world.sendReceive(0, 1 - world.rank, 1 - world.rank)
if (world.rank === 1) {
  const taken = []
  try {
    for (;;) taken.push(openSync('/dev/null', 'r'))
  } catch {
    for (const descriptor of taken.slice(0, Number(free))) closeSync(descriptor)
  }
  await world.send(0, 2)
}
await world.receive(1)
