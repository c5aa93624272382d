import { execFile } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect } from 'chai'
import { program } from '../support/zmpirun.ts'

const run = promisify(execFile)

describe('a process that dies while it saves', () => {
  it('loses one save at most, at whichever file operation it dies @more', async function () {
    this.timeout(600_000)
    const cwd = mkdtempSync(join(tmpdir(), 'zmpi-dying-'))
    const words = [program('resumed.mjs'), '30', 'slow', '0']
    const start = (killAt: number) => {
      const env = { ...process.env, STATE: join(cwd, String(killAt)), KILL_AT: String(killAt) }
      return run(process.execPath, ['--require', program('dies-at-file.cjs'), ...words], { cwd, env })
    }
    try {
      const { stdout } = await start(0)
      const [result = ''] = /result .*/.exec(stdout) ?? []
      let deaths = 0
      for (let killAt = 1; ; killAt++) {
        const error = await start(killAt).then(
          () => undefined,
          (reason: { signal?: string }) => reason,
        )
        if (error === undefined) break
        expect(error.signal, String(error)).to.equal('SIGKILL')
        deaths++
        const env = { ...process.env, STATE: join(cwd, String(killAt)) }
        const again = await run(process.execPath, words, { cwd, env })
        expect(again.stderr, `operation ${killAt}`).to.match(/goes on from step \d/)
        expect(again.stdout, `operation ${killAt}`).to.include(result)
      }
      expect(deaths).to.be.greaterThan(10)
    } finally {
      rmSync(cwd, { recursive: true })
    }
  })

  it('has a new part and its name on disk before an old part goes, in case the power fails @more', async () => {
    const cwd = mkdtempSync(join(tmpdir(), 'zmpi-dying-'))
    const env = { ...process.env, STATE: join(cwd, 'state'), OPERATIONS: join(cwd, 'operations'), FAILS_BEHIND: '1' }
    const words = ['--require', program('notes-files.cjs'), program('resumed.mjs')]
    try {
      // The first run saves the versions 1 and 2, and the second one version 3.
      for (const steps of ['1', '2'])
        await run(process.execPath, [...words, steps, '', '1000'], { cwd, env }).catch(() => {})
      const operations = readFileSync(env.OPERATIONS, 'utf8')
        .replaceAll(/-[0-9a-f]{8}/g, '')
        .replaceAll(/^rm .*\.host\n/gm, '')
        .replaceAll('\n', ', ')
      expect(operations).to.include(
        'write 3-0.new, fsync 3-0.new, rename 3-0.new, fsync state, write 3.complete, rm 1-0.part',
      )
    } finally {
      rmSync(cwd, { recursive: true })
    }
  })
})
