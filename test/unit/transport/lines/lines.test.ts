/** Lines over real sockets, but the tests decide what the system takes, and when the packets of ZeroMQ arrive. */
import { expect } from 'chai'
import { setImmediate as turn, setTimeout as pause } from 'node:timers/promises'
import { newOffer, writeOffer } from '../../../../src/transport/lines/greetings.ts'
import { MOST_BODY } from '../../../../src/transport/lines/line.ts'
import type { Carrier, Lines } from '../../../../src/transport/lines/lines.ts'
import { loadNative, type Native } from '../../../../src/transport/native.ts'
import type { PacketLimits, QueuedPacket, Receiver } from '../../../../src/transport/transport.ts'
import { ZEROMQ_LIMITS } from '../../../../src/transport/zeromq/keys.ts'
import { bodyOf } from '../../../../src/wire/body.ts'
import { Header, Kind } from '../../../../src/wire/header.ts'
import { bytesOf } from '../../../../src/wire/types.ts'
import { Station } from '../../../contract/transport.ts'
import { changed, openLines } from '../../../support/lines.ts'
import { JOB } from '../../../support/networks.ts'
import { Random } from '../../../support/random.ts'

const native = loadNative() as Native
const [ENOENT, EAGAIN] = [2, 11]
const PIECE = 65_536

/** Stands in for ZeroMQ. It delivers only in `poll`. */
class Relay implements Carrier {
  readonly address = 'tcp://127.0.0.1:1'
  readonly inbox: QueuedPacket[] = []
  receiver: Receiver | undefined
  /** Its packets are still on their way. */
  isHeld = false
  isListening = false
  /** A rank that has a line listens to ZeroMQ whenever it falls asleep. */
  sleeps = 0
  /** An exit would lose packets of its own. */
  isSending = false
  /** Packets that it has delivered since the last acknowledgement. Their sender keeps a copy of them. */
  unacknowledged = 0
  readonly #ranks: readonly Rank[]

  constructor(ranks: readonly Rank[]) {
    this.#ranks = ranks
  }

  send(peer: number, header: Header, body: ArrayBufferView = new Uint8Array(0)): void {
    this.#ranks[peer]?.relay.inbox.push({ header: Object.assign(new Header(), header), body: bytesOf(body).slice() })
  }

  poll(): void {
    if (this.isHeld) return
    for (const { header, body } of this.inbox.splice(0)) {
      this.unacknowledged++
      this.receiver?.packet(header, bodyOf(body as Uint8Array))
    }
  }

  acknowledge(): void {
    this.unacknowledged = 0
  }

  flush(): boolean {
    return this.isSending
  }

  listen(active: boolean): void {
    this.isListening = active
    if (active) this.sleeps++
  }

  limits(): PacketLimits {
    return ZEROMQ_LIMITS
  }

  queued(): number {
    return 0
  }

  open(): void {}
  drop(): void {}
  async close(): Promise<void> {}
}

/** A rank, and the system below its lines. */
class Rank extends Station {
  readonly relay: Relay
  /** Bytes that the system still takes. */
  room = Infinity
  /** What `errno` shows while there is no room. */
  errno = EAGAIN
  /** What comes through a line is still on its way. */
  isHeld = false
  /** The network changes the last byte of what comes. */
  isDamaging = false
  /** Of its last loss. */
  isGarbled: boolean | undefined
  readonly descriptors = new Set<number>()
  /** Of the line through which it has sent last. */
  socket = -1

  constructor(rank: number, ranks: readonly Rank[]) {
    super(rank)
    this.relay = new Relay(ranks)
  }

  get lines(): Lines {
    return this.transport as Lines
  }

