import { execFileSync, spawnSync } from 'node:child_process'
import { expect } from 'chai'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import {
  hasExternalLauncher,
  srunCommand,
  srunEnvironment,
  sweepCommand,
} from '../../../../src/launcher/remote/starters.ts'

describe('srunCommand', () => {
  let directory = ''
  before(() => (directory = mkdtempSync(join(tmpdir(), `zmpi it's "a" $b `))))
  after(() => rmSync(directory, { recursive: true }))

  it('asks for one task on each node, beside other steps, bound to no core', () => {
    const words = srunCommand(['n1', 'n3'], { node: '/node', script: '/agent.js' }, false)
    expect(words[0]).to.equal('srun')
    expect(words).to.include.members(['--nodes=2', '--ntasks=2', '--ntasks-per-node=1', '--nodelist=n1,n3'])
    expect(words).to.include.members(['--overlap', '--mpi=none', '--cpu-bind=none', '--kill-on-bad-exit=0'])
  })

  it('may use all that the job has on a node', () => {
    const words = (isExternal: boolean) => srunCommand(['n1'], { node: '/node', script: '/agent.js' }, isExternal)
    expect(words(false)).to.include.members(['--overlap', '--mem=0']).and.not.include('--external-launcher')
    expect(words(true)).to.include('--external-launcher').and.not.include('--overlap')
  })

  it('knows the versions of Slurm that have a step for external launchers', () => {
    const known = ['slurm-wlm 22.05.8', 'slurm 23.02.7', 'slurm 23.11.0', 'slurm 24.05.1-site', 'slurm 25.11.6', '']
    expect(known.map(hasExternalLauncher)).to.deep.equal([false, false, true, true, true, false])
  })

  it('removes what is left in the same way, and nothing else', () => {
    const words = sweepCommand(['n1', 'n3'], ['/tmp/zmpi-abcdef', '/tmp/zmpi-ghijkl'], false)
    expect(words).to.include.members(['srun', '--nodelist=n1,n3', '--overlap', '--mpi=none'])
    expect(words.slice(-5)).to.deep.equal(['/bin/rm', '-rf', '--', '/tmp/zmpi-abcdef', '/tmp/zmpi-ghijkl'])
  })

  /** What a task of that srun runs. */
  const task = (node: string, script: string) => srunCommand(['n1'], { node, script }, false).slice(-3)

  it('runs the agent, whatever its path holds, and tells it what its node is called', () => {
    const script = join(directory, 'agent.cjs')
    writeFileSync(script, 'process.stdout.write(JSON.stringify(process.argv.slice(1)))')
    const [file = '', ...words] = task(process.execPath, script)
    const said = execFileSync(file, words, { encoding: 'utf8', env: { SLURMD_NODENAME: 'n1' } })
    expect(JSON.parse(said)).to.deep.equal([script, 'n1'])
  })

  it('leaves the variables of the job as they are', () => {
    const script = join(directory, 'variables.cjs')
    writeFileSync(script, 'const { host, node, agent } = process.env; console.log(host, node, agent)')
    const [file = '', ...words] = task(process.execPath, script)
    const env = { SLURMD_NODENAME: 'n1', host: 'database', node: 'leaf', agent: 'greedy' }
    expect(execFileSync(file, words, { encoding: 'utf8', env })).to.equal('database leaf greedy\n')
  })

  it('says on which node something is missing', () => {
    for (const [node, script, message] of [
      ['/nowhere/node', '/agent.js', /^zmpi on n1: node not found \(PATH=\/none\)\n$/],
      [process.execPath, join(directory, 'gone.js'), /^zmpi on n1: this host has no .*gone\.js: install zmpi/],
    ] as const) {
      const [file = '', ...words] = task(node, script)
      const { stderr } = spawnSync(file, words, { encoding: 'utf8', env: { SLURMD_NODENAME: 'n1', PATH: '/none' } })
      expect(stderr).to.match(message)
    }
  })
})

describe('srunEnvironment', () => {
  it('leaves out how the tasks of the job were asked for, and nothing else', () => {
    const kept = {
      PATH: '/bin',
      SLURM_JOB_ID: '5',
      SLURM_CONF: '/c',
      SLURM_JOB_NODELIST: 'n1',
      SLURM_GPUS_ON_NODE: '2',
      SLURM_EXPORT_ENV: 'ALL',
    }
    const dropped = {
      SLURM_CPUS_PER_TASK: '4',
      SRUN_CPUS_PER_TASK: '4',
      SLURM_EXACT: '1',
      SLURM_CPU_BIND: 'cores',
      SLURM_CPU_BIND_TYPE: 'cores',
      SLURM_DISTRIBUTION: 'cyclic',
      SLURM_NTASKS_PER_NODE: '2',
      SLURM_LABELIO: '1',
      SLURM_STDINMODE: 'none',
      SLURM_HOSTFILE: '/h',
      SLURM_TRES_PER_TASK: 'cpu:2',
      SLURM_GPUS: '4',
      SLURM_GPUS_PER_TASK: '1',
      SLURM_MEM_PER_CPU: '100',
    }
    expect(srunEnvironment({ ...kept, ...dropped })).to.deep.equal(kept)
  })
})
