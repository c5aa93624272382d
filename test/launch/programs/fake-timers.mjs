// Communicates while the timers and the clock of the program are fake, as in its tests, and nothing makes them go on.
import { equal, rejects } from 'node:assert/strict'
import { stat } from 'node:fs/promises'
import { mock } from 'node:test'
import { Op, world } from 'zmpi'

mock.timers.enable({ apis: ['setTimeout', 'setInterval', 'setImmediate', 'Date'] })
mock.method(performance, 'now', () => 1)
const random = mock.method(Math, 'random')
const sum = await world.allreduce(1, Op.sum)
// The event loop must have its turns while the receive waits.
const received = world.receive()
await stat('.')
await world.send('x'.repeat(3_000_000), 1 - world.rank)
const { length } = await received

const never = world.receive(1 - world.rank, { timeout: 3_600_000 })
mock.timers.tick(3_600_000)
await rejects(never, { code: 'ERR_TIMEOUT' })
await world.barrier()
// With a seed, the program's numbers would depend on the transport.
equal(random.mock.callCount(), 0)
if (world.rank === 0) console.log(sum, length)
