// Rank 1 leaves as the first argument says. It cleans up for so many milliseconds as the second one says, and then its error ends it.
import { setTimeout as pause } from 'node:timers/promises'
import { finalize, world } from 'zmpi'
import { resume } from 'zmpi/resume'

const [way, time, directory] = process.argv.slice(2)
const group = await world.duplicate()

function check() {
  if (world.rank === 1) throw new Error('the real cause')
}

const WAYS = {
  barrier: [() => group.barrier(), finalize],
  receive: [() => group.receive(1), finalize],
  send: [() => group.send('work', 1, { synchronous: true }), finalize],
  // The other ranks wait for each other then.
  deadlock: [() => group.receive(), finalize],
  free: [() => group.send('work', 1, { synchronous: true }), () => group.free()],
}

try {
  if (way === 'steps' || way === 'break') {
    const { steps } = await resume(() => ({}), { directory })
    for await (const step of steps(Infinity)) {
      if (step !== 3) continue
      // Rank 1 has told zmpirun that it is blocked just before it leaves.
      if (world.rank === 0) await pause(500)
      await world.barrier()
      if (way === 'break' && world.rank === 1) break
      check()
    }
    await world.barrier()
  } else {
    const [work, leave] = WAYS[way]
    try {
      if (way === 'free' && world.rank === 1) await group.probe()
      check()
      await work()
    } finally {
      await leave()
    }
  }
} finally {
  if (world.rank === 1) await pause(Number(time))
}
