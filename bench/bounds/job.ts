/** Runs one of these programs as a job and takes what its ranks report. */
import { fileURLToPath } from 'node:url'
import { launch } from 'zmpi/launch'

/** V8's space for young objects grows to 64 MiB at some time of a run. Its garbage would hide what zmpi holds. */
const YOUNG = '--max-semi-space-size=4'

export type Report = Readonly<Record<string, number | string>>

/** The compiled program of this name in this directory. */
export function programPath(name: string): string {
  return fileURLToPath(new URL(`${name}.js`, import.meta.url))
}

/** Rejects when the job fails. */
export async function reportsOf(
  name: string,
  words: readonly (string | number)[],
  ranks: number,
  transport: 'auto' | 'zmq',
  environment: Readonly<Record<string, string>> = {},
): Promise<Report[]> {
  const { exitCode, stdout, stderr } = await launch({
    program: programPath(name),
    arguments: words.map(String),
    ranks,
    transport,
    environment: { ...environment, NODE_OPTIONS: YOUNG },
    oversubscribe: true,
    label: false,
  })
  if (exitCode !== 0) throw new Error(`${name} ${words.join(' ')} ended with ${exitCode}: ${stderr}`)
  return stdout
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => JSON.parse(line) as Report)
}
