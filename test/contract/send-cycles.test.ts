/** Ranks that send large messages before they receive. The clock, which buffers every send after a moment, stands still here. */
import { expect } from 'chai'
import type { RankCommunicator } from '../../src/comm/rank-communicator.ts'
import { makeJob, type TestJob } from '../support/job.ts'
import { NETWORKS } from '../support/networks.ts'

/** No transport sends so many bytes before the receiver asks for them. */
const LARGE = 1100 * 1024
const PING = 1

/** The destinations of a rank's sends, in their order. */
type Pattern = (rank: number, size: number) => number[]

/** On more than two ranks, this needs the clock unless receivers can read payloads by themselves. */
const THREE_IN_A_ROW: Pattern = (rank, size) => Array.from({ length: 3 }, () => (rank + 1) % size)

const PATTERNS: Readonly<Record<string, Pattern>> = {
  'a ring with three messages in a row': THREE_IN_A_ROW,
  'a ring': (rank, size) => [(rank + 1) % size],
  'a ring in which only one rank has three messages': (rank, size) => (rank === 0 ? [1, 1, 1] : [(rank + 1) % size]),
  'a ring in both directions': (rank, size) => [(rank + 1) % size, (rank + size - 1) % size],
  'a row in both directions': (rank, size) => [rank - 1, rank + 1].filter((other) => other >= 0 && other < size),
  'an exchange of all with all': (rank, size) => [...Array(size).keys()].filter((other) => other !== rank),
}

for (const { name, open } of NETWORKS)
  describe(`cycles of sends over ${name}`, () => {
    let job: TestJob
    /** The transport gives receivers the addresses of buffered payloads. */
    const isReadable = /direct reads|shared memory/.test(name)

    async function start(size: number): Promise<readonly RankCommunicator[]> {
      job = await makeJob(size, open)
      for (const { clock } of job.endpoints) clock.start = () => {}
      return job.ranks
    }

    afterEach(() => job.abandon())

    /** Passes a word along the ranks and back. So each rank has seen what its neighbours had to say. */
    async function settle(): Promise<void> {
      const row = [...job.ranks, ...job.ranks.toReversed().slice(1)]
      for (let round = 0; round < 2 * row.length; round++)
        for (const [index, to] of row.slice(1).entries()) {
          const from = row[index] as RankCommunicator
          await Promise.all([from.send('ping', to.rank, { tag: PING }), to.receive(from.rank, { tag: PING })])
        }
    }

    const buffered = (): number[] => job.endpoints.map((endpoint) => [...endpoint.buffered()].length)

    for (const [title, pattern] of Object.entries(PATTERNS))
      for (const size of pattern === THREE_IN_A_ROW && !isReadable ? [2] : [2, 4])
        it(`need not wait for the clock in ${title}, on ${size} ranks`, async () => {
          const ranks = await start(size)
          const program = async (world: RankCommunicator): Promise<void> => {
            const array = new Uint8Array(LARGE)
            const sources = ranks.flatMap(({ rank }) =>
              pattern(rank, size).flatMap((to) => (to === world.rank ? rank : [])),
            )
            for (let step = 0; step < 3; step++) {
              for (const to of pattern(world.rank, size)) await world.send(array.fill(10 * step + world.rank), to)
              for (const from of sources) {
                await world.receiveInto(array, from)
                expect([array[0], array.at(-1)]).to.deep.equal([10 * step + from, 10 * step + from])
              }
            }
          }
          await Promise.all(ranks.map(program))
        })

    /** Each rank but the last sends to the next one for as long as it can. Nobody receives. */
    async function fillPipeline(size: number): Promise<void> {
      const flood = async (world: RankCommunicator): Promise<void> => {
        for (;;) await world.send(new Uint8Array(LARGE), world.rank + 1)
      }
      for (const world of (await start(size)).slice(0, -1)) flood(world).catch(() => {})
      await settle()
    }

    it('copy nothing in a pipeline of three ranks', async () => {
      await fillPipeline(3)
      expect(buffered()).to.deep.equal([0, 0, 0])
    })

    it(`let a rank in the middle of a longer pipeline get ${isReadable ? 'only one' : 'no'} message ahead`, async () => {
      await fillPipeline(4)
      expect(buffered()).to.deep.equal([0, isReadable ? 1 : 0, 0, 0])
    })

    it('leave synchronous sends waiting', async () => {
      let settled = 0
      for (const world of await start(2))
        world.send(new Uint8Array(LARGE), 1 - world.rank, { synchronous: true }).then(
          () => settled++,
          () => {},
        )
      await settle()
      expect(settled).to.equal(0)
    })
  })
