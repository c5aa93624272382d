import { expect } from 'chai'
import { LAST_WORDS_MARKER } from '../../../src/protocol/environment.ts'
import { LastWordsFilter } from '../../../src/launcher/output.ts'

/** Feeds `text` in pieces of `size` bytes; returns what was shown, and what a copy of the stream got. */
function feed(filter: LastWordsFilter, text: string, size: number): { shown: string; copied: string } {
  const bytes = Buffer.from(text, 'latin1')
  const shown: Buffer[] = []
  const copied: Buffer[] = []
  for (let at = 0; at < bytes.length; at += size) {
    const part = filter.push(bytes.subarray(at, at + size))
    shown.push(part.shown)
    copied.push(part.copied)
  }
  const rest = filter.end()
  const joined = (pieces: readonly Buffer[]): string => Buffer.concat([...pieces, rest]).toString('latin1')
  return { shown: joined(shown), copied: joined(copied) }
}
const texts = (filter: LastWordsFilter) => filter.lastWords().lines

describe('LastWordsFilter', () => {
  const before = 'warming up\n\0zmpi:\0\xff'
  const stack = 'Error: no\n    at here\n'

  it('holds back what follows the marker, wherever the chunks are cut', () => {
    for (let size = 1; size < 60; size++) {
      const filter = new LastWordsFilter()
      expect(feed(filter, before + LAST_WORDS_MARKER + stack, size)).to.deep.equal({
        shown: before,
        copied: before + stack,
      })
      expect(filter.lastWords().alreadyShown).to.equal(false)
      expect(texts(filter)).to.deep.equal(['Error: no', '    at here'])
    }
  })

  it('shows everything of a rank that never writes the marker, beginnings of it too', () => {
    for (let size = 1; size < 40; size++)
      for (const end of ['', '\0', LAST_WORDS_MARKER.slice(0, -1), `${LAST_WORDS_MARKER.slice(0, -1)}x`])
        expect(feed(new LastWordsFilter(), before + end, size)).to.deep.equal({
          shown: before + end,
          copied: before + end,
        })
  })

  it('gives the last five lines, flagged as shown, when there is no marker', () => {
    const filter = new LastWordsFilter()
    feed(filter, '1\n2\n3\n4\n5\n6\n7', 3)
    expect(texts(filter)).to.deep.equal(['3', '4', '5', '6', '7'])
    expect(filter.lastWords().alreadyShown).to.equal(true)
    expect(new LastWordsFilter().lastWords()).to.deep.equal({ lines: [], alreadyShown: true })
  })

  describe('after an error that the program has printed', () => {
    const frames = Array.from({ length: 6 }, (_, line) => `    at main (/work/app.js:${line + 1}:5)`)
    const properties = [...frames, '    at last (/work/app.js:9:1) {', "  code: 'E',", '  [cause]: Error: inner', '}']
    const lastOf = (lines: readonly string[]): readonly string[] => {
      const filter = new LastWordsFilter()
      feed(filter, `${lines.join('\n')}\n`, 100)
      return texts(filter)
    }

    for (const [what, error] of [
      ['its frames', ['TypeError: no', ...frames]],
      ['words before it, and its properties', ['failed: Error: no', ...properties]],
      ['a message of several lines', ['AssertionError: they differ:', '', '1 !== 2', '', ...frames]],
      ['another name', ['Timeout: no', ...frames]],
      ['lines behind it', ['Error: no', ...properties, '', 'one', 'two', 'three']],
    ] as const)
      it(`gives all of it, with ${what}`, () => {
        expect(lastOf(['Error: an earlier one', ...frames, 'step 7', ...error])).to.deep.equal(error)
      })

    it('gives all of it, without its colours', () => {
      const grey = frames.map((frame) => `\x1b[90m${frame}\x1b[39m`)
      expect(lastOf(['Error: no', ...grey])).to.deep.equal(['Error: no', ...frames])
    })

    it('gives five lines if the program has gone on', () => {
      const table = ['sums:', '  1', '  2', '  3', '  4', '  5']
      expect(lastOf(['Error: handled', ...frames, ...table])).to.deep.equal(table.slice(1))
    })
  })

  it('drops a line whose head it has forgotten', () => {
    const filter = new LastWordsFilter()
    feed(filter, `${'x'.repeat(5000)}\nend\n`, 1000)
    expect(texts(filter)).to.deep.equal(['end'])
  })

  it('gives up what it holds once, and then lets everything pass', () => {
    const filter = new LastWordsFilter()
    filter.push(Buffer.from(`${LAST_WORDS_MARKER}held\n`))
    expect(filter.release().toString()).to.equal('held\n')
    expect(filter.release().toString()).to.equal('')
    expect(filter.push(Buffer.from('later\n')).shown.toString()).to.equal('later\n')
    expect(filter.lastWords().alreadyShown).to.equal(true)
  })
})
