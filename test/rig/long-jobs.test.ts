import { existsSync, mkdirSync, readFileSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { expect } from 'chai'
import { program } from '../support/zmpirun.ts'
import { describeRig, describeSlurm, zmpirun, type RigJob } from './rig.ts'

const HOSTS = ['-H', 'h1:2,h2:2,h3:2']
const RESUMED = program('resumed.mjs')

describeRig('a job on three hosts that keeps its state', (rig) => {
  let count = 0
  let expected: string | undefined
  const resultOf = ({ stdout }: RigJob): string | undefined => /result .*/.exec(stdout)?.[0]

  /** Starts a job that goes on for some seconds, and waits until it has saved its state several times. */
  async function started(...words: readonly string[]): Promise<RigJob> {
    const options = ['-n', '2:6', '--lease', '1', '-x', `STATE=${join(rig.hosts.directory, `state${count++}`)}`]
    const job = rig.run([...options, ...words, RESUMED, '600', 'slow', '0.2'])
    await job.until('step 100', 1)
    return job
  }

  /** All steps were done once, on whatever hosts. */
  async function expectWell(job: RigJob): Promise<void> {
    expect(await job.ended, job.stderr).to.equal(0)
    expect(resultOf(job)).to.equal(expected)
    expect(await rig.hosts.leftovers()).to.deep.equal([])
  }

  before(async () => {
    const alone = rig.command(zmpirun('-n', '1', RESUMED, '600'), { STATE: join(rig.hosts.directory, 'alone') })
    await alone.ended
    expected = resultOf(alone)
    expect(expected).to.match(/result \d+ \d+/)
  })

  it('goes on without a lost host', async () => {
    const job = await started('--restarts', '1', ...HOSTS)
    rig.hosts.cut(3, true)
    try {
      await expectWell(job)
    } finally {
      rig.hosts.cut(3, false)
    }
    expect(job.stderr).to.include('host h3 was lost').and.include('restart 1 of 1: 4 ranks on h1, h2\n')
    expect(job.stderr).to.match(/goes on from step [1-9]\d+; the state is in /)
  })

  it('leaves a host whose agent gets SIGTERM', async () => {
    const job = await started(...HOSTS)
    const agent = rig.hosts.processes().find(({ host, command }) => host === 2 && command.includes('agent-main.js'))
    process.kill(agent?.pid ?? 0, 'SIGTERM')
    await expectWell(job)
    expect(job.stderr).to.include('moves: 4 ranks on h1, h3\n').and.not.include('restart')
  })

  /** The processes of the job on a host, with its agent last. */
  function processesOn(number: number): readonly number[] {
    const all = rig.hosts.processes().filter(({ host }) => host === number)
    const named = (text: string): number[] => all.filter(({ command }) => command.includes(text)).map(({ pid }) => pid)
    return [...named('resumed.mjs'), ...named('agent-main.js')]
  }

  for (const signals of [['SIGTERM'], ['SIGTERM', 'SIGHUP']] as const)
    it(`leaves a host that shuts down, by ${signals.join(' and ')} to its ranks and its agent`, async () => {
      const job = await started(...HOSTS)
      for (const pid of processesOn(2)) for (const signal of signals) process.kill(pid, signal)
      await expectWell(job)
      expect(job.stderr).to.include('moves: 4 ranks on h1, h3\n').and.not.include('restart')
    })

  it('saves and ends if only a rank gets SIGTERM', async () => {
    const job = await started(...HOSTS)
    process.kill(processesOn(2)[0] as number, 'SIGTERM')
    expect(await job.ended, job.stderr).to.equal(143)
    expect(job.stderr).to.include('the state is saved in')
  })

  it('follows its hostfile', async () => {
    const hostfile = join(rig.hosts.directory, 'hosts')
    writeFileSync(hostfile, 'h1 slots=2\n')
    const job = await started('--hostfile', hostfile)
    writeFileSync(hostfile, 'h1 slots=2\nh2 slots=2\n')
    await job.until('moves: 4 ranks on h1, h2', 1, 'stderr')
    writeFileSync(hostfile, 'h1 slots=2\nh2 slots=two\n')
    await job.until('warning: ', 1, 'stderr')
    writeFileSync(hostfile, 'h3 slots=2\n')
    await expectWell(job)
    expect(job.stderr).to.include('moves: 2 ranks on h3\n')
  })
})

describeSlurm('a job of Slurm that keeps its state', (rig) => {
  it('saves at SIGUSR1, and goes on when it is queued again, by the script of docs/long-jobs.md', async () => {
    const project = join(rig.hosts.directory, 'project')
    const bin = join(project, 'node_modules', '.bin')
    mkdirSync(bin, { recursive: true })
    symlinkSync(zmpirun()[1] ?? '', join(bin, 'zmpirun'))
    const page = readFileSync(fileURLToPath(new URL('../../../docs/long-jobs.md', import.meta.url)), 'utf8')
    const [, script = ''] = /```sh\n(#!\/bin\/bash\n#SBATCH .*?)```/s.exec(page) ?? []
    const ours = script.replace('--ntasks=64', '--ntasks=6').replace('sim.ts', `'${RESUMED}' 1500 slow 1000`)
    writeFileSync(join(project, 'job'), ours)
    const output = join(project, 'output')
    const sbatch = rig.command(['sbatch', '--parsable', '--chdir', project, '--output', output, join(project, 'job')])
    expect(await sbatch.ended, sbatch.stderr).to.equal(0)
    const job = sbatch.stdout.trim()
    const text = (): string => (existsSync(output) ? readFileSync(output, 'utf8') : '')
    while (!text().includes('step 100\n') && rig.slurm.isActive(job)) await pause(100)
    // As before the time limit. The first version is that of step 0.
    rig.slurm.ask('scancel', '--batch', '--signal=USR1', job)
    const files = (): string[] => readdirSync(join(project, 'resumed.mjs_1500_slow_1000.state'))
    while (!files().some((name) => /^2-.*complete$/.test(name)) && rig.slurm.isActive(job)) await pause(100)
    expect(text()).not.to.match(/Debugger|result|warning: at SIGTERM/)
    rig.slurm.ask('scontrol', 'requeue', job)
    await rig.slurm.ended(job)
    const alone = rig.command(zmpirun('-n', '1', RESUMED, '1500'), { STATE: join(project, 'alone') })
    await alone.ended
    expect(text()).to.match(
      /the state is saved in .*; the same command goes on from step (\d+)\n[^]*goes on from step \1;/,
    )
    expect(text()).to.include(/result .*/.exec(alone.stdout)?.[0])
  })
})
