import { expect } from 'chai'
import { encodeCalls, RECORDED, type Batch, type RecordedOperation } from '../../../src/insight/record.ts'
import { computeStatistics, renderStatistics, type Statistics } from '../../../src/insight/statistics.ts'
import { joinRecordings, Recording, type Timeline } from '../../../src/insight/timeline.ts'
import { renderPage, renderTraceEvents } from '../../../src/launcher/insight.ts'

interface Call {
  readonly operation: RecordedOperation
  readonly start: number
  readonly end: number
  readonly peer?: number
  readonly tag?: number
  readonly bytes?: number
  readonly count?: number
}

interface Rank {
  readonly calls: readonly Call[]
  /** The time on this rank's clock when the first rank's clock shows 0. */
  readonly clock?: number
  readonly host?: number
  /** Milliseconds that its batch takes to the launcher. */
  readonly delay?: number
  readonly place?: string
  readonly mark?: string
}

/** A job of 1 s in which each rank has recorded these calls, in ms. */
function timeline(...ranks: readonly Rank[]): Timeline {
  return joinRecordings(
    ranks.map(({ calls, clock = 0, host = 0, delay = 7 * host, place = 'program.ts:1', mark }, rank) => {
      const recording = new Recording(rank, host)
      const numbers = calls.flatMap(({ operation, start, end, peer = -1, tag = 0, bytes = 0, count = 1 }) => {
        const [from, to] = [start + clock, end + clock]
        return [RECORDED.indexOf(operation), 0, 0, peer, tag, bytes, from, to, count, from]
      })
      const batch: Batch = {
        calls: encodeCalls(Float64Array.from(numbers)),
        places: [place],
        communicators: [{ id: 'world', rank }],
        spans: mark === undefined ? [] : [{ name: mark, start: clock + 1, duration: 2 }],
        pending: '',
        dropped: 0,
        started: clock,
        now: clock + 1000,
      }
      recording.add(batch, 12_345 + 1000 + delay)
      return recording
    }),
  )
}

function statistics(...ranks: readonly Rank[]): Statistics {
  return computeStatistics(timeline(...ranks))
}

