/**
 * Keeps the directory of a saved state for one job, by a lock: a file that names zmpirun. The agents renew it, because a rank may
 * compute for minutes.
 *
 * The last line of the lock is the time, which changes every 5 s. Another job on the host of zmpirun sees whether that process lives.
 * On any other host, it watches the lock for up to 20 s.
 *
 * A shared file system may stall, so taking and renewing a lock never block. Else an agent would send no heartbeats, and the server of a
 * pool would answer nobody.
 */
import { randomUUID } from 'node:crypto'
import { promises, renameSync, rmSync } from 'node:fs'
import { hostname } from 'node:os'
import { dirname, join } from 'node:path'
import { readOr, withErrorName } from '../errors.ts'
import { pause } from '../globals.ts'
import type { AgentMessage, RankMessage } from '../protocol/control.ts'
import type { SavingOrder, SavingReport, StateOwner } from '../protocol/saving.ts'
import { hostIdentity, processStatusOf, readText, sendSignal, startTimeOf } from './processes.ts'

/** Milliseconds between two signs that the job lives, without any until another job takes the directory, and between two looks. */
const RENEWAL = 5000
const EXPIRY = 20_000
const PAUSE = 250

const LENGTH = 511

/** The first lines of the locks of a new job. */
export function describeOwner(): string {
  const { pid } = process
  const start = startTimeOf(pid) ?? ''
  return [`process ${pid} on ${hostname()}`, randomUUID(), hostIdentity(), `${pid} ${start}`, ''].join('\n')
}

export class StateLock {
  #timer: NodeJS.Timeout | undefined
  /** That of the claim. The order to release it has the path of another host, which may differ. */
  #directory: string | undefined
  /** The run is over. A claim may still be under way. */
  #isClosed = false
  /** The job is over, too. */
  #release: (SavingOrder & { readonly kind: 'release' }) | undefined

