import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { expect } from 'chai'
import { Dealing } from '../../../src/resume/dealing.ts'
import { describePart, type Description } from '../../../src/resume/files.ts'
import { restoreState, type Rows } from '../../../src/resume/snapshot.ts'
import { Storage, WriterThread } from '../../../src/resume/storage.ts'
import { partName } from '../../../src/resume/versions.ts'
import { makeJob } from '../../support/job.ts'
import { overMemory } from '../../support/networks.ts'

const range = (start: number, end: number): Int32Array => new Int32Array(end - start).map((_, index) => start + index)
const total = (counts: readonly number[]): number => counts.reduce((sum, count) => sum + count, 0)

describe('dealing out a saved state', () => {
  const thread = new WriterThread(() => {})
  let directory = ''
  beforeEach(() => (directory = mkdtempSync(join(tmpdir(), 'zmpi-dealing-'))))
  afterEach(() => rmSync(directory, { recursive: true }))

  async function save(states: readonly object[], rows?: Rows): Promise<Description[]> {
    const job = { run: '0000000a', parts: states.length, program: ['heat.ts', 1] as const, arguments: [] }
    const parts: Description[] = []
    for (const [rank, state] of states.entries()) {
      const { problem } = await new Storage({ ...job, rank, directory, rows, isLeader: true }, thread).save(state, 1, 0)
      expect(problem).to.equal(undefined)
      parts.push(describePart(join(directory, partName({ ...job, rank, version: 1 }))) as Description)
    }
    return parts
  }

  /** Resolves with the state of each rank, or with the names of the damaged parts. */
  async function deal(parts: readonly Description[], size: number, readers: readonly number[], rows?: Rows) {
    const job = await makeJob(size, overMemory({ delay: 0 }))
    const dealings = job.ranks.map((ranks) => new Dealing(ranks, directory, parts, readers, rows))
    const damaged = dealings.flatMap((dealing) => dealing.read())
    const contents = damaged.length > 0 ? [] : await Promise.all(dealings.map((dealing) => dealing.deal()))
    await job.close()
    return { damaged, states: contents.map(restoreState) }
  }

  /** Of a job whose ranks have so many rows of two numbers. */
  function statesOf(counts: readonly number[]): object[] {
    return counts.map((count, rank) => {
      const start = total(counts.slice(0, rank))
      const flags = Buffer.from(range(start, start + count))
      return {
        table: range(0, 5),
        none: new BigInt64Array(0),
        cells: range(2 * start, 2 * (start + count)),
        name: 'rod',
        flags,
      }
    })
  }

  const ROWS = { cells: 2, flags: 1 }

  for (const [before, readers, after] of [
    [[700_001], [1], [233_334, 233_334, 233_333]],
    [
      [300_000, 0, 600_000, 1],
      [0, 1, 1, 0],
      [450_001, 450_000],
    ],
    [[2, 3, 4], [0, 0, 0], [9]],
    [
      [1, 1],
      [3, 2],
      [1, 1, 0, 0],
    ],
  ] as const)
    it(`divides ${before.join(' + ')} rows among ${after.length} ranks`, async () => {
      const { states } = await deal(await save(statesOf(before), ROWS), after.length, readers, ROWS)
      expect(isDeepStrictEqual(states, statesOf(after))).to.equal(true)
    })

  for (const readers of [
    [0, 1, 2],
    [1, 2, 0],
    [1, 1, 1],
    [0, 2, 1],
  ])
    it(`gives each rank its own part if the ranks ${readers.join(', ')} read them`, async () => {
      const saved = statesOf([400_000, 0, 3]).map((state, rank) => ({ ...state, own: { rank, list: range(0, rank) } }))
      const { states } = await deal(await save(saved), 3, readers)
      expect(isDeepStrictEqual(states, saved)).to.equal(true)
    })

  it('finds damage in rows before any of them travel', async () => {
    const parts = await save(statesOf([10, 400_000]), ROWS)
    const name = partName(parts[1] as Description)
    const bytes = readFileSync(join(directory, name))
    writeFileSync(join(directory, name), bytes.fill(0xff, 2_000_000, 2_000_001))
    expect((await deal(parts, 3, [0, 1], ROWS)).damaged).to.deep.equal([name])
  })

  it('gives back a state of more than 64 MiB, whose arrays begin anywhere @more', async () => {
    const state = { odd: Buffer.from('odd'), direct: range(0, 17_000_001), within: { long: range(5, 17_000_000) } }
    const { states } = await deal(await save([state]), 1, [0])
    expect(isDeepStrictEqual(states, [state])).to.equal(true)
  })
})
