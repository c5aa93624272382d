// The others call the collective only after a message that the root sends after it. That is not safe, but the buffer lets it work.
import { world } from 'zmpi'

const [how] = process.argv.slice(2)
const timer = how === 'timer' ? setInterval(() => {}, 1000) : undefined
const isRoot = world.rank === 0
const limits = isRoot && how === 'limit' ? { timeout: 5000 } : undefined

await world.barrier()
const start = performance.now()
for (let round = 0; round < 5; round++) {
  if (!isRoot) await world.receive(0)
  await world.broadcast(new Uint8Array(6 << 20), 0, limits)
  if (isRoot && how === 'deadlock') await world.receive(1)
  for (let other = 1; isRoot && other < world.size; other++) await world.send('now', other)
}
if (isRoot) console.log(Math.floor((performance.now() - start) / 10_000), 'long waits')
clearInterval(timer)
