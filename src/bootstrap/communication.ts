/**
 * Everything that a rank loads when it first communicates, because many programs start ranks that never do. It chooses how the
 * rank's packets travel; no other module names a concrete transport.
 */
import { availableParallelism } from 'node:os'
import { MpiError } from '../errors.ts'
import { loadLate } from '../package.ts'
import { createLogger } from '../logger.ts'
import type * as AllLines from '../transport/lines/lines.ts'
import type * as Zeromq from '../transport/zeromq/zeromq.ts'
import { Mixed, openMixed, type MixedOptions, type OpenFar } from '../transport/mixed.ts'
import type { Carrier, Lines, OpenCarrier } from '../transport/lines/lines.ts'
import { loadNative } from '../transport/native.ts'
import type { Receiver } from '../transport/transport.ts'
import type { Entry, Network } from '../protocol/control.ts'
import { spinMicroseconds, type RankEnvironment } from '../protocol/environment.ts'
import { joinStarted, type Membership } from './membership.ts'
import type { AddressBook } from './peers.ts'
import { RankSession, type Opening, type SessionOptions } from './session.ts'

interface SessionStart extends Pick<SessionOptions, 'budgetBytes' | 'algorithms' | 'facts'> {
  /** This rank as zmpirun has started it. */
  readonly started: RankEnvironment | undefined
  /** This rank as another launcher has started it. Without both, this process is alone. */
  readonly direct: Membership | undefined
}

export function createSession({ started, direct, ...options }: SessionStart): RankSession {
  return new RankSession({
    ...options,
    membership: started === undefined ? direct : joinStarted(started),
    connect: (entry, receiver, addresses) => connect(entry, process.env['ZMPI_SPIN'], receiver, addresses),
  })
}

export function prepare(): void {
  loadNative()
}

/** `address` resolves when others can reach this rank by ZeroMQ, which on one host is mostly never. `spin` is `ZMPI_SPIN`. */
export function connect(
  entry: Entry | undefined,
  spin: string | undefined,
  receiver: Receiver,
  addresses: Pick<AddressBook, 'locate' | 'locateNow' | 'isUnheardOf' | 'hasLeft'>,
): Opening {
  if (entry === undefined || entry.environment.size === 1 || entry.environment.isReplacement === true)
    return { transport: new Mixed(undefined, [], refuseToOpen, receiver), address: Promise.resolve('') }
  const spinning = spinMicroseconds(spin)
  const { environment, network } = entry
  const { transport: choice, rank, job, logLevel } = environment
  const isSpread = environment.localSize < environment.size
  const log = createLogger(logLevel, `rank ${rank}`, (line) => process.stderr.write(line))
  const inform = (text: string): void => log.info({}, text)
  const { openFar, address, bound } = zeromq(environment, network, receiver, addresses, spinning, inform)
  if (choice !== 'zmq') {
    // The user has asked for shared memory, so a warning says where it is not used.
    const say = (text: string): void => log[choice === 'shm' ? 'warn' : 'info']({}, text)
    const mayAppear = (peer: number): boolean => addresses.isUnheardOf(peer)
    const near = share(environment, { job, rank, receiver, spin: spinning, openFar, say, mayAppear })
    if (typeof near !== 'string') {
      if (isSpread) near.open()
      return { transport: near, address, bound: bound() }
    }
    if (choice === 'shm') throw new MpiError('ERR_LAUNCH', `no shared memory, which --transport shm asks for: ${near}`)
    say(`no shared memory: ${near}`)
  }
  const transport = new Mixed(undefined, [], openFar, receiver)
  transport.open()
  return { transport, address, bound: bound() }
}

/** Messages of a rank to itself never reach a transport. */
function refuseToOpen(): never {
  throw new Error('bug: a packet for another rank in a job of one rank')
}

/** Opens shared memory for the ranks of this host, or says why not. */
function share(
  { segment, size, localSize, neighbours }: RankEnvironment,
  options: Omit<MixedOptions, 'segment' | 'neighbours'>,
): Mixed | string {
  if (localSize === 1) return 'no other rank is on this host'
  if (segment === '') return 'it could not be created'
  return openMixed({ ...options, segment, ranks: size, neighbours })
}

/** ZeroMQ, and lines to the ranks of other hosts, which `openFar` loads and opens. `address` resolves then. */
function zeromq(
  { rank, size, job, directory, transport: choice, localSize }: RankEnvironment,
  network: Network | undefined,
  receiver: Receiver,
  addresses: Pick<AddressBook, 'locate' | 'locateNow' | 'hasLeft'>,
  spin: number | undefined,
  say: (text: string) => void,
): { openFar: OpenFar; address: Promise<string>; bound: () => string | undefined } {
  let bound: string | undefined
  let opened: (address: string) => void = () => {}
  let failed: (error: unknown) => void = () => {}
  const address = new Promise<string>((resolve, reject) => {
    opened = resolve
    failed = reject
  })
  // Without an `await`: the program may wait for a message in a loop that never lets the event loop turn.
  const openFar: OpenFar = (waiting) => {
    try {
      const { ZeromqTransport } = loadLate(import.meta.url, '../transport/zeromq/zeromq.js') as typeof Zeromq
      const { bind, keys, lease } = network ?? { bind: `ipc://${directory}/${rank}` }
      const locate = (peer: number): Promise<string> => addresses.locate(peer)
      const openCarrier: OpenCarrier = (to) =>
        new ZeromqTransport({
          ...{ rank, size, job, bind, keys, lease, receiver: to, locate },
          locateNow: (found, waits) => addresses.locateNow(found, waits),
          hasLeft: (peer) => addresses.hasLeft(peer),
        })
      let transport: Carrier | Lines
      if (choice !== 'zmq' && bind.startsWith('tcp:')) {
        const lines = loadLate(import.meta.url, '../transport/lines/lines.js') as typeof AllLines
        const oversubscribed = localSize > availableParallelism()
        const polling = { waiting, spin, oversubscribed, native: loadNative() }
        const options = { rank, job, bind, isEncrypted: keys !== 'none', lease, receiver, locate, say }
        transport = new lines.Lines({ ...options, ...polling }, openCarrier)
      } else transport = openCarrier(receiver)
      transport.open()
      bound = transport.address
      opened(bound)
      return transport
    } catch (error) {
      failed(error)
      throw error
    }
  }
  return { openFar, address, bound: () => bound }
}
