/** The rules of src/unboxed.ts, which only V8 itself can check. If one is broken, loops of the program take up to ten times as long. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect } from 'chai'
import { program, zmpirun } from '../support/zmpirun.ts'

const run = (...words: string[]) =>
  zmpirun(['-n', '2', '--no-label', 'node', '--allow-natives-syntax', program('unboxed.mjs'), ...words])

describe('the numbers of a program keep their quick form', () => {
  for (const name of ['messages', 'tasks'])
    it(`in ${name} @more`, async () => {
      const { stdout, stderr } = await run(name)
      expect(stdout, stderr).to.equal('slow: []\n'.repeat(2))
    })

  it('in a state that is saved and restored @more', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'zmpi-unboxed-'))
    try {
      expect((await run('state', directory)).stderr).to.include('Error: the first run ends; slow: []')
      const { stdout, stderr } = await run('state', directory)
      expect(stdout, stderr).to.equal('slow: []\n'.repeat(2))
    } finally {
      rmSync(directory, { recursive: true })
    }
  })
})
