/**
 * Facts about processes and signals to them. A process may end at any time, so nothing here throws.
 *
 * The facts come from /proc, which only Linux has. Elsewhere all texts are empty.
 */
import { readFileSync, readdirSync, readlinkSync } from 'node:fs'
import { readOr } from '../errors.ts'
import { machineIdentity } from '../machine-identity.ts'

/** The text of a file; empty if it cannot be read. */
export function readText(path: string): string {
  return readOr('', () => readFileSync(path, 'utf8'))
}

export function limitOf(text: string, name: string): number {
  const value = new RegExp(`^${name} +(\\d+) `, 'm').exec(text)?.[1]
  return value === undefined ? Infinity : Number(value)
}

/** All processes of this host. The highest number comes first, because those of a job are mostly the latest. */
export function processIds(): number[] {
  const numbers = readOr([], () => readdirSync('/proc')).map(Number)
  return numbers.filter((pid) => pid > 0).toSorted((one, other) => other - one)
}

interface ProcessStatus {
  /** A letter, such as T for a process that a signal has stopped; empty if there is no such process. */
  readonly state: string
  /** False for a zombie too: it has ended, and waits for its parent to ask how. */
  readonly isAlive: boolean
  /** 0 if the parent is outside of this container; NaN if there is no such process. */
  readonly parent: number
  readonly group: string
  /** `0` without a controlling terminal. */
  readonly terminal: string
  /** The process group that is the foreground of the terminal. */
  readonly foreground: string
  /** False for threads of the kernel too. True also while the kernel loads its program, when the environment cannot be read yet. */
  readonly hasEnvironment: boolean
}

/** pid (name) state parent group session terminal foreground …, see proc(5), from the state on. The name may contain anything. */
function fieldsOf(pid: number | 'self', count?: number): string[] {
  const text = readText(`/proc/${pid}/stat`)
  return text.slice(text.lastIndexOf(')') + 2).split(' ', count)
}

/** In ticks since the start of the host; undefined if that is not known. */
export function startTimeOf(pid: number | 'self'): number | undefined {
  const ticks = fieldsOf(pid, 20)[19]
  return ticks === undefined ? undefined : Number(ticks)
}

export function processStatusOf(pid: number | 'self'): ProcessStatus {
  const fields = fieldsOf(pid)
  const [state = '', parent, group = '', , terminal = '0', foreground = ''] = fields
  const [memory = 0, code = 0, start = 0, end = 0] = [20, 23, 47, 48].map((index) => Number(fields[index]))
  return {
    state,
    isAlive: !['', 'Z', 'X'].includes(state),
    parent: Number(parent),
    group,
    terminal,
    foreground,
    // The kernel notes the place of the code after that of the environment.
    hasEnvironment: memory > 0 && (code === 0 || start < end),
  }
}

/** The same for processes that see each other's processes, memory and network. So two containers on one machine are two hosts. */
export function hostIdentity(): string {
  const namespaces = ['pid', 'net'].map((kind) => readOr('', () => readlinkSync(`/proc/self/ns/${kind}`)))
  return [machineIdentity(), ...namespaces].join(' ')
}

/** Sends a signal to a process, or to the group of a negative number. False if there is none. 0 only asks for that. */
export function sendSignal(target: number, signal: NodeJS.Signals | 0): boolean {
  return readOr(false, () => process.kill(target, signal))
}

/** False for zombies, which still get signals. In a container, zmpirun may be the first process: then nobody removes them. */
export function isGroupAlive(group: number): boolean {
  if (!sendSignal(-group, 0)) return false
  const pids = processIds()
  const isMember = (status: ProcessStatus): boolean => status.isAlive && status.group === String(group)
  return pids.length === 0 || pids.some((pid) => isMember(processStatusOf(pid)))
}
