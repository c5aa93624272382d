/** A rank of `three-hosts.ts`: `wait`, `compute`, `barriers` or `allreduce`. */
import { Op, world } from 'zmpi'
import { median } from '../statistics.ts'

const [work] = process.argv.slice(2)

/** The milliseconds of one allreduce of 4 MiB on the slowest rank. */
async function timeAllreduce(array: Float64Array): Promise<number> {
  await world.barrier()
  const begun = performance.now()
  await world.allreduceInto(array, Op.max)
  return world.allreduce(performance.now() - begun, Op.max)
}

if (work === 'barriers') for (let i = 0; i < 3; i++) await world.barrier()
else if (work === 'allreduce') {
  const array = new Float64Array(2 ** 19)
  const times: number[] = []
  for (let i = 0; i < 8; i++) times.push(await timeAllreduce(array))
  // The first ones open the connections.
  if (world.rank === 0) console.log(`took ${median(times.slice(3))}`)
} else {
  await world.alltoall(Array.from({ length: world.size }, () => 0))
  // All are connected now, so what the barrier sends has left before any rank computes.
  await world.barrier()
  console.log('ready')
  if (work === 'compute') for (;;);
  // Without the timer, this would be a deadlock.
  setInterval(() => {}, 1000)
  await world.receive()
}
