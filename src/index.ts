/**
 * zmpi: ranked processes that pass messages.
 *
 * @example
 * import { world } from 'zmpi'
 * const { rank, size } = world
 * await world.send(`hello from ${rank}`, (rank + 1) % size)
 * console.log(await world.receive<string>((rank + size - 1) % size))
 */
import { hostname } from 'node:os'
import { session } from './bootstrap/world.ts'

export { self, world } from './bootstrap/world.ts'
export { balancedBlock, balancedCounts } from './collectives/blocks.ts'
export { Op } from './collectives/op.ts'
export { part } from './comm/packing.ts'
export { isMpiError, MpiError } from './errors.ts'
export { version } from './package.ts'
export { ANY_SOURCE, ANY_TAG, PROC_NULL } from './wire/types.ts'

export type {
  AlltoallOptions,
  CartesianCommunicator,
  CartesianOptions,
  CollectiveOptions,
  Communicator,
  CountsOptions,
  PlacedOptions,
  RowOptions,
  SendOptions,
  SendReceiveOptions,
} from './comm/communicator.ts'
export type { Part, PartLayout } from './comm/packing.ts'
export type { MpiErrorCode } from './errors.ts'
export type { Message, Options, Status } from './p2p/receive.ts'
export type { TypedArray } from './wire/types.ts'

/** Name of the host on which this rank runs: MPI's processor name. */
export function hostName(): string {
  return hostname()
}

/** Seconds of a monotonic clock; only differences between two calls on one rank mean anything. */
export function wtime(): number {
  return performance.now() / 1000
}

/**
 * Says whether the job goes on should this rank fail. zmpirun then tells the failure in one line, and operations that wait for
 * this rank reject with `ERR_RANK_FAILED`. Otherwise a rank that fails ends the job. The job ends when only such ranks are left.
 */
export function allowFailure(isAllowed = true): void {
  session.endpoint()
  session.isFailureAllowed = isAllowed
  // The next line of the program may kill this rank.
  session.say({ type: 'expendable', isExpendable: isAllowed }, true)
}

/**
 * Ends communication: resolves when everything this rank sent was taken by its receivers, or they have ended; rejects
 * with `ERR_RANK_FAILED` when one has failed before. Optional: happens by itself when the script has nothing left to do.
 * Operations that are started later throw `ERR_FREED`.
 */
export function finalize(): Promise<void> {
  return session.finish()
}
