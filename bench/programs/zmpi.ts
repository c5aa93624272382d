/** The works of the bench on zmpi: see task.ts for the command line and the answers. */
import { readFileSync } from 'node:fs'
import { Op, world } from 'zmpi'
import { remoteArray } from 'zmpi/shared'
import { Plate } from './jacobi.ts'
import { mandelbrotRows } from './mandelbrot.ts'
import { checkEcho, makeArray, makePayload } from './payload.ts'
import { batches, parseTasks, type Point, report, takeTurn, type Task, WINDOW } from './task.ts'

const { rank, size } = world
const other = 1 - rank

/** Seconds a round took in each window. The work has its own `loop`, as in the other programs: no call or promise around a round. */
async function time({ name }: Task, point: Point, loop: (rounds: number) => Promise<void>): Promise<number[]> {
  const schedule = batches(point, () => takeTurn(name, point.size))
  const seconds: number[] = []
  let took = 0
  for (;;) {
    const batch = rank === 0 ? schedule.next(took) : undefined
    const rounds = await world.broadcast(batch?.done === false ? batch.value : 0)
    if (rounds === 0) return seconds.slice(-point.windows)
    await world.barrier()
    const start = performance.now()
    await loop(rounds)
    took = performance.now() - start
    // Whoever is stopped now has read its clock.
    await world.barrier()
    seconds.push(took / 1000 / rounds)
  }
}

async function slowest(seconds: readonly number[]): Promise<number[]> {
  return [...(await world.allreduce(Float64Array.from(seconds), Op.max))]
}

/** Arrays arrive as fresh ones, as with raw channels; else in the receiver's own, as with mpi4py's and C's buffers. */
const isFresh = process.env['BENCH_FRESH'] === '1'

/** Into the receiver's own array. */
async function pingPongArray(task: Task, point: Point): Promise<number[]> {
  const value = makeArray(point.size)
  const target = new Float64Array(value.length)
  const seconds = await time(task, point, async (rounds) => {
    for (let i = 0; i < rounds; i++) {
      if (rank === 0) await world.send(value, other)
      await world.receiveInto(target, other)
      if (rank === 1) await world.send(target, other)
    }
  })
  checkEcho('array', point.size, target)
  return seconds.map((roundTrip) => roundTrip / 2)
}

async function pingPongFresh(task: Task, point: Point): Promise<number[]> {
  const value = makePayload(task.payload, point.size)
  let echo: unknown
  const seconds = await time(task, point, async (rounds) => {
    for (let i = 0; i < rounds; i++) {
      if (rank === 0) await world.send(value, other)
      echo = await world.receive(other)
      if (rank === 1) await world.send(echo, other)
    }
  })
  checkEcho(task.payload, point.size, echo)
  return seconds.map((roundTrip) => roundTrip / 2)
}

/** The root changes, so that no broadcast begins before the last one has arrived. */
async function broadcastValue(task: Task, point: Point): Promise<number[]> {
  let value = makePayload(task.payload, point.size)
  const seconds = await time(task, point, async (rounds) => {
    for (let i = 0; i < rounds; i++) value = await world.broadcast(value, i % size)
  })
  checkEcho(task.payload, point.size, value)
  return slowest(seconds)
}

/** Each rank passes on the array that it has just received, as in a ring. */
async function swap(task: Task, point: Point): Promise<number[]> {
  let value = makeArray(point.size)
  let target: Float64Array = new Float64Array(value.length)
  const seconds = await time(task, point, async (rounds) => {
    for (let i = 0; i < rounds; i++) {
      await world.sendReceiveInto(target, value, other)
      const received = target
      target = value
      value = received
    }
  })
  // One of them was empty at first.
  for (const array of [value, target]) checkEcho('array', point.size, array)
  return seconds
}

async function window(task: Task, point: Point): Promise<number[]> {
  const value = makeArray(point.size)
  const targets = Array.from({ length: WINDOW }, () => new Float64Array(value.length))
  const acknowledgement = makeArray(8)
  const seconds = await time(task, point, async (rounds) => {
    for (let i = 0; i < rounds; i++) {
      if (rank === 0) {
        await Promise.all(targets.map(() => world.send(value, other, { tag: 1 })))
        await world.receiveInto(acknowledgement, other, { tag: 2 })
      } else {
        await Promise.all(targets.map((target) => world.receiveInto(target, other, { tag: 1 })))
        await world.send(acknowledgement, other, { tag: 2 })
      }
    }
  })
  return seconds.map((all) => all / WINDOW)
}

/** Rank 0 starts so many sends at once. Rank 1 receives one after the other. */
async function burst(task: Task, point: Point, synchronous: boolean): Promise<number[]> {
  const value = makeArray(8)
  const send = (): Promise<void> => world.send(value, other, { synchronous })
  const seconds = await time(task, point, async (rounds) => {
    for (let i = 0; i < rounds; i++) {
      if (rank === 0) await Promise.all(Array.from({ length: point.size }, send))
      else for (let j = 0; j < point.size; j++) await world.receiveInto(value, other)
      await world.barrier()
    }
  })
  return seconds.map((all) => all / point.size)
}

