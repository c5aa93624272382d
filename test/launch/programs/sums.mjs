// Prints the different elements of a sum over all ranks. That is the number of ranks alone.
import { Op, world } from 'zmpi'

const sum = await world.allreduce(new Float64Array(64).fill(1), Op.sum)
console.log([...new Set(sum)].join())
