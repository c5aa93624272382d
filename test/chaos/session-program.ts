/**
 * Random calls of a session, in most of which a rank throws while the others communicate. Each call must reject with that error, or
 * have the right results. The next call must work, and the ranks must keep their state. The argument is the seed.
 */
import { deepEqual, rejects } from 'node:assert/strict'
import { startSession, type Tools } from 'zmpi/session'
import { Random } from '../support/random.ts'

const CALLS = 60
const SETTINGS = [{}, {}, { transport: 'zmq' }, { launcher: 'local', hosts: 'one:2,other:3', interface: 'lo' }] as const

interface Plan {
  readonly call: number
  /** Chooses the operation of each round. */
  readonly rounds: readonly number[]
  readonly length: number
  /** The operations use the `world` of the call, a duplicate of it, the one that modules import, or one in `state`. */
  readonly communicator: 'own' | 'duplicate' | 'imported' | 'kept'
  /** @param turns of the event loop, for which the rank takes part in that round before it throws. Undefined: it does not begin it */
  readonly failure: { readonly rank: number; readonly round: number; readonly turns: number | undefined } | undefined
}

/** Runs on all ranks, as text. Resolves with the number of calls that this rank has begun. */
async function work({ world, Op, state }: Tools, plan: Plan): Promise<number> {
  const { call, length, failure } = plan
  const calls = (state['calls'] = Number(state['calls'] ?? 0) + 1)
  const [zmpi, shared, files] = await Promise.all([import('zmpi'), import('zmpi/shared'), import('zmpi/files')])
  // After so many calls, the ranks use their board, until a call fails.
  for (let barriers = 0; call === 1 && barriers < 200; barriers++) await zmpi.world.barrier()
  const lasting = { own: world, imported: zmpi.world, kept: state['kept'] as typeof world }
  const ranks = plan.communicator === 'duplicate' ? await world.duplicate() : lasting[plan.communicator]
  const { rank, size } = ranks
  const next = (rank + 1) % size
  // A message of another call would have other numbers.
  const array = new Float64Array(length).fill(call)
  const has = (result: Float64Array | undefined, times = 1): boolean => result?.at(-1) === times * call

  // Each resolves with true if its result is right.
  const operations = Object.entries<() => Promise<boolean>>({
    allreduce: async () => has(await ranks.allreduce(array, Op.sum), size),
    reduce: async () => has(await ranks.reduce(array, Op.sum), size) || rank > 0,
    scan: async () => has(await ranks.scan(array, Op.sum), rank + 1),
    reduceScatter: async () => has(await ranks.reduceScatter(array, Op.sum), size),
    allgather: async () => has((await ranks.allgather(array))[next]),
    alltoall: async () => has((await ranks.alltoall(Array.from({ length: size }, () => array)))[next]),
    broadcast: async () => has(await ranks.broadcast(array)),
    scatter: async () => has(await ranks.scatter(array)),
    gather: async () => has((await ranks.gather(array))?.[next]) || rank > 0,
    synchronous: async () => {
      const [received] = await Promise.all([
        ranks.receive<Float64Array>(),
        ranks.send(array, next, { synchronous: true }),
      ])
      return has(received)
    },
    probe: async () => {
      await ranks.send(array, next)
      return has(await ranks.receive((await ranks.probe()).source))
    },
    split: async () => has(await (await ranks.split(rank % 2))?.allreduce(array, Op.max)),
    cartesian: async () => has(await (await ranks.cartesian([size]))?.broadcast(array)),
    counter: async () => (await (await shared.counter(0, ranks)).add()) < size,
    lock: async () => await (await shared.lock(ranks)).run(() => true),
    queue: async () => {
      const items = await shared.queue<Float64Array>(ranks)
      await items.put(array)
      await items.end()
      for await (const item of items) if (!has(item)) return false
      return true
    },
    remoteArray: async () => (await shared.remoteArray(Float64Array, length, ranks)).length === length,
    file: async () => {
      await files.writeArray(`${call}.npy`, array, {}, ranks)
      return has((await files.readArray(`${call}.npy`, { type: Float64Array }, ranks)).array)
    },
    lines: async () => {
      for await (const line of files.lines('lines.txt', ranks)) if (line !== 'one line') return false
      return true
    },
  })

  for (const [round, choice] of plan.rounds.entries()) {
    const [name, operation] = operations[choice % operations.length] as (typeof operations)[0]
    if (failure?.rank === rank && failure.round === round) {
      if (failure.turns !== undefined) operation().catch(() => {})
      for (let turn = 0; turn < (failure.turns ?? 0); turn++) await new Promise(setImmediate)
      throw new Error(`planned in call ${call}, at ${name}`)
    }
    if (!(await operation())) console.log(`${name} has a wrong result on rank ${rank} in call ${call}`)
  }
  return calls
}

const seed = Number(process.argv[2])
const random = new Random(seed)
const size = 3 + (seed % 3)
const session = await startSession({ ranks: size, oversubscribe: true, ...SETTINGS[seed % SETTINGS.length] })
await session.run(async ({ world, state }) => void (state['kept'] = await world.split(0)))
let before: unknown
for (let call = 1; call <= CALLS; call++) {
  const rounds = [random.word(), random.word(), random.word()]
  const turns = random.pick([undefined, 0, random.below(4), random.below(40)])
  const plan: Plan = {
    call,
    rounds,
    length: random.pick([5, 5000, 200_000]),
    communicator: call === 1 ? 'imported' : random.pick(['own', 'duplicate', 'imported', 'kept'] as const),
    failure: random.chance(0.8) ? { rank: random.below(size), round: random.below(rounds.length), turns } : undefined,
  }
  const results = session.run(work, plan)
  try {
    if (plan.failure === undefined) deepEqual(new Set(await results), new Set([call]))
    else await rejects(results, { message: new RegExp(`^planned in call ${call},`), rank: plan.failure.rank })
  } catch (cause) {
    throw new Error(`${JSON.stringify(plan)}, after ${String(before)}`, { cause })
  }
  before = await results.catch(String)
}
await session.close()
console.log('well')
