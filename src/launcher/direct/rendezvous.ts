/**
 * How the proxies of a job find its coordinator, which runs in the proxy of rank 0: at an address that all ranks know, through a
 * file, or through the key-value store of their launcher.
 */
import { createHash, createPrivateKey, createPublicKey, hkdfSync, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { closeSync, constants, fstatSync, openSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { Socket, connect, isIPv6 } from 'node:net'
import { createInterface } from 'node:readline'
import type TweetNaCl from 'tweetnacl'
import type { AddressMeeting, Engine, Meeting, PmiPort, RankPlace, Secret } from '../../bootstrap/engine.ts'
import { refreshDirectoryOf } from '../../directories.ts'
import { withErrorName } from '../../errors.ts'
import { jsonOf, nextTurn, pause } from '../../globals.ts'
import type { Protection } from '../../transport/zeromq/keys.ts'
import { createKeys } from '../../transport/zeromq/sockets.ts'
import { within } from '../../wait-limits.ts'
import { Reaper } from '../reaper.ts'
import {
  addressesOfHost,
  anyPort,
  everyAddress,
  hostOf,
  onNetworks,
  onThisHost,
  outsideInterfaces,
  portOf,
} from '../remote/addresses.ts'
import { askSlurm } from '../remote/starters.ts'

export interface CoordinatorAddress {
  /** Any of them may lead there. */
  readonly endpoints: readonly string[]
  /** To be tried if none of those answers. Rank 0 may know itself by fewer addresses than the others, or have one that they do not reach. */
  readonly fallback?: readonly string[]
  /** Its public key; `none`: the user wants no encryption. */
  readonly key: string
}

export interface Rendezvous {
  /** On rank 0: where the coordinator is to listen, and with which keys. It takes the first alternative of each address that is free. */
  bindings(): Promise<{ readonly addresses: readonly (readonly string[])[]; readonly keys: Protection }>
  /** On rank 0: shows the others where the coordinator is. */
  open?(address: CoordinatorAddress): Promise<void>
  /** Looks for the coordinator. Rejects if it is not there yet. */
  find(): Promise<CoordinatorAddress>
  /** Proves the rank of this process, if the launcher can `confirm` that. Otherwise only members know the coordinator's key. */
  readonly token?: string
  /** Tells this job from others that meet at the same place. A launcher's store belongs to one job, and needs none. */
  readonly job?: string
  confirms?(rank: number, token: string): Promise<boolean>
  /** All have come, or nobody will. */
  close?(): Promise<void>
}

/** Resolves also with the rank of this process, which only the launcher's store may know. `wanted`: `ZMPI_INTERFACE`. */
export async function createRendezvous(
  { name, job, meeting, place }: Engine,
  wanted: string | undefined,
): Promise<readonly [RankPlace, Rendezvous]> {
  if (meeting.kind === 'pmi') return throughStore(meeting.at, place, wanted)
  if (meeting.kind === 'file') return [place as RankPlace, { ...inFile(meeting, wanted), job: `${name} ${job}` }]
  // The spare ports of two jobs may overlap, and torchrun often gives both the same name.
  const identity = `${name} ${job}${meeting.ports === undefined ? '' : ` ${meeting.port}`}`
  return [place as RankPlace, { ...atAddress(meeting, identity), job: identity }]
}

/** So many addresses of rank 0 are tried. Each takes descriptors. */
const MOST_ADDRESSES = 8

/** All ranks know the address of rank 0 and a secret. With `job` in the keys, two jobs that take the same port never mix. */
function atAddress(meeting: AddressMeeting, job: string): Rendezvous {
  const { host, port, ports = 1, isWide, secret } = meeting
  const keys = keysFrom(secret, job)
  const all = Array.from({ length: ports }, (_, index) => port + index).filter((each) => each < 65_536)
  const endpointsAt = (address: string): string[] => all.map((each) => anyPort(address, `${each}`))
  return {
    async bindings() {
      const [first = host, ...further] = await addressesOf(meeting).catch(() => [])
      const own = new Set(outsideInterfaces().map(({ address }) => address))
      const isLoopback = isWide !== true && (host === 'localhost' || host === '::1' || host.startsWith('127.'))
      // Many machines think that their own name is 127.0.1.1, and others are reached through an address that is not theirs.
      if (!own.has(first) && !isLoopback) return { addresses: [endpointsAt(everyAddress())], keys }
      // Others may know the name by another address. A pod may have one of IPv6 and one of IPv4, and its Service only the latter.
      const named = new Set([first, ...further.filter((address) => own.has(address))])
      // zeromq.js prints a warning if a socket that listens already takes up IPv6.
      const sorted = [...named].toSorted((one, other) => Number(isIPv6(other)) - Number(isIPv6(one)))
      return { addresses: sorted.map(endpointsAt), keys }
    },
    async find() {
      const addresses = await addressesOf(meeting).catch((error: unknown) => {
        throw (error as NodeJS.ErrnoException).syscall === 'getaddrinfo' ? unknownHost(host, error) : error
      })
      const endpoints = addresses.slice(0, MOST_ADDRESSES).flatMap(endpointsAt)
      return chooseNetwork({ endpoints, key: keys === 'none' ? keys : keys.publicKey })
    },
  }
}

/** The place where the ranks meet is not there, or not yet. The message says what to check. */
export class UnknownPlace extends Error {}

/** No name server knows the host of rank 0, or none has answered. */
function unknownHost(host: string, cause: unknown): UnknownPlace {
  const [, service] = /^[^.]+\.([^.]+)\.[^.]+\.svc\./.exec(host) ?? []
  const remedy =
    service === undefined
      ? 'check that name, or give the address of that host: ZMPI_RENDEZVOUS=address:port'
      : `Kubernetes makes that name when the pod of rank 0 has started, if a headless Service called ${service} selects the pod`
  return new UnknownPlace(`the name ${host} is not known (${(cause as NodeJS.ErrnoException).code}); ${remedy}`, {
    cause,
  })
}

/** Milliseconds for name servers, before somebody else is asked. */
const AT_ONCE = 500

/** The addresses of the host, the preferred one first. Slurm may know its nodes by other addresses than DNS, and is asked if DNS does not answer. */
async function addressesOf({ host, isSlurmNode }: AddressMeeting): Promise<readonly string[]> {
  const known = addressesOfHost(host)
  if (isSlurmNode !== true) return known
  const asked = Promise.race([known, pause(AT_ONCE).then(() => undefined)])
    .catch(() => undefined)
    .then(async (found) => found ?? addressesOfHost(await askSlurm(host)))
  // If both fail, the error of the name server says more.
  return Promise.any([known, asked]).catch(() => known)
}

/** Milliseconds for which a network may be silent before a later one is chosen. */
const SILENCE = 500
/** Milliseconds for which a rank waits at most until any network accepts. */
const LONGEST_SILENCE = 15_000

/**
 * Prefers the first address that accepts a connection, because a rank then listens in that network. If the quickest answer decided, the
 * ranks would be in different networks by chance. Rejects if there are several addresses, and none accepts.
 */
async function chooseNetwork({ endpoints, key }: CoordinatorAddress): Promise<CoordinatorAddress> {
  if (new Set(endpoints.map(hostOf)).size === 1) return { endpoints, key }
  const accepting = await firstAccepting(endpoints)
  if (accepting === undefined) throw new Error(`it does not answer at ${endpoints.join(', ')}`)
  const isThere = (endpoint: string): boolean => hostOf(endpoint) === hostOf(accepting)
  return { endpoints: endpoints.filter(isThere), fallback: endpoints.filter((other) => !isThere(other)), key }
}

/** The first endpoint that accepts a connection soon, or else the quickest one. */
async function firstAccepting(endpoints: readonly string[]): Promise<string | undefined> {
  const sockets = endpoints.map((endpoint) => connect(portOf(endpoint), hostOf(endpoint)).on('error', () => {}))
  const probes = sockets.map((socket, index) => once(socket, 'connect').then(() => endpoints[index]))
  const quickest = Promise.any(probes).catch(() => undefined)
  // On a busy machine, the timer may run before Node learns of a connection.
  const over = pause(SILENCE).then(nextTurn)
  try {
    for (const probe of probes) {
      const endpoint = await Promise.race([probe, over]).catch(() => undefined)
      if (typeof endpoint === 'string') return endpoint
    }
    // A silent network may be slow, or rank 0 may come later in another one. So the limit grows with the time that this rank has waited.
    return await within(Math.min(performance.now() / 4, LONGEST_SILENCE), quickest)
  } finally {
    for (const socket of sockets) socket.destroy()
  }
}

const EVERYBODY_ELSE = 0o077

/** A file that only this user can read holds the coordinator's address and key. It exists until all ranks have registered. */
function inFile({ path, isLocal }: Meeting & { readonly kind: 'file' }, wanted: string | undefined): Rendezvous {
  /** Removes the file should this process die. */
  let reaper: Reaper | undefined
  return {
    async bindings() {
      const addresses = isLocal ? onThisHost() : onNetworks(wanted)
      return { addresses: addresses.map((address) => [address]), keys: createKeys() }
    },
    async open(address) {
      const draft = `${path}.${randomBytes(6).toString('hex')}`
      reaper = new Reaper(path, 'file')
      try {
        writePrivately(draft, jsonOf(address))
        // In place of what another job may have left. Where somebody else has taken the name, this fails.
        renameSync(draft, path)
      } catch (error) {
        rmSync(draft, { force: true })
        throw new Error(`cannot write ${path}, where the ranks meet: ${withErrorName(error).message}`, { cause: error })
      }
    },
    async find() {
      refreshDirectoryOf(path)
      const fd = openMeetingFile(path, isLocal)
      try {
        if (!isPrivate(fd)) throw new Error(`${path} belongs to somebody else`)
        return chooseNetwork(JSON.parse(readFileSync(fd, 'utf8')) as CoordinatorAddress)
      } finally {
        closeSync(fd)
      }
    },
    async close() {
      reaper?.close()
    },
  }
}

function openMeetingFile(path: string, isLocal: boolean): number {
  try {
    return openSync(path, constants.O_RDONLY | constants.O_NOFOLLOW)
  } catch (cause) {
    if (isLocal || (cause as NodeJS.ErrnoException).code !== 'ENOENT') throw cause
    const remedy = 'all hosts must share its directory, and rank 0 must have started (see what it printed)'
    throw new UnknownPlace(`there is no file ${path}; ${remedy}`, { cause })
  }
}

function isPrivate(fd: number): boolean {
  const { uid, mode } = fstatSync(fd)
  return uid === process.getuid?.() && (mode & EVERYBODY_ELSE) === 0
}

/** Writes a new file. With SMB, the mount decides who owns and reads a file. NFS gives the files of root to nobody. */
function writePrivately(path: string, text: string): void {
  const fd = openSync(path, 'wx', 0o600)
  try {
    if (!isPrivate(fd))
      throw new Error(
        'this file system gives it another owner, or lets other users read it; choose another one, or a port: ZMPI_RENDEZVOUS=host:port',
      )
    writeFileSync(fd, text)
  } finally {
    closeSync(fd)
  }
}

const SHORTEST = 16
const OTHERS = 0o007
/** Precedes the 32 bytes of a private key for X25519 (RFC 8410, section 7). */
const PRIVATE_KEY = Buffer.from('302e020100300506032b656e04220420', 'hex')
/** The digits of Z85, in which ZeroMQ writes keys (ZeroMQ RFC 32). */
const Z85 = '0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ.-:+=^!/*?&<>()[]{}@%$#'

/** The keys that all who know the secret derive for one job; `none` when none is wanted. @throws with what is wrong */
export function keysFrom(secret: Secret, job: string): Protection {
  if (secret === 'insecure') return 'none'
  const [name, text] = 'text' in secret ? ['ZMPI_SECRET', secret.text] : ['ZMPI_SECRET_FILE', readSecret(secret.file)]
  const trimmed = text.trim()
  if (trimmed.length < SHORTEST)
    throw new Error(
      `${name} has ${trimmed.length} characters; legal: ${SHORTEST} or more, such as "openssl rand -hex 32"`,
    )
  // In FIPS mode, OpenSSL refuses a short salt. Zeros at its end do not change the result.
  const salt = job.padEnd(SHORTEST, '\0')
  const seed = Buffer.from(hkdfSync('sha256', trimmed, salt, 'zmpi coordinator', 32))
  return { publicKey: z85(publicKeyOf(seed)), secretKey: z85(seed) }
}

/** zeromq.js cannot compute this key. OpenSSL can, unless it is in FIPS mode. TweetNaCl takes 30 ms longer. */
function publicKeyOf(secretKey: Buffer): Buffer {
  try {
    const key = createPrivateKey({ key: Buffer.concat([PRIVATE_KEY, secretKey]), format: 'der', type: 'pkcs8' })
    return Buffer.from(createPublicKey(key).export({ format: 'jwk' }).x ?? '', 'base64url')
  } catch {
    const { scalarMult } = createRequire(import.meta.url)('tweetnacl') as typeof TweetNaCl
    return Buffer.from(scalarMult.base(secretKey))
  }
}

function readSecret(path: string): string {
  const fd = openSync(path, 'r')
  try {
    if ((fstatSync(fd).mode & OTHERS) !== 0)
      throw new Error(`ZMPI_SECRET_FILE ${path} may be used by everybody: chmod 600 (in Kubernetes: defaultMode: 0400)`)
    return readFileSync(fd, 'utf8')
  } finally {
    closeSync(fd)
  }
}

/** @param bytes a multiple of four */
export function z85(bytes: Buffer): string {
  let text = ''
  for (let at = 0; at < bytes.length; at += 4) {
    const word = bytes.readUInt32BE(at)
    for (const power of [85 ** 4, 85 ** 3, 85 ** 2, 85, 1]) text += Z85[Math.floor(word / power) % 85]
  }
  return text
}

const KEY = 'zmpi-door'
/** Lines that answer `initack`, the first word at a port. */
const ACKNOWLEDGEMENTS = 4

/**
 * Hydra, Intel MPI, Flux and Slurm's pmi2 plugin offer a key-value store to the ranks that they start, by the protocol PMI-1.
 *
 * Launchers carry the store over the network unencrypted, so it holds no secrets: only the coordinator's address and public key, which
 * is new for each job, and for each rank the hash of a token. A rank sends the token itself to the coordinator, encrypted.
 */
async function throughStore(
  at: { readonly fd: number } | PmiPort,
  known: RankPlace | undefined,
  wanted: string | undefined,
): Promise<readonly [RankPlace, Rendezvous]> {
  const socket = 'fd' in at ? new Socket({ fd: at.fd, readable: true, writable: true }) : connect(at.port, at.host)
  if ('id' in at) await once(socket, 'connect')
  const { ask, read } = speakPmi(socket)
  let place = known as RankPlace
  if ('id' in at) {
    const facts = new Map<string, string>()
    socket.write(encodePmi('initack', { pmiid: at.id }))
    for (let line = 0; line < ACKNOWLEDGEMENTS; line++)
      for (const [key, value] of (await read()).fields) facts.set(key, value)
    place = { rank: Number(facts.get('rank')), size: Number(facts.get('size')) }
  }
  // A later version may be offered in return; what is used here is the same in all.
  await ask('init', { pmi_version: 1, pmi_subversion: 1 })
  const kvsname = (await ask('get_my_kvsname')).fields.get('kvsname') ?? ''
  const get = async (key: string): Promise<string | undefined> => foundValue(await ask('get', { kvsname, key }))
  /** Others see it after the next barrier. */
  const put = async (key: string, value: string): Promise<void> => {
    const { fields } = await ask('put', { kvsname, key, value })
    if (fields.get('rc') !== '0') throw new Error(`PMI refuses to keep ${key}: ${fields.get('msg')}`)
  }
  const token = randomBytes(32).toString('base64url')
  const hashOf = (text: string): string => createHash('sha256').update(text).digest('base64url')
  await put(`zmpi-rank-${place.rank}`, hashOf(token))
  const look = async (): Promise<CoordinatorAddress> => {
    await ask('barrier_in')
    const text = await get(KEY)
    if (text === undefined) throw new Error(`the launcher's store has no ${KEY}`)
    return JSON.parse(Buffer.from(text, 'base64url').toString()) as CoordinatorAddress
  }
  let address: Promise<CoordinatorAddress> | undefined
  const rendezvous: Rendezvous = {
    async bindings() {
      const isAlone = countNodes(await get('PMI_process_mapping')) === 1
      const addresses = isAlone ? onThisHost() : onNetworks(wanted)
      return { addresses: addresses.map((each) => [each]), keys: createKeys() }
    },
    open: (shown) => put(KEY, Buffer.from(jsonOf(shown)).toString('base64url')),
    find: async () => chooseNetwork(await (address ??= look())),
    token,
    confirms: async (rank, theirs) => (await get(`zmpi-rank-${rank}`)) === hashOf(theirs),
    async close() {
      // From now on the launcher takes the end of this process as it is, instead of killing all others with code 9.
      await ask('finalize').catch(() => {})
      socket.destroy()
    },
  }
  return [place, rendezvous]
}

/** Longest line that is sent, in bytes. */
const LONGEST = 900

type PmiFields = Readonly<Record<string, string | number>>

interface PmiLine {
  /** The word after `cmd=`. */
  readonly command: string
  readonly fields: ReadonlyMap<string, string>
}

/**
 * The rank's side of PMI-1, which consists of lines `cmd=name key=value …`, with one request at a time. It is specified by MPICH's src/pmi.
 * Two facts were found by running it: Slurm takes the result of one read of 1024 bytes for one command, and newer versions of Hydra add
 * fields to answers.
 */
function speakPmi(socket: Socket): {
  readonly ask: (command: string, fields?: PmiFields) => Promise<PmiLine>
  readonly read: () => Promise<PmiLine>
} {
  const reader = createInterface({ input: socket })
  const lines = reader[Symbol.asyncIterator]()
  socket.on('error', () => {}).once('close', () => reader.close())
  /** Ends when all that was asked so far has been answered. */
  let last: Promise<unknown> = Promise.resolve()
  const read = async (): Promise<PmiLine> => {
    const { done, value } = await lines.next()
    if (done === true) throw new Error('the launcher has closed the connection to its key-value store (PMI)')
    return parsePmi(value)
  }
  const ask = (command: string, fields?: PmiFields): Promise<PmiLine> => {
    const request = async (): Promise<PmiLine> => {
      socket.write(encodePmi(command, fields))
      return read()
    }
    const answer = last.then(request)
    last = answer.catch(() => {})
    return answer
  }
  return { ask, read }
}

export function encodePmi(command: string, fields: PmiFields = {}): string {
  const words = Object.entries(fields).map(([key, value]) => {
    if (/[\s\\]/.test(String(value))) throw new RangeError(`${key} is ${JSON.stringify(value)}; legal: no space, no \\`)
    return ` ${key}=${value}`
  })
  const line = `cmd=${command}${words.join('')}\n`
  if (line.length > LONGEST) throw new RangeError(`a PMI line of ${line.length} bytes; legal: up to ${LONGEST}`)
  return line
}

export function parsePmi(line: string): PmiLine {
  const fields = new Map<string, string>()
  for (const word of line.trim().split(/ +/)) {
    const at = word.indexOf('=')
    // A message for people may have spaces.
    if (at > 0) fields.set(word.slice(0, at), word.slice(at + 1))
  }
  const command = fields.get('cmd')
  if (command === undefined) throw new Error(`PMI answers ${JSON.stringify(line)}`)
  return { command, fields }
}

/** The value that `get` has found; undefined: there is none. */
export function foundValue({ fields }: PmiLine): string | undefined {
  return fields.get('rc') === '0' && fields.get('found') !== 'FALSE' ? fields.get('value') : undefined
}

/** Number of nodes in `(vector,(first node,nodes,ranks on each),…)`. Undefined if the mapping is left out, or of another kind. */
export function countNodes(mapping: string | undefined): number | undefined {
  if (mapping === undefined || !/^\(vector(,\(\d+,\d+,\d+\))+\)$/.test(mapping)) return undefined
  const nodes = new Set<number>()
  for (const [, first, count] of mapping.matchAll(/\((\d+),(\d+),\d+\)/g))
    for (let node = 0; node < Number(count); node++) nodes.add(Number(first) + node)
  return nodes.size
}
