import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { expect } from 'chai'
import { quoteForShell } from '../../src/text.ts'
import { FullPipe } from '../support/full-pipe.ts'
import { CONTAINER, program, Run } from '../support/zmpirun.ts'

function start(way: string, ...options: string[]): Run {
  return new Run([...options, '-n', '2', program('lasting.mjs'), way])
}

const ZMPIRUN_SCRIPT = fileURLToPath(new URL('../../../bin/zmpirun.js', import.meta.url))

/** How many processes of this name have this entry in their environment. */
function processesWith(entry: string, name: string): number {
  return readdirSync('/proc').filter((pid) => {
    try {
      return (
        readFileSync(`/proc/${pid}/comm`, 'utf8') === `${name}\n` &&
        readFileSync(`/proc/${pid}/environ`, 'utf8').includes(entry)
      )
    } catch {
      return false
    }
  }).length
}

/** Runs its words in a terminal, and prints by which signal they have ended. */
const IN_TERMINAL = [
  process.execPath,
  '-e',
  `const { spawnSync } = require('node:child_process')
  const inner = 'const [file, ...words] = JSON.parse(process.env.WORDS);' +
    'console.log("ended by", require("node:child_process").spawnSync(file, words, { stdio: "inherit" }).signal)'
  const env = { ...process.env, NODE: process.execPath, INNER: inner, WORDS: JSON.stringify(process.argv.slice(1)) }
  spawnSync('script', ['-qec', '"$NODE" -e "$INNER"', '/dev/null'], { stdio: 'inherit', env })`,
]

const ready = (run: Run) => run.until(/(ready[^]*){2}/)

describe('the signal that ends a job', () => {
  for (const [signal, status] of Object.entries({ SIGTERM: 3, SIGINT: 130 }))
    it(`reaches its listener before an operation fails for a rank that has gone: ${signal} @more`, async () => {
      const { code, stdout } = await new Run(['-n', '2', '--no-label', program('signal-first.mjs'), signal]).ended
      expect([code, stdout]).to.deep.equal([status, 'saved\n'])
    })

  it('shows the error of a listener that cannot save, also at the time limit @more', async () => {
    const script =
      "process.on('SIGTERM', () => require('fs').writeFileSync('/dev/full', 'x')); setInterval(() => {}, 1000)"
    const { code, stderr } = await new Run(['-n', '1', '--timeout', '4', process.execPath, '-e', script]).ended
    expect(code).to.equal(110)
    expect(stderr).to.include('ENOSPC')
  })

  it('shows the error of listeners that cannot save after the failure of another rank, once @more', async () => {
    const { code, stderr } = await new Run(['-n', '3', '--oversubscribe', program('cannot-save.mjs')]).ended
    expect(code).to.equal(3)
    expect(stderr).to.match(
      /^zmpirun: rank 1 .* exited with code 3\n[^]*\nzmpirun: warning: ranks 0, 2 also ended, by another error:\n {2}\| Error: ENOSPC.*\n.*cannot-save\.mjs:\d+:\d+\)\n$/,
    )
  })
})

