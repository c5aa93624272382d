/**
 * System calls that ranks need and Node does not have. Only this file imports koffi, which is an optional dependency.
 * If koffi is missing, or the system is not Linux, `loadNative` returns the reason, and zmpi works without shared memory.
 */
import { closeSync, existsSync, openSync, readdirSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { installationOf } from '../package.ts'
import { askForHugePagesBy, HUGE_BYTES } from '../wire/new-memory.ts'

/** The largest ordinary page of any system. */
const PAGE = 64 * 1024
const HUGE_PAGE = 2 * 1024 * 1024
const MADV_HUGEPAGE = 14
/** Since Linux 6.1. */
const MADV_COLLAPSE = 25
/** Copies after which memory is moved, and how much of it at once. */
const COPIES = 16
const STEP = 4 * 1024 * 1024

/** The part of a buffer that is copied, between two addresses, and where the part begins that has not been moved yet. */
interface Range {
  readonly start: number
  readonly end: number
  copies: number
  rest: number
}

/**
 * Moves large arrays to huge pages if they are copied from process to process. The kernel then finds and pins fewer pages,
 * so a copy takes half the time.
 *
 * An array that nobody has touched yet is placed there by the kernel. Moving an array that is in use takes as long as about ten
 * copies. So only arrays that have been copied often are moved, and only a part at each copy. The kernel may refuse all of it.
 */
export class HugePages {
  readonly #advise: (address: number, bytes: number, advice: number) => number
  readonly #ranges = new WeakMap<ArrayBufferLike, Range>()

  /** @param advise madvise(2) */
  constructor(advise: (address: number, bytes: number, advice: number) => number) {
    this.#advise = advise
  }

  /** An array that begins at `address` is about to be copied. */
  copied(array: ArrayBufferView, address: number): void {
    const bytes = array.byteLength
    if (bytes < HUGE_BYTES) return
    const range = this.#ranges.get(array.buffer)
    if (range === undefined || address < range.start || address + bytes > range.end)
      this.#ranges.set(array.buffer, this.#wished(address, address + bytes))
    else if (++range.copies > COPIES && range.rest < range.end) this.#move(range)
  }

  #wished(start: number, end: number): Range {
    const first = up(start, PAGE)
    this.#advise(first, end - first, MADV_HUGEPAGE)
    return { start, end, copies: 1, rest: up(start, HUGE_PAGE) }
  }

  /** Pages that cannot be moved now, because they are pinned or untouched, stay where they are. */
  #move(range: Range): void {
    const bytes = Math.min(STEP, range.end - range.rest)
    this.#advise(range.rest, bytes, MADV_COLLAPSE)
    range.rest += bytes
  }
}

function up(address: number, unit: number): number {
  return Math.ceil(address / unit) * unit
}

type Koffi = typeof import('koffi')
type Libc = ReturnType<Koffi['load']>
type NativeFunction = (...values: unknown[]) => number

/** Calls `work` while no other process has the mutex. Waits for the mutex without a turn of the event loop. */
export type Mutex = <T>(work: () => T) => T

/** System calls by which ranks share memory, and what else they need of the system. */
export type Native = ReturnType<typeof bind>
export type Pinned = ReturnType<Native['pin']>
export type DescriptorWatch = ReturnType<Native['watch']>

const PROT_READ_WRITE = 3
const MAP_SHARED = 1
const MAP_PRIVATE = 2
const MAP_FIXED = 0x10
const MAP_ANONYMOUS = 0x20
const MAP_NORESERVE = 0x4000
const MAP_POPULATE = 0x8000
const EBUSY = 16
/** Tries to get a mutex before the process sleeps. They take some 10 µs. */
const MUTEX_TRIES = 100
/** Punch a hole, keep the size. */
const FALLOC_DISCARD = 3
const MAP_FAILED = 2n ** 64n - 1n
const MOST_CORES = 1024
const MFD_CLOEXEC = 1
const PR_SET_PTRACER = 0x59616d61
const M_TRIM_THRESHOLD = -1
const M_MMAP_THRESHOLD = -3
const O_CLOEXEC = 0o2000000
const O_NONBLOCK = 0o4000
/** The same on all platforms of Linux that koffi serves. */
const TIOCNOTTY = 0x5422

