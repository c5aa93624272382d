// Tasks that use up the descriptors of their rank, or leave a process behind.
import { spawn } from 'node:child_process'
import { appendFileSync, openSync, statSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'

export function leak(): never {
  for (;;) openSync('/dev/null', 'r')
}
export function fail(): never {
  throw new RangeError('as planned')
}
/** Starts a process in a session of its own, as Puppeteer does. Waits for a second call, which so runs on another rank. */
export async function startBrowser(file: string): Promise<{ readonly rank: number; readonly browser: number }> {
  const browser = spawn('sleep', ['300'], { detached: true, stdio: 'ignore' }).pid as number
  appendFileSync(file, '.')
  while (statSync(file).size < 2) await pause(5)
  return { rank: process.pid, browser }
}
export const pid = (): number => process.pid
export const exit = (): never => process.exit(4)
