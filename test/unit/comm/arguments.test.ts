/** What a program in JavaScript can pass by mistake, through the public API: what each says, and that nothing was called. */
import { expect } from 'chai'
import { Op } from '../../../src/collectives/op.ts'
import type { Communicator } from '../../../src/comm/communicator.ts'
import { part } from '../../../src/comm/packing.ts'
import { makeJob, type TestJob } from '../../support/job.ts'
import { overMemory } from '../../support/networks.ts'

type Call = (comm: Communicator, wrong: never) => unknown

const array = (): Float64Array => new Float64Array(2)

const OPERATORS: readonly [string, Call][] = [
  ['reduce', (comm, op) => comm.reduce(1, op, 0)],
  ['reduceInto', (comm, op) => comm.reduceInto(array(), op, 0)],
  ['allreduce', (comm, op) => comm.allreduce(1, op)],
  ['allreduceInto', (comm, op) => comm.allreduceInto(array(), op)],
  ['reduceScatter', (comm, op) => comm.reduceScatter(array(), op)],
  ['scan', (comm, op) => comm.scan(1, op)],
  ['exclusiveScan', (comm, op) => comm.exclusiveScan(1, op)],
]

const COUNTS: readonly [string, Call][] = [
  ['scatter', (comm, counts) => comm.scatter(array(), 0, { counts })],
  ['reduceScatter', (comm, counts) => comm.reduceScatter(array(), (a) => a, { counts })],
  ['gatherInto', (comm, counts) => comm.gatherInto(array(), array(), 0, { counts })],
  ['scatterInto', (comm, counts) => comm.scatterInto(array(), array(), 0, { counts })],
  ['allgatherInto', (comm, counts) => comm.allgatherInto(array(), array(), { counts })],
]

const OPTIONS: readonly [string, Call][] = [
  ['send', (comm, options) => comm.send(1, 0, options)],
  ['receive', (comm, options) => comm.receive(0, options)],
  ['receiveMessage', (comm, options) => comm.receiveMessage(0, options)],
  ['receiveInto', (comm, options) => comm.receiveInto(array(), 0, options)],
  ['sendReceive', (comm, options) => comm.sendReceive(1, 0, 0, options)],
  ['probe', (comm, options) => comm.probe(0, options)],
  ['iprobe', (comm, options) => comm.iprobe(0, options)],
  ['messages', (comm, options) => comm.messages(0, options)],
  ['barrier', (comm, options) => comm.barrier(options)],
  ['broadcast', (comm, options) => comm.broadcast(1, 0, options)],
  ['scatter', (comm, options) => comm.scatter([1], 0, options)],
  ['gather', (comm, options) => comm.gather(1, 0, options)],
  ['allgather', (comm, options) => comm.allgather(1, options)],
  ['alltoall', (comm, options) => comm.alltoall([1], options)],
  ['reduce', (comm, options) => comm.reduce(1, Op.sum, 0, options)],
  ['allreduce', (comm, options) => comm.allreduce(1, Op.sum, options)],
  ['reduceScatter', (comm, options) => comm.reduceScatter(array(), Op.sum, options)],
  ['scan', (comm, options) => comm.scan(1, Op.sum, options)],
  ['exclusiveScan', (comm, options) => comm.exclusiveScan(1, Op.sum, options)],
  ['broadcastInto', (comm, options) => comm.broadcastInto(array(), 0, options)],
  ['reduceInto', (comm, options) => comm.reduceInto(array(), Op.sum, 0, options)],
  ['allreduceInto', (comm, options) => comm.allreduceInto(array(), Op.sum, options)],
  ['gatherInto', (comm, options) => comm.gatherInto(array(), array(), 0, options)],
  ['scatterInto', (comm, options) => comm.scatterInto(array(), array(), 0, options)],
  ['allgatherInto', (comm, options) => comm.allgatherInto(array(), array(), options)],
  ['alltoallInto', (comm, options) => comm.alltoallInto(array(), array(), options)],
  ['cartesian', (comm, options) => comm.cartesian([1], options)],
]

