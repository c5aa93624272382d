// Rank 0 sends a long message through ZeroMQ, and the pair gets its line meanwhile. So all later packets take the line.
import { world } from '../../../dist/lib/api/index.js'

await world.barrier()
if (world.rank === 0) await world.send(new Float64Array(100_000), 1)
else await world.receive(0)
await world.barrier()
