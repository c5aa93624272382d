import { expect } from 'chai'
import { balancedBlock, balancedCounts, overlapOf } from '../../../src/collectives/blocks.ts'

describe('balancedBlock', () => {
  it('is where the block of one rank lies', () => {
    const blocks = (length: number, size: number, width?: number): number[][] =>
      Array.from({ length: size }, (_, rank) => Object.values(balancedBlock(length, { rank, size }, width)))
    // prettier-ignore
    expect(blocks(10, 4)).to.deep.equal([[0, 3], [3, 3], [6, 2], [8, 2]])
    // prettier-ignore
    expect(blocks(12, 3, 3)).to.deep.equal([[0, 6], [6, 3], [9, 3]])
    expect(() => balancedBlock(10, { rank: 4, size: 4 })).to.throw(RangeError, 'rank is 4; legal: a rank 0 … 3')
    expect(() => balancedBlock(10, 4 as never)).to.throw(TypeError, 'place is 4; legal: a communicator')
  })
})

describe('balancedCounts', () => {
  it('deals out elements evenly, the longer blocks first', () => {
    expect(balancedCounts(10, 4)).to.deep.equal([3, 3, 2, 2])
    expect(balancedCounts(2, 3)).to.deep.equal([1, 1, 0])
    expect(balancedCounts(0, 2)).to.deep.equal([0, 0])
  })
  it('keeps rows whole', () => {
    expect(balancedCounts(12, 3, 3)).to.deep.equal([6, 3, 3])
    expect(balancedCounts(3, 2, 3)).to.deep.equal([3, 0])
  })
  it('names an argument that is wrong, its value and what is legal', () => {
    expect(() => balancedCounts(-1, 2)).to.throw(RangeError, 'length is -1; legal: a whole number from 0 on')
    expect(() => balancedCounts(4, 0)).to.throw(RangeError, 'size is 0; legal: a whole number from 1 on')
    expect(() => balancedCounts(4, 2, 3)).to.throw(RangeError, 'width is 3, length has 4 elements')
    expect(() => balancedCounts('4' as never, 2)).to.throw(TypeError, 'length is "4"; legal')
  })
})

describe('blocks in any place', () => {
  it('overlap when they share elements; empty ones never do', () => {
    const overlap = (counts: number[], starts: number[]) => overlapOf({ counts, starts, length: 7 })
    expect(overlap([2, 2, 2], [4, 0, 2])).to.equal(undefined)
    expect(overlap([2, 0, 2], [4, 5, 2])).to.equal(undefined)
    expect(overlap([2, 2, 3], [4, 0, 2])).to.deep.equal([2, 0])
  })
})
