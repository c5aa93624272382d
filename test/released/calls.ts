/**
 * A program that calls the functions of the release with odd arguments, and writes the outcome of each call into a file. It runs once with
 * the release and once with this tree, so it imports only what the release has.
 *
 * Arguments: the file to write, and for the second run the file of the first. Then it makes only the calls of that file.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { inspect } from 'node:util'
import { runInNewContext } from 'node:vm'
import * as zmpi from 'zmpi'
import * as files from 'zmpi/files'
import * as launcher from 'zmpi/launch'
import * as pools from 'zmpi/pool'
import * as pypar from 'zmpi/pypar'
import * as shared from 'zmpi/shared'
import type { Outcomes } from './outcomes.ts'

const { Op, world } = zmpi
const { rank, size } = world
const [target = '', earlier] = process.argv.slice(2)
const before = earlier === undefined ? undefined : (JSON.parse(readFileSync(earlier, 'utf8')) as Outcomes)
const outcomes: Outcomes = {}

/** Milliseconds. Many odd calls wait for ever, so the first run soon goes on. The second one knows that its calls end. */
const PATIENCE = before === undefined ? 200 : 20_000

const doubles = (length = 2): Float64Array => Float64Array.from({ length }, (_, i) => i + 1)
const ones = (): number[] => Array.from({ length: size }, () => 1)

class Point {
  x = 1
}

/** An array whose memory is gone, as after a WebAssembly module has grown its own. */
function transferred(): Float64Array {
  const array = new Float64Array(size)
  array.buffer.transfer()
  return array
}

const PLAIN = { undefined, null: null, true: true, false: false, 0: 0, 1: 1, '-1': -1, 0.5: 0.5, "'0'": '0', "''": '' }
const NUMBERS = { '-0': -0, NaN, Infinity, '2^31': 2 ** 31, '1n': 1n }

/** Each call gets new ones, because it may change them. */
const ODD: Readonly<Record<string, () => unknown>> = {
  ...Object.fromEntries(Object.entries({ ...PLAIN, ...NUMBERS }).map(([name, value]) => [name, () => value])),
  text: () => 'ab',
  symbol: () => Symbol.for('a'),
  boxed: (): unknown => Object(0),
  '[]': () => [],
  list: ones,
  texts: () => ones().map(String),
  holes: () => Object.assign([], { length: size }),
  frozen: () => Object.freeze(ones()),
  proxy: () => new Proxy(ones(), {}),
  foreignList: (): unknown => runInNewContext(`Array(${size}).fill(1)`),
  arrayLike: () => ({ length: size, 0: 1, 1: 1 }),
  '{}': () => ({}),
  facts: () => ({ name: 'x', size: 3, id: 1, count: 2, type: 'a', time: 1, root: 0 }),
  dictionary: (): unknown => Object.create(null),
  instance: () => new Point(),
  function: () => (first: unknown) => first,
  noDoubles: () => doubles(0),
  doubles: () => doubles(size),
  moreDoubles: () => doubles(2 * size),
  transferred,
  sharedDoubles: () => new Float64Array(new SharedArrayBuffer(8 * size)),
  foreignDoubles: (): unknown => runInNewContext(`new Float64Array(${size})`),
  Int32Array: () => Int32Array.from(doubles(size)),
  BigInt64Array: () => new BigInt64Array(size),
  Uint8ClampedArray: () => new Uint8ClampedArray(size),
  Buffer: () => Buffer.alloc(size, 1),
  ArrayBuffer: () => new ArrayBuffer(8 * size),
  DataView: () => new DataView(new ArrayBuffer(8 * size)),
  Set: () => new Set(ones().keys()),
  Map: () => new Map(),
  Date: () => new Date(0),
  Error: () => Object.assign(new Error('x'), { stack: '' }),
  iterator: () => ones().values(),
  promise: () => Promise.resolve(0),
  signal: () => new AbortController().signal,
  abortedSignal: () => AbortSignal.abort(),
  min: () => Op.min,
  concat: () => Op.concat,
}

/** Makes legal arguments. The names after it are options, which the last argument holds. */
type Signature = readonly [legal: () => unknown[], ...options: string[]]

/** The legal arguments with one argument or option replaced, in all ways. */
function* variations([legal, ...options]: Signature): Generator<[string, unknown[]]> {
  for (const [name, odd] of Object.entries(ODD)) {
    for (const i of legal().keys()) yield [`${i} = ${name}`, legal().with(i, odd())]
    for (const option of options) yield [`${option} = ${name}`, [...legal().slice(0, -1), { [option]: odd() }]]
  }
}

const invoke = (owner: object, name: string, values: readonly unknown[]): unknown =>
  Reflect.apply(Reflect.get(owner, name) as () => unknown, owner, values)

