// A long job makes shared state again and again. The state that it cannot reach any more costs it neither files nor memory.
import { equal, ok } from 'node:assert/strict'
import { readdir, readFile } from 'node:fs/promises'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { world } from 'zmpi'
import { queue, remoteArray } from 'zmpi/shared'

const [ROUNDS, BYTES] = [100, 2 ** 25]
const openFiles = async (): Promise<number> => (await readdir('/proc/self/fd')).length
/** An array counts here although nobody has touched its memory. */
const launcherBytes = async (): Promise<number> =>
  1024 * Number(/^VmData:\s+(\d+)/m.exec(await readFile(`/proc/${process.ppid}/status`, 'latin1'))?.[1])

async function useAndForget(): Promise<void> {
  await (await remoteArray(Uint8Array, BYTES)).add(Uint8Array.of(1))
  // Nobody takes this item, so the queue is never over.
  await (await queue<string>()).put('left')
}

const [keptArray, keptQueue] = [await remoteArray(Int32Array, 1), await queue<number>()]
// Rank 1 alone keeps this one.
const kept = world.rank === 1 ? await remoteArray(Int32Array, 1) : void (await remoteArray(Int32Array, 1))
await keptQueue.put(7)
const [files, bytes] = [await openFiles(), await launcherBytes()]
for (let round = 0; round < ROUNDS; round++) {
  await useAndForget()
  await keptArray.add(Int32Array.of(1))
  await kept?.add(Int32Array.of(1))
  gc?.()
  await nextTurn()
}
await world.barrier()
const [moreFiles, moreBytes] = [(await openFiles()) - files, (await launcherBytes()) - bytes]
ok(moreFiles < ROUNDS / 2, `${moreFiles} files are still open`)
ok(moreBytes < (ROUNDS * BYTES) / 2, `the launcher has grown by ${moreBytes} bytes`)
equal((await keptArray.get())[0], ROUNDS * world.size)
equal((await kept?.get())?.[0] ?? ROUNDS, ROUNDS)
equal(await keptQueue.take(), 7)
if (world.rank === 0) console.log('done')
