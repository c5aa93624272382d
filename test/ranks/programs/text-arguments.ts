/** Passes text, as from the command line, where something else is due. Prints how each error names it. */
import { world } from 'zmpi'
import { pool } from 'zmpi/pool'
import { alloc, balance } from 'zmpi/pypar'
import { startSession } from 'zmpi/session'
import { sharedArray } from 'zmpi/shared'

const text = '3' as never
const grid = await world.cartesian([1])
for (const call of [
  () => world.abort(text),
  () => grid?.rankAt([text]),
  () => balance(text, 1, 0),
  () => alloc(text),
  () => sharedArray(text, 1),
  () => pool({ square: text }),
  () => startSession(text),
])
  await Promise.try<unknown, []>(call).catch(({ message }: Error) =>
    console.log(message.replace(/(; legal|, not).*/, '')),
  )
