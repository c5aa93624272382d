/**
 * Values as a table of nodes, one for each object in them, root first. This form carries regular expressions, arrays with holes
 * and everything else that `tree.ts` does not. The table holds only what MessagePack can carry.
 *
 * In a node, a primitive stands for itself, `[i]` for the object of node i, `[-1]` for −0, and a Uint16Array (code units) for a
 * string that UTF-8 cannot carry. `flatten` makes the table, and `inflate` makes the value again.
 */
import { types } from 'node:util'
import { withArticle } from '../errors.ts'
import { defineField, emptyError, fieldsOf } from './error-fields.ts'
import { hasKeysBesideIndexes, hasOwnKeys, isCarriedString, isEmptyPrototype } from './tree.ts'
import { FLOAT16, over } from './payload.ts'
import { classNamed, isTransferred, isTypedArray, TRANSFERRED } from './types.ts'

export type Slot = unknown
export type Node = unknown[]

/** The first element of each node; in brackets what follows. */
export const NodeKind = Object.freeze({
  /** [slots…] */
  array: 0,
  /** [length, key, slot, …]: an array with holes or with other keys than indexes. */
  sparseArray: 1,
  /** [key, slot, …] */
  object: 2,
  /** [key, slot, …] */
  nullObject: 3,
  /** [slot, slot, …] */
  map: 4,
  /** [slots…] */
  set: 5,
  /** [milliseconds, or undefined when invalid] */
  date: 6,
  /** [source, flags, lastIndex] */
  regExp: 7,
  /** [type, hidden, key, slot, …], see `error-fields.ts` */
  error: 8,
  /** [the typed array, ArrayBuffer or DataView] */
  bytes: 9,
  /** [slot]: the whole value is one string. */
  string: 10,
  /** [a Uint16Array with the bits of a Float16Array, which MessagePack does not know] */
  float16: 11,
  /** [the text of a value of `JSON.rawJSON`] */
  rawJson: 12,
} as const)

const MINUS_ZERO = -1

/** `null` for an object without prototype, undefined for what is no value: an instance of a class, a Promise, …. */
function builtinName(value: object): string | undefined {
  const prototype: object | null = Object.getPrototypeOf(value)
  const isTagged = Object.prototype.toString.call(value) !== '[object Object]'
  if (prototype === null || isEmptyPrototype(prototype)) return isTagged ? undefined : 'null'
  if (value instanceof Error || Error.isError(value)) return 'Error'
  if (prototype === Buffer.prototype) return 'Buffer'
  // Another realm's Array or Map is as good as this one's: so by name, if the engine made it.
  const { constructor }: { readonly constructor: unknown } = prototype
  if (typeof constructor !== 'function' || constructor.prototype !== prototype) return undefined
  if (!Function.prototype.toString.call(constructor).endsWith('{ [native code] }')) return undefined
  if (constructor.name === 'Object') return isTagged ? undefined : 'Object'
  const isOne = CHECKS.get(constructor.name)
  return (isOne === undefined ? ArrayBuffer.isView(value) : isOne(value)) ? constructor.name : undefined
}

/** Tell whether the engine made an object of a class, in any realm. */
const CHECKS = new Map<string, (value: object) => boolean>([
  ['Array', Array.isArray],
  ['Map', types.isMap],
  ['Set', types.isSet],
  ['Date', types.isDate],
  ['RegExp', types.isRegExp],
  ['ArrayBuffer', types.isArrayBuffer],
])

function describeClass(value: object): string {
  const prototype: { constructor?: { name?: unknown } } | null = Object.getPrototypeOf(value)
  const name = prototype?.constructor?.name
  if (typeof name !== 'string' || name === '' || name === 'Object')
    return `an object of the kind ${Object.prototype.toString.call(value)} or with a prototype of its own`
  if (types.isProxy(value)) return `a Proxy of an instance of ${name}`
  // The classes of Temporal have their full name only here.
  const tag = Object.prototype.toString.call(value)
  return `an instance of ${tag === `[object Temporal.${name}]` ? `Temporal.${name}` : name}`
}

