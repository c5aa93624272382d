/**
 * Values to bytes and back. Typed arrays, Buffers, ArrayBuffers and DataViews pass as they are; a number is its eight bytes; a tree is
 * written by wire/tree-encoder; any other value becomes a table (wire/graph) in MessagePack, which only this file knows.
 *
 * A value arrives equal to what was sent or `encode` throws, before anything is sent. Each message can be decoded by
 * itself, in any order. Bytes of any origin decode to plain data or to an `ERR_PROTOCOL`.
 */
import { createRequire } from 'node:module'
import type { Packr, Unpackr } from 'msgpackr'
import { checkDescriptors } from '../descriptors.ts'
import { MpiError, readOr } from '../errors.ts'
import { isInt32, unboxed } from '../unboxed.ts'
import { bodyOf, memoryOf, type Body, type Memory } from './body.ts'
import type * as Graph from './graph.ts'
import { newBytes, writePieces } from './new-memory.ts'
import { Parts, partsHead } from './parts.ts'
import { Code, allocate, checkBytes, isRaw, over, rawCodeOf, take } from './payload.ts'
import { TreeEncoder } from './tree-encoder.ts'
import { HEAD_WORDS, KEPT_BYTES, KeyTexts, LONG_COUNT, MESSAGE_SHAPES, TREE_DEPTH, Tag, isKey, padded } from './tree.ts'
import { byteLengthOf } from './types.ts'

/** An encoded value. The next `encode` uses the object again. */
export interface Encoding {
  /** Its code, see wire/payload. */
  type: number
  bytes: number
  /** Those bytes, or the first of them if there is a `rest`, until the next `encode` unless `isLasting`. */
  body: ArrayBufferView
  /** The pieces after the body of a message in parts. They are the caller's memory, so copy them before it changes. */
  readonly rest: readonly Uint8Array[]
  /** True for the caller's own memory, and for memory that nobody else writes to. */
  isLasting: boolean
}

/** A value that was encoded before its turn to be sent. `encode` takes it in place of the value. */
export class Prepared {
  readonly encoding: Encoding

  constructor(encoding: Encoding) {
    this.encoding = encoding
  }
}

/** Packets are smaller: what is larger lies in memory that was made for it. */
const PACKET_BYTES = 1 << 20
const FIRST_BYTES = 65_536
/** The buffer size with which MessagePack's packer starts. */
const PACKER_BYTES = 8192
/** Up to here a loop is quicker than a call to copy memory. */
const SMALL_BYTES = 48

/** Times, in bytes that could be copied instead: to encode one value of a tree, and to get new memory. */
const [ENCODING, ALLOCATING] = [128, 8192]

const NO_REST: readonly Uint8Array[] = Object.freeze([])

const OPTIONS = { structuredClone: false, moreTypes: true, useToJSON: false, copyBuffers: true, useRecords: false }

interface MessagePack {
  readonly packer: Packr
  readonly reader: Unpackr
  readonly graph: typeof Graph
}

let modules: { readonly library: typeof import('msgpackr'); readonly graph: typeof Graph } | undefined

/** Loads the build of the package that has no native code, which takes milliseconds. Ranks that exchange only trees never call this. */
function loadMessagePack(): NonNullable<typeof modules> {
  if (modules !== undefined) return modules
  // Without a free descriptor, Node would say that the package is missing, and remember that.
  checkDescriptors(1, 'to load MessagePack with')
  const require = createRequire(import.meta.url)
  const library = require('msgpackr/index-no-eval') as typeof import('msgpackr')
  return (modules = { library, graph: require('../wire/graph.js') as typeof Graph })
}

/**
 * Pools and sessions call this at their start. Their errors travel as graphs, and by the first one the descriptors may be used up, or the
 * files of zmpi be gone. If it fails, the first graph tries again.
 */
export function preloadMessagePack(): void {
  readOr(undefined, loadMessagePack)
}

function openMessagePack(): MessagePack {
  const { library, graph } = loadMessagePack()
  return { packer: new library.Packr(OPTIONS), reader: new library.Unpackr(OPTIONS), graph }
}

export class Codec {
  #messagePack: MessagePack | undefined
  #encoder: TreeEncoder | undefined
  #decoder: TreeDecoder | undefined
  #incoming = memoryOf(Buffer.allocUnsafeSlow(FIRST_BYTES))
  readonly #number = new Float64Array(1)
  readonly #numberBytes = new Uint8Array(this.#number.buffer)
  readonly #encoded: Encoding = { type: 0, bytes: 0, body: this.#numberBytes, rest: NO_REST, isLasting: false }

