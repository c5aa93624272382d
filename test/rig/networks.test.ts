/** Hosts with several addresses, of both versions of IP. */
import { join } from 'node:path'
import { expect } from 'chai'
import { anyPort, hostOf } from '../../src/launcher/remote/addresses.ts'
import { Hub } from '../../src/transport/zeromq/sockets.ts'
import { describeRig, program, zmpirun, type RigJob } from './rig.ts'

describeRig('hosts with several addresses', (rig) => {
  const cases: [string, () => string[], (host: number) => string][] = [
    ['IPv6, where ssh goes there', () => ['-H', 'six1:2,six2:1'], (host) => `[${rig.hosts.address6(host)}]`],
    [
      'IPv6 addresses for names',
      () => ['-H', `[${rig.hosts.address6(1)}]:2,[${rig.hosts.address6(2)}]:1`],
      (host) => `[${rig.hosts.address6(host)}]`,
    ],
    [
      'the subnet of --interface, IPv6',
      () => ['-H', 'h1:2,h2:1', '--interface', `${rig.hosts.address6(0)}/64`],
      (host) => `[${rig.hosts.address6(host)}]`,
    ],
    [
      'the subnet of --interface, IPv4',
      () => ['-H', 'h1:2,h2:1', '--interface', `${rig.hosts.secondAddress(0)}/24`],
      (host) => rig.hosts.secondAddress(host),
    ],
    ['the address by which ssh goes there', () => ['-H', 'h1:2,h2:1'], (host) => rig.hosts.address(host)],
  ]
  for (const [what, words, address] of cases)
    it(`talk over ${what}, and over nothing else`, async () => {
      const job = rig.run([...words(), program('until.mjs')])
      await job.until('met', 3)
      for (const host of [1, 2])
        expect(new Set(rig.hosts.listening(host).map((door) => door.replace(/:\d+$/, '')))).to.deep.equal(
          new Set([address(host)]),
        )
      job.child.stdin?.end('go\n')
      expect(await job.ended, job.stderr).to.equal(0)
      expect(job.stdout.match(/sum 3$/gm)).to.have.length(3)
      expect(await rig.hosts.leftovers()).to.deep.equal([])
    })

  for (const [option, address] of [
    ['-4', (host: number): string => rig.hosts.address(host)],
    ['-6', (host: number): string => `[${rig.hosts.address6(host)}]`],
  ] as const)
    it(`talk over the version of IP that ssh ${option} takes, if their names have both`, async () => {
      const { directory, sshArguments } = rig.hosts
      const both = (host: number): string[] => [rig.hosts.address(host), rig.hosts.address6(host)]
      const named = rig.hosts.withNames({ both1: both(1), both2: both(2) })
      const words = [
        '-H',
        'both1,both2',
        '--ssh-args',
        `${option} -i ${directory}/id ${sshArguments}`,
        program('until.mjs'),
      ]
      // Node prefers the other version.
      const order = `--dns-result-order=${option === '-4' ? 'ipv6first' : 'ipv4first'}`
      const job = rig.command([...named, ...zmpirun(...words).toSpliced(1, 0, order)])
      await job.until('met', 2)
      const [door] = rig.hosts.listening(2)
      job.child.stdin?.end('go\n')
      expect(await job.ended, job.stderr).to.equal(0)
      expect(door?.replace(/:\d+$/, '')).to.equal(address(2))
    })

  /** Starts two ranks on each host without zmpirun. Resolves with the addresses at which those of h2 and h3 listen. */
  async function meetByFile(): Promise<Set<string>> {
    const settings = [`ZMPI_RENDEZVOUS=${join(rig.hosts.directory, 'meeting')}`, 'ZMPI_SIZE=6', 'ZMPI_START_TIMEOUT=60']
    const ranks = [1, 1, 2, 2, 3, 3].map((host, rank) => {
      const command = ['env', ...settings, `JOB_COMPLETION_INDEX=${rank}`, process.execPath, program('until.mjs')]
      return rig.command(['ssh', ...rig.hosts.sshArguments.split(' '), `h${host}`, ...command])
    })
    for (const rank of ranks) await rank.until('met', 1)
    const doors = [2, 3].flatMap((host) => rig.hosts.listening(host))
    for (const { child } of ranks) child.stdin?.end('go\n')
    for (const rank of ranks) expect(await rank.ended, rank.stderr).to.equal(0)
    return new Set(doors.map((door) => door.replace(/:\d+$/, '')))
  }

  it('take the first network of rank 0 under other launchers, whichever answers first', async () => {
    expect(await meetByFile()).to.deep.equal(new Set([2, 3].map((host) => rig.hosts.address(host))))
  })

  it('all take its second network if one of them does not reach the first', async () => {
    rig.hosts.lose(2, 1)
    const addresses = await meetByFile().finally(() => rig.hosts.deliver(2, 1))
    expect(addresses).to.deep.equal(new Set([2, 3].map((host) => rig.hosts.secondAddress(host))))
  })

  it('meet at a name without a long wait if its first address is silent, and rank 0 comes late', async () => {
    const named = rig.hosts.withNames({ first: [rig.hosts.address(1), rig.hosts.secondAddress(1)] })
    // A handshake with a silent address is given up only after 15 s. The port is free, because the hosts belong to this suite.
    const settings = ['ZMPI_START_TIMEOUT=14', 'ZMPI_RENDEZVOUS=first:29500', 'ZMPI_SIZE=2', 'ZMPI_INSECURE=1']
    const start = (rank: number): RigJob => {
      const own = [`JOB_COMPLETION_INDEX=${rank}`, 'ZMPI_LOG_LEVEL=debug', process.execPath, program('ring.mjs')]
      const command = [...named, 'env', ...settings, ...own].map((word) => `'${word}'`)
      return rig.command(['ssh', ...rig.hosts.sshArguments.split(' '), `h${rank + 1}`, ...command])
    }
    rig.hosts.lose(2, 1)
    try {
      const early = start(1)
      await early.until(`does not answer at tcp://${rig.hosts.address(1)}:`, 1, 'stderr')
      for (const rank of [early, start(0)]) expect(await rank.ended, rank.stderr).to.equal(0)
    } finally {
      rig.hosts.deliver(2, 1)
    }
  })

  it('are named when one host does not reach the other', async () => {
    rig.hosts.lose(3, 2)
    const job = rig.run(['-H', 'h2,h3', '--lease', '1', program('ring.mjs')])
    expect(await job.ended.finally(() => rig.hosts.deliver(3, 2)), job.stderr).to.equal(70)
    expect(job.stderr)
      .to.match(/connection to rank \d on h\d: nobody answers at tcp:/)
      .and.include('next: open the firewall between these hosts')
    expect(await rig.hosts.leftovers()).to.deep.equal([])
  })

  it('are named when one host has no IPv6, and the ranks of the other listen there', async () => {
    const restore = rig.hosts.disableIpv6(1)
    const job = rig.run(['-H', 'h1,six2', '--lease', '1', program('first-contact.mjs')])
    job.child.stdin?.end()
    expect(await job.ended.finally(restore), job.stderr).to.equal(70)
    expect(job.stderr)
      .to.match(/connection to rank 1 on six2: it listens at tcp:\S+, but the host of rank 0 has no IPv6\n/)
      .and.include('next: name a network that all hosts have (--interface)')
  })

  it('find the launcher at an address of IPv4, although it listens at one of IPv6 already', async () => {
    const hub = new Hub(1000, 'none')
    await hub.bind(anyPort(rig.hosts.address6(254)))
    const endpoint = await hub.bind(anyPort(rig.hosts.ownAddress)).finally(() => hub.close())
    expect(hostOf(endpoint)).to.equal(rig.hosts.ownAddress)
  })

  it('are named when a switch loses their long frames, although short ones still pass through their line', async () => {
    const restore = rig.hosts.loseLongFrames(2)
    const job = rig.run(['-H', 'h1,h2', '--lease', '1', '--timeout', '60', program('long-message.mjs')])
    expect(await job.ended.finally(restore), job.stderr).to.equal(70)
    expect(job.stderr)
      .to.match(/^zmpirun: packets were lost.*\n {2}\d+ packets from rank 0 to rank 1\n/)
      .and.include('MTU')
      .and.not.include('likely cause')
  })

  for (const transport of ['auto', 'zmq'])
    it(`are named, and the program is not blamed, when a firewall resets their connections (${transport})`, async () => {
      const job = rig.run(['-H', 'h1,h2,h3', '--transport', transport, program('half-barrier.mjs')])
      await job.until('met', 3)
      rig.hosts.reset(1, (all) => all.filter((ends) => ends.includes(` ${rig.hosts.address(2)}:`)))
      expect(await job.ended, job.stderr).to.equal(70)
      // The rig resets one connection after the other. A rank says "lost" if its line ends well before the connection of ZeroMQ.
      const how = transport === 'zmq' ? 'closed' : '(closed|lost)'
      expect(job.stderr)
        .to.match(new RegExp(`connection to rank \\d on h\\d: connection ${how}`))
        .and.include('next: see whether a firewall or NAT between these hosts ends connections')
        .and.not.include('likely cause')
      expect(await rig.hosts.leftovers()).to.deep.equal([])
    })

  it('are out of reach for a rank with a network of its own, as in a container', async () => {
    const command = ['unshare', '--net', 'sh', '-c', 'ip link set lo up && exec "$@"', 'sh', process.execPath]
    const job = rig.run(['-H', 'h1,h2', ...command, program('ring.mjs')])
    expect(await job.ended, job.stderr).to.equal(70)
    expect(job.stderr)
      .to.match(/cannot listen at tcp:/)
      .and.include('next: see whether its host has lost that address, or the rank runs in a container')
  })

  for (const error of ['EHOSTUNREACH', 'EACCES', 'EINVAL'] as const)
    it(`are named when a firewall between them answers with ${error}`, async () => {
      const restore = rig.hosts.reject(1, 2, error)
      try {
        const job = rig.run(['-H', 'h1,h2', '--lease', '1', program('first-contact.mjs')])
        job.child.stdin?.end()
        expect(await job.ended, job.stderr).to.equal(70)
        expect(job.stderr)
          .to.match(new RegExp(`connection to rank 1 on h2: nobody answers at tcp:\\S+ \\(${error}\\)`))
          .and.include('next: open the firewall between these hosts')
      } finally {
        restore()
      }
    })
})
