import { expect } from 'chai'
import { decode, Framing, type Order, type Report } from '../../../../src/protocol/agents.ts'
import { enclosureOf, type RankMessage } from '../../../../src/protocol/control.ts'
import { totalLengthOf } from '../../../../src/protocol/enclosure.ts'

/** All that the other side receives. */
function arrivalsOf(message: Order | Report, bytes?: Buffer, [sender, receiver] = [new Framing(), new Framing()]) {
  return sender
    .encode(message, bytes)
    .map((frames) => decode(receiver.receive(frames.map((frame) => Buffer.from(frame)))))
}

const received = (item: { readonly pieces: readonly Uint8Array[] }) => ({
  ...item,
  pieces: item.pieces.map((piece) => Buffer.from(piece)),
})

describe('messages between hosts', () => {
  it('arrive as they were sent, with and without bytes', () => {
    const order: Order = {
      type: 'tell',
      rank: 3,
      messages: [{ type: 'at', rank: 1, address: 'tcp://[::1]:5', host: 'ü' }],
    }
    expect(arrivalsOf(order)).to.deep.equal([{ message: order, bytes: undefined }])
    const report: Report = { type: 'piece', rank: 0, stream: 'stderr' }
    const bytes = Buffer.from([0, 255, 10])
    expect(arrivalsOf(report, bytes)).to.deep.equal([{ message: report, bytes }])
  })

  it('carry the bytes that belong to requests and answers', () => {
    const item = (byte: number) => ({ type: 1, pieces: [new Uint8Array([byte, 10]), new Uint8Array([byte])] })
    const messages = [
      { type: 'answer', number: 0, content: item(1) },
      { type: 'answer', number: 1, content: null },
      { type: 'answer', number: 2, content: item(2) },
    ] as const
    const request = { type: 'request', number: 0, content: { values: [[], item(3)] } } as const
    const there = (message: Order | Report) => arrivalsOf(message)[0]?.message
    expect(there({ type: 'tell', rank: 0, messages: structuredClone(messages) })).to.deep.equal({
      type: 'tell',
      rank: 0,
      messages: messages.map((message) =>
        message.content === null ? message : { ...message, content: received(message.content) },
      ),
    })
    expect(there({ type: 'said', rank: 0, message: structuredClone(request) })).to.deep.equal({
      type: 'said',
      rank: 0,
      message: { ...request, content: { values: [[], received(item(3))] } },
    })
  })

  it('show that their sender lives while a large value is under way', () => {
    const bytes = Buffer.from(Uint32Array.from({ length: 2 ** 20 }, (_, i) => i).buffer)
    const said = (): Report => {
      const reply = { pieces: [bytes.subarray(0, 5), bytes.subarray(5)] }
      return { type: 'said', rank: 0, message: { type: 'request', number: 0, content: { reply } } }
    }
    expect(Math.max(...new Framing().encode(said()).map(totalLengthOf))).to.be.below(300_000)
    const ends: [Framing, Framing] = [new Framing(), new Framing()]
    for (const report of [said(), said()]) {
      const arrived = arrivalsOf(report, undefined, ends).map(({ message }) => message)
      const { message } = arrived.pop() as { readonly message: RankMessage }
      expect(Buffer.concat(enclosureOf(message)?.pieces as Buffer[]).equals(bytes)).to.equal(true)
      expect(new Set(arrived.map(({ type }) => type))).to.deep.equal(new Set(['beat']))
    }
  })

  it('keep only the last frames of a huge value, so that ZeroMQ can use their memory again', function () {
    this.timeout(30_000)
    const bytes = Buffer.alloc(70 * 2 ** 20 + 1, 'thirteen long')
    const [sender, receiver] = [new Framing(), new Framing()]
    const value = [bytes.subarray(0, 5), bytes.subarray(5)]
    // The second time, the value does not cross the network.
    for (const rank of [0, 1]) {
      const order: Order = { type: 'tell', rank, messages: [{ type: 'answer', number: 0, content: { pieces: value } }] }
      const arrived = sender.encode(order).map((frames) => receiver.receive(frames as Buffer[]))
      const { messages } = decode<typeof order>(arrived.at(-1) ?? []).message
      const pieces = messages.flatMap((message) => enclosureOf(message)?.pieces as Buffer[])
      expect(Buffer.concat(pieces).equals(bytes)).to.equal(true)
      expect(totalLengthOf(pieces.filter(({ buffer }) => buffer === bytes.buffer))).to.be.below(32 * 2 ** 20)
    }
  })

  it('carry a large value once for ranks that get it one after the other', () => {
    const values = { a: [Buffer.alloc(2 ** 20, 1)], b: [Buffer.alloc(2 ** 20, 2)], small: [Buffer.alloc(9, 3)] }
    const ends: [Framing, Framing] = [new Framing(), new Framing()]
    /** Returns whether bytes went ahead. */
    const tell = (...names: (keyof typeof values)[]): boolean => {
      const messages = names.map((name) => ({ type: 'answer', number: 0, content: { pieces: values[name] } }) as const)
      const arrived = arrivalsOf({ type: 'tell', rank: 0, messages }, undefined, ends)
      const told = arrived.at(-1)?.message as Order & { readonly type: 'tell' }
      const bytes = told.messages.map((message) => Buffer.concat(enclosureOf(message)?.pieces as Buffer[]))
      expect(names.every((name, i) => bytes[i]?.equals(Buffer.concat(values[name])))).to.equal(true)
      return arrived.length > 2
    }
    expect([tell('a'), tell('a'), tell('small'), tell('a')]).to.deep.equal([true, false, false, false])
    expect([tell('b'), tell('b', 'a'), tell('a'), tell('a')]).to.deep.equal([true, true, true, false])
    arrivalsOf({ type: 'beat' }, undefined, ends)
    expect(tell('a')).to.equal(true)
  })

  for (const [what, frames] of [
    ['no frame', []],
    ['three frames', ['{"type":"beat"}', '', '']],
    ['no document', ['beat']],
    ['a document without type', ['{}']],
    ['null', ['null']],
  ] as const)
    it(`are refused when they are ${what}`, () => {
      expect(() => decode(frames.map((text) => Buffer.from(text)))).to.throw(Error)
    })
})
