// The tasks of started-pool.mjs.
import { setTimeout as pause } from 'node:timers/promises'
import { hostName, world } from 'zmpi'

export const where = (milliseconds) => pause(milliseconds, [world.rank, hostName()])
export const die = () => pause(50).then(() => process.exit(1))
