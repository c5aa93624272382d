// Each rank allows its own failure. It fails while more answers are on their way than the channel from its proxy holds.
import { allowFailure, world } from 'zmpi'
import { remoteArray } from 'zmpi/shared'

allowFailure()
const array = await remoteArray(Uint8Array, 10_000)
await world.barrier()
for (let i = 0; i < 1000; i++) void array.get()
process.exit(3)
