import { expect } from 'chai'
import { AddressBook } from '../../../src/bootstrap/peers.ts'
import type { RankMessage } from '../../../src/protocol/control.ts'

describe('AddressBook', () => {
  let said: RankMessage[]
  let isHeld: boolean
  /** What the launcher will say to a rank that blocks. */
  let answers: (() => void)[]
  let book: AddressBook

  beforeEach(() => {
    said = []
    isHeld = false
    answers = []
    book = new AddressBook(
      (message) => said.push(message),
      (held) => (isHeld = held),
      () => {
        const answer = answers.shift()
        answer?.()
        return answer !== undefined
      },
    )
  })

  async function reasonOf(address: Promise<string>): Promise<string> {
    return await address.then(
      (found) => `found ${found}`,
      (error: unknown) => (error as Error).message,
    )
  }

  it('asks at once for all that is wanted in one turn, for each rank once', async () => {
    const wanted = [book.locate(3), book.locate(5), book.locate(3)]
    await Promise.resolve()
    expect(said).to.deep.equal([{ type: 'where', ranks: [3, 5] }])
    book.found(3, 'ipc://three')
    book.found(5, 'ipc://five')
    expect(await Promise.all(wanted)).to.deep.equal(['ipc://three', 'ipc://five', 'ipc://three'])
  })

  it('asks again for what is wanted later', async () => {
    void book.locate(1)
    await Promise.resolve()
    void book.locate(2)
    await Promise.resolve()
    expect(said).to.deep.equal([
      { type: 'where', ranks: [1] },
      { type: 'where', ranks: [2] },
    ])
  })

  it('keeps the process alive until the last answer has come', () => {
    expect([book.isAsking, isHeld]).to.deep.equal([false, false])
    void book.locate(1)
    void book.locate(2)
    book.found(1, 'ipc://one')
    expect([book.isAsking, isHeld]).to.deep.equal([true, true])
    book.found(2, 'ipc://two')
    expect([book.isAsking, isHeld]).to.deep.equal([false, false])
  })

  it('blocks until each rank has an address or has left, for a process that exits', () => {
    const found: string[] = []
    for (const rank of [1, 2, 3]) void book.locate(rank).catch(() => {})
    answers = [() => book.found(2, 'ipc://two'), () => book.gone(1, 'ended'), () => book.found(3, 'ipc://three')]
    book.locateNow((rank, address) => found.push(`${rank} ${address}`), true)
    expect(said).to.deep.equal([{ type: 'where', ranks: [1, 2, 3] }])
    expect(found).to.deep.equal(['2 ipc://two', '3 ipc://three'])
  })

  it('tells a process that exits whether a rank may still be starting, and asks only once', () => {
    expect([1, 2, 1].map((rank) => book.isUnheardOf(rank))).to.deep.equal([true, true, true])
    expect(said).to.have.length(2)
    // Nobody must wait for the addresses of these ranks.
    expect(book.isAsking).to.equal(false)
    answers = [() => book.found(2, 'ipc://two'), () => book.gone(1, 'ended')]
    expect([1, 2].map((rank) => book.isUnheardOf(rank))).to.deep.equal([false, false])
  })

  it('passes on the addresses that it has read meanwhile', () => {
    const found: string[] = []
    void book.locate(3)
    answers = [() => book.found(3, 'ipc://three')]
    book.isUnheardOf(1)
    book.locateNow((rank, address) => found.push(`${rank} ${address}`), true)
    expect(found).to.deep.equal(['3 ipc://three'])
  })

  it('blocks no longer than the launcher lives', () => {
    void book.locate(1)
    book.locateNow(() => expect.fail('found'), true)
    expect(book.isAsking).to.equal(true)
  })

  it('fails for a rank that leaves or has left, without asking for the latter', async () => {
    const before = book.locate(4)
    await Promise.resolve()
    book.gone(4, 'failed')
    expect(await reasonOf(before)).to.equal('rank 4 has failed')
    expect(await reasonOf(book.locate(4))).to.equal('rank 4 has failed')
    expect(said).to.have.length(1)
    expect(isHeld).to.equal(false)
  })
})
