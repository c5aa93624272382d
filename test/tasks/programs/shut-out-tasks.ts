// The tasks of shut-out.ts.
import { counter } from 'zmpi/shared'

const numbers = await counter()

export const next = (): Promise<number> => numbers.add()
export const die = (): never => process.exit(4)