describe('signals to zmpirun', () => {
  it('SIGINT reaches the ranks, which may end as they like', async () => {
    const run = start('polite')
    await ready(run)
    run.kill('SIGINT')
    expect((await run.ended).code).to.equal(130)
  })

  it('SIGINT ends it in a terminal as it ends others, else the shell would go on with its loop @more', async () => {
    const run = new Run(['-n', '1', 'sh', '-c', 'kill -INT $PPID; sleep 30'], { within: IN_TERMINAL })
    expect((await run.ended).stdout).to.match(/ended by SIGINT/)
  })

  it('SIGINT counts once if npm passes on what the terminal has sent to both @more', async () => {
    const script =
      'trap "echo saved; exit" INT; kill -INT $PPID; sleep 0.001; kill -INT $PPID; while :; do sleep 0.1; done'
    const run = new Run(['--kill-grace', '1000', '-n', '1', 'sh', '-c', script], { within: IN_TERMINAL })
    expect((await run.ended).stdout).to.match(/saved[^]*ended by SIGINT/)
  })

  it('SIGINT leaves nothing when the job has just begun @more', async () => {
    const env = { NODE_OPTIONS: `--require=${JSON.stringify(program('interrupted.cjs'))}` }
    expect((await new Run(['-n', '1', 'sleep', '1000'], { env }).ended).code).to.equal(130)
  })

  it('SIGINT ends it while it still starts ranks @more', async () => {
    const words = ['sh', '-c', '[ $ZMPI_RANK -gt 0 ] || kill -INT $PPID; exec sleep 1000']
    const run = new Run(['-n', '100', '--oversubscribe', '--log-level', 'info', ...words])
    const { code, stderr } = await run.ended
    expect(code).to.equal(130)
    expect(stderr.match(/rank started/g)).to.have.lengthOf.within(1, 99)
  })

  it('SIGINT is followed by SIGTERM and SIGKILL, each after the grace @more', async () => {
    const run = start('stubborn', '--kill-grace', '1')
    await ready(run)
    run.kill('SIGINT')
    const { code, stdout } = await run.ended
    expect(code).to.equal(130)
    expect(stdout).to.match(/\[0\] SIGINT\n[^]*\[0\] SIGTERM\n/)
    expect(stdout).to.match(/\[1\] SIGINT\n[^]*\[1\] SIGTERM\n/)
  })

  it('SIGINT twice does not wait for the grace @more', async () => {
    const run = start('stubborn', '--kill-grace', '1000')
    await ready(run)
    run.kill('SIGINT')
    await run.until(/(SIGINT\n[^]*){2}/)
    run.kill('SIGINT')
    expect((await run.ended).code).to.equal(130)
  })

  it('SIGINT three times leaves although output cannot be written @more', async () => {
    const pipe = new FullPipe()
    const run = new Run(['--kill-grace', '1000', '-n', '2', program('lasting.mjs'), 'stubborn-unread'], {
      within: ['sh', '-c', 'exec "$@" > "$0"', pipe.path],
    })
    await ready(run)
    run.kill('SIGINT')
    await run.until(/zmpirun: SIGINT/)
    run.kill('SIGINT')
    // zmpirun stays, for it has a line to write. Its reaper goes some time after the ranks.
    await run.untilProcesses((alive) => alive <= 2)
    run.kill('SIGINT')
    expect((await run.ended).code).to.equal(130)
    pipe.remove()
  })

  for (const [signal, status] of [
    ['SIGTERM', 143],
    ['SIGHUP', 129],
  ] as const)
    it(`${signal} ends the ranks by SIGTERM, the deaf ones by SIGKILL${status === 143 ? '' : ' @more'}`, async () => {
      const run = start('stubborn', '--kill-grace', '1')
      await ready(run)
      run.kill(signal)
      const { code, stdout, stderr } = await run.ended
      expect(code).to.equal(status)
      expect(stdout).to.match(/SIGTERM/)
      expect(stdout).not.to.match(/SIGINT/)
      expect(stderr).to.equal(`zmpirun: ${signal}: the ranks have 1 s to end\n`)
    })

  it('SIGTERM is answered at once by the first process of a container, where orphans stay as zombies @more', async () => {
    const script = '(trap "" TERM; sleep 0.5) & sleep 0.2; kill -TERM 1; exec sleep 1000'
    const { code } = await new Run(['--kill-grace', '1000', '-n', '1', 'sh', '-c', script], { within: CONTAINER }).ended
    expect(code).to.equal(143)
  })

  it('SIGHUP does not end a job under nohup @more', async () => {
    for (const options of [
      { env: { _: '/usr/bin/nohup' } },
      { within: ['sh', '-c', 'trap "" HUP; "$@"; exit $?', 'sh'] },
    ]) {
      const run = new Run(['-n', '1', program('lasting.mjs'), 'idle'], options)
      const [, pid] = await run.until(/ready (\d+)/)
      const launcher = Number(/^PPid:\s*(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1])
      process.kill(launcher, 'SIGHUP')
      process.kill(launcher, 'SIGUSR2')
      await run.until(/SIGUSR2/)
      process.kill(launcher, 'SIGTERM')
      expect((await run.ended).code).to.equal(143)
    }
  })

  it('the end of its terminal ends it by SIGHUP @more', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'zt-'))
    // The kernel tells only the leader of the session, which is this shell.
    const command = `trap 'kill -HUP $!' HUP; "$NODE" "$ZMPIRUN" -n 2 sleep 1000 & wait $!; wait $!
      echo $? > status.new; mv status.new status`
    const terminal = spawn('script', ['-qec', command, '/dev/null'], {
      cwd: directory,
      env: {
        ...process.env,
        NODE: process.execPath,
        ZMPIRUN: ZMPIRUN_SCRIPT,
        SHELL: '/bin/sh',
        ZMPI_TEST_TERMINAL: directory,
      },
      stdio: ['pipe', 'ignore', 'ignore'],
    })
    try {
      while (processesWith(`ZMPI_TEST_TERMINAL=${directory}`, 'sleep') < 2) await pause(20)
      terminal.kill('SIGKILL')
      while (!existsSync(join(directory, 'status'))) await pause(20)
      expect(readFileSync(join(directory, 'status'), 'utf8')).to.equal('129\n')
    } finally {
      rmSync(directory, { recursive: true })
    }
  })

  it('a rank that SIGKILL does not end is named, and not waited for @more', async () => {
    const run = start('stubborn', '--kill-grace', '0.1')
    const [, pid = ''] = await run.until(/\[1\] ready (\d+)/)
    const tracer = spawn(process.execPath, [program('tracer.mjs'), pid], { stdio: ['ignore', 'pipe', 'inherit'] })
    try {
      const [answer] = (await once(tracer.stdout, 'data')) as [Buffer]
      expect(answer.toString()).to.equal('traces\n')
      run.kill('SIGTERM')
      const { code, stderr } = await run.ended
      expect(code).to.equal(143)
      expect(stderr).to.match(
        new RegExp(`rank 1 on .* \\(pid ${pid}\\) is still there 5 s after SIGKILL: process ${tracer.pid} traces it`),
      )
    } finally {
      tracer.kill('SIGKILL')
    }
  })

  it('SIGUSR1 and SIGUSR2 are passed on @more', async () => {
    const run = start('idle')
    await ready(run)
    run.kill('SIGUSR1')
    await run.until(/(SIGUSR1\n[^]*){2}/)
    run.kill('SIGUSR2')
    await run.until(/(SIGUSR2\n[^]*){2}/)
    run.kill('SIGTERM')
    await run.ended
  })

  for (const [kind, words] of [
    ['that does not handle it', [program('lasting.mjs'), 'no-handler']],
    ['that a shell has started', ['sh', '-c', `exec node ${quoteForShell(program('joined.mjs'))}`]],
  ] as const)
    it(`SIGUSR1 opens no debugger in a rank ${kind} @more`, async () => {
      const run = new Run(['-n', '2', ...words])
      await ready(run)
      run.kill('SIGUSR1')
      run.kill('SIGUSR2')
      await run.until(/(SIGUSR2\n[^]*){2}/)
      run.kill('SIGTERM')
      expect((await run.ended).stderr).not.to.match(/[Dd]ebugger/)
    })

  it('SIGUSR1 to a rank opens no inspector @more', async () => {
    const run = start('idle')
    const [, pid] = await run.until(/\[0\] ready (\d+)/)
    process.kill(Number(pid), 'SIGUSR1')
    process.kill(Number(pid), 'SIGUSR2')
    await run.until(/\[0\] SIGUSR2/)
    run.kill('SIGTERM')
    expect((await run.ended).stderr).not.to.match(/[Dd]ebugger/)
  })

  it('SIGTSTP stops the ranks too, SIGCONT lets them go on @more', async () => {
    const run = start('idle')
    await ready(run)
    run.kill('SIGTSTP')
    await run.untilState(/^[Tt]/)
    run.kill('SIGCONT')
    await run.untilState(/^[^Tt]/)
    run.kill('SIGTERM')
    expect((await run.ended).code).to.equal(143)
  })

  it("a failure's deaf bystanders are killed after the grace @more", async () => {
    const script = '[ $ZMPI_RANK = 0 ] && until [ -e "$ZMPI_JOB_DIR/deaf" ]; do sleep 0.01; done && exit 3\n'
    const deaf = `trap '' TERM; : > "$ZMPI_JOB_DIR/deaf"; while :; do sleep 0.1; done`
    const run = new Run(['--kill-grace', '0.2', '-n', '2', 'sh', '-c', script + deaf])
    expect((await run.ended).code).to.equal(3)
  })
})

