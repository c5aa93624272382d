/** The `.npy` format of NumPy, and boxes of an array in it. All functions are pure. */
import { endianness } from 'node:os'
import { TYPED_ARRAYS, classNamed, type TypedArray } from '../wire/types.ts'

const NATIVE = endianness() === 'LE' ? '<' : '>'
const MAGIC = '\x93NUMPY'
/** The elements begin at a multiple of it. */
const ALIGNMENT = 64
/** Bytes of a header before its text: the magic, the version and the length of the text. */
const [FIRST_VERSION, LATER_VERSIONS] = [10, 12]
export const LEAST_HEADER = LATER_VERSIONS

export type ElementType = (typeof TYPED_ARRAYS)[number]

/** The code of a typed array's elements, such as `f8`. */
export function codeOf(type: { readonly name: string; readonly BYTES_PER_ELEMENT: number }): string {
  const kind = type.name.startsWith('Float') ? 'f' : /^(Big)?Uint/.test(type.name) ? 'u' : 'i'
  return `${kind}${type.BYTES_PER_ELEMENT}`
}

/** @param code one that `parseNpyHeader` has returned */
export function typeOf(code: string): ElementType {
  return TYPED_ARRAYS.find((one) => codeOf(one) === (code === 'b1' ? 'u1' : code)) as ElementType
}

export function formatHeader(code: string, shape: readonly number[]): Buffer {
  const order = code.endsWith('1') ? '|' : NATIVE
  const tuple = shape.length === 1 ? `${shape[0]},` : shape.join(', ')
  const text = `{'descr': '${order}${code}', 'fortran_order': False, 'shape': (${tuple}), }`
  const length = Math.ceil((FIRST_VERSION + text.length + 1) / ALIGNMENT) * ALIGNMENT
  const header = Buffer.from(`${MAGIC}\x01\x00\x00\x00${text}`.padEnd(length - 1) + '\n', 'latin1')
  header.writeUInt16LE(length - FIRST_VERSION, 8)
  return header
}

/** Bytes that the header has, as far as its first bytes tell. */
export function headerLength(start: Buffer, path: string): number {
  if (start.length < LATER_VERSIONS || start.toString('latin1', 0, MAGIC.length) !== MAGIC)
    throw new TypeError(`${path} is no .npy file; legal: a file that writeArray or numpy.save has written`)
  return start[MAGIC.length] === 1 ? FIRST_VERSION + start.readUInt16LE(8) : LATER_VERSIONS + start.readUInt32LE(8)
}

/**
 * @returns kind and bytes of an element, such as `f8`, whether its bytes have the order of this machine, and the shape
 * @throws TypeError if typed arrays cannot have the elements. It shows how NumPy converts the file.
 */
export function parseNpyHeader(header: Buffer, path: string) {
  const text = header.toString('latin1')
  const [, descr = ''] = /'descr': *('[^']*'|\[.*\](?=, *'))/.exec(text) ?? []
  const [, order] = /'fortran_order': *(True|False)/.exec(text) ?? []
  const [, tuple] = /'shape': *\(([\dL, ]*)\)/.exec(text) ?? []
  const shape = tuple?.match(/\d+/g)?.map(Number) ?? []
  if (descr === '' || order === undefined || tuple === undefined || !Number.isSafeInteger(elementCount(shape)))
    throw new TypeError(
      `${path} has a header that is not of the .npy format: ${JSON.stringify(text.slice(LATER_VERSIONS, 200))}`,
    )
  const refuseAs = (what: string, conversion: string): never => {
    const line = `numpy.save('new.npy', ${conversion.replace('$', `numpy.load(${JSON.stringify(path)})`)})`
    throw new TypeError(`${path} has ${what}; next: convert it in Python: ${line}`)
  }
  const [, byteOrder = '', code = ''] = /^'([<>=|]?)(\w+)(?:\[\w+\])?'$/.exec(descr) ?? []
  const known = code === 'b1' || TYPED_ARRAYS.some((type) => codeOf(type) === code)
  if (!known) {
    const what = `elements of type ${descr.slice(0, 100)}`
    if (code === 'c8' || code === 'c16') refuseAs(`${what}, complex numbers`, `$.view('f${Number(code.slice(1)) / 2}')`)
    if (/^[fg]\d/.test(code)) refuseAs(what, `$.astype('f8')`)
    if (/^[mM]8/.test(code)) refuseAs(what, `$.astype('i8')`)
    const [, field] = /^\[\('([^']+)'/.exec(descr) ?? []
    if (field !== undefined) refuseAs(`${what}, records`, `$['${field}']`)
    refuseAs(`${what}, which are no numbers`, `$.astype('f8')`)
  }
  // The order of a single row or column is the same in both.
  if (order === 'True' && shape.filter((length) => length !== 1).length > 1)
    refuseAs('Fortran order', 'numpy.ascontiguousarray($)')
  return { code, isNative: !'<>'.includes(byteOrder || '=') || byteOrder === NATIVE, shape }
}

