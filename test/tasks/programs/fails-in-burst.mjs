// Rank 1 dies while more of its requests wait than its channel to zmpirun holds. It has just allowed that, or it serves a pool.
import { allowFailure, world } from 'zmpi'
import { pool } from 'zmpi/pool'
import { counter } from 'zmpi/shared'

const die = () => process.kill(process.pid, 'SIGKILL')
const tell = ({ code }) => console.log(code)

const next = await counter()
if (world.rank === 1) for (let i = 0; i < 50_000; i++) void next.add()
if (process.argv[2] === 'pool') await (await pool({ die })).die().catch(tell)
else if (world.rank === 0) await world.receive(1).catch(tell)
else {
  allowFailure()
  die()
}
