import { expect } from 'chai'
import { setImmediate as turn } from 'node:timers/promises'
import { MatchList } from '../../../src/p2p/matching.ts'
import { callKey } from '../../../src/p2p/operation.ts'
import { PostedReceive, type Wanted } from '../../../src/p2p/receive.ts'
import { Kind } from '../../../src/wire/header.ts'
import { Code } from '../../../src/wire/payload.ts'
import { ANY_TAG, type Envelope } from '../../../src/wire/types.ts'
import { Random } from '../../support/random.ts'
import { PEER, RankWithPeer, scope } from '../../support/scripted-peer.ts'
import { SilentTransport } from '../../support/silent-transport.ts'

const TAGS = Array.from({ length: 1000 }, (_, tag) => tag)
const COLLECTIVES = 1

describe('a thousand operations that end together', () => {
  let rank: RankWithPeer
  let looks = 0
  beforeEach(() => {
    rank = new RankWithPeer(new SilentTransport())
    looks = 0
  })

  /** Counts how often zmpi looks at the context of a receive or message. */
  function counting<E extends Envelope>(entry: E): E {
    const { context } = entry
    const get = (): number => {
      looks++
      return context
    }
    return Object.defineProperty(entry, 'context', { get })
  }
  const receiveOf = (context: number, tag: number, wanted: Wanted = 'value'): PostedReceive =>
    counting(new PostedReceive(context, PEER, tag, wanted, undefined, context === 0 ? 0 : 77, scope, 'receive'))
  const errorOf = (context: number, tag: number): Promise<unknown> =>
    rank.endpoint.receive(receiveOf(context, tag)).catch(String)
  const arrive = (tag: number): void => rank.arrive({ kind: Kind.eager, tag, type: Code.Buffer })
  /** If each one looked at all others, there would be hundreds of looks for each. */
  const expectFewLooks = (): unknown => expect(looks / TAGS.length).to.be.below(30)

  it('all tell what is queued, and count that once', async () => {
    const errors = TAGS.map(() => errorOf(0, 5000))
    for (const tag of [0, ...TAGS]) arrive(tag)
    for (const message of rank.endpoint.inbox.unexpected) counting(message)
    rank.endpoint.departed(PEER, { how: 'ended', detail: '' })
    for (const error of await Promise.all(errors))
      expect(error).to.match(/; 2 messages from rank 1 with tag 0, 1 message .* tag 3 and 996 other kinds are queued$/)
    expectFewLooks()
  })

  it('are each found by their own call when that fails', async () => {
    const errors = TAGS.map((call) => errorOf(COLLECTIVES, call))
    for (const call of TAGS) await rank.endpoint.failCall(call, [callKey(COLLECTIVES, call)]).catch(() => {})
    expect(await Promise.all(errors)).to.deep.equal(TAGS.map(String))
    expectFewLooks()
  })

  it('are also found if they begin between two failures', async () => {
    for (const call of TAGS) {
      const error = errorOf(COLLECTIVES, call)
      if (call % 100 === 0) await turn()
      void rank.endpoint.failCall(call, [callKey(COLLECTIVES, call)])
      expect(await error).to.equal(String(call))
    }
  })

  it('are each found when their collective fails on another rank', async () => {
    const errors = TAGS.map((call) => errorOf(COLLECTIVES, call))
    const text = Buffer.from('lost SIGKILL')
    for (const tag of TAGS)
      rank.arrive({ kind: Kind.failed, context: COLLECTIVES, tag, id: 2, bytes: text.length }, text)
    for (const error of await Promise.all(errors)) expect(error).to.include('rank 2 has failed (SIGKILL)')
    expectFewLooks()
  })

  it('may be probes, of which a message ends all that match', async () => {
    const probes = [...TAGS, 7, ANY_TAG].map((tag) => rank.endpoint.probe(receiveOf(0, tag, 'envelope')))
    for (const tag of TAGS.toReversed()) arrive(tag)
    expect((await Promise.all(probes)).map(({ tag }) => tag)).to.deep.equal([...TAGS, 7, TAGS.at(-1)])
    expect(rank.endpoint.isBusy).to.equal(false)
    expectFewLooks()
  })
})

describe('the counts of queued messages', () => {
  it('stay right while messages come and go, and communicators are freed', () => {
    const random = new Random(1)
    const list = new MatchList<Envelope>(false)
    for (let step = 0; step < 5000; step++) {
      const envelope = { context: 2 * random.below(3), source: random.below(2), tag: random.below(8) }
      if (random.below(100) === 0) list.forget(envelope.context)
      else if (random.below(2) === 0) list.add(envelope)
      else list.take(envelope)
      const counts = [...list.countsOf(0).values()]
      const counted = counts.flatMap(({ source, tag, count }) =>
        Array.from({ length: count }, () => `${source} ${tag}`),
      )
      const queued = [...list].filter(({ context }) => context === 0).map(({ source, tag }) => `${source} ${tag}`)
      expect(counted.toSorted()).to.deep.equal(queued.toSorted())
      expect(counts).to.have.length(new Set(queued).size)
    }
  })
})
