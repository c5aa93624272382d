/**
 * The messages about saved state between ranks that call `zmpi/resume`, their agents and zmpirun.
 *
 * Steps are numbered from 0. A rank "stands before step 5" when it has finished step 4 and has not begun step 5. Versions are
 * states on disk, numbered from 1.
 */

/** To zmpirun, from a rank. */
export type SavingReport =
  /** `resume` was called. The first rank of each host reports this. Answered by `ready`. */
  | { readonly kind: 'resume'; readonly directory: string }
  /** Print this line. */
  | { readonly kind: 'print'; readonly text: string }
  /** The error that this rank throws next would come back after a restart, unless the job had `ranks` ranks. */
  | { readonly kind: 'hopeless'; readonly ranks?: number | undefined }
  /** `steps` was called, and this rank stands before its first step. */
  | ({ readonly kind: 'begin' } & Beginning)
  /** This rank begins this step, which is probably slow. So it may not answer `ask` for a long time. */
  | { readonly kind: 'slow'; readonly step: number }
  /** The answer to `ask`: the step that this rank begins next. It does not begin it before `until` has come. */
  | { readonly kind: 'next'; readonly step: number }
  /** This rank stands before this step, because it may not go on, or has done all steps. */
  | { readonly kind: 'here'; readonly step: number }
  | ({ readonly kind: 'saved' } & Saved)
  /** The program has left the loop. `step`: as many steps have begun. */
  | { readonly kind: 'left'; readonly step: number; readonly hasFailed: boolean }
  /** The program leaves the loop within a step, although `stopping` has come. Answered by `end`. */
  | { readonly kind: 'unsaved' }
  /** The program goes on behind the loop, so it has not left it by an error that ends this rank. */
  | { readonly kind: 'behind' }
  /** A signal has come to this rank. */
  | { readonly kind: 'signal'; readonly signal: EndingSignal | 'SIGUSR1' }
  /** This rank has waited so long for the directory, or for its part to reach the disk. */
  | { readonly kind: 'waiting'; readonly seconds: number }
  /** From an agent: it watches the lock of a job on another host, for at most so long. */
  | { readonly kind: 'locked'; readonly owner: string; readonly seconds: number }
  /** From an agent: its host will soon end. */
  | { readonly kind: 'leaving' }
  /** From an agent: another job has taken the directory. */
  | { readonly kind: 'lost'; readonly reason: string }

/** Signals that end a job. The last two do so only if they would kill a process. Schedulers send them before they kill a job. */
export type EndingSignal = 'SIGINT' | 'SIGTERM' | 'SIGHUP' | 'SIGUSR2' | 'SIGALRM'

export interface Beginning {
  readonly step: number
  /** The argument of `steps`. undefined: Infinity, which JSON does not have. */
  readonly count: number | undefined
  /** Seconds between two saves. */
  readonly every: number
  /** The newest version on any disk. The next one is higher. */
  readonly version: number
  /** The state before `step` is on disk. */
  readonly isSaved: boolean
}

/** How a rank has saved its part of a version. */
export interface Saved {
  /** Why it could not. */
  readonly problem?: string | undefined
  /** The state differs from the one that was saved before. */
  readonly isChanged: boolean
  /** Identifies what should be alike on all ranks. */
  readonly common: number
  /** Milliseconds since the part was written. A rank that computes reports that only after its step. */
  readonly age?: number
  /** Messages that waited at this rank, which a restart would lose. */
  readonly unreceived?: readonly string[]
}

/** From zmpirun, to a rank or to its agent. */
export type SavingOrder =
  /** To the agent: keep other jobs from the directory, and pass `ready` on. */
  | ({ readonly kind: 'claim'; readonly latest: number | undefined } & StateOwner)
  /** The directory is this job's, or `problem` says why not. `latest`: the version that this job has completed last. */
  | { readonly kind: 'ready'; readonly latest: number | undefined; readonly problem: string | undefined }
  /** The job ends after its next save, so the code behind the loop must not run. */
  | { readonly kind: 'stopping' }
  /** Which step do you begin next? */
  | { readonly kind: 'ask' }
  /** Go on up to this step, and stand before it. Without a step, go on, and leave the loop if all steps are done. */
  | { readonly kind: 'until'; readonly step?: number | undefined }
  /** Copy the state, and stay where you are. */
  | { readonly kind: 'save'; readonly version: number }
  /** All parts of the version are on disk: remove older ones. */
  | { readonly kind: 'complete' }
  /** End this process with this code. */
  | { readonly kind: 'end'; readonly code: number }
  /** To the agent, when the job is over: other jobs may use the directory. `done`: nobody needs versions up to this one. */
  | ({ readonly kind: 'release'; readonly done: number | undefined } & StateOwner)

/** The job that has a directory. */
export interface StateOwner {
  readonly directory: string
  /** The first lines of the lock, which name the job. */
  readonly owner: string
}
