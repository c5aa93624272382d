import { expect } from 'chai'
import {
  failureBlock,
  jobError,
  leftoversWarning,
  otherErrors,
  type FailureFacts,
} from '../../../src/launcher/report.ts'

const RANK = { rank: 3, host: 'h2', isLocal: false, pid: 812, command: 'node ring.ts' }
const WITHOUT: Omit<FailureFacts, 'failure'> = {
  rank: RANK,
  lastWords: { lines: [], alreadyShown: true },
  others: 0,
  activity: [],
}

const NONE = { messages: [], absent: [] }

describe('failureBlock', () => {
  it('names rank, host, pid, what happened, its last words, how many others and one next step', () => {
    const block = failureBlock({
      ...WITHOUT,
      failure: { kind: 'process', rank: 3, end: { code: 1, signal: undefined } },
      lastWords: { lines: ['', 'Error: boom', '    at ring.ts:3:5', ''], alreadyShown: false },
      others: 5,
    })
    expect(block).to.equal(
      [
        'zmpirun: rank 3 on h2 (pid 812) exited with code 1',
        '  its last words:',
        '  | Error: boom',
        '  |     at ring.ts:3:5',
        '  5 other ranks stopped',
        '  next: see ring.ts:3',
        '',
      ].join('\n'),
    )
  })

  it('repeats only the beginning of a long error that the program has printed', () => {
    const frames = Array.from({ length: 30 }, (_, line) => `    at ring.ts:${line + 1}:5`)
    const block = failureBlock({
      ...WITHOUT,
      failure: { kind: 'process', rank: 3, end: { code: 1, signal: undefined } },
      lastWords: { lines: ['Error: boom', ...frames], alreadyShown: true },
    })
    expect(block).to.include('| Error: boom\n').and.include('| … and 19 more\n  next: see ring.ts:1\n')
  })

  for (const [error, next] of [
    ["Error: Cannot find package 'sharp' imported from /a.ts", 'install it for this program on h2: npm install sharp'],
    ["Error: ENOENT: no such file or directory, open 'in.csv'", 'see /app/ring.ts:3'],
    ['MpiError: rank 2 was killed by SIGABRT because its heap was full', 'see /app/ring.ts:3'],
  ] as const)
    it(`gives no advice that needs zmpirun under another launcher: ${error}`, () => {
      const block = failureBlock({
        ...WITHOUT,
        speaker: 'zmpi',
        failure: { kind: 'process', rank: 3, end: { code: 1, signal: undefined } },
        lastWords: { lines: [error, '    at /app/ring.ts:3:5'], alreadyShown: false },
      })
      expect(block).to.include(`  | ${error}\n`).and.include(`  next: ${next}\n`)
    })

  it('says on which host a module is missing', () => {
    const block = failureBlock({
      ...WITHOUT,
      failure: { kind: 'process', rank: 3, end: { code: 1, signal: undefined } },
      lastWords: { lines: ["Error: Cannot find package 'sharp' imported from /a.ts"], alreadyShown: false },
    })
    expect(block).to.include('next: install it for this program on h2: npm install sharp')
  })

  it('names the signal', () => {
    const block = failureBlock({
      ...WITHOUT,
      failure: { kind: 'process', rank: 3, end: { code: undefined, signal: 'SIGKILL' } },
      others: 1,
    })
    expect(block).to.match(
      /^zmpirun: rank 3 on h2 \(pid 812\) was killed by SIGKILL\n {2}1 other rank stopped\n {2}next: .*memory/,
    )
  })

  for (const [reason, next] of [
    ['its name is not known here', 'correct the name, or write its HostName into ~/.ssh/config'],
    [
      'bob@h2: Permission denied (publickey).',
      'correct the user name, or let the host know your key: ssh-copy-id -p 22 bob@h2',
    ],
    ['Host key verification failed.', 'log in once and confirm the key of the host: ssh -p 22 bob@h2'],
    [
      `error: executing task of job 8 failed: execution daemon on host "h2" didn't accept task`,
      'ask for a parallel environment with control_slaves TRUE (qconf -sp NAME), or leave out --launcher qrsh',
    ],
    ['node not found (PATH=/bin)', 'install Node 26 or later there, at the same path as here'],
    [
      'program /p/ring.ts not found: there is no /p/ring.ts',
      'copy it to the same path there, or run it from a directory that all hosts share',
    ],
    ['this host has no /p/agent-main.js: install zmpi at the same place on every host', undefined],
    [
      'zmpirun does not answer at tcp://192.0.2.1:4711: is there a firewall, or another network (--interface)?',
      'choose the network of the hosts by --interface, or run zmpirun on a machine that they reach, such as the login node',
    ],
    [
      'has not answered within 30 s',
      'if the login there takes long, allow more seconds: ZMPI_START_TIMEOUT=120; else try it by hand: ssh -p 22 bob@h2 true',
    ],
    [
      'it has been silent for 30 s',
      'if its files are slow, allow more seconds: ZMPI_START_TIMEOUT=120; else see whether its network works',
    ],
  ] as const)
    it(`names the next step for a host that cannot be used: ${reason}`, () => {
      const login = ['ssh', '-p', '22', 'bob@h2']
      const failure = { host: 'h2', isLost: false, reason, words: [], login }
      const block = failureBlock({ ...WITHOUT, rank: undefined, failure: { kind: 'hosts', failures: [failure] } })
      const step = next === undefined ? '' : `  next: ${next}\n`
      expect(block).to.equal(`zmpirun: host h2 could not be used: ${reason}\n${step}`)
    })

  it('names no command to try if none logs in at a slow host', () => {
    const failure = { host: 'h2', isLost: false, reason: 'has not answered within 30 s', words: [], login: [] }
    const block = failureBlock({ ...WITHOUT, rank: undefined, failure: { kind: 'hosts', failures: [failure] } })
    expect(block).to.match(/ZMPI_START_TIMEOUT=120\n$/)
  })

  for (const [code, signal, line, next] of [
    [13, undefined, '', 'awaits a promise that nothing will settle'],
    [1, undefined, 'SyntaxError: Cannot use import statement outside a module', '"type": "module"'],
    [
      134,
      undefined,
      'FATAL ERROR: Reached heap limit Allocation failed - JavaScript heap out of memory',
      'larger heap',
    ],
    [3, undefined, 'FATAL ERROR: Reached heap limit Allocation failed - JavaScript heap out of memory', '--output'],
    [
      undefined,
      'SIGABRT',
      'FATAL ERROR: invalid table size Allocation failed - JavaScript heap out of memory',
      'split',
    ],
    [undefined, 'SIGTRAP', '# Check failed: !v8::internal::v8_flags.jitless', 'native code has crashed'],
    [undefined, 'SIGABRT', 'panic(main thread): unsupported uv function: x', 'let Node run the program'],
    [undefined, 'SIGABRT', 'free(): invalid pointer', 'native code has crashed'],
  ] as const)
    it(`says of ${code ?? signal} after "${line}": ${next}`, () => {
      const block = failureBlock({
        ...WITHOUT,
        failure: { kind: 'process', rank: 3, end: { code, signal } },
        lastWords: { lines: line === '' ? [] : [line], alreadyShown: true },
      })
      expect(block).to.match(new RegExp(`next: .*${next}`))
    })

  it('names what could not be started', () => {
    const error = Object.assign(new Error('spawn node EAGAIN'), { code: 'EAGAIN' })
    const block = failureBlock({
      ...WITHOUT,
      rank: { ...RANK, pid: undefined },
      failure: { kind: 'unstartable', rank: 3, error },
    })
    expect(block).to.match(/^zmpirun: rank 3 on h2 could not be started: EAGAIN: node ring\.ts\n/)
    expect(block).to.include('fewer ranks')
  })

  it("names the options of Node's permission model that a start needs", () => {
    const error = Object.assign(new Error('Access to this API has been restricted.'), { code: 'ERR_ACCESS_DENIED' })
    const block = failureBlock({ ...WITHOUT, rank: RANK, failure: { kind: 'unstartable', rank: 3, error } })
    expect(block).to.match(/next: .*--allow-net/)
  })

  it('tells a Node that is gone from a missing interpreter', () => {
    const error = Object.assign(new Error('spawn ENOENT'), { code: 'ENOENT' })
    const failure = { kind: 'unstartable', rank: 3, error } as const
    expect(failureBlock({ ...WITHOUT, rank: RANK, failure })).to.include('next: this Node was removed')
    expect(failureBlock({ ...WITHOUT, rank: { ...RANK, command: './ring.py' }, failure })).to.include('(#!)')
    expect(jobError(failure).message).to.equal('rank 3 could not be started: ENOENT')
  })

  for (const how of ['closed', 'lost'])
    it(`says that a firewall may have ended a connection that was ${how}`, () => {
      const failure = { kind: 'broken', rank: 3, reason: `connection to rank 1 on h1: connection ${how}` } as const
      expect(failureBlock({ ...WITHOUT, failure })).to.include('next: see whether a firewall or NAT')
    })

  it('shows what everybody was doing', () => {
    const activity = ['rank  host  state', '0     h2    computing']
    const others = { ...WITHOUT, rank: undefined, others: 99, activity }
    expect(failureBlock({ ...others, failure: { kind: 'timeout', seconds: 2 } })).to.equal(
      [
        'zmpirun: the time limit of 2 s is over; the ranks:',
        '  rank  host  state',
        '  0     h2    computing',
        '  99 ranks stopped',
        '  next: raise --timeout, or see what the ranks wait for',
        '',
      ].join('\n'),
    )
  })

  it('tells a deadlock in the words of its diagnosis', () => {
    const failure = { kind: 'deadlock', lines: ['deadlock: all 2 ranks wait', 'likely cause: wrong tag'] } as const
    const block = failureBlock({ ...WITHOUT, rank: undefined, failure })
    expect(block).to.match(/^zmpirun: deadlock: all 2 ranks wait\n {2}likely cause: wrong tag\n/)
  })

  it('tells under --strict what nobody received', () => {
    const messages = [{ rank: 1, source: 0, tag: 3, communicator: 'world', messages: 2 }]
    const failure = { kind: 'unreceived', leftovers: { ...NONE, messages } } as const
    const block = failureBlock({ ...WITHOUT, rank: undefined, failure })
    expect(block).to.include('messages that nobody received (--strict):')
    expect(block).to.include('rank 1: 2 messages from rank 0 with tag 3 on world')
  })
})

