// The tasks of replacing.ts and rotates.ts.
import { readFileSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'
import { world } from 'zmpi'
import { counter, remoteArray, sharedArray } from 'zmpi/shared'

/** What the launcher has given this process. It takes a moment, so calls spread over the ranks. */
export async function surroundings(): Promise<{ rank: number; pid: number; facts: readonly unknown[] }> {
  await pause(20)
  const names = ['ZMPI_RANK', 'ZMPI_SIZE', 'ZMPI_LOCAL_RANK', 'ZMPI_LOCAL_SIZE', 'CUDA_VISIBLE_DEVICES']
  const cores = /^Cpus_allowed_list:.*/m.exec(readFileSync('/proc/self/status', 'latin1'))?.[0]
  // The agent of another host has the host's name as its last argument.
  const host = readFileSync(`/proc/${process.ppid}/cmdline`, 'latin1').split('\0').at(-2)
  console.log(`rank ${world.rank} is ${process.pid}`)
  const facts = [host, cores, process.cwd(), ...names.map((name) => process.env[name])]
  return { rank: world.rank, pid: process.pid, facts }
}

const numbers = await counter()
export const next = (): Promise<number> => numbers.add()

const totals = await remoteArray(Int32Array, 1)
export const total = async (): Promise<number | undefined> => (await totals.add(Int32Array.of(1)))[0]

const sum = process.env['HAS_ARRAY'] === undefined ? new Int32Array(1) : await sharedArray(Int32Array, 1)
export const add = (): Promise<number> => pause(20, Atomics.add(sum, 0, 1))

export const print = (text: string): void => console.log(text)
export const exit = (): never => process.exit(4)
