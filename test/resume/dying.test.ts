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

  it('loses no save with the power: each part and its name are on disk before older parts go @more', async () => {
    const cwd = mkdtempSync(join(tmpdir(), 'zmpi-dying-'))
    const env = { ...process.env, STATE: join(cwd, 'state'), OPERATIONS: join(cwd, 'operations') }
    try {
      await run(
        process.execPath,
        ['--require', program('notes-files.cjs'), program('resumed.mjs'), '30', 'slow', '0'],
        { cwd, env },
      )
      const operations = readFileSync(env.OPERATIONS, 'utf8').replaceAll(/-[0-9a-f]{8}/g, '')
      const expected = [
        'write 3-0.new',
        'fsync 3-0.new',
        'rename 3-0.new',
        'fsync state',
        'write 3.complete',
        'rm 1-0.part',
      ]
      expect(operations).to.include(expected.join('\n'))
    } finally {
      rmSync(cwd, { recursive: true })
    }
  })
})
