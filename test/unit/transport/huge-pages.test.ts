import { existsSync, readFileSync } from 'node:fs'
import { expect } from 'chai'
import koffi from 'koffi'
import { allocateLike, copyOf } from '../../../src/collectives/array.ts'
import { pack, part } from '../../../src/comm/packing.ts'
import { SendBuffer } from '../../../src/p2p/outgoing.ts'
import { HugePages, loadNative } from '../../../src/transport/native.ts'
import { Codec } from '../../../src/wire/codec.ts'

const MIB = 1024 * 1024
const WISH = 14
const MOVE = 25

describe('huge pages', () => {
  const calls: number[][] = []
  const pages = new HugePages((...call) => calls.push(call))
  beforeEach(() => {
    calls.length = 0
  })

  it('are wished for once, for large arrays, in whole pages of what is copied and nothing else', () => {
    const memory = new ArrayBuffer(20 * MIB)
    for (let i = 0; i < 3; i++) pages.copied(new Uint8Array(memory, 1000, 5 * MIB), 50_000)
    pages.copied(new Uint8Array(memory, 2000, 4 * MIB), 51_000)
    pages.copied(new Uint8Array(memory, 0, 4 * MIB - 1), 49_000)
    expect(calls).to.deep.equal([[65_536, 50_000 + 5 * MIB - 65_536, WISH]])
    pages.copied(new Uint8Array(memory, 10 * MIB), 49_000 + 10 * MIB)
    expect(calls.length).to.equal(2)
  })

  it('take in what is copied again and again, a part at a time, and then no more, though some of it may be refused', () => {
    const array = new Float64Array((10 * MIB) / 8)
    for (let i = 0; i < 16; i++) pages.copied(array, 5000)
    expect(calls.length).to.equal(1)
    for (let i = 0; i < 20; i++) pages.copied(array, 5000)
    expect(calls.slice(1)).to.deep.equal([
      [2 * MIB, 4 * MIB, MOVE],
      [6 * MIB, 4 * MIB, MOVE],
      [10 * MIB, 5000, MOVE],
    ])
    pages.copied(new Float64Array((10 * MIB) / 8), 0)
    expect(calls.at(-1)?.[2]).to.equal(WISH)
  })
})

describe('a large array that zmpi makes', () => {
  // glibc gives each array of this length a mapping of its own.
  const model = new Uint8Array(40 * MIB)
  const systemHasAny = existsSync('/sys/kernel/mm/transparent_hugepage')
  before(() => void loadNative())

  function asksForHugePages(array: ArrayBufferView): boolean {
    const middle = Number(koffi.address(array)) + array.byteLength / 2
    const mappings = readFileSync('/proc/self/smaps', 'utf8').matchAll(/^(\w+)-(\w+) [^]*?^VmFlags:(.*)$/gm)
    const [, , , flags = ''] = [...mappings].find(([, , end = '']) => middle < Number.parseInt(end, 16)) ?? []
    return flags.includes(' hg')
  }

  for (const [purpose, make] of Object.entries<() => ArrayBufferView>({
    'a result': () => allocateLike(model, model.length),
    'an operand': () => copyOf(model),
    'a copy of a value': () => new Codec().copy(model),
    'an array in an object': () => new Codec().copy({ model }).model,
    'an encoded object': () => new Codec().encode({ model }).body,
    'the elements of a part': () => pack(part(model, { shape: [model.length] })),
    'a message that waits': () => new SendBuffer(0).copy(model),
  }))
    it(`asks for huge pages as ${purpose}`, () => {
      expect(asksForHugePages(make())).to.equal(systemHasAny)
    })

  it('may be an operand of more than 4 GiB @more', () => {
    const long = new Float64Array(2 ** 29 + 1).fill(7, -1)
    expect(copyOf(long).at(-1)).to.equal(7)
  }).timeout(180_000)
})
