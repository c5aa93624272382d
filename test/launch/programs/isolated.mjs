// Processes of one host that cannot open each other's files through /proc. The argument names the check.
import { deepEqual, equal, rejects } from 'node:assert/strict'
import koffi from 'koffi'
import { world } from 'zmpi'
import { startPool } from 'zmpi/pool'
import { startSession } from 'zmpi/session'
import { queue, remoteArray, sharedArray } from 'zmpi/shared'

const PR_SET_DUMPABLE = 4

/** Keeps other processes from the files of this one. Linux does so after `setuid`, and for a Node with capabilities from `setcap`. */
export function isolate() {
  equal(koffi.load('libc.so.6').func('int prctl(int, unsigned long)')(PR_SET_DUMPABLE, 0), 0)
}

const large = (first) => Float64Array.from({ length: 100_000 }, (_, i) => first + i)

const checks = {
  async state() {
    const array = await remoteArray(Float64Array, 100_000)
    // The calls take effect in their order, although only some of them need a file.
    const calls = world.rank === 0 ? [array.put(large(1)), array.put(Float64Array.of(0)), array.add(large(0))] : []
    await Promise.all(calls)
    await world.barrier()
    deepEqual(
      await array.get(),
      large(0).map((i) => (i === 0 ? 0 : 2 * i + 1)),
    )
    const items = await queue()
    await items.put(large(5))
    deepEqual(await items.take(), large(5))
    await rejects(sharedArray(Int32Array, 1), /^RangeError: ranks of world cannot open each other's memory/)
  },

  async session() {
    const session = await startSession({ ranks: 2 })
    await session.run(async (_, url) => (await import(url)).isolate(), import.meta.url)
    deepEqual(await session.run((_, own) => own, large(3)), [large(3), large(3)])
    await session.close()
  },

  async pool() {
    isolate()
    const pool = await startPool(new URL('./isolated-tasks.mjs', import.meta.url), { ranks: 2 })
    equal(await pool.tasks.count(), 2)
    await rejects(pool.tasks.die(), { code: 'ERR_RANK_FAILED' })
    // The test ends this program when the pool has said why no new rank can start.
    setTimeout(() => process.exit(1), 60_000)
  },
}

if (process.argv[2] in checks) {
  await checks[process.argv[2]]()
  console.log('done')
}
