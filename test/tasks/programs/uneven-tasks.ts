// The task of uneven-map.ts.
import { setTimeout as pause } from 'node:timers/promises'

export const pidAfter = (time: number): number | Promise<number> =>
  time === 0 ? process.pid : pause(time, process.pid)
