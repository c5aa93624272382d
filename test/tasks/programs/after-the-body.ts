// Brings work to pools whose bodies have ended. Each such call or map rejects, and the next pool works.
import { equal, rejects } from 'node:assert/strict'
import { setTimeout as pause } from 'node:timers/promises'
import { world } from 'zmpi'
import { pool, type Remotes } from 'zmpi/pool'

const tasks = { double: (n: number) => pause(5, 2 * n) }
const REFUSAL = { code: 'ERR_FREED', message: /^the task double cannot start, because the body of its pool has ended;/ }

/** The body returns a function that rank 0 calls after the pool. */
async function runAfterBody(body: (remotes: Remotes<typeof tasks>) => () => Promise<unknown>): Promise<void> {
  let later: (() => Promise<unknown>) | undefined
  await pool(tasks, (remotes) => void (later = body(remotes)))
  await later?.()
}

// No task has run before.
await runAfterBody((remotes) => () => rejects(remotes.double(1), REFUSAL))
await runAfterBody((remotes) => () => rejects(remotes.double.map([1, 2]), REFUSAL))
await runAfterBody((remotes) => () => rejects(remotes.double.completed([1, 2]).next(), REFUSAL))
// The second call comes while the pool ends.
await runAfterBody(({ double }) => {
  const chain = rejects(
    double(1).then(async (result) => await double(await Promise.resolve(result))),
    REFUSAL,
  )
  return () => chain
})
// A call that nobody has awaited still gets its result.
await runAfterBody(({ double }) => {
  const results = Promise.all([1, 2, 3, 4, 5].map((n) => double(n)))
  return async () => equal((await results).join(), '2,4,6,8,10')
})
equal(await pool(tasks, ({ double }) => double(4)), 8)
if (world.rank === 0) console.log('done')