/** An object where the root is due, and the call that was meant. */
const ROOTS: readonly [Call, unknown, string][] = [
  [(comm, root) => comm.gather(1, root), { root: 0 }, 'gather: the root is the second argument, a rank: gather(value, root, options)'],
  [(comm, root) => comm.reduce(1, Op.sum, root), { root: 3, timeout: 9 }, 'reduce: the root is the third argument, a rank: reduce(value, op, root, options)'],
  [(comm, root) => comm.broadcast(1, root), { timeout: 9 }, 'broadcast: the root is the second argument, a rank: broadcast(value, root, options)'],
  [(comm, options) => comm.scatter([1], 0, options), { root: 0 }, 'scatter: the root is the second argument, a rank: scatter(values, root, options)'],
] // prettier-ignore

/** What is refused of communicators' makers and of tags, and how. */
const OTHERS: readonly [string, Call, unknown, string][] = [
  ['split', (comm, color) => comm.split(color), 'a', 'TypeError: color is "a"; legal: an integer, or undefined to stay out'],
  ['split', (comm, color) => comm.split(color), 0.5, 'RangeError: color is 0.5; legal: an integer, or undefined to stay out'],
  ['split', (comm, key) => comm.split(0, key), 'a', 'TypeError: key is "a"; legal: a finite number'],
  ['subset', (comm, ranks) => comm.subset(ranks), 0, 'TypeError: ranks is 0; legal: an array of integers 0 … 0'],
  ['subset', (comm, ranks) => comm.subset(ranks), [0, 1], 'RangeError: ranks[1] is 1; legal: an integer 0 … 0'],
  ['subset', (comm, ranks) => comm.subset(ranks), ['0'], 'TypeError: ranks[0] is "0"; legal: an integer 0 … 0'],
  ['cartesian', (comm, dimensions) => comm.cartesian(dimensions), 2, 'TypeError: dimensions is 2; legal: an array of integers from 0 on'],
  ['cartesian', (comm, dimensions) => comm.cartesian(dimensions), [1, -1], 'RangeError: dimensions[1] is -1; legal: an integer from 0 on'],
  ['cartesian', (comm, periodic) => comm.cartesian([1], { periodic }), 'x', 'TypeError: periodic is "x"; legal: a boolean, or an array with one for each dimension'],
  ['cartesian', (comm, periodic) => comm.cartesian([1], { periodic }), [true, false], 'RangeError: periodic has 2 elements; legal: 1, one for each dimension'],
  ['allreduce', (comm, value) => comm.allreduce(value, Op.band as never), 1.5, 'TypeError: Op.band takes integers, bigints and integer typed arrays, not 1.5'],
  ['send', (comm, tag) => comm.send(1, 0, { tag }), null, 'TypeError: tag is null; legal: an integer 0 … 2147483647'],
  ['receive', (comm, tag) => comm.receive(0, { tag }), null, 'TypeError: tag is null; legal: an integer 0 … 2147483647 or ANY_TAG'],
  ['receiveInto', (comm, target) => comm.receiveInto(target), 3, 'TypeError: target is 3; legal: a typed array'],
  ['receive', (comm, signal) => comm.receive(0, { signal }), 3, 'TypeError: signal is 3; legal: an AbortSignal'],
  ['sendReceive', (comm, rank) => comm.sendReceive(1, rank), 1, 'RangeError: destination is 1; legal: a rank 0 … 0 or PROC_NULL; node starts one rank only, zmpirun -n 4 starts four'],
  ['broadcast', (comm, root) => comm.broadcast(1, root), 0n, 'TypeError: root is 0n; legal: a rank 0 … 0; node starts one rank only, zmpirun -n 4 starts four'],
  ['scatter', (comm, root) => comm.scatter([1], root), '0', 'TypeError: root is "0"; legal: a rank 0 … 0; node starts one rank only, zmpirun -n 4 starts four'],
  ['gather', (comm, root) => comm.gather(1, root), null, 'TypeError: root is null; legal: a rank 0 … 0; node starts one rank only, zmpirun -n 4 starts four'],
  ['reduce', (comm, root) => comm.reduce(1, Op.sum, root), 1, 'RangeError: root is 1; legal: a rank 0 … 0; node starts one rank only, zmpirun -n 4 starts four'],
  ['reduceInto', (comm, root) => comm.reduceInto(array(), Op.sum, root), -1, 'RangeError: root is -1; legal: a rank 0 … 0; node starts one rank only, zmpirun -n 4 starts four'],
  ['messages', (comm, rank) => comm.messages(rank), 1, 'RangeError: source is 1; legal: a rank 0 … 0, ANY_SOURCE or PROC_NULL; node starts one rank only, zmpirun -n 4 starts four'],
  ['send', (comm, synchronous) => comm.send(1, 0, { synchronous }), 'no', 'TypeError: synchronous is "no"; legal: true or false'],
  ['receive', (comm, options) => comm.receive(options), { tag: 5 }, 'TypeError: source is an Object; legal: a rank 0 … 0, ANY_SOURCE or PROC_NULL; options follow the source, as in receive(ANY_SOURCE, { tag: 7 })'],
  ['send', (comm, rank) => comm.send(1, rank), [1], 'TypeError: destination is an Array; legal: a rank 0 … 0 or PROC_NULL; the destination follows the value, as in send(value, 1, { tag: 7 })'],
  ['send', (comm, tag) => comm.send(1, 0, tag), 5, 'TypeError: options is 5; legal: an object of tag, timeout, signal, synchronous, as in { tag: 5 }'],
  ['sendReceive', (comm, tag) => comm.sendReceive(1, 0, 0, { tag } as never), 3, 'TypeError: unknown option tag; legal: sendTag for what is sent and receiveTag for what is received'],
] // prettier-ignore

