import { expect } from 'chai'
import { Writable } from 'node:stream'
import type { Statistics } from '../../src/insight/statistics.ts'
import { LiveFigures } from '../../src/launcher/insight.ts'

const rank = { rank: 0, total: 2, work: 1, waiting: 1, moving: 0, messages: 3, collectives: 0, bytes: 24 }
const statistics: Statistics = { ranks: [rank], places: [], dropped: 0 }
/** Goes up two lines and clears what is below. */
const ERASE = '\u001B[2A\r\u001B[J'

describe('--watch', () => {
  it('leaves the output of the ranks alone on a terminal that cannot move its cursor', () => {
    const terminal = Object.assign(new Writable(), { isTTY: true })
    const targets = { stdout: terminal, stderr: terminal, shared: true }
    const watch = new LiveFigures(targets, () => statistics, { TERM: 'dumb' })
    watch.stop()
    expect(watch.targets).to.equal(targets)
  })

  it('writes no empty text before the first figures, at which a terminal of gVisor hangs', () => {
    const texts: string[] = []
    const write = (chunk: Buffer, _encoding: string, done: () => void): void => {
      texts.push(chunk.toString())
      done()
    }
    const terminal = Object.assign(new Writable({ write }), { isTTY: true })
    const watch = new LiveFigures({ stdout: terminal, stderr: terminal, shared: true }, () => statistics, {})
    watch.targets.stdout.write('a line\n')
    watch.stop()
    expect(texts).to.deep.equal(['a line\n'])
  })

  it('keeps the figures below the output of the ranks, and removes them at the end @more', async () => {
    const texts: string[] = []
    let watch: LiveFigures | undefined
    await new Promise<void>((resolve) => {
      const stream = new Writable({
        write: (chunk: Buffer, _encoding, done) => {
          texts.push(chunk.toString())
          resolve()
          done()
        },
      })
      const terminal = Object.assign(stream, { isTTY: true, columns: 80, rows: 24 })
      watch = new LiveFigures({ stdout: terminal, stderr: terminal, shared: true }, () => statistics, {})
    })
    watch?.targets.stdout.write('a line\n')
    watch?.stop()
    const [table = ''] = texts
    expect(table).to.match(/^rank +time +own work .*\n +0 +2\.00 s +50 % +50 %.*\n$/)
    expect(texts).to.deep.equal([table, ERASE, 'a line\n', table, ERASE])
  })
})
