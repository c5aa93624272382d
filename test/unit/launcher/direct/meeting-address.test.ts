import { promises as dns } from 'node:dns'
import { syncBuiltinESMExports } from 'node:module'
import net, { isIPv6 } from 'node:net'
import os from 'node:os'
import { mock } from 'node:test'
import { expect } from 'chai'
import type { AddressMeeting } from '../../../../src/bootstrap/engine.ts'
import { createRendezvous, type Rendezvous } from '../../../../src/launcher/direct/rendezvous.ts'
import { localAddressTowards } from '../../../../src/launcher/remote/addresses.ts'

const [FOUR, SIX, LINK_LOCAL] = ['10.0.0.7', 'fd00::7', 'fe80::7']

/** @param named the addresses of every name, in their order @param own the addresses of this host */
function play(named: readonly string[], own: readonly string[]): void {
  const all = named.map((address) => ({ address, family: isIPv6(address) ? 6 : 4 }))
  mock.method(dns, 'lookup', async (_: string, options?: { all?: boolean }) => (options?.all === true ? all : all[0]))
  const eth0 = own.map((address) => ({ address, family: isIPv6(address) ? 'IPv6' : 'IPv4', internal: false }))
  mock.method(os, 'networkInterfaces', () => ({ eth0 }))
  syncBuiltinESMExports()
}

/** Plays a network in which one `host:port` accepts after so many milliseconds, and all others refuse. Call it before `play`. */
function acceptOnly(place: string, delay = 0): void {
  mock.method(net, 'connect', (port: number, host: string) => {
    const socket = new net.Socket()
    if (`${host}:${port}` !== place) return socket.destroy(new Error('refused'))
    setTimeout(() => socket.destroyed || socket.emit('connect'), delay)
    return socket
  })
}

async function meet(more: Partial<AddressMeeting> = {}): Promise<Rendezvous> {
  const meeting = { kind: 'address', host: 'first', port: 5000, secret: 'insecure', ...more } as const
  const engine = { name: 'test', job: '1', meeting, place: { rank: 0, size: 2 }, patience: 60 }
  return (await createRendezvous(engine, undefined))[1]
}

const bindings = async (): Promise<string[]> => (await (await meet()).bindings()).addresses.flat()

describe('the address where ranks meet', () => {
  afterEach(() => {
    mock.restoreAll()
    syncBuiltinESMExports()
  })

  // nss-myhostname answers so for the host's own name.
  it('is no link-local address, although that comes first', async () => {
    play([LINK_LOCAL, FOUR], [LINK_LOCAL, FOUR])
    expect(await bindings()).to.deep.equal([`tcp://${FOUR}:5000`])
    expect((await (await meet()).find()).endpoints).to.deep.equal([`tcp://${FOUR}:5000`])
    play([LINK_LOCAL, '127.0.0.1'], [])
    expect(await localAddressTowards('first')).to.equal('127.0.0.1')
  })

  it('is the first one of its name at which somebody listens, with all its ports', async () => {
    const at = (host: string): string[] => [`tcp://${host}:5000`, `tcp://${host}:5001`]
    acceptOnly(`${FOUR}:5001`)
    play(['172.17.0.1', FOUR, SIX], [])
    const { endpoints, fallback } = await (await meet({ ports: 2 })).find()
    expect([endpoints, fallback]).to.deep.equal([at(FOUR), [...at('172.17.0.1'), ...at(`[${SIX}]`)]])
    expect(await (await meet()).find().catch(String)).to.include(
      `does not answer at tcp://172.17.0.1:5000, tcp://${FOUR}`,
    )
  })

  it('is found if it takes long to accept a connection, once the rank has waited for a while', async () => {
    acceptOnly(`${FOUR}:5000`, 800)
    play(['172.17.0.1', FOUR], [])
    mock.method(performance, 'now', () => 60_000)
    expect((await (await meet()).find()).endpoints).to.deep.equal([`tcp://${FOUR}:5000`])
  })

  it('is named if neither a name server nor Slurm knows it', async () => {
    const unknown = Object.assign(new Error('getaddrinfo'), { syscall: 'getaddrinfo', code: 'ENOTFOUND' })
    mock.method(dns, 'lookup', () => Promise.reject(unknown))
    const rendezvous = await meet({ isSlurmNode: true })
    expect(await rendezvous.find().catch(String)).to.include('the name first is not known (ENOTFOUND)')
  })

  it('is opened for IPv6 first, because zeromq.js warns otherwise', async () => {
    play([FOUR, SIX], [FOUR, SIX])
    expect(await bindings()).to.deep.equal([`tcp://[${SIX}]:5000`, `tcp://${FOUR}:5000`])
  })

  it('is every address of a host that takes its name for 127.0.1.1, and of IPv6 only if it has no other', async () => {
    play(['127.0.1.1'], [LINK_LOCAL, SIX, FOUR])
    expect(await bindings()).to.deep.equal(['tcp://*:5000'])
    play(['127.0.1.1'], [LINK_LOCAL, SIX])
    expect(await bindings()).to.deep.equal(['tcp://[::]:5000'])
  })
})
