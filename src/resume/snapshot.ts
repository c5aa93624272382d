/**
 * A state as bytes. Typed arrays directly in the state are copied as they are, all else is serialised.
 *
 * Refuses what would come back as something else: functions, getters, instances of the program's classes, arrays that share memory.
 */
import { randomBytes } from 'node:crypto'
import { types } from 'node:util'
import { DefaultDeserializer, DefaultSerializer } from 'node:v8'
import { crc32 } from 'node:zlib'
import { show } from '../errors.ts'
import { sharedMemory } from '../transport/shared-memory/memory-file.ts'
import { hasKeysBesideIndexes } from '../wire/tree.ts'
import { bytesOf, isTransferred, TRANSFERRED, type TypedArray } from '../wire/types.ts'
import { arrayTypeOf, createArray, type Content, type Description, type StoredArray } from './files.ts'

export type Rows = Readonly<Record<string, number | undefined>>

interface Snapshot extends Pick<Description, 'names' | 'arrays' | 'rest' | 'isAmended'> {
  /** Identifies all that is not divided into rows. */
  readonly common: number
  /** Writes the data. */
  readonly copy: (target: { set(bytes: Uint8Array, offset: number): void }) => void
}

/** V8 gives every object a prototype, and leaves out the properties of errors, of maps and the like, and those that are not enumerable. */
type Amendment = readonly [target: object, hasNoPrototype: boolean, properties: [string, PropertyDescriptor][]]

/** @throws {TypeError | RangeError} that names what cannot be saved */
export function takeSnapshot(state: object, rows: Rows | undefined): Snapshot {
  const { digest: common, amendments } = new Inspection(state, rows)
  const entries = Object.entries(state)
  const arrays: StoredArray[] = []
  const rest = Object.create(null) as Record<string, unknown>
  let length = 0
  for (const [name, value] of entries) {
    const type = ArrayBuffer.isView(value) ? arrayTypeOf(value) : undefined
    if (type === undefined) rest[name] = value
    else {
      const array = value as TypedArray
      arrays.push({ name, type, length: array.length, offset: length })
      length += Math.ceil(array.byteLength / 8) * 8
    }
  }
  for (const [name, width] of Object.entries(rows ?? {}))
    if (width !== undefined) checkWholeRows(name, width, (state as Record<string, unknown>)[name])
  const serializer = new PiecewiseSerializer()
  serializer.writeHeader()
  serializer.writeValue(rest)
  const isAmended = amendments.length > 0
  if (isAmended)
    serializer.writeValue(amendments.map(([target, ...more]) => [target === state ? rest : target, ...more]))
  const pieces = serializer.releasePieces()
  return {
    names: entries.map(([name]) => name),
    arrays,
    rest: [length, pieces.reduce((end, piece) => end + piece.length, length)],
    isAmended,
    common,
    copy(target) {
      for (const { name, offset } of arrays)
        target.set(bytesOf((state as Record<string, TypedArray>)[name] as TypedArray), offset)
      let offset = length
      for (const piece of pieces) {
        target.set(piece, offset)
        offset += piece.length
      }
    },
  }
}

/** Bytes from which an array is not copied by the serializer. */
const LONG = 4096

/** Leaves long arrays where they are. In its own memory they would be a further copy of the state, which stays until a later save. */
class PiecewiseSerializer extends DefaultSerializer {
  /** Stands in the place of each long array. */
  readonly #mark = randomBytes(16)
  readonly #long: Uint8Array[] = []

