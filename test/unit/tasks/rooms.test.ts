import { readFileSync, statSync } from 'node:fs'
import { mock } from 'node:test'
import { expect } from 'chai'
import { RoomFile, ROOMS } from '../../../src/tasks/rooms.ts'
import { encodeRecord } from '../../../src/tasks/values.ts'
import { loadNative, type Native } from '../../../src/transport/native.ts'

describe('the rooms of a pool', () => {
  for (const [bytes, count, kept] of [
    [1_000_000, ROOMS, 64],
    [2_000_000, ROOMS, 68],
    [5_000_000, 20, 70],
    [33_000_000, 4, 99],
    [34_000_000, 2, 0],
  ] as const)
    it(`keep ${kept} MB after a burst of values of ${bytes} bytes`, () => {
      const file = RoomFile.create()
      expect(file !== undefined, 'only Linux has such files').to.equal(process.platform === 'linux')
      if (file === undefined) return
      const record = encodeRecord(new Uint8Array(bytes))
      const rooms = Array.from({ length: count }, () => file.store(record) as number)
      for (const room of rooms) file.discard(room)
      const { blocks } = statSync(file.offer.path)
      file.close()
      expect((512 * blocks) / 1e6).to.be.closeTo(kept, 1)
    })

  it('stay free if the process has no addresses left for them', () => {
    const file = RoomFile.create()
    expect(file !== undefined, 'only Linux has such files').to.equal(process.platform === 'linux')
    if (file === undefined) return
    const record = encodeRecord(new Uint8Array(100_000))
    const refusal = mock.method(loadNative() as Native, 'mapOver', () => {
      throw new Error('no addresses')
    })
    try {
      expect(() => file.store(record)).to.throw('no addresses')
      refusal.mock.restore()
      expect(file.store(record)).to.equal(1)
    } finally {
      refusal.mock.restore()
      file.close()
    }
  })

  it('carry long values of changing lengths, soon without a read or write, also after another file has been closed', () => {
    /** Bytes that system calls have read and written for this process. */
    const bytesOfCalls = (): number =>
      [...readFileSync('/proc/self/io', 'latin1').matchAll(/char: (\d+)/g)].reduce((sum, [, n]) => sum + Number(n), 0)
    let fill = 0
    for (let files = 0; files < 2; files++) {
      const writer = RoomFile.create()
      expect(writer !== undefined, 'only Linux has such files').to.equal(process.platform === 'linux')
      if (writer === undefined) return
      const reader = RoomFile.open(writer.offer) as RoomFile
      let before = { sent: Buffer.alloc(0), got: Buffer.alloc(0) }
      const needsCalls = (megabytes: number): boolean => {
        const [sent, begun] = [Buffer.alloc(megabytes * 1e6, ++fill), bytesOfCalls()]
        const room = writer.store(encodeRecord(fill % 2 === 0 ? sent : { sent })) as number
        const value = reader.load(room) as typeof sent | typeof before
        const got = Buffer.isBuffer(value) ? value : value.sent
        reader.discard(room)
        reader.free(room)
        expect([got.equals(sent), before.got.equals(before.sent)]).to.deep.equal([true, true])
        before = { sent, got }
        return bytesOfCalls() - begun >= sent.length
      }
      for (let values = 0; values < 40; values++) needsCalls(5)
      // New memory needs a write: for 9 MB, for 34 MB, and when the room has given all back after that.
      expect([5, 1, 9, 8, 34, 8].map(needsCalls)).to.deep.equal([false, false, true, false, true, true])
      reader.close()
      writer.close()
    }
  })
})
