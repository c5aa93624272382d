/**
 * This process as a member of its job, from its first operation to its last. A session opens the transport, tells the agent what
 * the launcher must know, learns who has left, and ends communication without losing a message.
 */
import { readFileSync, readdirSync } from 'node:fs'
import { hostname } from 'node:os'
import { MpiError, readOr, show } from '../errors.ts'
import { Endpoint } from '../p2p/endpoint.ts'
import { describeWaiting, missedWithin, CHANGES, FINALIZED, type CallSite } from '../p2p/operation.ts'
import { PostedReceive } from '../p2p/receive.ts'
import type { Limits } from '../p2p/waits.ts'
import type { AgentMessage, ControlClient, Entry, FinalAccount, RankMessage, Unreceived } from '../protocol/control.ts'
import { TIME_TO_FAIL, type OperationState } from '../protocol/control.ts'
import type { SavingOrder } from '../protocol/saving.ts'
import type { Receiver, Transport } from '../transport/transport.ts'
import { ANY_SOURCE, ANY_TAG } from '../wire/types.ts'
import { BlockedDetector, finalAccountOf, snapshot, unreceived } from './blocked-detector.ts'
import { EXIT_ORPHANED, type Membership } from './membership.ts'
import { AddressBook, PendingDepartures } from './peers.ts'

/** A transport that is being opened. */
export interface Opening {
  readonly transport: Transport
  /** Where others reach it. */
  readonly address: Promise<string>
  /** The same, if it is known already. */
  readonly bound?: string | undefined
}

/** Milliseconds after which a wait for a change counts as one of a deadlock. */
const SHORT_WAIT = 50

export interface ProgramFacts {
  /** The name of each communicator by its context, for reports. */
  readonly names: Map<number, string>
  /** Another program may wake this process at any time, so it is never part of a deadlock. */
  isServing: boolean
  /** Gets the operations that wait, if they have no limit and have made no progress for some seconds. */
  onLongWait?: (operations: readonly OperationState[]) => void
  /** Called when communication ends, while `say` still reaches the launcher. */
  atLast: () => void
  onOrder: (order: SavingOrder) => void
}

export interface SessionOptions {
  /** undefined: this process is alone. */
  readonly membership: Membership | undefined
  readonly budgetBytes: number
  /** The value of `ZMPI_ALGORITHM` in this process. */
  readonly algorithms?: string | undefined
  readonly facts: ProgramFacts
  /** Makes the concrete transport: the composition root's choice. */
  readonly connect: (entry: Entry | undefined, receiver: Receiver, addresses: AddressBook) => Opening
}

