// Begins all its collectives before it awaits any.
import { ok } from 'node:assert/strict'
import { Op, world } from 'zmpi'

// After these, the ranks use shared memory.
for (let i = 0; i < 200; i++) await world.barrier()
const sums = await Promise.all(Array.from({ length: 400_000 }, (_, i) => world.allreduce(i, Op.sum)))
ok(sums.every((sum, i) => sum === i * world.size))
