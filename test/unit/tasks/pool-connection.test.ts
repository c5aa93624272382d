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

  it('lets a rank begin only the pieces that the pool has not withdrawn, also after later ones were sent', () => {
    const ignore = (): void => {}
    const [pool, rank] = [new PoolConnection(ignore, ignore), new PoolConnection(ignore, ignore)]
    const offer = rank.createFile()
    if (offer !== undefined) pool.openFile(offer)
    pool.send(Topic.call, 1)
    const isWithdrawn = pool.withdraw()
    pool.send(Topic.call, 2)
    const outcome = [isWithdrawn, rank.begin(1), rank.begin(2), pool.withdraw()]
    for (const side of [pool, rank]) side.close()
    expect(outcome).to.deep.equal([offer !== undefined, offer === undefined, true, false])
  })
})
