/**
 * Broadcast: every rank gets the root's value. With `broadcastInto`, all ranks know the length, and choose the algorithm by it. With
 * `broadcast`, only the root knows it. So it first sends a description of a long value.
 */
import { Prepared, type Encoding } from '../wire/codec.ts'
import { Code, allocate, isRaw, rawCodeOf } from '../wire/payload.ts'
import { byteLengthOf, bytesOf, checkArray, type TypedArray } from '../wire/types.ts'
import { piecesOf } from './blocks.ts'
import { atOnce, isPassedWhole, passedPieces, runOnBoard, type Board } from './board.ts'
import { SENT, boardFor, unprepared, prepareOrCopy, type Channel } from './channel.ts'
import { binomialTree, runInLanes } from './patterns.ts'
import { select } from './select.ts'

const KIB = 1024

/** Only the root's `value` counts. Resolves with a copy of it, at the root too. */
export function broadcast<T>(channel: Channel, value: T | undefined, root: number): Promise<T> {
  const sendable = channel.rank === root ? prepareOrCopy(channel, value) : undefined
  const passed = broadcastOwn(channel, sendable, root)
  // A rank decodes its own copy last, while the others decode theirs.
  const mayBePrepared = channel.size > 2 || sendable instanceof Prepared
  return (mayBePrepared ? passed.then((result) => unprepared(channel, result)) : passed) as Promise<T>
}

const DESCRIPTION = 'zmpi:encoding'

/** Travels ahead of the bytes of a long value. */
interface EncodingDescription {
  /** Its type and its length in bytes. An object from text or JSON may have this key, but not such a value. */
  readonly [DESCRIPTION]: Float64Array
}

function isDescription(value: unknown): value is EncodingDescription {
  if (typeof value !== 'object' || value === null) return false
  return DESCRIPTION in value && value[DESCRIPTION] instanceof Float64Array
}

/** Broadcasts a value that nobody changes meanwhile. The root gets that value itself. The others may get it `Prepared`. */
export function broadcastOwn(channel: Channel, value: unknown, root: number): Promise<unknown> {
  const receive = (source: number): Promise<unknown> => channel.receive(source)
  if (channel.size <= 2) return broadcastBinomial(channel, value, root, receive)
  if (channel.rank === root) return sendValue(channel, value)
  return broadcastBinomial(channel, undefined, root, receive).then((passed) =>
    isDescription(passed) ? receiveDescribed(channel, passed, root) : passed,
  )
}

async function sendValue(channel: Channel, value: unknown): Promise<unknown> {
  const message = channel.codec.prepareForMany(value, channel.spansHosts === true ? RELAYED_BYTES : undefined)
  const encoding = encodingToDescribe(channel, message)
  const first = encoding === undefined ? message : { [DESCRIPTION]: Float64Array.of(encoding.type, encoding.bytes) }
  const sent = passOn(channel, first, binomialTree(0, channel.size).children, channel.rank)
  await (encoding === undefined
    ? sent
    : Promise.all([sent, broadcastBytes(channel, bytesOf(encoding.body), channel.rank)]))
  return value
}

async function receiveDescribed(channel: Channel, description: EncodingDescription, root: number): Promise<unknown> {
  const [type = 0, bytes = 0] = description[DESCRIPTION]
  const { value, memory } = allocate(type, bytes)
  await broadcastBytes(channel, memory, root)
  return value ?? new Prepared({ type, bytes, body: memory, rest: [], isLasting: true })
}

/** Within a host the chain would gain little beside the decoding, and a late rank would delay all behind it. */
function broadcastBytes(channel: Channel, bytes: Uint8Array, root: number): Promise<void> {
  return (channel.spansHosts === true ? broadcastByMessages : broadcastArray)(channel, bytes, root)
}

/** From this length on, a further message costs less than to decode a value and to encode it again. */
const RELAYED_BYTES = 64 * KIB

/**
 * The encoding of a value if its bytes are to travel as an array. Between hosts they can then take the chain. And in a tree, a rank can pass
 * them on before it decodes them.
 */
function encodingToDescribe(channel: Channel, message: unknown): Encoding | undefined {
  const hasBytes = message instanceof Prepared || (message instanceof Object && rawCodeOf(message) !== undefined)
  if (!hasBytes) return undefined
  const encoding = channel.codec.encode(message)
  const { type, bytes } = encoding
  if (bytes < RELAYED_BYTES) return undefined
  // As a message, a value in parts arrives without a copy of its arrays.
  const savesDecoding = channel.size > 3 && !isRaw(type) && type !== Code.parts
  // The codec uses its object again.
  return savesDecoding || (channel.spansHosts === true && takesChain(channel, bytes)) ? { ...encoding } : undefined
}

/** `target` is sent by the root and filled on the others; same type and length everywhere. */
export function broadcastInto(channel: Channel, target: TypedArray, root: number): Promise<void> {
  checkArray('target', target)
  const bytes = byteLengthOf(target)
  const board = boardFor(channel, 'broadcast', bytes)
  if (board !== undefined) {
    channel.again = (array) => broadcastShared(channel, board, array, root)
    return channel.again(target)
  }
  return broadcastByMessages(channel, target, root)
}

function takesChain({ size, spansHosts, algorithms }: Channel, bytes: number): boolean {
  return select('broadcast', { size, bytes, spansHosts }, algorithms) === 'chain'
}

