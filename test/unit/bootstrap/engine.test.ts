import { expect } from 'chai'
import {
  detectEngine,
  firstNode,
  firstPod,
  type Engine,
  type EngineSurroundings,
} from '../../../src/bootstrap/engine.ts'
import { isMpiError } from '../../../src/errors.ts'

const POD_HOSTS = '127.0.0.1\tlocalhost\n10.1.0.7\tring-3.ring.default.svc.cluster.local\tring-3\n'

function detect(environment: NodeJS.ProcessEnv, more: Partial<EngineSurroundings> = {}): Engine | undefined {
  return detectEngine({
    environment,
    isSocket: (fd) => fd === 6,
    hostName: 'ring-3',
    hosts: () => POD_HOSTS,
    temporary: '/tmp',
    user: 1000,
    parent: () => ['node', 'app.mjs'],
    ...more,
  })
}

function refusalOf(environment: NodeJS.ProcessEnv, more?: Partial<EngineSurroundings>): string {
  try {
    detect(environment, more)
  } catch (error) {
    expect(isMpiError(error) && error.code).to.equal('ERR_LAUNCH')
    return (error as Error).message
  }
  throw new Error('was not refused')
}

const HYDRA = { PMI_RANK: '1', PMI_SIZE: '4', PMI_FD: '6', MPI_LOCALRANKID: '1', MPI_LOCALNRANKS: '2' }
const OPEN_MPI = { OMPI_COMM_WORLD_RANK: '2', OMPI_COMM_WORLD_SIZE: '4', PMIX_NAMESPACE: 'prterun-h1-77@1' }
const PRRTE = { PMIX_RANK: '1', PMIX_NAMESPACE: 'prterun-n1-1@1' }
const TORCH = { RANK: '3', WORLD_SIZE: '4', MASTER_ADDR: 'node1', MASTER_PORT: '29500', TORCHELASTIC_RUN_ID: 'run' }
const STEP = { SLURM_JOB_ID: '8', SLURM_STEP_ID: '1', SLURM_PROCID: '5', SLURM_STEP_NUM_TASKS: '6' }
const SLURM = { ...STEP, SLURM_STEP_NODELIST: 'n[001-003,007],gpu1', SLURM_STEP_NUM_NODES: '3' }
const POD = { JOB_COMPLETION_INDEX: '3', ZMPI_SIZE: '4' }
const SECRET = { ZMPI_SECRET: 'correct horse battery staple' }
const text = SECRET.ZMPI_SECRET

describe('flux run and the parallel universe of HTCondor', () => {
  const FLUX = { FLUX_TASK_RANK: '1', FLUX_JOB_SIZE: '4', FLUX_JOB_ID: 'f7', FLUX_JOB_NNODES: '2' }
  const CONDOR = { _CONDOR_PROCNO: '1', _CONDOR_NPROCS: '4' }

  it('join by PMI, or on one host by a file', () => {
    expect(detect({ ...FLUX, ...HYDRA })).to.deep.include({ name: 'flux run (PMI)', place: { rank: 1, size: 4 } })
    expect(detect({ ...FLUX, FLUX_JOB_NNODES: '1' })?.meeting).to.include({ kind: 'file', isLocal: true })
  })

  it('say what to do if the ranks cannot meet', () => {
    expect(refusalOf(FLUX)).to.include('-o pmi=simple')
    expect(refusalOf({ ...CONDOR, ...SECRET })).to.include('ZMPI_RENDEZVOUS=/path')
  })

  it('leave a process alone if the user says so, or if a rank of zmpirun has started it', () => {
    for (const job of [FLUX, CONDOR])
      for (const own of [{ ZMPI_SIZE: '1' }, { ZMPI_SIZE: '2', ZMPI_JOB: '77' }])
        expect(detect({ ...job, ...own })).to.equal(undefined)
  })
})

