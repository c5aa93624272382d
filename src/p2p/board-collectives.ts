/**
 * Collectives of all ranks of one host over their board (see transport/shared-memory/board). One call runs at a time, in the order in which
 * the calls were made. A call publishes records on the board, and reads those of the other ranks in the same order.
 *
 * A rank polls for a record for a moment. Then it posts a receive, which the board completes. So timeouts, departures, mismatches and
 * deadlock reports work as they do for messages.
 */
import { MpiError } from '../errors.ts'
import type { SharedBoard } from '../transport/transport.ts'
import { byteLengthOf, type TypedArray } from '../wire/types.ts'
import type { Disagreement } from './disagreement.ts'
import { callFacts, causeOfLoss, waitText, type CallSite, type CallSites, type Cause, type Scope } from './operation.ts'
import type { Inbox } from './inbox.ts'
import { EntryList } from './matching.ts'
import type { Departures } from './peer.ts'
import { PostedReceive } from './receive.ts'
import type { Limits, Supervise } from './waits.ts'

export interface Round {
  readonly context: number
  readonly call: number
  readonly signature: number
  readonly operation: string
  readonly scope: Scope
  readonly limits: Limits | undefined
  readonly site: CallSite | undefined
}

interface BoardServices {
  readonly receive: (receive: PostedReceive, limits: Limits | undefined) => Promise<unknown>
  readonly inbox: Inbox
  readonly disagreement: Disagreement
  readonly supervise: Supervise
  readonly departures: Departures
  readonly sites: CallSites
}

interface BoardWait {
  readonly rank: number
  readonly receive: PostedReceive
  /** The condition that ends the wait. Without one, the next record of `rank` ends it. */
  readonly isOver: (() => boolean) | undefined
}

/**
 * The signature with which a rank waits for a record. No message has it. Ranks that have disagreed before may make one call partly by
 * messages. Such a message must not count as the record.
 */
const ofRecord = (signature: number): number => -signature

/** Waits for records of other ranks. Each wait is a posted receive, which is completed when the record is there. */
class BoardWaits {
  readonly #services: BoardServices
  #waits: BoardWait[] = []

  constructor(services: BoardServices) {
    this.#services = services
  }

  get isEmpty(): boolean {
    return this.#waits.length === 0
  }

  /** Resolves when a rank's next record is there, or `isOver` returns true. */
  begin(
    { context, call, signature, operation, scope, limits, site }: Round,
    rank: number,
    isOver?: () => boolean,
  ): Promise<unknown> {
    const process = scope.processes[rank] ?? rank
    const receive = new PostedReceive(
      context,
      process,
      call,
      'nothing',
      undefined,
      ofRecord(signature),
      scope,
      operation,
    )
    receive.site = site
    this.#waits.push({ rank, receive, isOver })
    return this.#services.receive(receive, limits)
  }

