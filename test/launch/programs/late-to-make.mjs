// Rank 1 comes late to calls that make something. Then rank 0 waits for a lock behind a call of its own.
import { setTimeout as pause } from 'node:timers/promises'
import { world } from 'zmpi'
import { lock } from 'zmpi/shared'

const beLate = () => pause(world.rank === 1 ? 500 : 0)

await world.barrier()
await beLate()
await world.split(0)
await beLate()
const mutex = await lock()
if (world.rank === 0) await Promise.all([mutex.run(() => pause(500)), mutex.run(() => {})])
