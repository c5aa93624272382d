/** The part of the ZeroMQ transport that needs no ZeroMQ: the keys that protect it, and its sizes. */
import type { PacketLimits } from '../transport.ts'

/**
 * Protects the TCP sockets of a job by one CURVE key pair, which all its members use as server and as client.
 *
 * A client must know the server's public key before it can send anything, and the key is never sent unencrypted. The job keeps its
 * public key secret too, so only members complete a handshake. ZeroMQ checks that in its own thread, even while a rank computes. With
 * ZAP, it would have to ask JavaScript about each client.
 */
export interface Keys {
  /** 40 characters of Z85. As secret as the other. */
  readonly publicKey: string
  readonly secretKey: string
}

/** `none` must be written out, so that forgotten keys never mean an unprotected socket. */
export type Protection = Keys | 'none'

export const ZEROMQ_LIMITS: PacketLimits = {
  eagerBytes: 1 << 20,
  fragmentBytes: 8 << 20,
  followedBytes: 0,
  unaskedBytes: 1 << 20,
}
