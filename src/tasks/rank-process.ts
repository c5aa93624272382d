/** A rank of a started pool, as the pool's own process sees it: it turns the orders of the dealer into messages, and back. */
import { readSync } from 'node:fs'
import { createServer, type Server, type Socket } from 'node:net'
import { MpiError } from '../errors.ts'
import { descriptorOf } from '../node-internals.ts'
import { LARGE, SLICE, takeFirst, type Enclosure } from '../protocol/enclosure.ts'
import type { FileOffer } from '../transport/shared-memory/memory-file.ts'
import type { Dealer } from './dealer.ts'
import { Flag, lastingPart, Topic, PoolConnection, writeTo, type Exchange } from './pool-connection.ts'
import { reviveThrown, reviveUncaught, type Thrown } from './thrown.ts'
import { encodeRecord, type Item } from './values.ts'
import type { Death, Piece, Readiness, Reply, Worker } from './work.ts'

/** Milliseconds in which a rank ends by itself. Then it gets a signal. */
export const GRACE = 250
/** Seconds from SIGTERM to SIGKILL after a task was given up. Many libraries listen to SIGTERM, but no listener runs while a task computes. */
const STUCK_GRACE = 1
/** For so many milliseconds after a message of a rank, the pool assumes that the rank does not compute. */
const FRESH = 1
/** Milliseconds for which the pool polls for the result of a short task. */
const POLL_TIME = 0.1

/** Milliseconds for which the pool reads from a rank that has ended. One that SIGKILL cannot end keeps its socket open. */
const LAST_READ = 1000

/** Milliseconds after which the pool replaces a rank that has lacked a task. The module may have that task again by then. */
const OUTDATED_TIME = 5000

/** A rank sends this when it has loaded the module. */
export interface Loaded {
  readonly tasks: readonly string[]
  /** The file for large values. */
  readonly file: FileOffer | undefined
  /** It has opened the file of the queue. */
  readonly hasQueue: boolean
}

/** A rank uses these parts of its pool. */
interface RankOwner {
  readonly dealer: Dealer
  /** The module. */
  readonly file: string
  readonly limits: { readonly concurrency: number }
  say(text: string): void
  sharesQueue(tasks: readonly string[]): boolean
}

export class RankProcess implements Worker {
  readonly name: string
  readonly isCaller = false
  readonly places: number
  /** Resolves with the names of its tasks when it has loaded the module. */
  readonly ready: Promise<readonly string[]>
  #resolve: (names: readonly string[] | Promise<never>) => void = () => {}
  /** It will never be ready. */
  reject: (error: unknown) => void = () => {}
  readonly #pool: RankOwner
  readonly #kill: (mostGrace: number) => void
  readonly connection: PoolConnection
  readonly rank: number
  taker: number | undefined
  /** The names of its tasks, as soon as it has loaded the module. */
  tasks: readonly string[] | undefined
  readonly #server: Server
  #socket: Socket | undefined
  /** Bytes for a rank that has not connected. If it is on another host, it asks for them. */
  readonly #unsent: Buffer[] = []
  #answer: ((pieces: readonly Buffer[]) => void) | undefined
  /** Bytes that it has sent from another host. */
  #received = 0
  /** Sends a piece that waits for the rank's answer, because the pool could not withdraw it from the rank. */
  #sendHeld: (() => void) | undefined
  #heardAt = 0
  /** Its latest order was a piece. */
  #hasNewPiece = false
  /** It has ended without reading all. */
  #hasUnread = false
  /** The error that ends its process. */
  #uncaught: Death['uncaught']
  hasReplied = false
  /** The pool has ended it. */
  isEnded = false

