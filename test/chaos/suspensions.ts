/**
 * Suspends jobs at random moments for longer than zmpi's own limits, as a scheduler does. They must end as if nothing had happened.
 *
 * One failure is known, and rare: a port drops a connection that is suspended during its handshake (docs/clusters.md).
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { sendSignal } from '../../src/launcher/processes.ts'
import { Random } from '../support/random.ts'
import { program, Run } from '../support/zmpirun.ts'

/** Milliseconds: longer than hosts may take to start. */
const SUSPENSION = 35_000
/** So many jobs are suspended one after the other, and wait together. */
const JOBS = 20
/** Milliseconds within which a job is suspended. */
const BEGINNING = 1500

const FAR = ['--launcher', 'local', '--host', 'one:2,other']
const SESSION = fileURLToPath(new URL('session-program.js', import.meta.url))
const KINDS = [
  ['-n', '3', program('sum.mjs')],
  ['-n', '3', '--transport', 'zmq', program('sum.mjs')],
  [...FAR, program('sum.mjs')],
  ['-n', '1', program('replaced.mjs'), '0.01'],
  ['-n', '1', program('replaced.mjs'), '0.01', 'other'],
  ['-n', '1', SESSION, '1'],
]

/** Also stops the processes that start meanwhile. */
function stopAll(run: Run): Set<number> {
  const stopped = new Set<number>()
  for (let before = -1; stopped.size > before;) {
    before = stopped.size
    for (const pid of run.processes()) if (sendSignal(pid, 'SIGSTOP')) stopped.add(pid)
  }
  return stopped
}

async function suspend(run: Run): Promise<string | undefined> {
  const stopped = stopAll(run)
  await pause(SUSPENSION)
  for (const pid of stopped) sendSignal(pid, 'SIGCONT')
  const { code, stderr } = await run.ended
  // zeromq.js says that by itself if its end has taken long.
  const text = stderr.replace(/^.*Waiting for queued ZeroMQ messages.*\n/gm, '')
  return code === 0 && text === '' ? undefined : `status ${code}\n${text}`
}

/** Returns what went wrong, or undefined. */
export async function runSuspended(seed: number): Promise<string | undefined> {
  const random = new Random(seed)
  const cwd = mkdtempSync(join(tmpdir(), 'zmpi-suspended-'))
  // The program of the session reads it.
  writeFileSync(join(cwd, 'lines.txt'), 'one line\n')
  const problems: Promise<string | undefined>[] = []
  for (let job = 0; job < JOBS; job++) {
    const [words, moment] = [random.pick(KINDS), random.below(BEGINNING)]
    const run = new Run(words, { cwd, timeout: SUSPENSION + 100_000 })
    await pause(moment)
    const problem = suspend(run).catch(String)
    problems.push(problem.then((text) => text && `zmpirun ${words.join(' ')}, suspended after ${moment} ms: ${text}`))
    // The jobs go on at the same distances, so they do not compete for the processors.
    await pause(BEGINNING - moment)
  }
  const found = await Promise.all(problems)
  rmSync(cwd, { recursive: true })
  return found.find((problem) => problem !== undefined)
}
