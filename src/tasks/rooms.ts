/**
 * A file in memory that a pool and its ranks on one host have open. Its rooms hold large values, because a stream copies those in small
 * pieces. Its table is free for other uses.
 */
import { readOr } from '../errors.ts'
import { loadNative, type Native } from '../transport/native.ts'
import { closeFile, createFile, openFile, type FileOffer } from '../transport/shared-memory/memory-file.ts'
import { memoryOf, type Memory } from '../wire/body.ts'
import { codec, HEAD_BYTES, recordsIn, type Encoded } from './values.ts'

/** The file has a place for its table, and then one for each room. */
const PLACE = 2 ** 40
/** The rooms have the numbers 1 to `ROOMS`. */
export const ROOMS = 64
/** A value takes ten times as long to get into new memory. So the first rooms keep theirs: enough for so many bytes in values of one size. */
const ROOM_BYTES = 64 * 2 ** 20
/** No room keeps more. A longer value needs new memory anyway where it is read, because glibc keeps no such blocks. */
const LONGEST_KEPT = 32 * 2 ** 20
/** Each process maps the beginning of each place, because to copy there takes a third of the time of a read or write. */
const WINDOW = 4 * 2 ** 20
/** The first use of a window costs as much as about 20 later ones gain. So a room gets a wider one only after so many longer values. */
const WIDE_AFTER = 32
/** The first page has the text by which the file is recognised, and from this word on, for each room whether it is full. */
const [FIRST_PAGE, FULL] = [4096, 512]
export const TABLE_BYTES = WINDOW - FIRST_PAGE
/** The windows of files that were closed. Their addresses cannot be given back. */
const unused: ArrayBuffer[] = []

/** A room keeps the memory of a value of up to so many bytes. */
function keptBy(room: number): number {
  return Math.min(Math.floor(ROOM_BYTES / (room - 1)), LONGEST_KEPT)
}

export interface Rooms {
  /** `TABLE_BYTES` that all processes see. They are zeros at first. */
  readonly table: Memory
  /** Puts a value into a free room. Returns the number of the room, or undefined if there is none. */
  store(record: Encoded): number | undefined
  /** The value of a room. */
  load(room: number): unknown
  /** Gives the memory of a value back to the system, unless the room keeps it for the next one. */
  discard(room: number): void
  /** The room may get another value. */
  free(room: number): void
}

export class RoomFile implements Rooms {
  readonly table: Memory
  readonly offer: FileOffer
  readonly #file: number
  readonly #native = loadNative() as Native
  /** By their places. */
  readonly #windows = new Map<number, Memory>()
  /** Each has all that its room keeps. They take many addresses, so only values that are longer than `WINDOW` make one. */
  readonly #wideWindows = new Map<number, Memory>()
  /** By their rooms: such values that this process has stored or loaded since the room last gave its memory back. */
  readonly #longValues = new Map<number, { readonly count: number; readonly longest: number }>()

  /** Returns undefined where there can be no such file. */
  static create(): RoomFile | undefined {
    const made = createFile(false, ROOMS * PLACE + WINDOW)
    return made && RoomFile.#map(made.file, made.offer)
  }

  /** Returns undefined for a file that this process cannot open or map. */
  static open(offer: FileOffer): RoomFile | undefined {
    const file = typeof loadNative() === 'string' ? undefined : openFile(offer)
    return file === undefined ? undefined : RoomFile.#map(file, offer)
  }

  /** A process may have a limit for its addresses (`ulimit -v`). */
  static #map(file: number, offer: FileOffer): RoomFile | undefined {
    try {
      return new RoomFile(file, offer)
    } catch {
      return closeFile(file)
    }
  }

  private constructor(file: number, offer: FileOffer) {
    this.#file = file
    this.offer = offer
    this.table = memoryOf(this.#window(0).bytes.subarray(FIRST_PAGE))
  }

  store(record: Encoded): number | undefined {
    const { words } = this.#window(0)
    let room = 1
    while (room <= ROOMS && Atomics.compareExchange(words, FULL + room, 0, 1) !== 0) room++
    if (room > ROOMS) return undefined
    try {
      const window = this.#windowFor(room, record.length)
      if (window === undefined) recordsIn(this.#file).set(room * PLACE, record)
      else writeRecord(window, 0, record)
    } catch (error) {
      this.#longValues.delete(room)
      this.discard(room)
      this.free(room)
      throw error
    }
    return room
  }

  load(room: number): unknown {
    const window = this.#windowFor(room, this.#lengthOf(room))
    if (window !== undefined) return readRecord(window, 0)
    const { decode } = recordsIn(this.#file).get(room * PLACE)
    return decode()
  }

  discard(room: number): void {
    // The process may have no addresses left for the window that has the length.
    const length = readOr(Infinity, () => this.#lengthOf(room))
    if (length > keptBy(room)) this.#native.discard(this.#file, room * PLACE, PLACE)
  }

  free(room: number): void {
    Atomics.store(this.#window(0).words, FULL + room, 0)
  }

  /** Nobody may use the table afterwards: its memory will be that of another file. */
  close(): void {
    closeFile(this.#file)
    for (const { bytes } of [...this.#windows.values(), ...this.#wideWindows.values()]) {
      const memory = bytes.buffer as ArrayBuffer
      this.#native.unmapper(memory)()
      unused.push(memory)
    }
    this.#windows.clear()
    this.#wideWindows.clear()
  }

  #lengthOf(room: number): number {
    return this.#window(room).doubles[1] as number
  }

  /** Undefined if a value of this length needs a read or write. */
  #windowFor(room: number, length: number): Memory | undefined {
    if (length <= WINDOW) return this.#window(room)
    if (length > keptBy(room)) return void this.#longValues.delete(room)
    const { count = 0, longest = 0 } = this.#longValues.get(room) ?? {}
    this.#longValues.set(room, { count: count + 1, longest: Math.max(longest, length) })
    // A write gets new memory in half the time. And it throws if there is none, where a window would kill the process.
    if (count < WIDE_AFTER || length > longest) return undefined
    // The process may have no addresses left.
    return readOr(undefined, () => this.#window(room, keptBy(room)))
  }

  #window(place: number, bytes = WINDOW): Memory {
    const windows = bytes > WINDOW ? this.#wideWindows : this.#windows
    const known = windows.get(place)
    if (known !== undefined) return known
    const at = unused.findLastIndex(({ byteLength }) => byteLength === bytes)
    const [memory = this.#native.map(this.#file, place * PLACE, bytes, 0)] = at < 0 ? [] : unused.splice(at, 1)
    this.#native.mapOver(memory, this.#file, place * PLACE, bytes, 0)
    const window = memoryOf(Buffer.from(memory))
    windows.set(place, window)
    return window
  }
}

/** @param at a multiple of 8 */
export function writeRecord({ bytes, doubles }: Memory, at: number, { type, length, pieces }: Encoded): void {
  doubles[at / 8] = type
  doubles[at / 8 + 1] = length
  let end = at + HEAD_BYTES
  for (const piece of pieces) {
    bytes.set(piece, end)
    end += piece.length
  }
}

export function readRecord(memory: Memory, at: number): unknown {
  const { bytes, doubles } = memory
  const body = { bytes, offset: at + HEAD_BYTES, owned: false, memory }
  return codec.unpack(doubles[at / 8] as number, body, (doubles[at / 8 + 1] as number) - HEAD_BYTES)
}
