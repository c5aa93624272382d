/** Starts a pool whose rank runs two tasks at once, and says what the task `answer` of a module returns for a large argument. */
import { startPool } from 'zmpi/pool'

const { tasks } = await startPool<{ answer(bytes: Uint8Array): string }>(process.argv[2] ?? '', {
  ranks: 1,
  concurrency: 2,
})
console.log(`answer: ${await tasks.answer(new Uint8Array(200_000))}`)
if (process.argv[3] === 'exits') process.exit()
