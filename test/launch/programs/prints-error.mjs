// Catches its error, prints it and exits, as many programs do.
import { readFileSync } from 'node:fs'
import { world } from 'zmpi'

async function main() {
  if (process.argv[2] === 'file') readFileSync('no-such-file.txt')
  else if (world.rank === 0) await world.barrier()
}

main().catch((error) => {
  console.error('failed:', error)
  process.exit(4)
})
