import { PassThrough, Writable } from 'node:stream'
import { expect } from 'chai'
import { createLogger } from '../../../src/logger.ts'
import type { AgentMessage } from '../../../src/protocol/control.ts'
import type { Agent, AgentEvents, RankStart } from '../../../src/launcher/agent.ts'
import { Job, type JobResult } from '../../../src/launcher/job.ts'
import { Output } from '../../../src/launcher/output.ts'
import { receiveFrom, state } from './diagnosis/states.ts'

/** An agent whose ranks do what the test says. */
class FakeAgent implements Agent {
  readonly events: AgentEvents
  readonly signals: NodeJS.Signals[] = []
  readonly stderr: PassThrough[] = []
  /** The messages to ranks, as `report to 1`. */
  readonly messages: string[] = []
  isClosed = false

  constructor(events: AgentEvents) {
    this.events = events
  }

  start(ranks: readonly RankStart[]): void {
    for (const { placement } of ranks) {
      const [stdout, stderr] = [new PassThrough().end(), new PassThrough()]
      this.stderr[placement.rank] = stderr
      this.events.onStart(placement.rank, 100 + placement.rank, { stdin: undefined, stdout, stderr })
    }
  }

  /** Each rank that is asked waits for a message from rank 1. */
  tell(rank: number, messages: readonly AgentMessage[]): void {
    this.messages.push(...messages.map(({ type }) => `${type} to ${rank}`))
    for (const message of messages)
      if (message.type === 'report')
        this.events.onMessage(rank, { type: 'state', survey: message.survey, state: state([receiveFrom(1)]) })
  }

  signal(signal: NodeJS.Signals): void {
    this.signals.push(signal)
  }

  close(): void {
    this.isClosed = true
  }

  end(rank: number, code: number | undefined, signal?: NodeJS.Signals): void {
    this.events.onEnd(rank, { code, signal })
    this.stderr[rank]?.end()
    this.events.onGone(rank)
  }
}