  override writeRawBytes(bytes: Uint8Array): void {
    if (bytes.length >= LONG) this.#long.push(bytes)
    super.writeRawBytes(bytes.length >= LONG ? this.#mark : bytes)
  }

  /** `DefaultDeserializer` reads them when they are joined. */
  releasePieces(): Uint8Array[] {
    let left = this.releaseBuffer()
    const pieces = this.#long.flatMap((bytes) => {
      const before = left.subarray(0, left.indexOf(this.#mark))
      left = left.subarray(before.length + this.#mark.length)
      return [before, bytes]
    })
    return [...pieces, left]
  }
}

/** The state that a part holds, with its names in their order. */
export function restoreState({ description: { names, isAmended }, arrays, rest: bytes }: Content): object {
  const deserializer = new CopyingDeserializer(bytes)
  deserializer.readHeader()
  const rest = deserializer.readValue() as Record<string, unknown>
  const amendments = isAmended === true ? (deserializer.readValue() as Amendment[]) : []
  unboxNumbers([rest, amendments])
  const state = Object.fromEntries(names.map((name) => [name, arrays.get(name) ?? rest[name]]))
  for (const [stored, hasNoPrototype, properties] of amendments) {
    const target = stored === rest ? state : stored
    if (hasNoPrototype) Object.setPrototypeOf(target, null)
    for (const [name, property] of properties) Object.defineProperty(target, name, property)
  }
  return state
}

/** Replaces each array of numbers within a value by a copy, because V8's deserializer boxes the numbers: see unboxed.ts. */
function unboxNumbers(root: object): void {
  const owners = new Set([root])
  const copies = new Map<object, number[]>()
  const copyOf = (value: unknown): number[] | undefined => {
    if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value) || owners.has(value)) return undefined
    if (copies.has(value)) return copies.get(value)
    const hasNumbers = isPlainArray(value) && value.every((element) => typeof element === 'number')
    if (!hasNumbers) return void owners.add(value)
    // Unlike `slice`, `map` chooses the form of its result by the elements.
    const copy = value.map((number) => number)
    copies.set(value, copy)
    return copy
  }
  // The loop also reaches the owners that it adds.
  for (const owner of owners) {
    if (owner instanceof Map || owner instanceof Set) {
      const entries = [...owner.entries()]
      owner.clear()
      for (const [key, item] of entries)
        if (owner instanceof Map) owner.set(copyOf(key) ?? key, copyOf(item) ?? item)
        else owner.add(copyOf(key) ?? key)
    }
    for (const key of isPlainArray(owner) ? owner.keys() : Object.getOwnPropertyNames(owner)) {
      const copy = copyOf(Reflect.get(owner, key))
      if (copy !== undefined) Reflect.set(owner, key, copy)
    }
  }
}

function isPlainArray(value: object): value is unknown[] {
  return Array.isArray(value) && !hasKeysBesideIndexes(value)
}

/** Gives each typed array memory of its own. Node would return views of the serialised bytes, whose `buffer` holds other values. */
class CopyingDeserializer extends DefaultDeserializer {
  _readHostObject(): ArrayBufferView {
    // @ts-expect-error Node documents this method for subclasses, but its types lack it.
    const view = super._readHostObject() as ArrayBufferView // oxlint-disable-line no-underscore-dangle
    // Node has copied it, because it was not aligned.
    if (view.byteLength === view.buffer.byteLength) return view
    const type = arrayTypeOf(view)
    const own =
      type === undefined
        ? new DataView(new ArrayBuffer(view.byteLength))
        : createArray(type, (view as TypedArray).length)
    bytesOf(own).set(bytesOf(view))
    return own
  }
}

function checkWholeRows(name: string, width: number, value: unknown): void {
  if (!ArrayBuffer.isView(value) || value instanceof DataView)
    throw new TypeError(`rows.${name}: state.${name} is no typed array, so ranks cannot divide it`)
  const { length } = value as TypedArray
  if (length % width !== 0)
    throw new RangeError(`state.${name} has ${length} elements; legal: whole rows of ${width}, as rows.${name} says`)
}

/** Classes that structuredClone() gives back as they were. */
const KNOWN: readonly (new (...values: never[]) => object)[] = [
  ...[Object, Array, Map, Set, Date, RegExp, ArrayBuffer, Number, String, Boolean],
  ...[Error, EvalError, RangeError, ReferenceError, SyntaxError, TypeError, URIError],
]
const PROTOTYPES: ReadonlySet<unknown> = new Set([null, ...KNOWN.map(({ prototype }) => prototype as object)])

