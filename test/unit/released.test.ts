import { expect } from 'chai'
import { compare } from '../released/outcomes.ts'

describe('the comparison with the release', () => {
  it('finds another result, another error code, a refusal and a call that no longer ends', () => {
    const before = { a: 'gives 1', b: 'fails with ERR_TIMEOUT', c: 'gives 1', d: 'gives 1', same: 'gives 1' }
    const now = { a: 'gives 2', b: 'fails with ERR_ABORTED', c: 'is refused: TypeError', same: 'gives 1' }
    expect(compare(before, now).broken.map((text) => text[0])).to.deep.equal(['a', 'b', 'c', 'd'])
  })

  it('lets a later release accept what was refused', () => {
    expect(compare({ a: 'is refused: TypeError' }, { a: 'gives 1' })).to.deep.equal({
      promised: 0,
      intended: 0,
      broken: [],
    })
  })

  it('excuses a case only for the outcome that is intended', () => {
    const name = 'receive: 1 = noDoubles'
    const brokenBy = (now: string): number => compare({ [name]: 'gives 1' }, { [name]: now }).broken.length
    expect(['is refused: TypeError: options is a Float64Array', 'gives 2'].map(brokenBy)).to.deep.equal([0, 1])
  })
})
