// The tasks of started-pool.mjs and large-result.mjs.
import { setTimeout as pause } from 'node:timers/promises'
import { hostName, world } from 'zmpi'

export const where = (milliseconds) => pause(milliseconds, [world.rank, hostName()])
export const zeros = (length) => new Uint8Array(length)
export const die = () => pause(50).then(() => process.exit(1))