function broadcastByMessages(channel: Channel, target: TypedArray, root: number): Promise<void> {
  return (takesChain(channel, byteLengthOf(target)) ? broadcastChain : broadcastArray)(channel, target, root)
}

export async function broadcastArray(channel: Channel, target: TypedArray, root: number): Promise<void> {
  await broadcastBinomial(channel, target, root, async (source) => {
    await channel.receiveInto(target, source)
    return target
  })
}

/**
 * Binomial tree broadcast: each rank that has the value passes it on, so in each step twice as many have it.
 *
 * For short values, and within a host. ⌈log₂ p⌉ steps; the root sends n·⌈log₂ p⌉ bytes, (p − 1)·n travel in all.
 *
 * @param value the root's
 * @param receive gets the value from another rank. It stays unchanged while it is passed on.
 */
async function broadcastBinomial(
  channel: Channel,
  value: unknown,
  root: number,
  receive: (source: number) => Promise<unknown>,
): Promise<unknown> {
  const { rank, size } = channel
  // The tree numbers the ranks from the root on.
  const { parent, children } = binomialTree((rank - root + size) % size, size)
  const passed = parent === undefined ? value : await receive((parent + root) % size)
  const message = children.length > 1 ? channel.codec.prepareForMany(passed) : passed
  const sent = passOn(channel, message, children, root)
  if (sent !== SENT) await sent
  return passed
}

function passOn(channel: Channel, message: unknown, children: readonly number[], root: number): Promise<unknown> {
  const { size } = channel
  const sends = children.map((child) => channel.send(message, (child + root) % size)).filter((sent) => sent !== SENT)
  return sends.length > 0 ? Promise.all(sends) : SENT
}

/**
 * The bytes of a segment. Long segments take the least work, but the last rank waits while the first one passes all others. Short ones go to
 * another host without a round trip.
 */
export function segmentBytesOf({ size, spansHosts }: Pick<Channel, 'size' | 'spansHosts'>, bytes: number): number {
  if (bytes >= size * 4096 * KIB) return 1024 * KIB
  return (spansHosts === true ? 64 : 256) * KIB
}

/** With fewer bytes or segments under way, far hosts would wait for round trips. */
const [BYTES_UNDER_WAY, SEGMENTS_UNDER_WAY] = [16_384 * KIB, 64]

/**
 * Pipelined chain broadcast: the array goes from rank to rank in segments, and each rank passes a segment on while the next one arrives.
 *
 * For long arrays: p − 2 + s steps of n/s bytes for s segments; every rank but the last sends n bytes.
 */
export async function broadcastChain(
  channel: Channel,
  target: TypedArray,
  root: number,
  segmentBytes = segmentBytesOf(channel, byteLengthOf(target)),
): Promise<void> {
  const { rank, size } = channel
  const previous = (rank - 1 + size) % size
  const next = (rank + 1) % size
  const segments = piecesOf(target, segmentBytes)
  let arrived: Promise<unknown> = SENT
  const lanes = Math.min(BYTES_UNDER_WAY / segmentBytes, SEGMENTS_UNDER_WAY)
  await runInLanes(segments.length, lanes, async (index) => {
    const segment = segments[index] as TypedArray
    // A segment may arrive before an earlier one, but must leave after it.
    if (rank !== root) await (arrived = Promise.all([arrived, channel.receiveInto(segment, previous)]))
    if (next !== root) await channel.send(segment, next)
  })
}

/**
 * Broadcast in shared memory: the root publishes the array on the board piece by piece, and every other rank copies the pieces.
 *
 * For the ranks of one host. The root writes n bytes, whatever the number of ranks, and each other rank copies n bytes at the
 * same time, a few pieces behind, within the caches. If the ranks copied from the root's own memory, the root would save its
 * copy. But then they would wait for each other at every page (Chakraborty et al., Contention-Aware Kernel-Assisted MPI
 * Collectives for Multi-/Many-Core Systems, CLUSTER 2017).
 */
export function broadcastShared(channel: Channel, board: Board, target: TypedArray, root: number): Promise<void> {
  return isPassedWhole(board, target)
    ? runOnBoard(channel, board, pass, end, target, root)
    : runOnBoard(channel, board, atOnce, passPieces, target, root)
}

/** The root publishes a piece, and the others wait for it. */
function pass({ rank }: Channel, board: Board, piece: TypedArray, root: number): Promise<unknown> | undefined {
  return rank === root ? board.publish(piece) : board.record(root)
}

/** Copies the last piece. By then the root knows whether a rank has left. */
function end({ rank }: Channel, board: Board, piece: TypedArray, root: number): void {
  const absence = rank === root ? board.absence() : undefined
  if (absence !== undefined) throw absence
  if (rank !== root) copy(board, piece, root)
}

function copy(board: Board, piece: TypedArray, root: number): void {
  board.read(root, piece)
  board.take(root)
}

async function passPieces(channel: Channel, board: Board, target: TypedArray, root: number): Promise<void> {
  const pieces = passedPieces(board, target)
  const last = pieces.pop() as TypedArray
  for (const piece of pieces) {
    await pass(channel, board, piece, root)
    if (channel.rank !== root) copy(board, piece, root)
  }
  await pass(channel, board, last, root)
  end(channel, board, last, root)
}
