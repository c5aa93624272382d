// Rank 0 removes the job's directory, before or after it has opened its socket there. Then it sends its first message.
import { rmSync } from 'node:fs'
import { world } from 'zmpi'

if (world.rank === 0) {
  if (process.argv[2] === 'after') await world.probe(1, { timeout: 1 }).catch(() => {})
  rmSync(process.env.ZMPI_JOB_DIR, { recursive: true })
  await world.send('first', 1)
  await world.receive(1)
} else setInterval(() => {}, 1000)
