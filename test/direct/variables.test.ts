/** Ranks of launchers that speak through variables alone: this test starts the processes as they do. */
import { expect } from 'chai'
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { createServer, type AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { asRanks, program, together } from './launched.ts'

const SECRET = { ZMPI_SECRET: 'correct horse battery staple' }
const RING = [program('ring.mjs', 'rig')]

/** A port that nobody uses at this moment. */
async function freePort(): Promise<number> {
  const server = createServer()
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  const { port } = server.address() as AddressInfo
  await new Promise((resolve) => server.close(resolve))
  return port
}

describe('ranks that know each other by variables @more', function () {
  this.timeout(120_000)
  let port = 0
  beforeEach(async () => (port = await freePort()))

  const torchrun = (rank: number) => ({
    ...{ RANK: String(rank), WORLD_SIZE: '3', LOCAL_RANK: String(rank) },
    ...{ MASTER_ADDR: '127.0.0.1', MASTER_PORT: String(port - 1), TORCHELASTIC_RUN_ID: 'test' },
  })
  const kinds: [string, (rank: number) => Record<string, string>][] = [
    ['torchrun, one host', (rank) => ({ ...torchrun(rank), LOCAL_WORLD_SIZE: '3' })],
    ['torchrun, an address and a secret', (rank) => ({ ...torchrun(rank), ...SECRET })],
    [
      'an Indexed Job with a rendezvous',
      (rank) => ({
        ...{ JOB_COMPLETION_INDEX: String(rank), ZMPI_SIZE: '3', ZMPI_RENDEZVOUS: `localhost:${port}` },
        ...SECRET,
      }),
    ],
    [
      'mpirun of Open MPI with a rendezvous',
      (rank) => ({
        ...{ OMPI_COMM_WORLD_RANK: String(rank), OMPI_COMM_WORLD_SIZE: '3', PMIX_NAMESPACE: 'x' },
        ...{ ZMPI_RENDEZVOUS: `127.0.0.1:${port}`, ...SECRET },
      }),
    ],
  ]
  it('name the limits if one cannot start its proxy', async () => {
    const words = ['prlimit', '--nofile=100', process.execPath, program('few-descriptors.cjs')]
    const [ended] = await together([words], [{ ...torchrun(1), ...SECRET }])
    expect(ended?.stderr).to.match(/as rank 1 of 3, it cannot join the others: its proxy cannot be started.*ulimit -n/)
  })

  for (const [what, variables] of kinds)
    it(`join: ${what}`, async () => {
      const ended = await asRanks(3, RING, variables)
      expect(ended.map(({ code, stderr }) => [code, stderr])).to.deep.equal(Array.from({ length: 3 }, () => [0, '']))
      expect(ended[0]?.stdout).to.match(/^P0P1P2\non \S+ sum 3 last 299999 neighbours 3\n$/)
    })

  it('end although one waits for an item and a lock when it calls finalize()', async () => {
    const words = [program('finalizes-shared.mjs', 'tasks')]
    const ended = await asRanks(2, words, (rank) => ({ ...torchrun(rank), WORLD_SIZE: '2', ...SECRET }))
    expect(ended.map(({ code, stderr }) => [code, stderr])).to.deep.equal(Array.from({ length: 2 }, () => [0, '']))
    expect(ended[0]?.stdout).to.include('early take: ERR_FREED')
  })

  it('all follow ZMPI_ALGORITHM if only some of them have it', async () => {
    const ended = await asRanks(4, [program('sums.mjs', 'launch')], (rank) => ({
      ...{ ...torchrun(rank), WORLD_SIZE: '4', ...SECRET },
      ...(rank >= 2 && { ZMPI_ALGORITHM: 'allreduce=recursive-doubling' }),
    }))
    expect(ended.map(({ code, stdout }) => [code, stdout])).to.deep.equal(Array.from({ length: 4 }, () => [0, '4\n']))
    expect(ended[0]?.stderr).to.match(
      /^zmpi: warning: ZMPI_ALGORITHM is not set on ranks 0–1, but "allreduce=recursive-doubling" on ranks 2–3\. All ranks use "a/,
    )
  })

  it('give rank 0 of a pool the error that has ended another rank', async () => {
    const words = [fileURLToPath(new URL('../tasks/programs/uncaught.js', import.meta.url))]
    const [first] = await asRanks(6, words, (rank) => ({ ...torchrun(rank), WORLD_SIZE: '6', ...SECRET }))
    expect(first, first?.stderr.slice(-2000)).to.include({ code: 0, stdout: 'done\n' })
  })

  it('all end with the code of the one that fails', async () => {
    const ended = await asRanks(3, [program('fail.mjs'), 'exit', '2'], (rank) => ({ ...torchrun(rank), ...SECRET }))
    expect(ended.map(({ code }) => code)).to.deep.equal([3, 3, 3])
    expect(ended[0]?.stderr).to.match(/^zmpi: rank 2 on \S+ \(pid \d+\) exited with code 3\n/)
  })

  describe('under a launcher that kills all as soon as one has failed', () => {
    const strictly = (size: number, words: readonly string[]) =>
      asRanks(size, words, (rank) => ({ ...torchrun(rank), ...SECRET }), true)
    const reportOf = (rank: number): RegExp =>
      new RegExp(
        `^zmpi: rank ${rank} on .* exited with code 1\\n  its last words:\\n  \\| Error: the pump is dry\\n` +
          `  \\| +at check [^]*  next: see /.*throws.mjs:8\\n`,
        'm',
      )

    for (const when of ['busy', 'cleanup'])
      for (const rank of [0, 1])
        it(`report the error of rank ${rank}: ${when}`, async () => {
          const [first] = await strictly(3, [program('throws.mjs'), when, String(rank)])
          expect(first?.stderr).to.match(reportOf(rank))
        })

    it('report the error of a rank before all have come', async () => {
      // The other ranks are never started.
      const [first] = await strictly(1, [program('throws.mjs'), 'early', '0'])
      expect(first?.stderr).to.match(reportOf(0))
    })

    for (const how of ['exit', 'throw'])
      it(`go on without the rank of a pool that ends by ${how}`, async () => {
        const ended = await strictly(3, [program('loses-rank.mjs'), how])
        expect(ended.map(({ code }) => code)).to.deep.equal([0, 0, 0])
        expect(ended[0]?.stdout).to.equal('49\n')
        expect(ended[0]?.stderr).to.match(/^zmpi: rank [12] on .* exited with code [13]; the job goes on without it\n/)
      })
  })

  it('all end with the code of the one that fails in a step of a loop that keeps state', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'zt-'))
    const words = [program('cleans-up.mjs', 'launch'), 'steps', '0', directory]
    const ended = await asRanks(3, words, (rank) => ({ ...torchrun(rank), ...SECRET }))
    const saved = readdirSync(directory).filter((name) => name.endsWith('.complete'))
    rmSync(directory, { recursive: true })
    expect(ended.map(({ code }) => code)).to.deep.equal([1, 1, 1])
    // Only the state before the first step.
    expect(saved).to.have.length(1)
  })

  it('end with 0 if they may fail, also the last one', async () => {
    const ended = await asRanks(3, [program('all-may-fail.mjs')], (rank) => ({ ...torchrun(rank), ...SECRET }))
    expect(ended.map(({ code }) => code)).to.deep.equal([0, 0, 0])
  })

  it('end with 0 if they may fail, also while answers of shared state are on their way', async () => {
    const words = ['--require', program('own-host.cjs', 'tasks'), program('unread-answers.mjs')]
    const ended = await asRanks(3, words, (rank) => ({ ...torchrun(rank), ...SECRET }))
    expect(ended.map(({ code }) => code)).to.deep.equal([0, 0, 0])
  })

  it('lose nothing that they have printed before the job fails', async () => {
    const ended = await asRanks(3, [program('prints-much.mjs')], (rank) => ({ ...torchrun(rank), ...SECRET }))
    expect(ended[1]?.stdout.length).to.equal(2 ** 24)
  })

  it('go on after a signal to all their processes, if they listen to it', async () => {
    const words = ['setsid', '--wait', process.execPath, program('warned.mjs')]
    const ended = await together(
      [words, words, words],
      [0, 1, 2].map((rank) => ({ ...torchrun(rank), ...SECRET })),
    )
    expect(ended).to.deep.equal(Array.from({ length: 3 }, () => ({ code: 0, stdout: '3 warned\n', stderr: '' })))
  })

  describe('that save at a signal get it once, and have time for that', () => {
    const saving = (...words: string[]) =>
      together(
        Array.from({ length: 3 }, () => ['setsid', process.execPath, program('saves-at-signal.mjs'), ...words]),
        [0, 1, 2].map((rank) => ({ ...torchrun(rank), ...SECRET })),
      )

    for (const [signal, code] of Object.entries({ SIGTERM: 143, SIGINT: 130, SIGHUP: 129 }))
      for (const whom of ['all', 'first'])
        it(`if the launcher sends ${signal} to ${whom}`, async () => {
          const ended = await saving(signal, whom)
          expect(ended.map(({ stdout, stderr }) => stdout + stderr)).to.deep.equal(['saved\n', 'saved\n', 'saved\n'])
          expect(ended[0]?.code).to.equal(code)
        })

    it('if another rank fails', async () => {
      const ended = await saving('SIGTERM', 'fails')
      expect(ended.map(({ stdout }) => stdout)).to.deep.equal(['', 'saved\n', 'saved\n'])
    })
  })

  for (const [what, protection] of Object.entries({ 'the same secret': SECRET, 'no secret': { ZMPI_INSECURE: '1' } }))
    it(`do not join a job at the next port, with ${what}`, async () => {
      // Each job may move to the ports that follow its own.
      const job = { WORLD_SIZE: '2', ZMPI_START_TIMEOUT: '6', ...protection }
      const ended = await asRanks(2, RING, (rank) => ({ ...torchrun(rank), ...job, MASTER_PORT: `${port - 1 - rank}` }))
      expect(ended[0]?.stderr).to.include('of 2 ranks these have not come within 6 s: 1')
      expect(ended[1]?.stderr).to.include('was not reached within 6 s')
    })

  it('do not join another job that meets in the same file', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'zt-'))
    const [, second] = await asRanks(2, RING, (rank) => ({
      ...{ OMPI_COMM_WORLD_RANK: String(rank), OMPI_COMM_WORLD_SIZE: '2', PMIX_NAMESPACE: `job of rank ${rank}` },
      ...{ ZMPI_RENDEZVOUS: join(directory, 'meeting'), ZMPI_START_TIMEOUT: rank === 0 ? '12' : '6' },
    }))
    rmSync(directory, { recursive: true })
    expect(second?.stderr).to.include('within 6 s: another job meets there; give each job its own ZMPI_RENDEZVOUS (')
  })

  it('name that other job also if their time for the start ends while it does not answer', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'zt-'))
    const [ended] = await together(
      [[process.execPath, program('silent-job.mjs'), ...RING]],
      [{ OMPI_COMM_WORLD_SIZE: '2', ZMPI_RENDEZVOUS: join(directory, 'meeting') }],
    ).finally(() => rmSync(directory, { recursive: true }))
    expect(ended?.stdout, ended?.stderr).to.include('within 4 s: another job meets there')
  })

  it('meet under srun if the step of another job has their port', async () => {
    const step = { SLURM_STEP_NUM_TASKS: '3', SLURM_STEP_NODELIST: 'localhost', ...SECRET }
    // The port follows from the sum of both numbers, and lies above those that the system hands out. If it is taken, that serves as well.
    const id = 100 + (process.pid % 3000)
    const server = createServer((socket) => socket.destroy())
    await new Promise((resolve) =>
      server
        .on('listening', resolve)
        .on('error', resolve)
        .listen(61_440 + id),
    )
    const ended = await asRanks(3, RING, (rank) => ({
      ...{ ...step, SLURM_JOB_ID: String(id), SLURM_STEP_ID: '0', SLURM_PROCID: String(rank) },
    })).finally(() => server.close())
    expect(ended.map(({ code, stderr }) => [code, stderr])).to.deep.equal(Array.from({ length: 3 }, () => [0, '']))
  })

  it('go on after a scheduler has suspended rank 0 and its proxy for longer than the lease', async () => {
    const words = ['setsid', '--wait', process.execPath, program('suspended.mjs')]
    const job = { ...SECRET, ZMPI_LEASE: '2', JOB_ID: '7', PE_HOSTFILE: '/not/read' }
    const ended = await together(
      [words, words, words],
      [0, 1, 2].map((rank) => ({ ...torchrun(rank), ...job })),
    )
    expect(ended).to.deep.equal(Array.from({ length: 3 }, () => ({ code: 0, stdout: '3 go on\n', stderr: '' })))
  })

  it('have the time of ZMPI_KILL_GRACE to save their state', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'zt-'))
    const job = { ...SECRET, ZMPI_KILL_GRACE: '0.5' }
    const [first] = await asRanks(3, [program('endless-step.mjs'), directory], (rank) => ({
      ...torchrun(rank),
      ...job,
    }))
    rmSync(directory, { recursive: true })
    expect(first?.stderr).to.include('the ranks have 0.5 s to end').and.include('allow more time (ZMPI_KILL_GRACE)')
  })

  it('all end when one is killed', async () => {
    const ended = await asRanks(3, [program('fail.mjs'), 'kill', '0'], (rank) => ({ ...torchrun(rank), ...SECRET }))
    expect(ended.every(({ code }) => code !== 0)).to.equal(true)
    expect(ended[0]?.stderr).to.match(/^zmpi: rank 0 on \S+ \(pid \d+\) was killed/)
  })

  it('all end when a proxy is killed, even if its rank listens to SIGTERM', async () => {
    const ended = await asRanks(3, [program('loses-proxy.mjs'), '1'], (rank) => ({ ...torchrun(rank), ...SECRET }))
    expect(ended.map(({ code }) => code)).to.deep.equal([128, 143, 128])
    expect(ended[0]?.stderr).to.match(/^zmpi: rank 1 on \S+ \(pid \d+\) was killed/)
    expect(ended[1]?.stderr).to.match(/^zmpi: rank 1 on \S+ ends because its proxy \(pid \d+\) is gone; .*\n$/)
  })

  it('end at once when the proxy of rank 0 is killed', async () => {
    const [, other] = await asRanks(3, [program('loses-proxy.mjs'), '0'], (rank) => ({ ...torchrun(rank), ...SECRET }))
    expect(other?.stderr).to.match(/^zmpi: rank 1 on \S+ has lost rank 0/)
    expect(other?.code).to.equal(1)
    // The proxy's own limit is 5 s.
    expect(Number(other?.stdout)).to.be.above(0).and.below(4000)
  })

  it('go on without the rank of a pool that is killed with its proxy', async () => {
    const words = ['setsid', '--wait', process.execPath, program('loses-rank.mjs'), 'kill']
    const [first] = await together(
      [words, words, words],
      [0, 1, 2].map((rank) => ({ ...torchrun(rank), ...SECRET })),
    )
    expect(first).to.include({ code: 0, stdout: '49\n' })
    expect(first?.stderr).to.match(/^zmpi: rank [12] on .* was killed.*; the job goes on without it\n$/)
  })

  it('leave a directory alone that was named as the file where they meet', async () => {
    const above = mkdtempSync(join(tmpdir(), 'zt-'))
    const directory = join(above, 'zmpi-shared')
    mkdirSync(directory)
    writeFileSync(join(directory, 'precious'), '')
    const variables = { OMPI_COMM_WORLD_RANK: '0', OMPI_COMM_WORLD_SIZE: '2', ZMPI_RENDEZVOUS: directory }
    const [ended] = await asRanks(1, RING, () => variables)
    expect(ended?.stderr).to.include(`cannot write ${directory}, where the ranks meet`)
    expect(readdirSync(directory)).to.deep.equal(['precious'])
    rmSync(above, { recursive: true })
  })

  it('are told if they do not see the file where they meet, or lack the interface that was named', async () => {
    const variables = {
      JOB_COMPLETION_INDEX: '1',
      ZMPI_SIZE: '2',
      ZMPI_START_TIMEOUT: '3',
      ZMPI_RENDEZVOUS: '/no/such/file',
    }
    const [alone, unconnected] = await asRanks(2, RING, (index) => ({
      ...variables,
      ZMPI_INTERFACE: index === 0 ? '' : 'ib7',
    }))
    expect(alone?.stderr)
      .to.match(/there is no file \/no\/such\/file.* all hosts must share/)
      .and.not.include('firewall')
    expect(unconnected?.stderr).to.include('there is no ZMPI_INTERFACE ib7; there are ')
  })

  it('are told what to check in Kubernetes if they do not meet', async () => {
    // No name server is asked for a name with so long a part.
    const unknown = `${'x'.repeat(64)}.ring.default.svc.cluster.local`
    const [first, second] = await asRanks(2, RING, (rank) => ({
      ...{ JOB_COMPLETION_INDEX: String(rank), ZMPI_SIZE: '2', ZMPI_START_TIMEOUT: '9', ...SECRET },
      ZMPI_RENDEZVOUS: `${rank === 0 ? '127.0.0.1' : unknown}:${port}`,
    }))
    for (const when of ['has waited 5 s', 'within 9 s']) {
      expect(first?.stderr).to.match(new RegExp(`${when}.*kubectl get pods.* parallelism must be 2`))
      expect(second?.stderr).to.match(new RegExp(`${when}.* is not known .* a headless Service called ring `))
    }
    expect(second?.stderr).not.to.include('firewall')
  })

  it('are told who has not come, and do not let in who has another secret', async () => {
    // Both take as long as ranks may need to start: at the same time.
    const limit = { ZMPI_START_TIMEOUT: '12' }
    const other = String((await freePort()) - 1)
    const [absent, strange] = await Promise.all([
      asRanks(2, RING, (rank) => ({ ...torchrun(rank), ...SECRET, ...limit })),
      asRanks(3, RING, (rank) => ({
        ...{ ...torchrun(rank), MASTER_PORT: other, ...limit },
        ZMPI_SECRET: rank === 2 ? 'incorrect horse battery staple' : SECRET.ZMPI_SECRET,
      })),
    ])
    for (const { code, stderr } of absent) {
      expect(code).to.equal(1)
      expect(stderr).to.include('ERR_LAUNCH').and.include('of 3 ranks these have not come within 12 s: 2')
      expect(stderr).not.to.match(/^ +at /m)
    }
    // Those who wait see that the job is alive.
    expect(absent[0]?.stderr).to.match(
      /^zmpi: rank 0 on \S+ has waited 5 s for rank 2 to reach it at tcp:.* 12 s \(ZMPI/,
    )
    expect(absent[1]?.stderr).to.match(/^zmpi: rank 1 on \S+ has waited 5 s for rank 0; /)
    expect(strange.map(({ code }) => code)).to.deep.equal([1, 1, 1])
    expect(strange[2]?.stderr).to.include('ERR_LAUNCH').and.include('was not reached within 12 s')
  })
})
