import { readFileSync } from 'node:fs'
import { PassThrough } from 'node:stream'
import { setTimeout as pause } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { expect } from 'chai'
import { program, Run, zmpirun } from '../support/zmpirun.ts'

const ROOT = new URL('../../../', import.meta.url)

function mistake(name: string): string {
  return fileURLToPath(new URL(`examples/mistakes/${name}.ts`, ROOT))
}

/** Times differ from run to run. */
function withoutTimes(text: string): string {
  return text.replaceAll(/for \d+\.\d s/g, 'for … s')
}

describe('docs/mistakes.md', () => {
  const text = readFileSync(new URL('docs/mistakes.md', ROOT), 'utf8')
  const runs = text.matchAll(/^```text\n\$ zmpirun ([^\n]*) examples\/mistakes\/(\S*)\.ts\n(.*?)^```$/gms)
  for (const [index, [, options = '', name = '', said = '']] of [...runs].entries())
    it(`shows what is said of ${name}${index === 0 ? '' : ' @more'}`, async () => {
      const { code, stderr } = await zmpirun([...options.split(' '), mistake(name)])
      expect(withoutTimes(stderr)).to.equal(withoutTimes(said))
      expect(code).to.equal(70)
    })
})

describe('a deadlock', () => {
  for (const [ranks, name, cause] of [
    ['3', 'synchronous-sends', 'each of them waits until its message is received before it receives'],
    ['4', 'nobody-sends', 'rank 0 waits for any rank, but all that are left wait themselves'],
    ['2', 'large-never-received', 'rank 1 does not receive what it has sent with tag 1 on world'],
  ] as const)
    it(`is told with its cause: ${name} @more`, async () => {
      const { code, stderr } = await zmpirun(['-n', ranks, mistake(name)])
      expect(stderr)
        .to.match(/^ {2}likely cause: .*$/m)
        .and.to.include(cause)
      expect(code).to.equal(70)
    })

  it('of many ranks is told @more', async () => {
    const { code, stderr } = await zmpirun(['-n', '16', mistake('ring-receives-first')])
    expect(stderr).to.match(/who waits for whom: 0 → 15 → 14 → 13 → 12 → 11 → 10 → 9 → 8 → 7 → 6 → … → 1 → 0$/m)
    expect(stderr).to.match(/^ {2}ranks 0–15 wait in receive\(source 0–15, tag any\)/m)
    expect(stderr.match(/zmpirun:/g), stderr).to.have.length(1)
    expect(code).to.equal(70)
  })

  for (const transport of ['auto', 'zmq'])
    it(`is told with its line after thousands of messages over ${transport}, of which not each line was noted @more`, async () => {
      const { code, stderr } = await zmpirun(['-n', '2', '--transport', transport, program('stuck-after-many.mjs')])
      const waits = stderr.match(/^ {2}ranks? .* waits? in .*$/gm) ?? []
      expect(waits, stderr).to.not.have.length(0)
      for (const wait of waits) expect(wait).to.match(/ at stuck-after-many\.mjs:7\b/)
      expect(code).to.equal(70)
    })

  it('is told over ZeroMQ as well @more', async () => {
    const { code, stderr } = await zmpirun(['-n', '2', '--transport', 'zmq', mistake('wrong-tag')])
    expect(stderr).to.match(/likely cause: wrong tag/)
    expect(code).to.equal(70)
  })

  it('of the ranks that are left is told when others have ended @more', async () => {
    const { code, stderr } = await zmpirun(['-n', '3', program('deadlocked.mjs'), 'others-ended'])
    expect(stderr).to.match(/deadlock: rank 2 has ended, the other 2 ranks wait/)
    expect(code).to.equal(70)
  })

  it('of one rank with itself is told @more', async () => {
    const { code, stderr } = await zmpirun(['-n', '2', program('deadlocked.mjs'), 'itself'])
    expect(stderr).to.match(/deadlock: rank 1 has ended, the last rank waits/)
    expect(stderr).to.match(/likely cause: rank 0 waits for itself/)
    expect(code).to.equal(70)
  })

  it('rejects the operations with ERR_DEADLOCK, and what is started afterwards; handlers have time', async () => {
    const { code, stdout, stderr } = await zmpirun(['-n', '2', program('deadlocked.mjs'), 'handled'])
    for (const rank of [0, 1]) {
      expect(stdout).to.match(
        new RegExp(
          `\\[${rank}\\] ERR_DEADLOCK receive\\(source ${1 - rank}, tag 4\\) at deadlocked\\.mjs:\\d+ is part of a deadlock`,
        ),
      )
      expect(stdout).to.include(`[${rank}] afterwards ERR_DEADLOCK`)
      expect(stdout).to.include(`[${rank}] cleaned up`)
    }
    expect(stderr.match(/zmpirun:/g), stderr).to.have.length(1)
    expect(code).to.equal(70)
  })

  it('is not what a rank that ended early leaves behind: that is an error at once @more', async () => {
    const { code, stderr } = await zmpirun(['-n', '2', mistake('ended-early')])
    expect(stderr).to.match(/receive\(source 1, tag any\) at ended-early\.ts:5 cannot complete: rank 1 has e/)
    expect(code).to.equal(1)
  })

  it('is not what comes of collectives in another order: that is an error at once @more', async () => {
    const { code, stderr } = await zmpirun(['-n', '2', mistake('wrong-order')])
    expect(stderr).to.match(/rank \d: barrier\(\) at wrong-order\.ts:6/)
    expect(stderr).to.match(/rank \d: allreduce\(number, Op\.sum\) at wrong-order\.ts:9/)
    expect(code).to.equal(1)
  })
})

