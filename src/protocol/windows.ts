/**
 * All that zmpi does otherwise on Windows. On other systems, each function here does what is usual.
 *
 * Windows has no process groups, no socket pairs, no `/bin/sh`, and only signals that end a process at once. A job there runs on one
 * host, over ZeroMQ:
 *
 *   messages   go over TCP on loopback. The job's keys protect them; ranks read these in the job's directory
 *   control    has two named pipes for each rank, because Windows would let a write wait for a read on the same descriptor
 *   Ctrl-C     reaches all processes of the console, so zmpirun does not pass it on
 *   SIGTERM    is the message `stop` to a rank that uses zmpi. Any other is killed
 *   the end    of zmpirun ends the ranks, since libuv puts them into a job object
 */
import type { ChildProcess, SpawnOptions } from 'node:child_process'
import {
  closeSync,
  mkdirSync,
  openSync,
  readFileSync,
  readdirSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  writeFileSync,
  writeSync,
} from 'node:fs'
import { connect, createServer, type Server, type Socket } from 'node:net'
import { homedir } from 'node:os'
import { basename, extname, join } from 'node:path'
import { PassThrough } from 'node:stream'
import { readOr } from '../errors.ts'
import { jsonOf } from '../globals.ts'
import { pauseProcess, type Network, type Write } from './control.ts'

export const isWindows: boolean = process.platform === 'win32'

/** Where ranks connect to the agent that has this directory. */
export function controlPathOf(directory: string): string {
  return isWindows ? `\\\\.\\pipe\\${basename(directory)}` : join(directory, 'control')
}

const ATTEMPTS = 2000

/** The rank's end of a control channel. Without `write`, the rank writes to the socket's descriptor. */
export function connectToAgent(path: string): { readonly socket: Socket; readonly write?: Write } {
  const socket = connect(path)
  if (!isWindows) return { socket }
  const descriptor = openPipe(path)
  writeSync(descriptor, `${process.pid} speaks\n`)
  socket.write(`${process.pid} hears\n`)
  let isOpen = true
  socket.once('close', () => {
    isOpen = false
    closeSync(descriptor)
  })
  // By then, the descriptor may belong to a file of the program.
  return { socket, write: (bytes) => (isOpen ? writeSync(descriptor, bytes) : bytes.length) }
}

/** A pipe is busy while the agent accepts another rank. */
function openPipe(path: string): number {
  for (let attempt = 1; ; attempt++)
    try {
      return openSync(path, 'r+')
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EBUSY' || attempt === ATTEMPTS) throw error
      pauseProcess()
    }
}

/** The agent's end: accepts the ranks that call `connectToAgent`. */
export function acceptRanks(path: string, accept: (socket: Socket, write?: Write) => void): Server {
  // In a worker of node:cluster, the primary would listen otherwise.
  const address = { path, exclusive: true }
  if (!isWindows) return createServer((socket) => accept(socket)).listen(address)
  const messages = new Map<string, PassThrough>()
  const meet = (socket: Socket, greeting: Buffer): void => {
    const end = greeting.indexOf('\n')
    const [process = '', use] = greeting.toString('latin1', 0, end).split(' ')
    const spoken = messages.getOrInsertComputed(process, () => new PassThrough())
    if (use === 'hears') return void spoken.pipe(socket.unref())
    socket.pause()
    accept(socket, (bytes) => {
      spoken.write(bytes)
      return bytes.length
    })
    socket.once('close', () => spoken.end())
    if (greeting.length > end + 1) socket.unshift(greeting.subarray(end + 1))
    socket.resume()
  }
  const server = createServer((socket) => {
    socket.on('error', () => {})
    socket.once('data', (greeting: Buffer) => meet(socket, greeting))
  })
  return server.listen(address)
}

/** Tells the ranks of one host how they reach each other. On other systems they have sockets in the job's directory. */
export function writeNetwork(directory: string, network: Network): void {
  writeFileSync(join(directory, 'network'), jsonOf(network))
}