describe('arguments', () => {
  let job: TestJob
  before(async () => {
    job = await makeJob(1, overMemory({}))
  })
  after(() => job.close())

  /** What a call throws at once. */
  const refused = (call: Call, value: unknown): string => {
    try {
      call(job.ranks[0] as Communicator, value as never)
    } catch (error) {
      return String(error)
    }
    return 'nothing'
  }

  for (const [name, call] of OPERATORS)
    it(`${name} tells an operator from what is none`, async () => {
      for (const [value, shown] of [
        [undefined, 'undefined'],
        [null, 'null'],
        ['sum', '"sum"'],
        [Object.create(null), 'an object'],
        [array(), 'a Float64Array'],
      ] as const)
        expect(refused(call, value)).to.equal(
          `TypeError: op is ${shown}; it must be an operator such as Op.sum or a function (a, b) => c`,
        )
    })

  for (const [name, call] of COUNTS)
    it(`${name} takes counts in an array only`, async () => {
      expect(refused(call, 2)).to.equal('TypeError: counts is 2; legal: an array of integers from 0 on')
      for (const [count, shown] of [
        [-1, 'RangeError: counts[0] is -1'],
        [2n, 'TypeError: counts[0] is 2n'],
      ] as const)
        expect(refused(call, [count])).to.equal(`${shown}; legal: an integer from 0 on`)
    })

  for (const [name, call] of OPTIONS)
    it(`${name} takes no tag, nor anything else, for options`, async () => {
      for (const [value, shown] of [
        [7, '7'],
        [null, 'null'],
        ['tag', '"tag"'],
        [[7], 'an Array'],
        [array(), 'a Float64Array'],
        [AbortSignal.timeout(1000), 'an AbortSignal'],
      ] as const)
        expect(refused(call, value)).to.contain(`TypeError: options is ${shown}; legal: an object of `)
    })

  for (const [name, call] of OPTIONS)
    it(`${name} names a misspelt option, and takes undefined for none`, async () => {
      if (!['iprobe', 'tryReceive', 'cartesian'].includes(name))
        expect(refused(call, { timeuot: 1 })).to.contain('TypeError: unknown option timeuot')
      if (name.startsWith('receive') || name === 'probe') return
      expect(refused(call, { colour: undefined, tag: undefined, timeout: undefined })).to.equal('nothing')
      const comm = job.ranks[0] as Communicator
      while (comm.iprobe() !== undefined) await comm.receive()
    })

  it('what is no object is told with the options of the call', () => {
    const comm = job.ranks[0] as Communicator
    expect(() => comm.cartesian([1], true as never)).to.throw(
      TypeError,
      'options is true; legal: an object of periodic',
    )
    expect(() => part(new Int8Array(1), 1 as never)).to.throw(TypeError, 'legal: an object of offset, shape, strides')
  })

  it('options of other calls, and a message whose tag is wanted, serve all calls', async () => {
    const comm = job.ranks[0] as Communicator
    const all = { tag: 3, timeout: 5000, synchronous: false }
    await comm.send('first', 0, all)
    await comm.send('second', 0, all)
    const status = await comm.probe(undefined, all)
    expect(comm.iprobe(status.source, status)).to.deep.equal(status)
    const message = await comm.receiveMessage(status.source, status)
    expect(await comm.receive(message.source, message)).to.equal('second')
    await comm.barrier(all)
    await comm.cartesian([1], { periodic: true, reorder: true } as object)
  })

  it('a part of an array is refused with the call that takes it', () => {
    const comm = job.ranks[0] as Communicator
    const column = part(new Float64Array(4), { shape: [2], strides: [2] })
    for (const name of ['gather', 'broadcast', 'allgather'] as const)
      expect(() => comm[name](column)).to.throw(
        `value is a Part, which ${name} does not take; legal: call ${name}Into()`,
      )
    expect(() => comm.allreduce(column as never, Op.sum)).to.throw('legal: call allreduceInto()')
    expect(() => comm.scan(column as never, Op.sum)).to.throw('legal: copy its elements into an array')
  })

  it('a target in place of the options is refused with the call that takes it', () => {
    const comm = job.ranks[0] as Communicator
    expect(() => comm.receive(0, array() as never)).to.throw('; receiveInto() fills an array of yours')
    expect(() => comm.allreduce(array(), Op.sum, array() as never)).to.throw('; allreduceInto() fills')
  })

  it('facts that the program keeps in its options are ignored', async () => {
    const comm = job.ranks[0] as Communicator
    const halo = { tag: 3, name: 'halo', colour: 1, timeot: 1, timeout: 5000 }
    await comm.send('news', 0, halo)
    expect(await comm.receive(0, halo)).to.equal('news')
    await comm.gather(1, 0, halo)
  })

  it('a misspelt option is told with the one that is meant', () => {
    const comm = job.ranks[0] as Communicator
    expect(() => comm.barrier({ timeuot: 1 } as never)).to.throw(
      TypeError,
      'unknown option timeuot: did you mean timeout?',
    )
  })

  for (const [call, value, text] of ROOTS) it(text, () => expect(refused(call, value)).to.equal(`TypeError: ${text}`))

  for (const [name, call, value, text] of OTHERS)
    it(`${name}: ${text}`, async () => expect(refused(call, value)).to.equal(text))

  it('one signal may end many operations, of which Node does not warn', async () => {
    const comm = job.ranks[0] as Communicator
    const warnings: Error[] = []
    const note = (warning: Error) => void warnings.push(warning)
    process.on('warning', note)
    const controller = new AbortController()
    const { signal } = controller
    const receives = Array.from({ length: 20 }, () => comm.receive(0, { signal }))
    controller.abort()
    const ends = await Promise.allSettled(receives)
    await new Promise((resolve) => setImmediate(resolve))
    process.off('warning', note)
    expect(ends.every(({ status }) => status === 'rejected')).to.equal(true)
    expect(warnings).to.deep.equal([])
  })

  it('a value that no message carries is refused at the call, in reductions too', () => {
    const comm = job.ranks[0] as Communicator
    const value = (): number => 1
    const calls = [
      () => comm.gather(value),
      () => comm.reduce(value, Op.first),
      () => comm.allreduce(value, (a) => a),
      () => comm.scan(value, Op.last),
      () => comm.exclusiveScan(value, Op.last),
    ]
    for (const call of calls) expect(call).to.throw(TypeError, 'function')
  })
  it('what is refused has not begun: the next calls are as if it never was', async () => {
    const comm = job.ranks[0] as Communicator
    for (const [, call] of OPERATORS) refused(call, 'sum')
    for (const [, call] of OPTIONS) refused(call, 7)
    for (const [, call, value] of OTHERS) refused(call, value)
    await comm.send('hello', 0)
    expect(await comm.receive()).to.equal('hello')
    expect(await comm.allreduce(2, (a) => a)).to.equal(2)
    await comm.barrier()
  })
})
