/**
 * Cleans up after a job: kills every process that the job has left, and removes its directory.
 *
 * A process belongs to the job if the directory is in its environment. At the end of a job, `killStragglers` finds the processes that ranks
 * have started in sessions of their own. If this process dies before, for whatever reason, a shell in a session of its own notices the end
 * of the pipe from here and cleans up. Ranks need not cooperate, so busy loops and programs that do not use zmpi are killed too.
 */
import { lstatSync, lutimesSync, mkdirSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import type { Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { MpiError, readOr } from '../errors.ts'
import { nextTurn, ownRandom, pause } from '../globals.ts'
import { createWindowsDirectory, isWindows } from '../protocol/windows.ts'
import type { Child } from './posix-spawn.ts'
import { processIds, processStatusOf, sendSignal, startTimeOf } from './processes.ts'
import { spawnShell } from './spawn.ts'

/** A program for Node: kills the processes of a job. It looks several times, because they may start others meanwhile. */
const KILL_JOB = `for (let look = 0; look < 3; look++) {
  for (const pid of fs.readdirSync("/proc")) try {
    const variables = fs.readFileSync("/proc/" + pid + "/environ", "utf8").split("\\0")
    if (variables.includes("ZMPI_JOB_DIR=" + process.argv[1])) process.kill(pid, "SIGKILL")
  } catch {}
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100)
}`

/**
 * The shell reads lines:
 *
 *   +GROUP       from now on, kill this process group at the end
 *   -GROUP       it has ended
 *   !NAME GROUP  send this signal to the group now
 *   .            nothing is left to do
 *
 * A rank whose group was not written in time is found by its environment. A scheduler sends its warnings to every process of a job, so the
 * shell ignores those signals, too.
 */
const SCRIPT = `
trap '' HUP INT QUIT TERM TSTP PIPE USR1 USR2 ALRM XCPU
groups=' '
while read -r line; do
  case $line in
    +*) groups="$groups\${line#+} " ;;
    -*) groups="\${groups%% \${line#-} *} \${groups#* \${line#-} }" ;;
    '!'*) line=\${line#!} && kill -s "\${line% *}" -- "-\${line#* }" ;;
    .) exit 0 ;;
  esac
done
for group in $groups; do kill -s KILL -- "-$group"; done
"$3" -e '${KILL_JOB}' "$1"
rm "$2" -- "$1"
`

const TIME_TO_DIE = 2000
/** So many processes are read in one turn of the event loop, which takes some milliseconds. */
const READ_AT_ONCE = 100
/**
 * A process that has ended before it was read may have left a child, as a daemon does twice. So the processes are listed again, but only so
 * often: on a busy host, one always ends.
 */
const SPARE_LISTS = 4
/** Milliseconds after which the files of a job get a new date. */
const TOUCH_INTERVAL = 3_600_000

export class Reaper {
  readonly #path: string
  readonly #isTree: boolean
  readonly #shell: Child | undefined
  readonly #input: Socket | undefined
  /** By `Date.now()`, which also counts the time for which the machine sleeps. */
  #touchedAt = Date.now()

  /** @param path is removed at the end, or when this process dies. If the user has named it as a `file`, a directory stays */
  constructor(path: string, kind: 'directory' | 'file') {
    this.#path = path
    this.#isTree = kind === 'directory'
    if (isWindows) return
    this.#shell = spawnShell(SCRIPT, [path, this.#isTree ? '-rf' : '-f', process.execPath])
    // Without a shell, ranks still end when their control channels close.
    this.#shell.on('error', () => {})
    this.#input = this.#shell.stdio[0] as Socket
    this.#input.on('error', () => {}).unref()
  }

  /** From now on `group` dies with this process. Written before the call returns. */
  guard(group: number): void {
    this.#input?.write(`+${group}\n`)
  }

  /** `group` has ended, and its number may soon belong to another process. */
  release(group: number): void {
    this.#input?.write(`-${group}\n`)
  }

  /** The shell still has the user that has started the ranks. A server may have changed its own, and then cannot signal them. */
  signal(group: number, signal: NodeJS.Signals): void {
    this.#input?.write(`!${signal.slice('SIG'.length)} ${group}\n`)
  }

  /** Gives the directory and its files a new date, if that is due. Systems remove old temporary files, macOS after three days. */
  touch(): void {
    const now = Date.now()
    if (Math.abs(now - this.#touchedAt) < TOUCH_INTERVAL) return
    this.#touchedAt = now
    for (const name of ['', ...readOr([], () => readdirSync(this.#path))])
      readOr(undefined, () => lutimesSync(join(this.#path, name), now / 1000, now / 1000))
  }

  /**
   * Kills what ranks that have ended have started in other sessions, and resolves when it is dead. A host may have thousands of other
   * processes. So each is read once, and the event loop goes on meanwhile: the program of a pool serves requests.
   * @param ranks without them, all have ended
   */
  async killStragglers(ranks?: readonly number[]): Promise<void> {
    const isMember = (variables: string): boolean =>
      variables.includes(`\0ZMPI_JOB_DIR=${this.#path}\0`) &&
      (ranks?.some((rank) => variables.includes(`\0ZMPI_RANK=${rank}\0`)) ?? true)
    const known = new Map<number, Standing>()
    const shell = this.#shell?.exitCode === null && this.#shell.signalCode === null ? this.#shell.pid : undefined
    // The shell is the first process of the job.
    const begun = startTimeOf(shell ?? 'self') ?? 0
    let pids = processIds()
    let spareLists = SPARE_LISTS
    let deadline: number | undefined
    while (pids.length > 0 && performance.now() < (deadline ?? Infinity)) {
      for (const [index, pid] of pids.entries()) {
        if ((index + 1) % READ_AT_ONCE === 0) await nextTurn()
        const standing = known.get(pid) === 'member' ? standingOfKilled(pid) : standingOf(pid, begun, isMember)
        if (standing === 'member') sendSignal(pid, 'SIGKILL')
        known.set(pid, standing)
      }
      deadline ??= performance.now() + TIME_TO_DIE
      const that = (standing: Standing): number[] => pids.filter((pid) => known.get(pid) === standing)
      const open = [...that('member'), ...that('starting')]
      // These may have started a process after the list was made.
      const isListOld = that('member').length > 0 || (that('ended').length > 0 && spareLists-- > 0)
      if (open.length > 0) await pause(2)
      pids = [...open, ...(isListOld ? processIds().filter((pid) => !known.has(pid)) : [])]
    }
  }

  /** Nothing is left to guard: removes the path. */
  close(): void {
    try {
      rmSync(this.#path, { recursive: this.#isTree, force: true })
      this.dismiss()
    } catch {
      // A process is still writing there. The shell kills it.
      this.#input?.end()
    }
  }

  /** The path belongs to nobody, or to another job. It stays as it is. */
  dismiss(): void {
    this.#input?.end('.\n')
  }
}

/** How a process stands to a job. While it is `starting` a program, its environment cannot be read. One that has no environment counts as `ended`. */
type Standing = 'member' | 'other' | 'starting' | 'ended'

/** @param begun no process of the job has started earlier */
function standingOf(pid: number, begun: number, isMember: (variables: string) => boolean): Standing {
  // To read an environment takes a lock of its process, which may hang on a lost file system.
  if (pid === process.pid || (startTimeOf(pid) ?? begun) < begun) return 'other'
  try {
    const variables = readFileSync(`/proc/${pid}/environ`, 'utf8')
    if (variables !== '') return isMember(`\0${variables}`) ? 'member' : 'other'
  } catch (error) {
    return ['ENOENT', 'ESRCH'].includes((error as NodeJS.ErrnoException).code ?? '') ? 'ended' : 'other'
  }
  return processStatusOf(pid).hasEnvironment ? 'starting' : 'ended'
}

/** A dying process loses its environment before it ends. */
function standingOfKilled(pid: number): Standing {
  return processStatusOf(pid).isAlive ? 'member' : 'ended'
}

/** Socket names end at 107 bytes: this leaves room for names below the directory. */
const LONGEST_PATH = 70
const PREFIX = 'zmpi-'
const RANDOM_LETTERS = 6

/** Makes the job's private directory in the first of `places` that can hold it. The reaper starts before, so nothing is ever left. */
export function createJobDirectory(places: readonly string[] = temporaryPlaces(process.env)): {
  readonly directory: string
  readonly reaper: Reaper
} {
  if (isWindows) {
    const directory = createWindowsDirectory(PREFIX, randomLetters())
    return { directory, reaper: new Reaper(directory, 'directory') }
  }
  const problems: string[] = []
  for (const place of places) {
    const directory = resolve(place, PREFIX + randomLetters())
    if (Buffer.byteLength(directory) > LONGEST_PATH) {
      problems.push(`${place}: longer than sockets allow`)
      continue
    }
    const reaper = new Reaper(directory, 'directory')
    try {
      mkdirSync(directory, 0o700)
      const { uid, mode } = lstatSync(directory)
      if (uid === process.getuid?.() && (mode & 0o077) === 0) return { directory, reaper }
      rmSync(directory, { recursive: true })
      problems.push(`${place}: others could look into a directory there`)
    } catch (error) {
      problems.push(`${place}: ${(error as NodeJS.ErrnoException).code}`)
    }
    reaper.dismiss()
  }
  throw new MpiError(
    'ERR_LAUNCH',
    `no place for the job's directory (${problems.join('; ')}); set TMPDIR to a short path where you can write`,
  )
}

function randomLetters(): string {
  return ownRandom().toString(36).slice(2).padEnd(RANDOM_LETTERS, '0').slice(0, RANDOM_LETTERS)
}

/** Whether a path of another host can be such a directory. */
export function isJobDirectory(path: string): boolean {
  return /^\/(?:.*\/)?zmpi-[A-Za-z0-9]{6}$/s.test(path) && !path.split('/').includes('..')
}

function temporaryPlaces({ XDG_RUNTIME_DIR: runtime = '' }: NodeJS.ProcessEnv): string[] {
  // The last two may be emptied when the user logs out, although the job goes on. But a read-only container has only /dev/shm.
  const isOwn = readOr(false, () => lstatSync(runtime).uid === process.getuid?.())
  return [...new Set([tmpdir(), '/tmp', ...(isOwn ? [runtime] : []), '/dev/shm'])]
}
