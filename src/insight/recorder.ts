/**
 * Records what a rank does, when zmpirun was asked for `--stats`, `--trace` or `--watch`. Otherwise this file is not even
 * loaded, so it costs nothing. It is loaded while the library itself is, and so imports nothing of it.
 *
 * `record` replaces the operations of all communicators by ones that also note when they were called and when they ended. The time in which
 * a rank waits begins when the program has nothing more to do after the call: a microtask that the call starts runs just then.
 */
import { subscribe } from 'node:diagnostics_channel'
import { PerformanceObserver } from 'node:perf_hooks'
import type { CartesianCommunicator, Communicator } from '../comm/communicator.ts'
import type { Part } from '../comm/packing.ts'
import { isPromise } from '../globals.ts'
import type { Message } from '../p2p/receive.ts'
import { encodeCalls, FIELDS, FIRST_COLLECTIVE, RECORDED } from './record.ts'
import type { Batch, CommunicatorFacts, RecordedOperation } from './record.ts'

/** Calls in a batch, and milliseconds after which one is sent although it is not full. */
const BATCH = 2048
const INTERVAL = 250
/** The same while a rank waits and does nothing else. */
const INTERVAL_OF_WAITING = 1000
/** Calls of one kind that are shorter, and follow each other as closely, become one entry of up to `RUN` ms. */
const QUICK = 0.02
const RUN = 0.5
/** Entries among which a call of the same kind is looked for. */
const LATELY = 4
/** To find the place of a call takes some 10 µs. So after each search this many times its duration passes without one. */
const REST = 50

type Method = (this: Communicator, ...values: readonly unknown[]) => unknown

/** `zmpi/shared` publishes it on the channel `zmpi.wait`. */
interface PublishedWait {
  readonly operation: RecordedOperation
  readonly communicator: Communicator
  /** Resolves when the wait is over. */
  readonly change: Promise<void>
}

interface Launcher {
  /** With `now` the message is written when the call returns. */
  say(message: { readonly type: 'recorded'; readonly batch: Batch }, now: boolean): void
  /** Calls `write` when communication ends, while `say` still works. */
  atLast(write: () => void): void
}

/** @param site tells where in the program the present call is @param limit further calls are only counted */
export function record(communicators: object, launcher: Launcher, site: () => string | undefined, limit: number): void {
  const send = (batch: Batch, isLast: boolean): void => launcher.say({ type: 'recorded', batch }, isLast)
  const recorder = new Recorder(send, site, limit)
  launcher.atLast(() => recorder.flush(true))
  const methods = communicators as Record<string, Method>
  /** Puts in the place of a method one that gets its communicator, its arguments, and a function that runs it. */
  const replace = (
    name: string,
    instead: (communicator: Communicator, values: readonly unknown[], run: () => unknown) => unknown,
  ): void => {
    const method = methods[name] as Method
    methods[name] = function (this: Communicator, ...values: unknown[]): unknown {
      return instead(this, values, () => method.apply(this, values))
    }
  }
  replace('send', (communicator, [value, destination, options], run) => {
    const tag = options === undefined ? 0 : tagOf(options, 'tag', 0)
    return recorder.watch('send', communicator, rankOf(destination), tag, lengthOf(value), run)
  })
  // Only a whole message tells where it came from.
  const { receiveMessage } = methods
  replace('receive', (communicator, [source, options]) => {
    const run = (): unknown => receiveMessage?.call(communicator, source, options, 'receive')
    return recorder.watch('receive', communicator, rankOf(source), tagOf(options), 0, run, 'value')
  })
  /** The source and the options follow each other, from this argument on. */
  for (const [name, operation, at] of [
    ['receiveMessage', 'receive', 0],
    ['receiveInto', 'receive', 1],
    ['probe', 'probe', 0],
  ] as const)
    replace(name, (communicator, values, run) =>
      recorder.watch(operation, communicator, rankOf(values[at]), tagOf(values[at + 1]), 0, run),
    )
  for (const [name, at] of [
    ['sendReceive', 0],
    ['sendReceiveInto', 1],
  ] as const)
    replace(name, (communicator, values, run) => {
      const [value, destination, source, options] = values.slice(at)
      // The send is a call of its own, which ends at once: the time belongs to the receive.
      const sent = [rankOf(destination), tagOf(options, 'sendTag', 0), lengthOf(value)] as const
      void recorder.watch('send', communicator, ...sent, () => SETTLED)
      return recorder.watch('receive', communicator, rankOf(source), tagOf(options, 'receiveTag', 0), 0, run)
    })
  replace('messages', (communicator, [source, options], run) => {
    const messages = run() as AsyncIterableIterator<Message<unknown>>
    const next = messages.next.bind(messages)
    messages.next = () =>
      recorder.watch('receive', communicator, rankOf(source), tagOf(options), 0, next) as ReturnType<typeof next>
    return messages
  })
  // With a part of an array, a collective calls itself for contiguous memory.
  let isWithin = false
  // Those of a grid belong to each grid: see `making`.
  for (const name of RECORDED.slice(FIRST_COLLECTIVE, RECORDED.indexOf('exchange')))
    replace(name, (communicator, values, run) => {
      if (isWithin) return run()
      const bytes = Math.max(lengthOf(values[0]), lengthOf(values[1]))
      isWithin = true
      try {
        return recorder.watch(name, communicator, -1, 0, bytes, run)
      } finally {
        isWithin = false
      }
    })
  replace('duplicate', (communicator, [call], run) => {
    const { reportedCall } = Object(call) as { readonly reportedCall?: string }
    const name = RECORDED.find((each) => reportedCall?.startsWith(`${each}(`))
    return recorder.making(name ?? 'duplicate', communicator, run)
  })
  for (const name of ['split', 'splitByHost', 'subset', 'cartesian'] as const)
    replace(name, (communicator, _, run) => recorder.making(name, communicator, run))
  subscribe('zmpi.wait', (message) => {
    const { operation, communicator, change } = message as PublishedWait
    recorder.watch(operation, communicator, -1, 0, 0, () => change)
  })
}

