/** Text files that all ranks read together, and `lines`. A line belongs to the rank in whose part of the bytes it begins. */
import { constants, isUtf8 } from 'node:buffer'
import { closeSync, existsSync, fstatSync, openSync, readSync, statSync } from 'node:fs'
import { open, type FileHandle } from 'node:fs/promises'
import { getHeapStatistics } from 'node:v8'
import { crc32 } from 'node:zlib'
import { refreshDirectoryOf } from '../directories.ts'
import { show } from '../errors.ts'
import { world, type Communicator } from '../index.ts'
import { machineIdentity } from '../machine-identity.ts'
import type { MissingOptions } from '../nearest.ts'
import { agree, fromRoot } from '../together.ts'
import { checkCall, onAllRanks, pathOfCall, withPath, type CallPath } from './calls.ts'
import { retrying, SHORT_WAIT } from './stale.ts'

export interface LinesOptions {
  /** A name that `TextDecoder` knows, such as `latin1`, except UTF-16 and ISO-2022-JP. @default utf-8 */
  encoding?: string | undefined
}

export const WHOLE_FILE = 'the ranks share the whole file, and each may leave its loop by break'
const IGNORED: MissingOptions = {
  header: 'rows() reads a table with a header',
  separator: 'a line ends with \\n, and rows() splits lines into values',
  start: WHOLE_FILE,
  end: WHOLE_FILE,
  limit: WHOLE_FILE,
}

/**
 * This rank's share of the lines of a text file, without their line ends (`\n` or `\r\n`) and without a byte order mark. Memory
 * holds a small part of the file at a time. Every rank of the communicator makes the same call. The loops need not run in step.
 *
 * @example for await (const line of lines('access.log')) if (line.includes(' 500 ')) errors++
 */
export function lines(path: string | URL, communicator?: Communicator): AsyncIterableIterator<string>
export function lines(
  path: string | URL,
  options?: LinesOptions,
  communicator?: Communicator,
): AsyncIterableIterator<string>
export function lines(
  path: string | URL,
  second: LinesOptions | Communicator = {},
  third: Communicator = world,
): AsyncIterableIterator<string> {
  const isCommunicator = 'allgather' in Object(second)
  const communicator = isCommunicator ? (second as Communicator) : third
  const options: LinesOptions = isCommunicator ? {} : (second as LinesOptions)
  checkCall('lines(path', options, ['encoding'], communicator, IGNORED)
  return readTogether(
    'lines',
    path,
    options.encoding,
    communicator,
    (file, own) => file.share(file.begin, own),
    async function* (file, shares) {
      const [from, to] = shares[communicator.rank] ?? [0, 0]
      for await (const { text } of file.texts(from, to)) {
        const list = text.split(text.includes('\r') ? /\r?\n/ : '\n')
        if (text.endsWith('\n')) list.pop()
        yield needsCopies() ? list.map(copyText) : list
      }
    },
  )
}

/**
 * In V8, a part of a string keeps the whole string. So a program that keeps one line of each piece would keep the whole file. Copies
 * prevent that, but take a third more time. So they are made only while a sixteenth of the heap's limit is in use.
 */
export function needsCopies(): boolean {
  const { used_heap_size: used, heap_size_limit: limit } = getHeapStatistics()
  return used > limit / 16
}

/** V8 copies parts up to this length by itself. */
const COPIED_LENGTH = 12

/** The same text in memory of its own, unless it is most of its piece. Before V8 slices a concatenation, it copies that into one string. */
export function copyText(text: string): string {
  return text.length <= COPIED_LENGTH || text.length >= PIECE ? text : ` ${text}`.slice(1)
}

/**
 * Reads a text file on all ranks, which make the same call. `prepare` runs on all of them at once. `read` runs when the loop of a rank
 * begins. It gets what `prepare` has returned on each rank, and makes lists of elements.
 */