  get system(): Native {
    const opening = (call: (...values: number[]) => number, ...values: number[]): number => {
      const fd = call(...values)
      if (fd >= 0) this.descriptors.add(fd)
      return fd
    }
    const calls = changed({
      socket: opening,
      accept4: opening,
      epoll_create1: opening,
      close: (call, fd = -1) => (this.descriptors.delete(fd) ? call(fd) : expect.fail(`${fd} was closed twice`)),
      send: (call, fd = -1, address = 0, bytes = 0, flags = 0) => {
        this.socket = fd
        const sent = this.room === 0 ? -1 : call(fd, address, Math.min(bytes, this.room), flags)
        this.room -= Math.max(0, sent)
        return sent
      },
      recv: (call, fd = -1, address = 0, bytes = 0, flags = 0) => {
        const received = this.isHeld ? -1 : call(fd, address, bytes, flags)
        if (received > 0 && this.isDamaging) {
          const last = Buffer.alloc(128).subarray(0, 1)
          native.read(process.pid, address + received - 1, last)
          native.write(process.pid, address + received - 1, last.fill(last.readUInt8() ^ 1))
        }
        return received
      },
    })
    return { ...calls, errno: () => (this.room === 0 ? this.errno : native.errno()) }
  }

  override lost(peer: number, reason: string, isGarbled?: boolean): void {
    this.isGarbled = isGarbled
    super.lost(peer, reason)
  }

  /** Takes a packet as an operation does that polls by itself. Returns false if none has come. */
  takeDirectly(peer: number): boolean {
    const packet = this.lines.fastPath(peer).next()
    if (packet !== undefined) this.packet(packet.header, packet.body)
    return packet !== undefined
  }

  /** Sends a packet that no station gets. */
  chat(peer: number): void {
    this.lines.send(peer, Object.assign(new Header(), { kind: Kind.credit, job: JOB, source: this.rank }))
  }

  /** Ends its line as the network would. */
  cutLine(): void {
    native.lookUp('int shutdown(int, int)')(this.socket, 2)
  }
}

let ranks: Rank[] = []

async function open(size = 2): Promise<[Rank, Rank, Rank, Rank]> {
  const all: Rank[] = (ranks = [])
  for (let rank = 0; rank < size; rank++) all.push(new Rank(rank, all))
  const at = (rank: number): Rank => all[rank] as Rank
  const { transports } = await openLines(
    all,
    undefined,
    (rank) => ({ native: at(rank).system }),
    (rank, receiver) => Object.assign(at(rank).relay, { receiver }),
  )
  for (const [rank, transport] of transports.entries()) at(rank).transport = transport
  return all as [Rank, Rank, Rank, Rank]
}

/** Lets these ranks poll until the condition holds. The others compute. */
async function poll(polling: readonly Rank[], condition: () => boolean): Promise<void> {
  for (const all = ranks; !condition() && ranks === all; await turn()) for (const { lines } of polling) lines.poll()
}

/** Ranks that each have a line to rank 0. */
async function openWithLines(size = 2): Promise<[Rank, Rank, Rank, Rank]> {
  const all = await open(size)
  const [zero, ...others] = all
  for (const other of others) {
    for (let count = 0; count < 32; count++) zero.chat(other.rank)
    await poll(all, () => zero.lines.hasLine(other.rank) && other.lines.hasLine(0))
  }
  return all
}

async function closeAll(): Promise<void> {
  const all = ranks
  ranks = []
  for (const rank of all) rank.room = Infinity
  await Promise.all(all.map(({ lines }) => lines.close()))
  expect(all.flatMap(({ descriptors }) => [...descriptors])).to.deep.equal([])
}

/** Sends pieces of which the system takes only a part of the first. Returns their sizes. */
function sendTooMuch(sender: Rank, peer: number): number[] {
  const sizes = [PIECE, PIECE, 8, PIECE]
  sender.room = 1000
  for (const size of sizes) sender.send(peer, size, size === PIECE)
  return sizes
}