function describe(value: unknown): string {
  const isCommunicator = typeof value === 'object' && value !== null && 'send' in value
  const facts = ['size', 'rank', 'dimensions', 'periodic']
  const shown = isCommunicator ? facts.map((name): unknown => Reflect.get(value, name)) : value
  return inspect(shown, { breakLength: Infinity, compact: true })
}

async function record(name: string, call: () => unknown): Promise<void> {
  if (before !== undefined && before[name] === undefined) return
  const attempt = async (): Promise<string> => {
    try {
      return `gives ${describe(await call())}`
    } catch (error) {
      return zmpi.isMpiError(error) ? `fails with ${error.code}` : `is refused: ${String(error)}`
    }
  }
  const outcome = await new Promise<string | undefined>((resolve) => {
    const timer = setTimeout(() => resolve(undefined), PATIENCE)
    void attempt()
      .then(resolve)
      .finally(() => clearTimeout(timer))
  })
  // A call that the release has refused promises nothing, and on one rank it may leave the other one waiting.
  if (outcome !== undefined && (before !== undefined || !outcome.startsWith('is refused'))) outcomes[name] = outcome
}

const LIMITS = ['timeout', 'signal']

/** A message waits for each of them. */
const RECEIVES: Readonly<Record<string, Signature>> = {
  receive: [() => [rank, {}], 'tag', ...LIMITS],
  receiveMessage: [() => [rank, {}], 'tag'],
  receiveInto: [() => [doubles(size), rank, {}], 'tag'],
  tryReceive: [() => [rank, {}], 'tag'],
  probe: [() => [rank, {}], 'tag'],
  iprobe: [() => [rank, {}], 'tag'],
}

const ALONE: Readonly<Record<string, Signature>> = {
  ...RECEIVES,
  send: [() => [1, rank, {}], 'tag', 'synchronous', ...LIMITS],
  sendReceive: [() => [1, rank, rank, {}], 'sendTag', 'receiveTag', 'tag'],
  // With other ranks, a short timeout would be a race.
  barrier: [() => [{}], ...LIMITS],
}

const COLLECTIVES: Readonly<Record<string, Signature>> = {
  broadcast: [() => [1, 0, {}]],
  scatter: [() => [doubles(size), 0, {}], 'counts'],
  gather: [() => [1, 0, {}]],
  allgather: [() => [1, {}]],
  alltoall: [() => [ones(), {}]],
  reduce: [() => [1, Op.sum, 0, {}]],
  allreduce: [() => [doubles(), Op.sum, {}]],
  reduceScatter: [() => [doubles(size), Op.sum, {}], 'counts'],
  scan: [() => [1, Op.max, {}]],
  exclusiveScan: [() => [1, Op.sum, {}]],
  broadcastInto: [() => [doubles(), 0, {}]],
  reduceInto: [() => [doubles(), Op.sum, 0, {}]],
  allreduceInto: [() => [doubles(), Op.sum, {}]],
  gatherInto: [() => [doubles(size), doubles(1), 0, {}], 'counts'],
  scatterInto: [() => [doubles(1), doubles(size), 0, {}], 'counts'],
  allgatherInto: [() => [doubles(size), doubles(1), {}], 'counts'],
  alltoallInto: [() => [doubles(size), doubles(size), {}]],
  split: [() => [0, 0]],
  subset: [() => [[0]]],
  cartesian: [() => [[size], {}], 'periodic'],
  duplicate: [() => [undefined]],
}

const OPERATORS = 'sum prod min max land lor lxor band bor bxor minloc maxloc first last concat'.split(' ')

/** Each call has a communicator of its own, because it may break that. */
async function callCommunicators(): Promise<void> {
  for (const [method, signature] of Object.entries(size === 1 ? { ...ALONE, ...COLLECTIVES } : COLLECTIVES))
    for (const [what, values] of variations(signature)) {
      const communicator = await world.duplicate()
      if (method in RECEIVES) await communicator.send(doubles(size), rank)
      await record(`${method}: ${what}`, async () => {
        const result = await invoke(communicator, method, values)
        return method.endsWith('Into') ? [result, values[0]] : result
      })
    }
  for (const name of OPERATORS)
    for (const [what, odd] of Object.entries(ODD)) {
      const communicator = await world.duplicate()
      await record(`allreduce by ${name}: ${what}`, () =>
        invoke(communicator, 'allreduce', [odd(), Reflect.get(Op, name)]),
      )
      await record(`Op.${name}: ${what}`, () => invoke(Op, name, [odd(), odd()]))
    }
}

async function all(items: unknown): Promise<unknown[]> {
  const list: unknown[] = []
  for await (const item of items as AsyncIterable<unknown>) list.push(item)
  return list
}

