import { expect } from 'chai'
import { PoolConnection, Topic } from '../../../src/tasks/pool-connection.ts'

describe('the connection between a pool and a rank', () => {
  for (const isOpen of [true, false])
    it(`carries a large result ${isOpen ? 'in its file' : 'in the stream, if the pool cannot open the file'}`, () => {
      const results: unknown[] = []
      let streamed = 0
      const pool = new PoolConnection(
        () => {},
        (_kind, _id, _number, value) => results.push(value()),
      )
      const rank = new PoolConnection(
        (bytes, length) => {
          streamed += length
          pool.receive(bytes, length)
        },
        () => {},
      )
      const offer = rank.createFile()
      if (offer !== undefined) pool.openFile(isOpen ? offer : { ...offer, content: 'of another file' })
      const result = new Uint8Array(100_000).fill(7)
      rank.send(Topic.result, 1, 0, result)
      for (const side of [pool, rank]) side.close()
      expect(results).to.deep.equal([result])
      // Only Linux has such files.
      expect(streamed < result.length).to.equal(isOpen && offer !== undefined)
    })
})
