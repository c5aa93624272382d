import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { mock } from 'node:test'
import { expect } from 'chai'
import { Dealer } from '../../../src/tasks/dealer.ts'
import { Flag, PoolConnection, socketPath, Topic } from '../../../src/tasks/pool-connection.ts'
import { RankProcess } from '../../../src/tasks/rank-process.ts'
import { encodeRecord } from '../../../src/tasks/values.ts'

describe('a rank of another host, while its pool has no memory', () => {
  let directory: string
  let dealer: Dealer
  let rank: RankProcess

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'zmpi-test-'))
    dealer = new Dealer([])
    const pool = { dealer, file: '', limits: { concurrency: 2 }, say() {}, sharesQueue: () => false }
    rank = new RankProcess(pool, 0, socketPath(directory, 0), () => {})
    rank.tasks = ['first', 'second']
  })

  afterEach(() => {
    mock.restoreAll()
    rank.close()
    rmSync(directory, { recursive: true })
  })

  for (const length of [3, 100_000])
    it(`gets the ${length} bytes of a call as they were, though the call has waited until the rank reacted`, () => {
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

  for (const [what, kind, number, facts] of [
    ['a result', Topic.result, 3, {}],
    ['a result that keeps the place', Topic.resultAndNext, 3, { takesNext: true }],
    ['a reply of a piece that goes on', Topic.reply, 0, { isLast: false }],
    ['a last reply that keeps the place', Topic.last, Flag.takesNext, { takesNext: true }],
    ['the last reply of a full rank', Topic.last, Flag.isFull, { isFull: true }],
  ] as const)
    it(`goes on after ${what}, and the dealer learns all but the value`, () => {
      const replied = mock.method(dealer, 'replied')
      const otherSide = new PoolConnection(
        'rank',
        (bytes, size) => rank.connection.receive(bytes, size),
        () => {},
      )
      const send = otherSide.prepare(kind, 5, number, encodeRecord(new Uint8Array(100_000)))
      mock.method(Buffer, 'allocUnsafeSlow', () => {
        throw new RangeError('Array buffer allocation failed')
      })
      send()
      const [, id, reply] = replied.mock.calls[0]?.arguments ?? []
      const usual = { results: [], isLast: true, takesNext: false, isFull: false }
      expect({ takesNext: false, isFull: false, ...reply }).to.deep.include({ ...usual, ...facts })
      expect([id, rank.isEnded]).to.deep.equal([5, false])
      expect(reply?.unread?.message).to.match(/allocation failed/)
    })
})
