/**
 * Three hosts on this machine: network namespaces h1, h2 and h3 on a bridge, each with process numbers, a host name, a
 * temporary directory and an sshd of its own. They share an empty home. The other files are this machine's. Needs root.
 */
import { execFileSync, spawn, type ChildProcess } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, openSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'

const HOSTS = [1, 2, 3]
/** For commands that end by themselves, so that a test cannot hang in one. */
const BOUNDED = { encoding: 'utf8', stdio: 'pipe', timeout: 30_000 } as const
const SSHD = '/usr/sbin/sshd'
/** Kinds of routes that give the errors of firewalls. */
const ROUTES = { EHOSTUNREACH: 'unreachable', EACCES: 'prohibit', EINVAL: 'blackhole' }
const [USUAL_MTU, JUMBO_MTU] = [1500, 9000]
/** Each has three numbers of bytes: the least, the first and the most. */
const TCP_BUFFERS = ['net.ipv4.tcp_wmem', 'net.ipv4.tcp_rmem']

/** Why there can be no such hosts here; undefined: there can. */
export function whyNoHosts(): string | undefined {
  if (process.platform !== 'linux') return 'this is not Linux'
  if (process.getuid?.() !== 0) return 'this is not root'
  for (const [command, name] of [
    [SSHD, 'openssh-server'],
    ['/usr/bin/ssh', 'openssh-client'],
    ['/usr/bin/unshare', 'util-linux'],
  ] as const)
    if (!existsSync(command)) return `${name} is not installed`
  try {
    const probe = `zrp${process.pid.toString(36)}`
    ip('link', 'add', probe, 'type', 'bridge')
    ip('link', 'del', probe)
  } catch (error) {
    const isMissing = (error as NodeJS.ErrnoException).code === 'ENOENT'
    return isMissing ? 'iproute2 is not installed' : 'no network can be made here'
  }
  return undefined
}

/** Starts hosts for this work, and stops them after it. @param name of the work, for the error if there can be no hosts */
export async function onOwnHosts<T>(name: string, work: (hosts: Hosts) => Promise<T>): Promise<T> {
  const reason = whyNoHosts()
  if (reason !== undefined) throw new Error(`${name} needs three hosts on this machine, but ${reason}`)
  const hosts = new Hosts()
  try {
    await hosts.start()
    return await work(hosts)
  } finally {
    hosts.stop()
  }
}

export class Hosts {
  /** Everything of the rig lies in it. */
  readonly directory: string = mkdtempSync(join(tmpdir(), 'zrig-'))
  /** A login runs the `.bashrc` in it. The one of this machine's root may be slow, and may write to the stderr of a job. */
  readonly #home = join(this.directory, 'home')
  readonly #number = process.pid
  readonly #bridge = `zr${this.#number.toString(36)}`
  /** Its own network for each test process. */
  readonly #net = `10.${100 + (this.#number % 100)}.${(this.#number >> 7) % 250}`
  readonly #second = `10.${200 + (this.#number % 50)}.${(this.#number >> 7) % 250}`
  readonly #net6 = `fd00:${(this.#number % 65_536).toString(16)}::`
  readonly #sshds: ChildProcess[] = []

  /** Arguments for ssh. */
  get sshArguments(): string {
    return `-F ${this.directory}/ssh_config`
  }

  /** The address of this machine among the hosts. */
  get ownAddress(): string {
    return `${this.#net}.254`
  }

  /** The interface of this machine among the hosts. */
  get bridge(): string {
    return this.#bridge
  }

  address(host: number): string {
    return `${this.#net}.${host}`
  }

  /** Another address of a host, in another network; 254: of this machine. */
  secondAddress(host: number): string {
    return `${this.#second}.${host}`
  }

  /** The IPv6 address of a host; 254: of this machine. */
  address6(host: number): string {
    return `${this.#net6}${host}`
  }

  /** The temporary directory of a host; 0: of the launcher. */
  temporary(host: number): string {
    return join(this.directory, `t${host}`)
  }

  /** A directory whose files the hosts do not have. */
  get onlyHere(): string {
    return join(this.directory, 'only-here')
  }

