/**
 * What nothing may exceed however much is sent, made or started: the short forms of `npm run bounds`. A budget of 16 MiB
 * instead of 128 makes a flood of 64 MiB more than enough.
 */
import { expect } from 'chai'
import { flood, jobs, repeated, retained, type Flood, type Line } from '../../bench/bounds/cases.ts'
import { program, zmpirun } from '../support/zmpirun.ts'

function expectWithin(lines: readonly Line[]): void {
  expect(lines).not.to.have.length(0)
  for (const { what, figure, bound } of lines)
    expect(figure, what)
      .to.be.a('number')
      .and.at.most(bound ?? Infinity)
}

describe('bounds @more', function () {
  this.timeout(300_000)

  for (const transport of ['auto', 'zmq'] as const) {
    const floods: readonly Omit<Flood, 'transport' | 'budget'>[] = [
      { messages: 48_000, bytes: 1024, senders: 1 },
      { messages: 1500, bytes: 65_536, senders: 1, isDeaf: true },
      { messages: 500, bytes: 200_000, senders: 1, isDeaf: true },
      { messages: 6, bytes: 16 << 20, senders: 1 },
      { messages: 1000, bytes: 65_536, senders: 3 },
    ]
    for (const { messages, bytes, senders, isDeaf } of floods)
      it(`D1 hold when ${senders} × ${messages} × ${bytes} B come to a rank that does not receive, over ${transport}`, async () => {
        const budget = 16 << 20
        expectWithin(await flood({ messages, bytes, senders, transport, budget, isDeaf: isDeaf === true }))
      })

    it(`hold for what a message costs that is kept, over ${transport}`, async () => {
      expectWithin(await retained(4 << 20, transport))
    })
  }

  const collectives = [
    ['reduceInto', 'one:2,other:2', 100],
    ['allreduceInto', 'one:4', 100],
    ['allreduceInto', 'one:2,other:1', 100],
    ['allgatherInto', 'one:2,other:2', 256],
    ['allgather', 'one:2,other:2', 512],
    ['scan', 'one:4', 750],
  ] as const
  for (const [name, hosts, most] of collectives)
    it(`hold for ${name} of 256 MiB on ${hosts}`, async () => {
      const words = ['--launcher', 'local', '--host', hosts, '--interface', 'lo', '--no-label', '-x', 'ZMPI_BUFFER=0']
      const { stdout, stderr } = await zmpirun([...words, program('long-collective.mjs'), name], { timeout: 120_000 })
      expect(Number.parseInt(stdout), stderr).to.be.at.most(most)
    })

  it('D10 hold for memory and descriptors after many operations', async () => {
    expectWithin(await repeated('operations', 40_000, 2, 'auto'))
  })

  it('D10 hold for memory and descriptors after many communicators', async () => {
    expectWithin(await repeated('communicators', 600, 3, 'auto'))
  })

  it('hold for large data that the program has forgotten', async () => {
    // Without a buffer, no copy of a message stays for later ones.
    const words = ['-n', '2', '-x', 'ZMPI_BUFFER=0', 'node', '--expose-gc', program('forgotten.mjs')]
    expect(await zmpirun(words, { timeout: 120_000 })).to.include({ code: 0, stdout: '' })
  })

  it('D10 hold for memory, descriptors and files after many jobs', async () => {
    expectWithin(await jobs(10))
  })
})
