/** Reads a value in the form of `tree.ts`. The bytes may be of any origin, so the decoder checks each count before it makes anything. */
import { isInt32, unboxed } from '../unboxed.ts'
import { memoryOf, type Memory } from './body.ts'
import { defineField, emptyError } from './error-fields.ts'
import { allocate, isRaw, over } from './payload.ts'
import {
  HEAD_WORDS,
  KeyTexts,
  LONG_COUNT,
  MESSAGE_SHAPES,
  SHAPE_KEYS,
  TREE_DEPTH,
  Tag,
  isInherited,
  isKey,
  padded,
} from './tree.ts'
import type { KnownKeys } from './tree.ts'

/** Between messages, so that none is kept in memory. */
const NOTHING = memoryOf(Buffer.alloc(0))
const NO_PARTS: readonly ArrayBuffer[] = Object.freeze([])

/** If an array is made with a greater length, V8 makes it a hash table. */
const LONGEST_FAST = 2 ** 25

export class TreeDecoder {
  readonly #texts = new KeyTexts()
  #memory = NOTHING
  #doubles = NOTHING.doubles
  /** The next number, and the end of them, in words. */
  #at = 0
  #end = 0
  /** The next tag, and the end of them, in bytes. */
  #tagAt = 0
  #tagEnd = 0
  /** Where the next block begins, in bytes, and where they end. */
  #blockAt = 0
  #blockEnd = 0
  /** The blocks outside, and which of them is the next. */
  #parts = NO_PARTS
  #part = 0
  /** The next character of the text, and its end, in bytes. */
  #textAt = 0
  #textEnd = 0
  /** The chunk of text that is being read, and how many of its characters have been. */
  #chunk = ''
  #chunkAt = 0
  /** The word that tells of the next chunk, and the end of these words. */
  #chunkWord = 0
  #chunkEnd = 0
  /** Those that the message has told, `#told` of them, and perhaps more of the last one. */
  readonly #shapes: (KnownKeys | undefined)[] = Array.from({ length: MESSAGE_SHAPES }, () => undefined)
  #told = 0
  /** The objects so far, if one of them occurs again. */
  #objects: object[] | undefined = undefined

