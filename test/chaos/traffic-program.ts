/**
 * Keeps the connections between ranks full: messages of 1 byte to 6 MB cross each other, while ranks pause, compute and give up receives.
 * All ranks make the same plan from the seed, and check all that they get. Each prints `well` before the ending.
 *
 * Arguments: the seed and the ending.
 */
import { deepEqual, equal, ok } from 'node:assert/strict'
import { setTimeout as pause } from 'node:timers/promises'
import { finalize, isMpiError, Op, world } from 'zmpi'
import { Random } from '../support/random.ts'

/** Bytes on both sides of the limits of packets, records and pieces. */
const LENGTHS = [1, 8, 100, 3000, 8192, 8200, 20_001, 64_000, 66_000, 130_000, 300_000, 1_100_000, 6_000_000]
/** A burst has so many messages, if they are short. */
const BURST = 60
/** Milliseconds for which all ranks wait for one of them, and the part of that time in which they may use their core. */
const [IDLE, MOST_USE] = [400, 0.6]
/** No message has this tag before the ending. */
const UNUSED = 1_000_000

interface Message {
  readonly from: number
  readonly to: number
  readonly tag: number
  readonly length: number
  /** Decides the content. */
  readonly number: number
  readonly form: 'array' | 'object' | 'into' | 'synchronous' | 'probed' | 'impatient'
}

const { rank, size } = world
const seed = Number(process.argv[2])
/** All ranks draw the same numbers from `common`. */
const [common, own] = [new Random(seed), new Random(seed + 7919 * (rank + 1))]
let messages = 0

/** The length of its period is a prime number, so a piece in the wrong place shows. */
function contentOf(number: number, length: number): Uint8Array {
  const period = Uint8Array.from({ length: 251 }, (_, index) => index + number)
  return new Uint8Array(Buffer.alloc(length, period))
}

function check(got: Uint8Array, number: number, length: number): void {
  equal(got.length, length, `the length of message ${number}`)
  ok(Buffer.compare(got, contentOf(number, length)) === 0, `message ${number} has other content`)
}

/** Lets some time pass, with or without turns of the event loop. */
async function dawdle(): Promise<void> {
  const milliseconds = own.pick([1, 3, 10, 40])
  const way = own.below(10)
  if (way === 0) await pause(milliseconds)
  else if (way === 1) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, milliseconds)
}

/** The messages of a burst have one tag, so they must keep their order. */
function planBurst(): Message[] {
  const from = common.below(size)
  const to = (from + 1 + common.below(size - 1)) % size
  const form = common.pick(['array', 'array', 'object', 'into', 'synchronous', 'probed', 'impatient'] as const)
  const isSingle = form === 'probed' || form === 'impatient'
  const count = isSingle ? 1 : common.pick([1, 1, 3, BURST])
  const lengths = count === BURST ? LENGTHS.slice(0, -4) : LENGTHS
  const tag = messages
  return Array.from({ length: count }, () => ({
    from,
    to,
    tag,
    form,
    length: common.pick(lengths),
    number: messages++,
  }))
}

async function send({ to, tag, length, number, form }: Message): Promise<void> {
  const content = contentOf(number, length)
  await world.send(form === 'object' ? { content } : content, to, { tag, synchronous: form === 'synchronous' })
  // The array is the program's again.
  content.fill(0)
}

async function receive(message: Message): Promise<void> {
  const { from, tag, length, number, form } = message
  if (form === 'into') {
    const target = new Uint8Array(length)
    await world.receiveInto(target, from, { tag })
    return check(target, number, length)
  }
  if (form === 'probed') equal((await world.probe(from, { tag })).bytes, length)
  try {
    const timeout = form === 'impatient' ? own.pick([1, 5, 30]) : undefined
    const value = await world.receive<Uint8Array | { content: Uint8Array }>(from, { tag, timeout })
    check('content' in value ? value.content : value, number, length)
  } catch (error) {
    if (!isMpiError(error) || error.code !== 'ERR_TIMEOUT') throw error
    await receive({ ...message, form: 'array' })
  }
}

/** Plans a collective call, and returns the function that makes it. */
function planCollective(): () => Promise<void> {
  const [length, root, number] = [common.pick(LENGTHS.slice(0, -1)), common.below(size), messages++]
  const ranks = Array.from({ length: size }, (_, other) => other)
  return common.pick<() => Promise<void>>([
    async () => check(await world.broadcast(contentOf(number + rank, length), root), number + root, length),
    async () => {
      const all = await world.allgather(contentOf(number + rank, length))
      for (const from of ranks) check(all[from] as Uint8Array, number + from, length)
    },
    async () => {
      const all = await world.alltoall(ranks.map((to) => contentOf(number + rank * size + to, length)))
      for (const from of ranks) check(all[from] as Uint8Array, number + from * size + rank, length)
    },
    async () => {
      const sums = Int32Array.from(contentOf(number, length))
      await world.allreduceInto(sums, Op.sum)
      deepEqual(
        sums,
        Int32Array.from(contentOf(number, length)).map((value) => value * size),
      )
    },
  ])
}

/** Starts this rank's part of some bursts and collective calls, and waits for all of it. */
async function exchange(): Promise<void> {
  const calls: Promise<void>[] = []
  for (let left = 1 + common.below(8); left > 0; left--) {
    const parts = common.chance(0.15)
      ? [planCollective()]
      : planBurst()
          .filter(({ from, to }) => from === rank || to === rank)
          .map((message) => () => (message.from === rank ? send(message) : receive(message)))
    for (const [index, start] of parts.entries()) {
      if (index === 0 || own.chance(0.1)) await dawdle()
      calls.push(start())
    }
  }
  await Promise.all(calls)
}

/** A rank that waits must leave its core to others. */
async function idle(): Promise<void> {
  const late = common.below(size)
  await world.barrier()
  const [start, before] = [performance.now(), process.threadCpuUsage()]
  if (rank === late) await pause(IDLE)
  await world.barrier()
  const { user, system } = process.threadCpuUsage(before)
  const [used, waited] = [(user + system) / 1000, performance.now() - start]
  ok(used < MOST_USE * Math.max(waited, IDLE), `rank ${rank} used its core for ${used} of ${waited} ms while it waited`)
}

const ENDINGS = {
  returns: (): void => {},
  finalizes: finalize,
  exits: (): void => process.exit(0),
  deadlocks: (): Promise<unknown> => world.receive((rank + 1) % size, { tag: UNUSED }),
}
export type Ending = keyof typeof ENDINGS

// A rank with a pending receive listens all the time, and one that calls `iprobe` polls at any moment.
const listening = new AbortController()
if (own.chance(0.5)) world.receive(undefined, { tag: UNUSED, signal: listening.signal }).catch(() => {})
const probing = own.chance(0.3) ? setInterval(() => world.iprobe(undefined, { tag: UNUSED }), 2) : undefined
for (let rounds = 3 + common.below(12); rounds > 0; rounds--) await (common.chance(0.08) ? idle() : exchange())
listening.abort()
clearInterval(probing)
console.log('well')
await ENDINGS[process.argv[3] as Ending]()
