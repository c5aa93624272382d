/**
 * Values on their way between processes without a message: as text in a request, or as a record in a file that both have open. A
 * record is two words, the type of the value and the length of the record, and then the bytes of the value.
 */
import * as fs from 'node:fs'
import { types } from 'node:util'
import { LARGE, totalLengthOf, SLICE, slicesOf, takeFirst, type Enclosure } from '../protocol/enclosure.ts'
import { loadNative } from '../transport/native.ts'
import { Codec } from '../wire/codec.ts'
import { HUGE_BYTES, newBytes, writePieces } from '../wire/new-memory.ts'
import { Parts } from '../wire/parts.ts'
import { allocate, Code, rawCodeOf } from '../wire/payload.ts'
import { hasKeysBesideIndexes } from '../wire/tree.ts'
import { bytesOf, classNamed, isTransferred, isTypedArray, type TypedArray } from '../wire/types.ts'

/** The bytes of a value. The next encoding may overwrite them. */
export interface Encoded {
  readonly type: number
  /** Of the record. */
  readonly length: number
  readonly pieces: readonly Uint8Array[]
}

/** A value that a request or an answer encloses. */
export interface Item extends Omit<Encoded, 'pieces'>, Enclosure {}

/** A value that was copied out of its record. */
export interface Copy {
  readonly length: number
  readonly decode: () => unknown
}

/** Not by index (see unboxed.ts), and not by `array.at`, which may be a property of the program. */
function firstOf(array: readonly unknown[]): unknown {
  return Array.prototype.at.call(array, 0)
}

/** A copy of so many objects, or of so many numbers in lists, takes some 100 µs. */
const [MOST_OBJECTS, MOST_NUMBERS] = [1000, 10_000]

/**
 * Copies the arguments of a call object by object, so their strings need no new memory. Returns undefined if the caller has to encode
 * them instead: for many objects or numbers, which take as long to copy as to encode, and for rare kinds of objects.
 * @param isAlone the values travel in a message of their own, so they may share the copy of a large array with earlier ones
 */
export function copyOfFew(values: readonly unknown[], isAlone = true): readonly unknown[] | undefined {
  const all = values.slice()
  if (all.every((value) => typeof value !== 'object')) return all
  const copies = new Map<object, object>([[values, all]])
  let numbers = 0
  const copyPart = <K extends string | number>(owner: Record<K, unknown>, key: K): boolean => {
    const part = owner[key]
    if (typeof part !== 'object' || part === null) return true
    if (Array.isArray(part) && typeof firstOf(part) === 'number') numbers += part.length
    const isFew = copies.size < MOST_OBJECTS && numbers < MOST_NUMBERS
    const copy = copies.get(part) ?? (isFew ? shallowCopyOf(part, isAlone) : undefined)
    if (copy === undefined) return false
    copies.set(part, copy)
    owner[key] = copy
    return true
  }
  // The loop also reaches the copies that it adds.
  for (const copy of copies.values())
    if (Array.isArray(copy)) {
      // An index would box the numbers: see unboxed.ts.
      if (copy.every((part) => typeof part !== 'object')) continue
      for (let i = 0; i < copy.length; i++) if (typeof copy[i] === 'object' && !copyPart(copy, i)) return undefined
    } else if (isRecord(copy)) {
      for (const key in copy) if (Object.hasOwn(copy, key) && !copyPart(copy, key)) return undefined
    }
  return all
}

/** Copies the items of a map, if they are a list. A typed array stays one, because a plain array may take eight times its memory. */
export function copyOfList(items: unknown): unknown[] | TypedArray | undefined {
  if (Array.isArray(items) || types.isSet(items) || types.isMap(items)) return Array.from<unknown>(items)
  // An iterator of the program may give other items than the elements.
  if (!isTypedArray(items) || items[Symbol.iterator] !== items.values) return undefined
  return Reflect.construct(classNamed(items[Symbol.toStringTag]), [items]) as TypedArray
}

/** To copy a rare kind of object, such as a Map, of so many bytes takes as long as to send a message. */
const RARE_BYTES = 2048

/** Replaces the last value of a list by a copy, which can wait for further values. Returns false if it is quicker to send the list now. */
export function copyLast(values: unknown[]): boolean {
  const last = values[values.length - 1]
  if (typeof last !== 'object' || last === null) return true
  try {
    const copy = copyOfFew([last], false)?.[0] ?? (sizeOf(last) < RARE_BYTES ? codec.copy(last) : undefined)
    values[values.length - 1] = copy ?? last
    return copy !== undefined
  } catch {
    // The error comes again when the list is sent.
    return false
  }
}

/** Bytes, roughly, as far as they are quickly known. Of many parts, the first one stands for all. */
export function sizeOf(value: unknown, depth = 3): number {
  if (typeof value === 'string') return value.length
  if (typeof value !== 'object' || value === null) return 8
  if (ArrayBuffer.isView(value) || value instanceof ArrayBuffer) return value.byteLength
  if (value instanceof Map || value instanceof Set) return 64 * value.size
  if (depth === 0) return 256
  const parts: readonly unknown[] = Array.isArray(value) ? value : Object.values(value)
  if (parts.length > 32) return parts.length * sizeOf(firstOf(parts), depth - 1)
  let bytes = 64
  for (const part of parts) bytes += sizeOf(part, depth - 1)
  return bytes
}

