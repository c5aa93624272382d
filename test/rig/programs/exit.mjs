// When its input ends, rank 0 sends messages to rank 1 and exits. Argument: the rounds of messages before that.
import { text } from 'node:stream/consumers'
import { world } from 'zmpi'

const COUNT = 10
for (let round = Number(process.argv[2]); round > 0; round--) await world.alltoall([0, 1])
// The first operation opens the sockets.
world.tryReceive(1 - world.rank)
console.log('met')
if (world.rank === 0) {
  await text(process.stdin)
  for (let number = 0; number < COUNT; number++) await world.send(number, 1)
  console.log('sent')
  process.exit(0)
}
for (let number = 0; number < COUNT; number++) await world.receive(0)
console.log('all')
