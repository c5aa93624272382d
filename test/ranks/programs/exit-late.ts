/**
 * Rank 0 sends messages to rank 1 and exits, while rank 1 is stopped or computes. Rank 2 only waits.
 *
 * Arguments: `stopped` or `computes`, for how many seconds, the rounds of messages before that, and the bytes of each message.
 */
import { equal } from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { world } from 'zmpi'

const COUNT = 30
const [, , how, ...numbers] = process.argv
const [seconds = 0, rounds = 0, bytes = 0] = numbers.map(Number)
for (let round = 0; round < rounds; round++) await world.alltoall([0, 1, 2])
if (world.rank === 0) {
  await world.receive(2)
  for (let number = 0; number < COUNT; number++) await world.send(new Uint8Array(bytes).fill(number), 1)
  await world.send('sent', 2)
  process.exit(0)
} else if (world.rank === 1) {
  await world.send(process.pid, 2)
  if (how === 'computes') Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1000 * seconds)
  else await world.receive(2)
  // The system of an exited rank answers a packet by a reset of the connection.
  if (how === 'computes') await world.send('late', 0)
  for (let number = 0; number < COUNT; number++) equal((await world.receive<Uint8Array>(0)).at(-1), number)
  await world.send('all', 2)
} else {
  const pid = await world.receive<number>(1)
  if (how === 'stopped') process.kill(pid, 'SIGSTOP')
  await world.send('go', 0)
  await world.receive(0)
  if (how === 'stopped') {
    await sleep(1000 * seconds)
    process.kill(pid, 'SIGCONT')
    await world.send('go', 1)
  }
  console.log(await world.receive(1))
}
