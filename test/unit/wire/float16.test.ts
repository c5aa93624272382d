import { expect } from 'chai'
import { Codec } from '../../../src/wire/codec.ts'
import { bodyOf } from '../../../src/wire/body.ts'
import { FLOAT16, countOf, typeNameOf } from '../../../src/wire/payload.ts'

/** A value as it arrives in another process. */
function arrived(value: unknown): unknown {
  const { type, bytes, body } = new Codec().encode(value)
  return new Codec().unpack(type, bodyOf(body), bytes)
}

describe('Float16Array', () => {
  it('is known by name and length', () => {
    expect([typeNameOf(FLOAT16), countOf(FLOAT16, 10)]).to.deep.equal(['Float16Array', 5])
  })

  it('arrives as it was sent: alone, in objects, and with shared references', () => {
    const array = new Float16Array([0.5, -2, 65504, Infinity, NaN])
    expect(arrived(array)).to.deep.equal(array)
    expect(arrived(array.subarray(1, 3))).to.deep.equal(new Float16Array([-2, 65504]))
    expect(arrived({ array, list: [array.subarray(1)] })).to.deep.equal({ array, list: [array.subarray(1)] })
    const shared = arrived({ first: array, second: array }) as { first: unknown; second: unknown }
    expect(shared.first).to.deep.equal(array)
    expect(shared.first).to.equal(shared.second)
  })
})
