/**
 * The built-in operators on typed arrays by vector instructions: 5 times as quick as the loops of kernels.ts for Float64Arrays,
 * 20 times for Float32Arrays, 90 times for bytes. The results have the same bits, but for the bits of a NaN.
 *
 * JavaScript has no vector instructions, but WebAssembly has. For each operator and type, `vectorModule` writes a module of one small
 * loop. The arrays must lie in the module's memory, as data on the board does. `vectorKernel` copies others there.
 */
import { VectorMemory } from '../vector-memory.ts'
import type { TypedArray, TypedArrayName } from '../wire/types.ts'
import { allocateLike, assign, slice, viewLike } from './array.ts'
import { foldInOrder } from './fold-order.ts'
import * as kernels from './kernels.ts'
import type { Kernel, Kernels, Spare } from './kernels.ts'

/** Folds two arrays or more into `target`, which may be any of them, in the order of fold-order.ts. */
type Fold = (operands: readonly TypedArray[], target: TypedArray) => void

const NEW_MEMORY: Spare = { operand: (like) => allocateLike(like, like.length) }

/** The loop of a module. It folds the operands into the bytes from `target` to `end`. All arguments are addresses. */
type Loop = (target: number, end: number, ...operands: number[]) => void

/** The bytes that one round of a loop folds. It takes four vectors. */
const ROUND = 64
const VECTOR = 16

export class Vectors {
  readonly #memory: Pick<VectorMemory, 'link'>
  readonly #folds = new Map<Kernel, Map<string, Fold | undefined>>()

  constructor(memory: Pick<VectorMemory, 'link'>) {
    this.#memory = memory
  }

  /**
   * Does the work of `kernel` for arrays of the type of `like`, which all lie in the memory. The target may be any of the
   * operands. Undefined if there is no instruction for it.
   */
  fold(kernel: Kernel, like: TypedArray): Fold | undefined {
    const type = like[Symbol.toStringTag]
    let made = this.#folds.get(kernel)
    if (made === undefined) this.#folds.set(kernel, (made = new Map()))
    if (!made.has(type)) made.set(type, this.#make(kernel, instructionOf(kernel, like)))
    return made.get(type)
  }

  #make(kernel: Kernel, instruction: number | undefined): Fold | undefined {
    if (instruction === undefined) return undefined
    const link = (operands: number): Loop => this.#memory.link(vectorModule(instruction, operands))
    const loops: Loop[] = []
    try {
      loops[2] = link(2)
    } catch {
      return undefined
    }
    return (operands, target) => {
      const { byteLength, byteOffset, length } = target
      const whole = byteLength & -ROUND
      if (whole > 0) {
        const loop = (loops[operands.length] ??= link(operands.length))
        loop(byteOffset, byteOffset + whole, ...operands.map((operand) => operand.byteOffset))
      }
      if (whole === byteLength) return
      const done = whole / target.BYTES_PER_ELEMENT
      const rest = (array: TypedArray): TypedArray => slice(array, done, length - done)
      const end = allocateLike(target, length - done)
      kernels.fold(kernel, operands.map(rest), end, NEW_MEMORY)
      assign(rest(target), end)
    }
  }
}

/** From this length on, vector instructions are worth copies. */
export const BY_VECTORS = 4096
/** Bytes of each operand that are copied and folded at once, so that they stay in the caches. */
const CHUNK = 16 * 1024
/** Most arrays begin at the start of a page. To copy them to the middle of one takes a third of the time. */
const MIDDLE = 2048

let own: VectorMemory | undefined
let ownVectors: Vectors | undefined

/**
 * Does the work of `kernel` for arrays of the type and length of `like`, which may lie anywhere. Copies long ones to where vector
 * instructions run.
 */
export function vectorKernel(kernel: Kernel, like: TypedArray): Kernel {
  if (like.byteLength < BY_VECTORS) return kernel
  try {
    own ??= new VectorMemory(MIDDLE + 2 * CHUNK)
    ownVectors ??= new Vectors(own)
  } catch {
    return kernel
  }
  const foldHere = ownVectors.fold(kernel, like)
  if (foldHere === undefined) return kernel
  const { buffer } = own
  const most = CHUNK / like.BYTES_PER_ELEMENT
  // Later calls use this function again. It must not keep the program's array.
  const model = viewLike(like, buffer, 0, 0)
  return (left, right, target) => {
    for (let at = 0; at < target.length; at += most) {
      const length = Math.min(most, target.length - at)
      const operands = [
        viewLike(model, buffer, MIDDLE, length),
        viewLike(model, buffer, MIDDLE + CHUNK, length),
      ] as const
      assign(operands[0], slice(left, at, length))
      assign(operands[1], slice(right, at, length))
      foldHere(operands, operands[0])
      assign(slice(target, at, length), operands[0])
    }
  }
}

