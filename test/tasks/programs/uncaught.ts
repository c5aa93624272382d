// Errors that no task catches end their ranks. Each is the cause of the rejection. It needs six ranks.
import { deepEqual, equal, ok } from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { pool } from 'zmpi/pool'

class TooLong extends RangeError {
  text = 'x'.repeat(1_000_000)
}

const { read, forget, survive, exit } = await pool({
  read: (path: string) => new Promise(() => setImmediate(() => readFileSync(path))),
  forget: () => new Promise(() => void Promise.reject(new TooLong())),
  survive: () =>
    new Promise<void>((resolve) => {
      process.once('uncaughtException', () => resolve())
      setImmediate(() => readFileSync('handled'))
    }),
  exit: () => process.exit(3),
})

async function causeOf(call: Promise<unknown>): Promise<Record<string, unknown> | undefined> {
  const { code, cause } = (await call.catch((error: unknown) => error)) as NodeJS.ErrnoException
  equal(code, 'ERR_RANK_FAILED')
  return cause as Record<string, unknown> | undefined
}

// Two ranks end at once, and each call gets the error of its own one.
const causes = await Promise.all([causeOf(read('first')), causeOf(read('second'))])
deepEqual(
  causes.map((cause) => cause?.['path']),
  ['first', 'second'],
)
deepEqual(new Set(causes.map((cause) => cause?.['rank'])), new Set([1, 2]))

const forgotten = await causeOf(forget.map([undefined]))
ok(forgotten instanceof TooLong)
equal(forgotten.text.length, 1_000_000)

// The same rank gets both calls. A listener has handled the error of the first one.
await survive()
equal(await causeOf(exit()), undefined)
console.log('done')
