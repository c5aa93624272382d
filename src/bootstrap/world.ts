/**
 * Creates `world` and `self` from the environment. Transports and matching are loaded by the first operation, because many programs
 * start ranks that never communicate.
 */
import { isMainThread } from 'node:worker_threads'
import { parseAlgorithms, type Algorithms } from '../collectives/select.ts'
import { checkOptions, limitsOf } from '../comm/arguments.ts'
import type { Communicator } from '../comm/communicator.ts'
import { ContextIds, Group, SELF, WORLD, type Process, type Registry } from '../comm/group.ts'
import { RankCommunicator } from '../comm/rank-communicator.ts'
import { readOr } from '../errors.ts'
import type * as Recorder from '../insight/recorder.ts'
import type { Endpoint } from '../p2p/endpoint.ts'
import { captureCallSite, describeCallSite, type CallSite } from '../p2p/operation.ts'
import type { Limits } from '../p2p/waits.ts'
import type * as Communication from './communication.ts'
import type * as Direct from './direct.ts'
import type * as Engines from './engine.ts'
import { loadLate, shareInProcess } from '../package.ts'
import type { RankMessage } from '../protocol/control.ts'
import { bufferBytes, readEnvironment } from '../protocol/environment.ts'
import type { SavingOrder } from '../protocol/saving.ts'
import type { Membership } from './membership.ts'
import type { ProgramFacts, RankSession } from './session.ts'

/** This process, as its communicators know it. The first operation creates the session. */
export class DeferredSession implements Process {
  readonly rank: number
  readonly contexts: ContextIds
  /** The program's latest wish by `allowFailure`. */
  isFailureAllowed = false
  /** This process is a rank of a session or of a started pool. */
  runsFunctions = false
  registry: Registry | undefined = undefined
  #algorithms: Algorithms | undefined = undefined
  readonly #make: (facts: ProgramFacts) => RankSession
  readonly #facts: ProgramFacts = { names: new Map(), isServing: false, atLast: () => {}, onOrder: () => {} }
  #session: RankSession | undefined = undefined

  /** `make` is called once, and must have the session when it returns. */
  constructor(rank: number, size: number, make: (_: ProgramFacts) => RankSession) {
    this.rank = rank
    this.contexts = new ContextIds(rank, size)
    this.#make = make
  }

