import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { mock } from 'node:test'
import { expect } from 'chai'
import { Dealer } from '../../../src/tasks/dealer.ts'
import { PoolConnection, socketPath, Topic } from '../../../src/tasks/pool-connection.ts'
import { RankProcess } from '../../../src/tasks/rank-process.ts'

describe('a call that waits until a rank of another host reacts', () => {
  let directory: string
  let rank: RankProcess

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'zmpi-test-'))
    const pool = { dealer: new Dealer([]), file: '', limits: { concurrency: 2 }, say() {}, sharesQueue: () => false }
    rank = new RankProcess(pool, 0, socketPath(directory, 0), () => {})
    rank.tasks = ['first', 'second']
  })

  afterEach(() => {
    mock.restoreAll()
    rank.close()
    rmSync(directory, { recursive: true })
  })

  for (const length of [3, 100_000])
    it(`arrives with its ${length} bytes as they were, even if the pool has no memory by then`, () => {
      const received: unknown[] = []
      const otherSide = new PoolConnection(
        'rank',
        (bytes, size) => rank.connection.receive(bytes, size),
        (kind, id, number, value) => received.push([kind, id, number, value()]),
      )
      const deliver = (): void =>
        rank.exchange({ kind: 'exchange', reply: {} }, ({ pieces }) => {
          for (const piece of pieces as readonly Buffer[]) otherSide.receive(piece)
        })
      const array = new Uint8Array(length).fill(7)
      rank.send(5, { task: 'second', isCall: true, items: [[array]] }, false, true)
      array.fill(0)
      deliver()
      expect(received.splice(0)).to.deep.equal([[Topic.ask, 0, 0, undefined]])
      mock.method(Buffer, 'concat', () => {
        throw new RangeError('Array buffer allocation failed')
      })
      otherSide.send(Topic.reacts)
      mock.restoreAll()
      deliver()
      expect(received).to.deep.equal([[Topic.call, 5, 1, [new Uint8Array(length).fill(7)]]])
    })
})
