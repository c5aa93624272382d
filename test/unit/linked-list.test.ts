import { expect } from 'chai'
import { Link, LinkedList } from '../../src/linked-list.ts'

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
