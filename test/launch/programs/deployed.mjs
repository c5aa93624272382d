// Uses all packages that zmpi loads late: for TypeScript, a Set, shared memory, ZeroMQ and the log.
import { startPool } from 'zmpi/pool'
import { startSession } from 'zmpi/session'

async function main() {
  const { tasks } = await startPool('work.mts', { ranks: 1 })
  console.log(await tasks.same(new Set([7])))
  for (const transport of ['shm', 'zmq']) {
    const ranks = await startSession({ ranks: 2, transport, logLevel: 'info' })
    console.log(await ranks.run(({ world, Op }) => world.allreduce(1, Op.sum)))
    await ranks.close()
  }
}

void main()
