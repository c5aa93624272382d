// One rank kills its proxy. It listens to SIGTERM, but does not end for it.   loses-proxy.mjs RANK
import { readFileSync } from 'node:fs'
import { world } from 'zmpi'

const isVictim = world.rank === Number(process.argv[2])
// The first operation adds zmpi's listeners.
await world.barrier()
if (!isVictim) {
  let exitAt = 0
  process.prependListener('exit', () => (exitAt = performance.now()))
  // The milliseconds for which zmpi's listener has held the exit up.
  process.on('exit', () => console.log(performance.now() - exitAt))
}
// The job may end before the others have left this barrier.
await world.barrier()
if (isVictim) {
  process.on('SIGTERM', () => {})
  setInterval(() => {}, 1000)
  process.kill(Number(readFileSync(`/proc/self/task/${process.pid}/children`, 'latin1')), 'SIGKILL')
} else await world.receive()
