import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect } from 'chai'
import { warningOfScratch } from '../../src/bootstrap/condor.ts'
import { asRanks, program as directProgram } from '../direct/launched.ts'
import { program, zmpirun } from '../support/zmpirun.ts'

describe('a job of HTCondor', () => {
  let cwd = ''
  beforeEach(() => (cwd = mkdtempSync(join(tmpdir(), 'zmpi-condor-'))))
  afterEach(() => rmSync(cwd, { recursive: true }))

  /** The variables of a job whose ClassAd has these lines. Its slot has one of 64 cores. */
  function inJob(...lines: string[]): Record<string, string> {
    const [job, slot] = [join(cwd, '.job.ad'), join(cwd, '.machine.ad')]
    writeFileSync(job, `${lines.join('\n')}\n`)
    writeFileSync(slot, 'DetectedCpus = 64\nCpusUsage = 7.5\nCpus = 1\nTotalCpus = 64.0\n')
    return { _CONDOR_JOB_AD: job, _CONDOR_MACHINE_AD: slot, _CONDOR_SCRATCH_DIR: cwd }
  }

  it('has a rank for each core of its slot @more', async () => {
    expect((await zmpirun(['sh', '-c', 'echo $ZMPI_SIZE'], { env: inJob() })).stdout).to.equal('1\n')
  })

  it('has a state of its own, and warns if an eviction would lose it @more', async () => {
    for (const index of [0, 12]) {
      const { stderr } = await zmpirun(['-n', '2', program('resumed.mjs'), '3'], {
        cwd,
        env: inJob(`ProcId = ${index}`),
      })
      expect(stderr).to.match(/^zmpirun: warning: HTCondor removes .* = ON_EXIT_OR_EVICT\n$/)
    }
    expect(readdirSync(cwd)).to.include.members(['resumed.mjs_3.state', 'resumed.mjs_3@12.state'])
  })

  const [AT_EVICTION, AT_CHECKPOINT] = ['WhenToTransferOutput = "ON_EXIT_OR_EVICT"', 'SuccessCheckpointExitCode = 110']
  for (const [isKept, directory, ...lines] of [
    [true, 'state', AT_EVICTION, 'TransferOutput = "result.txt, state"'],
    [true, 'out/state', AT_EVICTION, 'TransferOutput = "out"'],
    [true, 'state', AT_CHECKPOINT, 'TransferCheckpoint = "state"'],
    [true, 'state', AT_CHECKPOINT, 'TransferOutput = "state"'],
    [true, '../home/state'],
    [false, 'state', AT_EVICTION],
    [false, 'state', AT_EVICTION, 'TransferOutput = ""'],
    [false, 'state2', AT_EVICTION, 'TransferOutput = "state"'],
    [false, 'state', 'WhenToTransferOutput = "ON_EXIT"', 'TransferOutput = "state"'],
  ] as const)
    it(`${isKept ? 'keeps' : 'loses'} ${directory} with ${lines.join(' and ') || 'a shared file system'}`, () => {
      expect(warningOfScratch(inJob(...lines), join(cwd, directory)) === undefined).to.equal(isKept)
    })

  describe('in the parallel universe @more', function () {
    this.timeout(120_000)

    function run(variables: Record<string, string>): ReturnType<typeof asRanks> {
      // The number of the job decides on the ports.
      const job = inJob(`ClusterId = ${process.pid}`, 'AllRemoteHosts = "slot1_8@localhost,slot1@second"')
      const common = { ...job, _CONDOR_NPROCS: '2', ...variables }
      return asRanks(2, [directProgram('ring.mjs', 'rig')], (rank) => ({ ...common, _CONDOR_PROCNO: String(rank) }))
    }

    it('meets on the host of its first slot', async () => {
      const [first] = await run({ ZMPI_SECRET: 'correct horse battery staple' })
      expect(first?.stdout, first?.stderr).to.match(/^P0P1\n/)
    })

    it('asks for a secret in a file', async () => {
      for (const { stderr } of await run({})) expect(stderr).to.include('environment = ZMPI_SECRET_FILE=secret')
    })
  })
})
