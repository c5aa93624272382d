// Rank 1 fails while rank 0 computes. So SIGTERM and the news of that failure both wait for rank 0, whose receive nothing catches.
import { world } from 'zmpi'

await world.barrier()
if (world.rank === 1) {
  await world.receive(0)
  process.exit(3)
}
process.on('SIGTERM', () => {
  console.log('saved')
  process.exit()
})
await world.send('now', 1)
const received = world.receive(1)
Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2000)
await received
