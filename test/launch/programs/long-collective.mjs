// Calls the collective that the argument names, for an array of 256 MiB. Prints the most MiB by which a rank has grown.
import { Op, world } from 'zmpi'

const name = process.argv[2]
const array = new Float64Array(256 * 2 ** 17).fill(1)
const block = array.subarray(0, array.length / world.size)
const values = { allgather: [block], allgatherInto: [array, block] }[name] ?? [array, Op.sum]
await world.barrier()
const before = process.memoryUsage.rss()
await world[name](...values)
const growth = await world.reduce(process.resourceUsage().maxRSS * 1024 - before, Op.max)
if (world.rank === 0) console.log(Math.round(growth / 2 ** 20))
