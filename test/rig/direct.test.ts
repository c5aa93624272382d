/** Ranks that srun or mpiexec itself starts on three hosts: nobody has called zmpirun. */
import { expect } from 'chai'
import { mkdtempSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { program as directProgram } from '../direct/launched.ts'
import { describeSlurm, program } from './rig.ts'
import { expectLines, WHOLE_SUITE } from './whole-suite.ts'

const NODE = process.execPath
/** mpiexec runs what it is given, so the programs get zmpirun's loader by hand. */
const TYPES = fileURLToPath(new URL('../../src/typescript/loader.js', import.meta.url))
const THREE = ['-N3', '--ntasks-per-node=2', '--cpus-per-task=1', '-l']
const SECRET = { ZMPI_SECRET: 'correct horse battery staple' }

describeSlurm('three hosts, without zmpirun', (rig) => {
  const all = JSON.stringify(WHOLE_SUITE.map(({ words }) => words))
  const launchers: [string, string[], () => string[], Record<string, string>?][] = [
    ['srun --mpi=pmi2', ['srun', '-Q', '--mpi=pmi2', ...THREE], () => []],
    ['srun without PMI, but with a secret', ['srun', '-Q', '--mpi=none', ...THREE], () => [], SECRET],
    ['mpiexec', ['mpiexec.hydra', '-l', '-n', '6', '-hosts', 'h1:2,h2:2,h3:2', '-iface'], () => [rig.hosts.bridge]],
  ]
  for (const [title, words, more, environment] of launchers)
    it(`pass the whole suite under ${title}`, async () => {
      const job = rig.command([...words, ...more(), NODE, '--import', TYPES, program('in-turn.mjs'), all], {
        HYDRA_LAUNCHER_EXTRA_ARGS: rig.hosts.sshArguments,
        ZMPI_JOB_DIR: join(rig.hosts.directory, 'types'),
        ...environment,
      })
      expect(await job.ended, job.stderr).to.equal(0)
      expect(job.stderr).to.equal('')
      for (const { lines } of WHOLE_SUITE) expectLines(job.stdout, lines)
      expect(await rig.hosts.leftovers()).to.deep.equal([])
    })

  it('take the first network of rank 0 under PMI, whichever answers first', async () => {
    const job = rig.command(['srun', '-Q', '--mpi=pmi2', ...THREE, NODE, program('until.mjs')])
    await job.until('met', 6)
    const doors = [2, 3].flatMap((host) => rig.hosts.doors(host))
    job.child.stdin?.end('go\n')
    expect(await job.ended, job.stderr).to.equal(0)
    const addresses = doors.flatMap((door) => /^tcp (.*):\d+$/.exec(door)?.[1] ?? [])
    expect(new Set(addresses)).to.deep.equal(new Set([2, 3].map((host) => rig.hosts.address(host))))
  })

  it('report the error of rank 0, although srun kills it when another rank has ended', async () => {
    const srun = ['srun', '-Q', '--mpi=pmi2', '--kill-on-bad-exit', ...THREE]
    const job = rig.command([...srun, NODE, directProgram('throws.mjs'), 'busy', '0'])
    expect(await job.ended, job.stderr).not.to.equal(0)
    expect(job.stderr).to.match(/^0: zmpi: rank 0 on h1 .*\n.*\n0:   \| Error: the pump is dry$/m)
    expect(await rig.hosts.leftovers()).to.deep.equal([])
  })

  it('save their work on all nodes when the job is cancelled, also in a listener of once', async () => {
    const directory = mkdtempSync(join(rig.hosts.directory, 'saves-'))
    const srun = ['srun', '-Q', '--mpi=pmi2', '--job-name=saves', `--chdir=${directory}`, ...THREE]
    const job = rig.command([...srun, NODE, program('save.mjs'), 'once'])
    await job.until('met', 6)
    rig.slurm.ask('scancel', '--name=saves')
    await job.ended
    expect(await rig.hosts.leftovers()).to.deep.equal([])
    expect(readdirSync(directory), job.stderr).to.have.length(6)
  })

  for (const [title, mpi, environment] of [
    ['PMI', '--mpi=pmi2', {}],
    ['a secret', '--mpi=none', SECRET],
  ] as const)
    it(`are one job when they are components of a heterogeneous one, with ${title}`, async () => {
      const srun = ['srun', '--het-group=0,1', mpi, '-l', NODE, program('ring.mjs')]
      const components = ['-N1', '-n2', '-w', 'h1', ':', '-N2', '-n3', '-w', 'h2,h3']
      const job = rig.command(['salloc', '-Q', ...components, ...srun], environment)
      expect(await job.ended, job.stderr).to.equal(0)
      const lines = [1, 1, 2, 2, 3].map(
        (host, rank) => `${rank} on h${host} sum 10 last 299999 neighbours ${host === 3 ? 1 : 2}`,
      )
      expectLines(job.stdout, ['0 P0P1P2P3P4', ...lines])
      expect(await rig.hosts.leftovers()).to.deep.equal([])
    })
})
