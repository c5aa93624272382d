import { expect } from 'chai'
import { Registration } from '../../../../src/launcher/direct/coordinator.ts'
import { hostOf } from '../../../../src/launcher/remote/addresses.ts'
import { PROTOCOL, type Registrant } from '../../../../src/protocol/agents.ts'
import { version } from '../../../../src/package.ts'

function registrant(rank: number, host: string, more: Partial<Registrant> = {}): Registrant {
  return {
    protocol: PROTOCOL,
    version,
    rank,
    size: 4,
    instance: `i${rank}`,
    token: '',
    pid: 100 + rank,
    host: { name: host, id: `${host} boot` },
    via: 'tcp://10.0.0.1:4000',
    address: `10.0.0.${host.slice(1)}`,
    isChosen: false,
    ...more,
  }
}

function registered(...registrants: readonly Registrant[]): Registration {
  const registration = new Registration(4)
  for (const one of registrants) expect(registration.admit(one)).to.equal(undefined)
  return registration
}

describe('ranks that register', () => {
  it('are complete when all have come, in any order', () => {
    const registration = registered(registrant(3, 'h2'), registrant(0, 'h1'), registrant(2, 'h1'))
    expect([registration.isComplete, registration.missing]).to.deep.equal([false, [1]])
    expect(registration.admit(registrant(1, 'h2'))).to.equal(undefined)
    expect([registration.isComplete, registration.missing]).to.deep.equal([true, []])
  })

  it('are placed with those of their host, however the launcher has dealt them out', () => {
    const registration = registered(registrant(0, 'h1'), registrant(1, 'h2'), registrant(2, 'h1'), registrant(3, 'h2'))
    const placements = registration.placements()
    expect(placements.map(({ localRank }) => localRank)).to.deep.equal([0, 0, 1, 1])
    expect(placements.map(({ neighbours }) => neighbours)).to.deep.equal([
      [0, 2],
      [1, 3],
      [0, 2],
      [1, 3],
    ])
  })

  it('have no address when all are on one host', () => {
    const registration = registered(...[0, 1, 2, 3].map((rank) => registrant(rank, 'h1')))
    expect(registration.placements().map(({ address }) => address)).to.deep.equal(Array(4).fill(undefined))
  })

  it('have on the host of rank 0 the address by which others have come, unless the user has chosen one', () => {
    const registration = registered(
      registrant(0, 'h1', { via: 'tcp://172.17.0.1:4001', address: '172.17.0.1' }),
      registrant(1, 'h1', { address: '192.168.7.1', isChosen: true }),
      registrant(2, 'h2'),
      registrant(3, 'h3'),
    )
    expect(registration.placements().map(({ address }) => address)).to.deep.equal([
      '10.0.0.1',
      '192.168.7.1',
      '10.0.0.2',
      '10.0.0.3',
    ])
  })

  it('all take the last network by which one of them has come, if they have a route to it', () => {
    const registration = registered(
      registrant(0, 'h1'),
      registrant(1, 'h2', { routes: { '10.0.0.1': '10.0.0.2', '10.9.0.1': '10.9.0.2' } }),
      registrant(2, 'h3', { via: 'tcp://10.9.0.1:4001', address: '10.9.0.3', routes: { '10.9.0.1': '10.9.0.3' } }),
      registrant(3, 'h4', { routes: { '10.0.0.1': '10.0.0.4' } }),
    )
    const addresses = registration.placements(['10.0.0.1', '10.9.0.1', '172.17.0.1']).map(({ address }) => address)
    expect(addresses).to.deep.equal(['10.9.0.1', '10.9.0.2', '10.9.0.3', '10.0.0.4'])
  })

  for (const [what, stranger, reason] of [
    ['another version', registrant(1, 'h2', { version: '0.0.1' }), /^it has zmpi 0\.0\.1, rank 0 has zmpi/],
    ['a job of another size', registrant(1, 'h2', { size: 5 }), /^it is rank 1 of 5, but rank 0 is one of 4$/],
    ['no such rank', registrant(4, 'h2'), /^it is rank 4 of 4/],
    ['a negative rank', registrant(-1, 'h2'), /^it is rank -1 of 4/],
    [
      'a rank that is there already',
      registrant(0, 'h1', { instance: 'other', pid: 7 }),
      /^rank 0 is process 100 on h1 already, this is process 7 on h1: has a rank started another program/,
    ],
  ] as const)
    it(`do not admit ${what}`, () => {
      expect(registered(registrant(0, 'h1')).admit(stranger)).to.match(reason)
    })

  it('may come by several ways', () => {
    const registration = registered(registrant(0, 'h1'))
    expect(registration.admit(registrant(0, 'h1', { via: 'tcp://10.0.1.1:4000' }))).to.equal(undefined)
    expect(registration.missing).to.deep.equal([1, 2, 3])
  })

  it('know the host in an endpoint', () => {
    expect(hostOf('tcp://10.0.0.1:4000')).to.equal('10.0.0.1')
    expect(hostOf('tcp://[fe80::1]:4000')).to.equal('fe80::1')
    expect(hostOf('ipc://@zmpi-1')).to.equal('')
  })
})
