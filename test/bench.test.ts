/** `npm run bench` as a command. */
import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect } from 'chai'

const BENCH = fileURLToPath(new URL('../bench/main.js', import.meta.url))

/** The bench takes these files for a built copy of zmpi. */
const BROKEN_COPY = {
  'package.json': '{ "version": "0.0.0" }',
  'bin/zmpirun.js': 'process.exit(3)',
  'dist/bench/programs/zmpi.js': '',
}

describe('the bench @more', () => {
  let directory: string
  beforeEach(() => (directory = mkdtempSync(join(tmpdir(), 'zmpi-bench-'))))
  afterEach(() => rmSync(directory, { recursive: true }))

  it('reports a failed contestant before the next work begins, and ends with status 1', () => {
    for (const [name, text] of Object.entries(BROKEN_COPY)) {
      mkdirSync(dirname(join(directory, name)), { recursive: true })
      writeFileSync(join(directory, name), text)
    }
    const words = ['--smoke', '--only', 'zmpi,rate,barrier', '--against', directory, '--output', directory]
    const { status, stderr } = spawnSync(process.execPath, [BENCH, ...words], { encoding: 'utf8' })
    expect(stderr).to.match(/^1\/2 .*\nFAILED +rate, in .*, 2 ranks: [^]*\n2\/2 /)
    expect(status).to.equal(1)
  })
})
