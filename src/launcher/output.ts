/**
 * Writes what ranks print to the launcher's stdout and stderr, and to files.
 *
 * A `RankStream` holds the lines of one rank's stream until they are complete, puts labels before them and gives them to a `Sink`,
 * which is one terminal, pipe or file. A line over 1 MiB is written in pieces, between which other ranks may write. If the reader is
 * slow, the ranks have to wait, so memory does not grow.
 */
import { closeSync, constants, existsSync, fstatSync, openSync, promises, readdirSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import { Writable, type Readable } from 'node:stream'
import { stripVTControlCharacters } from 'node:util'
import { readOr, tryWrite, withErrorName } from '../errors.ts'
import type { StreamName } from '../protocol/agents.ts'
import { LAST_WORDS_MARKER } from '../protocol/environment.ts'
import { makeDirectory } from '../directories.ts'
import { within } from '../wait-limits.ts'
import { lastLinesOf } from './advice.ts'
import { UsageError } from './option-table.ts'
import type { LaunchOptions } from './options.ts'

export interface OutputTargets {
  readonly stdout: Writable
  readonly stderr: Writable
  /** Both are the same terminal, pipe or file. Then all goes to stdout, so that lines do not mix. */
  readonly shared: boolean
}

export interface OutputStyle {
  readonly size: number
  readonly label?: boolean
  readonly colour?: Readonly<Record<StreamName, boolean>>
  readonly timestamp?: boolean
  /** Gets a copy of each stream, `rank-R.out` and `rank-R.err`: exact bytes without labels. */
  readonly directory?: string | undefined
  /** The files of an earlier run of this job are there, and get more. */
  readonly isAgain?: boolean
  /** A person may answer, so unfinished lines are shown after a moment. */
  readonly interactive?: boolean
}

/** `EPIPE`: the reader has closed the pipe (`| head -1`), so zmpirun exits with 141 and no message, as a tool killed by SIGPIPE. */
export interface BrokenOutput {
  readonly where: string
  readonly error: NodeJS.ErrnoException
}

/** Writes both streams of a single rank, so neither ends the other's line. */
const ONLY_RANK = {}

/** Milliseconds for which `untilShown` waits. The host of the rank may be lost, or nobody may read the output. */
const LONGEST_WAIT = 5000

export class Output {
  readonly #isShared: boolean
  readonly #style: OutputStyle
  readonly #onBroken: (broken: BrokenOutput) => void
  readonly #sinks: Readonly<Record<StreamName, Sink>>
  readonly #filters = new Map<string, LastWordsFilter>()
  readonly #files: Promise<void>[] = []
  /** For each rank: the bytes of both streams that were passed on. */
  readonly #passed = new Map<number, number>()
  /** Each is called once, when more bytes were passed on. */
  readonly #onPassed: (() => void)[] = []

  constructor(targets: OutputTargets, style: OutputStyle, onBroken: (broken: BrokenOutput) => void) {
    this.#isShared = targets.shared
    this.#style = style
    this.#onBroken = onBroken
    const newSink = (name: StreamName): Sink =>
      new Sink(targets[name], (error) => {
        // The loss of zmpirun's own stderr cannot be reported.
        if (targets[name] === process.stderr && error.code !== 'EPIPE') return
        onBroken({ where: name, error })
      })
    const stdout = newSink('stdout')
    this.#sinks = { stdout, stderr: targets.shared ? stdout : newSink('stderr') }
    if (style.directory !== undefined && style.isAgain !== true) prepareDirectory(style.directory, style.size)
  }

  /** Whether a rank should write both streams to one pipe, since the launcher cannot see in which order it has written to two. */
  get joinsStreams(): boolean {
    return this.#isShared && this.#style.directory === undefined
  }

  /**
   * Passes a rank's stream on until it has ended. Never rejects. Call it in the tick in which the process was started.
   * @param onLastWords an uncaught error ends the rank, and its listeners of `exit` have run
   */
  async attach(rank: number, name: StreamName, readable: Readable, onLastWords?: () => void): Promise<void> {
    const filter = name === 'stderr' || this.joinsStreams ? new LastWordsFilter(onLastWords) : undefined
    if (filter !== undefined) this.#filters.set(`${name} ${rank}`, filter)
    const stream = this.#rankStream(rank, name)
    const file = this.#openCopy(rank, name)
    const pass = async (shown: Buffer, copied: Buffer): Promise<void> => {
      const written = file?.write(copied)
      if (shown.length > 0) await stream.push(shown)
      await written
    }
    try {
      for await (const bytes of readable as AsyncIterable<Buffer>) {
        const { shown, copied } = filter?.push(bytes) ?? { shown: bytes, copied: bytes }
        await pass(shown, copied)
        this.#passed.set(rank, (this.#passed.get(rank) ?? 0) + bytes.length)
        for (const resolve of this.#onPassed.splice(0)) resolve()
      }
    } catch {
      // A pipe that was destroyed or has failed has ended.
    }
    const rest = filter?.end() ?? NOTHING
    await pass(rest, rest)
    stream.end()
    if (file !== undefined) this.#files.push(file.close())
  }

  /** The rank's stack trace, held back so far, or else its last lines on stderr, which the user has seen. */
  lastWords(rank: number | undefined): LastWords {
    const words = this.#filtersOf(rank).map(([, filter]) => filter.lastWords())
    const found = words.find(({ alreadyShown }) => !alreadyShown) ?? words.find(({ lines }) => lines.length > 0)
    return found ?? { lines: [], alreadyShown: true }
  }

  /** Shows the stack trace that was held back for `lastWords`, if any, as lines of the rank. */
  async release(rank: number): Promise<void> {
    for (const [name, filter] of this.#filtersOf(rank)) {
      const held = filter.release()
      if (held.length === 0) continue
      const stream = this.#rankStream(rank, name)
      await stream.push(held)
      stream.end()
    }
  }

  /** Writes lines of the launcher itself to stderr, between those of the ranks. */
  notice(text: string): void {
    this.#sinks.stderr.write(this, Buffer.from(text.endsWith('\n') ? text : `${text}\n`))
  }

  /** Resolves when the whole lines within the first `bytes` of a rank are written, or after a long wait. */
  async untilShown(rank: number, bytes: number): Promise<void> {
    const wait = async (): Promise<void> => {
      while ((this.#passed.get(rank) ?? 0) < bytes) await new Promise<void>((resolve) => this.#onPassed.push(resolve))
      await this.drained()
    }
    await within(LONGEST_WAIT, wait())
  }

  async drained(): Promise<void> {
    await Promise.all([this.#sinks.stdout.idle(), this.#sinks.stderr.idle(), ...this.#files])
  }

  #filtersOf(rank: number | undefined): (readonly [StreamName, LastWordsFilter])[] {
    return (['stderr', 'stdout'] as const).flatMap((name) => {
      const filter = this.#filters.get(`${name} ${rank}`)
      return filter === undefined ? [] : [[name, filter] as const]
    })
  }

  #rankStream(rank: number, name: StreamName): RankStream {
    const { size, label = false, timestamp = false, colour, interactive = false } = this.#style
    const mark = label ? formatLabel(rank, colour?.[name] === true) : ''
    const constant = Buffer.from(mark)
    const prefix = timestamp ? () => Buffer.from(`${mark}${new Date().toISOString()} `) : () => constant
    return new RankStream({
      sink: this.#sinks[name],
      prefix: label || timestamp ? prefix : undefined,
      interactive,
      // A single rank's bytes pass as they come, so prompts and progress bars work.
      onlyRank: size === 1 && !label && !timestamp ? ONLY_RANK : undefined,
    })
  }

  /** Every write goes to the end of the file, so another process of the rank may write there, too, and logrotate may empty it. */
  #openCopy(rank: number, name: StreamName) {
    const { directory, size, isAgain } = this.#style
    if (directory === undefined) return undefined
    const path = copyPath(directory, size, rank, name)
    const { O_WRONLY, O_CREAT, O_APPEND, O_TRUNC } = constants
    const file = promises.open(path, O_WRONLY | O_CREAT | O_APPEND | (isAgain === true ? 0 : O_TRUNC))
    let hasFailed = false
    const report = (error: NodeJS.ErrnoException): void => {
      if (!hasFailed) this.#onBroken({ where: path, error })
      hasFailed = true
    }
    file.catch(report)
    return {
      write: (bytes: Buffer) => file.then((handle) => handle.appendFile(bytes)).catch(report),
      close: () => file.then((handle) => handle.close()).catch(report),
    }
  }
}

const MARKER = Buffer.from(LAST_WORDS_MARKER)
const NOTHING = Buffer.alloc(0)
/** Bytes of a stream that are remembered. A native stack trace may take most of them. */
const RECENT_BYTES = 16_384
/** The last lines of a rank have at most so many characters in all. */
const RECENT_LENGTH = 4096
/** If Node crashes, it prints these lines around the one that names the cause: native frames, garbage collections and headings. */
const CRASH_DETAILS =
  /^(?: *\d+: (?:0x[\da-f]+|[\dA-F]{16}) .*|----- Native stack trace -----|#|#FailureMessage .*)\r?\n|^<--- Last few GCs[^]*?^(?=FATAL ERROR)/gm

interface LastWords {
  readonly lines: readonly string[]
  readonly alreadyShown: boolean
}

/** Holds back the stack trace at the end of a rank's stream, which `bootstrap/preload` marks. Else it remembers the last lines. */
export class LastWordsFilter {
  /** The last bytes, if they may be the beginning of the marker. */
  #doubtful: Buffer = NOTHING
  /** The text behind the marker. Undefined before it. */
  #held: Buffer[] | undefined
  #recent: Buffer = NOTHING
  readonly #onMarker: (() => void) | undefined

  constructor(onMarker?: () => void) {
    this.#onMarker = onMarker
  }

  /** Takes a chunk. Returns the bytes to show now, and the bytes for a copy of the stream, which lack only the marker. */
  push(chunk: Buffer): { readonly shown: Buffer; readonly copied: Buffer } {
    if (this.#held !== undefined) {
      this.#held.push(chunk)
      return { shown: NOTHING, copied: chunk }
    }
    const bytes = this.#doubtful.length === 0 ? chunk : Buffer.concat([this.#doubtful, chunk])
    const at = bytes.indexOf(MARKER)
    const end = at === -1 ? bytes.length - markerLengthAtEnd(bytes) : at
    this.#doubtful = at === -1 ? bytes.subarray(end) : NOTHING
    const shown = bytes.subarray(0, end)
    this.#remember(shown)
    if (at === -1) return { shown, copied: shown }
    const after = bytes.subarray(at + MARKER.length)
    this.#held = [after]
    this.#onMarker?.()
    return { shown, copied: Buffer.concat([shown, after]) }
  }

  /** The stream has ended: returns bytes that are still to be shown. */
  end(): Buffer {
    const rest = this.#doubtful
    this.#doubtful = NOTHING
    this.#remember(rest)
    return rest
  }

  lastWords(): LastWords {
    if (this.#held !== undefined) return { lines: linesOf(plainText(Buffer.concat(this.#held))), alreadyShown: false }
    const text = plainText(this.#recent).replace(CRASH_DETAILS, '')
    const lines = linesOf(text.slice(-RECENT_LENGTH))
    // The first line may have lost its beginning.
    if ((this.#recent.length === RECENT_BYTES || text.length > RECENT_LENGTH) && lines.length > 1) lines.shift()
    return { lines: lastLinesOf(lines), alreadyShown: true }
  }

  release(): Buffer {
    const held = Buffer.concat(this.#held ?? [])
    this.#held = undefined
    this.#remember(held)
    return held
  }

  #remember(bytes: Buffer): void {
    if (bytes.length >= RECENT_BYTES) this.#recent = Buffer.from(bytes.subarray(-RECENT_BYTES))
    else if (bytes.length > 0) this.#recent = Buffer.concat([this.#recent, bytes]).subarray(-RECENT_BYTES)
  }
}

function markerLengthAtEnd(bytes: Buffer): number {
  const start = bytes.lastIndexOf(0)
  const length = start === -1 ? 0 : bytes.length - start
  return length < MARKER.length && bytes.subarray(bytes.length - length).equals(MARKER.subarray(0, length)) ? length : 0
}

/** Without colours. */
function plainText(bytes: Buffer): string {
  return stripVTControlCharacters(bytes.toString())
}

function linesOf(text: string): string[] {
  return text === '' ? [] : text.replace(/\n$/, '').split('\n')
}

function copyPath(directory: string, size: number, rank: number, name: StreamName): string {
  const number = String(rank).padStart(String(size - 1).length, '0')
  return join(directory, `rank-${number}.${name === 'stdout' ? 'out' : 'err'}`)
}

/** Files of an earlier job with more ranks get other names, because `rank-*.out` would include them. */
function prepareDirectory(directory: string, size: number): void {
  let path = directory
  const names = new Set<string>()
  try {
    makeDirectory(directory)
    for (let rank = 0; rank < size; rank++)
      for (const name of ['stdout', 'stderr'] as const) {
        path = copyPath(directory, size, rank, name)
        names.add(path)
        closeSync(openSync(path, 'a'))
      }
    for (const entry of readdirSync(directory, { withFileTypes: true })) {
      path = join(directory, entry.name)
      if (entry.isFile() && /^rank-\d+\.(out|err)$/.test(entry.name) && !names.has(path))
        renameSync(path, freeName(path))
    }
  } catch (error) {
    throw new UsageError(`--output ${directory}: cannot write ${path} (${withErrorName(error).code})`)
  }
}

/** `rank-3.out.1`, or the next number that no file has. */
function freeName(path: string): string {
  for (let number = 1; ; number++) if (!existsSync(`${path}.${number}`)) return `${path}.${number}`
}

export function processTargets(): OutputTargets {
  const [out, error] = [1, 2].map((descriptor) => readOr(undefined, () => fstatSync(descriptor)))
  const isSame = out !== undefined && out.dev === error?.dev && out.ino === error.ino && out.rdev === error.rdev
  // A process manager may have replaced `write`, to give each stream a log of its own.
  const shared = isSame && process.stdout.write === process.stderr.write
  return { stdout: process.stdout, stderr: process.stderr, shared }
}

/**
 * For ranks that serve a program. A write that fails loses only its own bytes, because a full disk may get room again. If the job ended
 * instead, every task that prints would fail.
 */
export function tolerantOutput(targets: OutputTargets, style: OutputStyle): Output {
  const reported = new Set<string>()
  const warn = ({ where, error }: BrokenOutput): void => {
    if (reported.has(where)) return
    reported.add(where)
    output.notice(
      `zmpi: warning: cannot write to ${where}: ${withErrorName(error).message}; the ranks go on, and that text is lost`,
    )
  }
  const tolerant = (where: StreamName): Writable =>
    new Writable({
      write: (bytes: Buffer, _encoding, done) =>
        tryWrite(targets[where], bytes, (error) => {
          if (error !== undefined) warn({ where, error })
          done()
        }),
    })
  const output = new Output({ ...targets, stdout: tolerant('stdout'), stderr: tolerant('stderr') }, style, warn)
  return output
}

export function outputStyle(
  options: Pick<LaunchOptions, 'label' | 'timestamp' | 'outputDirectory'>,
  size: number,
  targets: OutputTargets & { readonly stdout: { readonly isTTY?: boolean } },
  environment: NodeJS.ProcessEnv,
): OutputStyle {
  return {
    size,
    label: options.label ?? size > 1,
    colour: { stdout: wantsColour(targets.stdout, environment), stderr: wantsColour(targets.stderr, environment) },
    timestamp: options.timestamp,
    directory: options.outputDirectory,
    interactive: targets.stdout.isTTY === true,
  }
}

/** Streams wait while more bytes than this are queued. */
const HIGH_WATER_MARK = 256 * 1024

const NEWLINE = 0x0a
const LINE_END = Buffer.from('\n')

export class Sink {
  readonly #stream: Writable
  readonly #onBroken: (error: NodeJS.ErrnoException) => void
  #queue: Buffer[] = []
  #queued = 0
  #writing = false
  #broken = false
  /** The rank that has written the last line, if that is unfinished. Undefined also if its writer has left. */
  owner: object | undefined
  #isAtLineStart = true
  #waiting: (() => void)[] = []

  /** @param onBroken called once, when the stream cannot be written any more. Later output is thrown away. */
  constructor(stream: Writable, onBroken: (error: NodeJS.ErrnoException) => void) {
    this.#stream = stream
    this.#onBroken = onBroken
  }

  /** Queues `bytes`. Another writer's unfinished line is ended first. */
  write(writer: object, bytes: Buffer): void {
    if (bytes.length === 0) return
    if (!this.#isAtLineStart && this.owner !== writer) this.#enqueue(LINE_END)
    this.#isAtLineStart = bytes.at(-1) === NEWLINE
    this.owner = this.#isAtLineStart ? undefined : writer
    this.#enqueue(bytes)
  }

  leave(writer: object): void {
    if (this.owner === writer) this.owner = undefined
  }

  /** Resolves when no more than the high water mark is queued. */
  async room(): Promise<void> {
    while (this.#queued > HIGH_WATER_MARK) await this.#change()
  }

  async idle(): Promise<void> {
    while (this.#queued > 0) await this.#change()
  }

  #change(): Promise<void> {
    return new Promise((resolve) => this.#waiting.push(resolve))
  }

  #enqueue(bytes: Buffer): void {
    this.#queue.push(bytes)
    this.#queued += bytes.length
    this.#pump()
  }

  #pump(): void {
    if (this.#writing || this.#queue.length === 0) return
    const bytes = Buffer.concat(this.#queue.splice(0))
    this.#writing = true
    const done = (error?: Error) => {
      if (error) this.#break(error)
      // Of a broken stream, another error may follow.
      if (!this.#broken) this.#stream.off('error', this.#break)
      this.#writing = false
      this.#queued -= bytes.length
      this.#pump()
      for (const resolve of this.#waiting.splice(0)) resolve()
    }
    if (this.#broken) return queueMicrotask(done)
    this.#stream.on('error', this.#break)
    tryWrite(this.#stream, bytes, done)
  }

  readonly #break = (error: NodeJS.ErrnoException): void => {
    if (this.#broken) return
    this.#broken = true
    this.#onBroken(error)
  }
}

/** Colours that can be read on light and dark backgrounds: cyan, green, yellow, magenta, blue and their bright forms. */
const COLOURS = [36, 32, 33, 35, 34, 96, 92, 93, 95, 94] as const

/** The label of a rank, `[3] `. It is never padded, so that `grep '^\[3\]'` finds it. */
export function formatLabel(rank: number, colour: boolean): string {
  return colour ? `\x1b[${COLOURS[rank % COLOURS.length]}m[${rank}]\x1b[39m ` : `[${rank}] `
}

/** Whether labels on `stream` are coloured. FORCE_COLOR and NO_COLOR decide, otherwise whether it is a terminal. */
export function wantsColour(stream: Writable & { readonly isTTY?: boolean }, environment: NodeJS.ProcessEnv): boolean {
  const forced = environment['FORCE_COLOR']
  if (forced !== undefined) return forced !== '0' && forced !== 'false'
  if ((environment['NO_COLOR'] ?? '') !== '' || environment['TERM'] === 'dumb') return false
  return stream.isTTY === true
}

/** @param continues the first byte is in the middle of a line */
export function prefixLines(prefix: Buffer, bytes: Buffer, continues: boolean): Buffer {
  const starts = continues || bytes.length === 0 ? [] : [0]
  for (let at = bytes.indexOf(NEWLINE); at !== -1 && at + 1 < bytes.length; at = bytes.indexOf(NEWLINE, at + 1))
    starts.push(at + 1)
  const result = Buffer.allocUnsafe(bytes.length + starts.length * prefix.length)
  let from = 0
  let to = 0
  for (const start of starts) {
    to += bytes.copy(result, to, from, start)
    to += prefix.copy(result, to)
    from = start
  }
  bytes.copy(result, to, from)
  return result
}

const LONGEST_HELD = 2 ** 20
/** Milliseconds after which a terminal shows an unfinished line, which may be a question. */
const PROMPT_DELAY = 100

interface RankStreamOptions {
  readonly sink: Sink
  readonly prefix: (() => Buffer) | undefined
  /** The output is on a terminal, where a person may have to answer. */
  readonly interactive: boolean
  /** If only one rank writes: its bytes pass as they come. Both of its streams name the same object. */
  readonly onlyRank?: object | undefined
}

export class RankStream {
  readonly #options: RankStreamOptions
  readonly #writer: object
  #held: Buffer[] = []
  #heldBytes = 0
  #prompt: NodeJS.Timeout | undefined

  constructor(options: RankStreamOptions) {
    this.#options = options
    this.#writer = options.onlyRank ?? this
  }

  /** Resolves when the next chunk may come. One call at a time. */
  push(chunk: Buffer): Promise<void> {
    const { sink, onlyRank, interactive } = this.#options
    const end = onlyRank === undefined ? chunk.lastIndexOf(NEWLINE) + 1 : chunk.length
    this.#hold(chunk.subarray(0, end))
    if (end > 0) this.#flush()
    this.#hold(chunk.subarray(end))
    if (this.#heldBytes > LONGEST_HELD || sink.owner === this.#writer) this.#flush()
    // A progress bar adds to its line more often than that.
    else if (this.#heldBytes > 0 && interactive)
      this.#prompt ??= setTimeout(() => {
        this.#prompt = undefined
        if (sink.owner === undefined) this.#flush()
      }, PROMPT_DELAY)
    return sink.room()
  }

  /** The stream has ended. An unfinished line with a prefix is ended too, so that the next prefix begins a line. */
  end(): void {
    const { sink, prefix } = this.#options
    if (prefix !== undefined && (this.#heldBytes > 0 || sink.owner === this.#writer)) this.#hold(LINE_END)
    this.#flush()
    sink.leave(this.#writer)
  }

  #hold(bytes: Buffer): void {
    if (bytes.length > 0) this.#held.push(bytes)
    this.#heldBytes += bytes.length
  }

  #flush(): void {
    clearTimeout(this.#prompt)
    this.#prompt = undefined
    const { sink, prefix } = this.#options
    const bytes = this.#held.length === 1 ? (this.#held[0] as Buffer) : Buffer.concat(this.#held)
    this.#held = []
    this.#heldBytes = 0
    const isContinued = sink.owner === this.#writer
    sink.write(this.#writer, prefix === undefined ? bytes : prefixLines(prefix(), bytes, isContinued))
  }
}
