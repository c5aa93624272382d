// The tasks of old-objects.ts.
import { setImmediate as nextTurn } from 'node:timers/promises'
import { countOldBytes } from '../../support/old-generation.ts'

let count: () => number

export const same = (n: number): number => n
export const later = (n: number): Promise<number> => nextTurn(n)
export const beginCount = (): void => void (count = countOldBytes())
export const endCount = (): number => count()
