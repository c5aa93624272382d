/**
 * Other launchers than zmpirun. If one of them has started this process as one of several ranks, this module finds out which launcher,
 * which rank, and where the ranks meet. Loaded only if zmpirun has not started this process.
 *
 * If the ranks cannot find each other, the error says what to do. A process never runs as rank 0 of 1 by mistake.
 */
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { isIPv6 } from 'node:net'
import { hostname, tmpdir } from 'node:os'
import { join } from 'node:path'
import { MpiError, readOr } from '../errors.ts'
import { isSocket } from '../protocol/control.ts'
import { readClassAd } from './condor.ts'
import { expandNodeList } from './node-list.ts'

/** Where the coordinator of a job, which rank 0 starts, is found. */
export type Meeting =
  /** The launcher's own key-value store, on an inherited descriptor or at a port, where this process has a number. */
  | { readonly kind: 'pmi'; readonly at: { readonly fd: number } | PmiPort }
  /** At an address that all know; what is said there is encrypted with what they share. */
  | AddressMeeting
  /** In a file that only this user reads: on one host, or on a file system that all hosts share. */
  | { readonly kind: 'file'; readonly path: string; readonly isLocal: boolean }

export interface AddressMeeting {
  readonly kind: 'address'
  readonly host: string
  readonly port: number
  /** Rank 0 takes one of so many ports from `port` on, because another program may use the first. @default 1 */
  readonly ports?: number
  /** The ranks are on several hosts, whatever rank 0 calls its own. */
  readonly isWide?: boolean
  readonly secret: Secret
  /** The host is a node as Slurm calls it, which need not be its name in the network. */
  readonly isSlurmNode?: true
}

export interface PmiPort {
  readonly host: string
  readonly port: number
  readonly id: string
}

/** The secret of a job, where its launcher gives none. */
export type Secret = { readonly text: string } | { readonly file: string } | 'insecure'

export interface Engine {
  /** As messages call it. */
  readonly name: string
  /** undefined: only its key-value store knows. */
  readonly place: RankPlace | undefined
  /** Tells this job from others of the same launcher, as far as it says. */
  readonly job: string
  readonly meeting: Meeting
  /** Seconds in which all ranks should have come, if nothing else is said. */
  readonly patience: number
  /** Why ranks may not have come, if this launcher has reasons of its own. */
  readonly causesOfAbsence?: string | undefined
  /** The launcher does not join the output of its hosts, so the report of rank 0 is in one log of several. */
  readonly hasLogForEachHost?: boolean | undefined
}

export interface RankPlace {
  readonly rank: number
  readonly size: number
}

export interface EngineSurroundings {
  readonly environment: NodeJS.ProcessEnv
  readonly isSocket: (fd: number) => boolean
  readonly hostName: string
  readonly hosts: () => string
  /** Where this user's short-lived files are. */
  readonly temporary: string
  readonly user: number
  /** The words of the command that has started this process. */
  readonly parent: () => readonly string[]
}

/** A launcher starts all ranks at once; pods and other machines come when they come. */
const SOON = 60
const LATER = 300
const KUBERNETES_PORT = 55_527
/** Rank 0 chooses among so many ports. Torch's own store takes a new one in each round, and two jobs of Slurm or HTCondor may get the same one. */
const SPARE_PORTS = 8
/** Where the ranks of Slurm and HTCondor meet: one of the ports above those that systems hand out. */
const FIRST_PORT = 61_440
const PORTS = 4096
const MOST_NODES = 65_536
const UNKNOWN_PLACE = 'it does not tell where rank 0 is; name a port of that host, and a secret'
const EXPORTS =
  '-x ZMPI_RENDEZVOUS=host:port -x ZMPI_SECRET …, or a file on a file system that all hosts share: ' +
  '-x ZMPI_RENDEZVOUS=/path/to/file. Or start the ranks with zmpirun'
const SECRET =
  'give all ranks one secret, ZMPI_SECRET=$(openssl rand -hex 32) or a file that only you read, ZMPI_SECRET_FILE; ' +
  'ZMPI_INSECURE=1 goes without encryption'
/** All users of HTCondor can read the variables of a job. */
const CONDOR_SECRET =
  'write a secret to a file, (umask 077; openssl rand -hex 32 > secret), and submit the job with environment = ZMPI_SECRET_FILE=secret'
const ALONE = 'with ZMPI_SIZE=1, each process is alone'