export function elementCount(shape: readonly number[]): number {
  return shape.reduce((product, length) => product * length, 1)
}

/** Where the elements of a block are in an array. They have numbers from 0 on, row by row. */
export class Places {
  readonly count: number
  /** From each multiple of `width` on, so many elements have the same distance. */
  readonly width: number
  readonly distance: number
  readonly #first: number
  /** Dimensions between which the distance does not change are one here. */
  readonly #dimensions: { length: number; stride: number }[] = []

  constructor(first: number, shape: readonly number[], strides: readonly number[]) {
    this.count = elementCount(shape)
    this.#first = first
    for (const [dimension, length] of shape.entries()) {
      const stride = strides[dimension] as number
      const outer = this.#dimensions.at(-1)
      if (outer?.stride === length * stride) Object.assign(outer, { length: outer.length * length, stride })
      else if (length !== 1) this.#dimensions.push({ length, stride })
    }
    const { length, stride } = this.#dimensions.at(-1) ?? { length: 1, stride: 1 }
    this.width = length
    this.distance = stride
  }

  of(element: number): number {
    let [place, rest] = [this.#first, element]
    for (let dimension = this.#dimensions.length - 1; dimension >= 0; dimension--) {
      const { length, stride } = this.#dimensions[dimension] as { length: number; stride: number }
      place += (rest % length) * stride
      rest = Math.floor(rest / length)
    }
    return place
  }

  /** Whether the elements `from` to `to` lie side by side. */
  areInLine(from: number, to: number): boolean {
    return this.distance === 1 && (from % this.width) + to - from <= this.width
  }

  /** How many elements come before a place, if each comes after the one before. */
  before(place: number): number {
    let [low, high] = [0, this.count]
    while (low < high) {
      const middle = Math.floor((low + high) / 2)
      if (this.of(middle) < place) low = middle + 1
      else high = middle
    }
    return low
  }
}

/** Elements of a block in memory. Each lies at its place minus `base`. */
export interface Held {
  readonly array: TypedArray
  readonly places: Places
  readonly base: number
}

/** An array of the elements from `first` on. */
export function inLine(array: TypedArray, first: number): Held {
  return { array, places: new Places(0, [Number.MAX_SAFE_INTEGER], [1]), base: first }
}

/** Elements of a block, in their order: the memory where they are, if they lie side by side there, or a copy. */
export function takeBlock(source: Held, from: number, to: number): TypedArray {
  const { array, places, base } = source
  const start = places.of(from) - base
  if (places.areInLine(from, to)) return array.subarray(start, start + to - from)
  const taken = new (classNamed(array[Symbol.toStringTag]))(to - from)
  copyElements(source, inLine(taken, from), from, to)
  return taken
}

/** A loop copies so few elements quicker than a call. */
const FEW = 64

export function copyElements(source: Held, target: Held, from: number, to: number): void {
  // All typed arrays copy elements alike; the compiler needs one of them.
  const [read, written] = [source.array as Float64Array, target.array as Float64Array]
  const [one, other] = [source.places, target.places]
  for (let at = from, count = 0; at < to; at += count) {
    count = Math.min(to - at, one.width - (at % one.width), other.width - (at % other.width))
    const [start, place] = [one.of(at) - source.base, other.of(at) - target.base]
    if (count > FEW && one.distance === 1 && other.distance === 1)
      written.set(read.subarray(start, start + count), place)
    else for (let i = 0; i < count; i++) written[place + i * other.distance] = read[start + i * one.distance] as number
  }
}

/** Elements of a rank, and their places in the whole array. */
export interface ArrayPiece {
  readonly places: Places
  readonly held: Held
  readonly from: number
  readonly to: number
}

/** So many elements side by side are written from where they are. Fewer are copied before. */
const MANY = 512

/**
 * The elements from a place of the whole array on, in their order.
 * @param memory for copies, as long as all of them. Elements that no piece has are 0
 */
export function inOrder(pieces: readonly ArrayPiece[], first: number, memory: TypedArray): TypedArray[] {
  const count = pieces.reduce((sum, { from, to }) => sum + to - from, 0)
  if (count === memory.length && pieces.every(({ places }) => places.distance === 1 && places.width >= MANY))
    return pieces
      .flatMap(runsOf)
      .toSorted((a, b) => a.place - b.place)
      .map(({ values }) => values)
  if (count < memory.length) memory.fill(0 as never)
  for (const { places, held, from, to } of pieces) copyElements(held, { array: memory, places, base: first }, from, to)
  return [memory]
}

/** Elements that lie side by side in the whole array, with the place of the first one. */
function runsOf({ places, held, from, to }: ArrayPiece): { place: number; values: TypedArray }[] {
  const runs = []
  for (let at = from, next = 0; at < to; at = next) {
    next = Math.min(to, at - (at % places.width) + places.width)
    runs.push({ place: places.of(at), values: takeBlock(held, at, next) })
  }
  return runs
}

/** Facts about the block of a rank. */
export interface BlockFacts {
  readonly type: string
  readonly shape: readonly number[]
  readonly start: readonly number[] | undefined
}

/** The whole array, and where in it the elements of each rank are. */
export type Layout = ReturnType<typeof layOut>

/** @throws RangeError or TypeError if the blocks do not fit together */
export function layOut(blocks: readonly BlockFacts[]) {
  const filled = [...blocks.entries()].filter(([, { shape }]) => elementCount(shape) > 0)
  const [rank, { type, shape, start }] = filled[0] ?? [0, blocks[0] as BlockFacts]
  const show = (lengths: readonly number[]): string => `[${lengths.join(', ')}]`
  for (const [other, block] of filled) {
    if (block.type !== type)
      throw new TypeError(`rank ${rank} writes a ${type}, rank ${other} a ${block.type}; legal: one type on all ranks`)
    if ((block.start === undefined) !== (start === undefined))
      throw new RangeError(`only one of ranks ${rank} and ${other} gives start; legal: all ranks, or none`)
    const isAlike = start !== undefined || show(block.shape.slice(1)) === show(shape.slice(1))
    if (block.shape.length !== shape.length || !isAlike)
      throw new RangeError(
        `the block of rank ${rank} has the shape ${show(shape)}, that of rank ${other} ${show(block.shape)}; legal: shapes that differ only in their first length, or a start for each block`,
      )
  }
  let rows = 0
  const boxes = filled.map(([other, { shape: lengths, start: given }]) => {
    const from = given ?? [rows, ...shape.slice(1).fill(0)]
    rows += lengths[0] as number
    return { rank: other, lengths, from, to: from.map((first, dimension) => first + (lengths[dimension] as number)) }
  })
  const areBefore = (starts: readonly number[], ends: readonly number[]): boolean =>
    starts.every((first, dimension) => first < (ends[dimension] as number))
  for (const [index, one] of boxes.entries()) {
    const other = boxes.slice(index + 1).find(({ from, to }) => areBefore(one.from, to) && areBefore(from, one.to))
    if (other !== undefined)
      throw new RangeError(
        `the blocks of ranks ${one.rank} and ${other.rank} overlap: they begin at ${show(one.from)} and ${show(other.from)}; legal: blocks without common elements`,
      )
  }
  const whole = shape.map((length, dimension) =>
    boxes.length === 0 ? length : Math.max(...boxes.map(({ to }) => to[dimension] as number)),
  )
  const places = blocks.map(() => new Places(0, [0], [1]))
  for (const { rank: other, from, lengths } of boxes) places[other] = placesIn(whole, from, lengths)
  return { type: classNamed(type), whole, places }
}

/** Where in a whole array the elements of a block are. */
export function placesIn(whole: readonly number[], start: readonly number[], shape: readonly number[]): Places {
  const strides = whole.map((_, dimension) => elementCount(whole.slice(dimension + 1)))
  return new Places(
    strides.reduce((sum, stride, i) => sum + stride * (start[i] as number), 0),
    shape,
    strides,
  )
}

/** No two ranks write in the same so many bytes: NFS would lose what one of them writes, and Lustre would lock the file. */
const CELL = 4 * 1024 * 1024

/**
 * Divides the elements among the ranks. The first rank writes the first bytes.
 * @param begin bytes before the first element
 * @param size bytes of an element
 * @returns where the elements of each rank begin, and where the last ones end
 */
export function divide(ranks: number, elements: number, begin: number, size: number): number[] {
  const cells = Math.ceil((begin + elements * size) / CELL)
  return Array.from({ length: ranks + 1 }, (_, rank) => {
    const place = (Math.ceil((cells / ranks) * rank) * CELL - begin) / size
    return Math.min(elements, Math.max(0, place))
  })
}

export function swapBytes(array: TypedArray): void {
  const bytes = Buffer.from(array.buffer, array.byteOffset, array.byteLength)
  if (array.BYTES_PER_ELEMENT === 2) bytes.swap16()
  else if (array.BYTES_PER_ELEMENT === 4) bytes.swap32()
  else if (array.BYTES_PER_ELEMENT === 8) bytes.swap64()
}
