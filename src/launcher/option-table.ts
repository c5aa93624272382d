/** Every option of `zmpirun`: its names, its value and its line in the help. Also those of other launchers that it takes. */

/** More ranks than this are a slip of the finger. */
export const MAXIMUM_RANKS = 65_536

interface Option {
  /** As the command line spells it, without dashes. */
  readonly name: OptionName
  readonly alias: string | undefined
  /** How the help calls the value; undefined: the option is a flag. */
  readonly value: string | undefined
  readonly describe: string
  readonly group: string
}

/** Names and value of each option, as in the help, and what it does. */
const TABLE = {
  'Ranks and hosts:': [
    ['n, np N', 'ranks; default: all slots (this machine: its cores); 4:8: as many as there are slots, from 4 to 8'],
    ['ppn, N N', 'ranks per host'],
    ['host, H HOSTS', 'h1:2,h2 or n[01-16]; the number is that of slots'],
    [
      'hostfile, f FILE',
      'one host a line, as "h1 slots=2" or "h1:2"; default: $ZMPI_HOSTFILE, else the job of Slurm, LSF or PBS',
    ],
    ['map-by slot|node', 'slot: fill one host after the other (default); node: deal ranks out in turn'],
    ['bind-to none|core', 'core: each rank stays on one core; default: none'],
    ['oversubscribe', 'allow more ranks than slots'],
    ['gpus-per-rank N', 'each rank sees N GPUs of its own, of those that the job may use'],
  ],
  'Program (each program of the line has its own -n, -x and --wdir):': [
    ['x NAME[=VALUE]', 'an environment variable of the ranks; may be repeated'],
    ['wdir DIR', 'working directory of the ranks; a relative program is looked up there'],
  ],
  'Input and output:': [
    ['label', 'put "[rank] " before each line; default: with more than one rank'],
    ['no-label', 'lines as they are'],
    ['timestamp', 'put the time before each line'],
    ['output DIR', "also copy each rank's bytes to DIR/rank-R.out and DIR/rank-R.err"],
    ['stdin RANK|all|none', 'who gets the input; default: 0'],
  ],
  'Job:': [
    ['timeout S', 'time limit after which the job is ended with status 110, in seconds'],
    ['strict', 'messages that nobody received, or collectives that some rank never called, make the exit status 70'],
    ['restarts N', 'restarts in a row without progress after failures; default: 0'],
    ['kill-grace S', 'seconds from SIGTERM to SIGKILL; default: 5, and 25 for ranks that save their state'],
  ],
  'Transport:': [
    ['transport auto|zmq|shm', 'auto (default), zmq: ZeroMQ only, shm: shared memory or nothing'],
    ['interface NAME|SUBNET', 'network between hosts, as eth0 or 10.0.0.0/8'],
    ['ports FIRST-LAST', 'TCP and UDP ports that the job may open; default: any free one'],
    ['lease S', 'seconds of silence after which another host is taken for lost; default: 5'],
    ['insecure', 'between hosts: no encryption, and nobody has to prove who they are'],
    [
      'launcher ssh|slurm|local|qrsh|pbs|flux',
      'how other hosts are reached; default: slurm or flux in a job of theirs, else ssh; local: not at all, all run here; qrsh: by Grid Engine; pbs: by PBS',
    ],
    ['ssh-args ARGS', 'further arguments for ssh'],
  ],
  'Insight:': [
    ['stats', 'print at the end where the time went'],
    ['trace FILE', 'write what every rank did: FILE.html to look at in a browser, FILE.json for Perfetto'],
    ['watch', 'show the same as --stats while the job runs'],
    ['display-map', 'print where each rank runs, then run'],
    ['dry-run', 'print where each rank would run, and start nothing'],
    ['verbose, v', 'tell what the launcher does'],
    ['log-level LEVEL', 'trace, debug, info, warn (default), error, fatal, silent'],
    ['completion', 'print a script by which your shell completes options'],
    ['version', 'print the version'],
    ['help, h', 'print this text'],
  ],
} as const satisfies Readonly<Record<string, readonly (readonly [spelling: string, describe: string])[]>>

type NameOf<Spelling> = Spelling extends `${infer Name}, ${string}`
  ? Name
  : Spelling extends `${infer Name} ${string}`
    ? Name
    : Spelling

