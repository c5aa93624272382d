/** The start of a job, as somebody who types a command meets it. */
import { mpiPython } from '../contestants/open-mpi.ts'
import { type Mode, SCALES } from '../scale.ts'
import { once, type Target, type Work } from '../work.ts'

type Commands = NonNullable<Work['commands']>

/** @param program its path below the directory of zmpi */
const zmpirun =
  (program: string, ...words: readonly string[]): Commands[string] =>
  (ranks, root) => ({
    file: process.execPath,
    arguments: [
      ...[`${root}bin/zmpirun.js`, '--oversubscribe', '--no-label', '-n', String(ranks)],
      ...[`${root}${program}`, ...words],
    ],
  })

const mpi4py =
  (program: string, ...words: readonly string[]): Commands[string] =>
  (ranks, root) =>
    mpiPython(ranks, `${root}bench/python/${program}.py`, ...words)

const node =
  (program: string, ...words: readonly string[]): Commands[string] =>
  (_, root) => ({ file: process.execPath, arguments: [`${root}dist/bench/programs/${program}.js`, ...words] })

/** Short programs, with 0.1 to 0.5 s of work. What speeds up the first messages must not slow them down. */
const PROGRAMS = ['23-sample-sort', '24-game-of-life', '28-heat']

export function startWorks(mode: Mode): Work[] {
  const scale = SCALES[mode]
  const rest = {
    payload: 'array',
    ranks: scale.startRanks,
    points: once(0),
    firstWarmup: 0,
    unit: 'ms',
    measure: 'clock',
    repeats: scale.startRepeats,
  } as const
  return [
    {
      ...rest,
      name: 'start',
      title: 'job start: a script that prints its rank',
      group: 'start',
      work: 'print',
      points: once(0, 1),
    },
    {
      ...rest,
      name: 'first-barrier',
      title: 'job start to the first barrier',
      group: 'first-barrier',
      work: 'first-barrier',
      ...(mode === 'short' ? { contestants: ['zmpi', 'mpi4py'] } : {}),
    },
    {
      ...rest,
      name: 'ring-typescript',
      title: 'a word round the ranks, the whole command, in TypeScript',
      group: 'ring-typescript',
      work: 'ring',
      ranks: [4],
      points: once(1),
      commands: { zmpi: zmpirun('examples/02-ring.ts'), mpi4py: mpi4py('ring') },
    },
    {
      ...rest,
      name: 'ring-javascript',
      title: 'a word round the ranks, the whole command, in JavaScript',
      group: 'ring-javascript',
      work: 'ring',
      ranks: [4],
      points: once(1),
      commands: { zmpi: zmpirun('dist/examples/02-ring.js'), mpi4py: mpi4py('ring') },
    },
    {
      ...rest,
      name: 'first-message',
      title: 'the first message there and back; node: its start',
      group: 'first-message',
      payload: 'record',
      work: 'first-message',
      ranks: [2],
      points: once(1),
      measure: 'report',
      commands: {
        zmpi: zmpirun('dist/bench/programs/first-messages.js', 'first-message', '1'),
        mpi4py: mpi4py('first_messages', 'first-message', '1'),
        node: node('bare-node', 'first-message'),
      },
    },
    {
      ...rest,
      name: 'first-messages',
      title: 'all messages since the first: two ranks exchange a small record',
      group: 'first-messages',
      payload: 'record',
      work: 'first-messages',
      ranks: [2],
      points: once(...scale.firstMessages),
      measure: 'report',
      commands: {
        zmpi: zmpirun('dist/bench/programs/first-messages.js', 'first-messages', scale.firstMessages.join()),
        mpi4py: mpi4py('first_messages', 'first-messages', scale.firstMessages.join()),
      },
    },
    ...PROGRAMS.map((program) => ({
      ...rest,
      name: `program-${program}`,
      title: `the whole command: examples/${program}`,
      group: program,
      work: program,
      ranks: mode === 'short' ? [] : [2],
      points: once(1),
      commands: { zmpi: zmpirun(`dist/examples/${program}.js`) },
    })),
  ]
}

export const START_TARGETS: readonly Target[] = [
  {
    title: 'start of 4 ranks that print',
    works: ['start'],
    ratio: ['zmpi', 'mpi4py'],
    atMost: 1,
    applies: ({ ranks, size }) => ranks === 4 && size === 1,
  },
  {
    title: 'a word round 4 ranks, in TypeScript',
    works: ['ring-typescript'],
    ratio: ['zmpi', 'mpi4py'],
    atMost: 1,
  },
  { title: 'a word round 4 ranks, in JavaScript', works: ['ring-javascript'], ratio: ['zmpi', 'mpi4py'], atMost: 0.9 },
  // On most machines 25 ms.
  { title: 'the first message', works: ['first-message'], ratio: ['zmpi', 'node'], atMost: 0.6 },
  ...[
    [10_000, 12],
    [100_000, 3],
    [1_000_000, 1],
  ].map(([count, atMost = 1]) => ({
    title: `the first ${count?.toLocaleString('en')} messages`,
    works: ['first-messages'],
    ratio: ['zmpi', 'mpi4py'] as const,
    atMost,
    applies: ({ size }: { readonly size: number }) => size === count,
  })),
]
