// Starts rank 0 of one job, and rank 1 of another job with the same rendezvous file. When rank 0 has turned rank 1 away, it stops.
// So the time for rank 1's start ends during an attempt. Prints what rank 1 says then.   silent-job.mjs PROGRAM
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'

const start = (rank, variables) =>
  spawn(process.execPath, [process.argv[2]], {
    env: { ...process.env, OMPI_COMM_WORLD_RANK: rank, PMIX_NAMESPACE: `job of rank ${rank}`, ...variables },
  })

const first = start(0)
while (!existsSync(process.env.ZMPI_RENDEZVOUS)) await pause(10)
const proxy = Number(readFileSync(`/proc/${first.pid}/task/${first.pid}/children`, 'utf8'))
if (!(proxy > 0)) throw new Error('rank 0 has no proxy, or several children')

const second = start(1, { ZMPI_START_TIMEOUT: 4, ZMPI_LOG_LEVEL: 'debug' })
let said = ''
second.stderr.on('data', (text) => {
  said += text
  if (said.includes('another job meets there')) process.kill(proxy, 'SIGSTOP')
})
await once(second, 'close')
console.log(said)
process.kill(proxy, 'SIGCONT')
first.kill()
