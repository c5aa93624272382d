import { expect } from 'chai'
import type { RankMessage } from '../../../src/protocol/control.ts'
import { PendingDepartures } from '../../../src/bootstrap/peers.ts'
import type { Endpoint } from '../../../src/p2p/endpoint.ts'

describe('PendingDepartures', () => {
  let said: RankMessage[]
  let departed: string[]
  let received: number
  /** Messages that have arrived. Each look reads one. */
  let unread: number
  let isClosed: boolean
  let departures: PendingDepartures
  let onEvent: () => void

  beforeEach(() => {
    said = []
    departed = []
    received = unread = 0
    isClosed = false
    onEvent = () => {}
    const endpoint = {
      peers: {
        get: () => ({
          get messagesReceived() {
            return received
          },
        }),
      },
      look: () => {
        if (unread === 0) return
        unread--
        received++
      },
      departed: (rank: number, { how, detail }: { how: string; detail: string }) => {
        departed.push(`${rank} ${how}: ${detail}`)
        onEvent()
      },
    } as unknown as Endpoint
    departures = new PendingDepartures({
      endpoint: () => endpoint,
      say: (message) => {
        said.push(message)
        onEvent()
      },
      isClosed: () => isClosed,
    })
  })

  function event(): Promise<void> {
    return new Promise((resolve) => (onEvent = resolve))
  }

  it('tells at once of a rank that has left when all that it sent has come', () => {
    received = 3
    departures.farewell({ type: 'gone', rank: 1, how: 'ended', detail: 'normally', sent: 3 })
    expect(departed).to.deep.equal(['1 ended: normally'])
    expect(departures.areOpen).to.equal(false)
  })

  it('waits for what a rank has sent before it left', async () => {
    departures.farewell({ type: 'gone', rank: 1, how: 'exited', detail: 'exited with code 0', sent: 1 })
    expect(departed).to.deep.equal([])
    expect(departures.areOpen).to.equal(true)
    const told = event()
    received = 1
    // The look for it does not keep the process alive.
    const alive = setInterval(() => {}, 1000)
    await told
    clearInterval(alive)
    expect(departed).to.deep.equal(['1 exited: exited with code 0'])
    expect(departures.areOpen).to.equal(false)
    expect(departures.lostFrom).to.deep.equal([])
  })

  for (const [how, sent] of [
    ['exited', 5000],
    ['failed', undefined],
  ] as const)
    it(`reads all that has arrived from a rank that has ${how}, although no operation waits`, () => {
      unread = 5000
      departures.farewell({ type: 'gone', rank: 1, how, detail: 'so', sent })
      expect([received, departed]).to.deep.equal([5000, [`1 ${how}: so`]])
    })

  it('says what was lost when it does not come', async () => {
    const told = event()
    departures.farewell({ type: 'gone', rank: 1, how: 'exited', detail: 'exited with code 0', sent: 2 })
    const alive = setInterval(() => {}, 1000)
    await told
    clearInterval(alive)
    expect(departed).to.deep.equal(['1 exited: exited with code 0; 2 of its messages were lost'])
    expect(departures.lostFrom).to.deep.equal([1])
  })

  it('does not take a message for lost that has waited unread while this rank computed @more', async () => {
    const told = event()
    departures.farewell({ type: 'gone', rank: 1, how: 'exited', detail: 'exited with code 0', sent: 1 })
    // Node runs overdue timers in their order, and reads only after them.
    setTimeout(() => (received = 1), 500)
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1100)
    const alive = setInterval(() => {}, 1000)
    await told
    clearInterval(alive)
    expect(departed).to.deep.equal(['1 exited: exited with code 0'])
  })

  it('does not wait for the messages of a rank that has failed', () => {
    departures.farewell({ type: 'gone', rank: 1, how: 'failed', detail: 'was killed by SIGKILL', sent: 2 })
    expect(departed).to.deep.equal(['1 failed: was killed by SIGKILL'])
  })

  it('asks the launcher about a connection that broke, and is in doubt until it answers', async () => {
    const asked = event()
    departures.lost(2, 'connection ended', false)
    const alive = setInterval(() => {}, 1000)
    await asked
    clearInterval(alive)
    expect(said).to.deep.equal([{ type: 'cut', peer: 2, reason: 'connection ended' }])
    expect(departures.areOpen).to.equal(true)
    departures.farewell({ type: 'gone', rank: 2, how: 'ended', detail: 'normally', sent: 0 })
    expect(departures.areOpen).to.equal(false)
  })

  it('gives a peer that sends garbage up, and says so', async () => {
    const told = event()
    departures.lost(2, 'a header of kind 99', true)
    await told
    await Promise.resolve()
    expect(said).to.deep.equal([{ type: 'broken', reason: 'connection to rank 2: a header of kind 99' }])
    expect(departed).to.deep.equal(['2 garbled: a header of kind 99'])
  })

  it('says nothing of connections when this rank has ended', async () => {
    isClosed = true
    departures.lost(2, 'a header of kind 99', true)
    await Promise.resolve()
    expect([said, departed, departures.areOpen]).to.deep.equal([[], [], false])
  })
})
