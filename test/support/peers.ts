/** The peers of a process that has no endpoint, and what they share. */
import { Delivery } from '../../src/p2p/delivery.ts'
import { Disagreement } from '../../src/p2p/disagreement.ts'
import { FailedCalls } from '../../src/p2p/failed-calls.ts'
import { OpenSends, SendClock, SendBuffer } from '../../src/p2p/outgoing.ts'
import { Peers } from '../../src/p2p/peer.ts'
import { CallSites } from '../../src/p2p/operation.ts'
import { Outstanding, PollBeforePost } from '../../src/p2p/waits.ts'
import type { Transport } from '../../src/transport/transport.ts'
import { Codec } from '../../src/wire/codec.ts'
import { Header } from '../../src/wire/header.ts'

export interface TestPeers {
  readonly peers: Peers
  readonly open: OpenSends
  readonly outstanding: Outstanding
  readonly disagreement: Disagreement
  readonly delivery: Delivery
  readonly codec: Codec
}

export function makePeers(transport: Transport, budgetBytes = 1 << 20): TestPeers {
  const codec = new Codec()
  const outstanding = new Outstanding(transport, new PollBeforePost())
  const open = new OpenSends(outstanding, new SendBuffer(budgetBytes), new SendClock(transport, () => false))
  const disagreement: Disagreement = new Disagreement(
    0,
    (rank) => peers.get(rank),
    () => [],
    outstanding,
  )
  const delivery = new Delivery(codec, outstanding, disagreement)
  const peers: Peers = new Peers({
    transport,
    windowBytes: 1 << 20,
    windowSlots: 16,
    spareCredit: { bytes: budgetBytes },
    header: new Header(),
    messages: { eager: () => {}, announce: () => undefined, withdrawn: () => {} },
    disagreement,
    failedCalls: new FailedCalls(
      0,
      (rank) => peers.get(rank),
      () => {},
    ),
    open,
    sites: new CallSites(new Map()),
    outstanding,
    delivery,
  })
  return { peers, open, outstanding, disagreement, delivery, codec }
}
