/** An Indexed Job of Kubernetes: in each pod the processes are counted from 1, so they have the same numbers. */
import { execFileSync } from 'node:child_process'
import { expect } from 'chai'
import { setTimeout as pause } from 'node:timers/promises'
import { describeRig, program, type RigJob } from './rig.ts'

const APART = ['unshare', '--fork', '--pid', '--mount-proc', '--kill-child']

describeRig('pods', (rig) => {
  /** The first port of a range of its own for each test process. */
  const port = 30_000 + (process.pid % 20_000)

  function pod(index: number, ...words: readonly string[]): RigJob {
    return rig.command([...APART, process.execPath, ...words], {
      ...{ JOB_COMPLETION_INDEX: String(index), ZMPI_SIZE: '3', ZMPI_RENDEZVOUS: `${rig.hosts.ownAddress}:${port}` },
      ...{ ZMPI_SECRET: 'correct horse battery staple', ZMPI_LOG_LEVEL: 'debug' },
    })
  }

  it('find each other at once, although their processes have the same numbers', async () => {
    const ring = program('ring.mjs')
    const first = pod(0, ring)
    const isOpen = () =>
      execFileSync('ss', ['-Hltn'], { encoding: 'utf8' }).includes(`${rig.hosts.ownAddress}:${port} `)
    while (!isOpen() && first.child.exitCode === null) await pause(50)
    const pods = [first, pod(1, ring), pod(2, ring)]
    for (const { ended } of pods) await ended
    for (const { child, stderr } of pods) expect(child.exitCode, stderr).to.equal(0)
    // Whoever finds the door open enters at the first attempt.
    for (const { stderr } of pods.slice(1)) expect(stderr.match(/"looking for rank 0"/g)).to.have.length(1)
    expect(first.stdout).to.match(/^P0P1P2\n/)
    expect(await rig.hosts.leftovers()).to.deep.equal([])
  })

  /** For each pod, the addresses by which it knows rank 0. The C library puts IPv6 first. */
  const NAMES: Readonly<Record<string, (four: string, six: string) => string[][]>> = {
    'rank 0 has addresses of IPv4 and IPv6, and each of the others knows only one': (four, six) => [
      [four, six],
      [four],
      [six],
    ],
    'rank 0 knows itself only by IPv4, and another one also by IPv6': (four, six) => [[four], [six, four], [four]],
    'rank 0 takes its name for 127.0.1.1, and another one prefers IPv6': (four, six) => [
      ['127.0.1.1'],
      [six, four],
      [four],
    ],
  }
  for (const [what, namesOf] of Object.entries(NAMES))
    it(`meet if ${what}`, async () => {
      const pods = namesOf(rig.hosts.ownAddress, rig.hosts.address6(254)).map((addresses, index) => {
        const named = rig.hosts.withNames({ 'ring-0': addresses })
        return rig.command([...APART, ...named, process.execPath, program('ring.mjs')], {
          ...{ JOB_COMPLETION_INDEX: String(index), ZMPI_SIZE: '3', ZMPI_RENDEZVOUS: `ring-0:${port}` },
          ...{ ZMPI_SECRET: 'correct horse battery staple', ZMPI_START_TIMEOUT: '30' },
        })
      })
      for (const job of pods) expect(await job.ended, job.stderr).to.equal(0)
      expect(await rig.hosts.leftovers()).to.deep.equal([])
    })

  it('say in their own logs why they end, since that of rank 0 may be deleted', async () => {
    const pods = [0, 1, 2].map((index) => pod(index, program('fail.mjs'), 'exit', '2'))
    for (const { ended } of pods) await ended
    const notice = /^zmpi: rank 1 on \S+ ends with its job: rank 2 exited with code 3; see the log of rank 0 on \S+$/m
    expect(pods[1]?.stderr).to.match(notice)
    expect(pods[0]?.stderr).not.to.include('ends with its job')
    expect(await rig.hosts.leftovers()).to.deep.equal([])
  })

  // Its proxy is killed with it. Without its last word, the others would wait for five minutes.
  it('learn that one has failed before it has communicated', async () => {
    const pods = [0, 1, 2].map((index) => pod(index, program('fail.mjs'), 'early', '2'))
    for (const { ended } of pods) expect(await ended).to.equal(1)
    expect(pods[0]?.stderr).to.match(/rank 2 on \S+ \(pid 1\) exited with code 1/)
    expect(pods[2]?.stderr).to.include('the pump is dry')
    expect(await rig.hosts.leftovers()).to.deep.equal([])
  })
})
