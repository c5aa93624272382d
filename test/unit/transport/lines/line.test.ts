import { expect } from 'chai'
import { randomBytes } from 'node:crypto'
import { LineInput, LineOutput, MOST_BODY, lineServices } from '../../../../src/transport/lines/line.ts'
import { KEY_BYTES, NODE_CIPHERS, Opener, Sealer } from '../../../../src/transport/lines/records.ts'
import { CLOSED, type Sockets } from '../../../../src/transport/lines/sockets.ts'
import { loadNative, type Native, type Pinned } from '../../../../src/transport/native.ts'
import type { Body } from '../../../../src/wire/body.ts'
import { Header, Kind } from '../../../../src/wire/header.ts'
import { bytesOf } from '../../../../src/wire/types.ts'
import { Random } from '../../../support/random.ts'

const native = loadNative() as Native
const JOB = 7

/** Number and length of a packet. */
type Packet = readonly [id: number, bytes: number]

/** A connection that takes and gives as much as it likes, with ZeroMQ beside it. */
class Wire implements Pick<Sockets, 'send' | 'receive'> {
  readonly random: Random
  /** Bytes that may be under way. */
  room: number
  bytes = Buffer.alloc(0)
  isClosed = false
  /** What has travelled, for an attacker. */
  tamper: (bytes: Buffer) => Buffer = (bytes) => bytes
  /** Packets that make a detour. */
  readonly detours = new Map<number, Packet>()
  readonly output: LineOutput
  readonly input: LineInput
  #due = 0

  constructor(seed: number, room: number) {
    this.random = new Random(seed)
    this.room = room
    const services = lineServices(JOB, native, this)
    const secret = randomBytes(KEY_BYTES)
    const sealer = new Sealer(NODE_CIPHERS['aes-128-ocb'].sealing(), secret, 0, 1, 8)
    const opener = new Opener(NODE_CIPHERS['aes-128-ocb'].opening(), secret, 0, 1, 8)
    this.output = new LineOutput(1, sealer, services, ({ sequence, bytes }, body) => {
      this.detours.set(sequence, checked(sequence, bytes, body === undefined ? new Uint8Array(0) : bytesOf(body)))
    })
    this.input = new LineInput(1, opener, services, 0)
  }

  send(_fd: number, memory: Pinned, from: number, bytes: number): number {
    const taken = Math.max(0, Math.min(bytes, this.room - this.bytes.length, 1 + this.random.below(100_000)))
    this.bytes = Buffer.concat([this.bytes, this.tamper(Buffer.from(memory.bytes.subarray(from, from + taken)))])
    return taken
  }

  receive(_fd: number, memory: Pinned, to: number, bytes: number): number {
    const given = Math.min(bytes, this.bytes.length, 1 + this.random.below(100_000))
    if (given === 0) return this.isClosed ? CLOSED : 0
    memory.bytes.set(this.bytes.subarray(0, given), to)
    this.bytes = this.bytes.subarray(given)
    return given
  }

  /** Sends packet `id`, with so many bytes that hold this number. Returns false if it must make a detour. */
  put(id: number, bytes: number, isWanted = false): Uint8Array<ArrayBuffer> {
    const body = new Uint8Array(bytes).fill(id)
    const peerId = isWanted ? 9 : 0
    const fields = { kind: isWanted ? Kind.data : Kind.eager, job: JOB, source: 0, sequence: id, bytes, peerId }
    const isTaken = this.output.send(Object.assign(new Header(), fields), bytes === 0 ? undefined : body)
    if (!isTaken) this.detours.set(id, [id, bytes])
    return body
  }

