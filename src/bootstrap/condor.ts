/**
 * Reads the facts about a job of HTCondor. Two variables name files with lines `Name = value`, which are called ClassAds. One file
 * describes the job, and the other its slot.
 */
import { readFileSync } from 'node:fs'
import { resolve, sep } from 'node:path'
import { readOr } from '../errors.ts'

/** Returns a value by its name, which may be in upper or lower case. Text comes without its quotes. */
export type ClassAd = (name: string) => string | undefined

/** It has no values outside a job of HTCondor. */
export function readClassAd(path: string | undefined): ClassAd {
  const text = path === undefined ? '' : readOr('', () => readFileSync(path, 'utf8'))
  return (name) => new RegExp(`^${name} *= *("?)(.*)\\1$`, 'im').exec(text)?.[2]
}

/** The cores of the job's slot, or Infinity. HTCondor mostly gives a job a share of all cores, which the system does not show as a limit. */
export function coresOfSlot(environment: NodeJS.ProcessEnv): number {
  return Number(readClassAd(environment['_CONDOR_MACHINE_AD'])('Cpus')) || Infinity
}

/** The index of the job among those of one submit file. The first has none, because a single job has its number, too. */
export function queueIndexOf(environment: NodeJS.ProcessEnv): string | undefined {
  return /^[1-9]\d*$/.exec(readClassAd(environment['_CONDOR_JOB_AD'])('ProcId') ?? '')?.[0]
}

/** A warning if the job's next start will not have this directory. HTCondor copies no directory back that the job does not name. */
export function warningOfScratch(environment: NodeJS.ProcessEnv, directory: string): string | undefined {
  const scratch = environment['_CONDOR_SCRATCH_DIR']
  if (!scratch) return undefined
  const isWithin = (path: string): boolean => (directory + sep).startsWith(resolve(scratch, path) + sep)
  // HTCondor may copy the files that lie in the scratch directory itself.
  if (!isWithin('.') || directory === resolve(scratch)) return undefined
  const job = readClassAd(environment['_CONDOR_JOB_AD'])
  const output = job('TransferOutput')
  const atEviction = job('WhenToTransferOutput') === 'ON_EXIT_OR_EVICT' ? output : undefined
  const atCheckpoint = job('SuccessCheckpointExitCode') && (job('TransferCheckpoint') ?? output)
  const kept = [atEviction, atCheckpoint].flatMap((list) => (list ? list.split(',') : []))
  if (kept.some((path) => isWithin(path.trim()))) return undefined
  return (
    `HTCondor removes ${directory} if it evicts this job, which then starts anew; next: keep the state and all results in one ` +
    "directory, as by directory: 'out/state', and submit with transfer_output_files = out and when_to_transfer_output = ON_EXIT_OR_EVICT"
  )
}