describe('a program that is alive is not accused of a deadlock', () => {
  const alive = (way: string, ...options: string[]): string[] => ['-n', '2', ...options, program('alive.mjs'), way]

  for (const way of ['timer', 'child', 'output', 'worker', 'file', 'background', 'computation', 'timeout', 'signal'])
    it(`while one rank waits for: ${way}${way === 'timer' ? '' : ' @more'}`, async () => {
      const { code, stdout, stderr } = await zmpirun(alive(way))
      expect(stderr).to.equal('')
      expect(stdout).to.include('rank 0 is done').and.to.include('rank 1 is done')
      expect(code).to.equal(0)
    })

  it('while a server waits for its clients @more', async () => {
    const run = new Run(alive('server'))
    const [, url = ''] = await run.until(/listening at (\S+)/)
    await pause(1500)
    await (await fetch(url)).text()
    const { code, stderr } = await run.ended
    expect(stderr).to.equal('')
    expect(code).to.equal(0)
  })

  it('while rank 0 waits for its stdin @more', async () => {
    const input = new PassThrough()
    const run = new Run(alive('stdin'), { stdin: input })
    await run.until(/reading/)
    await pause(1500)
    input.end('a line\n')
    const { code, stderr } = await run.ended
    expect(stderr).to.equal('')
    expect(code).to.equal(0)
  })

  it('while a rank is stopped @more', async () => {
    const run = new Run(alive('stopped'))
    const [, pid] = await run.until(/pid (\d+)/)
    process.kill(Number(pid), 'SIGSTOP')
    await pause(1500)
    process.kill(Number(pid), 'SIGCONT')
    const { code, stderr } = await run.ended
    expect(stderr).to.equal('')
    expect(code).to.equal(0)
  })

  it('while a program that knows nothing of messages runs as one of the ranks @more', async () => {
    const { stderr } = await zmpirun(['-n', '1', 'sleep', '1.5', ':', '-n', '1', mistake('ended-early')])
    expect(stderr).not.to.include('deadlock')
  })

  it('while it may be debugged @more', async () => {
    const { code, stderr } = await zmpirun(['-n', '2', '--timeout', '2.5', mistake('wrong-tag')], {
      env: { NODE_OPTIONS: '--inspect=0' },
    })
    expect(stderr).not.to.include('deadlock')
    expect(code).to.equal(110)
  })
})

