import fs, { mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect } from 'chai'
import { createRendezvous, type Rendezvous } from '../../../../src/launcher/direct/rendezvous.ts'

const ADDRESS = { endpoints: ['tcp://127.0.0.1:1'], key: 'key' }

describe('the file where ranks meet', () => {
  const { openSync, fstatSync } = fs
  let directory = ''
  let path = ''
  let rendezvous: Rendezvous

  /** Replaces functions of `node:fs`. */
  function play(functions: object): void {
    Object.assign(fs, functions)
    syncBuiltinESMExports()
  }

  beforeEach(async () => {
    directory = mkdtempSync(join(tmpdir(), 'meeting-'))
    path = join(directory, 'zmpi-meeting')
    const meeting = { kind: 'file', path, isLocal: false } as const
    const engine = { name: 'test', job: '1', meeting, place: { rank: 0, size: 2 }, patience: 60 }
    rendezvous = (await createRendezvous(engine, undefined))[1]
  })
  afterEach(async () => {
    play({ openSync, fstatSync })
    await rendezvous.close?.()
    rmSync(directory, { recursive: true })
  })

  it('is found although NFS remembers that it was missing', async () => {
    let missing: unknown
    play({
      openSync(...words: Parameters<typeof openSync>) {
        if (words[0] === directory) missing = undefined
        if (words[0] !== path) return openSync(...words)
        try {
          if (missing === undefined) return openSync(...words)
        } catch (error) {
          missing = error
        }
        throw missing
      },
    })
    expect(await rendezvous.find().catch((error: unknown) => error)).to.have.nested.property('cause.code', 'ENOENT')
    await rendezvous.open?.(ADDRESS)
    expect(await rendezvous.find()).to.deep.equal(ADDRESS)
  })

  for (const [fault, facts] of Object.entries({ 'lets all read': { mode: 0o755 }, 'changes the owner': { uid: -2 } }))
    it(`is refused at once on a file system that ${fault}`, async () => {
      play({ fstatSync: (fd: number) => Object.assign(fstatSync(fd), facts) })
      const error = await rendezvous.open?.(ADDRESS).catch((reason: unknown) => reason)
      expect(String(error)).to.include(`cannot write ${path}`).and.include('ZMPI_RENDEZVOUS=host:port')
      expect(readdirSync(directory)).to.deep.equal([])
    })
})
