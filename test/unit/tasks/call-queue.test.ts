/** The moments in which the pool and a rank both use the queue, and what a call leaves behind there. */
import { expect } from 'chai'
import { CallQueue, takeCall } from '../../../src/tasks/call-queue.ts'
import { Dealer } from '../../../src/tasks/dealer.ts'
import { ROOMS } from '../../../src/tasks/rooms.ts'
import { FakeRooms } from './fake-rooms.ts'
import { codeOf, FakeWorker, Taker, TASKS, tasksOf } from './fake-workers.ts'

describe('the queue of calls that a pool shares with its ranks', () => {
  /** It needs a room. */
  const large = (n: number): Uint8Array => new Uint8Array(100_000).fill(n)
  let dealer: Dealer
  let rooms: FakeRooms
  let queue: CallQueue
  let tasks: ReturnType<typeof tasksOf>
  beforeEach(() => {
    dealer = new Dealer([])
    rooms = new FakeRooms()
    dealer.queue = queue = new CallQueue(rooms, TASKS)
    tasks = tasksOf(dealer)
  })

  /** Something happens once, while a rank reads the arguments of the call that it has taken. */
  function whileRankReads(act: () => void): void {
    rooms.load = (room) => {
      Reflect.deleteProperty(rooms, 'load')
      const value = rooms.load(room)
      act()
      return value
    }
  }

  const endings: Readonly<Record<string, (rank: Taker, controller: AbortController) => void>> = {
    'was done': (rank) => void rank.runAll(),
    'was given up': (_, controller) => controller.abort(),
    'went to a rank of another host': (rank) => {
      dealer.died(rank, 'was killed')
      const far = new FakeWorker(dealer, 'on another host')
      far.answer()
      dealer.died(far, 'has ended')
    },
    'has lost its rank while that read the arguments': (rank) => {
      whileRankReads(() => dealer.died(rank, 'was killed'))
      rank.take()
    },
  }
  for (const [how, end] of Object.entries(endings))
    it(`gets back the slot and the room of a call that ${how}`, async () => {
      // So many calls would fill the queue: its slots, its rooms and its bytes.
      for (let round = 0; round < 700; round++) {
        const rank = new Taker(dealer, rooms, 0)
        const controller = new AbortController()
        const call = tasks.task.run([large(round)], { signal: controller.signal }).catch(codeOf)
        expect(rooms.values, `in round ${round}`).to.have.property('size', 1)
        end(rank, controller)
        await call
        expect([rooms.values.size, queue.size, queue.isFull]).to.deep.equal([0, 0, false])
        dealer.died(rank, 'has ended')
      }
    })

  it('keeps the arguments of a call while its rank reads them, and counts the call once', async () => {
    const rank = new Taker(dealer, rooms, 0)
    const calls = [tasks.task(large(1))]
    whileRankReads(() => calls.push(tasks.other(large(2)), tasks.other(large(3))))
    rank.take()
    expect(rooms.values).to.have.property('size', 3)
    expect(dealer.state).to.include({ running: 1, waiting: 2 })
    rank.answer()
    rank.take()
    expect(rank.oldest?.task).to.equal('other')
    rank.runAll()
    expect(await Promise.all(calls)).to.deep.equal([1, 2, 3].map(large))
  })

  it('gives a rank that the pool has given up neither its call nor the next one in that slot', async () => {
    const rank = new Taker(dealer, rooms, 0)
    const lost = tasks.task(large(1)).catch(codeOf)
    let next: Taker | undefined
    whileRankReads(() => {
      dealer.died(rank, 'did not react')
      next = new Taker(dealer, rooms, 1)
      void tasks.task(2)
    })
    expect([rank.take(), takeCall(rooms, 0)]).to.deep.equal([undefined, undefined])
    expect([await lost, next?.runAll()]).to.deep.equal(['ERR_RANK_FAILED', [2]])
  })

  for (const [bytes, most] of [
    [100_000, ROOMS],
    [2 ** 24, 4],
  ] as const)
    it(`holds at most ${most} calls of ${bytes} bytes`, () => {
      // It computes, so it takes none of them.
      void new Taker(dealer, rooms, 0, 1000)
      const argument = new Uint8Array(bytes)
      for (let n = 0; n <= most; n++) void tasks.task(argument)
      expect(rooms.values).to.have.property('size', most)
    })
})
