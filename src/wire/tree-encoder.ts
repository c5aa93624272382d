/**
 * Writes a value in the form of `tree.ts`. The encoder visits the value once, depth first. Meanwhile it writes numbers to their
 * final place, and collects tags, text and blocks, whose places depend on how many numbers there are. `#finish` puts them behind the numbers.
 *
 * If this form cannot carry the value, for example because there is a regular expression in it, `encode` returns undefined, and
 * the codec uses `graph.ts`.
 */
import { types } from 'node:util'
import { fieldsOf } from './error-fields.ts'
import { newBytes } from './new-memory.ts'
import { PART_BYTES } from './parts.ts'
import { Code, rawCodeOf } from './payload.ts'
import {
  CHUNK_CHARACTERS,
  HEAD_WORDS,
  KEPT_BYTES,
  LONG_COUNT,
  MESSAGE_SHAPES,
  SHAPE_KEYS,
  Shapes,
  TREE_DEPTH,
  Tag,
  hasKeys,
  hasKeysBesideIndexes,
  hasOwnKeys,
  isEmptyPrototype,
  isKey,
  padded,
  type Shape,
} from './tree.ts'
import { bytesOf, isTransferred } from './types.ts'

const FIRST_BYTES = 65_536
const FIRST_TAG_BYTES = 4096
/** For each length below this one, the view of the memory that `encode` returns is kept. */
const KEPT_VIEWS = 1024
/** The most numbers, and bytes of tags, that a value takes without its elements. */
const VALUE_WORDS = 2
const VALUE_TAG_BYTES = 3
/** Up to this length, a loop copies bytes more quickly than a call. */
const SMALL_BYTES = 48
const NONE: readonly Uint8Array[] = Object.freeze([])

export class TreeEncoder {
  #bytes: Buffer = Buffer.allocUnsafeSlow(FIRST_BYTES)
  #doubles: Float64Array = new Float64Array(this.#bytes.buffer)
  #words: Int32Array = new Int32Array(this.#bytes.buffer)
  #views: (Uint8Array | undefined)[] = []
  #at = 0
  #tags: Buffer = Buffer.allocUnsafeSlow(FIRST_TAG_BYTES)
  #tagAt = 0
  readonly #text = new TextWriter()
  #blocks: Block[] = []
  /** The blocks that lie outside the latest tree, in order. They are the value's own memory, so take them at once. */
  outside = NONE
  readonly #seen = new Seen()
  readonly #shapes = new Shapes()
  /** Number of this message, and of the shapes written in it. */
  #message = 0
  #shapesWritten = 0

  /**
   * Returns the bytes of a value, or undefined if it is no tree. The next call overwrites them, unless they are more than
   * `KEPT_BYTES`. If a getter or a trap of the value throws, the error is passed on, and this encoder must not be used again.
   *
   * @param limit bytes; if a tree has more, its large blocks lie outside (`parts.ts`)
   */
  encode(value: unknown, limit: number): Uint8Array | undefined {
    this.#at = HEAD_WORDS
    this.#tagAt = 0
    this.#message++
    this.#shapesWritten = 0
    const body = this.#value(value, 0) ? this.#finish(limit) : undefined
    this.#clear()
    return body
  }

  /** Of the latest tree. There is about one for each of its values. */
  get tagBytes(): number {
    return this.#tagAt
  }

  takeOutside(): readonly Uint8Array[] {
    const { outside } = this
    this.outside = NONE
    return outside
  }

  /** Writes a value. Like all methods below, returns false if the value is no tree. */
  #value(value: unknown, depth: number): boolean {
    if (this.#at + VALUE_WORDS > this.#doubles.length) this.#grow(VALUE_WORDS)
    if (this.#tagAt + VALUE_TAG_BYTES > this.#tags.length) this.#growTags()
    // Not `switch (typeof value)`, which V8 compiles to a call.
    if (typeof value === 'number') {
      this.#tags[this.#tagAt++] = Tag.number
      this.#doubles[this.#at++] = value
      return true
    }
    if (typeof value === 'string') {
      this.#put(Tag.string, value.length)
      this.#text.add(value)
      return true
    }
    if (typeof value === 'object' && value !== null) return this.#object(value, depth)
    return this.#primitive(value)
  }

  #primitive(value: unknown): boolean {
    if (typeof value === 'bigint') {
      const digits = (value < 0n ? -value : value).toString(16)
      this.#put(value < 0n ? Tag.negative : Tag.bigint, digits.length)
      this.#text.add(digits)
    } else if (value === true) this.#tag(Tag.true)
    else if (value === false) this.#tag(Tag.false)
    else if (value === undefined) this.#tag(Tag.undefined)
    else if (value === null) this.#tag(Tag.null)
    else return false
    return true
  }

