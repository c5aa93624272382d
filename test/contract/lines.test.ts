import { expect } from 'chai'
import { setImmediate as turn } from 'node:timers/promises'
import type { LineTransportOptions } from '../../src/transport/lines/lines.ts'
import { loadNative, type Native } from '../../src/transport/native.ts'
import { Header, Kind } from '../../src/wire/header.ts'
import { changed, openLines, openSwitched, switchAll, type LinesNetwork } from '../support/lines.ts'
import { JOB } from '../support/networks.ts'
import { Station, transportContract } from './transport.ts'

transportContract('the transport with lines', async (receivers) => [...(await openSwitched(receivers)).transports])
transportContract('the transport that switches to lines @more', async (receivers) => [
  ...(await openLines(receivers)).transports,
])
transportContract('the transport with lines that are not encrypted @more', async (receivers) => [
  ...(await openSwitched(receivers, 'none')).transports,
])

const native = loadNative() as Native

describe('lines between two ranks', () => {
  let network: LinesNetwork | undefined
  afterEach(async () => {
    await Promise.all((network?.transports ?? []).map((transport) => transport.close()))
    network = undefined
  })

  async function start(options: (rank: number) => Partial<LineTransportOptions>): Promise<[Station, Station]> {
    const stations: [Station, Station] = [new Station(0), new Station(1)]
    network = await openLines(stations, undefined, options)
    for (const [rank, transport] of network.transports.entries()) (stations[rank] as Station).transport = transport
    return stations
  }

  /** Both ranks send packets of many sizes without a pause, until each has got all or has lost the other. */
  async function exchange([zero, one]: [Station, Station], count = 300): Promise<number[]> {
    const sizes = Array.from({ length: count }, (_, i) => [8, 0, 3000, 20_000, 8, 200_000][i % 6] ?? 0)
    const sends = async (from: Station, to: Station): Promise<void> => {
      for (const size of sizes) {
        from.send(to.rank, size)
        if (size === 0) await turn()
      }
    }
    const hears = (station: Station, from: Station): Promise<void> =>
      station.until(() => station.losses.length > 0 || station.from(from.rank).length === count)
    await Promise.all([sends(zero, one), sends(one, zero), hears(zero, one), hears(one, zero)])
    const got = [one.from(0).length, zero.from(1).length]
    one.expectFrom(0, sizes.slice(0, got[0]))
    zero.expectFrom(1, sizes.slice(0, got[1]))
    return got
  }

  it('begin while ZeroMQ still sends pieces of many MiB @more', async () => {
    const [zero, one] = await start(() => ({}))
    const sizes: [number[], number[]] = [[], []]
    const sends = async (from: Station, to: Station): Promise<void> => {
      for (let count = 0; count < 60; count++) {
        const { fragmentBytes } = from.transport.limits(to.rank)
        const size = count % 2 === 0 ? Math.min(fragmentBytes, 3 << 20) : 8
        sizes[from.rank]?.push(size)
        from.send(to.rank, size)
        if (count > 20) await turn()
      }
    }
    const hears = (station: Station): Promise<void> => station.until(() => station.arrivals.length === 60)
    await Promise.all([sends(zero, one), sends(one, zero), hears(zero), hears(one)])
    one.expectFrom(0, sizes[0])
    zero.expectFrom(1, sizes[1])
    await switchAll(network?.transports ?? [])
  })

  for (const sender of [0, 1])
    it(`are offered before the answer to a long message that rank ${sender} announces`, async () => {
      const stations = await start(() => ({}))
      const [from, to] = [stations[sender], stations[1 - sender]] as [Station, Station]
      let isOffered: boolean | undefined
      to.reaction = () => to.send(sender, 8)
      from.reaction = () =>
        (isOffered = from.transport.limits(to.rank).isProvisional ?? network?.transports[sender]?.hasLine(to.rank))
      const envelope = { kind: Kind.announce, job: JOB, source: sender, id: 1, type: 1, bytes: 1 << 20 }
      from.transport.send(to.rank, Object.assign(new Header(), envelope))
      await Promise.all(stations.map((station) => station.until(() => station.arrivals.length > 0)))
      expect(isOffered).to.equal(true)
    })

  it('deliver all that has come, although nothing follows', async () => {
    const [zero, one] = await start(() => ({}))
    await switchAll(network?.transports ?? [])
    // About as much as one poll reads from a line.
    for (let count = 200; count <= 300; count += 5) {
      const before = one.arrivals.length
      for (let left = count; left > 0; left--) zero.send(1, 8000)
      await one.until(() => one.arrivals.length === before + count)
    }
  })

  const refuse = (): number => -1
  const onFirst =
    (options: Partial<LineTransportOptions>) =>
    (rank: number): Partial<LineTransportOptions> =>
      rank === 0 ? options : {}
  const reasons: [string, (rank: number) => Partial<LineTransportOptions>, RegExp][] = [
    ['no port is free', onFirst({ native: changed({ bind: refuse }) }), /listen failed/],
    ['no socket can be made', () => ({ native: changed({ socket: refuse }) }), /socket failed/],
    ['the peer cannot connect', () => ({ native: changed({ connect: refuse }) }), /connect failed/],
    [
      'no descriptor is left for the connection',
      onFirst({ native: { ...changed({ accept4: refuse }), errno: () => 24 } }),
      /closed|errno/,
    ],
    ['the peer has no system calls', (rank) => (rank === 1 ? { native: 'koffi is missing' } : {}), /koffi is missing/],
  ]
  for (const [reason, options, said] of reasons)
    it(`are left out if ${reason}, and ZeroMQ carries all packets`, async () => {
      const stations = await start(options)
      expect(await exchange(stations)).to.deep.equal([300, 300])
      for (const { transport } of stations) transport.listen(true)
      while (network?.said.length === 0) await turn()
      expect(network?.said[0]).to.match(said)
      expect(network?.transports.map((transport, rank) => transport.hasLine(1 - rank))).to.deep.equal([false, false])
    })

  it('need no function of OpenSSL', async () => {
    const missing = (): number => {
      throw new Error('no such function')
    }
    await start(() => ({ native: changed({ EVP_EncryptUpdate: missing }) }))
    await switchAll(network?.transports ?? [])
  })

  it('lose no packet, or the peer after a packet, wherever they are cut @more', async () => {
    const outcomes = new Set<string>()
    for (const cutter of [0, 1])
      for (let at = 1; at <= 12; at++) {
        let calls = 0
        const cut =
          (flags: number) =>
          (call: (...values: readonly number[]) => number, ...values: number[]): number => {
            if (++calls === at) native.lookUp('int shutdown(int, int)')(values[0] ?? -1, flags)
            return call(...values)
          }
        const calling = { native: changed({ send: cut(2), recv: cut(2) }) }
        const stations = await start((rank) => (rank === cutter ? calling : {}))
        // Resolves only if each rank gets all packets, or some without a gap and then the loss of the other.
        await exchange(stations, 120)
        outcomes.add(stations.some(({ losses }) => losses.length > 0) ? 'lost' : 'whole')
        await Promise.all((network?.transports ?? []).map((transport) => transport.close()))
      }
    expect([...outcomes].toSorted()).to.deep.equal(['lost', 'whole'])
  })

  it('carry no text that anybody can read', async () => {
    const marker = Buffer.from('marker text that nobody may read')
    const sent: Buffer[] = []
    const eavesdropping = changed({
      send(call, fd, address = 0, bytes = 0, flags = 0) {
        const copy = Buffer.alloc(bytes)
        native.read(process.pid, address, copy)
        sent.push(copy)
        return call(fd ?? -1, address, bytes, flags)
      },
    })
    const [zero] = await start(() => ({ native: eavesdropping }))
    await switchAll(network?.transports ?? [])
    sent.length = 0
    for (const bytes of [marker.length, 90_000]) {
      const body = Buffer.alloc(bytes, marker)
      zero.transport.send(1, Object.assign(new Header(), { kind: Kind.eager, job: JOB, source: 0, bytes }), body)
    }
    const wire = Buffer.concat(sent)
    expect(wire.length).to.be.greaterThan(90_000)
    expect(wire.includes(marker.subarray(0, 8))).to.equal(false)
    // The magic number of a header.
    expect(wire.includes(Buffer.from([Kind.eager, 7, 0x4d, 0x5a]))).to.equal(false)
  })
})
