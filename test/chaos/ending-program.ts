/**
 * Makes careless calls, and ends at a random moment: by `finalize()`, by `process.exit(0)`, by its death, or when its calls are over.
 * Prints the events that `problemOf` judges.
 *
 * Argument: the seed.
 */
import { equal } from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { allowFailure, finalize, isMpiError, world } from '../../src/index.ts'
import { Random } from '../support/random.ts'
import { chooseSteps, compute, noteError, startSteps, turns, type Plan } from './careless-calls.ts'
import { Reuse } from './reuse.ts'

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

/** More messages than one poll reads, or more bytes than a connection holds. */
async function sendBacklog(): Promise<void> {
  for (let number = 0; number < backlog; number++)
    await forBacklog.send(new Int32Array(length).fill(number), (rank + 1) % size)
  plan.tell(`sent the backlog from ${rank}`)
}

/** The sender of the backlog may end meanwhile. */
async function beLate(): Promise<void> {
  const how = random.pick(['not at all', 'waits', 'computes', 'is stopped', 'is stopped'])
  if (how === 'waits') await sleep(2000)
  if (how === 'computes') compute(2000)
  if (how === 'is stopped') {
    const shell = spawn('sh', ['-c', `kill -STOP ${process.pid}; sleep 2; kill -CONT ${process.pid}`], {
      stdio: 'ignore',
    })
    await once(shell, 'exit')
  }
}

async function receiveBacklog(): Promise<void> {
  const sender = (rank + size - 1) % size
  try {
    for (let number = 0; number < backlog; number++)
      equal((await forBacklog.receive<Int32Array>(sender)).at(-1), number)
  } catch (error) {
    if (isMpiError(error) && error.code === 'ERR_RANK_EXITED') plan.tell(`missed the backlog from ${sender}`)
    noteError(plan, error)
  }
}

const forBacklog = await world.duplicate()
// Only `world` has a board, and only another communicator can be freed.
const comm = random.chance(0.6) ? world : await world.duplicate()
// After 20 rounds, ranks of one host use the board. After some more, those of different hosts have a line.
for (let round = random.pick([0, 19, 40, 130]); round > 0; round--)
  await comm.alltoallInto(new Int32Array(size), new Int32Array(size))
const steps = chooseSteps(plan)
const [backlog, length] = random.pick([
  [0, 0],
  [300, 1],
  [3000, 1],
  [10_000, 1],
  [12, 20_000],
  [300, 1000],
] as const)
// From here on, the ranks choose differently.
for (let draws = 1000 * rank; draws > 0; draws--) random.word()
const ending = random.pick(['finalizes', 'finalizes', 'exits', 'exits', 'returns', rank === 0 ? 'returns' : 'dies'])
if (ending === 'dies') allowFailure()
if (plan.mayBeStuck || ending === 'returns') plan.tell('may be stuck')
// An early backlog lies unreceived during the steps. A late one may still be on its way at the end.
const isEarly = random.chance(0.3)
if (isEarly) await sendBacklog().catch((error: unknown) => noteError(plan, error))
const reuse = new Reuse()
process.on('exit', () => reuse.problems().forEach(plan.tell))
const calls = Promise.all(await startSteps(plan, steps, reuse.wrap(comm))).then(() => true)
const areOver = await Promise.race([calls, sleep(random.pick([0, 1000]), false)])
// So the sender of a late rank is seldom late itself.
const receives = random.chance(rank % 2 === 0 ? 0.1 : 0.9)
if (receives) await beLate()
else await sleep(200)
if (!isEarly) await sendBacklog().catch((error: unknown) => noteError(plan, error))
if (receives) await receiveBacklog()
if (ending === 'exits' && !areOver) plan.tell('may lose messages')
plan.tell(`rank ${rank} ${ending}`)
if (ending === 'finalizes') await finalize().catch((error: unknown) => noteError(plan, error))
if (ending === 'exits') process.exit(0)
if (ending === 'dies') process.kill(process.pid, 'SIGKILL')
