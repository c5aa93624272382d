import { expect } from 'chai'
import { isDeepStrictEqual } from 'node:util'
import { isMpiError } from '../../../src/errors.ts'
import { Codec } from '../../../src/wire/codec.ts'
import { Code } from '../../../src/wire/payload.ts'
import {
  CHUNK_CHARACTERS,
  HEAD_WORDS,
  KEPT_BYTES,
  LONG_COUNT,
  MESSAGE_SHAPES,
  SHAPE_KEYS,
  Tag,
  TREE_DEPTH,
} from '../../../src/wire/tree.ts'
import { Random } from '../../support/random.ts'

const codec = new Codec()

function sent(value: unknown): Uint8Array {
  const { type, bytes, body } = codec.encode(value)
  expect(type).to.equal(Code.tree)
  return new Uint8Array(body.buffer, body.byteOffset, bytes).slice()
}

function arrived(value: unknown): unknown {
  return new Codec().decode(Code.tree, sent(value))
}

/** A number, the keys of a new shape as text, or a tag with its count. */
type Word = number | string | readonly [tag: number, count?: number]

/** A message with these values, in chunks of these texts. A count of 255 or more is written as a number. */
function message(values: readonly Word[], texts: readonly string[] = [], blockBytes = 0): Buffer {
  const tags: number[] = []
  const numbers: number[] = []
  for (const value of values) {
    if (typeof value === 'number') {
      tags.push(Tag.number)
      numbers.push(value)
      continue
    }
    if (typeof value === 'string') {
      tags.push(Tag.shape, Math.min(value.length, LONG_COUNT))
      if (value.length >= LONG_COUNT) numbers.push(value.length)
      const words = Buffer.alloc(8 * Math.ceil(value.length / 8), value)
      for (let at = 0; at < words.length; at += 8) numbers.push(words.readDoubleLE(at))
      continue
    }
    const [tag, count] = value
    tags.push(tag)
    if (count === undefined) continue
    tags.push(count >= 0 && count < LONG_COUNT ? count : LONG_COUNT)
    if (tags.at(-1) === LONG_COUNT) numbers.push(count)
  }
  return parts(tags, numbers, texts, blockBytes)
}

function parts(
  tags: readonly number[],
  numbers: readonly number[] = [],
  texts: readonly string[] = [],
  blockBytes = 0,
): Buffer {
  const end = HEAD_WORDS + numbers.length
  const tagsAt = 8 * (end + texts.length) + blockBytes
  const words = Buffer.alloc(tagsAt)
  words.writeUInt32LE(end, 0)
  words.writeUInt32LE(texts.length, 4)
  words.writeDoubleLE(tagsAt, 8)
  words.writeDoubleLE(tagsAt + tags.length, 16)
  numbers.forEach((number, i) => words.writeDoubleLE(number, 8 * (HEAD_WORDS + i)))
  texts.forEach((text, i) => words.writeUInt32LE(text.length, 8 * (end + i)))
  return Buffer.concat([words, Uint8Array.from(tags), Buffer.from(texts.join(''), 'latin1')])
}

function refuse(bytes: Uint8Array, reason: string): void {
  expect(() => codec.decode(Code.tree, bytes))
    .to.throw(`cannot be decoded: ${reason}`)
    .that.satisfies(isMpiError)
    .and.has.property('code', 'ERR_PROTOCOL')
}

