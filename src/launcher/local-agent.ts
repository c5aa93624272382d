/**
 * Runs the ranks of one host: starts each as the leader of a process group, serves its control channel, and makes sure that
 * nothing of it is left. When a rank has ended, processes in its group are killed, and pipes that other processes still hold
 * are closed. If the agent's own process dies, the reaper does the rest.
 */
import type { ChildProcess } from 'node:child_process'
import { readlinkSync, writeFileSync } from 'node:fs'
import type { Server, Socket } from 'node:net'
import { availableParallelism, totalmem } from 'node:os'
import { Readable } from 'node:stream'
import { readOr } from '../errors.ts'
import { ControlWriter, LineDecoder, encodeLine, enclosureOf } from '../protocol/control.ts'
import type { AgentMessage, Network, RankMessage, Write } from '../protocol/control.ts'
import type { Enclosure, OnProgress } from '../protocol/enclosure.ts'
import { writeEnvironment, type RankEnvironment } from '../protocol/environment.ts'
import { acceptRanks, controlPathOf, isWindows, signalWindows } from '../protocol/windows.ts'
import { loadNative } from '../transport/native.ts'
import { within } from '../wait-limits.ts'
import type { Agent, AgentEvents, RankStart } from './agent.ts'
import { StateLock } from './claims.ts'
import { readGroupLimits } from './machine.ts'
import type { Child, Exit } from './posix-spawn.ts'
import { isGroupAlive, readText, sendSignal, processStatusOf } from './processes.ts'
import type { Reaper } from './reaper.ts'
import { RouteChecks } from './remote/routes.ts'
import { CONTROL_FD, runsPreload, spawnRank } from './spawn.ts'

/** A pipe that outlives its rank is closed after this many milliseconds without data. */
const SILENCE = 1000
/** Milliseconds between two checks whether a process group has ended. */
const CHECK_GROUP = 20
/** 128 + SIGTERM. */
const EXIT_STOPPED = 143
/** After so many milliseconds of starting ranks, signals and messages have a turn. */
const STARTING = 50
/** Milliseconds between two checks for stopped processes, of this process's memory, and of the age of the job's files. */
const CHECK_STATES = 1000

/** Facts that all ranks of the job share. */
export interface JobFacts extends Pick<
  RankEnvironment,
  'job' | 'size' | 'transport' | 'logLevel' | 'directory' | 'segment'
> {
  /** The ranks do not keep this process alive. */
  readonly isBackground?: boolean
  /** The ranks serve a program, and the job may outlive one of them by weeks. So all that a rank has started ends with that rank. */
  readonly isServing?: boolean
  /** The ranks stay in the agent's session, because the scheduler counts, suspends and signals only the processes of that. */
  readonly keepsSession?: boolean
  /** How ranks reach those of other hosts. Undefined if there are no other hosts. */
  readonly network: Network | undefined
  /** Stdout and stderr of a rank share a pipe, because the launcher writes both to the same place. */
  readonly joinsOutput: boolean
}

interface LocalRank {
  readonly process: Child
  /** Node runs our `bootstrap/preload` in it. */
  readonly isPreloaded: boolean
  readonly group: number
  control: ControlChannel
  /** It has connected to `ZMPI_CONTROL_PATH`. */
  isConnected: boolean
  isStopped: boolean
  readonly streams: readonly (Socket | undefined)[]
}

export class LocalAgent implements Agent {
  readonly #facts: JobFacts
  readonly #events: AgentEvents
  readonly #reaper: Reaper
  /** Ranks whose process group may have members. */
  readonly #ranks = new Map<number, LocalRank>()
  #neighbours: readonly number[] = []
  #stays = false
  /** The last signal that was to end the job. No more ranks are started after it. */
  #ending: NodeJS.Signals | undefined
  /** The launcher itself has stopped the ranks. */
  #isPaused = false
  #checks: NodeJS.Timeout | undefined
  readonly #killOrder = new KillOrder()
  /** Listens at `ZMPI_CONTROL_PATH`. */
  #server: Server | undefined
  readonly #stateLock = new StateLock()
  /** Ranks whose processes in other sessions are still to be killed, and the search that is under way. */
  readonly #unswept: number[] = []
  #search = Promise.resolve()
  readonly #routes: RouteChecks | undefined
  readonly #onProgress = (): void => this.#events.onProgress?.()