  #object(value: object, depth: number): boolean {
    if (depth > TREE_DEPTH) return false
    const before = this.#seen.add(value)
    if (before >= 0) {
      this.#put(Tag.again, before)
      return true
    }
    if (Array.isArray(value)) return this.#array(value, depth)
    const prototype: unknown = Object.getPrototypeOf(value)
    if (prototype === Object.prototype) return this.#record(value, depth)
    if (prototype === null) return JSON.isRawJSON(value) ? this.#rawJson(value.rawJSON) : this.#nullObject(value, depth)
    const code = rawCodeOf(value)
    if (code !== undefined) return this.#block(value, code)
    if (value instanceof Error) return this.#error(value, depth)
    if (isEmptyPrototype(prototype)) return this.#nullObject(value, depth)
    if (hasOwnKeys(value)) return false
    if (prototype === Date.prototype && types.isDate(value)) {
      this.#tag(Tag.date)
      this.#doubles[this.#at++] = value.getTime()
      return true
    }
    if (prototype === Set.prototype && types.isSet(value)) return this.#set(value, depth)
    if (prototype === Map.prototype && types.isMap(value)) return this.#map(value, depth)
    return false
  }

  #record(record: object, depth: number): boolean {
    const expected = this.#shapes.last?.next
    if (expected === undefined || !hasKeys(record, expected.keys)) return this.#otherRecord(record, depth)
    if (Object.getOwnPropertySymbols(record).length !== 0) return false
    if (!this.#shape(expected)) return this.#otherRecord(record, depth)
    this.#shapes.last = expected
    const { keys } = expected
    let i = 0
    for (const key in record) {
      // A getter may have changed the record.
      if (key !== keys[i++]) return false
      if (!this.#value((record as Readonly<Record<string, unknown>>)[key], depth + 1)) return false
    }
    return i === keys.length
  }

  /** Such as a parsed query, or a row of `node:sqlite`. */
  #nullObject(object: object, depth: number): boolean {
    // It may be a Date, for example, that has lost its prototype.
    if (Object.prototype.toString.call(object) !== '[object Object]') return false
    this.#tag(Tag.nullObject)
    return this.#record(object, depth)
  }

  #rawJson(text: string): true {
    this.#put(Tag.rawJson, text.length)
    this.#text.add(text)
    return true
  }

  /** Writes a record whose keys are not the expected ones. */
  #otherRecord(record: object, depth: number): boolean {
    const keys = Object.keys(record)
    const values = valuesOf(record, keys)
    const { length } = keys
    // A getter may have changed the record.
    if (values.length !== length || Object.getOwnPropertySymbols(record).length !== 0) return false
    const shape = this.#shapes.of(keys, this.#shapesWritten < MESSAGE_SHAPES)
    if (shape === undefined || !this.#shape(shape)) return this.#dictionary(keys, values, depth)
    for (let i = 0; i < length; i++) if (!this.#value(values[i], depth + 1)) return false
    return true
  }

  /** Writes the shape of the record whose values follow. Returns false if the message has too many shapes already. */
  #shape(shape: Shape): boolean {
    if (shape.message === this.#message) {
      this.#put(Tag.object, shape.index)
      return true
    }
    if (this.#shapesWritten === MESSAGE_SHAPES) return false
    shape.message = this.#message
    shape.index = this.#shapesWritten++
    this.#put(Tag.shape, shape.bytes)
    this.#keys(shape.words)
    return true
  }

  #dictionary(keys: readonly string[], values: readonly unknown[], depth: number): boolean {
    this.#put(Tag.dictionary, keys.length)
    for (let i = 0; i < keys.length; i++) {
      if (!isKey(keys[i])) return false
      if (!this.#value(keys[i], depth) || !this.#value(values[i], depth + 1)) return false
    }
    return true
  }

  #array(array: readonly unknown[], depth: number): boolean {
    const { length } = array
    if (Object.getPrototypeOf(array) !== Array.prototype || hasKeysBesideIndexes(array, length)) return false
    // Not `array[0]`: see unboxed.ts.
    if (typeof array.at(0) === 'number' && this.#numbers(array, length)) return true
    this.#put(Tag.array, length)
    for (let i = 0; i < length; i++) {
      const element = array[i]
      if (element === undefined && !(i in array)) return false
      if (!this.#value(element, depth + 1)) return false
    }
    return true
  }

  /** Writes an array that holds only numbers. For any other, returns false and writes nothing. */
  #numbers(array: readonly unknown[], length: number): boolean {
    // A long count is a number too, and stands before them.
    const first = length < LONG_COUNT ? this.#at : this.#at + 1
    if (first + length > this.#doubles.length) this.#grow(1 + length)
    const copy = length <= FEW_NUMBERS ? copyFewNumbers : copyManyNumbers
    if (copy(array, this.#doubles, first) !== first + length) return false
    this.#put(Tag.numbers, length)
    this.#at = first + length
    return true
  }

  #set(set: ReadonlySet<unknown>, depth: number): boolean {
    let room = set.size
    this.#put(Tag.set, room)
    for (const element of set) if (room-- === 0 || !this.#value(element, depth + 1)) return false
    return room === 0
  }

  #map(map: ReadonlyMap<unknown, unknown>, depth: number): boolean {
    let room = map.size
    this.#put(Tag.map, room)
    for (const [key, element] of map)
      if (room-- === 0 || !this.#value(key, depth + 1) || !this.#value(element, depth + 1)) return false
    return room === 0
  }

  #error(error: Error, depth: number): boolean {
    const { type, fields, hidden } = fieldsOf(error)
    this.#put(Tag.error, fields.length)
    if (this.#at + 2 > this.#doubles.length) this.#grow(2)
    this.#doubles[this.#at++] = type
    this.#doubles[this.#at++] = hidden
    for (const [key, value] of fields) if (!this.#value(key, depth) || !this.#value(value, depth + 1)) return false
    return true
  }

  #block(value: object, code: number): boolean {
    if (code >= Code.ArrayBuffer && isTransferred(value)) return false
    const view = ArrayBuffer.isView(value) ? value : types.isArrayBuffer(value) ? new Uint8Array(value) : undefined
    if (view === undefined) return false
    this.#blocks.push({ view, at: this.#at++, tagAt: this.#tagAt })
    this.#put(Tag.block, code)
    return true
  }

  #tag(tag: number): void {
    this.#tags[this.#tagAt++] = tag
  }

  #put(tag: number, count: number): void {
    this.#tags[this.#tagAt++] = tag
    if (count < LONG_COUNT) this.#tags[this.#tagAt++] = count
    else {
      this.#tags[this.#tagAt++] = LONG_COUNT
      this.#doubles[this.#at++] = count
    }
  }

  /** Writes the keys of a shape among the numbers. */
  #keys(keys: Int32Array): void {
    const { length } = keys
    if (this.#at + VALUE_WORDS + length / 2 > this.#doubles.length) this.#grow(VALUE_WORDS + length / 2)
    const words = this.#words
    const at = 2 * this.#at
    for (let i = 0; i < length; i++) words[at + i] = keys[i] as number
    this.#at += length / 2
  }

  /** The numbers are complete: writes chunks, blocks, tags and text behind them, and the head. Returns the bytes. */
  #finish(limit: number): Uint8Array {
    const text = this.#text
    const chunks = text.isEmpty ? 0 : text.finish()
    if (this.#at + chunks > this.#doubles.length) this.#grow(chunks)
    this.#words[0] = this.#at
    this.#words[1] = this.#seen.isRepeated ? ~chunks : chunks
    const textBytes = chunks === 0 ? 0 : text.describe(this.#words, 2 * this.#at)
    this.#at += chunks
    const blocksAt = 8 * this.#at
    const tagBytes = this.#tagAt
    const tags = this.#tags
    let blockBytes = this.#blocks.length === 0 ? 0 : this.#measureBlocks()
    if (blockBytes > 0 && blocksAt + blockBytes + tagBytes + textBytes > limit) {
      this.outside = this.#takeLargeBlocks()
      blockBytes = this.#measureBlocks()
    }
    const tagsAt = blocksAt + blockBytes
    const textAt = tagsAt + tagBytes
    this.#doubles[1] = tagsAt
    this.#doubles[2] = textAt
    const end = textAt + textBytes
    const length = this.outside.length === 0 ? end : padded(end)
    if (length > this.#bytes.length) this.#move(padded(length))
    const bytes = this.#bytes
    if (blockBytes > 0) this.#writeBlocks(blocksAt)
    if (tagBytes <= SMALL_BYTES) for (let i = 0; i < tagBytes; i++) bytes[tagsAt + i] = tags[i] as number
    else tags.copy(bytes, tagsAt, 0, tagBytes)
    if (textBytes > 0) text.write(bytes, textAt)
    if (length > end) bytes.fill(0, end, length)
    return length < KEPT_VIEWS ? (this.#views[length] ??= bytes.subarray(0, length)) : bytes.subarray(0, length)
  }

  /** Writes the lengths. Returns the bytes of all blocks. Call it after the whole value was read, because getters may change them. */
  #measureBlocks(): number {
    let bytes = 0
    for (const { view, at } of this.#blocks) {
      this.#doubles[at] = view.byteLength
      bytes += padded(view.byteLength)
    }
    return bytes
  }

  /** Removes and returns the blocks that may lie outside the tree, and changes their tags accordingly. */
  #takeLargeBlocks(): Uint8Array[] {
    const large = this.#blocks.filter(({ view }) => view.byteLength >= PART_BYTES)
    this.#blocks = this.#blocks.filter(({ view }) => view.byteLength < PART_BYTES)
    return large.map(({ view, tagAt }) => {
      this.#tags[tagAt] = Tag.outside
      return bytesOf(view)
    })
  }

  /** Writes the blocks from byte `at` on, each padded to whole words. */
  #writeBlocks(at: number): void {
    for (const { view } of this.#blocks) {
      const end = at + view.byteLength
      if (end > at) this.#bytes.set(bytesOf(view), at)
      at = padded(end)
      this.#bytes.fill(0, end, at)
    }
  }

  /** Lets go of the value, and of unusually much memory. */
  #clear(): void {
    this.#seen.clear()
    if (!this.#text.isEmpty) this.#text.clear()
    if (this.#blocks.length > 0) this.#blocks = []
    if (this.#tags.length > KEPT_BYTES) this.#tags = Buffer.allocUnsafeSlow(FIRST_TAG_BYTES)
    if (this.#bytes.length > KEPT_BYTES) this.#use(Buffer.allocUnsafeSlow(FIRST_BYTES))
  }

  #grow(words: number): void {
    this.#move(8 * Math.max(this.#at + words, 2 * this.#doubles.length))
  }

  #growTags(): void {
    const tags = Buffer.allocUnsafeSlow(2 * this.#tags.length)
    this.#tags.copy(tags)
    this.#tags = tags
  }

  #move(length: number): void {
    const bytes = newBytes(length)
    this.#bytes.copy(bytes, 0, 0, 8 * this.#at)
    this.#use(bytes)
  }

  #use(bytes: Buffer): void {
    this.#bytes = bytes
    this.#doubles = new Float64Array(bytes.buffer)
    this.#words = new Int32Array(bytes.buffer)
    this.#views = []
  }
}

/** Tuples and lists of arguments are as short as that. */
const FEW_NUMBERS = 16
/** A slice of so many numbers is small enough for V8's young generation. */
const SLICE_NUMBERS = 2048

/** Copies the elements of an array as far as they are numbers, and not by index (see unboxed.ts). Returns where they end in the target. */
function copyFewNumbers(array: readonly unknown[], target: Float64Array, at: number): number {
  for (const element of array) {
    if (typeof element !== 'number') break
    target[at++] = element
  }
  return at
}

/** Like `copyFewNumbers`. An iterator takes several times as long as an index, so this one reads slices by index. */
function copyManyNumbers(array: readonly unknown[], target: Float64Array, at: number): number {
  for (let from = 0; from < array.length; from += SLICE_NUMBERS) {
    const slice = array.slice(from, from + SLICE_NUMBERS)
    for (let i = 0; i < slice.length; i++) {
      const element = slice[i]
      if (typeof element !== 'number') return at
      target[at++] = element
    }
  }
  return at
}

/** Like `Object.values`, which takes twice as long for a large dictionary, because it lists the keys again. */
function valuesOf(record: object, keys: readonly string[]): readonly unknown[] {
  if (keys.length <= SHAPE_KEYS) return Object.values(record)
  const values = keys.map((key) => (record as Readonly<Record<string, unknown>>)[key])
  // A getter may have deleted a later key.
  return values.includes(undefined) ? Object.values(record) : values
}

/** Characters that need two bytes. V8 knows without a search that a string of single bytes has none. */
const WIDE = /[^\0-\u00ff]/

/** Joins the strings of a value to chunks, so that one call writes many strings. */
class TextWriter {
  /** Small messages ask this, which is quicker than a call. */
  isEmpty = true
  /** The chunk that grows now, and those before it. */
  #chunk = ''
  #chunks: string[] = []

  add(text: string): void {
    this.isEmpty = false
    if (this.#chunk.length + text.length > CHUNK_CHARACTERS && this.#chunk !== '') {
      this.#chunks.push(this.#chunk)
      this.#chunk = text
    } else this.#chunk += text
  }

  /** Ends the last chunk. Returns the number of chunks. */
  finish(): number {
    if (this.#chunk !== '') this.#chunks.push(this.#chunk)
    this.#chunk = ''
    return this.#chunks.length
  }

  /** Writes the length and the width of each chunk. Returns the bytes of all chunks. */
  describe(words: Int32Array, at: number): number {
    let bytes = 0
    for (const chunk of this.#chunks) {
      const isWide = WIDE.test(chunk)
      words[at++] = chunk.length
      words[at++] = isWide ? 1 : 0
      bytes += isWide ? 2 * chunk.length : chunk.length
    }
    return bytes
  }

  write(target: Buffer, at: number): void {
    for (const chunk of this.#chunks) {
      const isWide = WIDE.test(chunk)
      if (isWide || chunk.length > SMALL_BYTES) at += target.write(chunk, at, isWide ? 'utf16le' : 'latin1')
      else for (let i = 0; i < chunk.length; i++) target[at++] = chunk.charCodeAt(i)
    }
  }

  clear(): void {
    this.isEmpty = true
    this.#chunk = ''
    this.#chunks = []
  }
}

/** A typed array, Buffer, ArrayBuffer or DataView within a value. */
interface Block {
  readonly view: ArrayBufferView
  /** Index of the number that tells its length. */
  readonly at: number
  readonly tagAt: number
}

/** Up to this number of objects, comparing with each is quicker than a Map. */
const FEW = 8

/** The objects that have occurred in a value, by their numbers. */
class Seen {
  isRepeated = false
  readonly #few: (object | undefined)[] = Array.from({ length: FEW }, () => undefined)
  #count = 0
  /** All of them, once they are more than a few. */
  #many: Map<object, number> | undefined

  clear(): void {
    for (let i = 0; i < this.#count; i++) this.#few[i] = undefined
    this.#count = 0
    this.#many = undefined
    this.isRepeated = false
  }

  /** Returns the number of an object that was added before, else -1. */
  add(object: object): number {
    if (this.#many !== undefined) return this.#addToMany(object, this.#many)
    const few = this.#few
    const count = this.#count
    for (let i = 0; i < count; i++)
      if (few[i] === object) {
        this.isRepeated = true
        return i
      }
    if (count === FEW) {
      this.#many = new Map(few.map((known, number) => [known as object, number]))
      return this.#addToMany(object, this.#many)
    }
    few[count] = object
    this.#count++
    return -1
  }

  #addToMany(object: object, many: Map<object, number>): number {
    const number = many.get(object)
    if (number !== undefined) this.isRepeated = true
    else
      try {
        many.set(object, many.size)
      } catch {
        throw new RangeError(
          `value has more objects and arrays than a Map can list; legal: at most ${many.size}; send it in parts, or its numbers in typed arrays`,
        )
      }
    return number ?? -1
  }
}