export type OptionName = NameOf<(typeof TABLE)[keyof typeof TABLE][number][0]>

export const OPTIONS: readonly Option[] = Object.entries(TABLE).flatMap(([group, options]) =>
  options.map(([spelling, describe]) => {
    const [, name, alias, value] = /^([\w-]+)(?:, (\w+))?(?: (.+))?$/.exec(spelling) ?? []
    return { name: name as OptionName, alias, value, describe, group }
  }),
)

export const NAMES: readonly string[] = OPTIONS.flatMap(({ name, alias }) => (alias ? [name, alias] : [name]))

/** The settings of `launch`, `startPool` and `startSession` for the options that messages name. */
const SETTINGS: Readonly<Record<string, string>> = {
  '-n': 'ranks',
  '--ppn': 'ranksPerHost',
  '-H': 'hosts',
  '--host': 'hosts',
  '--hostfile': 'hostfile',
  '--bind-to': 'bindTo',
  '--oversubscribe': 'oversubscribe',
  '--gpus-per-rank': 'gpusPerRank',
  '-x': 'environment',
  '--wdir': 'workingDirectory',
  '--output': 'outputDirectory',
  '--stdin': 'stdin',
  '--timeout': 'timeout',
  '--strict': 'strict',
  '--kill-grace': 'killGrace',
  '--transport': 'transport',
  '--interface': 'interface',
  '--insecure': 'insecure',
  '--launcher': 'launcher',
  '--ssh-args': 'sshArguments',
  '--verbose': 'logLevel',
  '--log-level': 'logLevel',
}

/** A command that a message tells the user to type. Its options have no settings. */
const COMMAND = /(?:(?:by hand|command alone): |\b(?:ulimit|salloc|mpiexec|zmpirun) -)[^;]*/g

/** Adds the settings for the options that a message names, because a program that starts ranks has no command line for them. */
export function withSettings(message: string): string {
  const words = new Set(message.replaceAll(COMMAND, '').match(/(?<=^|[ (])--?[a-zA-Z][a-z-]*(?=$|[ ,:;)])/g))
  const hints = [...words].flatMap((word) => (word in SETTINGS ? `${word} is the setting ${SETTINGS[word]}` : []))
  return hints.length === 0 ? message : `${message}; here ${hints.join(', and ')}`
}

export interface Synonym {
  /** Without dashes, divided by blanks. A `-` stands for `_`, too. */
  readonly names: string
  /** How many words follow it. @default 1 */
  readonly takes?: 0 | 2
  /** The line counts only for such values: the words that follow, joined by a blank. */
  readonly when?: RegExp
  /** `$&` is the value, `$1` the first group of `when`. */
  readonly same?: readonly string[] | ((value: string) => readonly string[])
  readonly ignored?: string
  readonly instead?: string
  readonly hint?: string
}

/**
 * Options of mpirun, mpiexec, srun and torchrun, and what zmpirun makes of them. A line of this table is one of these:
 *
 *   same      it has the same meaning as these words of zmpirun, which take its place
 *   ignored   it has no meaning here: the reason is printed, and zmpirun goes on
 *   instead   it is refused, with the option to use
 *   hint      it is an option of zmpirun too, with another meaning, which it keeps; the hint is printed
 *
 * Of several lines with the same name the first counts whose `when` matches.
 */
