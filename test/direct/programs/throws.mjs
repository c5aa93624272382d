// One rank throws, and the last one does not end soon.   throws.mjs early|busy|cleanup RANK
import { setTimeout as pause } from 'node:timers/promises'
import { finalize, world } from 'zmpi'

const [when, which] = process.argv.slice(2)

function check() {
  if (world.rank === Number(which)) throw new Error('the pump is dry')
}

if (when === 'early') check()
await world.barrier()
if (when === 'cleanup')
  try {
    check()
    await world.barrier()
  } finally {
    await finalize()
    if (world.rank === Number(which)) await pause(1000)
  }
if (world.rank === world.size - 1) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)
check()
await world.barrier()
