// Tasks that use up the descriptors of their rank, or leave a process behind.
import { spawn } from 'node:child_process'
import { appendFileSync, openSync, statSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'

/** Only MessagePack carries a regular expression, and a process needs a descriptor to load that. */
export function leak(): never {
  try {
    for (;;) openSync('/dev/null', 'r')
  } catch (error) {
    throw Object.assign(error as Error, { pattern: /rare/ })
  }
}
export function fail(): never {
  throw Object.assign(new RangeError('as planned'), { pattern: /rare/ })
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
