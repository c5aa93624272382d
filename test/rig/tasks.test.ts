import { join } from 'node:path'
import { expect } from 'chai'
import { describeRig, program } from './rig.ts'

describeRig('tasks on three hosts', (rig) => {
  it('share counters, locks and queues, and survive the death of a rank', async () => {
    const job = rig.run(['--no-label', '-H', 'h1:2,h2:2,h3:1', program('tasks.mjs')])
    expect(await job.ended, job.stderr).to.equal(0)
    expect(job.stdout).to.equal('done\n')
    expect(await rig.hosts.leftovers()).to.deep.equal([])
  })

  it('keep a host whose result takes five leases to arrive', async () => {
    const settings = { hosts: 'h1', sshArguments: rig.hosts.sshArguments, lease: 1 }
    rig.hosts.throttle(1, '16mbit')
    try {
      const job = rig.command([process.execPath, program('large-result.mjs'), JSON.stringify(settings)])
      expect(await job.ended, job.stderr).to.equal(0)
      expect(job.stdout).to.equal('10000000\n')
    } finally {
      rig.hosts.throttle(1)
    }
  })

  it('lose only the calls of a host that is cut off, and use it again when it is back', async () => {
    const settings = { hosts: 'h1,h2,h3', ranks: 3, sshArguments: rig.hosts.sshArguments, lease: 1 }
    const job = rig.command([process.execPath, program('started-pool.mjs'), JSON.stringify(settings)])
    try {
      await job.until('cut', 1)
      rig.hosts.cut(3, true)
      await job.until('connect', 1)
      rig.hosts.cut(3, false)
      job.child.stdin?.write('\n')
      await job.until('cut', 2)
      rig.hosts.cut(3, true)
      expect(await job.ended, job.stderr).to.equal(0)
      expect(await rig.hosts.leftovers()).to.deep.equal([])
    } finally {
      rig.hosts.cut(3, false)
    }
    expect(job.stdout).to.equal('cut\nconnect\ncut\ndone\n')
  })
})

describeRig('tasks on hosts that are clones of one image', (rig) => {
  it('know that they are on several hosts, although these have one name', async () => {
    for (const host of ['h1', 'h2']) {
      const id = join(rig.hosts.directory, `boot-${host}`)
      const command = `hostname twin && echo ${host} > '${id}' && mount --bind '${id}' /proc/sys/kernel/random/boot_id`
      await rig.onHost(host, command)
    }
    const job = rig.run(['--no-label', '-H', 'h1:2,h2:2', program('tasks.mjs')])
    expect(await job.ended, job.stderr).to.equal(0)
    expect(job.stdout).to.equal('done\n')
  })
})