function shallowCopyOf(value: object, isAlone: boolean): object | undefined {
  if (isRecord(value)) return { ...value }
  if (Array.isArray(value)) return hasKeysBesideIndexes(value, value.length) ? undefined : value.slice()
  const isLeaf = value instanceof Date || rawCodeOf(value) !== undefined
  if (!isLeaf || isTransferred(value)) return undefined
  return isAlone && ArrayBuffer.isView(value) && value.byteLength >= LARGE ? copyOfArray(value) : codec.copy(value)
}

function isRecord(value: object): value is Record<string, unknown> {
  return Object.getPrototypeOf(value) === Object.prototype
}

/** The latest copies of large arrays, while calls have them. */
const latest = new WeakMap<object, WeakRef<ArrayBufferView>>()

/** Many calls may wait with the same array. To compare it takes a small part of the time of a copy, which needs new memory. */
function copyOfArray(array: ArrayBufferView): ArrayBufferView {
  const before = latest.get(array)?.deref()
  if (before !== undefined && Buffer.compare(bytesOf(before), bytesOf(array)) === 0) return before
  const copy = codec.copy(array)
  latest.set(array, new WeakRef(copy))
  return copy
}

/** Of the two words before the bytes of a record. */
export const HEAD_BYTES = 16
/** The beginning of the record that is read. */
const front = new Float64Array(512)
/** Memory of a file goes back to the system in steps of so many bytes. */
const STEP = 4 * 1024 * 1024

export const codec = new Codec()

/** Throws when a message cannot carry the value. */
export function encodeRecord(value: unknown): Encoded {
  const { type, bytes, body, rest } = codec.encode(value, LARGE)
  // A transferred array is empty, and nothing can read its memory.
  return { type, length: HEAD_BYTES + bytes, pieces: [bytes === 0 ? new Uint8Array(0) : bytesOf(body), ...rest] }
}

/** Like `encodeRecord`, but the bytes are a copy that stays. */
export function packItem(value: unknown): Item & Encoded {
  const { type, length, pieces } = encodeRecord(value)
  return { type, length, pieces: joinPieces(pieces) }
}

/** Copies pieces into few buffers, of at most `SLICE` bytes each. */
export function joinPieces(pieces: readonly Uint8Array[]): Buffer[] {
  if (totalLengthOf(pieces) < HUGE_BYTES) return [Buffer.concat(pieces)]
  const slices = slicesOf(pieces)
  const joined: Buffer[] = []
  while (slices.length > 0) {
    const next = takeFirst(slices, SLICE)
    joined.push(writePieces(newBytes(totalLengthOf(next)), next) as Buffer)
  }
  return joined
}

export function unpackItem(item: Pick<Item, 'type' | 'pieces'> | Copy): unknown {
  if ('decode' in item) return item.decode()
  const pieces = item.pieces as readonly Uint8Array[]
  const incoming = new IncomingValue(item.type, totalLengthOf(pieces))
  for (const piece of pieces) incoming.add(piece)
  return incoming.decode()
}

/** A value whose bytes arrive piece by piece. The bytes of its large arrays go straight to where they will stay. */
export class IncomingValue {
  readonly #type: number
  readonly #target: Parts | ReturnType<typeof allocate>
  #missing: number

  constructor(type: number, bytes: number) {
    this.#type = type
    this.#target = type === Code.parts ? new Parts(bytes) : allocate(type, bytes)
    this.#missing = bytes
  }

  /** So many bytes have not arrived yet. */
  get missing(): number {
    return this.#missing
  }

  /** Copies the next bytes. */
  add(piece: Uint8Array): void {
    const target = this.#target
    if (target instanceof Parts) target.add(piece)
    else target.memory.set(piece, target.memory.length - this.#missing)
    this.#missing -= piece.length
  }

  /** Reads all bytes, which begin at this position of a file. */
  read(file: number, start: number): void {
    const target = this.#target
    if (!(target instanceof Parts)) readInto(file, target.memory, start)
    else while (!target.isWhole) target.advance(readInto(file, target.place, start + target.received))
    this.#missing = 0
  }

  /** Call it once, when no byte is missing. */
  decode(): unknown {
    const target = this.#target
    return target instanceof Parts ? codec.join(target) : (target.value ?? codec.decode(this.#type, target.memory))
  }
}

/** Returns the number of bytes that were read. */
function readInto(file: number, target: Uint8Array, at: number): number {
  let read = 0
  for (const slice of slicesOf([target])) read += fs.readSync(file, slice, 0, slice.length, at + read)
  return read
}

/** The records of a file, by their positions. A record is deleted after all before it. */
export function recordsIn(file: number) {
  return {
    set(at: number, { type, length, pieces }: Encoded): void {
      const isLong = length > SLICE
      let written = fs.writevSync(file, [Float64Array.of(type, length), ...(isLong ? [] : pieces)], at)
      if (isLong) for (const slice of slicesOf(pieces)) written += fs.writevSync(file, [slice], at + written)
      if (written !== length) throw new Error(`no memory for a value of ${length} bytes`)
    },
    get(at: number): Copy {
      fs.readSync(file, front, 0, front.byteLength, at)
      const [type, length] = front as unknown as [number, number]
      const incoming = new IncomingValue(type, length - HEAD_BYTES)
      if (length > front.byteLength) incoming.read(file, at + HEAD_BYTES)
      else incoming.add(new Uint8Array(front.buffer, HEAD_BYTES, incoming.missing))
      return { length, decode: () => incoming.decode() }
    },
    /** @param from where the earliest record was that is deleted, too */
    delete(at: number, length: number, from = 0): void {
      const end = at + length
      const native = (end - from) % STEP < length && loadNative()
      if (typeof native === 'object') native.discard(file, from, end - from)
    },
  }
}
