/**
 * Signatures of collective calls. A signature is a hash of 31 bits, which V8 stores without an object. It travels with the messages of a
 * call, so ranks that call different collectives get an error instead of waiting for ever.
 *
 * The hash covers only what all ranks must agree on. For example, each rank may gather a value of another type and length, but all
 * must sum arrays of the same type and length.
 */
import { checkIntegers } from '../errors.ts'
import { TYPED_ARRAYS, isTypedArray } from '../wire/types.ts'
import { checkOp } from './arguments.ts'
import { arrayName } from './array.ts'
import { agreementOf, describeOp, isBuiltIn, type Agreement, type AnyOp } from './op.ts'

/** In the order of their codes, which travel. */
export const OPERATIONS = [
  'barrier',
  'broadcast',
  'broadcastInto',
  'scatter',
  'scatterInto',
  'gather',
  'gatherInto',
  'allgather',
  'allgatherInto',
  'alltoall',
  'alltoallInto',
  'reduce',
  'reduceInto',
  'allreduce',
  'allreduceInto',
  'reduceScatter',
  'scan',
  'exclusiveScan',
  'duplicate',
  'split',
  'splitByHost',
  'subset',
  'cartesian',
  'free',
  'exchange',
  'exchangeInto',
  'subgrid',
] as const
export type Operation = (typeof OPERATIONS)[number]

export interface CollectiveCall {
  readonly operation: Operation
  readonly root?: number | undefined
  readonly op?: AnyOp | undefined
  /** The operand of a reduction, or the `target` of an Into form. */
  readonly value?: unknown
  /** Empty if the ranks may pass different counts. */
  readonly counts?: readonly number[] | undefined
  readonly width?: number | undefined
  /** Members of a new communicator. */
  readonly ranks?: readonly number[]
  readonly grid?: { readonly dimensions: readonly number[]; readonly periodic: readonly boolean[] }
  /** The call of the program for which zmpi makes this one, such as `lines()`. */
  readonly reportedCall?: string | undefined
}

const CODES: ReadonlyMap<string, number> = new Map(OPERATIONS.map((operation, index) => [operation, index + 1]))
const TYPE_CODES: ReadonlyMap<string, number> = new Map(TYPED_ARRAYS.map(({ name }, code) => [name, code]))

/**
 * The signature of a call. Most calls equal the latest one, and have its signature.
 *
 * @throws TypeError if `op` is no operator or `counts` are no counts, before the call counts as made
 */
export function sign(call: CollectiveCall, latest?: Signature): Signature {
  const { operation, root, op, value, counts } = call
  if (isPlainCall(call) && latest?.isOf(operation, root, op, value) === true) return latest
  if ('op' in call) checkOp(op)
  if (counts !== undefined) checkIntegers('counts', counts, 0)
  return new Signature(call)
}

/** This keeps no value of the caller. */
export class Signature {
  /** Never 0, which stands for point to point. */
  readonly hash: number
  readonly #call: Omit<CollectiveCall, 'value' | 'op'>
  /** Of the program's own operator only the name counts. Its closure may keep large data. */
  readonly #op: AnyOp | string | undefined
  readonly #agreed: Agreement
  readonly #isPlain: boolean
  /** `Float64Array`, `array`, `number`, …; the value's length where it is a typed array, else 0. */
  readonly #kind: string
  readonly #length: number

  constructor(call: CollectiveCall) {
    const { value, op, ...rest } = call
    this.#call = rest
    this.#op = op && identityOf(op)
    this.#agreed = agreement(call)
    this.#isPlain = isPlainCall(call)
    this.#kind = kindOf(value)
    this.#length = isTypedArray(value) ? value.length : 0
    this.hash = hashOf(call)
  }

