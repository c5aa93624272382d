// Rank 1 calls process.exit without receiving. Rank 0 computes meanwhile, so it does not hear of that. Then it exits, too.
import { world } from 'zmpi'

const how = process.argv[2]
const pid = await world.broadcast(process.pid, 1)

function computeUntilGone(): void {
  try {
    for (;;) process.kill(pid, 0)
  } catch {
    // Rank 1 has ended.
  }
}

if (world.rank === 1) await world.receive(0, { tag: 1 })
else {
  const limit = new AbortController()
  const sent = how === 'late' ? undefined : world.send(new Uint8Array(4 << 20), 1, { signal: limit.signal })
  if (how === 'long') await sent
  await world.send('exit', 1, { tag: 1 })
  computeUntilGone()
  if (how === 'late') await world.send('too late', 1)
  limit.abort()
  await sent?.catch(() => {})
}
process.exit(0)
