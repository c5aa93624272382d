import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout as pause } from 'node:timers/promises'
import { expect } from 'chai'
import { processStatusOf, sendSignal } from '../../../src/launcher/processes.ts'
import { createJobDirectory, Reaper } from '../../../src/launcher/reaper.ts'
import { within } from '../../../src/wait-limits.ts'

/** A shell that starts itself again and again. Each time, its environment is empty for a moment. */
const RESTLESS = 'exec /bin/sh -c "$0" "$0"'
/** Without care for that moment, one in 60 was left. */
const ROUNDS = 300
/** Milliseconds. The rounds have taken 5 s alone, and 102 s beside other tests. */
const TIME_FOR_ROUNDS = 360_000
/** Each shell starts the next one and ends. */
const DAEMON = '( (sleep 20 &) & ) &'
/** Processes that stay, and others that come and go. After SIGTERM, the shell collects them. */
const BUSY_HOST = `
for _ in $(seq 2000); do sleep 100 & done
for _ in 1 2 3 4; do while :; do sleep 0.01; done & done
trap wait TERM; sleep 0.01; echo; wait`

function cpuSeconds(): number {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1e6
}

describe('the end of a job', () => {
  it('ends processes in sessions of their own, also while they start a program @more', async () => {
    const { directory, reaper } = createJobDirectory()
    const env = { ...process.env, ZMPI_JOB_DIR: directory }
    for (let round = 0; round < ROUNDS; round++) {
      const child = spawn('/bin/sh', ['-c', RESTLESS, RESTLESS], { env, detached: true, stdio: 'ignore' })
      await once(child, 'spawn')
      await reaper.killStragglers()
      expect(processStatusOf(child.pid ?? 0).isAlive, `round ${round}`).to.equal(false)
    }
    reaper.close()
  }).timeout(TIME_FOR_ROUNDS)

  it('ends a daemon that is just leaving its parents @more', async () => {
    const { directory, reaper } = createJobDirectory()
    const env = { ...process.env, ZMPI_JOB_DIR: directory }
    for (let round = 0; round < ROUNDS; round++) {
      const child = spawn('/bin/sh', ['-c', DAEMON], { env, detached: true, stdio: ['ignore', 'pipe', 'ignore'] })
      await reaper.killStragglers()
      // The pipe closes when no process has it any more.
      const output = await within(5000, text(child.stdout))
      expect(output, `round ${round}`).to.equal('')
    }
    reaper.close()
  }).timeout(TIME_FOR_ROUNDS)

  it('does not look into the environment of a process that is older than the job @more', async () => {
    const path = join(tmpdir(), `zmpi-older-${process.pid}`)
    const start = (): number => spawn('sleep', ['20'], { env: { ...process.env, ZMPI_JOB_DIR: path } }).pid as number
    const older = start()
    // Linux counts the start of a process in steps of 10 ms.
    await pause(30)
    const reaper = new Reaper(path, 'file')
    const younger = start()
    await reaper.killStragglers()
    reaper.close()
    const alive = [older, younger].map((pid) => processStatusOf(pid).isAlive)
    sendSignal(older, 'SIGKILL')
    expect(alive).to.deep.equal([true, false])
  })

  it('neither waits for other processes nor stops the event loop, on a host where many come and go @more', async () => {
    const { reaper } = createJobDirectory()
    const others = spawn('/bin/sh', ['-c', BUSY_HOST], { detached: true, stdio: ['ignore', 'pipe', 'ignore'] })
    try {
      await once(others.stdout, 'data')
      // By the time of the CPU, which other programs do not change.
      const times = [cpuSeconds()]
      const turns = setInterval(() => times.push(cpuSeconds()), 0)
      const begun = performance.now()
      await reaper.killStragglers()
      expect(performance.now() - begun, 'milliseconds').to.be.below(1900)
      clearInterval(turns)
      times.push(cpuSeconds())
      const steps = times.slice(1).map((time, index) => time - (times[index] as number))
      expect(Math.max(...steps), 'the longest turn').to.be.below(steps.reduce((sum, step) => sum + step) / 2)
    } finally {
      sendSignal(-(others.pid as number), 'SIGTERM')
      await once(others, 'exit')
      reaper.close()
    }
  }).timeout(120_000)
})
