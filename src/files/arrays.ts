/** `writeArray` and `readArray`: one array in a `.npy` file of NumPy, of which every rank has a block. */
import { constants, type Stats } from 'node:fs'
import { access, lchown, open, realpath, rename, rm, stat, statfs, type FileHandle } from 'node:fs/promises'
import { relative as relativePath, resolve as resolvePath } from 'node:path'
import { fileURLToPath } from 'node:url'
import { crc32 } from 'node:zlib'
import { refreshDirectoryOf } from '../directories.ts'
import { checkIntegers, isMpiError, readOr, refusal, show } from '../errors.ts'
import { balancedBlock, hostName, world, type Communicator, type Part, type TypedArray } from '../index.ts'
import { machineIdentity } from '../machine-identity.ts'
import type { TypedArrayConstructor } from '../tasks/shared.ts'
import { agree, fromRoot } from '../together.ts'
import { loadNative } from '../transport/native.ts'
import { inHugePages } from '../wire/new-memory.ts'
import { bytesOf, isTransferred, isTypedArray, TRANSFERRED, TYPED_ARRAYS } from '../wire/types.ts'
import { checkCall, onAllRanks, pathOfCall, withPath, type CallPath } from './calls.ts'
import * as npy from './npy.ts'
import { retrying, SHORT_WAIT } from './stale.ts'

export interface WriteArrayOptions {
  /** Where this rank's block begins in the whole array. @default the blocks one below the other, in rank order */
  start?: readonly number[] | undefined
}

export interface ReadArrayOptions<A extends TypedArray = TypedArray> {
  /** Where the block begins, and its length along each dimension. @default this rank's share of the rows */
  start?: readonly number[] | undefined
  shape?: readonly number[] | undefined
  /** Such as `Float64Array`. If the file has another type, the call rejects with a TypeError. */
  type?: TypedArrayConstructor<A> | undefined
}

export interface FileBlock<A extends TypedArray> {
  /** The elements, row by row. */
  readonly array: A
  readonly shape: readonly number[]
  readonly start: readonly number[]
  /** The lengths of the whole array in the file. */
  readonly whole: readonly number[]
}

/**
 * Writes one array to a `.npy` file. Every rank of the communicator calls it with a block of the array: a typed array, or a `part`
 * with a shape. The file gets its name when all ranks have written. If one fails, all reject, and an earlier file is unchanged.
 *
 * @example await writeArray('field.npy', part(field, { shape: [rows, columns] }), { start: [firstRow, firstColumn] })
 */
export async function writeArray(
  path: string | URL,
  block: TypedArray | Part,
  options: WriteArrayOptions = {},
  communicator: Communicator = world,
): Promise<void> {
  checkCall('writeArray(path, block', options, ['start'], communicator)
  if (Reflect.get(options, 'shape') !== undefined && isTypedArray(block))
    throw new TypeError('shape is no option of writeArray; legal: writeArray(path, part(array, { shape }))')
  // A warning would come when the old array is lost.
  if (Reflect.get(options, 'append') === true || String(Reflect.get(options, 'flag')).startsWith('a'))
    throw new TypeError('writeArray cannot append, it replaces its file; legal: another path for each array')
  const target = pathOfCall(path)
  const [start, earlier] = [copyOf(options.start), writes.get(communicator)]
  let end: (value: Promise<void> | undefined) => void = () => {}
  writes.set(communicator, new Promise((resolve) => (end = resolve)))
  try {
    await onAllRanks('writeArray', communicator, async (own) => {
      await earlier
      await writeBlock(target, block, start, own)
    })
  } catch (error) {
    throw withPath(error, target.given)
  } finally {
    end(earlier)
  }
}

