/**
 * Starts the launcher's child processes: ranks, the reaper's shell, and the commands that start agents on other hosts.
 * No other module of the launcher uses `node:child_process`.
 */
import { execFile, execFileSync, spawn } from 'node:child_process'
import { closeSync, constants, openSync, readdirSync, rmSync } from 'node:fs'
import { Socket } from 'node:net'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { checkDescriptors, noDescriptorError } from '../descriptors.ts'
import { readOr } from '../errors.ts'
import { cacheDirectory, makeDirectory } from '../directories.ts'
import { ownFile } from '../package.ts'
import { spawnCall } from '../protocol/windows.ts'
import { loadNative, type Native } from '../transport/native.ts'
import type { RankStart } from './agent.ts'
import { posixSpawn, type Child, type StartOptions } from './posix-spawn.ts'

/** The descriptor at which a rank finds its control channel. */
export const CONTROL_FD = 3

/** The program of an agent on another host, at the same path there. */
export const AGENT_SCRIPT: string = fileURLToPath(ownFile(import.meta.url, '../launcher/agent-main.js'))

/** A URL, because Node would read `#`, `?` and `%` in a path as parts of a URL. */
const PRELOAD = ownFile(import.meta.url, '../bootstrap/preload.js').href

interface ProcessStart extends Pick<RankStart, 'command' | 'environment' | 'workingDirectory'> {
  /** Its stdin: a pipe that this process writes to, this process's own stdin, or an empty file. */
  readonly input: 'pipe' | 'own' | 'empty'
  /** Stdout and stderr share one pipe, which keeps their order. */
  readonly joinsOutput: boolean
  /** A Node program stays in this session and makes its own process group, see `staysInSession`. */
  readonly stays: boolean
  /** Any other program stays, too, where `posixSpawn` can start it. */
  readonly keepsSession: boolean
  readonly directory: string
}

interface StartedRank {
  /** If the start has failed, its `pid` is undefined and an `error` event follows. */
  readonly child: Child
  readonly stdin: Socket | undefined
  readonly stdout: Socket
  /** Undefined if stdout carries it too. */
  readonly stderr: Socket | undefined
  readonly control: Socket
}

/** Whether this command runs `bootstrap/preload` first, as `nodeCommand` makes it. */
export function runsPreload(command: readonly string[]): boolean {
  return command.includes(PRELOAD)
}

/** Starts a rank. Its standard streams are pipes, or sockets where no pipe can be created. */
export function spawnRank(start: ProcessStart): StartedRank | Error {
  const { environment, input, stays, directory } = start
  const preloads = runsPreload(start.command)
  const leads = stays && preloads
  const cache = preloads ? codeCache(environment) : undefined
  const facts = [process.pid, ...(leads ? ['leads'] : []), ...(cache === undefined ? [] : ['caches'])]
  const stdin = input === 'pipe' ? createPipe('reads', directory) : undefined
  const stdout = createPipe('writes', directory)
  const isJoined = start.joinsOutput && stdout !== undefined
  const stderr = isJoined ? stdout : createPipe('writes', directory)
  try {
    const { file, words, options } = spawnCall(start.command, !leads)
    const child = startProcess(file, words, {
      ...options,
      keepsSession: start.keepsSession,
      cwd: start.workingDirectory,
      env: {
        ...environment,
        ...(preloads ? { ZMPI_STARTER: facts.join(' ') } : {}),
        ...(cache === undefined ? {} : { NODE_COMPILE_CACHE: cache }),
      },
      stdio: [
        stdin?.readEnd ?? ({ pipe: 'pipe', own: 'inherit', empty: 'ignore' } as const)[input],
        stdout?.writeEnd ?? 'pipe',
        stderr?.writeEnd ?? 'pipe',
        'pipe',
      ],
    })
    return {
      child,
      stdin: stdin === undefined ? ((child.stdio[0] as Socket | null) ?? undefined) : writerTo(child, stdin),
      stdout: stdout === undefined ? (child.stdio[1] as Socket) : readerOf(stdout),
      stderr: isJoined ? undefined : stderr === undefined ? (child.stdio[2] as Socket) : readerOf(stderr),
      control: child.stdio[CONTROL_FD] as Socket,
    }
  } catch (error) {
    for (const end of new Set([stdin?.writeEnd, stdout?.readEnd, stderr?.readEnd]))
      if (end !== undefined) closeSync(end)
    return error as Error
  } finally {
    for (const end of new Set([stdin?.readEnd, stdout?.writeEnd, stderr?.writeEnd]))
      if (end !== undefined) closeSync(end)
  }
}

/** Descriptors that Node needs while it starts a process, besides two for each pipe. */
const FOR_START = 3

/**
 * Like `spawn`, but throws if too few descriptors are free, as in a server under overload. Node would return a process without streams,
 * emit the error later, and never close the pipes that it has made so far.
 */
function startProcess(file: string, words: readonly string[], options: StartOptions): Child {
  const pipes = options.stdio.filter((stream) => stream === 'pipe').length
  checkDescriptors(2 * pipes + FOR_START, 'to start ranks with')
  const child = posixSpawn(file, words, options) ?? spawn(file, words, options)
  if (child.stdio !== undefined) return child
  // Another thread has taken the descriptors meanwhile.
  child.on('error', () => {})
  throw noDescriptorError('to start ranks with')
}

interface Pipe {
  readonly readEnd: number
  readonly writeEnd: number
}

/**
 * Creates a pipe that a rank reads from or writes to. Returns undefined if that is impossible, or not needed.
 *
 * Node connects child processes by sockets. Linux cannot open a socket a second time, so `echo x > /dev/stderr` and
 * `readFileSync('/dev/stdin')` fail there. Node cannot create a pipe either. Koffi can, and where it is missing, the command `mkfifo`
 * does, which takes longer.
 * @param directory where the pipe has a name for a moment, if `mkfifo` creates it
 */
