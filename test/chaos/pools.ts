/** Runs `pool-program.ts` as a job, which must also end by itself and leave nothing behind. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { program, zmpirun } from '../support/zmpirun.ts'

const PROGRAM = fileURLToPath(new URL('pool-program.js', import.meta.url))

/**
 * Returns what went wrong, or undefined. One seed in four uses `pool` instead of `startPool`, and every second of those gives it bodies.
 * One seed in three has no shared memory. One started pool in five is refused memory now and then.
 */
export async function runPool(seed: number): Promise<string | undefined> {
  const directory = mkdtempSync(join(tmpdir(), 'zmpi-pools-'))
  const [kind, ranks] =
    seed % 4 === 0 ? [seed % 8 === 0 ? 'bodies' : 'job', 1 + (Math.ceil(seed / 8) % 4)] : ['started', 1]
  const isScarce = kind === 'started' && seed % 5 === 4
  const preloads = [...(seed % 3 === 0 ? ['other-system.cjs'] : []), ...(isScarce ? ['scarce-memory.cjs'] : [])]
  const NODE_OPTIONS = preloads.map((name) => `--require=${JSON.stringify(program(name))}`).join(' ')
  const env = { STARTS: join(directory, 'starts'), NODE_OPTIONS }
  const words = ['-n', String(ranks), PROGRAM, String(seed), isScarce ? 'scarce' : kind]
  const options = { env, timeout: 100_000 }
  try {
    const { code, stdout, stderr } = await zmpirun(words, options)
    const hasWarning = /\(node:\d+\)/.test(stderr)
    return code === 0 && /^(\[0\] )?well\n$/.test(stdout) && !hasWarning
      ? undefined
      : `status ${code}\n${stdout}${stderr}`
  } catch (error) {
    return String(error)
  } finally {
    rmSync(directory, { recursive: true })
  }
}