  /**
   * The bytes of a value. Throws a `TypeError` that names the path of what no message carries (functions, symbols,
   * instances of classes), a `RangeError` for a value that is too large or too deep, or whatever the value's own getters throw.
   *
   * @param limit bytes; a larger tree may be in parts (wire/parts). @default none is
   */
  encode(value: unknown, limit = Infinity): Encoding {
    if (typeof value === 'number') {
      this.#number[0] = value
      return this.#result(Code.number, this.#numberBytes, false)
    }
    if (typeof value === 'object' && value !== null) {
      const raw = rawCodeOf(value)
      if (raw !== undefined) {
        const body = raw === Code.ArrayBuffer ? viewOf(value as ArrayBuffer) : (value as ArrayBufferView)
        const encoded = this.#result(raw, body, true)
        if (encoded.bytes > PACKET_BYTES) checkBytes(encoded.bytes)
        return encoded
      }
      if (value instanceof Prepared) return value.encoding
    }
    // A getter of the value may encode another one meanwhile, or throw.
    const encoder = this.#encoder ?? new TreeEncoder()
    this.#encoder = undefined
    const tree = encoder.encode(value, limit)
    this.#encoder = encoder
    if (tree !== undefined) {
      if (encoder.outside.length > 0) return inParts(tree, encoder.takeOutside())
      return this.#result(Code.tree, tree, tree.length > KEPT_BYTES)
    }
    this.#messagePack ??= openMessagePack()
    const { packer, graph: form } = this.#messagePack
    const graph = packer.pack(form.flatten(value))
    // It would go on with memory of that size.
    if (graph.length > FIRST_BYTES) packer.useBuffer(Buffer.allocUnsafeSlow(PACKER_BYTES))
    return this.#result(Code.graph, graph, true)
  }

  /** For a call that sends several values, and must send none if one is refused. Throws as `encode` does. Returns what to send instead. */
  prepare(value: unknown): unknown {
    if (typeof value === 'string') return value
    const { type, bytes, body, rest, isLasting } = this.encode(value, 0)
    // To copy the large arrays of a value in parts would take longer than to encode it again.
    if (type !== Code.tree && type !== Code.graph) return value
    return new Prepared({
      type,
      bytes,
      body: isLasting ? body : Buffer.from(body as Uint8Array),
      rest,
      isLasting: true,
    })
  }

