/**
 * Addresses of this host: by which of them other hosts reach it, and what a launcher or coordinator listens at, in the form
 * that ZeroMQ uses.
 */
import { randomBytes } from 'node:crypto'
import { createSocket } from 'node:dgram'
import { promises as dns } from 'node:dns'
import { BlockList, isIPv6 } from 'node:net'
import { networkInterfaces, type NetworkInterfaceInfo } from 'node:os'
import { pause } from '../../globals.ts'
import { UsageError } from '../option-table.ts'

type Interfaces = Readonly<Record<string, readonly Pick<NetworkInterfaceInfo, 'address' | 'family'>[] | undefined>>

/** A port that nobody needs to listen at: no packet is sent. */
const ANY_PORT = 9
/** Milliseconds in which a name server that does not answer is asked again. */
const LOOKUPS = 4000

/** Such an address is of no use to another host, because it needs the name of an interface there. */
function isLinkLocal(address: string): boolean {
  return address.toLowerCase().startsWith('fe80:')
}

/** The address of the interface, or within the subnet, that the user has named by this option. Throws if there is none. */
export function addressOn(
  wanted: string,
  interfaces: Interfaces = networkInterfaces(),
  option = '--interface',
): string {
  const named = interfaces[wanted]?.toSorted(
    (one, other) =>
      one.family.localeCompare(other.family) || Number(isLinkLocal(one.address)) - Number(isLinkLocal(other.address)),
  )
  const [address] = named ?? (wanted.includes('/') ? withinSubnet(wanted, interfaces) : [])
  if (address === undefined) throw new Error(`there is no ${option} ${wanted}; there are ${describe(interfaces)}`)
  return address.address
}

function withinSubnet(subnet: string, interfaces: Interfaces): Pick<NetworkInterfaceInfo, 'address' | 'family'>[] {
  const [network = '', prefix = ''] = subnet.split('/')
  const list = new BlockList()
  try {
    list.addSubnet(network, Number(prefix), isIPv6(network) ? 'ipv6' : 'ipv4')
  } catch {
    return []
  }
  return Object.values(interfaces).flatMap((addresses) =>
    (addresses ?? []).filter(({ address, family }) => list.check(address, family === 'IPv6' ? 'ipv6' : 'ipv4')),
  )
}

function describe(interfaces: Interfaces): string {
  return Object.entries(interfaces)
    .map(([name, addresses]) => `${name} (${(addresses ?? []).map(({ address }) => address).join(', ')})`)
    .join(', ')
}

/** The local end of the path to a host, by the routing table: nothing is sent. Rejects if the name is not known or no way leads there. */
export async function localAddressTowards(host: string): Promise<string> {
  const [address] = await resolveName(host)
  const socket = createSocket(isIPv6(address) ? 'udp6' : 'udp4')
  try {
    await new Promise<void>((resolve, reject) => {
      socket.once('error', reject)
      socket.connect(ANY_PORT, address, () => resolve())
    })
    return socket.address().address
  } finally {
    socket.close()
  }
}

/**
 * The addresses of a host, the preferred one first. Leaves out link-local ones, which nss-myhostname puts first for a machine's own name.
 * Rejects if the host has no other.
 */
export async function addressesOfHost(host: string): Promise<readonly [string, ...string[]]> {
  const all = (await dns.lookup(host, { all: true })).map(({ address }) => address)
  const [first, ...further] = all.filter((address) => !isLinkLocal(address))
  if (first === undefined) throw new Error(`it has only a link-local address (${all[0]}), which other hosts cannot use`)
  return [first, ...further]
}

/** Name servers are slow to learn of hosts that have just come up. */
async function resolveName(host: string): ReturnType<typeof addressesOfHost> {
  const deadline = performance.now() + LOOKUPS
  for (let attempt = 1; ; attempt++) {
    try {
      return await addressesOfHost(host)
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EAI_AGAIN' || performance.now() > deadline) throw error
      await pause(200 * 2 ** attempt)
    }
  }
}

/** @throws {UsageError} for a text that is no range of ports */
export function readPorts(name: string, text: string | undefined): string | undefined {
  if (text === undefined || text === '') return undefined
  const [, first = 0, last = 0] = /^(\d{4,5})-(\d{4,5})$/.exec(text)?.map(Number) ?? []
  if (first >= 1024 && first <= last && last <= 65_535) return text
  throw new UsageError(`${name} ${text}: legal are two ports from 1024 to 65535, as 40000-40100`)
}

/** An endpoint, as ZeroMQ spells it. `ports` may be a range, as `40000-40100`, of which any free one is taken. */
export function anyPort(address: string, ports = process.env['ZMPI_PORTS'] || '*'): string {
  return `tcp://${isIPv6(address) ? `[${address}]` : address}:${ports}`
}

/** The host of `tcp://host:port`, without the brackets of IPv6; empty for addresses of another kind. */
export function hostOf(endpoint: string): string {
  return /^tcp:\/\/\[?([^\]]*?)\]?:\d+$/.exec(endpoint)?.[1] ?? ''
}

export function portOf(endpoint: string): number {
  return Number(/\d+$/.exec(endpoint)?.[0])
}

/** Where to listen for processes of this host alone. Linux keeps names that begin with @ in memory, so nothing stays in the file system. */
export function onThisHost(): string[] {
  return [process.platform === 'linux' ? `ipc://@zmpi-${randomBytes(16).toString('hex')}` : anyPort('127.0.0.1')]
}

/** The addresses at which other hosts may reach this one. */
export function outsideInterfaces(): NetworkInterfaceInfo[] {
  return Object.values(networkInterfaces())
    .flatMap((list) => list ?? [])
    .filter(({ internal, address }) => !internal && !isLinkLocal(address))
}

/** Stands for all addresses of this host: those of IPv4, or those of IPv6 if other hosts can reach no other. */
export function everyAddress(): string {
  const outside = outsideInterfaces()
  return outside.length > 0 && outside.every(({ family }) => family === 'IPv6') ? '::' : '*'
}

/** So many endpoints fit into one value of a launcher's key-value store. */
const MOST = 8

/** Where to listen for processes of other hosts: at all addresses of this one, or at the one that is wanted. */
export function onNetworks(wanted: string | undefined): string[] {
  if (wanted !== undefined && wanted !== '') return [anyPort(addressOn(wanted))]
  const outside = outsideInterfaces()
  const older = outside.filter(({ family }) => family === 'IPv4')
  const addresses = (older.length > 0 ? older : outside).map(({ address }) => address)
  return (addresses.length > 0 ? addresses.slice(0, MOST) : ['127.0.0.1']).map((address) => anyPort(address))
}
