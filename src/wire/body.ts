/**
 * The bytes of a delivered packet: `header.bytes` of them from `bytes[offset]` on (for `announce`, none).
 * Valid only during the call, unless `owned`: then `bytes` is fresh memory, aligned to 8, that the receiver may keep.
 */
import { bytesOf } from './types.ts'

export interface Body {
  bytes: Uint8Array
  offset: number
  owned: boolean
  /** The same memory with views of its words where the transport has such: `bytes[offset]` is `memory.bytes[offset]`. */
  memory: Memory | undefined
}

/** Memory of this process as a body: only borrowed. */
export function bodyOf(view: ArrayBufferView): Body {
  return { bytes: bytesOf(view), offset: 0, owned: false, memory: undefined }
}

/** Memory from `allocate` as a body: the value may be made of it without a copy. */
export function ownedBody(bytes: Uint8Array): Body {
  return { bytes, offset: 0, owned: true, memory: undefined }
}

/** The text in a body of so many bytes. */
export function textOf({ bytes, offset }: Body, length: number): string {
  return Buffer.from(bytes.subarray(offset, offset + length)).toString('utf8')
}

/** Memory with views of its words: the others begin where `bytes` does. */
export interface Memory {
  readonly bytes: Buffer
  readonly doubles: Float64Array
  readonly words: Int32Array
}

/** Views of a buffer that is aligned to 8 bytes. */
export function memoryOf(bytes: Buffer): Memory {
  const { buffer, byteOffset: at, length } = bytes
  const words = Math.floor(length / 8)
  return { bytes, doubles: new Float64Array(buffer, at, words), words: new Int32Array(buffer, at, 2 * words) }
}

/** For up to so many doubles, a loop is faster than a call of `set`. */
const LOOP_DOUBLES = 8

/** Memory of a transport, into which this process copies the arrays that it sends. */
export class Destination {
  readonly #doubles: Float64Array
  readonly #bytes: Uint8Array

  constructor(memory: ArrayBufferLike) {
    this.#doubles = new Float64Array(memory)
    this.#bytes = new Uint8Array(memory)
  }

  /** Copies an array to byte `at`, which is a multiple of an element's size. */
  put(source: ArrayBufferView, at: number): void {
    if (source instanceof Float64Array) {
      if (source.length > LOOP_DOUBLES) return this.#doubles.set(source, at >> 3)
      const index = at >> 3
      // Backwards, because a reader of shared memory polls the cache line in which the array begins.
      for (let i = source.length - 1; i >= 0; i--) this.#doubles[index + i] = source[i] as number
      return
    }
    this.#bytes.set(source instanceof Uint8Array ? source : bytesOf(source), at)
  }
}
