/**
 * Makes random calls until one rank throws. All ranks then clean up as programs do, each in its own time. The job must report that rank
 * and its error, although the others fail, too, and may end first. That rank prints the settings as JSON before it throws.
 *
 * Argument: the seed. The working directory takes the saved state.
 */
import { setTimeout as pause } from 'node:timers/promises'
import { finalize, world, type Communicator } from 'zmpi'
import { resume } from 'zmpi/resume'
import { Random } from '../support/random.ts'
import { COLLECTIVES, inputOf } from './collectives.ts'

const random = new Random(Number(process.argv[2]))
const ownRandom = new Random(random.word() + world.rank)
const steps = 2 + random.below(12)
const settings = {
  thrower: random.below(world.size),
  lastStep: random.below(steps),
  leaves: random.pick(['without a call', 'by finalize', 'by finalize', 'by free', 'by both', 'its loop'] as const),
  handler: random.pick(['none', 'none', 'sets exitCode', 'calls exit'] as const),
  /** What the thrower has begun and never awaits, as after one failure in `Promise.all`. */
  unfinished: random.pick([
    'nothing',
    'nothing',
    'the call',
    'a receive',
    'a send',
    'a long send',
    'a synchronous send',
  ] as const),
  /** After about 100 calls, the ranks of one host use the board. */
  earlierCalls: random.pick([0, 0, 130]),
}

type Call = (comm: Communicator) => Promise<unknown>

function choose(): Call {
  const length = random.pick([1, 1000, 300_000])
  const root = random.below(world.size)
  const [name, { call }] = random.pick(Object.entries(COLLECTIVES))
  const next = (world.rank + 1) % world.size
  const previous = (world.rank + world.size - 1) % world.size
  const synchronous = random.chance(0.3)
  const array = new Int32Array(length)
  // Some collectives of the table turn their input into a plain array, which is slow.
  const details = { name, root, length: name.endsWith('Into') ? length : 7, makes: [], colors: [], keys: [] }
  const collective: Call = (comm) => call(comm, inputOf(0, 0, comm.rank, details.length), details)
  return random.pick<Call>([
    collective,
    collective,
    (comm) => comm.sendReceive(array, next, previous, { receiveTag: 0 }),
    async (comm) => {
      const tag = random.word() >>> 1
      if (comm.rank !== root) return await comm.send(array, root, { tag, synchronous })
      for (let count = 1; count < comm.size; count++) await comm.receive(undefined, { tag })
    },
  ])
}

function begin(comm: Communicator, call: Call): Promise<unknown> | undefined {
  const { unfinished } = settings
  const peer = (comm.rank + 1) % comm.size
  if (unfinished === 'nothing') return undefined
  if (unfinished === 'the call') return call(comm)
  if (unfinished === 'a receive') return comm.receive(peer, { tag: 1 })
  const value = new Int32Array(unfinished === 'a long send' ? 3_000_000 : 1)
  return comm.send(value, peer, { tag: 1, synchronous: unfinished === 'a synchronous send' })
}

function fail(): Promise<never> {
  console.log(JSON.stringify(settings))
  return Promise.reject(new Error('the real cause'))
}

async function work(comm: Communicator): Promise<void> {
  const loop =
    settings.leaves === 'its loop'
      ? (await resume(() => ({}), { directory: 'state' })).steps(steps)
      : Array.from({ length: steps }).keys()
  for await (const step of loop) {
    if (ownRandom.chance(0.1)) await pause(ownRandom.below(100))
    const call = choose()
    // The error comes first, because the operation fails at once if its peer has ended.
    if (world.rank === settings.thrower && step === settings.lastStep) await Promise.all([fail(), begin(comm, call)])
    await call(comm)
  }
}

async function main(): Promise<void> {
  const { leaves } = settings
  const comm = leaves === 'by free' || leaves === 'by both' ? await world.duplicate() : world
  for (let call = 0; call <= settings.earlierCalls; call++) await comm.barrier()
  try {
    await work(comm)
  } finally {
    if (comm !== world) await comm.free()
    if (leaves === 'by finalize' || leaves === 'by both') await finalize()
    await pause(ownRandom.pick([0, 0, 20, 600]))
  }
}

await main().catch((error: unknown) => {
  if (settings.handler === 'none') throw error
  console.error(error)
  if (settings.handler === 'calls exit') process.exit(1)
  process.exitCode = 1
})
