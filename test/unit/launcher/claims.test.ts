import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect } from 'chai'
import { describeOwner, StateLock } from '../../../src/launcher/claims.ts'

describe('the lock of a state, if its job ends during the claim', () => {
  const owner = describeOwner()
  const ignore = (): void => {}
  let directory = ''
  beforeEach(() => (directory = mkdtempSync(join(tmpdir(), 'zt-'))))
  afterEach(() => rmSync(directory, { recursive: true }))

  it('stays with the job on another host', async () => {
    const theirs = 'process 1 on elsewhere\njob\nhost\n1 1\n'
    writeFileSync(join(directory, 'lock'), theirs)
    const lock = new StateLock()
    const ready = lock.claim({ kind: 'claim', directory, owner, latest: undefined }, ignore)
    lock.close()
    await ready
    expect(readFileSync(join(directory, 'lock'), 'utf8')).to.equal(theirs)
    expect(lock.isHeld).to.equal(false)
  })

  it('does not outlast its release', async () => {
    const lock = new StateLock()
    const ready = lock.claim({ kind: 'claim', directory, owner, latest: undefined }, ignore)
    lock.obey({ type: 'saving', order: { kind: 'release', directory, owner, done: undefined } }, ignore, ignore)
    await ready
    expect(existsSync(join(directory, 'lock'))).to.equal(false)
    expect(lock.isHeld).to.equal(false)
  })
})
