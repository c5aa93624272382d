import { randomFillSync } from 'node:crypto'
import { mkdirSync, mkdtempSync, readdirSync, readlinkSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { expect } from 'chai'
import { readOr } from '../../../src/errors.ts'
import { describePart, readStatePart, type Content } from '../../../src/resume/files.ts'
import { restoreState } from '../../../src/resume/snapshot.ts'
import { Storage, WriterThread, type StorageOptions } from '../../../src/resume/storage.ts'

const [RUN, NEXT_RUN] = ['0000000a', '0000000b']

describe('the part of a rank on disk', () => {
  const thread = new WriterThread(() => {})
  let directory = ''
  beforeEach(() => (directory = mkdtempSync(join(tmpdir(), 'zmpi-storage-'))))
  afterEach(async () => {
    await thread.idle
    rmSync(directory, { recursive: true, force: true })
  })

  function open(options: Partial<StorageOptions> = {}): Storage {
    const rank = { run: RUN, rank: 0, parts: 1, program: ['heat.ts', 1] as const, arguments: [] }
    return new Storage({ ...rank, directory, rows: undefined, isLeader: true, ...options }, thread)
  }

  async function saveCompletely(storage: Storage, version: number): Promise<void> {
    await storage.save({ version }, version, 10 * version)
    storage.complete()
    await thread.idle
  }

  const read = (version: number): Content => readStatePart(join(directory, `${version}-${RUN}-0.part`)) as Content

  async function files(): Promise<string[]> {
    await thread.idle
    return readdirSync(directory).toSorted()
  }

  it('has the state of the call, although the program changes it at once', async () => {
    const state = { heat: Float64Array.of(1, 2), rod: { cells: new Uint8Array(5000).fill(3) } }
    const before = structuredClone(state)
    const saved = open().save(state, 1, 0)
    state.heat.fill(0)
    state.rod.cells.fill(0)
    await saved
    expect(restoreState(read(1))).to.deep.equal(before)
  })

  it('has all bytes of a state of more than 64 MiB, and then only those of a smaller one @more', async () => {
    const random = (bytes: number): Uint8Array => randomFillSync(new Uint8Array(bytes))
    const storage = open()
    for (const [version, state] of [
      [1, { odd: random(3), heat: random((65 << 20) + 1), rod: { cells: random(64 << 20) } }],
      [2, { heat: random(9) }],
    ] as const) {
      await storage.save(state, version, 0)
      expect(isDeepStrictEqual(restoreState(read(version)), state), `version ${version}`).to.equal(true)
    }
  })

  it('stays with the version before it and with the files of the program, and older ones go', async () => {
    writeFileSync(join(directory, '1-heat.part'), '')
    const storage = open()
    for (const version of [1, 2, 3]) await saveCompletely(storage, version)
    expect(await files()).to.deep.equal(['1-heat.part', `2-${RUN}-0.part`, `3-${RUN}-0.part`, `3-${RUN}.complete`])
    expect(read(3).description).to.deep.include({ step: 30, before: [2, RUN] })
  })

  it('makes room for the next one if its version has not become complete, and the complete one stays', async () => {
    const storage = open({ parts: 2 })
    await saveCompletely(storage, 1)
    for (const version of [2, 3, 4]) await storage.save({}, version, 0)
    expect(await files()).to.deep.equal([`1-${RUN}-0.part`, `1-${RUN}.complete`, `4-${RUN}-0.part`])
    expect(read(4).description.before).to.deep.equal([1, RUN])
  })

  it('keeps the version from which its run has begun', async () => {
    await saveCompletely(open(), 1)
    const storage = open({ run: NEXT_RUN })
    storage.begin(read(1))
    await saveCompletely(storage, 2)
    expect(await files()).to.deep.equal([`1-${RUN}-0.part`, `2-${NEXT_RUN}-0.part`, `2-${NEXT_RUN}.complete`])
    expect(describePart(join(directory, `2-${NEXT_RUN}-0.part`))?.before).to.deep.equal([1, RUN])
  })

  it('is on disk when its run ends on purpose, and that run does not count as one that has failed', async () => {
    await saveCompletely(open(), 1)
    const storage = open({ run: NEXT_RUN })
    storage.begin(read(1))
    expect(await files()).to.include(`1-${NEXT_RUN}.begun`)
    void storage.save({}, 2, 0)
    await storage.end()
    expect(readdirSync(directory)).to.have.members([`1-${RUN}-0.part`, `1-${RUN}.complete`, `2-${NEXT_RUN}-0.part`])
  })

  for (const [parts, expected] of [
    [2, [`1-${RUN}-1.part`]],
    [1, []],
  ] as const)
    it(`is ${parts === 1 ? 'not' : 'the only file'} written by the second rank of a host if a version has ${parts} of them`, async () => {
      await saveCompletely(open({ rank: 1, parts, isLeader: false }), 1)
      expect(await files()).to.deep.equal(expected)
    })

  it('tells whether the state has changed since the last save', async () => {
    const storage = open()
    const changes = []
    for (const [version, sum] of [1, 1, 2, 2].entries())
      changes.push((await storage.save({ sum }, version, version)).isChanged)
    expect(changes).to.deep.equal([true, false, true, false])
  })

  it('tells why it could not be written, and the next one is', async () => {
    const storage = open()
    rmSync(directory, { recursive: true })
    expect((await storage.save({ sum: 1 }, 1, 0)).problem).to.include('ENOENT')
    mkdirSync(directory)
    expect((await storage.save({ sum: 2 }, 2, 0)).problem).to.equal(undefined)
    expect(restoreState(read(2))).to.deep.equal({ sum: 2 })
  })

  it('leaves no descriptor open, so a job may save for weeks', async () => {
    const storage = open()
    storage.hold()
    await saveCompletely(storage, 1)
    read(1)
    storage.release()
    const targets = readdirSync('/proc/self/fd').map((fd) => readOr('', () => readlinkSync(`/proc/self/fd/${fd}`)))
    expect(targets.filter((target) => target.includes(basename(directory)))).to.deep.equal([])
  })
})
