/** What the ranks of `outage-program.ts` do. Each step checks its own result. */
import { deepEqual, equal } from 'node:assert/strict'
import { setTimeout as pause } from 'node:timers/promises'
import { Op, type Communicator } from 'zmpi'
import { counter, lock, queue, remoteArray } from 'zmpi/shared'
import { Random } from '../support/random.ts'

/** Milliseconds before each step, so that an outage may begin between any two. */
const BREAK = 150

/** The task of a pool. */
export function echo(number: number, load: Uint8Array): readonly [number, Uint8Array] {
  return [number, load]
}

/** Messages between two ranks, which may never have talked before. */
async function talk(ranks: Communicator, random: Random, step: number): Promise<void> {
  const sender = random.below(ranks.size)
  const receiver = (sender + 1 + random.below(ranks.size - 1)) % ranks.size
  const length = random.pick([1, 1, 100, 5000, 300_000])
  // So many messages give the two ranks a line.
  const count = random.pick(length > 5000 ? [1, 3] : [1, 3, 50])
  const isAnswered = random.chance(0.5)
  for (let number = step; number < step + count; number++)
    if (ranks.rank === sender) {
      await ranks.send(new Float64Array(length).fill(number), receiver)
      if (isAnswered) equal(await ranks.receive(receiver), number)
    } else if (ranks.rank === receiver) {
      const array = await ranks.receive<Float64Array>(sender)
      deepEqual([array.length, array.at(-1)], [length, number])
      if (isAnswered) await ranks.send(number, sender)
    }
}

async function sum(ranks: Communicator, random: Random): Promise<void> {
  const ones = new Float64Array(random.pick([1, 100_000])).fill(1)
  equal((await ranks.allreduce(ones, Op.sum)).at(-1), ranks.size)
}

/** The launcher keeps this state, so it travels by other connections than messages do. */
async function share(ranks: Communicator): Promise<void> {
  const [next, mutex] = [await counter(0, ranks), await lock(ranks)]
  const [array, items] = [await remoteArray(Float64Array, 1, ranks), await queue<number>(ranks)]
  await items.put(await next.add())
  await mutex.run(async () => array.put((await array.get()).map((value) => value + 1)))
  await items.end()
  const taken: number[] = []
  for await (const item of items) taken.push(item)
  deepEqual(new Set((await ranks.allgather(taken)).flat()), new Set(Array(ranks.size).keys()))
  equal((await array.get())[0], ranks.size)
}

/** All ranks call it with the same seed. */
export async function runSteps(ranks: Communicator, seed: number): Promise<void> {
  const random = new Random(seed)
  for (let step = 4 + random.below(14); step > 0; step--) {
    if (random.chance(0.3)) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, BREAK)
    else await pause(BREAK)
    await random.pick([talk, talk, talk, talk, sum, share])(ranks, random, step)
  }
}
