import { expect } from 'chai'
import { isAhead } from '../../../src/p2p/board-collectives.ts'
import type { SharedBoard } from '../../../src/transport/shared-memory/board.ts'
import { PEER, RankWithPeer } from '../../support/scripted-peer.ts'
import { SilentTransport } from '../../support/silent-transport.ts'

it('a board that is opened after a rank has ended knows of that', () => {
  const gone: number[] = []
  const board = { own: 0, size: 2, pieceBytes: 8, left: (rank: number) => gone.push(rank) } as unknown as SharedBoard
  const rank = new RankWithPeer(Object.assign(new SilentTransport(), { board: () => board }))
  rank.endpoint.departed(PEER, { how: 'failed', detail: 'killed' })
  rank.endpoint.assembly()
  expect(gone).to.deep.equal([PEER])
})

it('a rank that never waits does not seem to be ahead of the others after 2^30 collectives', () => {
  let told = 0
  const board = { own: 0, size: 2, pieceBytes: 8, enter: (calls: number) => (told = calls) } as unknown as SharedBoard
  const rank = new RankWithPeer(Object.assign(new SilentTransport(), { board: () => board }))
  const collectives = rank.endpoint.assembly()
  const last = 2 ** 30 + 256
  // All calls would take ten seconds.
  for (let call = 0; call <= last; call += 256) collectives?.called(0, call)
  // Another rank that waits for the next call would ask, and both would fail with ERR_MISMATCH.
  expect(isAhead(told, last + 1)).to.equal(false)
})