  /** Ends the waits whose record is there. Returns true if there was any. `signatureOf`: of a rank's record for a call, if it is there. */
  serve(signatureOf: (rank: number, call: number) => number | undefined): boolean {
    if (this.#waits.length === 0) return false
    let any = false
    const left: BoardWait[] = []
    for (const wait of this.#waits) {
      const { rank, receive, isOver } = wait
      const signature = isOver === undefined ? signatureOf(rank, receive.tag) : isOver() ? receive.signature : undefined
      if (signature === undefined) left.push(wait)
      else if (this.#services.inbox.fulfil(receive, signature)) any = true
    }
    this.#waits = left
    return any
  }

  withdraw(): void {
    for (const { receive } of this.#waits) this.#services.inbox.cancel(receive)
    this.#waits = []
  }
}

/** Numbers of calls have 31 bits. */
const MASK = 0x7fff_ffff
/** A rank that never waits tells once in so many calls how far it is. A number that is 2^30 calls old would seem to lie ahead. */
const TELLING_PERIOD = 2 ** 20

type CallOnBoard = Pick<Round, 'call' | 'signature'>

/**
 * Notices ranks that call different collectives. Every record carries the number and the signature of its call, and every
 * rank tells how many collectives it has entered. If a record does not fit the call here, `Disagreement` asks its rank.
 *
 * Invariant: when a rank tells that it has entered a call, all its records for earlier calls are on the board. To save time, it tells
 * so only when it polls for an operation that waits, not at every call.
 */
class MismatchDetector {
  readonly #board: SharedBoard
  readonly #disagreement: Disagreement
  /** The latest call about which each rank was asked. */
  readonly #asked: number[] = []
  #context = 0
  #called = 0
  #entered = 0
  /** True once a call has failed here. Records for it stay unread. */
  #hasFailed = false

  constructor(board: SharedBoard, disagreement: Disagreement) {
    this.#board = board
    this.#disagreement = disagreement
  }

  /** A collective is called, on the board or by messages. */
  called(context: number, call: number): void {
    this.#context = context
    this.#called = (call + 1) & MASK
  }

  /** Tells which calls this rank has entered. After a failure it tells nothing more, so the others wait until they learn how it has ended. */
  say(current: CallOnBoard | undefined): void {
    if (this.#hasFailed) return
    const entered = current === undefined ? this.#called : current.call
    if (entered === this.#entered) return
    this.#entered = entered
    this.#board.enter(entered)
  }

  failed(): void {
    this.#hasFailed = true
  }

  isDue(rank: number, { call, signature }: CallOnBoard): boolean {
    const records = this.#board.of(rank)
    return records.call === call && records.signature === signature
  }

  signature(rank: number, call: number): number | undefined {
    const records = this.#board.of(rank)
    const hasEntered = isAhead(this.#board.entered(rank), call)
    if (this.#board.hasNext(rank)) {
      if (records.call === call) return records.signature
      if (isAhead(records.call, call)) this.#suspect(rank, call)
    } else if (hasEntered) this.#suspect(rank, call)
    return undefined
  }

  /**
   * Checks a rank's next record, if there is one. A record for an earlier call is left over from a failure, or shows a
   * mismatch. Returns true if the record was removed. Then another one may be there.
   */
  inspect(rank: number, current: CallOnBoard | undefined): boolean {
    const records = this.#board.of(rank)
    if (!this.#board.hasNext(rank)) return false
    const { call } = records
    if (call === current?.call) {
      if (!this.isDue(rank, current)) this.#suspect(rank, call)
    } else if (isAhead(current?.call ?? this.#called, call)) {
      if (this.#hasFailed) {
        this.#board.take(rank)
        return true
      }
      this.#suspect(rank, call)
    }
    return false
  }

  #suspect(rank: number, call: number): void {
    if (this.#asked[rank] === call) return
    this.#asked[rank] = call
    this.#disagreement.suspected(rank, this.#context, call)
  }
}

/** True if one call comes after another. Numbers of calls begin again at 0. */
export function isAhead(call: number, other: number): boolean {
  const ahead = (call - other) & MASK
  return ahead > 0 && ahead <= MASK >> 1
}

/** If calls do not wait, the event loop gets a turn after so many ms. The clock is read only once in so many calls. */
const TURN = 1
const UNTIMED = 64

class CallQueue {
  #isTaken = false
  readonly #queue = new EntryList<() => void>()
  readonly #supervise: Supervise
  #taken = 0
  #turned = 0

  constructor(watch: Supervise) {
    this.#supervise = watch
  }

  get isFree(): boolean {
    return !this.#isTaken && this.#queue.size === 0
  }

  /** Starts a call while the queue is free. Returns a promise only if the event loop must get a turn first. */
  take(): Promise<void> | undefined {
    this.#isTaken = true
    if (++this.#taken % UNTIMED !== 0 || performance.now() - this.#turned < TURN) return undefined
    return this.#letLoopTurn()
  }

  /** Apart from `take`, because a function with closures costs each call their context. */
  #letLoopTurn(): Promise<void> {
    return new Promise((resolve) => {
      setImmediate(() => {
        this.#turned = performance.now()
        resolve()
      })
    })
  }

  /** Calls `start` and resolves when it is this call's turn. Rejects if `limits` end the call before. */
  wait(start: () => void, limits: Limits | undefined, error: (cause: Cause) => Error): Promise<void> {
    return new Promise((resolve, reject) => {
      let release: (() => void) | undefined
      const begin = (): void => {
        this.#queue.remove(begin)
        release?.()
        this.#isTaken = true
        start()
        resolve()
      }
      this.#queue.add(begin)
      if (limits === undefined) return
      release = this.#supervise(limits, (cause) => {
        this.#queue.remove(begin)
        reject(error(cause))
      })
    })
  }

  pass(): void {
    this.#isTaken = false
    if (this.#queue.size > 0) this.#queue.first?.()
  }
}

/** The collectives' `Board`, which describes the methods. */
export class BoardCollectives {
  readonly rank: number
  readonly size: number
  readonly pieceBytes: number
  readonly #board: SharedBoard
  readonly #services: BoardServices
  readonly #mismatches: MismatchDetector
  readonly #waits: BoardWaits
  readonly #queue: CallQueue
  /** The call that has its turn. */
  #round: Round | undefined = undefined
  #shown: (() => void) | undefined = undefined

  constructor(board: SharedBoard, services: BoardServices) {
    this.rank = board.own
    this.size = board.size
    this.pieceBytes = board.pieceBytes
    this.#board = board
    this.#services = services
    this.#waits = new BoardWaits(services)
    this.#mismatches = new MismatchDetector(board, services.disagreement)
    this.#queue = new CallQueue(services.supervise)
    board.serve = () => this.serve()
    for (let rank = 0; rank < this.size; rank++) if (services.departures.of(rank) !== undefined) board.left(rank)
  }

  exchange(piece: TypedArray | undefined): Promise<void> | undefined {
    const room = this.publish(piece)
    return room === undefined ? this.records() : room.then(() => this.records())
  }

  draft<A extends TypedArray>(like: A): A {
    return this.#board.draft(like)
  }

  get vectors(): SharedBoard['vectors'] {
    return this.#board.vectors
  }

  publish(piece: TypedArray | undefined, reader?: number): Promise<void> | undefined {
    const bytes = piece === undefined ? 0 : byteLengthOf(piece)
    if (this.#board.hasRoomSoon(bytes)) return this.#publish(piece, reader)
    return this.#roomLater(bytes).then(() => this.#publish(piece, reader))
  }

  record(rank: number): Promise<unknown> | undefined {
    if (this.#board.hasSoon(rank) && this.#mismatches.isDue(rank, this.#current())) return undefined
    return this.#wait(rank)
  }

  records(): Promise<void> | undefined {
    const round = this.#current()
    for (let rank = 0; rank < this.size; rank++)
      if (rank !== this.rank && !(this.#board.hasSoon(rank) && this.#mismatches.isDue(rank, round)))
        return this.#missing(rank)
    return undefined
  }

  view<A extends TypedArray>(rank: number, like: A): A {
    this.#check(rank, byteLengthOf(like))
    return this.#board.of(rank).view(like)
  }

  read(rank: number, target: TypedArray): void {
    this.#check(rank, byteLengthOf(target))
    this.#board.of(rank).read(target)
  }

  take(rank: number): void {
    this.#board.take(rank)
  }

  takeAll(): void {
    for (let rank = 0; rank < this.size; rank++) if (rank !== this.rank) this.#board.take(rank)
  }

  giveBack(): void {
    this.#board.giveBack()
  }

  get progress(): number {
    return this.#board.progress
  }

  /** True if this call and all later ones use the board, on all ranks. The number of attempts is alike on all ranks. */
  adopts(attempt: number, context: number, call: number): boolean {
    const isUsed = this.#board.adopts(attempt)
    if (isUsed) this.#mismatches.called(context, call - 1)
    return isUsed
  }

  called(context: number, call: number): void {
    if (call % TELLING_PERIOD === 0) this.#mismatches.say(this.#round)
    this.#mismatches.called(context, call)
  }

  begin(round: Round): Promise<void> | undefined {
    if (this.#queue.isFree) {
      this.#round = round
      return this.#queue.take()
    }
    return this.#beginLater(round)
  }

  fail(round: Round, error: unknown): Promise<never> {
    if (this.#round === round) {
      this.#mismatches.failed()
      this.#waits.withdraw()
      this.end()
    }
    return Promise.reject(error)
  }

  get isIdle(): boolean {
    return this.#queue.isFree
  }

  end(): void {
    this.#round = undefined
    this.#queue.pass()
  }

  absence(reader?: number): MpiError | undefined {
    for (let rank = reader ?? 0; rank < (reader ?? this.size - 1) + 1; rank++) {
      const departure = this.#services.departures.of(rank)
      if (departure === undefined || rank === this.rank) continue
      return this.#error(this.#current(), rank, causeOfLoss(rank, departure))
    }
    return undefined
  }

  /** Resolves when all other ranks have noticed everything that was published here. */
  concluded(): Promise<void> {
    if (this.#isShown()) return Promise.resolve()
    return new Promise((resolve) => {
      this.#shown = resolve
      this.#board.isAwaited = true
    })
  }

  serve(): boolean {
    const board = this.#board
    board.look()
    this.#mismatches.say(this.#round)
    let any = this.#waits.serve(this.#signatureOf)
    for (let rank = 0; rank < this.size; rank++)
      if (rank !== this.rank && this.#mismatches.inspect(rank, this.#round)) any = true
    if (this.#shown !== undefined && this.#isShown()) {
      this.#shown()
      this.#shown = undefined
      any = true
    }
    board.isAwaited = !this.#waits.isEmpty || this.#shown !== undefined
    return any
  }

  departed(rank: number): void {
    this.#board.left(rank)
    this.serve()
  }

  giveUp(): void {
    this.#shown?.()
    this.#shown = undefined
  }

  #beginLater(round: Round): Promise<void> {
    const start = (): void => {
      this.#round = round
    }
    return this.#queue.wait(start, round.limits, (cause) => {
      // Its records will be missing on the board.
      this.#mismatches.failed()
      return this.#error(round, this.rank === 0 ? 1 : 0, cause)
    })
  }

  readonly #signatureOf = (rank: number, call: number): number | undefined => {
    const signature = this.#mismatches.signature(rank, call)
    return signature && ofRecord(signature)
  }

  #isShown(): boolean {
    this.#board.wait()
    for (let rank = 0; rank < this.size; rank++)
      if (rank !== this.rank && this.#services.departures.of(rank) === undefined && !this.#board.isSeenBy(rank))
        return false
    return true
  }

  /** The error of a call that waits for another rank. Its text says where the call was made. */
  #error({ operation, call: tag, context, scope, site }: Round, rank: number, cause: Cause): MpiError {
    const waiting = { operation, tag, context, scope, site, source: scope.processes[rank] ?? rank }
    return waitText(waiting, cause, '', this.#services.sites.of(waiting))
  }

  #wait(rank: number, isOver?: () => boolean): Promise<unknown> {
    this.#board.isAwaited = true
    return this.#waits.begin(this.#current(), rank, isOver)
  }

  #current(): Round {
    if (this.#round === undefined) throw new Error('bug: no collective has begun on the board')
    return this.#round
  }

  #check(rank: number, due: number): void {
    const there = rank === this.rank ? due : this.#board.of(rank).bytes
    if (there === due) return
    const { operation, scope } = this.#current()
    const text = `${operation}: rank ${rank} has published ${there} bytes where ${due} are due`
    throw new MpiError('ERR_PROTOCOL', text, { ...callFacts(operation, scope), peer: rank })
  }

  /** Waits for the next records of the ranks from `first` on, as far as they are missing. */
  #missing(first: number): Promise<void> {
    const round = this.#current()
    const waits: Promise<unknown>[] = []
    for (let rank = first; rank < this.size; rank++)
      if (rank !== this.rank && !(this.#board.hasNext(rank) && this.#mismatches.isDue(rank, round)))
        waits.push(this.#wait(rank))
    return waits.length === 1 ? (waits[0] as Promise<void>) : Promise.all(waits).then(() => undefined)
  }

  #publish(piece: TypedArray | undefined, reader: number | undefined): undefined {
    const { call, signature } = this.#current()
    this.#board.publish(call, signature, piece, reader)
  }

  async #roomLater(bytes: number): Promise<void> {
    while (!this.#hasRoom(bytes)) {
      const { slowest } = this.#board
      // If another rank becomes the slowest meanwhile, this wait ends and one for that rank begins.
      await this.#wait(slowest, () => this.#hasRoom(bytes) || this.#board.slowest !== slowest)
    }
  }

  /** Asks the others to wake this rank when they have made room, because it may sleep by then. */
  #hasRoom(bytes: number): boolean {
    this.#board.wait()
    return this.#board.hasRoom(bytes)
  }
}