export function readTogether<P, E>(
  name: string,
  given: string | URL,
  encoding: string | undefined,
  communicator: Communicator,
  prepare: (file: TextFile, own: Communicator) => Promise<P>,
  read: (file: TextFile, prepared: readonly P[]) => AsyncGenerator<readonly E[], void>,
): AsyncIterableIterator<E> {
  const path = pathOfCall(given)
  const decoder = decoderOf(encoding)
  // Lines that are appended after the call do not belong to it.
  const look = communicator.rank === 0 ? lookAt(path.given) : undefined
  const prepared = onAllRanks(name, communicator, async (own) => {
    const bounds = await fromRoot(own, () => look as Promise<Bounds>)
    const step = async (): Promise<P> => {
      const file = await openAgain(path, bounds)
      try {
        return await prepare(textFile(path.given, file, decoder, bounds), own)
      } finally {
        await file.close()
      }
    }
    return { bounds, parts: await agree(own, step()) }
  })
  // The loop gets the error.
  for (const promise of [look, prepared]) promise?.catch(() => {})
  async function* lists(): AsyncGenerator<readonly E[], void> {
    const { bounds, parts } = await prepared.catch((error: unknown) => {
      // Its stack has no line of the program. This one has that of the loop.
      if (error instanceof Error) Error.captureStackTrace(error)
      throw error
    })
    const file = await openAgain(path, bounds)
    try {
      yield* read(textFile(path.given, file, decoder, bounds), parts)
    } finally {
      await file.close()
    }
  }
  return new ListIterator(lists())
}

/** Formats other than text, by the first bytes of a file in hexadecimal, and what to do with them. */
const OTHER_FORMATS: readonly (readonly [start: RegExp, format: string, legal: string])[] = [
  [/^1f8b/, 'compressed by gzip', 'text in UTF-8 (gunzip -k unpacks it)'],
  [/^425a683[1-9](314159265359|177245385090)/, 'compressed by bzip2', 'text in UTF-8 (bunzip2 -k unpacks it)'],
  [/^fd377a585a00/, 'compressed by xz', 'text in UTF-8 (unxz -k unpacks it)'],
  [/^28b52ffd/, 'compressed by zstd', 'text in UTF-8 (unzstd unpacks it)'],
  [/^04224d18/, 'compressed by lz4', 'text in UTF-8 (unlz4 unpacks it)'],
  [/^377abcaf271c/, 'compressed by 7z', 'text in UTF-8 (7z x unpacks it)'],
  [/^504b0(304|506|708)/, 'a zip archive', 'text in UTF-8 (unzip unpacks it; a spreadsheet can be saved as CSV)'],
  [/^d0cf11e0a1b11ae1/, 'a spreadsheet of Excel', 'text in UTF-8 (save it as CSV)'],
  [/^50415231/, 'a Parquet file', 'text in UTF-8 (DuckDB and hyparquet read Parquet)'],
  [/^(fffe|feff|00..00..|..00..00)/, 'text in UTF-16', 'UTF-8 (iconv -f UTF-16 -t UTF-8 converts it)'],
]

/** A file as rank 0 has seen it at the call. */
interface Bounds {
  /** The bytes that are its text, without a byte order mark. */
  readonly begin: number
  readonly size: number
  readonly path: string
  readonly machine: string
  readonly inode: number
  /** See `digestOf`. */
  readonly digest: number
}

/** Looks at the file within the call, not later. */
async function lookAt(path: string | URL): Promise<Bounds> {
  // Another host may just have made the file.
  if (!existsSync(path)) refreshDirectoryOf(path)
  // To open a pipe could take for ever.
  if (!statSync(path).isFile()) throw irregular(path)
  const file = openSync(path, 'r')
  try {
    const head = Buffer.alloc(10)
    const start = head.toString('hex', 0, readSync(file, head, 0, head.length, 0))
    const [, format, legal] = OTHER_FORMATS.find(([pattern]) => pattern.test(start)) ?? []
    if (format !== undefined) throw new TypeError(`${String(path)} is ${format}; legal: ${legal}`)
    const { size, ino: inode } = fstatSync(file)
    // The files in /proc have text, but no size.
    if (size === 0 && start !== '') throw irregular(path)
    return {
      size,
      begin: start.startsWith('efbbbf') ? 3 : 0,
      path: String(path),
      machine: machineIdentity(),
      inode,
      digest: digestOf(file, size),
    }
  } catch (error) {
    throw withPath(error, path)
  } finally {
    closeSync(file)
  }
}

function irregular(path: string | URL): TypeError {
  return new TypeError(`${String(path)} is no regular file: ranks cannot divide it; legal: a file on a disk`)
}

/** Bytes at each end of a file by which ranks tell it from another one. */
const SAMPLE = 4096

