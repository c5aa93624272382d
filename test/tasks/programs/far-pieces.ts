// Prints whether more than four items of 1 ms have travelled together. With an argument, it starts a pool with those settings.
import { pool, startPool, type PoolSettings } from 'zmpi/pool'
import * as tasks from './uneven-tasks.ts'

const [settings] = process.argv.slice(2)
const module = new URL('uneven-tasks.ts', import.meta.url)
const { count } =
  settings === undefined
    ? await pool({ ...tasks })
    : (await startPool<typeof tasks>(module, JSON.parse(settings) as PoolSettings)).tasks
// The pool cannot tell a program that reads each reply late from a slow network.
const onProgress = (): void => tasks.block(200)
const shared = { n: 0 }
const items = Array.from({ length: 30 }, () => shared)
const counts = count.map(items, { onProgress })
onProgress()
console.log(Math.max(...(await counts)) > 4)
