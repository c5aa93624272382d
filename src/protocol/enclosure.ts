/**
 * The bytes that a request or an answer encloses on the control channel. A few stand in the document. Many go through a file in memory,
 * or follow the document.
 */
import { closeSync, ftruncateSync, openSync, readSync, writeFileSync } from 'node:fs'
import type { FileOffer } from '../transport/shared-memory/memory-file.ts'

/** A value of a request or an answer that may have bytes. */
export interface Enclosure {
  /** The bytes. A number: so many pieces are beside the document: in the file, behind its line, or in frames. */
  pieces?: readonly Uint8Array[] | number | undefined
  /** A few bytes are in the document, in base64. */
  text?: string | undefined
  /** Many bytes for which there is no file follow the line. This is their number. */
  following?: number | undefined
  /** A file for the bytes of the request, and then for those of its answer. The rank has it open. */
  readonly file?: FileOffer | undefined
}

/** From so many bytes on, a file is quicker than text. */
export const LARGE = 16 * 1024
/** A process uses memory of this size again and again, while the system has to clear that of larger arrays each time. */
const PIECE = 64 * 1024

/** Node reads and writes less than 2 GiB at a time. */
export const SLICE = 64 * 2 ** 20

/** The same bytes as views of at most `most` bytes each. */
export function slicesOf<B extends Uint8Array>(pieces: readonly B[], most = SLICE): B[] {
  const slices: B[] = []
  for (const piece of pieces)
    for (let at = 0; at < piece.length; at += most) slices.push(piece.subarray(at, at + most) as B)
  return slices
}

export function totalLengthOf(pieces: readonly Uint8Array[]): number {
  return pieces.reduce((sum, { length }) => sum + length, 0)
}

/** Removes the first pieces, as far as they have at most `most` bytes together, and returns them. It takes at least one. */
export function takeFirst<B extends Uint8Array>(pieces: B[], most: number): B[] {
  let bytes = 0
  const count = pieces.findIndex(({ length }) => (bytes += length) > most)
  return pieces.splice(0, count < 0 ? Infinity : Math.max(count, 1))
}

/** Called again and again while a file is written or read. That blocks the event loop, for seconds if the value is large. */
export type OnProgress = () => void

/** Returns the pieces that must follow the line. */
export function enclose(enclosure: Enclosure, onProgress?: OnProgress): readonly Uint8Array[] {
  const { pieces, file } = enclosure
  if (typeof pieces !== 'object') return []
  enclosure.pieces = pieces.length
  const bytes = totalLengthOf(pieces)
  if (bytes < LARGE) {
    enclosure.text = Buffer.concat(pieces).toString('base64')
    return []
  }
  const slices = slicesOf(pieces)
  try {
    withFile(file, (descriptor, start) => {
      // An earlier attempt may have written a part.
      ftruncateSync(descriptor, start)
      for (const slice of slices) {
        writeFileSync(descriptor, slice)
        onProgress?.()
      }
    })
    return []
  } catch {
    // There is no file, or this process cannot open it.
    enclosure.following = bytes
    return slices
  }
}

/** Removes the bytes from the file, because its rank may keep it open for long. */
export function takePieces(file: FileOffer | undefined, onProgress?: OnProgress): Uint8Array[] {
  const pieces: Uint8Array[] = []
  withFile(file, (descriptor, start) => {
    for (let length = PIECE; length === PIECE;) {
      const piece = Buffer.allocUnsafeSlow(PIECE)
      length = readSync(descriptor, piece)
      pieces.push(piece.subarray(0, length))
      onProgress?.()
    }
    ftruncateSync(descriptor, start)
  })
  return pieces
}

/**
 * Opens the file at `start`, behind the bytes that identify it. If the rank is in a container, its path may lead to the file of another
 * process, which must not be changed.
 */
function withFile(file: FileOffer | undefined, use: (descriptor: number, start: number) => void): void {
  const { path = '', content = '' } = file ?? {}
  const descriptor = openSync(path, 'r+')
  try {
    const found = Buffer.alloc(content.length)
    readSync(descriptor, found)
    if (found.toString() !== content) throw new Error(`${path} is the file of another process`)
    use(descriptor, content.length)
  } finally {
    closeSync(descriptor)
  }
}
