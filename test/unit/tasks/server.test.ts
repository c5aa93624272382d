import { setTimeout } from 'node:timers/promises'
import { expect } from 'chai'
import type { Reply } from '../../../src/tasks/work.ts'
import { perform } from '../../../src/tasks/server.ts'

describe('the rank that runs a task', () => {
  it('refuses to return a generator, which could not travel', async () => {
    const tasks = {
      *count() {
        yield 1
      },
      async *countLater() {
        yield 1
      },
      make: async () => tasks.count(),
    }
    for (const task of Object.keys(tasks)) {
      const replies: Reply[] = []
      const send = (reply: Reply): boolean => replies.push(reply) > 0
      await perform(tasks, { task, isCall: true, items: [[]] }, { rank: 1, send })
      expect(replies).to.have.property('length', 1)
      expect(replies[0]?.thrown?.value)
        .to.be.instanceOf(TypeError)
        .and.have.property('message')
        .that.matches(new RegExp(`^${task} returns a generator, .* let it return an array`))
    }
  })

  it('answers for a task that throws a revoked proxy, such as a finished draft of immer', async () => {
    const { proxy, revoke } = Proxy.revocable(new Error(), {})
    revoke()
    const fail = (): never => {
      throw proxy
    }
    const replies: Reply[] = []
    const send = (reply: Reply): boolean => replies.push(reply) > 0
    await perform({ fail }, { task: 'fail', isCall: true, items: [[]] }, { rank: 1, send })
    expect(replies[0]?.thrown?.value).to.equal('<Revoked Proxy>')
  })

  it('gives each item its own result, although the task fills one object again and again', async () => {
    const [array, map, rows] = [
      new Float64Array(2),
      new Map<string, number>(),
      Array.from({ length: 2000 }, () => ({ n: 0 })),
    ]
    const tasks = {
      array: (n: number) => ({ values: array.fill(n) }),
      map: (n: number) => map.set('n', n),
      rows: (n: number) => rows.map((row) => Object.assign(row, { n })),
    }
    for (const [task, run] of Object.entries(tasks)) {
      const items = [1, 2, 3, 4]
      const all: unknown[] = []
      const send = ({ results }: Reply): boolean => all.push(...structuredClone(results)) > 0
      await perform(tasks, { task, isCall: false, items }, { rank: 1, send })
      expect(all, task).to.deep.equal(items.map((n) => structuredClone(run(n))))
    }
  })

  it('starts no further item if another piece has reached the limit of tasks while it sent results', async () => {
    let begun = 0
    const replies: Reply[] = []
    // Each result is sent at once, because the task takes longer than results may wait.
    const tasks = { slow: (n: number) => setTimeout(20, n) }
    const client = {
      rank: 1,
      onStart: () => void begun++,
      isFull: () => begun >= 2,
      send(reply: Reply): boolean {
        // This is the task of the other piece.
        if (replies.push(reply) === 1) begun++
        return true
      },
    }
    await perform(tasks, { task: 'slow', isCall: false, items: [1, 2, 3] }, client)
    expect(replies.flatMap(({ results }) => results)).to.deep.equal([1])
    expect(replies.at(-1)).to.include({ isLast: true, isFull: true })
  })
})
