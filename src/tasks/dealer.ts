/**
 * Deals the calls and maps of a program to workers. Knows neither ranks nor messages.
 *
 * Works come from sources: the calls of each task are one source, and each map is one. Sources take turns. Some items of a map travel
 * together: as many as take `PIECE_TIME`, judged by the latest items of that task, and fewer towards the end, so that all workers finish
 * together.
 *
 * No call waits at a worker while another one is free. A worker gets a work when it has a free place. If it runs several tasks at once, it
 * gets the next one when the latest one has returned a promise, because a task that computes would keep the next one from starting. If a
 * worker will soon be ready for the next call, it gets further calls early, so that it need not wait for them. But as long as it has not
 * begun such a call, another worker that is free gets it instead.
 */
import { MpiError } from '../errors.ts'
import { nameValue, reviveThrown } from './thrown.ts'
import { onAbort, type Reply, type Source, type Work, type Worker } from './work.ts'

/** Milliseconds for the items of a map that travel together, and for the few towards the end. */
const PIECE_TIME = 4
const LEAST_TIME = 0.25
/** At most so many times the items before, which may have been quick ones. */
const GROWTH = 8
const MOST_ITEMS = 65_536
/** A worker gets further calls early if it probably needs at most so many milliseconds for them, and at least so many for each. */
const [SHORT, LEAST_PACE] = [1, 0.02]
/** The numbers of a worker's pieces begin again after this one. */
const LAST_ID = 2 ** 30
/** Milliseconds that a task has to end after it was given up. */
const GRACE = 250
/** A worker with such a task and others is asked every so many milliseconds whether it reacts, and has to answer one of so many times. */
const [STEP, STEPS] = [1000, 5]

class WorkerState {
  readonly worker: Worker
  /** By their numbers. */
  readonly works = new Map<number, Work>()
  /** The latest work, until its task ends or returns a promise. */
  starting: Work | undefined
  /** The calls that it begins after that one. */
  readonly early: Work[] = []
  latestId = 0
  isClosing = false
  /** Questions since the latest sign of life. */
  unanswered = 0
  watch: NodeJS.Timeout | undefined

  constructor(worker: Worker) {
    this.worker = worker
  }

  /** Tasks that it may get. */
  get room(): number {
    return this.isClosing ? 0 : this.worker.places - this.works.size
  }

  get takesEarly(): boolean {
    const { takesEarly, places } = this.worker
    if (takesEarly !== true || this.isClosing || this.starting?.source.isCall !== true) return false
    // With one place, each call begins when the one before has ended. With several, it does not wait for that.
    return places === 1 || this.early.length < this.room
  }

  /** The worker has begun this early call, and so all before it. */
  reach(id: number): void {
    for (let left = this.early.findIndex((work) => work.id === id); left >= 0; left--) this.beginNext()
  }

  /** The worker begins its next early call now, if it has one. */
  beginNext(): void {
    const next = this.early.shift()
    this.starting = next
    if (next === undefined) return
    next.worker = this.worker
    this.works.set(next.id, next)
  }

  get overdue(): number {
    let overdue = 0
    for (const { isOverdue } of this.works.values()) if (isOverdue) overdue++
    return overdue
  }
}

export class Dealer {
  /** The last of them has got the latest work. */
  readonly #workers = new Map<Worker, WorkerState>()
  /** Sources that may have works, in turn. */
  readonly #line = new Set<Source>()
  /** Works whose worker has died or left them. */
  readonly #again = new Set<Work>()
  /** Milliseconds for one item of each task. */
  readonly #pace = new Map<string, number>()
  /** Milliseconds for which a call of each task keeps its worker from beginning the next one. */
  readonly #delay = new Map<string, number>()
  /** For each call and map that the program waits for: ends it with an error. */
  readonly #waiting = new Set<(error: unknown) => void>()
  readonly #alive: NodeJS.Timeout | undefined
  #failure: { readonly error: unknown } | undefined
  readonly #changes: (() => void)[] = []
  #isDealing = false
  /** Calls and items. */
  #done = 0
  #failed = 0
  /** Functions that may see the classes of errors that tasks throw. */
  readonly #tasks: readonly unknown[]

  /**
   * @param tasks the functions themselves, if this process has them
   * @param alive keeps this process alive while the program waits for results
   */
  constructor(tasks: readonly unknown[], alive?: NodeJS.Timeout) {
    this.#tasks = tasks
    this.#alive = alive
  }

  add(worker: Worker): void {
    this.#workers.set(worker, new WorkerState(worker))
    this.#deal()
  }

  offer(source: Source): void {
    this.#line.add(source)
    this.#deal()
  }

