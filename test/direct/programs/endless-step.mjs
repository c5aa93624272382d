// Rank 0 gets a signal, but the step of the others never ends.   endless-step.mjs DIRECTORY
import { world } from 'zmpi'
import { resume } from 'zmpi/resume'

const { steps } = await resume(() => ({}), { directory: process.argv[2] })
for await (const _ of steps(1)) {
  await world.barrier()
  if (world.rank === 0) process.kill(process.pid, 'SIGTERM')
  else Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)
}
