/**
 * A file in memory that a pool and its ranks on one host have open. Its rooms hold large values, because a stream copies those in small
 * pieces. Its table is free for other uses.
 */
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
/** The first page has the text by which the file is recognised, and from this word on, for each room whether it is full. */
const [FIRST_PAGE, FULL] = [4096, 512]
export const TABLE_BYTES = WINDOW - FIRST_PAGE
/** The windows of files that were closed. Their addresses cannot be given back. */
const unused: ArrayBuffer[] = []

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
      if (record.length > WINDOW) recordsIn(this.#file).set(room * PLACE, record)
      else writeRecord(this.#window(room), 0, record)
    } catch (error) {
      this.discard(room)
      this.free(room)
      throw error
    }
    return room
  }

  load(room: number): unknown {
    if (this.#lengthOf(room) <= WINDOW) return readRecord(this.#window(room), 0)
    const { decode } = recordsIn(this.#file).get(room * PLACE)
    return decode()
  }

  discard(room: number): void {
    const length = this.#lengthOf(room)
    if ((room - 1) * length >= ROOM_BYTES || length > LONGEST_KEPT)
      this.#native.discard(this.#file, room * PLACE, PLACE)
  }

  free(room: number): void {
    Atomics.store(this.#window(0).words, FULL + room, 0)
  }

  /** Nobody may use the table afterwards: its memory will be that of another file. */
  close(): void {
    closeFile(this.#file)
    for (const { bytes } of this.#windows.values()) {
      const memory = bytes.buffer as ArrayBuffer
      this.#native.unmapper(memory)()
      unused.push(memory)
    }
    this.#windows.clear()
  }

  #lengthOf(room: number): number {
    return this.#window(room).doubles[1] as number
  }

  #window(place: number): Memory {
    const known = this.#windows.get(place)
    if (known !== undefined) return known
    const memory = unused.pop() ?? this.#native.map(this.#file, place * PLACE, WINDOW, 0)
    this.#native.mapOver(memory, this.#file, place * PLACE, WINDOW, 0)
    const window = memoryOf(Buffer.from(memory))
    this.#windows.set(place, window)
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