/** The same bytes, as MessagePack knows them: by this realm's classes. */
function bytesOfThisRealm(view: ArrayBufferView | ArrayBuffer): ArrayBufferView | ArrayBuffer {
  if (!ArrayBuffer.isView(view)) return view instanceof ArrayBuffer ? view : new Uint8Array(view).slice().buffer
  if (!isTypedArray(view)) return new DataView(view.buffer, view.byteOffset, view.byteLength)
  // An array whose memory was transferred is empty, as in a tree. MessagePack would throw.
  const isEmpty = view.byteLength === 0
  if (Buffer.isBuffer(view)) return isEmpty ? Buffer.alloc(0) : view
  const type = classNamed(view[Symbol.toStringTag])
  if (isEmpty) return new type(0)
  return view.constructor === type ? view : new type(view.buffer, view.byteOffset, view.length)
}

/** Nested deeper, a value is refused. */
const DEPTH_LIMIT = 10_000

const LEGAL =
  'a message carries primitives, plain objects, arrays, Map, Set, Date, RegExp, Error, ArrayBuffer, Buffer, DataView and typed arrays'

/** The table of a value. Throws a `TypeError` with the path of what no message carries, a `RangeError` when too deep. */
export function flatten(value: unknown): Node[] {
  return new Flattening(value).table
}

/** The number of a node, and where it was first met. */
interface NodePath {
  readonly index: number
  readonly parent: NodePath | undefined
  readonly step: string | number
  readonly depth: number
}

class Flattening {
  readonly table: Node[] = []
  /** Of each object that was met, in the order of the table. */
  readonly #paths = new Map<object, NodePath>()
  /** Of the node that is being described. */
  #origin: NodePath = { index: 0, parent: undefined, step: 'value', depth: 0 }