function isKnown(value: object): boolean {
  return PROTOTYPES.has(Object.getPrototypeOf(value))
}

interface StateView {
  readonly steps: readonly Step[]
  readonly view: ArrayBufferView
}

/** V8 writes values of some 3,000 levels, but runs out of stack when it reads them. */
const MOST_LEVELS = 1000
/** Node writes the length of an array in 32 bits, without a check. */
const MOST_BYTES = 2 ** 32 - 1

/** One step from a value to another: the name of a property, an index, or a key of a Map or Set. */
type Step = string | number | { readonly key: unknown; readonly isKey: boolean }

/** Looks at all that a state holds. */
class Inspection {
  /** Identifies all that is not divided into rows. 0 without `rows`. */
  digest = 0
  readonly amendments: Amendment[] = []
  readonly #state: object
  readonly #rows: Rows | undefined
  readonly #seen = new Set<object>()
  readonly #views = new Map<ArrayBufferLike, StateView[]>()
  /** The way from the state to the present value. Only errors need it as text. */
  readonly #steps: Step[] = []
  readonly #number = new Float64Array(1)
  readonly #words = new Int32Array(this.#number.buffer)

  /** @throws {TypeError | RangeError} that names what cannot be saved */
  constructor(state: object, rows: Rows | undefined) {
    this.#state = state
    this.#rows = rows
    this.#visitObject(state)
    for (const views of this.#views.values()) checkOverlaps(views)
  }

  #visit(value: unknown, step: Step): void {
    const isPrimitive = value === null || (typeof value !== 'object' && typeof value !== 'function')
    if (isPrimitive && typeof value !== 'symbol') return this.#mix(value)
    if (this.#steps.push(step) > MOST_LEVELS)
      throw new RangeError(
        `${pathOf(this.#steps.slice(0, 3))}… is nested more than ${MOST_LEVELS} levels deep, which cannot be saved; legal: an array of the nodes of a list or a graph, with indexes as links`,
      )
    if (typeof value !== 'object') throw this.#unsavable(`a ${typeof value}`)
    if (value === this.#state) throw this.#unsavable('the state itself')
    if (isTransferred(value)) throw new TypeError(`${pathOf(this.#steps)} is ${show(value)} ${TRANSFERRED}`)
    const isDirect = this.#steps.length === 1 && types.isTypedArray(value)
    if (!isDirect && (ArrayBuffer.isView(value) || value instanceof ArrayBuffer) && value.byteLength > MOST_BYTES)
      throw new RangeError(
        `${pathOf(this.#steps)} has ${value.byteLength} bytes, which cannot be saved there; legal: less than 4 GiB, or a typed array directly in the state`,
      )
    if (ArrayBuffer.isView(value)) this.#visitView(value)
    else if (!this.#seen.has(value)) this.#visitObject(value)
    this.#steps.pop()
  }

  #visitObject(value: object): void {
    try {
      this.#seen.add(value)
    } catch {
      throw new RangeError(
        `state has more objects and arrays than a Set can list; legal: at most ${this.#seen.size}, so keep its numbers in typed arrays`,
      )
    }
    if (types.isProxy(value)) throw this.#unsavable('a Proxy')
    if (JSON.isRawJSON(value)) throw this.#unsavable('raw JSON')
    if (types.isSharedArrayBuffer(value)) throw this.#unsavable('shared memory')
    if (!isKnown(value)) throw this.#unsavable(`an instance of ${value.constructor?.name || 'a class'}`)
    if (Array.isArray(value)) {
      this.#mix(value.length)
      // Not `value[index]`: see unboxed.ts.
      let index = 0
      for (const element of value) this.#visit(element, index++)
      // To count the elements is slow, and only an array with holes needs that.
      if (!hasKeysBesideIndexes(value, value.includes(undefined) ? undefined : value.length)) return
    } else if (value instanceof Map || value instanceof Set)
      for (const [key, item] of value.entries()) {
        this.#visit(key, { key, isKey: true })
        if (value instanceof Map) this.#visit(item, { key, isKey: false })
      }
    else if (value instanceof Date || types.isBoxedPrimitive(value)) this.#mix(value.valueOf())
    else if (value instanceof ArrayBuffer) this.#visitView(new Uint8Array(value))
    this.#visitProperties(value)
  }

  #visitProperties(value: object): void {
    const prototype: unknown = Object.getPrototypeOf(value)
    const isPlain = prototype === null || prototype === Object.prototype || prototype === Array.prototype
    const omitted: [string, PropertyDescriptor][] = []
    const [symbol] = Object.getOwnPropertySymbols(value)
    if (symbol !== undefined) throw this.#unsavable(`an object with the key ${String(symbol)}`)
    for (const name of namesBesideElements(value)) {
      const property = Object.getOwnPropertyDescriptor(value, name) as PropertyDescriptor
      // An error of a library, such as the cause of a failed fetch(), comes back as an Error.
      const isForeignCause = name === 'cause' && property.value instanceof Error && !isKnown(property.value)
      if (value instanceof Error && (name === 'stack' || isForeignCause)) continue
      if (!('value' in property)) throw unsavable(pathOf([...this.#steps, name]), 'a getter or a setter')
      this.#mix(name)
      this.#visit(property.value, name)
      if (!isPlain || property.enumerable === false) omitted.push([name, property])
    }
    if (prototype === null || omitted.length > 0) this.amendments.push([value, prototype === null, omitted])
  }

  #visitView(view: ArrayBufferView): void {
    const { buffer, byteLength } = view
    if (types.isSharedArrayBuffer(buffer) || sharedMemory.has(buffer)) throw this.#unsavable('in shared memory')
    if (!(view instanceof DataView) && arrayTypeOf(view) === undefined)
      throw this.#unsavable(`an instance of ${view.constructor.name}`)
    const views = this.#views.getOrInsert(buffer, [])
    if (byteLength > 0) views.push({ steps: [...this.#steps], view })
    if (this.#rows === undefined) return
    const isDivided = this.#steps.length === 1 && typeof this.#rows[this.#steps[0] as string] === 'number'
    if (!isDivided) this.digest = crc32(bytesOf(view), this.digest)
  }

  #unsavable(what: string): TypeError {
    return unsavable(pathOf(this.#steps), what)
  }

  #mix(value: unknown): void {
    if (this.#rows === undefined) return
    if (typeof value !== 'number') {
      this.digest = crc32(String(value), this.digest)
      return
    }
    this.#number[0] = value
    this.digest =
      (Math.imul(this.digest ^ (this.#words[0] ?? 0), 0x01000193) ^ Math.imul(this.#words[1] ?? 0, 0x85ebca6b)) >>> 0
  }
}

/** An array and a boxed string list their elements first, and then their length. */
function namesBesideElements(value: object): string[] {
  const names = Object.getOwnPropertyNames(value)
  return Array.isArray(value) || types.isStringObject(value) ? names.slice(names.indexOf('length') + 1) : names
}

/** Arrays that overlap would have memory of their own after a restart. */
function checkOverlaps(views: StateView[]): void {
  views.sort((one, other) => one.view.byteOffset - other.view.byteOffset)
  for (const [index, { steps, view }] of views.entries()) {
    const next = views[index + 1]
    if (next !== undefined && next.view.byteOffset < view.byteOffset + view.byteLength)
      throw new TypeError(
        `${pathOf(steps)} and ${pathOf(next.steps)} overlap in memory; legal: arrays of their own, as slice() makes them`,
      )
  }
}

function pathOf(steps: readonly Step[]): string {
  return steps.reduce<string>((path, step) => {
    if (typeof step !== 'object') return typeof step === 'number' ? `${path}[${step}]` : `${path}.${step}`
    return step.isKey ? `a key of ${path}` : `${path}.get(${show(step.key)})`
  }, 'state')
}

function unsavable(path: string, what: string): TypeError {
  return new TypeError(
    `${path} is ${what}, which cannot be saved; legal: plain objects and arrays, Map, Set, Date, typed arrays and what else ` +
      'structuredClone() gives back as it was',
  )
}
