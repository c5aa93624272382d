/**
 * Starts a process without a fork of this one, by posix_spawn(3) of Linux.
 *
 * Node forks, and each gigabyte of buffers makes that stop the event loop longer. A server may have several, and its pool starts a
 * process whenever it replaces a rank. Node also reports the status 0 for a process that a real-time signal has killed.
 */
import { EventEmitter } from 'node:events'
import { constants as fileConstants, existsSync } from 'node:fs'
import { Socket } from 'node:net'
import { constants, release } from 'node:os'
import { isMainThread } from 'node:worker_threads'
import { readOr } from '../errors.ts'
import { loadNative, type DescriptorWatch, type Native } from '../transport/native.ts'
import { limitOf, readText } from './processes.ts'

/** The values of the event `exit`. */
export type Exit = [code: number | null, signal: NodeJS.Signals | null]

/** The launcher uses these parts of a `ChildProcess`. It emits `exit`, or `error` if the start has failed. */
export interface Child extends EventEmitter {
  readonly pid?: number | undefined
  readonly exitCode: number | null
  readonly signalCode: NodeJS.Signals | null
  /** A socket for each `pipe`. */
  readonly stdio: readonly unknown[]
  unref(): void
}

/** As `spawn` of Node takes them. A descriptor must be one that blocks. */
export interface StartOptions {
  readonly cwd?: string
  readonly env: NodeJS.ProcessEnv
  readonly detached?: boolean | undefined
  /** A detached process gets a process group of its own, but no session. Node cannot do that, and ignores this option. */
  readonly keepsSession?: boolean
  readonly stdio: (number | 'pipe' | 'ignore' | 'inherit')[]
}

const AF_UNIX = 1
/** SOCK_STREAM and SOCK_CLOEXEC. */
const STREAM = 0o2000001
const [F_GETFL, F_SETFL] = [3, 4]
const { O_NONBLOCK, O_RDONLY, O_RDWR } = fileConstants
const WNOHANG = 1
const PIDFD_OPEN = 434
/** Flags of posix_spawn: every signal has its default action, and none is blocked. */
const RESET_SIGNALS = 0x04 | 0x08
const [NEW_GROUP, NEW_SESSION] = [0x02, 0x80]

/** Offsets in the memory that the C library reads and writes. */
const [ATTRIBUTES, ACTIONS, ALL_SIGNALS, NO_SIGNALS, RESULTS, NO_FILE, END] = [0, 512, 640, 768, 896, 904, 920]
/** Each child costs one descriptor more than with Node. Up to this limit of descriptors, a job may need all of them for its ranks. */
const LOW_LIMIT = 4096
/** Milliseconds between two checks whether a child has ended: at least, and at most. */
const [SOON, RARELY] = [1, 1000]

type Libc = ReturnType<typeof bind>

function bind(native: Native) {
  const call = (name: string, types: string) => native.lookUp(`int ${name}(${types.replaceAll('*', 'uintptr_t')})`)
  const action = (name: string, types = '*') => call(`posix_spawn_file_actions_${name}`, types)
  const memory = native.pin(END)
  memory.bytes.fill(0).fill(0xff, ALL_SIGNALS, NO_SIGNALS).write('/dev/null', NO_FILE)
  const attributes = memory.address + ATTRIBUTES
  call('posix_spawnattr_init', '*')(attributes)
  call('posix_spawnattr_setsigdefault', '*, *')(attributes, memory.address + ALL_SIGNALS)
  call('posix_spawnattr_setsigmask', '*, *')(attributes, memory.address + NO_SIGNALS)
  const syscall = call('syscall', 'long, long, long')
  const openProcess = (pid: number): number => syscall(PIDFD_OPEN, pid, 0)
  const own = openProcess(process.pid)
  if (own < 0) throw new Error('pidfd_open is refused')
  native.closeDescriptor(own)
  return {
    native,
    memory,
    openProcess,
    setFlags: call('posix_spawnattr_setflags', '*, short'),
    beginActions: action('init'),
    addCopy: action('adddup2', '*, int, int'),
    addOpen: action('addopen', '*, int, *, int, int'),
    addDirectory: action('addchdir_np', '*, *'),
    endActions: action('destroy'),
    spawn: call('posix_spawn', '*, *, *, *, *, *'),
    socketPair: call('socketpair', 'int, int, int, *'),
    control: call('fcntl', 'int, int, long'),
    wait: call('waitpid', 'int, *, int'),
  }
}

