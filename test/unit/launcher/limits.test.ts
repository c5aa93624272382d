import { expect } from 'chai'
import { judge, readGroupLimits, readLimits, type Demand } from '../../../src/launcher/machine.ts'
import { limitOf } from '../../../src/launcher/processes.ts'

const DEMAND: Demand = { near: 256, ofNode: 256, far: 0, readers: 1, hasFiles: false, sharesMemory: true }
const LIMITS = { descriptors: 1024, openDescriptors: 22, threads: Infinity, bytes: Infinity }

/** Why a job cannot start; empty if it can. */
function refusalOf(...question: Parameters<typeof judge>): string {
  try {
    judge(...question)
    return ''
  } catch (error) {
    return (error as Error).message
  }
}

describe('limits', () => {
  it('let 256 ranks start with the usual 1024 descriptors', () => {
    expect(judge(DEMAND, LIMITS)).to.equal(undefined)
  })

  it('refuse more ranks than zmpirun has descriptors for, with both ways out, which are enough', () => {
    const refusal = refusalOf({ ...DEMAND, near: 400 }, LIMITS)
    const [, needed, most] = /ulimit -n (\d+)\), or start at most (\d+) here$/.exec(refusal) ?? []
    expect(refusalOf({ ...DEMAND, near: 400 }, { ...LIMITS, descriptors: Number(needed) })).to.equal('')
    expect(refusalOf({ ...DEMAND, near: 400 }, { ...LIMITS, descriptors: Number(needed) - 1 })).to.not.equal('')
    expect(refusalOf({ ...DEMAND, near: Number(most) }, LIMITS)).to.equal('')
    expect(refusalOf({ ...DEMAND, near: Number(most) + 1 }, LIMITS)).to.not.equal('')
  })

  it('count the files of --output', () => {
    expect(refusalOf({ ...DEMAND, hasFiles: true }, LIMITS)).to.include('need 1335 descriptors')
  })

  it('refuse more threads than are allowed', () => {
    expect(refusalOf(DEMAND, { ...LIMITS, threads: 1000 }))
      .to.include('need 2816 threads, and 1000 more are allowed')
      .and.include('at most 90 here')
  })

  it('count one thread of a program that is not of Node', () => {
    expect(refusalOf({ ...DEMAND, ofNode: 0 }, { ...LIMITS, threads: 256 })).to.equal('')
    expect(refusalOf({ ...DEMAND, ofNode: 0 }, { ...LIMITS, threads: 255 })).to.include('need 256 threads')
  })

  it('warn where only ranks that talk to everybody would fail', () => {
    const warning = judge({ ...DEMAND, near: 300, far: 100, sharesMemory: false }, LIMITS)
    expect(warning).to.include('all 399 others needs 1261 descriptors').and.include('ulimit -n 1261')
  })

  it('warn of a rank for each core of a large machine in a small container', () => {
    const container = { ...LIMITS, bytes: 2 ** 29 }
    expect(judge({ ...DEMAND, near: 64, ofNode: 64 }, container)).to.match(/^64 ranks .* 1536 MiB .* has 512 MiB: /)
    expect(judge({ ...DEMAND, near: 8, ofNode: 8 }, container)).to.equal(undefined)
    expect(judge({ ...DEMAND, near: 64, ofNode: 0 }, container)).to.equal(undefined)
  })

  it('ask nothing of this machine for ranks elsewhere', () => {
    const none = { descriptors: 100, openDescriptors: 22, threads: 0, bytes: 0 }
    expect(judge({ ...DEMAND, near: 0, ofNode: 0, far: 1000, readers: 0 }, none)).to.equal(undefined)
  })

  it('are read from the system', () => {
    const text =
      'Max processes             96365                unlimited            processes \nMax open files            20000'
    expect(limitOf(`${text}                20000                files     \n`, 'Max open files')).to.equal(20_000)
    expect(limitOf(text, 'Max processes')).to.equal(96_365)
    expect(limitOf('Max processes             unlimited            unlimited', 'Max processes')).to.equal(Infinity)
    const { descriptors, openDescriptors, threads } = readLimits()
    expect(openDescriptors).to.be.within(3, descriptors)
    expect(threads).to.be.greaterThan(0)
  })
})

