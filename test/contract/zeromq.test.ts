import { expect } from 'chai'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { connect, createServer, type AddressInfo, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setImmediate as turn, setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { Dealer } from 'zeromq'
import { ZeromqTransport } from '../../src/transport/zeromq/zeromq.ts'
import { Header, HEADER_BYTES, Kind, writeHeader } from '../../src/wire/header.ts'
import { JOB, openZeromq } from '../support/networks.ts'
import { Station, transportContract } from './transport.ts'
import type { Receiver } from '../../src/transport/transport.ts'

let directory = ''
let networks = 0

function overIpc(receivers: readonly Receiver[]): Promise<ZeromqTransport[]> {
  const network = ++networks
  return openZeromq(receivers, (rank) => `ipc://${join(directory, `${network}-${rank}`)}`)
}

before(() => {
  directory = mkdtempSync(join(tmpdir(), 'zmpi-test-'))
})
after(() => {
  rmSync(directory, { recursive: true })
})

transportContract('the ZeroMQ transport by ipc', overIpc)
transportContract('the ZeroMQ transport by tcp', (receivers) => openZeromq(receivers, () => 'tcp://127.0.0.1:*'))

describe('a payload over ZeroMQ of which only a part is copied at a time', () => {
  const SIZES = [8, 8 << 20, 8 << 20, 8 << 20, 8 << 20, 8]
  let [zero, one] = [new Station(0), new Station(1)]

  beforeEach(async () => {
    ;[zero, one] = [new Station(0), new Station(1)]
    ;[zero.transport, one.transport] = (await overIpc([zero, one])) as [ZeromqTransport, ZeromqTransport]
    await zero.transport.reached?.(1)
    for (const size of SIZES) zero.send(1, size, size > 8)
    await turn()
    expect(zero.transport.queued(1)).to.equal(3)
  })
  afterEach(() => Promise.all([zero.transport.close(), one.transport.close()]))

  const ways: Readonly<Record<string, () => unknown>> = {
    'reads the acknowledgements': () => zero.transport.listen(true),
    'has stopped listening': () => zero.transport.listen(false),
    exits: () => zero.transport.flush?.(() => false),
  }
  for (const [what, goOn] of Object.entries(ways))
    it(`arrives whole, and before later packets, if its sender ${what}`, async () => {
      goOn()
      await one.until(() => one.arrivals.length >= SIZES.length)
      one.expectFrom(0, SIZES)
    })

  it('is withdrawn if the program transfers its array meanwhile', async () => {
    const piece = new Uint8Array(8 << 20)
    const fields = { kind: Kind.data, job: JOB, source: 0, peerId: 1, bytes: piece.length }
    zero.transport.send(1, Object.assign(new Header(), fields), piece)
    structuredClone(piece.buffer, { transfer: [piece.buffer] })
    let last = 0
    one.reaction = ({ kind }) => (last = kind)
    zero.transport.listen(true)
    await one.until(() => one.arrivals.length > SIZES.length || one.losses.length > 0)
    expect([last, one.losses]).to.deep.equal([Kind.refuse, []])
  })
})

describe('ZeromqTransport in a process of its own', () => {
  let place = ''
  let station = new Station(0)
  let transport: ZeromqTransport

  beforeEach(async () => {
    place = mkdtempSync(join(directory, 'job-'))
    station = new Station(0)
    transport = new ZeromqTransport({
      rank: 0,
      size: 2,
      job: JOB,
      bind: `ipc://${place}/0`,
      locate: async () => `ipc://${place}/1`,
      receiver: station,
    })
    station.transport = transport
    transport.open()
  })
  afterEach(() => transport.close())

  /** Runs the child until it ends. Waiting for what has not left would be told on stderr by zeromq.js. */
  async function run(
    way: string,
    ...address: string[]
  ): Promise<{ code: number | null; signal: string | null; out: string; err: string }> {
    const child = spawn(process.execPath, [
      fileURLToPath(new URL('zeromq-child.js', import.meta.url)),
      way,
      place,
      ...address,
    ])
    const ended = once(child, 'exit')
    const [out, err] = await Promise.all([text(child.stdout), text(child.stderr)])
    const [code, signal] = (await ended) as [number | null, string | null]
    return { code, signal, out, err }
  }

  it('ends by itself after the last statement, and what it has sent arrives', async () => {
    const ended = run('send and end')
    await station.until(() => station.losses.length === 1)
    expect(station.arrivals.map(({ bytes }) => bytes)).to.deep.equal([8, 20_000, 3 << 20])
    expect(await ended).to.deep.equal({ code: 0, signal: null, out: '', err: '' })
  })

  it('sends nothing to a peer that is dropped before a packet has left', () => {
    for (let packet = 0; packet < 20; packet++) station.send(1, 8)
    expect(transport.queued(1)).to.be.greaterThan(0)
    transport.drop(1)
    expect(transport.queued(1)).to.equal(0)
  })

  it('ends by itself when it has received what it listened for', async () => {
    station.reaction = () => station.send(1, 8)
    const ended = run('receive one and end')
    await station.until(() => station.losses.length === 1)
    expect(await ended).to.deep.equal({ code: 0, signal: null, out: 'heard 1', err: '' })
  })

  it('ends by itself when it stops listening for what never came', async () => {
    expect(await run('stop listening and end')).to.deep.equal({ code: 0, signal: null, out: '', err: '' })
  })

  it('ends although its peer is gone @more', async () => {
    await transport.close()
    const { code, out } = await run('end while the peer is stopped')
    expect([code, out]).to.deep.equal([0, ''])
  })

  it('ends without a warning when the port of an ended peer has refused its packets', async () => {
    // A connection keeps the port from other tests, but nobody listens there.
    const server = createServer().listen(0, '127.0.0.1')
    await once(server, 'listening')
    const holder = connect((server.address() as AddressInfo).port, '127.0.0.1')
    await once(holder, 'connect')
    const ended = await run('send until the peer is lost', `tcp://127.0.0.1:${holder.localPort}`)
    holder.destroy()
    server.close()
    expect(ended).to.deep.equal({ code: 0, signal: null, out: '', err: '' })
  })

  it('ends at once, without a warning, when it has closed although a peer never took the last packet', async () => {
    await transport.close()
    rmSync(`${place}/0`)
    const silent = createServer().listen(`${place}/0`)
    await once(silent, 'listening')
    const { code, err } = await run('close before the peer has answered')
    silent.close()
    expect([code, err]).to.deep.equal([0, ''])
  })

  it('uses next to no CPU while it listens and nothing comes @more', async () => {
    const { code, out } = await run('idle')
    expect(code).to.equal(0)
    // In ms, of 100 each; what else goes on adds to some.
    expect(Math.min(...(JSON.parse(out) as number[])), out).to.be.lessThan(3)
  })

  it('is reported lost when it is killed, after its last packet', async () => {
    const ended = run('die')
    await station.until(() => station.losses.length === 1)
    expect(station.losses).to.deep.equal([{ peer: 1, reason: 'connection closed', after: 3 }])
    expect((await ended).signal).to.equal('SIGKILL')
  })
})

describe('ZeromqTransport against bad input', () => {
  let stations: [Station, Station, Station]
  let transports: ZeromqTransport[] = []
  const sockets: Dealer[] = []

  beforeEach(async () => {
    stations = [new Station(0), new Station(1), new Station(2)]
    transports = await overIpc(stations)
    for (const station of stations) station.transport = transports[station.rank] ?? station.transport
  })
  afterEach(async () => {
    for (const socket of sockets.splice(0)) socket.close()
    await Promise.all(transports.map((transport) => transport.close()))
  })

  /** A connection to rank 0 under a name, without being a rank. */
  function intruder(name: string | null): Dealer {
    const socket = new Dealer(name === null ? { linger: 1000 } : { routingId: name, linger: 1000 })
    socket.connect(transports[0]?.address ?? '')
    sockets.push(socket)
    return socket
  }

  /** A first frame without acknowledgement. */
  function frame(fields: Partial<Header>, body = 0, change?: (words: Int32Array) => void): Buffer {
    const words = new Int32Array((HEADER_BYTES + body) / 4)
    writeHeader(Object.assign(new Header(), { kind: Kind.data, job: JOB, source: 1, bytes: body }, fields), words, 0)
    change?.(words)
    return Buffer.from(words.buffer)
  }

  const short = Buffer.alloc(10)
  const malformed: [string, () => Buffer[], RegExp][] = [
    ['a short frame', () => [short], /10 bytes ends within a header/],
    ['three frames', () => [frame({}), short, short], /^3 frames/],
    ['another magic number', () => [frame({}, 0, (words) => (words[0] = 0x12345678))], /bad magic/],
    [
      'another protocol version',
      () => [frame({}, 0, (words) => (words[0] = (words[0] ?? 0) + 256))],
      /protocol version \d+, this side speaks/,
    ],
    ['an unknown kind', () => [frame({ kind: 99 })], /kind 99/],
    ['the number of another job', () => [frame({ job: JOB + 1 })], new RegExp(`job ${JOB + 1}`)],
    ['another source than the connection', () => [frame({ source: 2 })], /claims to come from rank 2/],
    ['a body that is too short', () => [frame({ bytes: 100 }, 8)], /a body of 100 bytes in 8/],
    ['a body beyond all memory', () => [frame({ bytes: 2 ** 52 }, 8)], /a body of 4503599627370496 bytes in 8/],
    ['a second frame of another length', () => [frame({ bytes: 9 }), short], /body of 10 bytes, its header says 9/],
    ['two packets before a second frame', () => [frame({ bytes: 0 }, 64), short], /header of/],
    ['bytes after its last packet', () => [frame({ bytes: 0 }, 8)], /ends within a header/],
  ]
  for (const [title, frames, reason] of malformed) {
    it(`gives up a rank whose message has ${title}, and hears the others`, async () => {
      const [zero, , two] = stations
      await intruder(`zmpi ${JOB} 1 0`).send(frames())
      await zero.until(() => zero.losses.length === 1)
      expect(zero.losses[0]?.peer).to.equal(1)
      expect(zero.losses[0]?.reason).to.match(reason)
      expect(zero.from(1).filter(({ bytes }) => bytes > 0)).to.deep.equal([])
      two.send(0, 8)
      await zero.until(() => zero.from(2).length === 1)
    })
  }

  it('drops and counts what comes from no rank of this job, and hears the ranks', async () => {
    const [zero, , two] = stations
    const ends = ['0 0', '3 0', '01 0', '-1 0', '1 2', '1']
    const names = [null, `zmpi ${JOB + 1} 1 0`, ...ends.map((end) => `zmpi ${JOB} ${end}`)]
    for (const name of names) await intruder(name).send(frame({}, 8))
    zero.transport.listen(true)
    while ((transports[0]?.refused ?? 0) < names.length) await turn()
    two.send(0, 8)
    await zero.until(() => zero.from(2).length === 1)
    expect(zero.arrivals).to.have.length(1)
    expect(zero.losses).to.deep.equal([])
  })

  it('survives those who do not speak ZeroMQ', async () => {
    const [zero, , two] = stations
    const path = (transports[0]?.address ?? '').replace('ipc://', '')
    for (const speech of [
      'GET / HTTP/1.1\r\nHost: a\r\n\r\n',
      Buffer.alloc(5000, 0xff),
      Buffer.alloc(100),
      '\x01\x00',
    ]) {
      const socket = connect(path)
      socket.on('error', () => undefined)
      socket.resume()
      socket.end(speech)
      await new Promise((resolve) => {
        socket.on('close', resolve)
      })
    }
    two.send(0, 8)
    await zero.until(() => zero.from(2).length === 1)
    expect(zero.arrivals).to.have.length(1)
    expect(zero.losses).to.deep.equal([])
  })
})

describe('ZeromqTransport', () => {
  function made(bind: string, locate: (peer: number) => Promise<string>, station: Station): ZeromqTransport {
    return new ZeromqTransport({ rank: station.rank, size: 2, job: JOB, bind, receiver: station, locate })
  }

  it('keeps packets in order until the address of the peer is known', async () => {
    const [zero, one] = [new Station(0), new Station(1)]
    let tell: (address: string) => void = () => undefined
    const known = new Promise<string>((resolve) => {
      tell = resolve
    })
    const [from, to] = [made('tcp://127.0.0.1:*', () => known, zero), made('tcp://127.0.0.1:*', () => known, one)]
    for (const transport of [from, to]) transport.open()
    zero.transport = from
    one.transport = to
    const sizes = [8, 20_000, 0, 3 << 20, 8, 8, 8, 8, 8, 8]
    for (const size of sizes) zero.send(1, size)
    await turn()
    expect(from.queued(1)).to.be.greaterThan(0)
    tell(to.address)
    await one.until(() => one.arrivals.length === sizes.length)
    one.expectFrom(0, sizes)
    expect(from.queued(1)).to.equal(0)
    await Promise.all([from.close(), to.close()])
  })

  it('takes calls before it is open', async () => {
    const [zero, one] = [new Station(0), new Station(1)]
    const opened: ZeromqTransport[] = []
    const locate = async (peer: number): Promise<string> => opened[peer]?.address ?? ''
    const transports = [made('tcp://127.0.0.1:*', locate, zero), made('tcp://127.0.0.1:*', locate, one)] as const
    zero.transport = transports[0]
    one.transport = transports[1]
    one.transport.poll()
    const arrived = one.until(() => one.arrivals.length === 2)
    for (const transport of transports) transport.open()
    opened.push(...transports)
    zero.send(1, 8)
    zero.send(1, 20_000)
    await arrived
    one.expectFrom(0, [8, 20_000])
    await Promise.all(transports.map((transport) => transport.close()))
  })

  it('reports a peer lost that cannot be located', async () => {
    const zero = new Station(0)
    const transport = made('tcp://127.0.0.1:*', () => Promise.reject(new Error('rank 1 has ended')), zero)
    zero.transport = transport
    transport.open()
    zero.send(1, 8)
    await zero.until(() => zero.losses.length === 1)
    expect(zero.losses).to.deep.equal([{ peer: 1, reason: 'rank 1 has ended', after: 0 }])
    await transport.close()
  })

  it('drops what was sent to a rank that had its port before', async () => {
    const receivers = [new Station(0), new Station(1), new Station(2)] as const
    const [zero, , two] = receivers
    const [from, ended, to] = await openZeromq(receivers, () => 'tcp://127.0.0.1:*')
    if (from === undefined || ended === undefined || to === undefined) throw new Error('three ranks were opened')
    ended.address = to.address
    zero.transport = from
    two.transport = to
    zero.send(1, 8)
    to.listen(true)
    while (to.refused + two.arrivals.length === 0) await turn()
    await Promise.all([from.close(), ended.close(), to.close()])
    expect(two.arrivals).to.deep.equal([])
  })

  it('delivers nothing behind a connection that was reset, although ZeroMQ connects again', async () => {
    const [zero, one] = [new Station(0), new Station(1)]
    const to = made('tcp://127.0.0.1:*', () => Promise.resolve(''), one)
    to.open()
    const sockets: Socket[] = []
    const relay = createServer((socket) => {
      const onward = connect(Number(/\d+$/.exec(to.address)?.[0]), '127.0.0.1')
      for (const end of [socket, onward]) sockets.push(end.on('error', () => undefined))
      socket.pipe(onward).pipe(socket)
      // The sender may close before it has read the receiver's hello. The pipes then neither end `onward` nor read its rest.
      socket.on('close', () => onward.end().resume())
    }).listen(0, '127.0.0.1')
    await once(relay, 'listening')
    const from = made('tcp://127.0.0.1:*', async () => `tcp://127.0.0.1:${(relay.address() as AddressInfo).port}`, zero)
    from.open()
    zero.transport = from
    one.transport = to
    zero.send(1, 8)
    await one.until(() => one.arrivals.length === 1)
    for (const socket of sockets) socket.resetAndDestroy()
    await Promise.all([once(relay, 'connection'), one.until(() => one.losses.length === 1)])
    zero.send(1, 8)
    while (from.flush()) await sleep(1)
    // The receiver closes its end when its thread has read everything.
    await Promise.all([from.close(), once(sockets.at(-1) as Socket, 'close')])
    to.poll()
    await to.close()
    relay.close()
    expect(one.arrivals).to.have.length(1)
    expect(one.losses).to.deep.equal([{ peer: 0, reason: 'connection closed', after: 1 }])
  })

  it('refuses to open at an address that cannot be bound', async () => {
    for (const bind of [`ipc://${join(directory, 'x'.repeat(120))}`, 'tcp://203.0.113.1:*', 'nonsense']) {
      const transport = made(bind, () => Promise.resolve(''), new Station(0))
      const error: unknown = await Promise.resolve()
        .then(() => transport.open())
        .catch((thrown: unknown) => thrown)
      expect(error).to.be.instanceOf(Error)
      expect((error as Error).message).to.include(bind)
      await transport.close()
    }
  })
})

describe('ZeromqTransport at an exit', () => {
  let transport: ZeromqTransport
  let hasLeft = false
  afterEach(() => transport.close())

  /** Sends a packet to a rank at this address. */
  async function sendTo(address: string): Promise<void> {
    const station = new Station(0)
    hasLeft = false
    const peer = { locate: async () => address, hasLeft: () => hasLeft }
    transport = new ZeromqTransport({
      rank: 0,
      size: 2,
      job: JOB,
      bind: 'tcp://127.0.0.1:*',
      lease: 0,
      receiver: station,
      ...peer,
    })
    station.transport = transport
    transport.open()
    station.send(1, 8)
    await transport.reached(1)
  }

  /** Whether the exit still waits after so many milliseconds. */
  async function waits(milliseconds: number): Promise<boolean> {
    for (const end = performance.now() + milliseconds; performance.now() < end; await sleep(1))
      if (!transport.flush()) return false
    return true
  }

  /** A port that accepts connections and says nothing, as that of a stopped rank. */
  async function silentPort(): Promise<{ readonly address: string; readonly close: () => void }> {
    const sockets: Socket[] = []
    const server = createServer((socket) => sockets.push(socket)).listen(0, '127.0.0.1')
    await once(server, 'listening')
    const close = (): void => {
      server.close()
      for (const socket of sockets) socket.destroy()
    }
    return { address: `tcp://127.0.0.1:${(server.address() as AddressInfo).port}`, close }
  }

  it('waits for a peer that does not answer, until its connection ends', async () => {
    const { address, close } = await silentPort()
    await sendTo(address)
    const hasWaited = await waits(400)
    close()
    expect([hasWaited, await waits(10_000)]).to.deep.equal([true, false])
  })

  it('waits for a peer whose socket is missing, until it has left', async () => {
    await sendTo(`ipc://${directory}/missing`)
    const hasWaited = await waits(400)
    hasLeft = true
    expect([hasWaited, await waits(10_000)]).to.deep.equal([true, false])
  })

  it('gives up a peer whose socket stays missing @more', async function () {
    this.timeout(60_000)
    await sendTo(`ipc://${directory}/missing`)
    expect(await waits(50_000)).to.equal(false)
  })

  it('does not give up a peer whose system has accepted the connection @more', async () => {
    const { address, close } = await silentPort()
    await sendTo(address)
    // That is longer than the wait for any other connection.
    const hasWaited = await waits(17_000)
    close()
    expect(hasWaited).to.equal(true)
  })
})
