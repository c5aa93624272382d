/**
 * The interface between point-to-point communication and a transport. A transport moves packets (a header and perhaps a
 * body) between processes numbered by their world rank. It knows nothing of messages, matching or communicators.
 *
 * The contract, checked by one suite for every implementation:
 *  - Packets from one process to another arrive exactly once and in the order of the calls of `send`. If a packet is lost, the
 *    receiver's `lost` is called and nothing more arrives.
 *  - `send` never blocks, and throws only for mistakes of its caller. A packet that cannot leave now waits in the transport's own
 *    queue. The credit of the sender limits this queue. A packet to a lost or dropped peer is discarded.
 *  - Packets are delivered only inside `poll` and, while `listen(true)` holds, whenever they arrive. Packets that
 *    arrived together may be delivered together, although the first of them made the receiver stop listening.
 *    While `listen(false)` holds, the transport does not keep the process alive and uses no CPU.
 *  - Delivery is never re-entrant: `receiver.packet` may call anything but `poll`.
 */
import type { Body } from '../wire/body.ts'
import { Header, isWanted } from '../wire/header.ts'
import { bytesOf } from '../wire/types.ts'
import type { SharedBoard } from './shared-memory/board.ts'

export type { SharedBoard }

export interface Receiver {
  /** A packet has arrived. The header and the body object are the transport's and are reused after the call. */
  packet(header: Header, body: Body): void
  /**
   * The connection to `peer` has closed or broken. Called at most once for each peer, after its last packet, and only where packets
   * are delivered too. The transport cannot tell whether the peer has ended in order. It notices the end at the latest when it sends
   * another packet.
   *
   * @param isGarbled the peer has sent invalid data, so its process may still run
   */
  lost(peer: number, reason: string, isGarbled: boolean): void
}

/** The sizes up to which messages to one peer travel in the same way. */
export interface PacketLimits {
  /** The largest message that travels whole, in one packet. The envelope of a larger one is sent first, to announce it. */
  readonly eagerBytes: number
  /** The size of the packets in which the payload of an announced message travels. */
  readonly fragmentBytes: number
  /**
   * The largest announced message whose payload follows the envelope at once, if there is credit. The payload of a larger one waits
   * until the receiver asks for it. This limit may change at any time.
   */
  readonly followedBytes: number
  /**
   * Above 0 if packets reach the peer without a turn of this process's event loop. A payload of up to this length then leaves unasked
   * if the receiver is silent, and `send` resolves. A longer one needs a window that has grown. @default 0
   */
  readonly unaskedBytes?: number
  /** True if a quicker way to the peer was offered, and is not open. */
  readonly isProvisional?: boolean
}

export interface Transport {
  /** The limits for packets to `peer`. `eagerBytes` never changes. The others may, but not within a call of the caller. */
  limits(peer: number): PacketLimits
  /**
   * Queues a packet with a body of `bodyBytes(header)` bytes. The header is copied before the call returns, and so is the body.
   *
   * There is one exception: the transport may read a body later if it is larger than `eagerBytes`, or a piece that was asked for
   * (`isWanted`). The caller leaves such a body unchanged until the receiver has answered `done`. But the program may have
   * transferred the array, so the transport must call `isPieceGone` before the body leaves.
   */
  send(peer: number, header: Header, body?: ArrayBufferView): void
  /**
   * Delivers what has already arrived, without a turn of the event loop. So sockets of `node:net` cannot serve a transport. The call
   * is cheap if nothing has arrived. While listening, the transport may deliver in the next turn instead. It also sends the packets that
   * would leave with the next microtask.
   */
  poll(): void
  /**
   * Resolves when the connection to `peer` is ready; undefined if it is. Then packets reach `peer` even if this process computes.
   * Until then they need turns of the event loop. Never rejects.
   */
  reached?(peer: number): Promise<void> | undefined
  /** False while `peer` has not opened its transport. It may be starting. */
  isThere?(peer: number): boolean
  /** Sends to and receives from `peer` with less overhead; undefined if the transport has no such path. */
  fastPath?(peer: number): FastPath | undefined
  /** While active, the transport delivers packets when they arrive, and keeps the process alive. */
  listen(active: boolean): void
  /**
   * Returns the address at which `peer` can read this memory by itself, or undefined if it cannot or packets are faster. Only for
   * bodies that V8 does not move: those of more than 64 bytes.
   *
   * @param byItself this process may compute meanwhile, so `peer` must do without its help, even if packets are faster
   */
  expose?(peer: number, body: ArrayBufferView, byItself?: boolean): number | undefined
  /**
   * Returns the address at which `peer` can write into this memory by itself, so that both sides copy at the same time, or undefined
   * if it cannot or that is slower. Only for bodies that `peer` exposes.
   */
  invite?(peer: number, bytes: number, target: () => Uint8Array): number | undefined
  /** Writes `source` into memory of `peer`, at an address from its `invite`. Returns false if the system refuses. */
  push?(peer: number, address: number, source: Uint8Array): boolean
  /** Fills `target` from memory of `peer`, at an address from its `expose`. Returns false if the system refuses. */
  pull?(peer: number, address: number, target: Uint8Array): boolean
  /** The memory that all ranks of the job share, opened at the first call; undefined where there is none. */
  board?(): SharedBoard | undefined
  /** Packets to `peer` in the transport's own queue. Packets that the system has taken may still be on their way. */
  queued(peer: number): number
  /**
   * The process is about to exit and its event loop will not turn again. Sends what it can, and returns true while the exit would lose
   * packets to a living receiver. Then call it again after a pause. Packets that are sent after the first call may be dropped.
   *
   * It also takes the packets for which other ranks wait in the same call. So ranks that exit together never wait for each other.
   *
   * @param isRead whether a rank has yet to read memory of this process, which it does by itself. The exit would lose that, too
   */
  flush?(isRead: (peer: number) => boolean): boolean
  /** `peer` has ended or was given up: forget its queue, close its connection, deliver nothing more from it. */
  drop(peer: number): void
  /** Closes all. Queued packets may be lost, so wait for them first. */
  close(): Promise<void>
}

/** A packet that was received. Both objects are the transport's, which uses them again. */
export interface Packet {
  readonly header: Header
  readonly body: Body
}

/**
 * Sends to and receives from one peer with less overhead than `Transport`. The same rules hold, and all packets of both keep their order.
 */
export interface FastPath {
  /** Sends a packet. Returns false, and does nothing, if it must go through `Transport.send`. */
  send(header: Header, body: ArrayBufferView | undefined): boolean
  /**
   * Polls for the next packet of the peer, for as long as an answer takes. The caller delivers the packet and then calls `release`. Returns
   * undefined if no packet comes, and sometimes because the event loop needs a turn. Then the caller must `listen`.
   */
  next(): Packet | undefined
  /** The packet from `next` is not needed any more. */
  release(): void
}

/** A packet that waits to be sent. */
export interface QueuedPacket {
  readonly header: Header
  readonly body: ArrayBufferView | undefined
}

/** Keeps a packet for later, with a copy of its body, unless that stays as it is. */
export function queued(header: Header, body: ArrayBufferView | undefined): QueuedPacket {
  const kept = body === undefined || isWanted(header) ? body : bytesOf(body).slice()
  return { header: Object.assign(new Header(), header), body: kept }
}