describe('a line and ZeroMQ together', () => {
  afterEach(closeAll)

  for (let seed = 1; seed <= 4; seed++)
    it(`deliver each packet once and in order, whichever of them is late or full (seed ${seed})`, async () => {
      const [zero, one] = await openWithLines()
      const random = new Random(seed)
      const sizes: number[] = []
      while (sizes.length < 200) {
        const size = random.pick([0, 8, 100, 8193, PIECE, MOST_BODY, MOST_BODY + 8])
        sizes.push(size)
        zero.send(1, size, size > 0 && random.chance(0.5))
        if (random.chance(0.3)) zero.room = random.pick([0, 50, 100_000, Infinity])
        if (random.chance(0.2)) one.isHeld = !one.isHeld
        if (random.chance(0.2)) one.relay.isHeld = !one.relay.isHeld
        if (random.chance(0.1)) zero.lines.listen(false)
        if (random.chance(0.3)) one.takeDirectly(0)
        if (random.chance(0.5)) random.pick([zero, one]).lines.poll()
        if (random.chance(0.2)) await turn()
      }
      zero.room = Infinity
      one.isHeld = one.relay.isHeld = false
      await poll([zero, one], () => one.arrivals.length + one.losses.length >= sizes.length)
      one.expectFrom(0, sizes)
    })

  it('keep a packet of ZeroMQ until the one before it has come through the line', async () => {
    const [zero, one] = await openWithLines()
    zero.send(1, 8)
    zero.send(1, MOST_BODY + 8)
    one.isHeld = true
    await poll([one], () => one.relay.inbox.length === 0)
    expect(one.arrivals).to.deep.equal([])
    one.isHeld = false
    await poll([one], () => one.arrivals.length >= 2)
    zero.send(1, 16)
    // That works only if no packet is kept any more.
    await poll([], () => one.takeDirectly(0))
    one.expectFrom(0, [8, MOST_BODY + 8, 16])
  })

  it('acknowledge what ZeroMQ has carried, because no answer will go that way', async () => {
    const [zero, one] = await openWithLines()
    expect(one.relay.unacknowledged).to.equal(0)
    zero.send(1, MOST_BODY + 8)
    await poll([one], () => one.arrivals.length > 0)
    expect(one.relay.unacknowledged).to.equal(0)
  })

  it('hold an exit up while ZeroMQ still sends', async () => {
    const [zero] = await openWithLines()
    await poll([], () => !zero.lines.flush(() => false))
    zero.relay.isSending = true
    expect(zero.lines.flush(() => false)).to.equal(true)
  })

  it('deliver what a direct receive has read too much, although no socket tells of it', async () => {
    const [zero, one, two] = await openWithLines(4)
    for (const size of [8, 16]) one.send(0, size)
    two.send(0, 8)
    await poll([], () => zero.takeDirectly(1))
    zero.takeDirectly(2)
    await poll([zero], () => zero.arrivals.length >= 3)
    zero.expectFrom(1, [8, 16])
    zero.expectFrom(2, [8])
  })
})

