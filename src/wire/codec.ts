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
import { unboxed } from '../unboxed.ts'
import { bodyOf, memoryOf, type Body, type Memory } from './body.ts'
import type * as Graph from './graph.ts'
import { newBytes, writePieces } from './new-memory.ts'
import { Parts, partsHead } from './parts.ts'
import { Code, isRaw, rawCodeOf, take } from './payload.ts'
import { TreeDecoder } from './tree-decoder.ts'
import { TreeEncoder } from './tree-encoder.ts'
import { KEPT_BYTES, padded } from './tree.ts'
import { byteLengthOf, isTransferred } from './types.ts'

/** An encoded value. The next `encode` may use the object again. */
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
 * Pools and sessions call this at their start. When their first graph comes, the descriptors may be used up, or the files of zmpi be gone.
 * If it fails, the first graph tries again.
 */
export function preloadMessagePack(): void {
  readOr(undefined, loadMessagePack)
}

function pack(packer: Packr, table: readonly Graph.Node[]): Buffer {
  try {
    return packer.pack(table)
  } catch (error) {
    // Only the text of msgpackr's error tells its cause.
    if (!String(error).includes('maximum buffer size')) throw error
    const legal = 'up to 4 GiB for a value with a RegExp, an array with holes or very deep nesting'
    throw new RangeError(`value is too large; legal: ${legal}; next: send its large parts by themselves`, {
      cause: error,
    })
  }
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
      // A transferred typed array is empty. The graph refuses a transferred ArrayBuffer or DataView.
      if (raw !== undefined && (raw < Code.ArrayBuffer || !isTransferred(value))) {
        const body = raw === Code.ArrayBuffer ? new Uint8Array(value as ArrayBuffer) : (value as ArrayBufferView)
        return this.#result(raw, body, true)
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
    const graph = pack(packer, form.flatten(value))
    // It would go on with memory of that size.
    if (graph.length > FIRST_BYTES) packer.useBuffer(Buffer.allocUnsafeSlow(PACKER_BYTES))
    return this.#result(Code.graph, graph, true)
  }

  /** Forgets the latest value, which may be a short piece of a long array. */
  release(): void {
    this.#encoded.body = this.#numberBytes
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
    const bytes = byteLengthOf(body)
    // The object that is used again would keep the memory until the next value comes.
    if (bytes > PACKET_BYTES) return { type, bytes, body, rest: NO_REST, isLasting }
    const encoded = this.#encoded
    encoded.type = type
    encoded.bytes = bytes
    encoded.body = body
    encoded.isLasting = isLasting
    return encoded
  }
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