  /** @param reaper guards the ranks as long as they are there */
  constructor(facts: JobFacts, events: AgentEvents, reaper: Reaper) {
    this.#facts = facts
    this.#events = events
    this.#reaper = reaper
    this.#routes = facts.network && new RouteChecks(facts.network, (rank, cut) => events.onMessage(rank, cut))
  }

  start(ranks: readonly RankStart[]): void {
    this.#neighbours = ranks.map(({ placement }) => placement.rank)
    this.#stays = staysInSession(ranks.length, this.#facts)
    this.#checks = setInterval(() => {
      this.#findStopped()
      this.#killOrder.update([...this.#ranks.values()].map((rank) => rank.process))
      this.#reaper.touch()
    }, CHECK_STATES).unref()
    void this.#startAll(ranks)
  }

  tell(rank: number, messages: readonly AgentMessage[]): void {
    const answer = (message: AgentMessage): void => this.tell(rank, [message])
    const report = (message: RankMessage): void => this.#events.onMessage(rank, message)
    const others = messages.filter((message) => !this.#stateLock.obey(message, answer, report))
    const local = this.#ranks.get(rank)
    if (local === undefined) return
    for (const message of others) {
      if (message.type === 'signal') this.#signalRank(local, message.signal)
      this.#routes?.hear(rank, message)
    }
    local.control.send(others)
  }

  signal(signal: NodeJS.Signals): void {
    const isEnding = signal === 'SIGINT' || signal === 'SIGTERM' || signal === 'SIGKILL'
    if (isEnding) this.#ending = signal
    if (signal === 'SIGSTOP' || signal === 'SIGCONT') this.#isPaused = signal === 'SIGSTOP'
    for (const rank of this.#ranks.values()) {
      this.#signalRank(rank, signal)
      // A stopped process gets the signal only when it goes on.
      if (isEnding && isProcessStopped(rank.group)) this.#signalRank(rank, 'SIGCONT')
    }
  }

  /** A rank has claimed a directory for its state. */
  get keepsState(): boolean {
    return this.#stateLock.isHeld
  }

  obstacle(rank: number): string | undefined {
    const pid = this.#ranks.get(rank)?.group ?? 0
    const tracer = /^TracerPid:\s*([1-9]\d*)$/m.exec(readText(`/proc/${pid}/status`))?.[1]
    if (tracer !== undefined) return `process ${tracer} traces it`
    if (processStatusOf(pid).state === 'D') return 'it waits in the kernel, for instance for a file system'
    return sendSignal(pid, 0) ? undefined : 'it belongs to another user'
  }

  /** Lets go of ranks that cannot be killed, so that this process can end. */
  close(): void {
    this.#stateLock.close()
    clearInterval(this.#checks)
    this.#routes?.close()
    for (const { process: child, control, streams } of this.#ranks.values()) {
      child.unref()
      control.destroy()
      for (const stream of streams) stream?.destroy()
    }
  }

  #signalRank({ process: leader, isPreloaded, group, ...rank }: LocalRank, signal: NodeJS.Signals): void {
    if (isWindows) return signalWindows(leader as ChildProcess, signal, () => rank.isConnected && rank.control.stop())
    // SIGUSR1 opens the debugger of a Node process that has no handler. A preloaded rank has one, but its children may not.
    const isForGroup = signal !== 'SIGUSR1' || !isPreloaded
    if (isForGroup && sendSignal(-group, signal)) return
    // A rank that does not lead its group yet has no children. `leader.kill` would throw if the signal is not permitted.
    const isDone = (leader.exitCode ?? leader.signalCode) !== null || sendSignal(group, signal)
    if (!isDone && isForGroup) this.#reaper.signal(group, signal)
  }

  async #startAll(ranks: readonly RankStart[]): Promise<void> {
    let begun = performance.now()
    /** By program. */
    const started = new Map<number, number>()
    for (const rank of ranks) {
      const { application, localRank } = rank.placement
      // A rank that replaces another one starts alone.
      const index = started.get(application) ?? (ranks.length === 1 ? localRank : 0)
      started.set(application, index + 1)
      if (performance.now() > begun + STARTING) {
        await new Promise((resolve) => setImmediate(resolve))
        begun = performance.now()
      }
      if (this.#ending !== undefined) this.#events.onGone(rank.placement.rank)
      else this.#start(rank, index)
    }
  }

  /** @param index counts the ranks of its program on this host */
  #start(start: RankStart, index: number): void {
    const { rank } = start.placement
    const environment = { ...start.environment, ...this.#variables(start) }
    const options = start.environment['NODE_OPTIONS']
    if (options !== undefined) environment['NODE_OPTIONS'] = withOwnPort(options, index)
    const input = start.hasInput ? 'pipe' : start.inheritsInput === true ? 'own' : 'empty'
    const { joinsOutput, directory, isBackground, keepsSession = false } = this.#facts
    const started = spawnRank({
      ...start,
      environment,
      input,
      joinsOutput,
      directory,
      keepsSession,
      stays: this.#stays,
    })
    if (started instanceof Error) {
      process.nextTick(() => this.#events.onUnstartable(rank, started))
      return
    }
    const { child, stdin, stdout, stderr } = started
    const { pid } = child
    if (pid === undefined) {
      for (const stream of [stdin, stdout, stderr]) stream?.destroy()
      child.once('error', (error: Error) => this.#events.onUnstartable(rank, error))
      return
    }
    this.#reaper.guard(pid)
    this.#killOrder.add(child)
    if (isBackground === true) for (const handle of [child, started.control, stdin, stdout, stderr]) handle?.unref()
    const control = new ControlChannel(
      started.control,
      (message) => this.#events.onMessage(rank, message),
      this.#onProgress,
    )
    const local = {
      process: child,
      isPreloaded: runsPreload(start.command),
      group: pid,
      control,
      isConnected: false,
      isStopped: false,
      streams: [stdin, stdout, stderr],
    }
    this.#ranks.set(rank, local)
    this.#introduce(control)
    this.#events.onStart(rank, pid, { stdin, stdout, stderr: stderr ?? Readable.from([]) })
    void this.#watch(rank, local, stderr === undefined ? [stdout] : [stdout, stderr])
  }

  #introduce(control: ControlChannel): void {
    const { network } = this.#facts
    if (network !== undefined) control.send([{ type: 'network', network }])
  }

  /** Returns the path at which ranks connect that do not inherit their control channel, because npm or another program starts them. */
  #listen(): string {
    const path = controlPathOf(this.#facts.directory)
    this.#server ??= acceptRanks(path, (socket, write) => {
      if (this.#facts.isBackground === true) socket.unref()
      let own: number | undefined
      const control = new ControlChannel(
        socket,
        (message) => {
          if (own !== undefined) return this.#events.onMessage(own, message)
          const local = message.type === 'rank' ? this.#ranks.get(message.rank) : undefined
          if (message.type !== 'rank' || local === undefined) return control.destroy()
          own = message.rank
          local.control.destroy()
          local.control = control
          local.isConnected = true
          this.#introduce(control)
        },
        this.#onProgress,
        write,
      )
    })
      .on('error', () => {})
      .unref()
    return path
  }

  async #watch(rank: number, local: LocalRank, outputs: readonly Socket[]): Promise<void> {
    const { process: child, group } = local
    const closed = outputs.map((stream) => new Promise((resolve) => stream.once('close', resolve)))
    const [code, signal] = await new Promise<Exit>((resolve) => child.once('exit', (...end: Exit) => resolve(end)))
    const swept = this.#sweep(group)
    const timers = outputs.map(closeWhenSilent)
    await within(SILENCE, local.control.closed)
    local.control.destroy()
    this.#events.onEnd(rank, { code: code ?? undefined, signal: signal ?? undefined })
    await swept
    this.#ranks.delete(rank)
    if (this.#ranks.size === 0) this.#server?.close()
    this.#reaper.release(group)
    if (this.#facts.isServing === true) this.#killStragglers(rank)
    await Promise.all(closed)
    for (const timer of timers) clearInterval(timer)
    this.#events.onGone(rank)
  }

  /** Ends the processes that a rank has left in its group. After SIGINT or SIGTERM they have time to end by themselves. */
  async #sweep(group: number): Promise<void> {
    const leavesTime = (): boolean => this.#ending !== undefined && this.#ending !== 'SIGKILL'
    while (leavesTime() && isGroupAlive(group)) await new Promise((resolve) => setTimeout(resolve, CHECK_GROUP))
    sendSignal(-group, 'SIGKILL')
  }

  /** One search serves all ranks that have ended meanwhile. After the last rank, the end of the job does that. */
  #killStragglers(rank: number): void {
    this.#unswept.push(rank)
    this.#search = this.#search.then(async () => {
      if (this.#unswept.length > 0 && this.#ranks.size > 0) await this.#reaper.killStragglers(this.#unswept.splice(0))
    })
  }

  /** Node gets no event when a process is stopped, so this reads their states. Without /proc it finds none. */
  #findStopped(): void {
    for (const [rank, local] of this.#isPaused ? [] : this.#ranks) {
      const isStopped = isProcessStopped(local.group)
      if (isStopped !== local.isStopped) this.#events.onStopped(rank, isStopped)
      local.isStopped = isStopped
    }
  }

  #variables({ command, placement: { rank, localRank, localSize } }: RankStart): Record<string, string> {
    const controlPath = runsPreload(command) && !isWindows ? '' : this.#listen()
    const place = { rank, localRank, localSize, neighbours: this.#neighbours }
    return writeEnvironment({ ...this.#facts, ...place, controlFd: CONTROL_FD, controlPath })
  }
}

/** Linux never kills a process with the lowest adjustment. Neither does it kill the ranks, which inherit that. */
const [NEVER_KILLED, KILLED_FIRST] = [-1000, 1000]

/**
 * When memory runs out, Linux kills the largest process. That may be this one, a server for instance, and then all ranks end without a word.
 * So each rank counts as larger by the size of this process, and dies before it. It does not count as more, because then it would also
 * die for other programs.
 */
class KillOrder {
  readonly #bytes = Math.min(totalmem(), readGroupLimits().bytes)
  /** For `oom_score_adj`, in thousandths of the memory. */
  #adjustment = this.#needed()

  add(child: Child): void {
    const path = `/proc/${child.pid}/oom_score_adj`
    // The number of a process that has ended may belong to another one. A rank may have chosen a higher value itself.
    if ((child.exitCode ?? child.signalCode) === null && Number.parseInt(readText(path)) < this.#adjustment)
      readOr(undefined, () => writeFileSync(path, String(this.#adjustment)))
  }

  /** This process may have grown. */
  update(children: readonly Child[]): void {
    const needed = this.#needed()
    if (needed <= this.#adjustment) return
    this.#adjustment = needed
    for (const child of children) this.add(child)
  }

  #needed(): number {
    const own = Number.parseInt(readText('/proc/self/oom_score_adj'))
    // After `unshare --pid`, /proc may still be that of the host, where the number of a rank means another process.
    const isOwnProc = readOr('', () => readlinkSync('/proc/self')) === String(process.pid)
    if (!isOwnProc || !(own > NEVER_KILLED)) return NEVER_KILLED
    const share = readOr(0, () => process.memoryUsage.rss()) / this.#bytes
    return Math.min(own + Math.ceil(KILLED_FIRST * share), KILLED_FIRST)
  }
}

/** Several debuggers cannot have the same port: each further rank of a program gets the next one, or any free one if none is named. */
function withOwnPort(options: string, index: number): string {
  const port = /(--inspect(?:-brk|-wait|-port)?=(?:\S*:)?)([1-9]\d*)(?!\S)/g
  return options
    .replace(port, (_, name: string, first: string) => `${name}${Number(first) + index}`)
    .replaceAll(/(?<!\S)(--inspect(?:-brk|-wait)?)(?!\S)/g, '$1=0')
}

/** Closes a pipe that has carried nothing for a while, although this process was ready to read. */
function closeWhenSilent(stream: Socket): NodeJS.Timeout {
  let seen = stream.bytesRead
  const look = (): void => {
    if (stream.bytesRead === seen && stream.readableLength === 0) stream.destroy()
    seen = stream.bytesRead
  }
  // After `setImmediate`, data that has arrived is read, even if this process was suspended meanwhile.
  return setInterval(() => setImmediate(look), SILENCE)
}

export class ControlChannel {
  readonly #socket: Socket
  readonly #writer: ControlWriter
  readonly #onMessage: (message: RankMessage) => void
  readonly #onProgress: OnProgress | undefined
  /** A request whose bytes the rank is to send again, and all messages since. */
  readonly #held: RankMessage[] = []
  /** Resolves when the rank's end is closed. */
  readonly closed: Promise<void>

  /** @param onMessage also gets `broken` for data that is not the protocol. Later messages are ignored. */
  constructor(socket: Socket, onMessage: (message: RankMessage) => void, onProgress?: OnProgress, write?: Write) {
    this.#socket = socket
    this.#onMessage = onMessage
    this.#onProgress = onProgress
    this.#writer = new ControlWriter(socket, write)
    const decoder = new LineDecoder<RankMessage>((message) => this.#hear(message), onProgress)
    socket.on('data', (bytes: Buffer) => {
      try {
        decoder.push(bytes)
      } catch (error) {
        socket.destroy()
        const { code, message } = error as NodeJS.ErrnoException
        const reason = `its control channel ${code === undefined ? 'carries junk' : 'cannot be read'}: ${message}`
        onMessage({ type: 'broken', reason })
      }
    })
    // A killed rank may reset the connection, which closes it too.
    socket.on('error', () => {})
    this.closed = new Promise((resolve) => {
      const onClosed = (): void => {
        // The rank has ended, so nobody waits for the requests whose bytes are missing.
        for (const message of this.#held.splice(0)) if (!lacksBytes(message)) onMessage(message)
        resolve()
      }
      socket.once('end', onClosed).once('close', onClosed)
    })
  }

  send(messages: readonly AgentMessage[]): void {
    this.#writer.write(messages.flatMap((message) => encodeLine(message, this.#onProgress)))
  }

  /** Resolves when all messages are in the channel, or the rank has gone. */
  flush(): Promise<void> {
    return this.#writer.finished()
  }

  /** Asks the rank to end. Returns false if it does not listen any more. */
  stop(): boolean {
    this.send([{ type: 'stop', code: EXIT_STOPPED }])
    return !this.#socket.readableEnded && !this.#socket.destroyed
  }

  destroy(): void {
    this.#socket.destroy()
  }

  /**
   * Passes messages on in their order. This process cannot read the file of a request if it has changed its user or has no free
   * descriptor, or if the rank is in a container.
   */
  #hear(message: RankMessage): void {
    const held = this.#held
    if (message.type === 'resent')
      Object.assign(enclosureOf(held[0] as RankMessage) as Enclosure, { pieces: message.pieces, file: undefined })
    else held.push(message)
    if (lacksBytes(message)) this.send([{ type: 'resend', file: enclosureOf(message)?.file }])
    while (held[0] !== undefined && !lacksBytes(held[0])) this.#onMessage(held.shift() as RankMessage)
  }
}

function lacksBytes(message: RankMessage): boolean {
  return typeof enclosureOf(message)?.pieces === 'number'
}

/** Whether a signal has stopped this process. False if a debugger has. */
function isProcessStopped(pid: number): boolean {
  return processStatusOf(pid).state === 'T'
}

/**
 * Whether ranks stay in the agent's session. Usually each rank gets its own.
 *
 * Linux shares the cores among sessions first, and among processes second (autogroup, see sched(7)). So a rank alone in its session cannot
 * yield its core to another rank. If ranks outnumber cores, they therefore stay in the agent's session, and make their process groups
 * themselves, by koffi in `bootstrap/preload`. Ranks that share no memory do not yield their cores. They sleep instead.
 */
function staysInSession(ranks: number, { segment, keepsSession = false }: JobFacts): boolean {
  const mustYield =
    segment !== '' && ranks > availableParallelism() && readText('/proc/sys/kernel/sched_autogroup_enabled') === '1\n'
  return (mustYield || keepsSession) && typeof loadNative() !== 'string'
}
