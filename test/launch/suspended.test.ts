/** A process that is stopped or computes for longer than one of zmpi's own limits blames nobody for that time. */
import { expect } from 'chai'
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { program, zmpirun } from '../support/zmpirun.ts'

const runPool = (words: readonly string[], variables = {}): Promise<unknown> =>
  promisify(execFile)(process.execPath, [program('replaced.mjs'), ...words], {
    env: { ...process.env, ...variables },
    timeout: 80_000,
  })

describe('a long interruption @more', function () {
  this.timeout(90_000)

  it('of a program does not fail the start of its hosts', async () => {
    const NODE_OPTIONS = `--require=${JSON.stringify(program('stops-program.cjs'))}`
    const ended = await runPool(['0', 'other'], { NODE_OPTIONS, ZMPI_START_TIMEOUT: '12' })
    expect(ended).to.deep.equal({ stdout: '2 4\n', stderr: '' })
  })

  it('of a program does not cost its pool the rank that it is starting', async () => {
    expect(await runPool(['26'])).to.deep.equal({ stdout: '2 4\n', stderr: '' })
  })

  it('of a rank does not break the first connection to it', async () => {
    const words = ['-n', '3', '--transport', 'zmq', program('first-contact.mjs')]
    const { code, stdout, stderr } = await zmpirun(words, { timeout: 80_000 })
    expect({ code, stdout }, stderr).to.deep.equal({ code: 0, stdout: '[1] hello\n' })
  })
})
