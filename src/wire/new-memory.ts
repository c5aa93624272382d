/**
 * New memory for large values. The first access to a page takes several times as long as copying its bytes, and a large array mostly
 * lies in new pages. So such arrays ask for huge pages, as those of NumPy do.
 */
import { bytesOf } from './types.ts'

/** The least bytes of an array that asks for huge pages. */
export const HUGE_BYTES = 4 * 1024 * 1024

let ask = (_array: ArrayBufferView): void => {}

/** `transport/native.ts` calls this when it has loaded the system calls. Without them, all arrays get ordinary pages. */
export function askForHugePagesBy(call: (array: ArrayBufferView) => void): void {
  ask = call
}

/** Returns the array. Call this before anything is written to it. */
export function inHugePages<A extends ArrayBufferView>(array: A): A {
  if (array.byteLength >= HUGE_BYTES) ask(array)
  return array
}

/** Memory of its own, with anything in it. */
export function newBytes(length: number): Buffer<ArrayBuffer> {
  return inHugePages(Buffer.allocUnsafeSlow(length))
}

/** Writes the pieces one after the other. Returns `target`. */
export function writePieces(target: Uint8Array, pieces: readonly ArrayBufferView[]): Uint8Array {
  let at = 0
  for (const piece of pieces) {
    target.set(bytesOf(piece), at)
    at += piece.byteLength
  }
  return target
}

/** A copy in memory of its own, which is not cleared first. */
export function copyOfBytes(bytes: Uint8Array): ArrayBuffer {
  const copy = newBytes(bytes.length)
  copy.set(bytes)
  return copy.buffer
}

/** The same of an array that asks for huge pages. Undefined for a shorter one. */
export function copyInHugePages(array: ArrayBufferView): ArrayBuffer | undefined {
  return array.byteLength >= HUGE_BYTES ? copyOfBytes(bytesOf(array)) : undefined
}