  /** Does what zmpirun asks of the agent. Returns false if the message is for the rank. */
  obey(message: AgentMessage, answer: (message: AgentMessage) => void, tell: (message: RankMessage) => void): boolean {
    if (message.type !== 'saving') return false
    const { order } = message
    if (order.kind === 'release') {
      this.#release = { ...order, directory: this.#directory ?? order.directory }
      releaseState(this.#release)
    } else if (order.kind === 'claim') {
      const onReport = (report: SavingReport): void => tell({ type: 'saving', report })
      void this.claim(order, onReport).then((ready) => answer({ type: 'saving', order: ready }))
    } else return false
    return true
  }

  /** @param report gets `locked` and `lost` */
  async claim(
    claim: SavingOrder & { readonly kind: 'claim' },
    report: (report: SavingReport) => void,
  ): Promise<SavingOrder & { readonly kind: 'ready' }> {
    this.#directory = claim.directory
    const problem = await take(claim, report, () => this.#isClosed)
    // The lock may have come into being after its release.
    if (this.#release !== undefined) releaseState(this.#release)
    else if (problem === undefined && !this.#isClosed) this.#timer = keepRenewing(() => renew(claim, report))
    return { kind: 'ready', latest: claim.latest, problem }
  }

  /** The ranks of this host keep state. */
  get isHeld(): boolean {
    return this.#timer !== undefined
  }

  /** Waits for the lock no longer, and renews it no longer. It stays, because another run of the job may follow. */
  close(): void {
    this.#isClosed = true
    clearInterval(this.#timer)
  }
}

/** Renews a lock until the timer is cleared, never twice at once. `renewOnce` must not block. */
export function keepRenewing(renewOnce: () => Promise<void>): NodeJS.Timeout {
  let underWay: Promise<unknown> | undefined
  return setInterval(() => {
    // The next renewal may succeed after an error.
    underWay ??= renewOnce()
      .catch(() => {})
      .finally(() => (underWay = undefined))
  }, RENEWAL).unref()
}

/** Resolves when the directory is this job's, or with the reason why it is not. */
async function take(
  { directory, owner }: StateOwner,
  report: (report: SavingReport) => void,
  isGivenUp: () => boolean,
): Promise<string | undefined> {
  const path = join(directory, 'lock')
  try {
    await makeDirectories(directory)
    let begun: number | undefined
    for (let watched = ''; !isGivenUp(); await pause(PAUSE)) {
      if (await isCreated(promises.writeFile(path, textOf(owner), { flag: 'wx' }))) return undefined
      const asked = performance.now()
      const text = await promises.readFile(path, 'utf8').catch(() => '')
      // A stall of the file system before the first look, or during the last one, says nothing about the other job.
      begun ??= performance.now()
      // The agent of another host has made it, or that of an earlier run.
      if (text.startsWith(owner)) return undefined
      const { name, isAlive } = ownerOf(text)
      if (isAlive === undefined && watched === '' && text !== '')
        report({ kind: 'locked', owner: name, seconds: EXPIRY / 1000 })
      watched ||= text
      if (isAlive === true || (text !== watched && text !== ''))
        return `${directory} is in use by ${name}: wait for its end, or give this job a directory of its own`
      if (isAlive === undefined && asked - begun < EXPIRY) continue
      // Another job may do the same at this moment, so the next look decides.
      await replace(path, textOf(owner))
    }
    return 'the job has ended'
  } catch (error) {
    return `cannot write to ${directory}: ${withErrorName(error).message}`
  }
}

async function renew({ directory, owner }: StateOwner, report: (report: SavingReport) => void): Promise<void> {
  const path = join(directory, 'lock')
  const text = await promises.readFile(path, 'utf8')
  if (text.startsWith(owner)) await rewrite(path, textOf(owner))
  else if (text !== '') {
    const reason = `${ownerOf(text).name} has taken ${directory}, because this job had not used it for ${EXPIRY / 1000} s`
    report({ kind: 'lost', reason })
  }
}

/** Overwrites a lock with a text of the same length, which works even if the disk is full. A mounted bucket may only take a new file. */
async function rewrite(path: string, text: string): Promise<void> {
  try {
    await promises.writeFile(path, text, { flag: 'r+' })
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EPERM') throw error
    await replace(path, text)
  }
}

async function replace(path: string, text: string): Promise<void> {
  const own = `${path}-${randomUUID()}`
  try {
    await promises.writeFile(own, text)
    await promises.rename(own, path)
  } catch (error) {
    await promises.rm(own, { force: true })
    throw error
  }
}

/** Lets other jobs have the directory, unless one has taken it already. */
export function releaseState({ directory, owner, done }: SavingOrder & { readonly kind: 'release' }): void {
  const path = join(directory, 'lock')
  if (!readText(path).startsWith(owner)) return
  try {
    // The lock becomes the note of resume/versions.ts, because a quota may allow no further file.
    if (done !== undefined) return renameSync(path, join(directory, `${done}.done`))
  } catch {
    // Then the next job goes on from the last step, and says so.
  }
  readOr(undefined, () => rmSync(path))
}

function textOf(owner: string): string {
  return `${(owner + Date.now()).padEnd(LENGTH)}\n`
}

function ownerOf(text: string): { readonly name: string; readonly isAlive: boolean | undefined } {
  const [name = '', , host, identity = ''] = text.split('\n')
  const [number = '0', start = ''] = identity.split(' ')
  const pid = Number(number)
  // Signal 0 fails for a process of another user. A zombie keeps its start time, and in a container it may stay for ever.
  const isAlive = start === '' ? sendSignal(pid, 0) : startTimeOf(pid) === Number(start) && processStatusOf(pid).isAlive
  // undefined: its process is on another host.
  return { name, isAlive: host === hostIdentity() ? isAlive : undefined }
}

/** As `makeDirectory` of directories.ts, which blocks. */
async function makeDirectories(path: string): Promise<void> {
  if (await promises.stat(path).catch(() => false)) return
  if (dirname(path) !== path) await makeDirectories(dirname(path))
  await isCreated(promises.mkdir(path))
}

/** False if the file or directory was there already. */
async function isCreated(creation: Promise<unknown>): Promise<boolean> {
  try {
    await creation
    return true
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EEXIST') return false
    throw error
  }
}
