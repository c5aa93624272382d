/** Ranks that have begun to exit, and whose process stays. */
import { execFileSync } from 'node:child_process'
import { constants, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect } from 'chai'
import { program, Run } from '../support/zmpirun.ts'

describe('a rank that takes long to exit @more', function () {
  this.timeout(60_000)
  let directory = ''
  const pipe = (): string => join(directory, 'pipe')
  const start = (how: string, ...options: string[]): Run =>
    new Run(['-n', '2', ...options, program('slow-exit.mjs'), how, pipe()], { timeout: 50_000 })

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'zs-'))
    execFileSync('mkfifo', [pipe()])
  })
  afterEach(() => rmSync(directory, { recursive: true }))

  for (const [place, ...where] of [['this host'], ['another host', '--launcher', 'local', '-H', 'a:1,b:1']])
    it(`ends the job with its uncaught error although a read of a file still waits on ${place}`, async () => {
      const { code, stderr } = await start('throws', ...where).ended
      expect(code, stderr).to.equal(1)
      expect(stderr).to.match(/^zmpirun: rank 1 .* has not ended 5 s after an uncaught error: .*; the rank is killed$/m)
      expect(stderr).to.match(/^zmpirun: rank 1 .* exited with code 1$[^]*\| Error: thrown on purpose/m)
    })

  it('is reported after process.exit, with a command that ends it', async () => {
    const run = start('exits', '--launcher', 'local', '-H', 'a:1,b:1')
    const [, pid] = await run.until(/rank 1 on b .* 5 s after it began to exit: .* rank: ssh b kill -KILL (\d+)\n/)
    process.kill(Number(pid), 'SIGKILL')
    expect((await run.ended).code).to.equal(137)
  })

  it('is not killed under --inspect, because Node may wait for a debugger', async () => {
    const { code, stderr } = await start('throws', '--inspect', '--timeout', '10').ended
    expect([code, stderr.includes('has not ended')], stderr).to.deep.equal([110, false])
  })

  it('finishes its listeners of exit, however long they take', async () => {
    const run = start('saves')
    await run.until(/Node waits for a listener of exit.*; the job waits, too/)
    // If the rank is gone, this throws instead of waiting for a reader.
    writeFileSync(pipe(), 'all', { flag: (constants.O_WRONLY | constants.O_NONBLOCK) as never })
    const { code, stdout, stderr } = await run.ended
    expect([code, stdout]).to.deep.equal([1, '[1] saved all\n'])
    expect(stderr).to.include('| Error: thrown on purpose')
  })
})