  /** @param address where it connects, if it is on this host */
  constructor(pool: RankOwner, rank: number, address: string, kill: (mostGrace: number) => void) {
    this.name = `rank ${rank}`
    this.places = pool.limits.concurrency
    this.rank = rank
    this.connection = new PoolConnection(
      'pool',
      (bytes, length) => this.#write(bytes, length),
      (kind, id, number, value) => this.#hear(kind, id, number, value),
    )
    this.#pool = pool
    this.#kill = kill
    this.ready = new Promise((resolve, reject) => {
      this.#resolve = resolve
      this.reject = reject
    })
    this.#server = createServer((socket) => {
      this.#server.close()
      this.#socket = socket.unref()
      socket.on('data', (bytes: Buffer) => this.connection.receive(bytes)).on('error', () => (this.#hasUnread = true))
      for (const bytes of this.#unsent.splice(0)) writeTo(socket, bytes)
    })
    // In a worker of node:cluster, the primary would listen otherwise.
    this.#server
      .on('error', () => {})
      .listen({ path: address, exclusive: true })
      .unref()
  }

  get isFar(): boolean {
    return this.#socket === undefined
  }

  send(
    id: number,
    { task, isCall, items, encoded, longestRest }: Piece,
    _isLimited: boolean,
    mayCompute: boolean,
  ): void {
    const number = this.tasks?.indexOf(task) ?? -1
    if (number < 0) this.#refuseTask(task)
    const isHeld = mayCompute && !this.connection.canWithdraw && performance.now() - this.#heardAt > FRESH
    const kind = isCall ? Topic.call : Topic.items
    const record = encoded ?? encodeRecord(isCall ? items[0] : { items, longestRest })
    // A held piece is copied now, so that its call fails if there is no memory. Later, nothing would catch that error.
    const write = isHeld
      ? this.connection.prepare(kind, id, number, record)
      : () => this.connection.sendRecord(kind, id, number, record)
    const send = (): void => {
      this.#sendHeld = undefined
      this.#expectResult()
      write()
      this.#hasNewPiece = true
    }
    if (!isHeld) return send()
    this.#sendHeld = send
    this.ask()
  }

  #refuseTask(task: string): never {
    const replace = (): void => this.#pool.dealer.ready(this, { awaiting: [], isFull: true })
    setTimeout(replace, OUTDATED_TIME).unref()
    const next = 'next: export it again, which the pool notices by itself, or restart this program'
    throw new Error(`${this.name} has no task ${task}, because the module has changed since the pool started; ${next}`)
  }

  permit(count: number): void {
    this.#expectResult()
    this.#tell(Topic.take, 0, count)
  }

