/** Signals to npm, which runs zmpirun by a shell that passes none on. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { expect } from 'chai'
import { processStatusOf } from '../../src/launcher/processes.ts'
import { program, Run } from '../support/zmpirun.ts'

/** Milliseconds in which zmpirun acts on the end of its shell, several times over. */
const ENOUGH = 2000

interface Surroundings {
  /** Follows zmpirun in the script. Without it, some shells would let zmpirun take their place. */
  readonly rest?: string
  /** A shell runs this, and then becomes npm. */
  readonly before?: string
  /** The command that runs that shell. */
  readonly around?: readonly string[]
}

describe('zmpirun under npm @more', function () {
  this.timeout(60_000)
  let cwd = ''
  beforeEach(() => (cwd = mkdtempSync(join(tmpdir(), 'zt-'))))
  afterEach(() => rmSync(cwd, { recursive: true }))

  function start(words: readonly string[], { rest = '; true', before = '', around = [] }: Surroundings = {}): Run {
    const script = `"$NODE" "$zmpirun" --oversubscribe ${words.map((word) => `'${word}'`).join(' ')} ${rest}`
    writeFileSync(join(cwd, 'package.json'), JSON.stringify({ scripts: { start: script } }))
    const within = [...around, 'sh', '-c', `export zmpirun="$1"; ${before}\nexec npm start --silent`]
    const env = { npm_config_update_notifier: 'false', NODE_DISABLE_COMPILE_CACHE: '1' }
    return new Run([], { within, cwd, env, timeout: 50_000 })
  }

  const idle = ['-n', '1', program('lasting.mjs'), 'idle']
  const launcherOf = async (run: Run): Promise<number> =>
    processStatusOf(Number((await run.until(/ready (\d+)/))[1])).parent

  async function expectToGoOn(run: Run, launcher: number): Promise<void> {
    await pause(ENOUGH)
    process.kill(launcher, 'SIGINT')
    expect((await run.ended).stderr)
      .to.include('zmpirun: SIGINT')
      .and.not.include('SIGTERM')
  }

  it('saves the state and ends when npm gets SIGTERM', async () => {
    const run = start(['-n', '2', program('resumed.mjs'), '100000', 'slow'])
    await run.until(/step 40/)
    run.kill('SIGTERM')
    expect((await run.ended).stderr).to.match(/^zmpirun: SIGTERM: .*\nzmpirun: the state is saved/)
  })

  it('ends with npm, although it has got another signal long before', async () => {
    const run = start(idle)
    process.kill(await launcherOf(run), 'SIGUSR2')
    await run.until(/SIGUSR2/)
    await pause(3 * ENOUGH)
    run.kill('SIGTERM')
    expect((await run.ended).stderr).to.include('zmpirun: SIGTERM')
  })

  it('goes on under nohup after a SIGHUP that ends npm and its shell', async () => {
    const run = start(idle, { before: 'exec 0>/dev/null', around: ['setsid'] })
    const launcher = await launcherOf(run)
    process.kill(-run.pid, 'SIGHUP')
    await expectToGoOn(run, launcher)
  })

  it('goes on if the script has put it in the background', async () => {
    const run = start(idle, { rest: '& until [ -e end ]; do sleep 0.05; done' })
    const launcher = await launcherOf(run)
    writeFileSync(join(cwd, 'end'), '')
    await expectToGoOn(run, launcher)
  })

  const user = process.getuid?.() === 0 ? [] : ['--user', '--map-root-user']
  for (const [what, options] of [
    ['container', { around: ['unshare', ...user, '--pid', '--fork', '--mount-proc'] }],
    ['job of Slurm', { before: 'export SLURM_TASK_PID=$$' }],
  ] satisfies [string, Surroundings][])
    it(`warns that the state would not be saved if npm is the first process of a ${what}`, async () => {
      const saving = await start(['-n', '2', program('resumed.mjs'), '10'], options).ended
      expect(saving.stderr).to.match(new RegExp(`^zmpirun: warning: .* npm ends this ${what} .*/zmpirun instead\n$`))
      expect((await start(['-n', '1', 'true'], options).ended).stderr).to.equal('')
    })
})