describe('other launchers', () => {
  const joined: [string, NodeJS.ProcessEnv, Engine['place'], Engine['meeting']][] = [
    ['mpiexec by its descriptor', HYDRA, { rank: 1, size: 4 }, { kind: 'pmi', at: { fd: 6 } }],
    [
      'mpiexec -pmi-port',
      { PMI_PORT: 'node-1:35081', PMI_ID: '2' },
      undefined,
      { kind: 'pmi', at: { host: 'node-1', port: 35081, id: '2' } },
    ],
    [
      'srun --mpi=pmi2, before the step that it is',
      { ...HYDRA, ...SLURM, PMI_JOBID: '8.1' },
      { rank: 1, size: 4 },
      { kind: 'pmi', at: { fd: 6 } },
    ],
    [
      'srun, at the first node of the step',
      { ...SLURM, ...SECRET },
      { rank: 5, size: 6 },
      { kind: 'address', host: 'n001', port: 61449, ports: 8, secret: { text }, isSlurmNode: true },
    ],
    [
      'srun --resv-ports',
      { ...SLURM, ...SECRET, SLURM_STEP_RESV_PORTS: '23001-23002' },
      { rank: 5, size: 6 },
      { kind: 'address', host: 'n001', port: 23001, secret: { text }, isSlurmNode: true },
    ],
    [
      'Open MPI within a step of Slurm, which started its daemon',
      { ...SLURM, SLURM_PROCID: '0', ...OPEN_MPI, ...SECRET, ZMPI_RENDEZVOUS: '[fe80::1]:4000' },
      { rank: 2, size: 4 },
      { kind: 'address', host: 'fe80::1', port: 4000, secret: { text } },
    ],
    [
      'prterun, within a step of Slurm, when told the size and the place',
      { ...SLURM, SLURM_PROCID: '0', ...PRRTE, ZMPI_SIZE: '4', ZMPI_RENDEZVOUS: '/home/me/meet' },
      { rank: 1, size: 4 },
      { kind: 'file', path: '/home/me/meet', isLocal: false },
    ],
    [
      'srun --mpi=pmix, as srun without PMI',
      { ...SLURM, ...SECRET, PMIX_RANK: '5', PMIX_NAMESPACE: 'slurm.pmix.8.1' },
      { rank: 5, size: 6 },
      { kind: 'address', host: 'n001', port: 61449, ports: 8, secret: { text }, isSlurmNode: true },
    ],
    [
      'torchrun, one port above its own',
      { ...TORCH, ZMPI_SECRET_FILE: '/run/secret' },
      { rank: 3, size: 4 },
      { kind: 'address', host: 'node1', port: 29501, ports: 8, isWide: false, secret: { file: '/run/secret' } },
    ],
    [
      'ranks that go without encryption because the user says so',
      { ...TORCH, ZMPI_INSECURE: '1' },
      { rank: 3, size: 4 },
      { kind: 'address', host: 'node1', port: 29501, ports: 8, isWide: false, secret: 'insecure' },
    ],
    [
      'an Indexed Job, at its first pod',
      { ...POD, ...SECRET },
      { rank: 3, size: 4 },
      { kind: 'address', host: 'ring-0.ring.default.svc.cluster.local', port: 55527, secret: { text } },
    ],
    [
      'any of them by a file that the user names',
      { ...TORCH, ZMPI_RENDEZVOUS: '/home/me/meet' },
      { rank: 3, size: 4 },
      { kind: 'file', path: '/home/me/meet', isLocal: false },
    ],
  ]
  for (const [what, environment, place, meeting] of joined)
    it(`joins ${what}`, () => {
      const engine = detect(environment)
      expect(engine?.place).to.deep.equal(place)
      expect(engine?.meeting).to.deep.equal(meeting)
    })

  for (const [what, environment] of [
    ['Open MPI', { ...OPEN_MPI, OMPI_COMM_WORLD_LOCAL_SIZE: '4' }],
    ['torchrun', { ...TORCH, LOCAL_WORLD_SIZE: '4' }],
    ['srun', { ...SLURM, SLURM_STEP_NUM_NODES: '1' }],
  ] as const)
    it(`needs no secret under ${what} on one host, and keeps jobs apart`, () => {
      const meeting = detect(environment)?.meeting
      expect(meeting).to.include({ kind: 'file', isLocal: true })
      const other = detect({
        ...environment,
        PMIX_NAMESPACE: 'x',
        TORCHELASTIC_RUN_ID: 'x',
        SLURM_STEP_ID: '2',
      })?.meeting
      expect(meeting).to.not.deep.equal(other)
    })

  it('joins the ranks of torchrun whatever each host calls rank 0, and however often it has restarted', () => {
    const job = (more: NodeJS.ProcessEnv) => detect({ ...TORCH, ...SECRET, LOCAL_WORLD_SIZE: '2', ...more })?.job
    expect(job({ MASTER_ADDR: 'localhost', TORCHELASTIC_RESTART_COUNT: '1' })).to.equal(job({}))
    expect(job({ TORCHELASTIC_RUN_ID: 'other' })).to.not.equal(job({}))
  })

  it("joins the ranks of Cray's launcher on one host by a file", () => {
    const pals = { PMI_RANK: '1', PMI_SIZE: '4', PMI_LOCAL_SIZE: '4', PALS_APID: 'a' }
    expect(detect(pals)?.meeting).to.include({ kind: 'file', isLocal: true })
    expect(detect(pals)?.meeting).to.not.deep.equal(detect({ ...pals, PALS_APID: 'b' })?.meeting)
  })

  it('knows that only Kubernetes and torchrun keep a log for each host', () => {
    const hasLogs = (environment: NodeJS.ProcessEnv): boolean =>
      detect({ ...environment, ...SECRET })?.hasLogForEachHost === true
    expect([POD, TORCH, SLURM, HYDRA].map(hasLogs)).to.deep.equal([true, true, false, false])
  })

  it('joins pods that have the names of their nodes, as with hostNetwork', () => {
    const environment = { ...POD, ...SECRET, ZMPI_RENDEZVOUS: 'ring-0.ring:55527' }
    const [one, other] = ['gke-pool-x7kq', 'gke-pool-b2lm'].map((hostName) => detect(environment, { hostName }))
    expect(one).to.deep.equal(other)
  })

  it('joins pods whose hostname is their full name', () => {
    const hostName = 'ring-3.ring.default.svc.cluster.local'
    expect(detect({ ...POD, ...SECRET }, { hostName })).to.deep.equal(detect({ ...POD, ...SECRET }))
  })

  for (const [what, environment] of [
    ['nobody', { PATH: '/bin' }],
    ['the shell of sbatch, which is no rank', { SLURM_JOB_ID: '8', SLURM_PROCID: '0', SLURM_NTASKS: '4' }],
    ['variables that mean something else', { WORLD_SIZE: '4' }],
    ['mpiexec -n 1', { PMI_RANK: '0', PMI_SIZE: '1', PMI_FD: '5' }],
    ['srun -n 1', { ...SLURM, SLURM_PROCID: '0', SLURM_STEP_NUM_TASKS: '1' }],
    ['prterun -n 1, when told so', { ...PRRTE, PMIX_RANK: '0', ZMPI_SIZE: '1' }],
    ['a Job of one pod', { JOB_COMPLETION_INDEX: '0', ZMPI_SIZE: '1' }],
    ['a Job of several pods, when told so', { JOB_COMPLETION_INDEX: '3', ZMPI_SIZE: '1' }],
    ['a rank of zmpirun in a pod', { ...POD, ZMPI_JOB: '4711' }],
    ['prterun -n 4, when told so', { ...PRRTE, PMIX_RANK: '3', ZMPI_SIZE: '1' }],
  ] as const)
    it(`is alone under ${what}`, () => {
      expect(detect(environment)).to.equal(undefined)
    })

  const refused: [string, NodeJS.ProcessEnv, RegExp, Partial<EngineSurroundings>?][] = [
    [
      'a wrapper has closed PMI_FD',
      { ...HYDRA, PMI_FD: '9' },
      /rank 1 of 4: descriptor 9.* wrapper \(npx, tsx, nodemon\).*mpiexec -pmi-port/,
    ],
    [
      'there is no PMI_FD',
      { PMI_RANK: '1', PMI_SIZE: '4' },
      /rank 1 of 4: it has handed down no PMI_FD.*ZMPI_RENDEZVOUS/,
    ],
    ['srun gives no PMI and nobody a secret', SLURM, /rank 5 of 6: use "srun --mpi=pmi2".*ZMPI_SECRET/],
    [
      'Open MPI spreads over hosts',
      OPEN_MPI,
      /rank 2 of 4: it does not tell where rank 0 is.*-x ZMPI_RENDEZVOUS=host:port/,
    ],
    ['prterun does not tell its size', PRRTE, /rank 1 by prterun.*zmpirun -n 4.*mpirun of Open MPI.*ZMPI_SIZE/],
    [
      'prterun does not tell where rank 0 is',
      { ...PRRTE, ZMPI_SIZE: '4' },
      /rank 1 of 4: it does not tell where rank 0 is/,
    ],
    ['torchrun comes without a secret', TORCH, /rank 3 of 4: nothing keeps strangers out.*ZMPI_SECRET=\$\(openssl/],
    ['nobody says where', { RANK: '1', WORLD_SIZE: '2' }, /rank 1 of 2: set MASTER_ADDR and MASTER_PORT/],
    ['a Job does not tell its size', { JOB_COMPLETION_INDEX: '0' }, /set ZMPI_SIZE to the completions/],
    [
      'pods have no names',
      { ...POD, ...SECRET },
      /headless Service and spec\.template\.spec\.subdomain/,
      { hosts: () => '10.1.0.7\tring-3\n' },
    ],
    ['a rank is none', { ...TORCH, ...SECRET, RANK: '4' }, /RANK is 4; legal: below WORLD_SIZE, which is 4/],
    [
      'somebody types in the shell of srun --pty',
      { ...SLURM, ...SECRET, SLURM_PROCID: '0', SLURM_PTY_PORT: '4000' },
      /rank 0 of 6: this is the shell of "srun --pty".* "zmpirun -n 6 …"/,
      { parent: () => ['/bin/bash', '-i'] },
    ],
    ['a number is none', { ...TORCH, ...SECRET, WORLD_SIZE: 'four' }, /WORLD_SIZE is "four"; legal: a whole number/],
    [
      'a rendezvous is none',
      { ...TORCH, ...SECRET, ZMPI_RENDEZVOUS: 'node1' },
      /ZMPI_RENDEZVOUS is "node1"; legal: host:port, or \/path/,
    ],
    [
      'a rendezvous is an address without port',
      { ...TORCH, ...SECRET, ZMPI_RENDEZVOUS: '::1' },
      /ZMPI_RENDEZVOUS is "::1"/,
    ],
  ]
  for (const [what, environment, message, surroundings] of refused)
    it(`says what to do when ${what}`, () => {
      expect(refusalOf(environment, surroundings)).to.match(message)
    })

  it('never tells a secret', () => {
    expect(refusalOf({ ...TORCH, ...SECRET, ZMPI_RENDEZVOUS: 'x' })).to.not.include(text)
  })

  for (const [list, first] of [
    ['h1', 'h1'],
    ['h[1-3]', 'h1'],
    ['n[001-003,007],gpu[1-2]-[01-02]', 'n001'],
    ['gpu[2,5-6]-[01-02],n1', 'gpu2-01'],
    ['a,b', 'a'],
  ] as const)
    it(`takes ${first} for the first node of ${list}`, () => {
      expect(firstNode(list)).to.equal(first)
    })

  it('says which list of nodes it cannot read', () => {
    expect(() => firstNode('n[1-x]')).to.throw(/^SLURM_STEP_NODELIST: "n\[1-x\]": \[.*\] is not a list of numbers/)
  })

  it('finds the first pod beside this one', () => {
    expect(firstPod('ring-3', POD_HOSTS)).to.equal('ring-0.ring.default.svc.cluster.local')
    expect(firstPod('ring-3', '10.1.0.7 ring-30.ring ring-30\n')).to.equal(undefined)
  })
})