  /**
   * The value of `length` bytes from `offset`, a multiple of 8, on, in memory of its own, and in that of its parts, which
   * it takes. Throws an `Error` when no encoder made them.
   */
  decode(memory: Memory, offset: number, length: number, parts = NO_PARTS): unknown {
    this.#parts = parts
    this.#part = 0
    this.#told = 0
    this.#memory = memory
    this.#doubles = memory.doubles
    try {
      this.#readHead(memory, offset, length)
      const value = this.#value(0)
      if (this.#tagAt === this.#tagEnd && this.#part === parts.length) return value
      throw new Error('it holds more than a value')
    } finally {
      this.#memory = NOTHING
      this.#doubles = NOTHING.doubles
      this.#parts = NO_PARTS
      this.#objects = undefined
      this.#chunk = ''
    }
  }

  #readHead({ words, doubles }: Memory, offset: number, length: number): void {
    if (length < 8 * HEAD_WORDS) throw new Error('its beginning is missing')
    const first = offset / 8
    const last = offset + length
    const end = first + ((words[2 * first] as number) >>> 0)
    const counted = words[2 * first + 1] as number
    const chunks = counted < 0 ? ~counted : counted
    if (counted < 0) this.#objects = []
    this.#at = first + HEAD_WORDS
    this.#end = end
    this.#blockAt = 8 * (end + chunks)
    this.#blockEnd = this.#tagAt = offset + (doubles[first + 1] as number)
    this.#tagEnd = this.#textAt = offset + (doubles[first + 2] as number)
    const isInOrder = this.#blockAt <= this.#blockEnd && this.#blockEnd <= this.#tagEnd && this.#tagEnd <= last
    if (!isInOrder || !Number.isInteger(this.#blockEnd) || !Number.isInteger(this.#tagEnd))
      throw new Error('its parts are not in order')
    this.#textEnd = last
    this.#chunkAt = 0
    this.#chunkWord = end
    this.#chunkEnd = end + chunks
  }

  #value(depth: number): unknown {
    // The frequent ones first: V8 tries one after the other.
    switch (this.#byte()) {
      case Tag.number:
        return this.#number()
      case Tag.string:
        return this.#string(this.#count())
      case Tag.object:
        return this.#object(this.#shape(this.#count()), depth)
      case Tag.shape:
        return this.#object(this.#tell(this.#count()), depth)
      case Tag.numbers:
        return this.#numbers(this.#count())
      case Tag.array:
        return this.#array(this.#count(), depth)
      case Tag.undefined:
        return undefined
      case Tag.null:
        return null
      case Tag.false:
        return false
      case Tag.true:
        return true
      case Tag.bigint:
        return BigInt(`0x${this.#string(this.#count())}`)
      case Tag.negative:
        return -BigInt(`0x${this.#string(this.#count())}`)
      case Tag.dictionary:
        return this.#dictionary(this.#count(), depth)
      case Tag.date:
        return this.#begun(new Date(this.#number()))
      case Tag.set:
        return this.#set(this.#count(), depth)
      case Tag.map:
        return this.#map(this.#count(), depth)
      case Tag.block:
        return this.#block(this.#count())
      case Tag.outside:
        return this.#outside(this.#count())
      case Tag.again:
        return this.#again(this.#count())
      case Tag.error:
        return this.#error(this.#count(), depth)
      case Tag.nullObject:
        return this.#nullObject(depth)
      case Tag.rawJson:
        return this.#begun(JSON.rawJSON(this.#string(this.#count())))
      default:
        throw new Error('it holds what no message carries')
    }
  }

  #string(characters: number): string {
    if (characters === 0) return ''
    if (this.#chunkAt === this.#chunk.length) this.#readChunk()
    const from = this.#chunkAt
    this.#chunkAt += characters
    if (this.#chunkAt > this.#chunk.length) throw new Error('a string that is not there')
    return this.#chunk.substring(from, this.#chunkAt)
  }

  #readChunk(): void {
    const at = this.#chunkWord++
    const { words, bytes } = this.#memory
    const characters = (words[2 * at] as number) >>> 0
    const isWide = words[2 * at + 1] === 1
    const end = this.#textAt + (isWide ? 2 * characters : characters)
    if (at >= this.#chunkEnd || end > this.#textEnd) throw new Error('a string that is not there')
    this.#chunk = bytes.toString(isWide ? 'utf16le' : 'latin1', this.#textAt, end)
    this.#chunkAt = 0
    this.#textAt = end
  }

  #object({ keys, hasInherited }: KnownKeys, depth: number): unknown {
    const { length } = keys
    this.#enter(length, depth)
    const object: Record<string, unknown> = {}
    this.#objects?.push(object)
    if (hasInherited) {
      for (const key of keys) defineField(object, key, this.#value(depth + 1), true)
      return object
    }
    // Each of these places meets the same key again and again where objects are alike: V8 stores quicker so than in a loop.
    if (length > 0) object[keys[0] as string] = this.#value(depth + 1)
    if (length > 1) object[keys[1] as string] = this.#value(depth + 1)
    if (length > 2) object[keys[2] as string] = this.#value(depth + 1)
    if (length > 3) object[keys[3] as string] = this.#value(depth + 1)
    if (length > 4) object[keys[4] as string] = this.#value(depth + 1)
    if (length > 5) object[keys[5] as string] = this.#value(depth + 1)
    if (length > 6) object[keys[6] as string] = this.#value(depth + 1)
    if (length > 7) object[keys[7] as string] = this.#value(depth + 1)
    for (let i = 8; i < length; i++) object[keys[i] as string] = this.#value(depth + 1)
    return object
  }

  #dictionary(count: number, depth: number): unknown {
    this.#enter(2 * count, depth)
    const object: Record<string, unknown> = {}
    this.#objects?.push(object)
    // To look up each of many keys would take a quarter longer.
    const isAssignable = count > SHAPE_KEYS && areInheritedWritable()
    for (let i = 0; i < count; i++) {
      const key = this.#value(depth + 1)
      if (!isKey(key)) throw new Error('a key that no message carries')
      const value = this.#value(depth + 1)
      if (!isAssignable && isInherited(key)) defineField(object, key, value, true)
      else object[key] = value
    }
    return object
  }

  #nullObject(depth: number): unknown {
    const tag = this.#byte()
    if (tag !== Tag.object && tag !== Tag.shape && tag !== Tag.dictionary) throw new Error('an object that is none')
    const count = this.#count()
    const keys = tag === Tag.dictionary ? undefined : tag === Tag.shape ? this.#tell(count) : this.#shape(count)
    return Object.setPrototypeOf(keys === undefined ? this.#dictionary(count, depth) : this.#object(keys, depth), null)
  }

  #array(count: number, depth: number): unknown {
    this.#enter(count, depth)
    if (count === 0) return this.#begun([])
    // Of objects from the first on: V8 takes an empty one for one of small integers, and what it has compiled is lost.
    const array: unknown[] = [null]
    this.#objects?.push(array)
    array[0] = this.#value(depth + 1)
    for (let i = 1; i < count; i++) array.push(this.#value(depth + 1))
    return array
  }

  #numbers(count: number): unknown {
    if (count > this.#end - this.#at) throw new Error('it ends within the value')
    const doubles = this.#doubles
    const at = this.#at
    this.#at = at + count
    let integers = 0
    while (integers < count && isInt32(doubles[at + integers] as number)) integers++
    if (integers === count) return this.#integers(at, count)
    // A point: an array that grows has room for many more.
    if (count === 2) return this.#begun([doubles[at], doubles[at + 1]])
    if (count === 3) return this.#begun([doubles[at], doubles[at + 1], doubles[at + 2]])
    // An array that grows is copied again and again, which takes three times as long.
    // oxlint-disable-next-line unicorn/no-new-array -- Only this gives the array its length at once.
    const array = count > LONGEST_FAST ? [] : new Array<number>(count)
    for (let i = 0; i < count; i++) array[i] = doubles[at + i] as number
    return this.#begun(array)
  }

  /** V8 would make arrays of doubles of them if they were made at the same place as those: see unboxed.ts. */
  #integers(at: number, count: number): unknown {
    const doubles = this.#doubles
    // oxlint-disable-next-line unicorn/no-new-array -- Only this gives the array its length at once.
    const array = count > LONGEST_FAST ? [] : new Array<number>(count)
    for (let i = 0; i < count; i++) array[i] = (doubles[at + i] as number) | 0
    return this.#begun(array)
  }

