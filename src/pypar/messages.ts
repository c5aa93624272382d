/**
 * PyPar's messages: `send`, `bsend`, `receive` and the status of a message. The calls that prepared memory for `bsend` are kept
 * so that programs run, and prepare nothing.
 */
import { serialize } from 'node:v8'
import { show } from '../errors.ts'
import { world } from '../index.ts'
import type { Status as MessageStatus } from '../p2p/receive.ts'
import { isTypedArray } from '../wire/types.ts'
import { elements, fill, isAnyArray, isNDArray, type AnyArray } from './ndarray.ts'
import { named, type Into, type Named, type ReceiveOptions, type SendOptions } from './options.ts'

/** The tag of messages that name none. */
export const defaultTag = 1

const SEND = ['useBuffer', 'vanilla', 'tag', 'bypass'] as const
const RECEIVE = ['buffer', 'vanilla', 'tag', 'returnStatus', 'bypass'] as const

/** The sends that `bsend` has started. */
const pending = new Set<Promise<void>>()
/** The bytes of the buffer that a program asks for. zmpi needs no such buffer: it only remembers the size, which the program may print. */
let bufferSize = 0

/**
 * Sends any value. Resolves when `x` is out of the caller's hands and may be changed; rejects with an `MpiError`.
 * @throws RangeError on a destination outside 0 … size−1 or a tag outside 0 … 2^31−1; TypeError on a function, symbol or class instance
 * @example await send(ndarray(new Float64Array(6), [2, 3]), 1, { tag: 13 })
 */
export function send(x: unknown, destination: number, ...given: [options?: SendOptions]): Promise<void> {
  const { tag = defaultTag, useBuffer = false, bypass = false } = named('send', SEND, given)
  return world.send((useBuffer || bypass) && isNDArray(x) ? x.data : x, destination, { tag })
}

/**
 * Like `send`, and never waits: `x` is copied, may be changed at once, and leaves when it can. A failure ends the job.
 * @throws as `send`
 */
export function bsend(x: unknown, destination: number, ...given: [options?: SendOptions]): void {
  const sending = send(copyArrays(x), destination, ...given)
  pending.add(sending)
  // Its failure is an unhandled rejection, which ends the job.
  void sending.then(() => pending.delete(sending))
}

/**
 * Receives the next message from `source` (or `anySource`) with `tag` (or `anyTag`): a value of the type that was sent.
 * `buffer`, a typed array or an `NDArray`, is filled from its start and returned; it must have the element type of the
 * message and room for it. With `returnStatus` the result is `[value, Status]`.
 * Rejects with an `MpiError`, or a `TypeError` or `RangeError` when the message does not fit the buffer.
 * @example const [text, status] = await receive<string>(anySource, { tag: anyTag, returnStatus: true })
 */
export function receive<B extends AnyArray>(
  source: number,
  ...given: Into<B, ReceiveOptions & { returnStatus: true }>
): Promise<[B, Status]>
export function receive<B extends AnyArray>(
  source: number,
  ...given: Into<B, ReceiveOptions & { returnStatus?: false }> | [buffer: B]
): Promise<B>
export function receive<T = unknown>(
  source: number,
  options: ReceiveOptions & { returnStatus: true },
): Promise<[T, Status]>
export function receive<T = unknown>(source: number, options?: ReceiveOptions & { returnStatus?: false }): Promise<T>
export function receive(source: number, ...given: unknown[]): Promise<unknown> {
  try {
    const options = named('receive', RECEIVE, given)
    const { buffer, tag = defaultTag, returnStatus = false } = options
    // The promise of `world` itself: zmpirun warns if the program does not await it.
    return buffer === undefined && !returnStatus ? world.receive(source, { tag }) : receiveAs(source, options)
  } catch (error) {
    return Promise.reject(error)
  }
}

/** Receives into a buffer, or with the status. */
async function receiveAs(source: number, options: Named): Promise<unknown> {
  const { buffer, tag = defaultTag, returnStatus = false } = options
  if (buffer === undefined || isNDArray(buffer)) {
    const message = await world.receiveMessage(source, { tag })
    const value = buffer === undefined ? message.value : fill(buffer, message.value, 'receive')
    return returnStatus ? [value, pyparStatusOf(message, message.value)] : value
  }
  const message = await world.receiveInto(buffer, source, { tag })
  const bytes = buffer.BYTES_PER_ELEMENT
  return returnStatus ? [buffer, new Status(message.source, message.tag, message.bytes / bytes, bytes)] : buffer
}

/** Adds the bytes of `x` to the size of the buffer and returns it. Nothing is reserved: `bsend` needs no buffer. */
export function pushForAlloc(x: unknown, ...given: [options?: SendOptions]): number {
  named('pushForAlloc', SEND, given)
  if (isAnyArray(x)) bufferSize += elements(x).byteLength
  else bufferSize += typeof x === 'string' ? Buffer.byteLength(x) : serialize(x).byteLength
  return bufferSize
}

/** Sets the bufferSize when `nbytes` is given; returns it. */
export function alloc(nbytes = -1): number {
  if (nbytes === -1) return bufferSize
  if (!Number.isSafeInteger(nbytes) || nbytes < 0)
    throw new RangeError(`alloc: nbytes is ${show(nbytes)}, not an integer of at least 0`)
  return (bufferSize = nbytes)
}

/** Without effect. */
export function attach(): void {}

/** Resolves when all that `bsend` took has left. */
export async function detach(): Promise<void> {
  await Promise.all(pending)
}

/** Sets the size to 0. */
export function dealloc(): void {
  bufferSize = 0
}

/** `alloc`, then `attach`. */
export function allocAndAttach(): void {}

/** `detach`, then `dealloc`. */
export async function detachAndDealloc(): Promise<void> {
  await detach()
  dealloc()
}

/** The second result of `receive(…, { returnStatus: true })`. */
export class Status {
  readonly source: number
  readonly tag: number
  /** Always 0: an error is thrown. */
  readonly error = 0
  /** Elements of an array; bytes (UTF-8) of a string; bytes on the wire of anything else. */
  readonly length: number
  /** Bytes of an element; 1 for strings and objects. */
  readonly size: number

  constructor(source: number, tag: number, length: number, size: number) {
    this.source = source
    this.tag = tag
    this.length = length
    this.size = size
  }

  /** Length of the message in bytes. */
  bytes(): number {
    return this.length * this.size
  }
}

/** PyPar's view of a message whose value is at hand. */
export function pyparStatusOf(message: MessageStatus, value: unknown): Status {
  const { source, tag } = message
  if (isTypedArray(value)) return new Status(source, tag, value.length, value.BYTES_PER_ELEMENT)
  if (isNDArray(value)) return new Status(source, tag, value.data.length, value.data.BYTES_PER_ELEMENT)
  if (typeof value === 'string') return new Status(source, tag, Buffer.byteLength(value), 1)
  return new Status(source, tag, message.bytes, 1)
}

/** A copy of what `send` would read later: typed arrays. Objects are serialised inside the call. */
export function copyArrays(value: unknown): unknown {
  if (Buffer.isBuffer(value)) return Buffer.from(value)
  if (isAnyArray(value)) return 'shape' in value ? value : value.slice()
  return ArrayBuffer.isView(value) || value instanceof ArrayBuffer ? structuredClone(value) : value
}
