// Both ranks count for ever and have a child process. Only rank 0 has a timer.
import { spawn } from 'node:child_process'
import { world } from 'zmpi'
import { counter } from 'zmpi/shared'

const next = await counter()
spawn('cat')
if (world.rank === 0) setInterval(() => {}, 1000)
console.log('counts')
for (;;) await next.add(1)
