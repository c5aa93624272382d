// Prints the ways of sending large messages that make objects in V8's old generation.
import { world } from 'zmpi'
import { countOldBytes, MOST_OLD_BYTES } from '../../support/old-generation.ts'

const STEPS = 4000
const other = 1 - world.rank
const [array, target] = [new Uint8Array(300_000), new Uint8Array(300_000)]
const send = (): Promise<void> => world.send(array, other)
const receive = (): Promise<unknown> => world.receiveInto(target, other)

const KINDS: Record<string, () => Promise<unknown>> = {
  'in turns': () => (world.rank === 0 ? send().then(receive) : receive().then(send)),
  'one way': world.rank === 0 ? send : receive,
  'both send first': () => send().then(receive),
}

for (const [kind, step] of Object.entries(KINDS)) {
  for (let i = 0; i < STEPS; i++) await step()
  const count = countOldBytes()
  for (let i = 0; i < STEPS; i++) await step()
  const bytes = count() / STEPS
  if (!(bytes < MOST_OLD_BYTES)) console.log(`${kind}: ${bytes} old bytes for each step`)
}
if (world.rank === 0) console.log('done')