function rankOf(argument: unknown): number {
  return typeof argument === 'number' ? argument : -1
}

function tagOf(options: unknown, name = 'tag', otherwise = -1): number {
  const tag = (options as Record<string, unknown> | undefined)?.[name]
  return typeof tag === 'number' ? tag : otherwise
}

const SETTLED = Promise.resolve()

interface Pending {
  readonly operation: number
  readonly place: number
  readonly communicator: Communicator
  peer: number
  tag: number
  bytes: number
  readonly called: number
  start: number
  /** When the call has returned its promise; 0 once the program has nothing to do but wait for it. */
  returned: number
  /** 0 until a message has come or was received. A collective counts at once, because its ranks are matched by their calls. */
  count: number
}

/** A communicator as the recorder knows it. `made`: how many were made from it. */
interface KnownCommunicator {
  readonly index: number
  readonly id: string
  made: number
}

class Recorder {
  readonly #send: (batch: Batch, isLast: boolean) => void
  readonly #findPlace: () => string | undefined
  readonly #numbers = new Float64Array(BATCH * FIELDS)
  #length = 0
  #left: number
  #dropped = 0
  #places: string[] = []
  /** Numbers of places, by their text. */
  readonly #known = new Map<string, number>()
  /** The latest place of each kind of call. */
  readonly #latest = new Map<number, number>()
  #nextSearch = 0
  #communicators: CommunicatorFacts[] = []
  readonly #numbersOf = new WeakMap<Communicator, KnownCommunicator>()
  #count = 0
  #spans: Batch['spans'][number][] = []
  readonly #observer: PerformanceObserver
  /** Added to `performance.now()`, this is the host's monotonic clock. */
  readonly #offset = clockOffset()
  /** When the program could begin: Node's own start is no work of it. */
  readonly #started = performance.now() + this.#offset
  /** Its start makes the first call leave at once: the job may be short. */
  #sentAt = -Infinity
  #pending: Pending | undefined
  /** Calls after which the program is still computing. */
  #begun: Pending[] = []
  #timer: NodeJS.Timeout | undefined

  constructor(send: (batch: Batch, isLast: boolean) => void, findPlace: () => string | undefined, limit: number) {
    this.#findPlace = findPlace
    this.#send = send
    this.#left = limit
    this.#observer = new PerformanceObserver((list) => this.#note(list.getEntries()))
    this.#observer.observe({ entryTypes: ['mark', 'measure'] })
  }

  /**
   * Communicators are made in the same order on all ranks of their parent: so an id needs no message.
   * @param name tells apart the communicators that one call makes, if their own names do not
   */
  making(operation: RecordedOperation, parent: Communicator, run: () => unknown, name: string = operation): unknown {
    const made = this.watch(operation, parent, -1, 0, 0, run) as Promise<Communicator | undefined>
    const { id } = this.#communicator(parent)
    const number = ++this.#communicator(parent).made
    return made.then((communicator) => {
      if (communicator === undefined) return undefined
      this.#introduce(communicator, `${id}/${name}${number}:${communicator.name}`)
      if ('shift' in communicator) this.#recordGrid(communicator as CartesianCommunicator)
      return communicator
    })
  }

