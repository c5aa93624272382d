// One rank after the other dies while all write an array: each at a later step. The file is always the old one or the new one.
import { execFileSync } from 'node:child_process'
import { deepEqual, equal, ok } from 'node:assert/strict'
import { existsSync, readdirSync, rmSync } from 'node:fs'
import { mkdtemp } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { allowFailure, isMpiError, world, type Communicator } from 'zmpi'
import { readArray, writeArray } from 'zmpi/files'

allowFailure()
const directory = await world.broadcast(world.rank === 0 ? await mkdtemp(join(tmpdir(), 'dying-')) : undefined)
const path = join(directory, 'field.npy')

/** So many elements that each rank writes some, and most of them come from the next rank. */
const LENGTH = 2 ** 19
const write = (value: number, communicator: Communicator): Promise<void> =>
  writeArray(path, new Float64Array(LENGTH).fill(value), {}, communicator)

/** Calls `before` with the number of each call of a method, on this communicator or one that it makes. */
function watched(communicator: Communicator, before: (call: number) => void, count = { calls: 0 }): Communicator {
  return new Proxy(communicator, {
    get(target, name) {
      const value: unknown = Reflect.get(target, name, target)
      if (typeof value !== 'function') return value
      return (...words: unknown[]) => {
        before(++count.calls)
        const result: unknown = Reflect.apply(value, target, words)
        return name === 'duplicate'
          ? (result as Promise<Communicator>).then((made) => watched(made, before, count))
          : result
      }
    },
  })
}

await write(0, world)

// The disk is full, but not for the rank that makes the file.
if (world.rank > 0) execFileSync('prlimit', ['--pid', String(process.pid), '--fsize=100000:unlimited'])
const full = await write(1, world).catch((error: unknown) => error)
ok(full instanceof Error && full.message.endsWith(`EFBIG: file too large, write '${path}'`), String(full))
if (world.rank > 0) execFileSync('prlimit', ['--pid', String(process.pid), '--fsize=unlimited:unlimited'])
equal((await readArray(path)).array.at(-1), 0)
await world.barrier()

let [old, isRenamed] = [0, false]
for (let victim = world.size - 1; victim > 1; victim--) {
  const number = world.size - victim
  // The first step makes a communicator. With the fifth and sixth, the rank sends its elements. Then it says that it has written.
  const step = number < 8 ? number + 1 : Infinity
  const alive = await world.subset(Array.from({ length: victim + 1 }, (_, rank) => rank))
  if (alive === undefined) throw new Error('a dead rank goes on')
  const isVictim = world.rank === victim
  const own = isVictim ? watched(alive, (call) => void (call === step && process.kill(process.pid, 'SIGKILL'))) : alive
  const error = await write(number, own).catch((reason: unknown) => reason)
  if (isVictim) process.kill(process.pid, 'SIGKILL')
  // If it dies after its last part is written, the others may succeed.
  if (error !== undefined) ok(isMpiError(error) && error.code === 'ERR_RANK_FAILED', String(error))
  const rest = await world.subset(Array.from({ length: victim }, (_, rank) => rank))
  const isNew = (await rest?.allgather(error === undefined))?.every(Boolean)
  const { array, whole } = await readArray(path, { start: [0] })
  isRenamed = array[0] === number
  if (isNew === true) ok(isRenamed)
  const value = isRenamed ? number : old
  ok(array.every((one) => one === value))
  deepEqual(whole, [LENGTH * (isRenamed ? victim + 1 : array.length / LENGTH)])
  deepEqual(readdirSync(directory), ['field.npy'])
  old = value
  await rest?.barrier()
}
ok(isRenamed, 'the last rank died before all had written')
if (world.rank === 0) {
  rmSync(directory, { recursive: true })
  console.log(existsSync(directory) ? 'left' : 'whole')
}
