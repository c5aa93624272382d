import { expect } from 'chai'
import { mkdtempSync, rmSync } from 'node:fs'
import { Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import {
  ControlWriter,
  encodeLine,
  enclosureOf,
  LineDecoder,
  type AgentMessage,
  type RankMessage,
} from '../../../src/protocol/control.ts'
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
const STREAM = MESSAGES.map(encodeLine).join('')

describe('control channel', () => {
  for (const size of [1, 2, 7, 64, STREAM.length])
    it(`reads every message once and in order from pieces of ${size} characters`, () => {
      const read: unknown[] = []
      const decoder = new LineDecoder<unknown>((message) => read.push(message))
      for (let at = 0; at < STREAM.length; at += size) decoder.push(STREAM.slice(at, at + size))
      expect(read).to.deep.equal(MESSAGES)
    })

  it('keeps a message on one line, whatever its text', () => {
    for (const message of MESSAGES) expect(encodeLine(message).indexOf('\n')).to.equal(encodeLine(message).length - 1)
  })

  for (const length of [0, 3, 16 * 1024, 1_000_000])
    it(`passes on ${length} bytes that belong to a request and its answer`, () => {
      const directory = mkdtempSync(join(tmpdir(), 'control-'))
      const path = join(directory, 'file')
      const item = () => ({ pieces: [new Uint8Array(length).fill(10), Buffer.from('end')] })
      const read: (RankMessage | AgentMessage)[] = []
      const decoder = new LineDecoder<RankMessage | AgentMessage>((message) => read.push(message))
      decoder.push(encodeLine({ type: 'request', number: 0, content: { values: [[], { ...item(), path }] } }))
      decoder.push(encodeLine({ type: 'answer', number: 0, content: { ...item(), path } }))
      // Without a file
      decoder.push(encodeLine({ type: 'answer', number: 1, content: item() }))
      rmSync(directory, { recursive: true })
      const bytes = read.map((message) => Buffer.concat(enclosureOf(message)?.pieces as Uint8Array[]))
      expect(bytes.map((each) => each.equals(Buffer.concat(item().pieces)))).to.deep.equal([true, true, true])
    })

  it('drops a request of a rank that has died with the bytes', () => {
    const read: unknown[] = []
    const decoder = new LineDecoder<RankMessage>((message) => read.push(message))
    decoder.push('{"type":"request","number":0,"content":{"values":[{"pieces":1,"path":"/proc/0/fd/3"}]}}\n')
    expect(read).to.deep.equal([])
  })

  it('says nothing of a message whose end has not come', () => {
    const read: unknown[] = []
    const decoder = new LineDecoder<unknown>((message) => read.push(message))
    decoder.push(STREAM.slice(0, -1))
    expect(read).to.have.length(MESSAGES.length - 1)
  })

  it('keeps thousands of lines in order while it is full, and does not slow down', () => {
    const written: Buffer[] = []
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
      for (const line of lines) writer.write(line)
    })
    room = 2 ** 30
    writer.finishNow()
    expect(Buffer.concat(written).toString() === lines.join('')).to.equal(true)
    expect(seconds).to.be.below(2)
  })

  it('passes over empty lines', () => {
    const read: unknown[] = []
    new LineDecoder<unknown>((message) => read.push(message)).push('\n\n{"a":1}\n\n')
    expect(read).to.deep.equal([{ a: 1 }])
  })

  it('throws at a line that is no JSON', () => {
    expect(() => new LineDecoder(() => undefined).push('{"type":\n')).to.throw(SyntaxError)
  })
})
