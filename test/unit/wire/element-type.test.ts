import { expect } from 'chai'
import { byteLengthOf, isTypedArray, TYPED_ARRAYS } from '../../../src/wire/types.ts'

describe('isTypedArray', () => {
  it('is true for every typed array and Buffer', () => {
    for (const type of TYPED_ARRAYS) expect(isTypedArray(new type(1)), type.name).to.equal(true)
    expect(TYPED_ARRAYS).to.have.length(12)
    expect(isTypedArray(Buffer.alloc(1))).to.equal(true)
  })

  it('is false for anything else', () => {
    for (const other of [new DataView(new ArrayBuffer(1)), new ArrayBuffer(1), [1], 'text', 1, null, undefined, {}])
      expect(isTypedArray(other)).to.equal(false)
  })
})

describe('byteLengthOf', () => {
  it('is 0 after the array was transferred, also when V8 has compiled the question and seen resizable arrays', () => {
    const resizable = new ArrayBuffer(16, { maxByteLength: 64 })
    for (const type of [Float64Array, Uint8Array, Int32Array]) {
      const lengths = new Set<number>()
      for (let i = 0; i < 100_000; i++) lengths.add(byteLengthOf(i % 100 === 0 ? new type(resizable) : new type(2)))
      expect(lengths).to.include(2 * type.BYTES_PER_ELEMENT)
      const array = new type(2)
      structuredClone(array.buffer, { transfer: [array.buffer] })
      expect(byteLengthOf(array), type.name).to.equal(0)
      expect(byteLengthOf(new type(0)), type.name).to.equal(0)
    }
  })
})
