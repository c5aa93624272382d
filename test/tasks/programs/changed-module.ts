// A deployment changes the module while its pool serves.
import { deepEqual, equal, rejects } from 'node:assert/strict'
import { rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { startPool } from 'zmpi/pool'

const file = join(tmpdir(), 'deployed.mjs')
/** Each task returns its name. */
function deploy(...names: string[]): void {
  const tasks = names.map((name) => `export const ${name} = (isFatal) => isFatal ? process.exit(4) : '${name}'\n`)
  writeFileSync(file, tasks.join(''))
}

deploy('first', 'second')
const pool = await startPool<Record<'first' | 'second', (isFatal: boolean) => string>>(file, { ranks: 1 })
const { first, second } = pool.tasks
const crash = (): Promise<void> => rejects(first(true), { code: 'ERR_RANK_FAILED' })

const changes: Record<string, () => Promise<void>> = {
  async 'has a further task'() {
    // Ranks number their tasks, and this one comes first.
    deploy('added', 'first', 'second')
    await crash()
    deepEqual(await Promise.all([first(false), second(false), first.map([false])]), ['first', 'second', ['first']])
  },

  async 'is empty for a moment'() {
    deploy()
    await crash()
    const write = process.stderr.write.bind(process.stderr)
    process.stderr.write = (text: string) => {
      if (/could not be replaced.* exports no function/.test(text)) deploy('first', 'second')
      return write(text)
    }
    equal(await second(false), 'second')
  },

  async 'lacks a task for some time'() {
    deploy('first')
    await crash()
    await rejects(second(false), /rank 0 has no task second, because the module has changed.*; next: /)
    equal(await first(false), 'first')
    deploy('first', 'second')
    while ((await second(false).catch(String)) !== 'second') await pause(100)
  },
}

await changes[process.argv[2] ?? '']?.()
equal(pool.state.ready, 1)
await pool.close()
rmSync(file)
console.log('done')
