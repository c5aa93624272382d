import { expect } from 'chai'
import { Random } from '../support/random.ts'
import { problemOf } from './careless-calls.ts'
import { runCareless, runCutoffs, runExits, runSession, runSurvivors, runThrower } from './collective-jobs.ts'
import { runEnding } from './endings.ts'
import { generate } from './generate.ts'
import { runLeaks } from './leaks.ts'
import { MEMORY_LENGTHS, runOverMemory } from './over-memory.ts'
import { PROCESS_LENGTHS, runOverProcesses } from './over-processes.ts'
import { runPool } from './pools.ts'
import type { Program } from './program.ts'

/** `npm run chaos` is the long form of this. */
describe('random programs see nothing but what MPI allows, and are stuck exactly when the model is, @more', function () {
  this.timeout(120_000)

  it('over a network that delays and reorders', async () => {
    const random = new Random(6)
    const seen = { stuck: 0, well: 0 }
    for (let round = 0; round < 60; round++) {
      const program = generate(random.word(), { ranks: 6, steps: 20, lengths: MEMORY_LENGTHS, deaths: false })
      const { problem, isStuck } = await runOverMemory(program)
      expect(problem, `npm run chaos -- --program ${program.seed} --over memory`).to.equal(undefined)
      if (isStuck) seen.stuck++
      else seen.well++
    }
    expect(seen.stuck).to.be.above(5)
    expect(seen.well).to.be.above(20)
  })

  const programs: readonly [string, 'shm' | 'zmq' | 'lines', number][] = [
    ['that runs to its end, through shared memory', 'shm', 11],
    ['that gets stuck, through ZeroMQ', 'zmq', 6],
    ['in which a rank dies, through shared memory', 'shm', 25],
    ['that runs to its end, through lines', 'lines', 11],
    ['that gets stuck, through lines', 'lines', 6],
    ['in which a rank dies, through lines', 'lines', 25],
  ]
  for (const [what, transport, seed] of programs)
    it(`between processes: one ${what}`, async () => {
      const program: Program = generate(seed, { ranks: 6, steps: 20, lengths: PROCESS_LENGTHS, deaths: true })
      const { problem } = await runOverProcesses(program, transport)
      expect(problem, `npm run chaos -- --program ${seed} --over ${transport}`).to.equal(undefined)
    })
})

describe('random calls and maps keep the promises of a pool @more', function () {
  this.timeout(120_000)

  for (let seed = 1; seed <= 8; seed++)
    it(`with the settings of seed ${seed}`, async () => {
      expect(await runPool(seed), `npm run chaos -- --over pool --seed ${seed}`).to.equal(undefined)
    })
})

describe('random collective calls end on all living ranks @more', function () {
  this.timeout(120_000)

  for (const seed of [1, 2, 11, 20, 33, 60])
    it(`with the calls of seed ${seed}`, async () => {
      expect(await runSurvivors(seed), `npm run chaos -- --over survivors --seed ${seed}`).to.equal(undefined)
    })
})

describe('random collective calls take overlapping arrays, and a disagreement is named, @more', function () {
  this.timeout(120_000)

  for (let seed = 1; seed <= 8; seed++)
    it(`with the calls of seed ${seed}`, async () => {
      expect(await runCareless(seed), `npm run chaos -- --over careless --seed ${seed}`).to.equal(undefined)
    })
})

describe('a message that was sent and missed', () => {
  const sent = 'sent message 0 of tag 2 from 3'
  const named = 'missed message 0 of tag 2 from 3'
  const any = `${named} by a wildcard`

  it('counts as lost, unless its sender has died and the receive took any source', () => {
    expect(problemOf([sent, any, 'rank 3 dies'])).to.equal(undefined)
    expect(problemOf([sent, any, 'rank 1 dies'])).to.equal(any)
    expect(problemOf([sent, named, 'rank 3 dies'])).to.equal(named)
  })
})

describe('ranks that end at random moments keep the protocol @more', function () {
  this.timeout(120_000)

  it('in 200 jobs', async () => {
    for (let seed = 1; seed <= 200; seed++)
      expect(await runEnding(seed), `npm run chaos -- --over endings --seed ${seed}`).to.equal(undefined)
  })

  for (let seed = 1; seed <= 8; seed++)
    it(`as real processes, with the calls of seed ${seed}`, async () => {
      expect(await runExits(seed), `npm run chaos -- --over exits --seed ${seed}`).to.equal(undefined)
    })
})

describe('calls of shared state and of files settle although they are cut off @more', function () {
  this.timeout(120_000)

  for (let seed = 1; seed <= 6; seed++)
    it(`with the calls of seed ${seed}`, async () => {
      expect(await runCutoffs(seed), `npm run chaos -- --over cutoffs --seed ${seed}`).to.equal(undefined)
    })
})

describe('careless calls leave nothing behind when their communicator is freed @more', function () {
  this.timeout(120_000)

  it('in 50 jobs', async () => {
    for (let seed = 1; seed <= 50; seed++)
      expect(await runLeaks(seed), `npm run chaos -- --over leaks --seed ${seed}`).to.equal(undefined)
  })
})

describe('a session goes on after errors at random moments @more', function () {
  this.timeout(120_000)

  for (let seed = 1; seed <= 3; seed++)
    it(`with the calls of seed ${seed}`, async () => {
      expect(await runSession(seed), `npm run chaos -- --over session --seed ${seed}`).to.equal(undefined)
    })
})

describe('a job reports the rank that throws during random calls @more', function () {
  this.timeout(120_000)

  // With 2 and 15, an unfinished operation keeps that rank from ending.
  for (const seed of [2, 15, 285])
    it(`with the calls of seed ${seed}`, async () => {
      expect(await runThrower(seed), `npm run chaos -- --over thrower --seed ${seed}`).to.equal(undefined)
    })
})