let bound: Libc | false | undefined

function loadLibc(): Libc | false {
  const native = loadNative()
  const [major = 0, minor = 0] = release().split('.', 2).map(Number)
  const isFit =
    // Before Linux 5.3 there is no pidfd_open, and a filter of system calls may kill a process that tries it.
    (major > 5 || (major === 5 && minor >= 3)) &&
    ['x64', 'arm64'].includes(process.arch) &&
    limitOf(readText('/proc/self/limits'), 'Max open files') > LOW_LIMIT &&
    // A worker thread may be terminated. Then nobody would close the descriptors of its children.
    isMainThread &&
    // Node's permission model decides whether the program may start processes.
    process.permission === undefined
  return isFit && typeof native !== 'string' && readOr<Libc | false>(false, () => bind(native))
}

/** Returns undefined if this system, or this start, needs Node's `spawn`. That includes every start that fails, so Node tells why. */
export function posixSpawn(file: string, words: readonly string[], options: StartOptions): Child | undefined {
  const libc = (bound ??= loadLibc())
  const { cwd = '.', env, stdio } = options
  if (libc === false) return undefined
  const paths = file.includes('/') ? [file] : env['PATH']?.split(':').map((place) => `${place || '.'}/${file}`)
  // A relative path starts from the new process's directory, so only the start shows whether it exists.
  const path = paths?.find((name) => !name.startsWith('/') || existsSync(name))
  const variables = Object.entries(env).flatMap(([name, value]) => (value === undefined ? [] : [`${name}=${value}`]))
  if (path === undefined || [cwd, file, ...words, ...variables].some((text) => text.includes('\0'))) return undefined

  const { native, memory } = libc
  const at = (offset: number): number => memory.address + offset
  const pairs = stdio.map((stream) =>
    stream === 'pipe' && libc.socketPair(AF_UNIX, STREAM, 0, at(RESULTS)) === 0
      ? { own: memory.bytes.readInt32LE(RESULTS), other: memory.bytes.readInt32LE(RESULTS + 4) }
      : undefined,
  )
  const sources = stdio.map((stream, index) => pairs[index]?.other ?? stream)
  const { starts, lists, bytes } = writeLists(native, [[path], [cwd], [file, ...words], variables])
  libc.beginActions(at(ACTIONS))
  // If the program has closed its stdin, a descriptor may have a number that an earlier stream overwrites.
  const errors = sources.map((source, target) =>
    source === 'pipe' || Number(source) < stdio.length ? -1 : addStream(libc, source, target),
  )
  const detachment = options.keepsSession === true ? NEW_GROUP : NEW_SESSION
  errors.push(
    libc.addDirectory(at(ACTIONS), starts[1] as number),
    libc.setFlags(at(ATTRIBUTES), RESET_SIGNALS | (options.detached === true ? detachment : 0)),
  )
  const isStarted =
    errors.every((error) => error === 0) &&
    libc.spawn(at(RESULTS), starts[0] as number, at(ACTIONS), at(ATTRIBUTES), ...lists.slice(2)) === 0
  // The garbage collector must not free this memory before the call has read it.
  bytes.fill(0)
  libc.endActions(at(ACTIONS))
  for (const pair of pairs.filter((made) => made !== undefined))
    for (const end of isStarted ? [pair.other] : [pair.other, pair.own]) native.closeDescriptor(end)
  if (!isStarted) return undefined
  const sockets = pairs.map((pair, index) => pair && new Socket({ fd: pair.own, readable: index > 0, writable: true }))
  return new SpawnedChild(libc, memory.bytes.readInt32LE(RESULTS), sockets)
}

