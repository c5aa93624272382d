import { expect } from 'chai'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import {
  ControlClient,
  ControlWriter,
  encodeLine,
  enclosureOf,
  LineDecoder,
  type AgentMessage,
  type RankMessage,
} from '../../../src/protocol/control.ts'
import { totalLengthOf } from '../../../src/protocol/enclosure.ts'
import { cpuSecondsOf } from '../../support/cpu.ts'

const MESSAGES: readonly (RankMessage | AgentMessage)[] = [
  { type: 'open', address: 'ipc:///tmp/job/3', host: 'naïve host \u2028 😀' },
  { type: 'where', ranks: [1, 2, 3] },
  {
    type: 'ended',
    sent: [[0, 3]],
    received: [],
    confirmed: [0],
    unreceived: [{ source: 1, tag: 2, communicator: 'world', messages: 1 }],
    collectives: [
      { context: 1, communicator: 'world', calls: 3, isBroken: false, latest: 'barrier()', members: [0, 2] },
    ],
  },
  { type: 'abort', code: 3, reason: 'line one\nline two\r\n"quoted"' },
  { type: 'gone', rank: 4, how: 'failed', detail: '', sent: 7 },
]
const STREAM = Buffer.concat(MESSAGES.flatMap((message) => encodeLine(message)))

const streamOf = (message: RankMessage | AgentMessage): Buffer => Buffer.concat(encodeLine(message))

