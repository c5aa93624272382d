/**
 * The memory that the ranks of one host share: one file without a name, so that nothing is left whatever dies. The agent
 * creates it before it starts the ranks; each opens it through /proc. Only file operations: this needs no koffi.
 *
 *   header      magic, version, ranks, bytes of a ring, job
 *   cores       a bit for each core on which at least one rank may run
 *   slots       one line (64 bytes) for each rank, see rank-states
 *   contacts    one word for each ordered pair, see rank-states
 *   rings       one for each ordered pair, reserved and mapped at its first packet: until then it takes no room
 *   board       see board; reserved and mapped when the ranks have called some collectives
 */
import * as fs from 'node:fs'
import { BoardLayout, LARGEST_PAGE } from './board-layout.ts'
import { openNameless, pathOf } from './memory-file.ts'

const LINE = 64
const MAGIC = 0x7a6d7073
const VERSION = 10
/** Cores that are counted, a bit for each. */
export const MOST_CORES = 1024
const CORES_BYTES = MOST_CORES / 8
const LARGEST_RING = 512 * 1024
const SMALLEST_RING = 32 * 1024
/** The most memory of all rings together, if every rank talks to every other. */
const BUDGET = 128 * 1024 * 1024

export type Segment = Exclude<ReturnType<typeof createSegment>, string>

/** Where things are, in bytes from the start of the file. */
export class SegmentLayout {
  readonly ranks: number
  readonly ringBytes: number
  readonly job: number
  readonly board: BoardLayout
  readonly cores = LINE

  constructor(ranks: number, ringBytes: number, job: number) {
    this.board = new BoardLayout(ranks)
    this.ranks = ranks
    this.ringBytes = ringBytes
    this.job = job
  }

  slot(index: number): number {
    return this.cores + CORES_BYTES + LINE * index
  }

  /** The word with the flags that `from` sets for `to`. The flags for one rank lie next to each other. */
  contact(from: number, to: number): number {
    return this.slot(this.ranks) + 4 * (to * this.ranks + from)
  }

  /** Bytes of header, cores, slots and contacts, in whole pages. */
  get stateBytes(): number {
    return wholePages(this.contact(0, this.ranks))
  }

  ring(from: number, to: number): number {
    return this.stateBytes + (from * this.ranks + to) * wholePages(this.ringBytes)
  }

  get boardStart(): number {
    return this.ring(this.ranks, 0)
  }

  get bytes(): number {
    return this.boardStart + this.board.bytes
  }
}

function wholePages(bytes: number): number {
  return Math.ceil(bytes / LARGEST_PAGE) * LARGEST_PAGE
}

/** The size of a ring when `ranks` share a directory with this much room: a power of two. */
export function ringBytesFor(ranks: number, room: number): number {
  const pairs = Math.max(2, ranks * (ranks - 1))
  const share = Math.min(BUDGET, room / 2) / pairs
  return 2 ** Math.floor(Math.log2(Math.min(LARGEST_RING, Math.max(SMALLEST_RING, share))))
}

/** Creates the segment for so many ranks, or says why there can be none. */
export function createSegment(ranks: number, job: number, directory: string = '/dev/shm') {
  if (process.platform !== 'linux') return `shared memory needs Linux, this is ${process.platform}`
  let fd: number | undefined
  try {
    const { bavail, bsize } = fs.statfsSync(directory)
    const layout = new SegmentLayout(ranks, ringBytesFor(ranks, bavail * bsize), job)
    const states = Buffer.alloc(layout.stateBytes)
    new Int32Array(states.buffer, states.byteOffset).set([MAGIC, VERSION, ranks, layout.ringBytes, job])
    const open = openNameless(directory, job)
    fd = open
    if (fs.writeSync(open, states) !== states.length) throw new Error(`no room in ${directory}`)
    fs.ftruncateSync(open, layout.bytes)
    const path = pathOf(open)
    fs.closeSync(fs.openSync(path, 'r+'))
    // The ranks that have opened the path keep the segment after this end is closed.
    return { path, close: (): void => fs.closeSync(open) }
  } catch (error) {
    if (fd !== undefined) fs.closeSync(fd)
    return `no shared memory in ${directory} (${error instanceof Error ? error.message : String(error)})`
  }
}

/** Reads the layout of an open segment. Throws when it is none or of another job. */
export function readLayout(fd: number, job: number): SegmentLayout {
  const header = new Int32Array(5)
  const bytes = fs.readSync(fd, new Uint8Array(header.buffer), 0, header.byteLength, 0)
  const [magic, version, ranks = 0, ringBytes = 0, owner] = header
  if (bytes !== header.byteLength || magic !== MAGIC) throw new Error('not a zmpi segment')
  if (version !== VERSION) throw new Error(`segment version ${version}, this side speaks ${VERSION}`)
  if (owner !== job) throw new Error(`segment of job ${owner}, this is job ${job}`)
  if (ringBytes !== ringBytesFor(2, 4 * ringBytes)) throw new Error(`segment with rings of ${ringBytes} bytes`)
  const layout = new SegmentLayout(ranks, ringBytes, job)
  if (fs.fstatSync(fd).size < layout.bytes) throw new Error('segment is too short')
  return layout
}