  /** True if such a call surely has this signature. Never true for calls with counts or other options. */
  isOf(operation: Operation, root: number | undefined, op: AnyOp | undefined, value: unknown): boolean {
    const own = this.#call
    if (root !== own.root || operation !== own.operation || !this.#isPlain) return false
    if (op !== this.#op && !(typeof op === 'function' && identityOf(op) === this.#op)) return false
    if (value === undefined) return this.#kind === 'undefined'
    return kindOf(value) === this.#kind && (isTypedArray(value) ? value.length : 0) === this.#length
  }

  /** `allreduce(Float64Array of length 3, Op.sum)`. Made when asked for. */
  get text(): string {
    const { operation, root, counts, width, ranks, grid, reportedCall } = this.#call
    const [op, agreed] = [this.#op, this.#agreed]
    if (reportedCall !== undefined) return reportedCall
    const parts: string[] = []
    if (agreed !== 'nothing' && this.#kind !== 'undefined') {
      const isArray = TYPE_CODES.has(this.#kind) || this.#kind === 'Buffer'
      parts.push(agreed === 'type and count' && isArray ? `${this.#kind} of length ${this.#length}` : this.#kind)
    }
    if (op !== undefined) parts.push(typeof op === 'string' ? op : describeOp(op))
    if (root !== undefined) parts.push(`root ${root}`)
    if (counts !== undefined) parts.push(counts.length === 0 ? 'counts' : `counts ${counts.join(', ')}`)
    if (width !== undefined) parts.push(`width ${width}`)
    if (ranks !== undefined) parts.push(`[${ranks.join(', ')}]`)
    if (grid !== undefined) parts.push(`[${grid.dimensions.join(', ')}]`, `periodic [${grid.periodic.join(', ')}]`)
    return `${operation}(${parts.join(', ')})`
  }
}

function identityOf(op: AnyOp): AnyOp | string {
  return isBuiltIn(op) ? op : describeOp(op)
}

function isPlainCall({ counts, width, ranks, grid, reportedCall }: CollectiveCall): boolean {
  return (counts ?? width ?? ranks ?? grid ?? reportedCall) === undefined
}

function kindOf(value: unknown): string {
  return isTypedArray(value) ? arrayName(value) : Array.isArray(value) ? 'array' : typeof value
}

/** The properties that the `value` of all ranks must have in common. */
function agreement({ operation, op, counts }: CollectiveCall): Agreement {
  if (op !== undefined) return agreementOf(op)
  switch (operation) {
    case 'broadcastInto':
      return 'type and count'
    case 'alltoallInto':
    case 'allgatherInto':
      // With counts, targets may have more memory behind the blocks.
      return counts === undefined ? 'type and count' : 'type'
    case 'scatterInto':
    case 'gatherInto':
      return 'type'
    default:
      return 'nothing'
  }
}

function hashOf(call: CollectiveCall): number {
  let hash = mix(0x811c9dc5, CODES.get(call.operation) ?? 0)
  hash = mix(hash, call.root ?? -1)
  const name = call.reportedCall ?? call.op?.name ?? ''
  for (let i = 0; i < name.length; i++) hash = mix(hash, name.charCodeAt(i))
  if (call.op !== undefined) hash = mix(hash, isBuiltIn(call.op) ? 1 : 2)
  const agreed = agreement(call)
  if (agreed !== 'nothing') hash = mix(hash, typeCode(call.value))
  if (agreed === 'type and count' && isTypedArray(call.value)) hash = mix(hash, call.value.length)
  if (call.counts !== undefined) for (const count of call.counts) hash = mix(hash, count)
  if (call.width !== undefined) hash = mix(hash, call.width)
  if (call.ranks !== undefined) for (const rank of call.ranks) hash = mix(hash, rank)
  if (call.grid !== undefined)
    for (const [dimension, extent] of call.grid.dimensions.entries())
      hash = mix(mix(hash, extent), call.grid.periodic[dimension] === true ? 1 : 0)
  return hash >>> 1 || 1
}

/** A step of the hash FNV-1a, with a rotation, because `value` has more than a byte. */
function mix(hash: number, value: number): number {
  const product = Math.imul(hash ^ value, 0x01000193)
  return ((product << 13) | (product >>> 19)) >>> 0
}

const KINDS = ['number', 'bigint', 'boolean', 'string', 'object', 'undefined']

/** A Buffer counts as the Uint8Array that it is. */
function typeCode(value: unknown): number {
  if (isTypedArray(value)) return TYPE_CODES.get(value[Symbol.toStringTag]) ?? -1
  return 100 + (Array.isArray(value) ? KINDS.length : KINDS.indexOf(typeof value))
}
