/**
 * Makes random collective calls, some of them at once. With most seeds one rank dies meanwhile, and the others make all their calls
 * anyway. Each call must end with its right result, or with an error that names the dead rank.
 * Prints `well` on one rank, or the settings and each broken promise.
 *
 * Argument: the seed. The working directory has a file `lines.txt` with one line, and takes the files that the program writes.
 */
import { setTimeout as pause } from 'node:timers/promises'
import { inspect, isDeepStrictEqual } from 'node:util'
import { allowFailure, isMpiError, Op, part, self, world, type Communicator, type MpiError } from 'zmpi'
import { lines, readArray, writeArray } from 'zmpi/files'
import { counter, lock, queue, remoteArray } from 'zmpi/shared'
import { Random } from '../support/random.ts'
import { COLLECTIVES, inputOf } from './collectives.ts'

const random = new Random(Number(process.argv[2]))
/** The ranks differ in which of their unfinished calls they wait for. */
const ownRandom = new Random(random.word() + world.rank)
const everyone = Array.from({ length: world.size }, (_, rank) => rank)
const steps = 5 + random.below(60)
const settings = {
  victim: random.below(world.size),
  hasDeath: random.chance(0.8),
  lastStep: random.below(steps),
  death: random.pick(['at once', 'in the next turn', 'after 2 ms', 'by exit'] as const),
  /** After about 100 calls, the ranks of one host use the board. */
  earlierCalls: random.pick([0, 0, 97, 130]),
  isDuplicate: random.chance(0.25),
  /** The calls that may be unfinished when another one begins. */
  overlap: random.pick([0, 0, 2, 5]),
}

const isVictim = (rank: number): boolean => settings.hasDeath && rank === settings.victim

/** Makes a call, and resolves with true if its result is right. The call must begin before the first `await`. */
type Call = (comm: Communicator, step: number) => Promise<boolean>

/**
 * The calls that `COLLECTIVES` lacks. Most of them have several steps. If a rank dies, only some ranks may get a new communicator, so
 * then the program does not use it.
 */
const OTHER_CALLS: Readonly<Record<string, Call>> = {
  number: async (comm, step) => (await comm.allreduce(step + comm.rank, Op.max)) === step + comm.size - 1,
  limited: async (comm, step) => (await comm.broadcast(step + comm.rank, 1, { timeout: 90_000 })) === step + 1,
  part: async (comm, step) => {
    const array = Int32Array.of(step, -1, comm.rank)
    await comm.allreduceInto(part(array, { shape: [2], strides: [2] }), Op.max)
    return isDeepStrictEqual(array, Int32Array.of(step, -1, comm.size - 1))
  },
  exchange: async (comm) => {
    const ring = await comm.cartesian([0], { periodic: true })
    const { source, destination } = ring.shift(0)
    if (settings.hasDeath) return true
    return isDeepStrictEqual(await ring.exchange([comm.rank, comm.rank]), [source, destination])
  },
  subset: async (comm) => (await comm.subset([2, 0]))?.rank === [1, undefined, 0][comm.rank],
  splitByHost: async (comm) => (await comm.splitByHost()).rank <= comm.rank,
  duplicate: async (comm) => {
    const other = await comm.duplicate()
    if (settings.hasDeath) return true
    const ranks = await other.allgather(other.rank)
    await other.free()
    return isDeepStrictEqual(ranks, everyone)
  },
  givenUp: async (comm) => {
    const trial = await comm.duplicate()
    const [target, values] = [new Float64Array(comm.size * 300_000), new Float64Array(comm.size * 300_000).fill(1)]
    const isRight = await trial.alltoallInto(target, values, { timeout: ownRandom.below(40) }).then(
      () => target.every((element) => element === 1),
      (error: MpiError) => ['ERR_TIMEOUT', 'ERR_FREED'].includes(error.code) || Promise.reject(error),
    )
    // The call is over, so the arrays are the program's again.
    for (const array of [target, values]) array.fill(-1)
    await Promise.all([trial.free(), pause(10)])
    return isRight && target.every((element) => element === -1)
  },
  split: async (comm) => (await comm.split(comm.rank % 2))?.rank === comm.rank >> 1,
  counter: async (comm, step) => {
    const number = await (await counter(100 * step, comm)).add()
    return number >= 100 * step && number < 100 * step + comm.size
  },
  lock: async (comm) => (await lock(comm)).run(() => true),
  queue: async (comm, step) => {
    const items = await queue(comm)
    await items.put(step)
    return (await items.take()) === step
  },
  remoteArray: async (comm, step) => {
    const array = await remoteArray(Int32Array, comm.size, comm)
    await array.add(Int32Array.of(step), comm.rank)
    return (await array.get())[comm.rank] === step
  },
  lines: async (comm) => {
    for await (const line of lines('lines.txt', comm)) if (line !== 'one line') return false
    return true
  },
  writeArray: async (comm, step) => {
    await writeArray(`${step}.npy`, Int32Array.of(comm.rank), {}, comm)
    return isDeepStrictEqual((await readArray(`${step}.npy`, {}, self)).array, Int32Array.from(everyone))
  },
}

