import { expect } from 'chai'
import { compareAccounts, settle, unsentOf, type Farewell } from '../../../src/launcher/ending.ts'

type Counts = [peer: number, messages: number][]

const says = (type: Farewell['type'], sent: Counts, received: Counts, confirmed: number[] = []): Farewell => {
  const account = { sent, received, confirmed, unreceived: [], collectives: [] }
  return type === 'ended' ? { ...account, type } : { ...account, type, code: 0, queued: 0 }
}
const NOTHING = { lost: [], late: [], miscounted: [] }
const loss = (messages: number) => [{ source: 0, destination: 1, messages }]

describe('the compareAccounts of all messages', () => {
  it('counts a message once whose pieces are lost', () => {
    const sender = { ...says('exiting', [[1, 2 + 2 * 256]], []), pieces: [[1, 2 * 256]] as const }
    expect(compareAccounts([sender, says('ended', [], [])]).lost).to.deep.equal([
      { source: 0, destination: 1, messages: 2 },
    ])
  })

  it('is even when what was sent has been received', () => {
    expect(
      compareAccounts([says('ended', [[1, 5]], [[1, 2]], [1]), says('exiting', [[0, 2]], [[0, 5]])]),
    ).to.deep.equal(NOTHING)
    expect(compareAccounts([])).to.deep.equal(NOTHING)
  })

  it('says nothing of those who have said nothing', () => {
    expect(compareAccounts([says('ended', [[1, 5]], [[1, 2]], [1]), undefined])).to.deep.equal(NOTHING)
  })

  it('knows what process.exit has thrown away', () => {
    const all = [says('exiting', [[1, 5]], []), says('ended', [], [[0, 3]])]
    expect(compareAccounts(all)).to.deep.equal({ ...NOTHING, lost: loss(2) })
  })

  it('blames process.exit only if the receiver has waited for the messages', () => {
    const after = (lostFrom: number[]) => [
      says('exiting', [[1, 5]], []),
      { ...says('exiting', [], [[0, 3]]), lostFrom },
    ]
    expect(compareAccounts(after([0]))).to.deep.equal({ ...NOTHING, lost: loss(2) })
    expect(compareAccounts(after([]))).to.deep.equal({ ...NOTHING, late: loss(2) })
  })

  it('counts no message as late of which only pieces are missing', () => {
    const sender = { ...says('ended', [[1, 60 + 20]], []), pieces: [[1, 20]] as const }
    const receiver = (messages: number) => ({
      ...says('exiting', [], [[0, messages + 5]]),
      piecesReceived: [[0, 5]] as const,
    })
    expect(compareAccounts([sender, receiver(60)])).to.deep.equal(NOTHING)
    expect(compareAccounts([sender, receiver(59)])).to.deep.equal({ ...NOTHING, late: loss(1) })
  })

  it('knows what came when its receiver had ended', () => {
    const all = [says('ended', [[1, 5]], []), says('ended', [], [])]
    expect(compareAccounts(all)).to.deep.equal({ ...NOTHING, late: loss(5) })
  })

  it('tells what was confirmed and is not there, and what came twice', () => {
    const ends = (received: Counts) => [says('ended', [[1, 5]], [], [1]), says('ended', [], received)]
    expect(compareAccounts(ends([[0, 4]]))).to.deep.equal({ ...NOTHING, miscounted: loss(1) })
    expect(compareAccounts(ends([]))).to.deep.equal({ ...NOTHING, miscounted: loss(5) })
    expect(compareAccounts(ends([[0, 6]]))).to.deep.equal({ ...NOTHING, miscounted: loss(-1) })
    expect(compareAccounts([says('ended', [], []), says('ended', [], [[0, 1]])])).to.deep.equal({
      ...NOTHING,
      miscounted: loss(-1),
    })
  })
})

describe('the messages that process.exit leaves unsent', () => {
  const sender = { ...says('ended', [], []), type: 'exiting', code: 0, queued: 7, awaited: [[1, 2]] } as const
  const running = { farewell: undefined, end: undefined, servesPool: false }

  it('include awaited ones while their receiver runs', () => {
    expect(unsentOf(sender, [running, running])).to.equal(7)
  })

  it('leave out awaited ones if their receiver has ended or died', () => {
    expect(unsentOf(sender, [running, { ...running, farewell: says('ended', [], []) }])).to.equal(5)
    expect(unsentOf(sender, [running, { ...running, end: { code: undefined, signal: 'SIGKILL' } }])).to.equal(5)
  })
})

describe('messages to a rank that serves a pool', () => {
  it('are not needed once rank 0 has called process.exit', () => {
    const failureOf = (servesPool: boolean) => {
      const dealer = { lastWord: says('exiting', [[1, 2]], []), isExpendable: false, servesPool: false }
      const lastWord = { ...says('ended', [], [[0, 1]]), lostFrom: [0] }
      return settle([dealer, { lastWord, isExpendable: true, servesPool }], true).failure?.kind
    }
    expect([true, false].map(failureOf)).to.deep.equal([undefined, 'lost'])
  })
})

describe('messages from a rank that may fail', () => {
  const unreceived = [{ source: 1, tag: 3, communicator: 'world', messages: 1 }]
  const leftoversOf = (receiver: Farewell['type'], expendable: number[]) => {
    const farewells = [{ ...says(receiver, [], [[1, 1]]), unreceived }, says('ended', [[0, 2]], [])]
    const ranks = farewells.map((lastWord, rank) => ({
      lastWord,
      isExpendable: expendable.includes(rank),
      servesPool: false,
    }))
    return settle(ranks, false).leftovers.messages.length
  }

  it('are not needed by a rank that has called process.exit', () => {
    expect(leftoversOf('exiting', [1])).to.equal(0)
    expect(leftoversOf('exiting', [])).to.equal(2)
  })

  it('are missed by a rank that has ended normally', () => {
    expect(leftoversOf('ended', [1])).to.equal(2)
  })
})
