// Has two pools on other hosts, of which one has replaced a rank. Then it has nothing more to do.
import { startPool } from 'zmpi/pool'

const module = new URL('work.js', import.meta.url)
for (const tasksPerRank of [1, Infinity]) {
  const settings = { launcher: 'local', hosts: 'one,two', tasksPerRank } as const
  const { tasks } = await startPool<typeof import('./work.ts')>(module, settings)
  console.log(await tasks.fibonacci.map([10, 15, 20]))
}
