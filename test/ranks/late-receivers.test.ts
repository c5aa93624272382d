/** A receiver should not wait for the end of a computation that its sender has begun after the send. */
import { expect } from 'chai'
import { fileURLToPath } from 'node:url'
import { zmpirun, type RunResult } from '../support/zmpirun.ts'

const HOSTS = ['--launcher', 'local', '--host', 'a,b,c,d']

function run(options: readonly string[], name: string, ...words: string[]): Promise<RunResult> {
  const program = fileURLToPath(new URL(`programs/${name}.js`, import.meta.url))
  return zmpirun(['-n', '4', '--no-label', ...options, program, ...words], { timeout: 50_000 })
}

describe('late receivers @more', function () {
  this.timeout(60_000)

  for (const options of [HOSTS, ['--transport', 'zmq']])
    it(`get long arrays although the sender computes after its call, with ${options.join(' ')}`, async () => {
      expect(await run(options, 'late-receiver')).to.include({ stderr: '', code: 0 })
    })

  for (const [count, bytes, what] of [
    [200, 8000, 'a ring'],
    [1000, 8000, 'their credit'],
  ] as const)
    it(`on the sender's host get more small messages than ${what} holds, although the sender computes`, async () => {
      const result = await run([], 'computing-sender', `${count}`, `${bytes}`)
      expect(result).to.include({ stdout: 'moved\nmoved\nmoved\n', stderr: '', code: 0 })
    })

  for (const options of [HOSTS, ['--transport', 'zmq']])
    it(`wait only once for a sender of long messages that computes, with ${options.join(' ')}`, async () => {
      const result = await run(options, 'computing-sender', '2', '6000000')
      expect(result).to.include({ stdout: 'waited\nmoved\nmoved\n', stderr: '', code: 0 })
    })

  for (const [how, waits, title] of [
    ['plain', 0, 'as soon as all ranks wait'],
    ['limit', 0, 'within the timeout of the call'],
    ['timer', 1, 'after one long wait if ranks have timers'],
  ] as const)
    it(`that wait for the end of the sender's collective go on ${title}`, async () => {
      expect(await run(HOSTS, 'needs-buffer', how)).to.include({ stdout: `${waits} long waits\n`, stderr: '', code: 0 })
    })

  it('do not hide a deadlock behind the collective', async () => {
    const { code, stderr } = await run(HOSTS, 'needs-buffer', 'deadlock')
    expect(stderr).to.include('rank 0 waits in receive(source 1')
    expect(code).to.equal(70)
  })
})

describe('process.exit(0) @more', function () {
  this.timeout(120_000)
  const THREE = ['--launcher', 'local', '--host', 'a,b,c']
  const exit = (options: readonly string[], name: string, ...words: (string | number)[]): Promise<RunResult> => {
    const program = fileURLToPath(new URL(`programs/${name}.js`, import.meta.url))
    return zmpirun(['--no-label', ...options, program, ...words.map(String)], { timeout: 110_000 })
  }

  for (const options of [THREE, ['-n', '3', '--transport', 'zmq']])
    for (const [what, rounds, bytes] of [
      ['the first messages', 0, 8],
      ['more than the system holds', 60, 1_000_000],
    ] as const)
      it(`delivers ${what} to a stopped rank, with ${options.join(' ')}`, async () => {
        const result = await exit(options, 'exit-late', 'stopped', 2, rounds, bytes)
        expect(result).to.include({ stdout: 'all\n', stderr: '', code: 0 })
      })

  it('waits for a receiver on another host that computes for 35 s, and no other rank takes that for a failure', async () => {
    const { stdout, stderr, code } = await exit(THREE, 'exit-late', 'computes', 35, 60, 80_000)
    expect({ stdout, code }, stderr).to.deep.equal({ stdout: 'all\n', code: 0 })
  })

  it('ends ranks that wait for each other in their exits, in turn on their host and between hosts', async () => {
    const { stderr, code } = await exit(
      ['--launcher', 'local', '--host', 'a:2,b:2', '--timeout', '25'],
      'exit-in-circle',
    )
    expect(code, stderr).to.equal(0)
  })
})
