// Makes calls with large data, and forgets that data. Prints each kind of call after which zmpi still keeps it. Needs --expose-gc.
import { setTimeout as pause } from 'node:timers/promises'
import { Op, world } from 'zmpi'

const MIB = 2 ** 20
const arrayOf = (mebibytes) => new Float64Array((mebibytes * MIB) / 8)
const other = 1 - world.rank
// A small process keeps the stacks of its calls unread.
globalThis.ballast = arrayOf(256).fill(1)

class Model {
  data = arrayOf(4)

  async step(options) {
    await world.allreduce(1, Op.sum, options)
    await world.barrier(options)
  }
}

/** Each has its number of rounds. */
const CALLS = {
  // This comes before the ranks use their board.
  'the latest target': [1, () => world.allreduceInto(arrayOf(32), Op.sum)],
  'an operator with a closure': [
    40,
    async () => {
      const data = arrayOf(2)
      await world.allreduce(0, (a, b) => a + b + data[0])
    },
  ],
  'a method': [40, () => new Model().step()],
  'a method with a limit': [12, () => new Model().step({ timeout: 60_000 })],
  'a communicator that is not freed': [40, async () => (await world.duplicate()).allreduceInto(arrayOf(2), Op.sum)],
  'the latest message': [1, () => world.sendReceive(arrayOf(32), other, other)],
}

function bytesKept() {
  globalThis.gc()
  return process.memoryUsage().arrayBuffers
}

for (const [name, [rounds, call]] of Object.entries(CALLS)) {
  await world.barrier()
  const most = bytesKept() + 16 * MIB
  for (let round = 0; round < Number(rounds); round++) await call()
  const deadline = performance.now() + 5000
  while (bytesKept() > most && performance.now() < deadline) await pause(10)
  if (bytesKept() > most) console.log(name)
}
