/**
 * A rank that another launcher than zmpirun has started. It starts a proxy, which does for it what an agent does for a rank of
 * zmpirun: the proxy finds the other ranks and stays in contact with them while this process computes.
 */
import { spawn } from 'node:child_process'
import type { Socket } from 'node:net'
import { hostname } from 'node:os'
import { fileURLToPath } from 'node:url'
import { inspect } from 'node:util'
import { isMainThread } from 'node:worker_threads'
import { MpiError, isMpiError, readOr, tryWrite } from '../errors.ts'
import { waitForWrites } from '../node-internals.ts'
import { refuseSingleExecutable } from '../package.ts'
import { ControlClient, TIME_TO_FAIL, type AgentMessage, type Entry } from '../protocol/control.ts'
import { isWindows } from '../protocol/windows.ts'
import { setWaitLimit } from '../wait-limits.ts'
import type { Engine } from './engine.ts'
import { EXIT_ORPHANED, workerRefusal, type Membership } from './membership.ts'

const PROXY = fileURLToPath(new URL('../launcher/proxy-main.js', import.meta.url))
/** Descriptor at which the proxy finds the launcher's key-value store. */
const PMI_FD = 4
/** The report of a job has at most so many characters of an uncaught error. */
const LONGEST_ERROR = 16_384
const NO_PROXY = 'its proxy cannot be started; raise the limits of processes and descriptors (ulimit -u, ulimit -n)'

/** Makes this process a member of its job. In a worker thread, it has a proxy already, and only its main thread communicates. */
export function joinOthers(engine: Engine): Membership {
  if (isMainThread) return new DirectMembership(engine)
  const { rank, size } = engine.place ?? { rank: 0, size: 1 }
  const refuse = (): never => {
    throw workerRefusal(rank)
  }
  return { rank, size, control: refuse, enter: refuse, leave: () => Promise.resolve() }
}

export class DirectMembership implements Membership {
  readonly rank: number
  readonly size: number
  readonly hasProxy = true
  readonly #engine: Engine
  readonly #control: ControlClient
  readonly #proxyPid: number
  #entry: Entry | MpiError | undefined
  /** As the job has ended. */
  #status = 0
  #isDeadlocked = false

