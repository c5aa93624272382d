/**
 * Deals the calls and maps of a program to workers. Knows neither processes nor messages.
 *
 * Works come from sources: the calls of each task are one source, and each map is one. Sources take turns. Some items of a map travel
 * together: see `Paces`.
 *
 * No call waits at a worker while another one is free. A worker gets a work when it has a free place. If it runs several tasks at once, it
 * gets the next one when the latest one has returned a promise, because a task that computes would keep the next one from starting. A
 * worker may also compute unnoticed: in a task after an `await`, or in a timer. Then it is late, and other workers get its works.
 *
 * If workers share a `CallQueue` with the dealer, the next calls wait there, and these workers take them themselves: see `Takers`.
 */
import { onAbort } from '../abort.ts'
import { MpiError } from '../errors.ts'
import { LONGEST_DELAY } from '../globals.ts'
import { LinkedList } from '../linked-list.ts'
import { ranksText } from '../text.ts'
import type { CallQueue } from './call-queue.ts'
import { Demand } from './demand.ts'
import { Paces } from './paces.ts'
import { Takers } from './takers.ts'
import { nameValue } from './thrown.ts'
import { afterReplies, errorOf, restOf, WorkerState } from './work.ts'
import type { Death, Readiness, Reply, Source, Work, Worker } from './work.ts'

/** For each place, the queue holds so many calls of a task, and as many more as a worker does in so many milliseconds. */
const [QUEUED, QUEUE_TIME] = [2, 1]
/** Milliseconds for which the dealer puts uncopied arguments into the queue before the event loop gets a turn. */
const FILL_TIME = 10
/** Milliseconds that a task has to end after it was given up. */
const GRACE = 250
/** Milliseconds between two checks whether workers are late. */
const CHECK_TIME = 10
/** The dealer asks a watched worker every so many milliseconds whether it reacts. The worker has to answer one of so many questions. */
const [STEP, STEPS] = [1000, 5]
const SILENT = `did not react for ${(STEPS * STEP) / 1000} s`
const BLOCKED = `${SILENT}, although it runs no task; look for a timer or a callback that computes. The pool replaces the rank as soon as a waiting call is given up`

export class Dealer {
  readonly demand: Demand
  readonly #workers = new Map<Worker, WorkerState>()
  /** Sources that may have works, in turn. */
  readonly #line = new LinkedList<Source>()
  /** Those of them that are calls. They are few, but a program may have thousands of maps. No `Set`: see linked-list.ts. */
  readonly #calls: Source[] = []
  /** Works whose worker has died, or has not begun them. */
  readonly #again = new Set<Work>()
  readonly #paces = new Paces()
  #takers: Takers | undefined
  /** Maps have their turn after this round of the queue. */
  #mapRound = 0
  #latestId = 0
  /** See `turn` of `WorkerState`. */
  #turns = 0
  readonly #changes: (() => void)[] = []
  #isDealing = false
  #isDealingSoon = false
  #willCheck = false
  /** Milliseconds that uncopied arguments have taken in this turn of the event loop. */
  #fillTime = 0
  /** Calls and items. */
  #done = 0
  #failed = 0
  /** Functions that may see the classes of errors that tasks throw. */
  readonly #tasks: readonly unknown[]
  /** An overflow of the stack leaves a deal half done, so all calls must fail. That needs a free stack, which a reaction to this has. */
  readonly #overflow = Promise.withResolvers<RangeError>()