async function writeBlock(
  path: CallPath,
  block: TypedArray | Part,
  start: readonly number[] | undefined,
  own: Communicator,
): Promise<void> {
  const host = machineIdentity()
  // A wrong block must reject within `agree`, so that all ranks get the error.
  const checked = Promise.try(elementsOf, block)
  const facts = async () => ({ ...describe(await checked, start), ...namesOf(path, host) })
  const all = await agree(own, facts())
  const elements = await checked
  checkPaths(all)
  const layout = npy.layOut(all)
  const header = npy.formatHeader(npy.codeOf(layout.type), layout.whole)
  const size = header.length + npy.elementCount(layout.whole) * layout.type.BYTES_PER_ELEMENT
  // Each rank follows the links itself. A file server may have a link where other hosts have mounted its disk.
  const real = await realpath(path.fixed).catch(() => textOf(path.fixed))
  const names = { path: real, part: `${real}.part` }
  let made: bigint | undefined
  const create = async (): Promise<bigint> => (made = await createPart(names, header, size))
  const inode = await fromRoot(own, create).catch(async (error: unknown) => {
    // Rank 0 could not tell the others, as after `finalize()`.
    if (made !== undefined) await rm(names.part, { force: true })
    throw error
  })
  const file: PartFile = { ...names, size, inode }
  const hosts = all.map((each) => each.host)
  const hasSeveralHosts = new Set(hosts).size > 1
  let samples: readonly Sample[]
  const writing = writeStretch(file, header.length, elements, layout, own, hasSeveralHosts)
  try {
    samples = (await agree(own, writing)).flat()
    await fromRoot(own, async () => {
      if (hasSeveralHosts) await untilWhole(file, samples)
      await replace(file)
    })
  } catch (error) {
    // A session has ended the call, so rank 0 lives and may still use the file. But a rank that has failed to open it may have made another.
    const isLeftToRoot = own.rank > 0 && isFreed(error) && (await writing.then(() => true, isFreed))
    if (!isLeftToRoot) await rm(file.part, { force: true })
    throw error
  }
  // On a shared file system, other hosts may still remember the old directory. One rank of each looks.
  const isLooking = host !== hosts[0] && hosts.indexOf(host) === own.rank
  if (hasSeveralHosts) await agree(own, isLooking ? untilVisible(file, samples) : Promise.resolve())
}

const isFreed = (error: unknown): boolean => isMpiError(error) && error.code === 'ERR_FREED'

/** The latest call on each communicator. The next one waits for it, because both may write the same file. */
const writes = new WeakMap<Communicator, Promise<void>>()

/** Leaves a wrong argument as it is, for its error. */
function copyOf(lengths: readonly number[] | undefined): readonly number[] | undefined {
  return Array.isArray(lengths) ? lengths.slice() : lengths
}

function textOf(path: string | URL): string {
  return path instanceof URL ? fileURLToPath(path) : path
}

/** The spellings of a rank's path. */
interface PathNames {
  readonly host: string
  readonly given: string
  readonly absolute: string
  /** From the working directory. */
  readonly relative: string
}

function namesOf(path: CallPath, host: string): PathNames {
  const given = textOf(path.given)
  if (typeof given !== 'string') throw new TypeError(refusal('path', given, 'a text or a URL'))
  const absolute = resolvePath(textOf(path.fixed))
  return { host, given, absolute, relative: readOr(absolute, () => relativePath('.', absolute)) }
}

/** All blocks go to one file, so the files of other paths would never exist. */
function checkPaths(all: readonly PathNames[]): void {
  const first = all[0] as PathNames
  // Another host may know the same working directory by another path.
  const isAlike = ({ host, given, absolute, relative }: PathNames): boolean =>
    absolute === first.absolute || (host !== first.host && (given === first.given || relative === first.relative))
  const other = all.findIndex((names) => !isAlike(names))
  if (other !== -1)
    throw new TypeError(
      `rank 0 writes ${first.absolute}, and rank ${other} ${all[other]?.absolute}; legal: the same path on all ranks, or for a file of each rank: writeArray(path, block, {}, self)`,
    )
}

type BlockElements = Pick<Part, 'array' | 'offset' | 'shape' | 'strides'>

function elementsOf(block: TypedArray | Part): BlockElements {
  if (isTypedArray(block)) return { array: block, offset: 0, shape: [block.length], strides: [1] }
  if (!isTypedArray(Object(block).array) || !Array.isArray(block.strides))
    throw new TypeError(refusal('block', block, 'a typed array, or a part of one'))
  return block
}

/** The program may transfer or shorten its array during any wait. The lost elements would read as NaN or 0. */
function checkMemory({ array, offset, shape, strides }: BlockElements): void {
  if (isTransferred(array)) throw new TypeError(`the block lies in ${show(array)} ${TRANSFERRED}`)
  const last = strides.reduce((sum, stride, at) => sum + Math.max(0, stride * ((shape[at] as number) - 1)), offset)
  if (last >= array.length && npy.elementCount(shape) > 0)
    throw new RangeError(
      `the block reaches to element ${last}, but its array was shortened to ${array.length} elements; next: resize it after writeArray has resolved`,
    )
}

