// Has a global Promise of its own before it loads zmpi, as programs with zone.js or bluebird have.
import { deepEqual } from 'node:assert/strict'

globalThis.Promise = class extends Promise {
  constructor(executor) {
    super(executor)
    // Bluebird reads this, too.
    void this.constructor
  }
}
const { Op, world } = await import('zmpi')

for (let i = 0; i < 300; i++) {
  const calls = [world.allreduce(i, Op.sum), world.allgather(new Float64Array(i % 7 === 0 ? 100_000 : 1).fill(i))]
  const [sum, [, array]] = await Promise.all(calls)
  deepEqual([sum, array.at(-1)], [2 * i, i])
}