let bound: Native | undefined

/** The system calls, or why there are none. */
export function loadNative(): Native | string {
  if (process.platform !== 'linux') return `shared memory needs Linux, this is ${process.platform}`
  const koffi = loadKoffi()
  if (typeof koffi === 'string') return koffi
  try {
    return (bound ??= bind(koffi))
  } catch (error) {
    return `system calls are not available (${firstLine(error)})`
  }
}

/** Makes this process the leader of a group of its own, without a terminal, in its session; where koffi is missing it stays where it is. */
export function leadProcessGroup(): void {
  const koffi = loadKoffi()
  if (typeof koffi === 'string') return
  const libc = koffi.load(null)
  const setpgid = libc.func('int setpgid(int, int)') as NativeFunction
  setpgid(0, 0)
  leaveTerminal(libc.func('int ioctl(int, unsigned long, int)') as NativeFunction)
}

/** A process that reads a terminal from the background is stopped with its group, for example a child that asks for a password. */
function leaveTerminal(ioctl: NativeFunction): void {
  let terminal: number
  try {
    terminal = openSync('/dev/tty', 'r')
  } catch {
    return
  }
  ioctl(terminal, TIOCNOTTY, 0)
  closeSync(terminal)
}

let loaded: Koffi | undefined

function loadKoffi(): Koffi | string {
  try {
    return (loaded ??= loadBinary() ?? (createRequire(import.meta.url)('koffi') as Koffi))
  } catch (error) {
    return `koffi cannot be loaded (${describeOtherSystem() ?? firstLine(error)})`
  }
}

/** Says what to do if koffi has a binary only for another system. That happens when a project is copied from a laptop to a cluster or an image. */
function describeOtherSystem(): string | undefined {
  const installation = installationOf(import.meta.url)
  // pnpm has the binaries beside the target of the link `koffi`, which `join` would not follow.
  const systems = ['node_modules', '..']
    .flatMap((folder) => namesIn(`${join(installation, folder)}/koffi/../@koromix`))
    .flatMap((name) => /^koffi-(.+)/.exec(name)?.[1] ?? [])
  const own = `${process.platform}-${process.arch}`
  if (systems.length === 0 || systems.includes(own)) return undefined
  return `node_modules was installed for ${systems[0]}, not for ${own}; next: install it anew on this machine, as by npm ci`
}

/** Does without `readOr`, whose module would delay the start of each rank. */
function namesIn(directory: string): string[] {
  try {
    return readdirSync(directory)
  } catch {
    return []
  }
}

/** A warning for a job of several ranks, whose messages then go over ZeroMQ. */
export function warningOfOtherSystem(): string | undefined {
  const cause = process.platform === 'linux' ? describeOtherSystem() : undefined
  return cause && `messages take several times as long, because ${cause}`
}

/** The version of koffi whose binary is loaded directly. A test compares it with package.json. */
export const KOFFI_VERSION = '3.6.0'

/**
 * Loads koffi's binary from where npm puts it, in or beside this package. `require` would take ten times as long, because it also loads
 * koffi's JavaScript. Returns undefined if there is no binary of this version for this system.
 */
function loadBinary(): Koffi | undefined {
  const { platform, arch } = process
  // Alpine can load the build for glibc if libc6-compat is installed, but other modules built so have crashed there.
  const system = existsSync('/etc/alpine-release') ? 'musl' : platform
  const path = `@koromix/koffi-${platform}-${arch}/${system}_${arch}/koffi.node`
  const installation = installationOf(import.meta.url)
  const file = ['node_modules', '..']
    .map((folder) => join(installation, folder, path))
    .find((place) => existsSync(place))
  if (file === undefined) return undefined
  const module = { exports: {} as Koffi & { readonly version?: string } }
  try {
    process.dlopen(module, file)
  } catch {
    return undefined
  }
  return module.exports.version === KOFFI_VERSION ? module.exports : undefined
}

