import { spawn } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, readdirSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { expect } from 'chai'
import { describeSlurm, example, program, zmpirun, type RigJob } from './rig.ts'
import { expectLines, WHOLE_SUITE } from './whole-suite.ts'

const RING = program('ring.mjs')
const ALLOCATION = ['-N3', '--ntasks-per-node=2']

/** zmpirun in an allocation of three nodes with two tasks each; it runs on this machine, which is none of them. */
function allocated(...words: readonly string[]): string[] {
  return ['salloc', '-Q', ...ALLOCATION, ...zmpirun(...words)]
}

describeSlurm('zmpirun in a job of Slurm', (rig) => {
  async function succeed(words: readonly string[]): Promise<RigJob> {
    const job = rig.command(words)
    expect(await job.ended, job.stdout + job.stderr).to.equal(0)
    expect(await rig.hosts.leftovers()).to.deep.equal([])
    return job
  }

  it('starts a rank for each task, and says where the hosts come from', async () => {
    const job = await succeed(allocated('--display-map', RING))
    expect(job.stderr).to.match(/^hosts: job \d+ of Slurm\nrank {2}host {2}core {2}program\n0 {5}h1 /)
  })

  for (const { name, words, lines } of WHOLE_SUITE)
    it(`passes ${name}`, async () => {
      const job = await succeed(allocated(...words))
      expectLines(job.stdout, lines)
    })

  it('runs on a part of the nodes, in the order in which it is named', async () => {
    const job = await succeed(allocated('-H', 'h3,h2:1', RING))
    expect(job.lines.slice(1).map((line) => line.split(' ')[2])).to.deep.equal(['h3', 'h3', 'h2'])
  })

  it('shares the processors of the job with its other steps', async () => {
    const busy = `srun ${ALLOCATION.join(' ')} sleep 100 & until [ "$(squeue -hs | wc -l)" = 1 ]; do sleep 0.1; done`
    const script = `${busy}; "$@"; status=$?; scancel $SLURM_JOB_ID; wait; exit $status`
    const job = await succeed(['salloc', '-Q', ...ALLOCATION, 'sh', '-c', script, 'sh', ...zmpirun(RING)])
    expect(job.lines[0]).to.equal('[0] P0P1P2P3P4P5')
  })

  it('starts one rank on each node if the user asked for nodes only', async () => {
    const job = await succeed(['salloc', '-Q', '-N3', ...zmpirun(RING)])
    expect(job.lines[0]).to.equal('[0] P0P1P2')
  })

  it('replaces each rank of a started pool on its own node', async () => {
    const job = await succeed(['salloc', '-Q', '-N3', process.execPath, program('started-pool.mjs')])
    expect(job.stdout).to.equal('done\n')
    expect(job.stderr).not.to.include('warning')
  })

  it('gives ranks their PATH under --export=NONE', async () => {
    const job = await succeed([
      ...['salloc', '-Q', '-N3', 'env', 'SLURM_EXPORT_ENV=NONE'],
      ...zmpirun('/bin/sh', '-c', 'echo "PATH=$PATH"'),
    ])
    expect(new Set(job.lines.map((line) => line.slice(4)))).to.deep.equal(new Set([`PATH=${process.env['PATH']}`]))
  })

  it('warns if several of them fill the same node', async () => {
    const script = '"$@" & "$@" & wait'
    const job = await succeed(['salloc', '-Q', ...ALLOCATION, 'sh', '-c', script, 'sh', ...zmpirun('-n', '2', RING)])
    expect(job.stderr).to.match(/^zmpirun: warning: another zmpirun of this job of Slurm has ranks on h1, too: /m)
  })

  it('brings all output, line by line', async () => {
    const job = await succeed(allocated('/bin/sh', '-c', 'seq -f "%050.0f" 20000'))
    const expected = Array.from({ length: 20_000 }, (_, line) => String(line + 1).padStart(50, '0')).join('\n')
    for (const rank of [0, 1, 2, 3, 4, 5]) {
      const lines = job.stdout.split('\n').filter((line) => line.startsWith(`[${rank}] `))
      expect(lines.map((line) => line.slice(4)).join('\n') === expected).to.equal(true)
    }
  })

  it('needs srun', async () => {
    const [file = '', ...words] = zmpirun(RING)
    const job = rig.command(['salloc', '-Q', ...ALLOCATION, '/usr/bin/env', 'PATH=/nowhere', file, ...words])
    expect(await job.ended).to.equal(69)
    expect(job.stderr).to.match(/^zmpirun: hosts h1, h2, h3 could not be used: scontrol is not in PATH\n/)
    expect(job.stderr).to.include("next: add Slurm's commands to PATH")
  })

  it('tells which node cannot be used, before anything runs', async () => {
    const { onlyHere } = rig.hosts
    mkdirSync(join(onlyHere, 'work'), { recursive: true })
    const job = rig.command(allocated('--wdir', join(onlyHere, 'work'), '-H', 'h2', RING))
    expect(await job.ended).to.equal(69)
    expect(job.stdout).to.equal('')
    expect(job.stderr).to.match(/^zmpirun: host h2 could not be used: --wdir .*\/work: not a directory\n/)
    expect(await rig.hosts.leftovers()).to.deep.equal([])
  })

  it('does not start more ranks than there are tasks, or elsewhere than in the job', async () => {
    const many = rig.command(allocated('-n', '7', RING))
    expect(await many.ended).to.equal(2)
    expect(many.stderr).to.match(/^zmpirun: 7 ranks, but in job \d+ of Slurm 3 hosts have 6 slots: lower -n/)
    const elsewhere = rig.command(allocated('-H', 'h1,h9', RING))
    expect(await elsewhere.ended).to.equal(2)
    expect(elsewhere.stderr).to.match(/^zmpirun: h9 is not in job \d+ of Slurm, which has h1, h2, h3: /)
  })

  for (const [shell, command] of [
    ['salloc', 'salloc -Q -N2 -w h1,h2 --ntasks-per-node=2 --cpus-per-task=2'],
    ['srun --pty', 'srun -N2 -w h1,h2 --ntasks-per-node=2 --pty sh'],
  ] as const)
    it(`starts a rank for each task from the shell of ${shell}`, async () => {
      const terminal = spawn('script', ['-qec', command, '/dev/null'], {
        env: { ...process.env, ...rig.slurm.environment, SHELL: '/bin/sh' },
        stdio: ['pipe', 'pipe', 'inherit'],
      })
      terminal.stdin.end(`'${zmpirun('--dry-run', 'true').join("' '")}'; exit\n`)
      const text = (await terminal.stdout.toArray()).join('')
      const hosts = [...text.matchAll(/^\d+ +(h\d) +any +true/gm)].map(([, host]) => host)
      expect(hosts, text).to.deep.equal(['h1', 'h1', 'h2', 'h2'])
    })

  it('refuses a heterogeneous job, and says how its ranks are started', async () => {
    const job = rig.command(['salloc', '-Q', '-N1', '-n2', ':', '-N1', '-n1', ...zmpirun(RING)])
    expect(await job.ended).to.equal(2)
    expect(job.stdout).to.equal('')
    expect(job.stderr).to.match(/^zmpirun: job \d+ of Slurm is heterogeneous, .* srun --het-group=0-1 --mpi=pmi2 node/)
  })

  describe('leaves nothing and says why', () => {
    async function met(...words: readonly string[]): Promise<RigJob> {
      const job = rig.command(allocated(...words, program('wait.mjs'), 'busy'))
      await job.until('met', 6)
      return job
    }

    /** Kills the processes on a host whose command line fits. */
    function kill(host: number, pattern: RegExp): void {
      const victims = rig.hosts.processes().filter((process) => process.host === host && pattern.test(process.command))
      expect(victims).to.not.have.length(0)
      for (const { pid } of victims) process.kill(pid, 'SIGKILL')
    }

    it('when the job is cancelled', async () => {
      const job = await met()
      rig.slurm.cancelAll()
      expect(await job.ended).to.equal(143)
      expect(job.stderr).to.equal('zmpirun: SIGTERM: the ranks have 5 s to end\n')
      expect(await rig.hosts.leftovers()).to.deep.equal([])
    })

    it('when zmpirun is killed', async () => {
      const job = await met()
      kill(0, /zmpirun\.js/)
      await job.ended
      expect(await rig.hosts.leftovers()).to.deep.equal([])
      while (rig.slurm.ask('squeue', '--noheader', '--steps') !== '') await pause(50)
    })

    it('when an agent is killed', async () => {
      const job = await met()
      kill(2, /agent-main\.js/)
      expect(await job.ended).to.equal(69)
      expect(job.stderr).to.match(/^zmpirun: host h2 was lost: /)
      expect(job.stderr.match(/zmpirun:/g)).to.have.length(1)
      expect(await rig.hosts.leftovers()).to.deep.equal([])
    })
  })

  /** The srun of the agents. Its helper, of the same group, ends their step when it is gone. */
  const srun = () => rig.hosts.processes().find(({ host, command }) => host === 0 && command.startsWith('srun '))?.pid

  it('leaves nothing when srun is killed, whose helper has Slurm kill all that could clean up', async () => {
    const job = rig.command(allocated(program('wait.mjs'), 'busy'))
    await job.until('met', 6)
    // Else one of them might be quicker than Slurm.
    for (const { host, pid, command } of rig.hosts.processes())
      if (host > 0 && /agent-main\.js|zmpi-reaper/.test(command)) process.kill(pid, 'SIGSTOP')
    process.kill(srun() ?? 0, 'SIGKILL')
    expect(await job.ended).to.equal(69)
    expect(job.stderr).to.match(/^zmpirun: host h\d was lost: the connection to its agent has ended/)
    expect(job.stderr.match(/zmpirun:/g)).to.have.length(1)
    expect(await rig.hosts.leftovers()).to.deep.equal([])
  })

  it('does not need srun any more when its agents run', async () => {
    const job = rig.command(allocated(program('until.mjs')))
    await job.until('met', 6)
    process.kill(-(srun() ?? 0), 'SIGKILL')
    job.child.stdin?.end('go\n')
    expect(await job.ended, job.stderr).to.equal(0)
    expect(await rig.hosts.leftovers()).to.deep.equal([])
  })

  it('goes on after Slurm has suspended the job for longer than the lease', async () => {
    const job = rig.command(allocated('--lease', '2', program('until.mjs')))
    await job.until('met', 6)
    // Slurm stops the processes up to 2 s after the command.
    const script = 'job=$(squeue -h -o %i) && scontrol suspend $job && sleep 6 && scontrol resume $job'
    const suspension = rig.command(['sh', '-c', script])
    expect(await suspension.ended, job.stderr + suspension.stderr).to.equal(0)
    job.child.stdin?.end('go\n')
    expect(await job.ended, job.stderr).to.equal(0)
  })

  describe('by the example for sbatch', () => {
    interface Submitted {
      readonly job: string
      readonly project: string
      readonly output: () => string
    }

    /** Submits the example from a project. */
    async function submit(words: readonly string[], options: readonly string[] = []): Promise<Submitted> {
      const project = mkdtempSync(join(rig.hosts.directory, 'project'))
      const bin = join(project, 'node_modules', '.bin')
      mkdirSync(bin, { recursive: true })
      symlinkSync(zmpirun()[1] ?? '', join(bin, 'zmpirun'))
      const file = join(project, 'output')
      const common = ['--parsable', '--chdir', project, '--output', file]
      const sbatch = rig.command(['sbatch', ...common, ...options, example('clusters/zmpi.sbatch'), ...words])
      expect(await sbatch.ended, sbatch.stderr).to.equal(0)
      return { job: sbatch.stdout.trim(), project, output: () => (existsSync(file) ? readFileSync(file, 'utf8') : '') }
    }

    /** Waits until the job has printed so many lines with this text. */
    async function until({ job, output }: Submitted, text: string, lines: number): Promise<void> {
      while (output().split(text).length <= lines) {
        expect(rig.slurm.isActive(job), output()).to.equal(true)
        await pause(50)
      }
    }

    it('starts the ranks of its own node itself, and those of the others by srun', async () => {
      const { job, output } = await submit([RING])
      await rig.slurm.ended(job)
      expect(output())
        .to.include('[0] P0P1P2P3P4P5\n')
        .and.match(/^hosts: job \d+ of Slurm\n/)
      for (const [rank, host] of [1, 1, 2, 2, 3, 3].entries())
        expect(output()).to.include(`[${rank}] on h${host} sum 15 last 299999 neighbours 2\n`)
      expect(await rig.hosts.leftovers()).to.deep.equal([])
    })

    for (const [how, options, end] of [
      ['is cancelled', [], (job: string) => rig.slurm.ask('scancel', job)],
      ['is requeued', ['--requeue'], (job: string) => rig.slurm.ask('scontrol', 'requeue', job)],
      [
        'has reached its time limit',
        ['--time=5'],
        (job: string) => rig.slurm.ask('scontrol', 'update', `JobId=${job}`, 'EndTime=now+1'),
      ],
    ] as const)
      it(`lets the ranks of all nodes save their work when it ${how}`, async () => {
        const submitted = await submit([program('save.mjs')], options)
        await until(submitted, 'met', 6)
        end(submitted.job)
        await until(submitted, 'SIGTERM', 1)
        expect(await rig.hosts.leftovers()).to.deep.equal([])
        const saved = readdirSync(submitted.project).filter((name) => name.startsWith('saved'))
        expect(saved, submitted.output()).to.have.length(6)
      }).timeout(180_000)

    it('says what each rank is doing when it is asked by scancel, and goes on', async () => {
      const submitted = await submit([program('wait.mjs')])
      await until(submitted, 'met', 6)
      rig.slurm.ask('scancel', '--signal=QUIT', submitted.job)
      await until(submitted, 'waits in', 1)
      rig.slurm.ask('scancel', submitted.job)
      await rig.slurm.ended(submitted.job)
      expect(submitted.output().match(/^zmpirun: .*/gm)).to.deep.equal([
        'zmpirun: the ranks:',
        'zmpirun: SIGTERM: the ranks have 5 s to end',
      ])
      expect(await rig.hosts.leftovers()).to.deep.equal([])
    })
  })

  // At the end: Slurm does not get over it quickly.
  describe('when a node has gone', () => {
    before(() => rig.slurm.killNode(3))

    it('names it', async () => {
      const job = rig.command(allocated(RING))
      expect(await job.ended, job.stderr).to.equal(69)
      expect(job.stdout).to.equal('')
      expect(job.stderr).to.match(/^zmpirun: host h3 could not be used: Slurm cannot start its agent: /)
      expect(await rig.hosts.leftovers()).to.deep.equal([])
    })
  })
})
