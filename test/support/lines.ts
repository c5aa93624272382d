/** Transports with lines between all ranks, each opened for several ranks in this process. */
import { setImmediate as turn } from 'node:timers/promises'
import { Lines, type Carrier, type LineTransportOptions } from '../../src/transport/lines/lines.ts'
import { loadNative, type Native } from '../../src/transport/native.ts'
import type { Receiver } from '../../src/transport/transport.ts'
import type { Protection } from '../../src/transport/zeromq/keys.ts'
import { createKeys } from '../../src/transport/zeromq/sockets.ts'
import { Header, Kind } from '../../src/wire/header.ts'
import { JOB, partsOfLines } from './networks.ts'

export interface LinesNetwork {
  readonly transports: readonly Lines[]
  /** Reasons for which pairs have stayed without a line. */
  readonly said: string[]
}

/** System calls of which some do something else. */
export function changed(
  calls: Record<string, (call: (...values: readonly number[]) => number, ...values: number[]) => number>,
): Native {
  const native = loadNative() as Native
  return {
    ...native,
    lookUp(prototype) {
      const call = native.lookUp(prototype)
      const [, name = ''] = /(\w+)\(/.exec(prototype) ?? []
      const other = calls[name]
      return other === undefined ? call : (...values) => other(call, ...values)
    },
  }
}

/** Numbers packets, as endpoints do. */
class NumberedLines extends Lines {
  readonly #next: number[] = []

  override send(peer: number, header: Header, body?: ArrayBufferView): void {
    const sequence = this.#next[peer] ?? 0
    this.#next[peer] = sequence + 1
    super.send(peer, Object.assign(header, { sequence }), body)
  }
}

/**
 * Ranks at ports of this host, which send through ZeroMQ until they switch to their lines.
 * @param openCarrier makes a stand-in for ZeroMQ
 */
export async function openLines(
  receivers: readonly Receiver[],
  keys: Protection = createKeys(),
  options: (rank: number) => Partial<LineTransportOptions> = () => ({}),
  openCarrier?: (rank: number, receiver: Receiver) => Carrier,
): Promise<LinesNetwork> {
  const said: string[] = []
  const locate = async (peer: number): Promise<string> => transports[peer]?.address ?? ''
  const transports: Lines[] = receivers.map((receiver, rank) => {
    const withoutCredits: Receiver = {
      packet: (header, body) => {
        if (header.kind !== Kind.credit) receiver.packet(header, body)
      },
      lost: (peer, reason, isGarbled) => receiver.lost(peer, reason, isGarbled),
    }
    const [usual, openZeromq] = partsOfLines({ rank, size: receivers.length, keys, receiver: withoutCredits, locate })
    const settings = { ...usual, say: (text: string) => said.push(text), ...options(rank) }
    return new NumberedLines(settings, (to) => openCarrier?.(rank, to) ?? openZeromq(to))
  })
  for (const transport of transports) transport.open()
  return { transports, said }
}

/** Ranks that all send through their lines. */
export async function openSwitched(receivers: readonly Receiver[], keys?: Protection): Promise<LinesNetwork> {
  const network = await openLines(receivers, keys)
  await switchAll(network.transports)
  return network
}

/** Sends packets of `Kind.credit`, which no receiver gets, until all ranks send through their lines. */
export async function switchAll(transports: readonly Lines[]): Promise<void> {
  const pairs = transports.flatMap((from, rank) =>
    transports.flatMap((_, peer) => (peer === rank ? [] : [{ from, rank, peer }])),
  )
  for (const { from } of pairs) from.listen(true)
  while (!pairs.every(({ from, peer }) => from.hasLine(peer))) {
    for (const { from, rank, peer } of pairs)
      from.send(peer, Object.assign(new Header(), { kind: Kind.credit, job: JOB, source: rank }))
    await turn()
  }
  for (const { from } of pairs) from.listen(false)
}
