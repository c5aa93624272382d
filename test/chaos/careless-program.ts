/**
 * Makes random collective calls as a careless program does. Values share memory with their targets, and must arrive as they were at the
 * call. At the end, the ranks disagree on a call. That must end the job, and no rank may get a wrong result. Prints only wrong results.
 *
 * Argument: the seed.
 */
import { isDeepStrictEqual } from 'node:util'
import { part, world, type Communicator } from 'zmpi'
import { Random } from '../support/random.ts'
import { COLLECTIVES, inputOf } from './collectives.ts'

const random = new Random(Number(process.argv[2]))
const { rank, size } = world
const everyone = Array.from({ length: size }, (_, member) => member)

/** Blocks of a value and of a target, and for each block of a rank's target the rank and the block that it comes from. */
interface Movement {
  readonly blocks: readonly [value: number, target: number]
  readonly call: (comm: Communicator, target: Target, value: Target, root: number) => Promise<unknown>
  readonly origin: (block: number, root: number) => readonly [rank: number, block: number] | undefined
}
type Target = Parameters<Communicator['broadcastInto']>[0]

const [left, right] = [(rank + size - 1) % size, (rank + 1) % size]
const MOVEMENTS: Readonly<Record<string, Movement>> = {
  gatherInto: {
    blocks: [1, size],
    call: (comm, target, value, root) => comm.gatherInto(rank === root ? target : undefined, value, root),
    origin: (block, root) => (rank === root ? [block, 0] : undefined),
  },
  scatterInto: {
    blocks: [size, 1],
    call: (comm, target, value, root) => comm.scatterInto(target, rank === root ? value : undefined, root),
    origin: (_, root) => [root, rank],
  },
  allgatherInto: {
    blocks: [1, size],
    call: (comm, target, value) => comm.allgatherInto(target, value),
    origin: (block) => [block, 0],
  },
  alltoallInto: {
    blocks: [size, size],
    call: (comm, target, value) => comm.alltoallInto(target, value),
    origin: (block) => [block, rank],
  },
  sendReceiveInto: {
    blocks: [1, 1],
    call: (comm, target, value) => comm.sendReceiveInto(target, value, right, left),
    origin: () => [left, 0],
  },
}

async function overlap(comm: Communicator): Promise<void> {
  const [name, { blocks, call, origin }] = random.pick(Object.entries(MOVEMENTS))
  const [length, root] = [random.pick([1, 5, 1000, 20_000, 150_000]), random.below(size)]
  // Whole blocks apart, or not. With a stride of 2, the call gets a `part`.
  const startOf = (): number => random.below(size) * length + random.pick([0, 0, 1, length >> 1])
  const places = everyone.map(() => ({ value: startOf(), target: startOf() }))
  const strides = { value: random.pick([1, 1, 1, 2]), target: random.pick([1, 1, 1, 2]) }
  const own = places[rank] as (typeof places)[number]
  for (let repeat = random.pick([1, 1, 4]); repeat > 0; repeat--) {
    const elementOf = (member: number, index: number): number => (index * size + member) * 4 + repeat
    const memory = new Int32Array((3 * size + 1) * length).map((_, index) => elementOf(rank, index))
    const expected = memory.slice()
    for (let block = 0; block < blocks[1]; block++) {
      const [member, from] = origin(block, root) ?? []
      if (member === undefined || from === undefined) continue
      for (let index = 0; index < length; index++) {
        const source = (places[member]?.value ?? 0) + (from * length + index) * strides.value
        expected[own.target + (block * length + index) * strides.target] = elementOf(member, source)
      }
    }
    const view = (start: number, count: number, stride: number): Target =>
      stride === 1
        ? memory.subarray(start, start + count)
        : part(memory.subarray(start), { shape: [count], strides: [stride] })
    const target = view(own.target, blocks[1] * length, strides.target)
    await call(comm, target, view(own.value, blocks[0] * length, strides.value), root)
    if (!isDeepStrictEqual(memory, expected))
      console.log(`a wrong result: ${JSON.stringify({ name, length, root, places, strides })}`)
  }
}

interface Choice {
  readonly name: string
  readonly root: number
  readonly length: number
}

/** Calls of the table that are the same collective. Their ranks may differ only in the value. */
const kindOf = ({ name, root }: Choice): string =>
  `${name.replace(/Array$/, '')} ${COLLECTIVES[name]?.needs.toLowerCase().includes('root') === true ? root : ''}`

/** Two calls that differ in their name, their root or their length. */
function chooseTwo(): readonly [Choice, Choice] {
  const names = Object.keys(COLLECTIVES)
  const usual = { name: random.pick(names), root: random.below(size), length: random.pick([1, 3, 1000, 20_000]) }
  const other = { ...usual, ...(random.chance(0.5) ? { name: random.pick(names) } : { root: (usual.root + 1) % size }) }
  if (kindOf(other) !== kindOf(usual)) return [usual, other]
  const needsOneLength = /^(all)?reduce(Into|Scatter)?$|^scan$/.test(usual.name)
  return needsOneLength ? [usual, { ...usual, length: usual.length + 1 }] : chooseTwo()
}

async function disagree(comm: Communicator): Promise<void> {
  const [usual, odd] = chooseTwo()
  const [first, count] = [random.below(size), 1 + random.below(size - 1)]
  const choiceOf = (member: number): Choice => ((member + first) % size < count ? odd : usual)
  const make = async (choice: Choice, step: number): Promise<void> => {
    const { call, result } = COLLECTIVES[choice.name] as (typeof COLLECTIVES)[string]
    const details = { ...choice, makes: [], colors: [], keys: [] }
    const input = (member: number): Int32Array => inputOf(0, step, member, choice.length)
    const outcome = await call(comm, input(rank), details)
    if (!isDeepStrictEqual(outcome, result(everyone.map(input), rank, details)))
      console.log(`a wrong result: ${JSON.stringify(everyone.map(choiceOf))}`)
  }
  // Repeated calls take other ways than single ones.
  const repeats = random.pick([0, 0, 3, usual.length > 1000 ? 1 : 120])
  for (let step = 0; step < repeats; step++) await make(usual, step)
  await make(choiceOf(rank), repeats)
  for (let step = random.pick([0, 0, 1, 3]); step > 0; step--) await make(usual, repeats + step)
}

const comm = random.chance(0.25) ? await world.duplicate() : world
// After about 100 calls, the ranks of one host use the board.
for (let call = random.pick([0, 90, 130]); call > 0; call--) await comm.barrier()
for (let trial = random.below(8); trial > 0; trial--) await overlap(comm)
await disagree(comm)
