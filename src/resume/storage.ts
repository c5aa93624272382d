/** The part of this rank on disk: copies the state, and has a worker thread write it. */
import { closeSync, openSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Worker } from 'node:worker_threads'
import { readOr } from '../errors.ts'
import { ownFile } from '../package.ts'
import type { Saved, SavingReport } from '../protocol/saving.ts'
import { encodeHead, type Content, type Description } from './files.ts'
import { takeSnapshot, type Rows } from './snapshot.ts'
import { noteName, partName, type StatePart } from './versions.ts'
import type { WriterAnswer, WriterTask } from './writer.ts'

export interface StorageOptions extends Pick<
  Description,
  'run' | 'rank' | 'parts' | 'program' | 'arguments' | 'arrayIndex'
> {
  readonly directory: string
  readonly rows: Rows | undefined
  /** This rank removes older files, and writes the part if one for all ranks is enough. */
  readonly isLeader: boolean
}

/** Bytes. The system gives a page of a block only when it is used. */
const BLOCK = 64 << 20

/**
 * The memory for the copy of a state. It grows by blocks and keeps them all. Shared memory that is replaced would stay until both threads
 * have collected their garbage.
 */
class CopyMemory {
  readonly #blocks: Buffer[] = []

  /** Returns the first so many bytes. */
  reserve(bytes: number): Uint8Array[] {
    return Array.from({ length: Math.ceil(bytes / BLOCK) }, (_, index) =>
      this.#block(index).subarray(0, bytes - index * BLOCK),
    )
  }

  set(bytes: Uint8Array, offset: number): void {
    for (let done = 0; done < bytes.length;) {
      const start = (offset + done) % BLOCK
      const piece = bytes.subarray(done, done + BLOCK - start)
      // `set` copies byte by byte into shared memory, unless both sides are aligned alike.
      this.#block(Math.floor((offset + done) / BLOCK)).fill(piece, start, start + piece.length)
      done += piece.length
    }
  }

  #block(index: number): Buffer {
    return (this.#blocks[index] ??= Buffer.from(new SharedArrayBuffer(BLOCK)))
  }
}

export class Storage {
  readonly #options: StorageOptions
  readonly #thread: WriterThread
  readonly #memory = new CopyMemory()
  /** The latest part. */
  #part: StatePart | undefined
  /** The version that was complete last. */
  #before: StatePart['before'] = null
  /** The file that says where this run has begun. */
  #note: string | undefined
  #checksum: number | undefined
  #directoryDescriptor: number | undefined

  constructor(options: StorageOptions, thread: WriterThread) {
    this.#options = options
    this.#thread = thread
  }

  /** This run goes on from this part. */
  begin({ description: { version, run }, arrays, rest }: Content): void {
    const { directory, isLeader } = this.#options
    this.#before = [version, run]
    this.#note = join(directory, noteName(version, this.#options.run, 'begun'))
    if (isLeader) writeFileSync(this.#note, '')
    const bytes = [...arrays.values()].reduce((sum, { byteLength }) => sum + byteLength, rest.length)
    // Else the first save would have to wait for the memory.
    if (this.#writes) void this.#thread.run({ kind: 'touch', data: this.#memory.reserve(bytes) })
  }

  /** Keeps the directory open. A host that shuts down may unmount an unused file system before its ranks have saved. */
  hold(): void {
    this.#directoryDescriptor = readOr(undefined, () => openSync(this.#options.directory, 'r'))
  }

  release(): void {
    if (this.#directoryDescriptor !== undefined) closeSync(this.#directoryDescriptor)
    this.#directoryDescriptor = undefined
  }

  /** Resolves when all is on disk. This run ends on purpose, so it says nothing about the version that it has begun from. */
  async end(): Promise<void> {
    await this.#thread.idle
    const note = this.#note
    // A note that stays counts as one failure of that version, which is no reason to fail now.
    if (note !== undefined) readOr(undefined, () => rmSync(note))
  }

  /** Copies the state before it returns. Resolves when the copy is on disk, or could not be written. Throws if a value cannot be saved. */
  save(state: object, version: number, step: number): Promise<Saved> {
    const { directory, rows, run, rank, parts, program, arguments: words, arrayIndex } = this.#options
    const { common, copy, ...content } = takeSnapshot(state, rows)
    const useless = this.#part && this.#part.version !== this.#before?.[0] ? partName(this.#part) : undefined
    const part = { version, run, rank, parts, step, before: this.#before }
    this.#part = part
    if (!this.#writes) return Promise.resolve({ common, isChanged: false })
    const bytes = content.rest[1]
    try {
      copy(this.#memory)
    } catch (error) {
      return Promise.resolve({ common, isChanged: true, problem: (error as Error).message })
    }
    const head = encodeHead({ ...part, ...content, program, arguments: words, arrayIndex })
    const task = { kind: 'write', directory, part, head, data: this.#memory.reserve(bytes), useless } as const
    return this.#thread.run(task).then(({ problem, checksum, writtenAt = Infinity }) => {
      const isChanged = checksum !== this.#checksum
      this.#checksum = checksum
      const age = Math.max(0, performance.timeOrigin + performance.now() - writtenAt)
      return { common, isChanged, problem, age }
    })
  }

  /** All parts of the latest version are on disk. */
  complete(): void {
    const { directory, isLeader, run } = this.#options
    const part = this.#part as StatePart
    if (isLeader) void this.#thread.run({ kind: 'clean', directory, part })
    this.#before = [part.version, run]
  }

  /** False if another rank of this host writes the part for all. */
  get #writes(): boolean {
    return this.#options.isLeader || this.#options.parts > 1
  }
}

/** The worker thread of a rank. It keeps the process alive only while it works. */
export class WriterThread {
  readonly #onReport: (report: SavingReport) => void
  #worker: Worker | undefined
  /** For the tasks under way. */
  readonly #answers: ((answer: WriterAnswer) => void)[] = []
  /** Resolves when all tasks are done. */
  idle: Promise<unknown> = Promise.resolve()

  /** @param onReport see WriterAnswer */
  constructor(onReport: (report: SavingReport) => void) {
    this.#onReport = onReport
  }

  run(task: WriterTask): Promise<WriterAnswer> {
    this.#worker ??= this.#start()
    this.#worker.ref()
    this.#worker.postMessage(task)
    const answer = new Promise<WriterAnswer>((resolve) => this.#answers.push(resolve))
    this.idle = answer
    return answer
  }

  #start(): Worker {
    // A thread inherits the options of Node. With --input-type, it could not start from a file.
    const { href } = ownFile(import.meta.url, '../resume/writer.js')
    const worker = new Worker(`import(${JSON.stringify(href)})`, { eval: true })
    worker.on('message', (answer: WriterAnswer) => {
      if (answer.report !== undefined) return this.#onReport(answer.report)
      this.#answers.shift()?.(answer)
      if (this.#answers.length === 0) worker.unref()
    })
    worker.on('error', ({ message }) => {
      this.#worker = undefined
      for (const resolve of this.#answers.splice(0)) resolve({ problem: message })
    })
    return worker
  }
}
