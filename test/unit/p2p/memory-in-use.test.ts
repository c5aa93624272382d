import { expect } from 'chai'
import { MemoryInUse } from '../../../src/p2p/waits.ts'

describe('memory in use', () => {
  it('is found where bytes overlap, while its operation waits', () => {
    const over = new Set<number>()
    const memory = new MemoryInUse<number>((operation) => !over.has(operation))
    const [buffer, other] = [new ArrayBuffer(8000), new ArrayBuffer(8000)]
    for (let i = 0; i < 100; i++) memory.add(new Uint8Array(buffer, 80 * ((i * 37) % 100), 40), (i * 37) % 100)
    for (let i = 0; i < 100; i++) {
      expect(memory.find(new Uint8Array(buffer, 80 * i + 39, 2))).to.equal(i)
      expect(memory.find(new Uint8Array(buffer, 80 * i + 40, 40))).to.equal(undefined)
      expect(memory.find(new Uint8Array(other, 80 * i, 40))).to.equal(undefined)
      over.add(i)
      expect(memory.find(new Uint8Array(buffer, 80 * i, 40))).to.equal(undefined)
    }
  })

  it('is found within a long use that has begun before shorter ones, also one that came after a search', () => {
    const memory = new MemoryInUse<string>(() => true)
    const buffer = new ArrayBuffer(100)
    memory.add(new Uint8Array(buffer, 10, 2), 'short')
    expect(memory.find(new Uint8Array(buffer, 50, 1))).to.equal(undefined)
    memory.add(new Uint8Array(buffer, 0, 51), 'long')
    expect(memory.find(new Uint8Array(buffer, 50, 1))).to.equal('long')
    memory.clear()
    memory.add(new Uint8Array(buffer, 10, 2), 'short')
    expect(memory.find(new Uint8Array(buffer, 50, 1))).to.equal(undefined)
  })

  it('is searched without a look at every use @more', () => {
    // A look at each would take 10^11 steps, far longer than a test may.
    const count = 300_000
    const memory = new MemoryInUse<number>(() => true)
    const buffer = new ArrayBuffer(2 * count)
    for (let i = 0; i < count; i++) memory.add(i % 2 === 0 ? new Uint8Array(buffer, 2 * i, 1) : new Uint8Array(1), i)
    let found = 0
    for (let i = 0; i < count; i++) if (memory.find(new Uint8Array(buffer, 2 * i + 1, 1)) !== undefined) found++
    expect(found).to.equal(0)
  })
})
