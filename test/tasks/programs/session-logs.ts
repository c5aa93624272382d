// The ranks of a session print while nothing can be written.
import { deepEqual } from 'node:assert/strict'
import { startSession } from 'zmpi/session'

const ranks = await startSession({ ranks: 2 })
// This is more than all pipes and queues hold. So some writes have ended when the call returns.
await ranks.run(() => console.log('.'.repeat(2 ** 22)))
deepEqual(await ranks.run(({ world }) => world.rank), [0, 1])
await ranks.close()
