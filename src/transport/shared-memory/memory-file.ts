/**
 * Files in memory that processes of one host share. They have no name, so nothing is left whatever dies. Another process opens
 * such a file through /proc, while one that has it open lives.
 */
import * as fs from 'node:fs'
import { hostname } from 'node:os'
import { ownRandom } from '../../globals.ts'
import { shareInProcess } from '../../package.ts'
import { loadNative, type Native } from '../native.ts'

/** The memory of the arrays that a program shares with other ranks. */
export const sharedMemory: WeakSet<object> = shareInProcess('shared memory', () => new WeakSet())

const O_TMPFILE = 0o20000000 | fs.constants.O_DIRECTORY

export function openNameless(directory: string, job: number): number {
  try {
    return fs.openSync(directory, fs.constants.O_RDWR | O_TMPFILE, 0o600)
  } catch {
    // Not every file system can; then the names live for a few system calls.
    const home = fs.mkdtempSync(`${directory}/zmpi-${job}-`)
    try {
      return fs.openSync(`${home}/segment`, 'wx+', 0o600)
    } finally {
      fs.rmSync(home, { recursive: true, force: true })
    }
  }
}

/** How other processes of this host open a file, while this process has it open. */
export function pathOf(file: number): string {
  return `/proc/${process.pid}/fd/${file}`
}

/** The facts by which another process finds a file, and recognises it by its first bytes. That process may be on another host. */
export interface FileOffer {
  readonly host: string
  readonly path: string
  readonly content: string
}

/**
 * A new file, and what another process needs to open it; undefined when there can be none.
 * @param isBounded it has only the room that /dev/shm has, where `reserve` fails before memory runs out
 * @param bytes its length at first. A process may have a limit for that (`ulimit -f`)
 */
export function createFile(isBounded = false, bytes = 0): { file: number; offer: FileOffer } | undefined {
  const native = loadNative()
  if (typeof native === 'string') return undefined
  let file: number | undefined
  try {
    file = isBounded ? openNameless('/dev/shm', process.pid) : openByNode(native)
    const content = String(ownRandom())
    fs.writeSync(file, content)
    if (bytes > 0) fs.ftruncateSync(file, bytes)
    const offer = {
      // A host may get another name, and a pool offers its files for weeks.
      get host() {
        return hostname()
      },
      path: pathOf(file),
      content,
    }
    return { file, offer }
  } catch {
    return closeFile(file)
  }
}

/** In a worker thread, Node warns when it closes a descriptor that it has not opened. */
function openByNode(native: Native): number {
  const file = native.createFile()
  try {
    const reopened = fs.openSync(`/proc/self/fd/${file}`, 'r+')
    native.closeDescriptor(file)
    return reopened
  } catch {
    return file
  }
}

/** Returns undefined for a file of another host. */
export function openFile({ host, path, content }: FileOffer): number | undefined {
  if (host !== hostname()) return undefined
  let file: number | undefined
  try {
    // On a host or in a container of the same name, the path may lead to any process. To open its pipe or device could disturb it.
    if (!fs.statSync(path).isFile()) return undefined
    file = fs.openSync(path, 'r+')
    const found = Buffer.alloc(content.length)
    fs.readSync(file, found, 0, found.length, 0)
    if (found.toString() === content) return file
  } catch {}
  return closeFile(file)
}

export function closeFile(file: number | undefined): undefined {
  if (file !== undefined) fs.closeSync(file)
}
