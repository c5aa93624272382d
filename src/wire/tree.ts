/**
 * The form of most values: written by wire/tree-encoder, read by wire/tree-decoder. A message of this form has, in this order,
 *
 *   three words   [end of the numbers in words, number of chunks]  [byte at which the tags begin]  [… and the text]
 *                 The chunks are counted below zero if an object occurs again: −1 for none.
 *   the numbers   all of them, as doubles; among them the keys of shapes, padded to whole words
 *   the chunks    a word for each piece of the text: [its characters, 1 if they take two bytes each]
 *   the blocks    the bytes of typed arrays, Buffers, ArrayBuffers and DataViews, each aligned to 8 bytes
 *   the tags      a byte for each value, depth first, and perhaps its count, here in brackets: a byte too, or if that is
 *                 255 the next of the numbers
 *   the text      all other strings, one behind the other, in chunks: so that few calls move many strings
 *
 * Little-endian, as all processors are on which Node runs.
 */
import { inspect } from 'node:util'
import type { Memory } from './body.ts'

export const Tag = Object.freeze({
  number: 0,
  undefined: 1,
  null: 2,
  false: 3,
  true: 4,
  /** [characters] */
  string: 5,
  /** [hexadecimal digits, which are text] */
  bigint: 6,
  /** The same, of what is below zero. */
  negative: 7,
  /** [length]: as many values follow. */
  array: 8,
  /** [length]: of so many numbers, which have no tags. */
  numbers: 9,
  /** [number of its shape in this message]: the values of the shape's keys follow. */
  object: 10,
  /** The same, of the next new shape. [bytes of its keys, see `Shape`, which are the next of the words] */
  shape: 11,
  /** [keys]: as many pairs of a string and a value follow. */
  dictionary: 12,
  /** Its milliseconds, NaN when invalid, are the next of the numbers. */
  date: 13,
  /** [size]: as many values follow. */
  set: 14,
  /** [size]: as many pairs of values follow. */
  map: 15,
  /** [code of the raw type, see wire/payload]: the length in bytes of the next block is the next of the numbers. */
  block: 16,
  /** The same of a block that is the next of the parts, see wire/parts. */
  outside: 17,
  /** [number]: the object that was the first, second, … to begin, from 0 on. */
  again: 18,
  /** [fields]: as many pairs of a string and a value follow. `type` and `hidden` of wire/error-fields are the next of the numbers. */
  error: 19,
} as const)

/** More memory than this is not kept for the next message. */
export const KEPT_BYTES = 16 << 20
/** The count that says that it is one of the numbers. */
export const LONG_COUNT = 255
export const HEAD_WORDS = 3
/** Deeper values recurse too far. */
export const TREE_DEPTH = 200
/** A string that outlives its message keeps its chunk in memory: so much more than itself at most. */
export const CHUNK_CHARACTERS = 1024
/** An object with more keys is a dictionary. */
export const SHAPE_KEYS = 256
/** Shapes in a message; objects of further ones are dictionaries. */
export const MESSAGE_SHAPES = 64

/** The next multiple of 8. */
export function padded(bytes: number): number {
  return Math.ceil(bytes / 8) * 8
}

/**
 * Shapes: the keys of plain objects, in their order. Each travels once in a message, as a text in whole words, and is
 * known again in the next. The text is the keys in UTF-8, a zero behind each.
 */

export interface Shape {
  readonly keys: readonly string[]
  /** The text, and zeros up to a multiple of 8 bytes. */
  readonly words: Int32Array
  /** Of the text alone. */
  readonly bytes: number
  /** The message, as the encoder counts, in which it was told last, and its number there. */
  message: number
  index: number
}

/** A power of two. */
const SLOTS = 256
/** Keys with a longer text make no shape: they would be kept for long. */
const KNOWN_CHARACTERS = 8192
/** An object with more keys may be a row of a wide table, or a dictionary whose keys never come again. */
const FEW_KEYS = 16

/** The sender's: finds the shape that has the same keys. Of two that share a slot the later one stays. */
export class Shapes {
  readonly #slots: (Shape | undefined)[] = Array.from({ length: SLOTS }, () => undefined)
  /** The one that was found last: most often it is the next too. */
  last: Shape | undefined = undefined
  /** By their slots: keys that are more than a few and have come once. They get a shape if they come again. */
  readonly #candidates = new Map<number, readonly string[]>()