/** A checksum of both ends of the first `size` bytes. */
function digestOf(file: number, size: number): number {
  const bytes = Buffer.allocUnsafe(Math.min(SAMPLE, size))
  const add = (sum: number, position: number): number =>
    crc32(bytes.subarray(0, readSync(file, bytes, 0, bytes.length, position)), sum)
  return add(add(0, 0), size - bytes.length)
}

/** Another host than that of rank 0 may need a moment to see the same. */
function openAgain(path: CallPath, first: Bounds): Promise<FileHandle> {
  return retrying(path.fixed, machineIdentity() === first.machine ? 0 : SHORT_WAIT, () => openSame(path, first))
}

/** Opens the file of rank 0, or a copy of it. In any other file, this rank would read a part and lose the rest. */
async function openSame({ given: path, fixed }: CallPath, first: Bounds): Promise<FileHandle> {
  const file = await open(fixed)
  try {
    const { size, ino } = fstatSync(file.fd)
    const mayGrow = String(path) === first.path || ino === first.inode
    if ((mayGrow || size === first.size) && digestOf(file.fd, first.size) === first.digest) return file
    throw new Error(
      String(path) === first.path
        ? `${first.path} is not the file that rank 0 has seen at the call; legal: the same file on all hosts, which may only grow while ranks read it`
        : `${String(path)} is not the file that rank 0 reads, ${first.path}; legal: the same file on all ranks, or the communicator self for a file of each rank`,
    )
  } catch (error) {
    await file.close()
    throw withPath(error, path)
  }
}

/** Windows-1252 differs from Latin-1 only in the characters from 128 to 159. Some versions of `TextDecoder` forget that. */
const WINDOWS_1252 = '€\x81‚ƒ„…†‡ˆ‰Š‹Œ\x8dŽ\x8f\x90‘’“”•–—˜™š›œ\x9džŸ'

/** @throws RangeError if there is no such encoding, or a line end in it may be part of a character */
function decoderOf(name = 'utf-8') {
  const legal = "legal: a name that TextDecoder knows, such as 'latin1', except UTF-16 and ISO-2022-JP"
  let decoder: InstanceType<typeof TextDecoder>
  try {
    decoder = new TextDecoder(name, { fatal: true, ignoreBOM: true })
  } catch {
    throw new RangeError(`encoding is ${show(name)}; ${legal}`)
  }
  const { encoding } = decoder
  if (/^(utf-16|iso-2022)/.test(encoding))
    throw new RangeError(`encoding is '${name}'; ${legal} (iconv -f ${name} -t UTF-8 converts the file)`)
  /** Makes text of whole lines; undefined if the encoding does not allow the bytes. */
  const decode = (bytes: Buffer): string | undefined => {
    if (encoding === 'utf-8') return isUtf8(bytes) ? bytes.toString() : undefined
    if (encoding === 'windows-1252')
      // oxlint-disable-next-line no-control-regex
      return bytes.toString('latin1').replace(/[\x80-\x9f]/g, (unit) => WINDOWS_1252[unit.charCodeAt(0) - 128] ?? unit)
    try {
      return decoder.decode(bytes)
    } catch {
      return undefined
    }
  }
  return { encoding, decode }
}

const NEWLINE = 10
/** Bytes to read at a time. */
const CHUNK = 256 * 1024
/** Bytes to decode at a time. V8 takes new pages from the system for longer texts, which takes ten times as long. */
const PIECE = 64 * 1024
/** Bytes of the longest text. */
const { MAX_STRING_LENGTH } = constants

/** A text file that this rank has open. */
export type TextFile = ReturnType<typeof textFile>