describe('death of zmpirun by SIGKILL', () => {
  for (const way of ['idle', 'loop', 'write', 'family', 'stubborn'])
    it(`leaves nothing of ranks of the kind "${way}"${way === 'idle' ? '' : ' @more'}`, async () => {
      const run = start(way)
      await ready(run)
      run.kill('SIGKILL')
      const { signal } = await run.ended
      expect(signal).to.equal('SIGKILL')
    })

  it('leaves nothing after a scheduler has warned every process of the job @more', async () => {
    const run = start('family')
    await ready(run)
    const reaper = run.processes().find((pid) => readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes("trap ''"))
    for (const signal of ['SIGUSR1', 'SIGUSR2', 'SIGALRM', 'SIGXCPU']) process.kill(reaper as number, signal)
    run.kill('SIGKILL')
    await run.ended
  })

  it('leaves nothing of a program that is no Node script @more', async () => {
    const run = new Run(['-n', '2', 'sh', '-c', 'echo ready; sleep 1000 & sleep 1000; :'])
    await ready(run)
    run.kill('SIGKILL')
    await run.ended
  })

  it('leaves nothing in other sessions, also where grep has no -z @more', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'zt-'))
    const grep = '#!/bin/sh\ncase $1 in -*z*) exit 2 ;; esac\nPATH=/usr/bin:/bin exec grep "$@"\n'
    writeFileSync(join(directory, 'grep'), grep, { mode: 0o755 })
    const env = { PATH: `${directory}:${process.env['PATH']}` }
    const run = new Run(['-n', '2', 'sh', '-c', 'setsid sleep 1000 & echo ready; sleep 1000; :'], { env })
    await ready(run)
    run.kill('SIGKILL')
    await run.ended.finally(() => rmSync(directory, { recursive: true }))
  })

  it('leaves nothing although it comes while ranks start @more', async () => {
    for (const started of [1, 2, 3, 4]) {
      const run = new Run(['-n', '8', 'sleep', '1000'])
      await run.untilProcesses((alive) => alive >= 2 + started)
      run.kill('SIGKILL')
      await run.ended
    }
  })
})

