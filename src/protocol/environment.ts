/**
 * The variables by which an agent tells a rank its place in the job. The agent writes them and the rank reads them, or passes on those
 * of a scheduler. Variables of other launchers are read in bootstrap/engine.
 */

export interface RankEnvironment {
  readonly rank: number
  readonly size: number
  /** Number among the ranks of this host, and how many they are. */
  readonly localRank: number
  readonly localSize: number
  /** World ranks on this host, by local rank. */
  readonly neighbours: readonly number[]
  /** Random number of the job, in every packet header: 1 … 2^31−1. */
  readonly job: number
  /** Private directory of the job on this host (mode 0700): sockets, shared memory, cache. */
  readonly directory: string
  /** Inherited descriptor of the control channel (a socket pair) to the agent. */
  readonly controlFd: number
  /** Where a rank connects to the agent that does not inherit this descriptor. Empty for a rank that zmpirun starts as Node itself. */
  readonly controlPath: string
  /** Where the ranks of this host open the memory that they share; empty when there is none. */
  readonly segment: string
  readonly transport: TransportChoice
  readonly logLevel: string
  /** It has taken the place of a rank that has ended, in a job of its own. So it exchanges no messages with the other ranks. */
  readonly isReplacement?: boolean
}

export type TransportChoice = 'auto' | 'zmq' | 'shm'

export function writeEnvironment(rank: RankEnvironment): Record<string, string> {
  return {
    ZMPI_RANK: String(rank.rank),
    ZMPI_SIZE: String(rank.size),
    ZMPI_LOCAL_RANK: String(rank.localRank),
    ZMPI_LOCAL_SIZE: String(rank.localSize),
    // Empty for a job on one host. A rank of another job that starts this one may have the variable.
    ZMPI_LOCAL_RANKS: rank.localSize === rank.size ? '' : rank.neighbours.join(' '),
    ZMPI_JOB: String(rank.job),
    ZMPI_JOB_DIR: rank.directory,
    ZMPI_CONTROL_FD: String(rank.controlFd),
    ZMPI_CONTROL_PATH: rank.controlPath,
    ZMPI_SEGMENT: rank.segment,
    ZMPI_TRANSPORT: rank.transport,
    ZMPI_LOG_LEVEL: rank.logLevel,
  }
}

/** Reads what `writeEnvironment` wrote; undefined when no zmpirun started this process. */
export function readEnvironment(environment: NodeJS.ProcessEnv): RankEnvironment | undefined {
  if (environment['ZMPI_RANK'] === undefined) return undefined
  const number = (name: string): number => {
    const text = environment[name]
    const value = Number(text)
    if (text === undefined || text === '' || !Number.isInteger(value) || value < 0)
      throw new Error(`environment variable ${name} is ${JSON.stringify(text)}, not a number: was it changed by hand?`)
    return value
  }
  const size = number('ZMPI_SIZE')
  const neighbours = environment['ZMPI_LOCAL_RANKS'] || undefined
  return {
    isReplacement: environment['ZMPI_REPLACES'] === '1',
    rank: number('ZMPI_RANK'),
    size,
    localRank: number('ZMPI_LOCAL_RANK'),
    localSize: number('ZMPI_LOCAL_SIZE'),
    neighbours: neighbours?.split(' ').map(Number) ?? Array.from({ length: size }, (_, rank) => rank),
    job: number('ZMPI_JOB'),
    directory: environment['ZMPI_JOB_DIR'] ?? '',
    controlFd: number('ZMPI_CONTROL_FD'),
    controlPath: environment['ZMPI_CONTROL_PATH'] ?? '',
    segment: environment['ZMPI_SEGMENT'] ?? '',
    transport: (environment['ZMPI_TRANSPORT'] ?? 'auto') as TransportChoice,
    logLevel: environment['ZMPI_LOG_LEVEL'] ?? 'warn',
  }
}

/** A dying rank writes this to stderr before Node prints an exception. The launcher keeps what follows for its report. */
export const LAST_WORDS_MARKER = '\0zmpi:last-words\n'

const MIB = 2 ** 20

/** `ZMPI_BUFFER`: bytes that a rank may hold in messages that nobody receives yet. */
export function bufferBytes(text: string = ''): number {
  if (text === '') return 128 * MIB
  const [, number = text, unit = ''] = /^\s*([\d.]+)\s*([kmgt]?)(?:i?b)?\s*$/i.exec(text) ?? []
  const bytes = Math.round(Number(number) * 1024 ** ' kmgt'.indexOf(unit.toLowerCase() || ' '))
  if (number.trim() === '' || !Number.isSafeInteger(bytes) || bytes < 0)
    throw new RangeError(`ZMPI_BUFFER is ${JSON.stringify(text)}; legal: a number of bytes, as 67108864, 64M or 64MB`)
  return bytes
}

/** `ZMPI_SPIN`: microseconds that a waiting rank looks into shared memory before it sleeps. */
export function spinMicroseconds(text: string = ''): number {
  if (text === '') return 1000
  const spin = Number(text)
  if (text.trim() === '' || !Number.isFinite(spin) || spin < 0)
    throw new RangeError(`ZMPI_SPIN is ${JSON.stringify(text)}; legal: a number of µs, 0 or more`)
  return spin
}

/** The variables by which schedulers tell the jobs of an array apart. Each has the value that may also stand for a single job, if any. */
export const ARRAY_INDEXES: Readonly<Record<string, string | undefined>> = {
  SLURM_ARRAY_TASK_ID: undefined,
  PBS_ARRAY_INDEX: undefined,
  PBS_ARRAYID: undefined,
  AWS_BATCH_JOB_ARRAY_INDEX: undefined,
  SGE_TASK_ID: undefined,
  FLUX_JOB_CC: undefined,
  LSB_JOBINDEX: '0',
  JOB_COMPLETION_INDEX: '0',
  BATCH_TASK_INDEX: '0',
  CLOUD_RUN_TASK_INDEX: '0',
}

/** The index of this job in an array, whose jobs all run the same command. A single job has none, though Grid Engine gives it a word. */
export function arrayIndexOf(environment: NodeJS.ProcessEnv): string | undefined {
  for (const [name, ofSingleJob] of Object.entries(ARRAY_INDEXES)) {
    const index = environment[name] ?? ''
    if (index !== ofSingleJob && /^\d+$/.test(index)) return index
  }
  return undefined
}
