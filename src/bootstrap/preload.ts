/**
 * Runs in every Node rank before the user's program. It makes sure that nothing the rank prints is lost, marks the stack
 * trace of an uncaught exception for the launcher, and keeps SIGUSR1 from opening a debugger. Child processes inherit this
 * file, too. It loads as little as possible, because it delays every start.
 */
import { writeSync } from 'node:fs'
import { isMainThread } from 'node:worker_threads'
import { leadProcessGroup } from '../transport/native.ts'
import { waitForWrites } from '../node-internals.ts'
import { LAST_WORDS_MARKER } from '../protocol/environment.ts'

/** Writes the marker before Node prints the stack trace, which it does after the last `exit` listener. */
function markLastWords(): void {
  let isExiting = false
  process.once('exit', () => (isExiting = true))
  const mark = (): void => {
    try {
      writeSync(2, LAST_WORDS_MARKER)
    } catch {
      // Nobody reads it any more.
    }
  }
  process.on('uncaughtExceptionMonitor', () => {
    // A program that catches exceptions goes on.
    if (process.listenerCount('uncaughtException') > 0 || process.hasUncaughtExceptionCaptureCallback()) return
    if (isExiting) mark()
    else process.once('exit', mark)
  })
}

if (isMainThread && process.env['ZMPI_RANK'] !== undefined) {
  // Without a handler, SIGUSR1 opens the inspector to every user of this machine.
  if (!/--inspect/.test(process.env['NODE_OPTIONS'] ?? '')) process.on('SIGUSR1', () => {})
  // It asks zmpirun for its table of ranks, and Slurm and PBS may send it to every process of a job.
  if ((process.env['SLURM_JOB_ID'] ?? process.env['PBS_JOBID']) !== undefined) process.on('SIGQUIT', () => {})
  if (process.channel === undefined) {
    waitForWrites(process.stdout)
    waitForWrites(process.stderr)
  }
  const [starter, ...facts] = (process.env['ZMPI_STARTER'] ?? '').split(' ')
  // The rank itself was started by the launcher. Its children inherit everything else.
  if (starter === String(process.ppid)) {
    markLastWords()
    // It stays in the launcher's session, so it needs a process group before it starts other processes.
    if (facts.includes('leads')) leadProcessGroup()
  }
  // Node has read it. The processes that the program starts must not inherit it.
  if (facts.includes('caches')) delete process.env['NODE_COMPILE_CACHE']
  delete process.env['ZMPI_STARTER']
}
