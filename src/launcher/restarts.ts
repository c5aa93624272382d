/**
 * Runs a job again until it is done: after a failure, as often as `--restarts` allows, and when it moves to other hosts or to
 * another number of ranks. A job whose program uses `zmpi/resume` goes on from its saved state, any other begins anew.
 */
import { readOr } from '../errors.ts'
import { pause } from '../globals.ts'
import type { FailureCause } from './ending.ts'
import { readTextFile } from './hosts.ts'
import type { Job, JobResult } from './job.ts'
import type { LaunchRequest, Listen } from './launch-job.ts'
import { JobRuns } from './looks.ts'
import { thisMachine } from './machine.ts'
import { UsageError, withSettings } from './option-table.ts'
import { planJob, type Plan } from './plan.ts'
import { counted, shortened } from '../text.ts'

/** Most hosts that a line names. */
const MOST_HOSTS = 8

/** @param run runs the job once */
export async function runAgain(
  first: LaunchRequest,
  run: (request: LaunchRequest, runs: Runs, listen: Listen) => Promise<JobResult>,
  listen: Listen,
): Promise<JobResult> {
  const runs = new Runs(first)
  let job: (() => Job | undefined) | undefined
  for (;;) {
    const result = await run(runs.request, runs, (current) => {
      const isFirst = job === undefined
      job = current
      if (isFirst) listen(() => job?.())
    })
    if (!runs.isGoingOn) return result
    // A signal between two runs ends this process.
    job = () => undefined
    // By then, the agents of a lost host have ended their ranks.
    if (result.failure?.kind === 'hosts') await pause(first.options.lease * 1000)
    runs.next(result.failure)
  }
}

/** Decides whether, where and with how many ranks a job runs again. */
class Runs extends JobRuns {
  isGoingOn = false
  request: LaunchRequest
  /** Where the ranks would be if the job started now. undefined: there is no room for them. */
  #plan: Plan | undefined
  #hostfile: string
  /** Hosts that cannot be used, until the hostfile changes. */
  readonly #lost = new Set<string>()
  /** Restarts in a row without a saved state of a later step than `#reached`. */
  #restarts = 0
  #reached = -1
  #isStopped = false

  constructor(request: LaunchRequest) {
    super()
    this.request = request
    this.#plan = request.plan
    this.#hostfile = readHostfile(request)
  }

  override moves(): boolean {
    this.#readAgain()
    return hostNamesOf(this.#plan) !== hostNamesOf(this.request.plan)
  }

  override resize(ranks: number): boolean {
    const { options } = this.request
    const [application] = options.applications
    const range = application?.ranks
    if (application === undefined || typeof range !== 'object' || ranks < range[0] || ranks > range[1]) return false
    this.request = { ...this.request, options: { ...options, applications: [{ ...application, ranks }] } }
    this.#plan = this.#planAgain()
    return true
  }

  override leave(host: string): void {
    if (this.#isStopped) return
    this.#say(`host ${host} leaves the job, because its agent got a signal; ranks in their loop save first`)
    this.#leaveOut(host)
  }

  override stop(): void {
    this.#isStopped = true
    this.isGoingOn = false
  }

  override goOn(failure: FailureCause | undefined): boolean {
    if (failure === undefined || this.#isStopped) return false
    if (failure.kind !== 'moved' && !this.#mayRestart(failure)) return false
    this.#readAgain()
    if (failure.kind === 'hosts')
      for (const { host } of failure.failures) for (const name of host.split(', ')) this.#leaveOut(name)
    this.isGoingOn = this.#plan !== undefined
    if (!this.isGoingOn && failure.kind === 'moved')
      this.#say('the state is saved, and the job ends; to go on, start it again with enough hosts')
    return this.isGoingOn
  }

  /** Says where the job goes on, and prepares the request for that. */
  next(failure: FailureCause | undefined): void {
    const { options, onRestart } = this.request
    const plan = this.#plan as Plan
    const hosts = [...new Set(plan.placements.map(({ host }) => host.name))]
    const ranks = `${counted(plan.placements.length, 'rank')} on ${shortened(hosts, MOST_HOSTS).join(', ')}`
    const restart = `restart ${this.#restarts} of ${options.restarts}${this.#lost.size > 0 ? `: ${ranks}` : ''}`
    this.#say(failure?.kind === 'moved' ? `moves: ${ranks}` : restart)
    onRestart?.(plan)
    this.isAgain = true
    this.isGoingOn = false
    // The first run has read the input.
    const later = { options: { ...options, ...plan.network, stdin: 'none' as const }, input: undefined }
    this.request = { ...this.request, ...later, plan: { ...plan, warnings: [] } }
  }

  #mayRestart(failure: FailureCause): boolean {
    if (this.step > this.#reached) this.#restarts = 0
    this.#reached = this.step
    if (this.isHopeless || !mayEndOtherwise(failure, this.isAgain)) return false
    return this.#restarts++ < this.request.options.restarts
  }

  #leaveOut(host: string): void {
    this.#lost.add(host)
    this.#plan = this.#planAgain()
  }

  /** If the hostfile has changed, lost hosts are tried again. A mistake in it changes nothing. */
  #readAgain(): void {
    const text = readHostfile(this.request)
    // While somebody writes the file, it may be empty.
    if (text === this.#hostfile || text === '') return
    this.#hostfile = text
    this.#lost.clear()
    this.#plan = this.#planAgain() ?? this.#plan
  }

  #planAgain(): Plan | undefined {
    try {
      return planJob(this.request.options, thisMachine(), this.request.environment, this.#lost)
    } catch (error) {
      if (!(error instanceof UsageError)) throw error
      this.#say(`warning: ${this.request.isEmbedded === true ? withSettings(error.message) : error.message}`)
      return undefined
    }
  }

  #say(text: string): void {
    this.request.targets.stderr.write(`zmpirun: ${text}\n`)
  }
}

/** Whether the job may end otherwise the next time. `hasRun`: its hosts could be used before. */
function mayEndOtherwise(failure: FailureCause, hasRun: boolean): boolean {
  if (failure.kind === 'hosts') return hasRun || failure.failures.some(({ isLost }) => isLost)
  if (failure.kind === 'broken') return failure.reason.startsWith('connection to rank')
  return failure.kind === 'process' || failure.kind === 'silence'
}

/** The host of each rank. */
function hostNamesOf(plan: Plan | undefined): string | undefined {
  return plan?.placements.map(({ host }) => host.name).join(' ')
}

/** The text of the hostfile. Empty if there is none. */
function readHostfile({ options: { hosts, hostfile }, environment }: LaunchRequest): string {
  const path = hostfile ?? environment['ZMPI_HOSTFILE']
  return hosts === undefined && path ? readOr('', () => readTextFile(path, 'hostfile')) : ''
}
