// All ranks meet and wait. One that gets SIGTERM needs a second to save its work.   save.mjs [once]
import { writeFileSync } from 'node:fs'
import { world } from '../../../dist/lib/api/index.js'

process[process.argv[2] ?? 'on']('SIGTERM', () => {
  setTimeout(() => {
    writeFileSync(`saved-${world.rank}`, '')
    process.exit()
  }, 1000)
})
await world.barrier()
console.log('met')
setTimeout(() => {}, 200_000)
