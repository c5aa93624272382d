/**
 * The file of a part. docs/long-jobs.md describes it, and every later version of zmpi must read it.
 *
 *   0    8 bytes    "zmpistat"
 *   8    uint32     1, the number of this format
 *   12   uint32     bytes of the description
 *   16   float64    bytes of the file
 *   24   uint32     CRC-32 of the description
 *   28   uint32     CRC-32 of the data
 *   32              the description: JSON in UTF-8, with spaces up to a multiple of 8 bytes
 *                   the data: the arrays, each from a multiple of 8 bytes on, and then all else, by v8.Serializer
 *
 * Numbers are little-endian.
 */
import { closeSync, fstatSync, openSync, readSync } from 'node:fs'
import { crc32 } from 'node:zlib'
import { withErrorName } from '../errors.ts'
import { jsonOf } from '../globals.ts'
import { TYPED_ARRAYS, type TypedArray } from '../wire/types.ts'
import type { StatePart } from './versions.ts'

const FORMAT = 1
const MAGIC = 'zmpistat'
const HEAD = 32
/** Offset of the checksum of the data. */
export const DATA_CHECKSUM = 28
/** Bytes that are read and checked at a time: they stay in the cache of the processor. */
const CHUNK = 1 << 20

/** The name of the type of an array; undefined for a class of the program. */
export function arrayTypeOf({ constructor }: object): string | undefined {
  return constructor === Buffer ? 'Buffer' : TYPED_ARRAYS.find((type) => type === constructor)?.name
}

/** @throws if this Node does not have the type */
export function createArray(type: string, length: number): TypedArray {
  if (type === 'Buffer') return Buffer.from(new ArrayBuffer(length))
  const found = TYPED_ARRAYS.find(({ name }) => name === type)
  if (found === undefined) throw new Error(`the state has a ${type}, which Node ${process.version} does not know`)
  return new found(length)
}

export interface StoredArray {
  readonly name: string
  readonly type: string
  readonly length: number
  /** In the data. */
  readonly offset: number
}

export interface Description extends StatePart {
  /** The script, and a number for its text. */
  readonly program: readonly [name: string, digest: number]
  readonly arguments: readonly string[]
  /** The index of the job, if it is one of an array. */
  readonly arrayIndex?: string | undefined
  /** All names of the state, in their order. */
  readonly names: readonly string[]
  readonly arrays: readonly StoredArray[]
  /** Where the rest begins and ends in the data. */
  readonly rest: readonly [start: number, end: number]
  /** The rest has a second value, with what V8 leaves out of the first one. */
  readonly isAmended?: boolean | undefined
}

/** The bytes before the data, without its checksum. */
export function encodeHead(description: Description): Buffer {
  const text = Buffer.from(jsonOf(description))
  const length = Math.ceil(text.length / 8) * 8
  const head = Buffer.alloc(HEAD + length, ' ')
  head.write(MAGIC, 'latin1')
  head.writeUInt32LE(FORMAT, 8)
  head.writeUInt32LE(length, 12)
  head.writeDoubleLE(head.length + description.rest[1], 16)
  text.copy(head, HEAD)
  head.writeUInt32LE(crc32(head.subarray(HEAD)), 24)
  return head
}

/** The content of a part. */
export interface Content {
  readonly description: Description
  readonly arrays: Map<string, TypedArray>
  /** All other values, serialised. */
  readonly rest: Buffer
}

/** Returns undefined if the file is damaged or not whole. Throws if this version does not know its format. */
export function describePart(path: string): Description | undefined {
  return withPart(path, (_, description) => description)
}

/** Reads a part into new memory. See `describePart`. An array that is not kept is only checked. */
export function readStatePart(path: string, isKept: (name: string) => boolean = () => true): Content | undefined {
  return withPart(path, (file, description, start, checksum) => {
    const { arrays, rest } = description
    let position = 0
    let sum = 0
    const read = (target: Uint8Array): void => {
      for (let at = 0; at < target.length; at += CHUNK) {
        const chunk = target.subarray(at, at + CHUNK)
        if (!fill(file, chunk, start + position)) return
        sum = crc32(chunk, sum)
        position += chunk.length
      }
    }
    const content: Content['arrays'] = new Map()
    const skipped = Buffer.allocUnsafe(CHUNK)
    const skipTo = (offset: number): void => {
      for (let left = offset - position; left > 0; left -= CHUNK) read(skipped.subarray(0, left))
    }
    for (const { name, type, length, offset } of arrays.filter((array) => isKept(array.name))) {
      skipTo(offset)
      const array = createArray(type, length)
      read(new Uint8Array(array.buffer))
      content.set(name, array)
    }
    skipTo(rest[0])
    const bytes = Buffer.alloc(rest[1] - rest[0])
    read(bytes)
    return sum === checksum ? { description, arrays: content, rest: bytes } : undefined
  })
}

/** Reads elements of an array from a part that `readStatePart` has checked. */
export function readElements(
  path: string,
  { type, offset }: Omit<StoredArray, 'name'>,
  first: number,
  length: number,
): TypedArray {
  const elements = createArray(type, length)
  const isWhole = withFile(path, (file) => {
    const head = Buffer.alloc(HEAD)
    if (!fill(file, head, 0)) return false
    const position = HEAD + head.readUInt32LE(12) + offset + first * elements.BYTES_PER_ELEMENT
    return fill(file, new Uint8Array(elements.buffer), position)
  })
  if (isWhole !== true) throw new Error(`resume: ${path} has changed while the job read it; start the job again`)
  return elements
}

/** @param use gets the description, the start of the data, and its checksum */
function withPart<T>(
  path: string,
  use: (file: number, description: Description, start: number, checksum: number) => T | undefined,
): T | undefined {
  return withFile(path, (file) => {
    const head = Buffer.alloc(HEAD)
    if (!fill(file, head, 0) || head.toString('latin1', 0, 8) !== MAGIC) return undefined
    const format = head.readUInt32LE(8)
    if (format > FORMAT)
      throw new Error(
        `${path} has format ${format}, and this zmpi reads ${FORMAT}: install the version that has written it`,
      )
    const length = head.readUInt32LE(12)
    if (fstatSync(file).size !== head.readDoubleLE(16) || length > head.readDoubleLE(16)) return undefined
    const text = Buffer.alloc(length)
    if (!fill(file, text, HEAD) || crc32(text) !== head.readUInt32LE(24)) return undefined
    return use(file, JSON.parse(text.toString()) as Description, HEAD + length, head.readUInt32LE(DATA_CHECKSUM))
  })
}

/** Returns undefined if there is no such file. Any other error throws, because the file may still be whole. */
function withFile<T>(path: string, use: (file: number) => T): T | undefined {
  try {
    const file = openSync(path, 'r')
    try {
      return use(file)
    } finally {
      closeSync(file)
    }
  } catch (error) {
    const { code, syscall, message } = withErrorName(error)
    // A network file system may list files that have been removed.
    if (code === 'ENOENT') return undefined
    if (syscall === undefined) throw error
    const advice = '; if another host has saved since, this one may still list old files: start the job again later'
    // The errors of an open file do not have its name.
    throw new Error(`cannot read ${path}: ${message}${code === 'EIO' || code === 'ESTALE' ? advice : ''}`, {
      cause: error,
    })
  }
}

/** Fills all of `bytes` from this position of a file. Returns false if the file ends before. */
function fill(file: number, bytes: Uint8Array, position: number): boolean {
  for (let at = 0; at < bytes.length;) {
    const length = readSync(file, bytes, at, bytes.length - at, position + at)
    if (length === 0) return false
    at += length
  }
  return true
}
