// Each rank allows its own failure, and then fails.
import { allowFailure, world } from 'zmpi'

allowFailure()
await world.barrier()
process.exitCode = 3