/** Adds the action that gives the new process this stream. Returns an error number, or 0. */
function addStream(libc: Libc, source: number | 'ignore' | 'inherit', target: number): number {
  const actions = libc.memory.address + ACTIONS
  if (source === 'ignore')
    return libc.addOpen(actions, target, libc.memory.address + NO_FILE, target === 0 ? O_RDONLY : O_RDWR, 0)
  if (source !== 'inherit') return libc.addCopy(actions, source, target)
  // As Node does, because most programs fail on a stream that does not block.
  libc.control(target, F_SETFL, libc.control(target, F_GETFL, 0) & ~O_NONBLOCK)
  // Node lets its own streams close when a program starts. A copy to the same number keeps them open.
  return libc.addCopy(actions, target, target)
}

/** Writes lists of strings as C has them. Returns the address of each list, and of its first string. */
function writeLists(native: Native, lists: readonly (readonly string[])[]) {
  let [pointer, text] = [0, 8 * (lists.flat().length + lists.length)]
  const { bytes, address } = native.pin(lists.flat().reduce((sum, one) => sum + Buffer.byteLength(one) + 1, text))
  bytes.fill(0)
  const places = lists.map((list) => {
    const place = { list: address + pointer, start: address + text }
    for (const one of list) {
      pointer = bytes.writeBigUInt64LE(BigInt(address + text), pointer)
      text += bytes.write(one, text) + 1
    }
    pointer += 8
    return place
  })
  return { bytes, lists: places.map(({ list }) => list), starts: places.map(({ start }) => start) }
}

/**
 * A descriptor tells when the process has ended, but only while the process keeps this one alive: koffi aborts if it calls back while Node
 * ends. Otherwise a timer checks, and does so at once when a socket of the process has closed.
 */
class SpawnedChild extends EventEmitter implements Child {
  readonly pid: number
  readonly stdio: readonly (Socket | undefined)[]
  exitCode: number | null = null
  signalCode: NodeJS.Signals | null = null
  readonly #libc: Libc
  #watched: { readonly descriptor: number; readonly watch: DescriptorWatch } | undefined
  #timer: NodeJS.Timeout | undefined
  /** It keeps this process alive. */
  #isHeld = true

  constructor(libc: Libc, pid: number, stdio: readonly (Socket | undefined)[]) {
    super()
    this.pid = pid
    this.stdio = stdio
    this.#libc = libc
    for (const socket of stdio) socket?.once('close', () => this.#timer && this.#check(SOON))
    const descriptor = libc.openProcess(pid)
    // Another thread may have taken the last descriptor.
    if (descriptor < 0) this.#checkAfter(SOON)
    else this.#watched = { descriptor, watch: libc.native.watch(descriptor, () => this.#check(SOON)) }
    this.#watched?.watch.ref()
  }

  unref(): void {
    this.#isHeld = false
    if (this.#watched !== undefined) this.#checkAfter(RARELY)
    this.#timer?.unref()
  }

  #checkAfter(milliseconds: number): void {
    this.#stopWaiting()
    this.#timer = setTimeout(() => this.#check(Math.min(2 * milliseconds, RARELY)), milliseconds)
    if (!this.#isHeld) this.#timer.unref()
  }

  #stopWaiting(): void {
    clearTimeout(this.#timer)
    this.#watched?.watch.close()
    if (this.#watched !== undefined) this.#libc.native.closeDescriptor(this.#watched.descriptor)
    this.#timer = this.#watched = undefined
  }

  /** @param next milliseconds until the next check. A process that has ended may need one, because a debugger learns of its end first */
  #check(next: number): void {
    const { memory, wait } = this.#libc
    // If other native code has collected the process, `wait` fails and leaves this status.
    memory.bytes.writeInt32LE(255 << 8, RESULTS)
    if (wait(this.pid, memory.address + RESULTS, WNOHANG) === 0) return this.#checkAfter(next)
    this.#stopWaiting()
    const status = memory.bytes.readInt32LE(RESULTS)
    const signal = status & 0x7f
    const [name = null] = Object.entries(constants.signals).find(([, number]) => number === signal) ?? []
    this.signalCode = name as NodeJS.Signals | null
    if (name === null) this.exitCode = signal === 0 ? status >> 8 : 128 + signal
    this.stdio[0]?.destroy()
    this.emit('exit', this.exitCode, this.signalCode)
  }
}