const NONE = undefined
type Instruction = number | undefined
type KernelRow = readonly [sum: Instruction, prod: Instruction, min: Instruction, max: Instruction]

/** The numbers of the instructions. */
const ARITHMETIC: Readonly<Record<TypedArrayName, KernelRow>> = {
  Int8Array: [0x6e, NONE, 0x76, 0x78],
  Uint8Array: [0x6e, NONE, 0x77, 0x79],
  Uint8ClampedArray: [0x70, NONE, 0x77, 0x79],
  Int16Array: [0x8e, 0x95, 0x96, 0x98],
  Uint16Array: [0x8e, 0x95, 0x97, 0x99],
  Int32Array: [0xae, 0xb5, 0xb6, 0xb8],
  Uint32Array: [0xae, 0xb5, 0xb7, 0xb9],
  Float16Array: [NONE, NONE, NONE, NONE],
  Float32Array: [0xe4, 0xe6, 0xe8, 0xe9],
  Float64Array: [0xf0, 0xf2, 0xf4, 0xf5],
  BigInt64Array: [0xce, 0xd5, NONE, NONE],
  BigUint64Array: [0xce, 0xd5, NONE, NONE],
}
/** These are the same for all types of integers. */
const BITWISE: readonly (readonly [Kernels, number])[] = [
  [kernels.band, 0x4e],
  [kernels.bor, 0x50],
  [kernels.bxor, 0x51],
]

function instructionOf(kernel: Kernel, like: TypedArray): number | undefined {
  const is = (loops: Kernels): boolean => kernels.kernelOf(loops, like) === kernel
  const column = [kernels.sum, kernels.prod, kernels.min, kernels.max].findIndex(is)
  return column < 0 ? BITWISE.find(([loops]) => is(loops))?.[1] : ARITHMETIC[like[Symbol.toStringTag]][column]
}

const I32 = 0x7f
/** The arguments of the loop, by number. */
const [TARGET, END, FIRST] = [0, 1, 2]

/**
 * The bytes of a module with the loop for an instruction (WebAssembly Core Specification 2.0, 5 Binary Format):
 *
 *   loop(target, end, first, second, …): do { four times 16 bytes; each + 64 } while (target < end)
 *
 * The loop folds in the order of fold-order.ts.
 *
 * @param instruction the number of a vector instruction that takes two vectors and gives one
 * @param operands how many: two or more
 */
function vectorModule(instruction: number, operands: number): Uint8Array {
  const operand = Array.from({ length: operands }, (_, i) => FIRST + i)
  const body = [
    ...[0x03, 0x40], // loop
    ...Array.from({ length: ROUND / VECTOR }, (_, i) => step(instruction, operand, i * VECTOR)).flat(),
    ...[TARGET, ...operand].flatMap(advance),
    ...[0x20, TARGET, 0x20, END, 0x49, 0x0d, 0], // br_if (i32.lt_u target end)
    ...[0x0b, 0x0b], // end of the loop, of the function
  ]
  return Uint8Array.from([
    ...[0x00, 0x61, 0x73, 0x6d, 1, 0, 0, 0],
    ...section(1, [1, 0x60, FIRST + operands, I32, I32, ...operand.map(() => I32), 0]), // one type
    ...section(2, [1, ...text('vector'), ...text('memory'), 0x02, 0x00, 1]), // one import: memory of a page or more
    ...section(3, [1, 0]), // one function
    ...section(7, [1, ...text('loop'), 0x00, 0]), // one export
    ...section(10, [1, ...sized([0, ...body])]), // its code, without locals
  ])
}

/** v128.store target+offset (instruction (v128.load first+offset) (v128.load second+offset)) */
function step(instruction: number, operands: readonly number[], offset: number): number[] {
  const at = [0, offset] // aligned to any byte
  const loads = operands.map((operand) => [0x20, operand, 0xfd, 0x00, ...at])
  const folded = foldInOrder(loads, (lower, higher) => [...lower, ...higher, 0xfd, ...unsigned(instruction)])
  return [...[0x20, TARGET], ...folded, ...[0xfd, 0x0b, ...at]]
}

/** local.set (i32.add local 64) */
function advance(local: number): number[] {
  return [0x20, local, 0x41, ROUND | 0x80, 0, 0x6a, 0x21, local]
}

function section(id: number, content: readonly number[]): number[] {
  return [id, ...sized(content)]
}

function text(name: string): number[] {
  return sized([...Buffer.from(name)])
}

function sized(content: readonly number[]): number[] {
  return [...unsigned(content.length), ...content]
}

/** LEB128. */
function unsigned(value: number): number[] {
  return value < 0x80 ? [value] : [(value & 0x7f) | 0x80, ...unsigned(value >> 7)]
}
