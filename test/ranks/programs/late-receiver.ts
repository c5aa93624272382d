// Rank 0 sends a long array and then computes, until the last rank shows that it has the array. That rank is late.
import { existsSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Op, world } from 'zmpi'

const { rank, size } = world
const last = size - 1
const sign = join(tmpdir(), 'received')
const array = new Uint8Array(6 << 20)
const compute = (milliseconds: number): unknown =>
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, milliseconds)

const calls: Record<string, () => unknown> = {
  // In a barrier of four ranks, the last one sends to rank 0, but rank 0 not to the last one.
  send: () => (rank === 0 ? world.send(array.subarray(0, 500_000), last) : rank === last && world.receive(0)),
  scatter: () => world.scatter(array),
  broadcast: () => world.broadcast({ array }),
  broadcastInto: () => world.broadcastInto(array),
  gather: () => world.gather(array, last),
  reduce: () => world.reduce(array, Op.sum, last),
}

for (const [name, call] of Object.entries(calls)) {
  await world.barrier()
  if (rank !== 0) compute(200)
  await call()
  if (rank === last) writeFileSync(sign, '')
  if (rank === 0) {
    for (let step = 0; step < 1000 && !existsSync(sign); step++) compute(10)
    if (!existsSync(sign)) throw new Error(`rank 0 has kept the message of ${name}`)
    rmSync(sign)
  }
}
