/**
 * Makes careless calls, and ends at a random moment: by `finalize()`, by `process.exit(0)`, by its death, or when its calls are over.
 * Prints the events that `problemOf` judges.
 *
 * Argument: the seed.
 */
import { writeSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { allowFailure, finalize, world } from '../../src/index.ts'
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

const comm = await world.duplicate()
// After some rounds, ranks of different hosts have a line. After about 100, those of one host use the board.
for (let round = random.pick([0, 40, 130]); round > 0; round--) await comm.alltoall(Array<number>(size).fill(round))
const steps = chooseSteps(plan)
// From here on, the ranks choose differently.
for (let draws = 1000 * rank; draws > 0; draws--) random.word()
const ending = random.pick(['finalizes', 'finalizes', 'exits', 'exits', 'returns', rank === 0 ? 'returns' : 'dies'])
if (ending === 'dies') allowFailure()
if (plan.mayBeStuck || ending === 'returns') plan.tell('may be stuck')
const calls = Promise.all(await startSteps(plan, steps, comm)).then(() => true)
const areOver = await Promise.race([calls, sleep(random.pick([0, 1000]), false)])
if (ending === 'exits' && !areOver) plan.tell('may lose messages')
if (ending === 'finalizes') await finalize().catch((error: unknown) => noteError(plan, error))
if (ending === 'exits') process.exit(0)
if (ending === 'dies') process.kill(process.pid, 'SIGKILL')
