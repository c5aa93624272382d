import { expect } from 'chai'
import { mock } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { readOr } from '../../../src/errors.ts'
import { lastingPart, PoolConnection, Topic } from '../../../src/tasks/pool-connection.ts'
import { ROOMS } from '../../../src/tasks/rooms.ts'

describe('the connection between a pool and a rank', () => {
  for (const isOpen of [true, false])
    it(`carries a large result ${isOpen ? 'in its file' : 'in the stream, if the pool cannot open the file'}`, () => {
      const results: unknown[] = []
      let streamed = 0
      const pool = new PoolConnection(
        'pool',
        () => {},
        (_kind, _id, _number, value) => results.push(value()),
      )
      const rank = new PoolConnection(
        'rank',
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

  for (const size of [1, 39, 41, 16_384, 2 ** 24])
    it(`reads its messages from pieces of ${size} bytes, though their memory is used again`, () => {
      const array = Float64Array.from({ length: 5000 }, (_, i) => i)
      const values = [undefined, 7, new Uint8Array(0), 'ü'.repeat(20_000), array, { array, n: 1 }, [/a/, array], 'end']
      const written: Buffer[] = []
      const rank = new PoolConnection(
        'rank',
        (bytes, length) => written.push(lastingPart(bytes, 0, length)),
        () => {},
      )
      for (const [id, value] of values.entries()) rank.send(Topic.result, id, id / 2, value)
      const read: unknown[] = []
      const pool = new PoolConnection(
        'pool',
        () => {},
        (kind, id, number, value) => read.push([kind, id, number, value()]),
      )
      const [stream, piece] = [Buffer.concat(written), Buffer.alloc(size)]
      for (let at = 0; at < stream.length; at += size) pool.receive(piece, stream.copy(piece, 0, at))
      expect(read).to.deep.equal(values.map((value, id) => [Topic.result, id, id / 2, value]))
    })

  for (const way of ['its file', 'the stream'])
    for (const shape of ['an array', 'an object'])
      it(`goes on in ${way} after it had no memory for ${shape}`, () => {
        const array = new Uint8Array(100_000).fill(7)
        const large = shape === 'an array' ? array : { array, other: array.slice() }
        const [results, written]: [unknown[], Buffer[]] = [[], []]
        const pool = new PoolConnection(
          'pool',
          () => {},
          (_kind, _id, _number, value) => results.push(readOr('refused', value)),
        )
        const rank = new PoolConnection(
          'rank',
          (bytes, length) => written.push(lastingPart(bytes, 0, length)),
          () => {},
        )
        const offer = way === 'its file' ? rank.createFile() : undefined
        if (offer !== undefined) pool.openFile(offer)
        const deliver = (): number => {
          const stream = Buffer.concat(written.splice(0))
          for (let at = 0; at < stream.length; at += 30_000) pool.receive(stream.subarray(at, at + 30_000))
          return stream.length
        }
        for (let id = 0; id < ROOMS; id++) for (const value of [large, id]) rank.send(Topic.result, id, 0, value)
        mock.method(Buffer, 'allocUnsafeSlow', () => {
          throw new RangeError('Array buffer allocation failed')
        })
        deliver()
        mock.restoreAll()
        rank.send(Topic.result, ROOMS, 0, large)
        const streamed = deliver()
        for (const side of [pool, rank]) side.close()
        expect(results).to.deep.equal([...Array.from({ length: ROOMS }, (_, id) => ['refused', id]).flat(), large])
        expect(streamed < array.length, 'the rooms are free again').to.equal(offer !== undefined)
      })

  it('lets a rank begin only the pieces that the pool has not withdrawn, also after later ones were sent', () => {
    const ignore = (): void => {}
    const [pool, rank] = [new PoolConnection('pool', ignore, ignore), new PoolConnection('rank', ignore, ignore)]
    const offer = rank.createFile()
    if (offer !== undefined) pool.openFile(offer)
    pool.send(Topic.call, 1)
    const isWithdrawn = pool.withdraw()
    pool.send(Topic.call, 2)
    const outcome = [isWithdrawn, rank.begin(1), rank.begin(2), pool.withdraw()]
    for (const side of [pool, rank]) side.close()
    expect(outcome).to.deep.equal([offer !== undefined, offer === undefined, true, false])
  })

  describe('while the pool polls', () => {
    /** What the rank has written and the pool has not read. */
    let stream: Buffer[] = []
    let results: unknown[] = []
    let pool: PoolConnection
    let rank: PoolConnection
    /** Only Linux has the file of the mailbox. */
    let hasMailbox = false
    const send = (result: unknown): void => rank.send(Topic.result, 1, 0, result)
    const deliver = (): void => pool.receive(Buffer.concat(stream.splice(0)))

    beforeEach(() => {
      stream = []
      pool = new PoolConnection(
        'pool',
        () => {},
        (_kind, _id, _number, value) => results.push(value()),
      )
      rank = new PoolConnection(
        'rank',
        (bytes, length) => stream.push(Buffer.from(bytes.subarray(0, length))),
        () => {},
      )
      const offer = rank.createFile()
      hasMailbox = offer !== undefined
      if (offer !== undefined) pool.openFile(offer)
      pool.expect(Infinity)
      send('in time')
      deliver()
      results = []
      pool.expect(Infinity)
    })

    afterEach(() => {
      for (const side of [pool, rank]) side.close()
    })

    it('carries a result without the stream', async () => {
      send({ answer: 42 })
      await setImmediate()
      expect(results).to.deep.equal(hasMailbox ? [{ answer: 42 }] : [])
      expect(stream).to.have.lengthOf(hasMailbox ? 0 : 1)
    })

    it('lets no message of the stream pass the one in the mailbox', () => {
      for (const result of [1, 2, 3]) send(result)
      deliver()
      expect(results).to.deep.equal([1, 2, 3])
    })

    it('lets no message of the mailbox pass one in the stream', async () => {
      send(1)
      send(2)
      await setImmediate()
      pool.expect(Infinity)
      send(3)
      await setImmediate()
      deliver()
      expect(results).to.deep.equal([1, 2, 3])
    })

    it('carries results of each size around that of the mailbox', async () => {
      const sent = Array.from({ length: 64 }, (_, less) => new Uint8Array(16 * 1024 - less).fill(less))
      for (const result of sent) {
        pool.expect(Infinity)
        send(result)
        await setImmediate()
        deliver()
      }
      expect(results).to.deep.equal(sent)
    })

    it('lets earlier callbacks of setImmediate run before it takes a message', async () => {
      void setImmediate().then(() => results.push('left'))
      pool.expect(Infinity)
      send(1)
      await setImmediate()
      deliver()
      expect(results).to.deep.equal(['left', 1])
    })

    it('stops after its time, and then gets its messages from the stream', async () => {
      pool.expect(0)
      await setImmediate()
      send(1)
      expect(stream).to.have.lengthOf(1)
    })
  })
})