export function readNetwork(directory: string): Network | undefined {
  return isWindows ? (JSON.parse(readFileSync(join(directory, 'network'), 'utf8')) as Network) : undefined
}

/** Creates a link to a text. Throws EEXIST if there is one. On Windows it is a file, because few users may create links there. */
export function writeLink(path: string, text: string): void {
  if (isWindows) writeFileSync(path, text, { flag: 'wx' })
  else symlinkSync(text, path)
}

export function readLink(path: string): string {
  return isWindows ? readFileSync(path, 'utf8') : readlinkSync(path)
}

/** Creates the job's directory below the user's own. Removes those of jobs whose zmpirun was killed, because there is no reaper. */
export function createWindowsDirectory(prefix: string, suffix: string): string {
  const place = join(process.env['LOCALAPPDATA'] ?? join(homedir(), 'AppData', 'Local'), 'Temp')
  const directory = join(place, `${prefix}${process.pid}-${suffix}`)
  mkdirSync(directory, { recursive: true })
  for (const name of readdirSync(place)) {
    const owner = name.startsWith(prefix) ? /^(\d+)-/.exec(name.slice(prefix.length))?.[1] : undefined
    const isAlive = owner === undefined || readOr(false, () => process.kill(Number(owner), 0))
    if (!isAlive) rmSync(join(place, name), { recursive: true, force: true })
  }
  return directory
}

/** Whether a program is given by its path, not by a name to look up. */
export function hasDirectory(program: string): boolean {
  return program.includes('/') || (isWindows && program.includes('\\'))
}

/** The names under which a program may be found: `npx` is `npx.cmd`. */
export function executableNames(program: string, environment: NodeJS.ProcessEnv): readonly string[] {
  if (!isWindows || extname(program) !== '') return [program]
  const extensions = environment['PATHEXT'] ?? '.COM;.EXE;.BAT;.CMD'
  return extensions.split(';').map((extension) => `${program}${extension.toLowerCase()}`)
}

/** @param isDetached in a session of its own. On Windows it would get a console of its own, and outlive zmpirun */
export function spawnCall(
  [file = '', ...rest]: readonly string[],
  isDetached: boolean,
): { readonly file: string; readonly words: readonly string[]; readonly options: SpawnOptions } {
  if (!isWindows) return { file, words: rest, options: { detached: isDetached } }
  if (!/\.(cmd|bat)$/i.test(file)) return { file, words: rest, options: {} }
  const line = [`"${file}"`, ...rest.map(quoteForBatch)].join(' ')
  const shell = process.env['comspec'] ?? 'cmd.exe'
  const words = ['/e:on', '/v:off', '/d', '/s', '/c', `"${line}"`]
  return { file: shell, words, options: { windowsVerbatimArguments: true } }
}

/** As programs for Windows divide their command line: backslashes count only before quotes. */
export function quoteForWindows(word: string): string {
  if (/^[\w@+=:,./\\-]+$/.test(word)) return word
  return `"${word.replaceAll(/(\\*)"/g, '$1$1\\"').replace(/(\\+)$/, '$1$1')}"`
}

/** `cmd.exe` replaces `%NAME%` also between quotes, and a single quote would end them. `%cd:~,%` is an empty text. */
function quoteForBatch(word: string): string {
  return `"${word
    .replaceAll('%', '%%cd:~,%')
    .replaceAll('"', '""')
    .replace(/(\\+)$/, '$1$1')}"`
}

/** @param stop asks the rank to end. False if it does not listen */
export function signalWindows(child: ChildProcess, signal: NodeJS.Signals, stop: () => boolean): void {
  if (signal !== 'SIGKILL' && (signal !== 'SIGTERM' || stop())) return
  const { execFile } = process.getBuiltinModule('node:child_process')
  // A batch file starts another program, which must end, too.
  execFile('taskkill', ['/pid', String(child.pid), '/t', '/f'], () => child.kill('SIGKILL'))
}