function textFile(
  path: string | URL,
  file: FileHandle,
  { encoding, decode }: ReturnType<typeof decoderOf>,
  { begin, size }: Bounds,
) {
  /**
   * The bytes from `from` to `to`, some whole lines at a time. They are valid until the next ones are asked for. Only a line that is too
   * long for a text comes in parts.
   */
  async function* pieces(from: number, to: number) {
    let buffer = Buffer.allocUnsafeSlow(CHUNK)
    /** Bytes in the buffer, and where they begin in the file. */
    let [held, start] = [0, from]
    while (start < to) {
      const position = start + held
      const { bytesRead } = await file
        .read(buffer, held, Math.min(buffer.length - held, to - position), position)
        .catch((error: unknown) => Promise.reject(withPath(error, path)))
      if (bytesRead === 0) throw new Error(`${String(path)} was shortened to ${position} bytes while ranks read it`)
      held += bytesRead
      const whole = start + held === to ? held : buffer.lastIndexOf(NEWLINE, held - 1) + 1
      const end = whole === 0 && held > MAX_STRING_LENGTH ? held : whole
      for (let at = 0, next = 0; at < end; at = next) {
        next = at + PIECE < end ? buffer.indexOf(NEWLINE, at + PIECE) + 1 || end : end
        yield { bytes: buffer.subarray(at, Math.min(next, end)), position: start + at }
      }
      buffer.copyWithin(0, end, held)
      held -= end
      start += end
      // A line is longer than the buffer.
      if (held === buffer.length) buffer = Buffer.concat([buffer], 2 * held)
    }
  }

  /** Counts line ends from byte `from` on, until there are `most`, or byte `to` is reached. `end` is the byte after that. */
  async function countLines(from: number, to: number, most = Infinity) {
    if (most === 0) return { count: 0, end: from }
    let count = 0
    for await (const { bytes, position } of pieces(from, to))
      for (let at = bytes.indexOf(NEWLINE); at !== -1; at = bytes.indexOf(NEWLINE, at + 1))
        if (++count === most) return { count, end: position + at + 1 }
    return { count, end: to }
  }

  /** An error about the line that has so many line ends between it and a byte of the file. */
  async function errorAt(position: number, between: number, what: string): Promise<Error> {
    const { count } = await countLines(0, position)
    return new Error(`${String(path)}, line ${count + between + 1}: ${what}`)
  }

  /** The same as `pieces`, as text. */
  async function* texts(from: number, to: number) {
    for await (const { bytes, position } of pieces(from, to)) {
      if (bytes.length > MAX_STRING_LENGTH) {
        const legal = `lines of up to ${Math.floor((MAX_STRING_LENGTH - PIECE) / 2 ** 20)} MiB, which end with \\n`
        throw await errorAt(position + bytes.length - 1, 0, `it is too long for a string; legal: ${legal}`)
      }
      const text = decode(bytes)
      if (text === undefined) {
        const all = bytes.toString('latin1').split('\n')
        const wrong = all.findIndex((line) => decode(Buffer.from(line, 'latin1')) === undefined)
        const what = `its bytes are no ${encoding}; next: name the encoding of the file, such as { encoding: 'latin1' }`
        throw await errorAt(position, wrong, what)
      }
      yield { text, position, isLast: position + bytes.length === to }
    }
  }

  /** The bytes of a rank's lines, if lines begin at byte `first`. */
  async function share(first: number, { rank, size: ranks }: Communicator): Promise<[from: number, to: number]> {
    const lineStart = async (part: number): Promise<number> => {
      const at = part === ranks ? size : Math.floor((size / ranks) * part)
      // A line begins at this byte if the one before ends another.
      return at <= first ? first : (await countLines(at - 1, size, 1)).end
    }
    return [await lineStart(rank), await lineStart(rank + 1)]
  }
  return { begin, size, encoding, pieces, countLines, errorAt, texts, share }
}

/** Closes the files of iterators that the program has dropped before their end. Node throws if it collects an open file. */
const dropped = new FinalizationRegistry<AsyncGenerator<unknown, void>>((lists) => void lists.return().catch(() => {}))

/** Iterates over the elements of lists. An async generator would take twice as long for each of them. */
class ListIterator<T> implements AsyncIterableIterator<T> {
  readonly #lists: AsyncGenerator<readonly T[], void>
  #list: readonly T[] = []
  #index = 0
  /** Resolves when the next list is here, with true if there is none. */
  #more: Promise<boolean> | undefined

  constructor(lists: AsyncGenerator<readonly T[], void>) {
    this.#lists = lists
    dropped.register(this, lists)
  }

  [Symbol.asyncIterator](): this {
    return this
  }

  next(): Promise<IteratorResult<T, undefined>> {
    if (this.#index < this.#list.length) return Promise.resolve({ value: this.#list[this.#index++] as T, done: false })
    this.#more ??= this.#lists.next().then(({ value, done = false }) => {
      ;[this.#list, this.#index, this.#more] = [value ?? [], 0, undefined]
      return done
    })
    return this.#more.then((isOver) => (isOver ? { value: undefined, done: true } : this.next()))
  }

  async return(): Promise<IteratorResult<T, undefined>> {
    this.#list = []
    await this.#lists.return()
    return { value: undefined, done: true }
  }
}
