/**
 * Interrupts a job with `zmpi/resume` at random moments, in random ways, and starts it again with another number of ranks, until it
 * is done. Its result must be that of an undisturbed job.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { Random } from '../support/random.ts'
import { program, Run } from '../support/zmpirun.ts'

const STEPS = 200
const PATIENCE = 120_000
/** More interruptions than a job can have if it gets on. */
const MOST = 100

const WAYS = ['kill rank', 'end rank', 'stop rank', 'SIGINT', 'SIGTERM', 'SIGHUP', 'SIGUSR1', 'kill zmpirun'] as const

/** @param pace see resumed.mjs */
function start(cwd: string, ranks: number, pace: 'slow' | 'blocks' = 'slow'): Run {
  const words = ['-n', String(ranks), '--restarts', '2', program('resumed.mjs'), String(STEPS), pace, '0.1']
  return new Run(words, { cwd, timeout: PATIENCE })
}

async function interrupt(run: Run, random: Random): Promise<string> {
  const way = random.pick(WAYS)
  await pause(random.below(3000))
  const pids = [...run.stdout.matchAll(/pid of rank \d: (\d+)/g)].map(([, pid]) => Number(pid))
  const pid = pids.slice(-2)[random.below(2)]
  try {
    if (way === 'kill zmpirun') run.kill('SIGKILL')
    else if (!way.endsWith('rank')) run.kill(way as NodeJS.Signals)
    else if (pid !== undefined && run.processes().includes(pid)) {
      process.kill(pid, way === 'kill rank' ? 'SIGKILL' : way === 'end rank' ? 'SIGTERM' : 'SIGSTOP')
      if (way === 'stop rank') await pause(random.below(1000))
      if (way === 'stop rank') process.kill(pid, 'SIGCONT')
    }
  } catch {
    // It has ended by itself.
  }
  return way
}

/** Returns what went wrong, or undefined. */
export async function runInterrupted(seed: number): Promise<string | undefined> {
  const random = new Random(seed)
  const cwd = mkdtempSync(join(tmpdir(), 'zmpi-interrupted-'))
  const story: string[] = []
  try {
    const undisturbed = /result .*/.exec((await start(join(cwd), 2).ended).stdout)?.[0]
    for (let starts = 0; starts < MOST; starts++) {
      const ranks = 1 + random.below(3)
      const run = start(cwd, ranks, random.pick(['slow', 'blocks'] as const))
      const isLast = random.below(6) === 0
      story.push(`${ranks} ranks: ${isLast ? 'undisturbed' : await interrupt(run, random)}`)
      const { code, stdout, stderr } = await run.ended
      const result = /result .*/.exec(stdout)?.[0]
      if (result !== undefined && result !== undisturbed)
        return `${story.join(', ')}: ${result} instead of ${undisturbed}`
      if (isLast && (code !== 0 || result === undefined)) return `${story.join(', ')}: status ${code}\n${stderr}`
      if (result !== undefined) return undefined
    }
    return `${story.join(', ')}: no end`
  } catch (error) {
    return `${story.join(', ')}: ${String(error)}`
  } finally {
    rmSync(cwd, { recursive: true, force: true })
  }
}