export const SYNONYMS: readonly Synonym[] = [
  // Ranks
  { names: 'ntasks', same: ['-n', '$&'] },
  {
    names: 'ranks procs processes nprocs num-procs workers num-workers jobs j p',
    when: /^\d+$/,
    instead: 'the number of ranks stands after -n',
  },
  { names: 'npernode ntasks-per-node tasks-per-node perhost', same: ['--ppn', '$&'] },
  { names: 'pernode', takes: 0, same: ['--ppn', '1'] },
  { names: 'nproc-per-node', when: /^(auto|cpu)$/, same: [] },
  { names: 'nproc-per-node', when: /^gpu$/, instead: 'write the number of ranks on each host' },
  { names: 'nproc-per-node', same: ['--ppn', '$&'] },
  {
    names: 'c',
    instead:
      'to mpirun this is the number of ranks (here: -n), to srun the cores of each rank, which zmpirun does not reserve',
  },
  { names: 'cpus-per-task cpus-per-rank cpus-per-proc', ignored: 'zmpirun reserves no cores for a rank' },

  // Hosts
  { names: 'machinefile default-hostfile', same: ['--hostfile', '$&'] },
  { names: 'hosts w nodelist', same: ['--host', '$&'] },
  { names: 'nnodes', when: /^1(:1)?$/, same: [] },
  { names: 'node-rank', when: /^0$/, same: [] },
  {
    names: 'nnodes node-rank',
    instead: 'zmpirun is called once and starts the ranks of all hosts: name them by -H a:4,b:4',
  },
  { names: 'nolocal', takes: 0, instead: 'name only the other hosts: -H a:4,b:4' },
  { names: 'bootstrap', when: /^(ssh|slurm)$/, same: ['--launcher', '$&'] },
  { names: 'launcher-exec bootstrap-exec', instead: 'set the variable ZMPI_SSH to the program' },

  // Placement
  { names: 'map-by', when: /^ppr:(\d+):node$/i, same: ['--ppn', '$1'] },
  { names: 'map-by', when: /^(slot|node):oversubscribe$/i, same: ['--map-by', '$1', '--oversubscribe'] },
  { names: 'bynode', takes: 0, same: ['--map-by', 'node'] },
  { names: 'byslot', takes: 0, same: ['--map-by', 'slot'] },
  { names: 'm distribution', when: /^cyclic$/, same: ['--map-by', 'node'] },
  { names: 'm distribution', when: /^block$/, same: ['--map-by', 'slot'] },
  // A core of zmpirun is what the system schedules on.
  { names: 'bind-to', when: /^hwthread$/, same: ['--bind-to', 'core'] },
  { names: 'bind-to-core', takes: 0, same: ['--bind-to', 'core'] },
  { names: 'bind-to-none', takes: 0, same: ['--bind-to', 'none'] },
  { names: 'cpu-bind', when: /^cores$/, same: ['--bind-to', 'core'] },
  { names: 'cpu-bind', when: /^none$/, same: ['--bind-to', 'none'] },
  { names: 'overcommit O', takes: 0, same: ['--oversubscribe'] },
  { names: 'gpus-per-task', when: /^\d+$/, same: ['--gpus-per-rank', '$&'] },
  {
    names: 'nooversubscribe',
    takes: 0,
    instead:
      'other hosts never get more ranks than slots unless --oversubscribe is given; on this machine -n limits them',
  },
  {
    names: 'rankfile rf',
    instead: 'the order of the hosts places the ranks: -H a:2,b:1 puts ranks 0 and 1 on a, and rank 2 on b',
  },

  // Programs
  { names: 'wd chdir D', same: ['--wdir', '$&'] },
  { names: 'genv env', when: /^\w+=/, same: ['-x', '$&'] },
  { names: 'genv env', takes: 2, same: (value) => ['-x', value.replace(' ', '=')] },
  { names: 'genvlist envlist', same: exported },
  { names: 'export', when: /^(?!NONE|NIL)/, same: exported },
  { names: 'm module', instead: 'write the path of the program' },
  { names: 'genvnone envnone', takes: 0, instead: 'start zmpirun without variables: env -i PATH="$PATH" zmpirun' },
  { names: 'export', instead: 'start zmpirun without variables: env -i PATH="$PATH" zmpirun' },
  { names: 'path', instead: 'add it to PATH: -x PATH=DIR:$PATH' },
  { names: 'multi-prog', takes: 0, instead: 'write the programs in one line: -n 1 a.js : -n 3 b.js' },

  // Input and output
  { names: 'tag-output l prepend-rank', takes: 0, same: ['--label'] },
  { names: 'timestamp-output', takes: 0, same: ['--timestamp'] },
  { names: 'output-filename', same: ['--output', '$&'] },
  { names: 'output', when: /^tag(-detailed)?(:|,|$)/, hint: 'to put the rank before each line write --label' },
  { names: 'output', when: /^timestamp(:|,|$)/, hint: 'to put the time before each line write --timestamp' },
  { names: 'output', when: /^(?:dir|file)=/, hint: 'write the name alone: --output logs' },
  { names: 'output', when: /:merge|^merge/, hint: 'stdout and stderr of a rank always have a file each' },
  { names: 'output', when: /%|\.(?:txt|out|log)$/, hint: 'for one file with the output of all ranks write > FILE' },
  {
    names: 'o e error outfile-pattern errfile-pattern',
    instead: 'for a file of each rank write --output DIR, for one file with all output > FILE',
  },
  { names: 'input i', when: /^(\d+|all|none)$/, same: ['--stdin', '$&'] },

  // Network
  { names: 'iface', same: ['--interface', '$&'] },
  { names: 'mca', takes: 2, when: /^(?:btl|oob)_tcp_if_include ([^\s,]+)$/, same: ['--interface', '$1'] },
  { names: 'mca', takes: 2, when: /_if_/, ignored: 'to choose the network between hosts write --interface eth0' },
  { names: 'mca', takes: 2, when: /^rmaps_base_oversubscribe (1|true|yes)$/, same: ['--oversubscribe'] },
  { names: 'mca gmca omca prtemca pmixmca', takes: 2, ignored: 'it is a parameter of Open MPI' },
  {
    names: 'master-addr master-port rdzv-id rdzv-backend rdzv-endpoint rdzv-conf',
    ignored: 'the ranks find each other by themselves',
  },

  // Insight
  { names: 'report-bindings display-allocation display-devel-map', takes: 0, same: ['--display-map'] },
  { names: 'display', when: /^(map|bind|alloc)/, same: ['--display-map'] },
  { names: 'do-not-launch donotlaunch', takes: 0, same: ['--dry-run'] },
  { names: 'V', takes: 0, same: ['--version'] },
  { names: 'time t', instead: 'write the limit in seconds: --timeout 600' },

  // Options that have no meaning here, or belong to a scheduler
  { names: 'allow-run-as-root', takes: 0, ignored: 'root may always run zmpirun' },
  { names: 'use-hwthread-cpus', takes: 0, ignored: 'every hardware thread counts as a core' },
  { names: 'prefix', ignored: 'other hosts have zmpi at the same path as this one' },
  { names: 'noprefix', takes: 0, ignored: 'other hosts have zmpi at the same path as this one' },
  { names: 'rank-by', ignored: 'ranks are numbered in the order in which --map-by places them' },
  { names: 'q quiet', takes: 0, ignored: 'zmpirun prints only warnings and errors' },
  {
    names: 'genvall envall',
    takes: 0,
    ignored: 'ranks on this machine have all variables anyway, other hosts get those of -x',
  },
  { names: 'merge-stderr-to-stdout', takes: 0, ignored: 'write 2>&1 to merge them' },
  { names: 'unbuffered u', takes: 0, ignored: 'lines are printed at once' },
  { names: 'kill-on-bad-exit K', takes: 0, ignored: 'a rank that fails always ends the job' },
  { names: 'max-restarts', same: ['--restarts', '$&'] },
  { names: 'standalone', takes: 0, ignored: 'the ranks find each other by themselves' },
  { names: 'mpi', ignored: 'the ranks find each other by themselves' },
  {
    names: 'get-stack-traces report-state-on-timeout',
    takes: 0,
    ignored: '--timeout always reports what each rank was doing',
  },
  {
    names: 'partition p account A job-name J qos mem gres reservation constraint',
    instead: 'this belongs to salloc or sbatch; zmpirun starts ranks in the job that they get',
  },
]

/** `ALL,A=1,B` as srun has it, or `A,B` as mpiexec. */
function exported(list: string): string[] {
  return list.split(',').flatMap((item) => (item === 'ALL' || item === '' ? [] : ['-x', item]))
}

/** A mistake of the user, found before anything is started. The launcher prints the message and exits with `exitStatus`. */
export class UsageError extends Error {
  /** 2: usage; 126: the program cannot be executed; 127: the program was not found. */
  readonly exitStatus: 2 | 126 | 127

  constructor(message: string, exitStatus: 2 | 126 | 127 = 2) {
    super(message)
    this.exitStatus = exitStatus
  }

  static {
    Object.defineProperty(this.prototype, 'name', { value: 'UsageError', configurable: true, writable: true })
  }
}
