/** Calls ignore the options of other libraries. They warn of those that would have changed the result, once in a process. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { expect } from 'chai'
import { lines, readArray, rows, writeArray } from '../../src/files/index.ts'
import { Op, part, type Communicator } from '../../src/index.ts'
import { Dealer } from '../../src/tasks/dealer.ts'
import { makeJob, type TestJob } from '../support/job.ts'
import { overMemory } from '../support/networks.ts'
import { TASKS, tasksOf } from './tasks/fake-workers.ts'

const WHOLE_FILE = 'the ranks share the whole file, and each may leave its loop by break'

const array = (): Float64Array => new Float64Array(2)

describe('an option of another library', () => {
  let job: TestJob
  let comm: Communicator
  let directory = ''
  const path = (): string => join(directory, 'field.npy')
  const table = (): string => join(directory, 'table.csv')
  before(async () => {
    job = await makeJob(1, overMemory({}))
    comm = job.ranks[0] as Communicator
    directory = mkdtempSync(join(tmpdir(), 'options-'))
    await writeArray(path(), array(), {}, comm)
    writeFileSync(table(), 'a\n1\n')
  })
  after(async () => {
    rmSync(directory, { recursive: true })
    await job.close()
  })

  /** The types allow no options here, but a program in JavaScript can give them. */
  const untyped = () =>
    comm as Record<'split' | 'splitByHost' | 'subset' | 'duplicate', (...values: unknown[]) => Promise<unknown>>

  const CALLS = {
    send: (options: object) => Promise.all([comm.send(array(), 0, options), comm.receive(0)]),
    receive: (options: object) => Promise.all([comm.send(array(), 0), comm.receive(0, options)]),
    receiveInto: (options: object) => Promise.all([comm.send(array(), 0), comm.receiveInto(array(), 0, options)]),
    sendReceive: (options: object) => comm.sendReceive(1, 0, 0, options),
    scatter: (options: object) => comm.scatter(array(), 0, options),
    allreduce: (options: object) => comm.allreduce(array(), Op.sum, options),
    allreduceInto: (options: object) => comm.allreduceInto(array(), Op.sum, options),
    scan: (options: object) => comm.scan(1, Op.sum, options),
    gatherInto: (options: object) => comm.gatherInto(array(), array(), 0, options),
    alltoallInto: (options: object) => comm.alltoallInto(array(), array(), options),
    cartesian: (options: object) => comm.cartesian([1], options),
    split: (options: object) => untyped().split(0, 0, options),
    splitByHost: (options: object) => untyped().splitByHost(options),
    subset: (options: object) => untyped().subset([0], options),
    duplicate: (options: object) => untyped().duplicate(options),
    subgrid: async (options: object) => {
      const grid: unknown = await comm.cartesian([1])
      return (grid as { subgrid(...values: unknown[]): Promise<unknown> }).subgrid([0], options)
    },
    part: (options: object) => part(array(), { shape: [1], ...options }),
    writeArray: (options: object) => writeArray(path(), array(), options, comm),
    readArray: (options: object) => readArray(path(), options, comm),
    rows: (options: object) => Array.fromAsync(rows(table(), options, comm)),
    lines: (options: object) => Array.fromAsync(lines(table(), options, comm)),
    map: (options: object) => tasksOf(new Dealer(TASKS)).task.map([], options),
  }
  type Call = keyof typeof CALLS

  /** Makes the call twice. */
  async function warningsOf(call: Call, options: object): Promise<string[]> {
    const warnings: string[] = []
    const note = ({ message }: Error): void => void warnings.push(message)
    process.on('warning', note)
    try {
      for (let times = 0; times < 2; times++) await CALLS[call](options)
      await setImmediate()
    } finally {
      process.off('warning', note)
    }
    return warnings
  }

  // These tests come first, because a warning that was given hides the same one later.
  for (const [what, call, options] of [
    ['the status of a probe', 'receive', { source: 0, tag: 0, count: 2, bytes: 16, type: 'Float64Array' }],
    ['a message', 'receive', { source: 0, tag: 0, value: array() }],
    ['a target that is a rank', 'receive', { target: 3 }],
    ['the buffer that is sent', 'send', { buffer: array() }],
    ['the buffer that is filled', 'allreduceInto', { buffer: array(), inPlace: true }],
    ['an offset of the program', 'receive', { offset: 1 }],
    ['an exclusive flag of the program', 'allreduce', { exclusive: true }],
    ['a start of the program', 'send', { start: 1 }],
    ['the start of a block in a file', 'part', { start: [1] }],
    ['switched off', 'allreduce', { inPlace: false }],
    ['a rank of the program', 'allreduce', { rank: 1, size: 2 }],
    ['both names of an option', 'scatter', { counts: [2], sendcounts: [2] }],
  ] as const)
    it(`is not taken for one if it is ${what}, in ${call}`, async () => {
      expect(await warningsOf(call, options)).to.deep.equal([])
    })

  const { signal } = new AbortController()
  for (const [call, names, value, own] of [
    ['sendReceive', 'recvtag recvTag', 1, 'receiveTag'],
    ['receive', 'abortSignal cancelSignal', signal, 'signal'],
    ['scatter', 'sendcounts sendCounts recvcounts recvCounts receiveCounts sizes', [2], 'counts'],
    ['gatherInto', 'offsets', [0], 'displacements'],
    ['alltoallInto', 'counts', [2], 'sendCounts'],
    ['alltoallInto', 'sdispls displacements', [0], 'sendDisplacements'],
    ['alltoallInto', 'rdispls', [0], 'receiveDisplacements'],
    ['cartesian', 'periods', [true], 'periodic'],
    ['part', 'step', 2, 'strides'],
    ['writeArray', 'offset', [1], 'start'],
    ['readArray', 'count subsizes', [1], 'shape'],
    ['readArray', 'dtype', 'float64', 'type'],
    ['rows', 'names fieldnames', ['b'], 'columns'],
    ['map', 'maxRetries max_retries attempts', 2, 'retries'],
  ] as const)
    for (const name of names.split(' '))
      it(`gets one warning with the name that zmpi has: ${name} in ${call}`, async () => {
        expect(await warningsOf(call, { [name]: value })).to.deep.equal([
          `zmpi ignores the option ${name}; the one that it knows is ${own}`,
        ])
      })

  for (const [call, names, value, advice] of [
    ['receive', 'recvbuf buf buffer out into target', array(), 'receiveInto() fills an array of yours'],
    ['allreduce', 'inPlace', true, 'allreduceInto() fills an array of yours'],
    ['send', 'offset', 1, 'pass array.subarray(offset)'],
    ['receiveInto', 'offset', 1, 'pass array.subarray(offset)'],
    ['scan', 'exclusive', true, 'call exclusiveScan()'],
    ['part', 'start', 1, 'write offset'],
    ['rows', 'limit nrows preview toLine to_line', 1, WHOLE_FILE],
    ['rows', 'quotechar quoteChar', "'", 'only " quotes a field'],
    ['rows', 'comments', '#', 'name the line with the names by header, and remove other comments from the file'],
    ['rows', 'trim', true, 'values keep their spaces, so call value.trim()'],
    ['lines', 'start end limit', 1, WHOLE_FILE],
    ['lines', 'header skiprows', 1, 'rows() reads a table with a header'],
    ['lines', 'separator', ';', 'a line ends with \\n, and rows() splits lines into values'],
    ['map', 'concurrency', 1, 'it uses the whole pool, so give ranks or concurrency to startPool'],
  ] as const)
    for (const name of names.split(' '))
      it(`gets one warning with the next step: ${name} in ${call}`, async () => {
        const subject = call === 'map' ? 'a map' : `${call}()`
        expect(await warningsOf(call, { [name]: value })).to.deep.equal([`${subject} ignores ${name}; ${advice}`])
      })

  for (const call of ['split', 'splitByHost', 'subset', 'duplicate', 'cartesian', 'subgrid'] as const)
    it(`gets one warning if it is a limit of ${call}, which other collectives take`, async () => {
      const advice = 'a call that makes a communicator cannot be given up, but a barrier() before it can'
      expect(await warningsOf(call, { timeout: 5, signal })).to.deep.equal(
        ['timeout', 'signal'].map((name) => `${call}() ignores ${name}; ${advice}`),
      )
    })

  for (const call of ['send', 'allreduce'] as const)
    it(`gets one warning if it is a communicator as the last argument of ${call}, as in C`, async () => {
      expect(await warningsOf(call, await comm.duplicate())).to.deep.equal([
        `${call}() ignores a communicator in the place of its options; write communicator.${call}(…)`,
      ])
    })
})