  constructor(root: unknown) {
    if (typeof root === 'object' && root !== null) this.#paths.set(root, this.#origin)
    else this.table.push([NodeKind.string, this.#slot(root, '')])
    // Breadth first, without recursion: describing an object adds those that it refers to.
    for (const [object, path] of this.#paths) {
      this.#origin = path
      this.table.push(this.#describe(object))
    }
  }

  #slot(value: unknown, step: string | number): Slot {
    switch (typeof value) {
      case 'object':
        return value === null ? null : this.#refer(value, step)
      case 'string':
        return isCarriedString(value) ? value : codeUnits(value)
      case 'number':
        return Object.is(value, -0) ? [MINUS_ZERO] : value
      case 'function':
      case 'symbol':
        throw new TypeError(`${this.#path(step)} is a ${typeof value}: ${LEGAL}`)
      default:
        return value
    }
  }

  #refer(value: object, step: string | number): Slot {
    const { index } = this.#paths.get(value) ?? this.#meet(value, step)
    return [index]
  }

  #meet(value: object, step: string | number): NodePath {
    const { depth } = this.#origin
    if (depth === DEPTH_LIMIT)
      throw new RangeError(`value is nested deeper than ${DEPTH_LIMIT} levels, the most that a message carries`)
    const path = { index: this.#paths.size, parent: this.#origin, step, depth: depth + 1 }
    this.#paths.set(value, path)
    return path
  }

  #describe(value: object): Node {
    if (JSON.isRawJSON(value)) return [NodeKind.rawJson, this.#slot(value.rawJSON, '')]
    const name = builtinName(value)
    if (name === undefined) throw new TypeError(`${this.#path()} is ${describeClass(value)}: ${LEGAL}`)
    if (name === 'Error') return this.#describeError(value as Error)
    if (ArrayBuffer.isView(value) || types.isArrayBuffer(value)) {
      if (!isTypedArray(value) && isTransferred(value))
        throw new TypeError(`${this.#path()} is ${withArticle(name)} ${TRANSFERRED}`)
      const bytes = bytesOfThisRealm(value)
      if (!(bytes instanceof Float16Array)) return [NodeKind.bytes, bytes]
      return [NodeKind.float16, new Uint16Array(bytes.buffer, bytes.byteOffset, bytes.length)]
    }
    if (Array.isArray(value)) return this.#describeArray(value)
    if (name === 'Object') return this.#describeKeys(value, [NodeKind.object])
    if (name === 'null') return this.#describeKeys(value, [NodeKind.nullObject])
    if (hasOwnKeys(value))
      throw new TypeError(`${this.#path()} is a ${name} with properties of its own: a message cannot carry them`)
    if (types.isMap(value)) {
      const node: Node = [NodeKind.map]
      for (const [key, element] of value) {
        const number = (node.length - 1) / 2
        const step = typeof key === 'string' ? `.get(${JSON.stringify(key)})` : `.get(key ${number})`
        node.push(this.#slot(key, ` key ${number}`), this.#slot(element, step))
      }
      return node
    }
    if (types.isSet(value)) {
      const node: Node = [NodeKind.set]
      for (const element of value) node.push(this.#slot(element, ` element ${node.length - 1}`))
      return node
    }
    if (types.isDate(value)) {
      const time = value.getTime()
      return [NodeKind.date, Number.isNaN(time) ? undefined : time]
    }
    const { source, flags, lastIndex } = value as RegExp
    return [NodeKind.regExp, this.#slot(source, '.source'), flags, this.#slot(lastIndex, '.lastIndex')]
  }

  #describeArray(array: readonly unknown[]): Node {
    this.#refuseSymbolKeys(array)
    let isDense = !hasKeysBesideIndexes(array)
    const node: Node = [NodeKind.array]
    for (let i = 0; isDense && i < array.length; i++) {
      // Not `array[i]`: see unboxed.ts.
      const element = array.at(i)
      if (element === undefined && !(i in array)) isDense = false
      else node.push(this.#slot(element, i))
    }
    return isDense ? node : this.#describeKeys(array, [NodeKind.sparseArray, array.length])
  }

  #describeKeys(value: object, node: Node): Node {
    this.#refuseSymbolKeys(value)
    const isArray = Array.isArray(value)
    for (const key of Object.keys(value)) {
      const step = isArray && String(Number(key)) === key ? Number(key) : key
      node.push(this.#slot(key, ''), this.#slot((value as Record<string, unknown>)[key], step))
    }
    return node
  }

  #describeError(error: Error): Node {
    const { type, fields, hidden } = fieldsOf(error)
    const node: Node = [NodeKind.error, type, hidden]
    for (const [key, value] of fields) node.push(this.#slot(key, ''), this.#slot(value, key))
    return node
  }

  #refuseSymbolKeys(value: object): void {
    const symbol = Object.getOwnPropertySymbols(value)[0]
    if (symbol !== undefined)
      throw new TypeError(`${this.#path()} has a symbol as key, ${String(symbol)}: a message cannot carry it`)
  }

  #path(step?: string | number): string {
    const steps: string[] = step === undefined || step === '' ? [] : [stepText(step)]
    for (let origin: NodePath | undefined = this.#origin; origin !== undefined; origin = origin.parent)
      steps.push(origin.parent === undefined ? 'value' : stepText(origin.step))
    return steps.toReversed().join('')
  }
}

function stepText(step: string | number): string {
  if (typeof step === 'number') return `[${step}]`
  if (step.startsWith(' ') || step.startsWith('.')) return step
  return /^[A-Za-z_$][\w$]*$/.test(step) ? `.${step}` : `[${JSON.stringify(step)}]`
}

function codeUnits(text: string): Uint16Array {
  const units = new Uint16Array(text.length)
  Buffer.from(units.buffer).write(text, 'utf16le')
  return units
}

/** The value that a table describes. Throws an `Error` that says what is wrong with a table that `flatten` never made. */
export function inflate(table: unknown): unknown {
  if (!Array.isArray(table) || table.length === 0 || !table.every(Array.isArray)) throw new Error('no table of nodes')
  const nodes = table as Node[]
  const objects = nodes.map(shell)
  const value = (slot: Slot): unknown => {
    if (Array.isArray(slot)) {
      const index: unknown = slot[0]
      if (index === MINUS_ZERO) return -0
      if (typeof index !== 'number' || objects[index] === undefined)
        throw new Error('reference to a node that is not there')
      return objects[index]
    }
    if (slot instanceof Uint16Array) return textOf(slot)
    if (typeof slot === 'object' ? slot !== null : typeof slot === 'function') throw new Error('no primitive in a slot')
    return slot
  }
  const define = (object: object, node: Node, from: number, hiddenUntil = from): void => {
    for (let i = from; i < node.length; i += 2) {
      const key = value(node[i])
      if (typeof key !== 'string' || i + 1 === node.length) throw new Error('a key that is no string')
      defineField(object, key, value(node[i + 1]), i >= hiddenUntil)
    }
  }
  nodes.forEach((node, index) => {
    const object = objects[index] as object
    switch (node[0]) {
      case NodeKind.array:
        // A list of numbers is complete already.
        for (let i = 1 + (object as unknown[]).length; i < node.length; i++) (object as unknown[]).push(value(node[i]))
        break
      case NodeKind.sparseArray:
      case NodeKind.object:
      case NodeKind.nullObject:
        define(object, node, node[0] === NodeKind.sparseArray ? 2 : 1)
        break
      case NodeKind.error:
        define(object, node, 3, 3 + 2 * (node[2] as number))
        break
      case NodeKind.map:
        for (let i = 1; i < node.length; i += 2)
          (object as Map<unknown, unknown>).set(value(node[i]), value(node[i + 1]))
        break
      case NodeKind.set:
        for (let i = 1; i < node.length; i++) (object as Set<unknown>).add(value(node[i]))
        break
      case NodeKind.regExp:
        // A program may have put any value there.
        Reflect.set(object, 'lastIndex', value(node[3]))
        break
      default: // complete since it was made
    }
  })
  return nodes[0]?.[0] === NodeKind.string ? value(nodes[0][1]) : objects[0]
}

/** The object of a node, still empty if it can refer to others. */
function shell(node: Node): object {
  const [kind, first, second] = node
  switch (kind) {
    case NodeKind.array:
      // `Array.from` stores the numbers in their quick form, whatever other arrays hold: see unboxed.ts.
      return node.every(isNumber) ? Array.from(node.slice(1), (slot) => (typeof slot === 'number' ? slot : -0)) : []
    case NodeKind.string:
      return []
    case NodeKind.sparseArray: {
      const array: unknown[] = []
      array.length = first as number
      return array
    }
    case NodeKind.object:
      return {}
    case NodeKind.nullObject:
      return Object.create(null) as object
    case NodeKind.map:
      return new Map()
    case NodeKind.set:
      return new Set()
    case NodeKind.date:
      return new Date(typeof first === 'number' ? first : NaN)
    case NodeKind.regExp: {
      const source = first instanceof Uint16Array ? textOf(first) : first
      if (typeof source !== 'string' || typeof second !== 'string') throw new Error('no regular expression')
      return new RegExp(source, second)
    }
    case NodeKind.rawJson: {
      const text = first instanceof Uint16Array ? textOf(first) : first
      if (typeof text !== 'string') throw new Error('no text in a node of raw JSON')
      return JSON.rawJSON(text)
    }
    case NodeKind.error:
      return emptyError(first)
    case NodeKind.float16:
      if (!(first instanceof Uint16Array)) throw new Error('no bits in a node of a Float16Array')
      return over(FLOAT16, first.slice().buffer, first.byteLength)
    case NodeKind.bytes:
      if (!ArrayBuffer.isView(first) && !(first instanceof ArrayBuffer)) throw new Error('no bytes in a node of bytes')
      return first
    default:
      throw new Error(`node of unknown shape ${String(kind)}`)
  }
}

function isNumber(slot: Slot): boolean {
  return typeof slot === 'number' || (Array.isArray(slot) && slot[0] === MINUS_ZERO)
}

function textOf(units: Uint16Array): string {
  return Buffer.from(units.buffer, units.byteOffset, units.byteLength).toString('utf16le')
}