  /**
   * @param tasks the functions themselves, if this process has them
   * @param alive keeps this process alive while the program waits for results
   */
  constructor(tasks: readonly unknown[], alive?: NodeJS.Timeout) {
    this.#tasks = tasks
    this.demand = new Demand(() => this.#tell(), alive)
    void this.#overflow.promise.then((cause) => {
      const next = 'next: limit the depth of the recursion that calls its tasks, and start a new pool'
      this.demand.refuse(
        new RangeError(`the pool has stopped within a call: ${cause.message}; ${next}`, { cause }),
        true,
      )
    })
  }

  get queue(): CallQueue | undefined {
    return this.#takers?.queue
  }

  /** The owner of the queue sets it before any worker takes calls from it, and removes it before it closes its file. */
  set queue(queue: CallQueue | undefined) {
    this.#takers = queue && new Takers(queue, (work, rank) => this.#lose(work, `rank ${rank} was ended`))
  }

  add(worker: Worker): void {
    const state = new WorkerState(worker)
    state.turn = ++this.#turns
    this.#workers.set(worker, state)
    this.#takers?.add(state)
    this.#deal()
  }

  offer(source: Source): void {
    this.#lineUp(source)
    this.#deal(true)
  }

  #lineUp(source: Source): void {
    if (source.isCall && source.link.list === undefined) this.#calls.push(source)
    this.#line.add(source.link)
  }

  /** Whether a further call may wait, if `limit` others may for which no worker has a place. */
  admits(limit = Infinity): boolean {
    // After the end of the pool, the call gets that as its error.
    const isAdmitted = limit === Infinity || this.demand.isRefused || this.#waitingCalls < limit + this.#room
    if (!isAdmitted) this.#failed++
    return isAdmitted
  }

  /** Tasks that all workers together run at once. */
  get places(): number {
    let places = 0
    for (const worker of this.#workers.keys()) places += worker.places
    return places
  }

  /** True while a worker runs something, though perhaps nobody waits for it. */
  get isBusy(): boolean {
    return [...this.#workers.values()].some(({ works }) => works.size > 0)
  }

  /** True while no worker can take a work, because all run only what was given up. */
  get isStalled(): boolean {
    const states = [...this.#workers.values()].filter(({ worker }) => !worker.isCaller || this.#workers.size === 1)
    return states.every(({ works, left }) => works.size > 0 && left === 0)
  }

  /** `the task resize runs on ranks 1–2`, for each task that runs. */
  get runningText(): string {
    const ranks = new Map<string, Set<number>>()
    for (const { worker, works } of this.#workers.values())
      for (const { source } of works) ranks.getOrInsert(source.task, new Set()).add(worker.rank)
    const texts = [...ranks].map(
      ([task, all]) => `the task ${task} runs on ${ranksText([...all].toSorted((a, b) => a - b))}`,
    )
    return texts.join(', ') || 'no task runs'
  }

  /** Workers, and what has become of all calls and items. */
  get state() {
    let running = 0
    for (const state of this.#workers.values()) running += state.running
    // These wait only until a worker is ready for its next task.
    const starting = Math.min(this.#waitingCalls, this.#room)
    let waiting = this.#waitingCalls - starting
    for (const { source, left } of this.#again) if (!source.isCall) waiting += left
    for (const source of this.#line) waiting += restOf(source)
    return { ready: this.#workers.size, running: running + starting, waiting, done: this.#done, failed: this.#failed }
  }

  /** Resolves when `test` returns true, which may depend on the getters above and on `demand`. */
  async until(test: () => boolean): Promise<void> {
    while (!test()) await new Promise<void>((resolve) => this.#changes.push(resolve))
  }

  #tell(): void {
    if (this.#changes.length > 0) for (const resolve of this.#changes.splice(0)) resolve()
  }

  get #waitingCalls(): number {
    let calls = 0
    for (const { remaining } of this.#calls) calls += remaining
    for (const { source } of this.#again) if (source.isCall) calls++
    for (const { ahead } of this.#workers.values()) calls += ahead
    return calls + (this.queue?.size ?? 0)
  }

  get #room(): number {
    let room = 0
    for (const state of this.#workers.values()) room += state.room
    return room
  }

  /** @param isOffered the program has brought a work, and may bring more at once */
  #deal(isOffered = false): void {
    this.#tell()
    // The items of a map may come from a generator of the program, which may call tasks.
    if (this.#isDealing) return
    this.#isDealing = true
    try {
      const takers = this.#takers
      if (takers !== undefined) this.#fill(takers)
      takers?.collect()
      for (let state = this.#choose(); state !== undefined && this.#occupy(state);) state = this.#choose()
      if (takers !== undefined) {
        const hasMaps = this.#hasMaps
        if (!hasMaps) this.#mapRound = takers.queue.round + 1
        // Maps, and what another worker has left, need a worker that is ready.
        if (takers.spread(!hasMaps && this.#again.size === 0, isOffered)) this.#dealSoon()
      }
    } catch (error) {
      if (error instanceof RangeError) return this.#overflow.resolve(error)
      throw error
    }
    this.#isDealing = false
    if (!this.#willCheck) this.#checkSoon()
  }

  #checkSoon(): void {
    let isNeeded = false
    for (const state of this.#workers.values()) isNeeded ||= state.hasOffer && !state.isLate
    if (isNeeded) setTimeout(this.#check, CHECK_TIME).unref()
    // This comes last, because `setTimeout` may overflow the stack.
    this.#willCheck = isNeeded
  }

  /** Finds the workers that are late. */
  readonly #check = (): void => {
    this.#willCheck = false
    this.#takers?.sweep()
    for (const state of this.#workers.values()) {
      if (!state.hasOffer || state.isLate) continue
      state.missed++
      if (state.isLate && this.#workers.size > 1) this.#withdraw(state)
      if (state.isBlocked) this.#watch(state)
    }
    this.#deal()
  }

  /** Takes the latest work back from a worker, if that has not begun it. */
  #withdraw(state: WorkerState): void {
    const { sent, worker } = state
    if (sent === undefined || worker.withdraw?.() !== true) return
    sent.withdrawals++
    state.end(sent)
    this.#release(sent)
  }

  /** Deals again when the program has made all the calls that it makes at once. */
  #dealSoon(): void {
    if (this.#isDealingSoon) return
    this.#isDealingSoon = true
    void Promise.resolve().then(this.#dealAgain)
  }

  readonly #dealAgain = (): void => {
    this.#isDealingSoon = false
    this.#deal()
  }

  /** Of the workers with the fewest tasks, the one that has worked last, because it answers most quickly. */
  #choose(): WorkerState | undefined {
    let best: WorkerState | undefined
    for (const state of this.#workers.values()) {
      if (!state.isReady || (state.worker.isCaller && this.#workers.size > 1)) continue
      if (best === undefined || state.works.size < best.works.size) best = state
      else if (state.works.size === best.works.size && state.turn > best.turn) best = state
    }
    return best
  }

  /** Gives a worker that is ready a work or a permit. Returns false if there is nothing to do. */
  #occupy(state: WorkerState): boolean {
    const { worker } = state
    const takers = this.#takers?.needWorker === true ? this.#takers : undefined
    const isQueuesTurn =
      takers !== undefined && this.#again.size === 0 && (!this.#hasMaps || takers.queue.nextRound <= this.#mapRound)
    const work = isQueuesTurn ? undefined : this.#next(worker, takers !== undefined || this.#isPausing)
    if (work !== undefined) {
      this.#mapRound = this.queue?.nextRound ?? 0
      this.#start(state, work)
    } else if (takers === undefined) return false
    else if (worker.taker !== undefined) takers.permitShare(state)
    else {
      const call = takers.shift((unread, error) => this.#fail(unread, error))
      if (call !== undefined) this.#start(state, call)
    }
    state.turn = ++this.#turns
    return true
  }

  get #hasMaps(): boolean {
    return this.#line.size > this.#calls.length
  }

  /** Moves the next calls into the queue. */
  #fill(takers: Takers): void {
    const { queue } = takers
    takers.sweep()
    if (this.#calls.length === 0) return
    const { places } = this
    // While a map waits, each call has its round, or the map would never have its turn.
    const room = this.#hasMaps ? 0 : this.#room
    // A source that goes to the end of the line comes again in this loop.
    for (let skipped = 0; skipped < this.#calls.length && !queue.isFull && !this.#isPausing;) {
      const source = this.#calls[skipped] as Source
      const most = places * (QUEUED + QUEUE_TIME / this.#paces.of(source.task))
      const hasEnough = queue.countOf(source) >= most
      if (hasEnough) skipped++
      const call = hasEnough ? undefined : this.#nextOf(source, 1)
      if (call === undefined) continue
      call.id = ++this.#latestId
      const begun = call.isUncopied ? performance.now() : undefined
      try {
        queue.add(call, queue.size < room)
        call.wasQueued = true
      } catch (error) {
        this.#refuse(call, error)
      }
      if (begun !== undefined) this.#countFill(performance.now() - begun)
    }
  }

  /** True if all further calls stay in their sources until the next turn of the event loop. */
  get #isPausing(): boolean {
    return this.#fillTime > FILL_TIME
  }

  #countFill(time: number): void {
    if (this.#fillTime === 0) setImmediate(this.#beginTurn)
    this.#fillTime += time
  }

  readonly #beginTurn = (): void => {
    const wasPausing = this.#isPausing
    this.#fillTime = 0
    if (wasPausing) this.#deal()
  }

  /** @param hasQueued calls wait in the queue or for it, and no later one may pass them */
  #next(worker: Worker, hasQueued: boolean): Work | undefined {
    for (const work of this.#again) {
      this.#again.delete(work)
      if (work.deaths === 0 || !worker.isCaller) return work
      const { task } = work.source
      const text = `the task ${task} has ended every rank that ran it, and only its caller is left`
      this.#fail(work, new MpiError('ERR_RANK_FAILED', text, { operation: task }))
    }
    for (;;) {
      const source = this.#line.find(({ isCall }) => !(hasQueued && isCall))
      const work = source && this.#nextOf(source, this.#countFor(worker, source))
      if (source === undefined || work !== undefined) return work
    }
  }

  /** The source has its turn, and goes to the end of the line. */
  #nextOf(source: Source, count: number): Work | undefined {
    this.#line.delete(source.link)
    if (source.isCall) this.#calls.splice(this.#calls.indexOf(source), 1)
    const rest = source.rests?.values().next().value
    const work = rest?.split(count) ?? source.next(count)
    if (work === undefined) return undefined
    if (rest?.left === 0) source.rests?.delete(rest)
    source.size = Math.max(source.size, work.items.length)
    if (source.remaining + restOf(source) > 0) this.#lineUp(source)
    return work
  }

  #countFor(worker: Worker, source: Source): number {
    if (source.isCall) return 1
    const share = (source.remaining + restOf(source)) / this.#workers.size
    return source.options.chunkSize ?? this.#paces.countFor(worker, source, share)
  }

  #start(state: WorkerState, work: Work): void {
    const { source, items, encoded, done, isLimited } = work
    const { task, isCall, options } = source
    work.id = ++this.#latestId
    this.#takers?.forgetVacancy(state)
    const longestRest = this.#paces.longestRestFor(state.worker, work)
    const piece = { task, isCall, items: done === 0 ? items : items.slice(done), longestRest }
    const mayCompute = state.works.size > 0 && this.#workers.size > 1
    try {
      state.worker.send(work.id, encoded === undefined ? piece : { ...piece, encoded }, isLimited, mayCompute)
    } catch (error) {
      return this.#refuse(work, error)
    }
    state.begin(work)
    state.sent = work
    this.#paces.sent(state.worker, work)
    this.#limit(work)
    if (options.signal !== undefined) work.forgetSignal = onAbort(options.signal, () => this.giveUp(work))
  }

  /** A message cannot carry the items of the work. */
  #refuse(work: Work, error: unknown): void {
    const { task, isCall } = work.source
    this.#fail(work, nameValue(error, isCall ? `${task}: arguments` : `${task}.map: item`, work.items))
  }

  /** Gives the map up if its next item takes too long. */
  #limit(work: Work): void {
    const { source, worker, done } = work
    const { task } = source
    const { timeout } = source.options
    clearTimeout(work.timer)
    if (timeout === undefined) return
    const check = (): void => {
      if (work.worker !== worker || work.done !== done) return
      const text = `an item of ${task}.map timed out after ${timeout} ms on ${worker?.name}`
      this.#fail(work, new MpiError('ERR_TIMEOUT', text, { operation: task }))
    }
    work.timer = setTimeout(() => afterReplies(check), Math.min(timeout, LONGEST_DELAY))
  }

  #fail(work: Work, error: unknown): void {
    this.giveUp(work)
    work.reject(error)
  }

  ready(worker: Worker, { awaiting, isFull }: Readiness): void {
    const state = this.#heard(worker)
    if (state === undefined) return
    this.#takers?.sweep()
    for (const id of awaiting) {
      const work = state.starting.find((one) => one.id === id)
      if (work !== undefined) state.endStart(work)
    }
    state.isClosing ||= isFull
    this.#judge(state)
    this.#deal()
  }

  #heard(worker: Worker): WorkerState | undefined {
    const state = this.#workers.get(worker)
    state?.hear()
    return state
  }

  /** The worker has answered a question, or has found that its piece was withdrawn. */
  reacted(worker: Worker): void {
    const state = this.#heard(worker)
    if (state !== undefined) this.#judge(state)
    this.#deal()
  }

  replied(worker: Worker, id: number, reply: Reply): void {
    const { results, thrown, unread, isLast, isFull = false, takesNext = false } = reply
    const state = this.#heard(worker)
    if (state === undefined) return
    this.#takers?.sweep()
    const work = state.works.find((one) => one.id === id)
    if (work === undefined) return
    const { done, isOver } = work
    this.#paces.replied(worker, work, reply)
    work.done += results.length
    if (!isOver) {
      this.#done += results.length
      state.left -= results.length
    }
    if ((thrown ?? unread) !== undefined && !isOver) {
      this.#abandon(work)
      void errorOf(work, reply, this.#tasks).then(work.reject)
    }
    state.isClosing ||= isFull
    if (isLast) {
      state.end(work)
      this.#release(work)
      if (takesNext) state.permits++
      this.#judge(state)
      // The worker goes on while the program gets the results.
      this.#deal()
    } else this.#limit(work)
    if (results.length > 0 && !isOver) work.resolve(results, done)
  }

  /** Its worker does no more for the work. The rest of it waits for another one. */
  #release(work: Work): void {
    clearTimeout(work.timer)
    work.forgetSignal?.()
    work.worker = undefined
    const { source, left, done, deaths } = work
    if (source.isOver) this.#abandon(work)
    else if (left > 0 && done > 0 && deaths === 0) {
      source.rests?.add(work)
      this.#lineUp(source)
    } else if (left > 0) this.#again.add(work)
  }

  #abandon(work: Work): void {
    const state = work.worker && this.#workers.get(work.worker)
    if (state !== undefined) state.left -= work.left
    this.#failed += work.left
    work.isOver = true
  }

  /** A map is over. Its items that have not started never do. */
  drop(source: Source): void {
    for (const work of this.#again) if (work.source === source) this.giveUp(work)
    for (const work of source.rests ?? []) this.giveUp(work)
    source.rests?.clear()
    for (const state of this.#workers.values()) {
      if (state.sent?.source === source) this.#withdraw(state)
      for (const work of state.works) {
        if (work.source !== source) continue
        if (work.items.length - work.done > 1) state.worker.leave?.(work.id)
        // It does not keep the program alive.
        work.timer?.unref()
      }
    }
  }

  /** Nobody waits for the work any more. If it still runs a little later, its worker is replaced. */
  giveUp(work: Work): void {
    this.#again.delete(work)
    if (work.isOver) return
    if (work.wasQueued) this.#takers?.withdraw(work)
    this.#abandon(work)
    for (const state of this.#workers.values()) {
      if (state.sent === work) this.#withdraw(state)
      if (!state.isBlocked || work.worker !== undefined || !work.isLimited) continue
      state.hasCostWork = true
      this.#watch(state)
    }
    const { worker } = work
    if (worker?.end === undefined) return
    const check = (): void => {
      const state = this.#workers.get(worker)
      if (state === undefined || work.worker !== worker) return
      state.overdue.add(work)
      this.#judge(state)
      this.#deal()
    }
    // If this process was busy, the reply may have arrived meanwhile.
    setTimeout(() => setImmediate(check), GRACE).unref()
  }

  /** Ends a worker that is to be replaced, if it has nothing to do but tasks that were given up. */
  #judge(state: WorkerState): void {
    const { works, worker } = state
    const overdue = state.overdue.size
    if (overdue > 0 && 2 * overdue >= worker.places) state.isClosing = true
    if (overdue === 0 && !state.isClosing) return
    if (!state.isClosing && overdue < works.size) return this.#watch(state)
    state.isClosing = true
    const isExcluded = this.#takers?.exclude(worker) ?? true
    if (isExcluded && overdue === works.size) this.#end(state, 'was ended')
    else if (overdue > 0) this.#watch(state)
  }

  /**
   * Watches a worker that has a given-up task and others, or is blocked. It may compute for ever, and keep other tasks waiting. But it may
   * also do something useful, so it is ended only after a work was given up.
   */
  #watch(state: WorkerState): void {
    if (state.watch !== undefined) return
    const ask = (): void => {
      const { worker, overdue, isBlocked, unanswered } = state
      if (overdue.size === 0 && !isBlocked) {
        clearInterval(state.watch)
        state.watch = undefined
        return
      }
      state.unanswered++
      if (unanswered < STEPS) return worker.ask?.()
      if (unanswered === STEPS && isBlocked) worker.warn?.(BLOCKED)
      if (overdue.size > 0 || state.hasCostWork) this.#end(state, SILENT)
    }
    state.unanswered = 0
    state.watch = setInterval(ask, STEP).unref()
    ask()
  }

  #end({ worker, overdue, isBlocked }: WorkerState, how: string): void {
    this.died(worker, how)
    worker.end?.(overdue.size > 0 || isBlocked)
  }

  /** Returns true if the worker was running a task. */
  died(worker: Worker, how: string, { hasBegun = true, uncaught }: Death = {}): boolean {
    const state = this.#workers.get(worker)
    this.#takers?.remove(worker)
    if (state === undefined) return false
    this.#workers.delete(worker)
    clearInterval(state.watch)
    const unbegun = !hasBegun || worker.withdraw?.() === true ? state.sent : undefined
    const hasRun = state.works.size > (unbegun === undefined ? 0 : 1)
    for (const work of state.works)
      if (work === unbegun) this.#release(work)
      else this.#lose(work, `${worker.name} ${how}`, uncaught)
    this.#deal()
    return hasRun
  }

  /** The worker of a work has died. The work fails, or waits for another one. */
  #lose(work: Work, what: string, uncaught?: Death['uncaught']): void {
    if (!work.isOver && ++work.deaths > work.retries) {
      const { task } = work.source
      const tries = work.deaths === 1 ? '' : `, the last of ${work.deaths} attempts`
      const text = `${what} while it ran the task ${task}${tries}`
      const reject = (facts = {}): void =>
        work.reject(new MpiError('ERR_RANK_FAILED', text, { operation: task, ...facts }))
      this.giveUp(work)
      if (uncaught === undefined) reject()
      else void uncaught.then(reject)
    }
    this.#release(work)
  }
}
