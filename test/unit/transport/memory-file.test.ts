import { execFileSync } from 'node:child_process'
import { closeSync, constants, mkdtempSync, openSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect } from 'chai'
import { createFile, openFile } from '../../../src/transport/shared-memory/memory-file.ts'

describe('an offer of a file in memory', () => {
  // In another container, the same process number and descriptor may be any file.
  it('leaves a pipe alone that has its path', () => {
    const directory = mkdtempSync(join(tmpdir(), 'zmpi-offer-'))
    const path = join(directory, 'pipe')
    const { file, offer } = createFile() ?? expect.fail('there is no file in memory')
    try {
      execFileSync('mkfifo', [path])
      expect(openFile({ ...offer, path })).to.equal(undefined)
      // This fails only while nobody has the pipe open.
      expect(() => closeSync(openSync(path, constants.O_WRONLY | constants.O_NONBLOCK))).to.throw('ENXIO')
    } finally {
      closeSync(file)
      rmSync(directory, { recursive: true })
    }
  })
})