/** The place that a launcher gives this process. */
interface Found extends Omit<Engine, 'meeting'> {
  /** True if it says that all ranks are on this host. */
  readonly isLocal: boolean
  /** Tells this job from others on this host. @default `job` */
  readonly localJob?: string
  /** Where the ranks meet if they are on several hosts, and the user names no place. */
  readonly meeting: () => Meeting
}

/** The launcher that has started this process as one of several ranks. Throws MpiError `ERR_LAUNCH` if it cannot be joined. */
export function detectEngine(surroundings: EngineSurroundings): Engine | undefined {
  for (const recognize of [pmi, openMpi, prrte, torchrun, slurm, flux, kubernetes, condor]) {
    const found = recognize(surroundings)
    if (found === undefined) continue
    const { isLocal, localJob = found.job, meeting: ofHosts, ...engine } = found
    if (engine.place?.size === 1) return undefined
    const chosen = engine.place === undefined ? undefined : given(surroundings)
    const meeting = chosen ?? (isLocal ? fileOf(surroundings, `${engine.name} ${localJob}`) : ofHosts())
    return { ...engine, meeting }
  }
  return undefined
}

function pmi({ environment, isSocket: isOpen }: EngineSurroundings): Found | undefined {
  const { PMI_FD, PMI_PORT, PMI_ID, PMI_RANK, PMI_JOBID, PALS_APID } = environment
  let name = PMI_JOBID === undefined ? 'mpiexec (PMI)' : 'srun (PMI)'
  if (PMI_RANK !== undefined && environment['FLUX_JOB_SIZE'] === environment['PMI_SIZE']) name = 'flux run (PMI)'
  if (PMI_PORT !== undefined && PMI_ID !== undefined) {
    const at = { ...hostAndPort('PMI_PORT', PMI_PORT), id: PMI_ID }
    return { name, place: undefined, job: PMI_ID, patience: SOON, isLocal: false, meeting: () => ({ kind: 'pmi', at }) }
  }
  if (PMI_RANK === undefined) return undefined
  const place = placeOf(environment, 'PMI_RANK', 'PMI_SIZE')
  // Cray's launcher, PALS, has no descriptor for the ranks.
  const isLocal = PMI_FD === undefined && environment['PMI_LOCAL_SIZE'] === String(place.size)
  const meeting = (): Meeting => {
    const fd = Number(PMI_FD)
    if (PMI_FD !== undefined && isOpen(fd)) return { kind: 'pmi', at: { fd } }
    throw refusal(
      name,
      place,
      PMI_FD === undefined
        ? `it has handed down no PMI_FD, so there is no way to the other ranks: name a port of rank 0's host, ZMPI_RENDEZVOUS=host:port, and ${SECRET}`
        : `descriptor ${PMI_FD}, which leads to it (PMI_FD), is closed: a wrapper (npx, tsx, nodemon) or a parent that is a ` +
            'rank itself has closed it. Start Node itself, as in "mpiexec -n 4 node --import tsx app.ts", or use "mpiexec -pmi-port"',
    )
  }
  return { name, place, job: PMI_JOBID ?? PALS_APID ?? '', patience: SOON, isLocal, meeting }
}

function openMpi({ environment }: EngineSurroundings): Found | undefined {
  if (environment['OMPI_COMM_WORLD_RANK'] === undefined) return undefined
  const name = 'mpirun (Open MPI)'
  const place = placeOf(environment, 'OMPI_COMM_WORLD_RANK', 'OMPI_COMM_WORLD_SIZE')
  const isLocal = environment['OMPI_COMM_WORLD_LOCAL_SIZE'] === String(place.size)
  const meeting = (): never => {
    throw refusal(name, place, `${UNKNOWN_PLACE}: mpirun ${EXPORTS}`)
  }
  return { name, place, job: environment['PMIX_NAMESPACE'] ?? '', patience: SOON, isLocal, meeting }
}

/** The launcher below Open MPI 5. Slurm has the same variables for its PMIx, and others that tell more. */
function prrte({ environment }: EngineSurroundings): Found | undefined {
  const { PMIX_RANK, PMIX_NAMESPACE: job, ZMPI_SIZE } = environment
  if (PMIX_RANK === undefined || job === undefined || job.startsWith('slurm')) return undefined
  const name = 'prterun (PRRTE)'
  if (ZMPI_SIZE === undefined)
    throw new MpiError(
      'ERR_LAUNCH',
      `started as rank ${PMIX_RANK} by ${name}, which does not tell how many ranks there are: start them with zmpirun -n 4 … ` +
        'or with mpirun of Open MPI, or set ZMPI_SIZE to their number (1: each process is alone)',
    )
  const place = placeOf(environment, 'PMIX_RANK', 'ZMPI_SIZE')
  const meeting = (): never => {
    throw refusal(name, place, `${UNKNOWN_PLACE}: prterun ${EXPORTS}`)
  }
  return { name, place, job, patience: SOON, isLocal: false, meeting }
}

