// Rank 0 sends and then computes. Rank 1 receives only after that has begun. Prints for each round whether it got all meanwhile.
import { deepStrictEqual } from 'node:assert'
import { existsSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { world } from 'zmpi'

const [count = 0, bytes = 0] = process.argv.slice(2).map(Number)
const message = (number: number): Uint8Array => new Uint8Array(bytes).fill(number)

/** Returns false if the file does not appear in time. */
function computeUntil(file: string, seconds: number): boolean {
  const word = new Int32Array(new SharedArrayBuffer(4))
  for (let step = 0; step < 100 * seconds && !existsSync(file); step++) Atomics.wait(word, 0, 0, 10)
  return existsSync(file)
}

for (const round of [1, 2, 3]) {
  const [sent, received] = [join(tmpdir(), `sent-${round}`), join(tmpdir(), `received-${round}`)]
  await world.barrier()
  if (world.rank === 0) {
    for (let i = 0; i < count; i++) await world.send(message(round + i), 1)
    writeFileSync(sent, '')
    console.log(computeUntil(received, 4) ? 'moved' : 'waited')
    // The next round must not count as a part of this burst.
    computeUntil('', 0.3)
  } else if (world.rank === 1) {
    computeUntil(sent, 30)
    for (let i = 0; i < count; i++) deepStrictEqual(await world.receive(0), message(round + i))
    writeFileSync(received, '')
  }
  await world.barrier()
  if (world.rank === 0) for (const file of [sent, received]) rmSync(file)
}
