// A task with a large argument kills its rank at once, before that has confirmed the argument. The task must not run on a second rank.
import { equal, rejects } from 'node:assert/strict'
import { writeSync } from 'node:fs'
import { world } from 'zmpi'
import { pool } from 'zmpi/pool'

const LINE = Buffer.from('ran\n')

const { length, kill } = await pool({
  length: (bytes: Uint8Array) => bytes.length,
  kill(_bytes: Uint8Array) {
    writeSync(1, LINE)
    if (world.rank > 0) process.kill(process.pid, 'SIGKILL')
  },
})

const bytes = new Uint8Array(2_000_000)
for (let ranks = world.size; ranks > 1; ranks--) {
  // Once V8 has compiled the way of a call, the task begins sooner.
  for (let i = 0; i < 10; i++) equal(await length(bytes), bytes.length)
  await rejects(kill(bytes), { code: 'ERR_RANK_FAILED', message: /while it ran the task kill$/ })
}