function describe(block: BlockElements, start: readonly number[] | undefined): npy.BlockFacts {
  const { array, shape } = block
  checkMemory(block)
  if (shape.length === 0) throw new RangeError('the block has the shape []; legal: at least one dimension')
  // An empty block may have any shape.
  if (start !== undefined) checkLengths('start', start, npy.elementCount(shape) === 0 ? start.length : shape.length)
  return { type: array[Symbol.toStringTag], shape: [...shape], start }
}

function checkLengths(name: string, values: readonly number[], dimensions: number): void {
  checkIntegers(name, values, 0)
  if (values.length !== dimensions)
    throw new RangeError(`${name} has ${values.length} numbers; legal: ${dimensions}, one for each dimension`)
}

/** A file that gets its name later. */
interface PartFile {
  /** Its later name and its present one, as this host spells them. */
  readonly path: string
  readonly part: string
  readonly size: number
  readonly inode: bigint
}

/** Resolves with the inode of the new file. */
async function createPart(
  { path: target, part }: Pick<PartFile, 'path' | 'part'>,
  header: Buffer,
  size: number,
): Promise<bigint> {
  const old = await stat(target).catch(() => undefined)
  if (old?.isFile() === false) throw new TypeError(`${target} is no regular file; legal: the path of a new or old file`)
  // The new file gets the same mode, so the ranks could not open it. Root can.
  if (old !== undefined && (old.mode & constants.S_IWUSR) === 0) await access(target, constants.W_OK)
  // A rank of an earlier job may still have it open.
  await rm(part, { force: true })
  const file = await open(part, 'wx', old?.mode)
  try {
    if (old !== undefined) await keepAccess(file, old).catch(() => {})
    await file.truncate(size)
    await file.write(header, 0, header.length, 0)
    return (await file.stat({ bigint: true })).ino
  } catch (error) {
    // A bucket gets the file when it is closed, even if it was removed before.
    await file.close().catch(() => {})
    await rm(part, { force: true })
    if ((error as NodeJS.ErrnoException).code !== 'EPERM') throw error
    const reason = `the file system of ${target} takes only whole files, as a mounted bucket may (${(error as Error).message})`
    throw new Error(`${reason}; write to a disk, and copy the file from there`, { cause: error })
  } finally {
    await file.close()
  }
}

/** Gives a new file the group and the mode of the old one. If it cannot have that group, its mode keeps the limits of the umask. */
async function keepAccess(file: FileHandle, { gid, mode }: Stats): Promise<void> {
  await file.chown(-1, gid)
  await file.chmod(mode & 0o777)
}

/**
 * Gives the new file its name. Root also gives it the owner of the old one. That must come last, because in a directory such as /tmp,
 * Linux may let nobody open another user's file as `openPart` does.
 */
async function replace({ part, path }: PartFile): Promise<void> {
  const old = await stat(path).catch(() => undefined)
  if (old !== undefined && process.geteuid?.() === 0) await lchown(part, old.uid, -1).catch(() => {})
  await rename(part, path)
}

/** Some bytes that a rank has written, by their checksum. */
interface Sample {
  readonly position: number
  readonly length: number
  readonly checksum: number
}

/** As many zeros as a sample may have bytes. */
const ZEROS = Buffer.alloc(4096)

/** Takes samples of what one rank writes. It leaves zeros out, because a write that is lost leaves zeros, too. */
class Samples {
  /** The first and the last sample. A neighbour that overwrites this rank's stretch does so from one of its ends. */
  readonly ends: Sample[] = []

  /** @param position of the first piece, behind all earlier pieces */
  add(pieces: readonly Uint8Array[], position: number): void {
    let last: readonly [position: number, bytes: Uint8Array] | undefined
    for (const piece of pieces) {
      for (let at = 0; at < piece.length; at += ZEROS.length) {
        const bytes = piece.subarray(at, at + ZEROS.length)
        if (ZEROS.compare(bytes, 0, bytes.length, 0, bytes.length) === 0) continue
        last = [position + at, bytes]
        this.ends[0] ??= sampleOf(...last)
      }
      position += piece.length
    }
    if (last !== undefined) this.ends[1] = sampleOf(...last)
  }
}

function sampleOf(position: number, bytes: Uint8Array): Sample {
  return { position, length: bytes.length, checksum: crc32(bytes) }
}

async function hasSamples(file: FileHandle, samples: readonly Sample[]): Promise<boolean> {
  for (const { position, length, checksum } of samples) {
    const bytes = Buffer.alloc(length)
    await file.read(bytes, 0, length, position)
    if (crc32(bytes) !== checksum) return false
  }
  return true
}

