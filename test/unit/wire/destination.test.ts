import { setImmediate } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { expect } from 'chai'
import { Destination } from '../../../src/wire/body.ts'

const SOURCES = [
  new Float64Array(8).fill(0.5),
  new Float64Array(9).fill(-1),
  new Float64Array(600).fill(3),
  new Uint8Array(5000).fill(7),
  new Int16Array(3000).fill(300),
  new Float32Array(512).subarray(1).fill(2),
  // A signalling NaN.
  new Float32Array(new Int32Array([1, 0x7fa4beef, -1]).buffer),
  new Int32Array([1, -2, 3]),
  new BigInt64Array(0),
  new DataView(new ArrayBuffer(6000), 8, 5000),
]

describe('destination', () => {
  it('copies arrays of every kind and length, and writes nothing beside them', () => {
    const bytes = new Uint8Array(1 << 16)
    const to = new Destination(bytes.buffer)
    for (const source of SOURCES) {
      bytes.fill(99)
      to.put(source, 4096)
      const written = new Uint8Array(source.buffer, source.byteOffset, source.byteLength)
      expect(bytes.subarray(4096, 4096 + source.byteLength)).to.deep.equal(written)
      expect([bytes[4095], bytes[4096 + source.byteLength]]).to.deep.equal([99, 99])
    }
  })

  it('keeps no long memory by a view on it', async () => {
    const to = new Destination(new ArrayBuffer(4096))
    const copied = (): WeakRef<ArrayBuffer> => {
      const memory = new ArrayBuffer(1 << 20)
      to.put(new Int16Array(memory, 0, 100), 0)
      return new WeakRef(memory)
    }
    const memory = copied()
    await setImmediate()
    setFlagsFromString('--expose-gc')
    runInNewContext('gc')()
    expect(memory.deref()).to.equal(undefined)
  })
})