  #set(count: number, depth: number): unknown {
    this.#enter(count, depth)
    const set = new Set<unknown>()
    this.#objects?.push(set)
    for (let i = 0; i < count; i++) set.add(this.#value(depth + 1))
    return set
  }

  #map(count: number, depth: number): unknown {
    this.#enter(2 * count, depth)
    const map = new Map<unknown, unknown>()
    this.#objects?.push(map)
    for (let i = 0; i < count; i++) map.set(this.#value(depth + 1), this.#value(depth + 1))
    return map
  }

  #error(count: number, depth: number): unknown {
    this.#enter(2 * count, depth)
    const error = this.#begun(emptyError(this.#number()))
    const hidden = this.#number()
    for (let i = 0; i < count; i++) {
      const key = this.#value(depth + 1)
      if (typeof key !== 'string') throw new Error('a key that no message carries')
      defineField(error, key, this.#value(depth + 1), i >= hidden)
    }
    return error
  }

  #block(code: number): unknown {
    const length = this.#number()
    if (!isRaw(code) || !(Number.isInteger(length) && length >= 0 && length <= this.#blockEnd - this.#blockAt))
      throw new Error('a block that is not there')
    const { value, memory } = allocate(code, length)
    memory.set(this.#memory.bytes.subarray(this.#blockAt, this.#blockAt + length))
    this.#blockAt += padded(length)
    return this.#begun(value as object)
  }

  #outside(code: number): unknown {
    const length = this.#number()
    const part = this.#parts[this.#part++]
    if (!isRaw(code) || part?.byteLength !== length) throw new Error('a part that is not there')
    return this.#begun(over(code, part, length))
  }

  #again(number: number): object {
    const object = this.#objects?.[number]
    if (object === undefined) throw new Error('an object that was not there')
    return object
  }

  /** Remembers an object that has no others in it, if one occurs again. */
  #begun<T extends object>(object: T): T {
    this.#objects?.push(object)
    return object
  }

  #byte(): number {
    if (this.#tagAt >= this.#tagEnd) throw new Error('it ends within the value')
    return this.#memory.bytes[this.#tagAt++] as number
  }

  #count(): number {
    const count = this.#byte()
    if (count !== LONG_COUNT) return count
    const long = this.#number()
    if (!(Number.isInteger(long) && long >= 0)) throw new Error('a count that is none')
    return long
  }

  #number(): number {
    if (this.#at >= this.#end) throw new Error('it ends within the value')
    return unboxed(this.#doubles[this.#at++] as number)
  }

  /** Before so many tags, at least, of what is in a value. */
  #enter(count: number, depth: number): void {
    if (count > this.#tagEnd - this.#tagAt) throw new Error('it ends within the value')
    if (depth > TREE_DEPTH) throw new Error('it is nested too deep')
  }

  #tell(bytes: number): KnownKeys {
    const at = this.#at
    this.#at += padded(bytes) / 8
    if (this.#at > this.#end) throw new Error('it ends within the value')
    if (this.#told === MESSAGE_SHAPES) throw new Error('more shapes than a message has')
    return (this.#shapes[this.#told++] = this.#texts.keysOf(this.#memory, 2 * at, bytes))
  }

  #shape(index: number): KnownKeys {
    const keys = index < this.#told ? this.#shapes[index] : undefined
    if (keys === undefined) throw new Error('a shape that was not told')
    return keys
  }
}

/** True if an assignment makes an own property of every key that a message carries, as it does in most programs. */
function areInheritedWritable(): boolean {
  return Object.getOwnPropertyNames(Object.prototype).every(
    (key) => !isKey(key) || Object.getOwnPropertyDescriptor(Object.prototype, key)?.writable === true,
  )
}
