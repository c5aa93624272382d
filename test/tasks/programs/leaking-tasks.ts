// Tasks that use up the descriptors of their rank.
import { openSync } from 'node:fs'

export function leak(): never {
  for (;;) openSync('/dev/null', 'r')
}
export function fail(): never {
  throw new RangeError('as planned')
}
export const pid = (): number => process.pid
export const exit = (): never => process.exit(4)
