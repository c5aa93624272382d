/**
 * Finds firewalls between hosts. ZeroMQ does not report a connection that cannot be made, and a rank may compute meanwhile. So the agent
 * itself connects once to each host to which its ranks connect.
 */
import { connect, isIPv6, type Socket } from 'node:net'
import type { AgentMessage, FoundAddress, Network, RankMessage } from '../../protocol/control.ts'
import { setWaitLimit } from '../../wait-limits.ts'
import { hostOf, portOf } from './addresses.ts'

/** Leases, and at least milliseconds, for a connection to another host. TCP tries again within twice the length of an outage. */
const LEASES = 2
const LEAST = 5000
/** Milliseconds between two attempts. */
const RETRY = 500
/** Errors that come from the network or a firewall. Others come from this process, and tell nothing about the ranks. */
const NO_ROUTE = /^E(CONNREFUSED|(HOST|NET)(UNREACH|DOWN)|ACCES|PERM|TIMEDOUT|INVAL)$/
/** Errors of a host on which IPv6 is turned off. */
const NO_IPV6 = /^E(ADDRNOTAVAIL|AFNOSUPPORT)$/

type Cut = RankMessage & { readonly type: 'cut' }

export class RouteChecks {
  /** In milliseconds. */
  readonly #patience: number
  readonly #report: (rank: number, cut: Cut) => void
  /** Hosts whose check has begun. */
  readonly #hosts = new Set<string>()
  /** The checks that are under way, by the rank to which they connect. */
  readonly #checks = new Map<number, { readonly host: string; readonly end: () => void }>()

  /** @param report called if the rank does not reach a peer */
  constructor({ lease = 0 }: Pick<Network, 'lease'>, report: (rank: number, cut: Cut) => void) {
    this.#patience = Math.max(LEAST, LEASES * lease * 1000)
    this.#report = report
  }

  /** Takes each message that the launcher sends to a rank of this agent. */
  hear(rank: number, message: AgentMessage): void {
    if (message.type === 'at') this.#begin(rank, message)
    const check = message.type === 'gone' ? this.#checks.get(message.rank) : undefined
    if (check === undefined) return
    // A rank that has left answers nobody. The next rank of its host takes its place.
    check.end()
    this.#hosts.delete(check.host)
  }

  close(): void {
    for (const { end } of this.#checks.values()) end()
  }

  #begin(rank: number, { rank: peer, address }: FoundAddress): void {
    const host = hostOf(address)
    if (host === '' || this.#hosts.has(host)) return
    let socket: Socket | undefined
    let retry: NodeJS.Timeout | undefined
    let reason = `nobody answers at ${address}`
    const end = (): void => {
      this.#checks.delete(peer)
      clearTimeout(limit)
      clearTimeout(retry)
      socket?.destroy()
    }
    const attempt = (): void => {
      socket = connect({ host, port: portOf(address) }, end).unref()
      socket.on('error', ({ code = '' }: NodeJS.ErrnoException) => {
        if (!this.#checks.has(peer)) return end()
        if (NO_ROUTE.test(code)) reason = `nobody answers at ${address} (${code})`
        else if (NO_IPV6.test(code) && isIPv6(host))
          reason = `it listens at ${address}, but the host of rank ${rank} has no IPv6`
        else return end()
        retry = setTimeout(attempt, RETRY).unref()
      })
    }
    const limit = setWaitLimit(() => {
      end()
      this.#report(rank, { type: 'cut', peer, reason })
    }, this.#patience).unref()
    this.#hosts.add(host)
    this.#checks.set(peer, { host, end })
    attempt()
  }
}
