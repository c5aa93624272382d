// Rank 1 ends while rank 0 computes. So the signal and the news of that end both wait for rank 0, whose receive nothing catches.
//   signal-first.mjs SIGTERM|SIGINT
import { world } from 'zmpi'

const [signal] = process.argv.slice(2)
await world.barrier()
if (world.rank === 1) {
  await world.receive(0)
  if (signal === 'SIGTERM') process.exit(3)
  process.kill(process.ppid, signal)
  await world.receive(0)
}
process.on(signal, () => {
  console.log('saved')
  process.exit()
})
await world.send('now', 1)
const received = world.receive(1)
Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2000)
await received
