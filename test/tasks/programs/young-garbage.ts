// Arguments and results of a pool that has run for long do not reach V8's old generation, and a small call leaves little garbage.
// Prints the kinds of calls for which that is not so.
import { GCProfiler, getHeapStatistics } from 'node:v8'
import { startPool } from 'zmpi/pool'
import { oldBytes } from '../../support/old-generation.ts'

const [CALLS, CLIENTS, BYTES] = [2000, 8, 20_000]

const pool = await startPool<typeof import('./work.ts')>(new URL('./work.js', import.meta.url), {
  ranks: 2,
  oversubscribe: true,
})
const { same, slow } = pool.tasks
const { signal } = new AbortController()

const KINDS: Record<string, (text: string) => Promise<unknown>> = {
  calls: (text) => same(text),
  'calls that share a signal': (text) => same.run([text], { signal }),
  maps: (text) => same.map([text, 1, 2]),
}

async function serve(call: (text: string) => Promise<unknown>, calls: number): Promise<void> {
  const client = async (): Promise<void> => {
    while (calls-- > 0) await call(Buffer.alloc(BYTES, 'a').toString())
  }
  await Promise.all(Array.from({ length: CLIENTS }, client))
}

for (const [kind, call] of Object.entries(KINDS)) {
  await serve(call, CALLS)
  // Afterwards the pool's own objects are old, as after a pause of a server.
  for (let i = 0; i < 3; i++) gc?.()
  const profiler = new GCProfiler()
  profiler.start()
  await serve(call, CALLS)
  const minor = profiler.stop().statistics.filter(({ gcType }) => gcType === 'Scavenge')
  const promoted = minor.reduce((sum, { beforeGC, afterGC }) => sum + oldBytes(afterGC) - oldBytes(beforeGC), 0)
  const isFreed = minor.length > 0 && promoted < (CALLS * BYTES) / 10
  if (!isFreed) console.log(`${kind}: ${minor.length} collections have kept ${promoted} of ${CALLS * BYTES} bytes`)
}
// Some work of the pool is done once in each millisecond. These calls take longer than that.
const [SLOW_CALLS, MOST_GARBAGE] = [200, 60_000]
const allocated = getHeapStatistics().total_allocated_bytes
for (let i = 0; i < SLOW_CALLS; i++) await slow(i)
const garbage = (getHeapStatistics().total_allocated_bytes - allocated) / SLOW_CALLS
if (garbage > MOST_GARBAGE) console.log(`a call with a number leaves ${garbage} bytes of garbage`)
await pool.close()
console.log('done')
