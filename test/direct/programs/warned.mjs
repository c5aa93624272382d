// Sends SIGUSR2 to all processes of its group, as a scheduler does, and communicates afterwards.
import { once } from 'node:events'
import { Op, world } from 'zmpi'

await world.barrier()
const warned = once(process, 'SIGUSR2')
// A listener of a signal does not keep the process alive.
const timer = setInterval(() => {}, 1000)
process.kill(0, 'SIGUSR2')
await warned
clearInterval(timer)
console.log(`${await world.allreduce(1, Op.sum)} warned`)
