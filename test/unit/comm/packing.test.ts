import { expect } from 'chai'
import { fillPart, part, pack } from '../../../src/comm/packing.ts'
import { MpiError } from '../../../src/errors.ts'

/** Four rows of five: 0 … 19. */
const matrix = (): Int32Array => Int32Array.from({ length: 20 }, (_, i) => i)

describe('parts of arrays', () => {
  it('packs columns, blocks, reversed and repeated elements, the last dimension fastest', () => {
    const packed = (layout: Parameters<typeof part>[1]): number[] => [...pack(part(matrix(), layout))]
    expect(packed({ offset: 1, shape: [4], strides: [5] })).to.deep.equal([1, 6, 11, 16])
    expect(packed({ offset: 6, shape: [2, 3], strides: [5, 1] })).to.deep.equal([6, 7, 8, 11, 12, 13])
    expect(packed({ offset: 19, shape: [4], strides: [-5] })).to.deep.equal([19, 14, 9, 4])
    expect(packed({ shape: [2, 2, 2], strides: [10, 1, 5] })).to.deep.equal([0, 5, 1, 6, 10, 15, 11, 16])
    expect(packed({ offset: 3, shape: [2, 2], strides: [0, 1] })).to.deep.equal([3, 4, 3, 4])
    expect(packed({ offset: 10, shape: [2, 3] })).to.deep.equal([10, 11, 12, 13, 14, 15])
    expect([packed({ offset: 7, shape: [] }), packed({ shape: [3, 0] })]).to.deep.equal([[7], []])
  })

  it('packs any typed array into one of its type', () => {
    expect(pack(part(BigInt64Array.of(1n, 2n, 3n), { shape: [2], strides: [2] }))).to.deep.equal(
      BigInt64Array.of(1n, 3n),
    )
    expect(pack(part(Buffer.from('abc'), { shape: [2], strides: [2] }))).to.deep.equal(Uint8Array.of(97, 99))
  })

  it('refuses a part whose array has lost its elements since', async () => {
    const memory = new ArrayBuffer(80, { maxByteLength: 80 })
    const column = part(new Int32Array(memory), { shape: [4], strides: [5] })
    const filled = fillPart(column, () => Promise.resolve(memory.resize(40)))
    const shorter = 'the part reaches from element 0 to 15; the array has 0 … 9'
    expect(await filled.catch((error: unknown) => error)).to.have.property('message', shorter)
    expect(() => pack(column)).to.throw(RangeError, shorter)
    memory.transfer()
    expect(() => pack(column)).to.throw(TypeError, 'the part lies in an Int32Array whose memory was transferred')
  })

  it('spreads what an operation puts into contiguous memory, and touches nothing else', async () => {
    const array = matrix()
    const result = await fillPart(part(array, { offset: 1, shape: [3, 2], strides: [5, 1] }), async (memory) => {
      expect([...memory]).to.deep.equal([1, 2, 6, 7, 11, 12])
      memory.set([-1, -2, -3, -4, -5, -6])
      return 'done'
    })
    expect(result).to.equal('done')
    expect([...array]).to.deep.equal([0, -1, -2, 3, 4, 5, -3, -4, 8, 9, 10, -5, -6, 13, 14, 15, 16, 17, 18, 19])
  })

  it('is full when a message was too long for it, and unchanged after other failures', async () => {
    const array = matrix()
    const failing = (code: 'ERR_TRUNCATE' | 'ERR_TIMEOUT'): Promise<string> =>
      fillPart(part(array, { shape: [2], strides: [5] }), async (memory) => {
        memory.fill(-1)
        throw new MpiError(code, 'too long, or too late')
      }).catch((error: MpiError) => error.code)
    expect([await failing('ERR_TIMEOUT'), array[0], array[5]]).to.deep.equal(['ERR_TIMEOUT', 0, 5])
    expect([await failing('ERR_TRUNCATE'), array[0], array[5], array[1]]).to.deep.equal(['ERR_TRUNCATE', -1, -1, 1])
  })

  it('packs each part into memory of its own, also where large parts follow each other', () => {
    const large = part(new Float64Array(2 ** 18).fill(1), { shape: [2 ** 17], strides: [2] })
    const other = part(new Float64Array(2 ** 18).fill(2), { shape: [2 ** 17], strides: [2] })
    const [first, second] = [pack(large), pack(other)]
    expect([first[0], second[0], first.buffer === second.buffer]).to.deep.equal([1, 2, false])
  })

  it('refuses what does not fit, naming the value', () => {
    const make =
      (layout: unknown, array: unknown = matrix()) =>
      (): unknown =>
        part(array as Int32Array, layout as never)
    expect(make({ offset: 1, shape: [5], strides: [5] })).to.throw(
      RangeError,
      'the part reaches from element 1 to 21; the array has 0 … 19',
    )
    expect(make({ offset: 4, shape: [2], strides: [-5] })).to.throw(RangeError, 'from element -1 to 4')
    expect(make({ shape: [2], strides: [1, 2] })).to.throw(RangeError, 'strides has 2 elements; legal: 1')
    expect(make({ shape: [1.5] })).to.throw(RangeError, 'shape[0] is 1.5')
    expect(make({ shape: 4 })).to.throw(TypeError, 'shape is 4; legal: an array of integers')
    expect(make({})).to.throw(TypeError, 'shape is undefined')
    expect(make({ shape: [2], stride: [2] })).to.throw(TypeError, 'unknown option stride: did you mean strides?')
    expect(make({ shape: [2], offset: 0.5 })).to.throw(RangeError, 'offset is 0.5')
    expect(make({ shape: [2] }, [1, 2, 3])).to.throw(TypeError, 'array is an Array; legal: a typed array')
  })
})
