// After a line of input, rank 0 sends its first message to rank 1, which answers. Both end when the input has ended.
import { createInterface } from 'node:readline'
import { world } from 'zmpi'

// The first operation opens the sockets.
world.tryReceive(1 - world.rank)
console.log('met')
if (world.rank === 0) {
  const input = createInterface(process.stdin)[Symbol.asyncIterator]()
  await input.next()
  await world.send('well?', 1)
  console.log('sent')
  await world.receive(1)
  console.log('answered')
  await input.next()
} else await world.send(await world.receive(0), 0)
await world.barrier()
