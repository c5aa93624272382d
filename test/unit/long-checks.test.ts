import { expect } from 'chai'
import { spawnSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { numberOf, startProgress } from '../support/long-checks.ts'

describe('a check that runs for long', () => {
  it('reads the numbers of its options', () => {
    expect(['90', '0.5', '.05'].map((text) => numberOf('minutes', text, 'time'))).to.deep.equal([90, 0.5, 0.05])
    expect([numberOf('cases', '10', 'count'), numberOf('seed', '0', 'whole')]).to.deep.equal([10, 0])
  })

  it('refuses numbers with which it would check nothing', () => {
    for (const text of ['', '0', '0.0', '-1', '1h', '1,5'])
      for (const kind of ['time', 'count'] as const) expect(() => numberOf('x', text, kind), text).to.throw(RangeError)
  })

  it('prints its progress once a minute', () => {
    const lines: string[] = []
    let seconds = 500
    const show = startProgress(
      (line) => void lines.push(line),
      () => 1000 * seconds,
    )
    for (seconds of [501, 559, 560, 561, 745, 746]) show(`at ${seconds}`)
    expect(lines).to.deep.equal(['after 1 min: at 560', 'after 4 min: at 745'])
  })

  for (const [script, option, value] of [
    ['test/chaos/main.js', '--minutes', ''],
    ['test/fuzz/main.js', '--cases', '1M'],
    ['test/soak/main.js', '--seed', 'x'],
    ['bench/reliability/oversubscription.js', '--minutes', '1h'],
    ['bench/reliability/failures.js', '--repeats', 'many'],
    ['bench/reliability/failures.js', '--only', 'nothing'],
  ] as const)
    it(`does not pass with ${option} '${value}', as ${script} @more`, () => {
      const file = fileURLToPath(new URL(`../../${script}`, import.meta.url))
      const { status, stderr } = spawnSync(process.execPath, [file, option, value], {
        encoding: 'utf8',
        timeout: 20_000,
      })
      expect(stderr).to.contain(`${option} is '${value}'; legal: `)
      expect(status).to.equal(1)
    })
})