function torchrun({ environment }: EngineSurroundings): Found | undefined {
  const { RANK, WORLD_SIZE, MASTER_ADDR, MASTER_PORT, LOCAL_WORLD_SIZE } = environment
  if (RANK === undefined || WORLD_SIZE === undefined) return undefined
  const { TORCHELASTIC_RUN_ID: run, TORCHELASTIC_RESTART_COUNT: restarts } = environment
  const name = run === undefined ? 'a launcher that sets RANK and WORLD_SIZE' : 'torchrun'
  const place = placeOf(environment, 'RANK', 'WORLD_SIZE')
  // Each host counts its own restarts, and may know rank 0 by another name. So they identify a job on one host only.
  const localJob = [MASTER_ADDR, MASTER_PORT, run, restarts].map((part) => part ?? '').join(' ')
  const meeting = (): Meeting => {
    if (MASTER_ADDR === undefined || MASTER_PORT === undefined)
      throw refusal(name, place, named('set MASTER_ADDR and MASTER_PORT'))
    // The port itself is that of torch's own store.
    const port = whole('MASTER_PORT', MASTER_PORT) + 1
    const secret = secretOf(environment, name, place)
    const isWide = LOCAL_WORLD_SIZE !== undefined
    return { kind: 'address', host: MASTER_ADDR, port, ports: SPARE_PORTS, isWide, secret }
  }
  const isLocal = LOCAL_WORLD_SIZE === WORLD_SIZE
  return { name, place, job: run ?? '', localJob, patience: LATER, hasLogForEachHost: true, isLocal, meeting }
}

function slurm({ environment, parent }: EngineSurroundings): Found | undefined {
  // In the shell of sbatch and salloc, which is no rank, there is no step.
  const { SLURM_STEP_ID: step, SLURM_PROCID, SLURM_JOB_ID: id = '', SLURM_STEP_NODELIST: nodes = '' } = environment
  if (step === undefined || SLURM_PROCID === undefined) return undefined
  const tasks = environment['SLURM_STEP_NUM_TASKS'] === undefined ? 'SLURM_NTASKS' : 'SLURM_STEP_NUM_TASKS'
  const name = 'srun'
  const place = placeOf(environment, 'SLURM_PROCID', tasks)
  if (environment['SLURM_PTY_PORT'] !== undefined && place.size > 1 && isTypedIn(parent()))
    throw refusal(
      name,
      place,
      `this is the shell of "srun --pty", where the other tasks have ended: start the ranks with "zmpirun -n ${place.size} …"`,
    )
  const job = `${id}.${step} ${environment['SLURM_RESTART_COUNT'] ?? ''}`
  const meeting = (): Meeting => {
    const { ZMPI_SECRET, ZMPI_SECRET_FILE, ZMPI_INSECURE, SLURM_STEP_RESV_PORTS: reserved } = environment
    if ((ZMPI_SECRET ?? ZMPI_SECRET_FILE ?? ZMPI_INSECURE) === undefined)
      throw refusal(name, place, `use "srun --mpi=pmi2", which needs nothing else, or ${SECRET}`)
    const port = Number(/^\d+/.exec(reserved ?? '')?.[0] ?? FIRST_PORT + ((Number(id) + Number(step)) % PORTS))
    const secret = secretOf(environment, name, place)
    const spare = reserved === undefined ? { ports: SPARE_PORTS } : {}
    return { kind: 'address', host: firstNode(nodes), port, ...spare, secret, isSlurmNode: true }
  }
  return { name, place, job, patience: SOON, isLocal: environment['SLURM_STEP_NUM_NODES'] === '1', meeting }
}

