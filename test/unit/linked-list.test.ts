import { expect } from 'chai'
import { IdMap, Link, LinkedList } from '../../src/linked-list.ts'
import { Random } from '../support/random.ts'

function listOf(...values: string[]): { list: LinkedList<string>; link: (value: string) => Link<string> } {
  const list = new LinkedList<string>()
  const links = new Map(values.map((value) => [value, new Link(value)]))
  for (const link of links.values()) list.add(link)
  return { list, link: (value) => links.get(value) as Link<string> }
}

describe('a linked list', () => {
  for (const gone of ['a', 'b', 'c'])
    it(`keeps its order when ${gone} of a, b, c leaves and comes again`, () => {
      const { list, link } = listOf('a', 'b', 'c')
      const others = ['a', 'b', 'c'].filter((value) => value !== gone)
      expect([list.delete(link(gone)), list.delete(link(gone))]).to.deep.equal([true, false])
      expect([list.size, ...list]).to.deep.equal([2, ...others])
      list.add(link(gone))
      expect([list.size, ...list]).to.deep.equal([3, ...others, gone])
    })

  it('keeps the others when two neighbours leave', () => {
    const { list, link } = listOf('a', 'b', 'c', 'd')
    for (const gone of ['b', 'c']) list.delete(link(gone))
    expect([list.size, ...list]).to.deep.equal([2, 'a', 'd'])
  })

  it('leaves a link in its place if it is added again', () => {
    const { list, link } = listOf('a', 'b')
    list.add(link('a'))
    expect([list.size, ...list]).to.deep.equal([2, 'a', 'b'])
  })

  it('takes a link from another list, which then cannot delete it', () => {
    const { list, link } = listOf('a', 'b')
    const other = new LinkedList<string>()
    other.add(link('a'))
    expect(list.delete(link('a'))).to.equal(false)
    expect([list.size, ...list]).to.deep.equal([1, 'b'])
    expect([other.size, ...other]).to.deep.equal([1, 'a'])
  })

  it('finds the earliest value that passes a test', () => {
    const { list } = listOf('a', 'b', 'c')
    expect([list.find((value) => value > 'a'), list.find((value) => value > 'c')]).to.deep.equal(['b', undefined])
  })

  it('lets a loop delete its own value and later ones', () => {
    const { list, link } = listOf('a', 'b', 'c')
    const seen: string[] = []
    for (const value of list) {
      seen.push(value)
      for (const gone of [value, 'b']) list.delete(link(gone))
    }
    expect([list.size, ...seen]).to.deep.equal([0, 'a', 'c'])
  })

  it('lets a link that has left keep no other one alive', () => {
    const { list, link } = listOf('a', 'b', 'c')
    list.delete(link('b'))
    expect(link('b')).to.deep.equal(new Link('b'))
  })
})

describe('a map of ids', () => {
  const IDS: Record<string, (n: number) => number> = {
    'that count up': (n) => n,
    'that share their last bits': (n) => n * 1024,
    'that differ only beyond 32 bits': (n) => 2 ** 32 * (n % 4) + (n >> 2),
  }
  for (const [kind, idOf] of Object.entries(IDS))
    it(`holds what a Map holds, for ids ${kind}`, () => {
      const random = new Random(1)
      const [map, model] = [new IdMap<number>(), new Map<number, number>()]
      const ids = Array.from({ length: 40 }, (_, n) => idOf(n))
      for (let step = 0; step < 1000; step++) {
        const id = random.pick(ids)
        model.delete(id)
        // It fills and empties in turns.
        if (step % 500 < 200 && random.chance(0.8)) {
          map.set(id, step)
          model.set(id, step)
        } else map.delete(id)
        const values = [...model.values()]
        expect([map.size, map.first, ...map]).to.deep.equal([model.size, values[0], ...values])
        expect(ids.filter((one) => map.get(one) !== model.get(one) || map.has(one) !== model.has(one))).to.be.empty
      }
    })

  it('takes new values after it was cleared', () => {
    const map = new IdMap<string>()
    for (let id = 0; id < 20; id++) map.set(id, 'old')
    map.clear()
    map.set(9, 'new')
    expect([map.has(1), map.get(9), ...map]).to.deep.equal([false, 'new', 'new'])
  })
})
