// A task ends its rank, and the pool runs it again on another rank.   loses-rank.mjs exit|throw|kill
import { readFileSync } from 'node:fs'
import { world } from 'zmpi'
import { pool } from 'zmpi/pool'
import { counter } from 'zmpi/shared'

const calls = await counter()

async function square(number) {
  if ((await calls.add()) > 0) return number * number
  if (process.argv[2] === 'exit') process.exit(3)
  // The group of processes also has the proxy.
  if (process.argv[2] === 'kill') process.kill(0, 'SIGKILL')
  setImmediate(() => {
    throw new Error(`nobody catches this on rank ${world.rank}`)
  })
  await new Promise(() => {})
}

// The proxy is late, as on a busy machine.
if (process.argv[2] === 'kill' && world.rank > 0) {
  const proxy = Number(readFileSync(`/proc/self/task/${process.pid}/children`, 'latin1'))
  process.kill(proxy, 'SIGSTOP')
  setTimeout(() => process.kill(proxy, 'SIGCONT'), 500)
}

const remotes = await pool({ square }, { retries: 1 })
console.log(await remotes.square(7))
