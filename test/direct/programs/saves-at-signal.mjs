// Saves at its first SIGNAL, which takes 1.5 s. A second one would end it.   saves-at-signal.mjs SIGNAL all|first|fails
import { world } from 'zmpi'

const [signal, how] = process.argv.slice(2)
function endSave() {
  console.log('saved')
  process.exit()
}
// After SIGHUP to a proxy, its rank gets SIGTERM.
process.on('SIGHUP', () => {})
process.once(signal === 'SIGHUP' ? 'SIGTERM' : signal, () => setTimeout(endSave, 1500))
setInterval(() => {}, 1000)
const pids = await world.gather(process.pid)
if (how === 'fails' && world.rank === 0) process.exit(3)
// As a launcher signals the groups of its ranks, one after the other.
if (how !== 'fails') for (const pid of pids?.slice(0, how === 'first' ? 1 : undefined) ?? []) process.kill(-pid, signal)
