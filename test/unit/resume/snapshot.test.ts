import { mkdtempSync, rmSync, truncateSync, writeFileSync, readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { isDeepStrictEqual } from 'node:util'
import { expect } from 'chai'
import { describePart, encodeHead, readStatePart, DATA_CHECKSUM } from '../../../src/resume/files.ts'
import { restoreState, takeSnapshot } from '../../../src/resume/snapshot.ts'
import { crc32 } from 'node:zlib'

const directory = mkdtempSync(join(tmpdir(), 'zmpi-parts-'))
const path = join(directory, 'a.part')

/** Writes a state as the worker thread of a rank does. */
function store(state: object): void {
  const { names, arrays, rest, isAmended, copy } = takeSnapshot(state, undefined)
  const part = { version: 2, run: '0000000a', rank: 0, parts: 1, step: 7, before: [1, '0000000a'] as const }
  const head = encodeHead({ ...part, program: ['heat.ts', 1], arguments: ['10'], names, arrays, rest, isAmended })
  const data = Buffer.alloc(rest[1])
  copy(data)
  head.writeUInt32LE(crc32(data), DATA_CHECKSUM)
  writeFileSync(path, Buffer.concat([head, data]))
}

function restored(): unknown {
  const content = readStatePart(path)
  return content && restoreState(content)
}

function roundTrip<S extends object>(state: S): S {
  store(state)
  return restored() as S
}

const chain = (length: number): object => Array.from({ length }).reduce<object>((next) => ({ next }), {})

describe('a state as a file', () => {
  after(() => rmSync(directory, { recursive: true }))

  it('comes back as it was', () => {
    const cyclic: Record<string, unknown> = { of: 'itself' }
    cyclic['self'] = cyclic
    const state = {
      step: 7,
      heat: Float64Array.of(1, NaN, -0, 1e300),
      small: Uint8Array.of(1, 2, 3),
      big: BigInt64Array.of(-1n),
      bytes: Buffer.from('text'),
      empty: new Int16Array(0),
      part: new Float32Array([1, 2, 3, 4]).subarray(1, 3),
      rest: [
        new Map([['a', new Set([1])]]),
        new Date(0),
        /a/g,
        10n ** 30n,
        undefined,
        null,
        { deep: Float64Array.of(1) },
      ],
      cyclic,
    }
    store(state)
    expect(restored()).to.deep.equal(state)
    expect(Object.keys(restored() as object)).to.deep.equal(Object.keys(state))
  })

  it('may have names that every object inherits', () => {
    const words = JSON.parse('{ "constructor": 3, "toString": 4, "__proto__": 5 }') as object
    expect(Object.entries(roundTrip(words))).to.deep.equal(Object.entries(words))
    const divided = Object.fromEntries([['__proto__', Float64Array.of(1)]])
    expect(Object.entries(roundTrip(divided))).to.deep.equal(Object.entries(divided))
  })

  it('keeps objects without a prototype, in which a program counts any words', () => {
    const counts = Object.assign(Object.create(null) as object, { the: 1 })
    const state = roundTrip(Object.assign(Object.create(null) as object, { counts, all: [counts] }))
    expect([state, state.counts].map((each) => 'constructor' in each)).to.deep.equal([false, false])
    expect(state.all[0]).to.equal(state.counts)
  })

  it('keeps the properties of errors and maps, those that are not enumerable, and the place of a search', () => {
    const cause = new (class SocketError extends Error {})('closed')
    const state = roundTrip({
      error: Object.assign(new TypeError('gone', { cause }), { code: 'ENOENT' }),
      map: Object.assign(new Map(), { hits: 2 }),
      search: Object.assign(/a/g, { lastIndex: 3 }),
      hidden: Object.defineProperty({}, 'id', { value: 7 }),
    })
    expect(state.error).to.be.instanceOf(TypeError).and.include({ message: 'gone', code: 'ENOENT' })
    expect(state.error.cause).to.include({ message: 'closed' })
    expect([state.map.hits, state.search.lastIndex]).to.deep.equal([2, 3])
    expect(Object.getOwnPropertyDescriptor(state.hidden, 'id')).to.include({ value: 7, enumerable: false })
  })

  it('keeps the properties of short and long arrays, and of boxed values', () => {
    const counts = Object.assign(Object.create(null) as object, { the: 1 })
    const long = Object.defineProperty(Object.assign(Array<number>(500).fill(1), { counts }), 'id', { value: 7 })
    const state = { match: /(?<name>a)/.exec('ab'), long, text: Object.assign(Object('ab') as object, { unit: 'm' }) }
    const copy = roundTrip(state)
    for (const name of ['match', 'long', 'text'] as const)
      expect(isDeepStrictEqual(copy[name], state[name]), name).to.equal(true)
    expect(copy.long).to.have.property('id', 7)
  })

  it('keeps an array of numbers one array, wherever it occurs', () => {
    const list = [1.5, -0, NaN]
    const state = roundTrip({
      list,
      within: [{ list }, Object.assign([1], { list })] as const,
      map: new Map([[1, 2], [list, list], [3, 4]] as [unknown, unknown][]), // prettier-ignore
      set: new Set([1, list, 2]),
      error: Object.assign(new Error('gone', { cause: list }), { list }),
      hidden: Object.defineProperty({ list }, 'list', { writable: false, enumerable: false }),
      sparse: Object.assign([], { 1: 5, length: 3 }),
    })
    const { within, map, set, error, hidden } = state
    const places = [
      within[0].list,
      within[1].list,
      map.get(state.list),
      [...set][1],
      error.cause,
      error.list,
      hidden.list,
    ]
    expect(places.map((each) => each === state.list)).to.deep.equal(places.map(() => true))
    expect([state.list, [...map.values()]]).to.deep.equal([list, [2, list, 4]])
    expect([state.sparse.length, Object.keys(state.sparse)]).to.deep.equal([3, ['1']])
  })

  it('keeps long arrays within objects, and what stands between them', () => {
    const long = (length: number): Float64Array => Float64Array.from({ length }, (_, index) => index + 0.5)
    const odd = Buffer.alloc(4097, 'abc')
    const list = [long(5000), odd, '🙂', long(512), long(511), new DataView(long(9000).buffer, 3), 'ü€', long(600)]
    const state = roundTrip({ list, error: Object.assign(new Error('late'), { data: long(700) }) })
    expect(isDeepStrictEqual([state.list, state.error.data], [list, long(700)])).to.equal(true)
    for (const view of state.list.filter((item) => typeof item !== 'string'))
      expect(view.buffer.byteLength).to.equal(view.byteLength)
  })

  it('refuses an array of 4 GiB within an object, which could not be read again', () => {
    expect(() => takeSnapshot({ grid: { heat: new Float64Array(2 ** 29) } }, undefined)).to.throw(
      RangeError,
      /^state\.grid\.heat has 4294967296 bytes, .* directly in the state$/,
    )
  })

  it('gives arrays within objects memory of their own', () => {
    const views = [Uint8Array.of(1, 2, 3), Float64Array.of(4), Buffer.from('five'), new DataView(new ArrayBuffer(6))]
    const state = roundTrip({ views })
    expect(state.views).to.deep.equal(views)
    expect(state.views.map(({ constructor }) => constructor)).to.deep.equal(views.map(({ constructor }) => constructor))
    expect(state.views.map(({ buffer }) => buffer.byteLength)).to.deep.equal([3, 8, 4, 6])
  })

  it('is nested only as deep as it can be read', () => {
    expect(JSON.stringify(roundTrip({ list: chain(999) }))).to.equal(JSON.stringify({ list: chain(999) }))
    expect(() => store({ list: chain(2000) })).to.throw(
      RangeError,
      /^state\.list\.next\.next… is nested more than 1000/,
    )
  })

  it('names the limit of objects @more', function () {
    this.timeout(180_000)
    const objects = Array.from({ length: 2 ** 24 }, () => [])
    expect(() => store({ objects })).to.throw(RangeError, /^state has more objects .*; legal: at most 16777216,/)
  })

  it('is not read if a byte is missing or wrong', () => {
    const state = { heat: new Float64Array(100_000), name: 'rod' }
    store(state)
    const whole = readFileSync(path)
    for (const at of [0, 33, 1000, whole.length - 1]) {
      const damaged = Buffer.from(whole)
      damaged[at] = (damaged[at] as number) ^ 1
      writeFileSync(path, damaged)
      expect(readStatePart(path), `byte ${at}`).to.equal(undefined)
    }
    writeFileSync(path, whole)
    truncateSync(path, whole.length - 1)
    expect(describePart(path)).to.equal(undefined)
  })

  it('of a newer format is refused, and never taken for a damaged one', () => {
    store({ a: 1 })
    const newer = readFileSync(path)
    newer.writeUInt32LE(2, 8)
    writeFileSync(path, newer)
    expect(() => describePart(path)).to.throw(/has format 2, and this zmpi reads 1/)
  })

  it('that cannot be read is named, and never taken for a damaged one', () => {
    expect(() => describePart(directory)).to.throw(`cannot read ${directory}: EISDIR`)
  })

  // Every later version must read this file. If this test fails, mend the code, not the file.
  it('that the first version has written is read by every later one', () => {
    const sample = fileURLToPath(new URL('../../../../test/resume/format-1/7-0a1b2c3d-1.part', import.meta.url))
    const content = readStatePart(sample)
    expect(content?.description).to.include({ version: 7, run: '0a1b2c3d', rank: 1, parts: 2, step: 500 })
    expect(content?.description.before).to.deep.equal([6, '0a1b2c3d'])
    expect(content && restoreState(content)).to.deep.equal({
      heat: Float64Array.of(0.5, -0, 1e300),
      flags: Uint8Array.of(1, 2, 3),
      next: 12,
      names: new Map<string, unknown>([
        ['rod', new Date(0)],
        ['size', 10n ** 20n],
      ]),
    })
  })

  // The same holds for this file, which has a second value.
  it('with what V8 leaves out is read by every later version', () => {
    const content = readStatePart(
      fileURLToPath(new URL('../../../../test/resume/format-1/amended.part', import.meta.url)),
    )
    const state = (content && restoreState(content)) as { counts: object; error: Error }
    expect([Object.getPrototypeOf(state.counts), { ...state.counts }]).to.deep.equal([null, { the: 2 }])
    expect(state.error).to.include({ message: 'gone', code: 'ENOENT' })
  })

  for (const [name, state, message] of [
    ['a function', { on: () => {} }, /^state\.on is a function, which cannot be saved/],
    ['a SharedArrayBuffer', { memory: new SharedArrayBuffer(8) }, /^state\.memory is shared memory/],
    ['an instance of a class', { list: [new (class Rod extends Map {})()] }, /^state\.list\[0\] is an instance of Rod/],
    [
      'an instance in a property of an array with as many keys as places',
      { rows: Object.assign([], { 1: 5, source: new URL('file:///') }) },
      /^state\.rows\.source is an instance of URL/,
    ],
    ['a getter', { rod: Object.defineProperty({}, 'mean', { get: () => 1 }) }, /^state\.rod\.mean is a getter/],
    ['a symbol as key', { rod: { [Symbol('id')]: 1 } }, /^state\.rod is an object with the key Symbol\(id\)/],
    [
      'a proxy',
      { rods: new Map([[Object.create(null), new Proxy({}, {})]]) },
      /^state\.rods\.get\(an object\) is a Proxy/,
    ],
    ['raw JSON', { ids: [JSON.rawJSON('1')] }, /^state\.ids\[0\] is raw JSON, which cannot be saved/],
    ['shared memory', { all: new Float64Array(new SharedArrayBuffer(8)) }, /^state\.all is in shared memory/],
  ] as const)
    it(`refuses ${name} by its name`, () => expect(() => takeSnapshot(state, undefined)).to.throw(TypeError, message))

  it('refuses an array whose memory was transferred by its name', () => {
    const heat = new Float64Array(2)
    heat.buffer.transfer()
    expect(() => takeSnapshot({ heat }, undefined)).to.throw(TypeError, 'state.heat is a Float64Array whose memory was')
    expect(() => takeSnapshot({ all: [heat.buffer] }, undefined)).to.throw(
      'state.all[0] is an ArrayBuffer whose memory',
    )
  })

  it('refuses arrays that overlap, and takes those that only share a buffer', () => {
    const all = new Float64Array(10)
    expect(() => takeSnapshot({ all, half: all.subarray(5) }, undefined)).to.throw(/state\.all and state\.half overlap/)
    takeSnapshot({ one: all.subarray(0, 5), other: all.subarray(5) }, undefined)
  })

  it('has whole rows, and tells whether all else is alike', () => {
    expect(() => takeSnapshot({ a: new Float64Array(10) }, { a: 3 })).to.throw(
      /state\.a has 10 elements; legal: whole rows of 3/,
    )
    const common = (state: object): number => takeSnapshot(state, { a: 1 }).common
    expect(common({ a: Float64Array.of(1), b: [0.5, 'x'] })).to.equal(common({ a: Float64Array.of(2), b: [0.5, 'x'] }))
    expect(common({ a: Float64Array.of(1), b: 1 })).not.to.equal(common({ a: Float64Array.of(1), b: 2 }))
  })
})
