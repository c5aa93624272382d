/** The transports over which everything must behave alike, each opened for several ranks in this process. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setImmediate as turn } from 'node:timers/promises'
import { MemoryNetwork, type MemorySettings } from './memory-network.ts'
import { Lines, type LineTransportOptions, type OpenCarrier } from '../../src/transport/lines/lines.ts'
import { openMixed, type OpenFar } from '../../src/transport/mixed.ts'
import { loadNative } from '../../src/transport/native.ts'
import { openSharedMemory } from '../../src/transport/shared-memory/shared-memory.ts'
import type { Receiver, Transport } from '../../src/transport/transport.ts'
import type { Keys, Protection } from '../../src/transport/zeromq/keys.ts'
import { createKeys } from '../../src/transport/zeromq/sockets.ts'
import { ZeromqTransport } from '../../src/transport/zeromq/zeromq.ts'
import { Header, Kind } from '../../src/wire/header.ts'
import { makeSegment } from './segment.ts'

/** The number of the job in every packet of a test. */
export const JOB = 7

export interface Network {
  readonly transports: readonly Transport[]
  /** A number for the host of each rank, if there are several. */
  readonly hosts?: readonly number[]
  /** Removes what is left when all transports are closed. */
  close(): void
}

export type OpenNetwork = (receivers: readonly Receiver[]) => Promise<Network>

export function overMemory(settings: MemorySettings): OpenNetwork {
  return async (receivers) => {
    const network = new MemoryNetwork(settings)
    const transports = receivers.map((receiver, rank) => network.join(rank, receiver))
    // Operations that wait on this network would not keep the process alive.
    const life = setInterval(() => {}, 1000)
    return { transports, close: () => clearInterval(life) }
  }
}

/** ZeroMQ transports that know each other's addresses. `bind` tells where each rank listens. */
export async function openZeromq(
  receivers: readonly Receiver[],
  bind: (rank: number) => string,
  keys?: Keys,
): Promise<ZeromqTransport[]> {
  const size = receivers.length
  const locate = async (peer: number): Promise<string> => transports[peer]?.address ?? ''
  const transports = receivers.map(
    (receiver, rank) => new ZeromqTransport({ rank, size, job: JOB, bind: bind(rank), keys, receiver, locate }),
  )
  for (const transport of transports) transport.open()
  return transports
}

async function overIpc(receivers: readonly Receiver[]): Promise<Network> {
  const directory = mkdtempSync(join(tmpdir(), 'zmpi-test-'))
  const transports = await openZeromq(receivers, (rank) => `ipc://${join(directory, String(rank))}`)
  return { transports, close: () => rmSync(directory, { recursive: true }) }
}

/** The arguments of `Lines` for a rank at a port of this host. */
export function partsOfLines(
  own: Pick<LineTransportOptions, 'rank' | 'receiver' | 'locate'> & {
    readonly size: number
    readonly keys: Protection
  },
): readonly [LineTransportOptions, OpenCarrier] {
  const common = { ...own, job: JOB, bind: 'tcp://127.0.0.1:*' }
  const polling = { native: loadNative(), waiting: undefined, spin: 200, oversubscribed: false }
  return [
    { ...common, ...polling, isEncrypted: own.keys !== 'none', say: () => {} },
    (receiver) => new ZeromqTransport({ ...common, receiver }),
  ]
}

/** Resolves when all ranks of different hosts have their lines. A rank listens through its transport, which is or holds its `Lines`. */
async function connectLines(
  transports: readonly Transport[],
  lines: readonly Lines[],
  hostOf: (rank: number) => number,
): Promise<void> {
  const pairs = lines.flatMap((from, source) =>
    lines.flatMap((_, peer) => (hostOf(source) === hostOf(peer) ? [] : { from, source, peer })),
  )
  // This packet earns an offer. Its number comes before the first one, so its receiver drops it.
  const fields = { kind: Kind.announce, job: JOB, id: 1, type: 1, bytes: 1 << 20, sequence: 2 ** 32 - 1 }
  for (const { from, source, peer } of pairs)
    if (source < peer) from.send(peer, Object.assign(new Header(), fields, { source }))
  for (const transport of transports) transport.listen(true)
  while (!pairs.every(({ from, peer }) => from.hasLine(peer))) await turn()
  for (const transport of transports) transport.listen(false)
}

