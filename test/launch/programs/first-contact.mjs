// Rank 0 sends its first message to rank 1 while that is stopped for 12 s. Rank 2 tells it the process.
import { setTimeout as pause } from 'node:timers/promises'
import { world } from 'zmpi'

if (world.rank === 0) {
  const pid = await world.receive(2)
  process.kill(pid, 'SIGSTOP')
  const sent = world.send('hello', 1)
  await pause(12_000)
  process.kill(pid, 'SIGCONT')
  await sent
} else if (world.rank === 1) {
  await world.send(process.pid, 2)
  console.log(await world.receive(0))
} else await world.send(await world.receive(1), 0)