describe('pieces that a line has no room for', () => {
  afterEach(closeAll)

  it('wait in their place, and wake their sleeping sender when there is room', async () => {
    const [zero, one] = await openWithLines()
    const sizes = sendTooMuch(zero, 1)
    zero.lines.listen(true)
    // A rank listens to ZeroMQ only when it sleeps.
    await poll([], () => zero.relay.isListening)
    expect(zero.lines.queued(1)).to.equal(sizes.length)
    zero.room = Infinity
    one.relay.isHeld = true
    await poll([one], () => one.arrivals.length >= sizes.length)
    one.expectFrom(0, sizes)
  })

  it('arrive although Node has changed errno after the system has refused them', async () => {
    const [zero, one] = await openWithLines()
    zero.errno = ENOENT
    const sizes = sendTooMuch(zero, 1)
    zero.lines.poll()
    zero.room = Infinity
    await poll([zero, one], () => one.arrivals.length >= sizes.length || zero.losses.length > 0)
    expect(zero.losses).to.deep.equal([])
    one.expectFrom(0, sizes)
  })

  const endings: Readonly<Record<string, (lines: Lines) => unknown>> = {
    'goes on to compute': (lines) => lines.listen(false),
    exits: (lines) => lines.flush(() => false),
    closes: (lines) => lines.close(),
  }
  for (const [what, end] of Object.entries(endings))
    it(`arrive if their sender ${what}`, async () => {
      const [zero, one] = await openWithLines()
      const sizes = sendTooMuch(zero, 1)
      await end(zero.lines)
      await poll([one], () => one.arrivals.length >= sizes.length || one.losses.length > 0)
      one.expectFrom(0, sizes)
    })

  it('hold a close up, during which nothing is delivered any more', async () => {
    const [zero, one] = await openWithLines()
    sendTooMuch(zero, 1)
    const closed = zero.lines.close()
    one.send(0, 8)
    zero.lines.poll()
    zero.room = Infinity
    await closed
    expect(zero.arrivals).to.deep.equal([])
  })

  it('hold an exit up while the system has bytes that the other side has not confirmed', async () => {
    const [zero, one] = await openWithLines()
    const sizes: number[] = []
    while (zero.lines.queued(1) === 0) {
      sizes.push(PIECE)
      zero.send(1, PIECE, true)
    }
    expect(zero.lines.flush(() => false)).to.equal(true)
    await poll([one], () => !zero.lines.flush(() => false) && one.arrivals.length >= sizes.length)
    one.expectFrom(0, sizes)
  })
})

describe('a rank that sleeps beside its line', () => {
  afterEach(closeAll)

  async function fallAsleep({ lines, relay }: Rank): Promise<void> {
    lines.listen(true)
    await poll([], () => relay.isListening)
  }

  /** A rank that cannot sleep takes a whole core. It also never counts as blocked, so zmpirun explains no hang. */
  async function expectSleep({ relay }: Rank): Promise<void> {
    const before = relay.sleeps
    await pause(100)
    expect(relay.sleeps - before, 'times that it has fallen asleep').to.be.below(3)
  }

  it('stays asleep while the packets of the line wait for one of ZeroMQ, and then gets all', async () => {
    const [zero, one] = await openWithLines()
    one.relay.isHeld = true
    zero.send(1, MOST_BODY + 8)
    zero.send(1, 8)
    await fallAsleep(one)
    zero.send(1, 16)
    await expectSleep(one)
    one.relay.isHeld = false
    one.relay.poll()
    await poll([], () => one.arrivals.length >= 3)
    one.expectFrom(0, [MOST_BODY + 8, 8, 16])
  })

  it('stays asleep after a poll of its program has sent the pieces that waited', async () => {
    const [zero] = await openWithLines()
    zero.room = 1000
    zero.send(1, 10_000, true)
    await fallAsleep(zero)
    zero.room = Infinity
    zero.lines.poll()
    expect(zero.lines.queued(1)).to.equal(0)
    await expectSleep(zero)
  })

  it('is woken by room for pieces that it has sent in its sleep, as when ZeroMQ has brought the request', async () => {
    const [zero, one] = await openWithLines()
    await fallAsleep(zero)
    const sizes = sendTooMuch(zero, 1)
    zero.room = Infinity
    one.relay.isHeld = true
    await poll([one], () => one.arrivals.length >= sizes.length)
    one.expectFrom(0, sizes)
  })
})

