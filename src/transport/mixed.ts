/**
 * Combines two transports: shared memory for the ranks of this host, and ZeroMQ for all other ranks. ZeroMQ
 * is opened when it is first needed. On one host that is mostly never, which saves its time and memory.
 *
 * All packets to a rank go the same way. If shared memory cannot reach a rank, nothing has been delivered yet, and all
 * packets to it go the other way, in order.
 */
import type { Header } from '../wire/header.ts'
import type { Native } from './native.ts'
import type { SharedBoard } from './shared-memory/board.ts'
import { openSharedMemory, type SharedMemory, type SharedMemoryOptions } from './shared-memory/shared-memory.ts'
import type { FastPath, PacketLimits, QueuedPacket, Receiver, Transport } from './transport.ts'
import type { Waiting } from './waiting.ts'
import { ZEROMQ_LIMITS } from './zeromq/keys.ts'

/**
 * Opens ZeroMQ. Others can reach this process there when it returns. Throws.
 *
 * @param waiting polls shared memory; undefined if there is none
 */
export type OpenFar = (waiting: Waiting | undefined) => Transport

export interface MixedOptions extends Omit<SharedMemoryOptions, 'divert' | 'elsewhere'> {
  /** The path of the segment that the ranks of this host share. */
  readonly segment: string
  readonly openFar: OpenFar
  /** Called with a line of text if a rank of this host is reached through the other transport. */
  readonly say: (text: string) => void
}

/**
 * Opens the shared memory of this host for its ranks, or says in a few words why there is none. When ranks of other
 * hosts must find this one, `open` the other transport at once.
 *
 * @param native for tests, see openSharedMemory
 */
export function openMixed(options: MixedOptions, native?: Native | string): Mixed | string {
  const { segment, openFar, say, ...rest } = options
  const { neighbours, receiver } = options
  let mixed: Mixed | undefined
  const near = openSharedMemory(
    segment,
    {
      ...rest,
      divert: (peer, packets, reason) => {
        // The launcher reports a rank that has died.
        if (reason !== undefined) say(`rank ${peer} is not reached through shared memory: ${reason}`)
        mixed?.divert(peer, packets)
      },
      elsewhere: () => mixed?.open(),
    },
    native,
  )
  if (typeof near === 'string') return near
  mixed = new Mixed(near, neighbours, openFar, receiver)
  return mixed
}

export class Mixed implements Transport {
  readonly #near: SharedMemory | undefined
  readonly #openFar: OpenFar
  readonly #receiver: Receiver
  /** Ranks reached through shared memory. */
  readonly #isNear: boolean[] = []
  #far: Transport | undefined
  /** Why the other transport cannot be opened. */
  #failure: string | undefined
  #isActive = false
  #isClosed = false

  /** Without `near`, all packets go through the other transport. */
  constructor(near: SharedMemory | undefined, neighbours: readonly number[], openFar: OpenFar, receiver: Receiver) {
    this.#near = near
    this.#openFar = openFar
    this.#receiver = receiver
    for (const rank of neighbours) this.#isNear[rank] = near !== undefined
  }

  limits(peer: number): PacketLimits {
    return this.#towards(peer)?.limits(peer) ?? ZEROMQ_LIMITS
  }

  send(peer: number, header: Header, body?: ArrayBufferView): void {
    this.#towards(peer)?.send(peer, header, body)
  }

  poll(): void {
    this.#near?.poll()
    this.#far?.poll()
  }

  reached(peer: number): Promise<void> | undefined {
    return this.#towards(peer)?.reached?.(peer)
  }

  isThere(peer: number): boolean {
    return this.#towards(peer)?.isThere?.(peer) ?? false
  }

  /** If shared memory cannot reach a rank, no packet has used this path, and none will. */
  fastPath(peer: number): FastPath | undefined {
    return this.#towards(peer)?.fastPath?.(peer)
  }

  listen(active: boolean): void {
    this.#isActive = active
    this.#near?.listen(active)
    this.#far?.listen(active)
  }

  expose(peer: number, body: ArrayBufferView, byItself?: boolean): number | undefined {
    return this.#towards(peer)?.expose?.(peer, body, byItself)
  }

  invite(peer: number, bytes: number, target: () => Uint8Array): number | undefined {
    return this.#towards(peer)?.invite?.(peer, bytes, target)
  }

  push(peer: number, address: number, source: Uint8Array): boolean {
    return this.#towards(peer)?.push?.(peer, address, source) ?? false
  }

  pull(peer: number, address: number, target: Uint8Array): boolean {
    return this.#towards(peer)?.pull?.(peer, address, target) ?? false
  }

  board(): SharedBoard | undefined {
    return this.#near?.board()
  }

  queued(peer: number): number {
    return this.#towards(peer)?.queued(peer) ?? 0
  }

  flush(isRead: (peer: number) => boolean): boolean {
    return [this.#near?.flush(isRead), this.#far?.flush?.(isRead)].includes(true)
  }

  drop(peer: number): void {
    this.#near?.drop(peer)
    this.#far?.drop(peer)
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await this.#near?.close()
    await this.#far?.close()
  }

  /** Opens the other transport, unless that was tried. */
  open(): void {
    if (this.#isClosed || this.#far !== undefined || this.#failure !== undefined) return
    try {
      this.#far = this.#openFar(this.#near?.waiting)
      if (this.#isActive) this.#far.listen(true)
    } catch (error) {
      this.#failure = error instanceof Error ? error.message : String(error)
    }
  }

  /** Shared memory has given a rank up: these packets and all later ones go the other way. */
  divert(peer: number, packets: readonly QueuedPacket[]): void {
    this.#isNear[peer] = false
    this.open()
    const failure = this.#failure
    if (failure !== undefined) queueMicrotask(() => this.#receiver.lost(peer, failure, false))
    for (const { header, body } of packets) this.send(peer, header, body)
  }

  #towards(peer: number): Transport | undefined {
    return this.#isNear[peer] === true ? this.#near : this.#far
  }
}