  /** If calls wait for a place, ranks stay busy while the pool sleeps. To poll would then only take time from them and from the program. */
  #expectResult(): void {
    const { dealer } = this.#pool
    if (dealer.demand.size <= dealer.places) this.connection.expect(POLL_TIME)
  }

  withdraw(): boolean {
    const isHeld = this.#sendHeld !== undefined
    this.#sendHeld = undefined
    return isHeld || this.connection.withdraw()
  }

  leave(id: number): void {
    this.#tell(Topic.leave, id)
  }

  ask(): void {
    this.#tell(Topic.ask)
  }

  warn(text: string): void {
    this.#pool.say(`${this.name} ${text}`)
  }

  /** It ends by itself, unless it computes. */
  end(isStuck = false): void {
    if (this.isEnded) return
    this.isEnded = true
    this.#tell(Topic.end)
    setTimeout(this.#kill, GRACE, isStuck ? STUCK_GRACE : Infinity).unref()
  }

  #tell(kind: number, id = 0, number = 0): void {
    this.connection.send(kind, id, number)
    this.#hasNewPiece = false
  }

  #write(bytes: Buffer, length: number): void {
    if (this.#socket !== undefined) {
      if (!writeTo(this.#socket, bytes, length)) this.#hasUnread = true
      return
    }
    this.#unsent.push(lastingPart(bytes, 0, length))
    this.#flush()
  }

  /** Answers a rank that waits for bytes, if there are any. */
  #flush(): void {
    const answer = this.#answer
    if (answer === undefined || this.#unsent.length === 0) return
    this.#answer = undefined
    answer(takeFirst(this.#unsent, SLICE))
  }

  exchange({ reply, offset }: Exchange, answer: (bytes: Enclosure, isUrgent?: boolean) => void): void {
    if (reply.pieces === undefined) {
      // The program may compute for the rest of this turn of the event loop.
      this.#answer = (pieces) => answer({ pieces, file: reply.file }, true)
      return this.#flush()
    }
    answer({})
    // A rank that dies takes the file of a request with it. The bytes after that gap mean nothing.
    if (offset !== this.#received) return
    for (const bytes of reply.pieces as readonly Buffer[]) {
      this.#received += bytes.length
      this.connection.receive(bytes)
    }
  }

  /** Without the lost message, the dealer cannot know the state of this rank. */
  #endUnreadable(error: unknown): void {
    const how = `sent what the pool could not read (${error instanceof Error ? error.message : String(error)})`
    this.#pool.dealer.died(this, how)
    this.connection.close()
    this.warn(`${how}, so the pool ends it`)
    this.end()
  }

  #hear(kind: number, id: number, number: number, read: () => unknown): void {
    const { dealer, file } = this.#pool
    this.hasReplied ||= kind <= Topic.reply
    let value: unknown
    try {
      value = read()
    } catch (error) {
      const reply = unreadReply(kind, number, error as Error)
      return reply === undefined ? this.#endUnreadable(error) : dealer.replied(this, id, reply)
    }
    if (this.places > 1) this.#heardAt = performance.now()
    switch (kind) {
      case Topic.result:
      case Topic.resultAndNext: {
        const takesNext = kind === Topic.resultAndNext
        return dealer.replied(this, id, { results: [value], time: number, thrown: undefined, isLast: true, takesNext })
      }
      case Topic.last:
      case Topic.reply:
        return dealer.replied(this, id, value as Reply)
      case Topic.ready:
        return dealer.ready(this, value as Readiness)
      case Topic.reacts:
        this.#sendHeld?.()
        return dealer.reacted(this)
      case Topic.loaded: {
        // It comes too late: another attempt has taken its place.
        if (this.isEnded) return
        const { tasks, file: offer, hasQueue } = value as Loaded
        // A file is empty for a moment while it is copied.
        if (tasks.length === 0)
          return this.reject(
            new TypeError(`${file} exports no function, so the pool has no tasks; export each of them by itself`),
          )
        if (offer !== undefined) this.connection.openFile(offer)
        if (hasQueue && this.#pool.sharesQueue(tasks)) this.taker = this.rank
        this.tasks = tasks
        return this.#resolve(tasks)
      }
      case Topic.failed:
        void reviveThrown(value as Thrown).then((error) => this.reject(endOf(loadingFailure(file, error), error)))
    }
  }

  noteUncaught(item: Item): void {
    this.#uncaught = reviveUncaught(item)
  }

  /** Its process has ended while it loaded the module. The end of its job does not overtake this reason. */
  rejectAsDead(text: string): void {
    const failure = Promise.resolve(this.#uncaught).then((facts) => Promise.reject(endOf(text, facts?.cause)))
    // If `ready` has rejected already, nobody else handles it.
    failure.catch(() => {})
    this.#resolve(failure)
  }

  /** Its process has ended. Resolves when all that it had sent was read. */
  async ended(): Promise<Death> {
    const socket = this.#socket
    // The socket has an error before it closes, if the rank has left something unread.
    if (socket?.closed === false) {
      const limit = setTimeout(() => setImmediate(() => socket.destroy()), LAST_READ).unref()
      await new Promise((resolve) => socket.once('close', resolve))
      clearTimeout(limit)
    }
    this.connection.collect()
    return { hasBegun: !(this.#hasNewPiece && this.#hasUnread), uncaught: this.#uncaught }
  }

  /** Blocks this thread until the process has ended, if it is on this host. @param deadline by `performance.now()` */
  blockUntilEnded(deadline: number): void {
    const [bytes, word] = [Buffer.allocUnsafe(LARGE), new Int32Array(new SharedArrayBuffer(4))]
    while (this.#socket !== undefined && performance.now() < deadline)
      try {
        if (readSync(descriptorOf(this.#socket), bytes) === 0) return
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') return
        Atomics.wait(word, 0, 0, 1)
      }
  }

  /** Nobody may connect any more. */
  close(): void {
    this.#server.close()
  }
}

/** Makes a reply from the head of a message whose value the pool cannot read. Returns undefined if the message is no reply. */
function unreadReply(kind: number, number: number, unread: Error): Reply | undefined {
  const reply = { results: [], time: 0, thrown: undefined, unread, isLast: kind !== Topic.reply }
  if (kind === Topic.result || kind === Topic.reply) return reply
  if (kind === Topic.resultAndNext) return { ...reply, takesNext: true }
  if (kind !== Topic.last) return undefined
  return { ...reply, takesNext: (number & Flag.takesNext) > 0, isFull: (number & Flag.isFull) > 0 }
}

/** Says why a module does not load. zmpi compiles TypeScript without the settings of the project. */
function loadingFailure(file: string, error: unknown): string {
  if (!(error instanceof Error)) return `${file} does not load: ${String(error)}`
  const { code, name, message } = error as NodeJS.ErrnoException
  const isCompiling = /^(SyntaxError|ERR_MODULE_NOT_FOUND|ERR_UNKNOWN_FILE_EXTENSION|ERR_IMPORT_A)/.test(code ?? name)
  const advice =
    '; if it needs decorators, JSX or tsconfig.json, compile it, or start this program by node --import tsx'
  return `${file} does not load: ${message}${isCompiling && /\.[cm]?tsx?$/.test(file) ? advice : ''}`
}

/** It is true if the pool does not start, but not if a single rank cannot be replaced. */
export const ALL_ENDED = 'the ranks of the pool have ended: '

export function endOf(how: string, cause?: unknown): MpiError {
  const facts = cause === undefined ? {} : { cause }
  return new MpiError('ERR_LAUNCH', ALL_ENDED + how, facts)
}