describe('what everybody is doing', () => {
  it('is told at SIGQUIT, in one row for ranks that do the same; the job goes on @more', async () => {
    const run = new Run(['-n', '4', program('alive.mjs'), 'server'])
    const [, url = ''] = await run.until(/listening at (\S+)/)
    await run.until(/(is waiting[^]*){3}/)
    run.kill('SIGQUIT')
    await run.until(/^ {2}0 +\S+ +waits in receive\(source 1, tag 1\) +[\d.]+ s +alive\.mjs:\d+$/m)
    await run.until(/^ {2}1–3 +\S+ +waits in receive\(source 0, tag any\) +[\d.]+ s +alive\.mjs:\d+$/m)
    await (await fetch(url)).text()
    expect((await run.ended).code).to.equal(0)
  })

  it('names the timers of the program, and not those of zmpi @more', async () => {
    const run = new Run(['-n', '2', program('counts.mjs')])
    await run.until(/counts\n[^]*counts\n/)
    run.kill('SIGQUIT')
    const [, first, second] = await run.until(/^ {2}0\S* +\S+ +(.*?) {2}.*\n(?: {2}1 +\S+ +(.*?) {2})?/m)
    run.kill('SIGTERM')
    await run.ended
    expect([first, second]).to.deep.equal(['waits for child processes, timers', 'waits for child processes'])
  })

  it('comes with advice that shows the line of a rank that computes @more', async () => {
    const first = new Run(['-n', '2', program('computes.mjs')])
    await first.until(/computes\n/)
    first.kill('SIGQUIT')
    const [, option = ''] = await first.until(
      /to see where rank \d computes: start the job with (\S+), and press Ctrl-C/,
    )
    first.kill('SIGINT')
    await first.ended
    const second = new Run(['-n', '2', option, program('computes.mjs')])
    await second.until(/computes\n/)
    second.kill('SIGINT')
    expect((await second.ended).stderr).to.match(/^\[1\] +at compute \(.*computes\.mjs:\d+/m)
  })

  it('is told when the time is over', async () => {
    const { code, stderr } = await zmpirun(['-n', '2', '--timeout', '2', program('alive.mjs'), 'server'])
    expect(stderr).to.match(/the time limit of 2 s is over; the ranks:\n {2}rank +host +state +for +at$/m)
    // Its state depends on how far the rank has come in that time.
    expect(stderr).to.match(/^ {2}0\S* +\S+ +\w/m)
    expect(code).to.equal(110)
  })

  it('is told with the wrong tag when a timer runs beside ranks that wait for ever @more', async () => {
    const run = new Run(['-n', '2', program('deadlocked.mjs'), 'beside-a-timer'])
    await run.until(/\[0\] has waited[^]*\[1\] has waited|\[1\] has waited[^]*\[0\] has waited/)
    run.kill('SIGQUIT')
    await run.until(/^ {2}likely cause: wrong tag: rank 1 waits for tag 6 from rank 0, but .* has tag 5$/m)
    await run.until(/^ {2}rank 1 has not received: 1 message from rank 0 with tag 5 on world$/m)
    run.kill('SIGTERM')
    await run.ended
  })

  it('is told when one of several ranks fails @more', async () => {
    const { code, stderr } = await zmpirun(['-n', '4', program('deadlocked.mjs'), 'one-fails'])
    expect(stderr).to.match(/rank 3 .* exited with code 4/)
    expect(stderr).to.match(/^ {2}0 .* computing/m)
    expect(stderr).to.match(/^ {2}1–2 .* waits in receive\(source 3, tag any\) .* deadlocked\.mjs:\d+$/m)
    expect(stderr).to.match(/^ {2}3 .* exited with code 4/m)
    expect(code).to.equal(4)
  })
})

describe('messages that nobody received', () => {
  it('are a warning, and with --strict an error @more', async () => {
    const warned = await zmpirun(['-n', '2', mistake('never-received')])
    expect(warned.stderr).to.match(
      /warning: messages that nobody received:\n {2}rank 1: 1 message from rank 0 with tag 3/,
    )
    expect(warned.code).to.equal(0)
    const strict = await zmpirun(['-n', '2', '--strict', mistake('never-received')])
    expect(strict.stderr).to.match(/messages that nobody received \(--strict\):\n {2}rank 1: 1 message from rank 0/)
    expect(strict.code).to.equal(70)
  })

  it('are told with the lines that have sent them @more', async () => {
    const { stderr } = await zmpirun(['-n', '2', program('unreceived.mjs')])
    expect(stderr.trimEnd().split('\n')).to.deep.equal([
      'zmpirun: warning: messages that nobody received:',
      '  rank 1: 1 message from rank 0 with tag 7 on world, sent at unreceived.mjs:5',
      '  rank 1: 1 message from rank 0 with tag 0 on world, sent at unreceived.mjs:6',
      '  next: receive them, or do not send them',
    ])
  })
})