/** Milliseconds for which a host may remember an old directory or file. */
const MOST_WAIT = 60_000
const NOT_SHARED = 'legal: a path on a file system that all hosts share'

/** A host may still remember the file that had this name in the last call. */
function openPart({ part, size }: PartFile, patience: number): Promise<FileHandle> {
  return retrying(part, patience, async () => {
    // Only a call that may create the file makes NFS ask the server for it.
    const file = await open(part, constants.O_RDWR | constants.O_CREAT)
    try {
      if ((await file.stat()).size === size) return file
      throw new Error(`${hostName()} has another ${part} than rank 0; ${NOT_SHARED}`)
    } catch (error) {
      await file.close()
      throw error
    }
  })
}

/** Opens a file for a test, because only that makes NFS ask its server. */
async function passes(path: string, test: (file: FileHandle) => Promise<boolean>): Promise<boolean> {
  const file = await open(path).catch(() => undefined)
  try {
    return file !== undefined && (await test(file))
  } finally {
    await file?.close()
  }
}

/** In a mounted bucket, each host uploads its own copy of a file. The last one replaces what the others have written. */
function untilWhole({ part }: PartFile, samples: readonly Sample[]): Promise<void> {
  return retrying(part, MOST_WAIT, async () => {
    if (await passes(part, (file) => hasSamples(file, samples))) return
    throw new Error(
      `${part} still lacks what some hosts have written after ${MOST_WAIT / 1000} s; legal: a file system such as NFS, where several hosts can write one file; in a mounted bucket, write a file for each rank`,
    )
  })
}

/** The type of NFS in `statfs` of Linux. */
const NFS = 0x6969

/** Knows the new file by its inode. With sshfs and the like, each host numbers the files itself, so the samples decide there. */
function untilVisible({ path, size, inode }: PartFile, samples: readonly Sample[]): Promise<void> {
  const begun = performance.now()
  const isNew = async (file: FileHandle): Promise<boolean> => {
    const found = await file.stat({ bigint: true })
    if (found.size !== BigInt(size)) return false
    if (found.ino === inode) return true
    // The old file may have the same samples.
    if (performance.now() - begun < SHORT_WAIT || (await statfs(path)).type === NFS) return false
    return await hasSamples(file, samples)
  }
  return retrying(path, MOST_WAIT, async () => {
    if (!(await passes(path, isNew)))
      throw new Error(`${hostName()} does not see the new ${path} after ${MOST_WAIT / 1000} s; ${NOT_SHARED}`)
  })
}

/** Bytes that all ranks together write at a time, and the most of one rank. */
const [ROUND, MOST_WINDOW] = [64 * 1024 * 1024, 4 * 1024 * 1024]

/**
 * Writes this rank's stretch of the file, from front to back. In each round, a rank writes a window of its stretch. The others send it
 * the elements that belong there. On several hosts, it resolves with samples of the stretch.
 */
