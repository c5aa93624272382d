// Runs until the second version of its state is saved. stalled-save.cjs delays that.   second-save.mjs DIRECTORY [computes]
import { readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { world } from 'zmpi'
import { resume } from 'zmpi/resume'

const [directory, way] = process.argv.slice(2)
const has = (pattern) => readdirSync(directory).some((name) => pattern.test(name))
const { state, steps } = await resume(() => ({ step: -1 }), { directory, every: 0 })
for await (const step of steps(Infinity)) {
  state.step = step
  if (way === 'computes' && has(/^2-.*new$/)) {
    // The save ends at once, but this rank learns that only after the step.
    writeFileSync(join(directory, 'answers'), '')
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 33_000)
  }
  await pause(50)
  if (await world.broadcast(world.rank === 0 ? has(/^(?!1-).*complete$/) : undefined)) break
}