describe('a crash of zmpirun itself', () => {
  it('ends with 125 and its stack, and leaves nothing @more', async () => {
    const env = { NODE_OPTIONS: `--import=${JSON.stringify(program('crash.mjs'))}` }
    const run = new Run(['-n', '2', program('lasting.mjs'), 'stubborn'], { env })
    await ready(run)
    run.kill('SIGUSR2')
    const { code, stderr } = await run.ended
    expect(code).to.equal(125)
    expect(stderr).to.match(/Error: crashed on purpose\n {4}at /)
  })
})

describe('the end of a rank', () => {
  it('takes what it has left in its process group with it @more', async () => {
    const run = new Run(['-n', '1', 'sh', '-c', 'sleep 1000 & exit 0'])
    expect((await run.ended).code).to.equal(0)
  })

  it('takes what it has started in other sessions with it, before zmpirun returns @more', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'zt-'))
    const check = '"$@"; grep -E "^State:.[RSDTt]" "/proc/$(cat stray)/status"'
    const rank =
      'setsid sh -c "echo \\$\\$ > new; mv new stray; exec sleep 1000" > /dev/null 2>&1 & until [ -e stray ]; do sleep 0.01; done'
    const run = new Run(['-n', '1', 'sh', '-c', rank], { within: ['sh', '-c', check, 'sh'], cwd: directory })
    const { stdout } = await run.ended.finally(() => rmSync(directory, { recursive: true }))
    expect(stdout).to.equal('')
  })
})