  /** The operations of a grid belong to each grid. */
  #recordGrid(grid: CartesianCommunicator): void {
    const subgrid = grid.subgrid.bind(grid)
    grid.subgrid = (kept) => {
      // The subgrids of one call have the same name, but other coordinates.
      const line = grid.coordinates.map((coordinate, dimension) => (kept.includes(dimension) ? '*' : coordinate))
      return this.making('subgrid', grid, () => subgrid(kept), `subgrid[${line.join()}]`) as ReturnType<typeof subgrid>
    }
    const neighbours = grid.dimensions.flatMap((_, dimension) => Object.values(grid.shift(dimension)))
    const operations = grid as unknown as Record<string, Method>
    for (const [sent, operation] of (['exchange', 'exchangeInto'] as const).entries()) {
      const original = operations[operation] as Method
      operations[operation] = (...values) => {
        const lengths = neighbours.map((rank, side) => (rank < 0 ? 0 : lengthOf((values[sent] as unknown[])?.[side])))
        const bytes = lengths.reduce((sum, length) => sum + length, 0)
        // Its sends are calls of their own, which end at once. No other message has this tag.
        for (const [side, rank] of neighbours.entries())
          if (rank >= 0) void this.watch('send', grid, rank, -1, lengths[side] ?? 0, () => SETTLED)
        return this.watch(operation, grid, -1, 0, bytes, () => original.call(grid, ...values))
      }
    }
  }

  /** Notes an operation when its promise is settled. `select` names what the program gets. More promises would delay every message. */
  watch(
    operation: RecordedOperation,
    communicator: Communicator,
    peer: number,
    tag: number,
    bytes: number,
    run: () => unknown,
    select?: 'value',
  ): unknown {
    const code = RECORDED.indexOf(operation)
    const called = performance.now()
    const place = this.#place(code, peer, tag, called)
    const result = run()
    if (!isPromise(result)) return result
    const returned = performance.now()
    // The first call of a rank also starts its communication, for which no other rank is to blame.
    const start = this.#count === 0 ? returned : called
    const count = code < FIRST_COLLECTIVE ? 0 : 1
    const pending: Pending = { operation: code, place, communicator, peer, tag, bytes, called, start, returned, count }
    this.#pending = pending
    this.#timer ??= setTimeout(() => this.flush(false), INTERVAL).unref()
    const followed = result.then(
      (value: unknown) => {
        pending.count = 1
        this.#ended(pending, value)
        return select === undefined ? value : (value as Message<unknown>)[select]
      },
      (error: unknown) => {
        this.#ended(pending, undefined)
        throw error
      },
    )
    // The program may go on computing after a call that it does not await: that is no waiting.
    if (this.#begun.push(pending) === 1) void SETTLED.then(this.#awaited)
    return followed
  }

  /** The program has nothing more to do: the time since its calls have returned was its own. */
  readonly #awaited = (): void => {
    const now = performance.now()
    for (const pending of this.#begun) {
      pending.start += now - pending.returned
      pending.returned = 0
    }
    this.#begun = []
  }

  /** Notes an operation that has ended, with what its result says of the message. */
  #ended(pending: Pending, result: unknown): void {
    if (this.#pending === pending) this.#pending = undefined
    const isMessage = pending.operation !== 0 && pending.operation < FIRST_COLLECTIVE
    if (isMessage && typeof result === 'object' && result !== null) {
      // An iterator's result has the message in its value.
      const { value, done } = result as Partial<IteratorResult<Message<unknown>>>
      const status = ((done === false ? value : result) ?? {}) as Partial<Message<unknown>>
      if (typeof status.source === 'number' && typeof status.tag === 'number') {
        pending.peer = status.source
        pending.tag = status.tag
        pending.bytes = status.bytes ?? pending.bytes
      }
    }
    this.#add(pending)
  }

  #add(pending: Pending): void {
    const { operation, returned, bytes, count } = pending
    const numbers = this.#numbers
    const at = this.#length
    this.#write(pending, returned === 0 ? performance.now() : returned, numbers, at)
    const [start = 0, end = 0] = numbers.subarray(at + 6, at + 8)
    // Messages go to and fro, so a call of the same kind may be some entries back. Collectives are matched by their order.
    const oldest = Math.max(0, at - (operation < FIRST_COLLECTIVE ? LATELY : 1) * FIELDS)
    for (let last = at - FIELDS; end - start < QUICK && last >= oldest; last -= FIELDS) {
      if (!isSameKind(numbers, last, at)) continue
      if (start - (numbers[last + 7] as number) >= QUICK || end - (numbers[last + 6] as number) >= RUN) break
      numbers[last + 5] = (numbers[last + 5] as number) + bytes
      numbers[last + 7] = end
      numbers[last + 8] = (numbers[last + 8] as number) + count
      return
    }
    if (this.#left === 0) {
      this.#dropped++
      return
    }
    this.#left--
    this.#length += FIELDS
    if (this.#length === numbers.length || performance.now() - this.#sentAt > INTERVAL) this.flush(false)
  }

  #write(call: Pending, end: number, numbers: Float64Array, at: number): void {
    numbers[at] = call.operation
    numbers[at + 1] = call.place
    numbers[at + 2] = this.#communicator(call.communicator).index
    numbers[at + 3] = call.peer
    numbers[at + 4] = call.tag
    numbers[at + 5] = call.bytes
    numbers[at + 6] = call.start + this.#offset
    numbers[at + 7] = end + this.#offset
    numbers[at + 8] = call.count
    numbers[at + 9] = call.called + this.#offset
  }

  /** The number of the place where the program has made this call, or the latest one of its kind. */
  #place(code: number, peer: number, tag: number, now: number): number {
    const kind = code + RECORDED.length * ((peer + 1) * 1024 + (tag & 1023))
    const latest = this.#latest.get(kind)
    if (latest !== undefined && now < this.#nextSearch) return latest
    const text = this.#findPlace() ?? 'zmpi'
    let place = this.#known.get(text)
    if (place === undefined) {
      place = this.#known.size
      this.#known.set(text, place)
      this.#places.push(text)
    }
    this.#latest.set(kind, place)
    const end = performance.now()
    this.#nextSearch = end + REST * (end - now)
    return place
  }

  #communicator(communicator: Communicator): KnownCommunicator {
    return this.#numbersOf.get(communicator) ?? this.#introduce(communicator, communicator.name)
  }

  #introduce(communicator: Communicator, id: string): KnownCommunicator {
    const own = { index: this.#count++, id, made: 0 }
    this.#numbersOf.set(communicator, own)
    this.#communicators.push({ id, rank: communicator.rank })
    return own
  }

  #note(entries: readonly { readonly name: string; readonly startTime: number; readonly duration: number }[]): void {
    for (const { name, startTime, duration } of entries)
      if (this.#left === 0) this.#dropped++
      else {
        this.#left--
        this.#spans.push({ name, start: startTime + this.#offset, duration })
      }
  }

  flush(isLast: boolean): void {
    clearTimeout(this.#timer)
    this.#timer = undefined
    this.#note(this.#observer.takeRecords())
    const now = performance.now()
    const pending = this.#pending
    // The launcher can show what a rank waits for only if it is told.
    if (pending !== undefined && !isLast) this.#timer = setTimeout(() => this.flush(false), INTERVAL_OF_WAITING).unref()
    const last = new Float64Array(pending === undefined ? 0 : FIELDS)
    if (pending !== undefined) this.#write(pending, now, last, 0)
    const batch: Batch = {
      pending: encodeCalls(last),
      calls: encodeCalls(this.#numbers.subarray(0, this.#length)),
      places: this.#places,
      communicators: this.#communicators,
      spans: this.#spans,
      dropped: this.#dropped,
      started: this.#started,
      now: now + this.#offset,
    }
    this.#length = 0
    this.#places = []
    this.#communicators = []
    this.#spans = []
    this.#dropped = 0
    this.#sentAt = now
    this.#send(batch, isLast)
  }
}

/** The process may lose its core between the readings of both clocks. That makes a difference too small, so the largest one is right. */
function clockOffset(): number {
  return Math.max(...Array.from({ length: 3 }, () => Number(process.hrtime.bigint()) / 1e6 - performance.now()))
}

function isSameKind(numbers: Float64Array, one: number, other: number): boolean {
  for (let field = 0; field < 5; field++) if (numbers[one + field] !== numbers[other + field]) return false
  return true
}

/** Bytes of a typed array or a text; 0 where it would take work to find out. */
function lengthOf(value: unknown): number {
  if (ArrayBuffer.isView(value)) return value.byteLength
  if (typeof value === 'object' && value !== null && 'strides' in value) {
    const { array, length } = value as Part
    return length * array.BYTES_PER_ELEMENT
  }
  return typeof value === 'string' ? value.length : 0
}
