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
  /** An `object`, a `shape` or a `dictionary` follows, which has no prototype. */
  nullObject: 20,
  /** [characters]: the text of a value of `JSON.rawJSON`. */
  rawJson: 21,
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
  /** The shape of the object that came after the latest object of this shape. */
  next: Shape | undefined
}

/** A sender or a receiver that knows so many shapes forgets them all. */
const KNOWN_SHAPES = 256
/** Keys with a longer text make no shape: they would be kept for long. */
const KNOWN_CHARACTERS = 8192
/** An object with more keys may be a row of a wide table, or a dictionary whose keys never come again. */
const FEW_KEYS = 16

/** The sender's: finds the shape that has the same keys. */
export class Shapes {
  /** By the hashes of their keys. More than a few keys get their shape when they come again, and have `undefined` until then. */
  readonly #known = new Map<number, Shape | undefined>()
  /** Of the latest object. Most often the next object has its `next` shape, because rows and messages repeat the order of their objects. */
  last: Shape | undefined = undefined

  /** Returns undefined for keys that make no shape. @param mayAdd false if the caller cannot use a new shape */
  of(keys: readonly string[], mayAdd: boolean): Shape | undefined {
    const shape = this.last !== undefined && isSame(this.last.keys, keys) ? this.last : this.#find(keys, mayAdd)
    if (shape === undefined) return undefined
    if (this.last !== undefined) this.last.next = shape
    return (this.last = shape)
  }

  #find(keys: readonly string[], mayAdd: boolean): Shape | undefined {
    if (keys.length > SHAPE_KEYS) return undefined
    const hash = hashOfKeys(keys)
    const known = this.#known.get(hash)
    if (known !== undefined && isSame(known.keys, keys)) return known
    if (!mayAdd) return undefined
    const shape = keys.length <= FEW_KEYS || this.#known.has(hash) ? newShape(keys) : undefined
    if (this.#known.size === KNOWN_SHAPES) {
      this.#known.clear()
      // It leads to the forgotten shapes.
      this.last = undefined
    }
    this.#known.set(hash, shape)
    return shape
  }
}

function newShape(keys: readonly string[]): Shape | undefined {
  if (keys.reduce((characters, key) => characters + key.length, 0) > KNOWN_CHARACTERS) return undefined
  const text = Buffer.from(keys.map((key) => `${key}\0`).join(''))
  // A key may hold a zero or what UTF-8 cannot carry.
  if (keys.includes('__proto__') || !isSame(split(text.toString()) ?? [], keys)) return undefined
  return { keys, words: wordsOf(text), bytes: text.length, message: 0, index: 0, next: undefined }
}

/** True when `Object.keys` of a plain object are these; false perhaps, when its prototype has enumerable properties. */
export function hasKeys(record: object, keys: readonly string[]): boolean {
  let i = 0
  for (const key in record) if (key !== keys[i++]) return false
  return i === keys.length
}

/** Adds a word to a hash. The result has 30 bits, so V8 needs no object for it. */
function mix(hash: number, word: number): number {
  return Math.imul(hash ^ word, 16_777_619) >>> 2
}

function hashOfKeys(keys: readonly string[]): number {
  let hash = 0
  for (const key of keys) {
    hash = mix(hash, key.length)
    for (let i = 0; i < key.length; i++) hash = mix(hash, key.charCodeAt(i))
  }
  return hash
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
  /** By the hashes of their texts. */
  readonly #known = new Map<number, KnownKeys>()
  /** Most often the latest text is the next one, too. */
  #last: KnownKeys | undefined = undefined

  /** The keys whose text has `bytes` bytes from the word `at` on. Throws an `Error` when no `Shapes` has made it. */
  keysOf({ words }: Memory, at: number, bytes: number): KnownKeys {
    if (this.#last?.bytes === bytes && isAt(this.#last.words, words, at)) return this.#last
    return (this.#last = this.#find(words, at, bytes))
  }

  #find(words: Int32Array, at: number, bytes: number): KnownKeys {
    const end = at + padded(bytes) / 4
    let hash = 0
    for (let i = at; i < end; i++) hash = mix(hash, words[i] as number)
    const known = this.#known.get(hash)
    if (known?.bytes === bytes && isAt(known.words, words, at)) return known
    // Others may change the memory meanwhile.
    const added = keysIn(words.slice(at, end), bytes)
    if (this.#known.size === KNOWN_SHAPES) this.#known.clear()
    this.#known.set(hash, added)
    return added
  }
}

export interface KnownKeys extends Pick<Shape, 'keys' | 'words' | 'bytes'> {
  readonly hasInherited: boolean
  /**
   * An object with these keys, if they are more than a few. V8 makes a hash table of an object that gets many keys one by one, unless it
   * knows such an object. The program's loops over hash tables take ten times as long.
   */
  readonly example: object | undefined
}

function keysIn(words: Int32Array, bytes: number): KnownKeys {
  const keys = split(Buffer.from(words.buffer).toString('utf8', 0, bytes))?.map(asKey)
  if (keys === undefined || keys.length > SHAPE_KEYS || !keys.every(isKey)) throw new Error('no keys of a shape')
  const example = keys.length > FEW_KEYS ? Object.fromEntries(keys.map((key) => [key, 0])) : undefined
  return { keys, words, bytes, hasInherited: keys.some(isInherited), example }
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

/**
 * True for a key that all objects inherit, such as `constructor`. An assignment to it throws if the program has frozen
 * `Object.prototype`, and loses the value if a library has put a setter there.
 */
export function isInherited(key: string): boolean {
  return key in Object.prototype
}

/** Checks for properties that an object has besides its content. Getters of the value may run, and their errors are passed on. */

/** From here on, counting an array's keys costs more than `inspect`. */
const LONG_ARRAY = 100

/**
 * True for a prototype that gives an object nothing, so the object counts as one without a prototype. Parsers such as those of Fastify
 * and `cookie` make their results so, because that is quicker than `Object.create(null)`.
 */
export function isEmptyPrototype(prototype: unknown): boolean {
  return Object.getPrototypeOf(prototype) === null && Reflect.ownKeys(prototype as object).length === 0
}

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

/** True when a string survives UTF-8 and its decoder: no lone surrogate, no byte order mark for the decoder to drop. */
export function isCarriedString(text: string): boolean {
  return text.isWellFormed() && (text.length < 20 || text.charCodeAt(0) !== 0xfeff)
}