async function callOthers(): Promise<void> {
  writeFileSync('lines.txt', 'a\nb\n')
  const grid = (await world.cartesian([1])) as object
  const { same } = await pools.pool({ same: (value: unknown) => value })
  writeFileSync('tasks.js', 'export const same = (value) => value')
  const started = await pools.startPool<{ same: (value: unknown) => unknown }>('tasks.js', { ranks: 1 })
  const calls: Readonly<Record<string, readonly [(values: unknown[]) => unknown, ...Signature]>> = {
    shift: [(values) => invoke(grid, 'shift', values), () => [0, 1]],
    rankAt: [(values) => invoke(grid, 'rankAt', values), () => [[0]]],
    coordinatesOf: [(values) => invoke(grid, 'coordinatesOf', values), () => [0]],
    'Op.create': [(values) => typeof invoke(Op, 'create', values), () => [Math.max, {}], 'commutative', 'name'],
    counter: [async (values) => ((await invoke(shared, 'counter', values)) as shared.Counter).add(), () => [0, world]],
    add: [async (values) => invoke(await shared.counter(), 'add', values), () => [1]],
    run: [async (values) => invoke(await shared.lock(), 'run', values), () => [() => 1, undefined]],
    acquire: [async (values) => typeof (await invoke(await shared.lock(), 'acquire', values)), () => [undefined]],
    put: [(values) => through(values, []), () => [1]],
    take: [(values) => through([1], values), () => [{}], ...LIMITS],
    sharedArray: [(values) => invoke(shared, 'sharedArray', values), () => [Int32Array, 2, world]],
    lines: [(values) => all(invoke(files, 'lines', values)), () => ['lines.txt', world]],
    task: [([value]) => same(value), () => [1]],
    'task of a started pool': [([value]) => started.tasks.same(value), () => [1]],
    map: [(values) => invoke(same, 'map', values), () => [[1, 2], {}], 'chunkSize', 'retries', 'signal', 'onProgress'],
    completed: [(values) => all(invoke(same, 'completed', values)), () => [[1, 2], {}], 'chunkSize'],
    pool: [async (values) => typeof (await invoke(pools, 'pool', values)), () => [{ abs: Math.abs }, {}], 'retries'],
    'pypar.broadcast': [(values) => invoke(pypar, 'broadcast', values), () => [1, 0, {}], 'buffer'],
    'pypar.scatter': [(values) => invoke(pypar, 'scatter', values), () => [doubles(), 0, {}], 'buffer'],
    'pypar.gather': [(values) => invoke(pypar, 'gather', values), () => [doubles(), 0, {}], 'buffer'],
    'pypar.reduce': [(values) => invoke(pypar, 'reduce', values), () => [doubles(), pypar.SUM, 0, {}], 'buffer'],
    'pypar.balance': [(values) => invoke(pypar, 'balance', values), () => [10, 2, 0]],
    balancedCounts: [(values) => invoke(zmpi, 'balancedCounts', values), () => [10, 2]],
  }
  for (const [name, [call, ...signature]] of Object.entries(calls))
    for (const [what, values] of variations(signature)) {
      const isHuge = /^(sharedArray|balancedCounts): 1 = (2\^31|Infinity)$/.test(`${name}: ${what}`)
      if (!isHuge) await record(`${name}: ${what}`, () => call(values))
    }
  await started.close()
}

/** Puts an item into a new queue, and takes it. */
async function through(toPut: readonly unknown[], toTake: readonly unknown[]): Promise<unknown> {
  const queue = await shared.queue()
  await invoke(queue, 'put', toPut)
  return invoke(queue, 'take', toTake)
}

/** None of these settings names a host or a path. */
const SETTINGS = 'arguments ranks environment input stdin output signal label timestamp strict oversubscribe killGrace'

async function callLaunch(): Promise<void> {
  for (const setting of SETTINGS.split(' '))
    for (const [what, value] of Object.entries({ ...PLAIN, '[]': [], '{}': {} }))
      await record(`launch: ${setting} = ${what}`, async () => {
        const settings = { program: 'true', ranks: 1, [setting]: value }
        return ((await invoke(launcher, 'launch', [settings])) as launcher.LaunchResult).exitCode
      })
}

/** The exports, and the members of the objects that programs get. */
async function listNames(): Promise<void> {
  const made = {
    communicator: world,
    grid: (await world.cartesian([1])) as object,
    counter: await shared.counter(),
    lock: await shared.lock(),
    queue: await shared.queue(),
    task: (await pools.pool({ abs: Math.abs })).abs,
    job: await launcher.launch({ program: 'true', ranks: 1 }),
  }
  for (const [title, owner] of Object.entries({ zmpi, files, launcher, pools, pypar, shared, Op, ...made }))
    for (let part: object | null = owner; part !== null; part = Reflect.getPrototypeOf(part))
      for (const key of Reflect.ownKeys(part)) outcomes[`name ${title}.${String(key)}`] = 'exists'
}

await callCommunicators()
if (size === 1) for (const step of [callOthers, callLaunch, listNames]) await step()
if (rank === 0) writeFileSync(target, JSON.stringify(outcomes))
await world.barrier()
// Some calls still wait.
process.exit(0)
