import { expect } from 'chai'
import { spawnSync, type SpawnSyncReturns } from 'node:child_process'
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

  function run(script: string, ...words: readonly string[]): SpawnSyncReturns<string> {
    const file = fileURLToPath(new URL(`../../${script}`, import.meta.url))
    return spawnSync(process.execPath, [file, ...words], { encoding: 'utf8', timeout: 120_000 })
  }

  it('prints its usage for --help, and names an unknown option @more', () => {
    const help = run('test/fuzz/main.js', '--help')
    expect([help.status, help.stdout.split('\n')[0]]).to.deep.equal([0, 'npm run fuzz -- [options]'])
    const { status, stderr } = run('test/fuzz/main.js', '--casse', '1')
    expect([status, stderr]).to.deep.equal([2, `Unknown option '--casse'\n\n${help.stdout}`])
  })

  for (const [script, option, value] of [
    ['test/chaos/main.js', '--minutes', ''],
    ['test/chaos/main.js', '--over', 'pool,session'],
    ['test/fuzz/main.js', '--cases', '1M'],
    ['test/soak/main.js', '--seed', 'x'],
    ['bench/reliability/oversubscription.js', '--minutes', '1h'],
    ['bench/reliability/failures.js', '--repeats', 'many'],
    ['bench/reliability/failures.js', '--only', 'nothing'],
    ['bench/reliability/detection.js', '--repeats', 'many'],
    ['bench/reliability/three-hosts.js', '--repeats', 'many'],
  ] as const)
    it(`does not pass with ${option} '${value}', as ${script} @more`, () => {
      const { status, stderr } = run(script, option, value)
      expect(stderr).to.match(new RegExp(`^${option} is '${value}'; legal: .*\n\nnpm run `))
      expect(status).to.equal(2)
    })

  for (const [script, words, lastLine] of [
    ['failures', '--repeats 1', /^\| zmpirun is killed \(SIGKILL\) \| – \| \d+ \/ \d+ \/ \d+ \| 0 of 1 \|$/],
    ['detection', '--repeats 1', /^\| finalize \| SIGSEGV \| \d+, \d+, \d+ \| \d+, \d+, \d+ \|$/],
    ['oversubscription', '--minutes 0.01 --job 1 --ranks 3', / 0 false deadlock reports, 0 other failures$/],
  ] as const)
    it(`runs to its end, as npm run ${script} -- ${words} @more`, function () {
      this.timeout(130_000)
      const { status, stdout, stderr } = run(`bench/reliability/${script}.js`, ...words.split(' '))
      expect(status, stdout + stderr).to.equal(0)
      expect(stdout.trimEnd().split('\n').at(-1)).to.match(lastLine)
    })
})
