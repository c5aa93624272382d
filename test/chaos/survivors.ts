/** Runs `survivor-program.ts` as a job, which must also end by itself and leave nothing behind. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { zmpirun } from '../support/zmpirun.ts'

const PROGRAM = fileURLToPath(new URL('survivor-program.js', import.meta.url))

const WAYS = [
  [],
  [],
  ['--transport', 'zmq'],
  ['--launcher', 'local', '--host', 'one:2,other:5', '--interface', 'lo'],
] as const

/** Returns what went wrong, or undefined. The seed also chooses 3 to 7 ranks, and the way of their messages. */
export async function runSurvivors(seed: number): Promise<string | undefined> {
  const cwd = mkdtempSync(join(tmpdir(), 'zmpi-survivors-'))
  const words = ['-n', String(3 + (seed % 5)), ...(WAYS[seed % WAYS.length] ?? []), PROGRAM, String(seed)]
  try {
    writeFileSync(join(cwd, 'lines.txt'), 'one line\n')
    const { code, stdout, stderr } = await zmpirun(words, { cwd, timeout: 100_000 })
    return code === 0 && /^(\[\d\] )?well\n$/.test(stdout) ? undefined : `status ${code}\n${stdout}${stderr}`
  } catch (error) {
    return String(error)
  } finally {
    rmSync(cwd, { recursive: true })
  }
}