/** A mutex of pthreads, which serves several processes and survives their death. */
function bindMutex(koffi: Koffi, libc: Libc): (memory: ArrayBufferView, isNew: boolean) => Mutex {
  const call = (name: string, types = 'uintptr_t'): NativeFunction =>
    libc.func(`int pthread_${name}(${types})`) as NativeFunction
  const tryLock = call('mutex_trylock')
  const lock = call('mutex_lock')
  const unlock = call('mutex_unlock')
  const restore = call('mutex_consistent')
  return (memory, isNew) => {
    const address = koffi.address(memory)
    if (isNew) {
      // V8 never moves arrays of more than 64 bytes.
      const attributes = new Uint8Array(128)
      const at = koffi.address(attributes)
      call('mutexattr_init')(at)
      for (const name of ['pshared', 'robust']) call(`mutexattr_set${name}`, 'uintptr_t, int')(at, 1)
      call('mutex_init', 'uintptr_t, uintptr_t')(address, at)
    }
    return (work) => {
      let error = EBUSY
      // Mostly it is free again sooner than this process would sleep and wake up.
      for (let tries = 0; error === EBUSY && tries < MUTEX_TRIES; tries++) error = tryLock(address)
      if (error === EBUSY) error = lock(address)
      // The last owner has died.
      if (error !== 0) restore(address)
      try {
        return work()
      } finally {
        unlock(address)
      }
    }
  }
}

let findOut: (() => number) | undefined

/** Whether anything keeps the event loop of the main thread alive, apart from the timer whose callback calls this. Undefined without koffi. */
export function isLoopAlive(): boolean | undefined {
  const koffi = loadKoffi()
  if (typeof koffi === 'string') return undefined
  if (findOut === undefined) {
    // Functions of libuv, which Node exports for native modules.
    const node = koffi.load(null)
    const loop = (node.func('uintptr_t uv_default_loop()') as NativeFunction)()
    const isAlive = node.func('int uv_loop_alive(uintptr_t)') as NativeFunction
    findOut = () => isAlive(loop)
  }
  return findOut() !== 0
}

