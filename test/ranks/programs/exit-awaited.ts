// What was awaited arrives, although its sender exits and its receiver computes, and then exits, too. The sizes travel in different ways.
// With "first" the receiver has not communicated yet. With "slow" it takes many seconds until then.
import { world } from 'zmpi'

const when = process.argv[2]
const options = process.argv[3] === 'limited' ? { timeout: 10_000 } : {}
const sizes = when === 'first' ? [3] : [3, 20_000, 200_000, 1_250_000]
if (when === undefined) await world.barrier()
if (world.rank === 0) {
  for (const size of sizes) await world.send(new Float64Array(size).fill(1.5), 1, options)
  process.exit(0)
}
const computation = when === 'slow' ? 9000 : when === 'first' ? 1500 : 500
for (const end = performance.now() + computation; performance.now() < end;);
const received: boolean[] = []
for (const size of sizes) {
  const values = await world.receive<Float64Array>(0)
  received.push(values.length === size && values.every((value) => value === 1.5))
}
console.log(received.every(Boolean))
process.exit(0)