async function writeStretch(
  target: PartFile,
  begin: number,
  block: BlockElements,
  { type: Type, whole, places }: npy.Layout,
  own: Communicator,
  hasSeveralHosts: boolean,
): Promise<readonly Sample[]> {
  const bytes = Type.BYTES_PER_ELEMENT
  const elements = npy.elementCount(whole)
  const starts = npy.divide(own.size, elements, begin, bytes)
  const length = Math.min(elements, Math.floor(Math.min(MOST_WINDOW, ROUND / own.size) / bytes))
  const windowOf = (writer: number, round: number) => {
    const [start, end] = [starts[writer] as number, starts[writer + 1] as number]
    return { first: Math.min(end, start + round * length), end: Math.min(end, start + (round + 1) * length) }
  }
  /** The elements that a rank has for the window of another one. */
  const pieceOf = (rank: number, writer: number, round: number) => {
    const { first, end } = windowOf(writer, round)
    const theirs = places[rank] as npy.Places
    return { places: theirs, from: theirs.before(first), to: theirs.before(end) }
  }
  const memory = { array: block.array, places: new npy.Places(block.offset, block.shape, block.strides), base: 0 }
  const [come, go] = [new Type(length), new Type(length)]
  const ranks = Array.from(places.keys())

  /** After a failure, this rank still sends what the others need. */
  let failure: { readonly error: unknown } | undefined
  const attempt = async <T>(step: () => Promise<T>): Promise<T | undefined> => {
    try {
      return await step()
    } catch (error) {
      return void (failure ??= { error })
    }
  }
  /** An empty message follows the elements. If their array was transferred, the writer may get only that message, and goes on. */
  const send = async (writer: number, tag: number, from: number, to: number): Promise<void> => {
    await attempt(() => {
      checkMemory(block)
      return own.send(npy.takeBlock(memory, from, to), writer, { tag })
    })
    await attempt(() => own.send(new Type(0), writer, { tag }))
  }
  /** The next round waits for these sends, and for the receives of empty messages. */
  let pending: Promise<unknown>[] = []
  const receive = async (values: TypedArray, rank: number, tag: number): Promise<void> => {
    const { count } = await own.receiveInto(values, rank, { tag })
    if (count > 0) pending.push(attempt(() => own.receive(rank, { tag })))
  }
  const file = await attempt(() => openPart(target, hasSeveralHosts ? SHORT_WAIT : 0))
  const samples = new Samples()
  for (let round = 0; ranks.some((rank) => windowOf(rank, round).first < (starts[rank + 1] as number)); round++) {
    // A rank need not wait until the others have what it sends, but it is at most one round ahead.
    const transfers = pending
    pending = ranks.flatMap((writer) => {
      const { from, to } = pieceOf(own.rank, writer, round)
      return writer === own.rank || from === to ? [] : send(writer, round, from, to)
    })
    let filled = 0
    const pieces = ranks.flatMap((rank) => {
      const { from, to, ...piece } = pieceOf(rank, own.rank, round)
      const values = come.subarray(filled, (filled += to - from))
      if (from < to && rank !== own.rank) transfers.push(attempt(() => receive(values, rank, round)))
      return from === to ? [] : { ...piece, from, to, held: rank === own.rank ? memory : npy.inLine(values, from) }
    })
    await Promise.all(transfers)
    const { first, end } = windowOf(own.rank, round)
    if (file === undefined || failure !== undefined || pieces.length === 0) continue
    await attempt(() => {
      checkMemory(block)
      const values = npy.inOrder(pieces, first, go.subarray(0, end - first)).map(bytesOf)
      if (hasSeveralHosts) samples.add(values, begin + first * bytes)
      return writeAll(file, values, begin + first * bytes)
    })
  }
  await Promise.all(pending)
  await file?.close()
  checkMemory(block)
  if (failure !== undefined) throw failure.error
  return samples.ends
}

async function writeAll(file: FileHandle, pieces: readonly Uint8Array[], position: number): Promise<void> {
  const { bytesWritten } = await file.writev(pieces, position)
  const rest = pieces.reduce((sum, { length }) => sum + length, -bytesWritten)
  // The disk may be full. Then the next call says so.
  if (rest > 0) await writeAll(file, [Buffer.concat(pieces).subarray(-rest)], position + bytesWritten)
}

/**
 * Reads a block of a `.npy` file. No other rank takes part.
 *
 * @example const { array, start, whole } = await readArray('field.npy', { type: Float64Array }) // this rank's rows
 */
export async function readArray<A extends TypedArray>(
  path: string | URL,
  options: ReadArrayOptions<A> = {},
  communicator: Communicator = world,
): Promise<FileBlock<A>> {
  checkCall('readArray(path', options, ['start', 'shape', 'type'], communicator)
  // The program may change its options after the call.
  const [{ type }, place] = [options, { start: copyOf(options.start), shape: copyOf(options.shape) }]
  const { given, fixed } = pathOfCall(path)
  const name = textOf(given)
  // To open a pipe could take for ever.
  if ((await stat(fixed).catch(() => undefined))?.isFIFO() === true)
    throw new TypeError(`${name} is a pipe, in which ranks cannot find their blocks; legal: a file on a disk`)
  const file = await open(fixed).catch(() => {
    // Another host may just have made the file.
    refreshDirectoryOf(fixed)
    return open(fixed)
  })
  const fill = fillerOf(file, name)
  try {
    const { size } = await file.stat()
    const start = Buffer.alloc(Math.min(size, npy.LEAST_HEADER))
    await fill(start, 0)
    const head = Buffer.alloc(Math.min(size, npy.headerLength(start, name)))
    await fill(head, 0)
    const { code, isNative, shape: whole } = npy.parseNpyHeader(head, name)
    const Type = npy.typeOf(code)
    const due = head.length + npy.elementCount(whole) * Type.BYTES_PER_ELEMENT
    if (size < due)
      throw new RangeError(`${name} has ${size} bytes, but its header tells of ${due}; next: write the file again`)
    const wanted = type as npy.ElementType | undefined
    if (wanted !== undefined && !(TYPED_ARRAYS.includes(wanted) && npy.codeOf(wanted) === npy.codeOf(Type)))
      throw new TypeError(
        `type is ${typeof wanted === 'function' ? wanted.name : show(wanted)}; legal: ${Type.name}, which ${name} has`,
      )
    const { start: from, shape } = blockIn(whole, place, communicator)
    const array = newBlock(wanted ?? Type, shape, name)
    // A rank that has not communicated has no system calls yet.
    if (array.byteLength >= LARGE) loadNative()
    await readBlock(fill, npy.placesIn(whole, from, shape), inHugePages(array), head.length, isNative)
    return { array: array as A, shape, start: from, whole }
  } catch (error) {
    throw withPath(error, name)
  } finally {
    await file.close()
  }
}