/** A random call, with its name, and how often the program repeats it. Repeated calls take other ways than single ones. */
function choose(): readonly [name: string, call: Call, repeats: number] {
  if (random.chance(0.4)) return [...random.pick(Object.entries(OTHER_CALLS)), random.pick([1, 1, 3])]
  const [name, { call, result }] = random.pick(Object.entries(COLLECTIVES))
  // Some collectives of the table turn their input into a plain array, which is slow.
  const longest = name.endsWith('reduceInto') ? 3_500_000 : /Into$|^allreduce$|^broadcast$/.test(name) ? 300_000 : 7
  const length = random.pick([1, 3, 1000, 20_000, longest])
  const details = { name, root: random.below(world.size), length, makes: [], colors: [], keys: [] }
  const check: Call = async (comm, step) => {
    const input = (rank: number): Int32Array => inputOf(0, step, rank, length)
    const own = input(comm.rank)
    const outcome = await call(comm, own, details).catch((error: unknown) => {
      // No other rank may get these elements.
      own.fill(-1)
      throw error
    })
    return isDeepStrictEqual(outcome, result(everyone.map(input), comm.rank, details))
  }
  return [`${name} of ${length}`, check, length <= 1000 && random.chance(0.15) ? 90 : 1]
}

function die(how: typeof settings.death): void {
  if (how === 'by exit') process.exit()
  else if (how === 'at once') process.kill(process.pid, 'SIGKILL')
  else if (how === 'in the next turn') setImmediate(die, 'at once')
  else setTimeout(die, 2, 'at once')
}

const problems = new Set<string>()

function checkError(name: string, error: unknown): void {
  const isDeparture = isMpiError(error) && (error.code === 'ERR_RANK_FAILED' || error.code === 'ERR_RANK_EXITED')
  if (!isDeparture || error.peer !== settings.victim || !settings.hasDeath) problems.add(`${name}: ${inspect(error)}`)
}

allowFailure()
const comm = settings.isDuplicate ? await world.duplicate() : world
for (let call = 0; call < settings.earlierCalls; call++) await comm.barrier()
// No rank dies before all have allowed it.
await comm.barrier()

/** They never reject. */
const unfinished: Promise<unknown>[] = []
for (let step = 0, number = 0; step < steps; step++) {
  const [name, call, repeats] = choose()
  if (isVictim(world.rank) && step === settings.lastStep) die(settings.death)
  for (let repeat = 0; repeat < repeats; repeat++) {
    const label = `step ${step}, ${name}`
    const checked = call(comm, number++).then((isRight) => isRight || problems.add(`${label}: a wrong result`))
    unfinished.push(checked.catch((error: unknown) => checkError(label, error)))
    if (unfinished.length > ownRandom.below(settings.overlap + 1))
      await unfinished.splice(ownRandom.below(unfinished.length), 1)[0]
  }
}
await Promise.all(unfinished)
if (isVictim(world.rank)) die('at once')
allowFailure(false)

if (problems.size > 0) console.log([`rank ${world.rank} with ${JSON.stringify(settings)}`, ...problems].join('\n'))
// The living ranks can still work together.
const living = await world.subset(everyone.filter((rank) => !isVictim(rank)))
if ((await living?.reduce(problems.size, Op.sum)) === 0) console.log('well')
