// Rank 0 sends more messages than one poll reads, and exits. Rank 1 comes later than it would wait for the messages of a rank that has left.
import { equal } from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { world } from 'zmpi'

const LATENESS = 3000
const [how, count] = [process.argv[2], Number(process.argv[3])]
await world.barrier()
if (world.rank === 0) {
  for (let number = 0; number < count; number++) await world.send(number, 1)
  process.exit(0)
}
if (how === 'computes') Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, LATENESS)
else await sleep(LATENESS)
for (let number = 0; number < count; number++) equal(await world.receive(0), number)
console.log('all')