function newBlock(Type: npy.ElementType, shape: readonly number[], name: string): TypedArray {
  const count = npy.elementCount(shape)
  try {
    return new Type(count)
  } catch (cause) {
    const block = `a block of shape [${shape.join(', ')}] of ${name} has ${count * Type.BYTES_PER_ELEMENT} bytes`
    const next = 'read smaller blocks one after the other, by the options start and shape'
    throw new RangeError(`${block}, and this process gets no such array; next: ${next}`, { cause })
  }
}

/** Bytes of arrays for which the system takes longer to provide pages than to read the file. */
const LARGE = 16 * 1024 * 1024

function blockIn(
  whole: readonly number[],
  options: ReadArrayOptions,
  communicator: Communicator,
): { readonly start: readonly number[]; readonly shape: readonly number[] } {
  for (const [name, given] of Object.entries({ start: options.start, shape: options.shape }))
    if (given !== undefined) checkLengths(name, given, whole.length)
  const [rows = 0, ...columns] = whole
  const isShare = options.start === undefined && options.shape === undefined && whole.length > 0
  const own = isShare ? balancedBlock(rows, communicator) : { start: 0, length: 0 }
  const { start = isShare ? [own.start, ...columns.map(() => 0)] : whole.map(() => 0) } = options
  const rest = whole.map((length, dimension) => length - (start[dimension] as number))
  const { shape = isShare ? [own.length, ...columns] : rest } = options
  if (rest.some((length, dimension) => length < Math.max(0, shape[dimension] as number)))
    throw new RangeError(
      `a block of shape [${shape.join(', ')}] from [${start.join(', ')}] on leaves the array; legal: within [${whole.join(', ')}]`,
    )
  return { start: [...start], shape: [...shape] }
}

/** Bytes to read at a time. */
const READ = 1024 * 1024
/** The same if all of them are needed. Node reads less than 2 GiB at once. */
const MOST_BYTES = 2 ** 30

/** Reads a block, with what lies between its elements. */
async function readBlock(
  fill: Filler,
  places: npy.Places,
  array: TypedArray,
  begin: number,
  isNative: boolean,
): Promise<void> {
  const bytes = array.BYTES_PER_ELEMENT
  let buffer: TypedArray | undefined
  for (let at = 0, next = 0; at < places.count; at = next) {
    const first = places.of(at)
    next = places.before(first + (places.areInLine(at, places.count) ? MOST_BYTES : READ) / bytes)
    const isInLine = places.areInLine(at, next)
    if (!isInLine) buffer ??= new (array.constructor as npy.ElementType)(READ / bytes)
    const read =
      buffer === undefined || isInLine ? array.subarray(at, next) : buffer.subarray(0, places.of(next - 1) + 1 - first)
    await fill(bytesOf(read), begin + first * bytes)
    if (!isInLine) npy.copyElements({ array: read, places, base: first }, npy.inLine(array, 0), at, next)
    if (!isNative) npy.swapBytes(array.subarray(at, next))
  }
}

/** Fills all of `bytes` from this position of a file. */
type Filler = (bytes: Uint8Array, position: number) => Promise<void>

function fillerOf(file: FileHandle, name: string): Filler {
  return async (bytes, position) => {
    for (let done = 0; done < bytes.length;) {
      const { bytesRead } = await file.read(bytes, done, Math.min(MOST_BYTES, bytes.length - done), position + done)
      if (bytesRead === 0) throw new Error(`${name} was shortened to ${position + done} bytes while it was read`)
      done += bytesRead
    }
  }
}
