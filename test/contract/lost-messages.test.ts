/** A long message may be lost while a later short one has arrived. The short one never takes its place. */
import { expect } from 'chai'
import { setImmediate as turn } from 'node:timers/promises'
import { ANY_SOURCE, MpiError, type Communicator } from '../../src/index.ts'
import type { Outgoing } from '../../src/p2p/outgoing.ts'
import { makeJob, type JobOptions, type TestJob } from '../support/job.ts'
import { NETWORKS } from '../support/networks.ts'
import { codeOf } from '../support/on-board.ts'

/** Bytes that wait at their sender. */
const LONG = 2 << 20
const SLOTS = 32
const MARK = { tag: 99 }

for (const { name, open } of NETWORKS) {
  let job: TestJob
  let receiver: Communicator
  let sender: Communicator

  async function start(options?: JobOptions): Promise<void> {
    job = await makeJob(3, open, options)
    ;[receiver, sender] = job.ranks as readonly Communicator[] as [Communicator, Communicator]
  }

  /** Resolves when the receiver has all that was sent so far, but for the payloads of long messages. */
  async function settle(): Promise<void> {
    await Promise.all([sender.send(0, 0, MARK), receiver.receive(1, MARK)])
  }

  const killSender = (): void => job.endpoints[0]?.departed(1, { how: 'failed', detail: 'SIGKILL' })

  describe(`a long message whose sender has died: ${name}`, () => {
    /** Each value is a message. `LONG` stands for a long one. */
    async function sendAndDie(...values: readonly unknown[]): Promise<void> {
      for (const value of values) void codeOf(sender.send(value === LONG ? new Uint8Array(LONG) : value, 0))
      await settle()
      killSender()
    }

    beforeEach(() => start())
    afterEach(() => job.abandon())

    const WAYS: Readonly<Record<string, () => Promise<unknown>>> = {
      receive: () => receiver.receive(1),
      'a receive from any source': () => receiver.receive(ANY_SOURCE),
      tryReceive: async () => receiver.tryReceive(1)?.value,
      'a loop': async () => (await receiver.messages().next()).value?.value,
      'a receive after a probe': async () => receiver.receive((await receiver.probe()).source),
    }
    for (const [way, receive] of Object.entries(WAYS))
      it(`fails ${way}, and the messages around it keep their order`, async () => {
        await sendAndDie('first', LONG, 'last')
        const outcome = (): Promise<unknown> =>
          receive().catch(({ code, peer, message }: MpiError) => [code, peer, /: (rank [^;]*)/.exec(message)?.[1]])
        const failure = ['ERR_RANK_FAILED', 1, 'rank 1 has failed (SIGKILL) before this message had arrived']
        expect([await outcome(), await outcome(), await outcome()]).to.deep.equal(['first', failure, 'last'])
        expect(job.endpoints[0]?.isBusy).to.equal(false)
      })

    it('does not fail a receive from any source if no later message has arrived', async () => {
      await sendAndDie(LONG)
      const [value] = await Promise.all([receiver.receive(ANY_SOURCE), job.ranks[2]?.send('of rank 2', 0)])
      expect(value).to.equal('of rank 2')
    })
  })

  describe(`a broadcast that has lost a segment: ${name}`, () => {
    /** Rank 1 is the root, and rank 0 is next in the chain. The last segment is short. */
    const LENGTH = 2 * 256 * 1024 + 8
    const CHAIN_WITHOUT_BUFFER = { budgetBytes: 0, windowBytes: 1 << 17, algorithms: { broadcast: 'chain' } } as const
    const filled = (): Uint8Array => new Uint8Array(LENGTH).fill(1)

    afterEach(() => job.abandon())

    async function startPair(options?: JobOptions): Promise<readonly [late: Communicator, root: Communicator]> {
      await start({ ...CHAIN_WITHOUT_BUFFER, ...options })
      return (await Promise.all([receiver.subset([0, 1]), sender.subset([0, 1])])) as [Communicator, Communicator]
    }

    it('names the root that has died', async () => {
      const [late, root] = await startPair()
      void codeOf(root.broadcastInto(filled(), 1))
      await settle()
      killSender()
      expect(await codeOf(late.broadcastInto(new Uint8Array(LENGTH), 1))).to.equal('ERR_RANK_FAILED')
    })

    for (const [ending, code] of [
      ['it is aborted', 'ERR_ABORTED'],
      ['the root dies', 'ERR_RANK_FAILED'],
      ['its communicator is freed', 'ERR_FREED'],
    ] as const)
      it(`waits until ${ending}, if the root has given it up`, async () => {
        const [late, root] = await startPair()
        const [ofRoot, own] = [new AbortController(), new AbortController()]
        const sent = codeOf(root.broadcastInto(filled(), 1, { signal: ofRoot.signal }))
        await settle()
        ofRoot.abort()
        expect(await sent).to.equal('ERR_ABORTED')
        await settle()
        const received = codeOf(late.broadcastInto(new Uint8Array(LENGTH), 1, { signal: own.signal }))
        await turn()
        if (code === 'ERR_ABORTED') own.abort()
        else if (code === 'ERR_RANK_FAILED') killSender()
        else await late.free()
        expect(await received).to.equal(code)
        expect(job.endpoints[0]?.isBusy).to.equal(false)
      })

    it('leaves no segment at a wrong place if the root has given it up while it had no credit', async () => {
      const [late, root] = await startPair({ windowSlots: SLOTS })
      const own = new AbortController()
      for (let count = 0; count < SLOTS; count++) void sender.send(count, 0)
      const sent = codeOf(root.broadcastInto(filled(), 1, { timeout: 60_000 }))
      // Only the first segment is given up before credit comes, as if its timer were the first to fire.
      const [first] = [...(job.endpoints[1]?.waiting() ?? [])].filter(({ signature }) => signature !== 0)
      job.endpoints[1]?.peers.get(0).sends.cancel(first as Outgoing, () => new MpiError('ERR_TIMEOUT', 'timed out'))
      for (let count = 0; count < SLOTS; count++) await receiver.receive(1)
      await settle()
      const target = new Uint8Array(LENGTH)
      const received = codeOf(late.broadcastInto(target, 1, { signal: own.signal }))
      expect(await sent).to.equal('ERR_TIMEOUT')
      await settle()
      own.abort()
      expect([await received, target[0]]).to.deep.equal(['ERR_ABORTED', 0])
    })
  })
}