/** All pairs have their lines from the first message on. */
async function overLines(receivers: readonly Receiver[]): Promise<Network> {
  const keys = createKeys()
  const locate = async (peer: number): Promise<string> => transports[peer]?.address ?? ''
  const transports: Lines[] = receivers.map(
    (receiver, rank) => new Lines(...partsOfLines({ rank, size: receivers.length, keys, receiver, locate })),
  )
  for (const transport of transports) transport.open()
  await connectLines(transports, transports, (rank) => rank)
  return { transports, close: () => {} }
}

/**
 * Each rank waits for its shared memory and its lines together. The even ranks share the one core of their host. The odd ranks are on
 * another host, and have a core each.
 */
async function overTwoHosts(receivers: readonly Receiver[]): Promise<Network> {
  const [size, keys] = [receivers.length, createKeys()]
  const hostOf = (rank: number): number => rank % 2
  const hosts = [0, 1].slice(0, size).map((host) => {
    const neighbours = [...receivers.keys()].filter((rank) => hostOf(rank) === host)
    return { neighbours, segment: makeSegment(neighbours.length, JOB) }
  })
  const lines: Lines[] = []
  const locate = async (peer: number): Promise<string> => lines[peer]?.address ?? ''
  const transports = receivers.map((receiver, rank) => {
    const { neighbours, segment } = hosts[hostOf(rank)] as (typeof hosts)[number]
    const [options, openCarrier] = partsOfLines({ rank, size, keys, receiver, locate })
    const openFar: OpenFar = (waiting) => {
      const far = (lines[rank] = new Lines({ ...options, waiting }, openCarrier))
      far.open()
      return far
    }
    const own = { job: JOB, rank, ranks: size, neighbours, receiver, cores: hostOf(rank) === 0 ? 1 : size }
    const transport = openMixed({ ...own, segment: segment.path, openFar, say: () => {} })
    if (typeof transport === 'string') throw new Error(transport)
    transport.open()
    return transport
  })
  await connectLines(transports, lines, hostOf)
  const close = (): void => hosts.forEach(({ segment }) => segment.close())
  return { transports, hosts: [...receivers.keys()].map(hostOf), close }
}

async function overSharedMemory(receivers: readonly Receiver[], cores = receivers.length): Promise<Network> {
  const segment = makeSegment(receivers.length, JOB)
  const neighbours = receivers.map((_, rank) => rank)
  const transports = receivers.map((receiver, rank) => {
    const options = { job: JOB, rank, ranks: receivers.length, neighbours, receiver, cores }
    const transport = openSharedMemory(segment.path, options)
    if (typeof transport === 'string') throw new Error(transport)
    return transport
  })
  return { transports, close: () => segment.close() }
}

export const NETWORKS: readonly { readonly name: string; readonly open: OpenNetwork }[] = [
  { name: 'memory', open: overMemory({ seed: 1, eagerLimit: 4096, fragmentBytes: 65_536 }) },
  { name: 'memory with direct reads @more', open: overMemory({ seed: 2, eagerLimit: 4096, direct: 'yes' }) },
  {
    name: 'memory that refuses direct reads @more',
    open: overMemory({ seed: 3, eagerLimit: 4096, fragmentBytes: 65_536, direct: 'refused' }),
  },
  { name: 'ZeroMQ', open: overIpc },
  { name: 'lines @more', open: overLines },
  { name: 'shared memory', open: (receivers) => overSharedMemory(receivers) },
  { name: 'shared memory with more ranks than cores @more', open: (receivers) => overSharedMemory(receivers, 1) },
  { name: 'two hosts @more', open: overTwoHosts },
]