  endpoint(): Endpoint {
    return (this.#session ?? this.#begin()).endpoint()
  }

  get hosts(): readonly number[] | undefined {
    return this.#session?.hosts
  }

  get algorithms(): Algorithms | undefined {
    const text = this.#session?.algorithms
    return text === undefined ? undefined : (this.#algorithms ??= parseAlgorithms(text))
  }

  name(context: number, name: string): void {
    this.#facts.names.set(context, name)
  }

  forget(context: number): void {
    this.#facts.names.delete(context)
  }

  /** Calls `write` when communication ends, while `say` still reaches the launcher. */
  atLast(write: () => void): void {
    this.#facts.atLast = write
  }

  /** From now on, this process works for a program outside of the job. See `ProgramFacts`. */
  serve(onLongWait: Required<ProgramFacts>['onLongWait']): void {
    this.#facts.isServing = true
    this.#facts.onLongWait = onLongWait
  }

  get isServing(): boolean {
    return this.#facts.isServing
  }

  /** Before the first operation there is nobody to whom it could be said. */
  say(message: RankMessage, now: boolean): void {
    this.#session?.say(message, now)
  }

  untilHeard(): Promise<void> {
    return (this.#session ?? this.#begin()).untilHeard()
  }

  ask(content: unknown, isAwaited?: boolean): Promise<unknown> {
    return (this.#session ?? this.#begin()).ask(content, isAwaited)
  }

  /** Sends a request that gets no answer. It is written when the call returns, so the process may exit. */
  tell(content: unknown): void {
    this.say({ type: 'request', number: -1, content }, true)
  }

  /** Joins the job, and calls back for each order about saved state. */
  listen(onOrder: (order: SavingOrder) => void): RankSession {
    this.endpoint()
    this.#facts.onOrder = onOrder
    return this.#session ?? this.#begin()
  }

  untilChanged<T>(operation: string, site: CallSite, change: Promise<T>, limits?: Limits): Promise<T> {
    return (this.#session ?? this.#begin()).untilChanged(operation, site, change, limits)
  }

  untilSettled<T>(operation: string, site: CallSite, promise: Promise<T>, limits?: Limits): Promise<T> {
    return (this.#session ?? this.#begin()).untilSettled(operation, site, promise, limits)
  }

  during<T>(work: Promise<T>): Promise<T> {
    return (this.#session ?? this.#begin()).during(work)
  }

  /** Whether only the connection to the launcher keeps this process alive. */
  isIdle(): Promise<boolean> {
    return (this.#session ?? this.#begin()).isIdle()
  }

  limits(operation: string, options: Omit<Limits, 'deadline'> = {}): Limits | undefined {
    checkOptions(options, operation)
    return limitsOf(options)
  }

  /** A rank of a session or of a started pool outlasts the functions that it runs, although those may end with `finalize()`. */
  finish(): Promise<void> {
    return this.runsFunctions ? Promise.resolve() : (this.#session ?? this.#begin()).finish()
  }

  abort(code: number): never {
    return (this.#session ?? this.#begin()).abort(code)
  }

  #begin(): RankSession {
    this.#session = this.#make(this.#facts)
    return this.#session
  }
}

function createWorld(): { session: DeferredSession; world: Communicator; self: Communicator } {
  const started = readEnvironment(process.env)
  const direct = started === undefined ? joinEngine(process.env) : undefined
  const place = started ?? direct ?? { rank: 0, size: 1 }
  const { size } = place
  const budgetBytes = bufferBytes(process.env['ZMPI_BUFFER'])
  const algorithms = process.env['ZMPI_ALGORITHM']
  // A wrong value throws at import, before the program has begun.
  if (algorithms !== undefined) parseAlgorithms(algorithms)
  const load = (): typeof Communication =>
    loadLate(import.meta.url, '../bootstrap/communication.js') as typeof Communication
  const session = new DeferredSession(place.rank, size, (facts) =>
    load().createSession({ started, direct, budgetBytes, algorithms, facts }),
  )
  // Loads code if the program waits for something else before it communicates, as for a file. If it has ended instead, the event loop may
  // still run one timer, but not the next. If this fails, the first operation says why.
  if (size > 1 && isMainThread)
    setTimeout(() => setTimeout(() => readOr(undefined, () => load().prepare()), 0).unref(), 0).unref()
  // For `--stats`, `--trace` and `--watch` zmpirun asks for a record of so many calls.
  const recorded = started === undefined ? undefined : process.env['ZMPI_RECORD']
  if (recorded !== undefined) {
    const { record } = loadLate(import.meta.url, '../insight/recorder.js') as typeof Recorder
    // The frames of the recorder come on top of those of the call.
    const findPlace = (): string | undefined => describeCallSite(captureCallSite(24))
    record(RankCommunicator.prototype, session, findPlace, Number(recorded))
  }
  const everybody = new Group(Array.from({ length: size }, (_, rank) => rank))
  return {
    session,
    world: new RankCommunicator(session, everybody, WORLD, 'world'),
    self: new RankCommunicator(session, new Group([session.rank]), SELF, 'self'),
  }
}

const shared = shareInProcess('world', createWorld)

export const session: DeferredSession = shared.session

/** All ranks of the job. */
export const world: Communicator = shared.world

/** This rank alone. */
export const self: Communicator = shared.self

/** A new communicator of all ranks. Each of them calls this with the same context, which one of them has chosen. */
export function worldOf(context: number): Communicator {
  const all = new Group(Array.from({ length: world.size }, (_, rank) => rank))
  return new RankCommunicator(session, all, context, 'world')
}

/** Joins the ranks of another launcher, at import, because they must find each other first. Throws MpiError `ERR_LAUNCH`. */
function joinEngine(environment: NodeJS.ProcessEnv): Membership | undefined {
  const { detectEngine, surroundingsOf } = loadLate(import.meta.url, '../bootstrap/engine.js') as typeof Engines
  const engine = detectEngine(surroundingsOf(environment))
  if (engine === undefined) return undefined
  return (loadLate(import.meta.url, '../bootstrap/direct.js') as typeof Direct).joinOthers(engine)
}