describe('control channel', () => {
  for (const size of [1, 2, 7, 64, STREAM.length])
    it(`reads every message once and in order from pieces of ${size} bytes`, () => {
      const read: unknown[] = []
      const decoder = new LineDecoder<unknown>((message) => read.push(message))
      for (let at = 0; at < STREAM.length; at += size) decoder.push(STREAM.subarray(at, at + size))
      expect(read).to.deep.equal(MESSAGES)
    })

  it('keeps a message on one line, whatever its text', () => {
    for (const message of MESSAGES) expect(streamOf(message).indexOf('\n')).to.equal(streamOf(message).length - 1)
  })

  for (const length of [0, 3, 16 * 1024, 1_000_000])
    it(`passes on ${length} bytes that belong to a request and its answer`, () => {
      const directory = mkdtempSync(join(tmpdir(), 'control-'))
      const file = { host: '', path: join(directory, 'file'), content: '4711' }
      writeFileSync(file.path, file.content)
      const item = () => ({ pieces: [new Uint8Array(length).fill(10), Buffer.from('end')] })
      const read: (RankMessage | AgentMessage)[] = []
      const decoder = new LineDecoder<RankMessage | AgentMessage>((message) => read.push(message))
      decoder.push(streamOf({ type: 'request', number: 0, content: { values: [[], { ...item(), file }] } }))
      decoder.push(streamOf({ type: 'answer', number: 0, content: { ...item(), file } }))
      // Without a file
      decoder.push(streamOf({ type: 'answer', number: 1, content: item() }))
      expect(readFileSync(file.path, 'utf8'), 'bytes left in the file').to.equal(file.content)
      rmSync(directory, { recursive: true })
      const bytes = read.map((message) => Buffer.concat(enclosureOf(message)?.pieces as Uint8Array[]))
      expect(bytes.map((each) => each.equals(Buffer.concat(item().pieces)))).to.deep.equal([true, true, true])
    })

  for (const size of [1, 7, 20_000, 2 ** 20])
    it(`reads the bytes behind lines, and the messages behind them, from pieces of ${size} bytes`, () => {
      const bytes = Buffer.alloc(30_000, '{"type":"abort"}\nü')
      const answer = (): Buffer => streamOf({ type: 'answer', number: 0, content: { pieces: [bytes] } })
      const stream = Buffer.concat([answer(), answer(), STREAM])
      const read: AgentMessage[] = []
      const decoder = new LineDecoder<AgentMessage>((message) => read.push(message))
      for (let at = 0; at < stream.length; at += size) decoder.push(stream.subarray(at, at + size))
      for (const message of read.splice(0, 2))
        expect(Buffer.concat(enclosureOf(message)?.pieces as Buffer[]).equals(bytes)).to.equal(true)
      expect(read).to.deep.equal(MESSAGES)
    })

  it('passes on more bytes than a text or a Buffer holds, where there is no file', () => {
    const pieces = Array<Buffer>(5000).fill(Buffer.alloc(2 ** 20))
    const read: AgentMessage[] = []
    const decoder = new LineDecoder<AgentMessage>((message) => read.push(message))
    const writer = new ControlWriter(new Socket(), (bytes) => {
      decoder.push(bytes as Buffer)
      return bytes.length
    })
    writer.write(encodeLine({ type: 'answer', number: 0, content: { pieces } }))
    expect(read.map((message) => totalLengthOf(enclosureOf(message)?.pieces as Buffer[]))).to.deep.equal([
      5000 * 2 ** 20,
    ])
  })

  it('sends the bytes of a request as they were, though the rank changes them while the channel is full', () => {
    const read: RankMessage[] = []
    const decoder = new LineDecoder<RankMessage>((message) => read.push(message))
    let isFull = true
    const client = new ControlClient(new Socket(), (bytes) => {
      if (isFull) throw Object.assign(new Error('full'), { code: 'EAGAIN' })
      decoder.push(Buffer.from(bytes))
      return bytes.length
    })
    const bytes = Buffer.alloc(2 ** 21, 1)
    client.send({ type: 'request', number: 0, content: { reply: { pieces: [bytes] } } })
    bytes.fill(2)
    isFull = false
    client.sendNow({ type: 'running' })
    const [request] = read as [RankMessage]
    expect(Buffer.concat(enclosureOf(request)?.pieces as Buffer[]).equals(bytes.fill(1))).to.equal(true)
  })

  it('neither reads nor changes the file of another process, to which the path of a rank in a container leads', () => {
    const directory = mkdtempSync(join(tmpdir(), 'control-'))
    const file = { host: '', path: join(directory, 'file'), content: '4711' }
    writeFileSync(file.path, 'the work of a week')
    const read: (RankMessage | AgentMessage)[] = []
    const decoder = new LineDecoder<RankMessage | AgentMessage>((message) => read.push(message))
    const bytes = Buffer.alloc(20_000, 1)
    decoder.push(streamOf({ type: 'answer', number: 0, content: { pieces: [bytes], file } }))
    decoder.push(streamOf({ type: 'request', number: 0, content: { reply: { pieces: 1, file } } }))
    const left = readFileSync(file.path, 'utf8')
    rmSync(directory, { recursive: true })
    expect(left).to.equal('the work of a week')
    expect(read.map((message) => enclosureOf(message)?.pieces)).to.deep.equal([[bytes], 1])
  })

  it('says nothing of a message whose end has not come', () => {
    const read: unknown[] = []
    const decoder = new LineDecoder<unknown>((message) => read.push(message))
    decoder.push(STREAM.subarray(0, -1))
    expect(read).to.have.length(MESSAGES.length - 1)
  })

  it('keeps thousands of lines in order while it is full, and does not slow down', () => {
    const written: Uint8Array[] = []
    let room = 150
    const writer = new ControlWriter(new Socket(), (bytes) => {
      if (room === 0) throw Object.assign(new Error('full'), { code: 'EAGAIN' })
      const part = bytes.subarray(0, room)
      room -= part.length
      written.push(part)
      return part.length
    })
    const lines = Array.from({ length: 50_000 }, (_, n) => `${n}\n`.padStart(100))
    const seconds = cpuSecondsOf(() => {
      for (const line of lines) writer.write([Buffer.from(line)])
    })
    room = 2 ** 30
    writer.finishNow()
    expect(Buffer.concat(written).toString() === lines.join('')).to.equal(true)
    expect(seconds).to.be.below(2)
  })

  for (const code of ['ENOBUFS', 'ENOMEM'])
    it(`writes again after ${code}`, () => {
      const written: Uint8Array[] = []
      let attempts = 0
      const writer = new ControlWriter(new Socket(), (bytes) => {
        if (attempts++ === 0) throw Object.assign(new Error('no memory'), { code })
        written.push(bytes)
        return bytes.length
      })
      writer.write([Buffer.from('one\n')])
      writer.finishNow()
      expect(written.join('')).to.equal('one\n')
    })

  it('writes pieces one by one if there is no memory to join them', () => {
    const written: Uint8Array[] = []
    const writer = new ControlWriter(new Socket(), (bytes) => {
      written.push(bytes)
      return bytes.length
    })
    const concat = Object.getOwnPropertyDescriptor(Buffer, 'concat') as PropertyDescriptor
    Buffer.concat = () => {
      throw new RangeError('Array buffer allocation failed')
    }
    try {
      writer.write(['one\n', 'two\n', 'three\n'].map((line) => Buffer.from(line)))
    } finally {
      Object.defineProperty(Buffer, 'concat', concat)
    }
    expect(written.join('')).to.equal('one\ntwo\nthree\n')
  })

  it('passes over empty lines', () => {
    const read: unknown[] = []
    new LineDecoder<unknown>((message) => read.push(message)).push(Buffer.from('\n\n{"a":1}\n\n'))
    expect(read).to.deep.equal([{ a: 1 }])
  })

  it('throws at a line that is no JSON', () => {
    expect(() => new LineDecoder(() => undefined).push(Buffer.from('{"type":\n'))).to.throw(SyntaxError)
  })
})
