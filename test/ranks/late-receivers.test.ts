/** Ranks that cannot read each other's memory get a buffered message only while the event loop of its sender runs. */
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
