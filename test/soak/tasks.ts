/** The tasks of the soak. */
import { existsSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'

if (existsSync(process.env['SOAK_REFUSES'] ?? '')) throw new Error('the database is away')

class RefusedRequest extends Error {}

const leaked: Buffer[] = []

function compute(milliseconds: number): void {
  const begun = performance.now()
  while (performance.now() - begun < milliseconds);
}

export async function work(task: string, number: number): Promise<number> {
  switch (task) {
    case 'wait':
      await pause(number % 30)
      break
    case 'compute':
      compute(number % 10)
      break
    case 'stall':
      setTimeout(compute, number % 3, 60)
      break
    case 'leak':
      leaked.push(Buffer.alloc(2 ** 20, 1))
      break
    case 'fail':
      throw new RefusedRequest(String(number))
    case 'crash':
      process.exit(1)
      break
    case 'leave':
    case 'hang':
      await pause(1e9)
      break
    case 'spin':
      for (;;);
    default:
  }
  return number
}
