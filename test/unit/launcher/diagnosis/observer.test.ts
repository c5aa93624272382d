import { expect } from 'chai'
import type { States } from '../../../../src/launcher/diagnosis.ts'
import { RankRecord, type Loss } from '../../../../src/launcher/ending.ts'
import { Observer } from '../../../../src/launcher/observer.ts'
import type { RankState } from '../../../../src/protocol/control.ts'
import { receiveFrom, state, states } from './states.ts'

const host = { name: 'here', user: undefined, slots: 2, cores: [], isLocal: true }

describe('Observer', () => {
  /** Whether each round was exact. */
  let asked: boolean[]
  let found: readonly string[] | undefined
  let nudged: [number, readonly number[]][]
  let lost: readonly Loss[]
  let records: RankRecord[]

  /** Two ranks that use zmpi. `answers`: what they say in each round; the last answers are repeated. */
  function observe(...answers: States[]): Observer {
    asked = []
    found = undefined
    nudged = []
    lost = []
    records = [0, 1].map((rank) => {
      const placement = { rank, application: 0, host, localRank: rank, localSize: 2, core: undefined }
      const start = { placement, command: [], environment: {}, workingDirectory: '/', hasInput: false }
      return Object.assign(new RankRecord(start), { pid: 100 + rank, hasSpoken: true })
    })
    let latest = 0
    const observer = new Observer({
      records,
      post: (rank, message) => {
        if (message.type === 'nudge') nudged.push([rank, message.peers])
        if (message.type !== 'report') return
        const { survey, exact } = message
        if (survey > latest && asked.push(exact) > 1 && answers.length > 1) answers.shift()
        latest = survey
        const answer = answers[0]?.get(rank)
        if (answer !== undefined) setImmediate(() => observer.heard(rank, { type: 'state', survey, state: answer }))
      },
      onDeadlock: (lines) => (found = lines),
      onLoss: (losses) => (lost = losses),
      silence: 0.03,
    })
    return observer
  }

  const settled = async (): Promise<void> => {
    for (let turn = 0; turn < 5; turn++) await new Promise((resolve) => setImmediate(resolve))
  }
  const waits = (fields = {}) => state([receiveFrom(0)], fields)
  const still = states(waits(), waits())

  it('asks when all ranks say that they are blocked, twice, and then is sure', async () => {
    const observer = observe(still)
    observer.heard(0, { type: 'blocked' })
    await settled()
    expect(asked).to.deep.equal([])
    observer.heard(1, { type: 'blocked' })
    await settled()
    expect(asked).to.deep.equal([true, false])
    expect(found?.[0]).to.include('all 2 ranks wait')
  })

  it('asks when the last rank that was not blocked has ended', async () => {
    const observer = observe(states(waits()))
    observer.heard(0, { type: 'blocked' })
    Object.assign(records[1] as RankRecord, { end: { code: 0, signal: undefined } })
    observer.left(1)
    await settled()
    expect(found?.[0]).to.include('rank 1 has ended, the last rank waits')
  })

  it('does not ask while one is running again', async () => {
    const observer = observe(still)
    observer.heard(0, { type: 'blocked' })
    observer.heard(0, { type: 'running' })
    observer.heard(1, { type: 'blocked' })
    await settled()
    expect(asked).to.deep.equal([])
  })

  it('accuses nobody when something has happened between the rounds', async () => {
    const observer = observe(still, states(waits(), waits({ progress: 8 })))
    for (const rank of [0, 1]) observer.heard(rank, { type: 'blocked' })
    await settled()
    expect([asked, found]).to.deep.equal([[true, false], undefined])
    observer.stop()
  })

  it('accuses nobody when one says that it is not blocked, and asks again when it is', async () => {
    const observer = observe(states(waits(), waits({ blocked: false })), still)
    for (const rank of [0, 1]) observer.heard(rank, { type: 'blocked' })
    await settled()
    expect([asked, found]).to.deep.equal([[true], undefined])
    observer.heard(1, { type: 'blocked' })
    await settled()
    expect(asked).to.deep.equal([true, true, false])
    expect(found).to.not.equal(undefined)
  })

  it('does not wait for a rank that ends before it answers', async () => {
    const observer = observe(states(waits()))
    for (const rank of [0, 1]) observer.heard(rank, { type: 'blocked' })
    await settled()
    expect([asked, found]).to.deep.equal([[true], undefined])
    Object.assign(records[1] as RankRecord, { end: { code: 0, signal: undefined } })
    observer.left(1)
    await settled()
    observer.heard(0, { type: 'blocked' })
    await settled()
    expect(found?.[0]).to.include('rank 1 has ended, the last rank waits')
  })

  it('asks for another packet where some are missing, and finds them lost when nothing has come for long enough', async () => {
    const observer = observe(states(waits({ packets: [[1, 5, 9]] }), waits({ packets: [[0, 9, 3]] })))
    while (lost.length === 0) {
      for (const rank of [0, 1]) observer.heard(rank, { type: 'blocked' })
      await settled()
    }
    expect(found).to.equal(undefined)
    expect(nudged[0]).to.deep.equal([0, [1]])
    expect(lost.map(({ source, destination, messages }) => [source, destination, messages])).to.deep.equal([[0, 1, 2]])
  })

  it('names the waits of ranks that are not blocked, if all have lasted long enough', async () => {
    const long = waits({ blocked: false, seconds: 5 })
    const linesWith = (...other: RankState[]) => observe(states(long, ...other)).standstill(5)
    expect(await linesWith(long)).to.deep.equal(['ranks 0–1 wait in receive(source 0, tag any) at a.ts:1, for 5.0 s'])
    expect(await linesWith({ ...long, seconds: 4 }), 'after progress').to.equal(undefined)
    expect(await linesWith({ ...long, phase: 'elsewhere' }), 'in other work').to.equal(undefined)
    expect(await linesWith({ ...long, packets: [[0, 1, 0]] }), 'with a late packet').to.equal(undefined)
    expect(await linesWith(), 'while a rank computes').to.equal(undefined)
  })

  it('names no wait that has ended just behind the answer of its rank', async () => {
    const long = waits({ blocked: false, seconds: 5 })
    const observer = observe(states(long, long), states(long, { ...long, phase: 'elsewhere' }))
    expect(await observer.standstill(5)).to.equal(undefined)
  })

  it('blames no program for waits that a packet on its way may end', async () => {
    const stray = { source: 0, tag: 3, communicator: 'world', messages: 1 }
    const tableWith = (packets: RankState['packets']) =>
      observe(states(waits({ seconds: 5, packets }), waits({ seconds: 5, unreceived: [stray] }))).table()
    expect((await tableWith([])).join('\n')).to.include('rank 1 has not received')
    const [, ...lines] = await tableWith([[1, 2, 0]])
    expect(lines.slice(1)).to.deep.equal(['still on the way: 2 packets from rank 0 to rank 1'])
  })

  it('names late packets whatever their sender does, but none that were sent to a busy rank', async () => {
    const sender = waits({ phase: 'exiting', packets: [[1, 2, 0]] })
    const tableAfter = async (seconds: number) => (await observe(states(sender, waits({ seconds }))).table()).join()
    expect(await tableAfter(5)).to.include('still on the way: 2 packets from rank 0 to rank 1')
    expect(await tableAfter(0)).to.not.include('on the way')
  })

  it('is silent once it is stopped', async () => {
    const observer = observe(still)
    for (const rank of [0, 1]) observer.heard(rank, { type: 'blocked' })
    observer.stop()
    await settled()
    expect(found).to.equal(undefined)
  })
})