describe('limits of control groups', () => {
  const MOUNT_2 = '31 22 0:28 / /sys/fs/cgroup rw,relatime - cgroup2 cgroup2 rw,nsdelegate\n'

  /** Reads from these files, and finds no others. */
  const limitsIn = (files: Readonly<Record<string, string>>) => readGroupLimits((path) => files[path] ?? '')

  it('of version 2 are those of the container itself, which it sees as the root', () => {
    const limits = limitsIn({
      '/proc/self/cgroup': '0::/\n',
      '/proc/self/mountinfo': `25 1 8:1 / / rw - ext4 /dev/sda1 rw\n${MOUNT_2}`,
      '/sys/fs/cgroup/cpu.max': '150000 100000\n',
      '/sys/fs/cgroup/pids.max': '100\n',
      '/sys/fs/cgroup/pids.current': '10\n',
      '/sys/fs/cgroup/memory.max': '4096\n',
    })
    expect(limits).to.deep.equal({ cores: 1.5, threads: 90, bytes: 4096 })
  })

  it('of version 2 are the narrowest on the way to the root', () => {
    const limits = limitsIn({
      '/proc/self/cgroup': '0::/user.slice/job\n',
      '/proc/self/mountinfo': MOUNT_2,
      '/sys/fs/cgroup/user.slice/cpu.max': '200000 100000\n',
      '/sys/fs/cgroup/user.slice/pids.max': 'max\n',
      '/sys/fs/cgroup/user.slice/pids.current': '10\n',
      '/sys/fs/cgroup/user.slice/job/cpu.max': 'max 100000\n',
      '/sys/fs/cgroup/user.slice/job/pids.max': '4\n',
      '/sys/fs/cgroup/user.slice/job/pids.current': '5\n',
      '/sys/fs/cgroup/user.slice/memory.max': '8192\n',
      '/sys/fs/cgroup/user.slice/job/memory.max': 'max\n',
    })
    expect(limits).to.deep.equal({ cores: 2, threads: 0, bytes: 8192 })
  })

  it('of version 1 are found in a container, whose group has another name outside', () => {
    const limits = limitsIn({
      '/proc/self/cgroup':
        '7:pids:/docker/1f\n5:memory:/docker/1f\n4:cpu,cpuacct:/docker/1f\n1:name=systemd:/docker/1f\n',
      '/proc/self/mountinfo':
        '40 31 0:30 /docker/1f /sys/fs/cgroup/cpu,cpuacct ro,nosuid master:9 - cgroup cgroup rw,cpu,cpuacct\n' +
        '41 31 0:36 /docker/1f /sys/fs/cgroup/pids ro,nosuid master:17 - cgroup cgroup rw,pids\n',
      '/sys/fs/cgroup/cpu,cpuacct/cpu.cfs_quota_us': '100000\n',
      '/sys/fs/cgroup/cpu,cpuacct/cpu.cfs_period_us': '100000\n',
      '/sys/fs/cgroup/pids/pids.max': '64\n',
      '/sys/fs/cgroup/pids/pids.current': '14\n',
      '/sys/fs/cgroup/memory/memory.limit_in_bytes': '4096\n',
    })
    expect(limits).to.deep.equal({ cores: 1, threads: 50, bytes: 4096 })
  })

  it('are none where there is no quota, and on other systems', () => {
    const limits = limitsIn({
      '/proc/self/cgroup': '4:cpu:/\n',
      '/proc/self/mountinfo': '32 31 0:29 / /sys/fs/cgroup/cpu rw,relatime - cgroup cgroup rw,cpu\n',
      '/sys/fs/cgroup/cpu/cpu.cfs_quota_us': '-1\n',
      '/sys/fs/cgroup/cpu/cpu.cfs_period_us': '100000\n',
    })
    expect(limits).to.deep.equal({ cores: Infinity, threads: Infinity, bytes: Infinity })
    expect(limitsIn({})).to.deep.equal(limits)
  })
})
