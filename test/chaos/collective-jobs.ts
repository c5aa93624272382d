/** Runs the programs with random collective calls as jobs, which must also end by themselves and leave nothing behind. */
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { program as launched, zmpirun, type RunResult } from '../support/zmpirun.ts'
import { problemOf } from './careless-calls.ts'

const WAYS = [
  [],
  [],
  ['--transport', 'zmq'],
  ['--launcher', 'local', '--host', 'one:2,other:5', '--interface', 'lo'],
] as const

/** The seed chooses 3 to 7 ranks, and the way of their messages. */
const optionsOf = (seed: number): string[] => ['-n', String(3 + (seed % 5)), ...(WAYS[seed % WAYS.length] ?? [])]

/**
 * Returns what went wrong, or undefined.
 * @param options of zmpirun
 */
async function run(
  name: string,
  seed: number,
  isWell: (result: RunResult, cwd: string) => boolean,
  options = optionsOf(seed),
): Promise<string | undefined> {
  const cwd = mkdtempSync(join(tmpdir(), 'zmpi-chaos-'))
  const program = fileURLToPath(new URL(name, import.meta.url))
  const words = [...options, program, String(seed)]
  try {
    writeFileSync(join(cwd, 'lines.txt'), 'one line\n')
    const result = await zmpirun(words, { cwd, timeout: 100_000 })
    return isWell(result, cwd) ? undefined : `status ${result.code}\n${result.stdout}${result.stderr}`
  } catch (error) {
    return String(error)
  } finally {
    rmSync(cwd, { recursive: true })
  }
}

const saysWell = ({ code, stdout }: RunResult): boolean => code === 0 && /^(\[\d\] )?well\n$/.test(stdout)

export function runSurvivors(seed: number): Promise<string | undefined> {
  return run('survivor-program.js', seed, saysWell)
}

/** With one seed in three, the ranks share no memory, so the launcher keeps their shared state. */
export function runCutoffs(seed: number): Promise<string | undefined> {
  const apart = seed % 3 === 0 ? ['-x', `NODE_OPTIONS=--require=${JSON.stringify(launched('other-system.cjs'))}`] : []
  const isWell = (result: RunResult, cwd: string): boolean =>
    saysWell(result) && (result.stderr.includes('SIGKILL') || !existsSync(join(cwd, 'array.npy.part')))
  return run('cutoff-program.js', seed, isWell, [...optionsOf(seed), ...apart])
}

/** The program starts its ranks itself. */
export function runSession(seed: number): Promise<string | undefined> {
  return run('session-program.js', seed, saysWell, ['-n', '1'])
}

const REPORTS = [
  / disagree on its collective number \d+: rank /,
  // Ranks that all only receive end as a deadlock.
  /likely cause: ranks? .* ha(s|ve) called .*, but rank/,
  // A rank whose call needs no other rank may end first.
  /next: let every rank call \w+\(\): rank \d has ended without it/,
]

export function runCareless(seed: number): Promise<string | undefined> {
  const isWell = ({ code, stdout, stderr }: RunResult): boolean =>
    code !== 0 && stdout === '' && REPORTS.some((report) => report.test(stderr))
  return run('careless-program.js', seed, isWell)
}

function hasEndedWell({ code, stdout, stderr }: RunResult): boolean {
  const events = stdout.split('\n').map((line) => line.replace(/^\[\d\] /, ''))
  const isStuck = stderr.includes('zmpirun: deadlock') && events.includes('may be stuck')
  const hasLost = /called process\.exit/.test(stderr) && events.includes('may lose messages')
  return problemOf(events) === undefined && (code === 0 || (code === 70 && (isStuck || hasLost)))
}

export function runExits(seed: number): Promise<string | undefined> {
  // Without a buffer, a send that is given up withdraws its message.
  const buffer = seed % 7 === 0 ? ['-x', 'ZMPI_BUFFER=0'] : []
  return run('ending-program.js', seed, hasEndedWell, [...optionsOf(seed), ...buffer])
}

function namesThrower({ code, stdout, stderr }: RunResult): boolean {
  const { thrower, leaves, handler, unfinished } = JSON.parse(/\{.*/.exec(stdout)?.[0] ?? '{}') as Record<
    string,
    string
  >
  const report = `^zmpirun: rank ${thrower} on .* exited with code 1\\n.*\\n(  \\|.*\\n)*  \\| Error: the real cause`
  if (code === 1 && new RegExp(report, 'm').test(stderr)) return true
  if (code === 0 || unfinished === 'nothing') return false
  // An unfinished operation can keep the rank from ending. The report then points at that rank, unless it has printed its error.
  if (stderr.includes('zmpirun: deadlock'))
    return new RegExp(`likely cause: rank ${thrower} (has set process.exitCode|waits in finalize)`).test(stderr)
  if (handler === 'sets exitCode' && stderr.includes('Error: the real cause')) return true
  return (leaves === 'by finalize' || leaves === 'by both') && stderr.includes(`${thrower} still ran 5 s later`)
}

export function runThrower(seed: number): Promise<string | undefined> {
  return run('thrower-program.js', seed, namesThrower)
}
