/** The tasks of `pool-program.ts`. Each does what its job says, and writes its start into the file `STARTS`. */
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

export interface Job {
  id: number
  /** How it spends its milliseconds. */
  readonly way: (typeof WAYS)[number]
  readonly time: number
  readonly end: 'returns' | 'throws' | 'returns a function' | 'exits' | 'is killed' | 'hangs' | 'loops'
  /** It travels there and back. */
  readonly load: unknown
}

/** A line of the file. `running` counts the tasks of its process, with this one. */
export type Start = readonly [id: number, task: string, pid: number, running: number]

const file = openSync(process.env['STARTS'] ?? '', 'a')
const mutex = await lock()
let running = 0

function compute(milliseconds: number): void {
  for (const end = performance.now() + milliseconds; performance.now() < end;);
}

function finish(job: Job): Job {
  running--
  // If all other ranks of `pool` have died, rank 0 runs the tasks. It must live to check the results.
  const mayDie = process.env['CALLER'] !== String(process.pid)
  if (job.end === 'throws') throw new Error(`job ${job.id} has thrown`)
  if (job.end === 'exits' && mayDie) process.exit(3)
  if (job.end === 'is killed' && mayDie) process.kill(process.pid, 'SIGKILL')
  return job.end === 'returns a function' ? { ...job, load: finish } : job
}

function run(job: Job, task: string): Job | Promise<Job> {
  writeSync(file, `${JSON.stringify([job.id, task, process.pid, ++running] satisfies Start)}\n`)
  if (job.end === 'hangs') return pause(1e9, job)
  if (job.end === 'loops') compute(Infinity)
  if (job.way === 'waits') return pause(job.time, job).then(finish)
  if (job.way === 'waits with a lock') return mutex.run(() => pause(job.time, job).then(finish))
  if (job.way === 'computes after an await')
    return Promise.resolve(job.time)
      .then(compute)
      .then(() => finish(job))
  if (job.way === 'computes') compute(job.time)
  else setTimeout(compute, 0, job.time)
  return finish(job)
}

export const first = (job: Job): Job | Promise<Job> => run(job, 'first')
export const second = (job: Job): Job | Promise<Job> => run(job, 'second')
