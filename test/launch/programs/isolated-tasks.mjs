// The tasks of isolated.mjs.
import { world } from 'zmpi'
import { sharedArray } from 'zmpi/shared'

const arrived = await sharedArray(Int32Array, 1)
Atomics.add(arrived, 0, 1)
await world.barrier()

export const count = () => arrived[0]
export const die = () => process.exit(3)
