/**
 * The input of a job. A single rank of this machine inherits the launcher's stdin, so data that it does not read stays for
 * the next command. Otherwise the launcher reads stdin and passes it on to one rank or to all, as fast as the slowest of them reads.
 */
import { constants } from 'node:fs'
import type { Readable, Writable } from 'node:stream'
import { isatty } from 'node:tty'
import { readOr, refusal } from '../errors.ts'
import { isSocket } from '../protocol/control.ts'
import type { LaunchOptions } from './options.ts'
import { readText, processStatusOf } from './processes.ts'
import { outputNow } from './spawn.ts'

/** Whether a rank gets the input. The others read end of file at once. */
export function receivesStdin(choice: LaunchOptions['stdin'], rank: number): boolean {
  return choice === 'all' || choice === rank
}

/** Milliseconds between two checks whether a job has come to the foreground. `fg` sends no signal to a running job. */
const CHECK_FOREGROUND = 500

export class StdinForwarder {
  readonly #source: Readable
  readonly #targets: Set<Writable>
  readonly #isForeground: () => boolean
  readonly #full = new Set<Writable>()
  #ended = false
  #look: NodeJS.Timeout | undefined

  /** From a terminal it reads only in the foreground, because the kernel would stop this process otherwise. */
  constructor(source: Readable, targets: Iterable<Writable>, isForeground: () => boolean = () => ownsTerminal(source)) {
    this.#source = source
    this.#targets = new Set(targets)
    this.#isForeground = isForeground
    for (const target of this.#targets) {
      target.on('error', () => this.#drop(target))
      target.on('close', () => this.#drop(target))
      target.on('drain', () => {
        this.#full.delete(target)
        this.recheck()
      })
    }
    if (this.#targets.size === 0) return
    // Paused first: a new listener would start to read.
    source.pause()
    source.on('data', this.#pass)
    source.on('end', this.#end)
    source.on('error', this.#end)
    source.on('close', this.#end)
    if (source.readableEnded || source.destroyed) this.#end()
    this.recheck()
  }

  /** Continues to read, or pauses. Call it on SIGCONT, because the job may have come to the foreground. */
  recheck(): void {
    clearTimeout(this.#look)
    if (this.#ended) return
    const isForeground = this.#isForeground()
    if (!isForeground) this.#look = setTimeout(() => this.recheck(), CHECK_FOREGROUND).unref()
    if (isForeground && this.#full.size === 0) this.#source.resume()
    else this.#source.pause()
  }

  stop(): void {
    if (this.#ended) return
    this.#ended = true
    clearTimeout(this.#look)
    this.#source.off('data', this.#pass)
    this.#source.off('end', this.#end)
    this.#source.pause()
    ;(this.#source as Readable & { unref?: () => void }).unref?.()
  }

  readonly #pass = (chunk: unknown): void => {
    if (typeof chunk !== 'string' && !ArrayBuffer.isView(chunk))
      return void this.#source.destroy(new TypeError(refusal('a chunk', chunk, 'text or bytes')))
    for (const target of this.#targets) if (!target.write(chunk)) this.#full.add(target)
    if (this.#full.size > 0) this.#source.pause()
  }

  readonly #end = (): void => {
    if (this.#ended) return
    for (const target of this.#targets) target.end()
    this.stop()
  }

  #drop(target: Writable): void {
    this.#targets.delete(target)
    this.#full.delete(target)
    if (this.#targets.size === 0) this.stop()
    else this.recheck()
  }
}

/** A socket cannot be opened through /dev/stdin, and a terminal must not be read from the background (`zmpirun … &`). */
export function isStdinInheritable(): boolean {
  return !isSocket(0) && isStdinReadable() && (!isatty(0) || isInForeground())
}

/** False under `nohup`, which puts a /dev/null that can only be written in place of a terminal. */
export function isStdinReadable(): boolean {
  const [, flags = '0'] = /^flags:\s*(\d+)$/m.exec(readText('/proc/self/fdinfo/0')) ?? []
  return (Number.parseInt(flags, 8) & 3) !== constants.O_WRONLY
}

function ownsTerminal(source: Readable & { readonly isTTY?: boolean }): boolean {
  return source.isTTY !== true || isInForeground()
}

function isInForeground(): boolean {
  const { group, foreground } = processStatusOf('self')
  if (group !== '') return group === foreground
  // macOS has no /proc. Windows has no ps, and no background either.
  const command = ['ps', '-o', 'pgid=', '-o', 'tpgid=', '-p', String(process.pid)]
  const [own, other = own] = readOr('', () => outputNow(command))
    .trim()
    .split(/\s+/)
  return own === other
}