/** Flux offers PMI by default, and `pmi` has then found it. */
function flux({ environment }: EngineSurroundings): Found | undefined {
  const { FLUX_TASK_RANK, FLUX_JOB_ID: job = '', FLUX_JOB_NNODES, FLUX_URI } = environment
  if (FLUX_TASK_RANK === undefined || isAlone(environment)) return undefined
  const name = 'flux run'
  const place = placeOf(environment, 'FLUX_TASK_RANK', 'FLUX_JOB_SIZE')
  const meeting = (): never => {
    throw refusal(name, place, `it offers no way to the other ranks: add "-o pmi=simple" to its options; ${ALONE}`)
  }
  return { name, place, job, localJob: `${FLUX_URI} ${job}`, patience: SOON, isLocal: FLUX_JOB_NNODES === '1', meeting }
}

/** Each slot has a temporary directory of its own, so even the ranks of one host meet at an address. */
function condor({ environment }: EngineSurroundings): Found | undefined {
  if (environment['_CONDOR_PROCNO'] === undefined || isAlone(environment)) return undefined
  const name = 'the parallel universe of HTCondor'
  const place = placeOf(environment, '_CONDOR_PROCNO', '_CONDOR_NPROCS')
  const ad = readClassAd(environment['_CONDOR_JOB_AD'])
  const job = ad('ClusterId') ?? ''
  const meeting = (): Meeting => {
    // A slot is called `slot1_2@host`.
    const [, host] = /^(?:[^,]*@)?([^,]+)/.exec(ad('AllRemoteHosts') ?? '') ?? []
    if (host === undefined)
      throw refusal(
        name,
        place,
        'it does not tell where rank 0 is; name a file that all hosts share: ZMPI_RENDEZVOUS=/path',
      )
    const secret = secretOf(environment, name, place, `${CONDOR_SECRET}; ${ALONE}`)
    return { kind: 'address', host, port: FIRST_PORT + (Number(job) % PORTS), ports: SPARE_PORTS, secret }
  }
  return { name, place, job, patience: LATER, hasLogForEachHost: true, isLocal: false, meeting }
}

/** The user says that each process is alone, or a rank of zmpirun has started this one. */
function isAlone({ ZMPI_SIZE, ZMPI_JOB }: NodeJS.ProcessEnv): boolean {
  return ZMPI_SIZE === '1' || ZMPI_JOB !== undefined
}

function kubernetes({ environment, hostName, hosts }: EngineSurroundings): Found | undefined {
  const { JOB_COMPLETION_INDEX: index, ZMPI_SIZE, ZMPI_JOB } = environment
  // A process that a rank of zmpirun has started is no pod, and its ZMPI_SIZE is that of the rank's job.
  if (index === undefined || ZMPI_JOB !== undefined) return undefined
  const name = 'a Kubernetes Indexed Job'
  if (ZMPI_SIZE === undefined)
    throw new MpiError(
      'ERR_LAUNCH',
      `started by ${name} (JOB_COMPLETION_INDEX is ${index}), which does not tell how many ranks there are: ` +
        'set ZMPI_SIZE to the completions of the Job (1: each pod is alone)',
    )
  const place = placeOf(environment, 'JOB_COMPLETION_INDEX', 'ZMPI_SIZE')
  // With `setHostnameAsFQDN`, a pod's hostname is its full name.
  const pod = hostName.replace(/\..*$/, '')
  const meeting = (): Meeting => {
    const host = firstPod(pod, hosts())
    if (host !== undefined)
      return { kind: 'address', host, port: KUBERNETES_PORT, secret: secretOf(environment, name, place) }
    const remedy = 'give the Job a headless Service and spec.template.spec.subdomain'
    const ofNode = `with hostNetwork, also name the pod of rank 0: ZMPI_RENDEZVOUS=job-0.service:${KUBERNETES_PORT}`
    throw refusal(name, place, `the pods have no names in DNS; ${remedy}; ${ofNode}`)
  }
  // With `hostNetwork`, a pod has the name of its node. Such pods meet only at a place that the user names.
  const job = environment['ZMPI_RENDEZVOUS'] ? '' : pod.replace(/-\d+$/, '')
  const causesOfAbsence =
    `see their pods (kubectl get pods) and logs; the Job's completions and parallelism must be ${place.size}, as ZMPI_SIZE is, ` +
    'and no network policy may keep the pods apart'
  return { name, place, job, patience: LATER, causesOfAbsence, hasLogForEachHost: true, isLocal: false, meeting }
}

/** The meeting place that `ZMPI_RENDEZVOUS` names. It overrides all that a launcher says. */
function given({ environment }: EngineSurroundings): Meeting | undefined {
  const text = environment['ZMPI_RENDEZVOUS']
  if (text === undefined || text === '') return undefined
  if (text.startsWith('/')) return { kind: 'file', path: text, isLocal: false }
  const secret = secretOf(environment, `ZMPI_RENDEZVOUS=${text}`)
  return { kind: 'address', ...hostAndPort('ZMPI_RENDEZVOUS', text), secret }
}