describe('leftoversWarning', () => {
  it('is none when there is nothing to warn of', () => {
    expect(leftoversWarning(NONE, 'zmpirun')).to.equal(undefined)
  })

  it('names receiver, sender, tag and communicator, and calls that a rank never made', () => {
    const common = { communicator: 'world' }
    const messages = [
      { ...common, rank: 0, source: 2, tag: 5, messages: 1 },
      { ...common, rank: 3, source: 1, tag: undefined, messages: 2, sentAt: ['b.ts:7', 'b.ts:8'] },
    ]
    const absent = [{ rank: 2, communicator: 'world.duplicate', call: 'barrier() at a.ts:4' }]
    expect(leftoversWarning({ messages, absent }, 'zmpirun')?.split('\n')).to.deep.equal([
      'messages that nobody received:',
      '  rank 0: 1 message from rank 2 with tag 5 on world',
      '  rank 3: 2 messages from rank 1, sent at b.ts:7 and b.ts:8, which it ended without',
      '  rank 2: never called barrier() at a.ts:4 on world.duplicate',
      '  next: let every rank call barrier(), not only some',
    ])
    expect(leftoversWarning({ ...NONE, absent }, 'zmpirun')).to.not.include('next:')
  })
})

describe('otherErrors', () => {
  const uncaught = (error: string, line: number): FailureFacts['lastWords'] => ({
    lines: [error, `    at /app/ring.ts:${line}:5`, '    at node:internal/main:1:1', '', 'Node.js v20.20.2'],
    alreadyShown: false,
  })
  const of = (first: FailureFacts['lastWords'], ...others: FailureFacts['lastWords'][]): readonly string[] =>
    otherErrors(
      first,
      others.map((lastWords, rank) => ({ rank, lastWords })),
    )

  it('shows one error for each other line of the program, with its ranks', () => {
    const others = [uncaught('Error: full 0', 9), uncaught('TypeError: no', 7), uncaught('Error: full 2', 9)]
    expect(of(uncaught('Error: boom', 3), ...others)).to.deep.equal([
      'ranks 0, 2 also ended, by another error:\n  | Error: full 0\n  |     at /app/ring.ts:9:5',
      'rank 1 also ended, by another error:\n  | TypeError: no\n  |     at /app/ring.ts:7:5',
    ])
  })

  it('leaves out a rank that was killed before it had printed its error', () => {
    expect(of(uncaught('Error: boom', 3), { lines: [''], alreadyShown: false })).to.deep.equal([])
  })

  it('leaves out the error of the first failure, its consequences, and what the user has seen', () => {
    const first = uncaught('Error: no file 3', 3)
    const consequence = uncaught('MpiError: receive(source 3) cannot complete: rank 3 has failed', 9)
    const printed = { ...uncaught('Error: printed', 7), alreadyShown: true }
    expect(of(first, uncaught('Error: no file 0', 3), consequence, printed)).to.deep.equal([])
    expect(of({ ...first, alreadyShown: true }, uncaught('Error: no file 0', 3))).to.deep.equal([])
  })
})

describe('jobError', () => {
  it('has the details and the next step of the report, with the settings for its options', () => {
    const losses = [{ source: 0, destination: 1, messages: 3 }]
    expect(jobError({ kind: 'silence', losses, seconds: 60 }).message).to.match(
      /some are missing: 3 packets from rank 0 to rank 1; next: see whether the network/,
    )
    expect(jobError({ kind: 'timeout', seconds: 2 }).message).to.match(
      /^the time limit of 2 s is over; next: raise --timeout, .*; here --timeout is the setting timeout$/,
    )
  })
})
