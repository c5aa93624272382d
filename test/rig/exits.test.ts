/** A rank calls process.exit(0) while the network does not carry its messages. */
import { setTimeout as sleep } from 'node:timers/promises'
import { expect } from 'chai'
import { describeRig, program } from './rig.ts'

describeRig('an exit between hosts', (rig) => {
  for (const [what, rounds, words] of [
    ['its first messages', 0, []],
    ['messages through ZeroMQ', 60, ['--transport', 'zmq']],
    ['messages through a line', 60, []],
  ] as const)
    it(`delivers ${what} although the network fails for 4 s`, async () => {
      const job = rig.run(['-H', 'h1,h2', ...words, program('exit.mjs'), String(rounds)])
      await job.until('met', 2)
      rig.hosts.lose(1, 2)
      try {
        job.child.stdin?.end()
        await job.until('sent', 1)
        await sleep(4000)
      } finally {
        rig.hosts.deliver(1, 2)
      }
      expect(await job.ended, job.stderr).to.equal(0)
      expect(job.lines.at(-1)).to.equal('[1] all')
    })

  it('delivers its first messages although there is no route for 1 s', async () => {
    const job = rig.run(['-H', 'h1,h2', program('exit.mjs'), '0'])
    await job.until('met', 2)
    const restore = rig.hosts.reject(1, 2, 'EHOSTUNREACH')
    try {
      job.child.stdin?.end()
      await job.until('sent', 1)
      await sleep(1000)
    } finally {
      restore()
    }
    expect(await job.ended, job.stderr).to.equal(0)
    expect(job.lines.at(-1)).to.equal('[1] all')
  })

  it('does not hide a firewall', async () => {
    rig.hosts.lose(3, 2)
    const job = rig.run(['-H', 'h3,h2', program('exit.mjs'), '0'])
    job.child.stdin?.end()
    expect(await job.ended.finally(() => rig.hosts.deliver(3, 2)), job.stderr).to.equal(70)
    expect(job.stderr)
      .to.match(/^ {2}0 +h3 +exits, waits to deliver its messages/m)
      .and.include('next: open the firewall between these hosts')
  })
})