function createPipe(use: 'reads' | 'writes', directory: string): Pipe | undefined {
  const native = loadNative()
  if (typeof native !== 'string') return createNamelessPipe(native, use === 'reads')
  // If all input was written, a rank that opens a named pipe as /dev/stdin would wait for a writer for ever.
  return process.platform === 'linux' && use === 'writes' ? createNamedPipe(`${directory}/pipe`) : undefined
}

/**
 * In a worker thread, Node keeps a list of the descriptors that `fs` has opened, and closes them when the thread ends. The end for
 * the rank is opened by `fs`, which closes it, too. The other end belongs to a socket, so it must not be in that list.
 */
function createNamelessPipe({ pipe, closeDescriptor }: Native, isInput: boolean): Pipe | undefined {
  let ends: readonly [reader: number, writer: number] | undefined
  try {
    ends = pipe()
    // Opened again, the end for the rank waits when the pipe is full or empty.
    const end = openSync(`/proc/self/fd/${ends[0]}`, isInput ? constants.O_RDONLY : constants.O_WRONLY)
    return isInput ? { readEnd: end, writeEnd: ends[1] } : { readEnd: ends[0], writeEnd: end }
  } catch {
    if (ends !== undefined) closeDescriptor(ends[isInput ? 1 : 0])
    return undefined
  } finally {
    if (ends !== undefined) closeDescriptor(ends[isInput ? 0 : 1])
  }
}

function createNamedPipe(path: string): Pipe | undefined {
  let readEnd: number | undefined
  try {
    outputNow(['mkfifo', path])
    // Otherwise this process would wait for somebody who writes.
    readEnd = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK)
    return { readEnd, writeEnd: openSync(path, constants.O_WRONLY) }
  } catch {
    if (readEnd !== undefined) closeSync(readEnd)
    return undefined
  } finally {
    rmSync(path, { force: true })
  }
}

function readerOf({ readEnd }: Pipe): Socket {
  return new Socket({ fd: readEnd, readable: true, writable: false })
}

/** Closes when the rank has ended, as the streams of a ChildProcess do. */
function writerTo(child: Child, { writeEnd }: Pipe): Socket {
  const writer = new Socket({ fd: writeEnd, readable: false, writable: true })
  // To end a pipe is to close it, where a socket would be shut down.
  writer.once('finish', () => writer.destroy())
  child.once('exit', () => writer.destroy())
  return writer
}

/** Most modules whose compiled code is kept, for each version of Node. */
const MOST_KEPT = 2000

/**
 * The directory in which Node keeps the compiled code of ranks for later jobs, so a short program in TypeScript takes a third less
 * computing. Undefined if the user has another, wants none, or measures coverage, which the cache makes less precise. Also undefined
 * if it cannot be made, because Node would try for ever.
 */
export function codeCache(environment: NodeJS.ProcessEnv): string | undefined {
  const names = ['NODE_COMPILE_CACHE', 'NODE_DISABLE_COMPILE_CACHE', 'NODE_V8_COVERAGE']
  if (names.some((name) => environment[name])) return undefined
  const directory = cacheDirectory(environment, 'code')
  return readOr(undefined, () => {
    if (directory !== undefined) makeDirectory(directory, 0o700)
    return directory
  })
}

/** Throws away what has become too much. */
export function trimCodeCache(environment: NodeJS.ProcessEnv): void {
  const directory = codeCache(environment) ?? ''
  for (const version of readOr([], () => readdirSync(directory)).map((name) => join(directory, name)))
    if (readOr([], () => readdirSync(version)).length > MOST_KEPT)
      readOr(undefined, () => rmSync(version, { recursive: true }))
}

/** Starts a shell script in a session of its own, where no signal of a terminal reaches it. It reads stdin. */
export function spawnShell(script: string, words: readonly string[]): Child {
  const child = startProcess('/bin/sh', ['-c', script, 'zmpi-reaper', ...words], {
    cwd: '/',
    // If this process is itself part of a rank, that rank's job must not kill the shell.
    env: { ...process.env, ZMPI_JOB_DIR: undefined, NODE_OPTIONS: undefined, NODE_V8_COVERAGE: undefined },
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore'],
  })
  child.unref()
  return child
}

/** Runs the command that starts an agent on another host. In its own session, no signal of a terminal reaches it. */
export function spawnStarter(
  [file = '', ...words]: readonly string[],
  environment: NodeJS.ProcessEnv = process.env,
): Child {
  return startProcess(file, words, { env: environment, detached: true, stdio: ['pipe', 'pipe', 'pipe'] })
}

/** Returns the output of a command. Rejects if it cannot be run, fails, or takes longer than `seconds`. */
export async function outputOf(
  [file = '', ...words]: readonly string[],
  environment: NodeJS.ProcessEnv = process.env,
  seconds: number = 20,
): Promise<string> {
  const { stdout } = await promisify(execFile)(file, words, { timeout: seconds * 1000, env: environment })
  return stdout
}

/** As `outputOf`, but this process waits for the command. Throws instead of rejecting. */
export function outputNow([file = '', ...words]: readonly string[], seconds: number = 5): string {
  // A module that the user preloads might print, too.
  const env = { ...process.env, NODE_OPTIONS: undefined }
  return execFileSync(file, words, {
    env,
    timeout: seconds * 1000,
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'ignore'],
  })
}

/** The command line that runs `words` (a script and its arguments) with this Node. */
export function nodeCommand(flags: readonly string[], ...words: readonly string[]): string[] {
  return [process.execPath, '--import', PRELOAD, ...flags, ...words]
}