  /** Undefined for keys that make no shape. */
  of(keys: readonly string[]): Shape | undefined {
    if (this.last !== undefined && isSame(this.last.keys, keys)) return this.last
    if (keys.length > SHAPE_KEYS) return undefined
    const slot = slotOf(keys)
    const known = this.#slots[slot]
    if (known !== undefined && isSame(known.keys, keys)) return (this.last = known)
    if (keys.reduce((characters, key) => characters + key.length, 0) > KNOWN_CHARACTERS) return undefined
    if (keys.length > FEW_KEYS && !isSame(this.#candidates.get(slot) ?? [], keys)) {
      this.#candidates.set(slot, keys)
      return undefined
    }
    const text = Buffer.from(keys.map((key) => `${key}\0`).join(''))
    // A key may hold a zero or what UTF-8 cannot carry.
    if (keys.includes('__proto__') || !isSame(split(text.toString()) ?? [], keys)) return undefined
    return (this.last = this.#slots[slot] = { keys, words: wordsOf(text), bytes: text.length, message: 0, index: 0 })
  }
}

/** True when `Object.keys` of a plain object are these; false perhaps, when its prototype has enumerable properties. */
export function hasKeys(record: object, keys: readonly string[]): boolean {
  let i = 0
  for (const key in record) if (key !== keys[i++]) return false
  return i === keys.length
}

function slotOf(keys: readonly string[]): number {
  const { length } = keys
  if (length === 0) return 0
  const first = keys[0] as string
  const last = keys[length - 1] as string
  return (length + 37 * first.length + 101 * last.length + 7 * first.charCodeAt(0) + last.charCodeAt(0)) & (SLOTS - 1)
}

function isSame(some: readonly string[], others: readonly string[]): boolean {
  if (some.length !== others.length) return false
  for (let i = 0; i < some.length; i++) if (some[i] !== others[i]) return false
  return true
}

/** Undefined for a text that does not end as one of keys does. */
function split(text: string): string[] | undefined {
  const keys = text.split('\0')
  return keys.pop() === '' ? keys : undefined
}

function wordsOf(text: Uint8Array): Int32Array {
  const words = new Int32Array(padded(text.length) / 4)
  new Uint8Array(words.buffer).set(text)
  return words
}

/** The receiver's: the keys that a text stands for. */
export class KeyTexts {
  readonly #known = new Map<string, KnownKeys>()
  /** Most often the latest text is the next one, too. */
  #last = { words: new Int32Array(0), bytes: 0, keys: [] as readonly string[] }

  /** The keys whose text has `bytes` bytes from the word `at` on. Throws an `Error` when no `Shapes` has made it. */
  keysOf({ words }: Memory, at: number, bytes: number): readonly string[] {
    if (this.#last.bytes === bytes && isAt(this.#last.words, words, at)) return this.#last.keys
    // Others may change the memory meanwhile.
    const copy = words.slice(at, at + padded(bytes) / 4)
    const text = Buffer.from(copy.buffer).toString('utf8', 0, bytes)
    const known = this.#known.get(text) ?? keysIn(text)
    if (this.#known.size === SLOTS) this.#known.clear()
    this.#known.set(text, known)
    this.#last = { words: copy, bytes, keys: known.keys }
    return known.keys
  }
}

interface KnownKeys {
  readonly keys: readonly string[]
  /**
   * An object with these keys, if they are more than a few. V8 makes a hash table of an object that gets many keys one by one, unless it
   * knows such an object. The program's loops over hash tables take ten times as long.
   */
  readonly example: object | undefined
}

function keysIn(text: string): KnownKeys {
  const keys = split(text)?.map(asKey)
  if (keys === undefined || keys.length > SHAPE_KEYS || !keys.every(isKey)) throw new Error('no keys of a shape')
  return { keys, example: keys.length > FEW_KEYS ? Object.fromEntries(keys.map((key) => [key, 0])) : undefined }
}

function isAt(some: Int32Array, words: Int32Array, at: number): boolean {
  for (let i = 0; i < some.length; i++) if (some[i] !== words[at + i]) return false
  return true
}

/** The same string, as V8 keeps it for keys: any other it looks up at each use. */
function asKey(text: string): string {
  return Object.keys({ [text]: 0 })[0] as string
}

/** True for what may be a key without changing the object's prototype. */
export function isKey(key: unknown): key is string {
  return typeof key === 'string' && key !== '__proto__'
}

/** Checks for properties that an object has besides its content. Getters of the value may run, and their errors are passed on. */

/** From here on, counting an array's keys costs more than `inspect`. */
const LONG_ARRAY = 100

/** True when a Map, Date, … has properties that are not its content. */
export function hasOwnKeys(value: object): boolean {
  return Object.keys(value).length !== 0 || Object.getOwnPropertySymbols(value).length !== 0
}

/**
 * True when the array has properties of its own that are not elements, such as those of a RegExp's match.
 *
 * @param elements how many elements it has
 */
export function hasKeysBesideIndexes(array: readonly unknown[], elements = elementsOf(array)): boolean {
  if (array.length <= LONG_ARRAY)
    return Object.keys(array).length !== elements || Object.getOwnPropertySymbols(array).length !== 0
  // Node's only window on an array's other keys that need not list the indexes too: `[ ... 5 more items, key: 1 ]`.
  return inspect(array, { maxArrayLength: 0, depth: 0, customInspect: false, showProxy: false }).includes(':')
}

function elementsOf(array: readonly unknown[]): number {
  if (array.length > LONG_ARRAY) return 0
  let elements = 0
  // Not `i in array`: see unboxed.ts.
  for (let i = 0; i < array.length; i++) if (Object.hasOwn(array, i)) elements++
  return elements
}

/** Node has it since 20, the language of this code's year not yet. */
interface WellFormed {
  isWellFormed(): boolean
}

/** True when a string survives UTF-8 and its decoder: no lone surrogate, no byte order mark for the decoder to drop. */
export function isCarriedString(text: string): boolean {
  return (text as string & WellFormed).isWellFormed() && (text.length < 20 || text.charCodeAt(0) !== 0xfeff)
}
