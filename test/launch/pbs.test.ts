import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect } from 'chai'
import { zmpirun, type RunResult } from '../support/zmpirun.ts'

/** Plays PBS on this machine. A task has a session of its own and no input, and it writes to the job's output, not to its starter. */
const TMRSH = `#!/bin/sh
  shift
  stat -c %a "$PBS_O_WORKDIR"/.zmpi-* > "$0.mode"
  eval "$BEFORE_TASK"
  exec setsid --wait "$@" < /dev/null > "$0.output" 2>&1`

describe('zmpirun in a job of PBS @more', () => {
  let cwd = ''
  /** The user has submitted the job here. */
  let home = ''

  beforeEach(() => {
    cwd = mkdtempSync(join(tmpdir(), 'zmpi-pbs-'))
    home = join(cwd, "ada's $project")
    mkdirSync(home)
    writeFileSync(join(cwd, 'pbs_tmrsh'), TMRSH, { mode: 0o755 })
    writeFileSync(join(cwd, 'nodes'), 'localhost\nfar\n')
  })
  afterEach(() => rmSync(cwd, { recursive: true }))

  function run(words: readonly string[], variables: Record<string, string> = {}): Promise<RunResult> {
    const job = { PBS_JOBID: '7.head', PBS_NODEFILE: join(cwd, 'nodes'), PBS_O_WORKDIR: home }
    const env = { ...job, PATH: `${cwd}:${process.env['PATH']}`, ...variables }
    return zmpirun(['--interface', '127.0.0.0/8', ...words], { cwd, env })
  }

  it('hands the keys over in a private file, which is gone when the ranks start', async () => {
    const script = 'echo "mode $(cat pbs_tmrsh.mode), files: $(ls -A "$PBS_O_WORKDIR")."'
    const { code, stdout, stderr } = await run(['--launcher', 'pbs', 'sh', '-c', script])
    expect(code, stderr).to.equal(0)
    expect(stdout.match(/mode 600, files: \./g)).to.have.length(2)
  })

  for (const [kind, words] of [
    ['a Node program', ['session.mjs']],
    ['any other program', ['env', process.execPath, 'session.mjs']],
  ] as const)
    it(`keeps ${kind} in the session that PBS counts and suspends, as the leader of a group`, async () => {
      const text = `import { readFileSync } from 'node:fs'
        const fieldsOf = (pid) => readFileSync('/proc/' + pid + '/stat', 'utf8').split(') ')[1].split(' ')
        const [, parent, group, session] = fieldsOf('self')
        console.log('leads', Number(group) === process.pid, 'stays', session === fieldsOf(parent)[3])`
      writeFileSync(join(cwd, 'session.mjs'), text)
      const { stdout, stderr } = await run(['--launcher', 'pbs', ...words])
      expect(stdout.match(/leads true stays true/g), stdout + stderr).to.have.length(2)
    })

  it('lets ranks survive the SIGQUIT that asks for their table', async () => {
    writeFileSync(join(cwd, 'quit.mjs'), "process.kill(process.pid, 'SIGQUIT')")
    expect(await run(['--launcher', 'pbs', 'quit.mjs'])).to.include({ code: 0 })
  })

  it('leaves no keys behind if PBS refuses the task', async () => {
    const { code, stderr } = await run(['--launcher', 'pbs', 'true'], { BEFORE_TASK: 'echo tm_init failed; exit 255' })
    expect(code).to.equal(69)
    expect(stderr).to.include('host far could not be used: tm_init failed').and.include('pbs_tmrsh far true')
    expect(readdirSync(home)).to.deep.equal([])
  })

  it('says what to do if the hosts do not share the directory', async () => {
    const { code, stderr } = await run(['--launcher', 'pbs', 'true'], { BEFORE_TASK: 'rm "$PBS_O_WORKDIR"/.zmpi-*' })
    expect(code).to.equal(69)
    expect(stderr).to.include('next: read the line that begins with "zmpi on"')
    expect(readFileSync(join(cwd, 'pbs_tmrsh.output'), 'utf8')).to.match(/^zmpi on far: .* set PBS_O_WORKDIR to a/)
  })

  it('says what to do if it cannot write to the directory', async () => {
    const { code, stderr } = await run(['--launcher', 'pbs', 'true'], { PBS_O_WORKDIR: join(home, 'gone') })
    expect(code).to.equal(69)
    expect(stderr).to.include('gone: ENOENT').and.include('next: set PBS_O_WORKDIR to a')
  })

  it('refuses a file system that would let others read the keys', async () => {
    const ignoresModes = `const fs = require('node:fs')
      const { openSync } = fs
      fs.openSync = (path, ...more) => {
        const file = openSync(path, ...more)
        if (String(path).startsWith(process.env.PBS_O_WORKDIR)) fs.fchmodSync(file, 0o644)
        return file
      }
      require('node:module').syncBuiltinESMExports()`
    writeFileSync(join(cwd, 'modes.cjs'), ignoresModes)
    const NODE_OPTIONS = `--require=${JSON.stringify(join(cwd, 'modes.cjs'))}`
    const { code, stderr } = await run(['--launcher', 'pbs', 'true'], { NODE_OPTIONS })
    expect(code).to.equal(69)
    expect(stderr).to.include('others could read it')
    expect(readdirSync(home)).to.deep.equal([])
  })

  it('names --launcher pbs if a host refuses ssh', async () => {
    writeFileSync(join(cwd, 'ssh'), '#!/bin/sh\necho "Permission denied (publickey)."; exit 255', { mode: 0o755 })
    expect((await run(['true'])).stderr).to.include('next: let PBS start the ranks: --launcher pbs')
  })
})
