import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Writable } from 'node:stream'
import { expect } from 'chai'
import { exitStatus, type FailureCause } from '../../../src/launcher/ending.ts'
import type { JobRuns } from '../../../src/launcher/looks.ts'
import { listenToSignals } from '../../../src/launcher/launch-job.ts'
import { thisMachine } from '../../../src/launcher/machine.ts'
import { parseCommandLine } from '../../../src/launcher/options.ts'
import { planJob } from '../../../src/launcher/plan.ts'
import { runAgain } from '../../../src/launcher/restarts.ts'

const killed: FailureCause = { kind: 'process', rank: 1, end: { code: undefined, signal: 'SIGKILL' } }
const moved: FailureCause = { kind: 'moved' }
const loss = (host: string): FailureCause => ({
  kind: 'hosts',
  failures: [{ host, isLost: true, reason: 'it has been silent', words: [], login: [] }],
})

/** One run of a job: what happens in it, and how it ends. */
type Play = (runs: JobRuns) => FailureCause | undefined

describe('the runs of a job', () => {
  it('end with the status of a signal that comes between two of them', () => {
    const statuses: number[] = []
    const stop = listenToSignals(
      () => undefined,
      (status) => statuses.push(status),
    )
    process.listeners('SIGTERM').at(-1)?.('SIGTERM')
    stop()
    expect(statuses).to.deep.equal([143])
  })

  let directory = ''
  let hostfile = ''
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'zmpi-runs-'))
    hostfile = join(directory, 'hosts')
    writeFileSync(join(directory, 'a.js'), '')
  })
  after(() => rmSync(directory, { recursive: true }))

  /** Plays these runs. Returns the exit status, the hosts of the ranks in each run, and what zmpirun has said. */
  async function play(
    line: string,
    ...plays: readonly Play[]
  ): Promise<{ status: number; hosts: string[]; said: string }> {
    const words = [...line.split(' '), 'a.js']
    const command = parseCommandLine(words, { environment: {}, workingDirectory: directory })
    if (command.type !== 'run') throw new Error('no job')
    const hosts: string[] = []
    let said = ''
    const stderr = new Writable({
      write(chunk: Buffer, _, done) {
        said += chunk.toString()
        done()
      },
    })
    const request = {
      options: { ...command.options, lease: 0 },
      plan: planJob(command.options, thisMachine(), {}),
      environment: {},
      targets: { stdout: stderr, stderr, shared: true },
      input: undefined,
    }
    const left = [...plays]
    const { exitCode } = await runAgain(
      request,
      ({ plan }, runs) => {
        hosts.push(plan.placements.map(({ host }) => host.name).join(' '))
        const failure = left.shift()?.(runs)
        runs.goOn(failure)
        return Promise.resolve({ exitCode: exitStatus(failure), failure, lastLines: [], ranks: [] })
      },
      () => {},
    )
    expect(left).to.have.lengthOf(0)
    return { status: exitCode, hosts, said }
  }

  /** Saves the state of a step, and fails. */
  const reaches =
    (step: number, failure = killed): Play =>
    (runs) => {
      runs.step = Math.max(runs.step, step)
      return failure
    }

  it('are as many as --restarts allows without a saved state of a later step between them', async () => {
    const { status, said } = await play('-n 2 --restarts 2', ...[1, 2, 3, 3, 3].map((step) => reaches(step)))
    expect(status).to.equal(137)
    expect(said.match(/restart . of 2/g)).to.deep.equal(['1', '1', '1', '2'].map((count) => `restart ${count} of 2`))
  })

  it('do not count for --restarts if the job moves', async () => {
    const { status } = await play(
      '-n 2 --restarts 1',
      reaches(5),
      () => moved,
      () => moved,
      reaches(6),
      () => undefined,
    )
    expect(status).to.equal(0)
  })

  it('end with abort(), a signal, or an error that would come back', async () => {
    const abort: FailureCause = { kind: 'abort', rank: 0, code: 9, reason: undefined }
    expect((await play('-n 2 --restarts 5', () => abort)).status).to.equal(9)
    const stopped: Play = (runs) => {
      runs.stop()
      return killed
    }
    expect((await play('-n 2 --restarts 5', stopped)).status).to.equal(137)
    const hopeless: Play = (runs) => {
      runs.isHopeless = true
      return killed
    }
    expect((await play('-n 2 --restarts 5', hopeless)).status).to.equal(137)
  })

  it('use spare hosts after a loss, and end with 69 if there is no room', async () => {
    const plays = [() => loss('a'), () => loss('c')]
    const { status, hosts, said } = await play('-n 2:4 --restarts 5 -H a:2,b:2,c:2', ...plays, () => loss('b'))
    expect(hosts).to.deep.equal(['a a b b', 'b b c c', 'b b'])
    expect(status).to.equal(69)
    expect(said).to.match(/restart 1 of 5: 4 ranks on b, c\n.*restart 2 of 5: 2 ranks on b\n.*too few for 2 ranks\n$/)
  })

  it('end with 69 and a next step if the last host leaves', async () => {
    const { status, said } = await play('-n 1:2 -H a:2', (runs) => {
      runs.leave('a')
      return moved
    })
    expect(status).to.equal(69)
    expect(said).to.match(/^zmpirun: host a leaves the job/)
    expect(said).to.match(/without a, the hosts have 0 slots, too few for 1 rank\n.*the state is saved.*enough hosts/)
  })

  it('say nothing of hosts that leave a job that is being ended', async () => {
    const { said } = await play('-n 1:2 -H a:2', (runs) => {
      runs.stop()
      runs.leave('a')
      return { kind: 'interrupted', signal: 'SIGTERM' }
    })
    expect(said).to.equal('')
  })

  it('follow the hostfile, in which a mistake changes nothing', async () => {
    writeFileSync(hostfile, 'a slots=2\n')
    const edit =
      (text: string, moves: boolean): Play =>
      (runs) => {
        expect(runs.moves()).to.equal(false)
        writeFileSync(hostfile, text)
        expect(runs.moves()).to.equal(moves)
        return moves ? moved : killed
      }
    const { status, hosts, said } = await play(
      `-n 2:8 --restarts 9 --hostfile ${hostfile}`,
      edit('a slots=2\nb slots=1\n', true),
      edit('a slots=2\nb slots=x\n', false),
      edit('# the same\na slots=2\nb slots=1\n', false),
      edit('b slots=4\n', true),
      (runs) => {
        runs.leave('b')
        expect(runs.moves()).to.equal(true)
        return moved
      },
    )
    expect(hosts).to.deep.equal(['a a', 'a a b', 'a a b', 'a a b', 'b b b b'])
    expect(status).to.equal(69)
    expect(said)
      .to.include('moves: 3 ranks on a, b\n')
      .and.match(/warning: .*hosts:2: slots "x"/)
  })
})
