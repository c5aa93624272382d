import { promises as dns } from 'node:dns'
import { once } from 'node:events'
import { syncBuiltinESMExports } from 'node:module'
import net, { createServer, isIPv6, type AddressInfo } from 'node:net'
import os from 'node:os'
import { mock } from 'node:test'
import { expect } from 'chai'
import type { AddressMeeting } from '../../../../src/bootstrap/engine.ts'
import {
  createRendezvous,
  type CoordinatorAddress,
  type Rendezvous,
} from '../../../../src/launcher/direct/rendezvous.ts'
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
    await using server = createServer((socket) => socket.destroy()).listen(0, '127.0.0.3')
    await once(server, 'listening')
    const { port } = server.address() as AddressInfo
    const at = (host: number): string[] => [port - 1, port].map((each) => `tcp://127.0.0.${host}:${each}`)
    play(['127.0.0.2', '127.0.0.3', '127.0.0.4'], [])
    const { endpoints, fallback } = await (await meet({ port: port - 1, ports: 2 })).find()
    expect([endpoints, fallback]).to.deep.equal([at(3), [...at(2), ...at(4)]])
    play(['127.0.0.2', '127.0.0.4'], [])
    expect(await (await meet({ port })).find().catch(String)).to.include(`does not answer at ${at(2)[1]}, ${at(4)[1]}`)
  })

  it('is found in the end if it takes long to accept a connection @more', async function () {
    this.timeout(30_000)
    await using server = createServer((socket) => socket.destroy()).listen(0, '127.0.0.3')
    await once(server, 'listening')
    mock.method(net, 'connect', (port: number, host: string) => {
      const socket = new net.Socket()
      const timer = setTimeout(() => socket.connect(port, host), 800)
      return socket.on('close', () => clearTimeout(timer))
    })
    play(['127.0.0.2', '127.0.0.3'], [])
    const { port } = server.address() as AddressInfo
    const rendezvous = await meet({ port })
    let found: CoordinatorAddress | undefined
    // A proxy also asks again and again.
    while (found === undefined) found = await rendezvous.find().catch(() => undefined)
    expect(found.endpoints).to.deep.equal([`tcp://127.0.0.3:${port}`])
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
