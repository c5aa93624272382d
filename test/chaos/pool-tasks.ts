/**
 * The tasks of `pool-program.ts`. Each does what its plan says, and writes its start into the file `STARTS`. With the variable
 * `LOADS_BADLY`, this module fails to load at random.
 */
import { openSync, writeSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'
import { lock } from 'zmpi/shared'

export const WAYS = [
  'computes',
  'waits',
  'waits with a lock',
  'computes after an await',
  'leaves a timer that computes',
] as const

export interface Plan {
  id: number
  /** How it spends its milliseconds. */
  readonly way: (typeof WAYS)[number]
  readonly time: number
  readonly end:
    'returns' | 'throws' | 'returns a function' | 'exits' | 'is killed' | 'is killed later' | 'hangs' | 'loops'
  /** It travels there and back. */
  readonly load: unknown
}

/** A line of the file. `running` counts the tasks of its process, with this one. */
export type Start = readonly [id: number, task: string, pid: number, running: number]

const file = openSync(process.env['STARTS'] ?? '', 'a')
await mayFailToLoad()
const mutex = await lock()
if (process.env['LOADS_BADLY'] !== undefined) await mutex.run(mayFailToLoad)
let running = 0

async function mayFailToLoad(): Promise<void> {
  if (process.env['LOADS_BADLY'] === undefined) return
  const way = Math.floor(20 * Math.random())
  if (way === 0) throw new Error('the module does not load')
  if (way === 1) process.exit(0)
  if (way === 2) process.kill(process.pid, 'SIGKILL')
  if (way === 3) await pause(200)
}

function compute(milliseconds: number): void {
  for (const end = performance.now() + milliseconds; performance.now() < end;);
}

function finish(plan: Plan): Plan {
  running--
  // If all other ranks of `pool` have died, rank 0 runs the tasks. It must live to check the results.
  const mayDie = process.env['CALLER'] !== String(process.pid)
  if (plan.end === 'throws') throw new Error(`plan ${plan.id} has thrown`)
  if (plan.end === 'exits' && mayDie) process.exit(3)
  if (plan.end === 'is killed' && mayDie) process.kill(process.pid, 'SIGKILL')
  if (plan.end === 'is killed later' && mayDie) setTimeout(() => process.kill(process.pid, 'SIGKILL'), plan.id % 10)
  return plan.end === 'returns a function' ? { ...plan, load: finish } : plan
}

function run(plan: Plan, task: string): Plan | Promise<Plan> {
  writeSync(file, `${JSON.stringify([plan.id, task, process.pid, ++running] satisfies Start)}\n`)
  if (plan.end === 'hangs') return pause(1e9, plan)
  if (plan.end === 'loops') compute(Infinity)
  if (plan.way === 'waits') return pause(plan.time, plan).then(finish)
  if (plan.way === 'waits with a lock') return mutex.run(() => pause(plan.time, plan).then(finish))
  if (plan.way === 'computes after an await')
    return Promise.resolve(plan.time)
      .then(compute)
      .then(() => finish(plan))
  if (plan.way === 'computes') compute(plan.time)
  else setTimeout(compute, 0, plan.time)
  return finish(plan)
}

export const first = (plan: Plan): Plan | Promise<Plan> => run(plan, 'first')
export const second = (plan: Plan): Plan | Promise<Plan> => run(plan, 'second')
