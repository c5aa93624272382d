import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect } from 'chai'
import type { Machine } from '../../../src/launcher/machine.ts'
import { parseCommandLine } from '../../../src/launcher/options.ts'
import { planJob } from '../../../src/launcher/plan.ts'
import { UsageError } from '../../../src/launcher/option-table.ts'

const limits = { descriptors: 1024, openDescriptors: 20, threads: Infinity, bytes: Infinity }
const machine: Machine = { name: 'box', user: 'anna', addresses: [], parallelism: 2, cores: [0, 1], limits }

describe('planJob', () => {
  let directory = ''
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'zmpi plan '))
    writeFileSync(join(directory, 'a.js'), '')
    writeFileSync(join(directory, 'b.ts'), '')
    writeFileSync(join(directory, 'hosts'), 'localhost slots=3\n')
    writeFileSync(join(directory, 'bad'), 'localhost\nlocalhost slots=x\n')
  })
  after(() => rmSync(directory, { recursive: true }))

  const plan = (line: string, environment: NodeJS.ProcessEnv = {}) => {
    const words = line.split(' ').map((word) => word.replace('DIR', directory))
    const command = parseCommandLine(words, { environment: {}, workingDirectory: directory })
    if (command.type !== 'run') throw new Error('no job')
    return planJob(command.options, machine, environment)
  }

  it('takes the number of ranks from the cores, --host, --hostfile or ZMPI_HOSTFILE, in this order from the last', () => {
    const environment = { ZMPI_HOSTFILE: join(directory, 'hosts') }
    expect(plan('a.js').placements).to.have.lengthOf(2)
    expect(plan('a.js', environment).placements).to.have.lengthOf(3)
    expect(plan('--hostfile DIR/hosts a.js').placements).to.have.lengthOf(3)
    expect(plan('-H localhost:5 a.js', environment).placements).to.have.lengthOf(5)
  })

  it('names mpiprocs if a job of PBS has too few slots', () => {
    const environment = { PBS_JOBID: '7.head', PBS_NODEFILE: join(directory, 'nodes') }
    writeFileSync(environment.PBS_NODEFILE, 'box\n')
    expect(plan('-n 2 a.js', environment).warnings.join()).to.include('mpiprocs gives the slots')
    writeFileSync(environment.PBS_NODEFILE, 'box\nfar\n')
    expect(() => plan('-n 4 a.js', environment)).to.throw(UsageError, 'mpiprocs gives the slots')
  })

  it('gives all programs the first algorithms that one of them forces, and warns', () => {
    const own = '--oversubscribe -n 1 a.js : -n 2 -x ZMPI_ALGORITHM=allreduce=blocks b.ts'
    expect(plan(own).warnings.join()).to.include('is not set on rank 0, but "allreduce=blocks" on ranks 1–2')
    expect(plan(own).variables).to.deep.equal({ ZMPI_ALGORITHM: 'allreduce=blocks' })
    expect(plan(own, { ZMPI_ALGORITHM: 'allreduce=linear' }).variables).to.deep.equal({
      ZMPI_ALGORITHM: 'allreduce=linear',
    })
    expect(plan(own, { ZMPI_ALGORITHM: 'allreduce=blocks' }).warnings.join()).not.to.include('ZMPI_ALGORITHM')
  })

  it('resolves each program of the line', () => {
    expect(plan('-n 1 a.js : -n 2 b.ts').programs.map(({ kind }) => kind)).to.deep.equal(['javascript', 'typescript'])
  })

  const refusals: [string, RegExp][] = [
    ['-n 2 --stdin 2 a.js', /^--stdin 2: must be a rank from 0 to 1, all or none$/],
    ['--launcher slurm a.js', /^--launcher slurm: this is no job of Slurm; get one first: salloc -n 4 zmpirun/],
    ['--launcher pbs a.js', /^--launcher pbs: this is no job of PBS; submit one: qsub -l select/],
    ['--launcher qrsh a.js', /^--launcher qrsh: this is no parallel job of Grid Engine; submit one: qsub -pe/],
    [
      '-n 400 a.js',
      /^400 ranks on this machine need 1253 descriptors in the process that starts them, and the limit is 1024: .*ulimit -n 1253/,
    ],
    ['-n 2 -H far a.js', /^2 ranks, but far has 1 slot: lower -n/],
    ['-H far,near --transport shm a.js', /^--transport shm: the ranks are on several hosts/],
    ['--hostfile DIR/none a.js', /^--hostfile .*none: ENOENT: no such file/],
    ['--hostfile DIR a.js', /^--hostfile .*: EISDIR: .* directory/],
    ['--hostfile DIR/bad a.js', /bad:2: slots "x": must be/],
    ['-n 1 a.js : -n 1 c.js', /^program c\.js not found/],
    ['--max-old-space-size 500 a.js', /; if 500 is the value of --max-old-space-size, write --max-old-space-size=500$/],
    ['--unhandled-rejections strict -n 2 a.js', /^program strict not found: .* write --unhandled-rejections=strict$/],
    ['--cpu-prof --cpu-prof-dir ./ a.js', /: it is a directory; if \.\/ is the value of --cpu-prof-dir, write /],
    ['--redirect-warnings ./hosts a.js', /: it is not executable .* write --redirect-warnings=\.\/hosts$/],
    // These words are no values.
    ['--enable-source-maps c.js 5', /^(?!.*the value of)program c\.js not found/],
    ['--enable-source-maps zzz', /^program zzz not found: it is not in PATH$/],
    ['--enable-source-maps -n 2 zzz a.js', /^program zzz not found: it is not in PATH$/],
    ['--no-warnings 4 a.js', /; for 4 ranks write -n 4$/],
    ['--cpu-prof-dir=. zzz a.js', /^program zzz not found: it is not in PATH$/],
  ]
  for (const [line, message] of refusals)
    it(`refuses ${line}`, () => {
      expect(() => plan(line)).to.throw(UsageError, message)
    })

  it('gives each host that --ppn ranks which it names', () => {
    expect(plan('--ppn 2 -H a,b a.js').placements.map(({ host }) => host.name)).to.deep.equal(['a', 'a', 'b', 'b'])
  })

  it('says how to write more slots', () => {
    expect(() => plan('-n 4 -H a a.js')).to.throw(UsageError, 'write how many fit (a:4)')
  })

  it('reads the variables of ranks before anything starts', () => {
    for (const ZMPI_BUFFER of ['64MB', '64m', '67108864', '', '1e6'])
      expect(plan('a.js', { ZMPI_BUFFER }).placements).to.have.lengthOf(2)
    expect(() => plan('a.js', { ZMPI_BUFFER: 'much' })).to.throw(UsageError, 'ZMPI_BUFFER is "much"; legal: a number')
    expect(plan('a.js', { ZMPI_ALGORITHM: 'allreduce=ring' }).placements).to.have.lengthOf(2)
    expect(() => plan('a.js', { ZMPI_ALGORITHM: 'allreduce=rng' })).to.throw(
      UsageError,
      'ZMPI_ALGORITHM: no algorithm for allreduce is called "rng"; there is shared, linear, blocks',
    )
    expect(() => plan('-x ZMPI_SPIN=-1 a.js')).to.throw(UsageError, 'ZMPI_SPIN is "-1"; legal: a number')
  })

  it('takes port and interface from the hostfile, unless the command line has them', () => {
    writeFileSync(join(directory, 'ports'), 'a port=2222 ifname=eth0\nb port=2222\n')
    expect(plan('--hostfile DIR/ports a.js').network).to.deep.equal({ interface: 'eth0', sshArguments: '-p 2222' })
    expect(plan('--hostfile DIR/ports --ssh-args -v --interface ib0 a.js').network).to.deep.equal({
      interface: 'ib0',
      sshArguments: '-v',
    })
    writeFileSync(join(directory, 'ports'), 'a port=2222\nb port=22\n')
    expect(() => plan('--hostfile DIR/ports a.js')).to.throw(UsageError, '2222, 22; write them to ~/.ssh/config')
  })

  it('names the variable when it leads to no hostfile', () => {
    expect(() => plan('a.js', { ZMPI_HOSTFILE: '/nowhere' })).to.throw(
      UsageError,
      'ZMPI_HOSTFILE /nowhere: ENOENT: no such file',
    )
  })

  describe('in a job of Slurm', () => {
    const SLURM = { SLURM_JOB_ID: '5', SLURM_JOB_NODELIST: 'h[1-3]', SLURM_TASKS_PER_NODE: '2(x3)', SLURM_NTASKS: '6' }
    const summary = (line: string, environment: NodeJS.ProcessEnv = SLURM) => {
      const { placements, launcher, origin } = plan(line, environment)
      return [launcher, origin, placements.map(({ host }) => `${host.name}${host.isLocal ? '!' : ''}`).join(' ')]
    }

    it('places a rank for each task, by srun', () => {
      expect(summary('a.js')).to.deep.equal(['slurm', 'job 5 of Slurm', 'h1 h1 h2 h2 h3 h3'])
    })

    it('starts the ranks of its own node itself', () => {
      expect(summary('-n 4 a.js', { ...SLURM, SLURMD_NODENAME: 'h2' })[2]).to.equal('h1 h1 h2! h2!')
    })

    it('takes a part of the nodes', () => {
      expect(summary('-H h3,h1:1 a.js')).to.deep.equal(['slurm', 'a part of job 5 of Slurm', 'h3 h3 h1'])
      expect(() => plan('-H h9 a.js', SLURM)).to.throw(UsageError, 'h9 is not in job 5 of Slurm')
    })

    it('reaches the nodes, and other hosts, by ssh where that is asked for', () => {
      expect(summary('--launcher ssh a.js')).to.deep.equal(['ssh', 'job 5 of Slurm', 'h1 h1 h2 h2 h3 h3'])
      expect(summary('--launcher ssh -H h9 a.js')).to.deep.equal(['ssh', undefined, 'h9'])
    })

    it('runs here where that is asked for', () => {
      expect(summary('--launcher local a.js')).to.deep.equal(['local', undefined, 'box! box!'])
    })

    it('says how many slots there are', () => {
      expect(() => plan('-n 7 a.js', SLURM)).to.throw(
        UsageError,
        '7 ranks, but in job 5 of Slurm 3 hosts have 6 slots: lower -n',
      )
    })
  })

  it('takes the hosts of PBS, which ssh reaches, unless the user names others', () => {
    writeFileSync(join(directory, 'nodes'), 'n1\nn1\nn2\n')
    const environment = { PBS_JOBID: '7', PBS_NODEFILE: join(directory, 'nodes') }
    const { placements, launcher, origin } = plan('a.js', environment)
    expect([launcher, origin, placements.map(({ host }) => host.name).join(' ')]).to.deep.equal([
      'ssh',
      'job 7 of PBS',
      'n1 n1 n2',
    ])
    expect(plan('-H far a.js', environment).origin).to.equal(undefined)
    expect(() => plan('a.js', { PBS_JOBID: '7', PBS_NODEFILE: '/gone' })).to.throw(
      UsageError,
      'PBS_NODEFILE /gone: ENOENT: no such file',
    )
  })
})
