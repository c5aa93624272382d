// Prints the shortest time, in ms, of a loop over arrays of its module, which runs for long when it is first called.
import { world } from 'zmpi'

await world.barrier()

// The arrays fit into a core's own cache. With large ones, the time would depend on what else the machine does.
const length = 1024
const [x, y, sum] = [0, 1, 2].map((value) => new Float64Array(length).fill(value))

function add() {
  for (let i = 0; i < 2 ** 20; i++) sum[i & 1023] = x[i & 1023] + 3 * y[i & 1023]
}

const times = Array.from({ length: 40 }, () => {
  const start = performance.now()
  add()
  return performance.now() - start
})
console.log(Math.min(...times))