export class RankSession {
  readonly rank: number
  readonly size: number
  readonly #options: SessionOptions
  readonly #addresses: AddressBook
  readonly #departures: PendingDepartures
  readonly #exit = new DelayedExit(() => {
    // The next operation touches it again.
    if (this.#endpoint !== undefined) this.#endpoint.isInUse = false
    return this.#endpoint?.isBusy === true
  })
  /** Requests without an answer, by their numbers, and other work. */
  readonly #requests = new Map<number | symbol, (answer: unknown) => void>()
  #requested = 0
  /** Of them, those that wait for a change. */
  #changes = 0
  #entry: Entry | undefined = undefined
  #endpoint: Endpoint | undefined = undefined
  #control: ControlClient | undefined = undefined
  #detector: BlockedDetector | undefined = undefined
  #finished: Promise<void> | undefined = undefined
  #deadlock: MpiError | undefined = undefined
  #onDeadlock: (error: MpiError) => void = () => {}
  #isClosed = false
  /** `process.exit(0)` waits for the receivers of this rank's messages. */
  #isExiting = false

  constructor(options: SessionOptions) {
    this.#options = options
    // Without a handler, SIGUSR1 opens the debugger. A Node process that a shell has started is not preloaded with one.
    if (options.membership !== undefined && process.listenerCount('SIGUSR1') === 0) process.on('SIGUSR1', () => {})
    this.rank = options.membership?.rank ?? 0
    this.size = options.membership?.size ?? 1
    this.#addresses = new AddressBook(
      (message) => this.#control?.send(message),
      () => this.#hold(),
      (waits) => this.#hearNow(waits),
    )
    this.#departures = new PendingDepartures({
      endpoint: () => this.#endpoint,
      say: (message) => this.#control?.send(message),
      isClosed: () => this.#isClosed,
    })
  }

  /** A number for the host of each rank, where that is known: after the first operation. */
  get hosts(): readonly number[] | undefined {
    return this.#entry?.network?.hosts
  }

  /** The value of `ZMPI_ALGORITHM` that this rank follows. It is known after the first operation, too. */
  get algorithms(): string | undefined {
    return this.#entry?.algorithms ?? this.#options.algorithms
  }

  endpoint(): Endpoint {
    this.#exit.touch()
    const endpoint = (this.#finished === undefined ? this.#endpoint : undefined) ?? this.#open()
    endpoint.isInUse = true
    return endpoint
  }

  /** Sends a message to the launcher; with `now` it is written when the call returns. */
  say(message: RankMessage, now: boolean): void {
    if (now) this.#control?.sendNow(message)
    else this.#control?.send(message)
  }

  /** Resolves when the launcher will learn what this rank has said with `now`, even if the rank is killed. A proxy must first pass it on. */
  async untilHeard(): Promise<void> {
    if (this.#options.membership?.hasProxy === true) await this.#roundTrip()
  }

  /** Its answer follows those that the launcher has given to earlier requests. */
  #roundTrip(): Promise<unknown> {
    // The Keeper also answers for a state that it does not have.
    return this.ask({ name: 'no state', method: 'get', values: [] })
  }

  /** Resolves with the answer. `isAwaited` is false if that may never come: then the rank may be part of a deadlock. */
  ask(content: unknown, isAwaited = true): Promise<unknown> {
    this.endpoint()
    const number = this.#requested++
    if (!isAwaited) this.#changes++
    return new Promise((resolve) => {
      this.#requests.set(number, (answer) => {
        if (!isAwaited) this.#changes--
        resolve(answer)
      })
      this.#control?.send({ type: 'request', number, content })
      this.#hold()
    })
  }

  /** Counts as a receive for which no message ever comes. So the launcher notices when all ranks wait for each other. */
  async untilChanged<T>(operation: string, site: CallSite, change: Promise<T>, limits?: Limits): Promise<T> {
    const endpoint = this.endpoint()
    const { rank } = endpoint
    // If all other ranks have ended, the launcher tells that, too.
    const scope = { name: 'world', rank, processes: [rank], rankOf: (process: number) => process }
    const receive = new PostedReceive(CHANGES, ANY_SOURCE, ANY_TAG, 'nothing', undefined, 1, scope, operation)
    receive.site = site
    let isPosted = false
    let timer: NodeJS.Timeout | undefined
    const end = new Promise<never>((_, reject) => {
      const post = (): void => {
        if (this.#endpoint !== endpoint) return reject(this.#deadlock ?? endpoint.inbox.error(receive, FINALIZED))
        isPosted = true
        this.#changes++
        endpoint.receive(receive, limits).catch(reject)
      }
      // Most changes come sooner. To listen for messages meanwhile would delay them.
      if (limits === undefined) timer = setTimeout(post, SHORT_WAIT)
      else post()
    })
    try {
      return await Promise.race([change, end])
    } finally {
      clearTimeout(timer)
      if (isPosted) {
        this.#changes--
        endpoint.inbox.cancel(receive)
      }
    }
  }

  /** Like `untilChanged`, for a promise that does not come from `ask`. */
  untilSettled<T>(operation: string, site: CallSite, promise: Promise<T>, limits?: Limits): Promise<T> {
    return this.during(this.untilChanged(operation, site, promise, limits))
  }

  /** Until this is over, the process lives, and does not count as one that only a message can wake. */
  async during<T>(work: Promise<T>): Promise<T> {
    const key = Symbol('work')
    this.#requests.set(key, () => {})
    this.#hold()
    try {
      return await work
    } finally {
      this.#requests.delete(key)
      this.#hold()
    }
  }

  /** False if no launcher, and no coordinator, connects this process with others. */
  get isMember(): boolean {
    return this.#options.membership !== undefined
  }

  async isIdle(): Promise<boolean> {
    return (await this.#detector?.isIdle()) === true
  }

  unreceived(): readonly Unreceived[] {
    return this.#endpoint === undefined ? [] : unreceived(this.#endpoint, (context) => this.#nameOf(context))
  }

  /** Keeps the process alive as long as the launcher has to answer. */
  #hold(): void {
    this.#control?.hold(this.#addresses.isAsking || this.#requests.size > 0)
  }

  /** Ends communication: everything sent is taken by its receivers first. Later operations throw. */
  finish(): Promise<void> {
    this.#finished ??= this.#finish()
    return this.#finished
  }

  abort(code: number): never {
    if (!Number.isInteger(code) || code < 0 || code > 255)
      throw new RangeError(`code is ${show(code)}; legal: an exit code 0 … 255`)
    this.#isClosed = true
    this.#options.membership?.control().sendNow({ type: 'abort', code })
    // The agent stops this rank too: were it to wait first, exit listeners of its program would come too late.
    this.#exit.release()
    process.exit(code)
  }

  /** Throws if communication has ended. */
  checkOpen(): void {
    if (this.#deadlock !== undefined) throw this.#deadlock
    if (this.#finished !== undefined)
      throw new MpiError('ERR_FREED', 'communication has ended: no operation can be started after finalize()')
  }

  #open(): Endpoint {
    this.checkOpen()
    const { membership, connect, budgetBytes } = this.#options
    const entry = membership?.enter()
    this.#entry = entry
    this.#control = membership?.control()
    this.#control?.listen(
      (message) => this.#hear(message),
      () => {
        if (this.#isClosed) return
        membership?.afterLoss?.()
        stop(EXIT_ORPHANED)
      },
    )
    let opening: Opening | undefined = undefined
    const endpoint = new Endpoint(
      {
        rank: this.rank,
        size: this.size,
        job: entry?.environment.job ?? 0,
        budgetBytes,
        onLost: (peer, reason, isGarbled) => this.#departures.lost(peer, reason, isGarbled),
        onIdle: () => this.#exit.touch(),
      },
      (receiver) => {
        opening = connect(entry, receiver, this.#addresses)
        return opening.transport
      },
    )
    this.#endpoint = endpoint
    if (entry?.environment.isReplacement === true)
      for (let peer = 0; peer < this.size; peer++)
        if (peer !== this.rank) endpoint.departed(peer, { how: 'exited', detail: 'gone on to run tasks' })
    const control = this.#control
    if (control !== undefined) {
      if (opening !== undefined) this.#announce(opening, control)
      this.#detector = this.#detectBlocking(endpoint, control)
    }
    process.on('beforeExit', () => this.#atEnd())
    process.prependListener('exit', (code) => this.#atExit(code))
    this.#exit.guardExit()
    return endpoint
  }

  #announce({ address, bound }: Opening, control: ControlClient): void {
    const tell = (where: string): void => control.send({ type: 'open', address: where, host: hostname() })
    control.send({ type: 'join', algorithms: this.algorithms })
    if (bound !== undefined) return tell(bound)
    address.then(tell, (error: unknown) => {
      control.send({ type: 'broken', reason: `cannot open its sockets: ${String(error)}` })
      // The launcher ends this process. Until then, operations that wait must not look like a mistake of the program.
      void this.during(new Promise(() => {}))
    })
  }

  /** Handles the launcher's next message without a turn of the event loop. Returns false if there is none. */
  #hearNow(waits: boolean): boolean {
    const message = this.#control?.receive(waits)
    if (message === undefined) return false
    // After `process.exit`, no operation fails and no state is saved.
    if (!this.#isExiting || ['at', 'report', 'stop'].includes(message.type)) this.#hear(message)
    else if (message.type === 'gone') this.#addresses.gone(message.rank, message.how)
    return true
  }

  #hear(message: AgentMessage): void {
    switch (message.type) {
      case 'network':
      case 'place':
      case 'entry':
      case 'refused':
      case 'excused':
      case 'farewell':
      case 'resend':
      case 'signal':
        // Have been received before, or by the agent.
        return
      case 'at':
        return this.#addresses.found(message.rank, message.address)
      case 'gone':
        this.#addresses.gone(message.rank, message.how)
        return this.#departures.farewell(message)
      case 'report':
        return void this.#detector?.answer(message)
      case 'answer':
        this.#requests.get(message.number)?.(message.content)
        this.#requests.delete(message.number)
        return this.#hold()
      case 'allBlocked':
        return this.#detector?.allBlocked()
      case 'nudge':
        for (const peer of message.peers) this.#endpoint?.peers.nudge(peer)
        return
      case 'deadlock':
        return this.#giveUp(message.text)
      case 'saving':
        return this.#options.facts.onOrder(message.order)
      case 'stop':
        return message.isAtOnce === true ? process.exit(message.code) : stop(message.code)
    }
  }

  #detectBlocking(endpoint: Endpoint, control: ControlClient): BlockedDetector {
    return new BlockedDetector({
      endpoint,
      say: (message) => {
        if (!this.#isClosed) control.send(message)
      },
      isInDoubt: () =>
        this.#options.facts.isServing ||
        this.#departures.areOpen ||
        this.#addresses.isAsking ||
        this.#requests.size > this.#changes,
      isEnding: () => this.#finished !== undefined,
      isExiting: () => this.#isExiting,
      hasOwnTimer: () => this.#exit.isArmed,
      pause: (isPaused) => {
        if (this.#isClosed) return
        endpoint.pause(isPaused)
        if (isPaused) return control.hold(false)
        // The event loop may be about to end.
        control.hold(true)
        setImmediate(() => this.#hold())
      },
      unreceived: () => unreceived(endpoint, (context) => this.#nameOf(context)),
      onLongWait: () => this.#options.facts.onLongWait?.(snapshot(endpoint, false).operations),
    })
  }

  /** The launcher has found a deadlock: whatever waits fails, and so does what is started afterwards. */
  #giveUp(text: string): void {
    const endpoint = this.#endpoint
    if (endpoint === undefined) return
    this.#deadlock = new MpiError('ERR_DEADLOCK', text, { rank: this.rank })
    this.#endpoint = undefined
    this.#isClosed = true
    this.#detector?.stop()
    this.#options.membership?.afterDeadlock?.()
    endpoint.giveUp({ code: 'ERR_DEADLOCK', text: 'is part of a deadlock' })
    this.#onDeadlock(this.#deadlock)
    void endpoint.close()
  }

  async #finish(): Promise<void> {
    const endpoint = this.#endpoint
    // Ranks that wait for a lock or an item of this one would keep it from ending.
    if (this.#requested > 0) this.#control?.send({ type: 'request', number: -1, content: { name: '' } })
    let failure: unknown = undefined
    if (endpoint !== undefined) {
      // Sends that fail from now on are not why this rank leaves.
      const missed = missedWithin(TIME_TO_FAIL)
      // Calls of shared state that are on their way to the launcher take effect, so they must get their results.
      const isAsking = this.#control !== undefined && this.#requests.size > this.#changes
      const answered = isAsking ? this.#roundTrip() : undefined
      const ending = endpoint.finish().then(
        () => undefined,
        (error: unknown) => error,
      )
      failure = await Promise.race([ending, new Promise((_, reject) => (this.#onDeadlock = reject))])
      await answered
      endpoint.giveUp(FINALIZED)
      const { untold } = endpoint.disagreement
      if (untold !== undefined) this.#control?.send({ type: 'disagreement', reason: untold })
      this.#options.facts.atLast()
      this.#control?.send({ type: 'ended', ...this.#accountOf(endpoint), missed, unawaited: endpoint.sites.unawaited })
      this.#detector?.stop()
      this.#endpoint = undefined
      this.#isClosed = true
      await endpoint.close()
    }
    this.#isClosed = true
    // A wait for a lock or an item gets no answer now. Under another launcher, it would keep this process alive.
    this.#requests.clear()
    this.#hold()
    if (this.#control !== undefined) await this.#options.membership?.leave()
    if (failure !== undefined) throw failure
  }

  /** Nothing is left to do: the natural end of the script, or operations that nothing can complete any more. */
  #atEnd(): void {
    if (this.#finished !== undefined) return
    const endpoint = this.#endpoint
    if (endpoint?.endOwnLoops() === true) {
      // The event loop turns once more, and the program goes on behind its loop.
      setImmediate(() => {})
      return
    }
    if (endpoint?.isBusy === true) {
      this.#isClosed = true
      endHopeless(endpoint)
      return
    }
    this.finish().catch((error: unknown) => endFailed(error, this.#deadlock !== undefined))
  }

  #atExit(code: number): void {
    // An exception that nobody has caught would make it 1.
    if (this.#deadlock !== undefined) process.exitCode = EXIT_DEADLOCK
    const endpoint = this.#endpoint
    if (this.#isClosed || endpoint === undefined) return
    this.#options.facts.atLast()
    this.#isExiting = code === 0
    if (this.#isExiting) endpoint.handOver(() => this.#hearNow(false))
    const unsent = { queued: endpoint.unsent, awaited: endpoint.unsentButAwaited }
    this.#control?.sendNow({ type: 'exiting', code, pid: process.pid, ...unsent, ...this.#accountOf(endpoint) })
  }

  #accountOf(endpoint: Endpoint): FinalAccount {
    return { ...finalAccountOf(endpoint, (context) => this.#nameOf(context)), lostFrom: this.#departures.lostFrom }
  }

  #nameOf(context: number): string {
    return this.#options.facts.names.get(context) ?? `context ${context}`
  }
}

const EXIT_DEADLOCK = 70

/** Ends this process as SIGTERM would, to which its program may have an answer, but with a code that tells more. */
function stop(code: number): void {
  // `process.kill` would not call the listeners on Windows.
  if (process.listenerCount('SIGTERM') > 0) process.emit('SIGTERM', 'SIGTERM')
  else process.exit(code)
}

function endHopeless(endpoint: Endpoint): void {
  const waiting = [...endpoint.waiting()].map((operation) => `  ${describeWaiting(operation)}`)
  process.stderr.write(
    `zmpi: rank ${endpoint.rank} waits for what can never come, since nothing else is left to do:\n${waiting.join('\n')}\n`,
  )
  process.exitCode = EXIT_DEADLOCK
}

/** Communication has ended by an error, at the end of the script. */
function endFailed(error: unknown, isDeadlock: boolean): void {
  // Of a deadlock and of a rank that has failed the launcher has told.
  if (!isDeadlock && !(error instanceof MpiError && error.code === 'ERR_RANK_FAILED'))
    process.stderr.write(`zmpi: ending failed: ${String(error)}\n`)
  process.exitCode = isDeadlock ? EXIT_DEADLOCK : 1
}

/** Milliseconds between two looks: at first, and twice as long each time, up to a second in all. No compilation takes so long. */
const SHORTEST_PAUSE = 2
const LONGEST_PAUSE = 512
/** The longest while operations go on. For a timer that is due soon the system sets its clock anew at each wait for a message. */
const LONGEST_IN_USE = 16

/** Keeps the process alive while other threads run. At its end, Node may wait for V8's compiler thread for ever (nodejs/node#54918). */
export class DelayedExit {
  readonly #isBusy: () => boolean
  #isArmed = false
  #isTouched = false
  #isReleased = false
  #pause = SHORTEST_PAUSE
  #pauseInUse = SHORTEST_PAUSE

  /** @param isBusy something else keeps the process alive: this is touched when that is over */
  constructor(isBusy: () => boolean) {
    this.#isBusy = isBusy
  }

  get isArmed(): boolean {
    return this.#isArmed
  }

  touch(): void {
    this.#isTouched = true
    this.#isReleased = false
    if (!this.#isArmed) this.#arm(SHORTEST_PAUSE)
  }

  /** Until the next operation nothing is waited for: the event loop has ended, or somebody else ends this process. */
  release(): void {
    this.#isReleased = true
  }

  /** From now on a process that exits before its event loop ends, by whatever way, stays as long. */
  guardExit(): void {
    process.on('beforeExit', () => this.release())
    process.on('exit', () => {
      if (!this.#isReleased) block()
    })
  }

  #arm(pause: number): void {
    this.#isArmed = true
    setTimeout(this.#look, pause)
  }

  readonly #look = (): void => {
    this.#isArmed = false
    if (this.#isTouched) {
      this.#isTouched = false
      this.#pause = SHORTEST_PAUSE
      this.#pauseInUse = this.#isBusy() ? Math.min(2 * this.#pauseInUse, LONGEST_IN_USE) : SHORTEST_PAUSE
      this.#arm(this.#pauseInUse)
      return
    }
    if (this.#pause === LONGEST_PAUSE || this.#isBusy() || !othersCompute()) return
    this.#pause *= 2
    this.#arm(this.#pause)
  }
}

/** V8 collects garbage for its compiler meanwhile, when that asks. */
function block(): void {
  const word = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT))
  for (let pause = SHORTEST_PAUSE; pause <= LONGEST_PAUSE && othersCompute(); pause *= 2)
    Atomics.wait(word, 0, 0, pause)
}

/** True when another thread of this process runs or could run. False where the system does not tell. */
function othersCompute(): boolean {
  const threads = readOr([], () => readdirSync('/proc/self/task')).filter((thread) => thread !== String(process.pid))
  // Reads each thread twice. One pass may miss work that goes from a later thread to an earlier one meanwhile.
  return [...threads, ...threads].some((thread) => {
    const stat = readOr('', () => readFileSync(`/proc/self/task/${thread}/stat`, 'latin1'))
    return stat.startsWith(') R', stat.lastIndexOf(')'))
  })
}
