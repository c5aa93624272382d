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
})
