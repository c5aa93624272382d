import { statSync } from 'node:fs'
import { expect } from 'chai'
import { RoomFile, ROOMS } from '../../../src/tasks/rooms.ts'
import { encodeRecord } from '../../../src/tasks/values.ts'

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
})
