// The module whose exports `startPool` runs.
import { world } from 'zmpi'

export const name = 'no task'
export const fibonacci = (n: number): number => (n <= 2 ? 1 : fibonacci(n - 1) + fibonacci(n - 2))
export const where = (): number => world.rank
export const pid = (): number => process.pid
export const same = <T>(value: T): T => value
export const length = (array: Float64Array): number => array.length
export function fail(): never {
  throw Object.assign(new RangeError('failed on purpose'), { detail: 7 })
}
export function end(code: number): never {
  process.exit(code)
}
export function spin(): never {
  for (;;);
}
export const wait = (): Promise<never> => new Promise(() => {})
export const endless = (): Promise<never> => new Promise(() => void setInterval(() => {}, 1000))
export const slow = async (n: number): Promise<number> => {
  await new Promise((resolve) => setTimeout(resolve, 2))
  return n
}
