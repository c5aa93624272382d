// Rank 1 fails while a read of a named pipe waits, until somebody opens that. Rank 0 waits for rank 1.
import { readFile, readFileSync } from 'node:fs'
import { world } from 'zmpi'

const [how, pipe] = process.argv.slice(2)
await world.barrier()
if (world.rank === 1) {
  if (how === 'saves') process.on('exit', () => console.log(`saved ${readFileSync(pipe, 'utf8')}`))
  else readFile(pipe, () => {})
  if (how === 'exits') process.exit(3)
  throw new Error('thrown on purpose')
}
await world.barrier()
