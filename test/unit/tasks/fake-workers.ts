/** Workers for the tests of the dealer. They do nothing by themselves, so a test decides the order of all events. */
import { mock } from 'node:test'
import { keepPlace, takeCall } from '../../../src/tasks/call-queue.ts'
import type { Dealer } from '../../../src/tasks/dealer.ts'
import { createRemotes, type Remote } from '../../../src/tasks/remotes.ts'
import { codec } from '../../../src/tasks/values.ts'
import type { Piece, Reply, Worker } from '../../../src/tasks/work.ts'
import type { FakeRooms } from './fake-rooms.ts'

/** A worker that answers when the test says so. */
export class FakeWorker implements Worker {
  readonly rank: number
  readonly name: string
  isCaller = false
  readonly places: number
  readonly taker: number | undefined
  readonly dealer: Dealer
  /** What it runs, by id. */
  readonly pieces = new Map<number, Piece>()
  isEnded = false
  /** It was ended while it computed, so it gets SIGKILL soon. */
  isStuck = false
  /** It has been asked whether it reacts, and has not answered. */
  isAsked = false
  /** Milliseconds that each piece takes. */
  time = 100
  /** It begins no piece, so the dealer can take the latest one back. */
  isComputing = false
  /** It has been told to leave the items that it has not started. */
  isLeaving = false
  readonly warnings: string[] = []

  constructor(dealer: Dealer, name: string, places = 1, taker?: number) {
    this.dealer = dealer
    this.rank = Number(name.split(' ')[1])
    this.name = name
    this.places = places
    this.taker = taker
    if (taker === undefined) dealer.add(this)
  }

  get oldest(): Piece | undefined {
    return [...this.pieces.values()][0]
  }

  send(id: number, piece: Piece): void {
    // It throws as a real worker does.
    codec.encode(piece.items)
    this.pieces.set(id, piece)
  }

  withdraw(): boolean {
    return this.isComputing && this.pieces.delete([...this.pieces.keys()].at(-1) ?? 0)
  }

  leave(): void {
    this.isLeaving = true
  }

  warn(text: string): void {
    this.warnings.push(text)
  }

  /** The tasks of its pieces have returned promises. */
  awaits(): void {
    this.dealer.ready(this, { awaiting: [...this.pieces.keys()], isFull: false })
  }

  ask(): void {
    this.isAsked = true
  }

  end(isStuck: boolean): void {
    this.isEnded = true
    this.isStuck = isStuck
  }

  /** Answers its oldest piece, or a part of it, as the test says. */
  reply({ results = [], thrown, isLast = true }: Partial<Reply>): void {
    const [id = 0] = this.pieces.keys()
    if (isLast) this.pieces.delete(id)
    this.dealer.replied(this, id, { results, time: this.time, thrown, isLast })
  }

  /** Answers its oldest piece with what it got. */
  answer(isFull = false, takesNext = false): void {
    this.finish(isFull, takesNext)()
  }

  /** The same, but the dealer gets the reply only when the returned function is called. */
  finish(isFull: boolean, takesNext: boolean): () => void {
    const [id = 0] = this.pieces.keys()
    const { items = [], isCall } = this.oldest ?? {}
    const results = items.map((item) => (isCall === true ? (item as unknown[])[0] : item))
    this.pieces.delete(id)
    const reply = { results, time: this.time, thrown: undefined, isLast: true, isFull, takesNext }
    return () => this.dealer.replied(this, id, reply)
  }
}

export const TASKS = ['task', 'other']

/** A worker that takes calls from the queue when the test says so. */
export class Taker extends FakeWorker {
  readonly #rooms: FakeRooms
  permits = 0

  constructor(dealer: Dealer, rooms: FakeRooms, rank: number, places = 1) {
    super(dealer, `rank ${rank}`, places, rank)
    this.#rooms = rooms
    dealer.add(this)
  }

  permit(count: number): void {
    this.permits += count
  }

  /** Uses one permit, without telling. Returns the first argument of the call. */
  take(): unknown {
    const call = takeCall(this.#rooms, this.taker ?? 0)
    if (call === undefined) return undefined
    this.permits--
    this.pieces.set(call.id, { task: TASKS[call.task] ?? '', isCall: true, items: [call.values] })
    return (call.values as unknown[])[0]
  }

  /** Answers its oldest piece, and keeps the place if further calls wait. */
  override finish(isFull: boolean): () => void {
    const takesNext = !isFull && this.oldest?.isCall === true && keepPlace(this.#rooms, this.taker ?? 0)
    if (takesNext) this.permits++
    return super.finish(isFull, takesNext)
  }

  /** Runs all that it gets, one after the other. Returns the first argument or item of each piece. */
  runAll(): unknown[] {
    const order: unknown[] = []
    for (;;) {
      if (this.pieces.size === 0 && this.permits > 0 && this.take() === undefined) this.giveBack()
      if (this.pieces.size === 0 && this.permits === 0) return order
      if (this.pieces.size === 0) continue
      order.push(this.oldest?.items.flat()[0])
      this.answer()
    }
  }

  /** It has found no call for its permits. It returns them, without telling, unless a call has come meanwhile. */
  leavePlace(): void {
    if (!keepPlace(this.#rooms, this.taker ?? 0, this.permits)) this.permits = 0
  }

  giveBack(): void {
    this.leavePlace()
    this.awaits()
  }
}

type Task = Remote<(value: unknown) => unknown>

export function tasksOf(dealer: Dealer, limits = {}): { task: Task; other: Task } {
  return createRemotes(TASKS, dealer, limits) as { task: Task; other: Task }
}

/** Mocks the timers and stops the clock. By a real clock, a short pause of this process would make a timer late, and delay a timeout. */
export function stopTime(): void {
  mock.timers.enable({ apis: ['setTimeout', 'setInterval'] })
  const now = performance.now()
  performance.now = () => now
}

export function restoreTime(): void {
  mock.timers.reset()
  // Its prototype has the real one.
  Reflect.deleteProperty(performance, 'now')
}

export const codeOf = (error: unknown): unknown => (error as { readonly code?: unknown }).code
