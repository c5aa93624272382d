/** Command lines and variables as job files of the release may have them, legal or not. None of them contacts a host. */

/** By their names. */
export const HOSTFILES: Readonly<Record<string, string>> = {
  'two.hosts': 'h1 slots=2\nh2:3\n',
  'repeated.hosts': 'h1\nh1\nh2 # comment\n',
  'windows.hosts': '\uFEFFh1 slots=2 max_slots=4\r\n',
  'user.hosts': 'u@h1 cpu=2\n',
  'empty.hosts': '',
  'bare.hosts': 'h1 2\n',
  'range.hosts': 'h[1-3]:2\n',
  'spaces.hosts': 'h1 slots = 2\n',
  'port.hosts': 'h1 port=22 slots=1\n',
  'mpich.hosts': 'h1:2:ifhn=x\n',
  'zero.hosts': 'h1 slots=0\nh2\n',
  'dash.hosts': 'h1 max-slots=2\n',
  'ipv6.hosts': '[::1]:2\n',
}

/** `|` separates the values. */
const VALUES: Readonly<Record<string, string>> = {
  '-n': '1|0|-1|2.0|02|1e1|0x2|+2| 2|a||2,',
  '-np': '2',
  '--np': '2',
  '-c': '2',
  '-N': '1|0|3',
  '--ppn': '1',
  '-ppn': '1',
  '--npernode': '1',
  '-H': 'h1|h1,h1|h1:0|h1:2,h2|h[1-2]|h[01-02]:2|h1,|h1 h2|u@h1||localhost:3',
  '-host': 'h1',
  '-hosts': 'h1',
  '-f': [...Object.keys(HOSTFILES), 'missing'].join('|'),
  '-machinefile': 'two.hosts',
  '--machinefile': 'two.hosts',
  '--map-by': 'slot|node|core|socket|ppr:1:node|NODE|node:OVERSUBSCRIBE|',
  '--bind-to': 'none|core|socket|hwthread',
  '-x': 'A|A=|A=b=c|=|1A=2|A B=1|PATH',
  '--wdir': '.|/|missing|',
  '-wdir': '.',
  '--stdin': '0|1|9|all|none|-1',
  '--timeout': '0|1|0.5|1s|1m|-1|1e3|Infinity|1:00|',
  '--kill-grace': '0|1.5|-1',
  '--lease': '0.5|0.1|100',
  '--transport': 'auto|zmq|shm|tcp',
  '--interface': 'lo|127.0.0.0/8|missing|',
  '--ssh-args': `-p 22||-o 'A b'|"`,
  '--trace': 'a.json|a.html|a.txt|missing/a.json',
  '--output': 'logs|',
  '--log-level': 'debug|x|DEBUG',
}

const FLAGS = `--oversubscribe --no-oversubscribe --label --no-label --label=false -l --tag-output --timestamp --timestamp-output --strict
  --insecure --stats --watch --bynode --byslot -v -vv -q --quiet --allow-run-as-root -n2 -N1 -- --inspect --killGrace=1 --display-map
  --use-hwthread-cpus --report-bindings -prepend-rank --merge-stderr-to-stdout`

const COMBINATIONS = [
  '-genv A b',
  '-env A b',
  '-n 1 -n 2',
  '-H h1 -H h2',
  '-H h1 -f two.hosts',
  '-n 5 -H h1:2',
  '-n 5 -H h1:2 --oversubscribe',
  '-n 3 -N 1 -f two.hosts',
  '-N 2 -H h1,h2',
  '-n 1 sum.mjs : -n 2',
  '-n 1 sum.mjs :',
  '-f two.hosts --map-by node -n 4',
  '-f windows.hosts -n 4',
  '-f windows.hosts -n 5 --oversubscribe',
]

/** These run a job on this host. */
const VARIABLES: Readonly<Record<string, string>> = {
  ZMPI_BUFFER: '64M|64m|64MB|64MiB|1G|1.5G|65536|1e6|64K|0||-1',
  ZMPI_SPIN: '0|50|0.5|1e3|1ms||-1',
  ZMPI_TRANSPORT: 'auto|zmq|shm|ZMQ|',
  ZMPI_LEASE: '5|0.5|5s|0|',
  ZMPI_START_TIMEOUT: '60|30.5|1m|0|',
  ZMPI_INSECURE: '1|0|true|',
}

/** All commands run this program, `sum.mjs`. */
export const SUM = `import { Op, world } from 'zmpi'
const sum = await world.allreduce(1, Op.sum)
if (world.rank === 0) console.log(sum)
`

export interface Command {
  readonly words: readonly string[]
  readonly variables?: Readonly<Record<string, string>>
}

const pairsOf = (table: Readonly<Record<string, string>>): (readonly [string, string])[] =>
  Object.entries(table).flatMap(([name, values]) => values.split('|').map((value) => [name, value] as const))

const OPTIONS = [
  ...pairsOf(VALUES),
  ...Object.entries(VALUES).map(([name, values]) => [`${name}=${values.split('|')[0]}`]),
  ...FLAGS.split(/\s+/).map((flag) => [flag]),
  ...COMBINATIONS.map((line) => line.split(' ')),
]

export const COMMANDS: readonly Command[] = [
  ...OPTIONS.map((words) => ({ words: ['--dry-run', '--launcher', 'local', ...words, 'sum.mjs'] })),
  ...pairsOf(VARIABLES).map(([name, value]) => ({ words: ['-n', '2', 'sum.mjs'], variables: { [name]: value } })),
]
