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
