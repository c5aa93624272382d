// Rank 0 has its process group stopped for 4 s, as a scheduler does on the first host of a job. It must lead that group.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { Op, world } from 'zmpi'

await world.barrier()
if (world.rank === 0) {
  const script = `kill -s STOP -- -${process.pid} && sleep 4 && kill -s CONT -- -${process.pid}`
  const [code] = await once(spawn('sh', ['-c', script], { detached: true, stdio: 'inherit' }), 'exit')
  if (code !== 0) throw new Error('the group was not stopped')
}
console.log(`${await world.allreduce(1, Op.sum)} go on`)
