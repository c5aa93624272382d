// Prints the kinds of calls for which a pool or its rank makes objects in V8's old generation.
import { startPool } from 'zmpi/pool'
import { countOldBytes, MOST_OLD_BYTES } from '../../support/old-generation.ts'

const CALLS = 20_000

async function serve(call: (n: number) => Promise<number>, clients: number): Promise<void> {
  let calls = CALLS
  const client = async (): Promise<void> => {
    while (calls-- > 0) await call(calls)
  }
  await Promise.all(Array.from({ length: clients }, client))
}

for (const [task, concurrency, clients] of [
  ['same', 1, 1],
  ['same', 1, 8],
  ['later', 4, 2],
] as const) {
  const module = new URL('./old-objects-tasks.js', import.meta.url)
  await using pool = await startPool<typeof import('./old-objects-tasks.ts')>(module, { ranks: 1, concurrency })
  const { tasks } = pool
  await serve(tasks[task], clients)
  await tasks.beginCount()
  const count = countOldBytes()
  await serve(tasks[task], clients)
  for (const [side, bytes] of Object.entries({ pool: count() / CALLS, rank: (await tasks.endCount()) / CALLS }))
    if (!(bytes < MOST_OLD_BYTES)) console.log(`${task}, ${clients} at once: ${bytes} old bytes a call in the ${side}`)
}
console.log('done')
