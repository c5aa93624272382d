import { expect } from 'chai'
import {
  arrayIndexOf,
  readEnvironment,
  writeEnvironment,
  type RankEnvironment,
} from '../../../src/protocol/environment.ts'

const RANK: RankEnvironment = {
  rank: 3,
  size: 8,
  localRank: 1,
  localSize: 4,
  neighbours: [2, 3, 6, 7],
  job: 2 ** 31 - 1,
  directory: '/tmp/a directory/job',
  controlFd: 3,
  controlPath: '/tmp/a directory/job/control',
  segment: '/proc/1/fd/5',
  transport: 'shm',
  logLevel: 'debug',
  isReplacement: false,
}

describe('environment', () => {
  it('reads what it wrote, among other variables', () => {
    expect(readEnvironment({ PATH: '/bin', ...writeEnvironment(RANK) })).to.deep.equal(RANK)
  })

  it('leaves nothing of a job on several hosts to one on one host, which a rank of it has started', () => {
    const variables = { ...writeEnvironment(RANK), ...writeEnvironment({ ...RANK, size: 4, neighbours: [0, 1, 2, 3] }) }
    expect(readEnvironment(variables)?.neighbours).to.deep.equal([0, 1, 2, 3])
  })

  it('reads rank 0 too', () => {
    expect(readEnvironment(writeEnvironment({ ...RANK, rank: 0, localRank: 0 }))).to.include({ rank: 0, localRank: 0 })
  })

  it('tells when no zmpirun started the process', () => {
    expect(readEnvironment({ PATH: '/bin', OMPI_COMM_WORLD_RANK: '1' })).to.equal(undefined)
  })

  it('falls back to every transport and to warnings', () => {
    const { ZMPI_TRANSPORT: _transport, ZMPI_LOG_LEVEL: _level, ...rest } = writeEnvironment(RANK)
    expect(readEnvironment(rest)).to.include({ transport: 'auto', logLevel: 'warn' })
  })

  for (const [name, value] of [
    ['ZMPI_RANK', 'one'],
    ['ZMPI_RANK', '-1'],
    ['ZMPI_SIZE', ''],
    ['ZMPI_SIZE', '2.5'],
    ['ZMPI_JOB', undefined],
    ['ZMPI_CONTROL_FD', 'NaN'],
  ] as const)
    it(`names ${name} when it is ${JSON.stringify(value)}`, () => {
      expect(() => readEnvironment({ ...writeEnvironment(RANK), [name]: value })).to.throw(
        `environment variable ${name} is ${JSON.stringify(value)}`,
      )
    })
})

describe('the index of a job in an array', () => {
  for (const [what, environment, index] of [
    ['the first job of an array of Slurm', { SLURM_ARRAY_TASK_ID: '0' }, '0'],
    ['a job of an array of PBS', { PBS_ARRAY_INDEX: '12' }, '12'],
    ['a pod of an Indexed Job', { JOB_COMPLETION_INDEX: '3' }, '3'],
    ['the first pod, which may be rank 0 of all pods', { JOB_COMPLETION_INDEX: '0' }, undefined],
    ['a single job of Grid Engine', { SGE_TASK_ID: 'undefined' }, undefined],
    ['a single job of LSF', { LSB_JOBINDEX: '0' }, undefined],
    ['a value that would be a path', { SLURM_ARRAY_TASK_ID: '../1' }, undefined],
  ] as const)
    it(`is ${index} for ${what}`, () => expect(arrayIndexOf(environment)).to.equal(index))
})