  /** Reads what is there, after a check of its contents. */
  take(): Packet[] {
    const header = new Header()
    const body: Body = { bytes: new Uint8Array(0), offset: 0, owned: false, memory: undefined }
    const packets: Packet[] = []
    do
      for (;;) {
        const detour = this.detours.get(this.#due)
        if (detour !== undefined) packets.push(detour)
        else if (this.input.next(this.#due, header, body)) {
          const { sequence, bytes } = header
          packets.push(checked(sequence, bytes, body.bytes.subarray(body.offset, body.offset + bytes)))
        } else break
        this.#due++
      }
    while (this.input.fill())
    return packets
  }
}

function checked(id: number, bytes: number, body: Uint8Array): Packet {
  if (!Buffer.alloc(bytes, id).equals(body)) throw new Error(`packet ${id} has other contents`)
  return [id, bytes]
}

const SIZES = [0, 8, 100, 8192, 8193, 8200, 65_536, MOST_BODY]

describe('packets on a line', () => {
  it('arrive once and in order, however much the connection takes, and whatever makes a detour', () => {
    let detours = 0
    for (let seed = 1; seed <= 8; seed++) {
      const wire = new Wire(seed, 1 + 50_000 * (seed % 8))
      const sent: Packet[] = []
      const arrived: Packet[] = []
      const step = (): void => {
        if (wire.random.below(3) === 0) arrived.push(...wire.take())
        if (wire.random.below(3) === 0) wire.output.flush()
      }
      for (let id = 0; id < 60; id++) {
        const bytes = SIZES[wire.random.below(SIZES.length)] ?? 0
        wire.put(id, bytes, wire.random.below(2) === 0)
        sent.push([id, bytes])
        step()
      }
      wire.output.push()
      if (seed > 4) wire.output.finish()
      for (let left = 1000; left > 0; left--) step()
      expect(wire.input.fault).to.equal(undefined)
      expect(arrived, `seed ${seed}`).to.deep.equal(sent)
      detours += wire.detours.size
    }
    expect(detours).to.be.greaterThan(0)
  })

  it('wait in the memory of the caller if the peer has asked for them, and tell if that was transferred', () => {
    const wire = new Wire(1, 100_000)
    wire.put(0, 80_000, true)
    wire.put(1, 80_000, true)
    const waiting = wire.put(2, 80_000, true)
    const gone = wire.put(3, 80_000, true)
    expect(wire.output.waiting).to.be.at.least(3)
    waiting.fill(2)
    structuredClone(gone.buffer, { transfer: [gone.buffer] })
    const arrived: Packet[] = []
    for (let i = 0; i < 100; i++) {
      arrived.push(...wire.take())
      wire.output.flush()
    }
    expect([wire.output.waiting, wire.detours.size]).to.deep.equal([0, 0])
    expect(arrived).to.deep.equal([
      [0, 80_000],
      [1, 80_000],
      [2, 80_000],
      [3, 0],
    ])
  })

  it('share records if many follow each other, and have left when an await continues', async () => {
    const wire = new Wire(1, 1 << 20)
    for (let id = 0; id < 100; id++) wire.put(id, 8)
    await Promise.resolve()
    expect(wire.output.waiting).to.equal(0)
    expect(wire.bytes.length).to.be.lessThan(100 * 72 + 6 * 24)
    expect(wire.take()).to.have.length(100)
  })

  it('end the line if a byte was changed, before anything is delivered', () => {
    for (const place of [0, 3, 4, 8, 40, 90]) {
      const wire = new Wire(1, 1 << 20)
      wire.tamper = (bytes) => {
        bytes[place] = (bytes[place] ?? 0) ^ 255
        return bytes
      }
      wire.put(0, 8)
      wire.put(1, 8)
      expect(wire.take()).to.deep.equal([])
      expect(wire.input.fault, `byte ${place}`).to.be.a('string')
    }
  })

  it('end the line if they are of another job, rank or length', () => {
    const wrong: Partial<Header>[] = [{ job: 8 }, { source: 1 }, { kind: 99 }, { bytes: 2 << 20 }, { bytes: 9 }]
    for (const fields of wrong) {
      const wire = new Wire(1, 1 << 20)
      const header = Object.assign(new Header(), { kind: Kind.eager, job: JOB, source: 0, bytes: 8 }, fields)
      wire.output.send(header, new Uint8Array(8))
      expect(wire.take()).to.deep.equal([])
      expect(wire.input.fault, JSON.stringify(fields)).to.be.a('string')
    }
  })
})
