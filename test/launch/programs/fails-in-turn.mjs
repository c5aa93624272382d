// Rank 1 throws, and other ranks fail for that. The higher a rank is, the sooner it ends.
//   fails-in-turn.mjs any|chain|mutual [finalize]
import { setTimeout as pause } from 'node:timers/promises'
import { finalize, world } from 'zmpi'

const way = process.argv[2]
const group = await world.duplicate()
const sendTo = (rank) => group.send(new Uint8Array(2 ** 22), rank, { synchronous: true })

async function passOn() {
  await group.probe(3)
  await sendTo(1)
}

async function sendBack() {
  await group.probe(3)
  sendTo(3).catch(() => {})
}

const WORK = {
  // The last rank misses all others.
  any: [undefined, undefined, () => group.receive(1), () => group.receive()],
  // The last rank misses only rank 2, which has not ended by then.
  chain: [undefined, () => group.probe(2), passOn, () => sendTo(2)],
  // Rank 1 later misses the last rank, too.
  mutual: [undefined, sendBack, undefined, () => sendTo(1)],
}

try {
  await WORK[way][world.rank]?.()
  if (world.rank === 1) throw new Error('the real cause')
} finally {
  await (way === 'any' || process.argv[3] === 'finalize' ? finalize() : group.free())
  await pause((3 - world.rank) * 400)
}