/** Ping-pong of 8 B, while so many earlier messages with another tag wait for rank 1. */
async function behindBacklog(task: Task, point: Point): Promise<number[]> {
  const value = makeArray(8)
  const target = new Float64Array(value.length)
  const backlog = Array.from({ length: rank === 0 ? point.size : 0 }, () => world.send(value, other, { tag: 1 }))
  const seconds = await time(task, point, async (rounds) => {
    for (let i = 0; i < rounds; i++) {
      if (rank === 0) await world.send(value, other, { tag: 2 })
      await world.receiveInto(target, other, { tag: 2 })
      if (rank === 1) await world.send(target, other, { tag: 2 })
    }
  })
  for (let i = 0; i < point.size && rank === 1; i++) await world.receiveInto(target, other, { tag: 1 })
  await Promise.all(backlog)
  checkEcho('array', 8, target)
  return seconds.map((roundTrip) => roundTrip / 2)
}

/** Rank 0 sends some arrays to rank 1, which is so many milliseconds late. Then both compute for 200 ms. */
async function deal(task: Task, point: Point, arrays: number, lateness: number): Promise<number[]> {
  const value = makeArray(point.size / arrays)
  const word = new Int32Array(new SharedArrayBuffer(4))
  return time(task, point, async (rounds) => {
    for (let i = 0; i < rounds; i++) {
      if (rank === 1) Atomics.wait(word, 0, 0, lateness)
      for (let j = 0; j < arrays; j++) await (rank === 0 ? world.send(value, other) : world.receiveInto(value, other))
      Atomics.wait(word, 0, 0, 200)
      await world.barrier()
    }
  })
}

/** Into arrays that exist already, and the reduction in place: as with mpi4py's and C's buffers. */
async function collective(task: Task, point: Point): Promise<number[]> {
  const value = makeArray(point.size)
  const blocks = makeArray(point.size * size)
  const target = makeArray(point.size * size)
  const operations: Readonly<Record<string, () => Promise<unknown>>> = {
    barrier: () => world.barrier(),
    broadcast: () => world.broadcastInto(value),
    allreduce: () => world.allreduceInto(value, Op.sum),
    reduce: () => world.reduceInto(value, Op.sum),
    gather: () => world.gatherInto(target, value),
    scatter: () => world.scatterInto(value, blocks),
    allgather: () => world.allgatherInto(target, value),
    alltoall: () => world.alltoallInto(target, blocks),
  }
  const operation = operations[task.work]
  if (operation === undefined) throw new Error(`unknown work ${task.work}`)
  const seconds = await time(task, point, async (rounds) => {
    for (let i = 0; i < rounds; i++) await operation()
  })
  return slowest(seconds)
}

/** Rank 0 changes or reads elements of an array that both ranks have, while rank 1 waits. */
async function remote(task: Task, point: Point): Promise<number[]> {
  const value = makeArray(point.size)
  const array = await remoteArray(Float64Array, value.length)
  const operations: Readonly<Record<string, () => Promise<unknown>>> = {
    'remote-add': () => array.add(value),
    'remote-get': () => array.get(),
    'remote-put': () => array.put(value),
  }
  const operation = operations[task.work]
  if (operation === undefined) throw new Error(`unknown work ${task.work}`)
  return time(task, point, async (rounds) => {
    for (let i = 0; i < rounds && rank === 0; i++) await operation()
  })
}

/** Bytes of a rank's memory, a page that n processes share counted as one n-th. */
async function memory(): Promise<number> {
  await world.barrier()
  const kibibytes = /^Pss: +(\d+)/m.exec(readFileSync('/proc/self/smaps_rollup', 'utf8'))?.[1]
  return ((await world.allreduce(Number(kibibytes), Op.sum)) * 1024) / size
}

async function mandelbrot(limit: number): Promise<number> {
  await world.barrier()
  const start = performance.now()
  await world.allreduce(mandelbrotRows(rank, size, limit), Op.sum)
  return (performance.now() - start) / 1000
}

async function run(task: Task, point: Point): Promise<number[]> {
  switch (task.work) {
    case 'pingpong':
      return task.payload === 'array' && !isFresh ? pingPongArray(task, point) : pingPongFresh(task, point)
    case 'broadcast-value':
      return broadcastValue(task, point)
    case 'swap':
      return swap(task, point)
    case 'window':
      return window(task, point)
    case 'burst':
      return burst(task, point, false)
    case 'burst-synchronous':
      return burst(task, point, true)
    case 'backlog':
      return behindBacklog(task, point)
    case 'deal-rows':
      return deal(task, point, 256, 0)
    case 'deal-late':
      return deal(task, point, 1, 50)
    case 'memory':
      return [await memory()]
    case 'mandelbrot':
      return [await mandelbrot(point.size)]
    case 'jacobi': {
      const plate = new Plate(point.size)
      return time(task, point, async (rounds) => {
        for (let i = 0; i < rounds; i++) await plate.step()
      })
    }
    default:
      return task.work.startsWith('remote-') ? remote(task, point) : collective(task, point)
  }
}

for (const task of parseTasks(process.argv.slice(2))) {
  for (const point of task.points) {
    const samples = await run(task, point)
    if (rank === 0) report(task.name, point.size, samples)
  }
}