describe('the form of trees', () => {
  it('tells the keys of many objects once', () => {
    const bytes = (count: number): number => sent(Array.from({ length: count }, (_, i) => ({ identity: i, i }))).length
    expect(bytes(1001) - bytes(1000)).to.equal(4 + 2 * 8)
  })

  it('carries strings of any characters, wherever their chunks end', () => {
    for (const characters of ['x', 'é', '漢', '😀', '\ud83d', '\ude00', '\ufeff', '\0'])
      for (const length of [1, 2, CHUNK_CHARACTERS - 1, CHUNK_CHARACTERS, CHUNK_CHARACTERS + 1]) {
        const text = characters.repeat(length)
        const value = ['a', text, '', 'é', text, '\ud83d', '\ude00', { [text]: text }, '漢字', 'end']
        expect(arrived(value)).to.deep.equal(value)
      }
  })

  it('carries objects of any number of keys and of shapes', () => {
    const record = (shape: number, keys: number): object =>
      Object.fromEntries(Array.from({ length: keys }, (_, i) => [`${shape} ${i}`, i]))
    for (const keys of [0, 1, 7, 8, 9, 16, 17, SHAPE_KEYS, SHAPE_KEYS + 1]) {
      // Two in a row have the same keys.
      const value = Array.from({ length: 5 * MESSAGE_SHAPES }, (_, i) => record((i >> 1) % (2 * MESSAGE_SHAPES), keys))
      expect(arrived(value)).to.deep.equal(value)
      // As they were before.
      expect(Object.keys((arrived(value) as object[])[5] as object)).to.deep.equal(Object.keys(value[5] as object))
    }
  })

  it('does not repeat the keys for each row of a wide table', () => {
    for (const length of [10, 41, 200]) {
      const row = Object.fromEntries(Array.from({ length }, (_, i) => [`column ${i}.`, i]))
      const table = Array.from({ length: 100 }, () => ({ ...row, position: { x: 1, y: 2 } }))
      expect(Buffer.from(sent(table)).toString('latin1').split('column 9.').length - 1).to.be.at.most(2)
      expect(arrived(table)).to.deep.equal(table)
    }
  })

  it('does not repeat the keys of objects that take turns, however alike they are', () => {
    const events = Array.from({ length: 300 }, (_, i) => ({ type: 'event', [`field ${i % 30}`]: i, time: i }))
    expect(Buffer.from(sent(events)).toString('latin1').split('field 9').length - 1).to.equal(1)
    expect(arrived(events)).to.deep.equal(events)
  })

  it('carries objects in any order after those of earlier messages', () => {
    const random = new Random(7)
    const [sender, receiver] = [new Codec(), new Codec()]
    const record = (kinds: number, depth = 0): object => {
      const keys = Array.from({ length: random.pick([0, 1, 2, 2, 20]) }, () => `k${random.below(kinds)}`)
      return Object.fromEntries(keys.map((key, i) => [key, i === 0 && depth < 2 ? record(kinds, depth + 1) : i]))
    }
    for (let round = 0; round < 300; round++) {
      const kinds = random.pick([2, 5, 1000])
      const value = Array.from({ length: random.pick([1, 3, 2 * MESSAGE_SHAPES]) }, () => record(kinds))
      const copy = receiver.decode(Code.tree, sender.encode(value).body as Uint8Array)
      expect(JSON.stringify(copy), `round ${round}`).to.equal(JSON.stringify(value))
    }
  })

  it('carries keys of any characters', () => {
    const keys = [
      '',
      '\0',
      'a\0',
      '\0a',
      '\ufeff',
      'é',
      '漢',
      '😀',
      '\ud83d',
      '\ude00',
      '\ufffd',
      'constructor',
      '-1',
      '1',
      '"',
      '\\',
    ]
    for (const a of keys)
      for (const b of keys) {
        const value = [{ [a]: 1 }, { [b]: 1, [a]: 2 }, {}, { [a]: 1, x: 2, [b]: 3 }]
        const copy = arrived(value) as object[]
        expect(copy).to.deep.equal(value)
        expect(copy.map(Object.keys)).to.deep.equal(value.map(Object.keys))
      }
  })

  it('carries objects without a prototype beside others with the same keys', () => {
    for (const length of [0, 2, 17, SHAPE_KEYS + 1]) {
      const plain = Object.fromEntries(Array.from({ length }, (_, i) => [`key ${i}`, i]))
      const bare = (): object => Object.assign(Object.create(null) as object, plain)
      const cycle = bare()
      const value = [bare(), plain, bare(), { ...plain }, Object.assign(cycle, { cycle, constructor: 1 }), cycle]
      const copy = arrived(value) as object[]
      expect(isDeepStrictEqual(copy, value), `${length} keys`).to.equal(true)
      expect(copy[5]).to.equal(copy[4])
    }
  })

  it('carries an object whose prototype is empty as one without a prototype, as a graph does', () => {
    const query = Object.assign(Object.create(Object.create(null) as object) as object, { page: '2', sort: ['a'] })
    const bare = Object.assign(Object.create(null) as object, query)
    expect(isDeepStrictEqual(arrived({ query }), { query: bare })).to.equal(true)
    expect(isDeepStrictEqual(codec.copy([query, /graph/]), [bare, /graph/])).to.equal(true)
  })

  it('makes room for the tags of an object without a prototype', () => {
    for (let length = 4085; length < 4100; length++) {
      const value = [Array.from({ length }, () => null), Object.assign(Object.create(null) as object, { a: 1 })]
      const { type, body } = new Codec().encode(value)
      expect(isDeepStrictEqual(codec.decode(type, body as Uint8Array), value), `length ${length}`).to.equal(true)
    }
  })

  it('tells apart objects whose keys differ in one place only', () => {
    const value = [{ a: 1, b: 2, c: 3 }, { a: 1, x: 2, c: 3 }, { a: 1, b: 2 }, { c: 1, b: 2, a: 3 }, { a: 1, b: 2, c: 4 }] // prettier-ignore
    expect(arrived(value)).to.deep.equal(value)
    expect((arrived(value) as object[]).map((object) => Object.keys(object).join(''))).to.deep.equal(['abc', 'axc', 'ab', 'cba', 'abc']) // prettier-ignore
  })

  it('tells apart keys that have the same hash', () => {
    // The first two for the sender, the last two for the receiver.
    const value = ['key1g3j', 'key44m0', 's1y4yrc', '8dq1quq'].map((key, i) => ({ [key]: i }))
    expect(arrived([value, structuredClone(value)])).to.deep.equal([value, value])
  })

  it('carries typed arrays of any length beside each other, in one copy of their bytes', () => {
    const value = Array.from({ length: 20 }, (_, i) => [new Uint8Array(i).fill(i), new Float64Array(i).fill(i), Buffer.alloc(i, i)]) // prettier-ignore
    expect(arrived(value)).to.deep.equal(value)
    const large = { name: 'é', data: new Float64Array(KEPT_BYTES / 8).fill(0.5) }
    const { body, isLasting } = codec.encode(large)
    expect(isLasting).to.equal(true)
    expect(body.byteLength).to.be.below(KEPT_BYTES + 200)
    expect(body.buffer.byteLength - body.byteLength).to.be.below(8)
    expect(arrived(large)).to.deep.equal(large)
  })

  it('carries what is as long as a count in one byte can tell, and longer', () => {
    for (const length of [LONG_COUNT - 1, LONG_COUNT, LONG_COUNT + 1]) {
      const list = Array.from({ length }, (_, i) => i)
      const value = [list, list.map(String), 'x'.repeat(length), new Set(list), new Map(list.map((i) => [i, i])), 1n << BigInt(4 * length - 1)] // prettier-ignore
      expect(isDeepStrictEqual(arrived(value), value), `length ${length}`).to.equal(true)
    }
  })

  it('carries lists of whole numbers with one other element at any place', () => {
    for (const length of [1, 2, 3, 16, 17, 2048, 2049, 5000])
      for (const other of [-0, 0.5, 2 ** 31, -(2 ** 31), -(2 ** 31) - 1, NaN, '1', null, undefined])
        for (const at of [0, length >> 1, length - 1]) {
          const list = Array.from({ length }, (_, i): unknown => (i === at ? other : i))
          expect(isDeepStrictEqual(arrived([list, other]), [list, other]), `${other} at ${at} of ${length}`).to.equal(
            true,
          )
        }
  })

  it('makes room as it goes', () => {
    const many = (length: number): number[] => Array.from({ length }, (_, i) => i)
    for (const length of [8180, 8181, 8182, 8183, 8184, 8185, 8186, 8187, 8188, 8189, 8190, 8191, 8192, 8193, 100_000])
      for (const value of [
        many(length),
        many(length).map(String),
        [many(length), 'text', [many(length - 1), { x: 'é'.repeat(length) }], new Uint8Array(length)],
        [many(length), Object.assign(new RangeError('last'), many(LONG_COUNT).map(String))],
      ]) {
        const { type, bytes, body } = new Codec().encode(value)
        const copy = new Codec().decode(type, new Uint8Array(body.buffer, body.byteOffset, bytes))
        expect(isDeepStrictEqual(copy, value), `length ${length}`).to.equal(true)
      }
  })

  it('shows nothing of the memory between them', () => {
    codec.encode('\u00ff'.repeat(1000))
    const bytes = sent([new Uint8Array(1), new Uint8Array(1), 1])
    const blocks = 8 * (new Uint32Array(bytes.buffer, 0, 1)[0] as number)
    expect([...bytes.subarray(blocks, blocks + 16)]).to.deep.equal(Array.from({ length: 16 }, () => 0))
  })

  it('reads what was written by hand as it reads its own', () => {
    expect(codec.decode(Code.tree, message([5]))).to.equal(5)
    expect(codec.decode(Code.tree, message(['a\0', [Tag.string, 2]], ['hi']))).to.deep.equal({ a: 'hi' }) // prettier-ignore
    expect(codec.decode(Code.tree, parts([Tag.block, 2], [3], [], 8))).to.deep.equal(new Uint8Array(3))
  })

  for (const [what, bytes, reason] of [
    ['no beginning', new Uint8Array(23), 'its beginning is missing'],
    ['no value', message([]), 'it ends within the value'],
    ['no value before the text', parts([], [], [String.fromCharCode(Tag.null)]), 'it ends within the value'],
    ['text that begins within a byte', parts([Tag.null], [], ['ab']).fill(0x40, 16, 22), 'its parts are not in order'],
    ['two values', message([1, 2]), 'it holds more than a value'],
    ['an unknown tag', message([[Tag.rawJson + 1]]), 'it holds what no message carries'],
    ['more words than bytes', Buffer.concat([Buffer.from([9, 0, 0, 0, 0, 0, 0, 0]), new Uint8Array(16)]), 'its parts are not in order'], // prettier-ignore
    ['tags that begin within a byte', message([5]).fill(0x40, 8, 16), 'its parts are not in order'],
    ['tags that begin nowhere', message([5]).fill(0xff, 8, 16), 'its parts are not in order'],
    ['text that begins beyond the end', message([5]).fill(0x41, 16, 24), 'its parts are not in order'],
    ['a string without text', message([[Tag.string, 1]]), 'a string that is not there'],
    ['a string that is too long', message([[Tag.string, 3]], ['ab']), 'a string that is not there'],
    ['a string in a chunk that is none', Buffer.concat([message([[Tag.string, 1]], [], 8).fill(1, 24, 25), Buffer.from('x')]), 'a string that is not there'], // prettier-ignore
    ['a string in two chunks', message([[Tag.string, 2]], ['a', 'b']), 'a string that is not there'],
    ['a chunk that is too long', message([[Tag.string, 2]], ['ab']).subarray(0, -1), 'a string that is not there'],
    ['an array that is too long', message([[Tag.array, 2], 1]), 'it ends within the value'],
    ['a count below zero', parts([Tag.array, LONG_COUNT], [-1]), 'a count that is none'],
    ['a count of no number', parts([Tag.string, LONG_COUNT], [NaN]), 'a count that is none'],
    ['a count of half', parts([Tag.numbers, LONG_COUNT], [0.5, 1]), 'a count that is none'],
    ['a count that is missing', parts([Tag.array, LONG_COUNT]), 'it ends within the value'],
    ['a count that is cut off', parts([Tag.array]), 'it ends within the value'],
    ['an array of 2 ** 32 - 1', message([[Tag.array, 2 ** 32 - 1], 1]), 'it ends within the value'],
    ['numbers that are too many', message([[Tag.numbers, 2], 1]), 'it ends within the value'],
    ['a set that is too large', message([[Tag.set, 2 ** 32 - 1], 1]), 'it ends within the value'],
    ['a map that is too large', message([[Tag.map, 1], 1]), 'it ends within the value'],
    ['a dictionary that is too large', message([[Tag.dictionary, 2 ** 31], 1]), 'it ends within the value'],
    ['a key that is a number', message([[Tag.dictionary, 1], 1, 1]), 'a key that no message carries'],
    ['a key that is a prototype', message([[Tag.dictionary, 1], [Tag.string, 9], 1], ['__proto__']), 'a key that no message carries'], // prettier-ignore
    ['a prototype in a shape', message(['__proto__\0', 1]), 'no keys of a shape'],
    ['a key without an end', message(['a\0b', 1, 1]), 'no keys of a shape'],
    ['a shape of too many keys', message(['a\0'.repeat(SHAPE_KEYS + 1), ...Array.from({ length: SHAPE_KEYS + 1 }, () => 1)]), 'no keys of a shape'], // prettier-ignore
    ['more shapes than a message has', message([[Tag.array, MESSAGE_SHAPES + 1], ...Array.from({ length: MESSAGE_SHAPES + 1 }, () => '')]), 'more shapes'], // prettier-ignore
    ['a shape that is cut off', parts([Tag.shape, 9, Tag.null], [1]), 'it ends within the value'],
    ['a shape of half a byte', parts([Tag.shape, LONG_COUNT, Tag.null], [0.5, 1]), 'a count that is none'],
    ['an object without its values', message(['a\0']), 'it ends within the value'],
    ['a shape that was not told', message([[Tag.object, 0]]), 'a shape that was not told'],
    ['digits that are none', message([[Tag.bigint, 2]], ['-1']), ''],
    [
      'an object that has not occurred',
      message([
        [Tag.array, 1],
        [Tag.again, 0],
      ]),
      'an object that was not there',
    ],
    ['an error without a class', parts([Tag.error, 0]), 'it ends within the value'],
    ['an error of an unknown class', parts([Tag.error, 0], [8, 0]), 'an error of no class'],
    ['an error that is too large', parts([Tag.error, 1, Tag.null], [0, 0]), 'it ends within the value'],
    ['an error whose key is no string', parts([Tag.error, 1, Tag.null, Tag.null], [0, 0]), 'a key that no message carries'], // prettier-ignore
    ['an array without a prototype', message([[Tag.nullObject], [Tag.array, 0]]), 'an object that is none'],
    ['a date without time', message([[Tag.date]]), 'it ends within the value'],
    ['a block that is too long', parts([Tag.block, 2], [9], [], 8), 'a block that is not there'],
    ['a block of negative length', parts([Tag.block, 2], [-8], [], 8), 'a block that is not there'],
    ['a block of a length that is no number', parts([Tag.block, 2], [NaN], [], 8), 'a block that is not there'],
    ['a block of half a byte', parts([Tag.block, 2], [0.5], [], 8), 'a block that is not there'],
    ['a block of no raw type', parts([Tag.block, Code.tree], [8], [], 8), 'a block that is not there'],
    ['a block of half an element', parts([Tag.block, 9], [4], [], 8), ''],
    ['values that are nested too deep', message([...Array.from({ length: TREE_DEPTH + 2 }, () => [Tag.array, 1] as const), 1]), 'it is nested too deep'], // prettier-ignore
  ] as const)
    it(`refuses ${what}`, () => refuse(bytes, reason))

  it('needs the keys of no other message, even after thousands of them', () => {
    const all = Array.from({ length: 2000 }, (_, i) => sent({ [`key ${i}`]: i }))
    const receiver = new Codec()
    for (const i of [0, 1999, 5, ...all.keys(), 0])
      expect(receiver.decode(Code.tree, all[i] as Uint8Array)).to.deep.equal({ [`key ${i}`]: i })
  })
})
