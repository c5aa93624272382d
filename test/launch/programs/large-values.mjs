// Sends a value of so many MiB to a session or a pool, and back. Prints the multiple of its size that the rank took to receive it.
import assert from 'node:assert/strict'
import { startPool } from 'zmpi/pool'
import { startSession } from 'zmpi/session'

const [kind, mebibytes, settings] = process.argv.slice(2)

async function start() {
  const all = { ranks: 1, ...JSON.parse(settings) }
  if (kind === 'pool') {
    const pool = await startPool(new URL('large-values-tasks.mjs', import.meta.url), { ...all, copyArguments: false })
    return { echo: pool.tasks.echo, close: () => pool.close() }
  }
  const session = await startSession(all)
  const run = (sent) => session.run((_, got) => ({ value: got, kibibytes: process.resourceUsage().maxRSS }), sent)
  return { echo: async (sent) => (await run(sent))[0], close: () => session.close() }
}

const { echo, close } = await start()
const before = await echo(undefined)
// Not earlier, because a new process inherits the count of its parent.
const value = { words: new Uint32Array(2 ** 18 * mebibytes).map((_, index) => index) }
const after = await echo(value)
await close()
assert.deepEqual(after.value, value)
console.log((after.kibibytes - before.kibibytes) / 1024 / mebibytes)