describe('Job', () => {
  let told: string
  let agent: FakeAgent

  function start(
    size: number,
    killGrace: number,
    hosts = ['here'],
    timeout?: number,
  ): { job: Job; result: Promise<JobResult> } {
    told = ''
    const stderr = new Writable({
      write(chunk: Buffer, _, done) {
        told += chunk.toString()
        done()
      },
    })
    const colour = { stdout: false, stderr: false }
    const style = { size, label: true, colour, timestamp: false, directory: undefined, interactive: false }
    const output = new Output({ stdout: new PassThrough(), stderr, shared: false }, style, () => {})
    const facts = { user: undefined, slots: size, maxSlots: undefined, cores: [0], isLocal: true }
    const hostOf = (rank: number) => ({ ...facts, name: hosts[rank % hosts.length] ?? '' })
    const ranks = Array.from({ length: size }, (_, rank) => ({
      placement: { rank, application: 0, host: hostOf(rank), localRank: rank, localSize: size, core: undefined },
      command: [process.execPath, 'program.js'],
      environment: {},
      workingDirectory: '/',
      hasInput: false,
    }))
    const log = createLogger('silent', 'test', () => {})
    const request = {
      options: { timeout, killGrace, strict: false, lease: 5 },
      ranks,
      output,
      input: undefined,
      log,
    }
    const job = new Job(request, (events) => (agent = new FakeAgent(events)))
    return { job, result: job.run() }
  }

  it('ends with 0 and closes its agent when all ranks have ended well', async () => {
    const { result } = start(2, 5)
    agent.end(1, 0)
    agent.end(0, 0)
    expect((await result).exitCode).to.equal(0)
    expect(agent.isClosed).to.equal(true)
    expect(agent.signals).to.deep.equal([])
    expect(told).to.equal('')
  })

  it('keeps the first failure whatever follows', async () => {
    const { job, result } = start(3, 5)
    agent.end(1, undefined, 'SIGSEGV')
    expect(agent.signals).to.deep.equal(['SIGTERM'])
    agent.end(0, 9)
    job.outputBroken({ where: 'stdout', error: Object.assign(new Error('ENOSPC'), { code: 'ENOSPC' }) })
    agent.end(2, undefined, 'SIGTERM')
    expect((await result).exitCode).to.equal(139)
    expect(told.match(/zmpirun:/g)).to.have.length(1)
    expect(told).to.include('rank 1 on here (pid 101) was killed by SIGSEGV')
    expect(told).to.include('2 other ranks stopped')
  })

  describe('when a rank fails because another one has left', () => {
    const account = { type: 'ended', sent: [], received: [], confirmed: [], unreceived: [], collectives: [] } as const
    const leave = (rank: number, ...missed: number[]): void => agent.events.onMessage(rank, { ...account, missed })
    const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve))

    it('reports the earliest cause with its status, and signals nobody before', async () => {
      const { result } = start(4, 5)
      leave(2)
      leave(1, 2)
      leave(0, 1)
      agent.end(0, 5)
      agent.end(1, 6)
      await turn()
      expect([agent.signals, told]).to.deep.equal([[], ''])
      agent.end(2, 7)
      while (agent.signals.length === 0) await turn()
      agent.end(3, undefined, 'SIGTERM')
      expect((await result).exitCode).to.equal(7)
      expect(told).to.match(/^zmpirun: rank 2 .* exited with code 7\n {2}1 other rank stopped\n/)
    })

    it('keeps that failure if the other rank ends well', async () => {
      const { result } = start(2, 5)
      leave(1)
      leave(0, 1)
      agent.end(0, 5)
      agent.end(1, 0)
      expect((await result).exitCode).to.equal(5)
      expect(told).not.to.include('still ran')
    })

    it('keeps that failure if the other rank fails because of it', async () => {
      const { result } = start(2, 5)
      leave(0, 1)
      agent.end(0, 5)
      leave(1, 0)
      agent.end(1, 6)
      expect((await result).exitCode).to.equal(5)
    })

    it('does not blame the other rank for a signal of the user', async () => {
      const { job, result } = start(2, 5)
      leave(1)
      leave(0, 1)
      agent.end(0, 5)
      job.interrupt('SIGINT')
      expect(agent.signals).to.deep.equal(['SIGKILL'])
      agent.end(1, undefined, 'SIGKILL')
      expect((await result).exitCode).to.equal(5)
    })

    it('waits neither for a rank that may fail, nor for one that was not missed', async () => {
      const { result } = start(3, 5)
      agent.events.onMessage(1, { type: 'expendable', isExpendable: true })
      leave(1)
      leave(2)
      leave(0, 1)
      agent.end(0, 5)
      expect(agent.signals).to.deep.equal(['SIGTERM'])
      for (const rank of [1, 2]) agent.end(rank, 6)
      expect((await result).exitCode).to.equal(5)
    })
  })

  it('sends SIGKILL to who has not ended after the grace', async () => {
    const { result } = start(2, 0)
    agent.end(0, 1)
    await new Promise((resolve) => setTimeout(resolve, 5))
    expect(agent.signals).to.deep.equal(['SIGTERM', 'SIGKILL'])
    agent.end(1, undefined, 'SIGKILL')
    expect((await result).exitCode).to.equal(1)
  })

  it('climbs to SIGKILL by the second SIGINT and gives up at the third', async () => {
    const { job, result } = start(1, 1000)
    expect(job.interrupt('SIGINT')).to.equal(true)
    expect(job.interrupt('SIGINT')).to.equal(true)
    expect(agent.signals).to.deep.equal(['SIGINT', 'SIGKILL'])
    expect(job.interrupt('SIGINT')).to.equal(false)
    agent.end(0, undefined, 'SIGKILL')
    expect((await result).exitCode).to.equal(130)
  })

  it('takes a second SIGTERM for the first one', async () => {
    const { job, result } = start(1, 1000)
    job.interrupt('SIGTERM')
    job.interrupt('SIGTERM')
    expect(agent.signals).to.deep.equal(['SIGTERM'])
    agent.end(0, 0)
    expect((await result).exitCode).to.equal(143)
  })

  it('tells a lost message when both sides have ended well', async () => {
    const { result } = start(2, 5)
    agent.events.onMessage(0, {
      type: 'exiting',
      code: 0,
      queued: 0,
      sent: [[1, 2]],
      received: [],
      confirmed: [],
      unreceived: [],
      collectives: [],
    })
    agent.events.onMessage(1, {
      type: 'ended',
      sent: [],
      received: [[0, 1]],
      confirmed: [],
      unreceived: [],
      collectives: [],
    })
    agent.end(0, 0)
    agent.end(1, 0)
    expect((await result).exitCode).to.equal(70)
    expect(told).to.include('1 message from rank 0 to rank 1')
  })

  for (const [received, words] of [
    [1, '1 message from rank 0 to rank 1'],
    [3, '1 message too many from rank 0 to rank 1'],
  ] as const)
    it(`ends with 70 when of two messages that were confirmed ${received} were counted`, async () => {
      const { result } = start(2, 5)
      const account = { unreceived: [], collectives: [], received: [], sent: [], confirmed: [] }
      agent.events.onMessage(0, { ...account, type: 'ended', sent: [[1, 2]], confirmed: [1] })
      agent.events.onMessage(1, { ...account, type: 'ended', received: [[0, received]] })
      agent.end(0, 0)
      agent.end(1, 0)
      expect((await result).exitCode).to.equal(70)
      expect(told).to.include('zmpirun: messages were lost or came twice').and.include(`  ${words}\n`)
      expect(agent.signals).to.deep.equal([])
    })

  it('tells of what nobody received although the rank has called process.exit', async () => {
    const { result } = start(1, 5)
    const unreceived = [{ source: 0, tag: 3, communicator: 'world', messages: 2 }]
    const account = { received: [], sent: [], confirmed: [], unreceived, collectives: [] }
    agent.events.onMessage(0, { ...account, type: 'exiting', code: 0, queued: 0 })
    agent.end(0, 0)
    expect((await result).exitCode).to.equal(0)
    expect(told).to.include('warning: messages that nobody received:\n  rank 0: 2 messages from rank 0 with tag 3')
  })

  it('tells at the time limit what the ranks do, also one whose first message it reads only then', async () => {
    const { result } = start(2, 5, ['here'], 0.001)
    setImmediate(() => agent.events.onMessage(0, { type: 'join' }))
    for (const end = performance.now() + 5; performance.now() < end;);
    while (agent.signals.length === 0) await new Promise((resolve) => setImmediate(resolve))
    for (const rank of [0, 1]) agent.end(rank, undefined, 'SIGTERM')
    expect((await result).exitCode).to.equal(110)
    expect(told).to.match(/^ {2}0 +here +waits in receive\(source 1, tag any\) /m)
    expect(told).to.match(/^ {2}1 +here +runs, no communication yet /m)
  })

  it('names the command that shows the line of a rank that computes, while the job goes on', async () => {
    const { job, result } = start(2, 5)
    agent.events.onMessage(0, { type: 'join' })
    job.report()
    while (!told.includes('the ranks:')) await new Promise((resolve) => setImmediate(resolve))
    expect(told).to.include('to see where rank 1 computes: start the job with --trace-sigint, and press Ctrl-C')
    for (const rank of [0, 1]) agent.end(rank, 0)
    await result
  })

  it('says nothing when the reader of its output is gone', async () => {
    const { job, result } = start(1, 5)
    job.outputBroken({ where: 'stdout', error: Object.assign(new Error('EPIPE'), { code: 'EPIPE' }) })
    agent.end(0, undefined, 'SIGTERM')
    expect((await result).exitCode).to.equal(141)
    expect(told).to.equal('')
  })

  it('takes a broken connection for the end of a rank when that comes to light a little later @more', async () => {
    const { result } = start(3, 5)
    const gone = { type: 'ended', sent: [], received: [], confirmed: [], unreceived: [], collectives: [] } as const
    agent.events.onMessage(0, { type: 'cut', peer: 1, reason: 'it has closed the connection' })
    agent.events.onMessage(2, { type: 'cut', peer: 0, reason: 'it has closed the connection' })
    for (const rank of [1, 0]) agent.events.onMessage(rank, gone)
    // Longer than the launcher waits.
    await new Promise((resolve) => setTimeout(resolve, 1200))
    await new Promise((resolve) => setImmediate(resolve))
    for (const rank of [0, 1, 2]) agent.end(rank, 0)
    expect((await result).exitCode).to.equal(0)
    expect(told).to.equal('')
  })

  it('takes a broken connection for the end of a process or of its communication, and for nothing when the job is over @more', async () => {
    const { result } = start(4, 5)
    for (const peer of [1, 3]) agent.events.onMessage(0, { type: 'cut', peer, reason: 'connection lost' })
    agent.end(1, 0)
    const nothing = { sent: [], received: [], confirmed: [], unreceived: [], collectives: [] }
    agent.events.onMessage(3, { type: 'ended', ...nothing })
    // Longer than the launcher waits.
    await new Promise((resolve) => setTimeout(resolve, 1200))
    agent.events.onMessage(0, { type: 'cut', peer: 2, reason: 'connection lost' })
    for (const rank of [0, 2, 3]) agent.end(rank, 0)
    expect((await result).exitCode).to.equal(0)
    await new Promise((resolve) => setTimeout(resolve, 1200))
    expect([told, agent.signals]).to.deep.equal(['', []])
  })

  it('waits longer between hosts, of whose ends it may hear late @more', async () => {
    const { result } = start(2, 5, ['here', 'there'])
    agent.events.onMessage(0, { type: 'cut', peer: 1, reason: 'connection closed' })
    // Longer than it would wait for ranks of one host.
    await new Promise((resolve) => setTimeout(resolve, 1200))
    expect(agent.signals).to.deep.equal([])
    agent.events.onMessage(1, { type: 'ended', sent: [], received: [], confirmed: [], unreceived: [], collectives: [] })
    for (const rank of [0, 1]) agent.end(rank, 0)
    expect((await result).exitCode).to.equal(0)
    expect(told).to.equal('')
  })

  it('ends when a connection between two ranks is gone that both go on @more', async () => {
    const { result } = start(2, 5)
    agent.events.onMessage(1, { type: 'cut', peer: 0, reason: 'connection lost' })
    while (agent.signals.length === 0) await new Promise((resolve) => setTimeout(resolve, 10))
    expect(agent.signals).to.deep.equal(['SIGTERM'])
    for (const rank of [0, 1]) agent.end(rank, undefined, 'SIGTERM')
    expect((await result).exitCode).to.equal(70)
    expect(told).to.include('connection to rank 0: connection lost')
  })

  it('asks a rank what it does before it tells that rank that its broken connection is the end @more', async () => {
    const { result } = start(2, 5)
    agent.events.onMessage(0, { type: 'running' })
    agent.events.onMessage(1, { type: 'cut', peer: 0, reason: 'connection lost' })
    while (!agent.messages.includes('gone to 1')) await new Promise((resolve) => setTimeout(resolve, 10))
    expect(agent.messages.filter((text) => /^(report|gone) to 1/.test(text))).to.deep.equal([
      'report to 1',
      'gone to 1',
    ])
    for (const rank of [0, 1]) agent.end(rank, undefined, 'SIGTERM')
    await result
  })
})