  async start(): Promise<void> {
    mkdirSync('/run/sshd', { recursive: true })
    for (const host of [0, ...HOSTS]) mkdirSync(this.temporary(host))
    mkdirSync(this.onlyHere)
    mkdirSync(this.#home, 0o700)
    for (const key of ['id', 'hostkey', 'strange'])
      execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', join(this.directory, key)], BOUNDED)
    this.#writeSshConfig()
    sweep()
    // A test process that had this number may have left its own.
    this.#removeNetworks()
    ip('link', 'add', this.#bridge, 'type', 'bridge')
    ip('addr', 'add', `${this.ownAddress}/24`, 'dev', this.#bridge)
    ip('addr', 'add', `${this.secondAddress(254)}/24`, 'dev', this.#bridge)
    ip('addr', 'add', `${this.address6(254)}/64`, 'dev', this.#bridge, 'nodad')
    ip('link', 'set', this.#bridge, 'up')
    for (const host of HOSTS) this.#startHost(host)
    await Promise.all(HOSTS.map((host) => this.#reachable(host)))
  }

  stop(): void {
    // The first process of a namespace takes all others with it.
    for (const sshd of this.#sshds) sshd.kill('SIGKILL')
    this.#removeNetworks()
    // Who has just been killed may still be writing.
    rmSync(this.directory, { recursive: true, force: true, maxRetries: 10 })
  }

  /** Cuts a host off without a word, or joins it again. */
  cut(host: number, isCut: boolean): void {
    ip('link', 'set', this.#link(host), isCut ? 'down' : 'up')
  }

  /** Lets nothing through to a host or from it. Neither side's interface notices, which could delay what comes after. */
  block(host: number, isBlocked: boolean): void {
    execFileSync('bridge', ['link', 'set', 'dev', this.#link(host), 'state', isBlocked ? '0' : '3'], BOUNDED)
  }

  /** Limits what a host sends, as in `40mbit`. Without a rate, it lifts the limit. */
  throttle(host: number, rate?: string): void {
    const words = rate === undefined ? ['del'] : ['add', 'tbf', 'rate', rate, 'burst', '64k', 'latency', '50ms']
    execFileSync('tc', ['-n', this.#namespace(host), 'qdisc', ...words.toSpliced(1, 0, 'dev', 'eth0', 'root')], BOUNDED)
  }

  /** Limits the bytes that new TCP sockets of a host buffer in each direction. Returns the function that lifts the limit. */
  limitBuffers(host: number, bytes: number): () => void {
    const sysctl = (...words: string[]): string => this.#inNetwork(host, 'sysctl', ...words)
    const before = TCP_BUFFERS.map((name) => `${name}=${sysctl('-n', name).trim()}`)
    sysctl('-w', ...TCP_BUFFERS.map((name) => `${name}=4096 ${Math.min(bytes, 16_384)} ${bytes}`))
    return () => void sysctl('-w', ...before)
  }

  /** Turns IPv6 off on a host. Returns the function that turns it on again. */
  disableIpv6(host: number): () => void {
    const change = (value: number): unknown =>
      this.#inNetwork(host, 'sysctl', `net.ipv6.conf.all.disable_ipv6=${value}`)
    change(1)
    return () => {
      change(0)
      this.#addAddress6(host)
    }
  }

  /** Loses what one host sends to another, as a firewall does. The other direction works. */
  lose(from: number, to: number): void {
    const nobody = ['lladdr', '02:00:00:00:00:01', 'nud', 'permanent']
    ip('-n', this.#namespace(from), 'neigh', 'replace', this.address(to), ...nobody, 'dev', 'eth0')
  }

  /** Ends `lose`. */
  deliver(from: number, to: number): void {
    ip('-n', this.#namespace(from), 'neigh', 'del', this.address(to), 'dev', 'eth0')
  }

  /** The first words of a command that has an /etc/hosts of its own, with these addresses for each name. */
  withNames(names: Readonly<Record<string, readonly string[]>>): string[] {
    const file = join(mkdtempSync(join(this.directory, 'names-')), 'hosts')
    const lines = Object.entries(names).flatMap(([name, addresses]) => addresses.map((each) => `${each} ${name}\n`))
    writeFileSync(file, lines.join(''))
    const script = 'mount --bind "$0" /etc/hosts && RESOLV_MULTI=on exec "$@"'
    return ['unshare', '--mount', 'sh', '-c', script, file]
  }

  /** Gives all hosts jumbo frames, which the switch loses on their way to one host. Returns the function that ends that. */
  loseLongFrames(to: number): () => void {
    const change = (mtu: number): void => {
      for (const host of HOSTS) {
        ip('-n', this.#namespace(host), 'link', 'set', 'eth0', 'mtu', String(mtu))
        ip('link', 'set', this.#link(host), 'mtu', String(host === to ? USUAL_MTU : mtu))
      }
    }
    change(JUMBO_MTU)
    return () => change(USUAL_MTU)
  }

  /** Makes each connection from one host to another fail at once with this error. Returns the function that ends that. */
  reject(from: number, to: number, error: keyof typeof ROUTES): () => void {
    const change = (how: string): void => ip('-n', this.#namespace(from), 'route', how, ROUTES[error], this.address(to))
    change('add')
    return () => change('del')
  }

  /** Resets TCP connections of a host, as a firewall does that has forgotten them. @param choose gets them all, as two addresses with ports */
  reset(host: number, choose: (all: readonly string[]) => readonly string[]): void {
    const ss = (...words: string[]): string => this.#inNetwork(host, 'ss', '-Htn', ...words)
    const all = [...ss('state', 'established').matchAll(/(\S+:\d+) +(\S+:\d+)/g)].map(
      ([, own, other]) => `${own} ${other}`,
    )
    for (const [own = '', other = ''] of choose(all).map((ends) => ends.split(' ')))
      ss('--kill', 'src', own, 'dst', other)
  }

  /** Processes of jobs, on all hosts and of the launcher: pid and command line. */
  processes(): { pid: number; host: number; command: string }[] {
    return readdirSync('/proc')
      .filter((name) => /^\d+$/.test(name))
      .flatMap((name) => {
        try {
          const environment = readFileSync(`/proc/${name}/environ`, 'latin1')
          const host = [0, ...HOSTS].find((number) => environment.includes(`TMPDIR=${this.temporary(number)}\0`))
          const command = readFileSync(`/proc/${name}/cmdline`, 'latin1').replaceAll('\0', ' ')
          // One that has ended, and waits for its parent to notice, has no command line.
          return host === undefined || command === '' ? [] : [{ pid: Number(name), host, command }]
        } catch {
          return []
        }
      })
  }

  /** Files of jobs that are there. */
  files(): string[] {
    return [0, ...HOSTS].flatMap((host) => readdirSync(this.temporary(host)).map((name) => `${host}: ${name}`))
  }

  /** Waits until nothing is left of any job, for some seconds; returns what is left then. */
  async leftovers(seconds: number = 20): Promise<string[]> {
    const deadline = performance.now() + seconds * 1000
    for (;;) {
      const left = [...this.processes().map(({ host, command }) => `${host}: ${command}`), ...this.files()]
      if (left.length === 0 || performance.now() > deadline) return left
      await pause(20)
    }
  }

  /** Ports on which somebody listens in the network of a host: `address:port`. */
  listening(host: number): string[] {
    return this.#inNetwork(host, 'ss', '-Hltn')
      .split('\n')
      .flatMap((line) => line.trim().split(/\s+/)[3] ?? [])
      .filter((address) => !address.endsWith(':22'))
  }

  /** Connections between two hosts. */
  connections(host: number, other: number): number {
    return this.#inNetwork(host, 'ss', '-Htn', 'state', 'established', 'dst', this.address(other))
      .split('\n')
      .filter((line) => line !== '').length
  }

  /**
   * Where Node's processes of jobs listen on a host: `tcp address:port`, `udp address:port`. What an engine has opened, and has let
   * them inherit, is left out.
   */
  doors(host: number): string[] {
    const pids = this.processes()
      .filter((process) => process.host === host && /^\S*\bnode /.test(process.command))
      .map(({ pid }) => String(pid))
    return this.#inNetwork(host, 'ss', '-Hltunp')
      .split('\n')
      .filter((line) => {
        const holders = [...line.matchAll(/pid=(\d+),/g)].map(([, pid = '']) => pid)
        return holders.length > 0 && holders.every((pid) => pids.includes(pid))
      })
      .map((line) => line.split(/\s+/))
      .map(([protocol = '', , , , address = '']) => `${protocol} ${address}`)
      .toSorted()
  }

  /** Runs a command in the network of a host, and returns its output. Host 0 is this machine. */
  #inNetwork(host: number, ...command: string[]): string {
    const [file = '', ...words] =
      host === 0 ? command : ['nsenter', `--net=/run/netns/${this.#namespace(host)}`, ...command]
    return execFileSync(file, words, BOUNDED)
  }

  #addAddress6(host: number): void {
    ip('-n', this.#namespace(host), 'addr', 'add', `${this.address6(host)}/64`, 'dev', 'eth0', 'nodad')
  }

  #writeSshConfig(): void {
    const hosts = HOSTS.flatMap((host) => [
      `Host h${host}\n  HostName ${this.address(host)}\n`,
      `Host six${host}\n  HostName ${this.address6(host)}\n`,
    ])
    const common = [
      'User root',
      'IdentitiesOnly yes',
      'StrictHostKeyChecking no',
      'UserKnownHostsFile /dev/null',
      'LogLevel ERROR',
      'ConnectTimeout 10',
    ]
    writeFileSync(
      join(this.directory, 'ssh_config'),
      [
        ...hosts,
        `Host refused\n  HostName ${this.ownAddress}\n  Port 1\n`,
        `Host stranger\n  HostName ${this.address(1)}\n  IdentityFile ${this.directory}/strange\n`,
        `Host h? six? fd* refused\n  IdentityFile ${this.directory}/id\n`,
        `Host *\n  ${common.join('\n  ')}\n`,
      ].join(''),
    )
  }

  #startHost(host: number): void {
    const namespace = this.#namespace(host)
    ip('netns', 'add', namespace)
    ip('link', 'add', this.#link(host), 'type', 'veth', 'peer', 'name', 'eth0', 'netns', namespace)
    ip('link', 'set', this.#link(host), 'master', this.#bridge, 'up')
    ip('-n', namespace, 'addr', 'add', `${this.address(host)}/24`, 'dev', 'eth0')
    ip('-n', namespace, 'addr', 'add', `${this.secondAddress(host)}/24`, 'dev', 'eth0')
    this.#addAddress6(host)
    ip('-n', namespace, 'link', 'set', 'eth0', 'up')
    ip('-n', namespace, 'link', 'set', 'lo', 'up')
    const options = [
      `AuthorizedKeysFile=${this.directory}/id.pub`,
      `SetEnv=TMPDIR=${this.temporary(host)} HOME=${this.#home}`,
      'PidFile=none',
      'UsePAM=no',
      'StrictModes=no',
      'PermitRootLogin=yes',
      'UseDNS=no',
    ].flatMap((option) => ['-o', option])
    // Not `ip netns exec`, which mounts /sys anew.
    const child = spawn(
      // The host ends with this process, however it ends.
      'setpriv',
      [
        ...['--pdeathsig', 'KILL', 'nsenter'],
        `--net=/run/netns/${namespace}`,
        ...['unshare', '--fork', '--pid', '--mount-proc', '--mount', '--uts', '--kill-child', 'sh', '-c'],
        'hostname "$1"; mount -t tmpfs none "$2"; shift 2; exec "$@"',
        'host',
        `h${host}`,
        this.onlyHere,
        ...[SSHD, '-D', '-e', '-p', '22', '-h', join(this.directory, 'hostkey'), ...options],
      ],
      { stdio: ['ignore', 'ignore', openSync(join(this.directory, `h${host}.log`), 'w')], detached: true },
    )
    this.#sshds.push(child)
  }

  async #reachable(host: number): Promise<void> {
    for (let attempt = 0; ; attempt++) {
      try {
        execFileSync('ssh', ['-F', join(this.directory, 'ssh_config'), `h${host}`, 'true'], BOUNDED)
        return
      } catch (error) {
        if (attempt === 50) throw error
        await pause(100)
      }
    }
  }

  #removeNetworks(): void {
    for (const host of HOSTS) {
      quietly('link', 'del', this.#link(host))
      quietly('netns', 'del', this.#namespace(host))
    }
    quietly('link', 'del', this.#bridge)
  }

  #namespace(host: number): string {
    return `zr${this.#number}-h${host}`
  }

  #link(host: number): string {
    return `${this.#bridge}-${host}`
  }
}

/** Removes the networks of test processes that did not come to their end. */
function sweep(): void {
  const namespaces = execFileSync('ip', ['netns', 'list'], BOUNDED).split('\n')
  for (const namespace of namespaces.map((line) => line.split(' ')[0] ?? '')) {
    const [, pid] = /^zr(\d+)-h\d$/.exec(namespace) ?? []
    if (pid === undefined || existsSync(`/proc/${pid}`)) continue
    quietly('link', 'del', `zr${Number(pid).toString(36)}`)
    quietly('netns', 'del', namespace)
  }
}

function ip(...words: string[]): void {
  execFileSync('ip', words, BOUNDED)
}

function quietly(...words: string[]): void {
  try {
    ip(...words)
  } catch {
    // It is not there.
  }
}