/** The file in which the ranks of one host meet. */
function fileOf({ temporary, user }: EngineSurroundings, job: string): Meeting {
  const digest = createHash('sha256').update(job).digest('hex').slice(0, 16)
  return { kind: 'file', path: join(temporary, `zmpi-${user}-${digest}`), isLocal: true }
}

function secretOf(environment: NodeJS.ProcessEnv, name: string, place?: RankPlace, remedy: string = SECRET): Secret {
  const { ZMPI_SECRET: text, ZMPI_SECRET_FILE: file, ZMPI_INSECURE: insecure } = environment
  if (text !== undefined && text !== '') return { text }
  if (file !== undefined && file !== '') return { file }
  if (insecure === '1') return 'insecure'
  throw refusal(name, place, `nothing keeps strangers out of the network between the ranks; ${remedy}`)
}

function refusal(name: string, place: RankPlace | undefined, reason: string): MpiError {
  const what = place === undefined ? name : `started by ${name} as rank ${place.rank} of ${place.size}`
  return new MpiError('ERR_LAUNCH', `${what}: ${reason}`)
}

function named(first: string): string {
  return `${first}, or name a port of rank 0's host, ZMPI_RENDEZVOUS=host:port`
}

function placeOf(environment: NodeJS.ProcessEnv, rankName: string, sizeName: string): RankPlace {
  const size = whole(sizeName, environment[sizeName])
  const rank = whole(rankName, environment[rankName])
  if (size < 1) throw new MpiError('ERR_LAUNCH', `${sizeName} is ${size}; legal: 1 or more`)
  // The user says so that each process is alone, whatever number its launcher gives it.
  if (size === 1 && sizeName === 'ZMPI_SIZE') return { rank: 0, size }
  if (rank >= size)
    throw new MpiError('ERR_LAUNCH', `${rankName} is ${rank}; legal: below ${sizeName}, which is ${size}`)
  return { rank, size }
}

function whole(name: string, text: string | undefined): number {
  if (text === undefined || !/^\d{1,9}$/.test(text))
    throw new MpiError('ERR_LAUNCH', `${name} is ${JSON.stringify(text)}; legal: a whole number`)
  return Number(text)
}

function hostAndPort(name: string, text: string): { host: string; port: number } {
  const [, bracketed, plain, digits] = /^(?:\[([^\]]+)\]|([^[\]]+)):(\d+)$/.exec(text) ?? []
  const host = bracketed ?? plain
  const port = Number(digits)
  const isLegal = host !== undefined && port >= 1 && port <= 65_535 && (plain === undefined || !isIPv6(text))
  if (!isLegal) throw new MpiError('ERR_LAUNCH', `${name} is ${JSON.stringify(text)}; legal: host:port, or /path`)
  return { host, port }
}

/** Whether the command is a shell in which somebody types, and not one that runs a script. */
function isTypedIn([shell = '', ...words]: readonly string[]): boolean {
  return /(^|[-/])\w*sh$/.test(shell) && words.every((word) => /^-[il]+$|^--(login|interactive)$/.test(word))
}

export function firstNode(list: string): string {
  const [first = ''] = expandNodeList(list, MOST_NODES, (problem) => {
    throw new MpiError('ERR_LAUNCH', `SLURM_STEP_NODELIST: ${problem}`)
  })
  return first
}

/** The full name of the pod with index 0, from the line that Kubernetes writes for this one: `10.1.0.7 job-3.svc.ns.… job-3`. */
export function firstPod(hostName: string, hosts: string): string | undefined {
  for (const line of hosts.split('\n')) {
    const name = line.split(/\s+/).find((word) => word.startsWith(`${hostName}.`))
    if (name !== undefined) return `${hostName.replace(/-\d+$/, '-0')}${name.slice(hostName.length)}`
  }
  return undefined
}

export function surroundingsOf(environment: NodeJS.ProcessEnv): EngineSurroundings {
  return {
    environment,
    isSocket,
    hostName: hostname(),
    hosts: () => readFileSync('/etc/hosts', 'utf8'),
    temporary: tmpdir(),
    user: process.getuid?.() ?? 0,
    parent: () => readOr([], () => readFileSync(`/proc/${process.ppid}/cmdline`, 'utf8').split('\0').slice(0, -1)),
  }
}
