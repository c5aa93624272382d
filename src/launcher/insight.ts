/**
 * The launcher's side of `--stats`, `--trace` and `--watch`: collects what the ranks record, and makes of it a table,
 * a file or a view of the running job. Loaded only when one of them is asked for.
 */
import { accessSync, appendFileSync, constants, existsSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import { Writable } from 'node:stream'
import { gzipSync } from 'node:zlib'
import { makeDirectory } from '../directories.ts'
import { withErrorName } from '../errors.ts'
import { jsonOf } from '../globals.ts'
import type { Batch } from '../insight/record.ts'
import { computeStatistics, formatTime, renderStatistics, type Statistics } from '../insight/statistics.ts'
import { joinRecordings, Recording, type TimedCall, type Timeline } from '../insight/timeline.ts'
import { counted } from '../text.ts'
import type { LaunchRequest } from './launch-job.ts'
import type { OutputTargets } from './output.ts'
import type { Plan } from './plan.ts'

/** Calls of a job that are recorded: they take some 200 MB in the launcher. */
const CALLS = 1_000_000
const FEWEST = 10_000

export class Insight {
  /** The same job, whose ranks record what they do. */
  readonly request: LaunchRequest
  #recordings: readonly Recording[]
  #restarts = 0
  readonly #watch: LiveFigures | undefined

  constructor(request: LaunchRequest) {
    if (request.options.trace !== undefined) prepareTrace(request.options.trace, request.targets.stderr)
    this.#recordings = createRecordings(request.plan)
    const limit = String(Math.max(FEWEST, Math.floor(CALLS / this.#recordings.length)))
    const applications = request.options.applications.map((application) => ({
      ...application,
      environment: { ...application.environment, ZMPI_RECORD: limit },
    }))
    if (request.options.watch)
      this.#watch = new LiveFigures(request.targets, () => this.statistics(), request.environment)
    this.request = {
      ...request,
      targets: this.#watch?.targets ?? request.targets,
      options: { ...request.options, applications },
      onRestart: (plan) => {
        this.#recordings = createRecordings(plan)
        this.#restarts++
      },
      onRecorded: (rank: number, batch: Batch) => this.#recordings[rank]?.add(batch, performance.now()),
    }
  }

  statistics(timeline = this.#timeline()): Statistics {
    return { ...computeStatistics(timeline), ...(this.#restarts === 0 ? {} : { restarts: this.#restarts }) }
  }

  /** The job is over: writes the trace. Returns what is to be printed. */
  finish(): string {
    this.#watch?.stop()
    const timeline = this.#timeline()
    const statistics = this.statistics(timeline)
    const { trace, stats, applications } = this.request.options
    const title = applications.map(({ program, arguments: words }) => [program, ...words].join(' ')).join(' : ')
    const text = stats ? renderStatistics(statistics) : ''
    if (trace === undefined) return text
    try {
      if (trace.endsWith('.html')) writeFileSync(trace, renderPage(title, timeline, statistics))
      else {
        writeFileSync(trace, '')
        for (const piece of renderTraceEvents(timeline)) appendFileSync(trace, piece)
      }
      return `${text}zmpirun: the trace is in ${trace}\n`
    } catch (error) {
      return `${text}zmpirun: the trace cannot be written: ${withErrorName(error).message}\n`
    }
  }

  #timeline(): Timeline {
    return joinRecordings(this.#recordings.filter(({ started }) => started > 0))
  }
}

/** Makes the directory of the trace. If the file cannot be written, the user learns that now, not after a job of hours. */
function prepareTrace(path: string, stderr: Writable): void {
  try {
    makeDirectory(dirname(path))
    // With the slash, a file is not taken for a directory.
    accessSync(existsSync(path) ? path : `${dirname(path)}/`, constants.W_OK)
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    stderr.write(`zmpirun: warning: --trace ${path} cannot be written (${code}); name a place where you can write\n`)
  }
}

function createRecordings({ placements }: Plan): Recording[] {
  const hosts = [...new Set(placements.map(({ host }) => host))]
  return placements.map(({ host }, rank) => new Recording(rank, hosts.indexOf(host)))
}

const SECOND = 1000
const MINUTE = 60_000
/** The figures of a job with many calls take a while: so long is the pause, as a multiple of that. */
const REST = 10

/** The figures of the running job: on a terminal below what the ranks print, once a second, elsewhere one line a minute. */
export class LiveFigures {
  readonly targets: OutputTargets
  readonly #statistics: () => Statistics
  readonly #terminal: (Writable & { readonly columns?: number; readonly rows?: number }) | undefined
  readonly #log: Writable
  readonly #started = performance.now()
  #timer: NodeJS.Timeout | undefined
  #table = ''
  /** Whether the last thing on the terminal is a whole line. */
  #isAtLineStart = true

  constructor(targets: OutputTargets, statistics: () => Statistics, environment: NodeJS.ProcessEnv) {
    this.#statistics = statistics
    this.#log = targets.stderr
    // A terminal that is called dumb cannot move its cursor.
    const isTerminal = (targets.stderr as { isTTY?: boolean }).isTTY === true && environment['TERM'] !== 'dumb'
    this.#terminal = isTerminal ? targets.stderr : undefined
    this.targets =
      this.#terminal === undefined
        ? targets
        : { ...targets, stderr: this.#above(targets.stderr), stdout: this.#above(targets.stdout) }
    this.#wait(this.#terminal === undefined ? MINUTE : SECOND)
  }

  stop(): void {
    clearTimeout(this.#timer)
    this.#erase()
  }

  #wait(milliseconds: number): void {
    this.#timer = setTimeout(() => this.#show(), milliseconds).unref()
  }

  #show(): void {
    const start = performance.now()
    const statistics = this.#statistics()
    if (this.#terminal === undefined) {
      this.#log.write(summary(statistics, (start - this.#started) / 1000))
      return this.#wait(MINUTE)
    }
    this.#erase()
    this.#table = fit(renderStatistics(statistics), this.#terminal)
    this.#draw()
    this.#wait(Math.max(SECOND, REST * (performance.now() - start)))
  }

  #erase(): void {
    const lines = this.#table.split('\n').length - 1
    if (lines > 0) this.#terminal?.write(`\u001b[${lines}A\r\u001b[J`)
    this.#table = ''
  }

  #draw(): void {
    if (!this.#isAtLineStart) this.#table = ''
    // A terminal of gVisor hangs at an empty text.
    if (this.#table !== '') this.#terminal?.write(this.#table)
  }

  /** A stream whose text appears above the table. */
  #above(target: Writable): Writable {
    if ((target as { isTTY?: boolean }).isTTY !== true) return target
    const stream = new Writable({
      write: (chunk: Buffer, _encoding, done) => {
        const table = this.#table
        this.#erase()
        target.write(chunk, done)
        this.#isAtLineStart = chunk.at(-1) === 0x0a
        this.#table = table
        this.#draw()
      },
    })
    target.once('error', (error) => stream.destroy(error))
    return Object.assign(stream, { isTTY: true })
  }
}

function fit(text: string, { columns = 80, rows = 24 }: { readonly columns?: number; readonly rows?: number }): string {
  const lines = text.trimEnd().split('\n')
  const shown = lines.length < rows ? lines : [...lines.slice(0, rows - 2), `… ${lines.length - rows + 2} more lines`]
  return shown.map((line) => `${line.length < columns ? line : `${line.slice(0, columns - 2)}…`}\n`).join('')
}

/** `zmpirun: after 61 s: 81 % own work, 15 % waiting, 4 % moving data; receive at heat.ts:31: rank 0 sends …` */
function summary({ ranks, places, restarts = 0 }: Statistics, seconds: number): string {
  const total = ranks.reduce((sum, rank) => sum + rank.total, 0)
  const share = (name: 'work' | 'waiting' | 'moving'): string =>
    `${Math.round((100 * ranks.reduce((sum, rank) => sum + rank[name], 0)) / Math.max(total, 1e-9))} %`
  const [worst] = places
  const where = worst === undefined ? '' : `; ${worst.operation} at ${worst.place}: ${worst.cause}`
  return `zmpirun: after ${formatTime(seconds)}${restarts === 0 ? '' : ` and ${counted(restarts, 'restart')}`}: ${share('work')} own work, ${share('waiting')} waiting, ${share('moving')} moving data${where}\n`
}

/** Several calls have these facts in common: operation, place, communicator, world rank of the peer (−1: none), tag. */
type CallKind = readonly [operation: string, place: string, communicator: string, peer: number, tag: number]

/** Both the compiler's output and the joined files lie three folders deep, beside `src`. */
function sourceOf(name: string): string {
  return readFileSync(new URL(`../../../src/insight/${name}`, import.meta.url), 'utf8')
}

/** The page is one file, which needs no network. Calls are columns of differences, because browsers read a page slowly. */
export function renderPage(title: string, timeline: Timeline, statistics: Statistics): string {
  const { facts, events } = packTimeline(timeline)
  const parts: Record<string, string> = {
    TITLE: escapeText(title),
    FACTS: escapeJson({ ...facts, title, statistics }),
    EVENTS: gzipSync(events, { level: 1 }).toString('base64'),
    VIEWER: sourceOf('viewer.js'),
  }
  return sourceOf('page.html').replaceAll(/"?__([A-Z]+)__"?/g, (whole, name: string) => parts[name] ?? whole)
}

/** Calls of all ranks one after the other, and what their numbers refer to. */
function packTimeline({ ranks, transfers, collectives }: Timeline): {
  readonly facts: object
  readonly events: Buffer
} {
  const all: TimedCall[] = ranks.flatMap(({ calls }) => calls)
  const kinds: CallKind[] = []
  const known = new Map<string, number>()
  const columns = {
    /** Since the call before. */
    start: new Float32Array(all.length),
    duration: new Float32Array(all.length),
    waited: new Float32Array(all.length),
    bytes: new Float32Array(all.length),
    count: new Uint32Array(all.length),
    kind: new Uint32Array(all.length),
    /** Of a message the call at its other end, of a collective its number; −1: unknown. Less the call's own number. */
    link: Int32Array.from(all, (_, index) => -1 - index),
    blamed: new Int32Array(all.length),
  }
  let clock = 0
  for (const [index, call] of all.entries()) {
    const kind: CallKind = [call.operation, call.place, call.communicator, call.peer ?? -1, call.tag]
    const key = kind.join('\n')
    let number = known.get(key)
    if (number === undefined) known.set(key, (number = kinds.push(kind) - 1))
    call.index = index
    const passed = Math.fround(rounded(call.start - clock))
    columns.start[index] = passed
    clock += passed
    columns.duration[index] = rounded(call.end - call.start)
    columns.waited[index] = rounded(call.waited)
    columns.bytes[index] = call.bytes
    columns.count[index] = call.count
    columns.kind[index] = number
    columns.blamed[index] = call.blamed ?? -1
  }
  for (const { send, receive } of transfers) {
    columns.link[send.index] = receive.index - send.index
    columns.link[receive.index] = send.index - receive.index
  }
  for (const [number, calls] of collectives.entries())
    for (const { index } of calls.values()) columns.link[index] = number - index
  const facts = {
    kinds,
    calls: all.length,
    ranks: ranks.map(({ rank, start, end, calls, spans }) => ({ rank, start, end, calls: calls.length, spans })),
    traffic: trafficOf(ranks),
  }
  return { facts, events: Buffer.concat(Object.values(columns).map((column) => Buffer.from(column.buffer))) }
}

/** To an eighth of a microsecond, so that the last bits are 0 and take no room in the page. */
function rounded(milliseconds: number): number {
  return Math.round(milliseconds * 8192) / 8192
}

function trafficOf(ranks: Timeline['ranks']): (readonly [number, number, number, number])[] {
  const pairs = new Map<string, [number, number, number, number]>()
  for (const { rank, calls } of ranks)
    for (const { operation, peer, count, bytes } of calls) {
      if (operation !== 'send' || peer === undefined || count === 0) continue
      const key = `${rank} ${peer}`
      const pair = pairs.get(key) ?? [rank, peer, 0, 0]
      pair[2] += count
      pair[3] += bytes
      pairs.set(key, pair)
    }
  return [...pairs.values()]
}

function escapeText(text: string): string {
  return text.replaceAll('&', '&amp;').replaceAll('<', '&lt;')
}

/** For an element whose text is JSON: no `<` can end it. */
function escapeJson(value: unknown): string {
  return jsonOf(value).replaceAll('<', String.raw`\u003c`)
}

/** Of the Trace Event Format, which Perfetto and Chrome's tracing page open: `ph` is the kind, `tid` the lane, `ts` the time in µs. */
type TraceEvent = Readonly<Record<string, unknown>>

/** Lanes of the program's own spans lie beside those of the calls. */
const SPANS = 1_000_000
const PIECE = 2 ** 20

/** The text in pieces: all of it may be longer than a string can be. */
export function* renderTraceEvents(timeline: Timeline): Generator<string> {
  let piece = '{"displayTimeUnit":"ms","traceEvents":['
  let separator = '\n'
  for (const event of traceEvents(timeline)) {
    // All ranks are threads of one process, so that a collective can stand above them as one band.
    piece += separator + jsonOf({ pid: 1, ...event })
    separator = ',\n'
    if (piece.length < PIECE) continue
    yield piece
    piece = ''
  }
  yield `${piece}\n]}\n`
}

function* traceEvents({ ranks, transfers, collectives }: Timeline): Generator<TraceEvent> {
  yield { name: 'process_name', ph: 'M', args: { name: 'zmpi' } }
  for (const { rank, calls, spans } of ranks) {
    yield { name: 'thread_name', ph: 'M', tid: rank, args: { name: `rank ${rank}` } }
    yield { name: 'thread_sort_index', ph: 'M', tid: rank, args: { sort_index: 2 * rank } }
    for (const call of calls)
      yield {
        name: call.operation,
        ph: 'X',
        cat: 'zmpi',
        tid: rank,
        ts: microseconds(call.start),
        dur: microseconds(call.end - call.start),
        args: callFacts(call),
      }
    if (spans.length === 0) continue
    const tid = SPANS + rank
    yield { name: 'thread_name', ph: 'M', tid, args: { name: `rank ${rank}: program` } }
    yield { name: 'thread_sort_index', ph: 'M', tid, args: { sort_index: 2 * rank + 1 } }
    for (const { name, start, duration } of spans)
      yield duration === 0
        ? { name, ph: 'i', s: 't', cat: 'program', tid, ts: microseconds(start) }
        : { name, ph: 'X', cat: 'program', tid, ts: microseconds(start), dur: microseconds(duration) }
  }
  let id = 0
  for (const { source, destination, send, receive } of transfers) {
    const arrow = { name: 'message', cat: 'message', id: ++id }
    yield { ...arrow, ph: 's', tid: source, ts: microseconds(send.called) }
    yield { ...arrow, ph: 'f', bp: 'e', tid: destination, ts: microseconds(Math.max(send.called, receive.end)) }
  }
  for (const calls of collectives) {
    const all = [...calls.values()]
    const [first] = all
    if (first === undefined || all.length < 2) continue
    const band = { name: `${first.operation} on ${first.communicator}`, cat: 'collective', id: ++id }
    yield { ...band, ph: 'b', ts: microseconds(Math.min(...all.map(({ called }) => called))) }
    yield { ...band, ph: 'e', ts: microseconds(Math.max(...all.map(({ end }) => end))) }
  }
}

function callFacts(call: TimedCall): Record<string, unknown> {
  const { place, communicator, peer, tag, bytes, count, waited, blamed } = call
  return {
    place,
    communicator,
    ...(peer === undefined ? {} : { peer, tag }),
    ...(bytes > 0 ? { bytes } : {}),
    ...(count > 1 ? { calls: count } : {}),
    ...(blamed === undefined ? {} : { 'waited ms': Number(waited.toFixed(3)), 'waited for rank': blamed }),
  }
}

function microseconds(milliseconds: number): number {
  return Math.round(milliseconds * 1e6) / 1e3
}