  /**
   * For a value that goes to several ranks: encodes it once, if that saves time, or if it has more than `longBytes`. Returns what to send.
   * Throws as `encode` does.
   */
  prepareForMany(value: unknown, longBytes = KEPT_BYTES): unknown {
    const isObject = typeof value === 'object' && !(value instanceof Prepared)
    const isLongText = typeof value === 'string' && value.length > longBytes
    return (isObject || isLongText ? this.#keepIfCostly(this.encode(value, 0), longBytes) : undefined) ?? value
  }

  /** The same, but a value that is not prepared is copied. */
  prepareOrCopy(value: object): unknown {
    const encoding = this.encode(value, FIRST_BYTES)
    return this.#keepIfCostly(encoding) ?? this.#decodeCopy(encoding)
  }

  #keepIfCostly({ type, bytes, body, rest, isLasting }: Encoding, longBytes = KEPT_BYTES): Prepared | undefined {
    if (isRaw(type)) return undefined
    const isCostly = type === Code.graph || (this.#encoder?.tagBytes ?? 0) > (ALLOCATING + bytes) / ENCODING
    // Each send would copy so long a message into new memory.
    if (!isCostly && bytes <= longBytes) return undefined
    checkBytes(bytes)
    const whole = isLasting ? body : writePieces(newBytes(bytes), [body, ...rest])
    return new Prepared({ type, bytes, body: whole, rest: NO_REST, isLasting: true })
  }

  /**
   * The value whose `length` bytes start at `bytes[at]`, in memory of its own. For the codes that `isRaw` denies.
   * Throws `ERR_PROTOCOL` when no `encode` made these bytes.
   *
   * @param memory views of `bytes`, if there are such: then nothing is copied that is small
   */
  decode(code: number, bytes: Uint8Array, at = 0, length: number = bytes.length - at, memory?: Memory): unknown {
    try {
      if (code === Code.number) {
        if (length !== 8) throw new Error('a number has 8 bytes')
        for (let i = 0; i < 8; i++) this.#numberBytes[i] = bytes[at + i] as number
        return unboxed(this.#number[0] as number)
      }
      if (code === Code.tree) {
        this.#decoder ??= new TreeDecoder()
        if (memory !== undefined && at % 8 === 0) return this.#decoder.decode(memory, at, length)
        return this.#decoder.decode(this.#memory(bytes, at, length), 0, length)
      }
      if (code === Code.parts) {
        const parts = new Parts(length)
        parts.add(bytes.subarray(at, at + length))
        return this.#join(parts)
      }
      if (code !== Code.graph) throw new Error(`unknown type ${code}`)
      this.#messagePack ??= openMessagePack()
      const { reader, graph } = this.#messagePack
      return graph.inflate(reader.unpack(this.#memory(bytes, at, length).bytes, length))
    } catch (cause) {
      throw undecodable(length, cause)
    }
  }

  /** The value of a message in parts, whose memory it takes. Throws `ERR_PROTOCOL` when no `encode` made it. */
  join(parts: Parts): unknown {
    try {
      return this.#join(parts)
    } catch (cause) {
      throw undecodable(parts.bytes, cause)
    }
  }

  /** A value as it would arrive, in memory of its own. Its large arrays are copied only once. Throws as `encode` does. */
  copy<T>(value: T): T {
    return this.#decodeCopy(this.encode(value, FIRST_BYTES)) as T
  }

  #decodeCopy({ type, bytes, body, rest }: Encoding): unknown {
    if (type !== Code.parts) return this.unpack(type, bodyOf(body), bytes)
    const parts = new Parts(bytes)
    for (const piece of [bodyOf(body).bytes, ...rest]) parts.add(piece)
    return this.join(parts)
  }

  /** The value of any type whose `length` bytes are the first of a body. Throws `ERR_PROTOCOL` as `decode` does. */
  unpack(type: number, body: Body, length: number): unknown {
    return isRaw(type) ? take(type, body, length) : this.decode(type, body.bytes, body.offset, length, body.memory)
  }

  /** The bytes from 0 on, aligned: of what may be a packet in shared memory, which others may change meanwhile, a copy. */
  #memory(bytes: Uint8Array, offset: number, length: number): Memory {
    const start = bytes.byteOffset + offset
    if (length > PACKET_BYTES)
      return memoryOf(
        start % 8 === 0 ? Buffer.from(bytes.buffer, start, length) : Buffer.copyBytesFrom(bytes, offset, length),
      )
    if (length > this.#incoming.bytes.length) this.#incoming = memoryOf(Buffer.allocUnsafeSlow(padded(length)))
    const target = this.#incoming.bytes
    if (length <= SMALL_BYTES) for (let i = 0; i < length; i++) target[i] = bytes[offset + i] as number
    else target.set(bytes.subarray(offset, offset + length))
    return this.#incoming
  }

  #join({ content: { memory, treeAt, parts } }: Parts): unknown {
    this.#decoder ??= new TreeDecoder()
    return this.#decoder.decode(memory, treeAt, memory.bytes.length - treeAt, parts)
  }

  #result(type: number, body: ArrayBufferView, isLasting: boolean): Encoding {
    const encoded = this.#encoded
    encoded.type = type
    encoded.bytes = byteLengthOf(body)
    encoded.body = body
    encoded.isLasting = isLasting
    return encoded
  }
}

function viewOf(buffer: ArrayBuffer): Uint8Array {
  checkBytes(buffer.byteLength)
  return new Uint8Array(buffer)
}

/** Not reused: it would keep the caller's memory. */
function inParts(tree: Uint8Array, outside: readonly Uint8Array[]): Encoding {
  const body = partsHead(tree.length, outside)
  const rest = [tree, ...outside]
  const bytes = rest.reduce((sum, { length }) => sum + length, body.byteLength)
  return { type: Code.parts, bytes, body, rest, isLasting: false }
}

function undecodable(bytes: number, cause: unknown): MpiError {
  const reason = cause instanceof Error ? cause.message : String(cause)
  return new MpiError('ERR_PROTOCOL', `a message of ${bytes} bytes cannot be decoded: ${reason}`, { cause })
}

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
  readonly #shapes: (readonly string[] | undefined)[] = Array.from({ length: MESSAGE_SHAPES }, () => undefined)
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

  #object(keys: readonly string[], depth: number): unknown {
    const { length } = keys
    this.#enter(length, depth)
    const object: Record<string, unknown> = {}
    this.#objects?.push(object)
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
    for (let i = 0; i < count; i++) {
      const key = this.#value(depth + 1)
      if (!isKey(key)) throw new Error('a key that no message carries')
      object[key] = this.#value(depth + 1)
    }
    return object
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

  #tell(bytes: number): readonly string[] {
    const at = this.#at
    this.#at += padded(bytes) / 8
    if (this.#at > this.#end) throw new Error('it ends within the value')
    if (this.#told === MESSAGE_SHAPES) throw new Error('more shapes than a message has')
    return (this.#shapes[this.#told++] = this.#texts.keysOf(this.#memory, 2 * at, bytes))
  }

  #shape(index: number): readonly string[] {
    const keys = index < this.#told ? this.#shapes[index] : undefined
    if (keys === undefined) throw new Error('a shape that was not told')
    return keys
  }
}
