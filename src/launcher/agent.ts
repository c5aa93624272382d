/** The interface between a job and its agents. An agent starts ranks on one host, signals them and reports what they do. */
import type { Readable, Writable } from 'node:stream'
import type { AgentMessage, RankMessage } from '../protocol/control.ts'
import type { Placement } from './mapping.ts'

export interface RankStart {
  readonly placement: Placement
  readonly command: readonly string[]
  /** The agent adds its own variables. */
  readonly environment: NodeJS.ProcessEnv
  readonly workingDirectory: string
  /** Whether its stdin is a pipe that the job writes to. */
  readonly hasInput: boolean
  /** Whether it reads the launcher's own stdin. Without any input it reads end of file. */
  readonly inheritsInput?: boolean
}

export interface RankStreams {
  readonly stdin: Writable | undefined
  /** Carries stderr too where both share a pipe. */
  readonly stdout: Readable
  readonly stderr: Readable
}

/** How a process ended. One of both is defined. */
export interface ProcessEnd {
  readonly code: number | undefined
  readonly signal: NodeJS.Signals | undefined
}

/** Called in this order for each rank. Nothing follows `onUnstartable`. A rank that was never started only gets `onGone`. */
export interface AgentEvents {
  /** Called within `start` or later. The streams must be read from now on. */
  onStart(rank: number, pid: number, streams: RankStreams): void
  onUnstartable(rank: number, error: NodeJS.ErrnoException): void
  onMessage(rank: number, message: RankMessage): void
  /** The process has been stopped, not by `signal`, or goes on. */
  onStopped(rank: number, isStopped: boolean): void
  /** The process has ended, and its messages have arrived. Its output may still follow. */
  onEnd(rank: number, end: ProcessEnd): void
  /** The rank's process group is gone and its streams have ended. */
  onGone(rank: number): void
  /** Hosts could not be used, or one was lost. `onEnd` and `onGone` follow for their ranks. */
  onHostsFailed(failures: readonly HostFailure[]): void
  /** A scheduler has sent this signal to agents. It is meant for the job. */
  onSignal(signal: NodeJS.Signals): void
  /** The agent is copying a value of a rank, and no timer runs meanwhile. */
  onProgress?(): void
}

export interface HostFailure {
  /** Its name, or several names separated by commas. */
  readonly host: string
  readonly isLost: boolean
  readonly reason: string
  /** Lines that the command which started its agent has printed. */
  readonly words: readonly string[]
  /** The words of a command that logs in to the host, quoted for a shell; none if zmpirun does not log in there. */
  readonly login: readonly string[]
  /** The next step if the host refuses logins, and a scheduler offers another way to it. */
  readonly otherWay?: string | undefined
}

export interface Agent {
  start(ranks: readonly RankStart[]): void
  tell(rank: number, messages: readonly AgentMessage[]): void
  /** Sends a signal to the process groups of all ranks that are not gone. */
  signal(signal: NodeJS.Signals): void
  /** Why a rank has survived SIGKILL, if the agent can tell. */
  obstacle?(rank: number): string | undefined
  /** Ends the agent. Every rank is gone, or cannot be killed. */
  close(): void | Promise<void>
}