describe('the end of a peer with a line', () => {
  afterEach(closeAll)

  it('comes after the last packets of its line, if ZeroMQ tells of it first', async () => {
    const [zero, one] = await openWithLines()
    zero.send(1, 8)
    await zero.lines.close()
    one.isHeld = true
    one.relay.receiver?.lost(0, 'connection closed', false)
    one.isHeld = false
    await poll([one], () => one.losses.length > 0)
    expect(one.losses).to.deep.equal([{ peer: 0, reason: 'connection closed', after: 1 }])
  })

  it('comes after the last packets of ZeroMQ, if the line ends first', async () => {
    const [zero, one] = await openWithLines()
    zero.send(1, MOST_BODY + 8)
    one.relay.isHeld = true
    zero.cutLine()
    one.lines.poll()
    one.relay.isHeld = false
    // Only its own timer lets it look again.
    await poll([], () => one.losses.length > 0)
    expect(one.losses).to.deep.equal([{ peer: 0, reason: 'connection lost', after: 1 }])
    expect(one.isGarbled).to.equal(false)
  })

  it('is noticed by a rank that only sends', async () => {
    const [zero] = await openWithLines()
    zero.cutLine()
    zero.send(1, 8)
    await poll([], () => zero.losses.length > 0)
    expect(zero.losses).to.deep.equal([{ peer: 1, reason: 'connection lost', after: 0 }])
  })

  it('is noticed if only the connection of ZeroMQ ends', async () => {
    const [, one] = await openWithLines()
    one.relay.receiver?.lost(0, 'connection closed', false)
    await poll([], () => one.losses.length > 0)
  })

  it('is a garbled one if the network has changed a byte, and nothing arrives after it', async () => {
    const [zero, one] = await openWithLines()
    zero.send(1, 8)
    one.isDamaging = true
    await poll([one], () => one.losses.length > 0)
    expect(one.losses).to.deep.equal([
      { peer: 0, reason: 'its line is broken: a record was changed on its way', after: 0 },
    ])
    expect(one.isGarbled).to.equal(true)
  })

  it('is a garbled one if ZeroMQ says so', async () => {
    const [, one] = await openWithLines()
    one.relay.receiver?.lost(0, '5 frames in a message', true)
    expect([one.losses[0]?.reason, one.isGarbled]).to.deep.equal(['5 frames in a message', true])
  })

  it('frees the socket of the line, and leaves the other lines working', async () => {
    const [zero, one, two] = await openWithLines(3)
    const before = zero.descriptors.size
    one.send(0, 8)
    zero.lines.drop(1)
    expect(zero.descriptors.size).to.equal(before - 1)
    two.send(0, 8)
    await zero.until(() => zero.arrivals.length > 0)
    expect(zero.arrivals.map(({ source }) => source)).to.deep.equal([2])
  })

  it('lets a rank that waits listen to ZeroMQ again, if that was its last line', async () => {
    const [zero] = await openWithLines()
    zero.lines.listen(true)
    zero.lines.drop(1)
    expect(zero.relay.isListening).to.equal(true)
  })
})

describe('the offer of a line', () => {
  afterEach(closeAll)

  it('leaves no port open if its peer ends before it has connected', async () => {
    const [zero] = await open()
    for (let count = 0; count < 31; count++) zero.chat(1)
    expect(zero.descriptors.size).to.equal(0)
    zero.chat(1)
    const before = zero.descriptors.size
    zero.lines.drop(1)
    expect(zero.descriptors.size).to.equal(before - 1)
  })

  const [OFFER, REFUSAL] = [1, 2]
  const offer = (): Buffer => writeOffer(newOffer(1))
  const wrong: Readonly<Record<string, readonly [typeof open, source: number, flags: number, body: Buffer]>> = {
    'is too short': [open, 0, OFFER, offer().subarray(1)],
    'comes from the higher rank': [open, 1, OFFER, offer()],
    'comes a second time': [openWithLines, 0, OFFER, offer()],
    'is refused although it was never made': [open, 1, REFUSAL, Buffer.from('no')],
    'is refused by the rank that has made it': [openWithLines, 0, REFUSAL, Buffer.from('no')],
  }
  for (const [what, [start, source, flags, body]] of Object.entries(wrong))
    it(`ends its peer if it ${what}`, async () => {
      const receiver = (await start())[1 - source] as Rank
      const header = Object.assign(new Header(), { kind: Kind.line, job: JOB, source, flags, bytes: body.length })
      receiver.relay.receiver?.packet(header, bodyOf(body))
      expect(receiver.losses).to.deep.equal([{ peer: source, reason: 'it broke the rules for lines', after: 0 }])
      expect(receiver.isGarbled).to.equal(true)
    })
})
