import { expect } from 'chai'
import { allgatherShared } from '../../../src/collectives/allgather.ts'
import { foldShared } from '../../../src/collectives/reduce-on-board.ts'
import { alltoallShared } from '../../../src/collectives/alltoall.ts'
import { broadcastShared } from '../../../src/collectives/broadcast.ts'
import type { Board } from '../../../src/collectives/board.ts'
import type { Channel } from '../../../src/collectives/channel.ts'

const channel = { rank: 1, size: 2 } as Channel
const WRONG = new Error('a piece of another length')

/** Where each rank waits for the others, whose pieces then are not what is due. */
function disappointing(): { board: Board; failures: unknown[] } {
  const failures: unknown[] = []
  const disappoint = (): never => {
    throw WRONG
  }
  const board = {
    pieceBytes: 1024,
    begin: () => undefined,
    exchange: () => Promise.resolve(),
    record: () => Promise.resolve(),
    view: disappoint,
    read: disappoint,
    fail: (_: object, error: unknown) => {
      failures.push(error)
      return Promise.reject(error)
    },
  } as unknown as Board
  return { board, failures }
}

describe('a collective in shared memory', () => {
  const four = new Float64Array(4)
  const calls: Readonly<Record<string, (board: Board) => Promise<unknown>>> = {
    'an allreduce of an array': (board) => foldShared(channel, board, four, () => {}),
    'an allgather': (board) => allgatherShared(channel, board, [four, four]),
    'an alltoall': (board) => alltoallShared(channel, board, four, new Float64Array(4)),
    'a broadcast': (board) => broadcastShared(channel, board, four, 0),
  }
  // The channel may be that of the next call before a second time.
  for (const [name, call] of Object.entries(calls))
    it(`fails once: ${name} that had to wait`, async () => {
      const { board, failures } = disappointing()
      const outcome = await call(board).catch((error: unknown) => error)
      expect([outcome, failures]).to.deep.equal([WRONG, [WRONG]])
    })
})
