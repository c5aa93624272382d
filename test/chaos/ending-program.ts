/**
 * Makes careless calls, and ends at a random moment: by `finalize()`, by `process.exit(0)`, by its death, or when its calls are over.
 * Prints the events that `problemOf` judges.
 *
 * Argument: the seed.
 */
import { equal } from 'node:assert/strict'
import { writeSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { allowFailure, finalize, isMpiError, world } from '../../src/index.ts'
import { Random } from '../support/random.ts'
import { chooseSteps, noteError, startSteps, turns, type Plan } from './careless-calls.ts'

const random = new Random(Number(process.argv[2]))
const { rank, size } = world
const plan: Plan = {
  random,
  size,
  lengths: [2, 40, 1500, 16_000, 20_000, 270_000],
  mayDisagree: false,
  mayBeStuck: random.chance(0.15) || process.env['ZMPI_BUFFER'] === '0',
  pause: random.chance(0.5) ? (length) => turns(10 * length) : (length) => sleep(5 * length),
  tell: (event) => void writeSync(1, `${event}\n`),
}

/** More messages than one poll reads. They lie unreceived during the steps. */
async function sendBacklog(): Promise<void> {
  for (let number = 0; number < backlog; number++) await world.send(number, (rank + 1) % size)
  plan.tell(`sent the backlog from ${rank}`)
}

async function receiveBacklog(): Promise<void> {
  const sender = (rank + size - 1) % size
  // The sender may have ended long before.
  await sleep(random.pick([0, 2000]))
  try {
    for (let number = 0; number < backlog; number++) equal(await world.receive(sender), number)
  } catch (error) {
    if (isMpiError(error) && error.code === 'ERR_RANK_EXITED') plan.tell(`missed the backlog from ${sender}`)
    noteError(plan, error)
  }
}

const comm = await world.duplicate()
// After some rounds, ranks of different hosts have a line. After about 100, those of one host use the board.
for (let round = random.pick([0, 40, 130]); round > 0; round--) await comm.alltoall(Array<number>(size).fill(round))
const steps = chooseSteps(plan)
const backlog = random.pick([0, 0, 300, 3000, 10_000])
// From here on, the ranks choose differently.
for (let draws = 1000 * rank; draws > 0; draws--) random.word()
const ending = random.pick(['finalizes', 'finalizes', 'exits', 'exits', 'returns', rank === 0 ? 'returns' : 'dies'])
if (ending === 'dies') allowFailure()
if (plan.mayBeStuck || ending === 'returns') plan.tell('may be stuck')
await sendBacklog().catch((error: unknown) => noteError(plan, error))
const calls = Promise.all(await startSteps(plan, steps, comm)).then(() => true)
const areOver = await Promise.race([calls, sleep(random.pick([0, 1000]), false)])
if (random.chance(0.5)) await receiveBacklog()
if (ending === 'exits' && !areOver) plan.tell('may lose messages')
if (ending === 'finalizes') await finalize().catch((error: unknown) => noteError(plan, error))
if (ending === 'exits') process.exit(0)
if (ending === 'dies') process.kill(process.pid, 'SIGKILL')
