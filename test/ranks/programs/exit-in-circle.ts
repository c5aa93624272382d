// Each rank sends more to the next one than its connection holds, and exits. So each exit waits for a rank that is in its own exit.
import { isMpiError, world } from 'zmpi'

const { rank, size } = world
for (let round = 0; round < 60; round++) await world.alltoall(Array<number>(size).fill(round))
// Each rank but the first sends when its receiver has begun to exit. To wait for a message instead would read those of the circle.
Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 500 * (1 + ((size - rank) % size)))
try {
  for (let number = 0; number < 400; number++) await world.send(new Uint8Array(8000), (rank + 1) % size)
} catch (error) {
  if (!isMpiError(error) || error.code !== 'ERR_RANK_EXITED') throw error
}
process.exit(0)
