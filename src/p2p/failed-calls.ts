/**
 * Handles collectives that fail because a member has left the job. Only the ranks that exchange messages with that member notice it.
 * They stop in the middle of their algorithm, and other ranks would wait for them for ever.
 *
 * So a rank whose call fails tells all members. Their receives from it in that call fail for the same reason, and then they tell the
 * others in turn. A rank that needs nothing more from it finishes the call. All this costs nothing while no rank has left.
 */
import { nextTurn } from '../globals.ts'
import { textOf, type Body } from '../wire/body.ts'
import type { Header } from '../wire/header.ts'
import type { Departure } from './operation.ts'

/** A process that has left, and how. */
export interface Absence {
  readonly process: number
  readonly departure: Departure
}

/** Another rank to which this class can write. */
interface Listener {
  /** Not undefined once the rank has left. */
  readonly departure: Departure | undefined
  callFailed(context: number, call: number, lost: number, text: string): void
}

interface FailedCall {
  readonly absence: Absence
  /** The processes on which it has failed. */
  readonly processes: Set<number>
}

export class FailedCalls {
  readonly #rank: number
  readonly #peer: (rank: number) => Listener
  readonly #onFailed: (process: number, context: number, call: number) => void
  /** By context and call. They outlast a freed communicator, because messages for them may still come. */
  readonly #calls = new Map<number, Map<number, FailedCall>>()
  /** Functions that tell the members of a call. Undefined once communication ends. */
  #untold: (() => void)[] | undefined = []

  /** @param onFailed called when a call has failed on a process, which may be this one */
  constructor(
    rank: number,
    peer: (rank: number) => Listener,
    onFailed: (process: number, context: number, call: number) => void,
  ) {
    this.#rank = rank
    this.#peer = peer
    this.#onFailed = onFailed
  }

  /** Why a call has failed on a process. Undefined if it has not, as far as this rank knows. */
  absenceOn(process: number, context: number, call: number): Absence | undefined {
    const failed = this.#calls.size === 0 ? undefined : this.#calls.get(context)?.get(call)
    return failed?.processes.has(process) === true ? failed.absence : undefined
  }

  hasFailedHere(context: number, call: number): boolean {
    return this.absenceOn(this.#rank, context, call) !== undefined
  }

  /** A call of these `members` has failed here, because the process `lost` has left. */
  failedHere(context: number, call: number, members: readonly number[], lost: number): void {
    if (this.#untold === undefined) return
    // A rank that ends refuses messages before the launcher reports it.
    const departure = this.#peer(lost).departure ?? { how: 'ended', detail: '' }
    const { absence } = this.#add(this.#rank, context, call, { process: lost, departure })
    const text = `${absence.departure.how} ${absence.departure.detail}`
    this.#untold.push(() => {
      for (const member of members) {
        const peer = this.#peer(member)
        if (member !== this.#rank && peer.departure === undefined) peer.callFailed(context, call, absence.process, text)
      }
    })
    // Most programs do not catch the error. Then this rank ends the job before it has connected to all members.
    if (this.#untold.length === 1) void nextTurn().then(() => this.#tell())
  }

  packet(source: number, header: Header, body: Body): void {
    const [how, ...detail] = textOf(body, header.bytes).split(' ')
    const departure = { how: how as Departure['how'], detail: detail.join(' ') }
    this.#add(source, header.context, header.tag, { process: header.id, departure })
  }

  /** Communication ends. Members learn of later failures when this rank has left. */
  end(): void {
    this.#tell()
    this.#untold = undefined
  }

  #add(process: number, context: number, call: number, absence: Absence): FailedCall {
    const failed = this.#calls.getOrInsert(context, new Map()).getOrInsert(call, { absence, processes: new Set() })
    failed.processes.add(process)
    this.#onFailed(process, context, call)
    return failed
  }

  #tell(): void {
    for (const tell of this.#untold?.splice(0) ?? []) tell()
  }
}