  /** Starts the proxy, so that the ranks find each other while their programs begin. */
  constructor(engine: Engine) {
    refuseSingleExecutable()
    const { meeting } = engine
    this.#engine = engine
    // Else the lines that wait for a slow reader are lost if the job fails. The proxy shares stderr, and must not wait there.
    if (process.channel === undefined) waitForWrites(process.stdout)
    const handed = meeting.kind === 'pmi' && 'fd' in meeting.at ? meeting.at.fd : undefined
    const proxy = spawn(process.execPath, [PROXY, String(process.pid)], {
      // Options of the program's Node, such as --import and --inspect, do not concern the proxy.
      env: { ...process.env, NODE_OPTIONS: undefined, ...(handed === undefined ? {} : { PMI_FD: String(PMI_FD) }) },
      stdio: ['ignore', 'ignore', 'inherit', 'pipe', handed ?? 'ignore'],
    })
    // The cause comes too late for this constructor.
    proxy.on('error', () => {})
    if (proxy.pid === undefined) throw this.#refusal({ type: 'refused', reason: NO_PROXY })
    proxy.unref()
    this.#proxyPid = proxy.pid
    this.#control = new ControlClient(proxy.stdio[3] as Socket)
    // Under `mpiexec -pmi-port` only the launcher knows who this is.
    const message = engine.place === undefined ? this.#control.receive() : undefined
    const place = engine.place ?? (message?.type === 'place' ? message : undefined)
    if (place === undefined) throw this.#refusal(message)
    this.rank = place.rank
    this.size = place.size
    process.on('uncaughtExceptionMonitor', (error) => this.#onUncaught(error))
    process.on('exit', (code) => this.#exit(code))
    // On Windows, a signal would kill the process instead of calling its listeners.
    if (!isWindows) this.#reportListeners()
  }

  /** Tells the proxy whether the program listens to SIGTERM. That decides how the proxy ends this process. */
  #reportListeners(): void {
    const report = (isListening: boolean): void => this.#control.send({ type: 'listens', isListening })
    if (process.listenerCount('SIGTERM') > 0) report(true)
    process.on('newListener', (name) => name === 'SIGTERM' && report(true))
    process.on('removeListener', (name) => name === 'SIGTERM' && report(process.listenerCount(name) > 0))
  }

  control(): ControlClient {
    return this.#control
  }

  enter(): Entry {
    while (this.#entry === undefined) this.#take(this.#control.receive())
    if (this.#entry instanceof MpiError) throw this.#entry
    return this.#entry
  }

  async leave(): Promise<void> {
    // Its end tells the proxy that this process has ended.
    await this.#control.flush()
  }

  afterDeadlock(): void {
    this.#isDeadlocked = true
  }

  afterLoss(): void {
    const what = `rank ${this.rank} on ${hostname()} ends because its proxy (pid ${this.#proxyPid}) is gone`
    tryWrite(process.stderr, `zmpi: ${what}; see whether the system has killed that for lack of memory (dmesg)\n`)
    // A listener of SIGTERM may keep this process alive, as that of `resume` does. Only the proxy would have killed it.
    setWaitLimit(() => process.exit(EXIT_ORPHANED), TIME_TO_FAIL).unref()
  }

  /**
   * Node prints the error only after the last listener of `exit`. By then another rank may have ended, and the launcher may have killed
   * this one for it. So the job's report gets the error first.
   */
  #onUncaught(error: unknown): void {
    if (process.listenerCount('uncaughtException') > 0 || process.hasUncaughtExceptionCaptureCallback()) return
    const text = readOr(undefined, () => (typeof error === 'string' ? error : inspect(error)))
    const shown = text !== undefined && text.length > LONGEST_ERROR ? `${text.slice(0, LONGEST_ERROR)} …` : text
    if (shown !== undefined) this.#control.sendNow({ type: 'uncaught', text: shown })
    if (!isMpiError(error)) return
    // All ranks get these two errors, and their stack traces would bury the report. Node prints none after `process.exit`.
    const isRefusal = error === this.#entry
    if (isRefusal) process.stderr.write(`${String(error)} (${error.code})\n`)
    if (isRefusal || (this.#isDeadlocked && error.code === 'ERR_DEADLOCK')) process.once('exit', () => process.exit())
  }

  #take(message: AgentMessage | undefined): void {
    if (message?.type === 'entry') this.#entry = message.entry
    else if (message === undefined || message.type === 'refused') this.#entry ??= this.#refusal(message)
    else if (message.type === 'stop') this.#status = message.code
  }

  #refusal(message: AgentMessage | undefined): MpiError {
    const reason = message?.type === 'refused' ? message.reason : 'its proxy, which zmpi has started, is gone'
    const who =
      this.#engine.place === undefined ? '' : ` as rank ${this.#engine.place.rank} of ${this.#engine.place.size}`
    return new MpiError('ERR_LAUNCH', `started by ${this.#engine.name}${who}, it cannot join the others: ${reason}`)
  }

  /** Waits until the others know, because the launcher may take the proxy away with this process. Rank 0 waits for the end of the job. */
  #exit(code: number): void {
    this.#control.sendNow({ type: 'exit', code })
    let isExcused = false
    for (let isOver = false; !isOver;) {
      const message = this.#control.receive()
      isOver = message === undefined || (message.type === 'farewell' && this.rank !== 0)
      this.#take(message)
      isExcused ||= message?.type === 'excused'
    }
    if (code !== 0 && !isExcused) return
    // The job has gone on without this rank. For any code but 0, the launcher would end the job or count it as failed.
    if (code !== 0) process.exitCode = 0
    // This process has ended well, but the job has not.
    if (Number(process.exitCode ?? 0) === 0) process.exitCode = this.#entry instanceof MpiError ? 1 : this.#status
    if (this.#entry instanceof MpiError) process.stderr.write(`zmpi: ${this.#entry.message}\n`)
  }
}
