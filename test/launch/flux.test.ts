import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect } from 'chai'
import { parseResources } from '../../src/launcher/flux.ts'
import { program, Run, zmpirun, type RunOptions } from '../support/zmpirun.ts'

/** The answer of `flux resource R`. Each group has brokers, and the cores of each of them. */
function resourcesOf(nodelist: readonly string[], ...groups: (readonly [string, string])[]): string {
  const R_lite = groups.map(([rank, core]) => ({ rank, children: { core } }))
  return JSON.stringify({ version: 1, execution: { R_lite, nodelist } })
}

describe('the resources of Flux', () => {
  it('name the hosts by ascending broker, also if one is down', () => {
    expect(parseResources(resourcesOf(['n[09-10]', 'gpu'], ['2,11', '0-3,8'], ['[10]', '5']))).to.deep.equal([
      { name: 'n09', slots: 5, broker: 2 },
      { name: 'n10', slots: 1, broker: 10 },
      { name: 'gpu', slots: 5, broker: 11 },
    ])
  })

  it('count the cores of a host once, if it has several brokers', () => {
    expect(parseResources(resourcesOf(['h[1,1,1]'], ['0-2', '0-1']))).to.deep.equal([
      { name: 'h1', slots: 2, broker: 0 },
    ])
  })
})

/** Plays Flux on this machine. */
const FLUX = `#!/bin/sh
  case $1 in
    getattr) echo "$OWNER" ;;
    resource) echo "$RESOURCES" ;;
    exec) export BROKER="$2"; shift 3; exec "$@" ;;
  esac`

describe('zmpirun in a job of Flux @more', () => {
  let cwd = ''
  beforeEach(() => {
    cwd = mkdtempSync(join(tmpdir(), 'zmpi-flux-'))
    writeFileSync(join(cwd, 'flux'), FLUX, { mode: 0o755 })
  })
  afterEach(() => rmSync(cwd, { recursive: true }))

  function inJob(variables: Record<string, string> = {}): RunOptions {
    const RESOURCES = resourcesOf(['localhost', 'far'], ['0', '0'], ['3', '0-1'])
    const job = { FLUX_URI: 'local:///played', FLUX_ENCLOSING_ID: 'f7', OWNER: String(process.getuid?.()), RESOURCES }
    return { cwd, env: { ...job, PATH: `${cwd}:${process.env['PATH']}`, ...variables } }
  }
  const LOOPBACK = ['--interface', '127.0.0.0/8']
  const SHOW_BROKER = [...LOOPBACK, '--label', 'sh', '-c', 'echo "by$BROKER"']

  it('starts a rank for each core, by the broker of its host', async () => {
    const { stdout, stderr } = await zmpirun(SHOW_BROKER, inJob())
    expect(stdout.trim().split('\n'), stderr).to.have.members(['[0] by', '[1] by--rank=3', '[2] by--rank=3'])
  })

  it('reaches named hosts by ssh, unless --launcher flux is given', async () => {
    writeFileSync(join(cwd, 'ssh'), '#!/bin/sh\necho "Permission denied (publickey)."; exit 255', { mode: 0o755 })
    const words = ['-H', 'far:1', ...SHOW_BROKER]
    expect((await zmpirun(words, inJob())).stderr).to.include('next: let Flux start the ranks: --launcher flux')
    expect((await zmpirun(['--launcher', 'flux', ...words], inJob())).stdout).to.equal('[0] by--rank=3\n')
  })

  for (const [where, variables] of [
    ['in the instance of the whole cluster', { OWNER: '4242' }],
    ['as a task of flux run', { FLUX_JOB_ID: 'f8' }],
  ] as const)
    it(`takes no other hosts ${where}`, async () => {
      const { stdout, stderr } = await zmpirun(['--dry-run', 'true'], inJob(variables))
      expect(stdout + stderr)
        .to.match(/^rank/)
        .and.not.match(/\bfar\b|warning/)
      const refused = await zmpirun(['--launcher', 'flux', 'true'], inJob(variables))
      expect([refused.code, refused.stderr].join()).to.match(/^2,.* flux alloc/)
    })

  it('warns and stays on this machine if Flux does not answer', async () => {
    const { code, stderr } = await zmpirun(['/bin/true'], inJob({ PATH: join(cwd, 'none') }))
    expect(code).to.equal(0)
    expect(stderr).to.include('(flux is not in PATH), so all ranks run on this machine')
  })

  it('lets all ranks end in order if a broker sends SIGTERM to its agent', async () => {
    const text = `import { world } from 'zmpi'
      process.once('SIGTERM', () => process.exit(void console.log('in order')))
      setInterval(() => {}, 1000)
      await world.barrier()
      if (world.rank === 1) process.kill(process.ppid, 'SIGTERM')`
    writeFileSync(join(cwd, 'ends.mjs'), text)
    const { code, stdout } = await zmpirun([...LOOPBACK, 'ends.mjs'], inJob())
    expect([code, stdout.match(/in order/g)?.length]).to.deep.equal([143, 3])
  })

  for (const target of ['zmpirun', 'a rank'])
    it(`saves the state if SIGALRM tells ${target} of the time limit`, async () => {
      const job = new Run([...LOOPBACK, program('resumed.mjs'), 'Infinity', 'slow', '1000'], inJob())
      const [, rank] = await job.until(/pid of rank 0: (\d+)[^]*step 10/)
      process.kill(target === 'zmpirun' ? job.pid : Number(rank), 'SIGALRM')
      const { code, stderr } = await job.ended
      expect(code).to.equal(142)
      expect(stderr).to.match(/the same command goes on from step \d\d/)
    })

  it('warns once if flux run has started it several times', async () => {
    const asTask = async (FLUX_TASK_RANK: string): Promise<string> =>
      (await zmpirun(['true'], inJob({ FLUX_JOB_ID: 'f8', FLUX_TASK_RANK }))).stderr
    expect(await asTask('0')).to.equal('')
    expect(await asTask('1')).to.include('several times, and each runs a job of its own')
  })
})
