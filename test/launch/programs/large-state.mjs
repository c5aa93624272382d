// Prints the most memory that each rank has taken, in multiples of its state.   large-state.mjs WAY
import { readdirSync } from 'node:fs'
import { world } from 'zmpi'
import { resume } from 'zmpi/resume'

const [way] = process.argv.slice(2)
const MEBIBYTE = 2 ** 20
const filled = (mebibytes) => new Uint8Array(mebibytes * MEBIBYTE).fill(1)
await world.barrier()
const before = process.memoryUsage.rss()
const share = way === 'alike' ? 200 : 400 / world.size
const first = () => (way === 'nested' ? { grid: { heat: filled(share) } } : { heat: filled(share) })
const rows = { rows: { heat: 1 }, alike: {} }[way]
const { state, steps } = await resume(first, { every: 0, directory: 'state', rows })
process.on('exit', () => console.log((1024 * process.resourceUsage().maxRSS - before) / (share * MEBIBYTE)))
const latest = () =>
  Math.max(0, ...readdirSync('state').map((name) => (name.endsWith('.complete') ? parseInt(name) : 0)))
const begun = latest()
let isEnding = false
for await (const step of steps(Infinity)) {
  state.step = step
  const saves = latest() - begun
  if (way === 'grows') state[`more${saves}`] ??= filled(2)
  if (saves >= (rows === undefined ? 4 : 1) && world.rank === 0) isEnding ||= process.kill(process.pid, 'SIGTERM')
}