describe('the time line of a job', () => {
  it('says for how long a receive has waited for its sender, and how long the message took', () => {
    const [sender, receiver] = statistics(
      { calls: [{ operation: 'send', peer: 1, start: 400, end: 400.01 }] },
      { calls: [{ operation: 'receive', peer: 0, start: 100, end: 500 }] },
    ).ranks
    expect(receiver).to.deep.include({ waiting: 0.3, moving: 0.1, work: 0.6, messages: 1 })
    expect(sender?.waiting).to.equal(0)
  })

  it('tells of messages that never came, and takes no later message for them', () => {
    const receive = { operation: 'receive', peer: 0 } as const
    const { ranks, places } = statistics(
      { calls: [{ operation: 'send', peer: 1, start: 900, end: 900 }] },
      { place: 'late.ts:1', calls: [{ ...receive, start: 100, end: 400, count: 0 }] },
      { place: 'late.ts:2', calls: [{ ...receive, peer: -1, start: 100, end: 300, count: 0 }] },
    )
    expect(ranks[1]).to.deep.include({ waiting: 0.3, moving: 0, messages: 0 })
    expect(ranks[2]).to.deep.include({ waiting: 0.2, moving: 0, messages: 0 })
    expect(places.map(({ cause }) => cause)).to.deep.equal(['no message came from rank 0', 'no message came'])
  })

  it('shows on the page who sends to whom, by messages and by exchanges', () => {
    const sent = { calls: [{ operation: 'send', peer: 0, start: 1, end: 2, bytes: 8 }] } as const
    const exchanged = { operation: 'send', peer: 1, tag: -1, start: 0, end: 0, bytes: 300, count: 3 } as const
    const received = { calls: [exchanged, { operation: 'receive', peer: 1, start: 1, end: 2 }] } as const
    const joined = timeline(received, sent)
    expect(renderPage('', joined, computeStatistics(joined))).to.include('"traffic":[[0,1,3,300],[1,0,1,8]]')
  })

  it('counts an exchange once, and not its messages', () => {
    const exchange = { operation: 'exchange', start: 0, end: 500, bytes: 300 } as const
    const sent = { operation: 'send', peer: 1, tag: -1, start: 0, end: 0, bytes: 300, count: 2 } as const
    const { ranks, places } = statistics({ calls: [sent, exchange] })
    expect(ranks[0]).to.deep.include({ messages: 0, collectives: 1, bytes: 300 })
    expect(places.map(({ operation }) => operation)).to.deep.equal(['exchange'])
  })

  it('names the rank that comes late to a collective', () => {
    const late = (start: number): Rank => ({ calls: [{ operation: 'allreduce', start, end: 510 }] })
    const { places } = statistics(late(100), late(500), late(100))
    expect(places[0]).to.deep.include({ operation: 'allreduce', waitedFor: 1 })
    expect(places[0]?.cause).to.equal('rank 1 comes 400 ms late to allreduce')
  })

  it('names the late rank also where the others get no core in time', () => {
    const late = (start: number): Rank => ({ calls: [{ operation: 'allreduce', start, end: 900 }] })
    const { places } = statistics(late(100), late(300), late(100))
    expect(places[0]).to.deep.include({ waitedFor: 1, cause: 'rank 1 comes 200 ms late to allreduce' })
  })

  it('sees that ranks work one after the other', () => {
    const { places } = statistics(
      { calls: [{ operation: 'send', peer: 1, start: 300, end: 300.01 }] },
      {
        calls: [
          { operation: 'receive', peer: 0, start: 0, end: 301 },
          { operation: 'send', peer: 2, start: 600, end: 600.01 },
        ],
      },
      { calls: [{ operation: 'receive', peer: 1, start: 0, end: 601 }] },
    )
    expect(places[0]?.cause).to.contain('rank 1 sends').and.to.contain('the ranks work one after the other')
  })

  it('sees too many small messages', () => {
    const calls = (operation: 'send' | 'receive', peer: number): Rank => ({
      calls: [{ operation, peer, start: 100, end: 900, count: 50_000, bytes: 400_000 }],
    })
    const [place] = statistics(calls('send', 1), calls('receive', 0)).places
    expect(place?.cause).to.equal('50,000 calls with 8 B each: send fewer and larger messages')
  })

  it('matches messages by tag, in their order', () => {
    const { transfers } = timeline(
      {
        calls: [
          { operation: 'send', peer: 1, tag: 1, start: 1, end: 2 },
          { operation: 'send', peer: 1, tag: 2, start: 3, end: 4 },
          { operation: 'send', peer: 1, tag: 1, start: 5, end: 6 },
        ],
      },
      {
        calls: [
          { operation: 'receive', peer: 0, tag: 2, start: 10, end: 11 },
          { operation: 'receive', peer: 0, tag: 1, start: 12, end: 13 },
          { operation: 'receive', peer: 0, tag: 1, start: 14, end: 15 },
        ],
      },
    )
    expect(transfers.map(({ send, receive }) => [send.start, receive.start])).to.have.deep.members([
      [1, 12],
      [3, 10],
      [5, 14],
    ])
  })

  it('finds the clocks of other hosts from messages in both directions', () => {
    const { ranks, transfers } = timeline(
      {
        calls: [
          { operation: 'send', peer: 1, start: 100, end: 100.01 },
          { operation: 'receive', peer: 1, start: 200, end: 300.1 },
        ],
      },
      {
        clock: 5_000_000,
        host: 1,
        calls: [
          { operation: 'receive', peer: 0, start: 0, end: 100.1 },
          { operation: 'send', peer: 0, start: 300, end: 300.01 },
        ],
      },
    )
    expect(ranks[1]?.calls[0]?.end).to.be.closeTo(100.1, 0.01)
    for (const { send, receive } of transfers) expect(receive.end).to.be.above(send.start)
  })

  it('finds the clock of a host that only receives from the quickest report of its ranks', () => {
    const other = { clock: 5_000_000, host: 1 }
    const { ranks } = timeline(
      { delay: 1, calls: [{ operation: 'send', peer: 1, start: 100, end: 100.01 }] },
      { ...other, delay: 80, calls: [{ operation: 'receive', peer: 0, start: 0, end: 100.1 }] },
      { ...other, delay: 2, calls: [] },
    )
    expect(ranks[1]?.calls[0]?.end).to.be.closeTo(101.1, 0.01)
  })

  it('puts ranks that are alike on one line of the table', () => {
    const ranks = Array.from({ length: 64 }, (_, rank) => ({
      calls: [{ operation: 'barrier', start: rank === 63 ? 800 : 100, end: 801 } as const],
    }))
    const lines = renderStatistics(statistics(...ranks)).split('\n')
    expect(lines[1]).to.match(/^ *0–62 /)
    expect(lines[2]).to.match(/^ *63 /)
    expect(lines.every((line) => line.length <= 100)).to.equal(true)
  })
})

describe('a trace', () => {
  const hostile = '</script><img src=x onerror=alert(1)>'
  const job = timeline(
    { calls: [{ operation: 'send', peer: 1, start: 1, end: 2 }], place: `${hostile}:3`, mark: hostile },
    { calls: [{ operation: 'receive', peer: 0, start: 1, end: 3 }] },
  )

  it('is JSON in the Trace Event Format, with an arrow for each message', () => {
    const { traceEvents } = JSON.parse([...renderTraceEvents(job)].join('')) as {
      traceEvents: { ph: string; id?: number }[]
    }
    const phases = traceEvents.map(({ ph }) => ph)
    expect(phases.filter((phase) => phase === 'X')).to.have.length(3)
    expect(phases).to.include('s').and.to.include('f')
  })

  it('as a page keeps the text of users text', () => {
    const page = renderPage(hostile, job, computeStatistics(job))
    expect(page).not.to.contain('<img')
    expect(page.match(/<\/script>/g)).to.have.length(3)
    expect(page).not.to.match(/__[A-Z]+__|https?:/)
  })
})