  /** Whether a further call may wait, if `limit` others may for which no worker has a place. */
  admits(limit = Infinity): boolean {
    // After the end of the pool, the call gets that as its error.
    const isAdmitted = limit === Infinity || this.#failure !== undefined || this.#waitingCalls < limit + this.#room
    if (!isAdmitted) this.#failed++
    return isAdmitted
  }

  /** The program waits for a call or a map, until `forget` is called with the same function. */
  expect(fail: (error: unknown) => void): void {
    this.#waiting.add(fail)
    this.#tell()
    this.#alive?.ref()
    if (this.#failure !== undefined) fail(this.#failure.error)
  }

  forget(fail: (error: unknown) => void): void {
    this.#waiting.delete(fail)
    if (this.#waiting.size > 0) return
    this.#alive?.unref()
    this.#tell()
  }

  /** From now on, everything fails with this error. @param isAll also what the program waits for already */
  refuse(error: unknown, isAll: boolean): void {
    this.#failure = { error }
    if (isAll) for (const fail of this.#waiting) fail(error)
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

  get isNeeded(): boolean {
    return this.#waiting.size > 0
  }

  /** Workers, and what has become of all calls and items. */
  get state() {
    let running = 0
    for (const { works } of this.#workers.values()) for (const { left } of works.values()) running += left
    // These wait only until a worker is ready for its next task.
    const starting = Math.min(this.#waitingCalls, this.#room)
    let waiting = this.#waitingCalls - starting
    for (const { source, left } of this.#again) if (!source.isCall) waiting += left
    return { ready: this.#workers.size, running: running + starting, waiting, done: this.#done, failed: this.#failed }
  }

  /** Resolves when `test` returns true, which may depend on the getters above. */
  async until(test: () => boolean): Promise<void> {
    while (!test()) await new Promise<void>((resolve) => this.#changes.push(resolve))
  }

  #tell(): void {
    if (this.#changes.length > 0) for (const resolve of this.#changes.splice(0)) resolve()
  }

  get #waitingCalls(): number {
    let calls = 0
    for (const { isCall, remaining } of this.#line) if (isCall) calls += remaining
    for (const { source } of this.#again) if (source.isCall) calls++
    for (const { early } of this.#workers.values()) for (const { isOver } of early) if (!isOver) calls++
    return calls
  }

  get #room(): number {
    let room = 0
    for (const state of this.#workers.values()) room += state.room
    return room
  }

  #deal(): void {
    this.#tell()
    // The items of a map may come from a generator of the program, which may call tasks.
    if (this.#isDealing) return
    this.#isDealing = true
    for (;;) {
      const state = this.#choose()
      const work = state && (this.#recall(performance.now() - PIECE_TIME) ?? this.#next(state.worker) ?? this.#recall())
      if (work === undefined) break
      this.#start(state as WorkerState, work)
    }
    const now = performance.now()
    while (this.#line.size > 0 && this.#giveEarly(now));
    this.#isDealing = false
  }

  /** Takes back a call that a worker got early before this time. Not from `receiver`, which would begin it after its later ones. */
  #recall(before = Infinity, receiver?: WorkerState): Work | undefined {
    for (const state of this.#workers.values())
      for (const work of state.early) {
        if (work.givenAt >= before || state === receiver) break
        if (this.#takeBack(state, work)) return work
      }
    return undefined
  }

  /** Returns false if the worker has begun it. */
  #takeBack(state: WorkerState, work: Work): boolean {
    const items = state.worker.recall?.(work.id)
    if (items === undefined) return false
    work.items = items
    work.givenAt = 0
    state.early.splice(state.early.indexOf(work), 1)
    return true
  }

  /** Others get the calls that the worker has not begun. */
  #takeAllBack(state: WorkerState): void {
    for (const work of [...state.early]) if (this.#takeBack(state, work) && !work.isOver) this.#again.add(work)
  }

  /** Gives the next call to the worker that will probably be free first. Returns false if none may have it. */
  #giveEarly(now: number): boolean {
    // Maps, and what another worker has left, have their turn when a worker is free.
    const [source] = this.#again.size > 0 ? [] : this.#line
    if (source?.isCall !== true) return false
    let [first, least]: [WorkerState | undefined, number] = [undefined, SHORT]
    for (const state of this.#workers.values()) {
      if (!state.takesEarly) continue
      const delay = this.#delay.get(state.starting?.source.task ?? '') ?? Infinity
      const time = Math.max(delay, LEAST_PACE) * (state.early.length + 1)
      if (time <= least) [first, least] = [state, time]
    }
    const work = first && (this.#recall(now - PIECE_TIME, first) ?? this.#next(first.worker))
    if (first === undefined || work === undefined || !this.#send(first, work, true)) return false
    work.givenAt = performance.now()
    first.early.push(work)
    return true
  }

  /** Of the workers with the fewest tasks, the one that has worked last, because it answers most quickly. */
  #choose(): WorkerState | undefined {
    let best: WorkerState | undefined
    for (const state of this.#workers.values()) {
      if (state.room === 0 || state.starting !== undefined) continue
      if (state.worker.isCaller && this.#workers.size > 1) continue
      if (best === undefined || state.works.size <= best.works.size) best = state
    }
    return best
  }

  #next({ isCaller }: Worker): Work | undefined {
    for (const work of this.#again) {
      this.#again.delete(work)
      if (work.deaths === 0 || !isCaller) return work
      const { task } = work.source
      const text = `the task ${task} has ended every rank that ran it, and only its caller is left`
      this.#fail(work, new MpiError('ERR_RANK_FAILED', text, { operation: task }))
    }
    for (const source of this.#line) {
      this.#line.delete(source)
      const work = source.next(source.options.chunkSize ?? this.#fit(source))
      if (work === undefined) continue
      source.size = work.items.length
      if (source.remaining > 0) this.#line.add(source)
      return work
    }
    return undefined
  }

  #fit({ task, isCall, size, remaining }: Source): number {
    const pace = this.#pace.get(task)
    if (isCall || pace === undefined) return 1
    const share = Math.max(remaining / this.#workers.size, LEAST_TIME / pace)
    return Math.max(1, Math.floor(Math.min(share, PIECE_TIME / pace, GROWTH * size, MOST_ITEMS)))
  }

  /** Returns false if a message cannot carry the items. Then the work has failed. Also if there is no room for an early one, which waits. */
  #send(state: WorkerState, work: Work, isEarly: boolean): boolean {
    const { source, items, done, isLimited } = work
    const { task, isCall } = source
    const piece = { task, isCall, items: done === 0 ? items : items.slice(done) }
    do state.latestId = (state.latestId % LAST_ID) + 1
    while (state.works.has(state.latestId))
    work.id = state.latestId
    try {
      const isSent = state.worker.send(work.id, piece, isLimited, isEarly)
      if (!isSent) this.#again.add(work)
      return isSent
    } catch (error) {
      this.#fail(work, nameValue(error, isCall ? `${task}: arguments` : `${task}.map: item`, items))
      return false
    }
  }

  #start(state: WorkerState, work: Work): void {
    const { worker, works } = state
    const { options } = work.source
    if (!this.#send(state, work, false)) return
    work.worker = worker
    works.set(work.id, work)
    state.starting = work
    this.#workers.delete(worker)
    this.#workers.set(worker, state)
    this.#limit(work)
    if (options.signal !== undefined) work.forgetSignal = onAbort(options.signal, () => this.giveUp(work))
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
    // Results are sent every 10 ms. If this process was busy, they may have arrived meanwhile.
    work.timer = setTimeout(() => setImmediate(check), timeout + 10)
  }

  #fail(work: Work, error: unknown): void {
    this.giveUp(work)
    work.reject(error)
  }

  /** The task of a piece has returned a promise, `time` ms after it began. */
  started(worker: Worker, id: number, time: number, isFull = false): void {
    const state = this.heard(worker)
    if (state === undefined) return
    state.reach(id)
    if (state.starting?.id === id) this.#goOn(state, state.starting, time)
    state.isClosing ||= isFull
    if (state.isClosing) this.#takeAllBack(state)
    this.#deal()
  }

  heard(worker: Worker): WorkerState | undefined {
    const state = this.#workers.get(worker)
    if (state !== undefined) state.unanswered = 0
    return state
  }

  replied(worker: Worker, id: number, { results, time, thrown, isLast, isFull = false }: Reply): void {
    const state = this.heard(worker)
    if (state?.works.has(id) === false) state.reach(id)
    const work = state?.works.get(id)
    if (state === undefined || work === undefined) return
    const { done, isOver } = work
    if (results.length > 0) noteTime(this.#pace, work.source.task, time / results.length)
    work.done += results.length
    if (!isOver) this.#done += results.length
    if (thrown !== undefined && !isOver) {
      this.#abandon(work)
      void reviveThrown(thrown, this.#tasks).then(work.reject)
    }
    state.isClosing ||= isFull
    if (isLast) {
      state.works.delete(id)
      this.#release(work)
      if (state.starting === work) this.#goOn(state, work, time)
      this.#judge(state)
      // The worker goes on while the program gets the results.
      this.#deal()
    } else this.#limit(work)
    if (results.length > 0 && !isOver) work.resolve(results, done)
  }

  /** The latest work of a worker has kept it for `time` ms. Now it can begin the next one. */
  #goOn(state: WorkerState, { source }: Work, time: number): void {
    if (source.isCall) noteTime(this.#delay, source.task, time)
    state.beginNext()
  }

  /** Its worker does no more for the work. The rest of it waits for another one. */
  #release(work: Work): void {
    clearTimeout(work.timer)
    work.forgetSignal?.()
    work.worker = undefined
    work.isOverdue = false
    if (work.source.isOver) this.#abandon(work)
    else if (work.left > 0) this.#again.add(work)
  }

  #abandon(work: Work): void {
    this.#failed += work.left
    work.isOver = true
  }

  /** A map is over. Its items that have not started never do. */
  drop(source: Source): void {
    for (const work of this.#again) if (work.source === source) this.giveUp(work)
    for (const { worker, works } of this.#workers.values())
      for (const work of works.values()) {
        if (work.source !== source) continue
        if (work.items.length - work.done > 1) worker.leave?.(work.id)
        // It does not keep the program alive.
        work.timer?.unref()
      }
  }

  /** Nobody waits for the work any more. If it still runs a little later, its worker is replaced. */
  giveUp(work: Work): void {
    const { isOver } = work
    this.#again.delete(work)
    for (const state of this.#workers.values()) {
      if (!state.early.includes(work) || this.#takeBack(state, work)) continue
      work.worker = state.worker
      // The worker may never tell that it has begun. With one place, its reply to the call before is on its way.
      if (state.worker.places > 1) state.reach(work.id)
    }
    const { worker } = work
    this.#abandon(work)
    if (worker?.end === undefined || isOver) return
    const check = (): void => {
      const state = this.#workers.get(worker)
      if (state === undefined || work.worker !== worker) return
      work.isOverdue = true
      this.#judge(state)
      this.#deal()
    }
    // If this process was busy, the reply may have arrived meanwhile.
    setTimeout(() => setImmediate(check), GRACE).unref()
  }

  /** Ends a worker that is to be replaced, if it has nothing to do but tasks that were given up. */
  #judge(state: WorkerState): void {
    const { works, overdue, worker } = state
    if (overdue > 0 && 2 * overdue >= worker.places) state.isClosing = true
    if (state.isClosing) this.#takeAllBack(state)
    if (overdue === works.size && (overdue > 0 || state.isClosing)) this.#end(state, 'was ended')
    else if (overdue > 0) this.#watch(state)
  }

  /** A worker that computes and never ends keeps its other tasks waiting. */
  #watch(state: WorkerState): void {
    if (state.watch !== undefined) return
    const ask = (): void => {
      if (state.overdue === 0) {
        clearInterval(state.watch)
        state.watch = undefined
      } else if (state.unanswered++ < STEPS) state.worker.ask?.()
      else this.#end(state, `did not react for ${(STEPS * STEP) / 1000} s`)
    }
    state.unanswered = 0
    state.watch = setInterval(ask, STEP).unref()
    ask()
  }

  #end({ worker }: WorkerState, how: string): void {
    this.died(worker, how)
    worker.end?.()
  }

  /** @param hasBegun false if it had not begun its latest work yet. A worker that `keepsItems` is asked for that */
  died(worker: Worker, how: string, hasBegun = true): void {
    const state = this.#workers.get(worker)
    if (state === undefined) return
    this.#workers.delete(worker)
    clearInterval(state.watch)
    const { starting } = state
    this.#takeAllBack(state)
    const items = starting && worker.recall?.(starting.id)
    if (items !== undefined && starting?.source.isCall === true) starting.items = items
    const unbegun = items !== undefined || !hasBegun ? starting : undefined
    for (const work of [...state.works.values(), ...state.early]) {
      const isLost = !work.isOver && work !== unbegun
      if (isLost && ++work.deaths > work.retries) {
        const { task } = work.source
        const tries = work.deaths === 1 ? '' : `, the last of ${work.deaths} attempts`
        const text = `${worker.name} ${how} while it ran the task ${task}${tries}`
        this.#fail(work, new MpiError('ERR_RANK_FAILED', text, { operation: task }))
      }
      this.#release(work)
    }
    this.#deal()
  }
}

/** The estimate of a task's time rises at once, and falls slowly. */
function noteTime(times: Map<string, number>, task: string, time: number): void {
  times.set(task, Math.max(time, (time + (times.get(task) ?? time)) / 2))
}
