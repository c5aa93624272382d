// Mixes numbers that all ranks divide, so a lost or repeated step, or a wrong division, shows in the result. All numbers are whole, so
// the number of ranks does not matter.   resumed.mjs STEPS WAY SECONDS
import { setTimeout as pause } from 'node:timers/promises'
import { Op, world } from 'zmpi'
import { resume } from 'zmpi/resume'

const [count, way = '', every = '0.05'] = process.argv.slice(2)
console.log(`pid of rank ${world.rank}: ${process.pid}`)
const cells = Float64Array.from({ length: 100 }, (_, i) => i)
const { state, steps } = await resume(
  async () => ({ sum: 1, cells: await world.scatter(world.rank === 0 ? cells : undefined) }),
  { every: Number(every), directory: process.env.STATE, rows: way === 'no rows' ? undefined : { cells: 1 } },
)
const total = () =>
  world.allreduce(
    state.cells.reduce((a, b) => a + b, 0),
    Op.sum,
  )
if (way === 'unsavable')
  state.made = new (class Made {
    at = 1
  })()
for await (const step of steps(Number(count))) {
  if (world.rank === 0 && step % 10 === 0) console.log(`step ${step}`)
  const all = await total()
  state.sum = (state.sum * 31 + all + step) % 1_000_003
  state.cells = state.cells.map((cell) => (cell * 7 + all) % 1009)
  if (way === 'slow') await pause(5)
  // Rank 0 and the others have their long steps at partly the same times.
  if (way === 'blocks' && (step + Math.min(world.rank, 1)) % 40 < 4)
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 260)
  if (way === 'exits' && step === 5) process.exit(0)
  if (way === 'breaks' && step === 5) break
  if (way === 'one breaks' && step === 5 && world.rank === 1) break
}
if (process.env.FAILS_BEHIND) process.exit(3)
const last = await total()
if (world.rank === 0) console.log(`result ${state.sum} ${last}`)