function bind(koffi: Koffi) {
  const libc = koffi.load(null)
  const call = (prototype: string): NativeFunction => libc.func(prototype) as NativeFunction
  const mmap = call('void *mmap(uintptr_t, size_t, int, int, int, int64_t)') as (...values: unknown[]) => unknown
  const reserve = call('int posix_fallocate(int, int64_t, int64_t)')
  const discard = call('int fallocate(int, int, int64_t, int64_t)')
  const createFile = call('int memfd_create(const char *, unsigned int)')
  const pipe2 = call('int pipe2(_Out_ int *, int)')
  const close = call('int close(int)')
  const vectorArguments = 'int, void *, unsigned long, void *, unsigned long, unsigned long'
  const readv = call(`int64_t process_vm_readv(${vectorArguments})`)
  const writev = call(`int64_t process_vm_writev(${vectorArguments})`)
  const schedYield = call('int sched_yield()')
  const getCores = call('int sched_getaffinity(int, size_t, void *)')
  // Two iovecs of [address, bytes], here and there. V8 never moves arrays of more than 64 bytes.
  const vectors = new BigUint64Array(16)
  const here = koffi.address(vectors)
  const there = here + 16n
  // A bit for each core.
  const allowed = new Uint8Array(MOST_CORES / 8)
  let mutex: ReturnType<typeof bindMutex> | undefined
  const hugePages = new HugePages(call('int madvise(uintptr_t, size_t, int)'))
  askForHugePagesBy((array) => hugePages.copied(array, Number(koffi.address(array))))

  /** Copies all of `memory` from or to `address` in another process. Returns false if the system refuses. */
  const move = (copy: NativeFunction, pid: number, address: number, memory: ArrayBufferView): boolean => {
    // The address comes from another process, so it may be invalid.
    if (!Number.isSafeInteger(address)) return false
    const start = koffi.address(memory)
    hugePages.copied(memory, Number(start))
    const bytes = memory.byteLength
    for (let done = 0; done < bytes;) {
      vectors[0] = start + BigInt(done)
      vectors[1] = vectors[3] = BigInt(bytes - done)
      vectors[2] = BigInt(address + done)
      const moved = copy(pid, here, 1, there, 1, 0)
      if (moved <= 0) return false
      done += moved
    }
    return true
  }

  const failed = (what: string): Error => new Error(`${what} failed, errno ${koffi.errno()}`)

  const mapAt = (address: bigint, flags: number, fd: number, offset: number, bytes: number): unknown => {
    const pointer = mmap(address, bytes, PROT_READ_WRITE, MAP_SHARED | flags, fd, offset)
    if (koffi.address(pointer) !== MAP_FAILED) return pointer
    throw failed(`mmap of ${bytes} bytes`)
  }

  return {
    /**
     * Has glibc keep up to 64 MiB of freed memory. By default it returns memory to the system at once. Then each array for a received
     * message would lie in new pages, and the first access to these takes longer than copying the message. Blocks of more than 32 MiB
     * always get new pages, because glibc allows no higher limit.
     */
    keepFreedMemory(): void {
      try {
        const mallopt = call('int mallopt(int, int)')
        mallopt(M_TRIM_THRESHOLD, 64 << 20)
        mallopt(M_MMAP_THRESHOLD, 32 << 20)
      } catch {
        // Other C libraries have no mallopt.
      }
    },
    /**
     * Lets the descendants of a process read and write the memory of this one. Ubuntu and others forbid that between processes of one
     * parent (`ptrace_scope`).
     */
    admitReaders(ancestor: number): void {
      const prctl = call('int prctl(int, unsigned long, unsigned long, unsigned long, unsigned long)')
      // Fails where the kernel has no such limit.
      prctl(PR_SET_PTRACER, ancestor, 0, 0, 0)
    },
    /** Opens a new file in memory. It has no name and no bound but memory. Throws. */
    createFile(): number {
      const fd = createFile('zmpi', MFD_CLOEXEC)
      if (fd < 0) throw failed('memfd_create')
      return fd
    },
    /**
     * Maps `bytes` of an open file from `offset` (a multiple of the page size) on, shared. Throws.
     * @param when 0: the system gives a page when it is used
     */
    map: (fd: number, offset: number, bytes: number, when = MAP_POPULATE): ArrayBuffer =>
      koffi.view(mapAt(0n, when, fd, offset, bytes), bytes),
    /**
     * Returns the function that gives memory of `map` back to the system. The memory reads as zeros afterwards. The function does not
     * keep the object.
     */
    unmapper(memory: ArrayBuffer): () => void {
      const address = koffi.address(new Uint8Array(memory))
      const { byteLength: bytes } = memory
      // V8 cannot detach this memory, so its addresses stay valid.
      return () => mmap(address, bytes, PROT_READ_WRITE, MAP_PRIVATE | MAP_FIXED | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0)
    },
    /** Maps a part of a file over memory that exists already, from its start on. Throws. */
    mapOver(memory: ArrayBuffer, fd: number, offset: number, bytes: number, when = MAP_POPULATE): void {
      if (bytes > memory.byteLength) throw new RangeError(`${bytes} bytes over memory of ${memory.byteLength}`)
      mapAt(koffi.address(new Uint8Array(memory)), MAP_FIXED | when, fd, offset, bytes)
    },
    /** Reserves memory for a part of a file, so that later accesses cannot fail. Returns 0 or the error number. */
    reserve: (fd: number, offset: number, bytes: number): number => reserve(fd, offset, bytes),
    /** Gives a part of a file back to the system. It reads as zeros from then on. */
    discard: (fd: number, offset: number, bytes: number): unknown => discard(fd, FALLOC_DISCARD, offset, bytes),
    /**
     * Makes or opens a mutex in 64 bytes of memory that processes share. If a process dies while it has the mutex, the next one gets it.
     * @param isNew true in the one process that makes it, before others use it
     */
    mutex: (memory: ArrayBufferView, isNew: boolean): Mutex => (mutex ??= bindMutex(koffi, libc))(memory, isNew),
    /** Both ends of a pipe that does not block and is closed on exec. Throws. */
    pipe: (): readonly [reader: number, writer: number] => {
      const ends: [number, number] = [-1, -1]
      if (pipe2(ends, O_CLOEXEC | O_NONBLOCK) !== 0) throw failed('pipe')
      return ends
    },
    /** Closes what `pipe` or `createFile` has opened. In a worker thread, `fs.closeSync` warns of descriptors that `fs` has not opened. */
    closeDescriptor: (fd: number): unknown => close(fd),
    /**
     * Calls back whenever `fd` is readable, or else writable, and never after `close`. Does not keep the process alive until told to by
     * `ref`.
     */
    watch(fd: number, ready: () => void, event: 'readable' | 'writable' = 'readable') {
      let isClosed = false
      // The program may close the descriptor first. Then its number may already belong to another file.
      const callBack = (): void => {
        if (!isClosed) ready()
      }
      // Promises do not continue after koffi's own callbacks; after those of Node they do.
      const soon = (): void => void setImmediate(callBack)
      const handle = koffi.node.poll(fd, { [event]: true }, soon)
      handle.unref()
      return {
        ref: (): unknown => handle.ref(),
        unref: (): unknown => handle.unref(),
        close(): void {
          isClosed = true
          handle.close()
        },
        /** Does not call back until `start`. */
        stop: (): unknown => handle.stop(),
        start: (): unknown => handle.start({ [event]: true }, soon),
      }
    },
    /** Finds a function of the C library or of Node by its prototype. Pointers are `uintptr_t`. Throws if there is none. */
    lookUp: (prototype: string): ((...values: readonly number[]) => number) => call(prototype),
    /** The error number of the last call that has failed. Rarely, Node changes it in between, so no job may end by it alone. */
    errno: (): number => koffi.errno(),
    /** New memory of more than 64 bytes for the functions that `lookUp` finds. V8 never moves it. */
    pin(length: number): { readonly bytes: Buffer; readonly address: number } {
      const bytes = Buffer.allocUnsafeSlow(length)
      return { bytes, address: Number(koffi.address(bytes)) }
    },
    /** Where this memory lies in this process. Only memory of more than 64 bytes stays there. */
    address(memory: ArrayBufferView): number {
      const address = Number(koffi.address(memory))
      hugePages.copied(memory, address)
      return address
    },
    /** Reads the memory of another process into `target`, whole. False when the system refuses or the memory ends. */
    read: (pid: number, address: number, target: ArrayBufferView): boolean => move(readv, pid, address, target),
    /** Writes all of `source` into the memory of another process. False when the system refuses or the memory ends. */
    write: (pid: number, address: number, source: ArrayBufferView): boolean => move(writev, pid, address, source),
    /** Gives the core to another runnable process. */
    yield: (): unknown => schedYield(),
    /** The cores on which this thread may run; none when the system does not tell. */
    cores(): number[] {
      if (getCores(0, allowed.length, koffi.address(allowed)) < 0) return []
      const isIn = (core: number): boolean => (((allowed[core >> 3] as number) >> (core & 7)) & 1) === 1
      return Array.from({ length: MOST_CORES }, (_, core) => core).filter(isIn)
    },
  }
}

function firstLine(error: unknown): string {
  return (error instanceof Error ? error.message : String(error)).split('\n', 1)[0] ?? ''
}
